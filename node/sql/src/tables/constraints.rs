//! The rows of `pg_constraint`, of the `information_schema` tables about constraints, and of SHOW
//! CONSTRAINTS.

use crdb_settings::Dialect;
use crdb_sql_catalog::definition::Style;
use crdb_sql_catalog::elements::KeyAction;
use crdb_sql_catalog::shown::ShownConstraint;
use crdb_sql_catalog::{CatalogData, SearchPath, TableDesc};
use crdb_value::{Datum, Row, SqlType as S};

use super::user_types::domain_constraints;
use super::virtual_table::{Listing, int, oid, text, yes_or_no};

impl Listing<'_> {
    /// Lists the constraints of the selected tables.
    fn constraints(&self) -> impl Iterator<Item = (&TableDesc, ShownConstraint<'_>)> {
        let tables = self.tables.iter();
        tables.flat_map(|table| table.shown_constraints(self.dialect()).map(move |it| (*table, it)))
    }

    /// Returns the catalog, schema and name of a table or of one of its constraints.
    fn qualified(&self, table: &TableDesc, name: &str) -> [Datum; 3] {
        [self.database(), self.schema(table.schema), text(name)]
    }
}

fn column_numbers(table: &TableDesc, ids: &[u32]) -> Datum {
    if ids.is_empty() {
        return Datum::Null;
    }
    Datum::array(S::Int2, ids.iter().map(|id| int(table.column_number(*id))).collect())
}

fn column_name(table: &TableDesc, id: u32) -> Datum {
    table.column_with_id(id).map_or(Datum::Null, |column| text(column.name.as_str()))
}

fn action_code(action: KeyAction) -> &'static str {
    match action {
        KeyAction::NoAction => "a",
        KeyAction::Restrict => "r",
        KeyAction::Cascade => "c",
        KeyAction::SetNull => "n",
        KeyAction::SetDefault => "d",
    }
}

/// The rows of `pg_constraint`.
pub(super) fn constraints(listing: &Listing<'_>) -> Vec<Row> {
    let catalog = listing.catalog;
    let rows = listing.constraints().map(|(table, constraint)| {
        let (kind, index, check) = match &constraint {
            ShownConstraint::PrimaryKey(index) => ("p", Some(index.oid), None),
            ShownConstraint::Unique(index) => ("u", Some(index.oid), None),
            ShownConstraint::Check(check) => ("c", None, Some(&check.expression)),
            ShownConstraint::ForeignKey(key) => {
                ("f", catalog.referenced_index(key).map(|index| index.oid), None)
            }
        };
        let key = constraint.foreign_key();
        let parent = key.and_then(|key| Some((catalog.table_by_id(key.parent)?, key)));
        let inherited = catalog.inherited_from(table, constraint.oid());
        vec![
            oid(constraint.oid()),
            text(constraint.name()),
            oid(catalog.schema_oid(table.schema)),
            text(kind),
            Datum::Bool(key.is_some_and(|key| key.deferrable)),
            Datum::Bool(key.is_some_and(|key| key.initially_deferred)),
            Datum::Bool(constraint.is_validated()),
            oid(table.oid()),
            oid(index.unwrap_or(0)),
            oid(parent.map_or(0, |(parent, _)| parent.oid())),
            column_numbers(table, &constraint.columns()),
            parent.map_or(Datum::Null, |(parent, key)| column_numbers(parent, &key.parent_columns)),
            oid(0),
            oid(inherited.filter(|_| check.is_none()).unwrap_or(0)),
            text(key.map_or(" ", |key| action_code(key.on_update()))),
            text(key.map_or(" ", |key| action_code(key.on_delete()))),
            text(key.map_or(" ", |key| if key.match_full { "f" } else { "s" })),
            Datum::Bool(inherited.is_none()),
            int(i64::from(inherited.is_some())),
            Datum::Bool(check.is_none()),
            check.map_or(Datum::Null, |it| text(Style::plain(listing.dialect()).expression(it))),
        ]
    });
    rows.chain(domain_constraints(listing)).collect()
}

pub(super) fn table_constraints(listing: &Listing<'_>) -> Vec<Row> {
    let rows = listing.constraints().map(|(table, constraint)| {
        let key = constraint.foreign_key();
        let mut row =
            [listing.qualified(table, constraint.name()), listing.qualified(table, &table.name)]
                .concat();
        row.extend([
            text(constraint.kind()),
            yes_or_no(key.is_some_and(|key| key.deferrable)),
            yes_or_no(key.is_some_and(|key| key.initially_deferred)),
            yes_or_no(true),
        ]);
        row
    });
    rows.collect()
}

pub(super) fn key_column_usage(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, constraint) in listing.constraints() {
        if matches!(constraint, ShownConstraint::Check(_)) {
            continue;
        }
        let key = constraint.foreign_key();
        let referenced = key.and_then(|key| Some((key, listing.catalog.referenced_index(key)?)));
        for (at, id) in constraint.columns().into_iter().enumerate() {
            let position = referenced.as_ref().and_then(|(key, index)| {
                index.key.iter().position(|part| Some(&part.column) == key.parent_columns.get(at))
            });
            let mut row = vec![text(constraint.name())];
            row.extend(listing.qualified(table, &table.name));
            row.extend([
                column_name(table, id),
                int(at + 1),
                listing.database(),
                listing.schema(table.schema),
            ]);
            row.push(position.map_or(Datum::Null, |at| int(at + 1)));
            rows.push(row);
        }
    }
    rows
}

/// The rows of `constraint_column_usage`, where a foreign key has the columns that it references.
pub(super) fn constraint_column_usage(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in &listing.tables {
        let mut add = |of: &TableDesc, name: &str, columns: &[u32]| {
            for id in columns {
                let mut row = listing.qualified(table, &table.name).to_vec();
                row.push(column_name(table, *id));
                row.extend(listing.qualified(of, name));
                rows.push(row);
            }
        };
        let own = table.shown_constraints(listing.dialect());
        own.filter(|it| it.foreign_key().is_none())
            .for_each(|it| add(table, it.name(), &it.columns()));
        let incoming = listing.catalog.foreign_keys_to(table.id);
        incoming.for_each(|(child, key)| add(child, &key.name, &key.parent_columns));
    }
    rows
}

pub(super) fn referential_constraints(listing: &Listing<'_>) -> Vec<Row> {
    let keys = listing
        .tables
        .iter()
        .flat_map(|table| table.elements.foreign_keys.iter().map(move |key| (*table, key)));
    let rows = keys.map(|(table, key)| {
        let mut row = listing.qualified(table, &key.name).to_vec();
        let index =
            listing.catalog.table_by_id(key.parent).zip(listing.catalog.referenced_index(key));
        row.extend(
            index.map(|(parent, index)| listing.qualified(parent, &index.name)).unwrap_or_default(),
        );
        row.push(text(if key.match_full { "FULL" } else { "NONE" }));
        row.extend([key.on_update(), key.on_delete()].map(|action| text(action.keywords())));
        row
    });
    rows.collect()
}

pub(super) fn check_constraints(listing: &Listing<'_>) -> Vec<Row> {
    let style = Style::plain(listing.dialect());
    let checks = listing
        .tables
        .iter()
        .flat_map(|table| table.elements.checks.iter().map(move |check| (*table, check)));
    let rows = checks.map(|(table, check)| {
        let mut row = listing.qualified(table, &check.name).to_vec();
        row.push(text(format!("({})", style.expression(&check.expression))));
        row
    });
    let of_domains = listing.domain_checks().map(|(ty, check)| {
        let clause = text(format!("({})", style.domain_condition(&check.expression)));
        vec![listing.database(), listing.schema(ty.schema), text(check.name.as_str()), clause]
    });
    rows.chain(of_domains).collect()
}

/// The rows of SHOW CONSTRAINTS, in name order.
pub(super) fn show_rows(names: (&CatalogData, &SearchPath), table: &TableDesc) -> Vec<Row> {
    let mut constraints: Vec<_> = table.shown_constraints(Dialect::CockroachDb).collect();
    constraints.sort_by(|a, b| a.name().cmp(b.name()));
    let rows = constraints.iter().map(|constraint| {
        vec![
            text(table.name.as_str()),
            text(constraint.name()),
            text(constraint.kind()),
            text(Style::SHOW.constraint(names, table, constraint)),
            Datum::Bool(constraint.is_validated()),
        ]
    });
    rows.collect()
}
