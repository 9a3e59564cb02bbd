//! The values of sequences: their counters in the KV layer, and what a session has drawn from them.
//!
//! Invariants:
//! 1. Unless a sequence cycles or is set back, no value is returned to a client twice.
//! 2. An automatic retry draws the values of the failed attempt again, so that a replayed statement
//!    returns what the client has already seen. Values that it leaves over are discarded, and so
//!    are those of a counter that a restart has replaced.

mod counter;
mod session;

pub use counter::decode_counter;
pub(crate) use session::SessionSequences;
