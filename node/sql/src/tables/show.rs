//! The columns and rows of SHOW statements.

use crdb_settings::Dialect;
use crdb_sql_catalog::{Access, CatalogData, Object, SchemaRef, TableDesc};
use crdb_sql_plan::analyze::{Params, display_name, show_needs, user_relation, user_table};
use crdb_sql_plan::physical::Column;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_value::names::quote_ident;
use crdb_value::{Datum, Result, Row, SqlError, SqlState, SqlType as S};
use futures::FutureExt as _;

use super::relations::estimated_rows;
use super::show_create::{create_table, create_view};
use super::virtual_table::{int, text};
use super::{
    activity, backups, constraints, grants, indexes, jobs, partitions, registry, roles, schemas,
    settings, zones,
};
use crate::node::SqlNode;
use crate::tables::ranges::{ranges_columns, ranges_rows, row_columns};

const SEQUENCE_COLUMNS: [(&str, S); 2] = [("sequence_schema", S::Text), ("sequence_name", S::Text)];

/// The columns of SHOW STATISTICS. Those after `null_count` are always NULL.
const STATISTICS_COLUMNS: [(&str, S); 8] = [
    ("statistics_name", S::Text),
    ("column_names", S::Array(&S::Text)),
    ("created", S::TimestampTz),
    ("row_count", S::Int8),
    ("distinct_count", S::Int8),
    ("null_count", S::Int8),
    ("avg_size", S::Int8),
    ("histogram_id", S::Int8),
];

fn columns(list: &[(&str, S)]) -> Vec<Column> {
    list.iter().map(|(name, ty)| Column::new(*name, *ty)).collect()
}

/// The variables whose names PostgreSQL does not spell in lower case.
const MIXED_CASE_VARIABLES: [&str; 3] = ["DateStyle", "IntervalStyle", "TimeZone"];

/// The columns of a SHOW that is a statement of its own.
pub(crate) fn statement_columns(show: &ast::Show, dialect: Dialect) -> Result<Vec<Column>> {
    if let ast::Show::Variable { name, .. } = show
        && dialect.rules().has_version_15_catalogs
        && let Some(spelled) =
            MIXED_CASE_VARIABLES.into_iter().find(|it| it.eq_ignore_ascii_case(column_of(name)))
    {
        return Ok(columns(&[(spelled, S::Text)]));
    }
    show_columns(show)
}

/// The columns of a SHOW.
pub(crate) fn show_columns(show: &ast::Show) -> Result<Vec<Column>> {
    Ok(match show {
        ast::Show::Databases => columns(&[
            ("database_name", S::Text),
            ("owner", S::Text),
            ("primary_region", S::Text),
            ("secondary_region", S::Text),
            ("regions", S::Array(&S::Text)),
            ("survival_goal", S::Text),
        ]),
        ast::Show::Schemas { .. } => columns(&[("schema_name", S::Text), ("owner", S::Text)]),
        ast::Show::Tables { .. } => columns(&[
            ("schema_name", S::Text),
            ("table_name", S::Text),
            ("type", S::Text),
            ("owner", S::Text),
            ("estimated_row_count", S::Int8),
            ("locality", S::Text),
        ]),
        ast::Show::Columns { .. } => columns(&[
            ("column_name", S::Text),
            ("data_type", S::Text),
            ("is_nullable", S::Bool),
            ("column_default", S::Text),
            ("generation_expression", S::Text),
            ("indices", S::Array(&S::Text)),
            ("is_hidden", S::Bool),
        ]),
        ast::Show::Indexes { .. } => columns(&[
            ("table_name", S::Text),
            ("index_name", S::Text),
            ("non_unique", S::Bool),
            ("seq_in_index", S::Int8),
            ("column_name", S::Text),
            ("definition", S::Text),
            ("direction", S::Text),
            ("storing", S::Bool),
            ("implicit", S::Bool),
            ("visible", S::Bool),
        ]),
        ast::Show::Constraints { .. } => columns(&[
            ("table_name", S::Text),
            ("constraint_name", S::Text),
            ("constraint_type", S::Text),
            ("details", S::Text),
            ("validated", S::Bool),
        ]),
        ast::Show::CreateTable { .. } => {
            columns(&[("table_name", S::Text), ("create_statement", S::Text)])
        }
        ast::Show::CreateDatabase { .. } => {
            columns(&[("database_name", S::Text), ("create_statement", S::Text)])
        }
        ast::Show::All => columns(&[("variable", S::Text), ("value", S::Text)]),
        ast::Show::Variable { name, .. } => columns(&[(column_of(name), S::Text)]),
        ast::Show::Users => columns(&[
            ("username", S::Text),
            ("options", S::Array(&S::Text)),
            ("member_of", S::Array(&S::Text)),
        ]),
        ast::Show::Ranges { of, options, .. } => ranges_columns(of, options)?,
        ast::Show::Grants(show) => grants::columns(show),
        ast::Show::RangeForRow { .. } => row_columns(),
        ast::Show::ClusterSetting { name, pos } => {
            vec![settings::column(name).map_err(|error| error.with_position(pos.0))?]
        }
        ast::Show::ClusterSettings { .. } => columns(&settings::COLUMNS),
        ast::Show::Activity { kind, .. } => activity::columns(*kind),
        ast::Show::Zone { .. } | ast::Show::Zones => columns(&zones::COLUMNS),
        ast::Show::Partitions(_) | ast::Show::DatabasePartitions(_) => {
            columns(&partitions::COLUMNS)
        }
        ast::Show::Regions => columns(&partitions::REGION_COLUMNS),
        ast::Show::DatabaseRegions(show) => columns(super::regions::columns(show)),
        ast::Show::Locality => columns(&[("locality", S::Text)]),
        ast::Show::Backup(show) => columns(backups::columns(show)),
        ast::Show::Jobs(_) => columns(&jobs::COLUMNS),
        ast::Show::Sequences => columns(&SEQUENCE_COLUMNS),
        ast::Show::Statistics(_) => columns(&STATISTICS_COLUMNS),
        ast::Show::Types => return Err(unavailable(show)),
    })
}

fn column_of(name: &str) -> &str {
    match name {
        "time zone" => "timezone",
        "transaction isolation level" => "transaction_isolation",
        "transaction priority" => "transaction_priority",
        "transaction status" => "transaction_status",
        other => other,
    }
}

fn unavailable(show: &ast::Show) -> SqlError {
    SqlError::unsupported(show).with_hint("It comes with a later version.")
}

/// The rows of a SHOW.
pub(crate) async fn show_rows(
    node: &SqlNode,
    info: &SessionInfo,
    show: &ast::Show,
    params: Params<'_>,
) -> Result<Vec<Row>> {
    let catalog = info.env.catalog.clone();
    let catalog = catalog.ok_or_else(|| SqlError::internal("SHOW without a catalog"))?;
    // A session whose role is gone can still see its variables.
    if !matches!(show, ast::Show::Variable { .. } | ast::Show::All) {
        info.env.rights.check(&show_needs(info.analysis(), &catalog, show))?;
    }
    match show {
        ast::Show::Ranges { of, options, .. } => ranges_rows(info, &catalog, of, options).await,
        ast::Show::RangeForRow { of, values, pos } => {
            let rows = super::ranges::range_of_row(info, &catalog, of, values, params).await;
            rows.map_err(|error| error.with_position(pos.0))
        }
        ast::Show::Activity { kind, local, all } => {
            Ok(activity::rows(info, *kind, *local, *all).await)
        }
        ast::Show::Partitions(of) => {
            partitions::rows(info, &catalog, &ast::RangesTarget::Table(of.clone()))
        }
        ast::Show::DatabasePartitions(name) => {
            partitions::rows(info, &catalog, &ast::RangesTarget::Database(name.clone()))
        }
        ast::Show::Backup(show) => backups::rows(&node.backups, info, show, params).boxed().await,
        ast::Show::Jobs(id) => jobs::rows(info, *id).await,
        ast::Show::Regions => partitions::region_rows(&node.schema).await,
        ast::Show::DatabaseRegions(show) => {
            super::regions::rows(&node.schema, (info, &catalog), show).boxed().await
        }
        ast::Show::Locality => {
            let own = crdb_sql_runtime::ranges::localities(&info.node)
                .await?
                .remove(&info.node.node_id.get());
            Ok(vec![vec![text(own.unwrap_or_default())]])
        }
        show => catalog_rows(info, &catalog, show),
    }
}

/// Returns the rows of a SHOW that needs only the catalog and the session.
fn catalog_rows(info: &SessionInfo, snapshot: &CatalogData, show: &ast::Show) -> Result<Vec<Row>> {
    let (cx, rights) = (info.analysis(), &info.env.rights);
    Ok(match show {
        ast::Show::Databases => snapshot
            .databases()
            .map(|db| {
                let owner = snapshot.owner_name(Object::Database(db.id));
                let owner = if db.name == "system" { "node" } else { &owner };
                [text(db.name.as_str()), text(owner)]
                    .into_iter()
                    .chain(super::regions::summary(db))
                    .collect()
            })
            .collect(),
        ast::Show::Schemas { database } => {
            let name = database.as_ref().map_or(info.env.database.as_str(), |d| &d.value);
            database_id(snapshot, name)?;
            schemas::show_rows(info, snapshot, name)
        }
        ast::Show::Tables { from } => tables(info, snapshot, from.as_ref())?,
        ast::Show::Columns { table } => table_columns(
            info,
            snapshot,
            user_relation(cx, snapshot, table)?.check(rights, Access::Visible)?,
        ),
        ast::Show::Indexes { table } => {
            indexes::show_rows(user_table(cx, snapshot, table)?.check(rights, Access::Visible)?)
        }
        ast::Show::Constraints { table } => constraints::show_rows(
            (snapshot, &info.env.path),
            user_table(cx, snapshot, table)?.check(rights, Access::Visible)?,
        ),
        ast::Show::Statistics(table) => {
            statistics(user_table(cx, snapshot, table)?.check(rights, Access::AllRows)?)
        }
        ast::Show::Sequences => {
            let sequences = snapshot.sequences(database_id(snapshot, &info.env.database)?);
            let sequences = sequences.filter(|it| rights.sees(it.id));
            let sequences = sequences.filter(|it| !info.env.path.is_foreign(snapshot, it.schema()));
            sequences
                .map(|it| vec![text(snapshot.schema_name(it.schema())), text(it.name.as_str())])
                .collect()
        }
        ast::Show::CreateTable { table } => {
            let desc = user_relation(cx, snapshot, table)?.check(rights, Access::Visible)?;
            let statement = create_view(snapshot, desc)?.unwrap_or_else(|| {
                create_table(snapshot, &info.env.path, desc)
                    + &partitions::create_suffix(snapshot, desc)
                    + &super::partitioned_tables::create_suffix(snapshot, desc, &info.env.format)
                    + &super::policies::create_suffix(snapshot, desc)
            });
            vec![vec![text(display_name(table)), text(statement)]]
        }
        ast::Show::CreateDatabase { database } => {
            let regions = snapshot.regions(database_id(snapshot, &database.value)?);
            let clauses = regions.map(|it| it.clauses()).unwrap_or_default();
            let name = quote_ident(&database.value);
            let mut statement = format!("CREATE DATABASE {name}{clauses}");
            statement
                .extend(regions.iter().flat_map(|it| &it.super_regions).map(|it| it.to_sql(&name)));
            vec![vec![text(database.value.as_str()), text(statement)]]
        }
        ast::Show::All => {
            let shown = |name| Ok(info.env.vars.shown(name, info.env.variable(name)?));
            let row = |(name, _)| shown(name).map(|value| vec![text(name), text(value)]);
            info.env.vars.all().map(row).collect::<Result<_>>()?
        }
        ast::Show::Variable { name, pos } => {
            let value = info.env.variable(column_of(name)).map_err(|e| e.with_position(pos.0))?;
            vec![vec![text(info.env.vars.shown(column_of(name), value))]]
        }
        ast::Show::ClusterSetting { name, .. } => vec![vec![settings::value(info, name)?]],
        ast::Show::ClusterSettings { all } => settings::rows(info, *all),
        ast::Show::Users => roles::show_rows(info)?,
        ast::Show::Grants(show) => grants::rows(info, snapshot, show)?,
        ast::Show::Zone { target } => vec![zones::row(info, snapshot, target)?],
        ast::Show::Zones => zones::rows(snapshot),
        other => return Err(unavailable(other)),
    })
}

fn database_id(snapshot: &CatalogData, name: &str) -> Result<u64> {
    snapshot.database(name).map(|d| d.id).ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_CATALOG_NAME,
            format!("target database or schema does not exist: \"{name}\""),
        )
    })
}

fn tables(
    info: &SessionInfo,
    snapshot: &CatalogData,
    from: Option<&ast::ObjectName>,
) -> Result<Vec<Row>> {
    let path = &info.env.path;
    let parts: Vec<&str> = from.iter().flat_map(|it| &it.parts).map(ast::Ident::as_str).collect();
    let (database, schema) = match parts.as_slice() {
        [] => (path.database.as_str(), None),
        [only] => match path.schema(snapshot, &path.database, only) {
            None => (*only, None),
            schema => (path.database.as_str(), schema),
        },
        [database, schema, ..] => {
            database_id(snapshot, database)?;
            let Some(schema) = path.schema(snapshot, database, schema) else {
                return Ok(Vec::new());
            };
            (*database, Some(schema))
        }
    };
    let id = database_id(snapshot, database)?;
    if let Some(SchemaRef::BuiltIn(schema)) = schema {
        let listed = registry::of(info.env.dialect).filter(|t| t.schema == schema);
        return Ok(listed
            .map(|t| table_row(schema, t.name, "table", Datum::Null, (None, None)))
            .collect());
    }
    let tables =
        snapshot.tables(id).map(|t| (t.schema, &t.name, t.id, t.noun(), estimated_rows(info, t)));
    let sequences =
        snapshot.sequences(id).map(|it| (it.schema(), &it.name, it.id, "sequence", None));
    let views = snapshot.views(id).map(|it| (it.schema, &it.name, it.id, "view", None));
    let mut all: Vec<_> =
        tables.chain(views).chain(sequences).filter(|it| info.env.rights.sees(it.2)).collect();
    all.retain(|it| {
        schema.is_none_or(|wanted| wanted.stored() == Some(it.0))
            && !path.is_foreign(snapshot, it.0)
    });
    all.sort_by_key(|it| (snapshot.schema_name(it.0), it.1));
    let rows = all.into_iter().map(|(schema, name, id, kind, rows)| {
        let owner = text(snapshot.owner_name(Object::Relation(id)));
        let table = snapshot.table_by_id(id).filter(|it| !it.is_view());
        let locality =
            table.filter(|it| snapshot.regions(it.database).is_some()).map(|it| it.locality_sql());
        table_row(snapshot.schema_name(schema), name, kind, owner, (rows, locality))
    });
    Ok(rows.collect())
}

fn table_row(
    schema: &str,
    name: &str,
    kind: &str,
    owner: Datum,
    (rows, locality): (Option<u64>, Option<String>),
) -> Row {
    let (rows, locality) = (rows.map_or(Datum::Null, int), locality.map_or(Datum::Null, text));
    vec![text(schema), text(name), text(kind), owner, rows, locality]
}

fn table_columns(info: &SessionInfo, catalog: &CatalogData, table: &TableDesc) -> Vec<Row> {
    let columns = table.columns.iter().enumerate().filter(|(_, it)| it.is_public());
    let row = columns.map(|(at, column)| {
        // Every index has the columns of the primary key.
        let secondary = table
            .elements
            .visible_indexes()
            .filter(|it| table.is_key_column(at) || indexes::declares(it, column.id));
        let mut names: Vec<&String> = secondary
            .map(|it| &it.name)
            .chain((!table.is_view()).then_some(&table.primary.name))
            .collect();
        names.sort();
        vec![
            text(column.name.as_str()),
            text(column.spec.crdb_name()),
            Datum::Bool(column.nullable),
            catalog.default_text(&info.env.path, column).map_or(Datum::Null, text),
            text(column.generated.as_deref().unwrap_or_default()),
            Datum::array(S::Text, names.into_iter().map(|it| text(it.as_str())).collect()),
            Datum::Bool(column.hidden),
        ]
    });
    row.collect()
}

/// The rows of SHOW STATISTICS. As in CockroachDB, NULL counts as a distinct value.
fn statistics(table: &TableDesc) -> Vec<Row> {
    let Some(statistics) = &table.elements.statistics else { return Vec::new() };
    let created = i64::try_from(statistics.collected_nanos / 1000).unwrap_or(i64::MAX);
    let rows = statistics.columns.iter().filter_map(|it| {
        let name = text(table.column_with_id(it.column)?.name.as_str());
        let mut row = vec![
            Datum::Null,
            Datum::array(S::Text, vec![name]),
            Datum::TimestampTz(created.into()),
        ];
        row.extend([statistics.rows, it.distinct + u64::from(it.nulls > 0), it.nulls].map(int));
        row.resize(STATISTICS_COLUMNS.len(), Datum::Null);
        Some(row)
    });
    rows.collect()
}
