//! `pg_depend`, from which pg_dump orders a dump and pg_restore schedules its workers.

use std::collections::BTreeSet;

use crdb_sql_catalog::shown::ShownConstraint;
use crdb_sql_catalog::{TableDesc, TypeDesc, ViewDesc, class, default_oid, index_oid};
use crdb_value::{Row, SqlType as S};

use super::enums::listed_types;
use super::pg_catalog::listed;
use super::virtual_table::{Key, Listing, VirtualTable, int, oid, text};

pub(super) const TABLES: &[VirtualTable] = &[listed(
    2608,
    "pg_depend",
    &[
        ("classid", S::Oid),
        ("objid", S::Oid),
        ("objsubid", S::Int4),
        ("refclassid", S::Oid),
        ("refobjid", S::Oid),
        ("refobjsubid", S::Int4),
        ("deptype", S::QChar),
    ],
    &[("objid", Key::DependentOid), ("refobjid", Key::RequiredOid)],
    dependencies,
)];

/// The kinds of dependency: the dependent prevents a drop, is dropped too, or is a part.
const NORMAL: &str = "n";
const AUTOMATIC: &str = "a";
const INTERNAL: &str = "i";

/// An object by its class and OID, and the `attnum` of one of its columns or 0.
#[derive(Clone, Copy)]
struct Address(u32, u32, usize);

impl Address {
    fn relation(oid: u32) -> Self {
        Self(class::RELATION, oid, 0)
    }

    fn column(table: &TableDesc, id: u32) -> Self {
        Self(class::RELATION, table.oid(), table.column_number(id))
    }

    /// Returns the row that says that it depends on `required`.
    fn on(self, required: Self, kind: &str) -> Row {
        let parts = [self, required].into_iter();
        let parts = parts.flat_map(|Self(class, id, column)| [oid(class), oid(id), int(column)]);
        parts.chain([text(kind)]).collect()
    }
}

fn dependencies(listing: &Listing<'_>) -> Vec<Row> {
    let (catalog, mut rows) = (listing.catalog, Vec::new());
    let schema = |id| Address(class::NAMESPACE, catalog.schema_oid(id), 0);
    for sequence in &listing.sequences {
        let own = Address::relation(sequence.oid());
        rows.push(own.on(schema(sequence.schema()), NORMAL));
        rows.extend(sequence.owner.and_then(|owner| {
            let column = Address::column(catalog.table_by_id(owner.table)?, owner.column);
            Some(own.on(
                column,
                if catalog.is_identity_sequence(sequence) { INTERNAL } else { AUTOMATIC },
            ))
        }));
    }
    for ty in listed_types(listing.info) {
        let own = Address(class::TYPE, ty.oid(), 0);
        rows.push(own.on(schema(ty.schema), NORMAL));
        rows.push(Address(class::TYPE, ty.ty().array_oid(), 0).on(own, INTERNAL));
        of_type_parts(ty, &mut rows);
    }
    for table in listing.tables_and_views() {
        rows.push(Address::relation(table.oid()).on(schema(table.schema), NORMAL));
        let parent = catalog.partitioned_table_of(table).map(|it| Address::relation(it.oid()));
        rows.extend(parent.map(|it| Address::relation(table.oid()).on(it, AUTOMATIC)));
        of_columns(listing, table, &mut rows);
        of_elements(listing, table, &mut rows);
        table.query().into_iter().for_each(|view| of_query(listing, table, view, &mut rows));
    }
    let database = catalog.database(&listing.info.env.database);
    for extension in database.iter().flat_map(|it| it.installed_extensions()) {
        let Some(available) = extension.available() else { continue };
        let own = Address(class::EXTENSION, available.oid, 0);
        rows.push(match available.relocatable {
            true => own.on(Address(class::NAMESPACE, extension.schema, 0), NORMAL),
            false => Address(class::LANGUAGE, available.oid, 0).on(own, "e"),
        });
    }
    rows
}

/// Adds the dependencies of a domain or a composite type.
fn of_type_parts(ty: &TypeDesc, rows: &mut Vec<Row>) {
    let of = |oid| Address(class::TYPE, oid, 0);
    let own = of(ty.oid());
    if let Some(domain) = &ty.domain {
        let named = domain.named_types.iter().filter_map(|id| u32::try_from(*id).ok());
        let used = domain.base.user_type().map(|_| domain.base.oid).into_iter().chain(named);
        rows.extend(used.map(|it| own.on(of(it), NORMAL)));
        rows.extend(
            domain.checks.iter().map(|it| Address(class::CONSTRAINT, it.oid, 0).on(own, AUTOMATIC)),
        );
    }
    if let Some(composite) = &ty.composite {
        rows.push(Address::relation(composite.relation_oid).on(own, INTERNAL));
        let numbered = composite.attributes.iter().zip(1..);
        for (attribute, number) in numbered.filter(|(it, _)| it.ty.user_type().is_some()) {
            let column = Address(class::RELATION, composite.relation_oid, number);
            rows.push(column.on(of(attribute.ty.oid), NORMAL));
        }
    }
}

fn of_columns(listing: &Listing<'_>, table: &TableDesc, rows: &mut Vec<Row>) {
    for (at, column) in table.shown_columns(listing.dialect()) {
        if column.spec.user_types().next().is_some() {
            let ty = Address(class::TYPE, column.spec.declared().0, 0);
            rows.push(Address::column(table, column.id).on(ty, NORMAL));
        }
        if column.shows_default(listing.dialect()) {
            let default = Address(class::ATTRDEF, default_oid(table, at), 0);
            rows.push(default.on(Address::column(table, column.id), AUTOMATIC));
            let sequences =
                column.sequences.iter().filter_map(|id| listing.catalog.sequence_by_id(*id));
            rows.extend(sequences.map(|it| default.on(Address::relation(it.oid()), NORMAL)));
        }
    }
}

/// Adds the dependencies of the rule that stands for the query of a view.
fn of_query(listing: &Listing<'_>, table: &TableDesc, view: &ViewDesc, rows: &mut Vec<Row>) {
    let (catalog, rule) = (listing.catalog, Address(class::REWRITE, table.oid(), 0));
    rows.push(rule.on(Address::relation(table.oid()), INTERNAL));
    for id in BTreeSet::from_iter(view.used_objects()) {
        let Some(used) = catalog.table_by_id(id) else {
            let class = catalog.type_by_id(id).map_or(class::RELATION, |_| class::TYPE);
            rows.extend(id.try_into().ok().map(|oid| rule.on(Address(class, oid, 0), NORMAL)));
            continue;
        };
        let mut columns = BTreeSet::from_iter(view.read_columns(id));
        columns.extend(columns.is_empty().then_some(0));
        rows.extend(columns.iter().map(|id| rule.on(Address::column(used, *id), NORMAL)));
        if view.grouping_keys.contains(&id) {
            rows.push(rule.on(Address(class::CONSTRAINT, index_oid(used), 0), NORMAL));
        }
    }
}

fn of_elements(listing: &Listing<'_>, table: &TableDesc, rows: &mut Vec<Row>) {
    // The column 0 of an expression stands for the whole table.
    let mut on_columns = |own: Address, table: &TableDesc, columns: &[u32], kind| {
        let columns = if columns.is_empty() { &[0] } else { columns };
        rows.extend(columns.iter().map(|id| own.on(Address::column(table, *id), kind)));
    };
    let mut on_indexes = Vec::new();
    for index in table.shown_indexes(listing.dialect()).filter(|it| !it.is_constraint) {
        let columns = index.key.iter().map(|part| part.column).chain(index.stored.iter().copied());
        on_columns(Address::relation(index.oid), table, &columns.collect::<Vec<_>>(), AUTOMATIC);
    }
    for constraint in table.shown_constraints(listing.dialect()) {
        let own = Address(class::CONSTRAINT, constraint.oid(), 0);
        on_columns(own, table, &constraint.columns(), AUTOMATIC);
        match constraint {
            ShownConstraint::PrimaryKey(index) | ShownConstraint::Unique(index) => {
                on_indexes.push(Address::relation(index.oid).on(own, INTERNAL));
            }
            ShownConstraint::ForeignKey(key) => {
                if let Some(parent) = listing.catalog.table_by_id(key.parent) {
                    on_columns(own, parent, &key.parent_columns, NORMAL);
                }
                let index = listing.catalog.referenced_index(key);
                on_indexes.extend(index.map(|it| own.on(Address::relation(it.oid), NORMAL)));
            }
            ShownConstraint::Check(_) => {}
        }
    }
    rows.extend(on_indexes);
}
