//! Analysis of ON CONFLICT: its action, and the unique indexes that it applies to.

use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::elements::IndexState;
use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::Analyzer;
use super::dialect::stored_forms;
use super::effects::defer_subqueries;
use super::index::INDEX_EXPRESSION;
use super::raw::lower;
use super::scope::{Clause, Place, Scope, rename_scope, table_scope};
use super::write::target;
use crate::optimize::bind_to;
use crate::physical::{Conflict, IndexPlan, TableRules, implies};
use crate::rewrite::simplified;

/// Marks the columns of the arbiters as used, because a conflict reveals their values.
pub(super) fn use_arbiter_columns(
    scope: &mut Scope,
    rules: &TableRules,
    has_primary_key: bool,
    arbiters: &[usize],
) {
    let key = rules.table.declared_key().iter().filter(|_| has_primary_key);
    let mut read: Vec<usize> = key.map(|part| part.column).collect();
    for index in arbiters.iter().filter_map(|at| rules.indexes.get(*at)?.index.as_deref()) {
        read.extend(index.layout.key.iter().map(|part| part.column));
        index.expressions.iter().chain(&index.predicate).for_each(|e| e.columns(&mut read));
    }
    for at in read {
        scope.columns.get_mut(at).into_iter().for_each(|column| column.used = true);
    }
}

/// Returns a part of a conflict target without the table's alias, which an index does not know.
fn without_alias(e: &ast::Expr, alias: Option<&ast::Ident>) -> ast::Expr {
    let mut e = e.clone();
    e.visit(&mut |part: &mut ast::Expr| {
        if let ast::Expr::Column(column) = part
            && matches!((column.qualifier(), alias), ([name], Some(alias)) if name.value == alias.value)
        {
            column.parts.remove(0);
        }
    });
    e
}

impl Analyzer<'_> {
    pub(super) fn conflict(
        &mut self,
        insert: &ast::Insert,
        table: &Arc<TableDesc>,
        place: &Place,
    ) -> Result<Conflict> {
        if insert.upsert {
            return Ok(Conflict::Upsert { whole: insert.columns.is_empty() });
        }
        let Some(on) = &insert.on_conflict else { return Ok(Conflict::Fail) };
        if on.target.is_none() && on.update.is_some() {
            return Err(SqlError::syntax(
                "ON CONFLICT DO UPDATE requires inference specification or constraint name",
            )
            .with_hint("For example, ON CONFLICT (column_name).")
            .with_position(on.pos.0));
        }
        let Some(assignments) = &on.update else { return Ok(Conflict::DoNothing) };
        let mut scope = table_scope(table, place, self.ids.add_range(table.columns.len()));
        rename_scope(&mut scope, insert.alias.as_ref());
        let mut new = table_scope(table, place, self.ids.add_range(table.columns.len()));
        rename_scope(&mut new, Some(&ast::Ident::synthetic("excluded")));

        scope.columns.extend(new.columns);
        let mut sets = self.assignments(table, &mut scope, assignments)?;
        let mut filter = match &on.filter {
            Some(e) => Some(self.condition(&mut scope, e, Clause::Plain("WHERE"), "WHERE")?),
            None => None,
        };
        self.need_reads(&scope.columns);
        if self.has_postgres_overloads() {
            defer_subqueries(sets.iter_mut().map(|(_, e)| e).chain(&mut filter))?;
        }
        let (mut set_row, mut filter_row) = (scope.ids(), scope.ids());
        let set_subqueries = self.row_items(sets.iter_mut().map(|(_, e)| e), &mut set_row)?;
        let filter_subqueries = self.row_items(&mut filter, &mut filter_row)?;
        let sets = sets.into_iter().map(|(at, e)| Ok((at, bind_to(lower(e)?, &set_row)?)));
        let sets = sets.collect::<Result<_>>()?;
        let filter = filter.map(|e| bind_to(lower(e)?, &filter_row)).transpose()?;
        // A subquery that runs for each row must not see the rows before it.
        if set_subqueries.iter().chain(&filter_subqueries).any(|item| item.plan().is_some()) {
            self.staged.get_or_insert_default();
        }
        Ok(Conflict::DoUpdate { sets, set_subqueries, filter, filter_subqueries })
    }

    /// Returns whether conflicts on the primary index are resolved, and the positions of the
    /// secondary indexes in `rules` for which they are.
    pub(super) fn arbiters(
        &mut self,
        insert: &ast::Insert,
        rules: &TableRules,
    ) -> Result<(bool, Vec<usize>)> {
        let table = &rules.table;
        let select = |primary: bool, matches: &dyn Fn(&IndexPlan) -> bool| {
            let is_arbiter = |index: &IndexPlan| match index.layout.desc.backs_primary_key {
                true => primary,
                false => index.layout.desc.unique && matches(index),
            };
            let public =
                rules.indexes.iter().enumerate().filter(|(_, it)| it.state == IndexState::Public);
            let found = public.filter(|(_, it)| it.index.as_deref().is_some_and(is_arbiter));
            (primary, found.map(|(at, _)| at).collect::<Vec<_>>())
        };
        let Some(on) = &insert.on_conflict else { return Ok(select(insert.upsert, &|_| false)) };
        let (found, error) = match &on.target {
            None => return Ok(select(true, &|_| true)),
            Some(ast::ConflictTarget::Constraint(name)) => {
                let name = &name.last().value;
                let message =
                    format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
                let found =
                    select(*name == table.primary.name, &|index| index.layout.desc.name == *name);
                (found, SqlError::new(SqlState::UNDEFINED_OBJECT, message))
            }
            Some(ast::ConflictTarget::Index { columns, predicate }) => {
                let own = |e| without_alias(e, insert.alias.as_ref());
                let key = columns.iter().map(|part| self.conflict_key_part(table, &own(part)));
                let key: Vec<Vec<Expr>> = key.collect::<Result<_>>()?;
                let forms = predicate
                    .iter()
                    .map(|it| meanings(&own(it), |e| self.index_predicate(table, e, false)));
                let conditions = simplified(forms.collect::<Result<Vec<_>>>()?.concat());
                let is_key = |parts: Vec<Expr>| {
                    parts.iter().all(|it| key.iter().any(|forms| forms.contains(it)))
                        && key.iter().all(|forms| forms.iter().any(|it| parts.contains(it)))
                };
                let primary = is_key(
                    table.declared_key().iter().map(|part| Expr::Column(part.column)).collect(),
                );
                let found = select(primary, &|index| {
                    let columns = index
                        .layout
                        .key
                        .iter()
                        .map(|part| part.column)
                        .filter(|at| *at < table.columns.len());
                    is_key(
                        columns
                            .map(Expr::Column)
                            .chain(index.expressions.iter().cloned())
                            .collect(),
                    ) && index.conditions.iter().all(|it| implies(&conditions, it))
                });
                let message = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
                (
                    found,
                    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                        .with_position(on.pos.0),
                )
            }
        };
        if found.0 || !found.1.is_empty() { Ok(found) } else { Err(error) }
    }

    fn conflict_key_part(&self, table: &Arc<TableDesc>, part: &ast::Expr) -> Result<Vec<Expr>> {
        match part {
            ast::Expr::Column(name) => Ok(vec![Expr::Column(target(table, name.column())?)]),
            _ => meanings(part, |e| {
                lower(self.index_expression(table, e, INDEX_EXPRESSION, false)?.expr)
            }),
        }
    }
}

/// Lists what an expression can mean in an index, whichever dialect has created that. Fails only
/// if it is valid in none.
fn meanings(e: &ast::Expr, analyze: impl FnMut(&ast::Expr) -> Result<Expr>) -> Result<Vec<Expr>> {
    let all = Vec::from_iter(stored_forms(e).iter().map(analyze));
    match all.iter().any(Result::is_ok) {
        true => Ok(all.into_iter().flatten().collect()),
        false => all.into_iter().collect(),
    }
}
