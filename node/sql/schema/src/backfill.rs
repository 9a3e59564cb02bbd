//! The pass of a schema change job over the existing rows of its table.
//!
//! Each chunk is one serializable transaction that reads rows, writes their new entries and
//! validates new constraints. If a statement changes one of the rows at the same time, one of the
//! two is ordered after the other or retried, so a backfill never writes the entry of an old or
//! deleted row.
//!
//! Looking up each key of a unique index would double the time. So the first pass overwrites, and
//! duplicates share one entry. If the index then has as many entries as the table has rows, it is
//! complete and unique. Otherwise a second pass with lookups names the duplicate, or restores an
//! entry that was deleted with one.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_keys::{Key, Span, layout};
use crdb_kv::{AsOf, TxnOptions};
use crdb_proto::kv::TxnPriority;
use crdb_sql_catalog::alteration::Stage;
use crdb_sql_catalog::elements::{IndexState, SecondaryIndex};
use crdb_sql_catalog::encoding::RowDecoder;
use crdb_sql_catalog::{CatalogData, TableDesc};
use crdb_sql_exec::{
    ExecCtx, StatementTxn, backfill_indexes, commit_statement, fill_rows, validate_rows,
};
use crdb_sql_plan::analyze::{job_rules, statement_env};
use crdb_sql_plan::physical::TableRules;
use crdb_sql_runtime::activity::{CancelFlag, WriteFlag};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::jobs::ClaimedJob;
use crdb_sql_runtime::kv::{Batch, retry_error, sql};
use crdb_sql_runtime::planted::PlantedSqlBug;
use crdb_sql_runtime::schema_txn::Loan;
use crdb_value::{FormatSettings, Result, Row, SqlState};

use super::SchemaChanger;
use super::rekey::check_fits_key;

const WAITING_FOR_ROW: &str = "waiting for a row that a transaction has locked";

/// The indexes that one pass over the table fills.
///
/// A new primary key is filled first. Until it is known to be unique, two rows may share an entry
/// of a secondary index, which the deletion of either removes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    All,
    /// All indexes, without looking up unique keys.
    Overwrite,
    /// Like `All`, but only if a unique index lacks entries.
    Recheck,
    Primary,
    Secondary,
}

impl Pass {
    /// Removes the work that this pass does not do.
    fn restrict(self, rules: &mut TableRules) {
        match self {
            Self::Primary => rules.indexes.retain(|it| it.index.is_none()),
            Self::Secondary => rules.indexes.retain(|it| it.index.is_some()),
            // There is then no prefix under which to look for a duplicate.
            Self::Overwrite => rules.indexes.iter_mut().for_each(|it| it.prefixes.clear()),
            Self::All | Self::Recheck => {}
        }
    }
}

/// The size of the next chunk, which adapts to conflicts.
#[derive(Clone, Copy)]
struct ChunkSize {
    rows: u64,
    /// The number of conflicts since the last chunk that committed.
    conflicts: u32,
}

fn new_unique_indexes(table: &TableDesc) -> impl Iterator<Item = &SecondaryIndex> {
    table.elements.indexes.iter().filter(|it| it.unique && it.state() == IndexState::WriteOnly)
}

fn passes_of(table: &TableDesc) -> &'static [Pass] {
    let mut unique = new_unique_indexes(table).peekable();
    match &table.elements.rewrite {
        Some(rewrite)
            if !rewrite.repartitions
                && rewrite.layout().is_ok_and(|it| !it.elements.indexes.is_empty()) =>
        {
            &[Pass::Primary, Pass::Secondary]
        }
        // Duplicates in different partitions do not share an entry, and the count of a partial
        // index proves nothing.
        None if table.primary.partitioning.partitions.is_empty()
            && unique.peek().is_some()
            && unique.all(|it| it.predicate.is_none()) =>
        {
            &[Pass::Overwrite, Pass::Recheck]
        }
        _ => &[Pass::All],
    }
}

/// Returns the spans of a table's rows that its job has to process, in key order.
fn spans_to_process(table: &TableDesc) -> Result<Vec<Span>> {
    let layout = table.elements.rewrite.as_ref().map(|rewrite| rewrite.layout()).transpose()?;
    let Some(layout) = layout.filter(|it| it.primary.id == table.primary.id) else {
        return Ok(vec![layout::index_span(table.id, table.primary.id)]);
    };
    let (kept, mut removed) = (layout.declared_key_prefixes(), table.declared_key_prefixes());
    removed.retain(|prefix| kept.binary_search(prefix).is_err());
    Ok(removed.iter().map(|prefix| layout::prefix_span(prefix)).collect())
}

fn is_filling(table: &TableDesc) -> bool {
    table.elements.alteration.as_ref().is_some_and(|it| it.stage() == Stage::Fill)
}

/// Gives a pass the statement's settings, by which a check reads local times and prints values.
fn adopt_settings(own: &mut FormatSettings, statement: &FormatSettings) {
    (own.zone, own.date_order) = (statement.zone.clone(), statement.date_order);
    (own.iso_intervals, own.escape_bytes) = (statement.iso_intervals, statement.escape_bytes);
    own.extra_float_digits = statement.extra_float_digits;
}

impl SchemaChanger {
    /// Returns the context of a pass. Defaults are computed as the statement's user would.
    fn job_info(&self, catalog: Arc<CatalogData>, table: &TableDesc) -> SessionInfo {
        let mut info = SessionInfo::of_job(&self.node, catalog);
        let work = table.elements.alteration.as_ref();
        if let Some(settings) = work.and_then(|it| it.settings.as_ref()) {
            let env = statement_env(info.analysis(), settings);
            if is_filling(table) {
                info.env = env;
            } else {
                adopt_settings(&mut info.env.format, &env.format);
            }
        }
        info
    }

    /// Backfills the write-only indexes of a table and validates its new constraints, from the
    /// job's checkpoint on.
    pub(super) async fn process_rows(
        &self,
        job: &mut ClaimedJob<'_>,
        table: &TableDesc,
    ) -> Result<()> {
        let passes = passes_of(table);
        while let Some(pass) = passes.get(job.record.passes as usize) {
            if *pass != Pass::Recheck || !self.has_all_entries(job, table).await? {
                self.run_pass(job, table, *pass).await?;
            }
            job.record.passes += 1;
            job.record.next_key.clear();
        }
        // The planner needs statistics for the new index.
        self.node.stale_tables.count(table, job.record.done);
        Ok(())
    }

    /// Like [`Self::process_rows`], in a session's transaction that has locked the table.
    pub(super) async fn process_rows_in(
        &self,
        Loan { kv, wait, format }: &mut Loan,
        catalog: &Arc<CatalogData>,
        table: &Arc<TableDesc>,
    ) -> Result<()> {
        let (mut info, write_flag) =
            (self.job_info(Arc::clone(catalog), table), WriteFlag::default());
        adopt_settings(&mut info.env.format, format);
        // Counting the entries needs a second transaction, so every unique key is looked up.
        for pass in passes_of(table).iter().filter(|pass| **pass != Pass::Overwrite) {
            let (mut rules, _) = job_rules(info.analysis(), catalog, table)?;
            pass.restrict(&mut rules);
            for mut span in spans_to_process(table)? {
                while span.start < span.end {
                    kv.begin_statement();
                    let txn = StatementTxn::new(kv, false, wait.timeout);
                    let mut ctx = ExecCtx::new(&info, &[], &wait.cancel, &write_flag, txn);
                    let chunk =
                        self.run_chunk(&mut ctx, &rules, &span, self.node.limits.backfill_rows);
                    let (rows, next) = Box::pin(chunk).await?;
                    self.node.stale_tables.count(table, rows);
                    span.start = next;
                }
            }
        }
        Ok(())
    }

    async fn run_pass(
        &self,
        job: &mut ClaimedJob<'_>,
        table: &TableDesc,
        pass: Pass,
    ) -> Result<()> {
        let activity = if table.elements.has_pending_constraints() {
            "validating rows"
        } else {
            "backfilling"
        };
        let mut size = ChunkSize { rows: self.node.limits.backfill_rows, conflicts: 0 };
        for mut span in spans_to_process(table)? {
            // Later rows get their entries and checks from their writers, and could be appended
            // forever.
            span.end = self.end_of_rows(job, &span).await?;
            while job.record.next_key < span.end && span.start < span.end {
                let rest = Span::new(
                    job.record.next_key.clone().max(span.start.clone()),
                    span.end.clone(),
                );
                match Box::pin(self.process_chunk(job.record.id, table, &rest, (size, pass))).await
                {
                    Ok((rows, next)) => {
                        (job.record.done, job.record.next_key) = (job.record.done + rows, next);
                        activity.clone_into(&mut job.record.running_status);
                        size = ChunkSize {
                            rows: (size.rows * 2).min(self.node.limits.backfill_rows),
                            conflicts: 0,
                        };
                    }
                    Err(error) if error.retry.is_some() => {
                        size =
                            ChunkSize { rows: size.rows.div_ceil(4), conflicts: size.conflicts + 1 }
                    }
                    Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                        WAITING_FOR_ROW.clone_into(&mut job.record.running_status);
                    }
                    Err(error) => return Err(error),
                }
                if job.record.total == 0 && job.record.next_key < span.end {
                    job.record.total = self.estimate_keys(&span).await?.max(1)
                        * if matches!(pass, Pass::Primary | Pass::Secondary) { 2 } else { 1 };
                }
                job.checkpoint().await?;
                self.node.timer.yield_to_foreground().await;
            }
        }
        Ok(())
    }

    /// Whether each new unique index has as many entries as the table has rows, at one timestamp.
    async fn has_all_entries(&self, job: &mut ClaimedJob<'_>, table: &TableDesc) -> Result<bool> {
        "counting entries".clone_into(&mut job.record.running_status);
        let as_of = Some(AsOf { timestamp: self.node.clock.now(), nearest: false });
        let mut kv = self.node.txns.begin(TxnOptions { as_of, ..TxnOptions::default() });
        let mut counts = BTreeSet::new();
        for index in new_unique_indexes(table).map(|it| it.id).chain([table.primary.id]) {
            let (mut spans, mut count) = (vec![layout::index_span(table.id, index)], 0);
            while let Some(span) = spans.pop() {
                let mut batch = Batch::new();
                batch.count(&span, self.node.limits.scan_rows);
                let mut txn = StatementTxn::new(&mut kv, true, self.node.limits.job_lock_timeout);
                match txn.read(batch).await {
                    Ok(mut reply) => {
                        let (keys, rest) = reply.count(0)?;
                        count += keys;
                        rest.push_onto(&mut spans);
                    }
                    Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => spans.push(span),
                    Err(error) => return Err(error),
                }
                job.checkpoint().await?;
            }
            counts.insert(count);
        }
        Ok(counts.len() == 1)
    }

    /// Returns the key after the last row in a span.
    async fn end_of_rows(&self, job: &mut ClaimedJob<'_>, span: &Span) -> Result<Key> {
        let mut spans = vec![span.clone()];
        while let Some(rest) = spans.pop() {
            let priority = TxnPriority::PriorityLow;
            let mut kv = self.node.txns.begin(TxnOptions { priority, ..TxnOptions::default() });
            kv.set_lock_timeout(self.node.limits.job_lock_timeout);
            let mut batch = Batch::new();
            batch.scan(&rest, 1, 0, true);
            let read = StatementTxn::new(&mut kv, true, self.node.limits.job_lock_timeout)
                .read(batch)
                .await;
            kv.rollback().await;
            match read {
                // A page may hold nothing but deleted rows.
                Ok(mut reply) => {
                    if let Some(last) = reply.page(0)?.into_rows(&mut spans).pop() {
                        return Ok(layout::prefix_span(&last.key).end);
                    }
                }
                Err(error) if error.retry.is_some() => spans.push(rest),
                Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                    WAITING_FOR_ROW.clone_into(&mut job.record.running_status);
                    spans.push(rest);
                }
                Err(error) => return Err(error),
            }
            job.checkpoint().await?;
        }
        Ok(span.start.clone())
    }

    /// Returns the number of live keys in the ranges that overlap a span.
    async fn estimate_keys(&self, span: &Span) -> Result<u64> {
        let ranges = crdb_sql_runtime::ranges::load(&self.node, span, true).await?;
        Ok(ranges
            .iter()
            .filter_map(|range| range.status.as_ref()?.stats)
            .map(|stats| stats.live_count)
            .sum())
    }

    /// Processes the first rows of `span` in one transaction. Returns their number and the next
    /// key.
    async fn process_chunk(
        &self,
        job: i64,
        table: &TableDesc,
        span: &Span,
        (size, pass): (ChunkSize, Pass),
    ) -> Result<(u64, Key)> {
        let snapshot = self.node.catalog().pin().await?;
        let current = snapshot.table_by_id(table.id).filter(|it| it.modified == table.modified);
        let current = current.ok_or_else(|| retry_error("the table has changed"))?;
        let info = self.job_info(snapshot.data(), table);
        let (mut rules, uses) = job_rules(info.analysis(), &snapshot, current)?;
        pass.restrict(&mut rules);
        let pin = snapshot.pin_tables(job.unsigned_abs().into(), uses);
        drop(snapshot);
        // Statements win conflicts, until a hot row has made several attempts fail.
        let insists = size.conflicts > self.node.limits.optimistic_tries;
        let priority = if insists { TxnPriority::PriorityNormal } else { TxnPriority::PriorityLow };
        let mut kv =
            self.node.txns.begin(TxnOptions { priority, implicit: true, ..TxnOptions::default() });
        pin.bind(&mut kv);
        kv.set_lock_timeout(self.node.limits.job_lock_timeout);
        let (cancel, write_flag) = (CancelFlag::new(), WriteFlag::default());
        let mut txn = StatementTxn::new(&mut kv, true, self.node.limits.job_lock_timeout);
        txn.locks_reads = insists;
        let mut ctx = ExecCtx::new(&info, &[], &cancel, &write_flag, txn);
        let outcome = match self.run_chunk(&mut ctx, &rules, span, size.rows).await {
            Ok(done) => commit_statement(&mut ctx, None, &[]).await.map(|()| done),
            failed => failed,
        };
        drop(ctx);
        if outcome.is_err() {
            kv.rollback().await;
        }
        outcome
    }

    async fn run_chunk(
        &self,
        ctx: &mut ExecCtx<'_>,
        rules: &TableRules,
        span: &Span,
        rows: u64,
    ) -> Result<(u64, Key)> {
        let (mut batch, mut rest) = (Batch::new(), Vec::new());
        batch.scan(span, rows, self.node.limits.rekey_bytes, false);
        let mut reply = match self.node.has_bug(PlantedSqlBug::BackfillRevivesRows) {
            true => sql(self.node.kv.send(batch, None, None).await)?,
            false => ctx.txn.read(batch).await?,
        };
        ctx.txn.locks_reads = false;
        let wanted = vec![true; rules.table.columns.len()];
        let decoder = RowDecoder::new(&rules.table, &wanted);
        let mut rows: Vec<Row> = Vec::new();
        for pair in reply.page(0)?.into_rows(&mut rest) {
            ctx.yield_budget.spend().await?;
            let row = decoder.decode(&pair.key, &pair.value)?;
            // The validation of an alteration covers its key, over the converted row.
            if let Some(layout) =
                rules.second_layout.as_ref().filter(|_| rules.alteration.is_none())
            {
                check_fits_key(layout, &row)?;
            }
            rows.push(row);
        }
        let count = rows.len() as u64;
        if is_filling(&rules.table) {
            fill_rows(ctx, rules, rows).await?;
        } else {
            validate_rows(ctx, rules, &rows).await?;
            backfill_indexes(ctx, rules, &rows).await?;
        }
        Ok((count, rest.pop().map_or_else(|| span.end.clone(), |rest| rest.start)))
    }
}
