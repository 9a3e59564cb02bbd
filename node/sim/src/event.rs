//! The events of the simulation, and their order.

use std::cmp::Ordering;
use std::sync::Weak;

use crdb_proto::kv::BatchRequest;
use crdb_proto::peer::{Ping, Pong, RaftBatch};
use crdb_raftstore::{
    Input, SnapshotId, SnapshotReceiver, SnapshotRequest, SnapshotStream, SnapshotWork,
};
use crdb_storage::MemoryEngine;

use crate::exec::{CallResult, Caller, Slot};
use crate::network::Connection;

/// An event at one point of simulated time.
pub(crate) enum Event {
    Step {
        node: usize,
    },
    Finish {
        node: usize,
        process: u64,
    },
    /// Polls a task.
    Poll {
        task: u64,
    },
    /// Fills the slot of a timer.
    Timer {
        slot: Weak<Slot<()>>,
    },
    /// A KV request reaches its destination node.
    Call {
        to: usize,
        batch: Box<BatchRequest>,
        caller: Caller,
    },
    /// A KV response, or a transport error, reaches the caller.
    Response {
        answer: Box<CallResult>,
        caller: Caller,
    },
    Batch {
        from: usize,
        to: usize,
        batch: Box<RaftBatch>,
    },
    /// The next frame of a snapshot is due.
    Snapshot(Box<Transfer>),
    /// A worker does the next part of ingesting or deleting a snapshot's files.
    Work {
        node: usize,
        process: u64,
        work: Box<SnapshotWork<MemoryEngine>>,
    },
    Input {
        to: usize,
        input: Box<Input>,
    },
    Invoke {
        client: usize,
    },
    OpTimeout {
        client: usize,
        op: u64,
    },
    InvokeTxn {
        client: usize,
    },
    CancelTxn {
        client: usize,
        op: u64,
    },
    Fault,
    /// The next write of the steady load of an outage.
    Load,
    /// The next request that measures the latency of a gateway.
    Probe {
        node: usize,
    },
    Health {
        node: usize,
        event: Box<HealthEvent>,
    },
    Restart {
        node: usize,
    },
    /// The periodic gossip and checks are due.
    Watch,
    CrashNow {
        node: usize,
        restart_after: u64,
    },
    CutNow {
        from: usize,
        to: usize,
        until: u64,
    },
    SetOffset {
        node: usize,
        offset: u64,
    },
}

impl Event {
    /// The connection of a message, unless it is a response on one that its receiver has opened.
    pub(crate) fn connection(&self) -> Option<Connection> {
        match self {
            Self::Batch { .. } => Some(Connection::Raft),
            Self::Call { .. } => Some(Connection::Kv),
            Self::Health { event, .. } => {
                matches!(**event, HealthEvent::Ping { .. }).then_some(Connection::Ping)
            }
            _ => None,
        }
    }
}

/// An input of a node's health monitor.
pub(crate) enum HealthEvent {
    Round { due: u64 },
    Ping { from: usize, ping: Ping },
    Pong { from: usize, pong: Pong },
}

/// An event with its position in the total order: time, seeded tie-breaker, sequence number.
pub(crate) struct Scheduled {
    pub(crate) at: u64,
    pub(crate) tie: u64,
    pub(crate) sequence: u64,
    pub(crate) event: Event,
}

impl Scheduled {
    fn order(&self) -> (u64, u64, u64) {
        (self.at, self.tie, self.sequence)
    }
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.order() == other.order()
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> Ordering {
        self.order().cmp(&other.order())
    }
}

/// A snapshot that one store sends to another.
pub(crate) struct Transfer {
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// The sender's and the receiver's process numbers. The transfer fails if either restarts.
    pub(crate) processes: (u64, u64),
    pub(crate) id: SnapshotId,
    pub(crate) stage: TransferStage,
    /// During the fault phase, no data arrives before this time.
    pub(crate) slow_until: u64,
}

pub(crate) enum TransferStage {
    /// The snapshot is queued at the sender.
    Waiting(Box<SnapshotRequest>),
    Sending(Box<(SnapshotStream<MemoryEngine>, SnapshotReceiver<MemoryEngine>)>),
    Over,
}
