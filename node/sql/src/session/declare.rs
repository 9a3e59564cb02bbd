//! DECLARE, FETCH, MOVE and CLOSE, and the cursors that a connection addresses as portals.

use std::sync::Arc;

use crdb_sql_plan::named::CursorDesc;
use crdb_sql_plan::physical::Prepared;
use crdb_sql_runtime::memory::Account;
use crdb_sql_runtime::yield_budget::YieldBudget;
use crdb_sqlfront::ast::Statement;
use crdb_sqlfront::{Parsed, ast};
use crdb_value::{Result, Row, SqlError, SqlState};

use super::api::Request;
use super::cursor_rows::{CursorRows, repeats_row};
use super::cursors::{OpenCursor, undefined_cursor};
use super::prepare::{check_columns, text_of};
use super::result_rights::ResultRights;
use super::results::RowSource;
use super::txn::OpenTxn;
use super::{CancelFlag, Effect, ExecResult, Execution, RemainingRows, Session};

/// A portal of the protocol whose statement has run.
#[derive(Debug)]
pub struct PortalRows {
    /// The statement.
    pub prepared: Arc<Prepared>,
    /// Whether the client asked for each column in binary.
    pub binary_columns: Vec<bool>,
    /// The number of rows that the client has received.
    pub sent: u64,
    /// The next rows.
    pub rows: Vec<Row>,
    /// The rows after those.
    pub rest: Option<RemainingRows>,
    /// The privileges that the rows need.
    pub rights: ResultRights,
    /// The number of savepoints that precede the portal.
    pub savepoints: usize,
}

impl Session {
    /// Runs a DECLARE.
    pub(super) async fn declare(
        &mut self,
        request: Request<'_>,
        declare: &ast::Declare,
    ) -> Result<ExecResult> {
        check_query(declare)?;
        self.check_new_cursor(&declare.name.value)?;
        if request.last && self.txn.is_none() && !declare.hold {
            let message = "DECLARE CURSOR can only be used in transaction blocks";
            return Err(SqlError::new(SqlState::NO_ACTIVE_TRANSACTION, message));
        }
        let Parsed { text, placeholders, .. } = &*request.prepared.parsed;
        let statement = Statement::Query(declare.query.clone());
        let parsed =
            Arc::new(Parsed { statement, text: text.clone(), placeholders: *placeholders });
        let types: Vec<_> = request.prepared.param_types.iter().copied().map(Some).collect();
        let prepared = Arc::new(self.prepare_typed(&parsed, &types).await?);
        // A statement that ends its transaction reads all rows anyway, and can be retried as long
        // as they are in this buffer.
        let commits = request.last && (self.txn.is_none() || self.is_unfinished());
        let buffer = if commits {
            self.info.node.limits.memory_bytes / 4
        } else {
            self.streaming_threshold()
        };
        let query = Request { prepared: &prepared, buffer, ..request };
        let (ExecResult { rows, committed, memory, .. }, rest) =
            match self.run_planned(query).await? {
                Execution::Complete(result) => (result, None),
                Execution::Partial(result, rest) => (result, Some(rest)),
            };
        drop(memory);
        if declare.hold || !commits {
            let desc = CursorDesc {
                name: declare.name.value.clone(),
                statement: text.clone(),
                columns: prepared.columns.clone().unwrap_or_default(),
                binary_columns: Vec::new(),
                is_binary: declare.binary,
                is_holdable: declare.hold,
                is_scrollable: declare.scroll,
                micros: self.info.env.statement_micros,
            };
            let rights = self.result_rights(&prepared);
            self.add_cursor((desc, rights), 0, rows, rest, request.cancel).await?;
        }
        if commits {
            self.finish(request.cancel).await?;
        }
        Ok(ExecResult { tag: "DECLARE CURSOR".to_owned(), committed, ..ExecResult::default() })
    }

    /// Fails if the name is taken, or if there are too many cursors.
    fn check_new_cursor(&self, name: &str) -> Result<()> {
        let max = self.info.node.limits.cursors;
        if self.cursors.0.contains_key(name) {
            let message = format!("cursor \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, message));
        }
        if self.cursors.0.len() >= max {
            let message = format!("a session can have at most {max} open cursors");
            let error = SqlError::new(SqlState::PROGRAM_LIMIT, message);
            return Err(error.with_hint("CLOSE unused cursors."));
        }
        Ok(())
    }

    /// Opens a cursor over `first` and `rest`, which follow `passed` rows.
    async fn add_cursor(
        &mut self,
        (desc, rights): (CursorDesc, ResultRights),
        passed: u64,
        first: Vec<Row>,
        rest: Option<RemainingRows>,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let query = match rest.map(RemainingRows::into_source) {
            None => None,
            Some(RowSource::Query(query)) => Some(query),
            Some(RowSource::Cursor(..)) => {
                return Err(SqlError::unsupported("FETCH from the portal of another FETCH"));
            }
        };
        let memory = Account::new(&self.info.memory, &self.info.node.limits);
        let mut rows = CursorRows::new(desc.is_scrollable, passed, memory);
        let mut yield_budget = YieldBudget::new(&self.info.node, cancel);
        for row in first {
            yield_budget.spend().await?;
            rows.push(row)?;
        }
        rows.is_complete = query.is_none();
        query.iter().for_each(|query| query.survive_errors());
        let (desc, savepoints) = (Arc::new(desc), self.txn.as_ref().map(|it| it.savepoints.len()));
        self.info.effects.cursors.add(&desc);
        let cursor = OpenCursor { desc, rows, query, savepoints, has_failed: false, rights };
        self.cursors.0.insert(cursor.desc.name.clone(), cursor);
        Ok(())
    }

    /// Runs a FETCH or MOVE.
    pub(super) async fn fetch_statement(
        &mut self,
        request: Request<'_>,
        fetch: &ast::Fetch,
    ) -> Result<Execution> {
        let (name, cancel) = (fetch.cursor.as_str(), request.cancel);
        let tagged = |tag| ExecResult { tag, ..ExecResult::default() };
        let cursor = self.cursors.get(name)?;
        cursor.rights.check().await?;
        if fetch.moves && repeats_row(fetch.direction) {
            let count = u8::from(cursor.rows.is_on_row());
            return Ok(Execution::Complete(tagged(format!("MOVE {count}"))));
        }
        let desc = Arc::clone(&cursor.desc);
        let [mut first, mut second, mut last] = cursor.rows.plan(fetch.direction)?;
        check_columns(request.prepared, (!fetch.moves).then_some(&*desc.columns))?;
        self.move_cursor(name, &mut first, None, cancel).await?;
        self.move_cursor(name, &mut second, None, cancel).await?;
        if fetch.moves {
            let count = self.move_cursor(name, &mut last, None, cancel).await?;
            return Ok(Execution::Complete(tagged(format!("MOVE {count}"))));
        }
        let mut rows = Vec::new();
        self.move_cursor(name, &mut last, Some(&mut rows), cancel).await?;
        while last.count > 0 && request.buffer == usize::MAX {
            self.move_cursor(name, &mut last, Some(&mut rows), cancel).await?;
        }
        let result = ExecResult {
            tag: format!("FETCH {}", rows.len()),
            columns: Some(Arc::clone(&desc.columns)),
            is_binary: desc.is_binary,
            rows,
            ..ExecResult::default()
        };
        if last.count == 0 {
            return Ok(Execution::Complete(result));
        }
        let source = RowSource::Cursor(Arc::downgrade(&desc), last);
        Ok(Execution::Partial(result, RemainingRows::new(source, text_of(request.prepared))))
    }

    /// Runs a CLOSE, of all cursors if there is no name.
    pub(super) fn close_statement(&mut self, name: Option<&ast::Ident>) -> Result<ExecResult> {
        let (tag, effect) = match name {
            Some(name) => {
                self.cursors.0.remove(&name.value).ok_or_else(|| undefined_cursor(&name.value))?;
                ("CLOSE CURSOR", Effect::None)
            }
            None => {
                self.cursors.0.clear();
                ("CLOSE CURSOR ALL", Effect::ClosePortals)
            }
        };
        Ok(ExecResult { tag: tag.to_owned(), effect, ..ExecResult::default() })
    }

    /// Returns the description of a cursor, if it exists.
    #[must_use]
    pub fn cursor(&self, name: &str) -> Option<&CursorDesc> {
        self.cursors.0.get(name).map(|cursor| &*cursor.desc)
    }

    /// Closes a cursor, if it exists.
    pub fn close_cursor(&mut self, name: &str) {
        self.cursors.0.remove(name);
    }

    /// Returns the privileges that the result of a statement needs, right after it has run.
    #[must_use]
    pub fn result_rights(&self, prepared: &Prepared) -> ResultRights {
        let target = match &prepared.parsed.statement {
            Statement::Execute(it) => self.statement(it.name.as_str(), false).ok().flatten(),
            _ => None,
        };
        let prepared = target.as_deref().unwrap_or(prepared);
        let cursor = match &prepared.parsed.statement {
            Statement::Fetch(it) => self.cursors.0.get(it.cursor.as_str()),
            _ => None,
        };
        cursor.map_or_else(|| ResultRights::new(prepared, &self.info), |it| it.rights.clone())
    }

    /// Returns the number of savepoints of the open transaction.
    #[must_use]
    pub fn savepoint_count(&self) -> usize {
        self.txn.as_ref().map_or(0, |open| open.savepoints.len())
    }

    /// Returns the number of savepoints, from the oldest, to which a rollback may invalidate the
    /// result of the statement that has just run.
    #[must_use]
    pub fn result_savepoints(&self) -> usize {
        self.txn.as_ref().map_or(0, OpenTxn::savepoints_before_changes)
    }

    /// Checks that the client may read more rows of a suspended portal. An error fails the
    /// transaction.
    pub async fn check_portal(&mut self, prepared: &Prepared, rights: &ResultRights) -> Result<()> {
        let Err(error) = rights.check().await else { return Ok(()) };
        let _listed = self.register_statement(text_of(prepared), false);
        self.audit_refusal(&error);
        self.fail().await;
        Err(error)
    }

    /// Turns a portal into a cursor of the current transaction, so that FETCH, MOVE and CLOSE can
    /// name it.
    pub async fn adopt_portal(
        &mut self,
        name: &str,
        portal: PortalRows,
        cancel: &CancelFlag,
    ) -> Result<()> {
        self.check_new_cursor(name)?;
        if self.txn.is_none() {
            self.open(self.default_modes(), false);
        }
        let PortalRows { prepared, binary_columns, sent, rows, rest, rights, savepoints } = portal;
        let desc = CursorDesc {
            name: name.to_owned(),
            statement: prepared.parsed.text.clone(),
            columns: prepared.columns.clone().unwrap_or_default(),
            binary_columns,
            is_binary: false,
            is_holdable: false,
            is_scrollable: false,
            micros: self.now_micros(),
        };
        self.add_cursor((desc, rights), sent, rows, rest, cancel).await?;
        let savepoints = savepoints.min(self.savepoint_count());
        self.cursors.get(name)?.savepoints = Some(savepoints);
        Ok(())
    }
}

/// Rejects the queries that a cursor with these options cannot have.
fn check_query(declare: &ast::Declare) -> Result<()> {
    let refused = |message: &str| SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
    if declare.query.writes() {
        return Err(refused("DECLARE CURSOR must not contain data-modifying statements in WITH"));
    }
    let Some(locking) = declare.query.locking.first() else { return Ok(()) };
    let (what, detail) = match (declare.hold, declare.scroll) {
        (true, _) => ("CURSOR WITH HOLD", "Holdable cursors must be READ ONLY."),
        (_, true) => ("SCROLL CURSOR", "Scrollable cursors must be READ ONLY."),
        _ => return Ok(()),
    };
    let clause = locking.strength;
    Err(refused(&format!("DECLARE {what} ... {clause} is not supported")).with_detail(detail))
}
