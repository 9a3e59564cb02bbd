//! The reasons for a transaction abort, in the wording that clients of CockroachDB match on. They
//! are sent as text, so that a node can forward one that it does not know.

/// A transaction that was waiting for this one aborted it.
pub const PUSHER_ABORTED: &str = "ABORT_REASON_PUSHER_ABORTED";
/// The coordinator found the record aborted, or one of its intents missing.
pub const RECORD_FOUND: &str = "ABORT_REASON_ABORTED_RECORD_FOUND";
/// A request arrived after the coordinator had ended the transaction.
pub const CLIENT_REJECT: &str = "ABORT_REASON_CLIENT_REJECT";
/// The transaction began too long ago to create a record.
pub const TOO_OLD: &str = "ABORT_REASON_TOO_OLD";
