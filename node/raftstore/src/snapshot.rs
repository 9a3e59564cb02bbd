//! Snapshots of a range: reading one for another store, and writing a received one down.
//!
//! ```text
//! leader                                     receiver
//! raft asks: SnapshotRequest ─ waits ─┐
//! begin_snapshot: engine frozen,      │
//!   the log behind it is kept     ────┘─▶ receive_snapshot: files beside the store, chunk by chunk
//!                                         Input::Snapshot: raft takes it; ONE synced log batch has
//!                                           the new state, and the files that hold its data
//!                                         SnapshotWork: the engine takes the files in
//!                                         Input::SnapshotIngested: the record of the files goes
//! ```
//!
//! A snapshot is read from a frozen state of the engine, so a worker can send it at its own pace.
//! Index, term, lease and descriptor are read from that same frozen state: what the consensus
//! library named when it asked for the snapshot is only a lower limit. Neither side has more than a
//! chunk in memory.
//!
//! Invariants:
//! 1. After a crash either the old state is there, or the record of files from which the data of
//!    the new one is taken in again. Until it is in, nothing of the range is read, applied or
//!    removed.
//! 2. Files that no record names are removed when the store opens.
//! 3. A snapshot that waits for its turn keeps neither a frozen engine nor the log.

mod receive;
mod send;
mod work;

use crdb_keys::Span;
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::SnapshotEntry;
use crdb_storage::{Family, FamilySpan, WriteBatch, mvcc};

pub(crate) use self::receive::Incoming;
pub use self::receive::{ReceivedSnapshot, SnapshotReceiver};
pub(crate) use self::send::LogHold;
pub use self::send::{SnapshotId, SnapshotOutcome, SnapshotRequest, SnapshotSend, SnapshotStream};
pub use self::work::SnapshotWork;
use crate::record::RecordError;

/// The families that hold replicated data, in the order in which a snapshot has them and in which
/// they come in: a reader of the past that sees the new versions with the old locks meets a lock
/// that is no more; the other way round it would miss what became of it.
const DATA_FAMILIES: [Family; 2] = [Family::State, Family::Lock];

/// Why a snapshot is not sent, or not taken.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// Reading the range, or writing the files, failed.
    #[error(transparent)]
    Storage(#[from] crdb_storage::Error),
    /// The replica that was to send it leads no more, or sends another one.
    #[error("nobody waits for the snapshot any more")]
    Abandoned,
    /// What came is not what a replica sends, or has no place here.
    #[error("the snapshot is refused: {0}")]
    Refused(String),
}

impl From<RecordError> for SnapshotError {
    fn from(error: RecordError) -> Self {
        match error {
            RecordError::Storage(error) => Self::Storage(error),
            corrupt @ RecordError::Corrupt { .. } => Self::Refused(corrupt.to_string()),
        }
    }
}

/// The checksum of all entries up to these: so a frame that is missing is noticed as well.
fn checksum(before: u32, entries: &[SnapshotEntry]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(before);
    for entry in entries {
        hasher.update(&entry.family.to_le_bytes());
        for part in [&entry.key, &entry.value] {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
    }
    hasher.finalize()
}

fn data_family(code: u32) -> Option<Family> {
    let family = Family::from_code(u8::try_from(code).ok()?)?;
    DATA_FAMILIES.contains(&family).then_some(family)
}

/// Adds to `batch` the removal of all data of a range.
pub(crate) fn clear_data(batch: &mut WriteBatch, descriptor: &RangeDescriptor) {
    for FamilySpan { family, start, end } in data_spans(descriptor) {
        batch.delete_range(family, start, end);
    }
}

/// Where the data of a range is.
fn data_spans(descriptor: &RangeDescriptor) -> Vec<FamilySpan> {
    let span = Span::new(descriptor.start_key.clone(), descriptor.end_key.clone());
    let (start, end) = mvcc::engine_span(&span);
    let of = |family| FamilySpan { family, start: start.clone(), end: end.clone() };
    DATA_FAMILIES.map(of).into()
}

#[cfg(test)]
mod tests;
