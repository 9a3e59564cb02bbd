//! The order of a node's start-up.
//!
//! 1. Find the cluster: read it from the `STORE` file, join one, or bootstrap one.
//! 2. After a restart, refuse to run twice, and upgrade an old store.
//! 3. Open the store, assemble the [`Member`], and spawn its loops. Finish a recovery from a loss
//!    of quorum, if there was one.
//! 4. Wait for a liveness record, the catalog and the check of `--join`; then serve SQL.
//! 5. On a new node, wait until ranges are replicated; then report ready.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_settings::Version;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tracing::info;
use uuid::Uuid;

use super::{assemble, duplicate_node, formation_driver, loops, recovery, upgrade};
use crate::clock::elapsed;
use crate::formation::Action;
use crate::lock_owner::OwnerState;
use crate::node::config::StartMode;
use crate::node::error::NodeError;
use crate::node::lifecycle::{Phase, Serving, StartStatus};
use crate::node::member::{Member, MemberSlot};
use crate::node::process::Process;
use crate::node::store::thread::StoreThread;
use crate::peer::Identity;
use crate::store_file::StoreMembership;

/// The interval at which start-up checks whether SQL can be served.
const USABLE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The interval at which start-up checks whether the cluster has settled.
const SETTLED_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The task that takes a node from listening to being ready.
pub(crate) struct Startup {
    pub(crate) process: Arc<Process>,
    pub(crate) slot: Arc<MemberSlot>,
    /// The place for the store thread, from which shutdown takes it to join it.
    pub(crate) store_thread: Arc<Mutex<Option<StoreThread>>>,
}

impl Startup {
    /// Runs all steps, and fails the node on an error. `stored` is from the `STORE` file.
    pub(crate) async fn run(
        self,
        stored: Option<StoreMembership>,
        init_actions: mpsc::Receiver<Vec<Action>>,
    ) {
        if let Err(error) = self.try_run(stored, init_actions).await {
            self.process.lifecycle.fail(error);
        }
    }

    async fn try_run(
        &self,
        stored: Option<StoreMembership>,
        mut init_actions: mpsc::Receiver<Vec<Action>>,
    ) -> Result<(), NodeError> {
        let process = &self.process;
        let (membership, status) = match (stored, &process.config.mode) {
            (Some(membership), _) => (membership, StartStatus::Restarted),
            (None, StartMode::SingleNode) => {
                let cluster_id = Uuid::new_v4().to_string();
                let membership = formation_driver::first_member(process, cluster_id);
                process.save_membership(&membership, Version::newest(), || true)?;
                process.forming.machine.lock().set_member(membership.cluster_id.clone());
                (membership, StartStatus::NewCluster)
            }
            (None, StartMode::Join { .. }) => {
                formation_driver::become_member(process, &mut init_actions).await?
            }
        };
        let (cluster_id, node_id) = (membership.cluster_id.clone(), NodeId(membership.node_id));
        if let Some(expected) = process.config.expected_cluster_id.clone()
            && expected != cluster_id
        {
            return Err(NodeError::UnexpectedCluster { own: cluster_id, expected });
        }
        if process.config.site.is_some() && !process.version.active.has(Version::V0_2) {
            return Err(NodeError::SiteUnsupported);
        }
        if status == StartStatus::Restarted {
            let peers = duplicate_node::peer_statuses(process, node_id).await;
            duplicate_node::check(process, node_id, &peers).await?;
            upgrade::upgrade_after_full_stop(&process.version, &cluster_id, &peers)?;
        }
        let member = self.start_member(&membership).await?;
        process.forming.finish_init(Ok(()));
        wait_until_usable(member).await;
        // A store that was started with another cluster's `--join` list must never serve.
        process.forming.join_checked.notified().await;
        process.dir.announce_state(OwnerState::Serving);
        process.lifecycle.set_serving(Serving { cluster_id, node_id, status });
        info!(node = %node_id, %status, "serving SQL");
        if status != StartStatus::Restarted {
            // Stay unready until a crash would lose no data, but not forever: nodes may be missing.
            let settled = wait_until_settled(process);
            drop(tokio::time::timeout(process.limits().settle_timeout, settled).await);
        }
        process.forming.settled.store(true, Ordering::Release);
        Ok(())
    }

    /// Opens the store, publishes the member and spawns its loops.
    async fn start_member(&self, membership: &StoreMembership) -> Result<&Member, NodeError> {
        let process = &self.process;
        let identity = Identity {
            cluster_id: membership.cluster_id.clone(),
            node_id: NodeId(membership.node_id),
            store_uuid: process.store_uuid.clone(),
            incarnation: process.incarnation,
            version: Arc::clone(&process.version.active),
        };
        // This comes first, so that the node never responds as a member with the descriptor of an
        // earlier process.
        process.view.update_descriptor(process.descriptor(identity.node_id));
        self.slot.set_identity(identity.clone());
        let store = assemble::open_store(process, membership).await?;
        let (member, links) = assemble::member(process, identity, store.handle())?;
        loops::spawn_transaction_loops(&member);
        let thread = loops::spawn_store_thread(&member, store, Arc::clone(&links))?;
        let member = self.slot.set_member(member);
        loops::spawn_member_loops(member);
        loops::spawn_health_monitor(member, links);
        *self.store_thread.lock() = Some(thread);
        recovery::finish(member).await.map_err(NodeError::Recovery)?;
        loops::spawn_maintenance_loops(member);
        Ok(member)
    }
}

/// Waits for the first liveness record, the catalog and the settings, which SQL needs.
async fn wait_until_usable(member: &Member) {
    let mut ticks = tokio::time::interval(USABLE_POLL_INTERVAL);
    loop {
        ticks.tick().await;
        // The settings include the rules for logins, whose default may allow more.
        let has_catalog =
            member.sql.runtime.catalog().version() > 0 && member.process.settings.is_loaded();
        if has_catalog && member.liveness.is_live(&member.process.clock) {
            return;
        }
    }
}

/// Implements [`Node::settled`](crate::Node::settled).
pub(crate) async fn wait_until_settled(process: &Process) {
    let listed = process.config.mode.join_list().entries().len();
    let mut ticks = tokio::time::interval(SETTLED_POLL_INTERVAL);
    loop {
        ticks.tick().await;
        let serving = match process.lifecycle.phase() {
            Phase::Serving(_) => true,
            Phase::Failed(_) => return,
            Phase::Starting => false,
        };
        let (waits, all_peers_reachable) = {
            let formation = process.forming.machine.lock();
            (formation.waits_for_others(), formation.all_peers_reachable())
        };
        // The announcement ensures that a client sees this node on any other node right away.
        let announced = process.forming.announced.load(Ordering::Acquire);
        let complete = || announced && is_fully_replicated(process, listed);
        if waits || (serving && (!all_peers_reachable || complete())) {
            return;
        }
    }
}

/// Whether at least `nodes` nodes are live, and no range is known to be under-replicated.
fn is_fully_replicated(process: &Process, nodes: usize) -> bool {
    let ranges = process.cluster_status().ranges.unwrap_or_default();
    let live = process.view.live_nodes(process.clock.now(), elapsed());
    live >= nodes && ranges.total > 0 && ranges.under_replicated == 0
}
