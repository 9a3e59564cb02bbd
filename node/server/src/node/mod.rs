//! A running node: everything between its flags and data directory, and the requests it serves.
//!
//! ```text
//! start: lock store, bind listeners, serve RPC and HTTP        a `Process` exists
//!   ├─ STORE names a cluster ─────────────────────────┐
//!   └─ formation: join, bootstrap, or wait for init ──┴▶ open store, start SQL and loops
//!                                                              a `Member` exists
//!        ── first liveness record and catalog ──▶ serving ── drain ──▶ stopped
//! ```
//!
//! The `Process` holds the state that exists from the start. The `Member` holds the store and all
//! that is built on it. The services listen before there is a member, so each request asks the
//! `MemberSlot` for it once. No other code checks whether the node is running yet.
//!
//! A background loop knows neither type. It is a struct of the handles it uses, with an
//! `async fn run(self)`; `startup::loops` builds and spawns them all.
//!
//! | module, from the bottom up | contents |
//! |---|---|
//! | `config`, `error`, `io_runtime`, `own_batch` | plain data and helpers |
//! | `audit`, `drain_state`, `forming`, `span_configs` | state that several loops share |
//! | `lifecycle`, `listeners`, `version`, `tasks` | the node's phase, sockets, version and tasks |
//! | `store` | the store thread, snapshots, the disk, the key-value transport |
//! | `cluster` | gossip, liveness, the catalog, node ids |
//! | `queues`, `jobs`, `sql` | range maintenance, cluster maintenance, SQL connections |
//! | `consistency` | the comparison of replicas |
//! | `site_records` | the records through which the operators of several sites coordinate |
//! | `drain` | moving clients and leases to other nodes |
//! | `process`, `member` | the owners of all of the above |
//! | `admin`, `services` | the admin, peer, SQL and HTTP services |
//! | `startup`, `handle` | the start-up sequence, and the public [`Node`] |
//!
//! Invariants:
//! 1. The `STORE` file names the cluster before the node acts as its member.
//! 2. SQL is served only with a valid liveness record, and only after each node of `--join` has
//!    reported its cluster id or was found unreachable.
//! 3. Every task runs on one tracker, is cancelled by one token, and is awaited at shutdown.
//! 4. Nothing that the member owns refers back to it, so dropping a stopped [`Node`] closes the
//!    engine and unlocks the data directory, once its SQL sessions have ended.

mod admin;
mod audit;
mod cluster;
mod config;
mod consistency;
mod drain;
mod drain_state;
mod error;
mod forming;
mod handle;
mod io_runtime;
mod jobs;
mod lifecycle;
mod listeners;
mod member;
mod migrations;
mod own_batch;
#[cfg(feature = "planted-bugs")]
mod planted;
mod process;
mod queues;
mod services;
pub(crate) mod site_records;
mod span_configs;
mod sql;
mod startup;
mod store;
mod tasks;
mod version;

pub use config::{HttpAddress, NodeConfig, StartMode};
pub use error::{NodeError, StartError};
pub use handle::Node;
pub use lifecycle::{Serving, StartStatus};
pub use listeners::Advertised;
