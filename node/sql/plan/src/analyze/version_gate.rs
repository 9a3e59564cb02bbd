//! The version gate of stored definitions. Every node analyzes the text of a view, default,
//! constraint or index again, so it may use only what the cluster's oldest binary can analyze.

use std::collections::HashSet;

use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::VirtualDesc;
use crdb_sqlfront::ast;
use crdb_value::datetime::is_zone_abbreviation;
use crdb_value::system_names::CRDB_INTERNAL;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::raw::{Raw, Typed};
use super::scope::ScopeColumn;

/// The functions that 0.2 adds.
const FUNCTIONS: &[&str] = &["pg_cancel_backend", "pg_terminate_backend", "row_security_active"];
/// The virtual tables that 0.2 adds.
const VIRTUAL_TABLES: &[&str] =
    &["audit_settings", "column_privileges", "external_connection_grants"];
/// The one column that 0.2 adds to a virtual table, as its schema and name.
const VIRTUAL_COLUMN: (&str, &str) = (CRDB_INTERNAL, "notices");

/// Returns the text of a string constant.
fn literal(value: &Typed) -> Option<&str> {
    if let Raw::Const(Datum::Text(text)) = &value.expr { Some(text) } else { None }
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
            _ if FUNCTIONS.contains(&name) => self.gate(name),
            _ => Ok(()),
        }
    }

    /// Gates a time literal that ends in the abbreviation of a zone.
    pub(super) fn gate_literal(&self, value: &Typed, to: SqlType) -> Result<()> {
        let Some(text) = literal(value).filter(|_| self.is_new_definition) else { return Ok(()) };
        let element = if let SqlType::Array(element) = to { *element } else { to };
        let is_time = matches!(element, SqlType::TimestampTz | SqlType::Timestamp | SqlType::Date);
        match is_time && text.split(|c: char| !c.is_ascii_alphabetic()).any(is_zone_abbreviation) {
            true => self.gate("the abbreviation of a time zone"),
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

    /// Gates a scalar subquery such as `((SELECT 1) UNION SELECT 2)`.
    pub(super) fn gate_scalar_subquery(&self, query: &ast::Query) -> Result<()> {
        let mut first = &query.body;
        while let ast::QueryBody::SetOp { left, .. } = first {
            first = left;
        }
        let is_set_operation = matches!(query.body, ast::QueryBody::SetOp { .. });
        match query.with.is_none() && is_set_operation && matches!(first, ast::QueryBody::Query(_))
        {
            true => self.gate("a subquery that begins with a parenthesis"),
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

    /// Gates a whole row with two columns of one name.
    pub(super) fn gate_whole_row(&self, columns: &[ScopeColumn]) -> Result<()> {
        let mut names = HashSet::new();
        match self.is_new_definition && !columns.iter().all(|it| names.insert(&it.name)) {
            true => self.gate("a row with two columns of one name"),
            false => Ok(()),
        }
    }
}
