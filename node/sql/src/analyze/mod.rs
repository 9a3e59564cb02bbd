//! The analyzer, which turns a syntax tree into a typed plan.
//!
//! It resolves names, types, operators and aggregates. A query is analyzed against a stack of
//! scopes: its own, and those of its outer queries. A reference to an outer column makes every
//! subquery in between correlated.

mod call;
mod composite;
mod expr;
mod from;
mod group;
mod locking;
mod partition;
mod query;
mod raw;
mod select;
mod sets;
mod subquery;
mod table;
mod types;
mod utility;
mod window;
mod with;
mod write;

use std::collections::HashMap;
use std::sync::Arc;

use crdb_sqlfront::ast;
use crdb_value::system_names::{CRDB_INTERNAL, INFORMATION_SCHEMA, PG_CATALOG, PUBLIC};
use crdb_value::{Datum, Fields, Result, Retry, SqlError, SqlState, SqlType, TypeSpec};
pub(crate) use partition::partitioned;
pub(crate) use table::{new_table, with_primary_key};
use types::coerce;
pub(crate) use utility::zone_field_type;

use self::raw::{Raw, Typed, lower};
use self::with::Cte;
use crate::catalog::{CatalogData, DescState, TableDesc, TableName, VirtualDesc, undefined_table};
use crate::context::{Params, SessionInfo};
use crate::expr::EvalCtx;
use crate::plan::{Column, Plan, SlotPlan, StatementPlan};

/// A column that expressions can reference.
#[derive(Clone, Debug)]
pub(crate) struct ScopeColumn {
    /// The name or alias of the column's table, if it has one.
    table: Option<String>,
    /// The database and schema of the table, for qualified references.
    schema: Option<(String, String)>,
    name: String,
    spec: TypeSpec,
    /// Whether `*` omits the column.
    hidden: bool,
    /// Whether USING merged it into another column, so that only a qualified name finds it.
    merged: bool,
    /// Whether it is on the nullable side of an outer join.
    optional: bool,
    /// Whether it is the only column of a table function, so that the table's name also refers to
    /// it.
    is_function: bool,
    /// The stored table that the column comes from, and its index there.
    origin: Option<(Arc<TableDesc>, usize)>,
    used: bool,
}

impl ScopeColumn {
    fn new(table: Option<String>, name: String, spec: TypeSpec) -> Self {
        Self {
            table,
            schema: None,
            name,
            spec,
            hidden: false,
            merged: false,
            optional: false,
            is_function: false,
            origin: None,
            used: false,
        }
    }
}

/// The columns of a FROM clause, in row order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    columns: Vec<ScopeColumn>,
    /// The aggregates over this scope that appear in subqueries, which read them as extra columns.
    aggregates: Vec<Raw>,
}

impl Scope {
    fn of(columns: Vec<ScopeColumn>) -> Self {
        Self { columns, aggregates: Vec::new() }
    }
}

/// An outer query of the subquery that is being analyzed.
struct Frame {
    scope: Scope,
    /// Whether the subquery reads this query or one further out.
    correlated: bool,
    /// The columns of `scope` that the subquery reads.
    columns: Vec<usize>,
    /// The clause that contains the subquery.
    place: Place,
}

/// An analyzed query: its plan and output columns.
#[derive(Clone, Debug)]
pub(crate) struct Relation {
    pub(crate) plan: Plan,
    pub(crate) columns: Vec<Column>,
}

/// An analyzed statement.
pub(crate) struct Analyzed {
    pub(crate) plan: StatementPlan,
    pub(crate) columns: Option<Vec<Column>>,
    pub(crate) params: Vec<SqlType>,
}

/// The clause that contains an expression, with its name for error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// A clause that allows aggregates: the select list, HAVING or ORDER BY.
    Grouped(&'static str),
    /// A clause that does not allow aggregates.
    Plain(&'static str),
}

/// The relation that a name in FROM resolves to.
enum Named {
    Table(Arc<TableDesc>, String),
    Virtual(VirtualDesc),
    Cte(Relation),
}

/// The state of one statement's analysis.
pub(crate) struct Analyzer<'a> {
    info: &'a SessionInfo,
    snapshot: &'a CatalogData,
    params: Vec<Option<SqlType>>,
    frames: Vec<Frame>,
    ctes: Vec<HashMap<String, Cte>>,
    /// The counter that numbers materialized and recursive WITH queries.
    shared: usize,
    /// Whether a volatile function was analyzed since the flag was last reset.
    volatile: bool,
    slots: Vec<SlotPlan>,
    /// The fields of the statement's record types, indexed by type modifier.
    records: Vec<Fields>,
    /// Whether the arguments of an aggregate are being analyzed.
    in_aggregate: bool,
    /// Whether a query has a locking clause, such as FOR UPDATE.
    locks: bool,
}

impl<'a> Analyzer<'a> {
    fn new(info: &'a SessionInfo, snapshot: &'a CatalogData, params: Vec<Option<SqlType>>) -> Self {
        Self {
            info,
            snapshot,
            params,
            frames: Vec::new(),
            ctes: Vec::new(),
            shared: 0,
            volatile: false,
            slots: Vec::new(),
            records: Vec::new(),
            in_aggregate: false,
            locks: false,
        }
    }
}

/// Analyzes a statement. `param_types` holds the parameter types that the client specified.
pub(crate) fn analyze(
    info: &SessionInfo,
    snapshot: &CatalogData,
    statement: &ast::Statement,
    placeholders: usize,
    param_types: &[Option<SqlType>],
) -> Result<Analyzed> {
    let mut params = param_types.to_vec();
    params.resize(placeholders.max(params.len()), None);
    let mut analyzer = Analyzer::new(info, snapshot, params);
    let (plan, columns) = analyzer.statement(statement)?;
    if placeholders > 0 && matches!(plan, StatementPlan::Utility) {
        analyzer.utility_params(statement)?;
    }
    let params = analyzer
        .params
        .iter()
        .enumerate()
        .map(|(i, ty)| {
            ty.ok_or_else(|| {
                SqlError::new(
                    SqlState::INDETERMINATE_DATATYPE,
                    format!("could not determine data type of parameter ${}", i + 1),
                )
            })
        })
        .collect::<Result<_>>()?;
    Ok(Analyzed { plan, columns, params })
}

/// Evaluates an expression without columns or subqueries, with an assignment cast to `spec`.
pub(crate) fn constant(
    info: &SessionInfo,
    catalog: &CatalogData,
    e: &ast::Expr,
    spec: TypeSpec,
    params: Params<'_>,
) -> Result<Datum> {
    let mut analyzer =
        Analyzer::new(info, catalog, params.types.iter().copied().map(Some).collect());
    let typed = analyzer.expr(&mut Scope::default(), e, Place::Plain("constants"))?;
    let expr = analyzer
        .coerce(typed, spec, crdb_value::cast::CastContext::Assignment)
        .map_err(|error| error.with_position(e.pos().0))?;
    if expr.any(&mut |part| matches!(part, Raw::Unplanned(..))) {
        return Err(SqlError::unsupported("a subquery here").with_position(e.pos().0));
    }
    lower(expr)?
        .eval(&EvalCtx { env: &info.env, params: params.values, outer: &[], slots: &[] }, &[])
}

/// Evaluates an expression without columns, parameters or subqueries, and does not cast it.
pub(crate) fn eval_constant(
    info: &SessionInfo,
    catalog: &CatalogData,
    e: &ast::Expr,
    place: &'static str,
) -> Result<Datum> {
    let mut analyzer = Analyzer::new(info, catalog, Vec::new());
    let typed = analyzer.expr(&mut Scope::default(), e, Place::Plain(place))?;
    let mut expr = typed.expr;
    analyzer.attach(Plan::one_row(), 0, &mut [&mut expr])?;
    if !analyzer.slots.is_empty() {
        return Err(
            SqlError::unsupported(format!("a subquery in {place}")).with_position(e.pos().0)
        );
    }
    lower(expr)?.eval(&EvalCtx { env: &info.env, params: &[], outer: &[], slots: &[] }, &[])
}

impl Analyzer<'_> {
    fn statement(
        &mut self,
        statement: &ast::Statement,
    ) -> Result<(StatementPlan, Option<Vec<Column>>)> {
        match statement {
            ast::Statement::Query(query) => {
                let relation = self.top_query(query)?;
                let columns = relation.columns;
                let plan = StatementPlan::Query(self.finish(relation.plan));
                Ok((plan, Some(columns)))
            }
            ast::Statement::Insert(insert) => self.insert(insert),
            ast::Statement::Update(update) => self.update(update),
            ast::Statement::Delete(delete) => self.delete(delete),
            ast::Statement::Explain(explain) => {
                if explain.analyze {
                    return Err(SqlError::unsupported("EXPLAIN ANALYZE")
                        .with_hint("Use EXPLAIN without ANALYZE."));
                }
                let (plan, _) = self.statement(&explain.statement)?;
                let columns = vec![Column::new("info", SqlType::Text)];
                Ok((StatementPlan::Explain(plan.explain()), Some(columns)))
            }
            _ => Ok((StatementPlan::Utility, None)),
        }
    }

    /// Combines a root plan with the uncorrelated subqueries collected so far.
    fn finish(&mut self, root: Plan) -> crate::plan::QueryPlan {
        crate::plan::QueryPlan { slots: std::mem::take(&mut self.slots), root, locks: self.locks }
    }

    /// Resolves the target table of an INSERT, UPDATE or DELETE.
    fn writable_table(&mut self, name: &ast::ObjectName) -> Result<(Arc<TableDesc>, String)> {
        match self.lookup(name)? {
            Named::Table(table, database) => Ok((table, database)),
            Named::Virtual(table) => Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{}\" is a virtual table and cannot be changed", table.name),
            )),
            Named::Cte(_) => Err(SqlError::new(
                SqlState::UNDEFINED_TABLE,
                format!(
                    "relation \"{}\" cannot be the target of a modifying statement",
                    name.last().value
                ),
            )),
        }
    }

    fn lookup(&mut self, name: &ast::ObjectName) -> Result<Named> {
        if let [only] = name.parts.as_slice()
            && let Some(relation) = self.cte(only)?
        {
            return Ok(Named::Cte(relation));
        }
        lookup_table(self.info, self.snapshot, name)
    }

    /// Resolves a column reference in `scope`, then in the outer queries.
    fn resolve_column(&mut self, scope: &mut Scope, reference: &ast::ColumnRef) -> Result<Typed> {
        if let Some(at) = find_column(scope, reference)?
            && let Some(column) = scope.columns.get_mut(at)
        {
            column.used = true;
            return Ok(Typed { expr: Raw::Column(at), spec: column.spec });
        }
        let depth = self.frames.len();
        for index in (0..depth).rev() {
            let Some(frame) = self.frames.get_mut(index) else { break };
            let Some(at) = find_column(&frame.scope, reference)? else { continue };
            let Some(column) = frame.scope.columns.get_mut(at) else { break };
            column.used = true;
            let spec = column.spec;
            if !frame.columns.contains(&at) {
                frame.columns.push(at);
            }
            for frame in self.frames.iter_mut().skip(index) {
                frame.correlated = true;
            }
            return Ok(Typed { expr: Raw::Outer { level: depth - index, column: at }, spec });
        }
        Err(undefined_column(scope, reference))
    }

    /// Returns a parameter reference, with the type inferred for it so far.
    fn param(&mut self, number: u16, pos: ast::Pos) -> Result<Typed> {
        let index = usize::from(number).checked_sub(1);
        let known = index.and_then(|i| self.params.get(i)).copied();
        match (index, known) {
            (Some(i), Some(ty)) => Ok(Typed::new(Raw::Param(i), ty.unwrap_or(SqlType::Unknown))),
            _ => Err(SqlError::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${number}"),
            )
            .with_position(pos.0)),
        }
    }

    /// Coerces an expression to a type, using only the casts that `context` allows.
    fn coerce(
        &mut self,
        typed: Typed,
        to: TypeSpec,
        context: crdb_value::cast::CastContext,
    ) -> Result<Raw> {
        coerce(&mut self.params, &self.info.env.format, typed, to, context)
    }

    fn coerce_implicit(&mut self, typed: Typed, to: SqlType) -> Result<Raw> {
        self.coerce(typed, TypeSpec::plain(to), crdb_value::cast::CastContext::Implicit)
    }
}

/// Splits a name into database, schema and object.
pub(crate) fn qualify<'n>(
    info: &SessionInfo,
    snapshot: &CatalogData,
    name: &'n ast::ObjectName,
) -> Result<(String, Option<&'n str>, &'n str)> {
    let current = info.env.database.clone();
    match name.parts.as_slice() {
        [object] => Ok((current, None, &object.value)),
        [first, object] => {
            let known = [PUBLIC, PG_CATALOG, INFORMATION_SCHEMA, CRDB_INTERNAL, "pg_temp"];
            if known.contains(&first.value.as_str()) || snapshot.database(&first.value).is_none() {
                Ok((current, Some(&first.value), &object.value))
            } else {
                Ok((first.value.clone(), Some(PUBLIC), &object.value))
            }
        }
        [database, schema, object] => {
            Ok((database.value.clone(), Some(&schema.value), &object.value))
        }
        _ => Err(SqlError::syntax("improper qualified name (too many dotted names)")),
    }
}

/// Formats a name for messages, without quotes.
pub(crate) fn display_name(name: &ast::ObjectName) -> String {
    name.parts.iter().map(|p| p.value.as_str()).collect::<Vec<_>>().join(".")
}

/// Resolves the database and schema of a table name. The table need not exist.
pub(crate) fn table_name(
    info: &SessionInfo,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<TableName> {
    let (database, schema, object) = qualify(info, snapshot, name)?;
    let Some(found) = snapshot.database(&database) else {
        return Err(SqlError::new(
            SqlState::INVALID_CATALOG_NAME,
            format!("database \"{database}\" does not exist"),
        ));
    };
    match schema {
        None | Some(PUBLIC) => {}
        Some(PG_CATALOG | INFORMATION_SCHEMA | CRDB_INTERNAL) => {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("schema \"{}\" cannot be changed", schema.unwrap_or_default()),
            ));
        }
        Some(other) => {
            return Err(SqlError::new(
                SqlState::INVALID_SCHEMA_NAME,
                format!("unknown schema \"{other}\""),
            ));
        }
    }
    Ok(TableName { database: found.id, name: object.to_owned(), shown: display_name(name) })
}

fn lookup_table(
    info: &SessionInfo,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<Named> {
    let (database, schema, object) = qualify(info, snapshot, name)?;
    let missing = || undefined_table(&display_name(name)).with_position(name.pos().0);
    // Unqualified names resolve to system tables first, as in PostgreSQL.
    if let Some(table) = (info.tables.find)(&database, schema, object) {
        let exists = database.is_empty()
            || database == info.env.database
            || snapshot.database(&database).is_some();
        return if exists { Ok(Named::Virtual(table)) } else { Err(missing()) };
    }
    if schema.is_some_and(|s| s != PUBLIC) {
        return Err(missing());
    }

    let found = snapshot.database(&database).ok_or_else(missing)?;
    if schema.is_none() && !info.env.search_path().any(|s| s == PUBLIC) {
        return Err(missing());
    }
    let table = snapshot.table(found.id, object).ok_or_else(missing)?;
    match table.state {
        DescState::Public => Ok(Named::Table(Arc::clone(table), database)),
        DescState::Dropping => Err(missing()),
        DescState::Offline => Err(SqlError::retry(Retry::Offline, "the table is being truncated")),
    }
}

/// Resolves the name of a user table.
pub(crate) fn user_table(
    info: &SessionInfo,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<Arc<TableDesc>> {
    match lookup_table(info, snapshot, name)? {
        Named::Table(table, _) => Ok(table),
        _ => Err(SqlError::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not a table", display_name(name)),
        )),
    }
}

fn find_column(scope: &Scope, reference: &ast::ColumnRef) -> Result<Option<usize>> {
    let name = reference.column();
    let mut found = None;
    for (at, column) in scope.columns.iter().enumerate() {
        if column.name != name.value || !qualifier_matches(column, reference.qualifier()) {
            continue;
        }
        if column.merged && reference.qualifier().is_empty() {
            continue;
        }
        if found.is_some() {
            return Err(SqlError::new(
                SqlState::AMBIGUOUS_COLUMN,
                format!("column reference \"{}\" is ambiguous", name.value),
            )
            .with_position(reference.pos().0));
        }
        found = Some(at);
    }
    Ok(found)
}

fn qualifier_matches(column: &ScopeColumn, qualifier: &[ast::Ident]) -> bool {
    let table = |ident: &ast::Ident| column.table.as_ref() == Some(&ident.value);
    match qualifier {
        [] => true,
        [t] => table(t),
        [s, t] => {
            table(t)
                && column.schema.as_ref().is_some_and(|(db, sch)| *sch == s.value || *db == s.value)
        }
        [d, s, t] => {
            table(t)
                && column.schema.as_ref().is_some_and(|(db, sch)| *sch == s.value && *db == d.value)
        }
        _ => false,
    }
}

/// Returns the SHOW RANGES option that adds `column`. Older CockroachDB versions always had these
/// columns.
fn missing_ranges_option(scope: &Scope, column: &str) -> Option<&'static str> {
    let option = match column {
        "lease_holder" | "lease_holder_locality" | "range_size" | "range_size_mb" => "DETAILS",
        "schema_name" | "table_name" | "table_id" => "TABLES",
        "index_name" | "index_id" => "INDEXES",
        _ => return None,
    };
    scope.columns.iter().any(|it| it.name == "split_enforced_until").then_some(option)
}

fn undefined_column(scope: &Scope, reference: &ast::ColumnRef) -> SqlError {
    let name = &reference.column().value;
    let pos = reference.pos().0;
    let Some(table) = reference.qualifier().last() else {
        let message = format!("column \"{name}\" does not exist");
        let error = SqlError::new(SqlState::UNDEFINED_COLUMN, message).with_position(pos);
        return match missing_ranges_option(scope, name) {
            Some(option) => error.with_hint(format!("SHOW RANGES has it WITH {option}.")),
            None => error,
        };
    };
    let known = scope.columns.iter().any(|c| c.table.as_ref() == Some(&table.value));
    if known {
        SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column {}.{name} does not exist", table.value),
        )
        .with_position(pos)
    } else {
        SqlError::new(
            SqlState::UNDEFINED_TABLE,
            format!("missing FROM-clause entry for table \"{}\"", table.value),
        )
        .with_position(pos)
    }
}
