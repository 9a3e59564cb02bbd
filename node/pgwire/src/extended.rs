//! The extended query protocol: Parse, Bind, Describe, Execute and Close.

use std::sync::Arc;

use bytes::Bytes;
use crdb_sql::{
    Datum, ExecResult, FormatSettings, Prepared, SqlError, SqlState, SqlType, TransactionStatus,
};
use crdb_sqlfront::ast;
use tokio::io::AsyncWrite;

use crate::frame::{Bind, Target};
use crate::inbox::Inbox;
use crate::interrupt::WorkerResult;
use crate::output::Formats;
use crate::portal::{Portal, PortalState, Statement};
use crate::report::protocol_violation;
use crate::rows::{PendingRows, RowEncoding, tag};
use crate::worker::Worker;

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    pub(crate) async fn parse(&mut self, name: String, query: &str, types: &[u32]) -> WorkerResult {
        if name.is_empty() {
            self.unnamed = None;
        }
        // Only the unnamed statement fails on outdated types, so a named one must not share it.
        let unnamed = self.unnamed.as_ref().and_then(|it| it.prepared.as_ref());
        let is_unnamed = |found: &Arc<Prepared>| unnamed.is_some_and(|it| Arc::ptr_eq(it, found));
        let prepared = match self.session.cached(query, types).filter(|it| !is_unnamed(it)) {
            Some(prepared) => Some(prepared),
            None => self.prepare(query, types).await?,
        };
        if name.is_empty() {
            self.session.set_unnamed(prepared.as_ref(), types);
            self.unnamed = Some(Statement { prepared });
        } else {
            self.session.add_statement(name, prepared)?;
        }
        self.output.parse_complete();
        Ok(())
    }

    /// Prepares a query string with at most one statement. Returns `None` if it is empty.
    async fn prepare(&mut self, query: &str, types: &[u32]) -> WorkerResult<Option<Arc<Prepared>>> {
        let mut parsed = self.session.parse(query)?;
        if parsed.len() > 1 {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(SqlError::syntax(message).into());
        }
        let Some(parsed) = parsed.pop().map(Arc::new) else { return Ok(None) };
        self.interrupts.flag.reset();
        let prepared =
            Arc::new(self.interrupts.run(self.session.prepare_described(&parsed, types)).await?);
        self.session.cache(query, types, &prepared);
        Ok(Some(prepared))
    }

    pub(crate) async fn bind(&mut self, bind: Bind) -> WorkerResult {
        if bind.portal.is_empty() {
            self.portals.remove("");
        } else if self.portals.contains_key(&bind.portal)
            || self.session.cursor(&bind.portal).is_some()
        {
            let message = format!("portal \"{}\" already exists", bind.portal);
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, message).into());
        }
        let max = self.server.config.portals_max;
        if self.portals.len() >= max {
            let message = format!("a session can have at most {max} open portals");
            let error = SqlError::new(SqlState::PROGRAM_LIMIT, message);
            return Err(error.with_hint("Close unused portals, or end the transaction.").into());
        }
        let prepared = self.statement(&bind.statement, true).await?;
        let types = prepared.as_ref().map_or(&[][..], |prepared| &prepared.param_types);
        if types.iter().any(|ty| *ty == SqlType::Regclass || ty.enum_type().is_some()) {
            self.interrupts.flag.reset();
            self.interrupts.run(Box::pin(self.session.refresh_names())).await?;
        }
        let params = parameters(&bind, types, self.session.format_settings())?;
        self.revalidate(prepared.as_ref()).await?;
        let columns = prepared.as_ref().and_then(|prepared| prepared.columns.as_deref());
        let formats = result_formats(&bind.result_formats, columns.map_or(0, <[_]>::len))?;
        let (state, savepoints) = (PortalState::Bound, self.session.savepoint_count());
        let portal = Portal { prepared, params, formats, state, sent: 0, savepoints };
        self.portals.insert(bind.portal, portal);
        self.output.bind_complete();
        Ok(())
    }

    /// Returns a statement with its current columns, or `None` if it is empty. `binds` is set for
    /// a Bind.
    async fn statement(&mut self, name: &str, binds: bool) -> WorkerResult<Option<Arc<Prepared>>> {
        let prepared = match &self.unnamed {
            _ if !name.is_empty() => self.session.statement(name, binds)?,
            Some(statement) => statement.prepared.clone(),
            None => {
                let message = "unnamed prepared statement does not exist";
                return Err(SqlError::new(SqlState::INVALID_STATEMENT_NAME, message).into());
            }
        };
        let Some(prepared) = prepared else { return Ok(None) };
        self.share_portal(&prepared.parsed.statement).await?;
        Ok(Some(self.session.with_current_columns(prepared)))
    }

    /// Fails if a statement's result columns have changed since they were described to the client.
    async fn revalidate(&mut self, prepared: Option<&Arc<Prepared>>) -> WorkerResult {
        let Some(prepared) = prepared.filter(|one| !self.session.is_valid(one)) else {
            return Ok(());
        };
        self.interrupts.flag.reset();
        let flag = self.interrupts.flag.clone();
        Box::pin(self.interrupts.run(self.session.revalidate(prepared, &flag))).await
    }

    pub(crate) async fn describe(&mut self, target: Target, name: &str) -> WorkerResult {
        let (prepared, formats) = match target {
            Target::Statement => {
                let prepared = self.statement(name, false).await?;
                self.revalidate(prepared.as_ref()).await?;
                let types = prepared.iter().flat_map(|one| &one.param_types);
                self.output.parameter_types(types.map(|ty| ty.oid()).collect());
                (prepared, &Formats::Text)
            }
            Target::Portal => {
                let Some(portal) = self.portals.get(name) else {
                    return self.describe_cursor(name);
                };
                (portal.prepared.clone(), &portal.formats)
            }
        };
        match prepared.as_ref().and_then(|prepared| prepared.columns.as_deref()) {
            Some(columns) => self.output.row_description(columns, formats),
            None => self.output.no_data(),
        }
        Ok(())
    }

    /// Closes a statement or portal. An unknown name is not an error.
    pub(crate) fn close(&mut self, target: Target, name: &str) {
        match target {
            Target::Statement if name.is_empty() => self.unnamed = None,
            Target::Statement => self.session.remove_statement(name),
            Target::Portal => {
                self.portals.remove(name);
                self.session.close_cursor(name);
            }
        }
        self.output.close_complete();
    }

    /// Runs or resumes a portal. It is removed from the table while it runs, so a failure drops it.
    /// `last` is set if a Sync follows.
    pub(crate) async fn execute(
        &mut self,
        name: &str,
        max_rows: usize,
        last: bool,
        inbox: &Inbox,
    ) -> WorkerResult {
        // The failure may have undone the rows that a portal has buffered. The portal stays open,
        // because it may precede the savepoint that the client returns to.
        if self.session.status() == TransactionStatus::Failed
            && let Some(prepared) = self.portals.get(name).and_then(|it| it.prepared.as_ref())
        {
            self.session.check_usable(&prepared.parsed.statement)?;
        }
        let Some(mut portal) = self.portals.remove(name) else {
            return Box::pin(self.execute_cursor(name, max_rows)).await;
        };
        let Some(prepared) = portal.prepared.clone() else {
            self.output.empty_query();
            self.portals.insert(name.to_owned(), portal);
            return Ok(());
        };
        let (is_first, mut rights) = (matches!(portal.state, PortalState::Bound), None);
        let (result, mut rows) = match std::mem::replace(&mut portal.state, PortalState::Done) {
            PortalState::Suspended(part) => {
                self.interrupts.flag.reset();
                let (result, rows, needed) = *part;
                let check = self.session.check_portal(&prepared, rights.insert(needed));
                self.interrupts.run(Box::pin(check)).await?;
                (result, rows)
            }
            PortalState::Done if prepared.columns.is_none() => {
                let message = format!("portal \"{name}\" cannot be run again");
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).into());
            }
            PortalState::Done => {
                self.output.command_complete("SELECT 0");
                self.portals.insert(name.to_owned(), portal);
                return Ok(());
            }
            PortalState::Bound if matches!(prepared.parsed.statement, ast::Statement::Copy(_)) => {
                if let ast::Statement::Copy(copy) = &prepared.parsed.statement {
                    Box::pin(self.copy(copy, last, inbox)).await?;
                }
                self.portals.insert(name.to_owned(), portal);
                return Ok(());
            }
            PortalState::Bound => self.run_prepared(&prepared, &portal.params, last).await?,
        };
        if self.send_part(&result, &mut rows, max_rows, &mut portal).await? {
            let rights = rights.unwrap_or_else(|| self.session.result_rights(&prepared));
            if is_first {
                portal.savepoints = portal.savepoints.max(self.session.result_savepoints());
            }
            portal.state = PortalState::Suspended(Box::new((result, rows, rights)));
        }
        self.portals.insert(name.to_owned(), portal);
        Ok(())
    }

    /// Sends at most `max_rows` rows, or all if that is 0. Returns whether the portal is suspended.
    async fn send_part(
        &mut self,
        result: &ExecResult,
        rows: &mut PendingRows,
        max_rows: usize,
        portal: &mut Portal,
    ) -> WorkerResult<bool> {
        let Some(columns) = &result.columns else {
            self.output.command_complete(&result.tag);
            return Ok(false);
        };
        let max = if max_rows == 0 { usize::MAX } else { max_rows };
        let sent = self.send(rows, &RowEncoding::DataRow(columns, &portal.formats), max).await?;
        portal.sent += sent as u64;
        // A portal that returned exactly `max_rows` rows is suspended, even if none are left.
        if !rows.is_exhausted() || sent == max_rows && max_rows > 0 {
            rows.pause();
            self.output.portal_suspended();
            return Ok(true);
        }
        // As in PostgreSQL, the tag of a SELECT fetched in parts counts only the last part.
        self.output.command_complete(&tag(result, sent));
        Ok(false)
    }
}

/// Decodes the parameters of a Bind.
fn parameters(
    bind: &Bind,
    types: &[SqlType],
    settings: &FormatSettings,
) -> Result<Vec<Datum>, SqlError> {
    let (given, wanted) = (bind.params.len(), types.len());
    if given != wanted {
        return Err(protocol_violation(format!(
            "bind message supplies {given} parameters, but prepared statement \"{}\" requires \
             {wanted}",
            bind.statement
        )));
    }
    let formats = &bind.param_formats;
    if formats.len() > 1 && formats.len() != given {
        return Err(protocol_violation(format!(
            "bind message has {} parameter formats but {given} parameters",
            formats.len()
        )));
    }
    let mut datums = Vec::with_capacity(given);
    for (at, (param, ty)) in bind.params.iter().zip(types).enumerate() {
        let format = if formats.len() == 1 { formats.first() } else { formats.get(at) };
        let binary = is_binary(format.copied().unwrap_or(0))?;
        datums.push(match param {
            None => Datum::Null,
            Some(bytes) if binary => Datum::decode_binary(*ty, bytes, settings)?,
            Some(bytes) => Datum::decode_text(*ty, text(bytes)?, settings)?,
        });
    }
    Ok(datums)
}

fn text(bytes: &Bytes) -> Result<&str, SqlError> {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => Ok(text),
        _ => Err(SqlError::new(
            SqlState::INVALID_BYTE_SEQUENCE,
            "invalid byte sequence for encoding \"UTF8\" in a parameter",
        )),
    }
}

fn is_binary(format: i16) -> Result<bool, SqlError> {
    match format {
        0 => Ok(false),
        1 => Ok(true),
        other => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("unsupported format code: {other}"),
        )),
    }
}

fn result_formats(formats: &[i16], columns: usize) -> Result<Formats, SqlError> {
    match formats {
        [] => Ok(Formats::Text),
        [one] => Ok(if is_binary(*one)? { Formats::Binary } else { Formats::Text }),
        each if each.len() == columns || columns == 0 => each
            .iter()
            .map(|format| is_binary(*format))
            .collect::<Result<_, _>>()
            .map(Formats::Each),
        each => Err(protocol_violation(format!(
            "bind message has {} result formats but query has {columns} columns",
            each.len()
        ))),
    }
}
