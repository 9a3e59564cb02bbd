//! The outcome of a statement that was cancelled or timed out during an online schema change or a
//! job. Those are not transactions, so they may be past the point where they can be undone.
//!
//! Invariant: 57014 means that the statement has no effect.

use crdb_sql_runtime::context::PublishedChange;
use crdb_value::{SqlError, SqlState};

use super::Session;

impl Session {
    /// Like [`Self::fail`], and returns the error for the client. An interruption becomes 40003 if
    /// the statement may take effect nevertheless.
    pub async fn fail_with(&mut self, error: SqlError) -> SqlError {
        let goes_on = error.code == SqlState::QUERY_CANCELED && !Box::pin(self.undo_change()).await;
        self.undo_if_terminated().await;
        self.fail().await;
        if !goes_on {
            return error;
        }
        let message = format!("{}, but it could not be undone", error.message);
        SqlError::new(SqlState::COMPLETION_UNKNOWN, message).with_hint(
            "It may have taken effect, or finish in the background. Check the schema and SHOW JOBS.",
        )
    }

    /// Cancels the running change of a cancelled session. After a disconnect or a shutdown, it goes
    /// on.
    pub(super) async fn undo_if_terminated(&mut self) {
        if self.cancel_flag().is_closed() {
            Box::pin(self.undo_change()).await;
        }
    }

    /// Undoes what the statement has begun outside a transaction, and returns whether none is left.
    async fn undo_change(&mut self) -> bool {
        let (node, published) = (&self.info.node, self.info.effects.published.lock().take());
        if let Some((job, token)) = self.running_job.take() {
            match node.jobs.abandon_job(job, token).await {
                Ok(Some(fails)) => return fails,
                Ok(None) => {}
                // The claim expires, and another node finishes the job.
                Err(_) => return false,
            }
        }
        match published {
            None => true,
            Some(PublishedChange::Final) => false,
            Some(PublishedChange::Truncation { tables, version }) => {
                self.services.schema.undo_truncation(&tables, version).await.unwrap_or(false)
            }
        }
    }
}
