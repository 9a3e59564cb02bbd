//! The version gate of stored definitions. Every node analyzes the text of a view, default,
//! constraint or index again, so it may use only what the cluster's oldest binary can analyze.

use std::collections::HashSet;

use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::VirtualDesc;
use crdb_sqlfront::ast::{self, Visitor};
use crdb_value::datetime::is_zone_abbreviation;
use crdb_value::system_names::CRDB_INTERNAL;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlTimestamp, SqlType};

use super::Analyzer;
use super::raw::{Raw, Typed};
use super::scope::{Clause, Scope, ScopeColumn};

/// The functions that 0.2 adds to all dialects. The others have [`Origin::Added`].
///
/// [`Origin::Added`]: crdb_sql_expr::func::Origin::Added
const FUNCTIONS: &[&str] = &[
    "default_to_database_primary_region",
    "gateway_region",
    "pg_cancel_backend",
    "pg_get_ruledef",
    "pg_terminate_backend",
    "row_security_active",
];
/// The functions of `json` that 0.1-10 has.
const RELEASED_JSON: &[&str] = &[
    "json_array_elements",
    "json_array_elements_text",
    "json_build_object",
    "json_each",
    "json_each_text",
    "json_object_keys",
];
/// The virtual tables that 0.2 adds.
const VIRTUAL_TABLES: &[&str] =
    &["audit_settings", "column_privileges", "external_connection_grants"];
/// The one column that 0.2 adds to a virtual table, as its schema and name.
const VIRTUAL_COLUMN: (&str, &str) = (CRDB_INTERNAL, "notices");
/// The longest list of rows that 0.1-10 is known to analyze. A longer one can overflow its stack.
const ROW_LIST_MAX: usize = 1000;

/// Returns the text of a string constant.
fn literal(value: &Typed) -> Option<&str> {
    if let Raw::Const(Datum::Text(text)) = &value.expr { Some(text) } else { None }
}

/// Whether the text of an array begins with its bounds or with an inner array.
fn has_shape(array: &str) -> bool {
    match array.trim_start().strip_prefix('{') {
        Some(items) => items.trim_start().starts_with('{'),
        None => array.trim_start().starts_with('['),
    }
}

/// Returns the name of an unqualified column.
fn bare_name(e: &ast::Expr) -> Option<&str> {
    let ast::Expr::Column(column) = e else { return None };
    column.qualifier().is_empty().then(|| column.column().value.as_str())
}

/// Finds syntax whose printed form the parser of 0.1-10 rejects or misreads.
struct NewSyntax(Option<&'static str>);

impl NewSyntax {
    fn note(&mut self, is_found: bool, feature: &'static str) {
        self.0 = self.0.or(is_found.then_some(feature));
    }
}

impl Visitor for NewSyntax {
    fn expr(&mut self, e: &mut ast::Expr) {
        let begins = |text: String, all: &[&str]| all.iter().any(|it| text.starts_with(it));
        let query = match &*e {
            ast::Expr::Subquery(query, _) => query,
            ast::Expr::Quantified(it) => match &it.over {
                ast::Quantifier::Query(query) => query,
                ast::Quantifier::Array(_) => return,
            },
            ast::Expr::InList { expr, list, .. } => {
                let is_long = matches!(**expr, ast::Expr::Row(..)) && list.len() > ROW_LIST_MAX;
                self.note(is_long, "such a long list of rows");
                let first = list.first().map(|it| match it {
                    ast::Expr::Subscript { expr, .. } => expr.to_string(),
                    other => other.to_string(),
                });
                let first = first.unwrap_or_default();
                let is_found = begins(first, &["(SELECT ", "(WITH "]);
                return self.note(is_found, "a list that begins with a subquery");
            }
            ast::Expr::Between { symmetric: true, .. } => {
                return self.note(true, "BETWEEN SYMMETRIC");
            }
            ast::Expr::Literal(ast::Literal::BitString(_), _) => {
                return self.note(true, "a bit string");
            }
            ast::Expr::Function(call) if call.is_variadic || !call.names.is_empty() => {
                return self.note(true, "a named or VARIADIC argument");
            }
            ast::Expr::Function(call) if call.name.parts.len() == 1 => {
                let is_found = match call.name.last().value.as_str() {
                    "current_role" => true,
                    "current_catalog" | "current_user" | "session_user" | "user" => !call.bare,
                    _ => false,
                };
                return self.note(
                    is_found && !call.name.last().quoted,
                    "this name of the user or database",
                );
            }
            ast::Expr::Cast { expr, .. } => {
                let is_found = matches!(&**expr, ast::Expr::Field { field, .. } if field.value == ast::ALL_FIELDS);
                return self.note(is_found, "a cast of table.*");
            }
            _ => return,
        };
        // A second pair of parentheses alone does no harm.
        let text = match (query.to_string(), &query.body) {
            (text, ast::QueryBody::Query(inner)) if text == query.body.to_string() => {
                inner.to_string()
            }
            (text, _) => text,
        };
        let is_found = begins(text, &["(", "VALUES "]);
        self.note(is_found, "a subquery that begins with a parenthesis or VALUES");
    }

    fn query(&mut self, query: &mut ast::Query) {
        let mut names = query.with.iter().flat_map(|it| &it.ctes).map(|it| &*it.alias.name.value);
        self.note(
            names.any(|it| matches!(it, "recursive" | "unnest")),
            "this name of a WITH query",
        );
    }

    fn select(&mut self, select: &mut ast::Select) {
        let mut names = select.group_by.iter().filter_map(bare_name);
        self.note(names.any(|it| matches!(it, "cube" | "rollup")), "this name in GROUP BY");
    }
}

impl Analyzer<'_> {
    /// Fails if a new definition uses a `feature` of 0.2 before the upgrade is finalized.
    pub(super) fn gate(&self, feature: &str) -> Result<()> {
        if !self.is_new_definition {
            return Ok(());
        }
        let (active, needed) = (self.info.settings.get(CLUSTER_VERSION), Version::V0_2);
        if active >= needed {
            return Ok(());
        }
        let message = format!(
            "definitions with {feature} need version {needed} of the cluster, which is at {active}"
        );
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
            .with_hint("Finalize the upgrade first. Nodes of the earlier release cannot read it."))
    }

    /// Gates the functions and overloads of 0.2.
    pub(super) fn gate_call(&self, name: &str, args: &[Typed]) -> Result<()> {
        match (name, args) {
            _ if !self.is_new_definition => Ok(()),
            ("round", [value, _]) if matches!(value.ty(), SqlType::Float4 | SqlType::Float8) => {
                self.gate("round(float8, int8)")
            }
            ("timezone", [zone, _]) if literal(zone).is_some_and(is_zone_abbreviation) => {
                self.gate("the abbreviation of a time zone")
            }
            ("encode" | "decode", [_, format])
                if literal(format).is_some_and(|it| it.eq_ignore_ascii_case("base64")) =>
            {
                self.gate("base64")
            }
            // Such a name may stand for a released function of `jsonb`.
            _ if name.starts_with("json_") && !RELEASED_JSON.contains(&name) => self.gate(name),
            _ if FUNCTIONS.contains(&name) => self.gate(name),
            _ => Ok(()),
        }
    }

    /// Gates an array literal with bounds or several dimensions, and a time literal that is
    /// late or ends in the abbreviation of a zone.
    pub(super) fn gate_literal(&self, value: &Typed, to: SqlType) -> Result<()> {
        let Some(text) = literal(value).filter(|_| self.is_new_definition) else { return Ok(()) };
        if matches!(to, SqlType::Array(_)) && has_shape(text) {
            self.gate("an array with other bounds or dimensions")?;
        }
        let element = to.element();
        if matches!(element, SqlType::TimestampTz | SqlType::Timestamp)
            && let Ok(time) = Datum::decode_text(to, text, &self.format())
        {
            self.gate_timestamp(&time)?;
        }
        let is_time = matches!(element, SqlType::TimestampTz | SqlType::Timestamp | SqlType::Date);
        match is_time && text.split(|c: char| !c.is_ascii_alphabetic()).any(is_zone_abbreviation) {
            true => self.gate("the abbreviation of a time zone"),
            false => Ok(()),
        }
    }

    /// Gates a timestamp that is beyond the range of 0.1-10.
    pub(super) fn gate_timestamp(&self, value: &Datum) -> Result<()> {
        match value.has_timestamp(SqlTimestamp::is_new_in_0_2) {
            true => self.gate("a timestamp after 294247-01-09"),
            false => Ok(()),
        }
    }

    /// Gates the virtual tables of 0.2.
    pub(super) fn gate_virtual_table(&self, table: &VirtualDesc) -> Result<()> {
        match VIRTUAL_TABLES.contains(&table.name) {
            true => self.gate(table.name),
            false => Ok(()),
        }
    }

    /// Gates a virtual column of 0.2. Until then, the `*` of a new definition leaves it out.
    pub(super) fn gate_column(&self, column: &ScopeColumn) -> Result<()> {
        let is_newer = self.is_new_definition
            && column.origin.is_none()
            && column.schema.as_ref().is_some_and(|it| (&*it.1, &*column.name) == VIRTUAL_COLUMN);
        if is_newer { self.gate(&column.name) } else { Ok(()) }
    }

    /// Gates the syntax that only the parser of 0.2 reads, in the tree that `visit` walks.
    pub(super) fn gate_syntax(&self, visit: impl FnOnce(&mut dyn Visitor)) -> Result<()> {
        let mut found = NewSyntax(None);
        if self.is_new_definition {
            visit(&mut found);
        }
        found.0.map_or(Ok(()), |feature| self.gate(feature))
    }

    /// Gates a GROUP BY whose primary key is named by a column of USING.
    pub(super) fn gate_grouping(&self, scope: &Scope, group_by: &[ast::Expr]) -> Result<()> {
        let is_merged = |name: &str| scope.columns.iter().any(|it| it.merged && it.name == name);
        let has_key = self.bindings.as_ref().is_some_and(|it| !it.grouping_keys.is_empty());
        match has_key && group_by.iter().filter_map(bare_name).any(is_merged) {
            true => self.gate("a column of USING as the key of GROUP BY"),
            false => Ok(()),
        }
    }

    /// Gates the subqueries in the ORDER BY of a query with DISTINCT.
    pub(super) fn gate_distinct_order(&self, order_by: &[ast::OrderBy]) -> Result<()> {
        let mut has_subquery = false;
        for key in order_by.iter().filter(|_| self.is_new_definition) {
            key.expr.clone().visit(&mut |part: &mut ast::Expr| {
                has_subquery |= matches!(part, ast::Expr::Subquery(..));
            });
        }
        if has_subquery { self.gate("a subquery in the ORDER BY of DISTINCT") } else { Ok(()) }
    }

    /// Gates IS DISTINCT FROM on row constructors, unless they can also be compared as records.
    pub(super) fn gate_distinct_rows(
        &mut self,
        scope: &mut Scope,
        (left, right): (&ast::Expr, &ast::Expr),
        clause: Clause,
    ) -> Result<()> {
        let Err(error) = self.gate("rows whose fields differ in type") else { return Ok(()) };
        let (left, right) = (self.expr(scope, left, clause)?, self.expr(scope, right, clause)?);
        let compared = self.coerce_for_comparison(left, right, "=", ast::Pos::UNKNOWN);
        compared.map(drop).or(Err(error))
    }

    /// Gates a whole row with two columns of one name.
    pub(super) fn gate_whole_row(&self, columns: &[ScopeColumn]) -> Result<()> {
        let mut names = HashSet::new();
        match self.is_new_definition && !columns.iter().all(|it| names.insert(&it.name)) {
            true => self.gate("a row with two columns of one name"),
            false => Ok(()),
        }
    }
}
