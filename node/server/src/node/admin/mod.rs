//! The admin API, `crdb.admin.v1.Admin`, which the command line and the operator call.
//!
//! [`service`] is the entry of every call; the other modules implement one subject each.

mod backups;
mod certificates;
mod consistency;
mod decommission;
mod drain;
mod errors;
mod events;
mod history;
mod init;
mod jobs;
mod membership;
mod ranges;
pub(super) mod service;
mod settings;
mod sites;
mod survey;
mod users;
mod zones;
