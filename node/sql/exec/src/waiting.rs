//! SQL functions that wait: `pg_sleep`, table and database sizes, advisory locks, sequences, nested
//! statements and the cancellation of backends.

use std::time::Duration;

use crdb_keys::{Key, Span, layout};
use crdb_kv::contention::ADVISORY_LOCKS;
use crdb_settings::Version;
use crdb_sql_catalog::encoding::encode_key_datum;
use crdb_sql_catalog::{CatalogData, Need};
use crdb_sql_plan::physical::{BlockingFn, LockWait, SizedPart};
use crdb_sql_runtime::advisory::LockRequest;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::Batch;
use crdb_value::{Datum, Result, SqlError, SqlState};

use super::ExecCtx;

pub(super) async fn call(
    ctx: &mut ExecCtx<'_>,
    function: BlockingFn,
    args: &[Datum],
) -> Result<Datum> {
    let (info, replaced) = (ctx.info, ctx.replaced_env.clone());
    let env = replaced.as_deref().unwrap_or(&info.env);
    let catalog = env
        .catalog
        .as_ref()
        .ok_or_else(|| SqlError::internal("a function was called without a catalog"))?;
    match (function, args) {
        (BlockingFn::Execute, [Datum::Text(text), params @ ..]) => {
            ctx.execute_as_json(text, params).await
        }
        _ if args.iter().any(Datum::is_null) => Ok(Datum::Null),
        (BlockingFn::Sleep, [Datum::Float(seconds)]) => {
            let time = Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX);
            info.node.timer.sleep(time).await;
            Ok(Datum::text(""))
        }
        (BlockingFn::Size(part), [Datum::Oid(oid)]) => match index_spans(catalog, *oid, part) {
            Some(spans) => live_bytes(ctx, spans).await.map(Datum::Int),
            None => Ok(Datum::Null),
        },
        (BlockingFn::DatabaseSize, [Datum::Text(name)]) => {
            env.rights.check(&[Need::connect(database_id(catalog, name)?)])?;
            let mut bytes = 0;
            for table in catalog.tables(database_id(catalog, name)?).cloned().collect::<Vec<_>>() {
                let spans = index_spans(catalog, table.oid(), SizedPart::All);
                bytes += live_bytes(ctx, spans.unwrap_or_default()).await?;
            }
            Ok(Datum::Int(bytes))
        }
        (BlockingFn::AdvisoryLock(mode, wait), numbers) => {
            let database = database_id(catalog, &env.database)?;
            env.rights.check(&[Need::connect(database)])?;
            let key = advisory_key(database, numbers);
            let SessionInfo { node, effects, .. } = ctx.info;
            if mode.shared {
                node.require_version(Version::INDEXES, "shared advisory locks").await?;
            }
            let (own, timeout) = ctx.txn.for_advisory_lock()?;
            let request = LockRequest { key, mode, waits: wait == LockWait::Block, timeout };
            let taken = effects.locks.lock(node, own, &request).await?;
            effects.locks.bind(own);
            if !mode.transactional {
                effects.mark_irreversible();
            }
            Ok(if request.waits { Datum::text("") } else { Datum::Bool(taken) })
        }
        (BlockingFn::AdvisoryUnlock { shared }, numbers) => {
            let key = advisory_key(database_id(catalog, &env.database)?, numbers);
            ctx.info.effects.mark_irreversible();
            Ok(Datum::Bool(ctx.info.effects.locks.unlock(key, shared).await))
        }
        (BlockingFn::AdvisoryUnlockAll, _) => {
            ctx.info.effects.mark_irreversible();
            ctx.info.effects.locks.unlock_all().await;
            Ok(Datum::text(""))
        }
        (BlockingFn::CancelBackend, [Datum::Int(pid)]) => {
            info.effects.mark_irreversible();
            Box::pin(info.node.cancel_backend(&env.rights, *pid)).await.map(Datum::Bool)
        }
        (BlockingFn::TerminateBackend, [Datum::Int(pid), rest @ ..]) => {
            let millis = if let [Datum::Int(millis)] = rest { *millis } else { 0 };
            let timeout = u64::try_from(millis).map(Duration::from_millis).map_err(|_| {
                SqlError::new(SqlState("22003"), "\"timeout\" must not be negative")
            })?;
            info.effects.mark_irreversible();
            Box::pin(info.node.terminate_backend(&env.rights, *pid, timeout)).await.map(Datum::Bool)
        }
        (
            BlockingFn::NextValue
            | BlockingFn::CurrentValue
            | BlockingFn::LastValue
            | BlockingFn::SetValue
            | BlockingFn::SequenceState,
            _,
        ) => super::sequence::call(info, &env.rights, function, args).await,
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

/// Returns the spans of a part of a table, or the span of an index.
fn index_spans(catalog: &CatalogData, oid: u32, part: SizedPart) -> Option<Vec<Span>> {
    let table = catalog.table_by_id(oid.into()).or_else(|| catalog.indexed_table(oid));
    let table = table.or_else(|| catalog.element_table(oid))?;
    let indexes = table.elements.public_indexes();
    let ids: Vec<u64> = match (indexes.clone().find(|index| index.oid == oid), part) {
        (Some(index), _) => vec![index.id],
        (None, SizedPart::Rows) => vec![table.primary.id],
        (None, SizedPart::Indexes) => indexes.map(|index| index.id).collect(),
        (None, SizedPart::All) => indexes.map(|index| index.id).chain([table.primary.id]).collect(),
    };
    Some(ids.into_iter().map(|id| layout::index_span(table.id, id)).collect())
}

/// Returns the bytes of the live keys and values of `spans` in one replica.
async fn live_bytes(ctx: &mut ExecCtx<'_>, spans: Vec<Span>) -> Result<i64> {
    let (mut bytes, mut shared) = (0, Vec::new());
    for span in spans {
        for range in crdb_sql_runtime::ranges::load(&ctx.info.node, &span, true).await? {
            let inside = span.start <= *range.start() && *range.end() <= span.end;
            match range.status.as_ref().and_then(|status| status.stats).filter(|_| inside) {
                Some(stats) => bytes += stats.live_bytes,
                None => shared.push(Span::new(
                    range.start().max(&span.start).clone(),
                    range.end().min(&span.end).clone(),
                )),
            }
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
