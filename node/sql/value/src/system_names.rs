//! The names and OIDs of the built-in schemas and objects.

/// The schema that a database begins with.
pub const PUBLIC: &str = "public";
/// PostgreSQL's catalog.
pub const PG_CATALOG: &str = "pg_catalog";
/// The catalog of the SQL standard.
pub const INFORMATION_SCHEMA: &str = "information_schema";
/// CockroachDB's schema of introspection tables.
pub const CRDB_INTERNAL: &str = "crdb_internal";
/// The database of the cluster's own tables.
pub const SYSTEM: &str = "system";
/// Object id of the only collation.
pub const DEFAULT_COLLATION: u32 = 100;
/// Object id of the user `root`.
pub const ROOT_OID: u32 = 10;
/// Object id of `public`.
pub const PUBLIC_OID: u32 = 2200;
/// Object id of `pg_catalog`.
pub const PG_CATALOG_OID: u32 = 11;
/// Object id of `information_schema`.
pub const INFORMATION_SCHEMA_OID: u32 = 13_000;
/// Object id of `crdb_internal`.
pub const CRDB_INTERNAL_OID: u32 = 14_000;

const SCHEMAS: [(u32, &str); 4] = [
    (CRDB_INTERNAL_OID, CRDB_INTERNAL),
    (PG_CATALOG_OID, PG_CATALOG),
    (PUBLIC_OID, PUBLIC),
    (INFORMATION_SCHEMA_OID, INFORMATION_SCHEMA),
];

/// Returns the name of the schema with an OID.
pub fn schema_name(oid: u32) -> Option<&'static str> {
    SCHEMAS.iter().find(|(id, _)| *id == oid).map(|(_, name)| *name)
}

/// Returns the OID of a schema.
pub fn schema_oid(name: &str) -> Option<u32> {
    SCHEMAS.iter().find(|(_, known)| *known == name).map(|(oid, _)| *oid)
}
