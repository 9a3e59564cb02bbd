//! The rows of a subquery for IN, ANY and ALL, which spill to pages ordered by the rows' hashes.

use std::hash::BuildHasher as _;

use crdb_sql_expr::{RowTest, SlotRows, row_memory};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{Run, RunWriter};
use crdb_value::{Datum, Result, RowSet};

use super::{OrderedEntries, Sorter};
use crate::ExecCtx;
use crate::op::Op;

/// Rows in temporary storage, with the smallest hash among them.
type Page = (u64, Run);

/// The memory of a page's entry and of its handles to temporary storage.
const PAGE_MEMORY: usize = 4 * size_of::<Page>();

/// Pulls all rows of a subquery. Their memory stays reserved until the statement ends.
pub(crate) async fn collect_set(ctx: &mut ExecCtx<'_>, mut input: Op<'_>) -> Result<SlotRows> {
    let (mut set, mut held, mut sorter) =
        (SlotRows::default(), HeldBytes::default(), None::<Sorter<'_>>);
    let hasher = RowSet::default().hasher().clone();
    while let Some(rows) = input.next_unlimited(ctx).await? {
        for row in rows {
            ctx.yield_budget.spend().await?;
            let (bytes, has_null) = (row_memory(&row), row.iter().any(Datum::is_null));
            // Only rows in memory can be compared with one that is partly NULL.
            let try_hold =
                if row.len() > 1 { ExecCtx::try_hold_near_limit } else { ExecCtx::try_hold };
            if let Some(sorter) = sorter.as_mut().filter(|_| !has_null) {
                set.widen_extremes(&row);
                sorter.push(ctx, hasher.hash_one(row.as_slice()), row).await?;
            } else if !set.push(row) {
            } else if has_null {
                ctx.reserve_memory(bytes)?;
            } else if !try_hold(ctx, &mut held, bytes)? {
                let sorter = sorter.insert(Sorter::new(&[], None));
                held = HeldBytes::default();
                for row in set.take_set() {
                    sorter.push(ctx, hasher.hash_one(row.as_slice()), row).await?;
                }
            }
        }
    }
    let bytes = held.bytes();
    drop((input, held));
    ctx.reserve_memory(bytes)?;
    if let Some(sorter) = sorter {
        let sorted = sorter.finish(ctx).await?;
        let pages = Box::pin(write_pages(ctx, sorted)).await?;
        let contains: RowTest = Box::new(move |row| has_row(&pages, hasher.hash_one(row), row));
        set.set_spilled(contains);
    }
    Ok(set)
}

/// Writes the distinct rows to pages. The rows with one hash share a page.
async fn write_pages(ctx: &mut ExecCtx<'_>, mut sorted: OrderedEntries<'_>) -> Result<Vec<Page>> {
    let mut pages = Vec::new();
    while let Some(mut last) = sorted.next(ctx).await? {
        let (first_hash, mut writer) = (last.position, RunWriter::default());
        let mut bytes = ctx.spill(&mut writer, 0, &last.row).await?;
        while sorted
            .next_position()
            .is_some_and(|hash| hash == last.position || bytes < ctx.limits.spilled_set_page_bytes)
            && let Some(entry) = sorted.next(ctx).await?
        {
            if entry.row != last.row {
                bytes += ctx.spill(&mut writer, 0, &entry.row).await?;
            }
            last = entry;
        }
        ctx.reserve_memory(PAGE_MEMORY)?;
        pages.push((first_hash, ctx.finish_run(writer).await?));
    }
    Ok(pages)
}

fn has_row(pages: &[Page], hash: u64, row: &[Datum]) -> Result<bool> {
    let at = pages.partition_point(|(first, _)| *first <= hash).checked_sub(1);
    at.and_then(|at| pages.get(at)).map_or(Ok(false), |(_, run)| run.contains_blocking(row))
}
