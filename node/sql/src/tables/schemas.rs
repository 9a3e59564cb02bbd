//! The rows of `pg_namespace`, `information_schema.schemata` and SHOW SCHEMAS.

use crdb_sql_catalog::role::{DATABASE_OWNER, DATABASE_OWNER_OID, ROOT_ROLE, lists_database_owner};
use crdb_sql_catalog::{BUILT_IN_SCHEMAS, CatalogData, Need, Object, SchemaDesc};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::system_names::{
    CRDB_INTERNAL, INFORMATION_SCHEMA, PG_CATALOG, ROOT_OID, schema_oid,
};
use crdb_value::{Datum, Result, Row};

use super::acl::{owner_oid, schema_acl_column};
use super::virtual_table::{is_listed_schema, oid, text};

/// Whether a schema is listed as `pg_database_owner`'s: it is the initial one, and changes hands
/// with its database. A dump would otherwise give `public` a fixed owner.
fn follows_database_owner(info: &SessionInfo, catalog: &CatalogData, schema: &SchemaDesc) -> bool {
    let owner = catalog.database_by_id(schema.id).map(|it| it.access.database.owner());
    lists_database_owner(&catalog.roles, info.env.dialect) && owner == Some(schema.acl.owner())
}

/// The rows of `pg_namespace`.
pub(super) fn namespaces(info: &SessionInfo) -> Result<Vec<Row>> {
    let Some(catalog) = &info.env.catalog else { return Ok(Vec::new()) };
    let built_in = [PG_CATALOG, INFORMATION_SCHEMA, CRDB_INTERNAL].into_iter();
    let built_in = built_in.filter(|name| is_listed_schema(info, name)).map(|name| {
        vec![oid(schema_oid(name).unwrap_or(0)), text(name), oid(ROOT_OID), Datum::Null]
    });
    let stored = info.env.path.listed(catalog, &info.env.database).map(|it| {
        let (owner, name) = match follows_database_owner(info, catalog, it) {
            true => (oid(DATABASE_OWNER_OID), DATABASE_OWNER.to_owned()),
            false => (owner_oid(&it.acl), catalog.roles.acl_name(it.acl.owner())),
        };
        let acl = schema_acl_column(&catalog.roles, &it.acl, &name);
        vec![oid(it.oid()), text(it.name.as_str()), owner, acl]
    });
    let mut rows = Vec::from_iter(built_in);
    rows.splice(1..1, stored);
    Ok(rows)
}

/// The rows of `information_schema.schemata`, with the schemas on which the user has a privilege.
pub(super) fn schemata(info: &SessionInfo) -> Result<Vec<Row>> {
    let Some(catalog) = &info.env.catalog else { return Ok(Vec::new()) };
    let row = |name: &str, owner| {
        vec![text(info.env.database.as_str()), text(name), text(catalog.roles.name(owner))]
    };
    let stored = info.env.path.listed(catalog, &info.env.database);
    let stored = stored.filter(|it| info.env.rights.allows(Need::Visible(Object::Schema(it.id))));
    let mut rows = vec![row(CRDB_INTERNAL, ROOT_ROLE), row(PG_CATALOG, ROOT_ROLE)];
    rows.extend(stored.map(|it| row(&it.name, it.acl.owner())));
    rows.push(row(INFORMATION_SCHEMA, ROOT_ROLE));
    Ok(rows)
}

/// The rows of SHOW SCHEMAS, in name order.
pub(super) fn show_rows(info: &SessionInfo, catalog: &CatalogData, database: &str) -> Vec<Row> {
    let owner = |schema: &SchemaDesc| match schema.acl.owner() {
        // CockroachDB shows `admin` for the schemas that a cluster begins with.
        ROOT_ROLE if schema.is_initial() => text("admin"),
        owner => text(catalog.roles.name(owner)),
    };
    let stored = info.env.path.listed(catalog, database).map(|it| (it.name.as_str(), owner(it)));
    let mut all: Vec<_> = stored.chain(BUILT_IN_SCHEMAS.map(|it| (it, Datum::Null))).collect();
    all.sort_by_key(|(name, _)| *name);
    all.into_iter().map(|(name, owner)| vec![text(name), owner]).collect()
}
