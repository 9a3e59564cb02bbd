//! Analysis of UPDATE and DELETE.
//!
//! The policies that restrict their rows depend on whether they read a column. So all clauses are
//! analyzed first, and planned afterwards.

use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::acl::{DELETE, Mask, TRUNCATE, UPDATE};
use crdb_sql_expr::{Expr, SortKey};
use crdb_sqlfront::ast;
use crdb_value::Result;

use super::Analyzer;
use super::from::check_aliases;
use super::index::apply_hint;
use super::raw::{Raw, lower};
use super::row_security::PolicyUse;
use super::rules::Changes;
use super::scope::{Clause, Scope, rename_scope, table_scope};
use super::write::{Output, column_ids};
use crate::physical::{
    DeletePlan, Join, JoinKind, Plan, RowLock, StatementPlan, UpdatePlan, optimize_from,
    use_columns,
};

/// The clauses that choose the rows to change.
struct TargetRows {
    table: Arc<TableDesc>,
    /// The locking scan of the table.
    scan: Plan,
    /// The rows of FROM or USING.
    others: Option<Plan>,
    /// The columns of the table, and then those of `others`.
    scope: Scope,
    filter: Option<Raw>,
    keys: Vec<SortKey>,
    limit: Option<Expr>,
}

impl Analyzer<'_> {
    /// Analyzes the target table, the `extra` tables of FROM or USING, and the WHERE clause.
    fn target_rows(
        &mut self,
        (target, privilege): (&ast::TableRef, Mask),
        extra: &[ast::TableExpr],
        filter: Option<&ast::Expr>,
    ) -> Result<TargetRows> {
        let (table, database) = self.writable_table(&target.name)?;
        // A commit empties such a table, whoever the current user is by then.
        let is_exempt = privilege == TRUNCATE && table.is_emptied_at_commit();
        let table =
            table.require(&mut self.needs, self.run_as, if is_exempt { 0 } else { privilege });
        let mut scan = self.table_scan(table)?;
        scan.lock = Some(RowLock::WRITE);
        let (mut scan, mut scope) = (Plan::Scan(Box::new(scan)), table_scope(table, &database));
        apply_hint(&mut scan, target.index_hint.as_ref())?;
        target.index_hint.iter().for_each(|it| self.needs.add_hint(self.run_as, table, &it.value));
        rename_scope(&mut scope, target.alias.as_ref().map(|it| &it.name));
        let mut others = None;
        if !extra.is_empty() {
            let (plan, other_scope) = self.from(extra)?;
            check_aliases(&scope, &other_scope)?;
            others = Some(plan);
            scope.columns.extend(other_scope.columns);
        }
        let filter = filter.map(|e| self.condition(&mut scope, e, Clause::Plain("WHERE"), "WHERE"));
        let (table, filter) = (Arc::clone(table), filter.transpose()?);
        Ok(TargetRows { table, scan, others, scope, filter, keys: Vec::new(), limit: None })
    }

    fn order_and_limit(
        &mut self,
        rows: &mut TargetRows,
        order_by: &[ast::OrderBy],
        limit: Option<&ast::Expr>,
    ) -> Result<()> {
        for key in order_by {
            let typed = self.expr(&mut rows.scope, &key.expr, Clause::Plain("ORDER BY"))?;
            let expr = self.lower_uncorrelated(typed.expr, "ORDER BY")?;
            rows.keys.push(self.sort_key(key, expr));
        }
        rows.limit = limit.map(|it| self.row_count(it, "LIMIT")).transpose()?;
        Ok(())
    }

    /// Plans the rows that the policies for `uses` allow, followed by the results of the subqueries
    /// in `exprs`.
    fn plan_rows(
        &mut self,
        rows: TargetRows,
        uses: &[PolicyUse],
        exprs: &mut [&mut Raw],
    ) -> Result<Plan> {
        let TargetRows { table, scan: mut plan, others, scope, filter, keys, limit } = rows;
        let (own, width) = (table.columns.len(), scope.columns.len());
        if !uses.is_empty() {
            self.secure_scan(&mut plan, uses)?;
        }
        if let Some(others) = others {
            let join = Join::new(JoinKind::Inner, (plan, own), (others, width - own));
            plan = Plan::Join(Box::new(join));
        }
        if let Some(condition) = filter {
            plan = self.filter_plan(plan, width, condition)?;
        }
        if !keys.is_empty() {
            plan = Plan::Sort { input: Box::new(plan), keys };
        }
        if let Some(limit) = limit {
            super::query::push_limit(&mut plan, &limit);
            plan = Plan::Limit { input: Box::new(plan), limit: Some(limit), offset: None };
        }
        let (mut plan, _) = self.plan_subqueries(plan, width, exprs)?;
        mark_all_columns_used(&mut plan, &scope);
        optimize_from(&mut plan).map(|()| plan)
    }

    pub(super) fn update(&mut self, update: &ast::Update) -> Result<Output> {
        let scoped = self.with(update.with.as_ref())?;
        let mut rows =
            self.target_rows((&update.table, UPDATE), &update.from, update.filter.as_ref())?;
        let table = Arc::clone(&rows.table);
        let mut sets = self.assignments(&table, &mut rows.scope, &update.assignments)?;
        self.order_and_limit(&mut rows, &update.order_by, update.limit.as_ref())?;
        let (returning, columns) = self.write_returning(&mut rows.scope, &update.returning)?;
        let reads = self.reads_target(&table, &rows.scope);
        let assigned: Vec<usize> = sets.iter().map(|(at, _)| *at).collect();
        self.needs.add_relation((self.run_as, table.id, UPDATE), column_ids(&table, &assigned));
        let mut exprs: Vec<&mut Raw> = sets.iter_mut().map(|(_, e)| e).collect();
        let plan = self.plan_rows(rows, &PolicyUse::UPDATE.with_reads(reads), &mut exprs)?;
        if scoped {
            self.ctes.pop();
        }
        let new_checks = self.policy_checks(&table, &PolicyUse::UPDATED.with_reads(reads))?;
        let rules = self.write_rules(&table, Changes::update(&table, assigned))?;
        let query = self.finish(plan);
        let sets = sets.into_iter().map(|(at, e)| Ok((at, lower(e)?))).collect::<Result<_>>()?;
        let plan = UpdatePlan { table, rules, query, sets, new_checks, returning };
        Ok((StatementPlan::Update(Box::new(plan)), columns))
    }

    pub(super) fn delete(&mut self, delete: &ast::Delete) -> Result<Output> {
        let (scoped, truncates) = (self.with(delete.with.as_ref())?, delete.truncates);
        let target = (&delete.table, if truncates { TRUNCATE } else { DELETE });
        let mut rows = self.target_rows(target, &delete.using, delete.filter.as_ref())?;
        let table = Arc::clone(&rows.table);
        self.order_and_limit(&mut rows, &delete.order_by, delete.limit.as_ref())?;
        let (returning, columns) = self.write_returning(&mut rows.scope, &delete.returning)?;
        let reads = self.reads_target(&table, &rows.scope);
        // Policies do not apply to TRUNCATE.
        let uses = if truncates { Vec::new() } else { PolicyUse::DELETE.with_reads(reads) };
        let plan = self.plan_rows(rows, &uses, &mut [])?;
        if scoped {
            self.ctes.pop();
        }
        let query = self.finish(plan);
        let rules =
            self.write_rules(&table, Changes { deletes: true, truncates, ..Changes::default() })?;
        let plan = DeletePlan { table, rules, query, returning };
        Ok((StatementPlan::Delete(Box::new(plan)), columns))
    }
}

/// Marks all columns as used, because statements that write need whole rows.
fn mark_all_columns_used(plan: &mut Plan, scope: &Scope) {
    match plan {
        Plan::Limit { input, .. }
        | Plan::Sort { input, .. }
        | Plan::Project { input, .. }
        | Plan::Filter { input, .. }
        | Plan::Apply { input, .. } => mark_all_columns_used(input, scope),
        other => use_columns(other, &vec![true; scope.columns.len()]),
    }
}
