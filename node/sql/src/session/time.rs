//! How long statements may take: `statement_timeout`, `transaction_timeout` and `lock_timeout`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crdb_value::{Result, SqlError, SqlState};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, select};

use super::Session;
use crate::activity::{Busy, CancelFlag, WriteFlag};
use crate::node::SqlNode;

impl Session {
    /// Begins to count the time of a statement whose client waits for rows.
    pub(super) fn waiting(&self, listed: Busy, limit: Option<(Duration, &'static str)>) -> Waiting {
        let until = limit.map(|(limit, why)| {
            let micros = i64::try_from(limit.as_micros()).unwrap_or(i64::MAX);
            (self.now_micros().saturating_add(micros), why)
        });
        Waiting { _listed: listed, until, node: Arc::clone(&self.info.node) }
    }

    pub(super) fn start(&self, (limit, why): (Duration, &'static str)) -> Limit {
        let over = (!limit.is_zero()).then(|| self.info.node.timer.sleep(limit));
        Limit { over, why, flag: self.write_flag.clone() }
    }

    /// How long the statement may take, and what is said when it takes longer.
    pub(super) fn time_limit(&self) -> Option<(Duration, &'static str)> {
        let statement = (self.statement_timeout > 0).then(|| {
            let limit = Duration::from_millis(self.statement_timeout);
            (limit, "canceling statement due to statement timeout")
        });
        let explicit = self.txn.as_ref().filter(|open| open.explicit && !open.failed);
        let transaction = explicit.filter(|_| self.transaction_timeout > 0).map(|open| {
            let passed = u64::try_from((self.now_micros() - open.micros) / 1000).unwrap_or(0);
            let left = self.transaction_timeout.saturating_sub(passed);
            (Duration::from_millis(left), "canceling statement due to transaction timeout")
        });
        [statement, transaction].into_iter().flatten().min_by_key(|(limit, _)| *limit)
    }

    /// How long a write may wait for a lock once it is on its way, when nobody stops it any more:
    /// no longer than the statement may take. Zero: as long as it takes.
    pub(super) fn write_patience(&self) -> Duration {
        // Timers round to milliseconds; that of the statement must be the first to end.
        let limit = self.time_limit().map(|(limit, _)| limit + Duration::from_millis(2));
        let lock = Some(self.lock_timeout).filter(|timeout| !timeout.is_zero());
        [limit, lock].into_iter().flatten().min().unwrap_or_default()
    }
}

/// A limit on the time of a statement that has begun to run.
pub(super) struct Limit {
    /// None if no time is left.
    over: Option<BoxFuture<'static, ()>>,
    /// What is said then.
    why: &'static str,
    flag: WriteFlag,
}

impl Limit {
    /// Runs work for no longer than this, after which it is dropped. A write on its way decides by
    /// itself how it ends; nothing is begun after it.
    pub(super) async fn bound<T>(
        self,
        cancel: &CancelFlag,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let Limit { over, why, flag } = self;
        let timed_out = || SqlError::new(SqlState::QUERY_CANCELED, why);
        let Some(over) = over else { return Err(timed_out()) };
        match select(work, over).await {
            // The wait of a write ends when this limit does, and may be heard of first.
            Either::Left((Err(error), over)) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                Err(over.now_or_never().map_or(error, |()| timed_out()))
            }
            Either::Left((result, _)) => result,
            Either::Right(((), work)) if flag.in_flight() => {
                cancel.set_overdue(true);
                let result = work.await;
                cancel.set_overdue(false);
                result.map_err(|error| {
                    // It waited for a lock, or was about to begin something.
                    let waited = error.code == SqlState::LOCK_NOT_AVAILABLE;
                    let stopped = error.code == SqlState::QUERY_CANCELED;
                    if waited || stopped && !cancel.is_cancelled() { timed_out() } else { error }
                })
            }
            Either::Right(((), _)) => Err(timed_out()),
        }
    }
}

/// A client that waits for rows: its statement is listed, and its time passes.
pub(super) struct Waiting {
    _listed: Busy,
    /// When its time is over, in microseconds since 1970, and what is said then.
    until: Option<(i64, &'static str)>,
    node: Arc<SqlNode>,
}

impl fmt::Debug for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Waiting").field(&self.until).finish()
    }
}

impl Waiting {
    /// The time that is left, if it ends, and what is said then.
    pub(super) fn left(&self) -> Option<(Duration, &'static str)> {
        let now = i64::try_from(self.node.clock.wall_nanos() / 1000).unwrap_or(i64::MAX);
        self.until.map(|(until, why)| {
            let left = u64::try_from(until.saturating_sub(now)).unwrap_or(0);
            (Duration::from_micros(left), why)
        })
    }

    /// Ends when the time is over, with the error that ends the statement.
    pub(super) fn over(&self) -> BoxFuture<'static, SqlError> {
        let Some((left, why)) = self.left() else { return Box::pin(std::future::pending()) };
        let over = self.node.timer.sleep(left);
        Box::pin(async move {
            over.await;
            SqlError::new(SqlState::QUERY_CANCELED, why)
        })
    }
}
