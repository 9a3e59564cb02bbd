//! COPY FROM STDIN, which runs as a series of INSERTs, and COPY TO STDOUT.
//!
//! A COPY counts as one statement of its transaction, so outside BEGIN it is atomic. A transaction
//! that contains a COPY FROM is not retried automatically after a conflict, because the input is
//! not kept.

use std::sync::Arc;

use crdb_sql_catalog::acl::INSERT;
use crdb_sql_catalog::limits::Limits;
use crdb_sql_catalog::{Access, CatalogData, ColumnDesc};
use crdb_sql_plan::analyze::user_table;
use crdb_sql_plan::physical::{Column, Prepared};
use crdb_sql_runtime::activity::{StatementGuard, StatementText};
use crdb_sql_runtime::kv::retry_error;
use crdb_sql_runtime::yield_budget::YieldBudget;
use crdb_sqlfront::ast::{CopyTarget, Statement};
use crdb_sqlfront::{Parsed, ast};
use crdb_value::copy::{
    Format, Reader, write_binary_header, write_binary_trailer, write_header, write_row,
};
use crdb_value::{Datum, FormatSettings, Result, SqlError, SqlState, SqlType};

use super::inferred_types::reads_alike;
use super::{CancelFlag, ExecResult, Execution, Notice, Session, Severity};

/// The state of a running COPY ... FROM STDIN.
#[derive(Debug)]
pub struct CopyIn {
    reader: Reader,
    table: u64,
    /// The copied columns, as they were when the COPY began.
    columns: Vec<ColumnDesc>,
    /// The start of each statement, such as `INSERT INTO t (a, b) VALUES `.
    insert: String,
    /// Values of rows that were not written yet.
    values: Vec<Datum>,
    /// The number of those rows, which may have no columns.
    pending: usize,
    /// The size of `values` in bytes.
    bytes: usize,
    /// The last prepared INSERT, with its number of rows.
    prepared: Option<(usize, Arc<Prepared>)>,
    count: u64,
    /// Keeps the whole COPY listed as one statement.
    _listed: StatementGuard,
}

impl CopyIn {
    /// Returns the number of columns per row.
    #[must_use]
    pub fn width(&self) -> usize {
        self.reader.width()
    }

    /// Whether the format is BINARY.
    #[must_use]
    pub fn is_binary(&self) -> bool {
        self.reader.is_binary()
    }

    /// Whether enough rows are buffered for an INSERT.
    fn is_full(&self, limits: &Limits) -> bool {
        let rows = (limits.copy_params / self.width().max(1)).clamp(1, limits.copy_rows);
        self.pending >= rows || self.bytes >= limits.copy_bytes.min(limits.memory_bytes / 4)
    }

    /// Whether an INSERT that has run at `catalog` wrote the columns that the input is read for.
    /// Nothing pins the table before the first one, and a rename waits for no transaction.
    fn is_target_of(&self, insert: &Prepared, catalog: &CatalogData) -> bool {
        let is_kept = |old: &ColumnDesc| {
            let new = catalog.table_by_id(self.table).and_then(|it| it.column_with_id(old.id));
            new.is_some_and(|new| new.name == old.name && reads_alike(old.spec.ty, new.spec.ty))
        };
        insert.plan().tables.uses.iter().any(|it| it.writes && it.table == self.table)
            && self.columns.iter().all(is_kept)
    }
}

/// The output of a COPY ... TO STDOUT.
#[derive(Debug)]
pub struct CopyOut {
    /// The header line, if one was requested.
    pub header: Option<Vec<u8>>,
    /// The formatter for the rows.
    pub lines: CopyLines,
    /// The rows.
    pub answer: Execution,
    /// Keeps the whole COPY listed as one statement.
    pub listed: CopyGuard,
}

/// A guard that keeps a COPY listed as a running statement until it is dropped.
#[derive(Debug)]
pub struct CopyGuard(#[expect(dead_code, reason = "held for its Drop")] StatementGuard);

/// A formatter that writes rows as COPY lines.
#[derive(Debug)]
pub struct CopyLines {
    format: Format,
    types: Vec<SqlType>,
}

impl CopyLines {
    /// Returns the number of columns per row.
    #[must_use]
    pub fn width(&self) -> usize {
        self.types.len()
    }

    /// Whether the format is BINARY.
    #[must_use]
    pub fn is_binary(&self) -> bool {
        self.format.binary
    }

    /// Appends the line of a row, or with `None` what follows the last row. Drivers expect the
    /// header of the binary format in the same message as the first of these.
    pub fn write(
        &self,
        out: &mut Vec<u8>,
        row: Option<&[Datum]>,
        is_first: bool,
        settings: &FormatSettings,
    ) {
        if is_first && self.format.binary {
            write_binary_header(out);
        }
        match row {
            Some(row) => write_row(out, &self.format, row, &self.types, settings),
            None if self.format.binary => write_binary_trailer(out),
            None => {}
        }
    }
}

/// Lists the columns of a COPY without a list.
fn copied_columns(columns: &[ColumnDesc]) -> impl Iterator<Item = &ColumnDesc> {
    columns.iter().filter(|it| !it.hidden && it.generated.is_none())
}

fn refuse_generated(column: &ColumnDesc) -> Result<()> {
    if column.generated.is_none() {
        return Ok(());
    }
    let message = format!("column \"{}\" is a generated column", column.name);
    Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
        .with_detail("Generated columns cannot be used in COPY."))
}

/// Resolves a column that a COPY of `table` names.
fn named_column<'a>(
    table: &str,
    columns: &'a [ColumnDesc],
    name: &ast::Ident,
) -> Result<&'a ColumnDesc> {
    let column = columns.iter().find(|it| it.name == name.value && it.is_public());
    let column = column.ok_or_else(|| {
        let message = format!("column \"{}\" of relation \"{table}\" does not exist", name.value);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message).with_position(name.pos.0)
    })?;
    refuse_generated(column)?;
    Ok(column)
}

/// Resolves the column list of a COPY of `table`.
fn named_columns(
    table: &str,
    columns: &[ColumnDesc],
    names: &[ast::Ident],
) -> Result<Vec<ColumnDesc>> {
    let mut found: Vec<ColumnDesc> = Vec::new();
    for name in names {
        let column = named_column(table, columns, name)?;
        if found.iter().any(|known| known.id == column.id) {
            let message = format!("column \"{}\" specified more than once", column.name);
            return Err(
                SqlError::new(SqlState::DUPLICATE_COLUMN, message).with_position(name.pos.0)
            );
        }
        found.push(column.clone());
    }
    Ok(found)
}

/// The query that a COPY ... TO runs.
struct CopySource {
    query: String,
    /// The name and all columns of the table, if the COPY names one.
    table: Option<(String, Vec<ColumnDesc>)>,
}

impl CopySource {
    /// Fails unless the COPY could have listed `name`, which is not a column of the query.
    fn check_other_column(&self, name: &ast::Ident) -> Result<()> {
        let Some((table, columns)) = &self.table else {
            let message = format!("column \"{}\" does not exist", name.value);
            return Err(
                SqlError::new(SqlState::UNDEFINED_COLUMN, message).with_position(name.pos.0)
            );
        };
        named_column(table, columns, name).map(drop)
    }
}

impl Session {
    /// Returns the query for a COPY ... TO of a table.
    async fn table_source(
        &mut self,
        name: &ast::ObjectName,
        named: &[ast::Ident],
    ) -> Result<CopySource> {
        let mut list: Vec<String> = named.iter().map(ToString::to_string).collect();
        // The query reports a failed transaction, or a name that is not a table's.
        let snapshot = self.begin_statement().await.ok();
        let table =
            snapshot.as_ref().and_then(|it| user_table(self.info.analysis(), it, name).ok());
        table.iter().try_for_each(|it| it.refuse_materialized("copy from"))?;
        if let Some(table) = table.filter(|it| it.is_partitioned_table()) {
            let message = format!("cannot copy from partitioned table \"{}\"", table.name());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_hint("Try the COPY (SELECT ...) TO variant."));
        }
        // The released dialects let a column be listed twice.
        if let Some(table) = table.filter(|_| self.info.env.format.semantics.is_postgres()) {
            named_columns(table.name(), table.columns(), named)?;
        }
        let columns = table.map_or(&[][..], |it| it.columns());
        let is_named = |it: &&ColumnDesc| named.iter().any(|name| name.value == it.name);
        columns.iter().filter(is_named).try_for_each(refuse_generated)?;
        if named.is_empty() && columns.iter().any(|it| it.generated.is_some()) {
            list.extend(copied_columns(columns).map(|it| crdb_value::names::quote_ident(&it.name)));
        } else if named.is_empty() {
            list.push("*".to_owned());
        }
        Ok(CopySource {
            query: format!("SELECT {} FROM {name}", list.join(", ")),
            table: table.map(|it| (it.name().to_owned(), columns.to_vec())),
        })
    }

    /// Begins a COPY ... FROM STDIN.
    pub async fn copy_in(&mut self, copy: &ast::Copy) -> Result<CopyIn> {
        let listed = self.register_copy(copy);
        let CopyTarget::Table(name, named) = &copy.target else {
            return Err(SqlError::syntax("COPY FROM STDIN takes a table"));
        };
        let statement = Statement::Copy(Box::new(copy.clone()));
        self.check_usable(&statement)?;
        self.authorize(&statement).await?;
        let snapshot = self.begin_statement().await?;
        let table = user_table(self.info.analysis(), &snapshot, name)?;
        table.refuse_materialized("copy to")?;
        let table = table.check(&self.info.env.rights, Access::AnyColumn(INSERT));
        let table = table.inspect_err(|error| self.audit_refusal(error))?;
        let mut columns = named_columns(&table.name, &table.columns, named)?;
        // A hidden row id gets its default, as in an INSERT without a list of columns.
        if named.is_empty() {
            columns.extend(copied_columns(&table.columns).cloned());
        }
        // The COPY may end before its first INSERT.
        let ids = columns.iter().map(|it| it.id).collect();
        let allowed = self.info.env.rights.check_columns(table.id, INSERT, &ids);
        allowed.inspect_err(|error| self.audit_refusal(error))?;
        let copied: Vec<&str> = columns.iter().map(|it| it.name.as_str()).collect();
        let check_other = |it: &ast::Ident| named_column(&table.name, &table.columns, it).map(drop);
        let format = Format::new(&copy.options, true)?;
        let format = format.with_columns(&copy.options, &copied, &check_other)?;
        self.record_accesses(&snapshot, [(table.id, INSERT), (table.id, 0)].into_iter());
        let names: Vec<String> =
            columns.iter().map(|it| crdb_value::names::quote_ident(&it.name)).collect();
        let insert = match names.is_empty() {
            true => format!("INSERT INTO {name} "),
            false => format!(
                "INSERT INTO {name} ({}) OVERRIDING SYSTEM VALUE VALUES  ",
                names.join(", ")
            ),
        };
        let line_bytes = self.info.node.limits.copy_line_bytes;
        let types = columns.iter().map(|it| (it.name.clone(), it.spec.ty)).collect();
        let typmods = columns.iter().map(|it| it.spec.typmod).collect();
        Ok(CopyIn {
            reader: Reader::new(format, &table.name, types, line_bytes).with_typmods(typmods),
            table: table.id,
            columns,
            insert,
            values: Vec::new(),
            pending: 0,
            bytes: 0,
            prepared: None,
            count: 0,
            _listed: listed,
        })
    }

    /// Lists the COPY as the running statement, which hides the statements that it runs internally.
    fn register_copy(&self, copy: &ast::Copy) -> StatementGuard {
        self.register_statement(StatementText::Generated(copy.to_string().into()), false)
    }

    /// Consumes a chunk of the input, and inserts rows whenever enough are buffered.
    pub async fn copy_data(
        &mut self,
        copy: &mut CopyIn,
        piece: &[u8],
        cancel: &CancelFlag,
    ) -> Result<()> {
        copy.reader.push(piece)?;
        self.take_rows(copy, cancel).await
    }

    /// Ends a COPY ... FROM STDIN and inserts the remaining rows. The transaction is not committed
    /// yet.
    pub async fn copy_done(&mut self, mut copy: CopyIn, cancel: &CancelFlag) -> Result<ExecResult> {
        copy.reader.end();
        self.take_rows(&mut copy, cancel).await?;
        self.write_rows(&mut copy, cancel).await?;
        if self.txn.is_some() {
            self.check_deferred(false, cancel).await?;
        }
        let notices = warnings(&copy.reader);
        Ok(ExecResult { tag: format!("COPY {}", copy.count), notices, ..ExecResult::default() })
    }

    async fn take_rows(&mut self, copy: &mut CopyIn, cancel: &CancelFlag) -> Result<()> {
        let node = Arc::clone(&self.info.node);
        let limits = node.limits;
        let mut yield_budget = YieldBudget::new(&node, cancel);
        loop {
            yield_budget.spend().await?;
            let before = copy.values.len();
            if !copy.reader.next(&mut copy.values, &self.info.env.format)? {
                return Ok(());
            }
            let row = copy.values.get(before..).unwrap_or_default();
            copy.pending += 1;
            copy.bytes += row.iter().map(Datum::memory).sum::<usize>();
            if copy.is_full(&limits) {
                self.write_rows(copy, cancel).await?;
            }
        }
    }

    async fn write_rows(&mut self, copy: &mut CopyIn, cancel: &CancelFlag) -> Result<()> {
        let rows = copy.pending;
        if rows == 0 {
            return Ok(());
        }
        let prepared = match &copy.prepared {
            Some((same, prepared)) if *same == rows => Arc::clone(prepared),
            _ => {
                let parsed = build_insert(&copy.insert, rows, copy.width())?;
                let oids =
                    Vec::from_iter(copy.columns.iter().map(|it| it.spec.ty.oid())).repeat(rows);
                let prepared = Arc::new(self.prepare(&Arc::new(parsed), &oids).await?);
                copy.prepared = Some((rows, Arc::clone(&prepared)));
                prepared
            }
        };
        if self.txn.is_none() {
            self.open(self.default_modes(), false);
        }
        self.open_transaction()?.deferred.is_copying = true;
        let written = Box::pin(self.execute(&prepared, &copy.values, cancel, false)).await;
        if let Some(open) = &mut self.txn {
            (open.log, open.deferred.is_copying) = (None, false);
        }
        let last = copy.reader.line();
        written.map_err(|error| {
            let first = last.saturating_sub(u64::try_from(rows).unwrap_or(0)) + 1;
            error.with_context(format!("COPY, lines {first} to {last}"))
        })?;
        if !self.info.env.catalog.as_ref().is_some_and(|it| copy.is_target_of(&prepared, it)) {
            return Err(retry_error("the table of the COPY has changed"));
        }
        copy.values.clear();
        (copy.pending, copy.bytes) = (0, 0);
        copy.count += u64::try_from(rows).unwrap_or(0);
        Ok(())
    }

    /// Runs a COPY ... TO STDOUT. For `last`, see [`Self::execute`].
    pub async fn copy_out(
        &mut self,
        copy: &ast::Copy,
        cancel: &CancelFlag,
        last: bool,
    ) -> Result<CopyOut> {
        let listed = CopyGuard(self.register_copy(copy));
        let source = match &copy.target {
            CopyTarget::Query(query) => CopySource { query: query.to_string(), table: None },
            CopyTarget::Table(name, named) => self.table_source(name, named).await?,
        };
        let parsed = parse_one(&source.query)?;
        let prepared = Arc::new(self.prepare(&Arc::new(parsed), &[]).await?);
        let columns = prepared.columns.clone().unwrap_or_default();
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        // The options are checked first, because the query may write and commit.
        let check_other = |it: &ast::Ident| source.check_other_column(it);
        let format = Format::new(&copy.options, false)?;
        let format = format.with_columns(&copy.options, &names, &check_other)?;
        let answer = self.execute_streaming(&prepared, &[], cancel, last).await?;
        let header = format.has_header().then(|| {
            let mut line = Vec::new();
            write_header(&mut line, &format, &names);
            line
        });
        let types = columns.iter().map(|column: &Column| column.ty).collect();
        Ok(CopyOut { header, lines: CopyLines { format, types }, answer, listed })
    }
}

/// Builds an INSERT of `rows` rows whose values are all parameters.
fn build_insert(head: &str, rows: usize, width: usize) -> Result<Parsed> {
    if width == 0 {
        // A row of VALUES cannot be empty.
        return parse_one(&format!("{head}SELECT FROM pg_catalog.generate_series(1, {rows})"));
    }
    let mut text = String::with_capacity(head.len() + rows * width * 8);
    text.push_str(head);
    for row in 0..rows {
        text.push_str(if row > 0 { ", (" } else { "(" });
        for column in 0..width {
            let gap = if column > 0 { ", " } else { "" };
            text.push_str(gap);
            text.push('$');
            text.push_str(&(row * width + column + 1).to_string());
        }
        text.push(')');
    }
    parse_one(&text)
}

fn parse_one(text: &str) -> Result<Parsed> {
    let parsed = crdb_sqlfront::parse(text).map_err(|error| SqlError::internal(error.message))?;
    let mut parsed = parsed.into_iter();
    parsed.next().ok_or_else(|| SqlError::internal("a generated statement is empty"))
}

/// Returns the warnings about input that PostgreSQL accepts too, but that is likely a mistake.
fn warnings(reader: &Reader) -> Vec<Notice> {
    let warning = |message: String, hint: &str| Notice {
        severity: Severity::Warning,
        code: SqlState("01000"),
        hint: Some(hint.to_owned()),
        message,
    };
    let header = reader.header_hint().map(|hint| {
        warning("the header does not name the columns in the order of the COPY".to_owned(), hint)
    });
    let ignored = reader.has_ignored_data().then(|| {
        let message = format!("the data after \\. in line {} was not loaded", reader.line());
        warning(message, "That line ends the data. If it is a value, quote or escape it.")
    });
    header.into_iter().chain(ignored).collect()
}
