//! Integration tests of the wire protocol, against an in-memory node.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a failed step fails the test")]

mod client;
mod fixture;
mod results;
mod scripts;
