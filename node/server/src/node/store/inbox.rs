//! The input queue of the store thread.
//!
//! The queue fills while a step waits for the disk, and the next step takes all of it, so one sync
//! covers everything that arrived during the previous one. Only bulk inputs may be left for later
//! steps: the store sends and answers raft heartbeats between steps, so no step may take long.
//!
//! Bulk inputs are large proposals and the raft batches that are not marked as prompt. All other
//! inputs go first, in order, because heartbeats, votes and acknowledgements must not wait for
//! hundreds of megabytes. The store's outbox defines which batches may overtake each other.
//! Proposals may, because each holds its latches until it is decided.
//!
//! Limits: raft batches beyond a count or a size are dropped, which raft treats as message loss.
//! Bulk and prompt batches are limited separately. The number of proposals is limited by the
//! requests under evaluation, which the listeners limit, and their bytes are limited per range.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crdb_raftstore::{Input, Mono};
use parking_lot::{Condvar, Mutex};
use prost::Message as _;

use crate::limits::Limits;

/// The queue of inputs for the store thread.
pub(crate) struct Inbox {
    /// The limits on queued raft batches, by count and by bytes.
    batches_max: usize,
    bytes_max: usize,
    /// Bytes of raft batches and proposals per step.
    step_bytes: usize,
    /// Bytes of the largest proposal that is not bulk.
    small_bytes: usize,
    waiting: Mutex<Waiting>,
    arrived: Condvar,
    stopped: AtomicBool,
}

#[derive(Default)]
struct Waiting {
    prompt: Lane,
    bulk: Lane,
    /// Whether the next `take` returns at once.
    is_interrupted: bool,
}

impl Waiting {
    fn is_empty(&self) -> bool {
        self.prompt.inputs.is_empty() && self.bulk.inputs.is_empty()
    }
}

#[derive(Default)]
struct Lane {
    /// The inputs, each with its size in bytes.
    inputs: VecDeque<(Input, usize)>,
    raft_batches: usize,
    raft_bytes: usize,
}

impl Lane {
    /// Moves inputs into `step` in order while they fit into the `left` bytes. The first input is
    /// always moved.
    fn take(&mut self, step: &mut Vec<Input>, left: &mut usize) {
        let mut first = true;
        while let Some((_, bytes)) = self.inputs.front()
            && (std::mem::take(&mut first) || *bytes <= *left)
            && let Some((input, bytes)) = self.inputs.pop_front()
        {
            *left = left.saturating_sub(bytes);
            if matches!(input, Input::Raft { .. }) {
                self.raft_batches -= 1;
                self.raft_bytes -= bytes;
            }
            step.push(input);
        }
    }
}

impl Inbox {
    pub(crate) fn new(limits: &Limits, small_bytes: usize) -> Self {
        Self {
            small_bytes,
            batches_max: limits.raft_inbox_batches,
            bytes_max: limits.raft_inbox_bytes,
            step_bytes: limits.step_bytes,
            waiting: Mutex::default(),
            arrived: Condvar::new(),
            stopped: AtomicBool::new(false),
        }
    }

    /// Queues an input for the next step.
    pub(crate) fn push(&self, input: Input) {
        let (bytes, bulk) = match &input {
            Input::Raft { batch, .. } => (batch.encoded_len(), !batch.prompt),
            Input::Propose(proposal) => (proposal.size(), proposal.size() > self.small_bytes),
            _ => (0, false),
        };
        let mut waiting = self.waiting.lock();
        let was_empty = waiting.is_empty();
        let queue = if bulk { &mut waiting.bulk } else { &mut waiting.prompt };
        if matches!(input, Input::Raft { .. }) {
            let fits = queue.raft_bytes == 0 || queue.raft_bytes + bytes <= self.bytes_max;
            if queue.raft_batches >= self.batches_max || !fits {
                return;
            }
            queue.raft_batches += 1;
            queue.raft_bytes += bytes;
        }
        queue.inputs.push_back((input, bytes));
        drop(waiting);
        if was_empty {
            self.arrived.notify_one();
        }
    }

    /// Takes the inputs for one step: prompt ones first, up to the step's bytes, and at least one
    /// of each kind. Blocks until `deadline` if the queue is empty.
    pub(crate) fn take(&self, deadline: Mono, now: Mono) -> Vec<Input> {
        let mut waiting = self.waiting.lock();
        if waiting.is_empty() && !waiting.is_interrupted && !self.is_stopped() {
            let timeout = deadline.since(now).min(Duration::from_secs(1));
            if !timeout.is_zero() {
                self.arrived.wait_for(&mut waiting, timeout);
            }
        }
        waiting.is_interrupted = false;
        let mut step = Vec::new();
        let mut left = self.step_bytes;
        waiting.prompt.take(&mut step, &mut left);
        waiting.bulk.take(&mut step, &mut left);
        step
    }

    /// Ends the current or the next wait for inputs.
    pub(crate) fn interrupt(&self) {
        self.waiting.lock().is_interrupted = true;
        self.arrived.notify_one();
    }

    /// Asks the thread to end.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        let _waiting = self.waiting.lock();
        self.arrived.notify_one();
    }

    /// Whether the thread was asked to end.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::StoreId;
    use crdb_proto::peer::{RaftBatch, RaftMessage};

    use super::*;

    fn sent(bytes: usize, prompt: bool) -> Input {
        let message = RaftMessage { message: vec![0; bytes].into(), ..RaftMessage::default() };
        let batch = RaftBatch { messages: vec![message], prompt, ..RaftBatch::default() };
        Input::Raft { from: StoreId(2), batch }
    }

    fn batch(bytes: usize) -> Input {
        sent(bytes, false)
    }

    #[test]
    fn raft_batches_are_the_only_inputs_dropped_at_the_limits() {
        let limits = Limits { raft_inbox_batches: 3, raft_inbox_bytes: 1_000, ..Limits::default() };
        let inbox = Inbox::new(&limits, 100);
        let took = |inputs: &[usize]| {
            for bytes in inputs {
                inbox.push(batch(*bytes));
            }
            inbox.push(Input::Drain(true));
            inbox.take(Mono(0), Mono(0)).len() - 1
        };
        assert_eq!(took(&[10; 5]), 3);
        assert_eq!(took(&[900, 900]), 1);
        // An empty queue accepts a batch of any size.
        assert_eq!(took(&[5_000, 10]), 1);
        assert_eq!(took(&[10, 5_000, 10]), 2);
    }

    #[test]
    fn a_step_takes_a_limited_part_of_bulk_in_order() {
        let limits = Limits { step_bytes: 1_000, ..Limits::default() };
        let inbox = Inbox::new(&limits, 100);
        for bytes in [400, 400, 400, 5_000, 10] {
            inbox.push(batch(bytes));
        }
        inbox.push(Input::Drain(true));
        let mut steps = Vec::new();
        loop {
            let step = inbox.take(Mono(0), Mono(0));
            if step.is_empty() {
                break;
            }
            steps.push(step.len());
        }
        // The first step also takes the prompt input.
        assert_eq!(steps, [3, 1, 1, 1]);
    }

    #[test]
    fn prompt_inputs_never_wait_for_bulk() {
        let limits = Limits { step_bytes: 1_000, raft_inbox_bytes: 3_000, ..Limits::default() };
        let inbox = Inbox::new(&limits, 100);
        // The last bulk batch is dropped, but prompt batches still fit.
        for bytes in [900, 900, 900, 900] {
            inbox.push(sent(bytes, false));
        }
        for bytes in [50, 60] {
            inbox.push(sent(bytes, true));
        }
        let step = || {
            let sizes = inbox.take(Mono(0), Mono(0)).into_iter().map(|input| match input {
                Input::Raft { batch, .. } => batch.messages[0].message.len(),
                other => panic!("unexpected input {other:?}"),
            });
            sizes.collect::<Vec<_>>()
        };
        assert_eq!(step(), [50, 60, 900]);
        inbox.push(sent(70, true));
        assert_eq!(step(), [70, 900]);
        assert_eq!(step(), [900]);
        assert!(inbox.take(Mono(0), Mono(0)).is_empty());
    }
}
