//! The properties of each kind of request: its effect, and the keys that it is routed by.
//!
//! Routing, latching, admission and the simulator all read this one table. A new kind of request
//! needs a line here and an evaluator.

use crdb_keys::{Key, layout};

use crate::kv::request::Kind;
use crate::kv::{BatchHeader, BatchRequest, EndTxnAction, Span, TxnMeta};

/// The effect of a request on its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Reads versions at a timestamp.
    ReadsRows,
    /// Writes versions or intents.
    WritesRows,
    /// Reads a record or an intent, or releases unreplicated locks.
    ReadsTxn,
    /// Changes a record or resolves intents.
    WritesTxn,
    /// Reads the range's status, or adds the range to a queue.
    ReadsRange,
    /// Changes the range's bounds, lease or fence, or collects its garbage.
    WritesRange,
}

/// The keys that determine the ranges to which a request is routed.
#[derive(Clone, Copy, Debug)]
pub enum RoutingKeys<'a> {
    /// One key.
    Point(&'a Key),
    /// The span from the first key (inclusive) to the second (exclusive).
    Span(&'a Key, &'a Key),
    /// Several spans; one with an empty end is a single key.
    Spans(&'a [Span]),
    /// The record of this transaction.
    Record(Option<&'a TxnMeta>),
    /// The record of the transaction that sends the batch.
    OwnRecord,
}

impl<'a> RoutingKeys<'a> {
    fn span_or_point(start: &'a Key, end: &'a Key) -> Self {
        if end.is_empty() { Self::Point(start) } else { Self::Span(start, end) }
    }
}

impl Kind {
    #[inline]
    fn shape(&self) -> (Effect, RoutingKeys<'_>) {
        use Effect::{ReadsRange, ReadsRows, ReadsTxn, WritesRange, WritesRows, WritesTxn};
        match self {
            Self::Get(r) => (ReadsRows, RoutingKeys::Point(&r.key)),
            Self::Scan(r) => (ReadsRows, RoutingKeys::Span(&r.start, &r.end)),
            Self::Export(r) => (ReadsRows, RoutingKeys::Span(&r.start, &r.end)),
            Self::Validate(r) => (ReadsRows, RoutingKeys::Spans(&r.spans)),
            Self::Put(r) => (WritesRows, RoutingKeys::Point(&r.key)),
            Self::ConditionalPut(r) => (WritesRows, RoutingKeys::Point(&r.key)),
            Self::Delete(r) => (WritesRows, RoutingKeys::Point(&r.key)),
            Self::DeleteRange(r) => (WritesRows, RoutingKeys::Span(&r.start, &r.end)),
            Self::Increment(r) => (WritesRows, RoutingKeys::Point(&r.key)),
            Self::QueryTxn(r) => (ReadsTxn, RoutingKeys::Record(r.txn.as_ref())),
            Self::QueryIntent(r) => (ReadsTxn, RoutingKeys::Point(&r.key)),
            Self::ReleaseLocks(r) => (ReadsTxn, RoutingKeys::span_or_point(&r.start, &r.end)),
            Self::EndTxn(_) | Self::HeartbeatTxn(_) => (WritesTxn, RoutingKeys::OwnRecord),
            Self::PushTxn(r) => (WritesTxn, RoutingKeys::Record(r.pushee.as_ref())),
            Self::RecoverTxn(r) => (WritesTxn, RoutingKeys::Record(r.txn.as_ref())),
            Self::RemoveTxnRecord(r) => (WritesTxn, RoutingKeys::Point(&r.anchor)),
            Self::ResolveIntent(r) => (WritesTxn, RoutingKeys::span_or_point(&r.start, &r.end)),
            Self::RevertIntent(r) => (WritesTxn, RoutingKeys::span_or_point(&r.start, &r.end)),
            Self::RangeStatus(r) => (ReadsRange, RoutingKeys::Point(&r.key)),
            Self::QueryLocks(r) => (ReadsRange, RoutingKeys::Span(&r.start, &r.end)),
            Self::Enqueue(r) => (ReadsRange, RoutingKeys::Point(&r.key)),
            Self::Gc(r) => (WritesRange, RoutingKeys::Span(&r.start, &r.end)),
            Self::Split(r) => (WritesRange, RoutingKeys::Point(&r.key)),
            Self::Unsplit(r) => (WritesRange, RoutingKeys::Point(&r.key)),
            Self::Merge(r) => (WritesRange, RoutingKeys::Point(&r.key)),
            Self::Fence(r) => (WritesRange, RoutingKeys::Point(&r.key)),
            Self::TransferLease(r) => (WritesRange, RoutingKeys::Point(&r.key)),
        }
    }

    /// The effect of the request on its range.
    #[inline]
    pub fn effect(&self) -> Effect {
        self.shape().0
    }

    /// The keys that the request is routed by.
    #[inline]
    pub fn routing_keys(&self) -> RoutingKeys<'_> {
        self.shape().1
    }

    /// Whether the batch's deadline applies to the request. Cleanup requests are exempt.
    pub fn has_deadline(&self) -> bool {
        match self {
            Self::EndTxn(end) => end.action != EndTxnAction::EndAbort as i32,
            _ => matches!(self.effect(), Effect::ReadsRows | Effect::WritesRows),
        }
    }
}

impl BatchHeader {
    /// Returns the catalog version under which the batch uses `key`, or 0 if it has none.
    #[inline]
    pub fn catalog_version_of(&self, key: &[u8]) -> u64 {
        let older = &self.older_tables;
        if older.is_empty() {
            return self.catalog_version;
        }
        let find = |table| older.get(older.binary_search_by_key(&table, |it| it.table).ok()?);
        layout::table_of(key).and_then(find).map_or(self.catalog_version, |it| it.version)
    }
}

impl BatchRequest {
    fn effects(&self) -> impl Iterator<Item = Effect> {
        self.requests.iter().filter_map(|request| request.kind.as_ref()).map(Kind::effect)
    }

    /// Whether any request of the batch has `effect`.
    pub fn has(&self, effect: Effect) -> bool {
        self.effects().any(|it| it == effect)
    }

    /// Whether the batch can change replicated state, so that a lost response makes its outcome
    /// ambiguous.
    pub fn has_writes(&self) -> bool {
        self.effects()
            .any(|it| matches!(it, Effect::WritesRows | Effect::WritesTxn | Effect::WritesRange))
    }

    /// Whether the batch touches only transaction records and intents. Such a batch waits for no
    /// lock and unblocks others, so admission must never reject it because of waiting batches.
    pub fn is_txn_maintenance(&self) -> bool {
        self.effects().all(|it| matches!(it, Effect::ReadsTxn | Effect::WritesTxn))
    }
}
