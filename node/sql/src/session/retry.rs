//! Automatic retries after a conflict: counting attempts, backoff, and the replay of an open
//! transaction.

use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_proto::kv::Isolation;
use crdb_sql_plan::physical::StatementPlan;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::retry_error;
use crdb_value::{Result, Retry, SqlError};

use super::txn::{LogStep, is_retryable};
use super::{CancelFlag, Execution, Session};

/// The automatic retries of one statement or commit: their number and the first cause.
#[derive(Default)]
pub(super) struct RetryState {
    count: u32,
    cause: String,
    /// The start of the locks of the first attempt in the current KV transaction.
    pub(super) first_lock: Option<crdb_kv::LockMark>,
}

impl RetryState {
    /// Records a failed attempt. Fails with the error for the client once the retries are
    /// exhausted.
    pub(super) fn record_failure(&mut self, session: &Session, error: &SqlError) -> Result<()> {
        self.count += 1;
        // The first conflict is the most useful one to report.
        if self.cause.is_empty() {
            self.cause.clone_from(&error.message);
        }
        session.info.node.count_auto_retry();
        session.stats.iter().for_each(|scope| scope.count_retry());
        session.registration.record_retry(&error.message);
        let SessionInfo { node, effects, .. } = &session.info;
        effects.locks.check_held(Timestamp::ZERO)?;
        if self.count > node.limits.retries || !effects.is_repeatable() {
            return Err(self.error());
        }
        effects.sequences.rewind_statement();
        Ok(())
    }

    /// Whether the statement has lost so few conflicts that it may risk another.
    pub(super) fn is_optimistic(&self, session: &Session) -> bool {
        self.count < session.info.node.limits.optimistic_tries
    }

    /// Whether the next attempt of an autocommit statement locks what it reads. This helps a
    /// serializable write, whose commit must validate its reads, and a MERGE, which may read a row
    /// before it locks it.
    pub(super) fn locks_reads(
        &self,
        session: &Session,
        isolation: Isolation,
        plan: &StatementPlan,
    ) -> bool {
        !self.is_optimistic(session)
            && (isolation == Isolation::Serializable
                || matches!(plan.main(), StatementPlan::Merge(_)))
            && plan.writes().next().is_some()
    }

    /// Returns the error for the client when retrying stops.
    pub(super) fn error(&self) -> SqlError {
        retry_error(&self.cause)
    }

    /// Sleeps with exponential backoff and jitter.
    pub(super) async fn back_off(&self, session: &Session) {
        if self.count < 2 {
            return;
        }
        let limit = 1u64 << self.count.min(6);
        let millis = session.info.node.env.random_u64() % limit;
        session.info.node.timer.sleep(Duration::from_millis(millis)).await;
    }
}

impl Session {
    /// Prepares the open transaction for another attempt at the statement or commit that failed.
    /// With `whole`, the transaction is replayed even under READ COMMITTED.
    pub(super) async fn prepare_retry(
        &mut self,
        retries: &mut RetryState,
        error: &SqlError,
        whole: bool,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let mut error = error.clone();
        loop {
            if let Err(end) = retries.record_failure(self, &error) {
                return Err(self.mark_unrecoverable(retries, end));
            }
            cancel.check()?;
            retries.back_off(self).await;
            // Under READ COMMITTED only the statement is retried, and it is already rolled back.
            // After a failed replay, the earlier statements are missing too.
            let open = self.open_transaction()?;
            if !whole
                && open.doomed.is_none()
                && open.modes.isolation == Isolation::ReadCommitted
                && error.retry == Some(Retry::Conflict)
            {
                return Ok(());
            }
            retries.first_lock = None;
            match self.replay(&retries.cause, cancel).await {
                Ok(true) => return Ok(()),
                Ok(false) => {
                    let end = retries.error();
                    return Err(self.mark_unrecoverable(retries, end));
                }
                Err(again) if is_retryable(&again) => error = again,
                Err(other) => return Err(other),
            }
        }
    }

    /// Marks the open transaction as beyond recovery by ordinary savepoints.
    fn mark_unrecoverable(&mut self, retries: &RetryState, error: SqlError) -> SqlError {
        if let Some(open) = &mut self.txn {
            open.doomed = Some(retries.cause.clone());
        }
        error
    }

    /// Replays the logged steps in a new KV transaction. Returns false if there is no log or a
    /// statement gives a different result.
    ///
    /// Unless the replay succeeds, the transaction no longer matches what the client has seen, so
    /// no savepoint can recover it. This also holds if the future is dropped.
    async fn replay(&mut self, cause: &str, cancel: &CancelFlag) -> Result<bool> {
        let open = self.open_transaction()?;
        let Some(log) = open.log.clone() else { return Ok(false) };
        let began = open.micros;
        open.doomed = Some(cause.to_owned());
        open.restart().await;
        self.info.effects.sequences.rewind_transaction();
        let client = self.info.node.txns.clone();
        for step in &log.steps {
            match step {
                LogStep::Statement { prepared, params, micros, rows, tag } => {
                    self.set_transaction_time(Some(began));
                    self.info.env.statement_micros = *micros;
                    let first = &mut RetryState::default();
                    match self.attempt_statement(prepared, params, cancel, usize::MAX, first).await
                    {
                        Ok(Execution::Complete(result))
                            if result.rows == *rows && result.tag == *tag => {}
                        Ok(_) => return Ok(false),
                        Err(error) if is_retryable(&error) || cancel.check().is_err() => {
                            return Err(error);
                        }
                        Err(_) => return Ok(false),
                    }
                }
                LogStep::Savepoint(name) => {
                    let vars = self.info.env.vars.clone();
                    self.open_transaction()?.savepoint(&client, name, vars);
                }
                LogStep::Release(name) => self.open_transaction()?.release(name)?,
                LogStep::RollbackTo(name) => {
                    self.open_transaction()?.rollback_to(name).await?;
                }
            }
        }
        self.info.effects.sequences.end_replay();
        self.open_transaction()?.doomed = None;
        Ok(true)
    }
}
