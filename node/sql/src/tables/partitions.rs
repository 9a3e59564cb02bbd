//! SHOW PARTITIONS, SHOW REGIONS, and the partitions and zone configurations in SHOW CREATE TABLE.

use std::sync::Arc;

use crdb_sql_catalog::partition::Partition;
use crdb_sql_catalog::{CatalogData, TableDesc, ZoneObject};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_schema::SchemaChanger;
use crdb_sqlfront::ast::REGION_CONSTRAINT_PARAMETER;
use crdb_sqlfront::ast::RangesTarget;
use crdb_value::names::{quote_ident, quote_literal};
use crdb_value::{Datum, Result, Row, SqlType as S};

use crate::tables::ranges::objects;

/// The columns of SHOW PARTITIONS.
pub(super) const COLUMNS: [(&str, S); 9] = [
    ("database_name", S::Text),
    ("table_name", S::Text),
    ("partition_name", S::Text),
    ("parent_partition", S::Text),
    ("column_names", S::Text),
    ("index_name", S::Text),
    ("partition_value", S::Text),
    ("zone_config", S::Text),
    ("full_zone_config", S::Text),
];

/// The columns of SHOW REGIONS FROM CLUSTER.
pub(super) const REGION_COLUMNS: [(&str, S); 2] =
    [("region", S::Text), ("zones", S::Array(&S::Text))];

/// The rows of SHOW PARTITIONS.
pub(super) fn rows(
    info: &SessionInfo,
    catalog: &CatalogData,
    of: &RangesTarget,
) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for object in objects(info, catalog, of)? {
        let table = &object.table;
        let zones = ZoneObject::partitions(table);
        for (partition, zone) in table.primary.partitioning.partitions.iter().zip(zones) {
            let parent = partition.parent.and_then(|id| table.primary.partitioning.get(id));
            let own = catalog.zones.own(zone.path().id());
            let whole = catalog.zones.effective(&zone.nearest_configured(catalog).path());
            rows.push(vec![
                Datum::text(object.database.as_str()),
                Datum::text(table.name.as_str()),
                Datum::text(partition.name.as_str()),
                parent.map_or(Datum::Null, |parent| Datum::text(parent.name.as_str())),
                Datum::text(partition.column_names(table)),
                Datum::text(format!("{}@{}", table.name, table.primary.name)),
                Datum::text(partition.values_sql()),
                own.map_or(Datum::Null, |own| Datum::text(own.assignments().join(",\n"))),
                Datum::text(whole.assignments().join(",\n")),
            ]);
        }
    }
    Ok(rows)
}

/// The rows of SHOW REGIONS FROM CLUSTER.
pub(super) async fn region_rows(schema: &SchemaChanger) -> Result<Vec<Row>> {
    let topology = schema.topology().await?;
    let rows = topology.regions().into_iter().map(|(region, zones)| {
        let zones = zones.into_iter().map(Datum::text).collect();
        vec![Datum::text(region), Datum::array(S::Text, zones)]
    });
    Ok(rows.collect())
}

/// Returns the end of SHOW CREATE TABLE: the locality or partitions, then the zone configurations.
pub(super) fn create_suffix(catalog: &CatalogData, table: &Arc<TableDesc>) -> String {
    let statement = |object: ZoneObject| {
        let own = catalog.zones.record(object.path().id())?;
        Some(format!(";\n{}", own.to_sql(&object.qualified_name(catalog))))
    };
    let zones: String = ZoneObject::table_and_subzones(table).filter_map(statement).collect();
    let has_own_partitions =
        !table.is_regional_by_row() && !table.primary.partitioning.partitions.is_empty();
    if catalog.regions(table.database).is_some() && !has_own_partitions {
        let key = table.elements.foreign_keys.iter().filter(|it| it.infers_region);
        let with = key.map(|it| {
            format!(" WITH ({REGION_CONSTRAINT_PARAMETER} = {})", quote_literal(&it.name))
        });
        return format!("{} LOCALITY {}{zones}", String::from_iter(with), table.locality_sql());
    }
    let clause = partition_by(table, None, "");
    if !clause.is_empty() && zones.is_empty() {
        return clause + "\n-- Warning: Partitioned table with no zone configurations.";
    }
    clause + &zones
}

/// The clause that declares the subpartitions of `parent`; empty if there are none.
fn partition_by(table: &TableDesc, parent: Option<u32>, indent: &str) -> String {
    let Some(first) = table.primary.partitioning.children(parent).next() else {
        return String::new();
    };
    let inner = format!("{indent}\t");
    let line = |partition: &Partition| {
        let (name, values) = (quote_ident(&partition.name), partition.values_sql());
        let values =
            if first.is_range { format!("FROM {values}") } else { format!("IN ({values})") };
        let nested = partition_by(table, Some(partition.id), &inner);
        format!("{inner}PARTITION {name} VALUES {values}{nested}")
    };
    let lines: Vec<String> = table.primary.partitioning.children(parent).map(line).collect();
    let (kind, columns) =
        (if first.is_range { "RANGE" } else { "LIST" }, first.column_names(table));
    format!(" PARTITION BY {kind} ({columns}) (\n{}\n{indent})", lines.join(",\n"))
}
