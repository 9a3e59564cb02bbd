//! The steps that keep an insert into a partitioned table from making round trips to other regions.

use crdb_keys::Key;
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::encoding::encode_declared_key;
use crdb_sql_plan::physical::{RegionSource, TableRules};
use crdb_value::{Datum, Result, Row, RowMap};

use super::entries::{index_entry, rival_keys};
use super::foreign_key::find_rows;
use super::unique::lock_keys;
use crate::ExecCtx;

/// Gives each row the region of its parent. One without a parent keeps its own, and is left to the
/// check of the foreign key.
pub(super) async fn infer_regions(
    ctx: &mut ExecCtx<'_>,
    source: &RegionSource,
    rows: &mut [Row],
) -> Result<()> {
    let mut values = Vec::from_iter(rows.iter().map(|row| source.child.value(row)));
    values.retain(|value| !value.iter().any(Datum::is_null));
    let (parent, mut regions) = (&source.parent, RowMap::default());
    let record =
        |row: &Row| drop(regions.insert(parent.value(row), row.get(source.parent_column).cloned()));
    find_rows(ctx, (parent, &parent.scan), &values, record).await?;
    for row in rows {
        let region = regions.get(&source.child.value(row)).cloned().flatten();
        if let Some((own, region)) = row.get_mut(source.column).zip(region) {
            *own = region;
        }
    }
    Ok(())
}

/// Whether the table is REGIONAL BY ROW, and has a row at each of `keys`, which this locks. No
/// other region can then have the same unique values.
pub(super) async fn all_exist(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    keys: &[Key],
) -> Result<bool> {
    if !table.is_regional_by_row() || keys.is_empty() || keys.len() > ctx.limits.lookup_keys {
        return Ok(false);
    }
    Ok(lock_keys(ctx, table, keys).await?.is_some_and(|it| it.iter().all(Option::is_some)))
}

/// Locks the keys of all uniqueness checks of new rows in one batch, so that the checks themselves
/// read nothing. `checks_keys` says whether those include the primary key.
pub(super) async fn lock_unique_keys(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    rows: &[(Key, Row)],
    checks_keys: bool,
) -> Result<()> {
    let table = &rules.table;
    let prefixes = if checks_keys && table.has_listed_prefixes() && !table.key_determines_region() {
        table.declared_key_prefixes()
    } else {
        Vec::new()
    };
    let mut keys = Vec::new();
    for (key, row) in rows {
        ctx.yield_budget.spend().await?;
        // The first locked key anchors the transaction's record, which belongs beside its rows.
        keys.extend((checks_keys || keys.is_empty()).then(|| key.clone()));
        let declared = encode_declared_key(table, row);
        let rivals = prefixes.iter().map(|it| Key::from([it.as_slice(), &declared].concat()));
        keys.extend(rivals.filter(|it| it != key));
        for index in rules.indexes.iter().filter(|it| it.state.is_written()) {
            // A row that cannot be indexed may yet be skipped as a conflict.
            if let Ok(Some(entry)) = index_entry(index, ctx, row) {
                keys.extend(rival_keys(index, &entry));
            }
        }
        if keys.len() > ctx.limits.lookup_keys {
            return Ok(());
        }
    }
    if keys.len() > 1
        && let Some(values) = lock_keys(ctx, table, &keys).await?
    {
        let absent = keys.into_iter().zip(values).filter(|(_, value)| value.is_none());
        ctx.txn.locked_absent = absent.map(|(key, _)| key).collect();
    }
    Ok(())
}
