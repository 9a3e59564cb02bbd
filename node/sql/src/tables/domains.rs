//! The tables of `information_schema` about domains and the attributes of composite types.

use crdb_sql_catalog::type_forms::DeclaredType;
use crdb_sql_catalog::{ColumnDesc, TypeDesc};
use crdb_value::system_names::INFORMATION_SCHEMA;
use crdb_value::{Datum, Row, SqlType as S};

use super::information_schema::{column, value_in};
use super::user_types::{domain_default, spec_of};
use super::virtual_table::{Listing, Rows, VirtualTable, int, text, yes_or_no};

type Columns = &'static [(&'static str, S)];

const fn listed(
    oid: u32,
    name: &'static str,
    columns: Columns,
    rows: fn(&Listing<'_>) -> Vec<Row>,
) -> VirtualTable {
    VirtualTable { schema: INFORMATION_SCHEMA, name, oid, columns, rows: Rows::Listed(&[], rows) }
}

pub(super) const TABLES: &[VirtualTable] = &[
    listed(13_141, "domains", DOMAINS, domains),
    listed(13_142, "domain_constraints", DOMAIN_CONSTRAINTS, domain_constraints),
    listed(13_143, "column_domain_usage", COLUMN_DOMAIN_USAGE, column_domain_usage),
    listed(13_144, "attributes", ATTRIBUTES, attributes),
];

const DOMAINS: Columns = &[
    ("domain_catalog", S::Name),
    ("domain_schema", S::Name),
    ("domain_name", S::Name),
    ("data_type", S::Text),
    ("character_maximum_length", S::Int4),
    ("character_octet_length", S::Int4),
    ("character_set_catalog", S::Name),
    ("character_set_schema", S::Name),
    ("character_set_name", S::Name),
    ("collation_catalog", S::Name),
    ("collation_schema", S::Name),
    ("collation_name", S::Name),
    ("numeric_precision", S::Int4),
    ("numeric_precision_radix", S::Int4),
    ("numeric_scale", S::Int4),
    ("datetime_precision", S::Int4),
    ("interval_type", S::Text),
    ("interval_precision", S::Int4),
    ("domain_default", S::Text),
    ("udt_catalog", S::Name),
    ("udt_schema", S::Name),
    ("udt_name", S::Name),
    ("scope_catalog", S::Name),
    ("scope_schema", S::Name),
    ("scope_name", S::Name),
    ("maximum_cardinality", S::Int4),
    ("dtd_identifier", S::Name),
];

const DOMAIN_CONSTRAINTS: Columns = &[
    ("constraint_catalog", S::Name),
    ("constraint_schema", S::Name),
    ("constraint_name", S::Name),
    ("domain_catalog", S::Name),
    ("domain_schema", S::Name),
    ("domain_name", S::Name),
    ("is_deferrable", S::Text),
    ("initially_deferred", S::Text),
];

const COLUMN_DOMAIN_USAGE: Columns = &[
    ("domain_catalog", S::Name),
    ("domain_schema", S::Name),
    ("domain_name", S::Name),
    ("table_catalog", S::Name),
    ("table_schema", S::Name),
    ("table_name", S::Name),
    ("column_name", S::Name),
];

const ATTRIBUTES: Columns = &[
    ("udt_catalog", S::Name),
    ("udt_schema", S::Name),
    ("udt_name", S::Name),
    ("attribute_name", S::Name),
    ("ordinal_position", S::Int4),
    ("attribute_default", S::Text),
    ("is_nullable", S::Text),
    ("data_type", S::Text),
    ("character_maximum_length", S::Int4),
    ("character_octet_length", S::Int4),
    ("character_set_catalog", S::Name),
    ("character_set_schema", S::Name),
    ("character_set_name", S::Name),
    ("collation_catalog", S::Name),
    ("collation_schema", S::Name),
    ("collation_name", S::Name),
    ("numeric_precision", S::Int4),
    ("numeric_precision_radix", S::Int4),
    ("numeric_scale", S::Int4),
    ("datetime_precision", S::Int4),
    ("interval_type", S::Text),
    ("interval_precision", S::Int4),
    ("attribute_udt_catalog", S::Name),
    ("attribute_udt_schema", S::Name),
    ("attribute_udt_name", S::Name),
    ("scope_catalog", S::Name),
    ("scope_schema", S::Name),
    ("scope_name", S::Name),
    ("maximum_cardinality", S::Int4),
    ("dtd_identifier", S::Name),
    ("is_derived_reference_attribute", S::Text),
];

fn qualified(listing: &Listing<'_>, ty: &TypeDesc, name: &str) -> [Datum; 3] {
    [listing.database(), listing.schema(ty.schema), text(name)]
}

/// Returns the row of `information_schema.columns` that describes a part of a type. A domain is not
/// resolved to its base.
fn described(listing: &Listing<'_>, at: usize, ty: DeclaredType) -> Row {
    let mut spec = spec_of(listing.catalog, ty);
    if let Some(domain) = listing.catalog.type_by_oid(spec.domain) {
        spec = crdb_value::TypeSpec::plain(domain.type_with_oid(spec.domain));
    }
    column(listing, ("", "", false), at, &ColumnDesc::new(0, String::new(), spec), None)
}

fn domains(listing: &Listing<'_>) -> Vec<Row> {
    let rows = listing.domains().map(|(ty, domain)| {
        let base = described(listing, 0, domain.base);
        let rest = DOMAINS.iter().skip(3).map(|(name, _)| match *name {
            "domain_default" => domain_default(listing.info, listing.catalog, domain),
            name => value_in(&base, name),
        });
        qualified(listing, ty, &ty.name).into_iter().chain(rest).collect()
    });
    rows.collect()
}

fn domain_constraints(listing: &Listing<'_>) -> Vec<Row> {
    let rows = listing.domain_checks().map(|(ty, check)| {
        let mut row =
            [qualified(listing, ty, &check.name), qualified(listing, ty, &ty.name)].concat();
        row.extend([yes_or_no(false), yes_or_no(false)]);
        row
    });
    rows.collect()
}

fn column_domain_usage(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in listing.tables_and_views() {
        for (_, column) in table.shown_columns(listing.dialect()) {
            let Some(ty) = listing.catalog.type_by_id(column.spec.domain.into()) else { continue };
            let mut row = qualified(listing, ty, &ty.name).to_vec();
            row.extend([listing.database(), listing.schema(table.schema)]);
            row.extend([text(table.name.as_str()), text(column.name.as_str())]);
            rows.push(row);
        }
    }
    rows
}

fn attributes(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (ty, composite) in listing.composites() {
        for (at, attribute) in composite.attributes.iter().enumerate() {
            let own = described(listing, at, attribute.ty);
            let rest = ATTRIBUTES.iter().skip(3).map(|(name, _)| match *name {
                "attribute_name" => text(attribute.name.as_str()),
                "ordinal_position" => int(at + 1),
                "is_derived_reference_attribute" => yes_or_no(false),
                name => value_in(&own, name.trim_start_matches("attribute_")),
            });
            rows.push(qualified(listing, ty, &ty.name).into_iter().chain(rest).collect());
        }
    }
    rows
}
