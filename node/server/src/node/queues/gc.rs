//! The MVCC garbage collection queue: it removes old versions from the ranges leased by this node.
//!
//! Every version that a read at or above the GC threshold can see is kept. The threshold of a range
//! is the lowest of:
//!
//! * the current time minus `gc.ttlseconds` (the longest, if its keys have several configurations),
//! * its closed timestamp, below which nothing can be written any more,
//! * the oldest read timestamp of the open transactions on any live node, for up to an hour.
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
use crdb_keys::{RangeId, Span, Timestamp, layout};
use crdb_kv::{Sender, clean_up_abandoned, contention};
use crdb_proto::kv::{self, BatchHeader, BatchRequest, request, response};
use crdb_raftstore::RangeStatus;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::MissedTickBehavior;
use tracing::debug;

use self::sweep::{Piece, Sweep, Turn};
use crate::clock::elapsed;
use crate::limits::Limits;
use crate::node::shared::{Running, Shared};

/// The sweeps of the ranges leased by this node, and the order of their turns.
#[derive(Default)]
struct Queue {
    sweeps: BTreeMap<RangeId, Sweep>,
    waiting: VecDeque<RangeId>,
    /// The ranges that are waiting or taking their turn.
    scheduled: BTreeSet<RangeId>,
    /// The oldest protected read timestamp at the last refill.
    protected: Timestamp,
}

impl Queue {
    /// Enqueues every range leased by this node.
    fn refill(&mut self, shared: &Shared, running: &Running) {
        let ranges = running.store.ranges();
        self.sweeps.retain(|id, _| {
            ranges.binary_search_by_key(&id.get(), |r| r.descriptor.range_id).is_ok()
        });
        self.protected = protected(shared);
        let leased = ranges.iter().filter(|range| range.is_leaseholder);
        let ids = leased.map(|range| RangeId(range.descriptor.range_id));
        self.waiting.extend(ids.filter(|id| self.scheduled.insert(*id)));
    }

    /// Takes the first waiting range that has work to do.
    fn pop(&mut self, shared: &Shared, running: &Running) -> Option<(RangeId, Turn)> {
        let configs = shared.span_configs.borrow().clone()?;
        while let Some(id) = self.waiting.pop_front() {
            if let Some(range) = running.store.range(id).filter(|range| range.is_leaseholder) {
                let (now, ttl) = (shared.clock.now(), kept_for(&configs, &range));
                let kept = Timestamp::new(now.wall_nanos.saturating_sub(crdb_keys::nanos(ttl)), 0);
                let closed = running.store.closed_of(id).unwrap_or_default();
                let threshold = kept.min(closed).min(self.protected);
                let sweep = self.sweeps.entry(id).or_default();
                if let Some(turn) = sweep.due(&range, threshold, (now, ttl), shared.limits()) {
                    return Some((id, turn));
                }
            }
            self.scheduled.remove(&id);
        }
        None
    }

    /// Records the outcome of a turn. A failed sweep continues after the next refill.
    fn finish(&mut self, id: RangeId, turn: Turn, outcome: Result<(), String>) {
        let continues = turn.rest.is_some() && outcome.is_ok();
        let (bytes, threshold) = (turn.removed_bytes, turn.threshold);
        match outcome {
            Ok(()) => debug!(range = %id, bytes, %threshold, continues, "collected garbage"),
            Err(error) => debug!(range = %id, error, "collects garbage later"),
        }
        self.sweeps.entry(id).or_default().finish(turn);
        if continues {
            self.waiting.push_back(id);
        } else {
            self.scheduled.remove(&id);
        }
    }
}

/// Collects garbage until the node stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let (shared, limits) = (&shared, shared.limits());
    let (mut queue, mut turns) = (Queue::default(), FuturesUnordered::new());
    let mut refilled = elapsed();
    // Tick at the shortest interval, because a TTL may be lowered between two refills.
    let mut ticks = tokio::time::interval(limits.gc_pause_min);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = shared.stop.cancelled() => return,
            Some((id, turn, outcome)) = turns.next() => queue.finish(id, turn, outcome),
            _ = ticks.tick() => {
                let configs = shared.span_configs.borrow().clone();
                if configs.is_some_and(|configs| elapsed() >= refilled + pause(limits, &configs)) {
                    refilled = elapsed();
                    queue.refill(shared, running);
                }
            }
        }
        while turns.len() < limits.gc_ranges_at_once
            && let Some((id, mut turn)) = queue.pop(shared, running)
        {
            let sharing = u32::try_from(turns.len() + 1).unwrap_or(u32::MAX);
            turns.push(async move {
                let outcome = take_turn(shared, running, id, &mut turn, sharing).await;
                (id, turn, outcome)
            });
        }
    }
}

/// Returns the interval between refills of the queue: a tenth of the shortest TTL of any zone.
fn pause(limits: &Limits, configs: &SpanConfigs) -> Duration {
    let all = Span::new(layout::KEY_MIN, layout::KEY_MAX);
    let shortest = configs.within(&all).map(|config| config.gc_ttl).min().unwrap_or_default();
    (shortest / 10).min(limits.gc_pause_max).max(limits.gc_pause_min)
}

/// Returns the GC TTL of `range`. Until it is split at a configuration boundary, a range may span
/// several configurations; the longest TTL wins, so that no key loses a version early.
fn kept_for(configs: &SpanConfigs, range: &RangeStatus) -> Duration {
    let (start, end) = (&range.descriptor.start_key, &range.descriptor.end_key);
    let span = Span::new(start.clone(), end.clone());
    configs.within(&span).map(|config| config.gc_ttl).max().unwrap_or(Duration::MAX)
}

/// Returns the lowest timestamp that open transactions on live nodes may read at, ignoring the part
/// beyond `gc_open_reads`.
fn protected(shared: &Shared) -> Timestamp {
    let now = shared.clock.now();
    let offset = crdb_keys::nanos(shared.clock.max_offset());
    let own = shared.own_stats();
    let others = shared.view.live_stats(now, elapsed());
    let reported = own.into_iter().chain(others).map(|stats| {
        let reads = stats.oldest_read.map_or(Timestamp::ZERO, Timestamp::from);
        Timestamp { wall_nanos: reads.wall_nanos.saturating_sub(offset), logical: 0 }
    });
    protected_from(reported, now, shared.limits().gc_open_reads)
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

/// Sends the commands of one turn and records their progress in `turn`. `sharing` is the number of
/// concurrent turns.
async fn take_turn(
    shared: &Arc<Shared>,
    running: &Running,
    range: RangeId,
    turn: &mut Turn,
    sharing: u32,
) -> Result<(), String> {
    let limits = shared.limits();
    for _ in 0..limits.gc_commands {
        let Some(piece) = turn.rest.clone() else { break };
        let began = elapsed();
        let Piece { start, end, bare } = piece.clone();
        let threshold = Some(turn.threshold.into());
        let base = kv::GcRequest { start, end, threshold, ..kv::GcRequest::default() };
        let max_versions = if turn.is_behind { limits.gc_catch_up_versions } else { 0 };
        let scan = kv::GcRequest { max_versions, bare, ..base.clone() };
        let mut collected = collect(shared, range, scan).await?;
        turn.removed_bytes += collected.removed_bytes;
        if !collected.dead.is_empty() {
            let clear = kv::GcRequest { clear: std::mem::take(&mut collected.dead), ..base };
            turn.removed_bytes += collect(shared, range, clear).await?.removed_bytes;
        }
        let took = elapsed().saturating_sub(began);
        let gone = clean_up(running, &collected.abandoned).await;
        // If records were removed, the command is repeated, and the repeat reports those left.
        turn.records_left |= collected.records_left && gone == 0;
        turn.rest = piece.next(collected, gone);
        if !turn.is_behind {
            tokio::time::sleep(took.saturating_mul(sharing).min(limits.gc_pace_max)).await;
        }
    }
    Ok(())
}

/// Cleans up transactions whose coordinators died, and returns how many. Unreachable ones are left
/// for a later sweep.
async fn clean_up(running: &Running, abandoned: &[kv::TxnRecord]) -> usize {
    let mut gone = 0;
    for record in abandoned {
        let sender = running.sender.as_ref() as &dyn Sender;
        match clean_up_abandoned(sender, record, *running.txns.limits()).await {
            Ok(true) => {
                gone += 1;
                debug!("cleaned up after a transaction whose coordinator is gone");
            }
            Ok(false) => debug!("a transaction that seemed abandoned goes on"),
            // Each further attempt could run into a timeout and delay other ranges.
            Err(error) => {
                debug!(%error, "cleans up after a transaction later");
                break;
            }
        }
    }
    gone
}

/// Evaluates one command on the local store. It reads for tens of milliseconds, so it runs on a
/// blocking thread and not on one that serves statements.
async fn collect(
    shared: &Arc<Shared>,
    range: RangeId,
    gc: kv::GcRequest,
) -> Result<kv::GcResponse, String> {
    let batch = BatchRequest {
        header: Some(BatchHeader { range_id: range.get(), ..BatchHeader::default() }),
        requests: vec![kv::Request { kind: Some(request::Kind::Gc(gc)) }],
    };
    let own = Arc::clone(shared);
    let served = shared.tasks.spawn_blocking(move || {
        let running = own.running.get()?;
        own.main.block_on(own.stop.run_until_cancelled(async {
            let serve = contention::serve(&running.store, batch, &*running.site);
            tokio::time::timeout(own.limits().gc_command_timeout, serve).await
        }))
    });
    let served = served.await.map_err(|error| error.to_string())?.ok_or("the node stops")?;
    let response = served.map_err(|_| "the command timed out")?;
    if let Some(error) = response.error {
        return Err(error.message);
    }
    match response.responses.into_iter().next().and_then(|response| response.kind) {
        Some(response::Kind::Gc(collected)) => Ok(collected),
        _ => Err("the answer is of another kind".into()),
    }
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
            kept_for(&configs, &range).as_secs()
        };
        assert_eq!(
            [kept("b", "c"), kept("b", "d"), kept("b", "z"), kept("e", "z")],
            [1, 60, 900, 60]
        );
        assert_eq!(pause(&Limits::default(), &configs), Limits::default().gc_pause_min);
    }

    #[test]
    fn an_open_transaction_protects_what_it_reads_for_so_long() {
        let hour = Duration::from_secs(3600);
        let protected = |reads: &[Timestamp], now| protected_from(reads.iter().copied(), now, hour);
        assert_eq!(protected(&[at(5000), at(4000)], at(6000)), at(4000));
        assert_eq!(protected(&[at(5000), at(4000)], at(8000)), at(4400));
        assert_eq!(protected(&[], at(8000)), Timestamp::ZERO, "nobody knows what is read");
    }
}
