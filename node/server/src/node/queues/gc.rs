//! Removes what no read can see any more from the ranges whose lease is here.
//!
//! What a read at the threshold or above sees is kept. The threshold of a range is the lowest of
//!
//! * the present minus `gc.ttlseconds` of its zone configuration, the longest of its keys',
//! * what the range has closed: nothing may appear below it any more,
//! * what the transactions that are open on any live node may read, see below, for an hour.
//!
//! *Protected reads.* Each node gossips the lowest timestamp its open transactions may read at, or
//! its clock if there are none, with its load, once a second. Clocks and the begin of transactions
//! only move on, so a transaction that begins after a report reads above it, less the largest
//! difference of two clocks. One that asks for a time in the past, between two reports, below the
//! threshold, is refused with an error, like any read of what was collected; it never reads a
//! wrong answer. A node that is not alive protects nothing: its transactions cannot commit.
//!
//! *Records of transactions.* Records that say COMMITTED or STAGING, whose coordinator died before
//! it cleaned up, are found by the same commands, some at a time. Their intents are resolved, in
//! whatever range, and then they are removed; one at a time, in the order found. Where some went,
//! more is looked for at once; what fails is found again by the next sweep.
//!
//! A run does a bounded piece of work. A range that was swept is left alone until enough of what it
//! holds is garbage that may go, or the threshold has moved on by a tenth of the time versions are
//! kept; and for good while nothing is written to it and no record is left in it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crdb_allocator::SpanConfigs;
use crdb_keys::encoding::next_key;
use crdb_keys::{RangeId, Span, Timestamp, layout};
use crdb_kv::{Sender, clean_up_after, contention};
use crdb_proto::kv::{self, BatchHeader, BatchRequest, request, response};
use crdb_raftstore::RangeStatus;
use tracing::debug;

use super::garbage::Garbage;
use crate::clock::elapsed;
use crate::limits::Limits;
use crate::node::shared::{Running, Shared};

/// What is known of a range that was swept.
#[derive(Clone, Debug, Default)]
struct Sweep {
    /// Threshold of the sweep under way, or the last one.
    threshold: Timestamp,
    /// Where the sweep goes on; empty when it is done.
    resume: bytes::Bytes,
    /// What of the garbage is old enough to go.
    garbage: Garbage,
    /// The last index applied when the range was looked at, and since when it is that.
    index: u64,
    unchanged_since: Timestamp,
    /// The sweep left records of transactions that were not old enough to go.
    records_left: bool,
    /// The newest write was below the threshold of the last sweep, and it is done.
    clean: bool,
}

impl Sweep {
    /// Where to sweep from, and to which threshold, if there is something to do at a range that
    /// applied `index`.
    fn due(
        &mut self,
        range: &RangeStatus,
        threshold: Timestamp,
        (now, ttl): (Timestamp, Duration),
        limits: &Limits,
    ) -> Option<(bytes::Bytes, Timestamp)> {
        self.garbage.note(now, range.stats.garbage_bytes(), ttl);
        if range.applied_index != self.index {
            self.index = range.applied_index;
            self.unchanged_since = now;
            self.clean = false;
        }
        let (start, end) = (&range.descriptor.start_key, &range.descriptor.end_key);
        if *start <= self.resume && self.resume < *end {
            return Some((self.resume.clone(), self.threshold));
        }
        let may_go = self.garbage.below(threshold);
        let much = may_go >= limits.gc_garbage_min
            && may_go >= range.stats.total_bytes() / limits.gc_garbage_part;
        let step = u64::try_from(ttl.as_nanos() / 10).unwrap_or(u64::MAX);
        let due = self.threshold.add_nanos(step) <= threshold;
        let sweeps = self.threshold < threshold && !self.clean && (much || due);
        sweeps.then(|| (start.clone(), threshold))
    }

    /// Notes how far a sweep came.
    fn swept(
        &mut self,
        threshold: Timestamp,
        resume: Option<bytes::Bytes>,
        index: u64,
        records_left: bool,
    ) {
        // A sweep that goes on remembers what its earlier parts left.
        self.records_left = records_left || !self.resume.is_empty() && self.records_left;
        self.threshold = threshold;
        let done = resume.is_none();
        self.resume = resume.unwrap_or_default();
        self.clean =
            done && !self.records_left && index == self.index && self.unchanged_since < threshold;
    }
}

/// Collects garbage until the node stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let limits = shared.limits();
    let mut sweeps: BTreeMap<RangeId, Sweep> = BTreeMap::new();
    loop {
        let began = elapsed();
        // A configuration may come to keep versions for less while this waits.
        let configs = loop {
            let configs = shared.span_configs.borrow().clone();
            if let Some(configs) = configs
                && elapsed().saturating_sub(began) >= pause(limits, &configs)
            {
                break configs;
            }
            tokio::select! {
                () = shared.stop.cancelled() => return,
                () = tokio::time::sleep(limits.gc_pause_min) => {}
            }
        };
        let ranges = running.store.ranges();
        sweeps.retain(|id, _| {
            ranges.binary_search_by_key(&id.get(), |r| r.descriptor.range_id).is_ok()
        });
        let protected = protected(&shared);
        for range in ranges.into_iter().filter(|range| range.is_leaseholder) {
            let ttl = kept_for(&configs, &range);
            let swept = tokio::select! {
                () = shared.stop.cancelled() => return,
                swept = sweep(&shared, running, &mut sweeps, &range, protected, ttl) => swept,
            };
            if let Err(error) = swept {
                debug!(range = range.descriptor.range_id, error, "collects garbage later");
            }
        }
    }
}

/// The time between two runs: a tenth of the shortest for which versions are kept anywhere.
fn pause(limits: &Limits, configs: &SpanConfigs) -> Duration {
    let all = Span::new(layout::KEY_MIN, layout::KEY_MAX);
    let shortest = configs.within(&all).map(|config| config.gc_ttl).min().unwrap_or_default();
    (shortest / 10).min(limits.gc_pause_max).max(limits.gc_pause_min)
}

/// How long versions in `range` are kept. Until it is split where its configuration ends it may
/// hold keys of several, and none of them loses a version too early.
fn kept_for(configs: &SpanConfigs, range: &RangeStatus) -> Duration {
    let (start, end) = (&range.descriptor.start_key, &range.descriptor.end_key);
    let span = Span::new(start.clone(), end.clone());
    configs.within(&span).map(|config| config.gc_ttl).max().unwrap_or(Duration::MAX)
}

/// Below this no open transaction of a live node reads, but for one that is open for very long.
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

/// The lowest of the timestamps that nodes report, of which none counts longer than `most`.
fn protected_from(
    reported: impl Iterator<Item = Timestamp>,
    now: Timestamp,
    most: Duration,
) -> Timestamp {
    let most = crdb_keys::nanos(most);
    let oldest = Timestamp { wall_nanos: now.wall_nanos.saturating_sub(most), logical: 0 };
    reported.min().map_or(Timestamp::ZERO, |reads| reads.max(oldest))
}

async fn sweep(
    shared: &Shared,
    running: &Running,
    sweeps: &mut BTreeMap<RangeId, Sweep>,
    range: &RangeStatus,
    protected: Timestamp,
    ttl: Duration,
) -> Result<(), String> {
    let id = RangeId(range.descriptor.range_id);
    let now = shared.clock.now();
    let age = crdb_keys::nanos(ttl);
    let kept = Timestamp { wall_nanos: now.wall_nanos.saturating_sub(age), logical: 0 };
    let closed = running.store.closed_of(id).unwrap_or_default();
    let known = sweeps.entry(id).or_default();
    let limit = kept.min(closed).min(protected);
    let Some((start, threshold)) = known.due(range, limit, (now, ttl), shared.limits()) else {
        return Ok(());
    };
    let mut piece = Piece { start, end: range.descriptor.end_key.clone(), bare: Vec::new() };
    let (mut removed, mut records_left) = (0, false);
    for _ in 0..shared.limits().gc_commands {
        let collected = collect(running, range, piece.clone(), threshold).await?;
        removed += collected.removed;
        known.garbage.collected(collected.removed_bytes);
        let gone = clean_up(running, &collected.abandoned).await;
        // Where the command begins again, the next one says what is left.
        records_left |= collected.records_left && gone == 0;
        match piece.next(collected, gone) {
            Some(next) => piece = next,
            None => {
                known.swept(threshold, None, range.applied_index, records_left);
                debug!(range = %id, removed, %threshold, "collected garbage");
                return Ok(());
            }
        }
    }
    known.swept(threshold, Some(piece.start), range.applied_index, records_left);
    Ok(())
}

/// What one command looks at.
#[derive(Clone, Debug, PartialEq)]
struct Piece {
    start: bytes::Bytes,
    end: bytes::Bytes,
    /// Keys that the command before left as mere deletions.
    bare: Vec<bytes::Bytes>,
}

impl Piece {
    /// What follows, once `gone` of the records that the command told are gone; `None` at the end.
    fn next(self, collected: kv::GcResponse, gone: usize) -> Option<Self> {
        let kv::GcResponse { resume, bare, .. } = collected;
        if gone > 0 {
            // It told no more than so many.
            return Some(Self { bare, ..self });
        }
        match (resume, bare.last()) {
            (Some(resume), _) => Some(Self { start: resume.start, end: resume.end, bare }),
            (None, Some(last)) => {
                let (start, end) = (last.clone(), next_key(last).into());
                Some(Self { start, end, bare })
            }
            (None, None) => None,
        }
    }
}

/// Cleans up after transactions whose coordinators died; returns after how many. Those that cannot
/// be reached stay.
async fn clean_up(running: &Running, abandoned: &[kv::TxnRecord]) -> usize {
    let mut gone = 0;
    for record in abandoned {
        let sender = running.sender.as_ref() as &dyn Sender;
        match clean_up_after(sender, record, *running.txns.limits()).await {
            Ok(true) => {
                gone += 1;
                debug!("cleaned up after a transaction whose coordinator is gone");
            }
            Ok(false) => debug!("a transaction that seemed abandoned goes on"),
            Err(error) => debug!(%error, "cleans up after a transaction later"),
        }
    }
    gone
}

async fn collect(
    running: &Running,
    range: &RangeStatus,
    Piece { start, end, bare }: Piece,
    threshold: Timestamp,
) -> Result<kv::GcResponse, String> {
    let threshold = Some(threshold.into());
    let gc = kv::GcRequest { start, end, threshold, max_versions: 0, bare };
    let header = BatchHeader { range_id: range.descriptor.range_id, ..BatchHeader::default() };
    let batch = BatchRequest {
        header: Some(header),
        requests: vec![kv::Request { kind: Some(request::Kind::Gc(gc)) }],
    };
    let response = contention::serve(&running.store, batch, &*running.site).await;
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
    use crdb_proto::kv::RangeDescriptor;
    use crdb_storage::MvccStats;

    use super::*;

    fn range(applied_index: u64) -> RangeStatus {
        let descriptor = RangeDescriptor {
            range_id: 5,
            start_key: "b".into(),
            end_key: "d".into(),
            ..RangeDescriptor::default()
        };
        RangeStatus { descriptor: Arc::new(descriptor), applied_index, ..RangeStatus::default() }
    }

    fn at(seconds: u64) -> Timestamp {
        Timestamp::new(seconds * 1_000_000_000, 0)
    }

    /// What is due at a range that applied `index`, and keeps versions for 100 s.
    fn due(
        sweep: &mut Sweep,
        index: u64,
        threshold: u64,
        now: u64,
    ) -> Option<(bytes::Bytes, Timestamp)> {
        let now = (at(now), Duration::from_secs(100));
        sweep.due(&range(index), at(threshold), now, &Limits::default())
    }

    #[test]
    fn a_range_is_swept_early_when_much_of_it_may_go() {
        let limits = Limits::default();
        let mut sweep = Sweep::default();
        let holds = |garbage: i64| {
            let stats = MvccStats { val_bytes: garbage, ..MvccStats::default() };
            RangeStatus { stats, ..range(7) }
        };
        let due = |sweep: &mut Sweep, garbage: i64, threshold: u64, now: u64| {
            let now = (at(now), Duration::from_secs(100));
            let due = sweep.due(&holds(garbage), at(threshold), now, &limits).is_some();
            if due {
                sweep.swept(at(threshold), None, 6, false);
            }
            due
        };
        assert!(due(&mut sweep, 0, 100, 200));
        assert!(!due(&mut sweep, 1 << 20, 101, 209));
        // Time for the next, whatever there is.
        assert!(due(&mut sweep, 1 << 20, 205, 305));
        // For all that is known the garbage is of 209.
        assert!(!due(&mut sweep, 1 << 20, 208, 308));
        assert!(due(&mut sweep, 1 << 20, 209, 309));
        sweep.garbage.collected(1 << 20);
        assert!(!due(&mut sweep, 0, 212, 312));
    }

    #[test]
    fn a_range_is_swept_piece_by_piece_and_left_alone_when_clean() {
        let mut sweep = Sweep::default();
        let start = |due: Option<(bytes::Bytes, Timestamp)>| due.map(|(start, _)| start);
        assert_eq!(start(due(&mut sweep, 7, 50, 150)), Some("b".into()));
        sweep.swept(at(50), Some("c".into()), 7, false);
        // The rest, with the threshold of the sweep.
        assert_eq!(due(&mut sweep, 9, 60, 160), Some(("c".into(), at(50))));
        sweep.swept(at(50), None, 9, false);
        assert_eq!(due(&mut sweep, 9, 59, 159), None);
        assert_eq!(due(&mut sweep, 9, 61, 161), Some(("b".into(), at(61))));
        sweep.swept(at(61), None, 9, false);
        // What was written since 160 is above the threshold.
        assert_eq!(start(due(&mut sweep, 9, 170, 270)), Some("b".into()));
        sweep.swept(at(170), None, 9, false);
        assert_eq!(due(&mut sweep, 9, 900, 1000), None);
        assert_eq!(start(due(&mut sweep, 10, 901, 1001)), Some("b".into()));
    }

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

    #[test]
    fn more_abandoned_records_are_looked_for_where_some_were_cleaned_away() {
        let piece = |start: &'static str, end: &'static str, bare: &[&'static str]| Piece {
            start: start.into(),
            end: end.into(),
            bare: bare.iter().map(|key| bytes::Bytes::from(*key)).collect(),
        };
        let (first, last) = (piece("b", "d", &[]), piece("c", "d", &[]));
        let span = kv::Span { start: "c".into(), end: "d".into() };
        let part = kv::GcResponse { resume: Some(span), ..kv::GcResponse::default() };
        let end = kv::GcResponse::default();
        assert_eq!(first.clone().next(part.clone(), 16), Some(first.clone()));
        assert_eq!(first.clone().next(part, 0), Some(last.clone()));
        assert_eq!(last.clone().next(end.clone(), 1), Some(last.clone()));
        // Those that nobody can clean away do not hold up the rest.
        assert_eq!(last.clone().next(end.clone(), 0), None);
        // Keys of which only a deletion is left go with the next command, if need be one for them.
        let deleted = kv::GcResponse { bare: vec!["c1".into(), "c2".into()], ..end };
        assert_eq!(last.next(deleted, 0), Some(piece("c2", "c2\0", &["c1", "c2"])));
    }

    #[test]
    fn a_range_with_records_left_is_looked_at_again() {
        let mut sweep = Sweep::default();
        assert!(due(&mut sweep, 7, 50, 150).is_some());
        // Its first half has some, its second half none.
        sweep.swept(at(50), Some("c".into()), 7, true);
        assert!(due(&mut sweep, 7, 160, 260).is_some());
        sweep.swept(at(160), None, 7, false);
        assert!(due(&mut sweep, 7, 165, 265).is_none());
        assert!(due(&mut sweep, 7, 171, 271).is_some());
        sweep.swept(at(171), None, 7, false);
        assert!(due(&mut sweep, 7, 900, 1000).is_none());
    }
}
