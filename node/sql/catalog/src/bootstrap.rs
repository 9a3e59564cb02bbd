//! The initial catalog of a new cluster.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_keys::{Key, layout};

use super::acl::DatabaseAccess;
use super::desc::{DatabaseDesc, DescState};
use super::schemas::InitialSchema;
use super::version::VersionRecord;

/// The database for a client that does not specify one.
pub const DEFAULT_DATABASE: &str = "defaultdb";
/// The first id of a user's table or database.
pub const FIRST_USER_ID: u64 = 104;

/// The parent id of database names in the namespace.
pub const ROOT: u64 = 0;

/// Returns the keys and values that cluster bootstrap writes into the system range.
#[must_use]
pub fn bootstrap() -> Vec<(Key, Bytes)> {
    let record =
        VersionRecord { version: 1, next_id: FIRST_USER_ID, recent: Vec::new(), log: Vec::new() };
    let mut pairs = vec![(layout::catalog_version_key(), record.encode())];
    for (id, name) in [(1, "system"), (100, DEFAULT_DATABASE), (102, "postgres")] {
        let desc = DatabaseDesc {
            id,
            name: name.to_owned(),
            defaults: BTreeMap::new(),
            comments: Default::default(),
            extensions: None,
            regions: None,
            locale: Default::default(),
            access: DatabaseAccess::default(),
            initial_schema: InitialSchema::Public,
            state: DescState::Public,
            modified: 1,
            modified_nanos: 0,
        };
        pairs.push((layout::namespace_key(ROOT, name), Bytes::copy_from_slice(&id.to_be_bytes())));
        pairs.push((layout::descriptor_key(id), desc.encode()));
    }
    pairs
}
