//! The checks of foreign keys.
//!
//! A key value violates its constraint if a referencing row has it and no referenced row does.
//! Every write that can make this true queues the value. A value that passes is done with, at any
//! time, because a later write queues it again. Long statements therefore check as they go, and
//! keep only the failures for their end.
//!
//! Invariant: the commit validates the reads of all checks, at every isolation level. Of two
//! transactions that together would violate a constraint, each has read what the other writes, so
//! at most one commits. The shared locks under READ COMMITTED only turn that conflict into a wait.
//! With key locks, the referencing side validates only that the referenced key still exists, and
//! the referenced row may be updated meanwhile.

use std::collections::BTreeMap;
use std::iter;
use std::sync::Arc;

use crdb_keys::Key;
use crdb_sql_catalog::elements::KeyAction;
use crdb_sql_catalog::encoding::{encode_row_key, format_values};
use crdb_sql_catalog::regions::Locality;
use crdb_sql_expr::{SlotRows, SlotValue, is_identical};
use crdb_sql_plan::physical::{
    ForeignKeyPlan, KeyProbe, LockWait, RowLock, Scan, TableRules, WriteRules,
};
use crdb_sql_runtime::kv::txn_error;
use crdb_sql_runtime::planted::PlantedSqlBug;
use crdb_sqlfront::ast::LockStrength;
use crdb_value::{Datum, Result, Row, RowMap, RowSet, SqlError, SqlState, SqlType};

use super::entries::RowChange;
use crate::ExecCtx;
use crate::key_lock::{
    can_restart, check_not_moved, check_unchanged, lock_shared, lock_shared_contended, shares_keys,
    try_lock_shared,
};
use crate::pending_keys::{DeferredChecks, KeyChecks, KeyEvent};
use crate::scan::ScanOp;

pub(super) fn format_probe(probe: &KeyProbe, ctx: &ExecCtx<'_>, value: &[Datum]) -> String {
    let columns = probe.columns.iter().map(|at| probe.scan.table.columns.get(*at));
    let parts = columns.zip(value).zip(&probe.padding).map(|((column, value), padding)| {
        (
            column.map_or("", |it| &it.name),
            padding.pad(value),
            column.map_or(SqlType::Text, |it| it.spec.ty),
        )
    });
    format_values(parts, &ctx.info.env.format)
}

/// The partitions that a probe reads, by where their leases belong.
#[derive(Clone, Copy)]
pub(super) enum Partitions {
    All,
    Local,
    Remote,
}

/// A scan for the rows that have any of some key values.
pub(super) struct ProbeScan<'p> {
    op: ScanOp<'p>,
    /// The slot with the values, which the scan's filter reads.
    slots: Vec<SlotValue>,
    /// Whether the commit validates the scan.
    is_validated: bool,
}

impl<'p> ProbeScan<'p> {
    /// Creates the scan. `scan` is the probe's own, or a locking copy of it.
    pub(super) async fn new(
        ctx: &mut ExecCtx<'_>,
        probe: &KeyProbe,
        scan: &'p Scan,
        (values, partitions): (Vec<Row>, Partitions),
    ) -> Result<Self> {
        let mut op = ScanOp::new(scan);
        if let Some(lookup) = &probe.lookup {
            let mut spans = lookup.padded_spans(scan, values.iter(), &probe.padding);
            spans.retain(|it| match partitions {
                Partitions::All => true,
                Partitions::Local => scan.is_local(&it.start),
                Partitions::Remote => !scan.is_local(&it.start),
            });
            op.narrow(spans);
        }
        let mut keys = SlotRows::default();
        for row in values {
            ctx.yield_budget.spend().await?;
            keys.push(row);
        }
        Ok(Self { op, slots: vec![SlotValue::Rows(Arc::new(keys))], is_validated: true })
    }

    pub(super) async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let memory = ctx.memory;
        std::mem::swap(&mut ctx.slots, &mut self.slots);
        ctx.txn.validates_reads =
            self.is_validated && !ctx.info.node.has_bug(PlantedSqlBug::UnvalidatedForeignKeys);
        let rows = Box::pin(self.op.next(ctx)).await;
        ctx.txn.validates_reads = false;
        std::mem::swap(&mut ctx.slots, &mut self.slots);
        ctx.memory = memory;
        rows
    }
}

/// Returns how many values one scan looks for. Without an index, each scan reads the whole table.
pub(super) fn values_per_scan(ctx: &ExecCtx<'_>, probe: &KeyProbe) -> usize {
    if probe.lookup.is_some() { ctx.limits.lookup_keys } else { usize::MAX }
}

/// Passes rows to `found` until each of `values` has had one, and returns the values that no row
/// has. It reads other regions only for those that the gateway's region lacks.
pub(super) async fn find_rows(
    ctx: &mut ExecCtx<'_>,
    (probe, scan): (&KeyProbe, &Scan),
    values: &[Row],
    mut found: impl FnMut(&Row),
) -> Result<RowSet> {
    let passes: &[Partitions] = match probe.lookup.is_some() && !scan.local_spans.is_empty() {
        true => &[Partitions::Local, Partitions::Remote],
        false => &[Partitions::All],
    };
    let mut missing: RowSet = values.iter().cloned().collect();
    for chunk in values.chunks(values_per_scan(ctx, probe)) {
        for partitions in passes {
            let wanted = Vec::from_iter(chunk.iter().filter(|it| missing.contains(*it)).cloned());
            let mut rows = ProbeScan::new(ctx, probe, scan, (wanted, *partitions)).await?;
            while !missing.is_empty()
                && let Some(rows) = rows.next(ctx).await?
            {
                for row in rows {
                    missing.remove(&probe.value(&row));
                    found(&row);
                }
            }
        }
    }
    Ok(missing)
}

/// Keeps the `values` that some row has, or with `present` false those that none has.
async fn retain_by_presence(
    ctx: &mut ExecCtx<'_>,
    probe: &KeyProbe,
    lock: Option<RowLock>,
    values: &mut Vec<Row>,
    present: bool,
) -> Result<()> {
    let locking = lock.map(|_| {
        let mut scan = probe.scan.clone();
        (scan.lock, scan.filter) = (lock, None);
        scan
    });
    let scan = locking.as_ref().filter(|_| probe.lookup.is_some()).unwrap_or(&probe.scan);
    let missing = find_rows(ctx, (probe, scan), values, |_| {}).await?;
    values.retain(|value| missing.contains(value) != present);
    Ok(())
}

/// Keeps the `values` that no referenced row has.
pub(super) async fn retain_orphans(
    ctx: &mut ExecCtx<'_>,
    key: &ForeignKeyPlan,
    values: &mut Vec<Row>,
) -> Result<()> {
    // A lock needs the leaseholder, which a GLOBAL table is there to avoid.
    let locks = ctx.txn.is_read_committed()?
        && key.parent.scan.table.locality() != Locality::Global
        && !ctx.info.node.has_bug(PlantedSqlBug::UnvalidatedForeignKeys);
    let lock = locks.then_some(RowLock { strength: LockStrength::Share, wait: LockWait::Block });
    retain_by_presence(ctx, &key.parent, lock, values, false).await
}

/// Returns the primary key of one row for each of `values` that has any. The commit does not
/// validate this read.
async fn find_row_keys(
    ctx: &mut ExecCtx<'_>,
    probe: &KeyProbe,
    values: &[Row],
) -> Result<RowMap<Key>> {
    let mut scan = probe.scan.clone();
    scan.filter = scan.filter.filter(|_| probe.lookup.is_none());
    for (at, needed) in scan.needed.iter_mut().enumerate() {
        *needed |= probe.scan.table.is_key_column(at);
    }
    let (mut missing, mut keys) = (RowSet::from_iter(values.iter().cloned()), RowMap::default());
    let mut rows = ProbeScan::new(ctx, probe, &scan, (values.to_vec(), Partitions::All)).await?;
    rows.is_validated = false;
    while !missing.is_empty()
        && let Some(rows) = rows.next(ctx).await?
    {
        for row in rows {
            if let Some(value) = missing.take(&probe.value(&row)) {
                keys.insert(value, encode_row_key(&scan.table, &row));
            }
        }
    }
    Ok(keys)
}

/// Returns for each of `values` the one key that exists only while a row has that value, or `None`
/// if the probe's index has no such keys.
fn witness_keys(probe: &KeyProbe, values: &[Row]) -> Option<Vec<Key>> {
    let (scan, lookup) = (&probe.scan, probe.lookup.as_ref()?);
    let key = scan.index().map_or(&scan.table.primary.key, |it| &it.layout.key);
    if !probe.columns.iter().all(|at| key.iter().any(|part| part.column == *at)) {
        return None;
    }
    let witness =
        |value: &Row| match lookup.padded_spans(scan, iter::once(value), &probe.padding).as_slice()
        {
            [span] if span.is_point() => Some(span.start.clone()),
            _ => None,
        };
    values.iter().map(witness).collect()
}

/// Like [`retain_orphans`] for the values of new referencing rows. Where it can, it locks the
/// referenced rows FOR KEY SHARE.
async fn retain_new_orphans(
    ctx: &mut ExecCtx<'_>,
    key: &ForeignKeyPlan,
    values: &mut Vec<Row>,
) -> Result<()> {
    let (probe, table) = (&key.parent, &key.parent.scan.table);
    if !shares_keys(ctx, table)? || ctx.info.node.has_bug(PlantedSqlBug::UnvalidatedForeignKeys) {
        return retain_orphans(ctx, key, values).await;
    }
    let mut orphans = RowSet::default();
    for chunk in values.chunks(ctx.limits.lookup_keys) {
        let mut seen = RowSet::default();
        let mut chunk =
            Vec::from_iter(chunk.iter().filter(|it| seen.insert(Row::clone(it))).cloned());
        let kv = ctx.txn.kv()?;
        let witnesses = witness_keys(probe, &chunk).filter(|keys| kv.can_require_present(keys));
        let Some(witnesses) = witnesses else {
            retain_orphans(ctx, key, &mut chunk).await?;
            orphans.extend(chunk);
            continue;
        };
        let rows = find_row_keys(ctx, probe, &chunk).await?;
        let mut row_keys = Vec::from_iter(rows.values().cloned());
        row_keys.sort();
        let waits = !try_lock_shared(ctx, &row_keys).await?;
        if waits {
            lock_shared_contended(ctx, table, &row_keys, LockWait::Block).await?;
        }
        let (found, absent): (Vec<_>, Vec<_>) =
            chunk.into_iter().zip(witnesses).partition(|(value, _)| rows.contains_key(value));
        let (found, witnesses): (Vec<Row>, Vec<Key>) = found.into_iter().unzip();
        // A row may have gone since the snapshot, above all during a wait for its lock.
        let present = ctx.txn.kv()?.require_present(&witnesses).await.map_err(txn_error)?;
        // A row that got another primary key keeps its witness in a secondary index, but has
        // another key lock.
        if waits && probe.scan.index().is_some() && !present.contains(&false) && can_restart(ctx)? {
            check_not_moved(ctx, &row_keys).await?;
        }
        orphans.extend(absent.into_iter().map(|(value, _)| value));
        orphans.extend(found.into_iter().zip(present).filter(|it| !it.1).map(|it| it.0));
    }
    values.retain(|value| orphans.contains(value));
    Ok(())
}

impl KeyChecks {
    /// Waits for the transactions that are deleting rows which reference a removed value. The check
    /// would fail on those rows. Returns the keys of the rows that it has locked.
    async fn lock_referencing(&self, ctx: &mut ExecCtx<'_>, values: &[Row]) -> Result<Vec<Key>> {
        let (probe, table) = (&self.key.child, &self.key.child.scan.table);
        if self.event == KeyEvent::Referenced || !shares_keys(ctx, table)? {
            return Ok(Vec::new());
        }
        let mut rows = Vec::from_iter(find_row_keys(ctx, probe, values).await?.into_values());
        rows.sort();
        for chunk in rows.chunks(ctx.limits.lookup_keys) {
            lock_shared(ctx, table, chunk, LockWait::Block).await?;
        }
        Ok(rows)
    }

    /// Restarts the statement if a referencing row that [`Self::retain_suspects`] has found is
    /// deleted by another transaction, after waiting for that.
    async fn wait_for_referencing(&self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        if !can_restart(ctx)? {
            return Ok(());
        }
        for values in self.values.chunks(values_per_scan(ctx, &self.key.child)) {
            for rows in self.lock_referencing(ctx, values).await?.chunks(ctx.limits.lookup_keys) {
                check_unchanged(ctx, rows).await?;
            }
        }
        Ok(())
    }

    /// Drops the values that pass the cheaper half of the check, which usually all do.
    pub(super) async fn retain_suspects(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        match self.event {
            KeyEvent::Referenced => {
                Box::pin(retain_new_orphans(ctx, &self.key, &mut self.values)).await
            }
            _ => retain_by_presence(ctx, &self.key.child, None, &mut self.values, true).await,
        }
    }

    /// Completes the check after [`Self::retain_suspects`].
    pub(super) async fn check_suspects(mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        if !self.values.is_empty() {
            Box::pin(self.wait_for_referencing(ctx)).await?;
        }
        match self.event {
            KeyEvent::Restricted => {}
            KeyEvent::Removed => retain_orphans(ctx, &self.key, &mut self.values).await?,
            KeyEvent::Referenced => {
                retain_by_presence(ctx, &self.key.child, None, &mut self.values, true).await?
            }
        }
        match (self.values.first(), self.event) {
            (None, _) => Ok(()),
            (Some(value), KeyEvent::Referenced) => Err(orphan_error(ctx, &self.key, value)),
            (Some(value), _) => Err(still_referenced_error(ctx, &self.key, value)),
        }
    }
}

/// Whether PostgreSQL would neither check foreign keys nor run their actions.
fn acts_as_replica(ctx: &ExecCtx<'_>) -> bool {
    let env = &ctx.info.env;
    env.dialect.rules().has_postgres_restrictions
        && env.vars.get("session_replication_role").is_ok_and(|it| it == "replica")
}

fn replica_error(key: &ForeignKeyPlan) -> SqlError {
    let name = &key.desc.name;
    SqlError::unsupported(format!("bypassing the foreign key \"{name}\""))
        .with_hint("Foreign keys also hold with session_replication_role = replica.")
}

fn violation_error(
    ctx: &ExecCtx<'_>,
    key: &ForeignKeyPlan,
    message: String,
    detail: String,
) -> SqlError {
    if acts_as_replica(ctx) {
        return replica_error(key);
    }
    let error = SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message);
    error.with_detail(detail).with_table(&key.child.scan.table.name).with_constraint(&key.desc.name)
}

/// Returns the error for a referencing row with `value`, which may mix NULL with other values.
pub(super) fn orphan_error(ctx: &ExecCtx<'_>, key: &ForeignKeyPlan, value: &[Datum]) -> SqlError {
    let (name, child, parent) =
        (&key.desc.name, &key.child.scan.table.name, &key.parent.scan.table.name);
    let detail = match value.iter().any(Datum::is_null) {
        true => "MATCH FULL does not allow mixing of null and nonnull key values.".to_owned(),
        false if !ctx.info.env.rights.may_read(key.child.scan.table.id) => {
            format!("Key is not present in table \"{parent}\".")
        }
        false => {
            format!(
                "Key {} is not present in table \"{parent}\".",
                format_probe(&key.child, ctx, value)
            )
        }
    };
    violation_error(
        ctx,
        key,
        format!("insert or update on table \"{child}\" violates foreign key constraint \"{name}\""),
        detail,
    )
}

fn still_referenced_error(ctx: &ExecCtx<'_>, key: &ForeignKeyPlan, value: &[Datum]) -> SqlError {
    let (name, child, parent) =
        (&key.desc.name, &key.child.scan.table.name, &key.parent.scan.table.name);
    violation_error(
        ctx,
        key,
        format!(
            "update or delete on table \"{parent}\" violates foreign key constraint \"{name}\" on table \"{child}\""
        ),
        match ctx.info.env.rights.may_read(key.parent.scan.table.id) {
            true => {
                let values = format_probe(&key.parent, ctx, value);
                format!("Key {values} is still referenced from table \"{child}\".")
            }
            false => format!("Key is still referenced from table \"{child}\"."),
        },
    )
}

/// Returns the key value of a referencing row, or `None` if NULL exempts it from the check.
pub(super) fn referencing_value(
    ctx: &ExecCtx<'_>,
    key: &ForeignKeyPlan,
    row: &[Datum],
) -> Result<Option<Row>> {
    let value = key.child.value(row);
    match value.iter().filter(|it| it.is_null()).count() {
        0 => Ok(Some(value)),
        nulls if key.desc.match_full && nulls < value.len() => Err(orphan_error(ctx, key, &value)),
        _ => Ok(None),
    }
}

/// Queues the checks and actions that changed rows need.
pub(super) async fn queue_key_work(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    changes: &[RowChange<'_>],
) -> Result<()> {
    for change in changes {
        ctx.yield_budget.spend().await?;
        for key in &rules.foreign_keys {
            let Some(new) = change.new else { break };
            let is_new = change.old.is_none_or(|old| key.child.value(old) != key.child.value(new));
            // The row may move to a key that the validation has passed, or will not reach.
            if (is_new || key.desc.validity().is_pending() && change.moves(rules))
                && let Some(value) = referencing_value(ctx, key, new)?
            {
                ctx.foreign_keys.add_check(key, KeyEvent::Referenced, value);
            }
        }
        for reference in &rules.references {
            let (key, Some(old)) = (&reference.key, change.old) else { break };
            let (old, new) = (key.parent.value(old), change.new.map(|new| key.parent.value(new)));
            // PostgreSQL also acts on a new key that only equals the old one, as 1.00 equals 1.0.
            let is_exact = reference.on_update != KeyAction::NoAction
                && ctx.info.env.dialect.rules().has_postgres_values;
            let is_kept = |new: &Row| match is_exact {
                true => new.iter().zip(&old).all(|(a, b)| is_identical(a, b)),
                false => *new == old,
            };
            if old.iter().any(Datum::is_null) || new.as_ref().is_some_and(is_kept) {
                continue;
            }
            match if new.is_some() { reference.on_update } else { reference.on_delete } {
                KeyAction::NoAction => ctx.foreign_keys.add_check(key, KeyEvent::Removed, old),
                KeyAction::Restrict => ctx.foreign_keys.add_check(key, KeyEvent::Restricted, old),
                _ if !rules.truncates && acts_as_replica(ctx) => return Err(replica_error(key)),
                _ => ctx.foreign_keys.add_action(reference, old, new),
            }
        }
    }
    ctx.reserve_memory(0)
}

/// Runs the queued checks before the statement has ended, and keeps the failures for its end.
pub(super) async fn check_early(ctx: &mut ExecCtx<'_>) -> Result<()> {
    let is_indexed =
        |it: &KeyChecks| it.event == KeyEvent::Referenced || it.key.child.lookup.is_some();
    // A check without an index reads a whole table, so it waits for as many values as fit in
    // memory.
    let is_large = ctx.foreign_keys.is_large(ctx.limits);
    let (due, waiting): (BTreeMap<_, _>, _) = std::mem::take(&mut ctx.foreign_keys.checks)
        .into_iter()
        .partition(|(_, it)| is_large || is_indexed(it));
    ctx.foreign_keys.checks = waiting;
    for (_, mut checks) in due {
        let before = checks.bytes();
        checks.retain_suspects(ctx).await?;
        ctx.foreign_keys.bytes -= before - checks.bytes();
        if !checks.values.is_empty() {
            ctx.foreign_keys.failed.push(checks);
        }
    }
    Ok(())
}

/// Runs the checks of removed values whose keys are older than those of all queued actions, if no
/// action can change their outcome. A statement that they refuse then waits for no action's rows.
pub(super) async fn check_before_actions(
    ctx: &mut ExecCtx<'_>,
    rules: &WriteRules,
    deferred: Option<&DeferredChecks>,
) -> Result<()> {
    let Some(&(oldest_action, _)) = ctx.foreign_keys.actions.keys().next() else { return Ok(()) };
    let is_due = |it: &KeyChecks| {
        it.event != KeyEvent::Referenced
            && it.key.desc.oid < oldest_action
            && !rules.has_action_on(it.key.child.scan.table.id)
            && !rules.has_action_on(it.key.parent.scan.table.id)
            && !deferred.is_some_and(|deferred| deferred.defers(it))
    };
    let mut due = Vec::from_iter(ctx.foreign_keys.failed.extract_if(.., |it| is_due(it)));
    due.extend(ctx.foreign_keys.checks.extract_if(.., |_, it| is_due(it)).map(|(_, it)| it));
    due.sort_by_key(|checks| checks.key.desc.oid);
    for mut checks in due {
        ctx.foreign_keys.bytes -= checks.bytes();
        ctx.txn.renew_snapshot()?;
        checks.retain_suspects(ctx).await?;
        checks.check_suspects(ctx).await?;
    }
    Ok(())
}

/// Runs the remaining checks of a statement. The failures of deferred constraints go to `deferred`.
pub(super) async fn check_at_end(
    ctx: &mut ExecCtx<'_>,
    mut deferred: Option<&mut DeferredChecks>,
) -> Result<()> {
    let mut all = std::mem::take(&mut ctx.foreign_keys.failed);
    all.extend(std::mem::take(&mut ctx.foreign_keys.checks).into_values());
    all.sort_by_key(|checks| (checks.event, checks.key.desc.oid));
    for mut checks in all {
        checks.retain_suspects(ctx).await?;
        match deferred.as_deref_mut().filter(|deferred| deferred.defers(&checks)) {
            Some(deferred) => deferred.add(checks, ctx.limits.memory_bytes)?,
            None => checks.check_suspects(ctx).await?,
        }
    }
    Ok(())
}

/// Runs the deferred checks of a transaction: all at its commit, and otherwise those of the
/// constraints that have become immediate.
pub async fn check_deferred(
    ctx: &mut ExecCtx<'_>,
    deferred: &DeferredChecks,
    commits: bool,
) -> Result<()> {
    ctx.txn.renew_snapshot()?;
    for (kept, _) in &deferred.checks {
        if commits || !deferred.defers(kept) {
            let mut checks = KeyChecks {
                key: Arc::clone(&kept.key),
                event: kept.event,
                values: kept.values.clone(),
            };
            // A commit does not restart, but these checks can take a new snapshot after the wait.
            for values in kept.values.chunks(values_per_scan(ctx, &kept.key.child)) {
                if !Box::pin(kept.lock_referencing(ctx, values)).await?.is_empty() {
                    ctx.txn.renew_snapshot()?;
                }
            }
            checks.retain_suspects(ctx).await?;
            checks.check_suspects(ctx).await?;
        }
    }
    Ok(())
}
