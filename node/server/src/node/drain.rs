//! Draining: moving a node's SQL clients and leases to other nodes.
//!
//! ```text
//! not ready ─▶ load balancers notice ─▶ new SQL refused ─▶ statements finish ─▶ leases move
//! ```
//!
//! Every step has a timeout, and none waits for a lease that no other node can take.
//!
//! A graceful shutdown drains and then exits. An administrator can also order a drain that leaves
//! the process running. Such an order expires unless it is renewed, so that a caller that dies does
//! not leave an idle node behind. When it expires or is withdrawn, the node serves again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_allocator::StoreInfo;
use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::Input;
use crdb_settings::{
    SHUTDOWN_CONNECTIONS_TIMEOUT, SHUTDOWN_INITIAL_WAIT, SHUTDOWN_LEASE_TRANSFER_TIMEOUT,
    SHUTDOWN_TRANSACTIONS_TIMEOUT, Settings,
};
use tokio::sync::watch;
use tracing::{info, warn};

use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::decommission::counts_for_quorum;
use crate::node::cluster::heartbeat::OwnLiveness;
use crate::node::drain_state::{DrainOrder, DrainState};
use crate::node::sql::connections::SqlConnections;
use crate::node::store::engine::DiskStore;
use crate::node::store::inbox::Inbox;

/// The interval at which a drain checks its progress.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The steps of a drain.
pub(crate) struct Drainer {
    pub(crate) node_id: NodeId,
    pub(crate) store: DiskStore,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) connections: Arc<SqlConnections>,
    pub(crate) liveness: Arc<OwnLiveness>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
    pub(crate) settings: Arc<Settings>,
}

impl Drainer {
    /// Runs all steps, and returns whether all transferable leases have moved. The [`DrainState`]
    /// must already say that the node is draining.
    pub(crate) async fn drain(&self, keep_clients: bool) -> bool {
        self.liveness.request_heartbeat();
        if !keep_clients {
            self.close_sessions().await;
        }
        self.transfer_leases().await
    }

    /// Closes all SQL sessions, after load balancers had time to see that the node is not ready.
    async fn close_sessions(&self) {
        let (settings, connections) = (&self.settings, &self.connections);
        tokio::time::sleep(settings.get(SHUTDOWN_INITIAL_WAIT)).await;
        connections.refuse_new();
        wait(settings.get(SHUTDOWN_CONNECTIONS_TIMEOUT), || connections.count() == 0).await;
        if !connections.drain(settings.get(SHUTDOWN_TRANSACTIONS_TIMEOUT)).await {
            warn!("the drain timed out and cancelled the statements that were still running");
        }
    }

    /// Transfers all leases, and returns false on a timeout. The store keeps shedding leases until
    /// the drain ends.
    pub(crate) async fn transfer_leases(&self) -> bool {
        self.inbox.push(Input::Drain(true));
        let timeout = self.settings.get(SHUTDOWN_LEASE_TRANSFER_TIMEOUT);
        wait(timeout, || self.transferable_leases() == 0).await;
        let left = self.transferable_leases();
        if left > 0 {
            warn!(
                left,
                "the drain timed out before all leases were transferred; raise \
                 server.shutdown.lease_transfer_iteration.timeout"
            );
        }
        left == 0
    }

    /// Returns the number of local leases that another node could take. A drain does not wait for
    /// the others, such as the lease of a range with a single replica.
    pub(crate) fn transferable_leases(&self) -> usize {
        let stores = self.view.stores(self.clock.now(), elapsed());
        let held = self.store.ranges_where(|range| range.is_leaseholder || range.transferring);
        held.iter().filter(|it| has_lease_target(&it.descriptor, self.node_id, &stores)).count()
    }

    /// Accepts leases and SQL clients again.
    fn resume(&self) {
        self.inbox.push(Input::Drain(false));
        self.connections.reopen();
    }
}

/// The loop that carries out the drains that administrators order.
pub(crate) struct DrainOrderLoop {
    pub(crate) drainer: Arc<Drainer>,
    pub(crate) state: Arc<DrainState>,
}

impl DrainOrderLoop {
    pub(crate) async fn run(self) {
        let Self { drainer, state } = self;
        let mut orders = state.order.subscribe();
        loop {
            // The sender lives as long as `state`.
            drop(orders.wait_for(Option::is_some).await);
            let Some(order) = *orders.borrow_and_update() else { continue };
            let work = async {
                drainer.drain(order.keep_clients).await;
                state.drained.store(true, Ordering::Release);
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = wait_for_order_end(&mut orders, order) => {}
                () = work => {}
            }
            state.drained.store(false, Ordering::Release);
            // Clear only an expired order: a new one may just have arrived.
            state
                .order
                .send_if_modified(|order| order.take_if(|it| it.until <= elapsed()).is_some());
            if !state.shutting_down.load(Ordering::Acquire) {
                drainer.resume();
            }
            drainer.liveness.request_heartbeat();
            info!("the drain is over");
        }
    }
}

/// Waits until `order` expires, is withdrawn, or is replaced by one with other options.
async fn wait_for_order_end(orders: &mut watch::Receiver<Option<DrainOrder>>, order: DrainOrder) {
    loop {
        let now = *orders.borrow_and_update();
        let Some(now) = now.filter(|now| now.keep_clients == order.keep_clients) else { return };
        let left = now.until.saturating_sub(elapsed());
        if left.is_zero() {
            return;
        }
        drop(tokio::time::timeout(left, orders.changed()).await);
    }
}

/// Whether `range` has a voter on another node that is live, not draining and not decommissioning.
fn has_lease_target(range: &RangeDescriptor, own: NodeId, stores: &[StoreInfo]) -> bool {
    let mut targets = stores
        .iter()
        .filter(|it| it.node_id != own && counts_for_quorum(it) && !it.decommissioning);
    targets.any(|store| {
        range.replicas.iter().any(|it| it.votes() && it.node_id == store.node_id.get())
    })
}

/// Polls `done` until it returns true or `timeout` has passed.
pub(super) async fn wait(timeout: Duration, done: impl Fn() -> bool) {
    let until = elapsed() + timeout;
    while !done() && elapsed() < until {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use crdb_allocator::StoreStatus;
    use crdb_proto::kv::ReplicaType::{Learner, NonVoter, Voter};
    use futures::poll;

    use super::*;
    use crate::quorum::tests::range;

    #[test]
    fn a_lease_can_only_go_to_another_voter_that_is_live_and_not_leaving() {
        let store = |node| StoreInfo::empty(NodeId(node));
        let has = |types: &[_], second| {
            has_lease_target(&range(types), NodeId(1), &[store(1), second, store(3), store(4)])
        };
        assert!(has(&[Voter, Voter], store(2)));
        assert!(!has(&[Voter], store(2)));
        assert!(!has(&[Voter, Learner, NonVoter], store(2)));
        assert!(!has(&[Voter, Voter], StoreInfo { draining: true, ..store(2) }));
        assert!(!has(&[Voter, Voter], StoreInfo { decommissioning: true, ..store(2) }));
        assert!(!has(&[Voter, Voter], StoreInfo { status: StoreStatus::Suspect, ..store(2) }));
    }

    #[tokio::test]
    async fn an_order_holds_until_it_expires_or_is_withdrawn() {
        let order = |seconds, keep_clients| {
            let until = elapsed() + Duration::from_secs(seconds);
            DrainOrder { until, keep_clients }
        };
        let first = order(3_600, false);
        let (orders, mut changes) = watch::channel(Some(first));
        let mut ended = std::pin::pin!(wait_for_order_end(&mut changes, first));
        assert!(poll!(&mut ended).is_pending());
        // Renewing the order does not end it.
        orders.send_replace(Some(order(7_200, false)));
        assert!(poll!(&mut ended).is_pending());
        orders.send_replace(Some(order(0, false)));
        assert!(poll!(&mut ended).is_ready());
        let (orders, mut changes) = watch::channel(Some(first));
        for next in [None, Some(order(7_200, true))] {
            orders.send_replace(next);
            wait_for_order_end(&mut changes, first).await;
        }
    }
}
