//! The `information_schema` tables.

use crdb_value::system_names::{CRDB_INTERNAL, INFORMATION_SCHEMA, PG_CATALOG, PUBLIC};
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::virtual_table::{Rows, VirtualTable, int, tables, text};
use crate::catalog::ColumnDesc;
use crate::context::SessionInfo;

pub(super) const TABLES: &[VirtualTable] = &[
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "schemata",
        oid: 13_001,
        columns: &[("catalog_name", S::Name), ("schema_name", S::Name), ("schema_owner", S::Name)],
        rows: Rows::Computed(|info| {
            Ok([CRDB_INTERNAL, PG_CATALOG, PUBLIC, INFORMATION_SCHEMA]
                .into_iter()
                .map(|s| vec![text(info.env.database.as_str()), text(s), text("root")])
                .collect())
        }),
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
        rows: Rows::Introspected(all_tables),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "columns",
        oid: 13_003,
        columns: COLUMNS,
        rows: Rows::Introspected(columns),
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
        rows: Rows::Computed(|info| {
            let database = info.env.database.as_str();
            let rows = tables(info).1;
            Ok(rows
                .iter()
                .map(|t| {
                    vec![
                        text(database),
                        text(PUBLIC),
                        text(t.primary.name.as_str()),
                        text(database),
                        text(PUBLIC),
                        text(t.name.as_str()),
                        text("PRIMARY KEY"),
                        text("NO"),
                        text("NO"),
                        text("YES"),
                    ]
                })
                .collect())
        }),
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
        rows: Rows::Computed(key_columns),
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
        rows: Rows::Computed(constraint_columns),
    },
];

fn all_tables(info: &SessionInfo, all: &[&VirtualTable]) -> Result<Vec<Row>> {
    let row = |schema: &str, name: &str, kind: &str, insertable: &str| {
        vec![
            text(info.env.database.as_str()),
            text(schema),
            text(name),
            text(kind),
            text(insertable),
        ]
    };
    let user = tables(info).1;
    let user = user.iter().map(|t| row(PUBLIC, &t.name, "BASE TABLE", "YES"));
    Ok(user.chain(all.iter().map(|t| row(t.schema, t.name, "SYSTEM VIEW", "NO"))).collect())
}

fn column(info: &SessionInfo, schema: &str, table: &str, at: usize, c: &ColumnDesc) -> Row {
    let yes = |b: bool| text(if b { "YES" } else { "NO" });
    let ty = c.spec.ty;
    let (precision, radix, scale) = match (c.spec.precision_scale(), ty) {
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
        S::Time | S::Timestamp | S::TimestampTz | S::Interval => {
            int(c.spec.fraction().unwrap_or(6))
        }
        _ => Datum::Null,
    };
    let mut row = vec![
        text(info.env.database.as_str()),
        text(schema),
        text(table),
        text(c.name.as_str()),
        int(at + 1),
        c.default.as_deref().map_or(Datum::Null, text),
        yes(c.nullable),
        text(if matches!(ty, S::Array(_)) { "ARRAY".to_owned() } else { ty.format_name() }),
        c.spec.max_chars().map_or(Datum::Null, int),
        precision,
        scale,
        text(ty.pg_name()),
        yes(c.hidden),
        text(c.spec.crdb_name()),
        // Up to four bytes a character.
        c.spec.max_chars().map_or(Datum::Null, |chars| int(chars.saturating_mul(4))),
        radix,
        digits_of_seconds,
        Datum::Null,
        Datum::Null,
        Datum::Null,
        text(info.env.database.as_str()),
        text(PG_CATALOG),
        text("NO"),
        Datum::Null,
        text("NEVER"),
        Datum::Null,
        yes(schema == PUBLIC),
        text((at + 1).to_string()),
        yes(false),
        yes(false),
    ];
    row.resize(COLUMNS.len(), Datum::Null);
    row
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
    // The remaining columns describe unsupported features and are always NULL.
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

fn columns(info: &SessionInfo, all: &[&VirtualTable]) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for t in tables(info).1 {
        for (i, c) in t.columns.iter().enumerate() {
            rows.push(column(info, PUBLIC, &t.name, i, c));
        }
    }
    for t in all {
        for (i, (name, ty)) in t.columns.iter().enumerate() {
            let c = ColumnDesc {
                id: 0,
                name: (*name).to_owned(),
                spec: crdb_value::TypeSpec::plain(*ty),
                nullable: true,
                default: None,
                hidden: false,
                identity: None,
                sequences: Vec::new(),
            };
            rows.push(column(info, t.schema, t.name, i, &c));
        }
    }
    Ok(rows)
}

fn key_columns(info: &SessionInfo) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for t in tables(info).1 {
        for (i, k) in t.declared_key().iter().enumerate() {
            let Some(c) = t.columns.get(k.column) else { continue };
            rows.push(vec![
                text(t.primary.name.as_str()),
                text(info.env.database.as_str()),
                text(PUBLIC),
                text(t.name.as_str()),
                text(c.name.as_str()),
                int(i + 1),
                text(info.env.database.as_str()),
                text(PUBLIC),
                Datum::Null,
            ]);
        }
    }
    Ok(rows)
}

fn constraint_columns(info: &SessionInfo) -> Result<Vec<Row>> {
    let database = || text(info.env.database.as_str());
    let mut rows = Vec::new();
    for t in tables(info).1 {
        for c in t.declared_key().iter().filter_map(|k| t.columns.get(k.column)) {
            let mut row = vec![database(), text(PUBLIC), text(t.name.as_str())];
            row.extend([text(c.name.as_str()), database(), text(PUBLIC)]);
            row.push(text(t.primary.name.as_str()));
            rows.push(row);
        }
    }
    Ok(rows)
}
