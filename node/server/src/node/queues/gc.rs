//! The MVCC garbage collection queue: it removes old versions from the ranges leased by this node.
//!
//! Every version that a read at or above the GC threshold can see is kept. The threshold of a range
//! is the lowest of:
//!
//! * the current time minus `gc.ttlseconds` (the longest, if its keys have several configurations),
//! * its closed timestamp, below which nothing can be written any more,
//! * the oldest read timestamp of the open transactions on any live node, for up to an hour,
//! * the protected timestamps of its keys, and the time at which this node last read those records.
//!
//! *Protected reads.* Once a second, each node gossips the lowest timestamp at which its open
//! transactions may read, or its clock if it has none. Clocks only move forward, so a transaction
//! that begins after a report reads above it, minus the maximum clock offset. A historical read
//! that begins between two reports may fall below the threshold. It then fails with an error, and
//! never returns a wrong result. A node that is not live protects nothing, because its transactions
//! cannot commit.
//!
//! *Transaction records.* GC commands also return a limited number of old records whose
//! coordinators died before cleaning up. Their intents are resolved in all ranges, and then the
//! records are removed. If any were removed, the same keys are scanned again for more. The next
//! sweep retries failures.
//!
//! *Scheduling.* A sweep is one pass over a range; [`sweep`] decides when one is due. It runs in
//! turns of a few commands. A range with an unfinished sweep goes to the back of the queue, and a
//! few ranges take their turns concurrently.
//!
//! *Pacing.* Commands are evaluated on blocking threads. Each is followed by a pause of its own
//! duration times the number of concurrent turns. A range whose writers outrun that pace gets
//! larger commands and no pauses until it has caught up.

mod garbage;
mod sweep;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crdb_allocator::SpanConfigs;
use crdb_keys::hlc::Clock;
use crdb_keys::{RangeId, Span, Timestamp, layout};
use crdb_kv::{DistSender, clean_up_abandoned};
use crdb_proto::kv::{self, BatchHeader, BatchRequest, request, response};
use crdb_raftstore::RangeStatus;
use crdb_sql::{Protections, SqlNode};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::MissedTickBehavior;
use tracing::debug;

use self::sweep::{GcSpan, Sweep, Turn};
use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::limits::Limits;
use crate::node::span_configs::LatestSpanConfigs;
use crate::node::store::admission::Admission;
use crate::node::store::engine::DiskStore;
use crate::node::store::evaluator::Evaluator;
use crate::node::store::stats::StatsSource;
use crate::node::tasks::Tasks;

/// The sweeps of the ranges leased by this node, and the order of their turns.
#[derive(Default)]
struct Schedule {
    sweeps: BTreeMap<RangeId, Sweep>,
    waiting: VecDeque<RangeId>,
    /// The ranges that are waiting or taking their turn.
    scheduled: BTreeSet<RangeId>,
    /// The oldest protected read timestamp at the last refill.
    protected: Timestamp,
    /// The protected timestamps of backups, as last read.
    protections: Protections,
}

impl Schedule {
    /// Enqueues every range leased by this node.
    fn refill(&mut self, gc: &GcQueue) {
        let ranges = gc.store.ranges();
        self.sweeps.retain(|id, _| {
            ranges.binary_search_by_key(&id.get(), |r| r.descriptor.range_id).is_ok()
        });
        self.protected = gc.oldest_protected_read();
        let leased = ranges.iter().filter(|range| range.is_leaseholder);
        let ids = leased.map(|range| RangeId(range.descriptor.range_id));
        self.waiting.extend(ids.filter(|id| self.scheduled.insert(*id)));
    }

    /// Takes the first waiting range that has work to do.
    fn pop(&mut self, gc: &GcQueue) -> Option<(RangeId, Turn)> {
        let configs = gc.span_configs.get()?;
        while let Some(id) = self.waiting.pop_front() {
            if let Some(range) = gc.store.range(id).filter(|range| range.is_leaseholder) {
                let (now, ttl) = (gc.clock.now(), gc_ttl_of(&configs, &range));
                let kept = Timestamp::new(now.wall_nanos.saturating_sub(crdb_keys::nanos(ttl)), 0);
                let closed = gc.store.closed_timestamp_of(id).unwrap_or_default();
                let threshold = kept.min(closed).min(self.threshold_limit(&range));
                let sweep = self.sweeps.entry(id).or_default();
                if let Some(turn) = sweep.next_turn(&range, threshold, (now, ttl), &gc.limits) {
                    return Some((id, turn));
                }
            }
            self.scheduled.remove(&id);
        }
        None
    }

    /// Returns the highest threshold of `range` that open transactions and backups allow.
    fn threshold_limit(&self, range: &RangeStatus) -> Timestamp {
        let (start, end) = (&range.descriptor.start_key, &range.descriptor.end_key);
        self.protections.threshold_limit(&Span::new(start.clone(), end.clone())).min(self.protected)
    }

    /// Records the outcome of a turn. A failed sweep continues after the next refill.
    fn finish(&mut self, id: RangeId, turn: Turn, outcome: Result<(), String>) {
        let continues = turn.remaining.is_some() && outcome.is_ok();
        let (bytes, threshold) = (turn.removed_bytes, turn.threshold);
        match outcome {
            Ok(()) => debug!(range = %id, bytes, %threshold, continues, "collected garbage"),
            Err(error) => debug!(range = %id, error, "garbage collection failed; will retry"),
        }
        self.sweeps.entry(id).or_default().finish(turn);
        if continues {
            self.waiting.push_back(id);
        } else {
            self.scheduled.remove(&id);
        }
    }
}

/// The queue that collects MVCC garbage.
pub(crate) struct GcQueue {
    pub(crate) store: DiskStore,
    pub(crate) evaluator: Arc<Evaluator>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) span_configs: LatestSpanConfigs,
    pub(crate) stats: Arc<StatsSource>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
    pub(crate) tasks: Tasks,
    pub(crate) limits: Limits,
    pub(crate) kv_limits: crdb_kv::Limits,
}

impl GcQueue {
    pub(crate) async fn run(self) {
        let (gc, limits) = (&self, &self.limits);
        let (mut schedule, mut turns) = (Schedule::default(), FuturesUnordered::new());
        let (mut refilled, mut reads) = (elapsed(), FuturesUnordered::new());
        // Tick at the shortest interval, because a TTL may be lowered between two refills.
        let mut ticks = tokio::time::interval(limits.gc_pause_min);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some((id, turn, outcome)) = turns.next() => schedule.finish(id, turn, outcome),
                Some(read) = reads.next() => match read {
                    Ok(protections) => schedule.protections = protections,
                    Err(error) => debug!(%error, "cannot read the protected timestamps"),
                },
                _ = ticks.tick() => {
                    let configs = self.span_configs.get();
                    let interval = configs.map(|configs| refill_interval(limits, &configs));
                    if interval.is_some_and(|interval| elapsed() >= refilled + interval) {
                        refilled = elapsed();
                        schedule.refill(gc);
                        if reads.is_empty() {
                            reads.push(self.sql.backups.protections());
                        }
                    }
                }
            }
            while turns.len() < limits.gc_ranges_at_once
                && let Some((id, mut turn)) = schedule.pop(gc)
            {
                let concurrent_turns = u32::try_from(turns.len() + 1).unwrap_or(u32::MAX);
                turns.push(async move {
                    let outcome = gc.run_turn(id, &mut turn, concurrent_turns).await;
                    (id, turn, outcome)
                });
            }
        }
    }

    /// Returns the lowest timestamp that open transactions on live nodes may read at, but no
    /// more than `gc_open_reads` ago.
    fn oldest_protected_read(&self) -> Timestamp {
        let now = self.clock.now();
        let offset = crdb_keys::nanos(self.clock.max_offset());
        let own = self.stats.read();
        let others = self.view.live_stats(now, elapsed());
        let reported = std::iter::once(own).chain(others).map(|stats| {
            let reads = stats.oldest_read.map_or(Timestamp::ZERO, Timestamp::from);
            Timestamp { wall_nanos: reads.wall_nanos.saturating_sub(offset), logical: 0 }
        });
        protected_from(reported, now, self.limits.gc_open_reads)
    }

    /// Sends the commands of one turn and records their progress in `turn`.
    async fn run_turn(
        &self,
        range: RangeId,
        turn: &mut Turn,
        concurrent_turns: u32,
    ) -> Result<(), String> {
        let limits = &self.limits;
        let (range_id, range_generation) = (range.get(), turn.generation);
        let header = &BatchHeader { range_id, range_generation, ..BatchHeader::default() };
        for _ in 0..limits.gc_commands {
            let Some(span) = turn.remaining.clone() else { break };
            let began = elapsed();
            let GcSpan { start, end, bare } = span.clone();
            let threshold = Some(turn.threshold.into());
            let base = kv::GcRequest { start, end, threshold, ..kv::GcRequest::default() };
            let max_versions = if turn.is_behind { limits.gc_catch_up_versions } else { 0 };
            let scan = kv::GcRequest { max_versions, bare, ..base.clone() };
            let mut collected = self.collect(header, scan).await?;
            turn.removed_bytes += collected.removed_bytes;
            if !collected.dead.is_empty() {
                let clear = kv::GcRequest { clear: std::mem::take(&mut collected.dead), ..base };
                turn.removed_bytes += self.collect(header, clear).await?.removed_bytes;
            }
            let took = elapsed().saturating_sub(began);
            let removed = self.clean_up(&collected.abandoned).await;
            // If records were removed, the command is repeated, and the repeat reports those left.
            turn.records_left |= collected.records_left && removed == 0;
            turn.remaining = span.next(collected, removed);
            if !turn.is_behind {
                tokio::time::sleep(took.saturating_mul(concurrent_turns).min(limits.gc_pace_max))
                    .await;
                self.admission.admit().await;
            }
        }
        Ok(())
    }

    /// Cleans up transactions whose coordinators died, and returns how many. Unreachable ones are
    /// left for a later sweep.
    async fn clean_up(&self, abandoned: &[kv::TxnRecord]) -> usize {
        let mut removed = 0;
        for record in abandoned {
            let sender = self.sender.as_ref();
            match clean_up_abandoned(sender, record, self.kv_limits).await {
                Ok(true) => {
                    removed += 1;
                    debug!("cleaned up after a transaction whose coordinator died");
                }
                Ok(false) => debug!("a transaction that seemed abandoned is still running"),
                // Each further attempt could run into a timeout and delay other ranges.
                Err(error) => {
                    debug!(%error, "cannot clean up a transaction; will retry");
                    break;
                }
            }
        }
        removed
    }

    /// Evaluates one command on the local store. It reads for tens of milliseconds, so it runs on a
    /// blocking thread and not on one that serves statements.
    async fn collect(
        &self,
        header: &BatchHeader,
        gc: kv::GcRequest,
    ) -> Result<kv::GcResponse, String> {
        let batch = BatchRequest {
            header: Some(header.clone()),
            requests: vec![kv::Request { kind: Some(request::Kind::Gc(gc)) }],
        };
        let (evaluator, tasks) = (Arc::clone(&self.evaluator), self.tasks.clone());
        let timeout = self.limits.gc_command_timeout;
        let served = self.tasks.tracker.spawn_blocking(move || {
            let evaluate = async { tokio::time::timeout(timeout, evaluator.evaluate(batch)).await };
            tasks.main.block_on(tasks.stop.run_until_cancelled(evaluate))
        });
        let served =
            served.await.map_err(|error| error.to_string())?.ok_or("the node is stopping")?;
        let response = served.map_err(|_| "the command timed out")?;
        if let Some(error) = response.error {
            return Err(error.message);
        }
        match response.responses.into_iter().next().and_then(|response| response.kind) {
            Some(response::Kind::Gc(collected)) => Ok(collected),
            _ => Err("unexpected response type".into()),
        }
    }
}

/// Returns the interval between refills of the queue: a tenth of the shortest TTL of any zone.
fn refill_interval(limits: &Limits, configs: &SpanConfigs) -> Duration {
    let all = Span::new(layout::KEY_MIN, layout::KEY_MAX);
    let shortest = configs.within(&all).map(|config| config.gc_ttl).min().unwrap_or_default();
    (shortest / 10).min(limits.gc_pause_max).max(limits.gc_pause_min)
}

/// Returns the GC TTL of `range`. Until it is split at a configuration boundary, a range may span
/// several configurations; the longest TTL wins, so that no key loses a version early.
fn gc_ttl_of(configs: &SpanConfigs, range: &RangeStatus) -> Duration {
    let (start, end) = (&range.descriptor.start_key, &range.descriptor.end_key);
    let span = Span::new(start.clone(), end.clone());
    configs.within(&span).map(|config| config.gc_ttl).max().unwrap_or(Duration::MAX)
}

/// Returns the lowest of the reported timestamps, but no more than `most` before `now`.
fn protected_from(
    reported: impl Iterator<Item = Timestamp>,
    now: Timestamp,
    most: Duration,
) -> Timestamp {
    let most = crdb_keys::nanos(most);
    let oldest = Timestamp { wall_nanos: now.wall_nanos.saturating_sub(most), logical: 0 };
    reported.min().map_or(Timestamp::ZERO, |reads| reads.max(oldest))
}

#[cfg(test)]
mod tests {
    use crdb_allocator::SpanConfig;

    use super::sweep::tests::{at, range};
    use super::*;

    #[test]
    fn a_range_keeps_versions_for_the_longest_of_its_configurations() {
        let config =
            |seconds| SpanConfig { gc_ttl: Duration::from_secs(seconds), ..SpanConfig::default() };
        let spans = [(Span::new("b", "c"), config(1)), (Span::new("d", "e"), config(900))];
        let configs = SpanConfigs::new(config(60), spans);
        let kept = |start: &'static str, end: &'static str| {
            let mut range = range(7);
            let descriptor = Arc::make_mut(&mut range.descriptor);
            (descriptor.start_key, descriptor.end_key) = (start.into(), end.into());
            gc_ttl_of(&configs, &range).as_secs()
        };
        assert_eq!(
            [kept("b", "c"), kept("b", "d"), kept("b", "z"), kept("e", "z")],
            [1, 60, 900, 60]
        );
        assert_eq!(refill_interval(&Limits::default(), &configs), Limits::default().gc_pause_min);
    }

    #[test]
    fn a_range_is_collected_only_up_to_its_protections_and_their_last_read() {
        let limit = |protections: &Protections, start: &'static str, end: &'static str| {
            let mut range = range(7);
            let descriptor = Arc::make_mut(&mut range.descriptor);
            (descriptor.start_key, descriptor.end_key) = (start.into(), end.into());
            let protections = protections.clone();
            Schedule { protected: at(900), protections, ..Schedule::default() }
                .threshold_limit(&range)
        };
        assert_eq!(limit(&Protections::default(), "a", "z"), Timestamp::ZERO, "never read");
        let records = [(at(100), vec![Span::new("c", "e")]), (at(200), vec![Span::new("d", "g")])];
        let read = Protections::new(at(500), records);
        let ranges = [("a", "c"), ("a", "d"), ("d", "f"), ("e", "z"), ("g", "z")];
        assert_eq!(
            ranges.map(|(start, end)| limit(&read, start, end)),
            [500, 100, 100, 200, 500].map(at)
        );
        assert_eq!(limit(&Protections::new(at(950), []), "a", "z"), at(900));
    }

    #[test]
    fn an_open_transaction_protects_its_reads_for_a_limited_time() {
        let hour = Duration::from_secs(3600);
        let protected = |reads: &[Timestamp], now| protected_from(reads.iter().copied(), now, hour);
        assert_eq!(protected(&[at(5000), at(4000)], at(6000)), at(4000));
        assert_eq!(protected(&[at(5000), at(4000)], at(8000)), at(4400));
        assert_eq!(
            protected(&[], at(8000)),
            Timestamp::ZERO,
            "without reports, everything is protected"
        );
    }
}
