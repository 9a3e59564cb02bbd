//! The state that a replica keeps only while it is the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crdb_concurrency::LatchGuard;
use crdb_keys::{Key, RangeId, StoreId};

use super::lagging::CatchUp;
use crate::config::Mono;
use crate::limits::Limits;
use crate::outbox::Lane;

/// The state that a replica keeps while it is the leader.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    /// The time at which the replica became leader.
    pub(super) since: Mono,
    /// The highest lease index assigned to a command.
    pub(crate) lease_index: u64,
    /// The time since which the leader has had neither a valid lease nor a quorum that is catching
    /// up.
    pub(super) lapsed_since: Option<Mono>,
    /// The last time at which a snapshot for a voter was in progress, or else `since`.
    pub(super) catching_up_at: Mono,
    pub(super) transfer: Option<Transfer>,
    pub(super) catch_up: CatchUp,
    /// For each replica, the index of the last entry sent on the bulk lane.
    bulk: BTreeMap<u64, u64>,
    /// For each replica, the last large probe.
    probes: BTreeMap<u64, Probe>,
    /// The applied index at which the range was last idle, and the time since when it was unused.
    pub(super) unused_since: Option<(u64, Mono)>,
    /// Index of the last truncation proposed.
    pub(crate) truncation: u64,
    /// The most recently proposed recount.
    pub(super) counting: Option<RecountState>,
    /// Index of the last freeze proposed.
    pub(super) freeze_index: u64,
    /// Index of the last command proposed to record a lead.
    pub(super) lead_index: u64,
    pub(super) freeze_wait: Option<FreezeWait>,
    pub(super) merge: Option<MergeAttempt>,
}

impl Leadership {
    pub(super) fn new(term: u64, lease_index: u64, now: Mono) -> Self {
        Self {
            term,
            since: now,
            lease_index,
            lapsed_since: Some(now),
            catching_up_at: now,
            transfer: None,
            catch_up: CatchUp::default(),
            bulk: BTreeMap::new(),
            probes: BTreeMap::new(),
            unused_since: None,
            truncation: 0,
            counting: None,
            freeze_index: 0,
            lead_index: 0,
            freeze_wait: None,
            merge: None,
        }
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// Chooses the lane for an append up to `last` to `replica`, which has acknowledged `matched`.
    /// An append must not overtake an earlier one: the replica would reject it, and all missing
    /// entries would be sent again.
    pub(super) fn lane(&mut self, replica: u64, matched: u64, last: u64, is_large: bool) -> Lane {
        let before = self.bulk.get(&replica).copied().filter(|sent| matched < *sent);
        if is_large || before.is_some() {
            self.bulk.insert(replica, last.max(before.unwrap_or_default()));
            return Lane::Bulk;
        }
        self.bulk.remove(&replica);
        Lane::Prompt
    }

    /// Records a large probe to `replica`. Returns false if the same probe was sent less than
    /// `wait` ago. Raft repeats a probe on every heartbeat response, and heartbeats overtake it, so
    /// a slow connection would otherwise carry ten copies.
    pub(super) fn record_probe(
        &mut self,
        replica: u64,
        indexes: (u64, u64),
        now: Mono,
        wait: Duration,
    ) -> bool {
        let before = self.probes.get(&replica);
        if before.is_some_and(|probe| probe.indexes == indexes && now.since(probe.at) < wait) {
            return false;
        }
        self.probes.insert(replica, Probe { indexes, at: now });
        true
    }

    /// Forgets the last probe to `replica`, because it was lost.
    pub(super) fn forget_probe(&mut self, replica: u64) {
        self.probes.remove(&replica);
    }
}

/// A large append that was sent to a replica in raft's probe state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Probe {
    /// The index that precedes the append, and the index of its last entry.
    indexes: (u64, u64),
    at: Mono,
}

#[derive(Debug)]
pub(super) enum TransferStage {
    /// Waiting for the latch on the whole range.
    Latching,
    /// The end of the lease is in the log.
    Ending,
    /// The lease has ended, and raft is transferring leadership.
    Moving,
}

/// A lease transfer in progress.
#[derive(Debug)]
pub(super) struct Transfer {
    pub(super) target: Option<StoreId>,
    pub(super) stage: TransferStage,
    pub(super) since: Mono,
    /// The round-trip time to the target; set when the leadership transfer starts.
    pub(super) round_trip: Duration,
    /// The latch on the whole range. It is held until leadership is lost, so that waiting requests
    /// are redirected to the new leader.
    pub(super) guard: LatchGuard,
}

impl Transfer {
    /// Returns the deadline for the leadership transfer. The target acknowledges the end of the
    /// log, which takes up to two round trips on a busy range, and a third passes until its vote
    /// request arrives.
    pub(super) fn deadline(&self, limits: &Limits) -> Mono {
        self.since.after(limits.transfer_timeout + self.round_trip * 3)
    }
}

/// A recount that the leader has proposed.
#[derive(Debug)]
pub(super) struct RecountState {
    /// The index of the command that begins the recount.
    pub(super) index: u64,
    /// The index of the command that ends the recount, once proposed.
    pub(super) end: Option<u64>,
    pub(super) since: Mono,
    /// The recount's share of the store's concurrency limit, until the scan takes it over.
    pub(super) permit: Option<Arc<()>>,
}

/// A frozen leader's wait for the outcome of the merge.
#[derive(Debug)]
pub(super) struct FreezeWait {
    /// The generation at which the range is frozen.
    pub(super) generation: u64,
    /// The key to look up next in search of the left neighbour, and the time for that.
    pub(super) key: Key,
    pub(super) next_lookup: Mono,
    /// Whether the thaw is proposed.
    pub(super) is_thawing: bool,
}

/// A leader's attempt to merge its frozen right neighbour.
#[derive(Debug)]
pub(super) struct MergeAttempt {
    pub(super) right: RangeId,
    /// The generation of the left range that the freeze names.
    pub(super) generation: u64,
    /// The time of the first report.
    pub(super) since: Mono,
    /// The stores that can apply the merge.
    pub(super) reported: BTreeSet<StoreId>,
    /// The latch on the whole left range.
    pub(super) latch: Option<LatchGuard>,
    /// The index of the command that merges or aborts, once proposed.
    pub(super) proposed: Option<u64>,
}

impl MergeAttempt {
    pub(super) fn new(right: RangeId, generation: u64, since: Mono) -> Self {
        Self { right, generation, since, reported: BTreeSet::new(), latch: None, proposed: None }
    }
}
