//! The state of the optimizer for one query.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_sql_catalog::limits::Limits;
use crdb_sql_expr::{Env, Expr, SortKey};
use crdb_value::{Datum, Result};

use super::planned::{bind, position};
use super::selectivity::Estimator;
use crate::interrupt::Interrupt;
use crate::logical::ColumnId;
use crate::physical::Plan;

/// The inputs of the optimizer beside the query.
#[derive(Clone, Copy)]
pub(crate) struct Settings<'a> {
    pub(crate) env: &'a Env,
    pub(crate) limits: &'a Limits,
    pub(crate) interrupt: &'a Interrupt,
    /// Whether the query is rewritten and costed. Otherwise it runs as it is written.
    pub(crate) is_enabled: bool,
    /// The values of the parameters, if the plan is for only one execution.
    pub(crate) values: Option<&'a [Datum]>,
}

pub(super) struct Optimizer<'a> {
    pub(super) settings: Settings<'a>,
    pub(super) estimator: Estimator<'a>,
    /// The plans of the shared queries, by number.
    pub(super) shared: BTreeMap<usize, Arc<Plan>>,
    /// The layouts of the outer rows, the nearest last.
    pub(super) outer: Vec<Vec<ColumnId>>,
    /// Whether the current operator runs again for each outer row.
    pub(super) is_repeated: bool,
    /// The number of lookup joins whose right side has the current operator.
    pub(super) lookup_depth: usize,
    /// The number of operators that were planned, including those of rejected alternatives.
    pub(super) effort: usize,
    /// Whether an estimate has decided between indexes or joins.
    pub(super) has_choices: bool,
    /// Whether the cost of a scan under LIMIT allows for matches that lie at its far end.
    pub(super) expects_clusters: bool,
}

impl<'a> Optimizer<'a> {
    pub(super) fn new(settings: Settings<'a>, first_slot: usize, slots: usize) -> Self {
        Self {
            settings,
            estimator: Estimator::new(settings.env, first_slot, first_slot + slots),
            shared: BTreeMap::new(),
            outer: Vec::new(),
            is_repeated: false,
            lookup_depth: 0,
            effort: 0,
            has_choices: false,
            expects_clusters: true,
        }
    }

    /// Whether an operator may be planned a second time, for an alternative.
    pub(super) fn may_explore(&self) -> bool {
        self.settings.is_enabled && self.effort < self.settings.limits.optimizer_effort
    }

    /// Plans something that runs for each outer row, which has the columns `row`.
    pub(super) fn for_each_row<T>(
        &mut self,
        row: Vec<ColumnId>,
        plan: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.outer.push(row);
        let was_repeated = std::mem::replace(&mut self.is_repeated, true);
        let planned = plan(self);
        self.is_repeated = was_repeated;
        self.outer.pop();
        planned
    }

    /// Returns an expression for rows with this layout.
    pub(super) fn bind(&self, e: &Expr, layout: &[ColumnId]) -> Result<Expr> {
        let mut e = e.clone();
        self.bind_in_place(&mut e, layout).map(|()| e)
    }

    pub(super) fn bind_in_place(&self, e: &mut Expr, layout: &[ColumnId]) -> Result<()> {
        bind(e, &|id| position(layout, id), &self.outer)
    }

    pub(super) fn bind_all<'e>(
        &self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        layout: &[ColumnId],
    ) -> Result<Vec<Expr>> {
        exprs.into_iter().map(|e| self.bind(e, layout)).collect()
    }

    pub(super) fn bind_keys(&self, keys: &[SortKey], layout: &[ColumnId]) -> Result<Vec<SortKey>> {
        keys.iter().map(|key| Ok(SortKey { expr: self.bind(&key.expr, layout)?, ..*key })).collect()
    }
}
