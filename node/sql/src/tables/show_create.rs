//! The statement of SHOW CREATE TABLE, up to its partitions.

use crdb_value::names::quote_ident;
use crdb_value::system_names::PUBLIC;

use crate::catalog::definition::Style;
use crate::catalog::elements::SecondaryIndex;
use crate::catalog::shown::ShownConstraint;
use crate::catalog::{CatalogData, ColumnDesc, SequenceDesc, TableDesc};

/// Returns the statement that would create a table.
pub(super) fn create_table(catalog: &CatalogData, table: &TableDesc) -> String {
    let mut lines: Vec<String> =
        table.columns.iter().map(|it| column(catalog, table, it)).collect();
    lines.extend(table.shown_constraints(Style::SHOW.dialect).map(|it: ShownConstraint<'_>| {
        let definition = Style::SHOW.constraint(catalog, table, &it);
        format!("CONSTRAINT {} {definition}", quote_ident(it.name()))
    }));
    let indexes = table.elements.visible_indexes().filter(|it| !it.is_constraint);
    lines.extend(indexes.map(|it| index(table, it)));
    format!("CREATE TABLE {PUBLIC}.{} (\n\t{}\n)", quote_ident(&table.name), lines.join(",\n\t"))
}

fn column(catalog: &CatalogData, table: &TableDesc, column: &ColumnDesc) -> String {
    let hidden = if column.hidden { " NOT VISIBLE" } else { "" };
    let null = if column.nullable { "NULL" } else { "NOT NULL" };
    let value = match column.identity {
        Some(kind) => {
            let options = catalog.serial_sequence(table, column).map(|it| identity_options(it));
            format!(" GENERATED {} AS IDENTITY{}", kind.keywords(), options.unwrap_or_default())
        }
        None => column.default.as_ref().map(|it| format!(" DEFAULT {it}")).unwrap_or_default(),
    };
    format!("{} {}{hidden} {null}{value}", quote_ident(&column.name), column.spec.crdb_name())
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
