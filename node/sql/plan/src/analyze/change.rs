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
use super::collate::ordered;
use super::effects::defer_subqueries;
use super::join::check_aliases;
use super::raw::{Raw, lower};
use super::returning::{Returning, bind_returning};
use super::row_security::PolicyUse;
use super::rules::Changes;
use super::scope::{Clause, Scope, rename_scope, table_scope};
use super::write::{Output, column_ids};
use crate::logical::scalar::columns_of;
use crate::logical::{ColumnId, Join, Locking, Node, Op, Subplan, TableScan};
use crate::optimize::bind_to;
use crate::physical::{DeletePlan, JoinKind, RowLock, StatementPlan, UpdatePlan};

/// The clauses that choose the rows to change.
struct TargetRows {
    table: Arc<TableDesc>,
    /// The locking scan of the table.
    scan: TableScan,
    /// The rows of FROM or USING.
    others: Option<Node>,
    /// The columns of the table, and then those of `others`.
    scope: Scope,
    filter: Option<Raw>,
    keys: Vec<SortKey>,
    limit: Op,
}

impl Analyzer<'_> {
    /// Analyzes the target table, the `extra` tables of FROM or USING, and the WHERE clause.
    fn target_rows(
        &mut self,
        (target, privilege): (&ast::TableRef, Mask),
        extra: &[ast::TableExpr],
        filter: Option<&ast::Expr>,
    ) -> Result<TargetRows> {
        let (table, database) = self.writable_table(&target.name, privilege == TRUNCATE)?;
        // A commit empties such a table, whoever the current user is by then. A refresh needs
        // ownership instead.
        let is_exempt =
            privilege == TRUNCATE && (table.is_emptied_at_commit() || table.is_materialized());
        let table =
            table.require(&mut self.needs, self.run_as, if is_exempt { 0 } else { privilege });
        let table = &self.snapshot.widened(table);
        let mut scan = self.scan_of(table, target)?;
        scan.source
            .partitions
            .iter_mut()
            .filter_map(Arc::get_mut)
            .for_each(|it| it.is_target = true);
        scan.source.lock = Some(RowLock::WRITE);
        let mut scope = table_scope(table, &database, scan.columns());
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
        Ok(TargetRows {
            table,
            scan,
            others,
            scope,
            filter,
            keys: Vec::new(),
            limit: Op::Limit { limit: None, offset: None },
        })
    }

    fn order_and_limit(
        &mut self,
        rows: &mut TargetRows,
        order_by: &[ast::OrderBy],
        limit: Option<&ast::Expr>,
    ) -> Result<()> {
        for key in order_by {
            let typed = self.expr(&mut rows.scope, &key.expr, Clause::Plain("ORDER BY"))?;
            let order = self.key_order(key, typed.ty())?;
            let key = ordered(self.order_keys(typed.collation, typed.ty())?, typed.expr);
            rows.keys.push(SortKey { expr: self.lower_uncorrelated(key, "ORDER BY")?, order });
        }
        rows.limit = self.limit(limit, None)?;
        Ok(())
    }

    /// Plans the rows that the policies for `uses` allow. The result has the table's columns.
    fn plan_rows(&mut self, rows: TargetRows, uses: &[PolicyUse]) -> Result<Subplan> {
        let TargetRows { scan, others, filter, keys, limit, .. } = rows;
        let columns = scan.columns().collect();
        let has_limit = matches!(limit, Op::Limit { limit: Some(_), .. });
        let lock = Op::Lock(Locking {
            scans: vec![Expr::Column(scan.first)],
            has_limit,
            must_spill: false,
        });
        let mut plan = self.secure_scan(scan, uses)?;
        if let Some(others) = others {
            plan = Join::new(JoinKind::Inner, plan, others, Vec::new()).into();
        }
        if let Some(condition) = filter {
            plan = self.filter(plan, condition)?;
        }
        Ok(Subplan { node: plan.then(Op::Sort(keys)).then(lock).then(limit), columns })
    }

    pub(super) fn update(&mut self, update: &ast::Update) -> Result<Output> {
        let scoped = self.with(update.with.as_ref())?;
        let mut rows =
            self.target_rows((&update.table, UPDATE), &update.from, update.filter.as_ref())?;
        let table = Arc::clone(&rows.table);
        let mut sets = self.assignments(&table, &mut rows.scope, &update.assignments)?;
        self.order_and_limit(&mut rows, &update.order_by, update.limit.as_ref())?;
        let Returning { exprs: returning, second_step: returning_calls, calls, columns } =
            self.write_returning(&mut rows.scope, &update.returning)?;
        let reads = self.reads_target(&table, &rows.scope);
        let assigned: Vec<usize> = sets.iter().map(|(at, _)| *at).collect();
        self.needs.add_relation((self.run_as, table.id, UPDATE), column_ids(&table, &assigned));
        let mut plan = self.plan_rows(rows, &PolicyUse::UPDATE.with_reads(reads))?;
        if self.has_postgres_overloads() {
            defer_subqueries(sets.iter_mut().map(|(_, e)| e))?;
        }
        plan.node = self.plan_subqueries(plan.node, sets.iter_mut().map(|(_, e)| e))?;
        self.check_change_calls(&plan.node, &calls)?;
        let sets: Vec<(usize, Expr)> =
            sets.into_iter().map(|(at, e)| Ok((at, lower(e)?))).collect::<Result<_>>()?;
        let layout =
            append_read(&mut plan, sets.iter().map(|(_, e)| e).chain(returning.iter().flatten()));
        if scoped {
            self.ctes.pop();
        }
        let new_checks = self.policy_checks(&table, &PolicyUse::UPDATED.with_reads(reads))?;
        let rules = self.target_rules(&table, Changes::update(&table, assigned))?;
        let (query, returning) = (self.finish(plan)?, bind_returning(returning, &layout)?);
        let sets = sets
            .into_iter()
            .map(|(at, e)| Ok((at, bind_to(e, &layout)?)))
            .collect::<Result<_>>()?;
        let plan = UpdatePlan { table, rules, query, sets, new_checks, returning, returning_calls };
        Ok((StatementPlan::Update(Box::new(plan)), columns))
    }

    pub(super) fn delete(&mut self, delete: &ast::Delete) -> Result<Output> {
        let (scoped, truncates) = (self.with(delete.with.as_ref())?, delete.truncates);
        let target = (&delete.table, if truncates { TRUNCATE } else { DELETE });
        let mut rows = self.target_rows(target, &delete.using, delete.filter.as_ref())?;
        let table = Arc::clone(&rows.table);
        self.order_and_limit(&mut rows, &delete.order_by, delete.limit.as_ref())?;
        let Returning { exprs: returning, second_step: returning_calls, calls, columns } =
            self.write_returning(&mut rows.scope, &delete.returning)?;
        let reads = self.reads_target(&table, &rows.scope);
        // Policies do not apply to TRUNCATE.
        let uses = if truncates { Vec::new() } else { PolicyUse::DELETE.with_reads(reads) };
        let mut plan = self.plan_rows(rows, &uses)?;
        self.check_change_calls(&plan.node, &calls)?;
        let layout = append_read(&mut plan, returning.iter().flatten());
        if scoped {
            self.ctes.pop();
        }
        let (query, returning) = (self.finish(plan)?, bind_returning(returning, &layout)?);
        let rules =
            self.target_rules(&table, Changes { deletes: true, truncates, ..Changes::default() })?;
        let plan = DeletePlan { table, rules, query, returning, returning_calls };
        Ok((StatementPlan::Delete(Box::new(plan)), columns))
    }
}

/// Appends the further columns that `exprs` read to the result of a plan, and returns its layout.
fn append_read<'a>(plan: &mut Subplan, exprs: impl IntoIterator<Item = &'a Expr>) -> Vec<ColumnId> {
    let mut read = columns_of(exprs);
    plan.columns.iter().for_each(|id| _ = read.remove(id));
    plan.columns.extend(read);
    plan.columns.clone()
}
