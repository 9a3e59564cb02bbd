//! KV batches and their replies, and the conversion of KV errors into SQL errors.

use bytes::Bytes;
use crdb_keys::pretty::Pretty;
use crdb_keys::{Span, Timestamp};
use crdb_kv::{AsOf, ReadOptions, RetryCause, SendError, TxnClient, TxnError, TxnOptions};
use crdb_proto::kv;
use crdb_value::{Result, Retry, SqlError, SqlState};

/// A client for non-transactional batches, which tags each with this node as the gateway.
#[derive(Clone)]
pub struct Kv(TxnClient);

/// A batch under construction.
#[derive(Default)]
pub struct Batch {
    requests: Vec<kv::Request>,
}

impl Batch {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a request of any kind.
    pub fn push(&mut self, kind: kv::request::Kind) {
        self.requests.push(kv::Request { kind: Some(kind) });
    }

    pub fn get(&mut self, key: impl Into<Bytes>) {
        self.get_locked(key, kv::LockStrength::LockNone, false);
    }

    /// Adds a get that locks its key. With `absent`, it locks the key even if it has no value.
    pub fn get_locked(&mut self, key: impl Into<Bytes>, lock: kv::LockStrength, absent: bool) {
        self.push(kv::request::Kind::Get(kv::GetRequest {
            key: key.into(),
            lock: lock.into(),
            lock_absent: absent,
            lock_only: false,
        }));
    }

    pub fn scan(&mut self, span: &Span, max_rows: u64, max_bytes: u64, reverse: bool) {
        self.scan_locked(span, max_rows, max_bytes, reverse, kv::LockStrength::LockNone);
    }

    /// Adds a scan that locks the keys it returns.
    pub fn scan_locked(
        &mut self,
        span: &Span,
        max_rows: u64,
        max_bytes: u64,
        reverse: bool,
        lock: kv::LockStrength,
    ) {
        self.push(kv::request::Kind::Scan(kv::ScanRequest {
            start: span.start.clone(),
            end: span.end.clone(),
            max_rows,
            max_bytes,
            reverse,
            lock: lock.into(),
            ..kv::ScanRequest::default()
        }));
    }

    /// Adds a scan that returns only the number of keys.
    pub fn count(&mut self, span: &Span, max_rows: u64) {
        self.push(kv::request::Kind::Scan(kv::ScanRequest {
            start: span.start.clone(),
            end: span.end.clone(),
            max_rows,
            count_only: true,
            ..kv::ScanRequest::default()
        }));
    }

    pub fn put(&mut self, key: Bytes, value: impl Into<Bytes>) {
        self.push(kv::request::Kind::Put(kv::PutRequest { key, value: value.into() }));
    }

    /// Adds a put that fails unless the key holds `expected`, where `None` means absent.
    pub fn conditional_put(&mut self, key: Bytes, value: Bytes, expected: Option<Bytes>) {
        self.push(kv::request::Kind::ConditionalPut(kv::ConditionalPutRequest {
            key,
            value,
            expected,
        }));
    }

    /// Adds `delta` to the counter at `key`.
    pub(crate) fn increment(&mut self, key: Bytes, delta: i64) {
        self.push(kv::request::Kind::Increment(kv::IncrementRequest { key, delta }));
    }

    pub fn delete(&mut self, key: Bytes) {
        self.push(kv::request::Kind::Delete(kv::DeleteRequest { key }));
    }

    pub fn delete_range(&mut self, span: &Span, max_keys: u64) {
        self.push(kv::request::Kind::DeleteRange(kv::DeleteRangeRequest {
            start: span.start.clone(),
            end: span.end.clone(),
            max_keys,
        }));
    }

    /// Makes every get and scan lock what it reads.
    pub fn lock_reads(&mut self) {
        // Two statements with shared locks on a row that both write would deadlock.
        let lock = kv::LockStrength::LockExclusive.into();
        for request in &mut self.requests {
            match &mut request.kind {
                Some(kv::request::Kind::Get(get)) => (get.lock, get.lock_absent) = (lock, true),
                Some(kv::request::Kind::Scan(scan)) => scan.lock = lock,
                _ => {}
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub fn into_requests(self) -> Vec<kv::Request> {
        self.requests
    }
}

/// The responses to a batch.
pub struct Reply {
    /// One response per request.
    pub responses: Vec<kv::Response>,
}

/// The part of a request's span that its response does not cover. This is the only sign of a
/// partial response, because a range may stop before it reaches any limit of the request.
#[derive(Debug)]
#[must_use = "the rest of the span must be requested, or reported as an error"]
pub enum ResumeSpan {
    /// The response covers the whole span.
    Nothing,
    /// This part of the span is still to be read.
    More(Span),
}

impl ResumeSpan {
    /// Pushes the remaining span, if any, onto the stack of spans to read.
    pub fn push_onto(self, spans: &mut Vec<Span>) {
        match self {
            Self::Nothing => {}
            Self::More(span) => spans.push(span),
        }
    }
}

/// The response to a scan. To get the rows, the caller must either handle the resume span or assert
/// that there is none.
#[derive(Debug)]
#[must_use]
pub struct Page {
    rows: Vec<kv::KeyValue>,
    rest: ResumeSpan,
}

impl Page {
    /// Whether the response covers the whole span.
    pub fn is_complete(&self) -> bool {
        matches!(self.rest, ResumeSpan::Nothing)
    }

    /// Returns the rows, and pushes the resume span, if any, onto the stack of spans to read.
    pub fn into_rows(self, spans: &mut Vec<Span>) -> Vec<kv::KeyValue> {
        self.rest.push_onto(spans);
        self.rows
    }

    /// Returns the rows of a scan without limits. Fails if the response is partial.
    pub fn all_rows(self) -> Result<Vec<kv::KeyValue>> {
        match self.rest {
            ResumeSpan::Nothing => Ok(self.rows),
            ResumeSpan::More(_) => {
                Err(SqlError::internal("a scan without limits returned a partial response"))
            }
        }
    }
}

impl Reply {
    fn take(&mut self, index: usize) -> Option<kv::response::Kind> {
        self.responses.get_mut(index)?.kind.take()
    }

    /// Takes the value of the get at `index`. Each response can be taken once.
    pub fn value(&mut self, index: usize) -> Result<Option<Bytes>> {
        match self.take(index) {
            Some(kv::response::Kind::Get(get)) => Ok(get.value),
            _ => Err(wrong_response_error()),
        }
    }

    /// Takes the new value of the counter that was incremented at `index`.
    pub(crate) fn counter(&mut self, index: usize) -> Result<i64> {
        match self.take(index) {
            Some(kv::response::Kind::Increment(counter)) => Ok(counter.value),
            _ => Err(wrong_response_error()),
        }
    }

    /// Takes the result of the scan at `index`.
    pub fn page(&mut self, index: usize) -> Result<Page> {
        match self.take(index) {
            Some(kv::response::Kind::Scan(scan)) => {
                Ok(Page { rows: scan.rows, rest: scan.resume.into() })
            }
            _ => Err(wrong_response_error()),
        }
    }

    /// Takes the response to the scan at `index`, with the resume span moved out of it.
    pub fn scan(&mut self, index: usize) -> Result<(kv::ScanResponse, ResumeSpan)> {
        match self.take(index) {
            Some(kv::response::Kind::Scan(mut scan)) => {
                let rest = scan.resume.take().into();
                Ok((scan, rest))
            }
            _ => Err(wrong_response_error()),
        }
    }

    /// Takes the count and the resume span of the counting scan at `index`.
    pub fn count(&mut self, index: usize) -> Result<(u64, ResumeSpan)> {
        match self.take(index) {
            Some(kv::response::Kind::Scan(scan)) => Ok((scan.count, scan.resume.into())),
            _ => Err(wrong_response_error()),
        }
    }

    /// Takes the resume span of the limited range deletion at `index`.
    pub fn take_delete_resume_span(&mut self, index: usize) -> Result<ResumeSpan> {
        match self.take(index) {
            Some(kv::response::Kind::DeleteRange(deleted)) => Ok(deleted.resume.into()),
            _ => Err(wrong_response_error()),
        }
    }
}

impl From<Option<kv::Span>> for ResumeSpan {
    fn from(resume: Option<kv::Span>) -> Self {
        resume.map_or(Self::Nothing, |span| Self::More(span.into()))
    }
}

fn wrong_response_error() -> SqlError {
    SqlError::internal("a range returned the wrong type of response")
}

impl Kv {
    pub fn new(client: TxnClient) -> Self {
        Self(client)
    }

    pub fn client(&self) -> &TxnClient {
        &self.0
    }

    /// Sends a batch. Reads are served at `read_at`, or at a time the leaseholder picks.
    pub async fn send(
        &self,
        batch: Batch,
        read_at: Option<Timestamp>,
        deadline: Option<Timestamp>,
    ) -> std::result::Result<Reply, SendError> {
        self.send_timed(batch, read_at, deadline).await.map(|(reply, _)| reply)
    }

    /// Like [`Self::send`], but also returns the read timestamp, if there were reads. It applies to
    /// all of them if they went to one range.
    pub async fn send_timed(
        &self,
        batch: Batch,
        read_at: Option<Timestamp>,
        deadline: Option<Timestamp>,
    ) -> std::result::Result<(Reply, Option<Timestamp>), SendError> {
        let expected = batch.requests.len();
        let request = kv::BatchRequest {
            header: Some(kv::BatchHeader {
                now: Some(self.0.clock().now().into()),
                range_id: 0,
                range_generation: 0,
                read_timestamp: read_at.map(Into::into),
                deadline: deadline.map(Into::into),
                gateway_node_id: self.0.node_id().get(),
                ..kv::BatchHeader::default()
            }),
            requests: batch.requests,
        };
        let response = self.0.send_non_txn(request).await.map_err(|error| match error {
            // A read of the present has outlasted its timestamp, and can get a new one.
            SendError::ReadBelowThreshold { threshold } if read_at.is_none() => {
                SendError::TxnRetry { needed: threshold }
            }
            error => error,
        })?;
        if response.responses.len() != expected {
            return Err(SendError::Invalid {
                message: format!(
                    "a batch of {expected} requests got {} responses",
                    response.responses.len()
                ),
            });
        }
        let at = response.read_timestamp.map(Timestamp::from).filter(|at| !at.is_zero());
        Ok((Reply { responses: response.responses }, at))
    }

    /// Reads a batch at a historical timestamp.
    pub(crate) async fn read_as_of(&self, batch: Batch, as_of: AsOf) -> Result<Reply> {
        let options = TxnOptions {
            read_only: true,
            as_of: Some(as_of),
            implicit: true,
            ..TxnOptions::default()
        };
        let mut txn = self.0.begin(options);
        let read = txn.read(batch.into_requests(), ReadOptions::default()).await;
        txn.rollback().await;
        Ok(Reply { responses: read.map_err(txn_error)? })
    }
}

/// Converts the error of a failed batch into a SQL error.
pub fn to_sql_error(error: SendError) -> SqlError {
    match error {
        SendError::ReadConflict { .. } => {
            retry_error("a concurrent statement changed what was read")
        }
        SendError::ConditionFailed { .. } => {
            retry_error("a concurrent statement changed what was to be written")
        }
        SendError::DeadlineExceeded { .. } => SqlError::new(
            SqlState::CANNOT_CONNECT_NOW,
            "this node could not renew its liveness record in time",
        )
        .with_hint("Repeat the statement, on another node if this one stays cut off."),
        SendError::Ambiguous { message } => {
            SqlError::new(SqlState::COMPLETION_UNKNOWN, "result is ambiguous").with_detail(message)
        }
        SendError::Unavailable { message } => {
            SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("range unavailable: {message}"))
                .with_hint("Nothing was written; repeat the statement later.")
        }
        SendError::CrossRange { message } => {
            SqlError::unsupported("a statement that writes to more than one range")
                .with_detail(message)
        }
        SendError::ReadUncertain { .. } => retry_error("ReadWithinUncertaintyIntervalError"),
        SendError::WriteTooOld { .. } => retry_error("RETRY_WRITE_TOO_OLD"),
        SendError::TxnRetry { .. } => retry_error("RETRY_SERIALIZABLE"),
        SendError::TxnAborted { reason } => retry_error(&reason),
        SendError::LockConflict { timed_out, .. } => {
            let why = if timed_out {
                "canceling statement due to lock timeout"
            } else {
                "could not obtain lock on row"
            };
            SqlError::new(SqlState("55P03"), why)
        }
        SendError::CatalogOutdated { message } => retry_error(&message),
        error @ SendError::ReadBelowThreshold { .. } => {
            SqlError::new(SqlState("XXUUU"), error.to_string())
        }
        SendError::TooLarge { key, bytes, limit } => SqlError::new(
            SqlState::PROGRAM_LIMIT,
            format!(
                "a row with its versions kept for savepoints is {bytes} bytes, more than the limit of \
                 {limit}"
            ),
        )
        .with_detail(format!("Key {:.200}", Pretty(&key).to_string()))
        .with_hint("Write less to one row, or release savepoints earlier."),
        error @ SendError::NotResolved { .. } => SqlError::new(
            SqlState::STALENESS_BOUND,
            format!("bounded staleness read cannot be served within its bound: {error}"),
        )
        .with_hint("Allow more staleness, or omit nearest_only."),
        // Only lookups set a budget, and they handle this error by retrying.
        error @ SendError::OverBudget { .. } => SqlError::internal(error.to_string()),
        SendError::Invalid { message } => SqlError::internal(message),
    }
}

/// Converts a transaction's error into a SQL error. Callers report duplicates of their own inserts,
/// so a duplicate here is a key that was locked as absent and has appeared since.
pub fn txn_error(error: TxnError) -> SqlError {
    match error {
        TxnError::Retry { cause: RetryCause::Aborted(reason) } => {
            SqlError::retry(Retry::Aborted, reason)
        }
        TxnError::Retry { cause } => SqlError::retry(Retry::Conflict, cause.to_string()),
        TxnError::Duplicate { .. } => {
            SqlError::retry(Retry::Conflict, RetryCause::Serializable.to_string())
        }
        TxnError::Deadline { .. } => {
            SqlError::retry(Retry::Expired, "RETRY_COMMIT_DEADLINE_EXCEEDED")
        }
        TxnError::LockConflict { key, timed_out } => {
            to_sql_error(SendError::LockConflict { key: key.into(), timed_out, holder: None })
        }
        TxnError::Cancelled { .. } => retry_error(&error.to_string()),
        TxnError::Ambiguous { message } => to_sql_error(SendError::Ambiguous { message }),
        TxnError::Unavailable { message } => to_sql_error(SendError::Unavailable { message }),
        TxnError::Outdated { message } => SqlError::retry(Retry::Expired, message),
        TxnError::ReadBelowThreshold { threshold } => {
            to_sql_error(SendError::ReadBelowThreshold { threshold })
        }
        TxnError::TooLarge { key, bytes, limit } => {
            to_sql_error(SendError::TooLarge { key: key.into(), bytes, limit })
        }
        TxnError::OverBudget { largest } => to_sql_error(SendError::OverBudget { largest }),
        TxnError::NotResolved { resolved } => to_sql_error(SendError::NotResolved { resolved }),
        TxnError::BufferFull => SqlError::internal("a full write buffer was not flushed"),
        TxnError::Invalid { message } => SqlError::internal(message),
    }
}

/// Returns error 40001, for a conflict that could not be retried automatically.
pub fn retry_error(cause: &str) -> SqlError {
    SqlError::new(
        SqlState::SERIALIZATION_FAILURE,
        format!("restart transaction: TransactionRetryWithProtoRefreshError: {cause}"),
    )
    .with_hint("Run the transaction again from its BEGIN, or from SAVEPOINT cockroach_restart.")
}

/// Converts the error in a batch's result into a SQL error.
pub fn sql<T>(result: std::result::Result<T, SendError>) -> Result<T> {
    result.map_err(to_sql_error)
}
