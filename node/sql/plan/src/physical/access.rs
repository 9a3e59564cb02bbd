//! Index selection: the cheapest way to read the rows of one table.

use std::sync::Arc;

use crdb_sql_expr::{Expr, SortKey};
use crdb_value::{Result, SqlError, SqlState};

use super::estimate::{BUFFER_COST, limit_rows};
use super::implication::{implies, pattern_bounds};
use super::{Access, Constraint, IndexHint, IndexPlan, KeyLookup, Scan};

/// The maximum number of OR branches that are read through separate indexes.
const UNION_BRANCHES: usize = 64;

/// The order in which a query wants the rows of a scan.
#[derive(Clone, Copy)]
pub(crate) struct WantedOrder<'a> {
    /// The sort keys, over the table's row.
    pub(crate) keys: &'a [SortKey],
    pub(crate) limit: Option<&'a Expr>,
}

impl Scan {
    /// Adds conditions. Until an index is chosen again, they constrain the primary index. A scan
    /// that must keep its order stays on its index.
    pub(crate) fn add_conditions(&mut self, conditions: Vec<Expr>) {
        if !self.keeps_order {
            self.conditions.extend(conditions);
            return self.reopen();
        }
        let mut narrowed = self.clone();
        narrowed.conditions.extend(conditions.iter().cloned());
        narrowed.use_index(if let Access::Index(it) = &self.access { Some(it) } else { None });
        narrowed.reverse = self.reverse;
        if narrowed.order().satisfies(&self.order().keys()) {
            *self = narrowed;
            return;
        }
        let filter = self.filter.take().into_iter().chain(conditions.iter().cloned()).collect();
        self.conditions.extend(conditions);
        self.set_filter(filter);
    }

    /// Discards the choice of an index.
    pub(super) fn reopen(&mut self) {
        self.is_planned = false;
        self.use_index(None);
    }

    /// Plans the scan on a secondary index, or on the primary one.
    fn use_index(&mut self, index: Option<&Arc<IndexPlan>>) {
        let mut rest = self.conditions.clone();
        let bounds: Vec<Expr> = rest.iter().flat_map(pattern_bounds).collect();
        rest.extend(bounds.iter().filter(|it| !self.conditions.contains(it)).cloned());
        self.access = index.cloned().map_or(Access::Primary, Access::Index);
        self.constraint = Constraint::default();
        self.partition_constraint = None;
        self.reverse = false;
        let Some(index) = index else {
            self.constraint = Constraint::extract(&self.table, self.points, &mut rest);
            rest.retain(|it| !bounds.contains(it) || self.conditions.contains(it));
            return self.set_filter(rest);
        };
        self.constraint = Constraint::on_key(self.key_space(), self.points, &mut rest);
        if index.layout.prefixes.len() > 1 {
            let rows = Constraint::extract(&self.table, self.points, &mut self.conditions.clone());
            self.partition_constraint = Some(rows).filter(|it| !it.is_full() && !it.fans_out());
        }
        let mut known = Vec::new();
        index.predicate.iter().for_each(|it| it.clone().conjuncts(&mut known));
        rest.retain(|it| {
            !known.contains(it) && (!bounds.contains(it) || self.conditions.contains(it))
        });
        self.set_filter(rest);
    }

    /// Lists the indexes that have all rows of the scan and that a hint allows. `None` stands for
    /// the primary index, which comes first.
    fn usable_indexes(&self) -> Vec<Option<Arc<IndexPlan>>> {
        let has_all_rows = |index: &Arc<IndexPlan>| {
            index.predicate.as_ref().is_none_or(|predicate| implies(&self.conditions, predicate))
        };
        let mut indexes: Vec<_> = match &self.hint {
            Some(IndexHint::Primary) => vec![None],
            Some(IndexHint::Secondary(index)) => vec![Some(Arc::clone(index))],
            None => [None].into_iter().chain(self.indexes.iter().cloned().map(Some)).collect(),
        };
        indexes.retain(|index| index.as_ref().is_none_or(has_all_rows));
        indexes
    }

    /// Chooses the index. Call it once the conditions and the needed columns are known, and again
    /// if the query turns out to want an order.
    pub(crate) fn choose_index(&mut self, order: Option<WantedOrder<'_>>) -> Result<()> {
        self.is_planned = true;
        if self.indexes.is_empty() {
            return Ok(());
        }
        let mut candidates = Vec::new();
        for index in self.usable_indexes() {
            let mut scan = self.clone();
            scan.use_index(index.as_ref());
            let is_sorted = order.is_some_and(|order| scan.sort_by(order.keys));
            let is_partial = index.as_ref().is_some_and(|index| index.predicate.is_some());
            if index.is_none() || self.hint.is_some() || is_sorted || is_partial || !scan.is_full()
            {
                candidates.push((scan.cost_in_order(order, is_sorted), scan));
            }
        }
        if self.hint.is_none() {
            let unions = self.conditions.iter().filter_map(|condition| self.union_for(condition));
            candidates.extend(unions.map(|scan| (scan.cost_in_order(order, false), scan)));
        }
        let best = candidates.into_iter().min_by(|(a, _), (b, _)| a.total_cmp(b));
        (_, *self) = best.ok_or_else(|| {
            SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                "the hinted partial index does not contain all rows that the query needs",
            )
            .with_hint("Add the index's predicate to the WHERE clause, or remove the hint.")
        })?;
        self.reverse = false;
        Ok(())
    }

    /// Returns the cost including a sort, or only up to the LIMIT if no sort is needed.
    fn cost_in_order(&self, order: Option<WantedOrder<'_>>, is_sorted: bool) -> f64 {
        let (cost, rows) = (self.cost(), self.estimated_rows());
        match order {
            Some(WantedOrder { limit: Some(limit), .. }) if is_sorted => {
                cost * (limit_rows(limit) / rows).clamp(0.0, 1.0)
            }
            Some(_) if !is_sorted => cost + rows * BUFFER_COST,
            _ => cost,
        }
    }

    /// Returns whether the scan can return its rows in the order of `keys`, and reverses it if
    /// needed.
    pub fn sort_by(&mut self, keys: &[SortKey]) -> bool {
        let found = [false, true].into_iter().any(|reverse| {
            self.reverse = reverse;
            self.order().satisfies(keys)
        });
        self.reverse &= found;
        found
    }

    /// Plans the scan as a union over the branches of an OR, if an index limits each of them.
    fn union_for(&self, condition: &Expr) -> Option<Self> {
        let (mut open, mut branches) = (vec![condition], Vec::new());
        while let Some(condition) = open.pop() {
            match condition {
                Expr::Or(a, b) => open.extend([&**b, &**a]),
                _ if branches.len() == UNION_BRANCHES => return None,
                branch => branches.push(branch),
            }
        }
        if branches.len() < 2 || super::is_volatile(condition) {
            return None;
        }
        let plan_branch = |branch: &Expr| {
            let mut scan =
                Self { indexes: self.indexes.clone(), ..Self::new(&self.table, self.points) };
            scan.needed = (0..scan.needed.len()).map(|at| self.table.is_key_column(at)).collect();
            branch.clone().conjuncts(&mut scan.conditions);
            scan.choose_index(None).ok()?;
            // The union checks the whole condition on each row.
            scan.filter = None;
            (!scan.is_full()).then_some(scan)
        };
        let branches = branches.into_iter().map(plan_branch).collect::<Option<_>>()?;
        let mut scan = Self {
            access: Access::Union(branches),
            constraint: Constraint::default(),
            partition_constraint: None,
            ..self.clone()
        };
        scan.set_filter(self.conditions.clone());
        Some(scan)
    }

    /// Plans a scan without conditions for lookups by `values` if an index allows that, and in any
    /// case with `filter`, which holds only for rows in which no value is NULL.
    pub(crate) fn filter_by_values(&mut self, values: &[Expr], filter: Expr) {
        self.set_filter(vec![filter.clone()]);
        self.conditions =
            values.iter().map(|value| Expr::IsNull(Box::new(value.clone()), true)).collect();
        if let Some((_, scan)) = self.for_lookups(&values.iter().collect::<Vec<_>>()) {
            *self = scan;
        }
        self.set_filter(vec![filter]);
    }

    /// Plans the scan for lookups by `values`, which are expressions over its row. Returns the best
    /// plan with the cost of one lookup, or `None` if no index starts with any of the values.
    pub(super) fn for_lookups(&self, values: &[&Expr]) -> Option<(f64, Self)> {
        let plan = |index: Option<Arc<IndexPlan>>| {
            let mut scan = Self {
                access: index.map_or(Access::Primary, Access::Index),
                constraint: Constraint::default(),
                partition_constraint: None,
                is_planned: true,
                ..self.clone()
            };
            scan.set_filter(self.conditions.clone());
            let (space, fixed) = KeyLookup::new(&scan, values.iter().copied())?.key_space(&scan);
            let share: f64 =
                space.key().iter().take(fixed).map(|it| scan.equal_share(it)).product();
            let is_unique = fixed == space.columns().len();
            let entries = if is_unique { 1.0 } else { (scan.index_entries() * share).max(2.0) };
            Some((scan.read_cost(space, 1.0, entries), scan))
        };
        self.usable_indexes().into_iter().filter_map(plan).min_by(|(a, _), (b, _)| a.total_cmp(b))
    }
}
