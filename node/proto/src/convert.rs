//! Conversions between wire messages and the types of `crdb-keys`.

use crate::kv::{self, ReplicaType};

impl From<crdb_keys::Timestamp> for kv::Timestamp {
    fn from(ts: crdb_keys::Timestamp) -> Self {
        Self { wall_nanos: ts.wall_nanos, logical: ts.logical }
    }
}

impl From<kv::Timestamp> for crdb_keys::Timestamp {
    fn from(ts: kv::Timestamp) -> Self {
        Self { wall_nanos: ts.wall_nanos, logical: ts.logical }
    }
}

impl From<crdb_keys::Span> for kv::Span {
    fn from(span: crdb_keys::Span) -> Self {
        Self { start: span.start, end: span.end }
    }
}

impl From<kv::Span> for crdb_keys::Span {
    fn from(span: kv::Span) -> Self {
        Self { start: span.start, end: span.end }
    }
}

impl kv::ReplicaDescriptor {
    /// Whether the replica votes, in a joint configuration on either side.
    #[must_use]
    pub fn votes(&self) -> bool {
        !matches!(self.r#type(), ReplicaType::Learner | ReplicaType::NonVoter)
    }
}

impl kv::RangeDescriptor {
    /// Whether a change of replicas is in progress: there is a learner or a joint configuration.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        let stays = |kind| matches!(kind, ReplicaType::Voter | ReplicaType::NonVoter);
        !self.replicas.iter().all(|replica| stays(replica.r#type()))
    }
}

impl kv::RangeStatusResponse {
    /// Returns the size of the range's keys and values, which a snapshot sends. Without statistics
    /// it is the size of the range's files, which omits recent writes.
    #[must_use]
    pub fn logical_bytes(&self) -> u64 {
        self.stats.map_or(self.approximate_bytes, |stats| {
            stats.key_bytes.saturating_add(stats.val_bytes).saturating_add(stats.intent_bytes)
        })
    }
}
