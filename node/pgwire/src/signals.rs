//! The events outside a session that end it.
//!
//! Waiting for a token that all sessions share takes two locks, and a session waits at least once
//! per statement. So the connection's task watches each token once, for the whole session, and
//! copies what happens into [`Signals`] before it polls the worker.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio_util::sync::CancellationToken;

/// An event that ends a session, at once or when it is idle.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Signal {
    /// The client has hung up, or the session is closing.
    Closed = 1,
    Draining = 2,
    Stopping = 4,
    Retiring = 8,
}

/// The signals that a session has received. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signals(Arc<AtomicU8>);

impl Signals {
    /// Raises a signal. This wakes nobody, so only the connection's own task may call it.
    pub(crate) fn raise(&self, signal: Signal) {
        self.0.fetch_or(signal as u8, Ordering::Relaxed);
    }

    pub(crate) fn is_raised(&self, signal: Signal) -> bool {
        self.0.load(Ordering::Relaxed) & signal as u8 != 0
    }

    /// Completes on the first poll after `signal` was raised.
    pub(crate) async fn raised(&self, signal: Signal) {
        poll_fn(|_| if self.is_raised(signal) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    /// Returns a function that raises the signal of each token that was cancelled, and arranges for
    /// a wake-up when another one is.
    pub(crate) fn watch<'a>(
        &'a self,
        tokens: [(&'a CancellationToken, Signal); 3],
    ) -> impl FnMut(&mut Context<'_>) + 'a {
        let cancelled = |(token, signal): (&'a CancellationToken, Signal)| async move {
            token.cancelled().await;
            self.raise(signal);
        };
        let mut watched: FuturesUnordered<_> = tokens.into_iter().map(cancelled).collect();
        move |cx| while watched.poll_next_unpin(cx) == Poll::Ready(Some(())) {}
    }
}
