//! The export task: a worker reads some spans and writes their versions to one destination.

use bytes::Bytes;
use crdb_backup::{Collection, DataWriter, PendingBackup};
use crdb_keys::{Key, Span, Timestamp, layout};
use crdb_proto::kv;
use crdb_value::Result;
use prost::Message;

use super::counters::Counter;
use super::cursor::{ExportCursor, Interval};
use super::error::backup_error;
use super::plan::Checkpoint;
use crate::node::SqlNode;

/// Sent from `Version::BACKUPS` on.
#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct ExportTask {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) collection: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) pending: Bytes,
    #[prost(bool, tag = "3")]
    pub(super) revision_history: bool,
    /// The tier of the destination, unless that is the default one.
    #[prost(string, optional, tag = "4")]
    pub(super) locality: Option<String>,
    /// The spans, in key order.
    #[prost(message, repeated, tag = "5")]
    pub(super) spans: Vec<ExportSpan>,
    /// The counters in the spans, in key order.
    #[prost(message, repeated, tag = "6")]
    pub(super) counters: Vec<Counter>,
}

/// Sent from `Version::BACKUPS` on.
#[derive(Clone, Message)]
pub(super) struct ExportSpan {
    #[prost(message, required, tag = "1")]
    pub(super) span: kv::Span,
    /// Whether the previous backup covers the span, so that only its changes are needed.
    #[prost(bool, tag = "2")]
    pub(super) is_continued: bool,
}

/// A task in progress.
struct Export<'a> {
    node: &'a SqlNode,
    writer: DataWriter,
    /// The bytes after which the task ends at the next row.
    bytes_left: u64,
    /// The row of the last version.
    row: Key,
    gc_threshold: Timestamp,
}

impl Export<'_> {
    /// Writes the versions of a span. Returns the key up to which it has, which is the end of the
    /// span unless the task is full.
    async fn write(&mut self, span: Span, interval: Interval) -> Result<Key> {
        let mut cursor = ExportCursor::new(self.node, span.clone(), interval);
        while let Some(page) = cursor.next_page().await? {
            self.gc_threshold = self.gc_threshold.max(cursor.gc_threshold);
            for kv::KeyVersion { key, timestamp, value } in page {
                let row = layout::row_start(&key).unwrap_or(&key);
                if row != self.row {
                    self.row = key.slice_ref(row);
                    if self.bytes_left == 0 {
                        return Ok(self.row.clone().max(span.start));
                    }
                }
                let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
                self.bytes_left = self.bytes_left.saturating_sub(bytes as u64);
                let at = timestamp.map(Timestamp::from).unwrap_or_default();
                self.writer.add(&key, at, value.as_deref()).await.map_err(backup_error)?;
            }
            self.node.timer.yield_to_foreground().await;
        }
        Ok(span.end)
    }
}

impl SqlNode {
    /// Exports the spans of a task, or a non-empty prefix of them.
    pub(super) async fn run_export_task(&self, task: ExportTask) -> Result<Checkpoint> {
        let collection = Collection::decode(&task.collection).map_err(backup_error)?;
        let pending = PendingBackup::decode(&task.pending).map_err(backup_error)?;
        let repository = self.destinations.open(&collection).await.map_err(backup_error)?;
        let locality = task.locality.as_deref();
        let mut export = Export {
            node: self,
            writer: repository.writer(&pending, locality).await.map_err(backup_error)?,
            // The key at which a task ends is stored outside the region, so this one has no limit.
            bytes_left: locality.map_or(self.limits.backup_task_bytes, |_| u64::MAX),
            row: Key::new(),
            gc_threshold: Timestamp::ZERO,
        };
        let (interval, mut done) = (Interval::of(&pending, task.revision_history), Vec::new());
        for ExportSpan { span, is_continued } in task.spans {
            let since = interval.since.filter(|_| is_continued);
            let end = export.write(span.clone().into(), Interval { since, ..interval }).await?;
            let is_whole = end == span.end;
            done.push(kv::Span { start: span.start, end });
            if !is_whole {
                break;
            }
        }
        let mut files = export.writer.finish().await.map_err(backup_error)?;

        let start = done.first().map(|it| it.start.clone()).unwrap_or_default();
        let bounds = Span::new(start, done.last().map(|it| it.end.clone()).unwrap_or_default());
        let mut counters = task.counters;
        counters.retain(|it| bounds.contains_key(&it.key));
        let advanced = self.advanced_counters(&counters, interval.end).await?;
        if !advanced.is_empty() {
            let mut writer = repository.writer(&pending, locality).await.map_err(backup_error)?;
            for (key, value) in advanced {
                writer.add(&key, interval.end, Some(&value)).await.map_err(backup_error)?;
            }
            files.extend(writer.finish().await.map_err(backup_error)?);
        }
        if locality.is_some() {
            // A file's first and last keys hold values of rows, and the manifest is elsewhere.
            files.iter_mut().for_each(|file| file.span = bounds.clone());
        }
        let files = files.iter().map(|file| file.encode()).collect();
        Ok(Checkpoint { spans: done, files, gc_threshold: export.gc_threshold.into() })
    }
}
