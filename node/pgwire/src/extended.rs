//! The extended query protocol: Parse, Bind, Describe, Execute and Close.

use std::sync::Arc;

use bytes::Bytes;
use crdb_sql::{Datum, ExecResult, FormatSettings, Prepared, SqlError, SqlState, SqlType};
use crdb_sqlfront::ast;
use tokio::io::AsyncWrite;

use crate::frame::{Bind, Target};
use crate::inbox::Inbox;
use crate::interrupt::WorkerResult;
use crate::output::Formats;
use crate::portal::{Portal, PortalState, Statement};
use crate::report::{from_parse, protocol_violation};
use crate::rows::{PendingRows, RowEncoding, tag};
use crate::worker::Worker;

fn unknown_statement_error(name: &str) -> SqlError {
    let message = if name.is_empty() {
        "unnamed prepared statement does not exist".to_owned()
    } else {
        format!("prepared statement \"{name}\" does not exist")
    };
    SqlError::new(SqlState::INVALID_STATEMENT_NAME, message)
}

fn unknown_portal_error(name: &str) -> SqlError {
    SqlError::new(SqlState("34000"), format!("portal \"{name}\" does not exist"))
}

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    pub(crate) async fn parse(&mut self, name: String, query: &str, types: &[u32]) -> WorkerResult {
        if name.is_empty() {
            self.statements.remove("");
        } else if self.statements.contains_key(&name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(SqlState("42P05"), message).into());
        }
        let max = self.server.config.statements_max;
        if self.statements.len() >= max {
            let message = format!("a session can have at most {max} prepared statements");
            let error = SqlError::new(SqlState::PROGRAM_LIMIT, message);
            return Err(error.with_hint("Close or DEALLOCATE unused statements.").into());
        }
        let prepared = match self.session.cached(query, types) {
            Some(prepared) => Some(prepared),
            None => self.prepare(query, types).await?,
        };
        self.statements.insert(name, Arc::new(Statement { prepared }));
        self.output.parse_complete();
        Ok(())
    }

    /// Prepares a query string with at most one statement. Returns `None` if it is empty.
    async fn prepare(&mut self, query: &str, types: &[u32]) -> WorkerResult<Option<Arc<Prepared>>> {
        let mut parsed = crdb_sqlfront::parse(query).map_err(from_parse)?;
        if parsed.len() > 1 {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(SqlError::syntax(message).into());
        }
        let Some(parsed) = parsed.pop().map(Arc::new) else { return Ok(None) };
        self.interrupts.flag.reset();
        let prepared = Arc::new(self.interrupts.run(self.session.prepare(&parsed, types)).await?);
        self.session.cache(query, types, &prepared);
        Ok(Some(prepared))
    }

    pub(crate) async fn bind(&mut self, bind: Bind) -> WorkerResult {
        if bind.portal.is_empty() {
            self.portals.remove("");
        } else if self.portals.contains_key(&bind.portal) {
            let message = format!("portal \"{}\" already exists", bind.portal);
            return Err(SqlError::new(SqlState("42P03"), message).into());
        }
        let max = self.server.config.portals_max;
        if self.portals.len() >= max {
            let message = format!("a session can have at most {max} open portals");
            let error = SqlError::new(SqlState::PROGRAM_LIMIT, message);
            return Err(error.with_hint("Close unused portals, or end the transaction.").into());
        }
        let statement = self.statements.get(&bind.statement);
        let statement =
            Arc::clone(statement.ok_or_else(|| unknown_statement_error(&bind.statement))?);
        let prepared = statement.prepared.clone();
        let types = prepared.as_ref().map_or(&[][..], |prepared| &prepared.param_types);
        if types.contains(&SqlType::Regclass) {
            self.interrupts.flag.reset();
            self.interrupts.run(self.session.refresh_names()).await?;
        }
        let params = parameters(&bind, types, self.session.format_settings())?;
        self.revalidate(prepared.as_ref()).await?;
        let columns = prepared.as_ref().and_then(|prepared| prepared.columns.as_deref());
        let formats = result_formats(&bind.result_formats, columns.map_or(0, <[_]>::len))?;
        let portal = Portal { prepared, params, formats, state: PortalState::Bound };
        self.portals.insert(bind.portal, portal);
        self.output.bind_complete();
        Ok(())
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
                let statement =
                    self.statements.get(name).ok_or_else(|| unknown_statement_error(name))?;
                let statement = Arc::clone(statement);
                self.revalidate(statement.prepared.as_ref()).await?;
                let types = statement.prepared.iter().flat_map(|one| &one.param_types);
                self.output.parameter_types(types.map(|ty| ty.oid()).collect());
                (statement.prepared.clone(), &Formats::Text)
            }
            Target::Portal => {
                let portal = self.portals.get(name).ok_or_else(|| unknown_portal_error(name))?;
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
            Target::Statement => {
                self.statements.remove(name);
            }
            Target::Portal => {
                self.portals.remove(name);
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
        inbox: &mut Inbox,
    ) -> WorkerResult {
        let mut portal = self.portals.remove(name).ok_or_else(|| unknown_portal_error(name))?;
        let Some(prepared) = portal.prepared.clone() else {
            self.output.empty_query();
            self.portals.insert(name.to_owned(), portal);
            return Ok(());
        };
        let (result, rows) = match std::mem::replace(&mut portal.state, PortalState::Done) {
            PortalState::Suspended(part) => {
                self.interrupts.flag.reset();
                *part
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
                    self.copy(copy, last, inbox).await?;
                }
                self.portals.insert(name.to_owned(), portal);
                return Ok(());
            }
            PortalState::Bound => self.run_prepared(&prepared, &portal.params, last).await?,
        };
        portal.state = self.send_part(result, rows, max_rows, &portal.formats).await?;
        self.portals.insert(name.to_owned(), portal);
        Ok(())
    }

    /// Sends at most `max_rows` rows, or all if that is 0.
    async fn send_part(
        &mut self,
        result: ExecResult,
        mut rows: PendingRows,
        max_rows: usize,
        formats: &Formats,
    ) -> WorkerResult<PortalState> {
        let Some(columns) = &result.columns else {
            self.output.command_complete(&result.tag);
            return Ok(PortalState::Done);
        };
        let max = if max_rows == 0 { usize::MAX } else { max_rows };
        let sent = self.send(&mut rows, &RowEncoding::DataRow(columns, formats), max).await?;
        // A portal that returned exactly `max_rows` rows is suspended, even if none are left.
        if !rows.is_exhausted() || sent == max_rows && max_rows > 0 {
            rows.pause();
            self.output.portal_suspended();
            return Ok(PortalState::Suspended(Box::new((result, rows))));
        }
        // As in PostgreSQL, the tag of a SELECT fetched in parts counts only the last part.
        self.output.command_complete(&tag(&result, sent));
        Ok(PortalState::Done)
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
            Some(bytes) if binary => Datum::decode_binary(*ty, bytes)?,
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
