//! The operator's decisions: validation, planning, object building and status.
//!
//! ```text
//! CrdbCluster "prod"
//! +-- pool "a"                      nodes: 2, in one zone
//! |   +-- slot prod-a-1             a StatefulSet with one replica
//! |   |   +-- pod prod-a-1-0        runs one database node, say n1
//! |   |   +-- claim data-prod-a-1-0 the volume with that node's store
//! |   +-- slot prod-a-3             slot 2 was decommissioned; numbers are never reused
//! |       +-- ...
//! +-- pool "b"
//!     +-- ...
//! ```
//!
//! Each slot has its own StatefulSet so that any node can be removed, not only the last one. A
//! node's identity belongs to its store: a new pod on the same volume is the same node, and a new
//! volume in the same slot is a new node. In this crate *node* always means a database node, and
//! a Kubernetes node is called a *machine*.
//!
//! The crate has no Kubernetes client, no database client and no clock. `crdb-operator` does the
//! I/O, marked with `*`, and calls these functions once per reconcile:
//!
//! | stage | result |
//! |---|---|
//! | [`validate::validate`] | [`validate::Desired`], the checked spec |
//! | observe `*` | [`observed::Observed`] |
//! | [`certificates::next_write`], each written at once `*` | the TLS Secrets |
//! | [`allowlist::Allowlist::admit`] | the spec, if the installation allows what it uses |
//! | [`planner::plan`] | [`plan::Plan`], with at most one disruptive step |
//! | [`build::build`] | [`build::Objects`], the Kubernetes objects of the plan |
//! | act `*`, guarded by [`preconditions`] | [`outcome::Outcome`] |
//! | [`status::status`], [`events::events`] | the new status, and the events for its changes |
//!
//! A new feature adds its inputs to `Observed`, its decisions to `Plan`, and a golden script to
//! `testscripts/`. [`user`] has the same stages for a CrdbUser, and [`backup`] for backups,
//! restores and their schedules.

pub mod allowlist;
pub mod backup;
pub mod build;
pub mod certificates;
pub mod databases;
mod declared_settings;
mod dns;
pub mod events;
pub mod kstatus;
mod limits;
pub mod node_pod;
pub mod observed;
pub mod outcome;
pub mod plan;
pub mod planner;
mod pod_template;
pub mod preconditions;
pub mod privilege;
mod production;
pub mod quantity;
mod reason;
pub mod sites;
pub mod status;
pub mod teardown;
pub mod user;
pub mod validate;

#[cfg(test)]
mod tests;

pub use limits::Limits;
