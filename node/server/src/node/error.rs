//! The errors that prevent a node from starting, or stop a running one.

use std::io;
use std::path::PathBuf;

use crdb_keys::NodeId;
use crdb_settings::VersionError;

use crate::address::Address;
use crate::clock_guard::ClockOffsetError;
use crate::net::bind::BindError;
use crate::open_files::TooFewFiles;
use crate::recovery::RecoveryError;
use crate::store_file::StoreDirError;

/// The error for a node that could not start listening.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A listener could not be opened.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The data directory cannot be used.
    #[error(transparent)]
    StoreDir(#[from] StoreDirError),
    /// The engine of a new store could not be created.
    #[error("the store cannot be opened: {0}")]
    Engine(crdb_storage::Error),
    /// The engine of a member, or its write-ahead log, was deleted.
    #[error(
        "node {node_id} has lost data: {path} has no write-ahead log (*.log); put the deleted \
         files back, or start with an empty --store and decommission node {node_id}"
    )]
    DataMissing {
        /// The engine's directory.
        path: PathBuf,
        /// The node id in the `STORE` file.
        node_id: u32,
    },
    /// A recovery of the store is incomplete, or its journal is unreadable.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The certificates cannot be used.
    #[error(transparent)]
    Certificates(#[from] crdb_tls::Error),
    /// The limit of open files is too low.
    #[error(transparent)]
    OpenFiles(#[from] TooFewFiles),
    /// The gRPC or HTTP server could not be set up.
    #[error("cannot serve: {0}")]
    Serve(io::Error),
}

/// A fatal error of a node that was already listening.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error(transparent)]
    StoreDir(StoreDirError),
    /// The end of a recovery could not be recorded.
    #[error(transparent)]
    Recovery(RecoveryError),
    /// The engine could not be opened.
    #[error("the store cannot be opened: {0}")]
    Engine(crdb_storage::Error),
    /// The store failed.
    #[error(transparent)]
    Store(crdb_raftstore::StoreError),
    /// The liveness record forbids this process to continue.
    #[error(transparent)]
    Liveness(crdb_liveness::HeartbeatError),
    /// The binary cannot run the version of the cluster.
    #[error(transparent)]
    Version(VersionError),
    /// A peer still runs a binary from which there is no rolling upgrade.
    #[error("{peer} still runs an old binary, and the store was left unchanged: {error}")]
    NeedsFullStop {
        /// The peer with the old binary.
        peer: NodeId,
        /// The conflicting versions, and the remedy.
        error: VersionError,
    },
    /// A member refused to admit this node.
    #[error("{peer} refused to admit this node to its cluster: {reason}")]
    Refused {
        /// The member's address.
        peer: String,
        /// The member's reason.
        reason: String,
    },
    /// The wall clock disagrees with the majority of the cluster.
    #[error(transparent)]
    Clock(ClockOffsetError),
    /// A join response lacked the cluster id or the node id.
    #[error("{peer} answered the request to join without a cluster id or node id")]
    BadJoin {
        /// The member's address.
        peer: Address,
    },
    /// The store belongs to another cluster than a node of `--join`.
    #[error(
        "store {store} belongs to cluster {own}, but {peer} of --join belongs to cluster {theirs}; \
         start it with the --join list of its own cluster, or with an empty --store",
        store = .store.display()
    )]
    OtherCluster {
        /// The data directory.
        store: PathBuf,
        /// The store's cluster id.
        own: String,
        /// The node of the join list.
        peer: String,
        /// That node's cluster id.
        theirs: String,
    },
    /// The store belongs to another cluster than that of `--expect-cluster-id`.
    #[error(
        "the store belongs to cluster {own}, but --expect-cluster-id is {expected}; correct that \
         flag, or start with an empty --store"
    )]
    UnexpectedCluster {
        /// The store's cluster id.
        own: String,
        /// The value of the flag.
        expected: String,
    },
    /// `--site` was given in a cluster whose other nodes may not know sites.
    #[error("--site needs cluster version 0.2; start without it, and finalize the upgrade first")]
    SiteUnsupported,
    /// Another process already runs as this node, on this store or a copy of it.
    #[error(
        "another process runs as {node} at {address}, so {store} is in use or is a copy; running \
         one node twice would lose data: stop the other process first, or start this one with an \
         empty --store",
        store = .store.display()
    )]
    DuplicateNode {
        /// The id that both processes claim.
        node: NodeId,
        /// The address of the other process.
        address: String,
        /// The data directory.
        store: PathBuf,
    },
    /// The store's files were removed while the node was running.
    #[error(
        "the files of store {} were removed while the node ran; restart it on an empty \
         directory to join as a new node, then decommission the old node",
        .0.display()
    )]
    Wiped(PathBuf),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The environment names an unknown planted bug.
    #[cfg(feature = "planted-bugs")]
    #[error("CRDB_PLANTED_BUG: unknown bug {0}")]
    NoSuchBug(String),
    /// A critical task or thread panicked.
    #[error("a critical task panicked: {0}")]
    Panicked(String),
}

impl NodeError {
    /// Returns the error for a join request that `peer` refused with `status`.
    pub(super) fn refused(peer: &Address, status: &tonic::Status) -> Self {
        Self::Refused { peer: peer.to_string(), reason: status.message().to_owned() }
    }
}
