//! Reading the versions of a span, a page at a time.

use bytes::Bytes;
use crdb_backup::PendingBackup;
use crdb_keys::{Key, Span, Timestamp, encoding};
use crdb_kv::SendError;
use crdb_proto::kv::{self, request, response};
use crdb_value::{Result, SqlError, SqlState};

use crate::kv::to_sql_error;
use crate::node::NodeRuntime;
use crate::ranges;

/// The versions to read.
#[derive(Clone, Copy, Debug)]
pub struct Interval {
    /// The time up to which an earlier backup has the versions.
    pub since: Option<Timestamp>,
    pub end: Timestamp,
    /// Whether to read every version instead of the newest of each key.
    pub all_versions: bool,
}

impl Interval {
    pub fn of(pending: &PendingBackup, all_versions: bool) -> Self {
        let since = Some(pending.start()).filter(|it| !it.is_zero());
        Self { since, end: pending.end(), all_versions }
    }
}

/// An export of one span, which may cross ranges.
pub struct ExportCursor<'a> {
    node: &'a NodeRuntime,
    read_at: Timestamp,
    /// The next request. It ends early if a range does.
    request: kv::ExportRequest,
    end: Key,
    /// The highest GC threshold of the pages so far.
    pub gc_threshold: Timestamp,
}

impl<'a> ExportCursor<'a> {
    pub fn new(node: &'a NodeRuntime, Span { start, end }: Span, interval: Interval) -> Self {
        let Interval { since, end: read_at, all_versions } = interval;
        let since = since.map(Into::into);
        let request =
            kv::ExportRequest { start, end: end.clone(), since, all_versions, below: None };
        Self { node, read_at, request, end, gc_threshold: Timestamp::ZERO }
    }

    /// Returns the next versions, which may be none, or `None` at the end of the span. Fails with
    /// 55P03 if an open transaction has written to them.
    pub async fn next_page(&mut self) -> Result<Option<Vec<kv::KeyVersion>>> {
        if self.request.start >= self.end {
            return Ok(None);
        }
        let page = match self.send().await {
            Ok(page) => page,
            Err(SendError::CrossRange { .. }) => {
                let range = ranges::status(self.node, self.request.start.clone(), false).await;
                self.request.end = range.map_err(to_sql_error)?.end().min(&self.end).clone();
                return Ok(Some(Vec::new()));
            }
            Err(SendError::ReadBelowThreshold { threshold }) => {
                let needed = self.request.since.map_or(self.read_at, Timestamp::from);
                return Err(collected_error(needed, threshold));
            }
            Err(error) => return Err(to_sql_error(error)),
        };
        let threshold = page.gc_threshold.map(Timestamp::from).unwrap_or_default();
        self.gc_threshold = self.gc_threshold.max(threshold);
        (self.request.start, self.request.below) = match page.resume {
            Some(resume) => (resume.start, resume.below),
            None => (std::mem::replace(&mut self.request.end, self.end.clone()), None),
        };
        Ok(Some(page.versions))
    }

    async fn send(&self) -> std::result::Result<kv::ExportResponse, SendError> {
        let node = self.node;
        let lock_timeout = node.limits.backup_lock_timeout.as_millis();
        let header = kv::BatchHeader {
            now: Some(node.clock.now().into()),
            read_timestamp: Some(self.read_at.into()),
            gateway_node_id: node.node_id.get(),
            lock_timeout_ms: u64::try_from(lock_timeout).unwrap_or(u64::MAX),
            ..kv::BatchHeader::default()
        };
        let export = kv::Request { kind: Some(request::Kind::Export(self.request.clone())) };
        let batch = kv::BatchRequest { header: Some(header), requests: vec![export] };
        let responses = node.txns.send_non_txn(batch).await?.responses;
        match responses.into_iter().next().and_then(|response| response.kind) {
            Some(response::Kind::Export(page)) => Ok(page),
            _ => Err(SendError::Invalid {
                message: "a range returned the wrong type of response".to_owned(),
            }),
        }
    }
}

/// Returns the error for a time that a range no longer has the versions of.
pub fn collected_error(needed: Timestamp, threshold: Timestamp) -> SqlError {
    let message = format!(
        "the backup needs the versions of {}, but garbage collection has reached {}",
        needed.utc(),
        threshold.utc()
    );
    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).with_hint(
        "Take a full backup of the present. A schedule keeps what its next backup needs; \
         without one, raise gc.ttlseconds above the time between two backups.",
    )
}

impl NodeRuntime {
    /// Returns the newest value that was written to a key after `since`, and up to `end`.
    pub async fn last_value(
        &self,
        key: &Key,
        since: Timestamp,
        end: Timestamp,
    ) -> Result<Option<Bytes>> {
        let span = Span::new(key.clone(), encoding::next_key(key));
        let interval = Interval { since: Some(since), end, all_versions: true };
        let mut cursor = ExportCursor::new(self, span, interval);
        while let Some(page) = cursor.next_page().await? {
            if let Some(value) = page.into_iter().find_map(|it| it.value) {
                return Ok(Some(Bytes::copy_from_slice(&value)));
            }
        }
        Ok(None)
    }
}
