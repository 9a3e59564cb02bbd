//! Scopes: the columns and CTEs that an expression can name, and column name resolution.

use std::collections::HashMap;
use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::collation::is_collatable;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState, TypeSpec};

use super::raw::{Raw, Subquery, Typed};
use crate::logical::{ColumnId, Subplan};
use crate::physical::{Column, Derivation};

/// A column that expressions can reference.
#[derive(Clone, Debug)]
pub(crate) struct ScopeColumn {
    /// The column's id. A column of USING may have that of the column which it stands for.
    pub(super) id: ColumnId,
    /// The name or alias of the column's table, if it has one.
    pub(super) table: Option<String>,
    /// The database and schema of the table, for qualified references.
    pub(super) schema: Option<(String, String)>,
    pub(super) name: String,
    /// Its name in the row type of its relation or function, if an alias has replaced that.
    pub(super) field_name: Option<String>,
    pub(super) spec: TypeSpec,
    pub(super) collation: Derivation,
    /// Whether `*` omits the column.
    pub(super) hidden: bool,
    /// Whether only a qualified name finds it, as after USING has merged it into another column.
    pub(super) merged: bool,
    /// Whether it is on the nullable side of an outer join.
    pub(super) optional: bool,
    /// Whether it is the only column of a table function, so that the table's name also refers to
    /// it.
    pub(super) is_function: bool,
    /// The stored table that the column comes from, and its index there.
    pub(super) origin: Option<(Arc<TableDesc>, usize)>,
    pub(super) used: bool,
    /// Whether it is used other than as a part of a whole row.
    pub(super) is_named: bool,
}

impl ScopeColumn {
    pub(super) fn new(id: ColumnId, table: Option<String>, name: String, spec: TypeSpec) -> Self {
        Self {
            id,
            table,
            schema: None,
            name,
            field_name: None,
            spec,
            collation: Derivation::Default,
            hidden: false,
            merged: false,
            optional: false,
            is_function: false,
            origin: None,
            used: false,
            is_named: false,
        }
    }

    /// Whether PostgreSQL would have the column too. Of the hidden ones, it has only `tableoid`.
    pub(super) fn is_in_postgres(&self) -> bool {
        !self.hidden || self.merged || self.name == "tableoid"
    }

    /// Returns a reference to the column.
    pub(super) fn value(&self) -> Typed {
        Typed { expr: Raw::Column(self.id), spec: self.spec, collation: self.collation }
    }
}

/// The columns of a FROM clause, in row order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub(super) columns: Vec<ScopeColumn>,
    /// The aggregates over this scope that appear in subqueries, which read them as extra columns.
    pub(super) aggregates: Vec<(ColumnId, Raw)>,
    /// With GROUP BY or DISTINCT, the subqueries so far by their text, so that repeats are equal.
    pub(super) subqueries: Option<HashMap<String, Subquery>>,
    /// The windows of the query's WINDOW clause, each merged with its base.
    pub(super) windows: HashMap<String, ast::WindowSpec>,
}

impl Scope {
    pub(super) fn of(columns: Vec<ScopeColumn>) -> Self {
        Self { columns, ..Self::default() }
    }

    pub(super) fn ids(&self) -> Vec<ColumnId> {
        self.columns.iter().map(|it| it.id).collect()
    }

    /// Whether one of its tables has the name `qualifier`.
    pub(super) fn has_table(&self, qualifier: &[ast::Ident]) -> bool {
        !qualifier.is_empty() && self.columns.iter().any(|it| qualifier_matches(it, qualifier))
    }

    /// Returns the position and the description of a column, preferably as that of a table.
    pub(super) fn column(&self, id: ColumnId) -> Option<(usize, &ScopeColumn)> {
        self.columns.iter().enumerate().rfind(|(_, it)| it.id == id)
    }
}

/// An outer query of the subquery that is being analyzed.
pub(super) struct OuterQuery {
    pub(super) scope: Scope,
    /// Whether the subquery reads this query or one further out.
    pub(super) correlated: bool,
    /// The clause that contains the subquery.
    pub(super) clause: Clause,
}

/// An analyzed query: its plan and output columns.
#[derive(Clone, Debug)]
pub(crate) struct Relation {
    /// The plan. Its result columns have distinct ids.
    pub(crate) plan: Subplan,
    pub(crate) columns: Vec<Column>,
}

/// The clause that contains an expression, with its name for error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clause {
    /// A clause that allows aggregates: the select list, HAVING or ORDER BY.
    WithAggregates(&'static str),
    /// A clause that does not allow aggregates.
    Plain(&'static str),
}

/// The binding of a CTE's name.
pub(super) enum Cte {
    Query {
        relation: Relation,
        /// The number of outer queries at the CTE's definition, if it is correlated.
        reads_at: Option<usize>,
        /// The number of its shared query, if that has to run again whenever its own query does.
        scoped: Option<usize>,
    },
    /// A write without RETURNING, which cannot be read.
    NoRows,
    /// A recursive CTE, seen from inside its own definition.
    SelfReference {
        /// The work table, which the recursive term may reference once.
        work_table: Option<Relation>,
        /// The number of outer queries at the CTE's definition.
        depth: usize,
    },
}

pub(super) fn find_column(scope: &Scope, reference: &ast::ColumnRef) -> Result<Option<usize>> {
    find_column_among(scope, reference, |_| true)
}

/// Like [`find_column`], among the columns that `counts` accepts.
pub(super) fn find_column_among(
    scope: &Scope,
    reference: &ast::ColumnRef,
    counts: impl Fn(&ScopeColumn) -> bool,
) -> Result<Option<usize>> {
    let name = reference.column();
    let mut found = None;
    for (at, column) in scope.columns.iter().enumerate() {
        if column.name != name.value || !qualifier_matches(column, reference.qualifier()) {
            continue;
        }
        if column.merged && reference.qualifier().is_empty() || !counts(column) {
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

pub(super) fn qualifier_matches(column: &ScopeColumn, qualifier: &[ast::Ident]) -> bool {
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

pub(super) fn undefined_column(scope: &Scope, reference: &ast::ColumnRef) -> SqlError {
    let name = &reference.column().value;
    let pos = reference.pos().0;
    let Some(table) = reference.qualifier().last() else {
        let message = format!("column \"{name}\" does not exist");
        let error = SqlError::new(SqlState::UNDEFINED_COLUMN, message).with_position(pos);
        return match missing_ranges_option(scope, name) {
            Some(option) => {
                error.with_hint(format!("For this column, use SHOW RANGES WITH {option}."))
            }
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

/// The names of the database and the schema that may qualify a table's columns.
#[derive(Clone, Default)]
pub(super) struct Place {
    pub(super) database: String,
    pub(super) schema: String,
}

/// Returns the scope of a table's columns, with these ids. Those that are not public have no name.
pub(super) fn table_scope(
    table: &Arc<TableDesc>,
    place: &Place,
    ids: impl IntoIterator<Item = ColumnId>,
) -> Scope {
    let mut scope = scope_of(table, place, ids);
    let columns = scope.columns.iter_mut().zip(&table.columns);
    columns.filter(|(_, it)| !it.is_public()).for_each(|(it, _)| it.name.clear());
    scope
}

/// Returns the scope for the expressions in a table's descriptor, which can name every column.
/// Their ids are their positions.
pub(super) fn stored_scope(table: &Arc<TableDesc>) -> Scope {
    scope_of(table, &Place::default(), 0..)
}

fn scope_of(
    table: &Arc<TableDesc>,
    place: &Place,
    ids: impl IntoIterator<Item = ColumnId>,
) -> Scope {
    let columns = table.columns.iter().enumerate().zip(ids).map(|((i, column), id)| {
        let mut c =
            ScopeColumn::new(id, Some(table.name.clone()), column.name.clone(), column.spec);
        c.schema = Some((place.database.clone(), place.schema.clone()));
        c.hidden = column.hidden;
        c.collation = Derivation::of_stored(column.collation.filter(|_| is_collatable(c.spec.ty)));
        c.origin = Some((Arc::clone(table), i));
        c
    });
    Scope::of(columns.collect())
}

pub(super) fn rename_scope(scope: &mut Scope, alias: Option<&ast::Ident>) {
    if let Some(alias) = alias {
        for column in &mut scope.columns {
            column.table = Some(alias.value.clone());
            column.schema = None;
        }
    }
}
