//! Enforcement of `statement_timeout`, `transaction_timeout` and `lock_timeout`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crdb_sql_runtime::activity::{CancelFlag, StatementGuard, WriteFlag};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_value::{Result, SqlError, SqlState};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, select};

use super::Session;

impl Session {
    /// Starts the clock of a statement whose client waits for rows.
    pub(super) fn start_clock(
        &self,
        listed: StatementGuard,
        limit: Option<(Duration, &'static str)>,
    ) -> StatementClock {
        let until = limit.map(|(limit, message)| {
            let micros = i64::try_from(limit.as_micros()).unwrap_or(i64::MAX);
            (self.now_micros().saturating_add(micros), message)
        });
        StatementClock { _listed: listed, until, node: Arc::clone(&self.info.node) }
    }

    pub(super) fn start(&self, (limit, message): (Duration, &'static str)) -> StatementTimeout {
        let over = (!limit.is_zero()).then(|| self.info.node.timer.sleep(limit));
        StatementTimeout { over, message, flag: self.write_flag.clone() }
    }

    /// Returns the time that the statement may take, and the error message for exceeding it.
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

    /// Returns the lock timeout for a write, or zero for none. A write in flight cannot be dropped,
    /// so this is capped by the statement's timeout.
    pub(super) fn write_lock_timeout(&self) -> Duration {
        // Timers round to milliseconds, and the statement's timer must fire first.
        let limit = self.time_limit().map(|(limit, _)| limit + Duration::from_millis(2));
        let lock = Some(self.lock_timeout).filter(|timeout| !timeout.is_zero());
        [limit, lock].into_iter().flatten().min().unwrap_or_default()
    }
}

/// The running timeout of a statement.
pub(super) struct StatementTimeout {
    /// The timer, or `None` if no time is left.
    over: Option<BoxFuture<'static, ()>>,
    /// The error message for the timeout.
    message: &'static str,
    flag: WriteFlag,
}

impl StatementTimeout {
    /// Runs `work` and drops it when the timeout fires. A write in flight is awaited instead, and
    /// nothing new starts after it.
    pub(super) async fn enforce<T>(
        self,
        cancel: &CancelFlag,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let StatementTimeout { over, message, flag } = self;
        let timed_out = || SqlError::new(SqlState::QUERY_CANCELED, message);
        let Some(over) = over else { return Err(timed_out()) };
        match select(work, over).await {
            // A write's lock timeout ends together with this timeout, and may be seen first.
            Either::Left((Err(error), over)) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                Err(over.now_or_never().map_or(error, |()| timed_out()))
            }
            Either::Left((result, _)) => result,
            Either::Right(((), work)) if flag.in_flight() => {
                cancel.set_timed_out(true);
                let result = work.await;
                cancel.set_timed_out(false);
                result.map_err(|error| {
                    // The write timed out on a lock, or stopped before starting something new.
                    let waited = error.code == SqlState::LOCK_NOT_AVAILABLE;
                    let stopped = error.code == SqlState::QUERY_CANCELED;
                    if waited || stopped && !cancel.is_cancelled() { timed_out() } else { error }
                })
            }
            Either::Right(((), _)) => Err(timed_out()),
        }
    }
}

/// The clock of a statement whose client waits for rows. It also keeps the statement listed.
pub(super) struct StatementClock {
    _listed: StatementGuard,
    /// The deadline in microseconds since the Unix epoch, and the error message for exceeding it.
    until: Option<(i64, &'static str)>,
    node: Arc<NodeRuntime>,
}

impl fmt::Debug for StatementClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StatementClock").field(&self.until).finish()
    }
}

impl StatementClock {
    /// Returns the time until the deadline and its error message, if there is a deadline.
    pub(super) fn time_remaining(&self) -> Option<(Duration, &'static str)> {
        let now = i64::try_from(self.node.clock.wall_nanos() / 1000).unwrap_or(i64::MAX);
        self.until.map(|(until, message)| {
            let left = u64::try_from(until.saturating_sub(now)).unwrap_or(0);
            (Duration::from_micros(left), message)
        })
    }

    /// Returns a future that completes with the timeout error at the deadline.
    pub(super) fn expired(&self) -> BoxFuture<'static, SqlError> {
        let Some((left, message)) = self.time_remaining() else {
            return Box::pin(std::future::pending());
        };
        let over = self.node.timer.sleep(left);
        Box::pin(async move {
            over.await;
            SqlError::new(SqlState::QUERY_CANCELED, message)
        })
    }
}
