//! Bugs that tests can plant in the gateway's transaction code, to prove that the checkers find
//! them.
//!
//! A bug is active only if the crate is built with the feature `planted-bugs` and the caller
//! selects it.

use std::fmt;

/// A deliberate bug in the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PlantedTxnBug {
    /// Reads ignore their uncertainty interval.
    SkipUncertaintyRestart,
    /// A transaction moves to a later timestamp without validating its reads.
    SkipRefresh,
    /// A commit with an ambiguous outcome is resent.
    RetryAmbiguous,
    /// A request that waits for a STAGING transaction treats it as aborted.
    StagingIsAborted,
    /// A transaction continues after a cancelled flush.
    ForgetGivenUp,
    /// The resume span of an intent resolution is dropped, and the record is removed anyway.
    ForgetIntents,
    /// The resume span of a scan is dropped, so the remaining rows appear not to exist.
    ForgetRows,
    /// The resume span of a rollback to a savepoint is dropped.
    ForgetReverts,
    /// A transaction commits at the present, although its intents are in the future.
    CommitsBelowIntents,
    /// A commit does not repeat its presence reads.
    SkipPresenceCheck,
}

impl PlantedTxnBug {
    /// All planted bugs.
    pub const ALL: [Self; 10] = [
        Self::SkipUncertaintyRestart,
        Self::SkipRefresh,
        Self::RetryAmbiguous,
        Self::StagingIsAborted,
        Self::ForgetGivenUp,
        Self::ForgetIntents,
        Self::ForgetRows,
        Self::ForgetReverts,
        Self::CommitsBelowIntents,
        Self::SkipPresenceCheck,
    ];
}

impl fmt::Display for PlantedTxnBug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SkipUncertaintyRestart => "skip-uncertainty-restart",
            Self::SkipRefresh => "skip-refresh",
            Self::RetryAmbiguous => "retry-ambiguous",
            Self::StagingIsAborted => "staging-is-aborted",
            Self::ForgetGivenUp => "forget-given-up",
            Self::ForgetIntents => "forget-intents",
            Self::ForgetRows => "forget-rows",
            Self::ForgetReverts => "forget-reverts",
            Self::CommitsBelowIntents => "commits-below-intents",
            Self::SkipPresenceCheck => "skip-presence-check",
        })
    }
}
