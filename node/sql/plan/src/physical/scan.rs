//! The plan of a table scan: its conditions, and the index and spans through which it reads.

use std::sync::Arc;

use crdb_keys::Span;
use crdb_sql_catalog::{TableDesc, entry_prefix};
use crdb_sql_expr::{EvalCtx, Expr};
use crdb_value::Result;

use super::key_space::{IndexPlan, KeySpace};
use super::{Constraint, Point, RowLock};

/// The index that a query names for a table.
#[derive(Clone, Debug)]
pub enum IndexHint {
    Primary,
    Secondary(Arc<IndexPlan>),
}

/// The way in which a scan finds its rows.
#[derive(Clone, Debug)]
pub enum Access {
    /// It reads the primary index.
    Primary,
    /// It reads a secondary index, and looks the rows up if the entries are not enough.
    Index(Arc<IndexPlan>),
    /// It collects the primary keys that these scans find, and looks them up.
    Union(Vec<Scan>),
}

/// A scan of a table.
#[derive(Clone, Debug)]
pub struct Scan {
    pub table: Arc<TableDesc>,
    /// The table's name or alias, for `FOR UPDATE OF`.
    pub(crate) alias: String,
    /// The maximum number of keys that the constraint's lists may expand to.
    pub(crate) points: usize,
    pub lock: Option<RowLock>,
    /// For each column, whether it is decoded. The others may be returned as NULL.
    pub needed: Vec<bool>,
    /// All conditions on the rows. `constraint` and `filter` are derived from them.
    pub conditions: Vec<Expr>,
    /// Those of `conditions` that come from policies, or `None` if no policy applies.
    pub policy: Option<Arc<[Expr]>>,
    /// Whether the privileges and policies for locking its rows are part of the plan.
    pub(crate) is_lockable: bool,
    /// The public secondary indexes.
    pub indexes: Vec<Arc<IndexPlan>>,
    pub hint: Option<IndexHint>,
    /// Whether the planner has chosen `access`.
    pub(super) is_planned: bool,
    /// Whether the order of its rows takes the place of a sort.
    pub(crate) keeps_order: bool,
    pub access: Access,
    /// The constraint on the key of the index in `access`.
    pub constraint: Constraint,
    /// A constraint on the primary key, which limits the partitions of a secondary index to read.
    pub(super) partition_constraint: Option<Constraint>,
    /// The spans of the partitions whose leases belong in the gateway's region, sorted.
    pub local_spans: Arc<[Span]>,
    /// The residual condition, checked on each row.
    pub filter: Option<Expr>,
    pub reverse: bool,
    /// The maximum number of rows that the operators above consume.
    pub limit: Option<Expr>,
}

impl Scan {
    /// Creates a scan of the whole primary index that decodes no column.
    pub fn new(table: &Arc<TableDesc>, points: usize) -> Self {
        Self {
            table: Arc::clone(table),
            alias: table.name.clone(),
            points,
            lock: None,
            needed: vec![false; table.columns.len()],
            conditions: Vec::new(),
            policy: None,
            is_lockable: false,
            indexes: Vec::new(),
            hint: None,
            is_planned: false,
            keeps_order: false,
            access: Access::Primary,
            constraint: Constraint::default(),
            partition_constraint: None,
            local_spans: Arc::default(),
            filter: None,
            reverse: false,
            limit: None,
        }
    }

    /// Returns the secondary index that the scan reads, if any.
    pub fn index(&self) -> Option<&IndexPlan> {
        if let Access::Index(index) = &self.access { Some(index) } else { None }
    }

    pub(super) fn key_space(&self) -> KeySpace<'_> {
        KeySpace { table: &self.table, index: self.index(), fans_out: self.constraint.fans_out() }
    }

    /// Whether the entries of an index have all needed columns, and no row has to be locked.
    pub(super) fn is_covered_by(&self, index: &IndexPlan) -> bool {
        let mut columns = self.needed.iter().zip(&index.layout.covered);
        self.lock.is_none() && columns.all(|(needed, covered)| *covered || !*needed)
    }

    /// Whether the scan reads a secondary index and then looks up the rows.
    pub fn is_index_join(&self) -> bool {
        self.index().is_some_and(|index| !self.is_covered_by(index))
    }

    /// Whether the scan reads all of one index.
    pub fn is_full(&self) -> bool {
        self.constraint.is_full() && !matches!(self.access, Access::Union(_))
    }

    /// Whether the scan looks for one unique key in several partitions, some of them local. It can
    /// then stop at a local hit.
    pub fn tries_local_first(&self) -> bool {
        let space = self.key_space();
        !self.local_spans.is_empty()
            && space.prefix_count() > 1
            && self.constraint.is_single_key(space)
    }

    /// Returns the key if the scan is a point lookup in the primary index without a LIMIT.
    pub fn point(&self, ctx: &EvalCtx<'_>) -> Result<Option<Point>> {
        match (&self.access, &self.limit) {
            (Access::Primary, None) if !self.may_find_hidden_lock_target() => {
                self.constraint.point(&self.table, ctx)
            }
            _ => Ok(None),
        }
    }

    /// Returns the disjoint spans to read, in the scan's direction.
    pub fn spans(&self, ctx: &EvalCtx<'_>) -> Result<Vec<Span>> {
        let mut space = self.key_space();
        let mut spans = self.constraint.spans(space, ctx, self.reverse)?;
        if let (Some(index), Some(constraint)) = (space.index, &self.partition_constraint)
            && !self.constraint.is_full()
        {
            space.index = None;
            let rows = constraint.spans(space, ctx, false)?;
            let mut ordinals: Vec<u64> =
                rows.iter().flat_map(|it| index.partitions.ordinals_in(it)).collect();
            ordinals.dedup();
            let prefix = |ordinal| entry_prefix(self.table.id, index.layout.desc.id, Some(ordinal));
            let prefixes: Vec<_> = ordinals.into_iter().map(prefix).collect();
            spans.retain(|span| prefixes.iter().any(|prefix| span.start.starts_with(prefix)));
        }
        Ok(spans)
    }

    /// Whether a change of `columns` can move a row to a part of the scan that is still to be read.
    pub fn may_revisit(&self, columns: &[usize]) -> bool {
        let Some(index) = self.index() else { return false };
        let mut read = Vec::new();
        let key = self.key_space().key();
        let equal = self.constraint.equal_columns();
        key.iter()
            .take(index.layout.desc.key.len())
            .skip(equal)
            .for_each(|part| part.columns(&mut read));
        read.iter().any(|column| columns.contains(column))
    }

    /// Adds the conditions of policies to a new scan.
    pub fn restrict(&mut self, conditions: Vec<Expr>) {
        self.policy = Some(conditions.as_slice().into());
        // SKIP LOCKED checks them again on the locked row, also those that an index has consumed.
        conditions.iter().for_each(|it| self.need_columns_of(it));
        self.add_conditions(conditions);
    }

    /// Whether a conjunct of the filter comes from a policy.
    pub(super) fn is_policy_guard(&self, conjunct: &Expr) -> bool {
        let policy = self.policy.as_deref().unwrap_or_default();
        matches!(conjunct, Expr::IsBool { expr, .. } if policy.contains(expr))
    }

    /// Whether a key that it would lock may be that of a row which a policy hides.
    pub fn may_find_hidden_lock_target(&self) -> bool {
        self.policy.is_some() && self.lock.is_some() && self.filter.is_some()
    }

    /// Sets the residual condition, and marks its columns as needed.
    pub(super) fn set_filter(&mut self, mut conditions: Vec<Expr>) {
        if let Some(policy) = &self.policy {
            // The policies come first. NULL has to end the evaluation too, as false does.
            let guards = conditions
                .extract_if(.., |it| policy.contains(it))
                .map(|it| Expr::IsBool { expr: Box::new(it), value: true, negated: false });
            let guards = Vec::from_iter(guards);
            conditions.splice(0..0, guards);
        }
        conditions.iter().for_each(|it| self.need_columns_of(it));
        self.filter = Expr::all_of(conditions);
    }

    fn need_columns_of(&mut self, condition: &Expr) {
        let mut columns = Vec::new();
        condition.columns(&mut columns);
        for column in columns {
            if let Some(needed) = self.needed.get_mut(column) {
                *needed = true;
            }
        }
    }
}
