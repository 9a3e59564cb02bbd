//! The state that the backups and restores of a node share.

use std::sync::Arc;

use crdb_backup::Destinations;
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_schema::SchemaChanger;
use parking_lot::Mutex;

use super::rate_limiter::RateLimiter;
use super::verification_queue::VerificationQueue;

/// A node's service for backups, restores, their schedules and external connections.
pub struct Backups {
    pub(super) node: Arc<NodeRuntime>,
    pub(super) schema: SchemaChanger,
    pub(super) destinations: Destinations,
    /// The limiter of the rows that all restores write through this node.
    pub(super) restore_limiter: Mutex<RateLimiter>,
    pub(super) verifications: Mutex<VerificationQueue>,
}

impl Backups {
    /// Creates the service.
    pub fn new(node: Arc<NodeRuntime>, schema: SchemaChanger, destinations: Destinations) -> Self {
        let (restore_limiter, verifications) = Default::default();
        Self { node, schema, destinations, restore_limiter, verifications }
    }
}
