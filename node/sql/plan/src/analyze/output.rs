//! Planning of a select list together with its DISTINCT and ORDER BY.
//!
//! ```text
//! windows ─▶ the keys and the other early items ─▶ DISTINCT, sort, DISTINCT ON ─▶ the late items
//! ```
//!
//! Items are late if one of them has a side effect or returns a set, so that they run only for the
//! rows that are returned, and in their order.

use std::collections::HashSet;

use crdb_sql_expr::{Expr, KeyOrder, SortKey};
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::collate::{SortKeys, ordered};
use super::effects::defer_guarded_subqueries;
use super::raw::{Raw, Typed, Unplanned, has_effects, has_srf, lower, lower_all};
use crate::logical::{ColumnId, Node, Op, Subplan};

/// The expressions that a SELECT evaluates for each row. Its clauses name them by position.
pub(super) struct SelectList {
    /// The items, and then the keys that are not among them.
    pub(super) exprs: Vec<Raw>,
    items: usize,
    pub(super) is_distinct: bool,
    pub(super) distinct_on: Vec<usize>,
    /// The expressions whose padding DISTINCT has to ignore.
    pub(super) ragged: Vec<usize>,
    /// The sort keys, each with its order and the keys of its collation.
    pub(super) sort: Vec<(usize, KeyOrder, Option<SortKeys>)>,
}

impl SelectList {
    pub(super) fn new(exprs: Vec<Raw>, is_distinct: bool) -> Self {
        let (distinct_on, ragged, sort) = Default::default();
        Self { items: exprs.len(), exprs, is_distinct, distinct_on, ragged, sort }
    }

    /// Returns the position of a key, which is added unless the list has it.
    pub(super) fn position_of(&mut self, key: Raw) -> usize {
        self.exprs.iter().position(|it| *it == key).unwrap_or_else(|| {
            self.exprs.push(key);
            self.exprs.len() - 1
        })
    }

    /// Fails unless the DISTINCT ON expressions match the leading ORDER BY keys.
    pub(super) fn check_distinct_on(&self, order_by: &[ast::OrderBy]) -> Result<()> {
        let on: Vec<_> = self.distinct_on.iter().map(|at| self.exprs.get(*at)).collect();
        let mut left = on.clone();
        for ((at, ..), written) in self.sort.iter().zip(order_by) {
            let key = self.exprs.get(*at);
            if !left.is_empty() && !on.contains(&key) {
                let message =
                    "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
                return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                    .with_position(written.expr.pos().0));
            }
            left.retain(|e| *e != key);
        }
        Ok(())
    }

    /// Tells for each expression whether it is evaluated after the sort. As in PostgreSQL, all
    /// set-returning functions run together, and so early if a key has one.
    fn late(&self) -> Vec<bool> {
        let is_key =
            |at: usize| self.sort.iter().any(|key| key.0 == at) || self.distinct_on.contains(&at);
        let exprs = || self.exprs.iter().enumerate();
        let has_early_srf = exprs().any(|(at, e)| is_key(at) && has_srf(e));
        let may_wait = |(at, e): (usize, &Raw)| !(is_key(at) || has_early_srf && has_srf(e));
        let has_late = !self.sort.is_empty()
            && !self.is_distinct
            && exprs().any(|(at, e)| may_wait((at, e)) && (has_effects(e) || has_srf(e)));
        exprs().map(|it| has_late && may_wait(it)).collect()
    }
}

impl Analyzer<'_> {
    /// Plans a select list over the rows of `plan`.
    pub(super) fn output(&mut self, mut plan: Node, mut list: SelectList) -> Result<Subplan> {
        plan = self.plan_windows(plan, &mut list.exprs)?;
        let is_late = list.late();
        let part = |late: bool| is_late.iter().map(move |it| *it == late);
        let early = list.exprs.iter_mut().zip(part(false)).filter_map(|(e, is)| is.then_some(e));
        plan = self.evaluate(plan, early.collect())?;
        let column =
            |at: usize| lower(list.exprs.get(at).cloned().unwrap_or(Raw::Const(Datum::Null)));
        let distinct =
            if list.is_distinct { (0..list.items).collect() } else { list.distinct_on.clone() };
        let (mut distinct_keys, mut stripped) = (Vec::new(), Vec::new());
        for at in distinct {
            distinct_keys.push(match column(at)? {
                Expr::Column(padded) if list.ragged.contains(&at) => {
                    let id = self.ids.add();
                    stripped.push((id, self.without_padding(padded)?));
                    Expr::Column(id)
                }
                key => key,
            });
        }
        plan = plan.then(Op::Compute(stripped));
        if list.is_distinct {
            plan = plan.then(Op::Distinct(std::mem::take(&mut distinct_keys)));
        }
        let key = |(at, order, keys)| Ok(SortKey { expr: ordered(keys, column(at)?), order });
        plan = plan.then(Op::Sort(list.sort.iter().copied().map(key).collect::<Result<_>>()?));
        if !list.distinct_on.is_empty() {
            plan = plan.then(Op::Distinct(distinct_keys));
        }
        let late = list.exprs.iter_mut().zip(part(true)).filter_map(|(e, is)| is.then_some(e));
        plan = self.evaluate(plan, late.collect())?;
        list.exprs.truncate(list.items);
        self.computed(plan, list.exprs)
    }

    /// Returns a column of the type `bpchar` without its trailing spaces.
    pub(super) fn without_padding(&mut self, column: ColumnId) -> Result<Expr> {
        let padded = Typed::new(Raw::Column(column), SqlType::Bpchar);
        lower(self.coerce_implicit(padded, SqlType::Text)?)
    }

    /// Evaluates expressions for each row, and replaces each with its column.
    fn evaluate(&mut self, mut plan: Node, mut exprs: Vec<&mut Raw>) -> Result<Node> {
        if self.effects > 0 {
            defer_guarded_subqueries(exprs.iter_mut().map(|e| &mut **e))?;
        }
        // A call beside a set-returning function runs for each of its rows.
        plan = self.plan_srfs(plan, &mut exprs)?;
        plan = self.plan_subqueries(plan, exprs.iter_mut().map(|e| &mut **e))?;
        let mut columns = Vec::new();
        for e in exprs.into_iter().filter(|e| !matches!(e, Raw::Column(_))) {
            let id = self.ids.add();
            columns.push((id, lower(std::mem::replace(e, Raw::Column(id)))?));
        }
        Ok(plan.then(Op::Compute(columns)))
    }

    /// Returns a plan whose result has a column of its own for each expression.
    pub(super) fn computed(&mut self, plan: Node, exprs: Vec<Raw>) -> Result<Subplan> {
        let (mut computed, mut seen) = (Vec::new(), HashSet::new());
        let mut column = |e| match e {
            Raw::Column(id) if seen.insert(id) => Ok(id),
            e => {
                let id = self.ids.add();
                computed.push((id, lower(e)?));
                Ok(id)
            }
        };
        let columns = exprs.into_iter().map(&mut column).collect::<Result<_>>()?;
        Ok(Subplan { node: plan.then(Op::Compute(computed)), columns })
    }

    /// Plans the set-returning functions of `exprs`, and replaces each call with its column. Nested
    /// calls are planned first.
    pub(super) fn plan_srfs(&mut self, mut plan: Node, exprs: &mut [&mut Raw]) -> Result<Node> {
        while exprs.iter().any(|e| has_srf(e)) {
            let mut calls = Vec::new();
            for e in exprs.iter_mut() {
                e.rewrite_down(&mut |part| {
                    let Raw::Unplanned(Unplanned::Set(kind), args) = part else { return Ok(false) };
                    if args.iter().any(has_srf) {
                        return Ok(false);
                    }
                    let id = self.ids.add();
                    calls.push((id, *kind, std::mem::take(args)));
                    *part = Raw::Column(id);
                    Ok(true)
                })?;
            }
            plan = self.plan_subqueries(plan, calls.iter_mut().flat_map(|(.., args)| args))?;
            let lowered = |(id, kind, args)| Ok((id, kind, lower_all(args)?));
            let calls: Vec<(_, _, Vec<Expr>)> =
                calls.into_iter().map(lowered).collect::<Result<_>>()?;
            plan = plan.then(Op::ProjectSet(calls));
        }
        Ok(plan)
    }
}
