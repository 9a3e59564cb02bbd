//! The receiving side of a snapshot, which writes its chunks to files.

use std::sync::atomic::Ordering::SeqCst;

use crdb_keys::layout::RangeLocal;
use crdb_keys::{RangeId, ReplicaId, StoreId};
use crdb_proto::CheckKnown as _;
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::{SnapshotFrame, SnapshotHeader};
use crdb_storage::{Engine, SpanWriter, WriteBatch};
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb;

use super::{SnapshotError, checksum, data_family, data_spans};
use crate::fence::CatalogFence;
use crate::handle::StoreHandle;
use crate::merge::proves_merged;
use crate::record::{self, AppliedState, ReplicaRecord, SnapshotFiles, SnapshotState};

impl<E: Engine> StoreHandle<E> {
    /// Validates the header of a snapshot from the store `from`, and creates the files for its
    /// data.
    pub fn receive_snapshot(
        &self,
        from: StoreId,
        header: SnapshotHeader,
    ) -> Result<SnapshotReceiver<E>, SnapshotError> {
        let mut incoming = IncomingSnapshot::decode(header).map_err(SnapshotError::Refused)?;
        let others = self.overlapping(&incoming.descriptor);
        if let Some(other) = others.iter().find(|it| !proves_merged(&incoming.descriptor, it)) {
            let other = RangeId(other.range_id);
            let why = format!("it overlaps {other}, which must first apply a split on this store");
            return Err(SnapshotError::Refused(why));
        }
        incoming.files = self.shared.next_files.fetch_add(1, SeqCst);
        let spans = data_spans(&incoming.descriptor);
        let writer = SpanWriter::create(&self.shared.engine, incoming.files, spans)?;
        Ok(SnapshotReceiver { from, incoming, writer, checksum: 0, is_done: false })
    }
}

/// A snapshot that is being written to files. Dropping it before it is finished deletes them.
#[derive(Debug)]
pub struct SnapshotReceiver<E: Engine> {
    from: StoreId,
    incoming: IncomingSnapshot,
    writer: SpanWriter<E::Files>,
    checksum: u32,
    is_done: bool,
}

impl<E: Engine> SnapshotReceiver<E> {
    /// Verifies a frame and writes its entries. Returns whether it is the last frame.
    pub fn add_frame(&mut self, frame: &SnapshotFrame) -> Result<bool, SnapshotError> {
        let refused = |why: &str| Err(SnapshotError::Refused(why.to_owned()));
        self.checksum = checksum(self.checksum, &frame.entries);
        if self.checksum != frame.checksum {
            return refused("checksum mismatch: a frame was damaged or lost");
        }
        for entry in &frame.entries {
            let Some(family) = data_family(entry.family) else {
                return refused("it has entries that are not data of a range");
            };
            match self.writer.put(family, &entry.key, &entry.value) {
                Err(crdb_storage::Error::Corrupt { detail, .. }) => {
                    return refused(&format!("an entry is out of place: {detail}"));
                }
                written => written?,
            }
        }
        self.is_done = frame.done;
        Ok(frame.done)
    }

    /// Makes the files durable and returns the snapshot, to be passed to the store.
    pub fn finish(self) -> Result<ReceivedSnapshot, SnapshotError> {
        if !self.is_done {
            return Err(SnapshotError::Refused("it ended before its last frame".into()));
        }
        self.writer.finish()?;
        Ok(ReceivedSnapshot { from: self.from, incoming: self.incoming })
    }
}

/// A snapshot that was received completely and written to files.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    pub(crate) from: StoreId,
    pub(crate) incoming: IncomingSnapshot,
}

/// The decoded header of a received snapshot.
#[derive(Clone, Debug)]
pub(crate) struct IncomingSnapshot {
    pub(crate) message: eraftpb::Message,
    pub(crate) descriptor: RangeDescriptor,
    pub(crate) applied: AppliedState,
    pub(crate) fence: CatalogFence,
    /// The id of the files with the snapshot's data.
    pub(crate) files: u64,
}

impl IncomingSnapshot {
    /// Decodes and validates a header.
    fn decode(header: SnapshotHeader) -> Result<Self, String> {
        let message = eraftpb::Message::parse_from_bytes(&header.message)
            .map_err(|error| format!("its message is damaged: {error}"))?;
        let state = SnapshotState::decode(header.range_state)
            .map_err(|error| format!("its state is damaged: {error}"))?;
        let descriptor = header.descriptor.ok_or("it has no descriptor")?;
        descriptor.check_known().map_err(|unknown| unknown.to_string())?;
        let metadata = message.get_snapshot().get_metadata();
        let same = message.get_msg_type() == eraftpb::MessageType::MsgSnapshot
            && metadata.index == state.applied.index
            && metadata.term == state.applied.term
            && raft_proto_eq(metadata.get_conf_state(), &state.applied)
            && message.to == header.to_replica
            && message.from == header.from_replica
            && descriptor.range_id == header.range_id
            && descriptor.start_key < descriptor.end_key;
        if !same {
            return Err("its header contradicts itself".into());
        }
        let fence = state.fence.unwrap_or_default();
        Ok(Self { message, descriptor, applied: state.applied, fence, files: 0 })
    }

    /// Adds the snapshot's applied state and descriptor, and the id of its files, to `batch`. The
    /// caller replaces the log.
    pub(crate) fn write(&self, batch: &mut WriteBatch, replica_id: ReplicaId) {
        let range = RangeId(self.descriptor.range_id);
        let files = SnapshotFiles { id: self.files };
        record::write(batch, range, RangeLocal::Applying, &files);
        record::write(batch, range, RangeLocal::AppliedState, &self.applied);
        record::write_fence(batch, range, self.fence.clone());
        record::write(batch, range, RangeLocal::Descriptor, &self.descriptor);
        let replica = ReplicaRecord { replica_id: replica_id.get() };
        record::write(batch, range, RangeLocal::Replica, &replica);
    }
}

fn raft_proto_eq(conf: &eraftpb::ConfState, applied: &AppliedState) -> bool {
    record::ConfState::from_raft(conf) == applied.conf
}
