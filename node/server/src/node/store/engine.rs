//! Opens the store on its RocksDB engine, and bootstraps the first ranges of a new cluster.

use std::path::Path;

use bytes::Bytes;
use crdb_keys::hlc::Clock;
use crdb_keys::{Key, NodeId, StoreId};
use crdb_raftstore::{Store, StoreConfig, StoreHandle};
use crdb_rocks::{RocksEngine, RocksOptions};

use crate::clock::mono;
use crate::node::error::{NodeError, StartError};
use crate::store_file::{StoreDir, StoreDirError, StoreIdent, StoreMembership};

/// A handle to the store, on the engine that production uses.
pub(crate) type DiskStore = StoreHandle<RocksEngine>;

/// Creates the engine of a store that has not joined a cluster, and checks that of a member.
///
/// A member that lost its data would vote without the writes that it has acknowledged, and could so
/// erase them on the other nodes. Because the engine precedes the membership, no crash looks alike.
pub(crate) fn create_or_check(dir: &StoreDir, ident: &StoreIdent) -> Result<(), StartError> {
    let path = dir.db();
    match &ident.member {
        None => {
            RocksEngine::open(&path, &RocksOptions::default()).map(drop).map_err(StartError::Engine)
        }
        // Nothing has been acknowledged yet.
        Some(StoreMembership { bootstrap: Some(_), .. }) => Ok(()),
        Some(StoreMembership { node_id, .. }) => match RocksEngine::has_write_ahead_log(&path) {
            Ok(true) => Ok(()),
            Ok(false) => Err(StartError::DataMissing { path, node_id: *node_id }),
            Err(source) => Err(StoreDirError::Io { path, source }.into()),
        },
    }
}

/// Opens the store of `node`, blocking on the disk. Given `initial_data`, it also bootstraps the
/// first ranges, unless an earlier process did so before it crashed.
pub(crate) fn open(
    path: &Path,
    options: &RocksOptions,
    clock: &Clock,
    node: NodeId,
    config: &StoreConfig,
    initial_data: Option<Vec<(Key, Bytes)>>,
) -> Result<Store<RocksEngine>, NodeError> {
    let engine = RocksEngine::open(path, options).map_err(NodeError::Engine)?;
    let open = || Store::open(engine.clone(), clock.clone(), config.clone(), mono());
    let store = open().map_err(NodeError::Store)?;
    match initial_data {
        Some(data) if store.handle().counts().replicas == 0 => {
            drop(store);
            let store_id = StoreId(node.get());
            Store::bootstrap(&engine, clock, node, store_id, &data).map_err(NodeError::Store)?;
            open().map_err(NodeError::Store)
        }
        _ => Ok(store),
    }
}
