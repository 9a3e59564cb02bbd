//! The `pg_catalog` tables about databases, tables, indexes, roles and settings.

use crdb_value::system_names::{
    CRDB_INTERNAL, CRDB_INTERNAL_OID, DEFAULT_COLLATION, INFORMATION_SCHEMA,
    INFORMATION_SCHEMA_OID, PG_CATALOG, PG_CATALOG_OID, PUBLIC, PUBLIC_OID, ROOT_OID, schema_oid,
};
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::virtual_table::{Rows, VirtualTable, int, tables, text};
use crate::catalog::{TableDesc, index_definition, index_oid};
use crate::context::SessionInfo;

pub(super) const DEFAULT_TABLESPACE: u32 = 1663;

pub(super) const fn table(
    oid: u32,
    name: &'static str,
    columns: &'static [(&'static str, S)],
    rows: fn(&SessionInfo) -> Result<Vec<Row>>,
) -> VirtualTable {
    VirtualTable { schema: PG_CATALOG, name, oid, columns, rows: Rows::Computed(rows) }
}

const fn introspected(
    oid: u32,
    name: &'static str,
    columns: &'static [(&'static str, S)],
    rows: fn(&SessionInfo, &[&VirtualTable]) -> Result<Vec<Row>>,
) -> VirtualTable {
    VirtualTable { schema: PG_CATALOG, name, oid, columns, rows: Rows::Introspected(rows) }
}

pub(super) fn oid(value: u32) -> Datum {
    Datum::Oid(value)
}

pub(super) fn char1(c: &str) -> Datum {
    text(c)
}

pub(super) const TABLES: &[VirtualTable] = &[
    introspected(
        1259,
        "pg_class",
        &[
            ("oid", S::Oid),
            ("relname", S::Name),
            ("relnamespace", S::Oid),
            ("reltype", S::Oid),
            ("relowner", S::Oid),
            ("relam", S::Oid),
            ("reltablespace", S::Oid),
            ("relpages", S::Int4),
            ("reltuples", S::Float4),
            ("relhasindex", S::Bool),
            ("relisshared", S::Bool),
            ("relpersistence", S::QChar),
            ("relkind", S::QChar),
            ("relnatts", S::Int2),
            ("relchecks", S::Int2),
            ("relhasrules", S::Bool),
            ("relhastriggers", S::Bool),
            ("relrowsecurity", S::Bool),
            ("relforcerowsecurity", S::Bool),
            ("relispartition", S::Bool),
            ("relreplident", S::QChar),
            ("reloptions", S::Array(&S::Text)),
            ("relpartbound", S::Text),
            ("reloftype", S::Oid),
            ("reltoastrelid", S::Oid),
            ("relfilenode", S::Oid),
            ("relhassubclass", S::Bool),
            ("relacl", S::Array(&S::Text)),
        ],
        classes,
    ),
    table(
        2615,
        "pg_namespace",
        &[
            ("oid", S::Oid),
            ("nspname", S::Name),
            ("nspowner", S::Oid),
            ("nspacl", S::Array(&S::Text)),
        ],
        |_| {
            Ok([
                (PG_CATALOG_OID, PG_CATALOG),
                (PUBLIC_OID, PUBLIC),
                (INFORMATION_SCHEMA_OID, INFORMATION_SCHEMA),
                (CRDB_INTERNAL_OID, CRDB_INTERNAL),
            ]
            .into_iter()
            .map(|(id, name)| vec![oid(id), text(name), oid(ROOT_OID), Datum::Null])
            .collect())
        },
    ),
    introspected(
        1249,
        "pg_attribute",
        &[
            ("attrelid", S::Oid),
            ("attname", S::Name),
            ("atttypid", S::Oid),
            ("attstattarget", S::Int4),
            ("attlen", S::Int2),
            ("attnum", S::Int2),
            ("attndims", S::Int4),
            ("atttypmod", S::Int4),
            ("attnotnull", S::Bool),
            ("atthasdef", S::Bool),
            ("attidentity", S::QChar),
            ("attgenerated", S::QChar),
            ("attisdropped", S::Bool),
            ("attishidden", S::Bool),
            ("attcollation", S::Oid),
            ("attislocal", S::Bool),
            ("attinhcount", S::Int4),
            ("attacl", S::Array(&S::Text)),
            ("attoptions", S::Array(&S::Text)),
            ("attstorage", S::QChar),
            ("attcompression", S::QChar),
            ("attbyval", S::Bool),
            ("atthasmissing", S::Bool),
            ("attfdwoptions", S::Array(&S::Text)),
        ],
        attributes,
    ),
    table(
        1262,
        "pg_database",
        &[
            ("oid", S::Oid),
            ("datname", S::Name),
            ("datdba", S::Oid),
            ("encoding", S::Int4),
            ("datcollate", S::Name),
            ("datctype", S::Name),
            ("datistemplate", S::Bool),
            ("datallowconn", S::Bool),
            ("datconnlimit", S::Int4),
            ("dattablespace", S::Oid),
            ("datacl", S::Array(&S::Text)),
        ],
        |info| {
            let databases = info.env.catalog.iter().flat_map(|c| c.databases());
            Ok(databases
                .map(|d| {
                    vec![
                        oid(u32::try_from(d.id).unwrap_or(u32::MAX)),
                        text(d.name.as_str()),
                        oid(ROOT_OID),
                        int(6),
                        text("en_US.utf8"),
                        text("en_US.utf8"),
                        Datum::Bool(false),
                        Datum::Bool(true),
                        int(-1),
                        oid(DEFAULT_TABLESPACE),
                        Datum::Null,
                    ]
                })
                .collect())
        },
    ),
    table(
        2604,
        "pg_attrdef",
        &[("oid", S::Oid), ("adrelid", S::Oid), ("adnum", S::Int2), ("adbin", S::Text)],
        |info| {
            let mut rows = Vec::new();
            for t in tables(info).1 {
                for (i, c) in t.columns.iter().enumerate() {
                    if let Some(default) = &c.default {
                        let number = u32::try_from(i + 1).unwrap_or(0);
                        let id = t.oid().wrapping_mul(2048).wrapping_add(number);
                        rows.push(vec![oid(id), oid(t.oid()), int(i + 1), text(default.as_str())]);
                    }
                }
            }
            Ok(rows)
        },
    ),
    table(
        2610,
        "pg_index",
        &[
            ("indexrelid", S::Oid),
            ("indrelid", S::Oid),
            ("indnatts", S::Int2),
            ("indnkeyatts", S::Int2),
            ("indisunique", S::Bool),
            ("indisprimary", S::Bool),
            ("indisexclusion", S::Bool),
            ("indimmediate", S::Bool),
            ("indisclustered", S::Bool),
            ("indisvalid", S::Bool),
            ("indisreplident", S::Bool),
            ("indkey", S::Int2Vector),
            ("indoption", S::Int2Vector),
            ("indexprs", S::Text),
            ("indpred", S::Text),
            ("indcheckxmin", S::Bool),
            ("indisready", S::Bool),
            ("indislive", S::Bool),
            ("indnullsnotdistinct", S::Bool),
            ("indclass", S::OidVector),
            ("indcollation", S::OidVector),
        ],
        indexes,
    ),
    table(
        2606,
        "pg_constraint",
        &[
            ("oid", S::Oid),
            ("conname", S::Name),
            ("connamespace", S::Oid),
            ("contype", S::QChar),
            ("condeferrable", S::Bool),
            ("condeferred", S::Bool),
            ("convalidated", S::Bool),
            ("conrelid", S::Oid),
            ("conindid", S::Oid),
            ("confrelid", S::Oid),
            ("conkey", S::Array(&S::Int2)),
            ("confkey", S::Array(&S::Int2)),
            ("contypid", S::Oid),
            ("conparentid", S::Oid),
            ("confupdtype", S::QChar),
            ("confdeltype", S::QChar),
            ("confmatchtype", S::QChar),
            ("conislocal", S::Bool),
            ("coninhcount", S::Int4),
            ("connoinherit", S::Bool),
            ("conbin", S::Text),
        ],
        constraints,
    ),
    table(
        12_000,
        "pg_tables",
        &[
            ("schemaname", S::Name),
            ("tablename", S::Name),
            ("tableowner", S::Name),
            ("tablespace", S::Name),
            ("hasindexes", S::Bool),
            ("hasrules", S::Bool),
            ("hastriggers", S::Bool),
            ("rowsecurity", S::Bool),
        ],
        |info| {
            let tables = tables(info).1;
            Ok(tables
                .iter()
                .map(|t| {
                    vec![
                        text(PUBLIC),
                        text(t.name.as_str()),
                        text("root"),
                        Datum::Null,
                        Datum::Bool(true),
                        Datum::Bool(false),
                        Datum::Bool(false),
                        Datum::Bool(false),
                    ]
                })
                .collect())
        },
    ),
    table(
        12_001,
        "pg_roles",
        &[
            ("oid", S::Oid),
            ("rolname", S::Name),
            ("rolsuper", S::Bool),
            ("rolcreaterole", S::Bool),
            ("rolcreatedb", S::Bool),
            ("rolcanlogin", S::Bool),
            ("rolinherit", S::Bool),
            ("rolreplication", S::Bool),
            ("rolbypassrls", S::Bool),
            ("rolconnlimit", S::Int4),
            ("rolvaliduntil", S::TimestampTz),
        ],
        |_| {
            let (yes, no) = (|| Datum::Bool(true), || Datum::Bool(false));
            let mut row = vec![oid(ROOT_OID), text("root"), yes(), yes(), yes(), yes(), yes()];
            row.extend([no(), no(), int(-1), Datum::Null]);
            Ok(vec![row])
        },
    ),
    table(
        12_002,
        "pg_settings",
        &[("name", S::Text), ("setting", S::Text), ("category", S::Text), ("short_desc", S::Text)],
        |info| {
            let all = info.env.vars.all();
            Ok(all.map(|(n, v)| vec![text(n), text(v), text("Session"), text("")]).collect())
        },
    ),
    table(2601, "pg_am", &[("oid", S::Oid), ("amname", S::Name), ("amtype", S::QChar)], |_| {
        Ok(vec![vec![oid(2631), text("prefix"), char1("i")]])
    }),
    table(
        12_003,
        "pg_indexes",
        &[
            ("schemaname", S::Name),
            ("tablename", S::Name),
            ("indexname", S::Name),
            ("tablespace", S::Name),
            ("indexdef", S::Text),
        ],
        |info| {
            let tables = tables(info).1;
            let rows = tables.iter().map(|t| {
                let definition = index_definition(&info.env.database, t);
                let (name, key) = (t.name.as_str(), t.primary.name.as_str());
                vec![text(PUBLIC), text(name), text(key), Datum::Null, text(definition)]
            });
            Ok(rows.collect())
        },
    ),
    table(
        3456,
        "pg_collation",
        &[("oid", S::Oid), ("collname", S::Name), ("collnamespace", S::Oid)],
        |_| Ok(vec![vec![oid(DEFAULT_COLLATION), text("default"), oid(PG_CATALOG_OID)]]),
    ),
];

fn class(id: u32, name: &str, namespace: u32, kind: &str, columns: usize, indexed: bool) -> Row {
    let no = || Datum::Bool(false);
    vec![
        oid(id),
        text(name),
        oid(namespace),
        oid(0),
        oid(ROOT_OID),
        oid(if kind == "i" { 2631 } else { 0 }),
        oid(0),
        Datum::Null,
        Datum::Float(-1.0),
        Datum::Bool(indexed),
        no(),
        char1("p"),
        char1(kind),
        int(columns),
        int(0),
        no(),
        no(),
        no(),
        no(),
        no(),
        char1("d"),
        Datum::Null,
        Datum::Null,
        oid(0),
        oid(0),
        oid(0),
        no(),
        Datum::Null,
    ]
}

fn classes(info: &SessionInfo, all: &[&VirtualTable]) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for t in tables(info).1 {
        rows.push(class(t.oid(), &t.name, PUBLIC_OID, "r", t.columns.len(), true));
        rows.push(class(
            index_oid(&t),
            &t.primary.name,
            PUBLIC_OID,
            "i",
            t.declared_key().len(),
            false,
        ));
    }
    for t in all {
        let namespace = schema_oid(t.schema).unwrap_or(INFORMATION_SCHEMA_OID);
        rows.push(class(t.oid, t.name, namespace, "v", t.columns.len(), false));
    }
    Ok(rows)
}

fn attributes(info: &SessionInfo, all: &[&VirtualTable]) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    let mut push = |table: u32,
                    at: usize,
                    name: &str,
                    ty: S,
                    typmod: i32,
                    not_null: bool,
                    def: bool,
                    hidden: bool| {
        rows.push(vec![
            oid(table),
            text(name),
            oid(ty.oid()),
            int(-1),
            int(ty.typlen()),
            int(at + 1),
            int(i64::from(matches!(ty, S::Array(_)))),
            int(typmod),
            Datum::Bool(not_null),
            Datum::Bool(def),
            char1(""),
            char1(""),
            Datum::Bool(false),
            Datum::Bool(hidden),
            oid(if ty.is_string() { DEFAULT_COLLATION } else { 0 }),
            Datum::Bool(true),
            int(0),
            Datum::Null,
            Datum::Null,
            char1(if ty.typlen() < 0 { "x" } else { "p" }),
            char1(""),
            Datum::Bool((1..=8).contains(&ty.typlen())),
            Datum::Bool(false),
            Datum::Null,
        ]);
    };
    for t in tables(info).1 {
        for (i, c) in t.columns.iter().enumerate() {
            let spec = c.spec;
            push(
                t.oid(),
                i,
                &c.name,
                spec.ty,
                spec.typmod,
                !c.nullable,
                c.default.is_some(),
                c.hidden,
            );
        }
        // An index is a relation with columns of its own; psql and JDBC read them.
        for (i, k) in t.declared_key().iter().enumerate() {
            if let Some(c) = t.columns.get(k.column) {
                push(index_oid(&t), i, &c.name, c.spec.ty, c.spec.typmod, false, false, false);
            }
        }
    }
    for t in all {
        for (i, (name, ty)) in t.columns.iter().enumerate() {
            push(t.oid, i, name, *ty, -1, false, false, false);
        }
    }
    Ok(rows)
}

fn key_numbers(table: &TableDesc) -> Datum {
    Datum::array(S::Int2, table.declared_key().iter().map(|k| int(k.column + 1)).collect())
}

fn indexes(info: &SessionInfo) -> Result<Vec<Row>> {
    let (yes, no) = (|| Datum::Bool(true), || Datum::Bool(false));
    let tables = tables(info).1;
    let rows = tables.iter().map(|t| {
        let options =
            t.declared_key().iter().map(|k| int(if k.descending { 3 } else { 0 })).collect();
        vec![
            oid(index_oid(t)),
            oid(t.oid()),
            int(t.declared_key().len()),
            int(t.declared_key().len()),
            yes(),
            yes(),
            no(),
            yes(),
            no(),
            yes(),
            no(),
            key_numbers(t),
            Datum::array(S::Int2, options),
            Datum::Null,
            Datum::Null,
            no(),
            yes(),
            yes(),
            no(),
            Datum::array(S::Oid, t.declared_key().iter().map(|_| oid(0)).collect()),
            Datum::array(
                S::Oid,
                t.declared_key().iter().map(|k| oid(collation(t, k.column))).collect(),
            ),
        ]
    });
    Ok(rows.collect())
}

/// Returns the collation OID of a column, or 0 if it is not a string.
fn collation(table: &TableDesc, column: usize) -> u32 {
    let is_text = table.columns.get(column).is_some_and(|c| c.spec.ty.is_string());
    if is_text { DEFAULT_COLLATION } else { 0 }
}

fn constraints(info: &SessionInfo) -> Result<Vec<Row>> {
    let tables = tables(info).1;
    let rows = tables.iter().map(|t| {
        vec![
            oid(index_oid(t)),
            text(t.primary.name.as_str()),
            oid(PUBLIC_OID),
            char1("p"),
            Datum::Bool(false),
            Datum::Bool(false),
            Datum::Bool(true),
            oid(t.oid()),
            oid(index_oid(t)),
            oid(0),
            key_numbers(t),
            Datum::Null,
            oid(0),
            oid(0),
            char1(" "),
            char1(" "),
            char1(" "),
            Datum::Bool(true),
            int(0),
            Datum::Bool(true),
            Datum::Null,
        ]
    });
    Ok(rows.collect())
}
