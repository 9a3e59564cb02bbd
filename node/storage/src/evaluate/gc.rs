//! MVCC garbage collection: removes the versions that no read can see any more.
//!
//! For each key, GC keeps the newest version at or below the threshold, which reads at the
//! threshold see, and all newer versions. It removes older ones. If the version to keep is a
//! tombstone, it is removed together with the last version that it shadows, never earlier.
//!
//! A key whose newest version is such a tombstone is *dead*. Removing a dead key needs its latch,
//! because a concurrent write would count it as an existing key in the statistics. So a scan only
//! reports dead keys, and a later request, which holds their latches, checks them again and removes
//! them:
//!
//! | dead keys | reported in | removed by | with |
//! |---|---|---|---|
//! | a few | `bare` | the next scan | a point deletion each |
//! | a run of adjacent keys | `dead` | a request with `clear` | one range deletion |
//!
//! GC does not touch intents. See [`records`] for transaction records.
//!
//! Invariants:
//! 1. A command reads and writes a bounded amount, however many versions a key has above or below
//!    the threshold, and however many intents the span holds.
//! 2. A command that stops early has removed something or advanced by at least one key.

mod budget;
mod records;
mod versions;

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crdb_keys::{Key, Span, Timestamp, encoding};
use crdb_proto::kv;

use self::budget::ReadBudget;
pub use self::records::ABANDONED_AFTER;
use self::versions::VersionScan;
use super::error::{EvalError, check_span, invalid};
use super::evaluation::Evaluation;
use crate::{Family, MvccStats, Reader, mvcc};

impl<R: Reader> Evaluation<'_, R> {
    pub(super) fn gc(&mut self, gc: &kv::GcRequest) -> Result<kv::GcResponse, EvalError> {
        let span = check_span(&gc.start, &gc.end)?;
        let threshold = gc.threshold.map_or(Timestamp::ZERO, Timestamp::from);
        if threshold.is_zero() || threshold >= self.args.now {
            return Err(invalid("GC needs a threshold in the past"));
        }
        let response = if gc.clear.is_empty() {
            self.gc_scan(gc, span, threshold)?
        } else {
            self.gc_clear(gc, threshold)?;
            kv::GcResponse::default()
        };
        let removed = MvccStats::default() - self.out.stats;
        Ok(kv::GcResponse {
            removed: u64::try_from(removed.val_count).unwrap_or(0),
            removed_bytes: removed.version_bytes(),
            ..response
        })
    }

    /// Removes old versions and records from the start of `span`, and the keys in `gc.bare`.
    fn gc_scan(
        &mut self,
        gc: &kv::GcRequest,
        span: Span,
        threshold: Timestamp,
    ) -> Result<kv::GcResponse, EvalError> {
        let scan = VersionScan::new(threshold, gc.max_versions, self.args.limits);
        let mut found = scan.run(self.reader, &span)?;
        self.out.batch.append(found.batch);
        self.out.stats = self.out.stats - found.removed;
        let bare: BTreeSet<&Key> = gc.bare.iter().filter(|key| !key.is_empty()).collect();
        // The snapshot still contains the keys that this command removes.
        found.bare.retain(|key| !bare.contains(key));
        for key in bare {
            self.gc_key(key, threshold)?;
        }
        let scanned = found.resume.clone().unwrap_or_else(|| span.end.clone());
        let records = self.gc_records(&span.start, &scanned, threshold)?;
        let resume = records.resume.or(found.resume);
        Ok(kv::GcResponse {
            resume: resume.map(|start| kv::Span { start, end: span.end }),
            abandoned: records.abandoned,
            records_left: records.left,
            bare: found.bare,
            dead: found.dead,
            ..kv::GcResponse::default()
        })
    }

    /// Removes a key whose only remaining version is a tombstone at or below `threshold`.
    fn gc_key(&mut self, key: &Key, threshold: Timestamp) -> Result<(), EvalError> {
        let (mut versions, mut tombstone) = (0, None);
        let span = Span::point(key.clone());
        mvcc::scan_versions(self.reader, &span, &mut |_, at, value| {
            versions += 1;
            tombstone = Some(at).filter(|at| value.is_none() && *at <= threshold);
            if versions < 2 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if let Some(at) = tombstone.filter(|_| versions == 1) {
            self.out.batch.delete(Family::State, mvcc::version_key(key, at));
            let gone = MvccStats::of_versions(1, 0) + MvccStats::of_key(key.len());
            self.out.stats = self.out.stats - gone;
        }
        Ok(())
    }

    /// Removes the dead keys at the start of each span in `gc.clear`. A key that was written since
    /// the scan ends its span, and the next sweep finds the keys after it.
    fn gc_clear(&mut self, gc: &kv::GcRequest, threshold: Timestamp) -> Result<(), EvalError> {
        // Overlapping spans or bare keys would count a key as removed twice.
        if !gc.bare.is_empty() || !gc.clear.is_sorted_by(|a, b| a.end <= b.start) {
            return Err(invalid("GC must clear sorted, disjoint spans and no bare keys"));
        }
        let mut budget = ReadBudget::new(&self.args.limits);
        for span in &gc.clear {
            let span = check_span(&span.start, &span.end)?;
            let (mut last, mut gone) = (Vec::new(), MvccStats::default());
            mvcc::scan_versions(self.reader, &span, &mut |key, at, value| {
                if key != last {
                    if at > threshold || value.is_some() || budget.is_spent() {
                        return ControlFlow::Break(());
                    }
                    key.clone_into(&mut last);
                    gone += MvccStats::of_key(key.len());
                }
                let bytes = value.map_or(0, <[u8]>::len);
                budget.spend(key.len() + bytes);
                gone += MvccStats::of_versions(1, bytes);
                ControlFlow::Continue(())
            })?;
            if gone.key_count > 0 {
                let cleared = Span::new(span.start, encoding::next_key(&last));
                let (start, end) = mvcc::engine_span(&cleared);
                self.out.batch.delete_range(Family::State, start, end);
                self.out.stats = self.out.stats - gone;
            }
        }
        Ok(())
    }
}
