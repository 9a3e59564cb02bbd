//! The flags that a session shares with its connection: cancellation, and writes in flight.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::task::Poll;

use crdb_value::{Result, SqlError, SqlState};
use futures::task::AtomicWaker;

/// The client sent a cancel request.
const REQUEST: u8 = 1;
/// A CANCEL QUERY statement named the running statement.
const QUERY: u8 = 2;
/// A CANCEL SESSION statement named the session.
const SESSION: u8 = 4;
/// The statement timed out while a write was in flight, so it must not start anything new.
const TIMED_OUT: u8 = 8;

/// The signal that cancels a session's statement or closes the session. Clones share one flag. Any
/// number of callers may raise it; only the session's task waits for it.
#[derive(Clone, Debug, Default)]
pub struct CancelFlag(Arc<FlagState>);

#[derive(Debug, Default)]
struct FlagState {
    /// The reasons for which the flag is raised, one bit each.
    reasons: AtomicU8,
    waker: AtomicWaker,
}

impl CancelFlag {
    /// Creates a flag that is not raised.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Cancels the statement at the request of its own client.
    pub fn cancel(&self) {
        self.raise(REQUEST);
    }

    /// Cancels the statement on behalf of a CANCEL QUERY.
    pub(super) fn cancel_query(&self) {
        self.raise(QUERY);
    }

    /// Closes the session on behalf of a CANCEL SESSION.
    pub(super) fn close_session(&self) {
        self.raise(SESSION);
    }

    /// Sets or clears the mark that keeps a timed-out statement from starting new work.
    pub fn set_timed_out(&self, overdue: bool) {
        if overdue {
            self.0.reasons.fetch_or(TIMED_OUT, Ordering::AcqRel);
        } else {
            self.0.reasons.fetch_and(!TIMED_OUT, Ordering::AcqRel);
        }
    }

    fn raise(&self, reason: u8) {
        self.0.reasons.fetch_or(reason, Ordering::AcqRel);
        self.0.waker.wake();
    }

    /// Lowers the flag for the next statement. A request to close the session stays in force.
    pub fn reset(&self) {
        if self.0.reasons.load(Ordering::Acquire) != 0 {
            self.0.reasons.fetch_and(SESSION, Ordering::AcqRel);
        }
    }

    /// Whether the statement was cancelled.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.0.reasons.load(Ordering::Acquire) & !TIMED_OUT != 0
    }

    /// Whether the session must close.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.reasons.load(Ordering::Acquire) & SESSION != 0
    }

    /// Waits until the statement is cancelled.
    pub async fn cancelled(&self) {
        self.wait(Self::is_cancelled).await;
    }

    /// Waits until the session must close.
    pub async fn closed(&self) {
        self.wait(Self::is_closed).await;
    }

    async fn wait(&self, raised: fn(&Self) -> bool) {
        poll_fn(|cx| {
            self.0.waker.register(cx.waker());
            // Check after registering the waker, so that no wake-up is lost.
            if raised(self) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Returns the error that the client receives for the cancellation.
    #[must_use]
    pub fn error(&self) -> SqlError {
        let reasons = self.0.reasons.load(Ordering::Acquire);
        if reasons & SESSION != 0 {
            return SqlError::new(
                SqlState::ADMIN_SHUTDOWN,
                "terminating connection due to administrator command",
            )
            .with_detail("The session was canceled by CANCEL SESSION.");
        }
        let message = if reasons & QUERY == 0 {
            "canceling statement due to user request"
        } else {
            "query execution canceled"
        };
        SqlError::new(SqlState::QUERY_CANCELED, message)
    }

    /// Fails if the statement must stop for any reason, including a timeout.
    pub fn check(&self) -> Result<()> {
        if self.0.reasons.load(Ordering::Acquire) == 0 { Ok(()) } else { Err(self.error()) }
    }
}

/// Whether a session has a write batch in flight. Dropping the statement's future during that time
/// leaves its outcome unknown. Clones share one flag.
#[derive(Clone, Debug, Default)]
pub struct WriteFlag(Arc<AtomicBool>);

/// A guard that lowers the flag when the batch returns or its future is dropped.
pub struct WriteGuard<'a>(&'a AtomicBool);

impl WriteFlag {
    /// Whether a write is in flight.
    #[must_use]
    pub fn in_flight(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub fn raise(&self) -> WriteGuard<'_> {
        self.0.store(true, Ordering::Release);
        WriteGuard(&self.0)
    }
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}
