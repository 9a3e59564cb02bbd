//! The checksum of a replica, for comparing it with the others of its range.
//!
//! ```text
//! leaseholder    Input::Checksum ─▶ log
//! each replica   applies the log up to exactly that command, and takes an engine snapshot
//! its driver     take_checksum ─▶ advance, page by page ─▶ ReplicaChecksum
//! leaseholder    Verdict::of ─▶ Input::Verdict ─▶ log ─▶ quarantine, replacement
//! ```
//!
//! The digest covers the entries of the state and lock families, the descriptor, and chosen fields
//! of the applied state. It covers no encoded record, which may differ between binaries. The way it
//! is computed is a wire format.
//!
//! To name the keys that differ, the entries are also summed up in buckets, by a hash of their key.
//! A second checksum then lists the entries of some buckets whose sums differed.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::RangeId;
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::{ChecksumEntry, ChecksumQuery, ReplicaChecksum};
use crdb_storage::{Engine, Error, Family, FamilySpan, Reader as _};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::handle::{ReplicaHandle, StoreHandle};
use crate::limits::Limits;
use crate::pinned::PinnedRange;
use crate::snapshot::data_spans;
use crate::verdict::Inconsistency;

/// A scan that hashes a replica. It reads an engine snapshot, so a worker can run it at any pace.
pub struct RangeChecksum<E: Engine> {
    pinned: PinnedRange<E::Snapshot>,
    replica: Arc<ReplicaHandle>,
    /// The spans that remain to be read, in reverse order.
    rest: Vec<FamilySpan>,
    hasher: EntryHasher,
    page_bytes: usize,
}

impl<E: Engine> std::fmt::Debug for RangeChecksum<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "checksum of {} at {}", self.replica.range_id, self.pinned.index)
    }
}

impl<E: Engine> StoreHandle<E> {
    /// Claims the state that the replica froze for `query`. Returns `None` if it has not applied
    /// the command yet, has skipped it by a snapshot, or has dropped the state.
    #[must_use]
    pub fn take_checksum(&self, query: &ChecksumQuery) -> Option<RangeChecksum<E>> {
        let (range, limits) = (RangeId(query.range_id), &self.config().limits);
        let pinned = self.shared.pinned.claim(range, query.id)?;
        let mut rest = data_spans(&pinned.descriptor);
        rest.reverse();
        let hasher = EntryHasher::new(hash_state(&pinned), query, limits);
        let (replica, page_bytes) = (self.find(range)?, limits.checksum_page_bytes);
        Some(RangeChecksum { pinned, replica, rest, hasher, page_bytes })
    }
}

impl<E: Engine> RangeChecksum<E> {
    /// The log index of the checksum command.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.pinned.index
    }

    /// The range's descriptor at that index.
    #[must_use]
    pub fn descriptor(&self) -> &RangeDescriptor {
        &self.pinned.descriptor
    }

    /// The findings of earlier checks that were not repaired at that index.
    #[must_use]
    pub fn inconsistency(&self) -> &Inconsistency {
        &self.pinned.inconsistency
    }

    /// Hashes the next page, and continues with its size in bytes. Breaks with the checksum after
    /// the last page or at corrupt data. Other errors say nothing about the replica.
    pub fn advance(&mut self) -> Result<ControlFlow<ReplicaChecksum, usize>, Error> {
        let replica_id = self.pinned.replica_id.get();
        let Some(span) = self.rest.pop() else {
            self.replica.health.clear_suspicion();
            return Ok(ControlFlow::Break(ReplicaChecksum { replica_id, ..self.hasher.finish() }));
        };
        match self.hash_page(span) {
            Ok(bytes) => Ok(ControlFlow::Continue(bytes)),
            Err(error @ Error::Corrupt { .. }) => {
                self.replica.health.record_error(self.replica.range_id, &error);
                let corruption = error.to_string();
                Ok(ControlFlow::Break(ReplicaChecksum { replica_id, corruption, ..<_>::default() }))
            }
            Err(error) => Err(error),
        }
    }

    fn hash_page(&mut self, span: FamilySpan) -> Result<usize, Error> {
        let (mut bytes, mut resume) = (0, None);
        let (hasher, limit) = (&mut self.hasher, self.page_bytes);
        self.pinned.snapshot.scan(span.family, &span.start, &span.end, &mut |key, value| {
            if bytes >= limit {
                resume = Some(Bytes::copy_from_slice(key));
                return Ok(ControlFlow::Break(()));
            }
            bytes += key.len() + value.len();
            hasher.add(span.family, key, value);
            Ok(ControlFlow::Continue(()))
        })?;
        self.rest.extend(resume.map(|start| FamilySpan { start, ..span }));
        Ok(bytes)
    }
}

/// Begins the digest with the replicated state other than the data.
fn hash_state<S>(pinned: &PinnedRange<S>) -> Sha256 {
    let (mut digest, range) = (Sha256::new(), &pinned.descriptor);
    let replicas = range
        .replicas
        .iter()
        .flat_map(|it| [it.replica_id, it.store_id.into(), it.r#type.cast_unsigned().into()]);
    let numbers = [pinned.index, range.generation, range.next_replica_id];
    for number in numbers.into_iter().chain(pinned.state.iter().copied()).chain(replicas) {
        digest.update(number.to_le_bytes());
    }
    for bound in [&range.start_key, &range.end_key] {
        digest.update((bound.len() as u64).to_le_bytes());
        digest.update(bound);
    }
    digest
}

/// The digest, the bucket sums and the listing of the entries so far.
struct EntryHasher {
    digest: Sha256,
    checksum: ReplicaChecksum,
    buckets: u32,
    listed_buckets: BTreeSet<u32>,
    /// The bytes of entries that may still be listed.
    listing_budget: usize,
    value_bytes_max: usize,
}

impl EntryHasher {
    fn new(digest: Sha256, query: &ChecksumQuery, limits: &Limits) -> Self {
        let buckets_max = u32::try_from(limits.checksum_buckets_max).unwrap_or(u32::MAX);
        let buckets = query.buckets.min(buckets_max).max(1);
        Self {
            digest,
            checksum: ReplicaChecksum { bucket_sums: vec![0; buckets as usize], ..<_>::default() },
            buckets,
            listed_buckets: query.listed_buckets.iter().copied().collect(),
            listing_budget: limits.checksum_listed_bytes_max,
            value_bytes_max: limits.checksum_value_bytes_max,
        }
    }

    fn add(&mut self, family: Family, key: &[u8], value: &[u8]) {
        let entry = Sha256::new()
            .chain_update([family.code()])
            .chain_update((key.len() as u64).to_le_bytes())
            .chain_update(key)
            .chain_update(value)
            .finalize();
        self.digest.update(entry);
        let hash = entry.first_chunk().copied().map_or(0, u64::from_le_bytes);
        let bucket = crc32fast::hash(key) % self.buckets;
        if let Some(sum) = self.checksum.bucket_sums.get_mut(bucket as usize) {
            *sum = sum.wrapping_add(hash);
        }
        if !self.listed_buckets.contains(&bucket) {
            return;
        }
        if self.listing_budget == 0 {
            self.checksum.truncated = true;
            return;
        }
        let entry = ChecksumEntry {
            family: family.code().into(),
            key: Bytes::copy_from_slice(key),
            hash,
            value_prefix: Bytes::copy_from_slice(
                value.get(..self.value_bytes_max).unwrap_or(value),
            ),
            value_bytes: value.len() as u64,
        };
        self.listing_budget = self.listing_budget.saturating_sub(entry.encoded_len());
        self.checksum.entries.push(entry);
    }

    fn finish(&mut self) -> ReplicaChecksum {
        let digest = Bytes::copy_from_slice(&self.digest.finalize_reset());
        ReplicaChecksum { digest, ..std::mem::take(&mut self.checksum) }
    }
}
