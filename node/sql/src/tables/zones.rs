//! SHOW ZONE CONFIGURATION and `crdb_internal.zones`.

use std::sync::Arc;

use crdb_sql_catalog::{
    Access, CatalogData, Need, ResolvedTable, TableDesc, ZoneObject, zone_error,
};
use crdb_sql_plan::analyze::{index_name, user_table};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::ZoneTarget;
use crdb_value::{Datum, Result, Row, SqlError, SqlState, SqlType as S};
use crdb_zoneconfig::{NamedZone, split_zone_id};

use super::virtual_table::text;
use crate::tables::ranges::table_of;

/// The columns of SHOW ZONE CONFIGURATION.
pub(super) const COLUMNS: [(&str, S); 2] = [("target", S::Text), ("raw_config_sql", S::Text)];

/// The columns of `crdb_internal.zones`.
pub(crate) const INTERNAL: [(&str, S); 14] = [
    ("zone_id", S::Int8),
    ("subzone_id", S::Int8),
    ("target", S::Text),
    ("range_name", S::Text),
    ("database_name", S::Text),
    ("schema_name", S::Text),
    ("table_name", S::Text),
    ("index_name", S::Text),
    ("partition_name", S::Text),
    ("raw_config_yaml", S::Text),
    ("raw_config_sql", S::Text),
    ("raw_config_protobuf", S::Bytea),
    ("full_config_yaml", S::Text),
    ("full_config_sql", S::Text),
];

/// Resolves the target of a zone statement.
pub(crate) fn object(
    info: &SessionInfo,
    catalog: &CatalogData,
    target: &ZoneTarget,
) -> Result<ZoneObject> {
    match target {
        ZoneTarget::Range(name) => {
            let zone = NamedZone::find(&name.value);
            Ok(ZoneObject::Named(zone.map_err(|e| zone_error(e).with_position(name.pos.0))?))
        }
        ZoneTarget::Database(name) => match catalog.database(&name.value) {
            Some(database) => Ok(ZoneObject::Database(Arc::clone(database))),
            None => Err(SqlError::new(
                SqlState::INVALID_CATALOG_NAME,
                format!("database \"{}\" does not exist", name.value),
            )
            .with_position(name.pos.0)),
        },
        ZoneTarget::Table(name) => Ok(ZoneObject::Table(visible_table(info, catalog, name)?)),
        ZoneTarget::Index(of) => match &of.index {
            Some(index) => {
                ZoneObject::find_index(visible_table(info, catalog, &of.table)?, &index.value)
                    .map_err(|error| error.with_position(index.pos.0))
            }
            None => Ok(ZoneObject::Index(indexed_table(info, catalog, of)?)),
        },
        ZoneTarget::Partition { name, of, .. } => {
            let found = ZoneObject::find_partition(indexed_table(info, catalog, of)?, &name.value);
            found.map_err(|error| error.with_position(name.pos.0))
        }
    }
}

/// The access for reading the zone configurations of a table. Whoever may change them has it.
const SEE_ZONES: Access = Access::VisibleOr(Need::VIEW_ZONES);

fn visible_table(
    info: &SessionInfo,
    catalog: &CatalogData,
    name: &ast::ObjectName,
) -> Result<Arc<TableDesc>> {
    user_table(info.analysis(), catalog, name)?.check(&info.env.rights, SEE_ZONES).cloned()
}

/// Resolves the table of `t@i`, of `t`, or of a bare index name in the search path.
fn indexed_table(
    info: &SessionInfo,
    catalog: &CatalogData,
    of: &ast::TableOrIndex,
) -> Result<Arc<TableDesc>> {
    let error = match table_of(info, catalog, of, SEE_ZONES) {
        Ok(object) => return Ok(object.table),
        Err(error) => error,
    };
    if let ([name], None, SqlState::UNDEFINED_TABLE) =
        (of.table.parts.as_slice(), &of.index, error.code)
        && let Ok(index) = index_name(info.analysis(), catalog, &of.table)
    {
        let mut tables = catalog
            .tables_with_index(index.schema, &name.value)
            .filter(|table| table.primary.name == name.value);
        if let (Some(only), None) = (tables.next(), tables.next()) {
            return ResolvedTable::of(only).check(&info.env.rights, SEE_ZONES).cloned();
        }
    }
    Err(error)
}

/// Returns the row of SHOW ZONE CONFIGURATION FROM: the effective configuration, under the name of
/// the object that governs the target.
pub(super) fn row(info: &SessionInfo, catalog: &CatalogData, target: &ZoneTarget) -> Result<Row> {
    let object = object(info, catalog, target)?;
    let governing = object.nearest_configured(catalog);
    let path = governing.path();
    let as_written = path == object.path() && !matches!(object, ZoneObject::Named(_));
    let shown = if as_written { target.to_string() } else { governing.qualified_name(catalog) };
    let sql = catalog.zones.effective(&path).to_sql(&shown);
    Ok(vec![text(shown), text(sql)])
}

/// Returns the rows of SHOW ALL ZONE CONFIGURATIONS, with only the fields that each object sets
/// itself.
pub(super) fn rows(catalog: &CatalogData) -> Vec<Row> {
    let own = |(object, shown): (ZoneObject, String)| {
        let own = catalog.zones.own(object.path().id()).unwrap_or_default();
        let sql = own.to_sql(&shown);
        vec![text(shown), text(sql)]
    };
    configured(catalog).into_iter().map(own).collect()
}

/// The objects that have a configuration, by id, with the names under which they are shown.
fn configured(catalog: &CatalogData) -> Vec<(ZoneObject, String)> {
    let mut objects = ZoneObject::configured(catalog);
    objects.sort_by_key(|object| split_zone_id(object.path().id()));
    objects.iter().map(|object| (object.clone(), object.qualified_name(catalog))).collect()
}

/// The columns of `crdb_internal.zones` from `range_name` to `partition_name`.
fn name_columns(catalog: &CatalogData, object: &ZoneObject) -> [Datum; 6] {
    let table = object.table();
    let (range, database) = match object {
        ZoneObject::Named(zone) => (Some(zone.name()), None),
        ZoneObject::Database(database) => (None, Some(database)),
        _ => (None, table.and_then(|table| catalog.database_of(table))),
    };
    let names = [
        range,
        database.map(|database| database.name.as_str()),
        table.map(|table| catalog.schema_name(table.schema)),
        table.map(|table| table.name.as_str()),
        table.filter(|_| object.is_subzone()).map(|table| table.primary.name.as_str()),
        object.partition().map(|partition| partition.name.as_str()),
    ];
    names.map(|name| name.map_or(Datum::Null, text))
}

/// The rows of `crdb_internal.zones`.
pub(crate) fn internal_rows(info: &SessionInfo) -> Vec<Row> {
    let Some(catalog) = info.env.catalog.as_deref() else { return Vec::new() };
    let row = |(object, shown): (ZoneObject, String)| {
        let path = object.path();
        let own = catalog.zones.own(path.id()).unwrap_or_default();
        let whole = catalog.zones.effective(&path);
        let (zone, subzone) = split_zone_id(path.id());
        let int = |id: u64| Datum::Int(id.cast_signed());
        let mut row = vec![int(zone), int(subzone), text(shown.as_str())];
        row.extend(name_columns(catalog, &object));
        row.extend([
            text(own.to_yaml()),
            text(own.to_sql(&shown)),
            Datum::Bytes(own.encode().into()),
            text(whole.to_yaml()),
            text(whole.to_sql(&shown)),
        ]);
        row
    };
    configured(catalog).into_iter().map(row).collect()
}
