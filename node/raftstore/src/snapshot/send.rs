//! The sending side of a snapshot, which reads a range in chunks.

use std::ops::ControlFlow;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use crdb_keys::layout::RangeLocal;
use crdb_keys::{RangeId, ReplicaId, StoreId};
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::{SnapshotEntry, SnapshotFrame, SnapshotHeader, SnapshotQueue};
use crdb_storage::{Engine, FamilySpan, Reader as _};
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb;

use super::{SnapshotError, checksum, data_spans};
use crate::handle::{ReplicaHandle, StoreHandle};
use crate::range_stats;
use crate::record::{self, AppliedState, RecordError, SnapshotFiles, SnapshotState};

/// The index after which a leader keeps its log for a snapshot. Shared with the task that sends the
/// snapshot.
#[derive(Debug)]
pub(crate) struct LogHold {
    index: AtomicU64,
    bytes: AtomicU64,
}

impl LogHold {
    const NOTHING: u64 = u64::MAX;

    pub(crate) fn new() -> Self {
        Self { index: AtomicU64::new(Self::NOTHING), bytes: AtomicU64::new(0) }
    }

    /// Returns the snapshot's index: `None` while it is queued, and zero while it is starting.
    pub(crate) fn index(&self) -> Option<u64> {
        Some(self.index.load(SeqCst)).filter(|index| *index != Self::NOTHING)
    }

    /// Bytes of the snapshot, as far as known.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(SeqCst)
    }
}

/// The identity of one snapshot request. A replica may be sent several snapshots in a row, and the
/// report of an earlier one must not be taken for that of the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotId {
    /// Range of the snapshot.
    pub range_id: RangeId,
    /// The receiving replica.
    pub to_replica: ReplicaId,
    /// The leader's term, and the number of the request in that term.
    pub(crate) sequence: (u64, u64),
}

/// The result of a snapshot request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotOutcome {
    /// The receiver has the snapshot.
    Delivered,
    /// The receiver rejected the snapshot, or the transfer was interrupted.
    Failed,
    /// The sender's queue was full. This does not count against the receiver.
    Deferred,
}

/// A snapshot that raft has requested. A worker starts it with [`StoreHandle::begin_snapshot`], and
/// must report every outcome with [`Input::SnapshotReport`](crate::Input::SnapshotReport).
pub struct SnapshotRequest {
    /// The receiving store.
    pub to: StoreId,
    /// Identifies the request in its report.
    pub id: SnapshotId,
    /// The sender's queue for this snapshot.
    pub queue: SnapshotQueue,
    pub(crate) message: eraftpb::Message,
    pub(crate) hold: Weak<LogHold>,
}

impl std::fmt::Debug for SnapshotRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "snapshot of {}/{} to {}", self.id.range_id, self.id.to_replica, self.to)
    }
}

/// An outgoing snapshot: the header for [`StoreHandle::receive_snapshot`], and the frames that
/// follow.
#[derive(Debug)]
pub struct SnapshotSend<E: Engine> {
    /// The range's descriptor and state, and the raft message.
    pub header: SnapshotHeader,
    /// The range's data.
    pub stream: SnapshotStream<E>,
}

/// The entries of a snapshot, read in chunks.
pub struct SnapshotStream<E: Engine> {
    snapshot: E::Snapshot,
    replica: Arc<ReplicaHandle>,
    /// The spans that remain to be read, in reverse order.
    rest: Vec<FamilySpan>,
    chunk_bytes: usize,
    checksum: u32,
    bytes: u64,
    is_done: bool,
    hold: Weak<LogHold>,
}

impl<E: Engine> std::fmt::Debug for SnapshotStream<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotStream").field("rest", &self.rest).finish_non_exhaustive()
    }
}

impl<E: Engine> SnapshotStream<E> {
    /// Whether the leader has abandoned the snapshot.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        self.hold.strong_count() == 0
    }

    /// Returns the next frame, with at most about one chunk of entries, or `None` after the last.
    pub fn next_frame(&mut self) -> Result<Option<SnapshotFrame>, SnapshotError> {
        if self.is_done {
            return Ok(None);
        }
        let hold = self.hold.upgrade().ok_or(SnapshotError::Abandoned)?;
        let entries = self.next_entries().inspect_err(|error| {
            self.replica.health.record_error(self.replica.range_id, error);
        })?;
        if !self.replica.health.is_trusted() {
            return Err(SnapshotError::Refused("its source differs or is damaged".to_owned()));
        }
        self.is_done = entries.is_empty();
        self.checksum = checksum(self.checksum, &entries);
        hold.bytes.fetch_max(self.bytes, SeqCst);
        Ok(Some(SnapshotFrame {
            entries,
            done: self.is_done,
            checksum: self.checksum,
            ..SnapshotFrame::default()
        }))
    }

    fn next_entries(&mut self) -> Result<Vec<SnapshotEntry>, crdb_storage::Error> {
        while let Some(mut span) = self.rest.pop() {
            let mut entries = Vec::new();
            let mut bytes = 0;
            let mut resume = None;
            let limit = self.chunk_bytes;
            self.snapshot.scan(span.family, &span.start, &span.end, &mut |key, value| {
                if bytes >= limit {
                    resume = Some(Bytes::copy_from_slice(key));
                    return Ok(ControlFlow::Break(()));
                }
                bytes += key.len() + value.len();
                entries.push(SnapshotEntry {
                    family: u32::from(span.family.code()),
                    key: Bytes::copy_from_slice(key),
                    value: Bytes::copy_from_slice(value),
                });
                Ok(ControlFlow::Continue(()))
            })?;
            self.bytes += bytes as u64;
            if let Some(resume) = resume {
                span.start = resume;
                self.rest.push(span);
            }
            if !entries.is_empty() {
                return Ok(entries);
            }
        }
        Ok(Vec::new())
    }
}

impl<E: Engine> StoreHandle<E> {
    /// Returns the approximate size of a range on this store's disk, in bytes.
    #[must_use]
    pub fn range_bytes(&self, range: RangeId) -> u64 {
        let Some(replica) = self.find(range) else { return 0 };
        // Errors are ignored: this is only an estimate, and a later one corrects it.
        range_stats::approximate_bytes(&self.shared.engine, &replica.descriptor()).unwrap_or(0)
    }

    /// Takes an engine snapshot and builds the header. From here on, the leader keeps the log
    /// entries that the receiver needs next.
    pub fn begin_snapshot(
        &self,
        request: SnapshotRequest,
    ) -> Result<SnapshotSend<E>, SnapshotError> {
        let hold = request.hold.upgrade().ok_or(SnapshotError::Abandoned)?;
        // Hold the whole log before taking the engine snapshot. Entries truncated before this point
        // were applied, so the snapshot covers them.
        hold.index.store(0, SeqCst);
        let begun = self.build_snapshot_send(request, &hold);
        if begun.is_err() {
            hold.index.store(LogHold::NOTHING, SeqCst);
        }
        begun
    }

    fn build_snapshot_send(
        &self,
        request: SnapshotRequest,
        hold: &Arc<LogHold>,
    ) -> Result<SnapshotSend<E>, SnapshotError> {
        let SnapshotRequest { id: SnapshotId { range_id: range, .. }, mut message, .. } = request;
        let replica = self.find(range).ok_or(SnapshotError::Abandoned)?;
        let snapshot = self.shared.engine.snapshot();
        // A replica that is itself ingesting a snapshot has no consistent data to send.
        if record::read::<SnapshotFiles>(&snapshot, range, RangeLocal::Applying)?.is_some() {
            return Err(SnapshotError::Abandoned);
        }
        let missing =
            |what: &str| RecordError::corrupt(format!("{what} of {range}"), "it is missing");
        let applied: AppliedState = record::read(&snapshot, range, RangeLocal::AppliedState)?
            .ok_or_else(|| missing("the applied state"))?;
        let descriptor: RangeDescriptor = record::read(&snapshot, range, RangeLocal::Descriptor)?
            .ok_or_else(|| missing("the descriptor"))?;
        let metadata = message.mut_snapshot().mut_metadata();
        metadata.index = applied.index;
        metadata.term = applied.term;
        metadata.set_conf_state(applied.conf.to_raft());
        let (from_replica, to_replica) = (message.from, message.to);
        let encoded = message
            .write_to_bytes()
            .map_err(|error| RecordError::corrupt("a snapshot message", error.to_string()))?;
        hold.bytes.store(self.range_bytes(range), SeqCst);
        hold.index.store(applied.index, SeqCst);
        let mut rest = data_spans(&descriptor);
        rest.reverse();
        let fence = record::read_fence(&snapshot, range)?.if_raised();
        let header = SnapshotHeader {
            range_id: range.get(),
            from_replica,
            to_replica,
            descriptor: Some(descriptor),
            message: encoded.into(),
            range_state: SnapshotState { applied, fence }.encode_to_vec().into(),
            sequence: 0,
            incarnation: 0,
            sent_at: None,
        };
        let stream = SnapshotStream {
            snapshot,
            replica,
            rest,
            chunk_bytes: self.shared.config.limits.snapshot_chunk_bytes,
            checksum: 0,
            bytes: 0,
            is_done: false,
            hold: Arc::downgrade(hold),
        };
        Ok(SnapshotSend { header, stream })
    }
}
