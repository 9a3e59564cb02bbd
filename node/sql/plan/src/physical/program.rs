//! The choice of the work that a scan pushes down to the replicas, see [`crdb_sql_expr::program`].

use crdb_sql_expr::Expr;
use crdb_sql_expr::program::{Aggregation, ProgramSpec, RowSource, pushable_conjuncts};

use super::{Access, LockWait, Scan};

/// The work that a scan pushes down.
#[derive(Debug)]
pub struct ScanPushdown<'p> {
    source: RowSource<'p>,
    /// The conjuncts of the scan's filter that the replicas check.
    pub conditions: Vec<&'p Expr>,
    /// Whether `conditions` is the whole filter, which may be empty.
    pub has_whole_filter: bool,
    /// The needed columns, if the replicas remove others.
    pub(crate) projection: Option<&'p [bool]>,
    pub aggregation: Option<Aggregation<'p>>,
}

impl ScanPushdown<'_> {
    pub fn spec(&self) -> ProgramSpec<'_> {
        let Self { source, conditions, projection, aggregation, .. } = self;
        let (source, projection, aggregation) = (*source, *projection, *aggregation);
        ProgramSpec { source, conditions, projection, aggregation }
    }
}

impl Scan {
    /// Returns the work to push down, if there is any. `aggregation` is that of the scan's parent.
    pub fn pushdown<'p>(
        &'p self,
        aggregation: Option<Aggregation<'p>>,
    ) -> Option<ScanPushdown<'p>> {
        // With a limit of its own, a scan reads few rows, or must not look past those it locks.
        if self.limit.is_some()
            || self.is_repeated
            || self.order.is_merged
            || self.needs_one_row_per_span
            || self.wait_policy().is_some_and(|lock| lock.wait != LockWait::Block)
            || matches!(self.access, Access::Union(_))
            || self.constraint.is_point_lookup(self.key_space())
            || self.is_index_join()
        {
            return None;
        }
        let source = RowSource { table: &self.table, index: self.index().map(|it| &it.layout) };
        let (mut conditions, has_whole_filter) =
            self.filter.as_ref().map_or((Vec::new(), true), pushable_conjuncts);
        // The replicas would evaluate the statement's conditions on hidden rows.
        if self.policy.is_some() && !has_whole_filter {
            conditions.retain(|it| self.is_policy_guard(it));
        }
        // The rows that a scan locks are read again by key.
        let is_plain = self.lock.is_none();
        let projection = Some(self.needed.as_slice())
            .filter(|needed| is_plain && source.has_unneeded_columns(needed));
        let aggregation = aggregation.filter(|it| is_plain && has_whole_filter && it.is_pushable());
        let has_work = !conditions.is_empty() || projection.is_some() || aggregation.is_some();
        has_work.then_some(ScanPushdown {
            source,
            conditions,
            has_whole_filter,
            projection,
            aggregation,
        })
    }
}
