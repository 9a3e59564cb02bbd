//! The entry points of schema changes.

use std::sync::Arc;

use crate::runtime::NodeRuntime;
use crate::schema_txn::SchemaTxn;

/// A node's service for changes of the catalog, and for their background work.
#[derive(Clone)]
pub struct SchemaChanger {
    pub(super) node: Arc<NodeRuntime>,
}

/// The locking, staging and commit of the schema changes within one transaction.
pub(crate) struct TxnChanger<'a> {
    pub(super) schema: SchemaChanger,
    pub(super) txn: &'a SchemaTxn,
}

impl SchemaChanger {
    /// Creates the service. All its state is in the catalog and in jobs.
    pub(crate) fn new(node: Arc<NodeRuntime>) -> Self {
        Self { node }
    }
}

impl<'a> TxnChanger<'a> {
    /// Returns the changer of a transaction.
    pub(crate) fn of(txn: &'a SchemaTxn) -> Self {
        Self { schema: SchemaChanger::new(Arc::clone(&txn.node)), txn }
    }
}
