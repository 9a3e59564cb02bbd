//! The early end of the right side of a semi, anti or mark join, once its left rows have matches.

use std::sync::Arc;

use crdb_sql_expr::{SlotValue, row_memory};
use crdb_sql_plan::physical::{HashFallback, Join};
use crdb_value::{Result, Row, RowMap};

use super::ExecCtx;
use super::blocking::BlockingOp;
use super::join::prepend;
use super::join_keys::{key_set, keys};
use super::op::{BuildFn, Op};
use super::probe::join_rows;

/// Reads `right` until each of the `left` rows has a match, and replaces it with those matches.
/// `lookup` has the slot from which it reads some of the join's keys, and their indexes.
pub(super) async fn keep_first_matches<'p>(
    ctx: &mut ExecCtx<'_>,
    (join, build): (&'p Join, BuildFn),
    left: &[Row],
    (right, lookup): (&mut Op<'p>, Option<(usize, &[usize])>),
) -> Result<()> {
    let mut unmatched = RowMap::<Vec<&Row>>::default();
    for row in left {
        if let Some(key) = keys(&ctx.eval(), join.keys.iter().map(|(it, _)| it), row)? {
            unmatched.entry(key).or_default().push(row);
        }
    }
    let (mut matches, mut bytes) = (Vec::new(), 0);
    while !unmatched.is_empty() {
        let Some(rows) = right.next_wanting(ctx, left.len()).await? else {
            let (Op::Scan(scan), Some((slot, keys))) = (&mut *right, lookup) else { break };
            let Some(slot) = ctx.slots.get_mut(slot).filter(|_| scan.has_next_pass()) else {
                break;
            };
            *slot = SlotValue::Rows(Arc::new(key_set(unmatched.keys(), keys)));
            scan.next_pass(ctx)?;
            if let Some(HashFallback { skewed: Some(skewed), right: whole, .. }) = &join.fallback
                && !scan.is_in_pass()
                && unmatched.keys().any(|key| skewed.contains(key))
            {
                *right = build(whole);
            }
            continue;
        };
        for row in rows {
            ctx.yield_budget.spend().await?;
            let key = keys(&ctx.eval(), join.keys.iter().map(|(_, it)| it), &row)?;
            let Some((key, candidates)) = key.and_then(|it| unmatched.remove_entry(&it)) else {
                continue;
            };
            let mut rest = Vec::new();
            for candidate in &candidates {
                let pair = join_rows(ctx, join, candidate, &row, build).await?;
                rest.extend(pair.is_none().then_some(*candidate));
            }
            if rest.len() < candidates.len() {
                bytes += row_memory(&row);
                matches.push(row);
            }
            if !rest.is_empty() {
                unmatched.insert(key, rest);
            } else if unmatched.is_empty() {
                break;
            }
        }
        // The join itself accounts for so many bytes, and can spill them.
        if bytes > ctx.limits.lookup_bytes && !unmatched.is_empty() {
            if let Op::Scan(scan) = right {
                scan.end_passes();
            }
            prepend(matches, right);
            return Ok(());
        }
    }
    *right = Op::new(BlockingOp::Rows(matches.into_iter()));
    Ok(())
}
