//! The delivery of a proposal's result from the scheduler to the request that waits for it.
//!
//! Invariant: a slot is filled exactly once. A completion that is dropped unused reports an
//! ambiguous result.

use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalResult {
    /// The command was applied.
    Applied,
    /// The command will never be applied, because the lease is elsewhere.
    NotLeaseholder,
    /// The command will never be applied, because the range accepts no more writes at the moment.
    Refused,
    /// The command will never be applied, for the given reason. A retry may succeed.
    Failed(&'static str),
    /// The command will never be applied, for the given reason. A retry would fail too.
    Invalid(&'static str),
    /// The command may or may not have been applied.
    Ambiguous,
}

/// A one-shot slot for the result of a proposal.
#[derive(Debug, Default)]
pub(crate) struct CompletionSlot {
    state: Mutex<(Option<ProposalResult>, Option<Waker>)>,
}

impl CompletionSlot {
    fn complete(&self, result: ProposalResult) {
        let waker = {
            let mut state = self.state.lock();
            if state.0.is_some() {
                return;
            }
            state.0 = Some(result);
            state.1.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Returns the result, or registers `waker` to be woken when it arrives.
    pub(crate) fn poll(&self, waker: &Waker) -> Option<ProposalResult> {
        let mut state = self.state.lock();
        if state.0.is_none() {
            state.1 = Some(waker.clone());
        }
        state.0
    }
}

/// The sending end of a [`CompletionSlot`]. Dropping it without a result reports
/// [`ProposalResult::Ambiguous`].
#[derive(Debug)]
pub(crate) struct Completion(Arc<CompletionSlot>);

impl Completion {
    pub(crate) fn new(slot: &Arc<CompletionSlot>) -> Self {
        Self(Arc::clone(slot))
    }

    /// Fills the slot and wakes the request that waits for it.
    pub(crate) fn complete(self, result: ProposalResult) {
        self.0.complete(result);
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        // Only the first result counts.
        self.0.complete(ProposalResult::Ambiguous);
    }
}
