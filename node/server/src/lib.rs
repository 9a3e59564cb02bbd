//! A node as a process: sockets, clocks, cluster formation, peers, liveness, drain.
//!
//! What it is: the edge. It owns every listener, connection, timer and thread of a node and feeds
//! the crates below, which know none of these. What it is not: it decides nothing about data; the
//! one hard decision it holds, which node makes the cluster, is the pure state machine
//! [`formation`].
//!
//! | module | concern |
//! |---|---|
//! | [`node`] | the life of a node: listening → member → serving → drained |
//! | [`formation`] | which node bootstraps, and when |
//! | [`peer`] | streams between nodes |
//! | `net` | listeners, who owns an address, which protocol a connection speaks |
//! | [`cluster_view`] | what is known of all nodes without asking |
//! | `decommission` | the effect of removing nodes on their ranges |
//! | `quorum` | whether a range has a majority on the nodes that are up |
//! | [`store_file`] | the data directory: lock and identity |
//! | [`store_keys`] | the rows in a data directory, for `crdb debug keys` |
//! | `open_files` | the limit of open files, shared among storage, peers and clients |
//! | `limits` | the bounds of all of it |
//! | `http`, `admin`, `metrics` | what people and the operator look at |

pub mod address;
mod admin;
mod clock;
pub mod cluster_view;
mod critical_localities;
mod decommission;
pub mod formation;
mod http;
mod limits;
pub mod metrics;
mod net;
pub mod node;
mod open_files;
pub mod peer;
mod quorum;
pub mod status_detail;
pub mod store_file;
pub mod store_keys;

pub use limits::{AllLimits, InvalidLimits, Limits};
pub use net::bind::BindError;
pub use net::dialer::{DialError, Dialer};
pub use node::{
    Advertised, ClockAstray, ClockOffsets, HttpAddress, Node, NodeConfig, NodeError, Serving,
    StartError, StartMode, StartStatus,
};
pub use open_files::{OPEN_FILES_MIN, TooFewFiles, raise_open_files_limit};
pub use store_file::{StoreDir, StoreDirError};
