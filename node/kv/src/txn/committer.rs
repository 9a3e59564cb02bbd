//! The state machine of a commit.
//!
//! Given the result of the previous step, it returns the next one. It does no I/O and holds no
//! keys.
//!
//! ```text
//!         no intents                                        ┌─────▶ Done(OnePhase)
//! start ─┬──────────────▶ OnePhase ─ several ranges ─┬─ spans ─▶ OnePhase(exact) ─┐
//!        │                                           └─ none ──┐                  │ several ranges
//!        │ intents                                             ▼                  ▼
//!        └───────────────────────────────────────────────▶  Stage ◀──────────────┘
//!                                                              │
//!                   ┌─ all at or below the staged timestamp ───┤
//!                   ▼                                          ▼ some above
//!             Done(Parallel)                 Refresh ─▶ Commit ─▶ Done(Explicit)
//! ```
//!
//! A single-range step that missed its deadline had no effect, and is retried if the deadline has
//! been extended: on a busy machine a batch can outwait the lease behind the deadline while that
//! lease is being renewed. A `Stage` across ranges is not retried, because the record may exist,
//! and possibly all the writes that it lists.
//!
//! Before each step that fixes a timestamp, the reads are refreshed to it. If that timestamp is
//! well in the past, they are refreshed to the current time instead. Such a timestamp comes from
//! the closed timestamp, which keeps advancing during the refresh and would push the commit again.
//!
//! A step with an ambiguous result is never repeated. It is followed by `QueryOutcome`, except for
//! a one-phase commit, which leaves no record. `QueryOutcome` also precedes any failure after two
//! failed `Stage` steps: the first may have written the intents and the second the record, in which
//! case a recovery would commit the transaction.
//!
//! Invariants:
//! 1. `Done` follows only a step that made the commit durable at a timestamp at which all reads are
//!    valid.
//! 2. No step that may have committed is repeated.
//! 3. After `Fail`, nothing that the transaction sent can commit it, once its record (if one was
//!    written) says ABORTED.

use crdb_keys::Timestamp;

use super::error::{RetryCause, TxnError, aborted};
use super::outcome::CommitKind;
use crate::SendError;

/// The maximum age of a refresh target in nanoseconds. An older one is replaced by the current
/// time.
const REFRESH_TARGET_AGE_MAX: u64 = 500_000_000;

/// The next action of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CommitStep {
    /// Send all writes as a one-phase commit: with the read validations, or, if `exact`, at exactly
    /// the write timestamp.
    OnePhase { exact: bool },
    /// Validate the reads up to this timestamp, which becomes the write timestamp.
    Refresh(Timestamp),
    /// Send the writes as intents in parallel with the STAGING record.
    Stage,
    /// Write the COMMITTED record at the write timestamp.
    Commit,
    /// Query the transaction record for the outcome of the previous step.
    QueryOutcome,
    /// The transaction is committed.
    Done(CommitKind, Timestamp),
    /// The commit failed, or its outcome is unknown.
    Fail(TxnError),
}

/// The result of a [`CommitStep`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CommitEvent {
    /// A one-phase commit or a COMMITTED record succeeded at this timestamp.
    Committed(Timestamp),
    /// All writes were flushed as intents in place of a `Stage`. The highest is at this timestamp.
    Flushed(Timestamp),
    /// The STAGING record was written at `staged`, and the highest intent is at `highest`.
    Staged { staged: Timestamp, highest: Timestamp },
    /// Whether the reads are still valid at the later timestamp.
    Refreshed(bool),
    /// The refresh could not be completed.
    NotRefreshed(TxnError),
    /// The step failed.
    Failed(SendError),
    /// The record's commit timestamp, `Some(None)` if it is aborted, or `None` if it could not be
    /// queried.
    OutcomeQueried(Option<Option<Timestamp>>),
}

impl CommitEvent {
    /// Returns the timestamp at which a commit must continue after this event, if it was pushed or
    /// delayed.
    pub(super) fn next_timestamp(&self) -> Option<Timestamp> {
        match self {
            Self::Flushed(at)
            | Self::Failed(
                SendError::DeadlineExceeded { would_be: at, .. }
                | SendError::TxnRetry { needed: at },
            ) => Some(*at),
            Self::Staged { staged, highest } if highest > staged => Some(*highest),
            _ => None,
        }
    }
}

/// The commit state of one transaction; see the module documentation.
#[derive(Debug, Clone)]
pub(crate) struct Committer {
    /// Whether the transaction has reads that must be valid at the commit timestamp.
    has_spans: bool,
    /// The timestamp up to which all reads are known to be valid.
    held_at: Timestamp,
    write_timestamp: Timestamp,
    /// The gateway's clock at the last event.
    present: Timestamp,
    deadline: Option<Timestamp>,
    last: CommitStep,
    /// The step to take after the running refresh.
    then: Option<CommitStep>,
    pushes: usize,
    /// The number of timestamp pushes after which the commit fails with a retry error.
    max_pushes: usize,
    /// Whether a `Stage` that wrote no record may have written intents.
    may_have_intents: bool,
    /// Whether a later `Stage` failed too, so that the transaction may be implicitly committed.
    may_be_committed: bool,
    /// The error to report, unless the record shows that the transaction committed.
    failure: Option<TxnError>,
}

impl Committer {
    /// Starts a commit at `write_timestamp` and returns its first step. `held_at` is the timestamp
    /// up to which all reads are valid, or `None` if there are no reads.
    pub(crate) fn start(
        has_intents: bool,
        held_at: Option<Timestamp>,
        write_timestamp: Timestamp,
        present: Timestamp,
        deadline: Option<Timestamp>,
        max_pushes: usize,
    ) -> (Self, CommitStep) {
        let mut committer = Self {
            has_spans: held_at.is_some(),
            held_at: held_at.unwrap_or(Timestamp::MAX),
            write_timestamp,
            present,
            deadline,
            last: CommitStep::QueryOutcome,
            then: None,
            pushes: 0,
            max_pushes,
            may_have_intents: false,
            may_be_committed: false,
            failure: None,
        };
        let first = if has_intents {
            committer.at_timestamp(CommitStep::Stage)
        } else {
            CommitStep::OnePhase { exact: false }
        };
        committer.last = first.clone();
        (committer, first)
    }

    /// Updates the current time and the commit deadline.
    pub(crate) fn update_clock(&mut self, present: Timestamp, deadline: Option<Timestamp>) {
        self.present = present;
        self.deadline = deadline;
    }

    /// The write timestamp for the current step.
    pub(crate) fn write_timestamp(&self) -> Timestamp {
        self.write_timestamp
    }

    /// Returns the next step, given the result of the previous one.
    pub(crate) fn next(&mut self, event: CommitEvent) -> CommitStep {
        if self.last == CommitStep::Stage {
            self.may_be_committed =
                matches!(event, CommitEvent::Failed(_)) && self.may_have_intents;
        }
        let step = match self.decide(event) {
            CommitStep::Fail(failure)
                if self.may_be_committed && self.last != CommitStep::QueryOutcome =>
            {
                self.failure = Some(failure);
                CommitStep::QueryOutcome
            }
            step => step,
        };
        self.last = step.clone();
        step
    }

    /// Returns `step`, or first a refresh if the reads are not yet valid at the write timestamp.
    fn at_timestamp(&mut self, step: CommitStep) -> CommitStep {
        let lags = self.write_timestamp.add_nanos(REFRESH_TARGET_AGE_MAX) < self.present;
        let in_time = self.deadline.is_none_or(|deadline| self.present <= deadline);
        if self.held_at < self.write_timestamp && lags && in_time {
            self.write_timestamp = self.present;
        }
        if let Some(deadline) = self.deadline
            && self.write_timestamp > deadline
        {
            let would_be = self.write_timestamp;
            return CommitStep::Fail(TxnError::Deadline { deadline, would_be });
        }
        if self.held_at >= self.write_timestamp {
            return step;
        }
        self.then = Some(step);
        CommitStep::Refresh(self.write_timestamp)
    }

    /// Retries `step` at the timestamp `needed` or later.
    fn retry_at_timestamp(&mut self, needed: Timestamp, step: CommitStep) -> CommitStep {
        self.pushes += 1;
        if self.pushes > self.max_pushes {
            return CommitStep::Fail(TxnError::Retry { cause: RetryCause::Serializable });
        }
        self.write_timestamp = self.write_timestamp.max(needed);
        self.at_timestamp(step)
    }

    fn decide(&mut self, event: CommitEvent) -> CommitStep {
        match (self.last.clone(), event) {
            // The batch waited past its deadline, which may have been extended since.
            (
                step @ (CommitStep::OnePhase { .. } | CommitStep::Commit),
                CommitEvent::Failed(SendError::DeadlineExceeded { would_be, .. }),
            ) => self.retry_at_timestamp(would_be, step),
            (CommitStep::OnePhase { .. }, CommitEvent::Committed(at)) => {
                CommitStep::Done(CommitKind::OnePhase, at)
            }
            (
                CommitStep::OnePhase { exact: false },
                CommitEvent::Failed(SendError::CrossRange { .. }),
            ) if self.has_spans => self.at_timestamp(CommitStep::OnePhase { exact: true }),
            (CommitStep::OnePhase { .. }, CommitEvent::Failed(SendError::CrossRange { .. })) => {
                self.at_timestamp(CommitStep::Stage)
            }
            (
                CommitStep::OnePhase { exact: true },
                CommitEvent::Failed(SendError::TxnRetry { needed }),
            ) => self.retry_at_timestamp(needed, CommitStep::OnePhase { exact: true }),
            (CommitStep::Stage, CommitEvent::Flushed(at)) => {
                self.write_timestamp = self.write_timestamp.max(at);
                self.at_timestamp(CommitStep::Stage)
            }
            (CommitStep::Stage, CommitEvent::Staged { staged, highest }) if highest <= staged => {
                CommitStep::Done(CommitKind::Parallel, staged)
            }
            (CommitStep::Stage, CommitEvent::Staged { highest, .. }) => {
                self.retry_at_timestamp(highest, CommitStep::Commit)
            }
            (CommitStep::Stage, CommitEvent::Failed(SendError::TxnRetry { needed })) => {
                self.may_have_intents = true;
                self.retry_at_timestamp(needed, CommitStep::Stage)
            }
            (CommitStep::Commit, CommitEvent::Committed(at)) => {
                CommitStep::Done(CommitKind::Explicit, at)
            }
            (CommitStep::Commit, CommitEvent::Failed(SendError::TxnRetry { needed })) => {
                self.retry_at_timestamp(needed, CommitStep::Commit)
            }
            (
                CommitStep::Stage | CommitStep::Commit,
                CommitEvent::Failed(SendError::Ambiguous { .. }),
            ) => CommitStep::QueryOutcome,
            (CommitStep::Refresh(to), CommitEvent::Refreshed(true)) => {
                self.held_at = self.held_at.max(to);
                self.then.take().unwrap_or(CommitStep::QueryOutcome)
            }
            (CommitStep::Refresh(_), CommitEvent::Refreshed(false)) => {
                CommitStep::Fail(TxnError::Retry { cause: RetryCause::Serializable })
            }
            (CommitStep::Refresh(_), CommitEvent::NotRefreshed(error)) => CommitStep::Fail(error),
            (CommitStep::QueryOutcome, CommitEvent::OutcomeQueried(Some(Some(at)))) => {
                CommitStep::Done(CommitKind::Explicit, at)
            }
            (CommitStep::QueryOutcome, CommitEvent::OutcomeQueried(Some(None))) => {
                CommitStep::Fail(self.failure.take().unwrap_or_else(aborted))
            }
            (CommitStep::QueryOutcome, _) => CommitStep::Fail(TxnError::Ambiguous {
                message: "the transaction record could not be queried for the outcome".to_owned(),
            }),
            (_, CommitEvent::Failed(error)) => CommitStep::Fail(error.into()),
            (step, event) => {
                CommitStep::Fail(TxnError::invalid(format!("{event:?} does not follow {step:?}")))
            }
        }
    }
}
