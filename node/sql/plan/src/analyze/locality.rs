//! Analysis of the LOCALITY of a table, and of the default of its region column.

use std::sync::Arc;

use crdb_sql_catalog::regions::{Home, REGION_COLUMN, REGION_DEFAULT, REGION_TYPE};
use crdb_sql_catalog::{CatalogData, ColumnDesc, Partitioning, TableDesc, ZoneObject};
use crdb_sql_expr::Expr;
use crdb_sqlfront::ast::{self, Locality};
use crdb_value::names::{quote_ident, quote_literal};
use crdb_value::{Datum, Result, SqlError, SqlState};

use super::Analyzer;
use super::index::parse_stored;
use super::names::key_column;
use crate::logical::scalar::may_fail;

fn invalid_table(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

/// Returns the actions that add the hidden region column, whose value in existing rows is `home`.
fn region_column_actions(
    catalog: &CatalogData,
    database: u64,
    home: Option<&str>,
) -> Result<Vec<ast::AlterTableAction>> {
    let (regions, ty) = catalog.require_regions(database)?;
    let (ty, home) =
        (catalog.full_name(ty.schema, &ty.name), quote_literal(regions.or_primary(home)));
    let column = quote_ident(REGION_COLUMN);
    let sql = format!(
        "ALTER TABLE t ADD COLUMN {column} {ty} NOT VISIBLE NOT NULL DEFAULT {home}, \
         ALTER COLUMN {column} SET DEFAULT {REGION_DEFAULT}::{ty}"
    );
    match crdb_sqlfront::parse(&sql).ok().and_then(|mut all| all.pop()).map(|it| it.statement) {
        Some(ast::Statement::AlterTable(alter)) => Ok(alter.actions),
        _ => Err(SqlError::internal("the definition of the region column does not parse")),
    }
}

/// Returns the definition of the hidden region column, if a new table needs it.
pub(super) fn implicit_region_column(
    catalog: &CatalogData,
    database: u64,
    create: &ast::CreateTable,
    columns: &[ColumnDesc],
) -> Result<Option<ast::ColumnDef>> {
    let is_needed = matches!(create.locality, Some(Locality::ByRow(None)))
        && columns.iter().all(|it| it.name != REGION_COLUMN);
    if !is_needed {
        return Ok(None);
    }
    if let [
        ast::AlterTableAction::AddColumn { column, .. },
        ast::AlterTableAction::AlterColumn(_, change),
    ] = region_column_actions(catalog, database, None)?.as_slice()
        && let ast::ColumnChange::SetDefault(default) = &**change
    {
        return Ok(Some(ast::ColumnDef {
            default: Some(default.clone()),
            ..ast::ColumnDef::clone(column)
        }));
    }
    Err(SqlError::internal("the definition of the region column has other actions"))
}

/// Returns the actions that give `table` the column that `locality` needs, if it lacks it.
pub fn missing_region_column(
    catalog: &CatalogData,
    table: &TableDesc,
    locality: &Locality,
) -> Result<Vec<ast::AlterTableAction>> {
    check_unplaced(catalog, table)?;
    if !matches!(locality, Locality::ByRow(None)) || table.column_index(REGION_COLUMN).is_some() {
        return Ok(Vec::new());
    }
    let home = table.elements.home.as_ref().and_then(|it| it.region.as_deref());
    region_column_actions(catalog, table.database, home)
}

/// Fails if partitions or zone configurations place a table, which its locality would override.
pub fn check_unplaced(catalog: &CatalogData, table: &TableDesc) -> Result<()> {
    let name = &table.name;
    if !table.primary.partitioning.partitions.is_empty() && !table.is_regional_by_row() {
        return Err(invalid_table(format!("table \"{name}\" has partitions of its own"))
            .with_hint("Remove them with PARTITION BY NOTHING first."));
    }
    // A new table has no id yet, and would be taken for RANGE default.
    if table.id == 0 {
        return Ok(());
    }
    let places = |it: &ZoneObject| {
        catalog.zones.record(it.path().id()).is_some_and(|it| it.sets_placement())
    };
    match ZoneObject::table_and_subzones(&table.clone().into()).find(places) {
        None => Ok(()),
        Some(object) => Err(placed_error(&object.qualified_name(catalog))),
    }
}

/// Returns the error for an object whose zone configuration its regions would override.
pub fn placed_error(object: &str) -> SqlError {
    let message = format!("{object} has a zone configuration that places its replicas");
    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
        .with_hint(format!("Run ALTER {object} CONFIGURE ZONE DISCARD first."))
}

/// Returns `table` with the key, the partitions and the home of `locality`.
pub fn apply_locality(
    catalog: &CatalogData,
    table: &TableDesc,
    locality: &Locality,
) -> Result<TableDesc> {
    let (regions, ty) = catalog.require_regions(table.database)?;
    check_unplaced(catalog, table)?;
    let mut new = table.clone();
    let column = match locality {
        Locality::ByRow(name) => {
            let name = name.clone().unwrap_or_else(|| ast::Ident::synthetic(REGION_COLUMN));
            // The old copy of the rows stays where it is when the primary region changes.
            if catalog.table_by_id(table.id).is_some() && !table.is_regional_by_row() {
                let region = Some(regions.primary.clone());
                new.elements.home.get_or_insert(Home { region });
            }
            Some(key_column(&table.columns, &name, false)?.column)
        }
        Locality::Global => {
            new.elements.home = Some(Home { region: None });
            None
        }
        Locality::ByTable(region) => {
            region.iter().try_for_each(|it| regions.check_public(it.as_str()))?;
            new.elements.home = region.as_ref().map(|it| Home { region: Some(it.value.clone()) });
            None
        }
    };
    if column == table.region_column() {
        return Ok(new);
    }
    if let Some(key) = table.elements.foreign_keys.iter().find(|it| it.infers_region) {
        let (table, key, parameter) = (&table.name, &key.name, ast::REGION_CONSTRAINT_PARAMETER);
        return Err(invalid_table(format!(
            "table \"{table}\" takes its regions from constraint \"{key}\""
        ))
        .with_hint(format!("Run ALTER TABLE ... RESET ({parameter}) first.")));
    }
    new.primary.key = table.declared_key().to_vec();
    new.primary.partitioning =
        Partitioning { last_id: table.primary.partitioning.last_id, ..Partitioning::default() };
    if let Some((at, desc)) = column.and_then(|at| Some((at, new.columns.get_mut(at)?))) {
        if desc.spec.ty != ty.ty() {
            let (name, found, wanted) = (&desc.name, desc.spec.ty, &ty.name);
            return Err(invalid_table(format!(
                "the region column \"{name}\" has type {found} instead of {wanted}"
            )));
        }
        desc.nullable = false;
        new.partition_by_region(at, regions, ty);
    }
    Ok(new)
}

/// Puts the region column back in front of a new primary key, if the table is REGIONAL BY ROW.
pub(super) fn restore_region_key(catalog: &CatalogData, table: &mut TableDesc) -> Result<()> {
    if let Some(column) = table.region_column() {
        let (regions, ty) = catalog.require_regions(table.database)?;
        table.partition_by_region(column, regions, ty);
    }
    Ok(())
}

/// Makes the rows of `table` take their region from the parents of the foreign key `name`, or with
/// `None` from their default again.
pub fn set_region_constraint(
    catalog: &CatalogData,
    table: &mut TableDesc,
    name: Option<&ast::Ident>,
) -> Result<()> {
    table.elements.foreign_keys.iter_mut().for_each(|it| it.infers_region = false);
    let Some(name) = name.map(ast::Ident::as_str) else { return Ok(()) };
    let Some(column) = table.region_column().and_then(|at| table.columns.get(at)) else {
        return Err(invalid_table(format!("table \"{}\" is not REGIONAL BY ROW", table.name)));
    };
    if column.generated.is_some() {
        return Err(invalid_table(format!("the region column \"{}\" is computed", column.name)));
    }
    let Some(key) = table.elements.foreign_keys.iter().find(|it| it.name == name) else {
        let message = format!("table \"{}\" has no foreign key \"{name}\"", table.name);
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    };
    let parent = catalog.table_by_id(key.parent).filter(|it| it.id != table.id);
    let parent = parent.map_or(&*table, |it| it);
    let mut pairs = key.columns.iter().zip(&key.parent_columns);
    let region = parent.primary.partitioning.region_column;
    if key.columns.len() < 2
        || !pairs.any(|(own, other)| *own == column.id && Some(*other) == region)
    {
        return Err(invalid_table(format!(
            "foreign key \"{name}\" does not pair the region columns of both tables"
        ))
        .with_hint("Write it as (crdb_region, parent_id) REFERENCES parent (crdb_region, id)."));
    }
    table.elements.foreign_keys.iter_mut().for_each(|it| it.infers_region = it.name == name);
    Ok(())
}

/// Returns the value of a column's default on a node in `region`, if that is the default of a
/// region column. Unlike the function that it names, it does not depend on the session's database.
pub(super) fn default_region(
    catalog: &CatalogData,
    column: &ColumnDesc,
    region: Option<&str>,
) -> Option<Datum> {
    let cast = column.default.as_deref()?.strip_prefix("CAST(")?.strip_prefix(REGION_DEFAULT)?;
    let cast = cast.strip_prefix(" AS ")?.strip_suffix(')')?;
    let ty = catalog.type_desc(column.spec.ty).filter(|it| it.is_region_type)?;
    let region = catalog.regions(ty.database)?.or_primary(region);
    cast.ends_with(&ty.name).then(|| ty.datums().nth(ty.position(region)?))?
}

/// Gives the literal results of a CASE the region type. They would be text otherwise.
pub(super) fn with_region_literals(mut e: ast::Expr) -> Result<ast::Expr> {
    if let ast::Expr::Case { branches, otherwise, .. } = &mut e {
        for result in branches.iter_mut().map(|it| &mut it.then).chain(otherwise.as_deref_mut()) {
            if matches!(result, ast::Expr::Literal(ast::Literal::String(_), _)) {
                *result = parse_stored(&format!("{result}::public.{REGION_TYPE}"))?;
            }
        }
    }
    Ok(e)
}

impl Analyzer<'_> {
    /// Plans the expression of a computed region column, unless it may fail or tell equal values
    /// apart. The inputs of a simple CASE are inlined.
    pub(super) fn computed_region(&mut self, table: &Arc<TableDesc>) -> Result<Option<Expr>> {
        let Some(column) = table.region_column().filter(|_| table.region_inputs().is_some()) else {
            return Ok(None);
        };
        let planned = self.generated_columns(table)?.into_iter().find(|it| it.0 == column);
        let Some((_, mut region)) = planned else { return Ok(None) };
        region.rewrite(&mut |e| {
            if let Expr::Let { values, body } = e
                && !body.any(&mut |it| matches!(it, Expr::Let { .. }))
                && !values.iter().any(|it| it.any(&mut |it| matches!(it, Expr::Bound(_))))
                && let [value] = values.as_slice()
            {
                body.replace(&mut |it| matches!(it, Expr::Bound(0)).then(|| value.clone()));
                *e = Expr::clone(body);
            }
            Ok(())
        })?;
        // A remainder cannot fail if its divisor is positive.
        let mut risky = region.clone();
        risky.rewrite(&mut |e| {
            if let Expr::Binary(op, left, right) = e
                && op.name == "%"
                && matches!(**right, Expr::Const(Datum::Int(1..)))
            {
                *e = Expr::clone(left);
            }
            Ok(())
        })?;
        let has_bound = region.any(&mut |it| matches!(it, Expr::Bound(_)));
        Ok((!has_bound && !may_fail(&risky)).then_some(region))
    }
}
