//! The cluster version as this node has adopted it.
//!
//! Invariant: the active version is never above the one in the `STORE` file, so a binary that
//! cannot read the store's data refuses to open it.

use std::sync::Arc;

use crdb_settings::{ActiveVersion, Version};
use tracing::info;

use crate::node::error::NodeError;
use crate::store_file::{StoreDir, StoreIdent};

/// The active cluster version, and the data directory that persists it.
#[derive(Clone)]
pub(crate) struct ClusterVersion {
    pub(crate) active: Arc<ActiveVersion>,
    dir: Arc<StoreDir>,
}

impl ClusterVersion {
    pub(crate) fn new(stored: Version, dir: Arc<StoreDir>) -> Self {
        Self { active: Arc::new(ActiveVersion::new(stored)), dir }
    }

    pub(crate) fn get(&self) -> Version {
        self.active.get()
    }

    /// Persists `version` and activates it, unless it is active already.
    pub(crate) fn persist_and_activate(&self, version: Version) -> Result<(), NodeError> {
        version.check_own().map_err(NodeError::Version)?;
        if self.active.has(version) {
            return Ok(());
        }
        if let Some(ident) = self.dir.load().map_err(NodeError::StoreDir)? {
            let ident = StoreIdent { version, ..ident };
            self.dir.save(&ident, || true).map_err(NodeError::StoreDir)?;
        }
        info!(%version, "the cluster has a new version");
        self.active.raise(version);
        Ok(())
    }
}
