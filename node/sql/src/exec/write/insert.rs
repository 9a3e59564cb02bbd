//! INSERT and UPSERT.

use std::collections::{HashMap, HashSet};

use crdb_keys::Key;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::rows::{
    WriteOutcome, apply_assignments, check_not_null, evaluate_returning, insert_rows,
};
use super::unique::{identity, lock_rows, unique_violation};
use super::writer::RowWriter;
use crate::catalog::TableDesc;
use crate::encoding::{RowDecoder, has_exact_keys};
use crate::exec::ExecCtx;
use crate::exec::build::build;
use crate::plan::{Conflict, InsertPlan, Plan};

/// The keys that a statement has already written, to detect a row that is affected twice.
#[derive(Default)]
struct WrittenKeys(HashSet<Key>);

impl WrittenKeys {
    /// Adds a key and returns whether it is new. Its memory stays reserved until the statement
    /// ends.
    fn insert_if_new(&mut self, ctx: &mut ExecCtx<'_>, key: &Key) -> Result<bool> {
        let first = self.0.insert(key.clone());
        if first {
            ctx.reserve_memory(2 * size_of::<Key>() + key.len())?;
        }
        Ok(first)
    }
}

/// Runs an INSERT or UPSERT.
pub(crate) async fn run_insert(ctx: &mut ExecCtx<'_>, plan: &InsertPlan) -> Result<WriteOutcome> {
    if can_stream(plan) {
        return insert_streaming(ctx, plan).await;
    }
    let input = ctx.run_query(&plan.query).await?;
    let autocommit = ctx.txn.autocommit;
    insert_input(ctx, plan, input, autocommit, &mut WrittenKeys::default()).await
}

/// Whether rows can be inserted while the source query runs, which is safe if it does not read the
/// target table.
fn can_stream(plan: &InsertPlan) -> bool {
    fn avoids_table(plan: &Plan, table: u64) -> bool {
        match plan {
            Plan::Scan(scan) => scan.table.id != table,
            Plan::Values(_) | Plan::Virtual(_) | Plan::WorkTable(_) => true,
            Plan::Recursive(it) => avoids_table(&it.first, table) && avoids_table(&it.step, table),
            Plan::Filter { input, .. }
            | Plan::Project { input, .. }
            | Plan::ProjectSet { input, .. }
            | Plan::Ordinality(input)
            | Plan::Aggregate { input, .. }
            | Plan::Distinct { input, .. }
            | Plan::Sort { input, .. }
            | Plan::Enclosing { input, .. }
            | Plan::Rank { input, .. }
            | Plan::Limit { input, .. } => avoids_table(input, table),
            Plan::Join(join) => {
                join.subquery_filter.is_none()
                    && avoids_table(&join.left, table)
                    && avoids_table(&join.right, table)
            }
            Plan::LateralJoin(join) => {
                avoids_table(&join.left, table) && avoids_table(&join.right, table)
            }
            Plan::SetOp { left, right, .. } => {
                avoids_table(left, table) && avoids_table(right, table)
            }
            Plan::Apply { input, items } => {
                avoids_table(input, table)
                    && items
                        .iter()
                        .all(|item| item.plan().is_some_and(|plan| avoids_table(plan, table)))
            }
            Plan::Shared { plan, .. } => avoids_table(plan, table),
            Plan::Show(_) => false,
        }
    }
    !matches!(plan.query.root, Plan::Values(_)) && avoids_table(&plan.query.root, plan.table.id)
}

/// Inserts the rows of a query batch by batch, without buffering them all.
///
/// Their keys are checked for existence unless the commit can do that. It can for an autocommit
/// statement, if the rows are few enough to keep until then, or if the key alone is enough for the
/// duplicate key error.
async fn insert_streaming(ctx: &mut ExecCtx<'_>, plan: &InsertPlan) -> Result<WriteOutcome> {
    ctx.run_slots(&plan.query).await?;
    let mut query = build(&plan.query.root);
    let mut seen = WrittenKeys::default();
    let first = query.next(ctx).await?.unwrap_or_default();
    let mut batch = query.next(ctx).await?;
    let few = batch.is_none();
    ctx.inserts_unchecked = ctx.txn.autocommit
        && !few
        && !plan.table.is_implicitly_partitioned()
        && matches!(plan.conflict, Conflict::Fail)
        && !has_generated_key(plan)
        && has_exact_keys(&plan.table);
    let autocommit = ctx.txn.autocommit && few || ctx.inserts_unchecked;
    let mut outcome = insert_input(ctx, plan, first, autocommit, &mut seen).await?;
    while let Some(input) = batch {
        let WriteOutcome { count, rows, .. } =
            insert_input(ctx, plan, input, autocommit, &mut seen).await?;
        outcome.count += count;
        outcome.rows.extend(rows);
        // The commit cannot report a checked or generated key as a duplicate, and any other key can
        // be decoded for the error.
        outcome.unchecked.clear();
        batch = query.next(ctx).await?;
    }
    Ok(outcome)
}

/// Builds full table rows and their keys from the rows of the source query.
async fn new_rows(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    input: Vec<Row>,
) -> Result<Vec<(Key, Row)>> {
    let table = &plan.table;
    let mut rows = Vec::with_capacity(input.len());
    let in_place = plan.sources.iter().enumerate().all(|(at, from)| *from == Some(at));
    for mut source in input {
        ctx.yield_budget.spend().await?;
        let row = if in_place {
            source
        } else {
            let mut row = Vec::with_capacity(table.columns.len());
            for (from, default) in plan.sources.iter().zip(&plan.defaults) {
                row.push(match (from, default) {
                    (Some(at), _) => source.get_mut(*at).map(std::mem::take).unwrap_or_default(),
                    (None, Some(default)) => default.eval(&ctx.eval(), &[])?,
                    (None, None) => Datum::Null,
                });
            }
            row
        };
        check_not_null(ctx, table, &row)?;
        let key = ctx.row_key(table, &row)?;
        rows.push((key, row));
    }
    Ok(rows)
}

/// Inserts one batch of rows. With `autocommit`, the commit detects duplicate keys. `seen` has the
/// keys of the statement's earlier rows, which must not repeat.
async fn insert_input(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    input: Vec<Row>,
    autocommit: bool,
    seen: &mut WrittenKeys,
) -> Result<WriteOutcome> {
    let table = &plan.table;
    let rows = new_rows(ctx, plan, input).await?;
    let generated = has_generated_key(plan);
    // The commit checks only the keys that are written, not those in other partitions.
    let autocommit = autocommit && !table.is_implicitly_partitioned();
    let check_absent = !autocommit && !generated;
    // The rows for which only the commit can detect a duplicate key.
    let mut unchecked = Vec::new();
    let mut proven = Vec::new();
    match &plan.conflict {
        Conflict::Fail => unchecked = insert_new(ctx, table, rows, check_absent).await?,
        // If a generated key ever collides, the existing row must not be overwritten.
        Conflict::Upsert { .. } if generated => {
            unchecked = insert_new(ctx, table, rows, check_absent).await?
        }
        Conflict::Upsert { .. } => proven = upsert(ctx, plan, rows, seen).await?,
        Conflict::DoNothing | Conflict::DoUpdate { .. } => {
            let resolved = insert_or_update(ctx, plan, rows, autocommit, seen).await?;
            (proven, unchecked) = (resolved.rows, resolved.moved);
        }
    }
    let written = if proven.is_empty() { &unchecked } else { &proven };
    let count = written.len();
    let rows = evaluate_returning(ctx, written, plan.returning.as_deref()).await?;
    Ok(WriteOutcome { count, rows, unchecked })
}

/// Whether a key column gets a freshly generated unique value, so that the key cannot exist yet.
fn has_generated_key(plan: &InsertPlan) -> bool {
    let generated = |column: usize| {
        let default = plan.table.columns.get(column).and_then(|c| c.default.as_deref());
        matches!(default, Some("unique_rowid()" | "gen_random_uuid()"))
            && plan.sources.get(column).is_none_or(Option::is_none)
    };
    plan.table.declared_key().iter().any(|k| generated(k.column))
}

async fn insert_new(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    rows: Vec<(Key, Row)>,
    check_absent: bool,
) -> Result<Vec<Row>> {
    if rows.len() > 1 {
        let mut seen: HashSet<Key> = HashSet::with_capacity(rows.len());
        for (key, row) in &rows {
            ctx.yield_budget.spend().await?;
            if !seen.insert(identity(table, key, row)) {
                return Err(unique_violation(ctx, table, row));
            }
        }
    }
    let (keys, rows): (Vec<Key>, Vec<Row>) = rows.into_iter().unzip();
    insert_rows(ctx, table, keys, &rows, check_absent).await?;
    Ok(rows)
}

/// Looks up and locks the keys of as many leading `rows` as fit in one request. Returns that
/// number, and the existing rows with their stored keys, indexed by [`identity`].
async fn lock_existing_rows(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    rows: &[(Key, Row)],
) -> Result<(usize, HashMap<Key, (Key, Row)>)> {
    let wanted = vec![true; table.columns.len()];
    let decoder = RowDecoder::new(table, &wanted);
    loop {
        let chunk = rows.iter().take(ctx.next_lookup());
        let identities: Vec<Key> = chunk.map(|(key, row)| identity(table, key, row)).collect();
        let Some(locked) = lock_rows(ctx, table, &identities).await? else { continue };
        let mut found = HashMap::new();
        for (identity, (key, value)) in locked {
            let row = decoder.decode(&key, &value)?;
            found.insert(identity, (key, row));
        }
        return Ok((identities.len(), found));
    }
}

fn affected_twice_error(command: &str) -> SqlError {
    SqlError::new(
        SqlState::CARDINALITY,
        format!("{command} command cannot affect row a second time"),
    )
    .with_hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}

async fn upsert(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    rows: Vec<(Key, Row)>,
    seen: &mut WrittenKeys,
) -> Result<Vec<Row>> {
    let table = &plan.table;
    for (key, row) in &rows {
        ctx.yield_budget.spend().await?;
        if !seen.insert_if_new(ctx, &identity(table, key, row))? {
            return Err(affected_twice_error("UPSERT"));
        }
    }
    // Columns that are not named keep the value of the row that exists.
    let whole = matches!(plan.conflict, Conflict::Upsert { whole: true });
    let all_named = whole
        || plan.sources.iter().enumerate().all(|(i, s)| s.is_some() || table.is_key_column(i));
    // The row to replace may be in another partition.
    let blind = all_named && !table.is_implicitly_partitioned();
    let mut out = Vec::with_capacity(rows.len());
    let mut rows = rows.into_iter();
    while rows.len() > 0 {
        let (count, mut found) = match blind {
            true => (rows.len(), HashMap::new()),
            false => lock_existing_rows(ctx, table, rows.as_slice()).await?,
        };
        for (mut key, mut row) in rows.by_ref().take(count) {
            ctx.yield_budget.spend().await?;
            if let Some((old_key, old)) = found.remove(&identity(table, &key, &row)) {
                for ((slot, old), source) in row.iter_mut().zip(old).zip(&plan.sources) {
                    if source.is_none() && !whole {
                        *slot = old;
                    }
                }
                key = ctx.row_key(table, &row)?;
                if key != old_key {
                    RowWriter(table).delete(ctx, old_key).await?;
                }
            }
            RowWriter(table).replace(ctx, key, &row).await?;
            out.push(row);
        }
    }
    Ok(out)
}

/// The rows that an INSERT ... ON CONFLICT wrote.
#[derive(Default)]
struct Resolved {
    /// All rows.
    rows: Vec<Row>,
    /// The rows whose key an update changed.
    moved: Vec<Row>,
}

async fn insert_or_update(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    rows: Vec<(Key, Row)>,
    autocommit: bool,
    seen: &mut WrittenKeys,
) -> Result<Resolved> {
    let table = &plan.table;
    let mut out = Resolved::default();
    let mut rows = rows.into_iter();
    while rows.len() > 0 {
        let (count, mut found) = lock_existing_rows(ctx, table, rows.as_slice()).await?;
        for (key, row) in rows.by_ref().take(count) {
            ctx.yield_budget.spend().await?;
            let identity = identity(table, &key, &row);
            let again = !seen.insert_if_new(ctx, &identity)?;
            match (&plan.conflict, found.remove(&identity)) {
                (Conflict::DoUpdate { .. }, _) if again => {
                    return Err(affected_twice_error("ON CONFLICT DO UPDATE"));
                }
                (_, _) if again => {}
                (_, None) => {
                    insert_rows(ctx, table, vec![key], std::slice::from_ref(&row), false).await?;
                    out.rows.push(row);
                }
                (Conflict::DoUpdate { sets, filter }, Some((key, old))) => {
                    let mut pair = old.clone();
                    pair.extend(row);
                    if let Some(filter) = filter
                        && !filter.eval_bool(&ctx.eval(), &pair)?
                    {
                        continue;
                    }
                    let new = apply_assignments(ctx, table, sets, &old, &pair)?;
                    update_existing_row(ctx, table, key, new, autocommit, seen, &mut out).await?;
                }
                _ => {}
            }
        }
    }
    Ok(out)
}

/// Writes the new values of an existing row.
async fn update_existing_row(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    key: Key,
    new: Row,
    autocommit: bool,
    seen: &mut WrittenKeys,
    out: &mut Resolved,
) -> Result<()> {
    let new_key = ctx.row_key(table, &new)?;
    if new_key == key {
        RowWriter(table).replace(ctx, key, &new).await?;
    } else {
        RowWriter(table).delete(ctx, key).await?;
        seen.insert_if_new(ctx, &identity(table, &new_key, &new))?;
        insert_rows(ctx, table, vec![new_key], std::slice::from_ref(&new), !autocommit).await?;
        out.moved.push(new.clone());
    }
    out.rows.push(new);
    Ok(())
}
