//! The order in which a write calls sequence functions.
//!
//! PostgreSQL finishes a row before it starts the next. The executor runs each step for a batch of
//! rows, and uncorrelated subqueries before the statement. Where that shows, an INSERT is planned
//! differently, and a dialect that promises PostgreSQL's results refuses what remains.

use std::ops::Range;

use crdb_sql_catalog::{ColumnDesc, IdentityKind, TableDesc};
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, SqlError};

use super::Analyzer;
use super::effects::defer_subqueries;
use super::raw::Raw;
use super::recorded_calls::SeparateCalls;
use super::sequence_calls::Calls;
use crate::logical::{Node, Subplan};
use crate::physical::InsertOrder;

/// The rows of an INSERT.
pub(super) enum InsertRows<'s> {
    /// A VALUES list, as written and as analyzed.
    Listed(&'s [Vec<ast::Expr>], Vec<Vec<Raw>>),
    Query(Subplan),
}

/// The calls of an INSERT outside its query.
pub(super) struct InsertCalls {
    pub(super) of_defaults: Calls,
    pub(super) of_conflict: Calls,
    pub(super) of_returning: Calls,
    /// The position of the first slot of ON CONFLICT or RETURNING.
    pub(super) conflict_slots: usize,
}

fn unordered_error() -> SqlError {
    SqlError::unsupported("calls of sequence functions whose order matters in these places")
        .with_hint(
            "Make the calls for one sequence in the same select list, row of VALUES or SET clause, \
             outside subqueries, or read the drawn value from its column.",
        )
}

/// Whether PostgreSQL applies a column's default although an INSERT lists the column.
fn is_defaulted(column: &ColumnDesc, overriding: Option<ast::Overriding>) -> bool {
    match overriding {
        Some(ast::Overriding::UserValue) => column.identity.is_some(),
        Some(_) => false,
        None => column.identity == Some(IdentityKind::Always),
    }
}

impl Analyzer<'_> {
    fn refuse_unordered(&self, is_unordered: bool) -> Result<()> {
        if is_unordered && self.has_postgres_overloads() { Err(unordered_error()) } else { Ok(()) }
    }

    /// Whether `later` calls must run before the `earlier` ones of the next row. The released
    /// dialects only keep `currval` and `lastval` from seeing the values of later rows.
    fn must_alternate(&self, earlier: &Calls, later: &Calls) -> bool {
        if self.has_postgres_overloads() { later.interferes(earlier) } else { later.sees(earlier) }
    }

    /// Analyzes the defaults that call sequence functions, except those of the `given` columns.
    pub(super) fn sequence_defaults(
        &mut self,
        table: &TableDesc,
        given: &[usize],
    ) -> Result<(Vec<(usize, Raw)>, Calls)> {
        let (mut defaults, mut all) = (Vec::new(), Calls::default());
        for (at, column) in table.columns.iter().enumerate() {
            if column.is_public() && !given.contains(&at) {
                let (value, calls) = self.with_calls(|this| this.default_expr(table, column))?;
                defaults.extend(value.filter(|_| !calls.is_empty()).map(|it| (at, it)));
                all = all.with(&calls);
            }
        }
        Ok((defaults, all))
    }

    /// Plans the `rows` of an INSERT for `targets`, which make the `listed` calls. Also returns the
    /// table column that each column of the plan supplies, if any.
    pub(super) fn ordered_rows(
        &mut self,
        (insert, table): (&ast::Insert, &TableDesc),
        (rows, listed): (InsertRows<'_>, &Calls),
        (targets, ignored): (&[usize], &[usize]),
    ) -> Result<(Subplan, Vec<Option<usize>>)> {
        let supplies = |at: &usize| Some(*at).filter(|at| !ignored.contains(at));
        let mut supplied = Vec::from_iter(targets.iter().map(supplies));
        let (written, mut rows) = match rows {
            InsertRows::Listed(written, rows) => (written, rows),
            InsertRows::Query(plan) => return Ok((plan, supplied)),
        };
        // An UPSERT has to know which columns it does not name.
        if !listed.is_empty() && !insert.upsert {
            if self.has_postgres_overloads() {
                drop_defaulted((insert, table), written, &mut rows, (targets, &mut supplied));
            }
            self.append_defaults(table, (&mut rows, listed), &mut supplied)?;
        }
        let rows = rows.into_iter().map(|row| self.lower_values(row)).collect::<Result<_>>()?;
        Ok((self.values_plan(rows, supplied.len()), supplied))
    }

    /// Makes defaults a part of the `rows` of VALUES, if their order among its calls shows.
    /// PostgreSQL evaluates a single row by columns, and each of several before its defaults.
    fn append_defaults(
        &mut self,
        table: &TableDesc,
        (rows, listed): (&mut [Vec<Raw>], &Calls),
        supplied: &mut Vec<Option<usize>>,
    ) -> Result<()> {
        let given = Vec::from_iter(supplied.iter().copied().flatten());
        let (defaults, calls) = self.sequence_defaults(table, &given)?;
        let is_by_columns = self.has_postgres_overloads() && rows.len() == 1;
        if self.must_alternate(listed, &calls) || is_by_columns && listed.both_change(&calls) {
            supplied.extend(defaults.iter().map(|(at, _)| Some(*at)));
            for row in rows.iter_mut() {
                row.extend(defaults.iter().map(|(_, e)| e.clone()));
            }
        }
        if let [row] = rows
            && is_by_columns
        {
            let mut values = Vec::from_iter(supplied.drain(..).zip(row.drain(..)));
            values.sort_by_key(|(at, _)| *at);
            (*supplied, *row) = values.into_iter().unzip();
        }
        if self.has_postgres_overloads() {
            defer_subqueries(rows.iter_mut().flatten())?;
        }
        Ok(())
    }

    /// Chooses the steps that an INSERT finishes for each row before it reads the next.
    pub(super) fn insert_order(&mut self, query: &Node, own: &InsertCalls) -> Result<InsertOrder> {
        let InsertCalls { of_defaults, of_conflict, of_returning, conflict_slots } = own;
        let of_query = self.tree_calls(query);
        let early = self.slot_calls(self.slots.iter().take(*conflict_slots));
        let late = self.slot_calls(self.slots.iter().skip(*conflict_slots));
        let of_rows = of_query.clone().with(of_defaults).with(of_conflict);
        self.refuse_unordered(early.interferes(&of_query) || late.interferes(&of_rows))?;
        if self.is_single_row(query) {
            return Ok(InsertOrder::Batches);
        }
        let source = self.query_calls(query);
        let alternates = self.must_alternate(&source.per_row, of_defaults)
            || self.has_postgres_overloads() && source.needs_single_rows;
        let source = source.then(of_defaults);
        let resolves_singly = self.must_alternate(&source.per_row, of_conflict);
        let source = source.then(of_conflict);
        self.refuse_unordered(source.is_unordered)?;
        if of_returning.interferes(&source.batched) {
            return Err(unordered_error());
        }
        let writes_singly = resolves_singly || of_returning.interferes(&source.per_row);
        if writes_singly {
            // The query must not see the rows that are already written.
            self.staged.get_or_insert_default();
            return Ok(InsertOrder::WritesByRow);
        }
        Ok(if alternates { InsertOrder::DefaultsByRow } else { InsertOrder::Batches })
    }

    /// Checks the calls of an UPDATE or DELETE, whose RETURNING runs after all rows are written.
    pub(super) fn check_change_calls(&self, query: &Node, returning: &Calls) -> Result<()> {
        if !returning.is_empty() && returning.interferes(&self.tree_calls(query)) {
            return Err(unordered_error());
        }
        self.check_call_order(query, &Calls::default())
    }

    /// Checks the calls of a MERGE, whose `actions` have the slots from `first_slot` on.
    pub(super) fn check_merge_calls(
        &self,
        query: &Node,
        actions: &Calls,
        first_slot: usize,
    ) -> Result<()> {
        let early = self.slot_calls(self.slots.iter().skip(first_slot));
        self.refuse_unordered(early.interferes(actions))?;
        self.check_call_order(query, actions)
    }

    /// Checks the calls of a query against each other, its slots, and the `actions` for each row.
    fn check_call_order(&self, query: &Node, actions: &Calls) -> Result<()> {
        if self.calls.len() < 2 || !self.has_postgres_overloads() {
            return Ok(());
        }
        let is_early = self.slot_calls(&self.slots).interferes(&self.tree_calls(query));
        let is_unordered = self.query_calls(query).then(actions).in_batches().is_unordered;
        self.refuse_unordered(is_early || is_unordered)
    }

    /// Checks the calls of the parts of the statement that run apart against all others.
    pub(super) fn check_separate_calls(&self) -> Result<()> {
        for part in &self.separate_calls {
            let (SeparateCalls::Returning(range) | SeparateCalls::Write(range)) = part;
            let own = Calls::of(self.calls.get(range.clone()).unwrap_or_default());
            let rest = Calls::of(self.calls.iter().take(range.start));
            let rest = rest.with(&self.calls_since(range.end));
            self.refuse_unordered(match part {
                SeparateCalls::Returning(_) => own.interferes(&rest),
                // PostgreSQL leaves it open which of two writes draws first.
                SeparateCalls::Write(_) => own.sees(&rest) || rest.sees(&own),
            })?;
        }
        Ok(())
    }

    /// Records that the calls since `mark` are those of a part that runs apart.
    pub(super) fn separate_since(&mut self, mark: usize, part: fn(Range<usize>) -> SeparateCalls) {
        if mark < self.calls.len() {
            self.separate_calls.push(part(mark..self.calls.len()));
        }
    }
}

/// Leaves the listed identity columns to their defaults where PostgreSQL does. Of their values, it
/// evaluates only those that are not DEFAULT in a list of several rows.
fn drop_defaulted(
    (insert, table): (&ast::Insert, &TableDesc),
    written: &[Vec<ast::Expr>],
    rows: &mut [Vec<Raw>],
    (targets, supplied): (&[usize], &mut [Option<usize>]),
) {
    for (nth, (at, supplies)) in targets.iter().zip(supplied).enumerate() {
        if !table.columns.get(*at).is_some_and(|it| is_defaulted(it, insert.overriding)) {
            continue;
        }
        *supplies = None;
        for (row, values) in written.iter().zip(rows.iter_mut()) {
            let is_dropped =
                written.len() == 1 || matches!(row.get(nth), Some(ast::Expr::Default(_)));
            if let Some(value) = values.get_mut(nth).filter(|_| is_dropped) {
                *value = Raw::Const(Datum::Null);
            }
        }
    }
}
