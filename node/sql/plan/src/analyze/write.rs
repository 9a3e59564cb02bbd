//! Analysis of INSERT, UPSERT, and the assignments and RETURNING of all writes.

use std::sync::Arc;

use crdb_sql_catalog::acl::{INSERT, UPDATE};
use crdb_sql_catalog::alteration::ColumnState;
use crdb_sql_catalog::{ColumnDesc, IdentityKind, RunAs, TableDesc};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::call_order::{InsertCalls, InsertRows};
use super::conflict::use_arbiter_columns;
use super::domains::without_check;
use super::index::parse_stored;
use super::locality::default_region;
use super::raw::{Raw, Typed, lower};
use super::returning::{Returning, bind_returning};
use super::row_security::PolicyUse;
use super::rules::Changes;
use super::scope::{Clause, Relation, Scope, ScopeColumn, rename_scope, table_scope};
use crate::optimize::bind_to;
use crate::physical::{Column, ColumnDefault, Conflict, InsertPlan, StatementPlan};

/// The plan of a statement, and its result columns.
pub(super) type Output = (StatementPlan, Option<Vec<Column>>);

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

/// Resolves the columns of an INSERT, which without a list are all that `*` stands for.
pub(super) fn insert_targets(names: &[ast::Ident], table: &TableDesc) -> Result<Vec<usize>> {
    if names.is_empty() {
        let columns = table.columns.iter().enumerate();
        return Ok(columns.filter(|(_, it)| !it.hidden).map(|(at, _)| at).collect());
    }
    let mut targets = Vec::new();
    for name in names {
        let at = target(table, name)?;
        if targets.contains(&at) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{}\" specified more than once", name.value),
            )
            .with_position(name.pos.0));
        }
        targets.push(at);
    }
    Ok(targets)
}

/// Lists the ids of the columns at these positions.
pub(super) fn column_ids<'a>(
    table: &'a TableDesc,
    positions: impl IntoIterator<Item = &'a usize>,
) -> impl Iterator<Item = u32> {
    positions.into_iter().filter_map(|at| table.columns.get(*at)).map(|it| it.id)
}

/// Returns for each column of a table its position among the `supplied` ones.
fn source_positions(table: &TableDesc, supplied: &[Option<usize>]) -> Vec<Option<usize>> {
    let mut sources = vec![None; table.columns.len()];
    for (nth, at) in supplied.iter().enumerate() {
        if let Some(source) = at.and_then(|at| sources.get_mut(at)) {
            *source = Some(nth);
        }
    }
    sources
}

/// Lists the positions of the columns that a conflict can update.
fn updated_columns(table: &TableDesc, conflict: &Conflict) -> Vec<usize> {
    match conflict {
        Conflict::Fail | Conflict::DoNothing => Vec::new(),
        Conflict::Upsert { .. } => (0..table.columns.len())
            .filter(|at| table.declared_key().iter().all(|part| part.column != *at))
            .collect(),
        Conflict::DoUpdate { sets, .. } => sets.iter().map(|(at, _)| *at).collect(),
    }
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
    pub(super) fn assign(&mut self, typed: Typed, column: &ColumnDesc) -> Result<Raw> {
        // An array without a typed item takes the column's type.
        let typed = match (typed.expr, column.spec.ty) {
            (Raw::Const(Datum::Array(array)), ty @ SqlType::Array(elem))
                if array.items.iter().all(Datum::is_null) =>
            {
                let nulls = array.map(*elem, |_| Ok(Datum::Null))?;
                Typed::new(Raw::Const(Datum::Array(nulls.into())), ty)
            }
            (expr, _) => Typed { expr, ..typed },
        };
        let found = typed.ty();
        let spec =
            if column.state == ColumnState::Dropping { column.spec.base() } else { column.spec };
        let value = self.coerce(typed, spec, CastContext::Assignment).map_err(|e| {
            if e.code == SqlState::DATATYPE_MISMATCH {
                type_mismatch_error(column, found)
            } else {
                e
            }
        })?;
        // A parameter in a select list gets a composite type without the check of its fields.
        if found == spec.ty && spec.domain == 0 {
            self.with_domain_checks(value, spec)
        } else {
            Ok(value)
        }
    }

    /// Analyzes the DEFAULT expression of a column of `table`, or that of its domain. Without one,
    /// it is a NULL that has to pass the domain's check.
    pub(super) fn default_expr(
        &mut self,
        table: &TableDesc,
        column: &ColumnDesc,
    ) -> Result<Option<Raw>> {
        let is_supplied = column.generated.is_none() && column.state != ColumnState::Dropping;
        let domain = self.snapshot.domain_of(column.spec).filter(|_| is_supplied);
        let Some(text) = column.default.as_ref().or(domain.and_then(|it| it.default_sql.as_ref()))
        else {
            let null =
                domain.map(|_| self.with_domain_checks(Raw::Const(Datum::Null), column.spec));
            return null.transpose();
        };
        let gateway = self.info.env.node.region.as_deref();
        if let Some(region) = default_region(self.snapshot, column, gateway) {
            return Ok(Some(Raw::Const(region)));
        }
        self.default_sequences.clone_from(&column.sequences);
        // The ALTER TABLE that adds a column has checked the sequences that it is bound to.
        self.draws_freely = column.identity.is_some() || !column.is_public();
        let home = self.home;
        self.home = home.or(Some(table.database));
        let value = self.as_stored(&parse_stored(text)?, |this, e| {
            let (wanted, clause) =
                ((column.spec.ty, CastContext::Assignment), Clause::Plain("DEFAULT expressions"));
            let typed = this.expr_for(&mut Scope::default(), e, wanted, clause)?;
            this.assign(typed, column)
        });
        self.default_sequences.clear();
        (self.draws_freely, self.home) = (false, home);
        value.map(Some)
    }

    fn plan_default(
        &mut self,
        table: &TableDesc,
        column: &ColumnDesc,
    ) -> Result<Option<ColumnDefault>> {
        let Some(mut value) = self.default_expr(table, column)? else { return Ok(None) };
        let mut layout = Vec::new();
        let calls = self.row_items([&mut value], &mut layout)?;
        Ok(Some(ColumnDefault { calls, value: bind_to(lower(value)?, &layout)?, owner: None }))
    }

    /// Plans a column's default for rows that give no value. That of a column which the statement
    /// cannot name runs as the table's owner.
    pub(super) fn column_default(
        &mut self,
        table: &TableDesc,
        column: &ColumnDesc,
    ) -> Result<Option<ColumnDefault>> {
        if column.is_public() {
            self.plan_default(table, column)
        } else {
            self.owner_default(table, column)
        }
    }

    /// Plans a default that runs as the table's owner, whose rights its calls check themselves.
    pub(super) fn owner_default(
        &mut self,
        table: &TableDesc,
        column: &ColumnDesc,
    ) -> Result<Option<ColumnDefault>> {
        let needs = std::mem::take(&mut self.needs);
        let default = self.plan_default(table, column);
        self.needs = needs;
        Ok(default?.map(|it| ColumnDefault { owner: Some(table.acl.owner()), ..it }))
    }

    pub(super) fn insert(&mut self, insert: &ast::Insert) -> Result<Output> {
        if insert.fills_new_table {
            self.new_table = Some(self.writable_table(&insert.table, true)?.0.id());
        }
        let scoped = self.with(insert.with.as_ref())?;
        let result = self.insert_inner(insert);
        if scoped {
            self.ctes.pop();
        }
        result
    }

    fn insert_inner(&mut self, insert: &ast::Insert) -> Result<Output> {
        let (table, database) = self.writable_table(&insert.table, insert.fills_new_table)?;
        // The creator of a table needs no USAGE on its schema to fill it.
        let run_as = if insert.fills_new_table { RunAs::Invoker } else { self.run_as };
        let privilege = if table.is_materialized() { 0 } else { INSERT };
        let table = self.snapshot.widened(table.require(&mut self.needs, run_as, privilege));
        let targets = insert_targets(&insert.columns, &table)?;
        let named = !insert.columns.is_empty();
        let insert = &*self.with_expanded_values(insert)?;
        let ((rows, targets), listed) =
            self.with_calls(|this| this.insert_source(&table, &insert.source, targets, named))?;
        let ignored =
            identity_overrides(insert.overriding, &table, &targets, |nth| is_default(insert, nth))?;
        let (query, supplied) =
            self.ordered_rows((insert, &table), (rows, &listed), (&targets, &ignored))?;
        let sources = source_positions(&table, &supplied);
        let (defaults, of_defaults) = self.with_calls(|it| it.insert_defaults(&table, &sources))?;
        let conflict_slots = self.slots.len();
        let (conflict, of_conflict) =
            self.with_calls(|it| it.conflict(insert, &table, &database))?;
        if privilege != 0 {
            self.needs.add_relation((run_as, table.id, INSERT), column_ids(&table, &targets));
        }
        let updated = updated_columns(&table, &conflict);
        let changes = Changes { inserts: true, ..Changes::update(&table, updated.iter().copied()) };
        let mut rules = self.target_rules(&table, changes)?;
        if matches!(conflict, Conflict::Fail) && table.is_regional_by_row() {
            rules.target.trust_generated_ids(&sources);
        }
        let (resolves_primary_key, arbiters) = self.arbiters(insert, &rules.target)?;
        let mut scope = table_scope(&table, &database, self.ids.add_range(table.columns.len()));
        rename_scope(&mut scope, insert.alias.as_ref());
        let Returning { exprs, second_step, calls, columns } =
            self.write_returning(&mut scope, &insert.returning)?;
        let calls = InsertCalls { of_defaults, of_conflict, of_returning: calls, conflict_slots };
        let order = self.insert_order(&query.node, &calls)?;
        if insert.upsert || insert.on_conflict.as_ref().is_some_and(|on| on.target.is_some()) {
            use_arbiter_columns(&mut scope, &rules.target, resolves_primary_key, &arbiters);
        }
        let reads = self.reads_target(&table, &scope);
        let new_checks = self.policy_checks(&table, &PolicyUse::INSERTED.with_reads(reads))?;
        let mut conflict_checks = [Vec::new(), Vec::new()];
        if matches!(conflict, Conflict::Upsert { .. } | Conflict::DoUpdate { .. }) {
            // An UPSERT keeps the values of the columns that it does not name.
            let keeps = matches!(conflict, Conflict::Upsert { whole: false });
            let set = updated.iter().filter(|at| !keeps || targets.contains(at));
            self.needs.add_relation((run_as, table.id, UPDATE), column_ids(&table, set));
            conflict_checks = [
                self.policy_checks(&table, &PolicyUse::UPDATE.with_reads(true))?,
                self.policy_checks(&table, &PolicyUse::UPDATED.with_reads(true))?,
            ];
        }
        // Last, because ON CONFLICT and RETURNING may add subqueries.
        let query = self.finish(query)?;
        let plan = InsertPlan {
            foreign_spans: self.foreign_spans(&table),
            table,
            rules,
            query,
            sources,
            defaults,
            order,
            conflict,
            resolves_primary_key,
            arbiters,
            new_checks,
            conflict_checks,
            returning: bind_returning(exprs, &scope.ids())?,
            returning_calls: second_step,
        };
        Ok((StatementPlan::Insert(self.routed_insert(insert, plan)?), columns))
    }

    /// Plans the defaults of the columns without a source.
    fn insert_defaults(
        &mut self,
        table: &TableDesc,
        sources: &[Option<usize>],
    ) -> Result<Vec<Option<ColumnDefault>>> {
        let default = |(column, source): (_, &Option<usize>)| match source {
            Some(_) => Ok(None),
            None => self.column_default(table, column),
        };
        table.columns.iter().zip(sources).map(default).collect()
    }

    /// Analyzes the rows to insert, with each value cast to its column's type.
    fn insert_source<'s>(
        &mut self,
        table: &Arc<TableDesc>,
        source: &'s ast::InsertSource,
        mut targets: Vec<usize>,
        named: bool,
    ) -> Result<(InsertRows<'s>, Vec<usize>)> {
        if let Some(view) = table.query() {
            let relation = self.materialized_rows(table, view)?;
            return self.assigned_rows(table, relation, targets, named);
        }
        let query = match source {
            ast::InsertSource::DefaultValues => {
                return Ok((InsertRows::Listed(&[], vec![Vec::new()]), Vec::new()));
            }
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
                rows.push(self.insert_row(table, row, &targets)?);
            }
            return Ok((InsertRows::Listed(&values.rows, rows), targets));
        }
        let relation = self.query(query)?;
        self.assigned_rows(table, relation, targets, named)
    }

    /// Casts the columns of a query to the types of the columns that they are inserted into.
    fn assigned_rows(
        &mut self,
        table: &TableDesc,
        mut relation: Relation,
        mut targets: Vec<usize>,
        named: bool,
    ) -> Result<(InsertRows<'static>, Vec<usize>)> {
        check_width(relation.columns.len(), &mut targets, named)?;
        let wanted = targets.iter().filter_map(|at| table.columns.get(*at)).map(|c| c.spec.ty);
        super::query::infer_param_types(&mut self.params, &mut relation, wanted)?;
        let Relation { plan, columns } = relation;
        let mut exprs = Vec::new();
        for (at, (id, column)) in targets.iter().zip(plan.columns.iter().zip(&columns)) {
            let Some(desc) = table.columns.get(*at) else { continue };
            let spec = column.spec();
            exprs.push(self.assign(Typed::of(Raw::Column(*id), spec), desc)?);
        }
        Ok((InsertRows::Query(self.computed(plan.node, exprs)?), targets))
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
                self.default_expr(table, column)?.unwrap_or(Raw::Const(Datum::Null))
            } else {
                let wanted = (column.spec.ty, CastContext::Assignment);
                let typed =
                    self.expr_for(&mut Scope::default(), e, wanted, Clause::Plain("VALUES"))?;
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
        let (mut sets, mut in_parts) = (Vec::<(usize, Raw)>::new(), Vec::new());
        for ast::Assignment { target: names, value } in assignments {
            let (names, values) = match names {
                ast::AssignmentTarget::Column(name) => {
                    let column =
                        table.column_index(&name.value).and_then(|at| table.columns.get(at));
                    let ty = column.map_or(SqlType::Unknown, |it| it.spec.ty);
                    (std::slice::from_ref(name), vec![self.assigned_value(scope, value, ty)?])
                }
                ast::AssignmentTarget::Elements(name, subscripts) => {
                    let array = value_so_far((table, name), scope, &mut sets, &mut in_parts)?;
                    let new = self.assign_elements(scope, array, (subscripts, value))?;
                    (std::slice::from_ref(name), vec![Some(new)])
                }
                ast::AssignmentTarget::Field(name, path) => {
                    let row = value_so_far((table, name), scope, &mut sets, &mut in_parts)?;
                    let new = self.assign_field(scope, row, (path, value))?;
                    (std::slice::from_ref(name), vec![Some(new)])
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
                    None => self.default_expr(table, column)?.unwrap_or(Raw::Const(Datum::Null)),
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
        self.order_assignments(&mut sets);
        Ok(sets)
    }

    /// Analyzes the value of an assignment. Returns `None` for DEFAULT, which needs the column.
    fn assigned_value(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        ty: SqlType,
    ) -> Result<Option<Typed>> {
        if matches!(e, ast::Expr::Default(_)) {
            return Ok(None);
        }
        self.expr_for(scope, e, (ty, CastContext::Assignment), Clause::Plain("UPDATE")).map(Some)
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
                    match self.assigned_value(scope, item, SqlType::Unknown)? {
                        Some(record) if is_star => {
                            values.extend(self.fields(record)?.into_iter().map(|(_, it)| Some(it)));
                        }
                        value => values.push(value),
                    }
                }
            }
            // The parser does not keep the parentheses of `(a) = (1)`.
            _ if width == 1 => values.push(self.assigned_value(scope, e, SqlType::Unknown)?),
            ast::Expr::Subquery(query, _) => {
                let row = self.row_subquery(scope, query, Clause::Plain("UPDATE"))?;
                values.extend(self.fields(row)?.into_iter().map(|(_, it)| Some(it)));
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

    /// Records the need for SELECT on the columns that a write refers to, and returns whether it
    /// reads its `table`, whose columns come first in `scope`.
    pub(super) fn reads_target(&mut self, table: &TableDesc, scope: &Scope) -> bool {
        self.need_reads(&scope.columns);
        scope.columns.iter().take(table.columns.len()).any(|column| column.used)
    }
}

/// Returns the value of a column of which an assignment changes a part. Several assignments may do
/// so, and then it takes the result of the last one out of `sets`.
fn value_so_far(
    (table, name): (&TableDesc, &ast::Ident),
    scope: &mut Scope,
    sets: &mut Vec<(usize, Raw)>,
    in_parts: &mut Vec<usize>,
) -> Result<Typed> {
    let at = target(table, name)?;
    let earlier = sets.extract_if(.., |it| it.0 == at && in_parts.contains(&at)).next();
    let is_own = |it: &&mut ScopeColumn| {
        it.origin.as_ref().is_some_and(|it| (it.0.id, it.1) == (table.id, at))
    };
    let column =
        scope.columns.iter_mut().find(is_own).ok_or_else(|| undefined_column(table, name))?;
    column.used = true;
    in_parts.push(at);
    let expr = earlier.map_or(Raw::Column(column.id), |it| without_check(it.1));
    Ok(Typed { expr, ..column.value() })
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

/// Whether the value number `nth` is DEFAULT in every row of an INSERT.
fn is_default(insert: &ast::Insert, nth: usize) -> bool {
    match &insert.source {
        ast::InsertSource::Query(query) => {
            let ast::QueryBody::Values(values) = &query.body else { return false };
            values.rows.iter().all(|row| matches!(row.get(nth), Some(ast::Expr::Default(_))))
        }
        ast::InsertSource::DefaultValues => true,
    }
}

/// Checks the values that an INSERT gives for identity and generated columns, and returns the
/// columns whose values are ignored.
pub(super) fn identity_overrides(
    overriding: Option<ast::Overriding>,
    table: &TableDesc,
    targets: &[usize],
    is_default: impl Fn(usize) -> bool,
) -> Result<Vec<usize>> {
    let mut ignored = Vec::new();
    for (nth, at) in targets.iter().enumerate() {
        let is_special = |it: &&ColumnDesc| it.identity.is_some() || it.generated.is_some();
        let Some(column) = table.columns.get(*at).filter(|it| is_special(it) && !is_default(nth))
        else {
            continue;
        };
        let message = format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name);
        match overriding {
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

pub(super) fn check_width(found: usize, targets: &mut Vec<usize>, named: bool) -> Result<()> {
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
