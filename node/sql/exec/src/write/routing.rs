//! The routing of the new rows of a partitioned table to its partitions.

use crdb_sql_catalog::TableDesc;
use crdb_sql_plan::physical::{PolicyCheck, RoutedPartition, Routing};
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::policy::{CheckedRow, check_policies};
use super::rows::{complete_row, display_value};
use crate::ExecCtx;
use crate::apply::default_value;
use crate::build::build;

pub(super) fn partition_at(routing: &Routing, at: usize) -> Result<&RoutedPartition> {
    routing.partitions.get(at).ok_or_else(|| SqlError::internal("a partition was not planned"))
}

fn no_partition_error(
    ctx: &ExecCtx<'_>,
    table: &TableDesc,
    key: &[usize],
    row: &[Datum],
) -> SqlError {
    let parts = key.iter().filter_map(|at| table.columns.get(*at).zip(row.get(*at)));
    let (names, values): (Vec<_>, Vec<_>) =
        parts.map(|(it, value)| (it.name.as_str(), display_value(ctx, value, it.spec.ty))).unzip();
    let (names, values) = (names.join(", "), values.join(", "));
    let message = format!("no partition of relation \"{}\" found for row", table.name);
    SqlError::new(SqlState::CHECK_VIOLATION, message)
        .with_detail(format!("Partition key of the failing row contains ({names}) = ({values})."))
        .with_table(&table.name)
}

/// Returns the position of the partition of a wide row, and the complete row of that partition.
/// Checks the partition's constraints, and the `policies` of the partitioned `table`.
pub(super) async fn route(
    ctx: &mut ExecCtx<'_>,
    (table, routing): (&TableDesc, &Routing),
    policies: &[PolicyCheck],
    wide: &[Datum],
) -> Result<(usize, Row)> {
    let found = routing.bounds.find(wide, &routing.key);
    let at = found.ok_or_else(|| no_partition_error(ctx, table, &routing.key, wide))?;
    let partition = partition_at(routing, at)?;
    let mut row = partition.columns.narrow(wide);
    for (column, default) in &partition.row_ids {
        if let Some(slot) = row.get_mut(*column).filter(|it| it.is_null()) {
            *slot = default_value(ctx, default, build).await?;
        }
    }
    complete_row(ctx, &partition.rules, &mut row)?;
    if !policies.is_empty() {
        let wide = partition.columns.widen(&row);
        check_policies(ctx, table, policies, (CheckedRow::New, &wide)).await?;
    }
    Ok((at, row))
}

/// Records that `count` rows of a partition have just been written or staged.
pub(super) fn record_writes(ctx: &mut ExecCtx<'_>, partition: &TableDesc, count: usize) {
    match &mut ctx.staged {
        Some(staged) => staged.current.move_to_partition(partition.id),
        None => ctx.info.effects.stale_tables.count(partition, count as u64),
    }
}
