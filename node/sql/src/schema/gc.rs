//! Catalog maintenance: finishing abandoned schema changes and deleting the rows of dropped
//! indexes.

use crdb_keys::{Span, layout};
use crdb_kv::SendError;
use crdb_value::Result;

use crate::catalog::DroppedSpan;
use crate::kv::{Batch, ResumeSpan, sql, to_sql_error};
use crate::node::SqlNode;
use crate::ranges::status;

impl SqlNode {
    /// Finishes schema changes whose gateway seems to have died, deletes the rows of dropped
    /// indexes, and releases retained keys that were garbage collected. The server calls this every
    /// few seconds on every node.
    pub async fn maintain_catalog(&self) -> Result<()> {
        let now = self.clock.wall_nanos();
        let take_over = crdb_keys::nanos(self.limits.schema_change_takeover);
        let stale = |since: u64| since.saturating_add(take_over) < now;
        let (tables, databases, rewriting) = {
            let snapshot = self.catalog().pin().await?;
            let rewriting: Vec<(u64, Option<u64>)> = snapshot
                .unfinished_tables()
                .filter(|t| t.rewriting.is_some() && stale(t.modified_nanos))
                .map(|t| (t.id, t.rewriting))
                .collect();
            let tables: Vec<u64> = snapshot
                .unfinished_tables()
                .filter(|t| stale(t.modified_nanos))
                .map(|t| t.id)
                .collect();
            let databases: Vec<u64> = snapshot
                .unfinished_databases()
                .filter(|d| stale(d.modified_nanos))
                .map(|d| d.id)
                .collect();
            (tables, databases, rewriting)
        };
        for (table, index) in rewriting {
            self.abort_rewrite(table, index, |t| stale(t.modified_nanos)).await?;
        }
        if !tables.is_empty() {
            self.finish_tables(&tables).await?;
        }
        for database in databases {
            self.finish_database(database).await?;
        }
        let deleted = self.delete_dropped_rows(|entry| stale(entry.dropped_nanos)).await;
        self.release_collected().await.and(deleted)
    }

    /// Deletes the rows of dropped tables and indexes that `chosen` picks.
    pub(crate) async fn delete_dropped_rows(
        &self,
        chosen: impl Fn(&DroppedSpan) -> bool,
    ) -> Result<()> {
        let mut batch = Batch::new();
        batch.scan(&layout::dropped_span_span(), 0, 0, false);
        for row in sql(self.kv.send(batch, None, None).await)?.page(0)?.all_rows()? {
            let entry = DroppedSpan::decode(&row.value)?;
            if !chosen(&entry) {
                continue;
            }
            self.delete_rows(entry.span()).await?;
            // Delete the entry last, so that another node resumes the work if this one dies.
            let mut batch = Batch::new();
            batch.delete(layout::dropped_span_key(entry.id));
            sql(self.kv.send(batch, None, None).await)?;
        }
        Ok(())
    }

    /// Deletes all rows of a span, range by range.
    async fn delete_rows(&self, span: Span) -> Result<()> {
        let mut at = span.start;
        while at < span.end {
            let range = status(self, at.clone(), false).await.map_err(to_sql_error)?;
            let end = range.end().clone().min(span.end.clone());
            let piece = Span::new(at, end.clone());
            let mut batch = Batch::new();
            batch.delete_range(&piece, self.limits.delete_keys);
            at = match self.kv.send(batch, None, None).await {
                Ok(mut reply) => match reply.take_delete_resume_span(0)? {
                    ResumeSpan::Nothing => end,
                    ResumeSpan::More(rest) => rest.start,
                },
                // The range was split meanwhile.
                Err(SendError::CrossRange { .. }) => piece.start,
                Err(error) => return Err(to_sql_error(error)),
            };
        }
        Ok(())
    }
}
