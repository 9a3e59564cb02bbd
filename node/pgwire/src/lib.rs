//! The server side of the PostgreSQL wire protocol.
//!
//! This crate connects a byte stream to a `crdb_sql::Session`. It handles startup, the simple and
//! extended query protocols, COPY, cancellation, draining and error fields. It does not accept
//! connections (the node's listener does, with TLS), decide who may log in, analyze SQL or touch
//! storage.
//!
//! ```text
//! bytes -> frames (limits, checked decoding) -> bounded queue -> Worker -> Session
//!                                                                   \-> Output -> bytes
//! ```
//!
//! The reader and the worker of a connection run in one task. The reader continues while a
//! statement runs, so it notices a client that disconnects or pipelines.
//!
//! Invariants:
//! 1. A length is checked before anything is allocated for it, and no frame causes a panic. A frame
//!    is split off by its length first, and each field is checked against the rest of the frame.
//!    (The `pgwire` library's decoders read on into the next frame, so we have our own.)
//! 2. Responses go into one buffer, which is flushed at Sync, at Flush, at the end of a simple
//!    query, and when it exceeds [`Config::output_bytes`].
//! 3. After an error in the extended protocol, nothing is executed until the next Sync.
//! 4. A commit in flight is never dropped: cancellation, disconnection and draining wait for it.
//! 5. An implicit transaction ends before ReadyForQuery, and a client that disconnects leaves no
//!    transaction open.

mod cancel;
mod config;
mod connection;
mod copy;
mod counters;
mod cursor;
mod extended;
mod frame;
#[doc(hidden)]
pub mod fuzz;
mod inbox;
mod interrupt;
mod latency;
mod login;
mod output;
mod portal;
mod report;
mod retirement;
mod rows;
mod server;
mod signals;
mod simple;
mod startup;
mod stream;
mod worker;
mod writer;

pub use config::Config;
pub use counters::StatementCounts;
pub use login::{ExchangeError, PasswordProof, PendingSession};
pub use retirement::Retirement;
pub use server::PgServer;
