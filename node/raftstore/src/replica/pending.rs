//! Proposals that are in the raft log but not decided yet, and the reserved log space that they
//! use.

use super::waiting::ProposalClass;
use crate::byte_counter::{ByteCounter, ByteReservation};
use crate::completion::{Completion, ProposalResult};
use crate::guards::ProposalGuards;

/// A proposal that was appended to the log and is not decided yet.
#[derive(Debug)]
pub(crate) struct PendingProposal {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) lease_sequence: u64,
    pub(super) slot: Option<Completion>,
    pub(super) guards: Option<Box<ProposalGuards>>,
    /// The size of the encoded command.
    pub(super) bytes: usize,
    /// The command's share of the reserve, if it uses that.
    pub(super) reserved: Option<ByteReservation>,
}

impl PendingProposal {
    /// Updates the lock table, releases the latches and reports `result` to the waiting request.
    pub(crate) fn complete(mut self, result: ProposalResult) {
        self.finish(result);
    }

    /// Attaches the completion, the guards and the reservation of the request that proposed the
    /// command.
    pub(super) fn of(
        mut self,
        slot: Completion,
        guards: Option<Box<ProposalGuards>>,
        reserved: Option<ByteReservation>,
    ) -> Self {
        (self.slot, self.guards, self.reserved) = (Some(slot), guards, reserved);
        self
    }

    fn finish(&mut self, result: ProposalResult) {
        if let Some(guards) = self.guards.take() {
            guards.complete(result);
        }
        if let Some(slot) = self.slot.take() {
            slot.complete(result);
        }
    }
}

impl Drop for PendingProposal {
    fn drop(&mut self) {
        self.finish(ProposalResult::Ambiguous);
    }
}

/// The uncommitted bytes in the reserve for small commands, by class.
#[derive(Debug, Default)]
pub(super) struct LogReserve {
    unblocking: ByteCounter,
    small: ByteCounter,
}

impl LogReserve {
    pub(super) fn bytes(&self) -> usize {
        self.unblocking.bytes() + self.small.bytes()
    }

    /// Returns the half of the reserve for `class`, or `None` for bulk commands.
    pub(super) fn reserved_budget(&self, class: ProposalClass) -> Option<&ByteCounter> {
        match class {
            ProposalClass::Unblocking => Some(&self.unblocking),
            ProposalClass::Small => Some(&self.small),
            ProposalClass::Bulk => None,
        }
    }
}
