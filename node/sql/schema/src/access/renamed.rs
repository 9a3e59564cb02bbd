//! The objects of a controller's grants, followed across renames. Privileges stay with an object,
//! but a controller revokes them by the name that it has granted.

use crdb_proto::admin::{Grant, GrantTarget};
use crdb_sql_catalog::CatalogData;
use crdb_sql_catalog::role::ManagedObject;
use crdb_value::system_names::PUBLIC;

/// Returns the [`ManagedObject::path`] that a grant names.
fn path_of(grant: &Grant) -> Vec<String> {
    let length = match grant.target() {
        GrantTarget::Unknown | GrantTarget::System => 0,
        GrantTarget::Database => 1,
        GrantTarget::Schema | GrantTarget::AllTables | GrantTarget::AllSequences => 2,
        GrantTarget::Table | GrantTarget::Sequence => 3,
    };
    let schema = if grant.schema.is_empty() { PUBLIC } else { &grant.schema };
    [&grant.database, schema, &grant.name].into_iter().take(length).map(str::to_owned).collect()
}

fn find(catalog: &CatalogData, path: Vec<String>) -> Option<ManagedObject> {
    let mut id = catalog.database(path.first()?)?.id;
    if let Some(schema) = path.get(1) {
        id = catalog.schema(id, schema)?.id;
    }
    if let Some(name) = path.get(2) {
        id = catalog.relation_id(id, name)?;
    }
    Some(ManagedObject { path, id })
}

/// Returns `grant` with the present name of `object`, unless that was dropped.
fn retarget(catalog: &CatalogData, object: &ManagedObject, mut grant: Grant) -> Option<Grant> {
    let mut id = object.id;
    if object.path.len() > 2 {
        let table = catalog.table_by_id(id).map(|it| (it.schema, it.name.clone()));
        let sequence = || catalog.sequence_by_id(id).map(|it| (it.schema(), it.name.clone()));
        (id, grant.name) = table.or_else(sequence)?;
    }
    if object.path.len() > 1 {
        (id, grant.schema) = catalog.schema_by_id(id).map(|it| (it.database, it.name.clone()))?;
    }
    grant.database.clone_from(&catalog.database_by_id(id)?.name);
    Some(grant)
}

/// Adds the objects of `grants` to the `known` ones, and removes those that were dropped.
pub(super) fn remember(catalog: &CatalogData, known: &mut Vec<ManagedObject>, grants: &[Grant]) {
    known.retain(|it| retarget(catalog, it, Grant::default()).is_some());
    for object in grants.iter().filter_map(|it| find(catalog, path_of(it))) {
        if !known.contains(&object) {
            known.push(object);
        }
    }
}

/// Returns `revoke`, and a copy for each of the `known` objects that once had its name.
pub(super) fn with_renamed(
    catalog: &CatalogData,
    known: &[ManagedObject],
    revoke: Grant,
) -> Vec<Grant> {
    let path = path_of(&revoke);
    let named = known.iter().filter(|it| it.path == path);
    let renamed = named.filter_map(|it| retarget(catalog, it, revoke.clone()));
    let mut all = Vec::from_iter(renamed.filter(|it| path_of(it) != path));
    all.push(revoke);
    all
}
