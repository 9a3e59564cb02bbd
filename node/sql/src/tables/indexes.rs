//! The rows of `pg_index`, `pg_indexes`, `pg_opclass` and SHOW INDEXES.

use crdb_settings::Dialect;
use crdb_sql_catalog::definition::Style;
use crdb_sql_catalog::elements::{IndexKeyPart, SecondaryIndex};
use crdb_sql_catalog::{TableDesc, collation, dialect_mark, index_oid, operator_class};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_value::system_names::{PG_CATALOG_OID, ROOT_OID};
use crdb_value::{Datum, Result, Row, SqlType as S, TypeSpec};

use super::virtual_table::{Listing, int, oid, text};

/// The bits of `indoption` for DESC NULLS FIRST.
const DESCENDING: i64 = 3;

/// Returns the OID and the name of the access method of all indexes.
pub(super) fn access_method(dialect: Dialect) -> (u32, &'static str) {
    if dialect.rules().has_postgres_catalogs { (403, "btree") } else { (2631, "prefix") }
}

/// Returns the name of an index's column. An expression is named after its function.
pub(super) fn key_name(table: &TableDesc, part: &IndexKeyPart) -> String {
    match part.expression.as_deref().map(crdb_sqlfront::parse_expression) {
        None => table.column_with_id(part.column).map(|it| it.name.clone()).unwrap_or_default(),
        Some(Ok(e)) => match dialect_mark::split(&e).1 {
            ast::Expr::Function(call) => call.name.last().as_str().to_owned(),
            _ => "expr".to_owned(),
        },
        Some(Err(_)) => "expr".to_owned(),
    }
}

pub(super) fn key_type(table: &TableDesc, part: &IndexKeyPart) -> TypeSpec {
    let of_expression = || TypeSpec::plain(S::from_stored_oid(part.type_oid).unwrap_or(S::Unknown));
    table.column_with_id(part.column).map_or_else(of_expression, |column| column.spec)
}

fn index_row(listing: &Listing<'_>, table: &TableDesc, index: &SecondaryIndex) -> Row {
    let dialect = listing.dialect();
    let (yes, no) = (|| Datum::Bool(true), || Datum::Bool(false));
    let (style, is_primary) = (Style::plain(dialect), index.oid == index_oid(table));
    let per_part = |ty, value: &dyn Fn(&IndexKeyPart) -> Datum| {
        Datum::array(ty, index.key.iter().map(value).collect())
    };
    let columns = index.key.iter().map(|part| &part.column).chain(&index.stored);
    let expressions = index.key.iter().filter_map(|part| part.expression.as_deref());
    let expressions: Vec<String> = expressions.map(|it| style.expression(it)).collect();
    let has_classes = !is_primary || dialect.rules().has_postgres_catalogs;
    vec![
        oid(index.oid),
        oid(table.oid()),
        int(index.key.len() + index.stored.len()),
        int(index.key.len()),
        Datum::Bool(index.unique),
        Datum::Bool(is_primary),
        no(),
        yes(),
        no(),
        Datum::Bool(
            index.oid == index_oid(table) && !table.has_primary_key()
                || listing.catalog.is_valid_index(table, index.oid),
        ),
        no(),
        Datum::array(S::Int2, columns.map(|id| int(table.column_number(*id))).collect()),
        per_part(S::Int2, &|part| int(if part.descending { DESCENDING } else { 0 })),
        if expressions.is_empty() { Datum::Null } else { text(expressions.join(", ")) },
        index.predicate.as_deref().map_or(Datum::Null, |it| text(style.expression(it))),
        no(),
        yes(),
        yes(),
        no(),
        per_part(S::Oid, &|part| oid(if has_classes { operator_class::oid_of(part) } else { 0 })),
        per_part(S::Oid, &|part| {
            let column = table.column_by_id(part.column).and_then(|at| table.columns.get(at));
            oid(collation::shown_oid(
                column.and_then(|it| it.collation),
                key_type(table, part).ty,
                dialect,
            ))
        }),
    ]
}

/// The rows of `pg_index`.
pub(super) fn indexes(listing: &Listing<'_>) -> Vec<Row> {
    let dialect = listing.dialect();
    let tables = listing.tables.iter();
    tables
        .flat_map(|t| t.shown_indexes(dialect).map(move |it| index_row(listing, t, &it)))
        .collect()
}

/// The rows of `pg_indexes`.
pub(super) fn definitions(listing: &Listing<'_>) -> Vec<Row> {
    let style = Style::plain(listing.dialect());
    let mut rows = Vec::new();
    for table in &listing.tables {
        for index in table.shown_indexes(style.dialect) {
            rows.push(vec![
                listing.schema(table.schema),
                text(table.name.as_str()),
                text(index.name.as_str()),
                Datum::Null,
                text(style.index((listing.catalog, &listing.info.env.path), table, &index)),
            ]);
        }
    }
    rows
}

/// The rows of `pg_opclass`.
pub(super) fn operator_classes(info: &SessionInfo) -> Result<Vec<Row>> {
    let (method, _) = access_method(info.env.dialect);
    let rows = operator_class::ALL.iter().map(|(id, name, input)| {
        let mut row = vec![oid(*id), oid(method), text(*name), oid(PG_CATALOG_OID), oid(ROOT_OID)];
        row.extend([oid(0), oid(*input), Datum::Bool(operator_class::is_default(name)), oid(0)]);
        row
    });
    Ok(rows.collect())
}

/// A row of SHOW INDEXES, without its index.
struct ShownPart {
    name: String,
    definition: String,
    /// The direction of a key column, or `None` for a stored column.
    descending: Option<bool>,
    implicit: bool,
}

impl ShownPart {
    fn column(table: &TableDesc, at: usize, descending: Option<bool>, implicit: bool) -> Self {
        let name = table.columns.get(at).map(|it| it.name.clone()).unwrap_or_default();
        Self { definition: name.clone(), name, descending, implicit }
    }
}

fn primary_parts(table: &TableDesc) -> Vec<ShownPart> {
    let key = table.primary.key.iter().enumerate().map(|(nth, part)| {
        let implicit = nth < table.implicit_key().len();
        ShownPart::column(table, part.column, Some(part.descending), implicit)
    });
    let public = table.columns.iter().enumerate().filter(|(_, it)| it.is_public());
    let stored = public.map(|(at, _)| at).filter(|at| !table.is_key_column(*at));
    key.chain(stored.map(|at| ShownPart::column(table, at, None, false))).collect()
}

/// Lists the declared key, the stored columns, and the rest of the primary key.
fn secondary_parts(table: &TableDesc, index: &SecondaryIndex) -> Vec<ShownPart> {
    let key = index.key.iter().map(|part| {
        let name = key_name(table, part);
        let expression = part.expression.as_ref().map(|it| format!("({it})"));
        let definition = expression.unwrap_or_else(|| name.clone());
        ShownPart { name, definition, descending: Some(part.descending), implicit: false }
    });
    let stored = table.positions(&index.stored).into_iter();
    let rest = table.primary.key.iter().filter(|part| {
        table.columns.get(part.column).is_some_and(|column| !declares(index, column.id))
    });
    key.chain(stored.map(|at| ShownPart::column(table, at, None, false)))
        .chain(rest.map(|part| ShownPart::column(table, part.column, Some(part.descending), true)))
        .collect()
}

/// Whether the definition of an index names a column as a key or as stored.
pub(super) fn declares(index: &SecondaryIndex, column: u32) -> bool {
    index.key.iter().any(|part| part.column == column) || index.stored.contains(&column)
}

/// The rows of SHOW INDEXES.
pub(super) fn show_rows(table: &TableDesc) -> Vec<Row> {
    let secondary = table.elements.visible_indexes();
    let secondary = secondary.map(|it| (&it.name, it.unique, secondary_parts(table, it)));
    let indexes = [(&table.primary.name, true, primary_parts(table))].into_iter().chain(secondary);
    let mut rows = Vec::new();
    for (name, unique, parts) in indexes {
        rows.extend(parts.into_iter().enumerate().map(|(at, part)| {
            vec![
                text(table.name.as_str()),
                text(name.as_str()),
                Datum::Bool(!unique),
                int(at + 1),
                text(part.name),
                text(part.definition),
                text(part.descending.map_or("N/A", |down| if down { "DESC" } else { "ASC" })),
                Datum::Bool(part.descending.is_none()),
                Datum::Bool(part.implicit),
                Datum::Bool(true),
            ]
        }));
    }
    rows
}
