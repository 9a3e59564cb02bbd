//! The task that verifies some pieces of restored tables. It runs on a node that their zone allows,
//! and holds one chunk of rows at a time.

use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Span, layout};
use crdb_kv::TxnOptions;
use crdb_proto::kv;
use crdb_sql_catalog::{CatalogData, TableDesc};
use crdb_sql_exec::{ExecCtx, StatementTxn, Verifier};
use crdb_sql_plan::analyze::verified_rules;
use crdb_sql_runtime::activity::{CancelFlag, WriteFlag};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::{Result, SqlError, SqlState};
use prost::Message;

use crate::Backups;

/// A task that verifies pieces. Sent from `Version::V0_2` on.
#[derive(Message)]
pub(crate) struct VerifyTask {
    /// The tables of the pieces, with all objects that their indexes and constraints need.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) descriptors: Vec<Bytes>,
    /// The new keys of each piece.
    #[prost(message, repeated, tag = "2")]
    pub(super) spans: Vec<kv::Span>,
}

/// The result of a [`VerifyTask`]. Sent from `Version::V0_2` on.
#[derive(Message)]
pub(crate) struct Verified {
    #[prost(message, repeated, tag = "1")]
    pub(super) counts: Vec<EntryCount>,
    #[prost(string, repeated, tag = "2")]
    pub(super) notices: Vec<String>,
}

/// One piece's share of the entries of a secondary index. Sent from `Version::V0_2` on.
#[derive(Message)]
pub(super) struct EntryCount {
    #[prost(uint64, tag = "1")]
    pub(super) table: u64,
    #[prost(uint64, tag = "2")]
    pub(super) index: u64,
    /// The entries that belong to the rows of the piece.
    #[prost(uint64, tag = "3")]
    pub(super) expected: u64,
    /// The entries in the piece.
    #[prost(uint64, tag = "4")]
    pub(super) found: u64,
}

/// Returns the error for a table that fails its verification.
pub(super) fn inconsistent_error(catalog: &CatalogData, table: &TableDesc, why: &str) -> SqlError {
    let database = catalog.database_of(table).map_or("", |it| &it.name);
    let (schema, name) = (catalog.schema_name(table.schema), &table.name);
    let message = format!("table {database}.{schema}.{name} is inconsistent in the backup: {why}");
    SqlError::new(SqlState::DATA_CORRUPTED, message).with_hint(
        "Restore an earlier time or another chain. To repair the table instead, restore it \
         without the option verify, and run INSPECT.",
    )
}

impl Backups {
    /// Runs a task that verifies pieces.
    pub(crate) async fn run_verify_task(&self, task: VerifyTask) -> Result<Verified> {
        let catalog = CatalogData::from_descriptors(&task.descriptors)?;
        let mut verified = Verified::default();
        for span in task.spans {
            let span = Span::from(span);
            let owner = layout::parse_table_key(&span.start)
                .and_then(|(table, index, _)| Some((catalog.table_by_id(table)?, index)));
            let (table, index) = owner.ok_or_else(|| SqlError::internal("a piece has no table"))?;
            if index != table.primary.id {
                let found = self.count_entries(span).await?;
                verified.counts.push(EntryCount { table: table.id, index, expected: 0, found });
                continue;
            }
            match Box::pin(self.verify_span(&catalog, table, span, &mut verified)).await {
                Err(error) if error.code == SqlState::DATA_CORRUPTED => {
                    return Err(inconsistent_error(&catalog, table, &error.message));
                }
                outcome => outcome?,
            }
        }
        Ok(verified)
    }

    async fn count_entries(&self, span: Span) -> Result<u64> {
        let (mut spans, mut count) = (vec![span], 0);
        while let Some(span) = spans.pop() {
            let mut batch = Batch::new();
            batch.count(&span, self.node.limits.scan_rows);
            let (keys, rest) = sql(self.node.kv.send(batch, None, None).await)?.count(0)?;
            count += keys;
            rest.push_onto(&mut spans);
        }
        Ok(count)
    }

    /// Verifies the rows in a span. Nothing writes them, so each chunk may have its own timestamp.
    async fn verify_span(
        &self,
        catalog: &Arc<CatalogData>,
        table: &Arc<TableDesc>,
        span: Span,
        verified: &mut Verified,
    ) -> Result<()> {
        let info = SessionInfo::of_job(&self.node, Arc::clone(catalog));
        let (rules, notices) = verified_rules(info.analysis(), catalog, table)?;
        verified.notices.extend(notices);
        let (cancel, write_flag) = (CancelFlag::new(), WriteFlag::default());
        let (mut spans, mut verifier) = (vec![span], Verifier::new(&rules));
        while !spans.is_empty() {
            let mut kv =
                self.node.txns.begin(TxnOptions { read_only: true, ..TxnOptions::default() });
            let txn = StatementTxn::new(&mut kv, true, self.node.limits.job_lock_timeout);
            let mut ctx = ExecCtx::new(&info, &[], &cancel, &write_flag, txn);
            Box::pin(verifier.verify_rows(&mut ctx, &mut spans)).await?;
            if let Some(problem) = verifier.problems.drain(..).find(|it| it.fails_restore()) {
                return Err(SqlError::new(SqlState::DATA_CORRUPTED, problem.summary()));
            }
        }
        let sums = verifier.entries;
        verified.counts.extend(rules.indexes.iter().zip(sums).filter_map(|(writer, expected)| {
            let index = writer.index.as_ref()?.layout.desc.id;
            Some(EntryCount { table: table.id, index, expected, found: 0 })
        }));
        Ok(())
    }
}
