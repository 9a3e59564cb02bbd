//! Why a transaction was aborted, in the words that clients of CockroachDB look for. The reasons
//! travel as text, so that a node can pass on one that it does not know.

/// A transaction that it held up aborted it.
pub const PUSHER_ABORTED: &str = "ABORT_REASON_PUSHER_ABORTED";
/// Its coordinator found its record aborted, or one of its intents gone.
pub const RECORD_FOUND: &str = "ABORT_REASON_ABORTED_RECORD_FOUND";
/// A request arrived after its coordinator had ended it.
pub const CLIENT_REJECT: &str = "ABORT_REASON_CLIENT_REJECT";
/// It began too long ago to create a record.
pub const TOO_OLD: &str = "ABORT_REASON_TOO_OLD";
