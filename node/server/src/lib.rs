//! The database server: it turns the crates below it into a running node.
//!
//! This crate owns every listener, connection, timer and thread of a node; the crates below it get
//! time and I/O as arguments. It makes no decisions about data. Its one hard decision, which node
//! bootstraps the cluster, is the pure state machine in [`formation`].
//!
//! | module | contents |
//! |---|---|
//! | [`node`] | a running node: start-up, background loops, services, drain |
//! | [`formation`] | the choice of the node that bootstraps the cluster |
//! | [`peer`] | streams and calls between nodes |
//! | `net` | listeners, the dialer, protocol detection and TLS |
//! | `security` | the options and certificates of a secure node |
//! | [`cluster_view`] | the local view of all nodes, built from gossip and liveness records |
//! | `clock_guard` | detection of a wall clock that disagrees with the cluster |
//! | `decommission` | the effect that removing nodes has on ranges |
//! | `quorum` | whether a range has a majority on live nodes |
//! | `survey` | the layout of all ranges from the nodes' reports, and the effect of failures |
//! | `history`, `transfers` | the recent samples of all nodes, and this node's recent snapshots |
//! | [`recovery`] | offline recovery from a loss of quorum, for `crdb debug recover` |
//! | [`store_file`] | the data directory: its lock and its identity |
//! | [`store_keys`] | the rows in a data directory, for `crdb debug keys` |
//! | `open_files` | the open-file limit, divided among storage, peers and clients |
//! | `limits` | all limits of a node |
//! | `http`, [`metrics`] | health checks, Prometheus metrics and the routes of the console |

// The check that the future of a session is `Send` goes deeper than the default of 128.
#![recursion_limit = "256"]

pub mod address;
mod backup_gauges;
mod clock;
mod clock_guard;
pub mod cluster_view;
mod connectivity;
mod critical_localities;
mod decommission;
pub mod formation;
#[doc(hidden)]
pub mod fuzz;
mod history;
mod http;
mod limits;
pub mod lock_owner;
pub mod log_limit;
pub mod metrics;
mod net;
pub mod node;
mod open_files;
pub mod peer;
mod quorum;
pub mod recovery;
mod resource_usage;
mod security;
pub mod status_detail;
pub mod store_file;
pub mod store_keys;
mod survey;
mod transfers;

pub use clock_guard::{ClockOffsetError, ClockOffsets};
pub use crdb_settings::Version;
pub use crdb_sql::{AuditBatch, AuditLog};
pub use limits::{AllLimits, InvalidLimits, Limits};
pub use net::bind::BindError;
pub use net::dialer::{DialError, Dialer, Redirects};
pub use node::site_records::check_site_name;
pub use node::{
    Advertised, HttpAddress, Node, NodeConfig, NodeError, Serving, StartError, StartMode,
    StartStatus,
};
pub use open_files::{OPEN_FILES_MIN, TooFewFiles, raise_open_files_limit};
pub use security::{HttpRoutes, SecurityConfig};
pub use store_file::{StoreDir, StoreDirError};
