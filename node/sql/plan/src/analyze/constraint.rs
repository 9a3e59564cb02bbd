//! Analysis of the definitions of CHECK, UNIQUE and FOREIGN KEY constraints.

use std::sync::Arc;

use crdb_sql_catalog::acl::REFERENCES;
use crdb_sql_catalog::elements::{Check, ForeignKey, IndexState, KeyAction, Validity};
use crdb_sql_catalog::{Access, CatalogData, DescState, OnCommit, TableDesc, undefined_table};
use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Result, Semantics, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::context::AnalysisContext;
use super::dialect::with_mark;
use super::enums::with_qualified_types;
use super::index::{add_index, parse_stored};
use super::mutability::is_mutable;
use super::names::{column_id, display_name, generated_name, object_name, without_schemas};
use super::raw::{Unplanned, lower};
use super::scope::stored_scope;
use super::time_literals::with_fixed_times;

impl Analyzer<'_> {
    /// Analyzes the condition of a CHECK constraint over the row of `table`.
    pub(super) fn check_condition(
        &mut self,
        table: &Arc<TableDesc>,
        e: &ast::Expr,
        is_new: bool,
    ) -> Result<Expr> {
        let typed = self.stored_expression(table, e, "check constraints", is_new)?;
        let condition = self.boolean_argument(typed, e, "CHECK")?;
        if condition.has(|part| matches!(part, Unplanned::Subquery(_))) {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in check constraint",
            )
            .with_position(e.pos().0));
        }
        lower(condition)
    }
}

/// Whether the rows of `table` await the validation of a CHECK that may depend on settings.
pub fn awaits_mutable_check(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
) -> Result<bool> {
    for check in table.elements.checks.iter().filter(|it| it.validity().is_pending()) {
        let (shared, e) = (Arc::new(table.clone()), parse_stored(&check.expression)?);
        let condition =
            Analyzer::new(info, catalog, Vec::new()).check_condition(&shared, &e, false)?;
        if is_mutable(table, &condition) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Adds a constraint or an index to a descriptor, without its OID. An index starts in `state`, and
/// any other constraint with `validity`.
pub fn add_constraint(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &mut TableDesc,
    constraint: &ast::TableConstraint,
    (state, validity): (IndexState, Validity),
) -> Result<()> {
    match constraint {
        // The primary key is analyzed with the columns.
        ast::TableConstraint::PrimaryKey { .. } => {}
        ast::TableConstraint::Index(def) => add_index(info, catalog, table, def, state)?,
        ast::TableConstraint::Check { no_inherit: true, .. } if table.is_partitioned_table() => {
            let message =
                format!("cannot add NO INHERIT constraint to partitioned table \"{}\"", table.name);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        ast::TableConstraint::Check { name, expr, .. } => {
            let row = (stored_scope(&Arc::new(table.clone())), TypeSpec::plain(SqlType::Bool));
            let expr = &without_schemas(info, catalog, table, expr);
            let expr = &with_fixed_times(info, catalog, row, expr)?;
            let expr = &with_mark(info, with_qualified_types(info, catalog, table.database, expr)?);
            let condition = Analyzer::new(info, catalog, Vec::new()).check_condition(
                &Arc::new(table.clone()),
                expr,
                true,
            )?;
            let mut read = Vec::new();
            condition.columns(&mut read);
            read.sort_unstable();
            read.dedup();
            let columns = read.iter().filter_map(|at| table.columns.get(*at));
            let only =
                columns.clone().filter(|_| read.len() == 1).map(|column| column.name.as_str());
            let name = constraint_name(info, table, name.as_ref(), only, "check")?;
            let columns = columns.map(|column| column.id).collect();
            table.elements.checks.push(Check {
                oid: 0,
                name,
                validity: validity.into(),
                expression: expr.to_string(),
                columns,
            });
        }
        ast::TableConstraint::ForeignKey(def) => {
            let key = foreign_key(info, catalog, table, def)?;
            table.elements.foreign_keys.push(ForeignKey { validity: validity.into(), ..key });
        }
    }
    Ok(())
}

fn constraint_name<'a>(
    info: AnalysisContext<'_>,
    table: &'a TableDesc,
    given: Option<&ast::Ident>,
    parts: impl Iterator<Item = &'a str>,
    suffix: &'a str,
) -> Result<String> {
    let is_taken = |name: &str| {
        table.primary.name == name || table.elements.constraint_names().any(|it| it == name)
    };
    match given {
        None => Ok(generated_name(info, &table.name, parts, suffix, is_taken)),
        Some(name) if is_taken(&name.value) => {
            let message = format!(
                "constraint \"{}\" for relation \"{}\" already exists",
                name.value, table.name
            );
            Err(SqlError::new(SqlState("42710"), message))
        }
        Some(name) => Ok(name.value.clone()),
    }
}

/// Lists the foreign keys that would have no unique key to reference if the table became `after`,
/// each as its table's id and its OID.
pub fn dependent_keys(catalog: &CatalogData, after: &TableDesc) -> Vec<(u64, u32)> {
    let keys = catalog
        .foreign_keys_to(after.id)
        .filter(|(_, key)| !after.has_unique_key(&key.parent_columns));
    keys.map(|(child, key)| (child.id, key.oid)).collect()
}

fn referenced_table<'a>(
    info: AnalysisContext<'_>,
    catalog: &'a CatalogData,
    child: &'a TableDesc,
    name: &ast::ObjectName,
) -> Result<&'a TableDesc> {
    // The child may not be in the catalog yet.
    let is_child = |schema, name: &str| (schema, name) == (child.schema, child.name.as_str());
    let known = info.env.catalog.as_deref().unwrap_or(catalog);
    let resolved = object_name(&info.env.path, known, name, |schema, name| {
        is_child(schema, name) || known.has_live_relation(schema, name)
    })?;
    if resolved.database != child.database {
        return Err(SqlError::unsupported("a foreign key to a table in another database")
            .with_position(name.pos().0));
    }
    let is_temporary = catalog.is_temporary(child.schema);
    if catalog.has_live_relation(resolved.schema, &resolved.name)
        && catalog.is_temporary(resolved.schema) != is_temporary
    {
        let kind = if is_temporary { "temporary" } else { "permanent" };
        let message = format!("constraints on {kind} tables may reference only {kind} tables");
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if is_child(resolved.schema, &resolved.name) {
        return Ok(child);
    }
    let found = catalog.table(resolved.schema, &resolved.name);
    let found =
        found.ok_or_else(|| undefined_table(&display_name(name)).with_position(name.pos().0))?;
    Ok(found.check(&info.env.rights, Access::AnyColumn(REFERENCES))?)
}

fn foreign_key(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
    def: &ast::ForeignKey,
) -> Result<ForeignKey> {
    let invalid = |message: String| SqlError::new(SqlState::INVALID_FOREIGN_KEY, message);
    let ids = |table: &TableDesc, names: &[ast::Ident]| -> Result<Vec<u32>> {
        names
            .iter()
            .map(|name| column_id(table, name, "referenced in foreign key constraint "))
            .collect()
    };
    let parent = referenced_table(info, catalog, table, &def.table)?;
    if parent.query().is_some() {
        let message = format!("referenced relation \"{}\" is not a table", parent.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    if parent.is_partitioned_table() {
        return Err(SqlError::unsupported("a foreign key to a partitioned table"));
    }
    if parent.on_commit == OnCommit::DeleteRows && table.on_commit != OnCommit::DeleteRows {
        let message = "unsupported ON COMMIT and foreign key combination";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(format!(
            "Table \"{}\" references \"{}\", but they do not have the same ON COMMIT setting.",
            table.name, parent.name
        )));
    }
    let (columns, mut parent_columns) = (ids(table, &def.columns)?, ids(parent, &def.referenced)?);
    if parent_columns.is_empty() {
        let key = parent.declared_key().iter().filter_map(|part| parent.columns.get(part.column));
        if key.clone().all(|column| column.hidden) {
            let message =
                format!("there is no primary key for referenced table \"{}\"", parent.name);
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        parent_columns = key.map(|column| column.id).collect();
    }
    if parent_columns
        .iter()
        .enumerate()
        .any(|(at, id)| parent_columns.iter().take(at).any(|it| it == id))
    {
        return Err(invalid(
            "foreign key referenced-columns list must not contain duplicates".to_owned(),
        ));
    }
    if parent.id != table.id {
        let referenced = parent_columns.iter().copied().collect();
        info.env.rights.check_columns(parent.id, REFERENCES, &referenced)?;
    }
    if !parent.has_unique_key(&parent_columns) {
        return Err(invalid(format!(
            "there is no unique constraint matching given keys for referenced table \"{}\"",
            parent.name
        )));
    }
    if columns.len() != parent_columns.len() {
        return Err(invalid(
            "number of referencing and referenced columns for foreign key disagree".to_owned(),
        ));
    }
    let name = constraint_name(
        info,
        table,
        def.name.as_ref(),
        def.columns.iter().map(ast::Ident::as_str),
        "fkey",
    )?;
    let action = |action: ast::ReferentialAction| KeyAction::from(action).into();
    let key = ForeignKey {
        name,
        columns,
        parent: parent.id,
        parent_columns,
        match_full: def.match_full,
        on_delete: action(def.on_delete),
        on_update: action(def.on_update),
        ..ForeignKey::default()
    };
    if info.env.dialect.rules().has_postgres_overloads {
        refuse_converted_keys(table, parent, &key)?;
    }
    check_key_types(table, parent, &key)?;
    check_generated_columns(table, &key)?;
    Ok(key.with_timing(def.timing))
}

/// Fails with 0A000 for a foreign key that PostgreSQL would check by converting its values.
fn refuse_converted_keys(child: &TableDesc, parent: &TableDesc, key: &ForeignKey) -> Result<()> {
    use SqlType::{Cidr, Date, Inet, Timestamp, TimestampTz};
    let ty = |table: &TableDesc, id: &u32| Some(table.column_with_id(*id)?.spec.ty);
    let pairs = key.columns.iter().zip(&key.parent_columns);
    for (own, other) in pairs.filter_map(|(own, other)| ty(child, own).zip(ty(parent, other))) {
        let is_valid = Semantics::Postgres.cast_context(own, other) == Some(CastContext::Implicit)
            && !matches!(own, SqlType::Array(_))
            || own.is_float() && other.is_float()
            || (own, other) == (Inet, Cidr)
            || [own, other].iter().all(|it| matches!(it, Date | Timestamp | TimestampTz));
        if is_valid && !have_same_keys(own, other) {
            return Err(SqlError::unsupported(format!("a foreign key from {own} to {other}"))
                .with_hint("Give both columns the same type."));
        }
    }
    Ok(())
}

/// Fails unless the columns on both sides of a foreign key can be compared.
pub(super) fn check_key_types(
    child: &TableDesc,
    parent: &TableDesc,
    key: &ForeignKey,
) -> Result<()> {
    for (own, other) in key.columns.iter().zip(&key.parent_columns) {
        let (Some(own), Some(other)) = (child.column_with_id(*own), parent.column_with_id(*other))
        else {
            continue;
        };
        if !have_same_keys(own.spec.ty, other.spec.ty) {
            let (a, b) = (own.spec.ty.format_name(), other.spec.ty.format_name());
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("foreign key constraint \"{}\" cannot be implemented", key.name),
            )
            .with_detail(format!(
                "Key columns \"{}\" and \"{}\" are of incompatible types: {a} and {b}.",
                own.name, other.name
            )));
        }
    }
    Ok(())
}

/// Fails if an action of a foreign key would set a generated column.
fn check_generated_columns(child: &TableDesc, key: &ForeignKey) -> Result<()> {
    let mut columns = key.columns.iter().filter_map(|id| child.column_with_id(*id));
    let event = match (key.on_update(), key.on_delete()) {
        _ if columns.all(|it| it.generated.is_none()) => return Ok(()),
        (KeyAction::Cascade | KeyAction::SetNull | KeyAction::SetDefault, _) => "UPDATE",
        (_, KeyAction::SetNull | KeyAction::SetDefault) => "DELETE",
        _ => return Ok(()),
    };
    Err(SqlError::syntax(format!(
        "invalid ON {event} action for foreign key constraint containing generated column"
    )))
}

/// Fails if a foreign key that was analyzed at an earlier catalog version has lost the key that it
/// references in another table.
pub fn check_referenced(catalog: &CatalogData, child: &TableDesc, key: &ForeignKey) -> Result<()> {
    let is_usable = |it: &&Arc<TableDesc>| {
        matches!(it.state, DescState::Public | DescState::Creating)
            && it.has_unique_key(&key.parent_columns)
    };
    match catalog.table_by_id(key.parent).filter(is_usable) {
        _ if key.parent == child.id => Ok(()),
        Some(parent) => check_key_types(child, parent, key),
        None => Err(SqlError::new(
            SqlState::INVALID_FOREIGN_KEY,
            format!("the table that constraint \"{}\" references was changed meanwhile", key.name),
        )),
    }
}

/// Whether equal values of two types have the same representation, also in keys.
pub(super) fn have_same_keys(a: SqlType, b: SqlType) -> bool {
    a == b || a.is_int() && b.is_int() || a.is_string() && b.is_string()
}
