//! A range lookup that runs beside a call which no replica serves.
//!
//! A range may have moved since it was cached. If its former replicas are down, none of them can
//! report that, so only the meta range can correct the cache. The cached descriptor stays in use
//! meanwhile, because the meta range may be unavailable too.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use crdb_keys::layout;
use crdb_proto::kv::BatchRequest;
use futures::future::BoxFuture;

use super::DistSender;
use crate::range_cache::CachedRange;
use crate::span::BatchSpan;

/// The lookups of one call. At most one is in flight, and they start at least `probe_after` apart.
pub(super) struct BackgroundLookup<'a> {
    sender: &'a DistSender,
    /// The start of the call.
    began: Duration,
    next_at: Duration,
    in_flight: Option<BoxFuture<'a, ()>>,
}

impl<'a> BackgroundLookup<'a> {
    pub(super) fn new(sender: &'a DistSender, now: Duration) -> Self {
        Self { sender, began: now, next_at: now, in_flight: None }
    }

    /// Starts a lookup of the batch's range, if one is due.
    pub(super) fn start(&mut self, batch: &BatchRequest) {
        let (sender, now) = (self.sender, self.sender.transport.elapsed());
        if self.in_flight.is_some() || now < self.next_at {
            return;
        }
        self.next_at = now + sender.config.probe_after;
        // The meta range's own descriptor arrives by gossip.
        let key = BatchSpan::of(batch).ok().map(|span| span.start);
        let Some(key) = key.filter(|key| !layout::meta_span().contains_key(key)) else { return };
        let span = layout::meta_lookup_span(key);
        // A failed lookup leaves the cache as it is, and the call reports its own range's error.
        self.in_flight = Some(Box::pin(async move { drop(sender.read_meta(span).await) }));
    }

    /// Handles a silence of the replicas of `range`, and returns whether the cache has a newer
    /// descriptor. A lookup starts only after `keepalive_timeout`, so that slow links cause none.
    pub(super) fn on_silence(&mut self, batch: &BatchRequest, range: &CachedRange) -> bool {
        let sender = self.sender;
        if sender.transport.elapsed() < self.began + sender.config.keepalive_timeout {
            return false;
        }
        self.start(batch);
        let cached = BatchSpan::of(batch).ok().and_then(|span| sender.cache.lookup(span.start));
        cached.is_some_and(|it| it.descriptor.generation > range.descriptor.generation)
    }

    /// Waits for `event`, and meanwhile drives the lookup.
    pub(super) fn drive<T>(
        &mut self,
        mut event: Pin<&mut impl Future<Output = T>>,
    ) -> impl Future<Output = T> {
        poll_fn(move |cx| {
            if self.in_flight.as_mut().is_some_and(|lookup| lookup.as_mut().poll(cx).is_ready()) {
                self.in_flight = None;
            }
            event.as_mut().poll(cx)
        })
    }
}
