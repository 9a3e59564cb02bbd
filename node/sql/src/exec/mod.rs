//! Execution: operators that pull batches of rows from each other, and the statements that write.
//!
//! Only scans wait for anything; all else computes, and counts its rows with `ExecCtx::pace`, which
//! lets others run now and then. What an operator holds (hash tables, sorted rows) is accounted
//! against the statement's memory.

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
pub(crate) use cursor::{Baggage, Batch, Cursor};
pub(crate) use op::Op;
pub(crate) use txn::{StatementTxn, commit};
pub(crate) use write::{WriteOutcome, commit_alone, run_delete, run_insert, run_update};

use crate::activity::{CancelFlag, WriteFlag};
use crate::context::SessionInfo;
use crate::expr::{EvalCtx, SlotRows, SlotValue};
use crate::limits::Limits;
use crate::memory::{Account, HeldMemory, out_of_memory};
use crate::pace::Pace;
use crate::plan::{Plan, QueryPlan, SlotKind, SlotPlan};

/// What all operators of a statement share.
pub(crate) struct ExecCtx<'a> {
    pub(crate) info: &'a SessionInfo,
    pub(crate) params: &'a [Datum],
    pub(crate) limits: Limits,
    pub(crate) cancel: &'a CancelFlag,
    pub(crate) write_flag: &'a WriteFlag,
    pub(crate) txn: StatementTxn<'a>,
    /// Spent by all that goes over rows.
    pub(crate) pace: Pace<'a>,
    outer: Vec<Row>,
    slots: Vec<SlotValue>,
    /// Bytes that are held. An operator that goes back to what was held before need not tell the
    /// account, which follows with what is held next.
    memory: usize,
    account: Account,
    /// Rows of correlated subqueries that may be asked for again, and their bytes.
    scans: HashMap<(usize, Vec<Span>), Arc<Vec<Row>>>,
    scan_bytes: usize,
    /// Rows of WITH queries that run once, and their bytes.
    shared: HashMap<usize, Arc<Vec<Row>>>,
    shared_bytes: usize,
    /// The rows that the running round of each recursion reads.
    work_tables: HashMap<usize, Vec<Row>>,
    /// Of the table that the statement writes to.
    lookups: Lookups,
    /// New rows of that table were not looked up, and are not held for the error of one that
    /// exists: its key says which it is.
    unseen: bool,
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
            pace: Pace::new(&info.node, cancel),
            outer: Vec::new(),
            slots: Vec::new(),
            memory: 0,
            account: Account::new(&info.memory, &info.node.limits),
            scans: HashMap::new(),
            scan_bytes: 0,
            shared: HashMap::new(),
            shared_bytes: 0,
            work_tables: HashMap::new(),
            lookups: Lookups::default(),
            unseen: false,
        }
    }

    /// What expressions read.
    pub(crate) fn eval(&self) -> EvalCtx<'_> {
        EvalCtx { env: &self.info.env, params: self.params, outer: &self.outer, slots: &self.slots }
    }

    /// Accounts for memory that is held.
    fn hold(&mut self, bytes: usize) -> Result<()> {
        self.memory = self.memory.saturating_add(bytes);
        self.account.cover(self.memory.saturating_add(self.shared_bytes))
    }

    /// Takes back what was accounted for.
    fn release(&mut self, bytes: usize) {
        self.memory = self.memory.saturating_sub(bytes);
    }

    /// How many keys of the table that the statement writes to are looked up next.
    fn next_lookup(&mut self) -> usize {
        self.lookups.next(&self.limits)
    }

    fn hold_row(&mut self, row: &[Datum]) -> Result<()> {
        self.hold(row_memory(row))
    }

    /// Keeps the rows of a scan, forgetting others when they would become too many.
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

    /// Runs the subqueries that are computed once.
    pub(crate) async fn run_slots(&mut self, query: &QueryPlan) -> Result<()> {
        for slot in &query.slots {
            let value = match self.slot_value(slot).await {
                // It may stand where nobody comes by, as behind the first true branch of a CASE.
                Err(error) if is_of_values(&error) => SlotValue::Failed(error),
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

    /// The rows of a WITH query that is run once, whoever reads it first.
    async fn shared(&mut self, number: usize, plan: &Plan) -> Result<Arc<Vec<Row>>> {
        if let Some(rows) = self.shared.get(&number) {
            return Ok(Arc::clone(rows));
        }
        let before = self.memory;
        let rows = Arc::new(Op::new(plan).drain(self).await?);
        // They are held to the end, also when what runs now gives back all that it holds.
        self.shared_bytes += self.memory.saturating_sub(before);
        self.memory = before;
        self.shared.insert(number, Arc::clone(&rows));
        Ok(rows)
    }

    /// Readies the rows of a subquery for comparisons.
    async fn slot_rows(&mut self, rows: Vec<Row>) -> Result<SlotRows> {
        let mut slot = SlotRows::with_capacity(rows.len());
        for row in rows {
            self.pace.row().await?;
            slot.push(row);
        }
        Ok(slot)
    }

    /// Runs a query to its end, and holds its rows.
    pub(crate) async fn run_query(&mut self, query: &QueryPlan) -> Result<Vec<Row>> {
        if let Some(rows) = self.run_small(query).await? {
            return Ok(rows);
        }
        self.run_slots(query).await?;
        Op::new(&query.root).drain(self).await
    }

    /// The rows of a query that needs no operators, which is what most are; none for any other.
    pub(crate) async fn run_small(&mut self, query: &QueryPlan) -> Result<Option<Vec<Row>>> {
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

    /// The account of what is held, for the rows that the statement returns.
    pub(crate) fn into_memory(self) -> HeldMemory {
        HeldMemory::of(self.account)
    }

    /// The rows of a short list of values; none for any other plan.
    async fn values(&mut self, plan: &Plan) -> Result<Option<Vec<Row>>> {
        let Plan::Values(exprs) = plan else { return Ok(None) };
        if exprs.len() > self.limits.batch_rows {
            return Ok(None);
        }
        let mut rows = Vec::with_capacity(exprs.len());
        for exprs in exprs {
            self.pace.row().await?;
            let eval = self.eval();
            let row: Row = exprs.iter().map(|e| e.eval(&eval, &[])).collect::<Result<_>>()?;
            self.hold_row(&row)?;
            rows.push(row);
        }
        Ok(Some(rows))
    }
}

/// How many keys are looked up at once: so many that, going by the rows found before, the answer is
/// no larger than it should be. Where that guess is far off, the budget ends the request, and the
/// rows that it met make the next one smaller.
#[derive(Debug, Default)]
struct Lookups {
    asked: bool,
    /// Bytes of the largest row that was found.
    largest: usize,
}

impl Lookups {
    /// For the next request.
    fn next(&mut self, limits: &Limits) -> usize {
        let known = std::mem::replace(&mut self.asked, true);
        let fits = limits.lookup_bytes / self.largest.max(1);
        let most = if known { limits.lookup_keys } else { limits.lookup_first };
        most.min(limits.lookup_keys).min(fits).max(1)
    }

    /// Bytes that a request may find. No less than `lookup_bytes`, so that fewer keys fit than were
    /// in a request that found more.
    fn budget(limits: &Limits) -> usize {
        limits.lookup_bytes.saturating_mul(limits.lookup_excess)
    }

    /// Takes note of a row that was found.
    fn found(&mut self, bytes: usize) {
        self.asked = true;
        self.largest = self.largest.max(bytes);
    }
}

fn row_memory(row: &[Datum]) -> usize {
    24 + row.iter().map(Datum::memory).sum::<usize>()
}

/// Whether an error tells of the values that were met, and not of how the statement fares.
fn is_of_values(error: &SqlError) -> bool {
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
