//! The history of all transactions, kept outside of the simulated processes so that it survives
//! their crashes.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::Timestamp;

/// The index of a key in the transaction workload.
pub(crate) type KeyId = usize;

/// The isolation guarantee of a transaction's reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// All reads are valid at the commit timestamp.
    Serializable,
    /// The reads of one statement are valid at one timestamp, and locking reads also at the commit
    /// timestamp.
    ReadCommitted,
    /// All reads are valid at one timestamp in the past.
    AsOf,
    /// A batch outside of any transaction.
    Single,
}

/// The outcome of an attempt, as far as its client knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TxnOutcome {
    /// No commit was requested, so the attempt must not take effect.
    Open,
    /// A commit was requested, and its response was lost or ambiguous.
    Unknown,
    /// The attempt committed, with a timestamp unless it did nothing.
    Committed(Option<Timestamp>),
    /// The attempt definitely had no effect.
    Failed(String),
}

/// A read of a key that the transaction had not written itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) key: KeyId,
    /// The unique number in the value; `None` if the key had no value.
    pub(crate) value: Option<u64>,
    /// Timestamp of the snapshot.
    pub(crate) at: Timestamp,
    /// Writes acknowledged before this time must be visible.
    pub(crate) since: u64,
    /// The time at which the client received the result.
    pub(crate) done: u64,
    pub(crate) locked: bool,
}

/// One transaction, from its begin to its end.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) client: usize,
    pub(crate) gateway: usize,
    pub(crate) kind: Kind,
    pub(crate) began: u64,
    /// The time at which the client learned the outcome.
    pub(crate) ended: u64,
    pub(crate) ending: TxnOutcome,
    pub(crate) reads: Vec<Read>,
    /// The final writes of the transaction; `None` is a deletion.
    pub(crate) writes: BTreeMap<KeyId, Option<u64>>,
    /// Every number that the transaction tried to write, including writes that it rolled back.
    pub(crate) tried: BTreeSet<u64>,
    /// The numbers that were written by an insert, which requires that the key did not exist.
    pub(crate) inserted: BTreeSet<u64>,
    /// Set if the transaction failed to read its own write, as happens after an abort. It must then
    /// not commit.
    pub(crate) lost_own: Option<String>,
}

/// All attempts of a run.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) attempts: Vec<Attempt>,
    /// The account balance that was written with each unique number.
    pub(crate) balances: BTreeMap<u64, i64>,
}

impl Log {
    pub(crate) fn begin(&mut self, client: usize, gateway: usize, kind: Kind, now: u64) -> usize {
        self.attempts.push(Attempt {
            client,
            gateway,
            kind,
            began: now,
            ended: u64::MAX,
            ending: TxnOutcome::Open,
            reads: Vec::new(),
            writes: BTreeMap::new(),
            tried: BTreeSet::new(),
            inserted: BTreeSet::new(),
            lost_own: None,
        });
        self.attempts.len() - 1
    }

    pub(crate) fn with<T>(&mut self, attempt: usize, change: impl FnOnce(&mut Attempt) -> T) -> T {
        change(self.attempts.get_mut(attempt).expect("it was begun"))
    }

    pub(crate) fn end(&mut self, attempt: usize, ending: TxnOutcome, now: u64) {
        self.with(attempt, |attempt| (attempt.ending, attempt.ended) = (ending, now));
    }

    /// Returns the numbers of committed, failed and ambiguous attempts.
    pub(crate) fn counts(&self) -> (u64, u64, u64) {
        let count = |matches: fn(&TxnOutcome) -> bool| {
            self.attempts.iter().filter(|attempt| matches(&attempt.ending)).count() as u64
        };
        (
            count(|ending| matches!(ending, TxnOutcome::Committed(_))),
            count(|ending| matches!(ending, TxnOutcome::Failed(_) | TxnOutcome::Open)),
            count(|ending| matches!(ending, TxnOutcome::Unknown)),
        )
    }
}
