//! The plan of a table scan: its conditions, and the index and spans through which it reads.

use std::sync::Arc;

use crdb_keys::Span;
use crdb_sql_catalog::partition_bound::PartitionBound;
use crdb_sql_catalog::partitioned_table::PartitionColumns;
use crdb_sql_catalog::{KeyColumn, TableDesc, entry_prefix};
use crdb_sql_expr::{EvalCtx, Expr};
use crdb_value::{Datum, Result};

use super::bounds::nan_of;
use super::constraint::{Constraint, Lane, Point};
use super::key_space::{IndexPlan, KeySpace};
use super::row_lock::{LockWait, RowLock};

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

/// The order in which a scan reads its keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScanOrder {
    pub reverse: bool,
    /// Whether the NULLs of the first key column without listed values go to the other end.
    pub moves_nulls: bool,
    /// Whether the NaNs of that column go to the other side of its numbers.
    pub moves_nan: bool,
    /// Whether the keys under all partitions and listed values are merged by their remainder.
    pub is_merged: bool,
}

/// The keys that a scan reads.
pub struct ScanSpans {
    /// Groups of disjoint spans, all in the scan's order.
    pub groups: Vec<Vec<Lane>>,
    /// Whether the spans are as narrow as planned. They are not if a subquery has too many rows.
    pub is_exact: bool,
}

/// The partitions that stand for a partitioned table in a scan.
#[derive(Debug)]
pub(crate) struct PartitionScans {
    /// A scan of each partition, in the order of their bounds.
    pub(crate) scans: Vec<(Scan, PartitionBound)>,
    /// Whether it finds the rows that an UPDATE or DELETE changes.
    pub(crate) is_target: bool,
}

/// A scan of a table.
#[derive(Clone, Debug)]
pub struct Scan {
    pub table: Arc<TableDesc>,
    /// The maximum number of keys that the constraint's lists may expand to.
    pub(crate) points: usize,
    pub lock: Option<RowLock>,
    /// The lock that a `Plan::Lock` takes on its rows instead.
    pub(crate) deferred_lock: Option<RowLock>,
    /// For each column, whether it is decoded. The others may be returned as NULL.
    pub needed: Vec<bool>,
    /// All conditions on the rows. `constraint` and `filter` are derived from them.
    pub conditions: Vec<Expr>,
    /// Those of `conditions` that come from policies, or `None` if no policy applies.
    pub policy: Option<Arc<[Expr]>>,
    /// The public secondary indexes.
    pub indexes: Vec<Arc<IndexPlan>>,
    pub hint: Option<IndexHint>,
    pub access: Access,
    /// The constraint on the key of the index in `access`.
    pub constraint: Constraint,
    /// A constraint on the primary key, which limits the partitions of a secondary index to read.
    pub(crate) partition_constraint: Option<Constraint>,
    /// The spans of the partitions whose leases belong in the gateway's region, sorted.
    pub local_spans: Arc<[Span]>,
    /// The spans that a multi-region database keeps out of the gateway's region, sorted.
    pub foreign_spans: Arc<[Span]>,
    /// The expression that computes a row's region, if equal inputs always give it one result.
    pub(crate) computed_region: Option<Arc<Expr>>,
    /// The residual condition, checked on each row.
    pub filter: Option<Expr>,
    /// The parts of `filter` that read no row. If one is not true, there is nothing to scan.
    pub(crate) one_time_filter: Vec<Expr>,
    pub order: ScanOrder,
    /// The maximum number of rows that the operators above consume.
    pub limit: Option<Expr>,
    /// Whether it only has to show which of its spans have a row.
    pub needs_one_row_per_span: bool,
    /// Whether a span may have many more rows than its join needs to find a match.
    pub has_long_spans: bool,
    /// Whether it runs again for each row of an outer query, so that its rows are worth caching.
    pub is_repeated: bool,
    /// Whether some of the table's leases belong in another region than the gateway's.
    pub is_remote: bool,
    /// The estimated number of rows, if the table has statistics.
    pub(crate) estimated_rows: Option<f64>,
    /// The estimated number of keys in its spans.
    pub(crate) estimated_keys: f64,
    /// The partitions of a partitioned table, which replace the scan before it is optimized.
    pub(crate) partitions: Option<Arc<PartitionScans>>,
    /// The places of its columns, if it reads a partition on behalf of a partitioned table.
    pub(crate) partition_columns: Option<Arc<PartitionColumns>>,
}

impl Scan {
    /// Creates a scan of the whole primary index that decodes no column.
    pub fn new(table: &Arc<TableDesc>, points: usize) -> Self {
        Self {
            table: Arc::clone(table),
            points,
            lock: None,
            deferred_lock: None,
            needed: vec![false; table.columns.len()],
            conditions: Vec::new(),
            policy: None,
            indexes: Vec::new(),
            hint: None,
            access: Access::Primary,
            constraint: Constraint::default(),
            partition_constraint: None,
            local_spans: Arc::default(),
            foreign_spans: Arc::default(),
            computed_region: None,
            filter: None,
            one_time_filter: Vec::new(),
            order: ScanOrder::default(),
            limit: None,
            needs_one_row_per_span: false,
            has_long_spans: false,
            is_repeated: false,
            is_remote: false,
            estimated_rows: None,
            estimated_keys: 0.0,
            partitions: None,
            partition_columns: None,
        }
    }

    /// Returns the lock whose wait policy applies to the scan's reads.
    pub fn wait_policy(&self) -> Option<RowLock> {
        self.lock.or(self.deferred_lock.filter(|it| it.wait != LockWait::Block))
    }

    /// Returns the secondary index that the scan reads, if any.
    pub fn index(&self) -> Option<&IndexPlan> {
        if let Access::Index(index) = &self.access { Some(index) } else { None }
    }

    pub(crate) fn key_space(&self) -> KeySpace<'_> {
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

    /// Whether its keys come from a join or a subquery, so that its spans are many and short.
    pub fn is_lookup(&self) -> bool {
        self.constraint.slot().is_some()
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

    /// Whether `key` is in a partition whose lease belongs in the gateway's region.
    pub fn is_local(&self, key: &[u8]) -> bool {
        let after = self.local_spans.partition_point(|it| *it.end <= *key);
        self.local_spans.get(after).is_some_and(|it| it.contains_key(key))
    }

    /// Whether `span` may have rows that must not be stored in the gateway's region.
    pub fn is_foreign(&self, span: &Span) -> bool {
        let after = self.foreign_spans.partition_point(|it| it.end <= span.start);
        self.foreign_spans
            .get(after)
            .is_some_and(|it| it.start <= span.start || it.start < span.end)
    }

    /// Whether a condition rejects every row. The spans must then not be computed, because it may
    /// guard their values, as in `$1 <> 0 AND id = 10 / $1`.
    pub fn is_ruled_out(&self, ctx: &EvalCtx<'_>) -> bool {
        // An error is left to the filter, which raises it only for a row that reaches it.
        self.one_time_filter.iter().any(|it| matches!(it.eval_bool(ctx, &[]), Ok(false)))
    }

    /// Returns the key if the scan is a point lookup in the primary index without a LIMIT.
    pub fn point(&self, ctx: &EvalCtx<'_>) -> Result<Option<Point>> {
        match (&self.access, &self.limit) {
            _ if self.is_ruled_out(ctx) => Ok(Some(Point::NoRow)),
            (Access::Primary, None) if !self.may_find_hidden_lock_target() => {
                self.constraint.point(&self.table, ctx)
            }
            _ => Ok(None),
        }
    }

    /// Returns the spans to read.
    pub fn spans(&self, ctx: &EvalCtx<'_>) -> Result<ScanSpans> {
        let mut space = self.key_space();
        let is_arranged = self.order.moves_nulls || self.order.moves_nan || self.order.is_merged;
        if self.constraint.is_full() && !is_arranged {
            let lane = Lane { prefix_bytes: 0, span: space.span() };
            return Ok(ScanSpans { groups: vec![vec![lane]], is_exact: true });
        }
        let (mut lanes, is_exact) = self.constraint.lanes(space, ctx)?;
        let first_free = space.columns().get(self.constraint.listed_columns()).copied();
        if let (Some(index), Some(constraint)) = (space.index, &self.partition_constraint) {
            space.index = None;
            let (rows, _) = constraint.lanes(space, ctx)?;
            let mut ordinals: Vec<u64> =
                rows.iter().flat_map(|it| index.partitions.ordinals_in(&it.span)).collect();
            ordinals.dedup();
            let prefix = |ordinal| entry_prefix(self.table.id, index.layout.desc.id, Some(ordinal));
            let prefixes: Vec<_> = ordinals.into_iter().map(prefix).collect();
            lanes.retain(|it| prefixes.iter().any(|prefix| it.span.start.starts_with(prefix)));
        }
        let mut groups = match first_free.filter(|_| self.order.moves_nulls || self.order.moves_nan)
        {
            Some(column) => self.moved(&lanes, column),
            None => vec![lanes],
        };
        if self.order.reverse {
            groups.reverse();
            groups.iter_mut().for_each(|group| group.reverse());
        }
        Ok(ScanSpans { groups, is_exact })
    }

    /// Returns the NaN of the first key column without listed values, if its type has one.
    pub(crate) fn nan(&self) -> Option<Datum> {
        let key = self.key_space().key();
        let Expr::Column(at) = key.get(self.constraint.listed_columns())? else { return None };
        nan_of(self.table.columns.get(*at)?.spec.ty)
    }

    /// Groups lanes by the values of `column` that the scan's order moves.
    fn moved(&self, lanes: &[Lane], column: KeyColumn) -> Vec<Vec<Lane>> {
        // Returns the parts that have `value` and those with larger ones.
        let split = |lanes: &[Lane], value: &Datum| {
            let (low, high): (Vec<_>, Vec<_>) =
                lanes.iter().map(|it| it.split_above(value, column)).unzip();
            let halves = if column.descending { [high, low] } else { [low, high] };
            halves.map(|half| Vec::from_iter(half.into_iter().flatten()))
        };
        let [nulls, values] = split(lanes, &Datum::Null);
        let mut groups = match self.nan().filter(|_| self.order.moves_nan) {
            Some(nan) => split(&values, &nan).into_iter().rev().collect(),
            None => vec![values],
        };
        groups.insert(if self.order.moves_nulls { groups.len() } else { 0 }, nulls);
        if column.descending {
            groups.reverse();
        }
        groups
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
    pub(crate) fn set_filter(&mut self, mut conditions: Vec<Expr>) {
        if let Some(policy) = &self.policy {
            // The policies come first. NULL has to end the evaluation too, as false does.
            let guards = conditions
                .extract_if(.., |it| policy.contains(it))
                .map(|it| Expr::IsBool { expr: Box::new(it), value: true, negated: false });
            let guards = Vec::from_iter(guards);
            conditions.splice(0..0, guards);
        }
        conditions.iter().for_each(|it| self.need_columns_of(it));
        self.one_time_filter =
            conditions.iter().filter(|it| it.is_row_independent()).cloned().collect();
        self.filter = Expr::all_of(conditions);
    }

    pub(crate) fn need_columns_of(&mut self, condition: &Expr) {
        let mut columns = Vec::new();
        condition.columns(&mut columns);
        for column in columns {
            if let Some(needed) = self.needed.get_mut(column) {
                *needed = true;
            }
        }
    }
}
