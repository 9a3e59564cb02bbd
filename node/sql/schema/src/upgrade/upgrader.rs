//! The state of a node's part in upgrades.

use std::sync::{Arc, OnceLock};

use crdb_settings::Version;
use crdb_sql_runtime::node::NodeRuntime;

use super::Migration;

/// A node's service for raising the cluster version.
pub struct Upgrader {
    pub(super) node: Arc<NodeRuntime>,
    migrations: OnceLock<Vec<Box<dyn Migration>>>,
}

impl Upgrader {
    /// Creates the service, without migrations.
    pub fn new(node: Arc<NodeRuntime>) -> Self {
        Self { node, migrations: OnceLock::new() }
    }

    /// Registers the migrations of this binary. Only the first call has an effect.
    pub fn register_migrations(&self, migrations: Vec<Box<dyn Migration>>) {
        drop(self.migrations.set(migrations));
    }

    pub(crate) fn migration(&self, version: Version) -> Option<&dyn Migration> {
        self.migrations.get()?.iter().map(|it| &**it).find(|it| it.version() == version)
    }
}
