//! The executor: a tree of operators that pull batches of rows, and the statements that write.
//!
//! Only scans wait for I/O. The other operators compute, and charge each row to the statement's
//! yield budget so that other tasks get to run. Buffered state, such as hash tables and sorted
//! rows, counts against the statement's memory limit.

mod aggregate;
mod apply;
mod count;
mod cursor;
mod join;
mod lateral;
mod merge;
mod op;
mod rank;
mod recursive;
mod scan;
mod setop;
mod sort;
mod srf;
mod txn;
mod waiting;
mod write;

use std::collections::HashMap;
use std::sync::Arc;

use crdb_keys::Span;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};
pub(crate) use cursor::{Cursor, QueryContext, RowBatch};
pub(crate) use op::Op;
pub(crate) use txn::{StatementTxn, commit};
pub(crate) use write::{WriteOutcome, commit_statement, run_delete, run_insert, run_update};

use crate::activity::{CancelFlag, WriteFlag};
use crate::context::SessionInfo;
use crate::expr::{EvalCtx, SlotRows, SlotValue};
use crate::limits::Limits;
use crate::memory::{Account, HeldMemory, out_of_memory};
use crate::plan::{Plan, QueryPlan, SlotKind, SlotPlan};
use crate::yield_budget::YieldBudget;

/// The execution state that all operators of a statement share.
pub(crate) struct ExecCtx<'a> {
    pub(crate) info: &'a SessionInfo,
    pub(crate) params: &'a [Datum],
    pub(crate) limits: Limits,
    pub(crate) cancel: &'a CancelFlag,
    pub(crate) write_flag: &'a WriteFlag,
    pub(crate) txn: StatementTxn<'a>,
    /// The budget to which every loop over rows charges its work.
    pub(crate) yield_budget: YieldBudget<'a>,
    outer: Vec<Row>,
    slots: Vec<SlotValue>,
    /// The bytes that operators hold. An operator may reset this to an earlier value without
    /// updating `account`, which catches up at the next reservation.
    memory: usize,
    account: Account,
    /// Cached scan results of correlated subqueries.
    scans: HashMap<(usize, Vec<Span>), Arc<Vec<Row>>>,
    scan_bytes: usize,
    /// The rows of materialized WITH queries, by number.
    shared: HashMap<usize, Arc<Vec<Row>>>,
    shared_bytes: usize,
    /// The working table of each running recursive query, by number.
    work_tables: HashMap<usize, Vec<Row>>,
    /// The batch size for lookups in the table that the statement writes.
    lookups: LookupSizer,
    /// Whether new rows are inserted without an existence check and without being kept in memory. A
    /// duplicate key error is then built by decoding the key.
    inserts_unchecked: bool,
}

impl<'a> ExecCtx<'a> {
    pub(crate) fn new(
        info: &'a SessionInfo,
        params: &'a [Datum],
        cancel: &'a CancelFlag,
        write_flag: &'a WriteFlag,
        txn: StatementTxn<'a>,
    ) -> Self {
        Self {
            limits: info.node.limits,
            info,
            params,
            cancel,
            write_flag,
            txn,
            yield_budget: YieldBudget::new(&info.node, cancel),
            outer: Vec::new(),
            slots: Vec::new(),
            memory: 0,
            account: Account::new(&info.memory, &info.node.limits),
            scans: HashMap::new(),
            scan_bytes: 0,
            shared: HashMap::new(),
            shared_bytes: 0,
            work_tables: HashMap::new(),
            lookups: LookupSizer::default(),
            inserts_unchecked: false,
        }
    }

    /// Returns the context for evaluating expressions.
    pub(crate) fn eval(&self) -> EvalCtx<'_> {
        EvalCtx { env: &self.info.env, params: self.params, outer: &self.outer, slots: &self.slots }
    }

    /// Reserves memory, or fails if that exceeds the statement's or the node's limit.
    fn hold(&mut self, bytes: usize) -> Result<()> {
        self.memory = self.memory.saturating_add(bytes);
        self.account.cover(self.memory.saturating_add(self.shared_bytes))
    }

    /// Releases memory that was reserved with [`Self::hold`].
    fn release(&mut self, bytes: usize) {
        self.memory = self.memory.saturating_sub(bytes);
    }

    /// Returns the number of keys for the next lookup in the table that the statement writes.
    fn next_lookup(&mut self) -> usize {
        self.lookups.next(&self.limits)
    }

    fn hold_row(&mut self, row: &[Datum]) -> Result<()> {
        self.hold(row_memory(row))
    }

    /// Caches the rows of a scan, and clears the cache first if it would grow too large.
    fn keep_scan(&mut self, key: (usize, Vec<Span>), bytes: usize, rows: &Arc<Vec<Row>>) {
        let most = self.limits.memory_bytes / 4;
        if self.scan_bytes.saturating_add(bytes) > most {
            self.scans.clear();
            self.scan_bytes = 0;
        }
        if bytes <= most {
            self.scan_bytes += bytes;
            self.scans.insert(key, Arc::clone(rows));
        }
    }

    /// Runs the uncorrelated subqueries, each once.
    pub(crate) async fn run_slots(&mut self, query: &QueryPlan) -> Result<()> {
        for slot in &query.slots {
            let value = match self.slot_value(slot).await {
                // Defer the error: the value may never be used, as in a CASE branch that is not
                // taken.
                Err(error) if is_data_error(&error) => SlotValue::Failed(error),
                value => value?,
            };
            self.slots.push(value);
        }
        Ok(())
    }

    async fn slot_value(&mut self, slot: &SlotPlan) -> Result<SlotValue> {
        let rows = Op::new(&slot.plan).drain(self).await?;
        Ok(match slot.kind {
            SlotKind::Scalar => SlotValue::Value(scalar(rows)?),
            SlotKind::Exists => SlotValue::Value(Datum::Bool(!rows.is_empty())),
            SlotKind::Array(elem) => SlotValue::Value(column_array(elem, rows)),
            SlotKind::Rows => SlotValue::Rows(Arc::new(self.slot_rows(rows).await?)),
        })
    }

    /// Returns the rows of a materialized WITH query, and runs it on first use.
    async fn shared(&mut self, number: usize, plan: &Plan) -> Result<Arc<Vec<Row>>> {
        if let Some(rows) = self.shared.get(&number) {
            return Ok(Arc::clone(rows));
        }
        let before = self.memory;
        let rows = Arc::new(Op::new(plan).drain(self).await?);
        // The rows stay reserved until the statement ends, even if the running operator releases
        // its memory.
        self.shared_bytes += self.memory.saturating_sub(before);
        self.memory = before;
        self.shared.insert(number, Arc::clone(&rows));
        Ok(rows)
    }

    /// Prepares the rows of a subquery for IN, ANY and ALL comparisons.
    async fn slot_rows(&mut self, rows: Vec<Row>) -> Result<SlotRows> {
        let mut slot = SlotRows::with_capacity(rows.len());
        for row in rows {
            self.yield_budget.spend().await?;
            slot.push(row);
        }
        Ok(slot)
    }

    /// Runs a query to completion and buffers all its rows.
    pub(crate) async fn run_query(&mut self, query: &QueryPlan) -> Result<Vec<Row>> {
        if let Some(rows) = self.run_fast_path(query).await? {
            return Ok(rows);
        }
        self.run_slots(query).await?;
        Op::new(&query.root).drain(self).await
    }

    /// Runs a point read or a short VALUES list without building operators, which is the common
    /// case. Returns `None` for any other query.
    pub(crate) async fn run_fast_path(&mut self, query: &QueryPlan) -> Result<Option<Vec<Row>>> {
        if !query.slots.is_empty() {
            return Ok(None);
        }
        if let Some(rows) = self.values(&query.root).await? {
            return Ok(Some(rows));
        }
        let (scan, exprs) = match &query.root {
            Plan::Scan(scan) => (scan, None),
            Plan::Project { input, exprs } => match input.as_ref() {
                Plan::Scan(scan) => (scan, Some(exprs)),
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        let Some(point) = scan.point(&self.eval())? else { return Ok(None) };
        let Some(row) = scan::read_point(self, scan, point).await? else {
            return Ok(Some(Vec::new()));
        };
        Ok(Some(match exprs {
            Some(exprs) => op::project(self, &mut vec![row].into_iter(), exprs).await?,
            None => vec![row],
        }))
    }

    /// Converts the statement's memory account into a reservation for the rows that it returns.
    pub(crate) fn into_memory(self) -> HeldMemory {
        HeldMemory::of(self.account)
    }

    /// Evaluates a short VALUES list. Returns `None` for any other plan.
    async fn values(&mut self, plan: &Plan) -> Result<Option<Vec<Row>>> {
        let Plan::Values(exprs) = plan else { return Ok(None) };
        if exprs.len() > self.limits.batch_rows {
            return Ok(None);
        }
        let mut rows = Vec::with_capacity(exprs.len());
        for exprs in exprs {
            self.yield_budget.spend().await?;
            let eval = self.eval();
            let row: Row = exprs.iter().map(|e| e.eval(&eval, &[])).collect::<Result<_>>()?;
            self.hold_row(&row)?;
            rows.push(row);
        }
        Ok(Some(rows))
    }
}

/// Chooses the number of keys per lookup request from the row sizes seen so far, to keep responses
/// near `lookup_bytes`. If the estimate is far too low, the request exceeds its budget and fails,
/// and the next one is smaller.
#[derive(Debug, Default)]
struct LookupSizer {
    asked: bool,
    /// The size in bytes of the largest row found so far.
    largest: usize,
}

impl LookupSizer {
    /// Returns the number of keys for the next request.
    fn next(&mut self, limits: &Limits) -> usize {
        let known = std::mem::replace(&mut self.asked, true);
        let fits = limits.lookup_bytes / self.largest.max(1);
        let most = if known { limits.lookup_keys } else { limits.lookup_first_keys };
        most.min(limits.lookup_keys).min(fits).max(1)
    }

    /// Returns the maximum bytes that a request may read. It is at least `lookup_bytes`, so the
    /// retry of a request that exceeded it has fewer keys.
    fn budget(limits: &Limits) -> usize {
        limits.lookup_bytes.saturating_mul(limits.lookup_budget_factor)
    }

    /// Records the size of a row that was found.
    fn found(&mut self, bytes: usize) {
        self.asked = true;
        self.largest = self.largest.max(bytes);
    }
}

fn row_memory(row: &[Datum]) -> usize {
    24 + row.iter().map(Datum::memory).sum::<usize>()
}

/// Whether an error is caused by the data (SQLSTATE classes 21 and 22) rather than by the
/// execution.
fn is_data_error(error: &SqlError) -> bool {
    matches!(error.code.as_str().get(..2), Some("21" | "22"))
}

/// The value of a scalar subquery.
fn scalar(rows: Vec<Row>) -> Result<Datum> {
    if rows.len() > 1 {
        return Err(SqlError::new(
            SqlState::CARDINALITY,
            "more than one row returned by a subquery used as an expression",
        ));
    }
    Ok(rows.into_iter().next().and_then(|row| row.into_iter().next()).unwrap_or_default())
}

fn column_array(elem: crdb_value::SqlType, rows: Vec<Row>) -> Datum {
    let items = rows.into_iter().map(|row| row.into_iter().next().unwrap_or_default());
    Datum::array(elem, items.collect())
}
