//! Planning of RETURNING lists.

use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::Result;

use super::Analyzer;
use super::effects::defer_subqueries;
use super::raw::{Raw, lower, needs_apply, read_columns};
use super::recorded_calls::SeparateCalls;
use super::scope::Scope;
use super::sequence_calls::Calls;
use crate::logical::ColumnId;
use crate::optimize::bind_to;
use crate::physical::{Column, ReturningCalls};

/// An optional RETURNING clause.
#[derive(Default)]
pub(super) struct Returning {
    /// The items, or the columns that `second_step` computes them from.
    pub(super) exprs: Option<Vec<Expr>>,
    pub(super) second_step: Option<Box<ReturningCalls>>,
    /// The calls of `second_step`.
    pub(super) calls: Calls,
    pub(super) columns: Option<Vec<Column>>,
}

/// Binds a RETURNING list to rows with this layout.
pub(super) fn bind_returning(
    list: Option<Vec<Expr>>,
    layout: &[ColumnId],
) -> Result<Option<Vec<Expr>>> {
    list.map(|it| it.into_iter().map(|e| bind_to(e, layout)).collect()).transpose()
}

impl Analyzer<'_> {
    pub(super) fn write_returning(
        &mut self,
        scope: &mut Scope,
        list: &[ast::SelectItem],
    ) -> Result<Returning> {
        if list.is_empty() {
            return Ok(Returning::default());
        }
        let (mark, first_slot) = (self.calls.len(), self.slots.len());
        let ((mut items, columns), calls) = self.with_calls(|it| it.returning(scope, list))?;
        if !calls.is_empty() && self.has_postgres_overloads() {
            defer_subqueries(&mut items)?;
        }
        let returning = if calls.is_empty() || !items.iter().any(needs_apply) {
            let exprs = Some(self.lower_all_uncorrelated(items, "RETURNING")?);
            Returning { exprs, ..Returning::default() }
        } else {
            Returning { calls, ..self.in_two_steps(items)? }
        };
        if !self.slot_calls(self.slots.iter().skip(first_slot)).is_empty() {
            self.separate_since(mark, SeparateCalls::Returning);
        }
        Ok(Returning { columns: Some(columns), ..returning })
    }

    fn in_two_steps(&mut self, mut items: Vec<Raw>) -> Result<Returning> {
        let mut layout = Vec::from_iter(read_columns(&items));
        let exprs = Some(layout.iter().copied().map(Expr::Column).collect());
        let calls = self.row_items(&mut items, &mut layout)?;
        // A subquery must not see the written rows.
        if calls.iter().any(|it| it.plan().is_some()) {
            self.staged.get_or_insert_default();
        }
        let items = items.into_iter().map(|e| bind_to(lower(e)?, &layout));
        let second_step = ReturningCalls { calls, items: items.collect::<Result<_>>()? };
        Ok(Returning { exprs, second_step: Some(Box::new(second_step)), ..Returning::default() })
    }
}
