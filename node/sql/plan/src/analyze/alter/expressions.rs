//! The rewriting of stored expressions by which they keep their meaning over a column's new type.

use std::sync::Arc;

use crdb_sql_catalog::dialect_mark::{marked, split};
use crdb_sql_catalog::{ColumnDesc, TableDesc};
use crdb_sql_expr::{CmpOp, EvalCtx};
use crdb_sqlfront::ast::{BinaryOp, Expr, UnaryOp};
use crdb_value::stack::maybe_grow;
use crdb_value::{Category, Datum, Result, SqlState, SqlType, TypeSpec};

use super::casts::{CastWriter, cast_to, changed_meaning_error};
use super::draft::Drafter;
use super::types::reads_alike;
use crate::analyze::index::{INDEX_EXPRESSION, parse_stored};
use crate::analyze::raw::{Raw, lower};

impl Drafter<'_> {
    /// Rewrites the table's earlier checks, indexes and generated columns for the new types.
    pub(super) fn keep_meanings(&mut self) -> Result<()> {
        let after = Arc::new(self.draft.target.clone());
        let (mut before, mut changed) = (TableDesc::clone(&after), Vec::new());
        let is_strict = self.info.env.dialect.rules().has_postgres_overloads;
        for (at, (old, new)) in self.table.clone().columns.iter().zip(&after.columns).enumerate() {
            if old.spec == new.spec {
                continue;
            }
            changed.push(new.name.as_str());
            if let Some(column) = before.columns.get_mut(at) {
                (column.spec, column.collation) = (old.spec, old.collation);
            }
            if is_strict && let Some(sql) = self.with_typed_literal(&after, old.spec, new)? {
                self.column_mut(at)?.generated = Some(sql);
            }
        }
        let (analyzer, before) = (self.analyzer(), Arc::new(before));
        let writer = |place| CastWriter {
            analyzer: &analyzer,
            before: &before,
            after: &after,
            changed: &changed,
            mark: None,
            place,
        };
        let elements = &mut self.draft.target.elements;
        for check in elements.checks.iter_mut().filter(|it| it.oid != 0) {
            rewrite(writer("check constraints"), &mut check.expression, is_strict)?;
        }
        // In a released dialect, an index is refused later if the session reads it differently.
        let indexes = elements.indexes.iter_mut().filter(|it| it.oid != 0 && is_strict);
        let mut indexed = indexes.flat_map(|it| it.sql_mut());
        indexed.try_for_each(|sql| rewrite(writer(INDEX_EXPRESSION), sql, true))
    }

    /// Returns the expression of a generated column with a cast to its `old` type, if it is a
    /// literal that the new type could read differently.
    fn with_typed_literal(
        &self,
        table: &Arc<TableDesc>,
        old: TypeSpec,
        column: &ColumnDesc,
    ) -> Result<Option<String>> {
        let Some(sql) = &column.generated else { return Ok(None) };
        let (stored, is_interval) = (parse_stored(sql)?, old.ty == SqlType::Interval);
        let place = "column generation expressions";
        let ((mark, literal), new) = (split(&stored), column.spec.ty);
        let is_alike = old.ty == new && !is_interval || reads_alike(literal, old.ty, new);
        if is_alike
            || self.analyzer().stored_expression(table, &stored, place, false)?.ty()
                != SqlType::Unknown
        {
            return Ok(None);
        }
        // Only an interval is read by its modifier.
        let to = if is_interval { old.base() } else { TypeSpec::plain(old.ty) };
        Ok(Some(marked(cast_to(self.catalog, literal.clone(), to)?, mark).to_string()))
    }
}

fn rewrite(writer: CastWriter<'_>, sql: &mut String, is_strict: bool) -> Result<()> {
    let stored = parse_stored(sql)?;
    let (mark, inner) = split(&stored);
    let mut e = inner.clone();
    if writer.is_affected(&e) && rewrite_terms(CastWriter { mark, ..writer }, &mut e, is_strict)? {
        *sql = marked(e, mark).to_string();
    }
    Ok(())
}

/// Writes the casts into those terms of a condition that need them, and returns whether any does.
/// Unless `is_strict`, only a literal that would lose its time zone needs one.
fn rewrite_terms(writer: CastWriter<'_>, e: &mut Expr, is_strict: bool) -> Result<bool> {
    let term = |e: &mut Expr| maybe_grow(|| rewrite_terms(writer, e, is_strict));
    match e {
        Expr::Binary { left, op: BinaryOp::And | BinaryOp::Or, right, .. } => {
            return Ok(term(left)? | term(right)?);
        }
        Expr::Unary { op: UnaryOp::Not, expr, .. } => return term(expr),
        _ => {}
    }
    let is_session_dependent = || {
        let analyzed = writer.analyze(writer.after, e, true);
        analyzed.is_err_and(|it| it.code == SqlState::INVALID_OBJECT_DEFINITION)
    };
    if !writer.is_affected(e) || !is_strict && !is_session_dependent() {
        return Ok(false);
    }
    let mut written = e.clone();
    let is_written = writer.write(&mut written).is_ok();
    let are_alike = |table| {
        meaning(writer, table, &written).is_some_and(|it| Some(it) == meaning(writer, table, e))
    };
    if is_written && (are_alike(writer.after) || written.to_string() == e.to_string()) {
        return Ok(false);
    }
    // The written casts must be those that the analysis has made so far.
    let is_faithful = is_written && are_alike(writer.before);
    if is_strict && !is_faithful {
        return Err(changed_meaning_error(e));
    }
    if !is_strict && (!is_faithful || meaning(writer, writer.after, &written).is_none()) {
        return Ok(false);
    }
    *e = written;
    Ok(true)
}

/// Analyzes an expression into a form that does not tell written casts from implicit ones. Returns
/// `None` if it is invalid over the row of `table`.
fn meaning(writer: CastWriter<'_>, table: &Arc<TableDesc>, e: &Expr) -> Option<(Raw, SqlType)> {
    let mut typed = writer.analyze(table, e, false).ok()?;
    let ctx = EvalCtx::new(writer.analyzer.info.neutral_env);
    let mut normalize = |part: &mut Raw| {
        let is_foldable = match part {
            Raw::Cast { from, to, explicit, .. } => {
                *explicit &= to.typmod >= 0;
                // The result of a cast to a zoned type depends on the session.
                let is_zoned = matches!(to.ty.element(), SqlType::TimestampTz | SqlType::TimeTz);
                !is_zoned || from.element().category() != Category::DateTime
            }
            Raw::Array { .. } => true,
            _ => false,
        };
        if is_foldable
            && part.is_constant()
            && let Ok(value) = lower(part.clone()).and_then(|it| it.eval(&ctx, &[]))
        {
            *part = Raw::Const(value);
        }
        if let Some(list) = as_list(part) {
            *part = list;
        }
        Ok(())
    };
    typed.expr.rewrite(&mut normalize).ok()?;
    Some((typed.expr, typed.spec.ty))
}

/// Returns `= ANY` of a constant array, or the negation of a list, as a list.
fn as_list(e: &Raw) -> Option<Raw> {
    match e {
        Raw::Quantified { left, op: CmpOp::Eq, array, all: false } => {
            let Raw::Const(Datum::Array(array)) = &**array else { return None };
            let list = array.items.iter().cloned().map(Raw::Const).collect();
            Some(Raw::InList { expr: left.clone(), list, negated: false })
        }
        Raw::Not(inner) => {
            let Raw::InList { expr, list, negated } = &**inner else { return None };
            Some(Raw::InList { expr: expr.clone(), list: list.clone(), negated: !negated })
        }
        _ => None,
    }
}
