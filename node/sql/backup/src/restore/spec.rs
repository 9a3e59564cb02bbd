//! The request for a restore.

use crdb_backup::Collection;
use crdb_keys::Timestamp;

/// The request for a restore.
#[derive(Clone, Debug)]
pub struct RestoreSpec {
    /// The job's description. It must not contain a secret.
    pub description: String,
    /// The place of the backups.
    pub collection: Collection,
    /// The chain, or `None` for the newest one that covers the time.
    pub chain: Option<String>,
    /// The time to restore to, or `None` for the end of the chain.
    pub as_of: Option<Timestamp>,
    /// The objects to restore.
    pub targets: RestoreTargets,
    /// The options.
    pub options: RestoreOptions,
}

/// The objects to restore, by their names in the backup.
#[derive(Clone, Debug)]
pub enum RestoreTargets {
    /// All databases, with roles, settings, connections and schedules.
    Cluster,
    /// Whole databases.
    Databases(Vec<String>),
    /// Tables, views and sequences.
    Tables {
        /// The unquoted parts of each name: `[[database.]schema.]name` or `database.name`.
        names: Vec<Vec<String>>,
        /// The unquoted parts before each `.*`: a database, a schema, or both.
        wildcards: Vec<Vec<String>>,
        /// The session's database, for the names that have none.
        current_database: String,
        /// The schemas in which to look for a name that has none.
        search_path: Vec<String>,
    },
}

/// The options of RESTORE.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// The new name of the only database.
    pub new_db_name: Option<String>,
    /// The existing database that gets the tables.
    pub into_db: Option<String>,
    /// The new name of the only table.
    pub new_table_name: Option<String>,
    /// Whether to restore owners, grants and default privileges, for the roles of the same names.
    pub grants: bool,
    /// Whether to leave out the foreign keys to tables that are not restored.
    pub skip_missing_foreign_keys: bool,
    /// Whether to leave out the defaults that call sequences which are not restored.
    pub skip_missing_sequences: bool,
    /// Whether to leave out the views that use relations which are not restored.
    pub skip_missing_views: bool,
    /// Whether to replace by `false` the conditions of policies that use such relations.
    pub skip_missing_policies: bool,
    /// Whether to accept constraints that no node of this cluster satisfies.
    pub skip_localities_check: bool,
    /// Whether to leave out all zone configurations.
    pub skip_zone_configs: bool,
    /// Whether to check the rows, indexes and constraints before they become visible.
    pub verify: bool,
}
