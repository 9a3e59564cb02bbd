//! SHOW RANGES, SHOW RANGE ... FOR ROW and `crdb_internal.ranges`.

use crdb_keys::{Key, Span, encoding, layout};
use crdb_sql_catalog::encoding::encode_key_datum;
use crdb_sql_catalog::{Access, CatalogData, Need, TableDesc};
use crdb_sql_plan::analyze::{Params, constant, user_table};
use crdb_sql_plan::physical::Column;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::ranges::keys::KeyFormat;
use crdb_sql_runtime::ranges::{RangeInfo, load, localities};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{RangesTarget, TableOrIndex};
use crdb_value::{Datum, Json, Result, Row, SqlError, SqlState, SqlType as S, SqlType, TypeSpec};
use crdb_zoneconfig::{FieldValue, NamedZone, ZonePath};

use super::range_columns::{Col, RangeRow, TableSpans};

/// The target and options of a SHOW RANGES statement.
struct Request<'a> {
    of: &'a RangesTarget,
    tables: bool,
    indexes: bool,
    details: bool,
    keys: bool,
    zone: bool,
    explain: bool,
}

impl<'a> Request<'a> {
    fn new(of: &'a RangesTarget, options: &[String]) -> Result<Self> {
        let has = |option: &str| options.iter().any(|given| given == option);
        let request = Self {
            of,
            tables: has("TABLES"),
            indexes: has("INDEXES"),
            details: has("DETAILS"),
            keys: has("KEYS"),
            zone: has("ZONE"),
            explain: has("EXPLAIN"),
        };
        let refused = match of {
            RangesTarget::Table(of) if request.tables => Some(("TABLES", of.index.is_some())),
            RangesTarget::Table(of) if request.indexes && of.index.is_some() => {
                Some(("INDEXES", true))
            }
            _ => None,
        };
        if let Some((option, index)) = refused {
            let from = if index { "INDEX" } else { "TABLE" };
            return Err(SqlError::syntax(format!(
                "cannot use WITH {option} with SHOW RANGES FROM {from}"
            )));
        }
        Ok(request)
    }

    /// Whether a range gets one row for each table in it.
    fn has_row_per_table(&self) -> bool {
        self.tables || self.indexes
    }

    fn key_format(&self) -> KeyFormat {
        match self.of {
            RangesTarget::Table(of) if of.index.is_some() => KeyFormat::Index,
            RangesTarget::Table(_) if self.indexes => KeyFormat::TableIndexes,
            RangesTarget::Table(_) => KeyFormat::Table,
            _ => KeyFormat::Whole,
        }
    }

    fn columns(&self) -> Vec<Col> {
        let named = !matches!(self.of, RangesTarget::Table(_));
        let cluster = matches!(self.of, RangesTarget::Cluster);
        let blocks: [(bool, &[Col]); 13] = [
            (true, &[Col::StartKey, Col::EndKey]),
            (self.keys, &[Col::RawStartKey, Col::RawEndKey]),
            (true, &[Col::RangeId]),
            (self.has_row_per_table() && cluster, &[Col::DatabaseName]),
            (self.has_row_per_table() && named, &[Col::SchemaName, Col::TableName, Col::TableId]),
            (self.tables, &[Col::TableStartKey, Col::TableEndKey]),
            (self.tables && self.keys, &[Col::RawTableStartKey, Col::RawTableEndKey]),
            (self.indexes, &[Col::IndexName, Col::IndexId, Col::IndexStartKey, Col::IndexEndKey]),
            (self.indexes && self.keys, &[Col::RawIndexStartKey, Col::RawIndexEndKey]),
            (self.details, &[Col::RangeSizeMb, Col::LeaseHolder, Col::LeaseHolderLocality]),
            (
                true,
                &[
                    Col::Replicas,
                    Col::ReplicaLocalities,
                    Col::VotingReplicas,
                    Col::NonVotingReplicas,
                    Col::LearnerReplicas,
                ],
            ),
            (true, &[Col::SplitEnforcedUntil]),
            (self.details, &[Col::RangeSize, Col::SpanStats]),
        ];
        blocks.iter().filter(|(shown, _)| *shown).flat_map(|(_, block)| *block).copied().collect()
    }
}

const ROW_COLUMNS: [Col; 7] = [
    Col::StartKey,
    Col::EndKey,
    Col::RangeId,
    Col::LeaseHolder,
    Col::LeaseHolderLocality,
    Col::Replicas,
    Col::ReplicaLocalities,
];

fn headers(columns: &[Col]) -> Vec<Column> {
    let column = |col: &Col| {
        let (name, ty) = col.header();
        Column::new(name, ty)
    };
    columns.iter().map(column).collect()
}

/// The columns of SHOW RANGES.
pub(crate) fn ranges_columns(of: &RangesTarget, options: &[String]) -> Result<Vec<Column>> {
    let request = Request::new(of, options)?;
    if request.explain {
        return Ok(vec![Column::new("query", SqlType::Text)]);
    }
    let mut columns = headers(&request.columns());
    columns.extend(request.zone.then(|| Column::new("zone_config", SqlType::Jsonb)));
    Ok(columns)
}

/// The columns of SHOW RANGE ... FOR ROW.
pub(crate) fn row_columns() -> Vec<Column> {
    headers(&ROW_COLUMNS)
}

/// The access for listing the ranges or partitions of a table.
pub(super) const SEE_RANGES: Access = Access::VisibleOr(Need::VIEW_CLUSTER);

/// Resolves a table name, and checks the index name if there is one.
pub(crate) fn table_of(
    info: &SessionInfo,
    catalog: &CatalogData,
    of: &TableOrIndex,
    access: Access,
) -> Result<TableSpans> {
    let table = user_table(info.analysis(), catalog, &of.table)?.check(&info.env.rights, access)?;
    if let Some(index) = &of.index {
        table.check_index(&index.value).map_err(|error| error.with_position(index.pos.0))?;
    }
    Ok(TableSpans::new(catalog, table))
}

/// The tables whose ranges are listed, in the order of their keys.
pub(crate) fn objects(
    info: &SessionInfo,
    catalog: &CatalogData,
    of: &RangesTarget,
) -> Result<Vec<TableSpans>> {
    let mut objects: Vec<TableSpans> = match of {
        RangesTarget::Table(of) => vec![table_of(info, catalog, of, SEE_RANGES)?],
        RangesTarget::Cluster => catalog
            .databases()
            .flat_map(|d| catalog.tables(d.id).map(|table| TableSpans::new(catalog, table)))
            .collect(),
        RangesTarget::CurrentCatalog | RangesTarget::Database(_) => {
            let name = match of {
                RangesTarget::Database(name) => name.value.as_str(),
                _ => info.env.database.as_str(),
            };
            let database = catalog.database(name).ok_or_else(|| {
                SqlError::new(
                    SqlState::INVALID_CATALOG_NAME,
                    format!("database \"{name}\" does not exist"),
                )
            })?;
            catalog.tables(database.id).map(|table| TableSpans::new(catalog, table)).collect()
        }
    };
    objects.sort_by(|a, b| a.table_span.start.cmp(&b.table_span.start));
    Ok(objects)
}

/// Like [`objects`], with the secondary indexes that a SHOW RANGES asks for.
fn listed_objects(
    info: &SessionInfo,
    catalog: &CatalogData,
    request: &Request<'_>,
) -> Result<Vec<TableSpans>> {
    if let RangesTarget::Table(of) = request.of
        && let Some(name) = &of.index
    {
        let table =
            table_of(info, catalog, &TableOrIndex { index: None, ..of.clone() }, SEE_RANGES)?;
        if let Some(index) = table.secondary().find(|it| it.index_name == name.value) {
            return Ok(vec![index]);
        }
    }
    let mut objects = objects(info, catalog, request.of)?;
    if request.indexes {
        let secondary: Vec<_> = objects.iter().flat_map(TableSpans::secondary).collect();
        objects.extend(secondary);
        objects.sort_by(|a, b| a.index_span.start.cmp(&b.index_span.start));
    }
    Ok(objects)
}

fn all_keys() -> Span {
    Span::new(layout::KEY_MIN, layout::KEY_MAX)
}

/// The rows of SHOW RANGES.
pub(crate) async fn ranges_rows(
    info: &SessionInfo,
    catalog: &CatalogData,
    of: &RangesTarget,
    options: &[String],
) -> Result<Vec<Row>> {
    let request = Request::new(of, options)?;
    let objects = listed_objects(info, catalog, &request)?;
    let by_index = request.indexes || request.key_format() == KeyFormat::Index;
    let span_of =
        |o: &TableSpans| if by_index { o.index_span.clone() } else { o.table_span.clone() };
    if request.explain {
        let spans = match of {
            RangesTarget::Cluster => vec![all_keys()],
            _ => objects.iter().map(span_of).collect(),
        };
        return Ok(vec![vec![Datum::text(equivalent_query(&spans, request.details))]]);
    }
    let zones = request.zone.then(|| catalog.zone_spans());
    let span = match (of, objects.first(), objects.last()) {
        (RangesTarget::Cluster, _, _) => all_keys(),
        (_, Some(first), Some(last)) => Span::new(span_of(first).start, span_of(last).end),
        _ => return Ok(Vec::new()),
    };
    let ranges = load(&info.node, &span, request.details).await?;
    let localities = localities(&info.node).await?;
    let columns = request.columns();
    let mut rows = Vec::new();
    let mut line = |range: &RangeInfo, object: Option<&TableSpans>| {
        let line = RangeRow {
            rights: &info.env.rights,
            range,
            object,
            form: request.key_format(),
            localities: &localities,
        };
        let zone = zones.as_ref().map(|zones| zone_config(catalog, zones, range.start()));
        rows.push(columns.iter().map(|column| line.cell(*column)).chain(zone).collect());
    };
    for range in &ranges {
        let inside: Vec<&TableSpans> =
            objects.iter().filter(|object| range.overlaps(&span_of(object))).collect();
        match (inside.as_slice(), of) {
            ([], RangesTarget::Cluster) => line(range, None),
            ([], _) => {}
            ([first, ..], _) if !request.has_row_per_table() => line(range, Some(first)),
            (all, _) => all.iter().for_each(|object| line(range, Some(object))),
        }
    }
    Ok(rows)
}

/// Returns the output of WITH EXPLAIN: a query that selects the same ranges from `crdb_internal`.
fn equivalent_query(spans: &[Span], details: bool) -> String {
    let hex = |key: &Key| Datum::Bytes((**key).into()).to_text(SqlType::Bytea, &Default::default());
    let overlaps = |span: &Span| {
        format!("(start_key < '{}' AND end_key > '{}')", hex(&span.end), hex(&span.start))
    };
    let filter = match spans {
        [] => "false".to_owned(),
        _ => spans.iter().map(overlaps).collect::<Vec<_>>().join(" OR "),
    };
    let table = if details { "ranges" } else { "ranges_no_leases" };
    format!("SELECT * FROM crdb_internal.{table} WHERE {filter} ORDER BY start_key")
}

/// Returns the column that WITH ZONE adds: the configuration of the range that starts at `key`.
fn zone_config(catalog: &CatalogData, zones: &[(Span, ZonePath)], key: &Key) -> Datum {
    let found = zones.get(zones.partition_point(|(span, _)| span.end <= *key));
    let config = match found.filter(|(span, _)| span.contains_key(key)) {
        Some((_, path)) => catalog.zones.effective(path),
        None => catalog.zones.effective(&ZonePath::named(NamedZone::Default)),
    };
    let fields = config.fields().into_iter().map(|(field, value)| {
        let value = match value {
            FieldValue::Int(value) => Json::Number(value.into()),
            FieldValue::Bool(value) => Json::Bool(value),
            FieldValue::Text(value) => Json::String(value),
        };
        (field.name().to_owned(), value)
    });
    Datum::json(Json::Object(fields.collect()))
}

/// Returns the row of SHOW RANGE ... FOR ROW for an encoded key.
pub(crate) async fn row_range(
    info: &SessionInfo,
    object: &TableSpans,
    key: Key,
) -> Result<Vec<Row>> {
    let ranges = load(&info.node, &Span::new(key.clone(), encoding::next_key(&key)), false).await?;
    let localities = localities(&info.node).await?;
    let row = |range: &RangeInfo| {
        let form = KeyFormat::Row;
        let line = RangeRow {
            rights: &info.env.rights,
            range,
            object: Some(object),
            form,
            localities: &localities,
        };
        ROW_COLUMNS.iter().map(|column| line.cell(*column)).collect()
    };
    Ok(ranges.iter().map(row).collect())
}

/// The columns of `crdb_internal.ranges`. `ranges_no_leases` omits the last two.
pub(crate) const INTERNAL: [Col; 13] = [
    Col::RangeId,
    Col::RawStartKey,
    Col::StartPretty,
    Col::RawEndKey,
    Col::EndPretty,
    Col::Replicas,
    Col::ReplicaLocalities,
    Col::VotingReplicas,
    Col::NonVotingReplicas,
    Col::LearnerReplicas,
    Col::SplitEnforcedUntil,
    Col::LeaseHolder,
    Col::RangeSize,
];

/// The rows of `crdb_internal.ranges`, with the first columns of [`INTERNAL`].
pub(crate) async fn internal_rows(info: &SessionInfo, columns: &[Col]) -> Result<Vec<Row>> {
    let with_stats = columns.contains(&Col::RangeSize);
    let ranges = load(&info.node, &all_keys(), with_stats).await?;
    let localities = localities(&info.node).await?;
    let row = |range: &RangeInfo| {
        let line = RangeRow {
            rights: &info.env.rights,
            range,
            object: None,
            form: KeyFormat::Whole,
            localities: &localities,
        };
        columns.iter().map(|column| line.cell(*column)).collect()
    };
    Ok(ranges.iter().map(row).collect())
}

/// The row of SHOW RANGE ... FOR ROW.
pub(crate) async fn range_of_row(
    info: &SessionInfo,
    catalog: &CatalogData,
    of: &ast::TableOrIndex,
    values: &[ast::Expr],
    params: Params<'_>,
) -> Result<Vec<Row>> {
    // Probing with values would reveal the split keys.
    let object = table_of(info, catalog, of, Access::AllRows)?;
    let key = &object.table.primary.key;
    if values.len() != key.len() {
        let error = SqlError::syntax(format!(
            "expected {} values for the key of \"{}\", got {}",
            key.len(),
            object.table.name,
            values.len()
        ));
        if !object.table.has_listed_prefixes() {
            return Err(error);
        }
        let columns = object.table.column_names(key);
        return Err(error.with_hint(format!("The partition columns come first: ({columns}).")));
    }
    let key = key_of(info, catalog, &object, values, params)?;
    row_range(info, &object, key).await
}

/// Evaluates constants for the leading key columns, and encodes them as a key prefix.
pub(crate) fn key_of(
    info: &SessionInfo,
    catalog: &CatalogData,
    object: &TableSpans,
    values: &[ast::Expr],
    params: Params<'_>,
) -> Result<Key> {
    let key = &object.table.primary.key;
    if values.len() > key.len() {
        let text = format!("the key of \"{}\" has {} columns", object.table.name, key.len());
        return Err(SqlError::syntax(text));
    }
    let mut row = Vec::with_capacity(values.len());
    for (value, part) in values.iter().zip(key) {
        let column = object.table.columns.get(part.column);
        let spec = column.map_or(TypeSpec::plain(S::Text), |column| column.spec);
        row.push(constant(info.analysis(), catalog, value, spec, params)?);
    }
    Ok(split_key(&object.table, &row))
}

/// Encodes values of the leading key columns as a key prefix.
pub(crate) fn split_key(table: &TableDesc, values: &[Datum]) -> Key {
    let mut key = layout::index_prefix(table.id, table.primary.id);
    for (value, part) in values.iter().zip(&table.primary.key) {
        encode_key_datum(&mut key, value, part.descending);
    }
    key.into()
}
