//! INSPECT, which checks the indexes and constraints of tables and returns a row for each problem.
//!
//! It reads the catalog and all rows at one fixed timestamp, like AS OF SYSTEM TIME. So it takes no
//! locks, never restarts, and holds up no schema change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{Span, layout};
use crdb_kv::{AsOf, Txn, TxnOptions};
use crdb_sql_catalog::{Access, CatalogData, Need, PlanNeeds, ResolvedTable, TableDesc};
use crdb_sql_exec::{ExecCtx, Problem, ProblemKind, StatementTxn, Verifier};
use crdb_sql_plan::analyze::{inspected_table, undefined_database, verified_rules};
use crdb_sql_plan::physical::{Column, TableRules};
use crdb_sql_runtime::activity::WriteFlag;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::Batch;
use crdb_sqlfront::ast::{Inspect, InspectTarget};
use crdb_value::{Datum, Result, Row, SqlError, SqlState, SqlType};

use super::{CancelFlag, ExecResult, Notice, Session};

/// Returns the result columns of INSPECT.
pub(super) fn columns() -> Vec<Column> {
    [
        "database_name",
        "schema_name",
        "table_name",
        "object_name",
        "problem",
        "primary_key",
        "detail",
    ]
    .map(|name| Column::new(name, SqlType::Text))
    .into()
}

/// The rows of an INSPECT. Problems beyond its size limit are only counted.
struct Report<'a> {
    catalog: &'a CatalogData,
    rows: Vec<Row>,
    free_bytes: usize,
    /// The number of problems of the current table that are not listed, by object and kind.
    unlisted: BTreeMap<(String, ProblemKind), u64>,
}

impl Report<'_> {
    fn add(&mut self, table: &TableDesc, problems: &mut Vec<Problem>) {
        for problem in problems.drain(..) {
            if self.free_bytes == 0 {
                *self.unlisted.entry((problem.object, problem.kind)).or_default() += 1;
                continue;
            }
            let separator = if problem.values.is_empty() { "" } else { ": " };
            let detail = format!("{}{separator}{}", problem.summary(), problem.values);
            self.push(table, (&problem.object, problem.kind), problem.row.as_deref(), &detail);
        }
    }

    fn end_table(&mut self, table: &TableDesc) {
        for ((object, kind), count) in std::mem::take(&mut self.unlisted) {
            let detail = format!("{count} not listed: repair the others, and run INSPECT again");
            self.push(table, (&object, kind), None, &detail);
        }
    }

    fn push(
        &mut self,
        table: &TableDesc,
        (object, kind): (&str, ProblemKind),
        key: Option<&str>,
        detail: &str,
    ) {
        let database = self.catalog.database_of(table).map_or("", |it| &it.name);
        let schema = self.catalog.schema_name(table.schema);
        let names = [database, schema, table.name.as_str(), object, kind.name()];
        let values = names.into_iter().map(Some).chain([key, Some(detail)]);
        let bytes = values.clone().map(|it| size_of::<Datum>() + it.map_or(0, str::len)).sum();
        self.free_bytes = self.free_bytes.saturating_sub(bytes);
        self.rows.push(values.map(|it| it.map_or(Datum::Null, Datum::text)).collect());
    }
}

/// The reads of an INSPECT.
struct Inspector<'a> {
    /// A context without the session's variables, on which no stored value may depend.
    info: SessionInfo,
    kv: Txn,
    lock_timeout: Duration,
    cancel: &'a CancelFlag,
    write_flag: WriteFlag,
}

impl Inspector<'_> {
    /// Yields to other work, and returns the context for the next chunk.
    async fn next_context(&mut self) -> Result<ExecCtx<'_>> {
        self.info.node.timer.yield_to_foreground().await;
        self.cancel.check()?;
        let txn = StatementTxn::new(&mut self.kv, true, self.lock_timeout);
        Ok(ExecCtx::new(&self.info, &[], self.cancel, &self.write_flag, txn))
    }

    async fn inspect_table(&mut self, rules: &TableRules, report: &mut Report<'_>) -> Result<()> {
        let (table, mut verifier) = (&rules.table, Verifier::new(rules));
        let mut spans = vec![layout::index_span(table.id, table.primary.id)];
        while !spans.is_empty() {
            let mut ctx = self.next_context().await?;
            Box::pin(verifier.verify_rows(&mut ctx, &mut spans)).await?;
            report.add(table, &mut verifier.problems);
        }
        for (index, correct) in rules.indexes.iter().zip(verifier.entries.clone()) {
            let Some(plan) = &index.index else { continue };
            let span = layout::index_span(table.id, plan.layout.desc.id);
            if self.count_keys(span.clone()).await? != correct {
                spans.push(span);
            }
            while !spans.is_empty() {
                let mut ctx = self.next_context().await?;
                Box::pin(verifier.find_dangling(&mut ctx, index, &mut spans)).await?;
                report.add(table, &mut verifier.problems);
            }
        }
        report.end_table(table);
        Ok(())
    }

    async fn count_keys(&mut self, span: Span) -> Result<u64> {
        let (mut spans, mut count) = (vec![span], 0);
        while let Some(span) = spans.pop() {
            let mut batch = Batch::new();
            batch.count(&span, self.info.node.limits.scan_rows);
            let mut ctx = self.next_context().await?;
            let (keys, rest) = ctx.txn.read(batch).await?.count(0)?;
            count += keys;
            rest.push_onto(&mut spans);
        }
        Ok(count)
    }
}

impl Session {
    /// Runs INSPECT.
    pub(super) async fn inspect(
        &mut self,
        inspect: &Inspect,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        // It would wait for the transaction's own writes.
        if self.txn.as_ref().is_some_and(|open| open.explicit || open.used) {
            let message = "INSPECT cannot run inside a transaction block";
            return Err(SqlError::new(SqlState::ACTIVE_TRANSACTION, message)
                .with_hint("Send it alone, outside of BEGIN and COMMIT."));
        }
        let node = Arc::clone(&self.info.node);
        let as_of = Some(match &inspect.as_of {
            Some(time) => self.as_of(time).await?,
            None => {
                // This read moves the clock past the last schema change.
                node.catalog().adopt_latest().await?;
                AsOf { timestamp: node.clock.now(), nearest: false }
            }
        });
        let catalog = self.begin_statement_at(as_of).await?.data();
        let mut inspector = Inspector {
            info: SessionInfo::of_job(&node, Arc::clone(&catalog)),
            kv: node.txns.begin(TxnOptions { as_of, read_only: true, ..TxnOptions::default() }),
            lock_timeout: self.lock_timeout,
            cancel,
            write_flag: WriteFlag::default(),
        };
        let mut report = Report {
            catalog: &catalog,
            rows: Vec::new(),
            free_bytes: node.limits.inspect_result_bytes,
            unlisted: BTreeMap::new(),
        };
        let mut notices = Vec::new();
        let tables = self.inspected_tables(&catalog, &inspect.target)?;
        PlanNeeds::of_reads(&tables).check_historical(&self.info.env.rights, &catalog)?;
        for table in tables {
            let (rules, skipped) = verified_rules(inspector.info.analysis(), &catalog, &table)?;
            notices.extend(skipped.into_iter().map(Notice::new));
            inspector.inspect_table(&rules, &mut report).await.map_err(|error| {
                let name = catalog.full_name(table.schema, &table.name);
                error.with_detail(format!("INSPECT was reading table {name}."))
            })?;
        }
        let (tag, columns) = ("INSPECT".to_owned(), Some(columns().into()));
        Ok(ExecResult { tag, columns, rows: report.rows, notices, ..ExecResult::default() })
    }

    /// Resolves the tables of an INSPECT, and fails unless the session may read them all.
    fn inspected_tables(
        &self,
        catalog: &CatalogData,
        target: &InspectTarget,
    ) -> Result<Vec<Arc<TableDesc>>> {
        let env = &self.info.env;
        let mut tables: Vec<ResolvedTable<'_>> = match target {
            InspectTarget::Tables(names) => {
                let tables =
                    names.iter().map(|it| inspected_table(self.info.analysis(), catalog, it));
                tables.collect::<Result<_>>()?
            }
            InspectTarget::Database(name) => {
                let database = catalog.database(&name.value);
                let database = database.ok_or_else(|| undefined_database(&name.value))?.id;
                env.rights.check(&[Need::connect(database)])?;
                let tables = catalog.tables(database);
                tables
                    .filter(|it| !env.path.is_foreign(catalog, it.schema))
                    .map(ResolvedTable::of)
                    .collect()
            }
        };
        let mut seen = BTreeSet::new();
        tables.retain(|it| seen.insert(it.id()));
        tables.into_iter().map(|it| it.check(&env.rights, Access::AllRows).cloned()).collect()
    }
}
