//! The parameters of a run, which are drawn from its seed before it starts.

use std::fmt;
use std::time::Duration;

use crdb_kv::PlantedTxnBug;
use crdb_raftstore::{Limits, PlantedBug};

use crate::rng::Rng;
use crate::time::MS;

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A bug in the stores.
    Store(PlantedBug),
    /// A bug in the gateways.
    Gateway(PlantedTxnBug),
}

impl Bug {
    /// Returns every bug that can be planted.
    pub fn all() -> impl Iterator<Item = Self> {
        let stores = PlantedBug::ALL.into_iter().map(Self::Store);
        stores.chain(PlantedTxnBug::ALL.into_iter().map(Self::Gateway))
    }

    pub(crate) fn of_store(self) -> Option<PlantedBug> {
        match self {
            Self::Store(bug) => Some(bug),
            Self::Gateway(_) => None,
        }
    }

    pub(crate) fn of_gateway(self) -> Option<PlantedTxnBug> {
        match self {
            Self::Store(_) => None,
            Self::Gateway(bug) => Some(bug),
        }
    }
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Store(bug) => bug.fmt(f),
            Self::Gateway(bug) => bug.fmt(f),
        }
    }
}

/// The options for running a seed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// A bug to plant in every node.
    pub bug: Option<Bug>,
    /// Whether to print a trace of the run.
    pub trace: bool,
}

/// The kind of fault that a run concentrates on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultProfile {
    /// All kinds of faults.
    Mixed,
    /// Repeated lease transfers under slow transactions.
    Handovers,
    /// Delayed messages to a node whose clock is behind.
    DelayedMessages,
    /// Clients cancel slow statements and roll back to a savepoint.
    Cancellations,
    /// A few persistent faults, during which the ranges must serve and be repaired; see `outage`.
    Outage,
    /// One node or link that half works; see `gray`.
    GrayFailure,
}

/// The network latency between nodes during the fault phase.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Distance {
    pub(crate) round_trip: u64,
    /// The only distant node. If `None`, all nodes are distant from each other.
    pub(crate) node: Option<usize>,
}

impl Distance {
    fn draw(rng: &mut Rng, stores: usize) -> Self {
        let node = rng.chance(75).then(|| rng.index(stores));
        Self { round_trip: rng.within(20 * MS..300 * MS), node }
    }

    /// The time that a message takes from one node to another.
    pub(crate) fn one_way_latency(self, from: usize, to: usize) -> u64 {
        let far = self.node.is_none_or(|node| node == from || node == to);
        if far { self.round_trip / 2 } else { 0 }
    }
}

/// The parameters of a run. Times are in nanoseconds.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) profile: FaultProfile,
    pub(crate) stores: usize,
    pub(crate) clients: usize,
    pub(crate) keys_per_range: usize,
    /// The maximum pause of a client between two operations.
    pub(crate) think: u64,
    /// The minimum and maximum delay of a message.
    pub(crate) delay: (u64, u64),
    pub(crate) distance: Distance,
    /// The time that a snapshot takes while faults happen, as if its range were large.
    pub(crate) snapshot_time: u64,
    /// The downtime after which a store counts as dead.
    pub(crate) dead_after: u64,
    /// The percentages of messages that are dropped and duplicated.
    pub(crate) drop: u32,
    pub(crate) duplicate: u32,
    /// The maximum duration of a disk sync.
    pub(crate) sync: u64,
    /// Largest lead of one wall clock over another.
    pub(crate) offset: u64,
    /// Longest pause between two faults.
    pub(crate) fault_gap: u64,
    /// The duration of the fault phase.
    pub(crate) faulty: u64,
    /// The maximum duration of an evaluation's occasional long pause at a yield point.
    pub(crate) long_pause: u64,
    /// The percentage of reads at a timestamp chosen by the client.
    pub(crate) timed_reads: u32,
    /// Whether the run has no lease transfers, so that the oracle can compare the leases'
    /// intervals. A stalled sync ends that.
    pub(crate) steady: bool,
    pub(crate) global_reads: bool,
    /// The percentage of requests for which the gateway's cached leaseholder is set to a random
    /// store.
    pub(crate) stray: u32,
    /// Whether clients may read at timestamps ahead of every clock, which forwards the clocks.
    pub(crate) future_reads: bool,
    /// The number of transaction clients, their keys and accounts, and their workload.
    pub(crate) txn_clients: usize,
    pub(crate) txn_keys: usize,
    pub(crate) accounts: usize,
    pub(crate) mix: WorkloadMix,
    /// The maximum timeout after which a client abandons a transaction.
    pub(crate) txn_timeout: u64,
    /// The timeout for a gateway's request to a range, including retries.
    pub(crate) call_timeout: u64,
    /// The maximum timeout after which a client abandons an operation.
    pub(crate) op_timeout: u64,
    /// The lag of the closed timestamp.
    pub(crate) closed_target: u64,
    /// The limits of the stores.
    pub(crate) limits: Limits,
    /// The limits of evaluations and of gateways.
    pub(crate) storage: crdb_storage::Limits,
    pub(crate) kv: crdb_kv::Limits,
}

impl Plan {
    pub(crate) fn new(rng: &mut Rng) -> Self {
        let rough = rng.chance(30);
        // Clock offsets of zero, below the maximum, at the maximum, or beyond it.
        let offset = match rng.index(4) {
            0 => 0,
            1 => 250 * MS,
            2 => 500 * MS,
            _ => 900 * MS,
        };
        let mixed = Self {
            profile: FaultProfile::Mixed,
            stores: 3 + rng.index(3) * usize::from(rng.chance(50)),
            clients: 2 + rng.index(3),
            keys_per_range: 1 + rng.index(3),
            think: [10, 40, 120].get(rng.index(3)).copied().unwrap_or(40) * MS,
            delay: (MS / 10, if rough { 40 * MS } else { 3 * MS }),
            distance: Distance::default(),
            snapshot_time: 0,
            dead_after: 3_000 * MS,
            drop: if rough { 5 } else { 0 },
            duplicate: if rough { 5 } else { 1 },
            sync: if rng.chance(20) { 30 * MS } else { MS },
            offset,
            fault_gap: rng.within(200 * MS..900 * MS),
            faulty: rng.within(4_000 * MS..8_000 * MS),
            long_pause: if rng.chance(30) { 1_500 * MS } else { 20 * MS },
            timed_reads: if rng.chance(50) { 30 } else { 5 },
            steady: rng.chance(50),
            global_reads: false,
            stray: 25,
            future_reads: rng.chance(30),
            txn_clients: if rng.chance(15) { 0 } else { 1 + rng.index(4) },
            txn_keys: 3 + rng.index(8),
            accounts: 3,
            mix: mix(rng),
            txn_timeout: if rng.chance(20) { 1_500 * MS } else { 12_000 * MS },
            call_timeout: if rng.chance(20) { 10_000 * MS } else { 2_200 * MS },
            op_timeout: if rng.chance(20) { 800 * MS } else { 3_000 * MS },
            closed_target: 3_000 * MS,
            limits: if rng.chance(60) { short_logs() } else { Limits::default() },
            storage: crdb_storage::Limits::default(),
            kv: crdb_kv::Limits::default(),
        };
        let mixed = if rng.chance(70) { mixed.draw_limits(rng) } else { mixed };
        let mixed = if rng.chance(20) { mixed.with_many_keys(rng) } else { mixed };
        let plan = match rng.index(100) {
            85.. => mixed.with_high_latency(rng),
            0..15 => mixed.with_handovers(rng),
            15..30 => mixed.with_delayed_messages(rng),
            30..40 => mixed.with_cancellations(),
            _ => {
                let cancel = if rng.chance(50) { 25 } else { 0 };
                Self { mix: WorkloadMix { cancel, ..mixed.mix }, ..mixed }
            }
        };
        // Rebalancing transfers leases too.
        let balance_moves_max = if plan.steady { 0 } else { plan.limits.balance_moves_max };
        Self { limits: Limits { balance_moves_max, ..plan.limits }, ..plan }
    }

    /// Adapts the plan to an outage on `stores` stores. There are no other faults, so that nothing
    /// else can explain an unavailable range.
    pub(crate) fn with_outage(self, rng: &mut Rng, stores: usize) -> Self {
        let limits = Limits {
            log_bytes_lag_max: Limits::default().log_bytes_lag_max,
            // Scaled down, because a run has a hundredth of the load of a busy production range.
            caught_up_entries: rng.within(1..4),
            catch_up_timeout: Duration::from_secs(5),
            voter_catch_up_timeout: Duration::from_secs(rng.within(5..10)),
            stalled_store_backoff: Duration::from_secs(rng.within(2..10)),
            // Fewer than a store has ranges, so that some replicas are parked.
            campaigns_per_tick_max: 2,
            wakes_per_tick_max: 1,
            ..short_logs()
        };
        Self {
            profile: FaultProfile::Outage,
            stores,
            clients: 2,
            txn_clients: self.txn_clients.min(1),
            think: 400 * MS,
            distance: if rng.chance(60) {
                Distance::draw(rng, stores)
            } else {
                Distance::default()
            },
            snapshot_time: if rng.chance(75) { rng.within(1_000 * MS..8_000 * MS) } else { 0 },
            dead_after: rng.within(3_000 * MS..10_000 * MS),
            offset: self.offset.min(250 * MS),
            limits,
            ..self.high_contention()
        }
    }

    /// Adapts the plan to a gray failure. Nothing else may explain a slow request.
    pub(crate) fn with_gray_failure(self, rng: &mut Rng) -> Self {
        Self {
            profile: FaultProfile::GrayFailure,
            stores: if rng.chance(60) { 3 } else { 5 },
            txn_clients: 1,
            think: 400 * MS,
            distance: Distance::default(),
            snapshot_time: 0,
            offset: self.offset.min(10 * MS),
            fault_gap: rng.within(1_000 * MS..2_000 * MS),
            long_pause: 0,
            stray: 0,
            call_timeout: 10_000 * MS,
            limits: Limits::default(),
            ..self.high_contention()
        }
    }

    /// Makes ranges quiesce at once, and leaves them unused for long enough that faults meet them
    /// in every stage of quiescence.
    pub(crate) fn with_quiescence(self, rng: &mut Rng) -> Self {
        let limits = Limits {
            queue_ticks: 1,
            quiesce_after: Duration::from_nanos(rng.within(0..300 * MS)),
            quiescing_ranges_max: 1 + rng.index(8),
            ..self.limits
        };
        if self.profile != FaultProfile::Mixed {
            return Self { limits, ..self };
        }
        // Short enough for slow writes to fall behind it, and for followers to serve many reads.
        let closed_target = rng.within(20 * MS..600 * MS);
        Self {
            limits,
            closed_target,
            mix: WorkloadMix { as_of: 60, as_of_age: 3 * closed_target, ..self.mix },
            think: rng.within(300 * MS..2_000 * MS),
            fault_gap: self.fault_gap * 2,
            faulty: self.faulty * 3,
            ..self
        }
    }

    /// Adds distant nodes and slow snapshots to the other faults.
    fn with_high_latency(self, rng: &mut Rng) -> Self {
        let distance = Distance::draw(rng, self.stores);
        Self { distance, snapshot_time: rng.within(0..3_000 * MS), ..self }
    }

    /// Adapts the plan to a run with merges.
    pub(crate) fn with_merges(self, rng: &mut Rng) -> Self {
        // A merge needs all replicas, so some runs have few faults besides those aimed at merges.
        let fault_gap = if rng.chance(50) { self.fault_gap * 4 } else { self.fault_gap };
        // A timeout below that of an election ends while a proposed merge is still undecided.
        let merge_timeout = Duration::from_millis(rng.pick(&[100, 300, 1_000]).unwrap_or_default());
        Self { fault_gap, limits: Limits { merge_timeout, ..self.limits }, ..self }
    }

    /// Makes the transactions keep a foreign key among `txn_keys` keys; see `txn::foreign_key`.
    pub(crate) fn with_foreign_key(self, txn_keys: usize) -> Self {
        let mix = WorkloadMix {
            foreign_key: true,
            across: true,
            read_committed: 70,
            read_only: 0,
            as_of: 0,
            bank: 0,
            single: 0,
            steps: self.mix.steps.min(6),
            ..self.mix
        };
        Self { mix, txn_clients: 4, txn_keys, ..self }
    }

    /// Draws the storage and gateway limits at random, often so small that a run with short values
    /// reaches them.
    fn draw_limits(self, rng: &mut Rng) -> Self {
        let mut below = |number: u64| rng.within(0..number);
        let storage = crdb_storage::Limits::draw(&mut below);
        Self { storage, kv: crdb_kv::Limits::draw(&mut below), ..self }
    }

    /// Makes transactions write many keys.
    fn with_many_keys(self, rng: &mut Rng) -> Self {
        let mix = WorkloadMix { steps: 20 + rng.index(40), ..self.mix };
        Self { mix, txn_keys: 20 + rng.index(40), think: 10 * MS, ..self }
    }

    /// Runs many transactions on few keys, with few other disturbances.
    fn high_contention(self) -> Self {
        Self {
            clients: 1,
            txn_clients: 4,
            txn_keys: 3,
            think: 10 * MS,
            delay: (MS / 10, 3 * MS),
            drop: 0,
            sync: MS,
            long_pause: 20 * MS,
            steady: false,
            future_reads: false,
            txn_timeout: 12_000 * MS,
            mix: WorkloadMix { across: true, rollback: 1, steps: 3, ..self.mix },
            ..self
        }
    }

    fn with_handovers(self, rng: &mut Rng) -> Self {
        let mix =
            WorkloadMix { delay_commit: 70, locking: 0, single: 0, read_committed: 0, ..self.mix };
        let fault_gap = rng.within(100 * MS..300 * MS);
        let offset = self.offset.min(250 * MS);
        let plan = Self { profile: FaultProfile::Handovers, offset, fault_gap, ..self };
        let plan = plan.high_contention();
        Self { mix: WorkloadMix { across: true, rollback: 1, steps: 3, ..mix }, ..plan }
    }

    fn with_delayed_messages(self, rng: &mut Rng) -> Self {
        let fault_gap = rng.within(500 * MS..1_200 * MS);
        let offset = 500 * MS;
        let plan = Self { profile: FaultProfile::DelayedMessages, offset, fault_gap, ..self }
            .high_contention();
        // Short writes, and many reads that take no locks.
        let mix = WorkloadMix {
            read_only: 60,
            as_of: 0,
            bank: 10,
            single: 45,
            locking: 0,
            flush: 0,
            delay_commit: 0,
            ..plan.mix
        };
        Self { mix, txn_keys: 6, ..plan }
    }

    fn with_cancellations(self) -> Self {
        let plan = Self { profile: FaultProfile::Cancellations, ..self }.high_contention();
        // Writes that are flushed before the commit and wait for locks.
        let mix = WorkloadMix {
            read_committed: 0,
            read_only: 0,
            as_of: 0,
            bank: 0,
            single: 0,
            locking: 50,
            flush: 100,
            savepoint: 100,
            delay_commit: 30,
            cancel: 50,
            steps: 8,
            ..plan.mix
        };
        Self { mix, ..plan }
    }
}

fn mix(rng: &mut Rng) -> WorkloadMix {
    let mut often = |usual: u32, seldom: u32| if rng.chance(50) { usual } else { seldom };
    WorkloadMix {
        read_committed: often(40, 0),
        read_only: often(15, 2),
        as_of: often(10, 0),
        as_of_age: 6_000 * MS,
        bank: often(20, 60),
        single: often(10, 0),
        locking: often(40, 5),
        flush: often(60, 0),
        savepoint: often(80, 0),
        rollback: often(8, 1),
        delay_commit: often(25, 3),
        large: often(30, 0),
        steps: if rng.chance(50) { 3 } else { 8 },
        across: rng.chance(65),
        cancel: 0,
        foreign_key: false,
    }
}

/// Returns log limits that the few commands of a run reach. A node that was down for a while then
/// needs a snapshot, and appends are read from disk instead of the cache.
fn short_logs() -> Limits {
    Limits {
        log_bytes_stale: 200,
        log_bytes_max: 500,
        log_bytes_lag_max: 500,
        entry_cache_bytes: 300,
        snapshot_chunk_bytes: 200,
        // Short intervals, because a run lasts only seconds.
        queue_scan_interval: Duration::from_secs(1),
        load_sample_interval: Duration::from_millis(200),
        balance_interval: Duration::from_millis(300),
        ..Limits::default()
    }
}

/// The mix of the transaction workload. The `u32` fields are percentages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkloadMix {
    pub(crate) read_committed: u32,
    pub(crate) read_only: u32,
    pub(crate) as_of: u32,
    /// The maximum age of a historical read's timestamp.
    pub(crate) as_of_age: u64,
    pub(crate) bank: u32,
    pub(crate) single: u32,
    pub(crate) locking: u32,
    pub(crate) flush: u32,
    pub(crate) savepoint: u32,
    pub(crate) rollback: u32,
    /// Transactions that pause before their commit.
    pub(crate) delay_commit: u32,
    /// Operations that are cancelled while they wait, as when a statement is cancelled.
    pub(crate) cancel: u32,
    /// Values of more than a few bytes.
    pub(crate) large: u32,
    pub(crate) steps: usize,
    /// Whether one transaction may use the keys of all groups.
    pub(crate) across: bool,
    /// Whether the keys are the rows of a foreign key, which all writes must keep.
    pub(crate) foreign_key: bool,
}

/// Whether the run of `seed` draws zone configurations.
pub(crate) fn has_zone_configs(seed: u64) -> bool {
    seed.is_multiple_of(8)
}

/// Whether the run of `seed` turns global reads on, and then off and on at random.
pub(crate) fn has_global_reads(seed: u64) -> bool {
    seed % 13 == 4
}

/// Whether the run of `seed` concentrates on quiescence.
pub(crate) fn has_quiescence(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

/// Whether the random faults of `seed` include stalled disks, isolated stores and late connections.
pub(crate) fn has_stalls(seed: u64) -> bool {
    seed % 7 >= 5
}
