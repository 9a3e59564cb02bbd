//! The state that the operators of a statement share: its transaction, its memory account and its
//! caches.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use crdb_keys::{Key, Span};
use crdb_sql_catalog::TableUse;
use crdb_sql_catalog::limits::Limits;
use crdb_sql_catalog::role::RoleId;
use crdb_sql_expr::{Env, EvalCtx, SlotValue, row_memory};
use crdb_sql_plan::physical::{PlanTables, Profile, Work};
use crdb_sql_runtime::activity::{CancelFlag, WriteFlag};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::memory::{Account, HeldBytes, HeldMemory, HeldTotal, spill_allowance};
use crdb_sql_runtime::stale_tables::MissingStatistics;
use crdb_sql_runtime::temp::{Entry, Run, RunReader, RunWriter, StoredRows};
use crdb_sql_runtime::yield_budget::YieldBudget;
use crdb_value::{Datum, Result, Row, SqlError};

use crdb_sql_plan::physical::Scan;

use super::pending_keys::{DeferredChecks, PendingKeys};
use super::staged_writes::{StagedChange, StagedWrites};
use super::txn::StatementTxn;

/// The error for a statement that has begun to spill, and then read another region's rows.
pub fn foreign_spill_error() -> SqlError {
    let message = "rows that are confined to other regions cannot spill to this node's disk";
    SqlError::new(crdb_value::SqlState::OUT_OF_MEMORY, message)
        .with_hint("Read one region at a time, through a node of that region.")
}

/// The key of a cached scan: its plan node, its spans and its row limit.
pub(super) type ScanKey = (usize, Vec<Span>, Option<u64>);

/// The number of rows read after which a plan is abandoned. See `limit_fallback`.
pub(super) struct ScanBudget {
    /// The statement's count of rows read from which scans fail.
    pub(super) until: u64,
    pub(super) is_spent: bool,
}

/// The execution state that all operators of a statement share.
pub struct ExecCtx<'a> {
    pub info: &'a SessionInfo,
    /// The environment that replaces the session's: that of an owner, or one with newer rights.
    pub(super) replaced_env: Option<Arc<Env>>,
    /// The last environment that was made for an owner.
    owner_env: Option<(RoleId, Arc<Env>)>,
    pub params: &'a [Datum],
    pub limits: &'a Limits,
    pub cancel: &'a CancelFlag,
    pub write_flag: &'a WriteFlag,
    pub txn: StatementTxn<'a>,
    /// The budget to which every loop over rows charges its work.
    pub yield_budget: YieldBudget<'a>,
    pub(super) outer: Vec<Row>,
    pub(super) slots: Vec<SlotValue>,
    /// The number of rows that the LIMITs above the running operator still need, at least 1. An
    /// operator with side effects computes no more in one batch, and a scan starts with that many.
    pub(super) rows_wanted: usize,
    pub(super) scan_budget: Option<ScanBudget>,
    /// The bytes that operators hold. An operator may reset this to an earlier value without
    /// updating `account`, which catches up at the next reservation.
    pub(super) memory: usize,
    /// The bytes in the operators' [`HeldBytes`], with which `account` catches up in the same way.
    held: HeldTotal,
    account: Account,
    /// Cached scan results of correlated subqueries.
    pub(super) scans: HashMap<ScanKey, Arc<Vec<Row>>>,
    scan_bytes: usize,
    /// The rows of materialized WITH queries, by number.
    pub(super) shared: HashMap<usize, Arc<StoredRows>>,
    /// The plan nodes of the scans that have been recorded for the cache.
    pub(super) recorded_scans: BTreeSet<usize>,
    /// The working table of each running recursive query, by number.
    pub(super) work_tables: HashMap<usize, Vec<Row>>,
    /// The batch size for lookups in the table that the statement writes.
    pub(super) lookups: LookupSizer,
    /// Whether new rows are inserted without an existence check and without being kept in memory. A
    /// duplicate key error is then built by decoding the key.
    pub(super) inserts_unchecked: bool,
    /// The foreign key checks and actions that the statement's writes still need.
    pub(super) foreign_keys: PendingKeys,
    /// The row changes so far, while they are staged and not written.
    pub(super) staged: Option<Box<StagedWrites>>,
    /// Whether the statement has read rows that must not spill to this node's disk.
    pub(super) has_foreign_rows: bool,
    /// The row counts for EXPLAIN ANALYZE.
    pub(super) profile: Option<Profile>,
    /// The state for nested statements, if the statement may run any.
    pub(super) nesting: Option<Box<Nesting>>,
}

/// The state that a statement passes down to the statements that it runs.
pub(super) struct Nesting {
    /// The tables of each running statement, the outermost first.
    pub(super) running: Vec<Arc<[TableUse]>>,
    /// The failed checks of deferred constraints.
    pub(super) deferred: DeferredChecks,
    /// Whether a nested statement has failed, which may have left some of its writes.
    pub(super) has_failed: bool,
}

impl<'a> ExecCtx<'a> {
    pub fn new(
        info: &'a SessionInfo,
        params: &'a [Datum],
        cancel: &'a CancelFlag,
        write_flag: &'a WriteFlag,
        mut txn: StatementTxn<'a>,
    ) -> Self {
        txn.allows_phantoms = info.env.dialect.rules().has_postgres_locks;
        Self {
            limits: &info.node.limits,
            info,
            replaced_env: None,
            owner_env: None,
            params,
            cancel,
            write_flag,
            txn,
            yield_budget: YieldBudget::new(&info.node, cancel),
            outer: Vec::new(),
            slots: Vec::new(),
            rows_wanted: usize::MAX,
            scan_budget: None,
            memory: 0,
            held: HeldTotal::default(),
            account: Account::new(&info.memory, &info.node.limits),
            scans: HashMap::new(),
            scan_bytes: 0,
            shared: HashMap::new(),
            recorded_scans: BTreeSet::new(),
            work_tables: HashMap::new(),
            lookups: LookupSizer::default(),
            inserts_unchecked: false,
            foreign_keys: PendingKeys::default(),
            staged: None,
            has_foreign_rows: false,
            profile: None,
            nesting: None,
        }
    }

    /// Lets a statement that uses `tables` run nested ones, which add to `deferred`. Its
    /// transaction must be that of a coroutine.
    pub fn allow_nested(&mut self, tables: Arc<[TableUse]>, deferred: DeferredChecks) {
        let running = vec![tables];
        self.nesting = Some(Box::new(Nesting { running, deferred, has_failed: false }));
    }

    /// Makes the statement report the statistics that its plan lacked, if it reads many rows.
    pub fn report_missing_statistics(&mut self, tables: &'a PlanTables) {
        self.txn.missing_statistics = Some(MissingStatistics {
            tables: &tables.unanalyzed,
            after: self.limits.statistics_rows_read,
            stale: &self.info.effects.stale_tables,
        });
    }

    /// Returns the checks that nested statements have deferred.
    pub fn take_nested_checks(&mut self) -> DeferredChecks {
        self.nesting.take().map(|it| it.deferred).unwrap_or_default()
    }

    /// Moves the memory account, the nesting state and the spill guard to a nested statement, or
    /// back.
    pub(super) fn swap_shared_state(&mut self, nested: &mut ExecCtx<'_>) {
        std::mem::swap(&mut self.account, &mut nested.account);
        std::mem::swap(&mut self.nesting, &mut nested.nesting);
        std::mem::swap(&mut self.has_foreign_rows, &mut nested.has_foreign_rows);
    }

    /// Returns the context for evaluating expressions.
    pub(crate) fn eval(&self) -> EvalCtx<'_> {
        let env = self.replaced_env.as_deref().unwrap_or(&self.info.env);
        EvalCtx { params: self.params, outer: &self.outer, slots: &self.slots, ..EvalCtx::new(env) }
    }

    /// Evaluates expressions as `owner` from now on. Returns the `replaced_env` to restore.
    pub(super) fn run_as(&mut self, owner: RoleId) -> Option<Arc<Env>> {
        let known = self.owner_env.take().filter(|(role, _)| *role == owner);
        let known = known.unwrap_or_else(|| (owner, Arc::new(self.info.env.of_owner(owner))));
        self.replaced_env.replace(Arc::clone(&self.owner_env.insert(known).1))
    }

    /// Returns the context for evaluating the expressions of indexes.
    pub(super) fn neutral_eval(&self) -> EvalCtx<'_> {
        EvalCtx::new(&self.info.node.neutral_env)
    }

    /// Reserves memory, or fails if that exceeds the statement's or the node's limit.
    pub(super) fn reserve_memory(&mut self, bytes: usize) -> Result<()> {
        self.memory = self.memory.saturating_add(bytes);
        self.account.resize_to(self.reserved())
    }

    pub(super) fn reserved(&self) -> usize {
        self.memory.saturating_add(self.held.bytes()).saturating_add(self.foreign_keys.bytes)
    }

    /// Like [`Self::reserve_memory`], for as long as `held` lives.
    pub(super) fn hold(&mut self, held: &mut HeldBytes, bytes: usize) -> Result<()> {
        self.held.add(held, bytes);
        self.reserve_memory(0)
    }

    /// Like [`Self::hold`], for an operator that can spill. Returns false, and reserves nothing, if
    /// it should.
    pub(super) fn try_hold(&mut self, held: &mut HeldBytes, bytes: usize) -> Result<bool> {
        let own = held.bytes().saturating_add(bytes);
        let fits = !self.info.node.temp.is_enabled()
            || self.has_foreign_rows
            || own <= self.limits.spill_bytes
                && (own <= spill_allowance(self.limits)
                    || self.account.try_resize_to(self.reserved().saturating_add(bytes)));
        if fits {
            self.hold(held, bytes)?;
        }
        Ok(fits)
    }

    /// Like [`Self::try_hold`], for rows that should spill only near the statement's limit.
    pub(super) fn try_hold_near_limit(
        &mut self,
        held: &mut HeldBytes,
        bytes: usize,
    ) -> Result<bool> {
        let fits = held.bytes().saturating_add(bytes) <= self.limits.spill_bytes
            && self.account.try_resize_near_limit(self.reserved().saturating_add(bytes));
        if fits { self.hold(held, bytes).map(|()| true) } else { self.try_hold(held, bytes) }
    }

    /// Records whether `scan` reads rows in `spans` that must not spill.
    pub(super) fn record_foreign<'s>(
        &mut self,
        scan: &Scan,
        mut spans: impl Iterator<Item = &'s Span>,
    ) {
        self.has_foreign_rows |=
            !scan.foreign_spans.is_empty() && spans.any(|it| scan.is_foreign(it));
    }

    /// Appends a row to a run in temporary storage, and returns its encoded size.
    pub(super) async fn spill(
        &mut self,
        writer: &mut RunWriter,
        position: u64,
        row: &[Datum],
    ) -> Result<usize> {
        self.yield_budget.spend().await?;
        if self.has_foreign_rows {
            return Err(foreign_spill_error());
        }
        let bytes = writer.push(&self.info.node.temp, position, row).await?;
        if let Some(profile) = &mut self.profile {
            profile.add_work(Work { spilled_bytes: bytes as u64, ..Work::default() });
        }
        Ok(bytes)
    }

    pub(super) async fn finish_run(&mut self, writer: RunWriter) -> Result<Run> {
        writer.finish(&self.info.node.temp).await
    }

    pub(super) async fn read_spilled(&mut self, reader: &mut RunReader) -> Result<Option<Entry>> {
        self.yield_budget.spend().await?;
        reader.next().await
    }

    /// Releases memory that was reserved with [`Self::reserve_memory`].
    pub(super) fn release(&mut self, bytes: usize) {
        self.memory = self.memory.saturating_sub(bytes);
    }

    /// Whether a subquery's error may wait until its value is needed: it is caused by the data,
    /// and no nested write has failed.
    pub(super) fn may_defer(&self, error: &SqlError) -> bool {
        error.is_caused_by_data() && !self.nesting.as_ref().is_some_and(|it| it.has_failed)
    }

    /// Fails if the running plan has spent its budget. The operator that set it handles the error.
    pub(super) fn check_scan_budget(&mut self) -> Result<()> {
        match self.scan_budget.as_mut().filter(|it| self.txn.rows_read >= it.until) {
            Some(budget) => {
                budget.is_spent = true;
                Err(SqlError::internal("a plan has spent its budget of rows"))
            }
            None => Ok(()),
        }
    }

    /// Returns the number of rows that the running plan may still read, as at least one.
    pub(super) fn scan_budget_left(&self) -> Option<u64> {
        self.scan_budget.as_ref().map(|it| it.until.saturating_sub(self.txn.rows_read).max(1))
    }

    /// Returns the number of keys for the next lookup in the table that the statement writes.
    pub(super) fn next_lookup(&mut self) -> usize {
        self.lookups.next(self.limits)
    }

    pub(super) fn hold_row(&mut self, row: &[Datum]) -> Result<()> {
        self.reserve_memory(row_memory(row))
    }

    /// Stages the change of the row with `key`, and reserves its memory.
    pub(super) async fn stage(&mut self, key: Key, change: StagedChange) -> Result<()> {
        self.yield_budget.spend().await?;
        if let Some(staged) = &mut self.staged {
            let bytes = staged.add(key, change);
            self.held.add(&mut staged.held, bytes);
        }
        self.reserve_memory(0)
    }

    /// Whether the stored row with `key` has a staged change, and so must be skipped.
    pub(super) fn has_staged_change(&self, key: &Key) -> bool {
        self.staged.as_ref().is_some_and(|staged| staged.changed.contains(key))
    }

    pub(super) fn scan_cache_limit(&self) -> usize {
        self.limits.memory_bytes / 4
    }

    /// Caches the rows of a scan, and clears the cache first if it would grow too large.
    pub(super) fn cache_scan(&mut self, key: ScanKey, bytes: usize, rows: Vec<Row>) {
        let most = self.scan_cache_limit();
        if self.scan_bytes.saturating_add(bytes) > most {
            self.scans.clear();
            self.scan_bytes = 0;
        }
        if bytes <= most {
            self.scan_bytes += bytes;
            self.scans.insert(key, Arc::new(rows));
        }
    }

    /// Starts to count rows and work, for EXPLAIN ANALYZE.
    pub fn start_profile(&mut self) {
        (self.profile, self.txn.work) = (Some(Profile::default()), Some(Work::default()));
    }

    pub fn finish_profile(&mut self) -> Profile {
        self.enter_operator();
        self.profile.take().unwrap_or_default()
    }

    /// Starts to count work for an operator, and returns that of its parent if there is a profile.
    pub(super) fn enter_operator(&mut self) -> Option<Work> {
        let profile = self.profile.as_mut()?;
        profile.add_work(self.txn.work.replace(Work::default()).unwrap_or_default());
        Some(profile.enter())
    }

    /// Assigns `rows` and the work since [`Self::enter_operator`] to the plan node at `address`.
    pub(super) fn leave_operator(&mut self, address: usize, parent: Work, rows: usize) {
        if let Some(profile) = &mut self.profile {
            profile.add_work(self.txn.work.replace(Work::default()).unwrap_or_default());
            profile.add_rows(address, rows);
            profile.leave(address, parent);
        }
    }

    /// Converts the statement's memory account into a reservation for the rows that it returns.
    pub fn into_memory(self) -> HeldMemory {
        HeldMemory::of(self.account)
    }
}

/// Chooses the number of keys per lookup request from the row sizes seen so far, to keep responses
/// near `lookup_bytes`. If the estimate is far too low, the request exceeds its budget and fails,
/// and the next one is smaller.
#[derive(Debug, Default)]
pub(super) struct LookupSizer {
    asked: bool,
    /// The size in bytes of the largest recent row, or 0 until one is found.
    pub(super) largest: usize,
}

impl LookupSizer {
    /// Returns the number of keys for the next request.
    pub(super) fn next(&mut self, limits: &Limits) -> usize {
        let known = std::mem::replace(&mut self.asked, true);
        let fits = limits.lookup_bytes / self.largest.max(1);
        // The estimate decays, or one large row would shrink every later request.
        self.largest = self.largest.div_ceil(2);
        let most = if known { limits.lookup_keys } else { limits.lookup_first_keys };
        most.min(limits.lookup_keys).min(fits).max(1)
    }

    /// Returns the maximum bytes that a request may read. It is at least `lookup_bytes`, so the
    /// retry of a request that exceeded it has fewer keys.
    pub(super) fn budget(limits: &Limits) -> usize {
        limits.lookup_bytes.saturating_mul(limits.lookup_budget_factor)
    }

    /// Records the size of a row that was found.
    pub(super) fn record_row_size(&mut self, bytes: usize) {
        self.asked = true;
        self.largest = self.largest.max(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_grow_again_after_a_large_row_but_not_while_rows_stay_large() {
        let (limits, mut sizer) = (Limits::default(), LookupSizer::default());
        for _ in 0..3 {
            sizer.record_row_size(limits.lookup_bytes);
            assert_eq!(sizer.next(&limits), 1);
        }
        let sizes: Vec<usize> = (0..10).map(|_| sizer.next(&limits)).collect();
        assert_eq!(sizes, [2, 4, 8, 16, 32, 64, 128, 256, 512, 512]);
    }
}
