//! The graceful stop.
//!
//! unready → wait for balancers to notice → refuse new SQL → let statements finish → give the
//! leases away → let peers end their streams → end. Every wait is bounded, and there is none for a
//! target that does not exist.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_allocator::StoreInfo;
use crdb_keys::NodeId;
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::Input;
use crdb_settings::{
    SHUTDOWN_CONNECTIONS_TIMEOUT, SHUTDOWN_INITIAL_WAIT, SHUTDOWN_LEASE_TRANSFER_TIMEOUT,
    SHUTDOWN_TRANSACTIONS_TIMEOUT,
};
use tracing::warn;

use super::shared::Shared;
use crate::clock::elapsed;
use crate::decommission::counts_for_quorum;

/// How often progress is looked at.
const POLL: Duration = Duration::from_millis(20);

/// Runs all phases; afterwards nothing but the stop is left.
pub(crate) async fn drain(shared: &Arc<Shared>) {
    shared.leaving.draining.store(true, Ordering::Release);
    shared.heartbeat_now.notify_one();
    end_sessions(shared).await;
    give_leases_away(shared).await;
    let patience = shared.limits().kv_close_wait;
    if tokio::time::timeout(patience, shared.kv_streams.close()).await.is_err() {
        warn!("peers did not end their key-value streams in time");
    }
}

/// Has SQL clients go elsewhere: balancers first notice that the node is not ready.
pub(crate) async fn end_sessions(shared: &Shared) {
    let Some(running) = shared.running.get() else { return };
    let settings = &shared.settings;
    tokio::time::sleep(settings.get(SHUTDOWN_INITIAL_WAIT)).await;
    running.pg.refuse_new();
    wait(settings.get(SHUTDOWN_CONNECTIONS_TIMEOUT), || running.pg.connections() == 0).await;
    if !running.pg.drain(settings.get(SHUTDOWN_TRANSACTIONS_TIMEOUT)).await {
        warn!("statements were still running at the end of their time");
    }
}

/// Gives all leases away, and goes on to until the store is told otherwise.
pub(crate) async fn give_leases_away(shared: &Shared) {
    let Some(running) = shared.running.get() else { return };
    running.inbox.push(Input::Drain(true));
    let patience = shared.settings.get(SHUTDOWN_LEASE_TRANSFER_TIMEOUT);
    wait(patience, || transferable_leases(shared) == 0).await;
    let left = transferable_leases(shared);
    if left > 0 {
        warn!(left, "leases were not given away in time");
    }
}

/// The number of leases here that another node could take. A drain does not wait for the others,
/// such as that of a range whose only replica is here.
pub(crate) fn transferable_leases(shared: &Shared) -> usize {
    let Some(running) = shared.running.get() else { return 0 };
    let stores = shared.view.stores(shared.clock.now(), elapsed());
    let ranges = running.store.ranges().into_iter();
    let held = ranges.filter(|range| range.is_leaseholder || range.transferring);
    held.filter(|range| has_lease_target(&range.descriptor, shared.node_id(), &stores)).count()
}

/// Whether a voter other than `own` is on a node that is live and stays.
fn has_lease_target(range: &RangeDescriptor, own: NodeId, stores: &[StoreInfo]) -> bool {
    let mut targets = stores
        .iter()
        .filter(|it| it.node_id != own && counts_for_quorum(it) && !it.decommissioning);
    targets.any(|store| {
        range.replicas.iter().any(|it| it.votes() && it.node_id == store.node_id.get())
    })
}

/// Waits until `done` or the end of `patience`.
async fn wait(patience: Duration, done: impl Fn() -> bool) {
    let until = elapsed() + patience;
    while !done() && elapsed() < until {
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use crdb_allocator::StoreStatus;
    use crdb_proto::kv::ReplicaType::{Learner, NonVoter, Voter};

    use super::*;
    use crate::quorum::tests::range;

    #[test]
    fn a_lease_can_only_go_to_another_voter_that_is_live_and_stays() {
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
}
