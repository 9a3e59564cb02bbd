//! The results of polling an evaluation, which tell its driver what to do next.

use std::time::Duration;

use crdb_concurrency::LockWait;
use crdb_keys::Key;
use crdb_proto::kv::{BatchResponse, TxnMeta};

use crate::proposal::Proposal;

/// A point at which an evaluation yields to other tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum YieldPoint {
    /// The latches are held.
    AfterLatch,
    /// The lock table has no conflicting lock.
    AfterLocks,
    /// Timestamps are chosen and the lease covers them.
    AfterLeaseCheck,
    /// The engine snapshot is taken.
    AfterSnapshot,
    /// A request that proposes nothing has its result; the lease must be checked again.
    BeforeReply,
    /// A write is evaluated and about to be proposed.
    BeforePropose,
}

/// The result of polling an evaluation.
#[derive(Debug)]
pub enum Progress {
    /// Poll again, now or later.
    Yield(YieldPoint),
    /// Other requests hold the latches. The waker is woken when they are granted.
    WaitLatch,
    /// Another transaction holds a lock. The waker is woken when it is released. Poll again by
    /// [`lock_deadline`](crate::Evaluation::lock_deadline) at the latest.
    WaitLock(Box<LockWait>),
    /// A SKIP LOCKED read would skip these keys, whose holders may be dead. It has had no effect.
    /// Push them, call [`finish_check`](crate::Evaluation::finish_check), and poll again.
    CheckHolders(Vec<(Key, TxnMeta)>),
    /// The replica is the leader but has no valid lease. The waker is woken when that may have
    /// changed.
    WaitLease,
    /// The request commits at a timestamp that the clock has not reached. Poll again after this
    /// time.
    WaitClock(Duration),
    /// Hand this to the store as [`Input::Propose`](crate::Input::Propose), then poll again.
    Propose(Proposal),
    /// The proposal is being replicated. The waker is woken when it is decided.
    WaitProposal,
    /// The response.
    Done(Box<BatchResponse>),
}
