//! The configuration that a node starts with.

use std::path::PathBuf;
use std::time::Duration;

use crate::address::{Address, JoinList, PartialAddress};
use crate::limits::AllLimits;
use crate::lock_owner::{FlagDigests, LockOwner};
use crate::security::SecurityConfig;
use crdb_sql::AuditLog;

/// The configuration of a node, built from the flags of `crdb start`.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Data directory.
    pub store: PathBuf,
    /// The listen address for RPC, and for SQL too unless `sql` is set.
    pub listen: Address,
    /// The address advertised to peers. A missing host or port is taken from `listen`.
    pub advertise: Option<PartialAddress>,
    /// A separate listen address for SQL.
    pub sql: Option<Address>,
    /// The address advertised to SQL clients.
    pub advertise_sql: Option<PartialAddress>,
    /// The listen address for HTTP.
    pub http: HttpAddress,
    /// The address advertised to HTTP clients.
    pub advertise_http: Option<PartialAddress>,
    /// The way in which the node finds or creates its cluster.
    pub mode: StartMode,
    /// The options of a secure node; `None` for an insecure one.
    pub security: Option<SecurityConfig>,
    /// The locality tiers, from broad to narrow.
    pub locality: Vec<(String, String)>,
    /// Whether the locality was derived from the advertised host name.
    pub locality_inferred: bool,
    /// The site whose operator manages the node, in a cluster that has several.
    pub site: Option<String>,
    /// The only cluster to which the node may belong. With it, the node never bootstraps.
    pub expected_cluster_id: Option<String>,
    /// The size of the block cache.
    pub cache_bytes: u64,
    /// The memory budget of SQL statements.
    pub sql_memory_bytes: u64,
    /// The disk space to which SQL statements may spill. Zero turns spilling off.
    pub sql_temp_bytes: u64,
    /// The directory that `file://` destinations are below, or `None` to refuse them.
    pub external_io_dir: Option<PathBuf>,
    /// File descriptors that the node may use; see [`crate::raise_open_files_limit`].
    pub open_files: u64,
    /// The maximum clock offset between any two nodes.
    pub max_offset: Duration,
    /// Whether the node starts the finalization of an upgrade by itself.
    pub auto_finalize: bool,
    /// Version of the binary.
    pub build_tag: String,
    /// The destination of audit records.
    pub audit_log: AuditLog,
    /// The proxies through which peers are dialed.
    pub redirects: crate::Redirects,
    /// The limits of all crates.
    pub limits: AllLimits,
}

impl NodeConfig {
    /// Returns the content of the lock file for a process with this configuration.
    #[must_use]
    pub fn lock_owner(&self) -> LockOwner {
        // A directory has many spellings, and the limit on open files is no flag.
        let other = Self { store: PathBuf::new(), open_files: 0, security: None, ..self.clone() };
        let mut security = self.security.clone();
        if let Some(dir) = security.as_mut().map(|it| &mut it.certs_dir) {
            *dir = dir.canonicalize().unwrap_or_else(|_| dir.clone());
        }
        let digest = |value: &dyn std::fmt::Debug| crc32fast::hash(format!("{value:?}").as_bytes());
        LockOwner {
            pid: std::process::id(),
            listen_address: self.listen.to_string(),
            build_tag: self.build_tag.clone(),
            flags: FlagDigests { security: digest(&security), other: digest(&other) },
            ..LockOwner::default()
        }
    }
}

/// The listen address for HTTP.
#[derive(Debug, Clone)]
pub enum HttpAddress {
    /// An address that the user chose. The start fails if it is in use.
    Exact(Address),
    /// The default address. Another port is used if this one is in use.
    Default(Address),
}

/// The way in which a node finds or creates its cluster.
#[derive(Debug, Clone)]
pub enum StartMode {
    /// Joins through a node of the list. The first node of the list may bootstrap the cluster.
    Join {
        /// The nodes to join through.
        list: JoinList,
        /// Whether the first node of the list bootstraps the cluster without `crdb init`.
        auto_init: bool,
    },
    /// Bootstraps a single-node cluster.
    SingleNode,
}

impl StartMode {
    pub(crate) fn join_list(&self) -> JoinList {
        match self {
            Self::Join { list, .. } => list.clone(),
            Self::SingleNode => JoinList::default(),
        }
    }
}
