//! A deterministic simulator: a cluster of stores in one thread, driven by a seed.
//!
//! It runs a node's real replication, lease and evaluation code on disks that lose unsynced writes,
//! with skewed clocks, over a network that delays, drops, duplicates and reorders messages. It
//! searches for histories that violate the database's guarantees. A run uses no sockets, no threads
//! and no SQL.
//!
//! ```text
//! world: event heap by (time, seeded tie)
//!   ├─ node: Store::begin ─ log sync ─ Store::finish, evaluations polled at each yield point
//!   │    └─ gateway: DistSender over the network, as tasks of a small executor
//!   ├─ network: links with cuts, delays, losses          ├─ nemesis: fault injection
//!   ├─ clients: put, get, compare-and-set on few keys    └─ checks: history, oracle, txn::check
//!   └─ transaction clients: programs over several keys, cancelled at any point
//! ```
//!
//! A run has phases: the cluster forms, faults are injected while clients work, all faults heal,
//! and a final transaction locks and writes every key. In the end the cluster must serve again, and
//! these properties must hold:
//!
//! 1. Each acknowledged write is in the final state exactly once, at its timestamp and on every
//!    replica. Each write reported as failed is absent.
//! 2. Each key's history is linearizable; ambiguous writes may or may not be in it.
//! 3. No two stores hold the lease of a range at the same moment, and the timestamps that two
//!    leases served do not overlap.
//! 4. Each read, including one at a chosen timestamp, agrees with the final state at its timestamp:
//!    nothing was written below it afterwards.
//! 5. Replicas that have applied the same commands have the same data, lease, configuration and
//!    statistics, and the statistics match a scan of the data.
//! 6. Transactions are atomic, are serializable in timestamp order, and see everything that was
//!    known before they began. Abandoned transactions leave no intents behind.
//! 7. In the runs with a foreign key, no child exists without its parent at any timestamp.
//! 8. The same seed gives the same run.
//!
//! Every fourth run has a few long-lasting faults instead (`outage`), and the cluster must serve
//! and repair itself before they end (`liveness`). One in 14 has a node or link that half
//! works, and the healthy gateways must stay fast meanwhile (`gray`).

mod calls;
mod checks;
mod checksums;
mod client;
mod client_state;
mod event;
mod exec;
mod gateway;
mod gray;
mod gray_state;
mod health;
mod history;
mod ids;
mod liveness;
mod liveness_state;
mod merges;
mod nemesis;
mod network;
mod node;
mod oracle;
mod outage;
mod outcome;
mod parallel;
mod plan;
mod replica_state;
mod rng;
mod scenario;
mod serve;
mod snapshot;
mod stepping;
mod time;
mod txn;
mod watch;
mod world;
mod zones;

pub use gray_state::has_gray_failure;
pub use outcome::{Outcome, Stats};
pub use parallel::map_in_order;
pub use plan::{Bug, Options};
pub use scenario::{has_foreign_key, has_outage};
pub use world::run;
