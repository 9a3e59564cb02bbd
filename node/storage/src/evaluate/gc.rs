//! Removal of what no read can see any more.
//!
//! Of each key the newest version at or below the threshold stays, since reads at the threshold
//! see it, and all above it. What is older goes. If the version that would stay is a tombstone it
//! hides nothing once the older ones are gone, and goes with the last of them, never before; or, if
//! no version is left then, with a later command. Nobody waits for a collection but where a key
//! goes as a whole: whoever writes it at the same time counts it as one that is there. So the
//! caller hears of such keys, and names them in the next request, which has their latches.
//!
//! Intents are not touched. Records go only where their absence says the same: those of
//! transactions that were aborted, or given up, and are too old to make a record again. A COMMITTED
//! record says what its absence does not, and a STAGING one may: those that nobody seems to care
//! for any more are told to the caller, which resolves the intents first and removes the record
//! then.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp, encoding};
use crdb_proto::kv::{self, TxnStatus};

use super::record::{EXPIRES_AFTER, RECORD_WINDOW, after};
use super::{EvalError, Evaluation, check_span, invalid};
use crate::lock::{self, Lock};
use crate::mvcc::{self, Direction};
use crate::{Family, Limits, MvccStats, Reader};

/// Silence after which nobody will clean up after a transaction. A record is made within
/// [`RECORD_WINDOW`] after the begin, and says when its coordinator was heard of last, with the
/// commit at the latest; so another window has passed since then, in which a coordinator that got
/// no answer asked the record, or gave up asking.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(2 * RECORD_WINDOW.as_secs());

/// The versions that go.
struct Sweep {
    threshold: Timestamp,
    limits: Limits,
    max_versions: u64,
    /// The key being looked at.
    key: Vec<u8>,
    /// Whether it has a version above the threshold.
    newer: bool,
    /// Whether the version of it that reads at the threshold see was found.
    covered: bool,
    /// That version, if it is a tombstone.
    tombstone: Option<Timestamp>,
    doomed: Vec<Bytes>,
    /// Keys of which nothing but a tombstone is left.
    bare: Vec<Key>,
    /// Bytes of the keys of both.
    bytes: usize,
    /// What is gone of the statistics.
    gone: MvccStats,
    looked_at: u64,
    /// Where the next command goes on.
    resume: Option<Key>,
}

impl Sweep {
    fn visit(&mut self, key: &[u8], at: Timestamp, value: Option<&[u8]>) -> ControlFlow<()> {
        if key != self.key {
            self.end_of_key();
            if self.is_full() || self.looked_at >= self.limits.gc_looked_at {
                self.resume = Some(Bytes::copy_from_slice(key));
                return ControlFlow::Break(());
            }
            self.key.clear();
            self.key.extend_from_slice(key);
            (self.newer, self.covered) = (false, false);
        }
        self.looked_at += 1;
        if at > self.threshold {
            self.newer = true;
            return ControlFlow::Continue(());
        }
        if !self.covered {
            self.covered = true;
            self.tombstone = value.is_none().then_some(at);
            return ControlFlow::Continue(());
        }
        if self.is_full() {
            // The key has more; a tombstone hides them until they are gone.
            self.resume = Some(Bytes::copy_from_slice(key));
            return ControlFlow::Break(());
        }
        self.doom(at, value.map_or(0, <[u8]>::len));
        ControlFlow::Continue(())
    }

    /// Of the versions at or below the threshold none is left but the tombstone, if it is one.
    fn end_of_key(&mut self) {
        match self.tombstone.take() {
            Some(at) if self.newer => self.doom(at, 0),
            Some(_) => {
                self.bytes += self.key.len();
                self.bare.push(Bytes::copy_from_slice(&self.key));
            }
            None => {}
        }
    }

    fn doom(&mut self, at: Timestamp, value: usize) {
        let version = mvcc::version_key(&self.key, at);
        self.bytes += version.len();
        self.gone += MvccStats::of_versions(1, value);
        self.doomed.push(version);
    }

    fn is_full(&self) -> bool {
        let found = self.doomed.len() + self.bare.len();
        found as u64 >= self.max_versions || self.bytes >= self.limits.gc_bytes
    }
}

impl<R: Reader> Evaluation<'_, R> {
    pub(super) fn gc(&mut self, gc: &kv::GcRequest) -> Result<kv::GcResponse, EvalError> {
        let span = check_span(&gc.start, &gc.end)?;
        let threshold = gc.threshold.map_or(Timestamp::ZERO, Timestamp::from);
        if threshold.is_zero() || threshold >= self.args.now {
            return Err(invalid("a collection needs a threshold in the past"));
        }
        let limits = self.args.limits;
        let max_versions = if gc.max_versions == 0 { limits.gc_versions } else { gc.max_versions };
        let mut sweep = Sweep {
            threshold,
            limits,
            max_versions,
            key: Vec::new(),
            newer: false,
            covered: false,
            tombstone: None,
            doomed: Vec::new(),
            bare: Vec::new(),
            bytes: 0,
            gone: MvccStats::default(),
            looked_at: 0,
            resume: None,
        };
        mvcc::scan_versions(self.reader, &span, &mut |key, at, value| sweep.visit(key, at, value))?;
        if sweep.resume.is_none() {
            sweep.end_of_key();
        }
        let mut bare = gc.bare.iter().collect::<BTreeSet<_>>();
        // What this very command removes is still in the state.
        sweep.bare.retain(|key| !bare.contains(key));
        bare.retain(|key| !key.is_empty());
        let mut removed = sweep.doomed.len() as u64;
        for key in bare {
            removed += u64::from(self.gc_key(key, threshold)?);
        }
        self.out.stats = self.out.stats - sweep.gone;
        self.delete_versions(sweep.doomed);
        let end = sweep.resume.clone().unwrap_or_else(|| span.end.clone());
        let (mut abandoned, mut records_left) = (Vec::new(), false);
        if span.start < end {
            let span = Span::new(span.start, end);
            (abandoned, records_left) = self.gc_records(&span, threshold, max_versions)?;
        }
        let resume = sweep.resume.map(|start| kv::Span { start, end: span.end });
        let left = self.out.stats;
        let removed_bytes = u64::try_from(-(left.key_bytes + left.val_bytes)).unwrap_or(0);
        let bare = sweep.bare;
        Ok(kv::GcResponse { removed, resume, abandoned, records_left, bare, removed_bytes })
    }

    /// Removes versions. Many of one key go as a range: the engine would have its readers step over
    /// the trace of each until it compacts them.
    fn delete_versions(&mut self, doomed: Vec<Bytes>) {
        let key_of = |version: &Bytes| version.len().saturating_sub(mvcc::VERSION_LEN);
        let same = |a: &Bytes, b: &Bytes| a.get(..key_of(a)) == b.get(..key_of(b));
        for of_key in doomed.chunk_by(same) {
            // Nothing that stays lies between them.
            let ends = of_key.iter().min().zip(of_key.iter().max());
            match ends.filter(|_| of_key.len() >= self.args.limits.gc_range_versions) {
                Some((first, last)) => {
                    let end = encoding::next_key(last);
                    self.out.batch.delete_range(Family::State, first.clone(), end);
                }
                None => {
                    for version in of_key {
                        self.out.batch.delete(Family::State, version.clone());
                    }
                }
            }
        }
    }

    /// Removes a key if a tombstone is all that is left of it; returns whether it did.
    fn gc_key(&mut self, key: &Key, threshold: Timestamp) -> Result<bool, EvalError> {
        let (mut versions, mut tombstone) = (0, None);
        let span = Span::point(key.clone());
        mvcc::scan_versions(self.reader, &span, &mut |_, at, value| {
            versions += 1;
            tombstone = Some(at).filter(|at| value.is_none() && *at <= threshold);
            if versions < 2 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let Some(at) = tombstone.filter(|_| versions == 1) else { return Ok(false) };
        self.out.batch.delete(Family::State, mvcc::version_key(key, at));
        let gone = MvccStats::of_versions(1, 0) + MvccStats::of_key(key.len());
        self.out.stats = self.out.stats - gone;
        Ok(true)
    }

    /// Removes records that are forgotten; answers those that are abandoned, and whether any stays.
    fn gc_records(
        &mut self,
        span: &Span,
        threshold: Timestamp,
        max_records: u64,
    ) -> Result<(Vec<kv::TxnRecord>, bool), EvalError> {
        let (now, limits) = (self.args.now, self.args.limits);
        let mut doomed = Vec::new();
        let (mut abandoned, mut left) = (Vec::new(), false);
        lock::scan(self.reader, span, Direction::Forward, &mut |lock| {
            let Lock::Record { anchor, txn_id, record } = lock else {
                return ControlFlow::Continue(());
            };
            if is_forgotten(&record, threshold, now) {
                doomed.push((anchor, txn_id));
            } else {
                left = true;
                if is_abandoned(&record, now) && abandoned.len() < limits.gc_abandoned {
                    abandoned.push(record);
                }
            }
            if (doomed.len() as u64) < max_records {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        // The scan stopped there, for all that is known.
        left |= doomed.len() as u64 >= max_records;
        for (anchor, txn_id) in doomed {
            lock::delete_record(&mut self.out.batch, &anchor, &txn_id);
        }
        Ok((abandoned, left))
    }
}

/// When a transaction began, and when it was heard of last.
fn life(record: &kv::TxnRecord) -> (Timestamp, Timestamp) {
    let began = record.meta.as_ref().and_then(|meta| meta.min_timestamp);
    let began = began.map_or(Timestamp::ZERO, Timestamp::from);
    (began, record.last_heartbeat.map_or(began, |heard| began.max(heard.into())))
}

/// Whether nobody will clean up after a transaction that has committed, or may have.
fn is_abandoned(record: &kv::TxnRecord, now: Timestamp) -> bool {
    let ends = matches!(record.status(), TxnStatus::Committed | TxnStatus::Staging);
    let written = record.meta.as_ref().and_then(|meta| meta.write_timestamp);
    let heard = life(record).1.max(written.map_or(Timestamp::ZERO, Timestamp::from));
    ends && after(heard, ABANDONED_AFTER) < now
}

/// Whether a transaction would be aborted without its record, too.
fn is_forgotten(record: &kv::TxnRecord, threshold: Timestamp, now: Timestamp) -> bool {
    let (began, heard) = life(record);
    let too_old = began < threshold && after(began, RECORD_WINDOW) < now;
    match record.status() {
        TxnStatus::Aborted => too_old,
        TxnStatus::Pending => too_old && heard < threshold && after(heard, EXPIRES_AFTER) < now,
        TxnStatus::Staging | TxnStatus::Committed => false,
    }
}
