//! Table statistics: ANALYZE, and their automatic refresh.
//!
//! A collection reads the whole table in chunks, without a common snapshot. Like any read, it waits
//! for intents. The number of distinct values is estimated from their smallest hashes, and their
//! distribution from a sample, both in constant memory.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use crdb_keys::encoding::next_key;
use crdb_keys::{Key, Span, layout};
use crdb_kv::{ReadOptions, TxnError, TxnOptions};
use crdb_settings::{AUTOMATIC_STATISTICS, CLUSTER_VERSION, Version};
use crdb_sql_catalog::distribution::{Distribution, Sample};
use crdb_sql_catalog::elements::{ColumnStatistics, ExpressionStatistics, Statistics};
use crdb_sql_catalog::encoding::{RowDecoder, is_container_type, is_key_type};
use crdb_sql_catalog::{CatalogData, DescState, TableDesc};
use crdb_sql_expr::{EvalCtx, Expr};
use crdb_sql_plan::analyze::readable_indexes;
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::{Batch, Reply, txn_error};
use crdb_sql_runtime::stale_tables::Staleness;
use crdb_sql_runtime::yield_budget::YieldBudget;
use crdb_value::{Datum, Result, SqlType};

use super::SchemaChanger;
use super::change::{Change, Decision};

/// The outcome of an attempt to analyze a table.
#[derive(PartialEq, Eq)]
pub enum Analysis {
    Stored,
    /// The table has an intent at this key, or else a table lock or a new primary index.
    Blocked(Option<Key>),
}

/// The result of a read, or the key of the intent that has blocked it.
type Unblocked<T> = std::result::Result<T, Key>;

fn is_locked(catalog: &CatalogData, table: &TableDesc) -> bool {
    catalog.locks().any(|lock| lock.is_on(table.id))
}

/// A k-minimum-values sketch of a column.
#[derive(Clone, Default)]
struct Sketch {
    smallest: BTreeSet<u64>,
    nulls: u64,
}

/// Whether the values of a column are sampled. Arrays and `jsonb` are too costly to decode.
fn has_statistics(ty: SqlType) -> bool {
    is_key_type(ty) && !is_container_type(ty)
}

impl Sketch {
    fn add(&mut self, value: &Datum, size: usize) {
        if value.is_null() {
            self.nulls += 1;
            return;
        }
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        let hash = hasher.finish();
        let is_small =
            self.smallest.len() < size || self.smallest.last().is_some_and(|last| hash < *last);
        if is_small && self.smallest.insert(hash) && self.smallest.len() > size {
            self.smallest.pop_last();
        }
    }

    fn distinct(&self, size: usize) -> u64 {
        match self.smallest.last().filter(|_| self.smallest.len() == size) {
            None => self.smallest.len() as u64,
            Some(last) => u64::try_from(((size as u128 - 1) << 64) / (u128::from(*last) + 1))
                .unwrap_or(u64::MAX),
        }
    }
}

impl SchemaChanger {
    /// Refreshes the statistics of the tables in which this node has changed many rows, or read
    /// many without statistics. The server calls it every few seconds.
    pub async fn refresh_statistics(&self) -> Result<()> {
        let catalog = self.node.catalog().pin().await?.data();
        let (limits, stale) = (&self.node.limits, &self.node.stale_tables);
        let mut due = Vec::new();
        let takes_samples = self.node.settings.get(CLUSTER_VERSION) >= Version::V0_2;
        for (id, mut staleness) in stale.take() {
            let Some(table) = catalog.table_by_id(id) else { continue };
            let rows = table.elements.statistics.as_ref().map_or(0, |it| it.rows);
            let is_changed = staleness.changed_rows >= limits.statistics_changed_rows + rows / 5;
            staleness.is_needed &= table.lacks_statistics();
            let is_due = is_changed || staleness.is_needed && takes_samples;
            if !is_due && !staleness.is_requested || is_locked(&catalog, table) {
                stale.add(id, staleness);
            } else if staleness.is_requested || self.node.settings.get(AUTOMATIC_STATISTICS) {
                due.push((table, staleness));
            }
        }
        let mut result = Ok(());
        for (table, staleness) in due {
            result = result.and(self.refresh_table(table, staleness).await);
        }
        result
    }

    /// Refreshes the statistics of a table, or leaves it for the next time if it is blocked.
    async fn refresh_table(&self, table: &TableDesc, mut staleness: Staleness) -> Result<()> {
        let options =
            ReadOptions { lock_timeout: self.node.limits.job_lock_timeout, ..Default::default() };
        // Without this, each attempt would read the table up to the intent again.
        let is_blocked = match &staleness.blocked_at {
            Some(key) => {
                let span = Span::new(key.clone(), next_key(key));
                self.read_page(&span, options).await?.is_err()
            }
            None => false,
        };
        if !is_blocked {
            match self.analyze_table(table, options, &CancelFlag::new()).await? {
                Analysis::Stored => return Ok(()),
                Analysis::Blocked(key) => staleness.blocked_at = key,
            }
        }
        self.node.stale_tables.add(table.id, staleness);
        Ok(())
    }

    /// Collects and stores the statistics of a table. `options` limit the waits for intents.
    pub async fn analyze_table(
        &self,
        table: &TableDesc,
        options: ReadOptions,
        cancel: &CancelFlag,
    ) -> Result<Analysis> {
        let statistics = match self.collect_statistics(table, options, cancel).await? {
            Ok(statistics) => statistics,
            Err(key) => return Ok(Analysis::Blocked(Some(key))),
        };
        let store = self.change_catalog(|snapshot, _| {
            // The holder of a lock may be the session that runs ANALYZE.
            if is_locked(snapshot, table) {
                return Ok(Decision::Done(Analysis::Blocked(None)));
            }
            let is_same = |it: &TableDesc| {
                it.primary.id == table.primary.id && it.state != DescState::Dropping
            };
            let Some(mut table) =
                snapshot.table_by_id(table.id).map(|it| TableDesc::clone(it)).filter(is_same)
            else {
                return Ok(Decision::Done(Analysis::Blocked(None)));
            };
            let mut statistics = statistics.clone();
            // The catalog is stored in every region.
            if snapshot
                .table_by_id(table.id)
                .is_some_and(|it| snapshot.has_constrained_replicas(it))
            {
                let computed = statistics.expressions.iter_mut().map(|it| &mut it.values);
                let all = statistics.columns.iter_mut().chain(computed);
                let distributions = all.flat_map(|it| &mut it.distribution);
                distributions.for_each(Distribution::remove_values);
            }
            // No statement has to wait for this, so `modified` stays.
            table.elements.statistics = Some(statistics);
            let mut change = Change::new(snapshot);
            change.put_table(&table);
            Ok(Decision::Publish(change, Analysis::Stored))
        });
        Ok(store.await?.0)
    }

    async fn collect_statistics(
        &self,
        table: &TableDesc,
        options: ReadOptions,
        cancel: &CancelFlag,
    ) -> Result<Unblocked<Statistics>> {
        let expressions = self.indexed_expressions(table).await?;
        let mut wanted: Vec<bool> =
            table.columns.iter().map(|column| has_statistics(column.spec.ty)).collect();
        // The values of the expressions follow the columns.
        let width = wanted.len();
        let mut sampled = self.sampled_columns(table, &wanted);
        sampled.extend((width..width + expressions.len()).map(|at| (at, true)));
        let mut operands = Vec::new();
        expressions.iter().for_each(|(_, e)| e.columns(&mut operands));
        wanted.iter_mut().enumerate().for_each(|(at, it)| *it |= operands.contains(&at));
        let (decoder, size) = (RowDecoder::new(table, &wanted), self.node.limits.statistics_hashes);
        let (mut sketches, mut rows, mut row) =
            (vec![Sketch::default(); width + expressions.len()], 0, Vec::new());
        let mut sample = Sample::new(sampled, self.node.limits.statistics_sample_rows);
        let mut budget = YieldBudget::new(&self.node, cancel);
        let mut spans = vec![layout::index_span(table.id, table.primary.id)];
        while let Some(span) = spans.pop() {
            let reply = match self.read_page(&span, options).await? {
                Ok(reply) => reply,
                Err(key) => return Ok(Err(key)),
            };
            for pair in { reply }.page(0)?.into_rows(&mut spans) {
                budget.spend().await?;
                row.truncate(width);
                decoder.decode_into(&mut row, &pair.key, &pair.value)?;
                for (_, e) in &expressions {
                    // It may fail on a row outside its partial index.
                    let value = e.eval(&EvalCtx::new(&self.node.neutral_env), &row);
                    row.push(value.unwrap_or_default());
                }
                sketches.iter_mut().zip(&row).for_each(|(sketch, value)| sketch.add(value, size));
                sample.add(&row);
                rows += 1;
            }
        }
        let mut all = Vec::new();
        for (at, sketch) in sketches.iter().enumerate() {
            budget.spend().await?;
            all.push(ColumnStatistics {
                column: table.columns.get(at).map_or(0, |it| it.id),
                distinct: sketch.distinct(size).min(rows - sketch.nulls),
                nulls: sketch.nulls,
                distribution: sample.distribution(at, &self.node.limits),
            });
        }
        let computed = expressions.into_iter().zip(all.split_off(width));
        let columns =
            all.into_iter().zip(&table.columns).filter(|(_, it)| has_statistics(it.spec.ty));
        Ok(Ok(Statistics {
            rows,
            collected_nanos: self.node.clock.wall_nanos(),
            columns: columns.map(|(it, _)| it).collect(),
            expressions: computed
                .map(|((text, _), values)| ExpressionStatistics { text, values })
                .collect(),
        }))
    }

    /// Lists the key expressions of a table's indexes that get statistics, with their texts.
    async fn indexed_expressions(&self, table: &TableDesc) -> Result<Vec<(String, Expr)>> {
        let mut parts = table.elements.indexes.iter().flat_map(|index| &index.key);
        if self.node.settings.get(CLUSTER_VERSION) < Version::V0_2
            || parts.all(|it| it.expression.is_none())
        {
            return Ok(Vec::new());
        }
        let catalog = self.node.catalog().pin().await?.data();
        // The expressions name the types of this catalog, and read the columns by their positions.
        let current = catalog.table_by_id(table.id).filter(|it| it.columns == table.columns);
        let Some(current) = current else { return Ok(Vec::new()) };
        let info = SessionInfo::of_job(&self.node, Arc::clone(&catalog));
        let indexes = readable_indexes(info.analysis(), &catalog, current)?;
        let all = indexes.iter().flat_map(|it| it.described_expressions());
        let distinct: BTreeMap<_, _> =
            all.filter_map(|(e, part)| Some((part.expression.clone()?, e.clone()))).collect();
        Ok(distinct.into_iter().take(self.node.limits.statistics_columns).collect())
    }

    /// Reads the first rows of a span in a transaction of their own.
    async fn read_page(&self, span: &Span, options: ReadOptions) -> Result<Unblocked<Reply>> {
        let mut batch = Batch::new();
        batch.scan(span, self.node.limits.scan_rows, self.node.limits.scan_bytes, false);
        let read_only = TxnOptions { read_only: true, implicit: true, ..TxnOptions::default() };
        let mut txn = self.node.txns.begin(read_only);
        let read = txn.read(batch.into_requests(), options).await;
        txn.rollback().await;
        match read {
            Ok(responses) => Ok(Ok(Reply { responses })),
            Err(TxnError::LockConflict { key, .. }) => Ok(Err(key)),
            Err(error) => Err(txn_error(error)),
        }
    }

    /// Lists the positions of the `wanted` columns that get a distribution, each with whether it
    /// is in a key.
    fn sampled_columns(&self, table: &TableDesc, wanted: &[bool]) -> Vec<(usize, bool)> {
        if self.node.settings.get(CLUSTER_VERSION) < Version::V0_2 {
            return Vec::new();
        }
        let parts = table.elements.indexes.iter().flat_map(|index| &index.key);
        let indexed: BTreeSet<usize> =
            parts.filter_map(|it| table.column_by_id(it.column)).collect();
        let positions = wanted.iter().enumerate().filter_map(|(at, it)| it.then_some(at));
        let mut columns = Vec::from_iter(
            positions.map(|at| (at, table.is_key_column(at) || indexed.contains(&at))),
        );
        columns.sort_by_key(|(_, is_indexed)| !is_indexed);
        columns.truncate(self.node.limits.statistics_columns);
        columns
    }
}
