//! The shared namespace of portals and cursors.
//!
//! The worker owns portals, and the session owns cursors. Describe and Execute find a cursor if no
//! portal has the name. A portal that FETCH, MOVE or CLOSE names is handed over to the session, and
//! is a cursor from then on.

use std::sync::Arc;

use crdb_sql::{CursorDesc, PortalRows, SqlError, SqlState, TransactionStatus};
use crdb_sqlfront::ast::{FetchDirection, Statement};
use crdb_sqlfront::{Parsed, ast};
use tokio::io::AsyncWrite;

use crate::interrupt::WorkerResult;
use crate::output::Formats;
use crate::portal::{Portal, PortalState};
use crate::rows::{PendingRows, RowEncoding};
use crate::worker::Worker;

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    fn cursor(&self, name: &str) -> Result<&CursorDesc, SqlError> {
        self.session.cursor(name).ok_or_else(|| {
            let message = format!("portal \"{name}\" does not exist");
            SqlError::new(SqlState::INVALID_CURSOR_NAME, message)
        })
    }

    /// Handles a Describe of a cursor.
    pub(crate) fn describe_cursor(&mut self, name: &str) -> WorkerResult {
        let cursor = self.cursor(name)?;
        let (columns, formats) = (Arc::clone(&cursor.columns), cursor.binary_columns.clone());
        self.output.row_description(&columns, &Formats::Each(formats));
        Ok(())
    }

    /// Handles an Execute of a cursor, as a FETCH of `max_rows` rows, or of all if that is 0.
    pub(crate) async fn execute_cursor(&mut self, name: &str, max_rows: usize) -> WorkerResult {
        let cursor = self.cursor(name)?;
        let columns = Arc::clone(&cursor.columns);
        let formats = Formats::Each(cursor.binary_columns.clone());
        let direction = FetchDirection::Forward(i64::try_from(max_rows).ok().filter(|n| *n > 0));
        let fetch = ast::Fetch { cursor: ast::Ident::synthetic(name), direction, moves: false };
        let (text, statement) = (fetch.to_string(), Statement::Fetch(fetch));
        let parsed = Arc::new(Parsed { statement, text, placeholders: 0 });
        self.interrupts.flag.reset();
        let prepared = Arc::new(self.interrupts.run(self.session.prepare(&parsed, &[])).await?);
        let (_, mut rows) = self.run_prepared(&prepared, &[], false).await?;
        let encoding = RowEncoding::DataRow(&columns, &formats);
        match self.send(&mut rows, &encoding, usize::MAX).await? {
            sent if sent == max_rows && sent > 0 => self.output.portal_suspended(),
            sent => self.output.command_complete(&format!("SELECT {sent}")),
        }
        Ok(())
    }

    /// Hands the portal that a statement names over to the session, if there is one.
    pub(crate) async fn share_portal(&mut self, statement: &Statement) -> WorkerResult {
        let (name, reads) = match statement {
            Statement::Fetch(fetch) => (&fetch.cursor.value, true),
            Statement::Close(Some(name)) => (&name.value, false),
            Statement::Declare(declare) if self.portals.contains_key(&declare.name.value) => {
                let message = format!("cursor \"{}\" already exists", declare.name.value);
                return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, message).into());
            }
            _ => return Ok(()),
        };
        // The statement itself reports a failed transaction.
        if self.session.status() == TransactionStatus::Failed {
            return Ok(());
        }
        match self.portals.remove(name) {
            Some(portal) => Box::pin(self.hand_over(name, portal, reads)).await,
            None => Ok(()),
        }
    }

    /// Turns a portal into a cursor. With `reads`, its statement runs first if it has not yet.
    async fn hand_over(&mut self, name: &str, portal: Portal, reads: bool) -> WorkerResult {
        let Portal { prepared, params, formats, state, sent, mut savepoints } = portal;
        let Some(prepared) = prepared.filter(|it| it.columns.is_some() || !reads) else {
            let message = format!("portal \"{name}\" cannot be run");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).into());
        };
        let (PendingRows { buffered, rest, .. }, rights) = match state {
            PortalState::Bound if reads => {
                let (_, rows) = self.run_prepared(&prepared, &params, false).await?;
                savepoints = savepoints.max(self.session.result_savepoints());
                (rows, None)
            }
            PortalState::Suspended(part) if reads => (part.1, Some(part.2)),
            _ => (PendingRows::from_rows(Vec::new()), None),
        };
        let rights = rights.unwrap_or_else(|| self.session.result_rights(&prepared));
        let width = prepared.columns.as_deref().map_or(0, <[_]>::len);
        let binary_columns = (0..width).map(|at| formats.is_binary(at)).collect();
        let portal = PortalRows {
            prepared,
            binary_columns,
            sent,
            rows: buffered.collect(),
            rest,
            rights,
            savepoints,
        };
        self.interrupts.flag.reset();
        let flag = self.interrupts.flag.clone();
        self.interrupts.run(self.session.adopt_portal(name, portal, &flag)).await
    }
}
