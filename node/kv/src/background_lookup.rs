//! A range lookup that runs beside a call which no replica serves.
//!
//! A range may have moved since it was cached. If its former replicas are down, none of them can
//! report that, so only the meta range can correct the cache. The cached descriptor stays in use
//! meanwhile, because the meta range may be unavailable too.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use futures::future::BoxFuture;

/// The lookups of one call, of which at most one is in flight.
pub(crate) struct BackgroundLookup<'a> {
    /// The start of the call.
    pub(crate) began: Duration,
    next_at: Duration,
    in_flight: Option<BoxFuture<'a, ()>>,
}

impl<'a> BackgroundLookup<'a> {
    pub(crate) fn new(now: Duration) -> Self {
        Self { began: now, next_at: now, in_flight: None }
    }

    /// Whether another lookup may start.
    pub(crate) fn is_due(&self, now: Duration) -> bool {
        self.in_flight.is_none() && now >= self.next_at
    }

    /// Starts `lookup`, and allows no other before `next_at`.
    pub(crate) fn start(&mut self, lookup: BoxFuture<'a, ()>, next_at: Duration) {
        (self.in_flight, self.next_at) = (Some(lookup), next_at);
    }

    /// Waits for `event`, and meanwhile drives the lookup.
    pub(crate) fn drive<T>(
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
