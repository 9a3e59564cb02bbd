//! SQL functions that wait: `pg_sleep`, table and database sizes, and advisory locks.

use std::time::Duration;

use crdb_keys::{Key, Span, layout};
use crdb_value::{Datum, Result, SqlError, SqlState};

use super::ExecCtx;
use crate::catalog::{CatalogData, TableDesc};
use crate::encoding::encode_key_datum;
use crate::kv::Batch;
use crate::plan::{BlockingFn, LockWait};

/// The reserved table id whose key space holds the advisory locks.
const ADVISORY_LOCKS: u64 = 90;

pub(super) async fn call(
    ctx: &mut ExecCtx<'_>,
    function: BlockingFn,
    args: &[Datum],
) -> Result<Datum> {
    let env = &ctx.info.env;
    let catalog = env
        .catalog
        .as_ref()
        .ok_or_else(|| SqlError::internal("a function was called without a catalog"))?;
    match (function, args) {
        _ if args.iter().any(Datum::is_null) => Ok(Datum::Null),
        (BlockingFn::Sleep, [Datum::Float(seconds)]) => {
            ctx.info
                .node
                .timer
                .sleep(Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX))
                .await;
            Ok(Datum::text(""))
        }
        (BlockingFn::TableSize, [Datum::Oid(oid)]) => {
            match catalog.table_by_id((*oid).into()).or_else(|| catalog.indexed_table(*oid)) {
                Some(table) => table_size(ctx, table).await.map(Datum::Int),
                None => Ok(Datum::Null),
            }
        }
        (BlockingFn::DatabaseSize, [Datum::Text(name)]) => {
            let mut bytes = 0;
            for table in catalog.tables(database_id(catalog, name)?).cloned().collect::<Vec<_>>() {
                bytes += table_size(ctx, &table).await?;
            }
            Ok(Datum::Int(bytes))
        }
        (BlockingFn::AdvisoryLock(wait), numbers) => {
            let key = advisory_key(database_id(catalog, &env.database)?, numbers);
            let taken = ctx.txn.lock_durably(key, wait).await?;
            Ok(if wait == LockWait::Block { Datum::text("") } else { Datum::Bool(taken) })
        }
        _ => Err(SqlError::internal("a function got arguments of unexpected types")),
    }
}

/// Returns the key of an advisory lock. Each database has its own locks, and the forms with one and
/// with two numbers never collide.
fn advisory_key(database: u64, numbers: &[Datum]) -> Key {
    let mut key = layout::index_prefix(ADVISORY_LOCKS, numbers.len() as u64);
    for number in [Datum::Int(database.cast_signed())].iter().chain(numbers) {
        encode_key_datum(&mut key, number, false);
    }
    key.into()
}

fn database_id(catalog: &CatalogData, name: &str) -> Result<u64> {
    catalog.database(name).map(|it| it.id).ok_or_else(|| {
        SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
    })
}

/// Returns the bytes of a table's live keys and values in one replica.
async fn table_size(ctx: &mut ExecCtx<'_>, table: &TableDesc) -> Result<i64> {
    let span = layout::index_span(table.id, table.primary.id);
    let (mut bytes, mut shared) = (0, Vec::new());
    for range in crate::ranges::load(&ctx.info.node, &span, true).await? {
        let inside = span.start <= *range.start() && *range.end() <= span.end;
        match range.status.as_ref().and_then(|status| status.stats).filter(|_| inside) {
            Some(stats) => bytes += stats.live_bytes,
            None => shared.push(Span::new(
                range.start().max(&span.start).clone(),
                range.end().min(&span.end).clone(),
            )),
        }
    }
    // The statistics of the first and last range may include other tables, so scan those.
    while let Some(span) = shared.pop() {
        let mut batch = Batch::new();
        batch.scan(&span, ctx.limits.scan_rows, ctx.limits.scan_bytes, false);
        for row in ctx.txn.read(batch).await?.page(0)?.into_rows(&mut shared) {
            ctx.yield_budget.spend().await?;
            bytes += (row.key.len() + row.value.len()) as u64;
        }
    }
    Ok(bytes.cast_signed())
}
