//! The state of a node that has joined a cluster and opened its store.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use crdb_keys::NodeId;
use crdb_kv::{DistSender, TxnClient};
use crdb_liveness::{HealthMonitor, Membership};
use crdb_sql::SqlNode;
use parking_lot::Mutex;

use crate::clock::elapsed;
use crate::clock_guard::ClockGuard;
use crate::node::cluster::gossip_client::GossipClient;
use crate::node::cluster::heartbeat::OwnLiveness;
use crate::node::cluster::inspector::Inspector;
use crate::node::consistency::checker::ConsistencyChecker;
use crate::node::drain::Drainer;
use crate::node::process::Process;
use crate::node::span_configs::LatestSpanConfigs;
use crate::node::sql::authenticator::Authenticator;
use crate::node::sql::connections::SqlConnections;
use crate::node::sql::job_tasks::JobTasks;
use crate::node::store::admission::Admission;
use crate::node::store::disk_health::DiskHealth;
use crate::node::store::engine::DiskStore;
use crate::node::store::evaluator::Evaluator;
use crate::node::store::inbox::Inbox;
use crate::node::store::snapshot_receiver::SnapshotReceiver;
use crate::node::store::stats::StatsSource;
use crate::peer::Identity;

/// A member of a cluster: the open store and everything built on it. All of it is running.
pub(crate) struct Member {
    pub(crate) identity: Identity,

    pub(crate) store: DiskStore,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) evaluator: Arc<Evaluator>,
    pub(crate) snapshots: Arc<SnapshotReceiver>,
    pub(crate) disk: Arc<DiskHealth>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) stats: Arc<StatsSource>,
    pub(crate) checker: Arc<ConsistencyChecker>,

    pub(crate) sender: Arc<DistSender>,
    pub(crate) txns: TxnClient,
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) connections: Arc<SqlConnections>,
    pub(crate) job_tasks: Arc<JobTasks>,
    /// Present on a secure node.
    pub(crate) authenticator: Option<Authenticator>,

    pub(crate) liveness: Arc<OwnLiveness>,
    pub(crate) monitor: Arc<Mutex<HealthMonitor>>,
    pub(crate) gossip_client: Arc<GossipClient>,
    /// The peers' clock offsets and round trips as of the last gossip exchanges.
    pub(crate) clocks: Arc<Mutex<ClockGuard>>,
    pub(crate) inspector: Arc<Inspector>,
    pub(crate) span_configs: LatestSpanConfigs,
    pub(crate) drainer: Arc<Drainer>,

    /// Last, so that the directory lock is released after the engine closes.
    pub(crate) process: Arc<Process>,
}

impl Member {
    pub(crate) fn node_id(&self) -> NodeId {
        self.identity.node_id
    }

    /// Whether the node is slow, and leaves its clients to others.
    pub(crate) fn sheds_clients(&self) -> bool {
        let Process { view, clock, .. } = &*self.process;
        let sheds = self.monitor.lock().sheds_clients();
        sheds && !view.is_last_of_site(self.node_id(), clock.now(), elapsed())
    }

    /// Returns a test of whether the node is ready for clients, apart from its slowness.
    pub(crate) fn readiness(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let (node, process) = (self.node_id(), Arc::clone(&self.process));
        let (liveness, disk) = (Arc::clone(&self.liveness), Arc::clone(&self.disk));
        move || {
            let has_peers = || {
                let (view, now, mono) = (&process.view, process.clock.now(), elapsed());
                view.has_enough_healthy_peers(node, now, mono)
                    && !view.is_last_of_site(node, now, mono)
            };
            process.lifecycle.is_serving()
                && process.forming.settled.load(Ordering::Acquire)
                && liveness.may_serve(&process.clock)
                && process.view.record(node).is_some_and(|own| own.membership == Membership::Active)
                && !disk.fails_readiness(elapsed(), process.limits(), has_peers)
                && !process.drain.is_draining()
                && !process.credentials.as_ref().is_some_and(|own| own.has_expired())
        }
    }
}

/// The slot through which the services reach the [`Member`], which is created after they start.
///
/// It is filled in two steps, because opening a store can take long. During that time the node
/// already answers peers under its identity, which lets a duplicate process detect it.
#[derive(Default)]
pub(crate) struct MemberSlot {
    identity: OnceLock<Identity>,
    member: OnceLock<Member>,
}

impl MemberSlot {
    /// Returns the node's identity, from the moment that it starts to open its store.
    pub(crate) fn identity(&self) -> Option<&Identity> {
        self.identity.get()
    }

    /// Returns the node's id, or 0 before it has an identity.
    pub(crate) fn node_id(&self) -> NodeId {
        self.identity().map_or(NodeId(0), |own| own.node_id)
    }

    /// Returns the member, once its store is open.
    pub(crate) fn member(&self) -> Option<&Member> {
        self.member.get()
    }

    /// Publishes the identity. Only the start-up task calls this, and only once.
    pub(crate) fn set_identity(&self, identity: Identity) {
        self.identity.get_or_init(|| identity);
    }

    /// Publishes the member. Only the start-up task calls this, and only once.
    pub(crate) fn set_member(&self, member: Member) -> &Member {
        self.member.get_or_init(|| member)
    }
}
