//! The statement of SHOW CREATE TABLE, up to its partitions.

use crdb_sql_catalog::definition::Style;
use crdb_sql_catalog::elements::SecondaryIndex;
use crdb_sql_catalog::shown::ShownConstraint;
use crdb_sql_catalog::{CatalogData, ColumnDesc, OnCommit, SearchPath, SequenceDesc, TableDesc};
use crdb_value::Result;
use crdb_value::names::quote_ident;

/// Returns the statement that would create a view or a materialized view, or `None` for a table.
pub(super) fn create_view(catalog: &CatalogData, view: &TableDesc) -> Result<Option<String>> {
    let name = [catalog.schema_name(view.schema), &view.name].map(quote_ident).join(".");
    let query = catalog.view_text(view, Style::SHOW.dialect)?;
    let options = view.view.as_ref().map(|it| it.options()).filter(|it| *it != Default::default());
    let options = options.map(|it| format!(" WITH {it}")).unwrap_or_default();
    let kind = view.noun().to_uppercase();
    let data = if view.elements.is_unpopulated { " WITH NO DATA" } else { "" };
    Ok(query.map(|query| format!("CREATE {kind} {name}{options} AS {query}{data}")))
}

/// Returns the statement that would create a table.
pub(super) fn create_table(catalog: &CatalogData, path: &SearchPath, table: &TableDesc) -> String {
    let columns = table.columns.iter().filter(|it| it.is_public());
    let mut lines: Vec<String> = columns.map(|it| column((catalog, path), table, it)).collect();
    lines.extend(table.shown_constraints(Style::SHOW.dialect).map(|it: ShownConstraint<'_>| {
        let definition = Style::SHOW.constraint((catalog, path), table, &it);
        format!("CONSTRAINT {} {definition}", quote_ident(it.name()))
    }));
    let indexes = table.elements.visible_indexes().filter(|it| !it.is_constraint);
    lines.extend(indexes.map(|it| index(table, it)));
    let name = [path.schema_alias(catalog, table.schema), &table.name].map(quote_ident).join(".");
    let on_commit = match table.on_commit {
        OnCommit::PreserveRows => "",
        OnCommit::DeleteRows => " ON COMMIT DELETE ROWS",
        OnCommit::Drop => " ON COMMIT DROP",
    };
    format!("CREATE TABLE {name} (\n\t{}\n){on_commit}", lines.join(",\n\t"))
}

fn column(
    (catalog, path): (&CatalogData, &SearchPath),
    table: &TableDesc,
    column: &ColumnDesc,
) -> String {
    let hidden = if column.hidden { " NOT VISIBLE" } else { "" };
    let null = if column.nullable { "NULL" } else { "NOT NULL" };
    let value = match column.identity {
        Some(kind) => {
            let options = catalog.serial_sequence(table, column).map(|it| identity_options(it));
            format!(" GENERATED {} AS IDENTITY{}", kind.keywords(), options.unwrap_or_default())
        }
        None => catalog
            .default_text(path, column)
            .map(|it| format!(" DEFAULT {it}"))
            .unwrap_or_default(),
    };
    let generated =
        column.generated.as_ref().map(|it| format!(" GENERATED ALWAYS AS ({it}) STORED"));
    let value = generated.unwrap_or(value);
    let ty = catalog.declared_type(column.spec).map_or_else(
        || column.spec.crdb_name(),
        |it| {
            let name = it.type_with_oid(column.spec.declared().0).crdb_name();
            format!("{}.{name}", quote_ident(catalog.schema_name(it.schema)))
        },
    );
    let collation = column.collation.and_then(crdb_sql_catalog::collation::name);
    let collation = collation.map(|it| format!(" COLLATE {}", quote_ident(it))).unwrap_or_default();
    format!("{} {ty}{collation}{hidden} {null}{value}", quote_ident(&column.name))
}

/// Formats the options of an identity column's sequence that differ from their defaults.
fn identity_options(sequence: &SequenceDesc) -> String {
    let largest = i64::MAX >> (64 - 8 * i64::from(sequence.ty().typlen()).clamp(2, 8));
    let (min, max, start) = match sequence.increment > 0 {
        true => (1, largest, sequence.min),
        false => (-largest - 1, -1, sequence.max),
    };
    let numbers = [
        ("START WITH", sequence.start, start),
        ("INCREMENT BY", sequence.increment, 1),
        ("MINVALUE", sequence.min, min),
        ("MAXVALUE", sequence.max, max),
        ("CACHE", sequence.cache, 1),
    ];
    let changed = numbers.into_iter().filter(|(_, value, default)| value != default);
    let mut options: Vec<_> = changed.map(|(name, value, _)| format!("{name} {value}")).collect();
    options.extend(sequence.cycle.then(|| "CYCLE".to_owned()));
    if options.is_empty() { String::new() } else { format!(" ({})", options.join(" ")) }
}

fn index(table: &TableDesc, index: &SecondaryIndex) -> String {
    let unique = if index.unique { "UNIQUE " } else { "" };
    format!("{unique}INDEX {} {}", quote_ident(&index.name), Style::SHOW.index_body(table, index))
}
