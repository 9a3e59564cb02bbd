//! UPSERT and INSERT ... ON CONFLICT.
//!
//! The *arbiters* are the unique indexes whose conflicts the statement resolves. For a chunk of new
//! rows, their keys in all arbiters are locked, and the rows that have those keys are read. The new
//! rows are then applied one by one.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::Key;
use crdb_kv::LockMark;
use crdb_sql_catalog::encoding::{RowDecoder, encode_row_key};
use crdb_sql_plan::physical::{Conflict, IndexWriter, InsertPlan, LockWait};
use crdb_value::{Datum, Result, Row, SqlError, SqlState};
use futures::FutureExt as _;

use super::entries::{index_entry, lock_all, rival_keys};
use super::policy::{CheckedRow, check_policies};
use super::regions::all_exist;
use super::rows::{assigned, complete_row, leaves_partition};
use super::unique::{identity, lock_keys, lock_keys_with, lock_rows};
use super::writer::{Changes, write_rows};
use crate::ExecCtx;
use crate::apply::apply;
use crate::build::build;
use crate::key_lock::shares_keys;

/// A row's unique key in an arbiter: the position of a secondary index, or `None` for the primary
/// key.
type ArbiterKey = (Option<usize>, Key);

/// The keys of the rows that a statement has written, to detect a row that is affected twice.
#[derive(Default)]
pub(super) struct WrittenKeys(HashSet<ArbiterKey>);

impl WrittenKeys {
    /// Returns the keys of the rows that earlier parts of a staged statement add to the table.
    pub(super) async fn of_earlier_parts(ctx: &mut ExecCtx<'_>, plan: &InsertPlan) -> Result<Self> {
        let mut seen = Self::default();
        let resolves = !matches!(plan.conflict, Conflict::Fail);
        let Some(staged) = ctx.staged.take_if(|_| resolves) else { return Ok(seen) };
        let earlier = staged.earlier.iter().flat_map(|it| it.partitions.iter().chain([it]));
        for rows in Vec::from_iter(earlier.filter(|rows| rows.table == plan.table.id)) {
            for row in rows.new_rows() {
                ctx.yield_budget.spend().await?;
                let keys = arbiter_keys(ctx, plan, &encode_row_key(&plan.table, row), row)?;
                seen.extend(ctx, keys)?;
            }
        }
        ctx.staged = Some(staged);
        Ok(seen)
    }

    /// Adds keys. Their memory stays reserved until the statement ends.
    fn extend(&mut self, ctx: &mut ExecCtx<'_>, keys: Vec<ArbiterKey>) -> Result<()> {
        for key in keys {
            ctx.reserve_memory(2 * size_of::<ArbiterKey>() + key.1.len())?;
            self.0.insert(key);
        }
        Ok(())
    }
}

fn arbiters(plan: &InsertPlan) -> impl Iterator<Item = (usize, &IndexWriter)> {
    plan.arbiters.iter().filter_map(|at| Some((*at, plan.rules.target.indexes.get(*at)?)))
}

/// Returns the keys of a row in all arbiters. `key` is its stored key.
fn arbiter_keys(
    ctx: &ExecCtx<'_>,
    plan: &InsertPlan,
    key: &Key,
    row: &[Datum],
) -> Result<Vec<ArbiterKey>> {
    let mut keys =
        Vec::from_iter(plan.resolves_primary_key.then(|| (None, identity(&plan.table, key, row))));
    for (at, index) in arbiters(plan) {
        keys.extend(
            index_entry(index, ctx, row)?.and_then(|entry| Some((Some(at), entry.unique_part?))),
        );
    }
    Ok(keys)
}

/// Returns the keys that `rows` would have in an index, each in its own region.
fn own_entries(ctx: &ExecCtx<'_>, writer: &IndexWriter, rows: &[(Key, Row)]) -> Result<Vec<Key>> {
    let entries = rows.iter().filter_map(|(_, row)| index_entry(writer, ctx, row).transpose());
    entries.map(|it| Ok(it?.key)).collect()
}

/// Whether one arbiter finds each of `rows` in its own region, so that no other has to be asked.
pub(super) async fn conflicts_locally(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    rows: &[(Key, Row)],
) -> Result<bool> {
    if !plan.table.is_regional_by_row() {
        return Ok(false);
    }
    let keys = match arbiters(plan).next() {
        Some((_, writer)) if !plan.resolves_primary_key => own_entries(ctx, writer, rows)?,
        _ => rows.iter().map(|(key, _)| key.clone()).collect(),
    };
    all_exist(ctx, &plan.table, &keys).await
}

/// The key and the value of the row that an index entry points to, if the entry exists.
type IndexedRow = Option<(Key, Option<Bytes>)>;

/// Locks the entries `keys` of an index, and then their rows. Returns `None` if those exceed the
/// budget. The locks from before `mark`, and those on the `kept` keys, are never released.
///
/// The holder of a row needs its entry to commit. With PostgreSQL's locks, the entries are
/// therefore released for the time of a wait for their rows.
async fn lock_indexed_rows(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    (keys, entries): (&[Key], &RowDecoder<'_>),
    mark: LockMark,
    kept: &[Key],
) -> Result<Option<Vec<IndexedRow>>> {
    let yields = ctx.info.env.dialect.rules().has_postgres_locks;
    let wait = if yields { LockWait::Fail } else { LockWait::Block };
    let (table, mut awaited) = (&plan.table, Vec::new());
    loop {
        let mut rows = Vec::with_capacity(keys.len());
        for (key, value) in keys.iter().zip(lock_all(ctx, &plan.rules.target, keys).await?) {
            let row = value.map(|value| entries.decode(key, &value)).transpose()?;
            rows.push(row.map(|row| encode_row_key(table, &row)));
        }
        let row_keys = Vec::from_iter(rows.iter().flatten().cloned());
        match lock_keys_with(ctx, table, &row_keys, wait).await {
            Err(error) if yields && error.code == SqlState::LOCK_NOT_AVAILABLE => {}
            values => {
                let Some(mut values) = values?.map(Vec::into_iter) else { return Ok(None) };
                awaited.retain(|key| !row_keys.contains(key) && !kept.contains(key));
                ctx.txn.kv()?.unlock_discarded(&awaited, mark).await;
                let with_value = |key: Key| (key, values.next().flatten());
                let mut found = rows.iter().flatten().cloned().map(with_value);
                return Ok(Some(
                    rows.iter().map(|it| it.as_ref().and_then(|_| found.next())).collect(),
                ));
            }
        }
        let hits = keys.iter().zip(&rows).filter(|(_, row)| row.is_some());
        let hits = Vec::from_iter(hits.map(|(key, _)| key.clone()));
        ctx.txn.kv()?.unlock_discarded(&hits, mark).await;
        if lock_keys(ctx, table, &row_keys).await?.is_none() {
            return Ok(None);
        }
        awaited.extend(row_keys);
    }
}

/// Locks the arbiter keys of `rows`, and returns the existing rows that have them. Returns `None`
/// if those exceed the budget; the caller then retries with fewer.
async fn lock_existing_rows(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    rows: &[(Key, Row)],
) -> Result<Option<HashMap<ArbiterKey, Arc<Row>>>> {
    let (table, wanted) = (&plan.table, vec![true; plan.table.columns.len()]);
    let decoder = RowDecoder::new(table, &wanted);
    let (mut found, mut existing, mark) = (HashMap::new(), Vec::new(), ctx.txn.kv()?.lock_mark());
    if plan.resolves_primary_key {
        let identities: Vec<Key> =
            rows.iter().map(|(key, row)| identity(table, key, row)).collect();
        let stored = Vec::from_iter(rows.iter().map(|(key, _)| key.clone()));
        let is_local = all_exist(ctx, table, &stored).await?;
        let Some(locked) = lock_rows(ctx, table, &identities, (&stored, is_local)).await? else {
            return Ok(None);
        };
        for (identity, (key, value)) in locked {
            found.insert((None, identity), Arc::new(decoder.decode(&key, &value)?));
            existing.push(key);
        }
    }
    for (at, writer) in arbiters(plan) {
        let Some(index) = &writer.index else { continue };
        let (mut keys, mut parts) = (Vec::new(), Vec::new());
        let own = if table.is_regional_by_row() { own_entries(ctx, writer, rows)? } else { vec![] };
        let is_local = all_exist(ctx, table, &own).await?;
        for (_, row) in rows {
            let Some(entry) = index_entry(writer, ctx, row)? else { continue };
            keys.extend(rival_keys(writer, &entry).filter(|it| !is_local || *it == entry.key));
            parts.resize(keys.len(), entry.unique_part.unwrap_or_default());
        }
        let entries = RowDecoder::of_index(table, &index.layout, &wanted);
        let locked = lock_indexed_rows(ctx, plan, (&keys, &entries), mark, &existing);
        let Some(locked) = Box::pin(locked).await? else { return Ok(None) };
        for ((entry, part), row) in keys.into_iter().zip(parts).zip(locked) {
            let Some((key, value)) = row else { continue };
            let value = value.ok_or_else(|| {
                SqlError::new(
                    SqlState::DATA_CORRUPTED,
                    format!("index \"{}\" has an entry without a row", writer.name()),
                )
            })?;
            found.insert((Some(at), part), Arc::new(decoder.decode(&key, &value)?));
            existing.extend([entry, key]);
        }
    }
    // PostgreSQL leaves these rows unlocked.
    if matches!(plan.conflict, Conflict::DoNothing) && shares_keys(ctx, table)? {
        ctx.txn.kv()?.unlock_discarded(&existing, mark).boxed().await;
    }
    if !plan.foreign_spans.is_empty() {
        let is_foreign = |key: Key| plan.foreign_spans.iter().any(|it| it.contains_key(&key));
        ctx.has_foreign_rows |= found.values().any(|row| is_foreign(encode_row_key(table, row)));
    }
    if ctx.staged.is_some() {
        found.retain(|_, row| !ctx.has_staged_change(&encode_row_key(table, row)));
    }
    Ok(Some(found))
}

fn affected_twice_error(conflict: &Conflict) -> SqlError {
    let command = if matches!(conflict, Conflict::Upsert { .. }) {
        "UPSERT"
    } else {
        "ON CONFLICT DO UPDATE"
    };
    SqlError::new(SqlState::CARDINALITY, format!("{command} command cannot affect row a second time"))
.with_hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}

/// Whether an UPSERT can write without reading: it sets all columns, nothing depends on the old
/// values, and the old row cannot be in another partition.
fn is_blind(plan: &InsertPlan) -> bool {
    let Conflict::Upsert { whole } = plan.conflict else { return false };
    let is_set =
        |(at, source): (usize, &Option<usize>)| source.is_some() || plan.table.is_key_column(at);
    (whole || plan.sources.iter().enumerate().all(is_set))
        && plan.new_checks.is_empty()
        && !plan.table.has_listed_prefixes()
        && !plan.rules.target.has_dependents()
}

/// Returns a row as the statement's expressions read it.
fn as_named<'r>(plan: &InsertPlan, row: &'r [Datum]) -> Cow<'r, [Datum]> {
    plan.rules.partition_columns.as_ref().map_or(Cow::Borrowed(row), |it| Cow::Owned(it.widen(row)))
}

/// Returns the new values of the row `old`, with which `row` conflicts, or `None` if it stays.
async fn resolve(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    old: &[Datum],
    mut row: Row,
) -> Result<Option<Row>> {
    match &plan.conflict {
        Conflict::Upsert { whole } => {
            // Columns that are not named keep their values. A default never moves a row.
            let region = plan.table.region_column();
            for (at, ((slot, old), source)) in
                row.iter_mut().zip(old).zip(&plan.sources).enumerate()
            {
                if source.is_none() && (!whole || Some(at) == region) {
                    slot.clone_from(old);
                }
            }
            complete_row(ctx, &plan.rules.target, &mut row)?;
            Ok(Some(row))
        }
        Conflict::DoUpdate { sets, set_subqueries, filter, filter_subqueries } => {
            let mut pair = [as_named(plan, old), as_named(plan, &row)].concat();
            let width = pair.len();
            if let Some(filter) = filter {
                pair = apply(ctx, pair, filter_subqueries, build).await?;
                if !filter.eval_bool(&ctx.eval(), &pair)? {
                    return Ok(None);
                }
                pair.truncate(width);
            }
            let pair = apply(ctx, pair, set_subqueries, build).await?;
            let mut new = assigned(ctx, sets, old, &pair)?;
            if leaves_partition(&plan.rules.target, &new) {
                let message = "invalid ON UPDATE specification";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(
                    "The result tuple would appear in a different partition than the original tuple.",
                ));
            }
            complete_row(ctx, &plan.rules.target, &mut new).map(|()| Some(new))
        }
        Conflict::DoNothing | Conflict::Fail => Ok(None),
    }
}

/// New rows that are inserted together, to check their other unique keys in one request.
#[derive(Default)]
struct NewRows {
    keys: Vec<Key>,
    rows: Vec<Row>,
}

impl NewRows {
    async fn flush(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        plan: &InsertPlan,
        written: &mut Vec<Row>,
    ) -> Result<()> {
        let Self { keys, rows } = std::mem::take(self);
        write_rows(
            ctx,
            &plan.rules.target,
            Changes::Insert { keys, rows: &rows, checks_keys: !plan.resolves_primary_key },
        )
        .await?;
        written.extend(rows);
        Ok(())
    }
}

/// Inserts rows or updates those that they conflict with. Returns the written rows.
pub(super) async fn resolve_conflicts(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    rows: Vec<(Key, Row)>,
    seen: &mut WrittenKeys,
) -> Result<Vec<Row>> {
    let (table, blind) = (&plan.table, is_blind(plan) && ctx.staged.is_none());
    let mut written = Vec::with_capacity(rows.len());
    let mut rows = rows.into_iter();
    while rows.len() > 0 {
        let count = if blind { rows.len() } else { ctx.next_lookup().min(rows.len()) };
        let chunk = rows.as_slice().get(..count).filter(|_| !blind).unwrap_or_default();
        let Some(mut found) = lock_existing_rows(ctx, plan, chunk).await? else { continue };
        let mut new_rows = NewRows::default();
        for (key, row) in rows.by_ref().take(count) {
            ctx.yield_budget.spend().await?;
            let keys = arbiter_keys(ctx, plan, &key, &row)?;
            if keys.iter().any(|key| seen.0.contains(key)) {
                match &plan.conflict {
                    Conflict::DoNothing => continue,
                    conflict => return Err(affected_twice_error(conflict)),
                }
            }
            let Some(old) = keys.iter().find_map(|key| found.get(key)).cloned() else {
                seen.extend(ctx, keys)?;
                if blind {
                    write_rows(ctx, &plan.rules.target, Changes::Overwrite(key, &row)).await?;
                    written.push(row);
                    continue;
                }
                new_rows.keys.push(key);
                new_rows.rows.push(row);
                continue;
            };
            // This comes first, because the action's expressions must not see a hidden row.
            let [of_old, of_new] = &plan.conflict_checks;
            check_policies(ctx, table, of_old, (CheckedRow::Conflicting, &as_named(plan, &old)))
                .await?;
            let Some(new) = resolve(ctx, plan, &old, row).await? else { continue };
            check_policies(ctx, table, of_new, (CheckedRow::New, &as_named(plan, &new))).await?;
            new_rows.flush(ctx, plan, &mut written).await?;
            for key in arbiter_keys(ctx, plan, &encode_row_key(table, &old), &old)? {
                found.remove(&key);
            }
            let keys = arbiter_keys(ctx, plan, &encode_row_key(table, &new), &new)?;
            seen.extend(ctx, keys)?;
            write_rows(
                ctx,
                &plan.rules.target,
                Changes::Update {
                    rows: vec![(Arc::unwrap_or_clone(old), new.clone())],
                    checks_keys: true,
                },
            )
            .await?;
            written.push(new);
        }
        new_rows.flush(ctx, plan, &mut written).await?;
    }
    Ok(written)
}
