//! The entry points of schema changes.

use std::sync::Arc;

use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_runtime::schema_txn::SchemaTxn;

/// A node's service for changes of the catalog, and for their background work.
#[derive(Clone)]
pub struct SchemaChanger {
    pub(super) node: Arc<NodeRuntime>,
}

/// The locking, staging and commit of the schema changes within one transaction.
pub struct TxnChanger<'a> {
    pub(super) schema: SchemaChanger,
    pub(super) txn: &'a SchemaTxn,
}

impl SchemaChanger {
    /// Creates the service. All its state is in the catalog and in jobs.
    pub fn new(node: Arc<NodeRuntime>) -> Self {
        Self { node }
    }
}

impl<'a> TxnChanger<'a> {
    /// Returns the changer of a transaction.
    pub fn of(txn: &'a SchemaTxn) -> Self {
        Self { schema: SchemaChanger::new(Arc::clone(&txn.node)), txn }
    }
}
