//! The member's glue around the SQL layer: client connections, and calls to other nodes.

pub(super) mod authenticator;
pub(super) mod connections;
mod empty_passwords;
pub(super) mod job_tasks;
pub(super) mod peers;
