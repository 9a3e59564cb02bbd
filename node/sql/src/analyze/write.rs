//! Analysis of INSERT, UPSERT, UPDATE and DELETE.

use std::sync::Arc;

use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::index::{apply_hint, parse_stored};
use super::raw::{Raw, Typed, lower};
use super::rules::Changes;
use super::scope::{Clause, Relation, Scope, table_scope};
use crate::catalog::acl::{DELETE, INSERT, Mask, SELECT, TRUNCATE, UPDATE};
use crate::catalog::{ColumnDesc, IdentityKind, Need, TableDesc};
use crate::expr::Expr;
use crate::plan::{
    Column, ColumnDefault, Conflict, DeletePlan, InsertPlan, Join, JoinKind, Plan, QueryPlan,
    RowLock, StatementPlan, UpdatePlan, optimize_from, use_columns,
};

/// The plan of a statement, and its result columns.
pub(super) type Output = (StatementPlan, Option<Vec<Column>>);
/// The expressions and output columns of an optional RETURNING clause.
type Returning = (Option<Vec<Expr>>, Option<Vec<Column>>);

fn undefined_column(table: &TableDesc, name: &ast::Ident) -> SqlError {
    SqlError::new(
        SqlState::UNDEFINED_COLUMN,
        format!("column \"{}\" of relation \"{}\" does not exist", name.value, table.name),
    )
    .with_position(name.pos.0)
}

/// Resolves a target column to its index.
pub(super) fn target(table: &TableDesc, name: &ast::Ident) -> Result<usize> {
    table.column_index(&name.value).ok_or_else(|| undefined_column(table, name))
}

fn type_mismatch_error(column: &ColumnDesc, found: SqlType) -> SqlError {
    SqlError::new(
        SqlState::DATATYPE_MISMATCH,
        format!(
            "column \"{}\" is of type {} but expression is of type {found}",
            column.name, column.spec.ty
        ),
    )
    .with_column(&column.name)
    .with_hint("You will need to rewrite or cast the expression.")
}

impl Analyzer<'_> {
    /// Applies an assignment cast to a column's type.
    fn assign(&mut self, typed: Typed, column: &ColumnDesc) -> Result<Raw> {
        let found = typed.ty();
        self.coerce(typed, column.spec, CastContext::Assignment).map_err(|e| {
            if e.code == SqlState::DATATYPE_MISMATCH {
                type_mismatch_error(column, found)
            } else {
                e
            }
        })
    }

    /// Analyzes a column's DEFAULT expression, if it has one.
    fn default_expr(&mut self, column: &ColumnDesc) -> Result<Option<Raw>> {
        let Some(text) = &column.default else { return Ok(None) };
        self.default_sequences.clone_from(&column.sequences);
        // Writers need no privileges for the default of a column that they cannot name.
        self.in_identity = column.identity.is_some() || !column.is_public();
        // With writes in WITH, the written tables may be in several databases.
        let written = self.uses.iter().filter(|it| it.writes);
        let tables = written.filter_map(|it| self.snapshot.table_by_id(it.table));
        let table = tables.min_by_key(|it| !it.columns.contains(column));
        let home = self.home;
        self.home = home.or(table.map(|it| it.database));
        let typed = self.expr(
            &mut Scope::default(),
            &parse_stored(text)?,
            Clause::Plain("DEFAULT expressions"),
        );
        self.default_sequences.clear();
        (self.in_identity, self.home) = (false, home);
        Ok(Some(self.assign(typed?, column)?))
    }

    /// Plans a column's default for rows that give no value.
    pub(super) fn column_default(&mut self, column: &ColumnDesc) -> Result<Option<ColumnDefault>> {
        let Some(mut value) = self.default_expr(column)? else { return Ok(None) };
        let mut calls = Vec::new();
        self.extract_subqueries(&mut value, 0, None, &mut calls)?;
        Ok(Some(ColumnDefault { calls, value: lower(value)? }))
    }

    pub(super) fn insert(&mut self, insert: &ast::Insert) -> Result<Output> {
        if insert.fills_new_table {
            self.new_table = Some(self.writable_table(&insert.table)?.0.id());
        }
        let scoped = self.with(insert.with.as_ref())?;
        let result = self.insert_inner(insert);
        if scoped {
            self.ctes.pop();
        }
        result
    }

    fn insert_inner(&mut self, insert: &ast::Insert) -> Result<Output> {
        let (table, database) = self.writable_table(&insert.table)?;
        let privilege = if insert.fills_new_table { 0 } else { INSERT };
        let table = Arc::clone(table.require(&mut self.needs, privilege));
        let mut targets = Vec::new();
        for name in &insert.columns {
            let at = target(&table, name)?;
            if targets.contains(&at) {
                return Err(SqlError::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{}\" specified more than once", name.value),
                )
                .with_position(name.pos.0));
            }
            targets.push(at);
        }
        if insert.columns.is_empty() {
            targets = (0..table.columns.len())
                .filter(|i| table.columns.get(*i).is_some_and(|c| !c.hidden))
                .collect();
        }
        let named = !insert.columns.is_empty();
        let (query, targets) = self.insert_source(&table, &insert.source, targets, named)?;
        let ignored = identity_overrides(insert, &table, &targets)?;
        let mut sources = vec![None; table.columns.len()];
        for (i, at) in targets.iter().enumerate() {
            if let Some(source) = sources.get_mut(*at).filter(|_| !ignored.contains(at)) {
                *source = Some(i);
            }
        }
        let mut defaults = Vec::with_capacity(table.columns.len());
        for (column, source) in table.columns.iter().zip(&sources) {
            defaults.push(if source.is_some() { None } else { self.column_default(column)? });
        }
        let conflict = self.conflict(insert, &table, &database)?;
        let updates = matches!(conflict, Conflict::Upsert { .. } | Conflict::DoUpdate { .. });
        let reads = updates || insert.on_conflict.as_ref().is_some_and(|on| on.target.is_some());
        let needed = [(UPDATE, updates), (SELECT, reads)];
        let needed = needed.into_iter().filter(|(_, is_needed)| *is_needed);
        self.needs.extend(needed.map(|(privilege, _)| Need::relation(table.id, privilege)));
        let updated: Vec<usize> = match &conflict {
            Conflict::Fail | Conflict::DoNothing => Vec::new(),
            Conflict::Upsert { .. } => (0..table.columns.len())
                .filter(|at| table.declared_key().iter().all(|part| part.column != *at))
                .collect(),
            Conflict::DoUpdate { sets, .. } => sets.iter().map(|(at, _)| *at).collect(),
        };
        let rules = self
            .write_rules(&table, Changes { inserts: true, ..Changes::update(&table, updated) })?;
        let (resolves_primary_key, arbiters) = self.arbiters(insert, &rules.target)?;
        let (returning, columns) = if insert.returning.is_empty() {
            (None, None)
        } else {
            let mut scope = table_scope(&table, &database);
            rename_scope(&mut scope, insert.alias.as_ref());
            let (exprs, columns) = self.returning(&mut scope, &insert.returning)?;
            self.need_reads(&table, &scope);
            (Some(exprs), Some(columns))
        };
        // Last, because ON CONFLICT and RETURNING may add subqueries.
        let query = self.finish(query);
        let plan = InsertPlan {
            table,
            rules,
            query,
            sources,
            defaults,
            conflict,
            resolves_primary_key,
            arbiters,
            returning,
        };
        Ok((StatementPlan::Insert(Box::new(plan)), columns))
    }

    /// Plans the rows to insert, with each value cast to its column's type.
    fn insert_source(
        &mut self,
        table: &Arc<TableDesc>,
        source: &ast::InsertSource,
        mut targets: Vec<usize>,
        named: bool,
    ) -> Result<(Plan, Vec<usize>)> {
        let query = match source {
            ast::InsertSource::DefaultValues => return Ok((Plan::one_row(), Vec::new())),
            ast::InsertSource::Query(query) => query,
        };
        let bare_values = query.with.is_none()
            && query.order_by.is_empty()
            && query.limit.is_none()
            && query.offset.is_none();
        if let (ast::QueryBody::Values(values), true) = (&query.body, bare_values) {
            let width = values.rows.first().map_or(0, Vec::len);
            check_width(width, &mut targets, named)?;
            let mut rows = Vec::with_capacity(values.rows.len());
            for row in &values.rows {
                if row.len() != width {
                    return Err(SqlError::syntax("VALUES lists must all be the same length"));
                }
                let row = self.insert_row(table, row, &targets)?;
                rows.push(self.lower_values(row)?);
            }
            return Ok((Plan::Values(rows), targets));
        }
        let mut relation = self.query(query)?;
        check_width(relation.columns.len(), &mut targets, named)?;
        let wanted = targets.iter().filter_map(|at| table.columns.get(*at)).map(|c| c.spec.ty);
        super::query::infer_param_types(&mut self.params, &mut relation, wanted)?;
        let Relation { plan, columns } = relation;
        let mut exprs = Vec::new();
        let mut plain = true;
        for (i, (at, column)) in targets.iter().zip(&columns).enumerate() {
            let Some(desc) = table.columns.get(*at) else { continue };
            let spec = TypeSpec { ty: column.ty, typmod: column.typmod };
            let typed = Typed { expr: Raw::Column(i), spec };
            let expr = self.assign(typed, desc)?;
            plain = plain && expr == Raw::Column(i);
            exprs.push(lower(expr)?);
        }
        let plan = if plain { plan } else { Plan::Project { input: Box::new(plan), exprs } };
        Ok((plan, targets))
    }

    fn insert_row(
        &mut self,
        table: &TableDesc,
        row: &[ast::Expr],
        targets: &[usize],
    ) -> Result<Vec<Raw>> {
        let mut out = Vec::with_capacity(row.len());
        for (e, at) in row.iter().zip(targets) {
            let Some(column) = table.columns.get(*at) else { continue };
            out.push(if matches!(e, ast::Expr::Default(_)) {
                self.default_expr(column)?.unwrap_or(Raw::Const(Datum::Null))
            } else {
                let typed = self.expr(&mut Scope::default(), e, Clause::Plain("VALUES"))?;
                self.assign(typed, column).map_err(|error| {
                    if error.fields().position.is_some() {
                        error
                    } else {
                        error.with_position(e.pos().0)
                    }
                })?
            });
        }
        Ok(out)
    }

    pub(super) fn assignments(
        &mut self,
        table: &TableDesc,
        scope: &mut Scope,
        assignments: &[ast::Assignment],
    ) -> Result<Vec<(usize, Raw)>> {
        let mut sets: Vec<(usize, Raw)> = Vec::new();
        for ast::Assignment { target: names, value } in assignments {
            let (names, values) = match names {
                ast::AssignmentTarget::Column(name) => {
                    (std::slice::from_ref(name), vec![self.assigned_value(scope, value)?])
                }
                ast::AssignmentTarget::Columns(names) => {
                    (names.as_slice(), self.assigned_row(scope, value, names.len())?)
                }
            };
            for (name, value) in names.iter().zip(values) {
                let at = target(table, name)?;
                if sets.iter().any(|(s, _)| *s == at) {
                    let message = format!("multiple assignments to same column \"{}\"", name.value);
                    return Err(SqlError::syntax(message).with_position(name.pos.0));
                }
                let column = table.columns.get(at).ok_or_else(|| undefined_column(table, name))?;
                let expr = match value {
                    None => self.default_expr(column)?.unwrap_or(Raw::Const(Datum::Null)),
                    Some(_) if is_generated_always(column) => {
                        return Err(generated_always_error(
                            format!("column \"{}\" can only be updated to DEFAULT", column.name),
                            column,
                        ));
                    }
                    Some(typed) => self.assign(typed, column)?,
                };
                sets.push((at, expr));
            }
        }
        Ok(sets)
    }

    /// Analyzes the value of an assignment. Returns `None` for DEFAULT, which needs the column.
    fn assigned_value(&mut self, scope: &mut Scope, e: &ast::Expr) -> Result<Option<Typed>> {
        if matches!(e, ast::Expr::Default(_)) {
            return Ok(None);
        }
        self.expr(scope, e, Clause::Plain("UPDATE")).map(Some)
    }

    /// Like [`Self::assigned_value`], for the right side of `(a, b) = ...` with `width` columns.
    fn assigned_row(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        width: usize,
    ) -> Result<Vec<Option<Typed>>> {
        let mut values = Vec::new();
        match e {
            ast::Expr::Row(items, _) => {
                for item in items {
                    let is_star = matches!(item, ast::Expr::Field { field, .. } if field.value == ast::ALL_FIELDS);
                    match self.assigned_value(scope, item)? {
                        Some(record) if is_star => {
                            values.extend(self.fields(record)?.into_iter().map(|(_, it)| Some(it)));
                        }
                        value => values.push(value),
                    }
                }
            }
            // The parser does not keep the parentheses of `(a) = (1)`.
            _ if width == 1 => values.push(self.assigned_value(scope, e)?),
            ast::Expr::Subquery(query, _) => {
                let fields = self.row_subquery(scope, query, Clause::Plain("UPDATE"))?;
                values.extend(fields.into_iter().map(Some));
            }
            _ => {
                let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_position(e.pos().0));
            }
        }
        if values.len() != width {
            let message = "number of columns does not match number of values";
            return Err(SqlError::syntax(message).with_position(e.pos().0));
        }
        Ok(values)
    }

    /// Plans a locking scan of the target table, joined with the `extra` tables of FROM or USING.
    /// The target's columns come first.
    fn plan_target_rows(
        &mut self,
        target: &ast::TableRef,
        extra: &[ast::TableExpr],
        privilege: Mask,
    ) -> Result<(Arc<TableDesc>, Plan, Scope)> {
        let (table, database) = self.writable_table(&target.name)?;
        // A commit empties such a table, whoever the current user is by then.
        let is_exempt = privilege == TRUNCATE && table.is_emptied_at_commit();
        let table = table.require(&mut self.needs, if is_exempt { 0 } else { privilege });
        let table = Arc::clone(table);
        let mut scan = self.table_scan(&table)?;
        scan.lock = Some(RowLock::WRITE);
        let (mut plan, mut scope) = (Plan::Scan(Box::new(scan)), table_scope(&table, &database));
        apply_hint(&mut plan, target.index_hint.as_ref())?;
        if let Some(alias) = &target.alias {
            rename_scope(&mut scope, Some(&alias.name));
        }
        if extra.is_empty() {
            return Ok((table, plan, scope));
        }
        let (right, right_scope) = self.from(extra)?;
        let join = Join::new(
            JoinKind::Inner,
            (plan, scope.columns.len()),
            (right, right_scope.columns.len()),
        );
        scope.columns.extend(right_scope.columns);
        Ok((table, Plan::Join(Box::new(join)), scope))
    }

    fn apply_where(
        &mut self,
        plan: Plan,
        scope: &mut Scope,
        filter: Option<&ast::Expr>,
    ) -> Result<Plan> {
        let Some(filter) = filter else { return Ok(plan) };
        let condition = self.condition(scope, filter, Clause::Plain("WHERE"), "WHERE")?;
        self.filter_plan(plan, scope.columns.len(), condition)
    }

    fn apply_order_and_limit(
        &mut self,
        mut plan: Plan,
        scope: &mut Scope,
        order_by: &[ast::OrderBy],
        limit: Option<&ast::Expr>,
    ) -> Result<Plan> {
        if !order_by.is_empty() {
            let mut keys = Vec::new();
            for key in order_by {
                let typed = self.expr(scope, &key.expr, Clause::Plain("ORDER BY"))?;
                let expr = self.lower_uncorrelated(typed.expr, "ORDER BY")?;
                keys.push(self.sort_key(key, expr));
            }
            plan = Plan::Sort { input: Box::new(plan), keys };
        }
        if let Some(limit) = limit {
            let limit = self.row_count(limit, "LIMIT")?;
            super::query::push_limit(&mut plan, &limit);
            plan = Plan::Limit { input: Box::new(plan), limit: Some(limit), offset: None };
        }
        Ok(plan)
    }

    pub(super) fn update(&mut self, update: &ast::Update) -> Result<Output> {
        let scoped = self.with(update.with.as_ref())?;
        let (table, plan, mut scope) =
            self.plan_target_rows(&update.table, &update.from, UPDATE)?;
        let plan = self.apply_where(plan, &mut scope, update.filter.as_ref())?;
        let mut sets = self.assignments(&table, &mut scope, &update.assignments)?;
        let plan =
            self.apply_order_and_limit(plan, &mut scope, &update.order_by, update.limit.as_ref())?;
        let mut exprs: Vec<&mut Raw> = sets.iter_mut().map(|(_, e)| e).collect();
        let (mut plan, _) = self.plan_subqueries(plan, scope.columns.len(), &mut exprs)?;
        let (returning, columns) = self.write_returning(&mut scope, &update.returning)?;
        self.need_reads(&table, &scope);
        mark_all_columns_used(&mut plan, &scope);
        optimize_from(&mut plan)?;
        if scoped {
            self.ctes.pop();
        }
        let rules =
            self.write_rules(&table, Changes::update(&table, sets.iter().map(|(at, _)| *at)))?;
        let query = self.finish(plan);
        let sets = sets.into_iter().map(|(at, e)| Ok((at, lower(e)?))).collect::<Result<_>>()?;
        let plan = UpdatePlan { table, rules, query, sets, returning };
        Ok((StatementPlan::Update(Box::new(plan)), columns))
    }

    pub(super) fn delete(&mut self, delete: &ast::Delete) -> Result<Output> {
        let scoped = self.with(delete.with.as_ref())?;
        let privilege = if delete.truncates { TRUNCATE } else { DELETE };
        let (table, plan, mut scope) =
            self.plan_target_rows(&delete.table, &delete.using, privilege)?;
        let plan = self.apply_where(plan, &mut scope, delete.filter.as_ref())?;
        let mut plan =
            self.apply_order_and_limit(plan, &mut scope, &delete.order_by, delete.limit.as_ref())?;
        let (returning, columns) = self.write_returning(&mut scope, &delete.returning)?;
        self.need_reads(&table, &scope);
        mark_all_columns_used(&mut plan, &scope);
        optimize_from(&mut plan)?;
        if scoped {
            self.ctes.pop();
        }
        let query: QueryPlan = self.finish(plan);
        let rules = self.write_rules(
            &table,
            Changes { deletes: true, truncates: delete.truncates, ..Changes::default() },
        )?;
        let plan = DeletePlan { table, rules, query, returning };
        Ok((StatementPlan::Delete(Box::new(plan)), columns))
    }

    /// Records the need for SELECT if a write refers to a column of `table`, whose columns come
    /// first in `scope`.
    fn need_reads(&mut self, table: &TableDesc, scope: &Scope) {
        if scope.columns.iter().take(table.columns.len()).any(|column| column.used) {
            self.needs.insert(Need::relation(table.id, SELECT));
        }
    }

    fn write_returning(
        &mut self,
        scope: &mut Scope,
        list: &[ast::SelectItem],
    ) -> Result<Returning> {
        if list.is_empty() {
            return Ok((None, None));
        }
        let (exprs, columns) = self.returning(scope, list)?;
        Ok((Some(exprs), Some(columns)))
    }
}

fn is_generated_always(column: &ColumnDesc) -> bool {
    column.identity == Some(IdentityKind::Always) || column.generated.is_some()
}

fn generated_always_error(message: String, column: &ColumnDesc) -> SqlError {
    let kind = match column.generated {
        Some(_) => "a generated column",
        None => "an identity column defined as GENERATED ALWAYS",
    };
    SqlError::new(SqlState::GENERATED_ALWAYS, message)
        .with_detail(format!("Column \"{}\" is {kind}.", column.name))
}

/// Checks the values that an INSERT gives for identity and generated columns, and returns the
/// columns whose values are ignored.
fn identity_overrides(
    insert: &ast::Insert,
    table: &TableDesc,
    targets: &[usize],
) -> Result<Vec<usize>> {
    let is_default = |nth: usize| match &insert.source {
        ast::InsertSource::Query(query) => {
            let ast::QueryBody::Values(values) = &query.body else { return false };
            values.rows.iter().all(|row| matches!(row.get(nth), Some(ast::Expr::Default(_))))
        }
        ast::InsertSource::DefaultValues => true,
    };
    let mut ignored = Vec::new();
    for (nth, at) in targets.iter().enumerate() {
        let is_special = |it: &&ColumnDesc| it.identity.is_some() || it.generated.is_some();
        let Some(column) = table.columns.get(*at).filter(|it| is_special(it) && !is_default(nth))
        else {
            continue;
        };
        let message = format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name);
        match insert.overriding {
            _ if column.generated.is_some() => return Err(generated_always_error(message, column)),
            Some(ast::Overriding::UserValue) => ignored.push(*at),
            None if column.identity == Some(IdentityKind::Always) => {
                return Err(generated_always_error(message, column)
                    .with_hint("Use OVERRIDING SYSTEM VALUE to override."));
            }
            _ => {}
        }
    }
    Ok(ignored)
}

fn check_width(found: usize, targets: &mut Vec<usize>, named: bool) -> Result<()> {
    if found > targets.len() {
        return Err(SqlError::syntax("INSERT has more expressions than target columns"));
    }
    if found < targets.len() {
        if named {
            return Err(SqlError::syntax("INSERT has more target columns than expressions"));
        }
        // Without a column list, the remaining columns get their defaults.
        targets.truncate(found);
    }
    Ok(())
}

pub(super) fn rename_scope(scope: &mut Scope, alias: Option<&ast::Ident>) {
    if let Some(alias) = alias {
        for column in &mut scope.columns {
            column.table = Some(alias.value.clone());
            column.schema = None;
        }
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
