//! The state that a node has from its start, before it belongs to a cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Timestamp};
use crdb_kv::RangeCache;
use crdb_liveness::Membership;
use crdb_proto::admin::ClusterStatusResponse;
use crdb_proto::kv::{NodeDescriptor, Tier};
use crdb_settings::{Settings, Version};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::address::Address;
use crate::clock::{elapsed, hybrid};
use crate::cluster_view::ClusterView;
use crate::formation::{Action, Formation};
use crate::limits::Limits;
use crate::metrics::Metrics;
use crate::node::audit::Audit;
use crate::node::cluster::catalog_adoption::CatalogAdoption;
use crate::node::cluster::gossip::Gossip;
use crate::node::config::{NodeConfig, StartMode};
use crate::node::drain_state::DrainState;
use crate::node::error::NodeError;
use crate::node::forming::Forming;
use crate::node::lifecycle::Lifecycle;
use crate::node::listeners::Advertised;
use crate::node::tasks::Tasks;
use crate::node::version::ClusterVersion;
use crate::open_files::FileBudget;
use crate::peer::{KvStreams, PeerDialer};
use crate::security::Credentials;
use crate::store_file::{StoreDir, StoreIdent, StoreMembership};

/// The part of a node that needs neither a cluster nor an open store.
pub(crate) struct Process {
    pub(crate) config: NodeConfig,
    pub(crate) files: FileBudget,
    pub(crate) advertised: Advertised,
    pub(crate) dir: Arc<StoreDir>,
    pub(crate) store_uuid: String,
    /// A random number that tells this process from earlier ones on the same store.
    pub(crate) incarnation: u64,
    pub(crate) clock: Clock,
    pub(crate) started_at: Timestamp,
    pub(crate) tasks: Tasks,
    pub(crate) metrics: Metrics,
    /// The certificates of a secure node.
    pub(crate) credentials: Option<Arc<Credentials>>,
    pub(crate) dialer: PeerDialer,
    pub(crate) audit: Arc<Audit>,
    /// The incoming key-value streams, which a graceful shutdown closes last.
    pub(crate) kv_streams: KvStreams,

    pub(crate) lifecycle: Lifecycle,
    pub(crate) forming: Arc<Forming>,
    pub(crate) drain: Arc<DrainState>,
    /// Whether the node has yet to finish a recovery from a loss of quorum.
    pub(crate) recovering: AtomicBool,

    // Knowledge of the cluster. Peers supply and request it while the store is still opening.
    pub(crate) version: ClusterVersion,
    /// The cluster settings as last read from the catalog, or their defaults.
    pub(crate) settings: Arc<Settings>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) range_cache: Arc<RangeCache>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) catalog_adoption: Arc<CatalogAdoption>,
}

impl Process {
    /// Creates the state of a process on the current runtime. `stored` is the content of its
    /// `STORE` file, and whether that file existed before. Also returns the channel on which
    /// `init` calls reach the formation driver.
    pub(crate) fn new(
        config: NodeConfig,
        files: FileBudget,
        advertised: Advertised,
        dir: StoreDir,
        stored: (&StoreIdent, bool),
        credentials: Option<Arc<Credentials>>,
        io: Handle,
    ) -> (Self, mpsc::Receiver<Vec<Action>>) {
        let (ident, restarted) = stored;
        let (dir, clock) = (Arc::new(dir), hybrid(config.max_offset));
        let incarnation = rand::random::<u64>();
        let auto_init = matches!(config.mode, StartMode::Join { auto_init: true, .. })
            && config.expected_cluster_id.is_none();
        let (own, list) = (advertised.rpc.clone(), config.mode.join_list());
        let mut formation = Formation::new(own, list, auto_init, restarted, incarnation, elapsed());
        if let Some(membership) = &ident.member {
            formation.set_member(membership.cluster_id.clone());
        }
        let (actions, init_actions) = mpsc::channel(16);
        let lifecycle = Lifecycle::default();
        let version = ClusterVersion::new(ident.version, Arc::clone(&dir));
        let settings = Arc::<Settings>::default();
        let view = Arc::new(ClusterView::new(Arc::clone(&settings)));
        let range_cache = Arc::<RangeCache>::default();
        let gossip = Gossip::new(
            Arc::clone(&view),
            Arc::clone(&range_cache),
            clock.clone(),
            Arc::clone(&version.active),
            dir.path().to_owned(),
            lifecycle.clone(),
            &config.limits.server,
        );
        let process = Self {
            dialer: PeerDialer::new(&config.limits.server, credentials.clone())
                .redirected(config.redirects.clone()),
            credentials,
            audit: Arc::new(Audit::new(config.audit_log.clone(), &config.limits.server)),
            config,
            files,
            advertised,
            dir,
            store_uuid: ident.store_uuid.clone(),
            incarnation,
            started_at: clock.now(),
            clock,
            tasks: Tasks::new(Handle::current(), io, lifecycle.clone()),
            metrics: Metrics::default(),
            kv_streams: KvStreams::default(),
            lifecycle,
            forming: Arc::new(Forming::new(formation, actions)),
            drain: Arc::default(),
            recovering: AtomicBool::new(false),
            version,
            settings,
            view,
            range_cache,
            gossip: Arc::new(gossip),
            catalog_adoption: Arc::default(),
        };
        (process, init_actions)
    }

    /// The server's own limits.
    pub(crate) fn limits(&self) -> &Limits {
        &self.config.limits.server
    }

    /// Returns the entries of `--join`, except this node's advertised address.
    pub(crate) fn join_peers(&self) -> Vec<Address> {
        let (list, own) = (self.config.mode.join_list(), self.advertised.rpc.normalized());
        list.entries().iter().filter(|entry| **entry != own).cloned().collect()
    }

    /// Returns this node's descriptor. A node that has not joined yet passes the id 0.
    pub(crate) fn descriptor(&self, node_id: NodeId) -> NodeDescriptor {
        let tier =
            |(key, value): &(String, String)| Tier { key: key.clone(), value: value.clone() };
        NodeDescriptor {
            node_id: node_id.get(),
            address: self.advertised.rpc.to_string(),
            sql_address: self.advertised.sql.to_string(),
            http_address: self.advertised.http.to_string(),
            locality: self.config.locality.iter().map(tier).collect(),
            locality_inferred: self.config.locality_inferred,
            site: self.config.site.clone().unwrap_or_default(),
            store_uuid: self.store_uuid.clone(),
            incarnation: self.incarnation,
            build_tag: self.config.build_tag.clone(),
            started_at_nanos: self.started_at.wall_nanos,
            revision: self.started_at.wall_nanos,
            newest_version: Version::newest().bits(),
            oldest_version: Version::OLDEST.bits(),
        }
    }

    /// Writes the `STORE` file if `still_allowed` returns true just before the atomic rename, and
    /// returns whether it did. From then on the node may write the formats of `version`.
    pub(crate) fn save_membership(
        &self,
        membership: &StoreMembership,
        version: Version,
        still_allowed: impl FnOnce() -> bool,
    ) -> Result<bool, NodeError> {
        let store_uuid = self.store_uuid.clone();
        let ident = StoreIdent { store_uuid, version, member: Some(membership.clone()) };
        let saved = self.dir.save(&ident, still_allowed).map_err(NodeError::StoreDir)?;
        if saved {
            self.version.active.raise(version);
        }
        Ok(saved)
    }

    /// Returns the status of the cluster according to gossip and the range cache.
    pub(crate) fn cluster_status(&self) -> ClusterStatusResponse {
        self.view.status(self.clock.now(), elapsed(), self.cached_ranges())
    }

    /// Whether a node is being decommissioned, by its cached liveness record.
    pub(crate) fn is_decommissioning(&self, node: NodeId) -> bool {
        self.view.record(node).is_some_and(|it| it.membership == Membership::Decommissioning)
    }

    /// Returns the number of distinct ranges in the range cache.
    pub(crate) fn cached_ranges(&self) -> u64 {
        let descriptors = self.range_cache.descriptors();
        let ids: BTreeSet<u64> = descriptors.iter().map(|range| range.range_id).collect();
        u64::try_from(ids.len()).unwrap_or(u64::MAX)
    }
}
