//! A builder for the small non-transactional batches that the server sends on its own behalf.

use bytes::Bytes;
use crdb_keys::{NodeId, RangeId, Span, Timestamp, layout};
use crdb_kv::{SendError, Sender};
use crdb_proto::kv::{
    BatchHeader, BatchRequest, ConditionalPutRequest, DeleteRequest, EnqueueRequest, Event,
    GetRequest, IncrementRequest, KeyValue, MergeRequest, PutRequest, RangeDescriptor,
    RangeStatusRequest, RangeStatusResponse, ReplicaMove, Request, ScanRequest, SplitRequest,
    request, response,
};
use prost::Message as _;
use serde_json::Value;

/// A non-transactional batch under construction.
#[derive(Default)]
pub(crate) struct OwnBatch(Vec<Request>);

impl OwnBatch {
    fn with(mut self, kind: request::Kind) -> Self {
        self.0.push(Request { kind: Some(kind) });
        self
    }

    pub(crate) fn get(self, key: Bytes) -> Self {
        self.with(request::Kind::Get(GetRequest { key, ..Default::default() }))
    }

    pub(crate) fn put(self, key: Bytes, value: impl Into<Bytes>) -> Self {
        self.with(request::Kind::Put(PutRequest { key, value: value.into() }))
    }

    pub(crate) fn put_if(
        self,
        key: Bytes,
        value: impl Into<Bytes>,
        expected: Option<Bytes>,
    ) -> Self {
        let value = value.into();
        self.with(request::Kind::ConditionalPut(ConditionalPutRequest { key, value, expected }))
    }

    pub(crate) fn delete(self, key: Bytes) -> Self {
        self.with(request::Kind::Delete(DeleteRequest { key }))
    }

    pub(crate) fn increment(self, key: Bytes, delta: i64) -> Self {
        self.with(request::Kind::Increment(IncrementRequest { key, delta }))
    }

    /// Splits a range at `key`. The right-hand side gets the id `new_range`.
    pub(crate) fn split(self, key: Bytes, new_range: RangeId, sticky: Option<Timestamp>) -> Self {
        let (new_range_id, sticky_until) = (new_range.get(), sticky.map(Into::into));
        self.with(request::Kind::Split(SplitRequest { key, new_range_id, sticky_until }))
    }

    /// Begins the merge of two adjacent ranges, unless one of them has changed.
    pub(crate) fn merge(self, left: &RangeDescriptor, right: &RangeDescriptor) -> Self {
        self.with(request::Kind::Merge(MergeRequest {
            key: right.start_key.clone(),
            left_generation: left.generation,
            right_generation: right.generation,
        }))
    }

    /// Requests the status and the statistics of the range that contains `key`.
    pub(crate) fn range_status(self, key: Bytes) -> Self {
        let status = RangeStatusRequest { key, with_stats: true, ..RangeStatusRequest::default() };
        self.with(request::Kind::RangeStatus(status))
    }

    /// Requests the move of a voter of the range that contains `key`.
    pub(crate) fn relocate(self, key: Bytes, voter: ReplicaMove) -> Self {
        self.with(request::Kind::Enqueue(EnqueueRequest { key, r#move: Some(voter), level: false }))
    }

    /// Adds an event to the event log. `info` is a JSON object, and gets the type and the time.
    pub(crate) fn event(self, kind: &str, node: NodeId, at: Timestamp, mut info: Value) -> Self {
        if let Some(fields) = info.as_object_mut() {
            fields.insert("EventType".to_owned(), kind.into());
            fields.insert("Timestamp".to_owned(), at.wall_nanos.into());
        }
        let id: u64 = rand::random();
        let event = Event {
            at: Some(at.into()),
            r#type: kind.to_owned(),
            reporting_node: node.get(),
            info: info.to_string(),
            id: id.to_be_bytes().to_vec().into(),
        };
        self.put(layout::event_key(at.wall_nanos, id), event.encode_to_vec())
    }

    /// Adds the range that contains `key` to its leaseholder's replicate queue.
    pub(crate) fn enqueue(self, key: Bytes) -> Self {
        self.with(request::Kind::Enqueue(EnqueueRequest { key, r#move: None, level: false }))
    }

    pub(crate) fn scan(self, span: Span) -> Self {
        let (start, end) = (span.start, span.end);
        self.with(request::Kind::Scan(ScanRequest { start, end, ..ScanRequest::default() }))
    }

    /// Scans at most `max_rows` rows from the start of `span`.
    pub(crate) fn scan_first(self, span: Span, max_rows: u64) -> Self {
        let (start, end) = (span.start, span.end);
        self.with(request::Kind::Scan(ScanRequest {
            start,
            end,
            max_rows,
            ..ScanRequest::default()
        }))
    }

    pub(crate) async fn send(self, sender: &dyn Sender) -> Result<OwnResponses, SendError> {
        self.send_with(None, sender).await
    }

    /// Sends reads that neither wait for writes in flight nor delay later ones.
    pub(crate) async fn read_without_latches(
        self,
        sender: &dyn Sender,
    ) -> Result<OwnResponses, SendError> {
        let header = BatchHeader { skip_latches: true, ..BatchHeader::default() };
        self.send_with(Some(header), sender).await
    }

    async fn send_with(
        self,
        header: Option<BatchHeader>,
        sender: &dyn Sender,
    ) -> Result<OwnResponses, SendError> {
        let response = sender.send(BatchRequest { header, requests: self.0 }).await?;
        Ok(OwnResponses(response.responses.into_iter().map(|r| r.kind).collect()))
    }
}

/// The responses to an [`OwnBatch`], indexed by the position of the request.
pub(crate) struct OwnResponses(Vec<Option<response::Kind>>);

impl OwnResponses {
    fn take(&mut self, index: usize) -> Option<response::Kind> {
        self.0.get_mut(index)?.take()
    }

    /// Takes the value that a get returned.
    pub(crate) fn value(&mut self, index: usize) -> Option<Bytes> {
        match self.take(index)? {
            response::Kind::Get(get) => get.value,
            _ => None,
        }
    }

    /// Takes the rows that a scan returned.
    pub(crate) fn rows(&mut self, index: usize) -> Vec<KeyValue> {
        match self.take(index) {
            Some(response::Kind::Scan(scan)) => scan.rows,
            _ => Vec::new(),
        }
    }

    /// Takes the response to a range status request.
    pub(crate) fn range_status(&mut self, index: usize) -> Option<RangeStatusResponse> {
        match self.take(index)? {
            response::Kind::RangeStatus(status) => Some(status),
            _ => None,
        }
    }

    /// Takes the new value that an increment returned.
    pub(crate) fn counter(&mut self, index: usize) -> Option<i64> {
        match self.take(index)? {
            response::Kind::Increment(increment) => Some(increment.value),
            _ => None,
        }
    }
}
