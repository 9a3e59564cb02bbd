//! The regions of databases and the localities of tables.
//!
//! Most changes take one catalog version, from which the zone configurations follow. A region that
//! comes or goes changes the partitions of the tables that are REGIONAL BY ROW, in two:
//!
//! ```text
//! ADD REGION   closed partitions ─ wait for older users, and for the placement ─▶ open
//! DROP REGION  closed partitions ─ wait for older writers ─┬─ no row ─▶ removed
//!                                                          └─ rows ───▶ open again
//! ```
//!
//! The database's descriptor holds that state, so any node can finish the change.
//!
//! Invariant: no row is written to a region that some statement does not read, or does not check
//! for uniqueness.

mod database;
mod declared;
mod edit;
mod locality;
mod staging;
mod steps;
mod survival;

pub use staging::check_placed;
pub(crate) use staging::{has_region_partitions, unplaced_tables};
pub use survival::DatabaseSurvival;
