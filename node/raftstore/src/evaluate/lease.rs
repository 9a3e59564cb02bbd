//! The lease checks of an evaluation, and its fate at a replica without the lease.

use std::task::Waker;

use crdb_keys::nanos;
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::{self, BatchResponse};
use crdb_storage::Engine;

use super::classify::WriteMode;
use super::{ChosenTimestamps, EvalStage, Evaluation, Progress, done};
use crate::config::{Mono, PlantedBug};
use crate::follower;
use crate::handle::ReplicaHandle;
use crate::lease::ActiveLease;

impl<E: Engine> Evaluation<E> {
    pub(super) fn serving(&self, replica: &ReplicaHandle) -> Option<ActiveLease> {
        #[cfg(feature = "planted-bugs")]
        if self.store.shared.config.has(PlantedBug::SkipLeaseCheck) {
            return *replica.served_last.lock();
        }
        replica.lease.get()
    }

    /// Whether the lease `serving` allows this request at the `chosen` timestamps.
    pub(super) fn lease_covers(
        &self,
        serving: &ActiveLease,
        now: Mono,
        chosen: &ChosenTimestamps,
    ) -> bool {
        if self.store.shared.config.has(PlantedBug::SkipLeaseCheck) {
            return true;
        }
        // A read at a caller's timestamp may be below the start of the lease: all writes down there
        // are applied here, and no new ones can appear.
        let read_ok = self.read_timestamp().is_some() || serving.start < chosen.read;
        // An intent may be below it too: the timestamp cache holds the previous leaseholder's reads
        // or, without a handover, treats everything up to the start as read.
        let write_ok = match self.versions {
            _ if !self.writes => true,
            WriteMode::AtLeast(_) => chosen.write < serving.bound.add_nanos(nanos(self.lead())),
            WriteMode::Nothing | WriteMode::Present => serving.covers(now, chosen.write),
        };
        now < serving.expires && chosen.read < serving.bound && read_ok && write_ok
    }

    /// Whether the lease under which the timestamps were chosen is still valid and covers them.
    pub(super) fn lease_still_covers(
        &self,
        replica: &ReplicaHandle,
        now: Mono,
        chosen: &ChosenTimestamps,
    ) -> bool {
        self.serving(replica).is_some_and(|serving| {
            serving.sequence == chosen.lease_sequence && self.lease_covers(&serving, now, chosen)
        })
    }

    fn follower_read(&self, replica: &ReplicaHandle) -> Option<BatchResponse> {
        let (read, answer) = follower::read(&self.store, replica, &self.request)?;
        Some(match answer {
            Ok(responses) => {
                self.success(&ChosenTimestamps::follower_read_timestamps(read), responses)
            }
            Err(error) => BatchResponse { error: Some(*error), ..self.empty_response() },
        })
    }

    /// Serves a bounded-staleness read at the leaseholder as a follower would, so that it waits for
    /// no intent while an older timestamp will do.
    pub(super) fn read_without_waiting(&self, replica: &ReplicaHandle) -> Option<BatchResponse> {
        let bound = self.header()?.min_read_timestamp?;
        // The leaseholder is the nearest replica, and can also serve what is not closed.
        let is_closed = replica.closed_timestamps.closed() >= bound.into();
        is_closed.then(|| self.follower_read(replica)).flatten()
    }

    /// Handles a request at a replica without a valid lease: serves a follower read if possible,
    /// waits if the replica is the leader, and otherwise redirects the caller.
    pub(super) fn handle_missing_lease(
        &mut self,
        replica: &ReplicaHandle,
        now: Mono,
        waker: &Waker,
    ) -> Progress {
        if let Some(response) = self.follower_read(replica) {
            return done(response);
        }
        let role = replica.role();
        if role.leader == 0 || role.is_leader {
            self.store.shared.awaited.lock().insert(replica.range_id);
        }
        if !role.is_leader || role.transferring || replica.is_removed() {
            return done(self.not_leaseholder(replica));
        }
        if now >= self.lease_deadline {
            return done(self.failure(
                format!("{} has no lease: its leader cannot reach a quorum", replica.range_id),
                ErrorKind::Unavailable(kv::Unavailable {}),
            ));
        }
        replica.wait_for_lease(waker);
        self.stage = EvalStage::Start;
        Progress::WaitLease
    }
}
