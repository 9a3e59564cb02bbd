//! The scan that finds the versions to collect.

use std::ops::ControlFlow;

use crdb_keys::{Key, Span, Timestamp, encoding};
use crdb_proto::kv;

use super::budget::ReadBudget;
use crate::{Error, Family, Limits, MvccStats, Reader, WriteBatch, mvcc};

/// The result of a scan.
#[derive(Default)]
pub(super) struct VersionScanResult {
    /// The deletions of versions.
    pub(super) batch: WriteBatch,
    /// The statistics of the deleted versions.
    pub(super) removed: MvccStats,
    /// Dead keys of which the batch leaves only the tombstone.
    pub(super) bare: Vec<Key>,
    /// Runs of dead keys, which the batch does not touch.
    pub(super) dead: Vec<kv::Span>,
    /// The key at which the next command continues.
    pub(super) resume: Option<Key>,
}

/// The versions of one key that have been scanned.
#[derive(Default)]
struct KeyVersions {
    key: Key,
    /// Whether the key has a version above the threshold.
    newer: bool,
    /// Whether the scan has reached the version that reads at the threshold see.
    covered: bool,
    /// The timestamp of the version visible at the threshold, if it is a tombstone.
    tombstone: Option<Timestamp>,
    /// The timestamps of the versions to remove, newest first. Once there are enough for a range
    /// deletion, the middle ones are omitted.
    to_delete: Vec<Timestamp>,
    /// The number of versions to remove, and the bytes of their values.
    count: usize,
    value_bytes: usize,
}

/// A run of adjacent dead keys.
#[derive(Default)]
struct DeadRun {
    /// The keys in scan order. Once there are enough for a range deletion, the middle ones are
    /// omitted.
    keys: Vec<KeyVersions>,
    /// The number of versions of all keys in the run, including tombstones.
    versions: usize,
}

/// A bounded scan over the versions of a span.
pub(super) struct VersionScan {
    threshold: Timestamp,
    /// The request's limit on removed versions. If unset, only the number of deletions is limited,
    /// and one range deletion may remove many versions.
    max_versions: Option<u64>,
    limits: Limits,
    budget: ReadBudget,
    current: KeyVersions,
    run: DeadRun,
    /// Bytes of the keys in `out.bare` and `out.dead`.
    reported_bytes: usize,
    out: VersionScanResult,
}

impl VersionScan {
    /// Prepares a scan; `max_versions` 0 stands for the default limits.
    pub(super) fn new(threshold: Timestamp, max_versions: u64, limits: Limits) -> Self {
        Self {
            threshold,
            max_versions: (max_versions > 0).then_some(max_versions),
            limits,
            budget: ReadBudget::new(&limits),
            current: KeyVersions::default(),
            run: DeadRun::default(),
            reported_bytes: 0,
            out: VersionScanResult::default(),
        }
    }

    pub(super) fn run(
        mut self,
        reader: &impl Reader,
        span: &Span,
    ) -> Result<VersionScanResult, Error> {
        let threshold = self.threshold;
        mvcc::scan_old_versions(reader, span, threshold, &mut |key, at, value| {
            self.visit(key, at, value)
        })?;
        self.end_key();
        self.end_run();
        Ok(self.out)
    }

    fn visit(&mut self, key: &[u8], at: Timestamp, value: Option<&[u8]>) -> ControlFlow<()> {
        if key != self.current.key {
            self.end_key();
            self.current.key = Key::copy_from_slice(key);
            if self.is_full() {
                return self.stop();
            }
        } else if self.current.count > 0 && self.is_full() {
            // The key has more versions, which a tombstone must hide until they are gone.
            self.current.tombstone = None;
            return self.stop();
        }
        let bytes = value.map_or(0, <[u8]>::len);
        self.budget.spend(key.len() + bytes);
        let current = &mut self.current;
        if at > self.threshold {
            current.newer = true;
        } else if !current.covered {
            current.covered = true;
            current.tombstone = value.is_none().then_some(at);
        } else {
            if current.count >= self.limits.gc_range_versions {
                current.to_delete.pop();
            }
            current.to_delete.push(at);
            current.count += 1;
            current.value_bytes += bytes;
        }
        ControlFlow::Continue(())
    }

    fn stop(&mut self) -> ControlFlow<()> {
        self.out.resume = Some(self.current.key.clone());
        ControlFlow::Break(())
    }

    fn end_key(&mut self) {
        let mut key = std::mem::take(&mut self.current);
        match key.tombstone {
            Some(_) if !key.newer => {
                if self.is_range(self.run.versions) && self.run.keys.len() > 1 {
                    self.run.keys.pop();
                }
                self.run.versions += key.count + 1;
                self.run.keys.push(key);
                return;
            }
            Some(at) => {
                key.to_delete.insert(0, at);
                key.count += 1;
            }
            None => {}
        }
        self.end_run();
        self.delete_versions(&key);
    }

    fn end_run(&mut self) {
        let run = std::mem::take(&mut self.run);
        if let Some((first, last)) = run.keys.first().zip(run.keys.last())
            && self.is_range(run.versions)
        {
            let (start, end) = (first.key.clone(), Key::from(encoding::next_key(&last.key)));
            self.reported_bytes += start.len() + end.len();
            self.out.dead.push(kv::Span { start, end });
            return;
        }
        for key in run.keys {
            self.delete_versions(&key);
            self.reported_bytes += key.key.len();
            self.out.bare.push(key.key);
        }
    }

    fn delete_versions(&mut self, key: &KeyVersions) {
        let version = |at: &Timestamp| mvcc::version_key(&key.key, *at);
        match key.to_delete.first().zip(key.to_delete.last()) {
            // No version that must be kept lies between these two.
            Some((newest, oldest)) if self.is_range(key.count) => {
                let end = encoding::next_key(&version(oldest));
                self.out.batch.delete_range(Family::State, version(newest), end);
            }
            _ => key
                .to_delete
                .iter()
                .for_each(|at| self.out.batch.delete(Family::State, version(at))),
        }
        self.out.removed += MvccStats::of_versions(key.count, key.value_bytes);
    }

    /// Whether this many adjacent versions are removed by one range deletion. With point deletions,
    /// readers would step over each one until the engine compacts them.
    fn is_range(&self, versions: usize) -> bool {
        versions >= self.limits.gc_range_versions
    }

    fn is_full(&self) -> bool {
        let writes = |versions: usize| if self.is_range(versions) { 1 } else { versions };
        let reported = self.out.bare.len() + self.out.dead.len() + writes(self.run.versions);
        let (found, limit) = match self.max_versions {
            Some(limit) => {
                let removed = usize::try_from(self.out.removed.val_count).unwrap_or(usize::MAX);
                (removed + self.current.count, limit)
            }
            None => (self.out.batch.len() + writes(self.current.count), self.limits.gc_versions),
        };
        (found + reported) as u64 >= limit
            || self.out.batch.byte_size() + self.reported_bytes >= self.limits.gc_bytes
            || self.budget.is_spent()
    }
}
