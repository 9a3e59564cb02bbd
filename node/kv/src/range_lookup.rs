//! Range lookup: finds the range of a key in the cache, or else in the meta range.
//!
//! The result is a hint. A range that no longer holds the key responds with `RangeMismatch`. A node
//! that is cut off from the meta range's quorum uses its own replicas, and reads the nearest
//! replica of the meta range at whatever timestamp that can serve.

use std::sync::Arc;

use crdb_keys::pretty::Pretty;
use crdb_keys::{NodeId, Span, Timestamp, layout};
use crdb_proto::kv::{
    self, BatchHeader, BatchRequest, BatchResponse, RangeDescriptor, Request, Routing, ScanRequest,
    request,
};
use prost::Message as _;

use crate::background_lookup::BackgroundLookup;
use crate::dist_sender::DistSender;
use crate::range_cache::{CachedRange, RangeCache};
use crate::resume_span::ResumeSpan;
use crate::span::BatchSpan;
use crate::{SendError, Sender as _};

impl DistSender {
    /// The range that holds all keys of the batch, if one does.
    pub(crate) async fn find_range(
        &self,
        batch: &BatchRequest,
    ) -> Result<Option<Arc<CachedRange>>, SendError> {
        let span = BatchSpan::of(batch)?;
        let range = self.range_of(span.start).await?;
        Ok(span.is_within(&range.descriptor).then_some(range))
    }

    /// The range that holds `key`.
    pub(crate) async fn range_of(&self, key: &[u8]) -> Result<Arc<CachedRange>, SendError> {
        match self.cache.lookup(key) {
            Some(range) => Ok(range),
            None => Box::pin(self.look_up(key)).await,
        }
    }

    /// Evicts a range, so that the next lookup reads the meta range. The meta range itself is never
    /// evicted, because it is needed to find all others; only a newer descriptor replaces it.
    pub(crate) fn forget(&self, range: &RangeDescriptor) {
        if !layout::meta_span().contains_key(&range.start_key) {
            self.cache.evict(&range.start_key);
        }
    }

    /// Starts a background lookup of the batch's range, at most once per `probe_after`.
    pub(crate) fn look_up_again<'a>(
        &'a self,
        batch: &BatchRequest,
        lookup: &mut BackgroundLookup<'a>,
    ) {
        let now = self.transport.elapsed();
        let Ok(BatchSpan { start: key, .. }) = BatchSpan::of(batch) else { return };
        // The meta range's own descriptor arrives by gossip.
        if !lookup.is_due(now) || layout::meta_span().contains_key(key) {
            return;
        }
        let span = layout::meta_lookup_span(key);
        // A failed lookup leaves the cache as it is, and the call reports its own range's error.
        let read = async move { drop(self.read_meta(span).await) };
        lookup.start(Box::pin(read), now + self.config.probe_after);
    }

    /// Returns a newer descriptor than `range` from the cache, while the `awaited` replicas do not
    /// respond. Unless one of them answers no pings either, the range is looked up again only after
    /// `keepalive_timeout`, so that slow links cause no lookups.
    pub(crate) fn newer_range<'a>(
        &'a self,
        batch: &BatchRequest,
        range: &CachedRange,
        awaited: &[NodeId],
        lookup: &mut BackgroundLookup<'a>,
    ) -> Option<Arc<CachedRange>> {
        if self.transport.elapsed() < lookup.began + self.config.keepalive_timeout
            && !awaited.iter().any(|node| self.transport.is_silent(*node))
        {
            return None;
        }
        self.look_up_again(batch, lookup);
        let cached = BatchSpan::of(batch).ok().and_then(|span| self.cache.lookup(span.start));
        cached.filter(|it| it.descriptor.generation > range.descriptor.generation)
    }

    /// Reads the meta range for the range that holds `key`.
    async fn look_up(&self, key: &[u8]) -> Result<Arc<CachedRange>, SendError> {
        if layout::meta_span().contains_key(key) {
            return Err(lookup_error("the location of the meta range is not known yet"));
        }
        if *key < *layout::KEY_MIN || *key >= *layout::KEY_MAX {
            let message = format!("no range ever holds the key {}", Pretty(key));
            return Err(SendError::Invalid { message });
        }
        if self.is_cut_off_from_meta() {
            self.transport.local_descriptor(key).map(|it| self.cache.insert(it));
            if let Some(range) = self.cache.lookup(key) {
                return Ok(range);
            }
        }
        self.find_in_meta(layout::meta_lookup_span(key), |cache| cache.lookup(key)).await
    }

    fn is_cut_off_from_meta(&self) -> bool {
        let meta = self.cache.lookup(&layout::meta_span().start);
        meta.is_some_and(|it| self.unreachable_regions(&it.descriptor).is_some())
    }

    /// The range that holds the keys right before `end`.
    pub(crate) async fn range_before(&self, end: &[u8]) -> Result<Arc<CachedRange>, SendError> {
        if let Some(range) = self.cache.lookup_before(end) {
            return Ok(range);
        }
        let meta = layout::meta_span();
        if *meta.start < *end && *end <= *meta.end {
            return Err(lookup_error("the location of the meta range is not known yet"));
        }
        let span = Span::new(layout::meta_key(end), meta.end);
        self.find_in_meta(span, |cache| cache.lookup_before(end)).await
    }

    /// Reads the first entry of a meta span until `cached` finds the range. Right after a split,
    /// the entry of only one side may have been written.
    async fn find_in_meta(
        &self,
        span: Span,
        cached: impl Fn(&RangeCache) -> Option<Arc<CachedRange>>,
    ) -> Result<Arc<CachedRange>, SendError> {
        let fail_at = self.transport.elapsed() + self.config.timeout;
        let mut pause = self.config.backoff_min;
        loop {
            self.read_meta(span.clone()).await?;
            match cached(&self.cache) {
                Some(range) => return Ok(range),
                None if self.transport.elapsed() >= fail_at => {
                    return Err(lookup_error("its meta entry does not cover it"));
                }
                None => self.transport.sleep(pause).await,
            }
            pause = (pause * 2).min(self.config.backoff_max);
        }
    }

    /// Caches the first descriptors of a span of the meta range. A scan needs the later ones next.
    async fn read_meta(&self, span: Span) -> Result<(), SendError> {
        let mut rest = ResumeSpan::Remaining(span.into());
        let rows = loop {
            let ResumeSpan::Remaining(span) = rest else {
                return Err(lookup_error("no meta entry covers it"));
            };
            let (start, end, max_rows) = (span.start, span.end, self.config.limits.lookup_ranges);
            let scan = ScanRequest { start, end, max_rows, ..ScanRequest::default() };
            let response = self.scan_meta(scan).await?;
            let found = response.responses.into_iter().next().and_then(|r| r.kind);
            let Some(kv::response::Kind::Scan(mut found)) = found else {
                return Err(lookup_error("the meta range returned the wrong kind of response"));
            };
            rest = ResumeSpan::take(&mut found.resume);
            if !found.rows.is_empty() {
                break found.rows;
            }
        };
        for row in rows {
            let descriptor = RangeDescriptor::decode(row.value)
                .map_err(|e| lookup_error(&format!("bad entry: {e}")))?;
            self.cache.insert(descriptor);
        }
        Ok(())
    }

    async fn scan_meta(&self, scan: ScanRequest) -> Result<BatchResponse, SendError> {
        let requests = vec![Request { kind: Some(request::Kind::Scan(scan)) }];
        if !self.is_cut_off_from_meta() {
            return self.send(BatchRequest { header: None, requests }).await;
        }
        let read_at = |at: Timestamp| {
            let header = BatchHeader {
                read_timestamp: Some(at.into()),
                routing: Routing::Nearest.into(),
                ..BatchHeader::default()
            };
            BatchRequest { header: Some(header), requests: requests.clone() }
        };
        // Without a timestamp, the replica reports the newest that it can serve.
        let mut negotiation = read_at(Timestamp::ZERO);
        negotiation.header.get_or_insert_default().min_read_timestamp =
            Some(Timestamp::ZERO.next().into());
        match self.send(negotiation).await {
            Err(SendError::NotResolved { resolved }) => self.send(read_at(resolved)).await,
            outcome => outcome,
        }
    }
}

fn lookup_error(why: &str) -> SendError {
    SendError::Unavailable { message: format!("cannot find the range of the key: {why}") }
}
