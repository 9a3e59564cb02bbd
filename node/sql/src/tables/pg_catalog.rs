//! The `pg_catalog` tables about databases, tables, indexes and settings.

use crdb_sql_catalog::collation::{self, DEFAULT_LOCALE};
use crdb_value::system_names::{PG_CATALOG, PG_CATALOG_OID, ROOT_OID};
use crdb_value::{Datum, Row, SqlType as S};

use super::acl::{acl_column, owner_oid};
use super::virtual_table::{Key, Keys, Listing, Rows, VirtualTable, int, text};
pub(super) use super::virtual_table::{char1, oid, table};
use super::{constraints, indexes, relations, schemas};

pub(super) const DEFAULT_TABLESPACE: u32 = 1663;

pub(super) const fn listed(
    oid: u32,
    name: &'static str,
    columns: &'static [(&'static str, S)],
    keys: Keys,
    rows: fn(&Listing<'_>) -> Vec<Row>,
) -> VirtualTable {
    VirtualTable { schema: PG_CATALOG, name, oid, columns, rows: Rows::Listed(keys, rows) }
}

pub(super) const TABLES: &[VirtualTable] = &[
    listed(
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
            ("relispopulated", S::Bool),
            ("relfrozenxid", S::Int8),
            ("relminmxid", S::Int8),
        ],
        &[("oid", Key::Oid), ("relname", Key::RelationName)],
        relations::classes,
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
        schemas::namespaces,
    ),
    listed(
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
            ("attalign", S::QChar),
            ("attmissingval", S::Array(&S::Text)),
        ],
        &[("attrelid", Key::Oid)],
        relations::attributes,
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
            ("datfrozenxid", S::Int8),
            ("datminmxid", S::Int8),
        ],
        |info| {
            let Some(catalog) = &info.env.catalog else { return Ok(Vec::new()) };
            Ok(catalog
                .databases()
                .map(|d| {
                    let [collate, ctype] = match info.env.dialect.rules().has_version_15_catalogs {
                        true => d.locale.names(),
                        false => [DEFAULT_LOCALE; 2],
                    };
                    vec![
                        oid(u32::try_from(d.id).unwrap_or(u32::MAX)),
                        text(d.name.as_str()),
                        owner_oid(&d.access.database),
                        int(6),
                        text(collate),
                        text(ctype),
                        Datum::Bool(false),
                        Datum::Bool(true),
                        int(-1),
                        oid(DEFAULT_TABLESPACE),
                        acl_column(&catalog.roles, &d.access.database),
                        int(0),
                        int(0),
                    ]
                })
                .collect())
        },
    ),
    listed(
        2604,
        "pg_attrdef",
        &[("oid", S::Oid), ("adrelid", S::Oid), ("adnum", S::Int2), ("adbin", S::Text)],
        &[("adrelid", Key::Oid)],
        relations::defaults,
    ),
    listed(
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
        &[("indexrelid", Key::Oid), ("indrelid", Key::Oid)],
        indexes::indexes,
    ),
    listed(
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
        &[
            ("oid", Key::Oid),
            ("conrelid", Key::Oid),
            ("confrelid", Key::ReferencedOid),
            ("conname", Key::ConstraintName),
        ],
        constraints::constraints,
    ),
    listed(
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
        &[("tablename", Key::Name)],
        relations::tables,
    ),
    table(
        12_002,
        "pg_settings",
        &[("name", S::Text), ("setting", S::Text), ("category", S::Text), ("short_desc", S::Text)],
        |info| {
            let all = info.env.vars.all().map(|(name, it)| (name, info.env.vars.listed(name, it)));
            Ok(all.map(|(n, v)| vec![text(n), text(v), text("Session"), text("")]).collect())
        },
    ),
    table(
        2601,
        "pg_am",
        &[("oid", S::Oid), ("amname", S::Name), ("amtype", S::QChar), ("amhandler", S::Regproc)],
        |info| {
            let (id, name) = indexes::access_method(info.env.dialect);
            Ok(vec![vec![oid(id), text(name), char1("i"), oid(0)]])
        },
    ),
    table(
        2616,
        "pg_opclass",
        &[
            ("oid", S::Oid),
            ("opcmethod", S::Oid),
            ("opcname", S::Name),
            ("opcnamespace", S::Oid),
            ("opcowner", S::Oid),
            ("opcfamily", S::Oid),
            ("opcintype", S::Oid),
            ("opcdefault", S::Bool),
            ("opckeytype", S::Oid),
        ],
        indexes::operator_classes,
    ),
    listed(
        12_003,
        "pg_indexes",
        &[
            ("schemaname", S::Name),
            ("tablename", S::Name),
            ("indexname", S::Name),
            ("tablespace", S::Name),
            ("indexdef", S::Text),
        ],
        &[("tablename", Key::Name), ("indexname", Key::RelationName)],
        indexes::definitions,
    ),
    table(
        3456,
        "pg_collation",
        &[
            ("oid", S::Oid),
            ("collname", S::Name),
            ("collnamespace", S::Oid),
            ("collowner", S::Oid),
            ("collencoding", S::Int4),
        ],
        |_| {
            let row =
                |(name, id)| vec![oid(id), text(name), oid(PG_CATALOG_OID), oid(ROOT_OID), int(-1)];
            Ok(collation::all().map(row).collect())
        },
    ),
];
