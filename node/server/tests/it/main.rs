//! The integration tests of the server, in one binary.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod backups;
mod formats;
mod nodes;
mod routes;
mod secure;
mod sites;
mod sources;
