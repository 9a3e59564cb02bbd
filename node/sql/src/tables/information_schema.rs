//! The `information_schema` tables.

use crdb_sql_catalog::definition::Style;
use crdb_sql_catalog::{ColumnDesc, SequenceDesc};
use crdb_value::system_names::{DEFAULT_COLLATION, INFORMATION_SCHEMA, PG_CATALOG};
use crdb_value::{Datum, Row, SqlType as S, TypeSpec, interval};

use super::user_types::spec_of;
use super::virtual_table::{Key, Keys, Listing, Rows, VirtualTable, int, text, yes_or_no};
use super::{constraints, schemas};

const BY_TABLE: Keys = &[("table_name", Key::Name)];
const BY_CONSTRAINT: Keys = &[("table_name", Key::Name), ("constraint_name", Key::ConstraintName)];

pub(super) const TABLES: &[VirtualTable] = &[
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "schemata",
        oid: 13_001,
        columns: &[("catalog_name", S::Name), ("schema_name", S::Name), ("schema_owner", S::Name)],
        rows: Rows::Computed(schemas::schemata),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "tables",
        oid: 13_002,
        columns: &[
            ("table_catalog", S::Name),
            ("table_schema", S::Name),
            ("table_name", S::Name),
            ("table_type", S::Text),
            ("is_insertable_into", S::Text),
        ],
        rows: Rows::Listed(BY_TABLE, all_tables),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "columns",
        oid: 13_003,
        columns: COLUMNS,
        rows: Rows::Listed(BY_TABLE, columns),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "table_constraints",
        oid: 13_004,
        columns: &[
            ("constraint_catalog", S::Name),
            ("constraint_schema", S::Name),
            ("constraint_name", S::Name),
            ("table_catalog", S::Name),
            ("table_schema", S::Name),
            ("table_name", S::Name),
            ("constraint_type", S::Text),
            ("is_deferrable", S::Text),
            ("initially_deferred", S::Text),
            ("enforced", S::Text),
        ],
        rows: Rows::Listed(BY_CONSTRAINT, constraints::table_constraints),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "key_column_usage",
        oid: 13_005,
        columns: &[
            ("constraint_name", S::Name),
            ("table_catalog", S::Name),
            ("table_schema", S::Name),
            ("table_name", S::Name),
            ("column_name", S::Name),
            ("ordinal_position", S::Int4),
            ("constraint_catalog", S::Name),
            ("constraint_schema", S::Name),
            ("position_in_unique_constraint", S::Int4),
        ],
        rows: Rows::Listed(BY_CONSTRAINT, constraints::key_column_usage),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "constraint_column_usage",
        oid: 13_006,
        columns: &[
            ("table_catalog", S::Name),
            ("table_schema", S::Name),
            ("table_name", S::Name),
            ("column_name", S::Name),
            ("constraint_catalog", S::Name),
            ("constraint_schema", S::Name),
            ("constraint_name", S::Name),
        ],
        rows: Rows::Listed(BY_CONSTRAINT, constraints::constraint_column_usage),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "check_constraints",
        oid: 13_101,
        columns: &[
            ("constraint_catalog", S::Name),
            ("constraint_schema", S::Name),
            ("constraint_name", S::Name),
            ("check_clause", S::Text),
        ],
        rows: Rows::Listed(BY_CONSTRAINT, constraints::check_constraints),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "referential_constraints",
        oid: 13_103,
        columns: &[
            ("constraint_catalog", S::Name),
            ("constraint_schema", S::Name),
            ("constraint_name", S::Name),
            ("unique_constraint_catalog", S::Name),
            ("unique_constraint_schema", S::Name),
            ("unique_constraint_name", S::Name),
            ("match_option", S::Text),
            ("update_rule", S::Text),
            ("delete_rule", S::Text),
        ],
        rows: Rows::Listed(BY_CONSTRAINT, constraints::referential_constraints),
    },
];

fn all_tables(listing: &Listing<'_>) -> Vec<Row> {
    let row = |schema: &str, name: &str, kind: &str, insertable: &str| {
        vec![listing.database(), text(schema), text(name), text(kind), text(insertable)]
    };
    let user = listing.tables.iter().map(|t| {
        let is_temporary = listing.catalog.is_temporary(t.schema);
        let kind = if is_temporary { "LOCAL TEMPORARY" } else { "BASE TABLE" };
        row(listing.catalog.schema_name(t.schema), &t.name, kind, "YES")
    });
    let views = listing.views.iter();
    let views = views.map(|it| row(listing.catalog.schema_name(it.schema), &it.name, "VIEW", "NO"));
    user.chain(views)
        .chain(listing.virtuals.iter().map(|t| row(t.schema, t.name, "SYSTEM VIEW", "NO")))
        .collect()
}

/// Returns a row of `columns`. `identity` is the sequence of an identity column.
pub(super) fn column(
    listing: &Listing<'_>,
    (schema, table, is_updatable): (&str, &str, bool),
    at: usize,
    c: &ColumnDesc,
    identity: Option<&SequenceDesc>,
) -> Row {
    let (spec, is_nullable) = shown_type(listing, c);
    let ty = spec.ty;
    let (precision, radix, scale) = match (spec.precision_scale(), ty) {
        (Some((p, s)), _) => (int(p), int(10), int(s)),
        (None, S::Numeric) => (Datum::Null, int(10), Datum::Null),
        (None, S::Int2) => (int(16), int(2), int(0)),
        (None, S::Int4) => (int(32), int(2), int(0)),
        (None, S::Int8) => (int(64), int(2), int(0)),
        (None, S::Float4) => (int(24), int(2), Datum::Null),
        (None, S::Float8) => (int(53), int(2), Datum::Null),
        _ => (Datum::Null, Datum::Null, Datum::Null),
    };
    let digits_of_seconds = match ty {
        S::Date => int(0),
        S::Time | S::TimeTz | S::Timestamp | S::TimestampTz | S::Interval => {
            int(spec.fraction().unwrap_or(6))
        }
        _ => Datum::Null,
    };
    let modifier = (ty == S::Interval).then(|| interval::typmod_text(spec.typmod));
    let fields = modifier.and_then(|it| it.strip_prefix(' ').map(str::to_ascii_uppercase));
    let collation = c.collation.filter(|it| *it != DEFAULT_COLLATION);
    let mut row = vec![
        listing.database(),
        text(schema),
        text(table),
        text(c.name.as_str()),
        int(at + 1),
        listing.default_text(c).map_or(Datum::Null, text),
        yes_or_no(is_nullable),
        match ty {
            S::Array(_) => text("ARRAY"),
            S::Enum(_) | S::Composite(_) => text("USER-DEFINED"),
            _ => text(ty.format_name()),
        },
        spec.max_chars().or(spec.max_bits()).map_or(Datum::Null, int),
        precision,
        scale,
        text(ty.pg_name()),
        yes_or_no(c.hidden),
        text(spec.crdb_name()),
        // Up to four bytes a character.
        spec.max_chars().map_or(Datum::Null, |chars| int(chars.saturating_mul(4))),
        radix,
        digits_of_seconds,
        fields.map_or(Datum::Null, text),
        collation.and_then(crdb_sql_catalog::collation::name).map_or(Datum::Null, text),
        Datum::Null,
        listing.database(),
        listing.catalog.type_desc(ty).map_or(text(PG_CATALOG), |it| listing.schema(it.schema)),
        yes_or_no(c.identity.is_some()),
        c.identity.map_or(Datum::Null, |kind| text(kind.keywords())),
        text(if c.generated.is_some() { "ALWAYS" } else { "NEVER" }),
        c.generated
            .as_ref()
            .map_or(Datum::Null, |it| text(Style::plain(listing.dialect()).expression(it))),
        yes_or_no(is_updatable),
        text((at + 1).to_string()),
        yes_or_no(false),
        yes_or_no(identity.is_some_and(|it| it.cycle)),
    ];
    if collation.is_some() {
        let at = COLUMNS.iter().position(|(name, _)| *name == "collation_catalog");
        row.resize(at.unwrap_or(row.len()), Datum::Null);
        row.extend([listing.database(), text(PG_CATALOG)]);
    }
    let options = identity
        .map(|it| [it.start, it.increment, it.max, it.min].map(|value| text(value.to_string())));
    let options = options.unwrap_or_default();
    row.resize(COLUMNS.len() - options.len(), Datum::Null);
    row.extend(options);
    set_domain(listing, &mut row, c.spec);
    row
}

fn position(name: &str) -> Option<usize> {
    COLUMNS.iter().position(|(it, _)| *it == name)
}

/// Returns a value in a row of `columns`, or NULL if that has no column of this name.
pub(super) fn value_in(row: &[Datum], name: &str) -> Datum {
    position(name).and_then(|at| row.get(at)).cloned().unwrap_or_default()
}

/// Returns the type that `columns` shows, and whether it accepts NULL. As in PostgreSQL, that looks
/// through one domain.
fn shown_type(listing: &Listing<'_>, column: &ColumnDesc) -> (TypeSpec, bool) {
    let domain = listing.catalog.domain_of(column.spec);
    let spec = domain.map_or(column.spec, |it| spec_of(listing.catalog, it.base));
    let named = listing.catalog.type_by_oid(spec.domain).map(|it| it.type_with_oid(spec.domain));
    (named.map_or(spec, TypeSpec::plain), column.nullable && domain.is_none_or(|it| !it.not_null))
}

fn set_domain(listing: &Listing<'_>, row: &mut Row, spec: TypeSpec) {
    let Some(domain) = listing.catalog.type_by_id(spec.domain.into()) else { return };
    let values = [listing.database(), listing.schema(domain.schema), text(domain.name.as_str())];
    for (name, value) in ["domain_catalog", "domain_schema", "domain_name"].into_iter().zip(values)
    {
        if let Some(slot) = position(name).and_then(|at| row.get_mut(at)) {
            *slot = value;
        }
    }
}

/// The columns of `information_schema.columns`.
const COLUMNS: &[(&str, S)] = &[
    ("table_catalog", S::Name),
    ("table_schema", S::Name),
    ("table_name", S::Name),
    ("column_name", S::Name),
    ("ordinal_position", S::Int4),
    ("column_default", S::Text),
    ("is_nullable", S::Text),
    ("data_type", S::Text),
    ("character_maximum_length", S::Int4),
    ("numeric_precision", S::Int4),
    ("numeric_scale", S::Int4),
    ("udt_name", S::Name),
    ("is_hidden", S::Text),
    ("crdb_sql_type", S::Text),
    ("character_octet_length", S::Int4),
    ("numeric_precision_radix", S::Int4),
    ("datetime_precision", S::Int4),
    ("interval_type", S::Text),
    ("collation_name", S::Name),
    ("domain_name", S::Name),
    ("udt_catalog", S::Name),
    ("udt_schema", S::Name),
    ("is_identity", S::Text),
    ("identity_generation", S::Text),
    ("is_generated", S::Text),
    ("generation_expression", S::Text),
    ("is_updatable", S::Text),
    ("dtd_identifier", S::Name),
    ("is_self_referencing", S::Text),
    ("identity_cycle", S::Text),
    // The columns up to `identity_start` are NULL, except those of a collation or a domain.
    ("column_comment", S::Text),
    ("character_set_catalog", S::Name),
    ("character_set_schema", S::Name),
    ("character_set_name", S::Name),
    ("collation_catalog", S::Name),
    ("collation_schema", S::Name),
    ("domain_catalog", S::Name),
    ("domain_schema", S::Name),
    ("scope_catalog", S::Name),
    ("scope_schema", S::Name),
    ("scope_name", S::Name),
    ("interval_precision", S::Int4),
    ("maximum_cardinality", S::Int4),
    ("identity_start", S::Text),
    ("identity_increment", S::Text),
    ("identity_maximum", S::Text),
    ("identity_minimum", S::Text),
];

fn columns(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for t in listing.tables_and_views() {
        for (i, c) in t.shown_columns(listing.dialect()) {
            let identity = c.identity.and_then(|_| listing.catalog.serial_sequence(t, c));
            rows.push(column(
                listing,
                (listing.catalog.schema_name(t.schema), &t.name, !t.is_view()),
                i,
                c,
                identity.map(|it| &**it),
            ));
        }
    }
    for t in &listing.virtuals {
        for (i, (name, ty)) in t.columns.iter().enumerate() {
            let c = ColumnDesc::new(0, (*name).to_owned(), TypeSpec::plain(*ty));
            rows.push(column(listing, (t.schema, t.name, false), i, &c, None));
        }
    }
    rows
}
