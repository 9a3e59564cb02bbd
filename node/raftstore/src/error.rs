//! The errors that stop a store.

use crdb_keys::{RangeId, StoreId};

use crate::record::RecordError;

/// A fatal error of a store. The process must stop.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Writing or reading the data directory failed. After a failed sync nothing is known about
    /// what is durable, so there is no retry.
    #[error("the data directory of {store} failed: {source}; the node stops, check the disk")]
    Storage {
        /// Store concerned.
        store: StoreId,
        /// The engine's error.
        source: crdb_storage::Error,
    },
    /// A stored record is corrupt.
    #[error(
        "{what} in the data directory of {store} is damaged: {detail}; restore this node from \
             its peers: remove it from the cluster and start it with an empty directory"
    )]
    Corrupt {
        /// Store concerned.
        store: StoreId,
        /// The name of the record.
        what: String,
        /// A description of the damage.
        detail: String,
    },
    /// The raft library returned an error that can only be caused by a bug.
    #[error("{range_id} on {store} stopped: {detail}; this is a bug, please report it")]
    Raft {
        /// Store concerned.
        store: StoreId,
        /// Range concerned.
        range_id: RangeId,
        /// A description of the error.
        detail: String,
    },
    /// An assertion in the store or in the raft library failed.
    #[error("{store} stopped after a failed assertion: {detail}; this is a bug, please report it")]
    Panicked {
        /// Store concerned.
        store: StoreId,
        /// The panic message.
        detail: String,
    },
    /// The store stopped earlier because of one of the other errors.
    #[error("{store} has stopped after an earlier error")]
    Stopped {
        /// Store concerned.
        store: StoreId,
    },
}

/// Converts the failure to read or encode a record into the error that stops the store.
pub(crate) fn fatal(store: StoreId, error: RecordError) -> StoreError {
    match error {
        RecordError::Storage(source) => StoreError::Storage { store, source },
        RecordError::Corrupt { what, detail } => StoreError::Corrupt { store, what, detail },
    }
}
