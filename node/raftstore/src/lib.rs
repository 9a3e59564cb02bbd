//! The replicated store: ranges, their raft logs, their leases, and the evaluation of requests.
//!
//! The crate covers everything between a [`BatchRequest`](crdb_proto::kv::BatchRequest) that
//! reaches a range's store and the bytes in each replica's engine. It opens no socket, starts no
//! thread, reads no system clock and draws random numbers only from its seed, so the server and the
//! simulator drive the same code.
//!
//! There are two entry points:
//!
//! * [`Store`] belongs to one thread, the scheduler. [`Store::begin`] and [`Store::finish`] take
//!   messages, proposals and the time, and return messages to send. All ranges share one log batch
//!   and one sync.
//! * [`StoreHandle`] is shared. [`StoreHandle::evaluate`] runs a request on the caller's thread as
//!   an [`Evaluation`], which reads under the range's lease and submits writes as a [`Proposal`].
//!
//! ```text
//! caller:    evaluate ─ latch ─ locks ─ lease ─ snapshot ─ effect ─▶ Proposal ┐  ┌▶ response
//! scheduler:                              Input::Propose ◀────────────────────┘  │
//!            begin: propose, step, tick ─ Readys ─▶ appends to followers         │
//!            finish: sync ─▶ acks ─ committed ─ apply, locks and latches go ────▶┘
//! ```
//!
//! The leaseholder of a range is its raft leader. The lease rules are in `lease` and
//! `leader_support`, and the state that a transfer passes on is in `handover`. A split is a
//! replicated command (`admin`, `replica::split`), and a merge takes two (`merge`). Old timestamps
//! are closed (`closed`), so that any replica can serve reads at them (`follower`), and expired
//! versions are removed (`gc`). Replicas are compared (`checksum`, `verdict`), and replaced if they
//! differ. Only this crate depends on the raft library, and it exposes none of its types.
//!
//! Invariants:
//! 1. An acknowledged write is in the synced logs of a majority.
//! 2. A command takes effect at most once, and only under the lease it was evaluated under.
//! 3. No two stores serve a range at overlapping timestamps, and no read misses a write that was
//!    acknowledged before it began.
//! 4. No write appears at or below a closed timestamp, and no read is served below the GC
//!    threshold.
//! 5. The same inputs, clock readings and seed produce the same outputs.

mod admin;
mod apply;
mod byte_counter;
mod campaign_queue;
mod checksum;
mod closed;
mod command;
mod completion;
mod config;
mod error;
mod evaluate;
mod fence;
mod follower;
mod gc;
mod global_reads;
mod guards;
mod handle;
mod handover;
mod health;
mod input;
mod intake;
mod leader_support;
mod lease;
mod lease_ack;
mod limits;
mod load_sample;
mod log;
mod log_sync;
mod logger;
mod merge;
mod merged;
mod observed_timestamps;
mod open;
mod outbox;
mod output;
mod pending_messages;
mod pinned;
mod proposal;
mod quiescence;
mod range_stats;
mod record;
mod recount;
mod recovery;
mod replica;
mod settings;
mod skipped_locks;
mod snapshot;
mod snapshot_work;
mod status;
mod store;
mod store_heartbeat;
mod verdict;

pub use checksum::RangeChecksum;
pub use completion::ProposalResult;
pub use config::{Mono, PlantedBug, StoreConfig, Timing};
pub use crdb_concurrency::LockWait;
pub use error::StoreError;
pub use evaluate::{Evaluation, Progress, YieldPoint};
pub use handle::StoreHandle;
pub use input::{Input, ReplicaChange};
pub use limits::Limits;
pub use load_sample::LoadSample;
pub use output::{DescriptorChange, Lookup, Outputs};
pub use proposal::Proposal;
pub use recount::{RangeCount, check_stats};
pub use recovery::{ReplicaRewriter, ReplicaSurvey, StoreSurvey, survey_store};
pub use settings::StoreSettings;
pub use snapshot::{
    ReceivedSnapshot, SnapshotError, SnapshotId, SnapshotOutcome, SnapshotReceiver,
    SnapshotRequest, SnapshotSend, SnapshotStream,
};
pub use snapshot_work::SnapshotWork;
pub use status::{LeaseView, RangeStatus, StoreCounts};
pub use store::Store;
pub use verdict::{Inconsistency, Verdict};
