//! The export task: a worker reads some spans and writes their versions to one destination.

use bytes::Bytes;
use crdb_backup::{Collection, DataFile, DataWriter, PendingBackup, Repository};
use crdb_keys::{Key, Span, Timestamp, layout};
use crdb_proto::kv;
use crdb_sql_runtime::export_cursor::{ExportCursor, Interval};
use crdb_value::Result;
use prost::Message;

use super::Backups;
use super::counters::Counter;
use super::error::backup_error;
use super::plan::Checkpoint;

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
    /// Whether the span shares no file with those before it. Sent from `Version::V0_2` on.
    #[prost(bool, tag = "3")]
    pub(super) begins_file: bool,
}

/// A task in progress.
struct Export<'a> {
    backups: &'a Backups,
    task: &'a ExportTask,
    repository: Repository,
    pending: PendingBackup,
    /// Opened by the first version, so that unchanged spans cost no request to the destination.
    writer: Option<DataWriter>,
    /// The bytes after which the task ends as soon as it may.
    bytes_left: u64,
    /// The row of the last version.
    row: Key,
    gc_threshold: Timestamp,
    /// The keys that have been exported.
    done: Vec<kv::Span>,
}

impl Export<'_> {
    /// Exports spans that may share files, or a prefix of them if the task fills up.
    async fn write_files(&mut self, spans: &[ExportSpan]) -> Result<Vec<DataFile>> {
        let interval = Interval::of(&self.pending, self.task.revision_history);
        let start = spans.first().map(|it| it.span.start.clone()).unwrap_or_default();
        let mut end = start.clone();
        for ExportSpan { span, is_continued, .. } in spans {
            let since = interval.since.filter(|_| *is_continued);
            end = self.write_span(span.clone().into(), Interval { since, ..interval }).await?;
            self.done.push(kv::Span { start: span.start.clone(), end: end.clone() });
            if end != span.end {
                break;
            }
        }
        let (bounds, mut files) = (Span::new(start, end), self.finish_files().await?);

        let counters = self.task.counters.iter().filter(|it| bounds.contains_key(&it.key));
        let counters: Vec<Counter> = counters.cloned().collect();
        for (key, value) in self.backups.advanced_counters(&counters, interval.end).await? {
            self.add(&key, interval.end, Some(&value)).await?;
        }
        files.extend(self.finish_files().await?);
        if self.task.locality.is_some() {
            // A file's first and last keys hold values of rows, and the manifest is elsewhere.
            files.iter_mut().for_each(|file| file.span = bounds.clone());
        }
        Ok(files)
    }

    /// Writes the versions of a span. Returns the key up to which it has, which is the end of the
    /// span unless the task is full.
    async fn write_span(&mut self, span: Span, interval: Interval) -> Result<Key> {
        let mut cursor = ExportCursor::new(&self.backups.node, span.clone(), interval);
        while let Some(page) = cursor.next_page().await? {
            self.gc_threshold = self.gc_threshold.max(cursor.gc_threshold);
            for kv::KeyVersion { key, timestamp, value } in page {
                let row = layout::row_start(&key).unwrap_or(&key);
                if row != self.row {
                    self.row = key.slice_ref(row);
                    // The checkpoint is stored outside the region, so it must not name a row there.
                    if self.bytes_left == 0 && self.task.locality.is_none() {
                        return Ok(self.row.clone().max(span.start));
                    }
                }
                let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
                self.bytes_left = self.bytes_left.saturating_sub(bytes as u64);
                let at = timestamp.map(Timestamp::from).unwrap_or_default();
                self.add(&key, at, value.as_deref()).await?;
            }
            self.backups.node.timer.yield_to_foreground().await;
        }
        Ok(span.end)
    }

    async fn add(&mut self, key: &[u8], at: Timestamp, value: Option<&[u8]>) -> Result<()> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => {
                let opened = self.repository.writer(&self.pending, self.task.locality.as_deref());
                self.writer.insert(Box::pin(opened).await.map_err(backup_error)?)
            }
        };
        writer.add(key, at, value).await.map_err(backup_error)
    }

    async fn finish_files(&mut self) -> Result<Vec<DataFile>> {
        let Some(writer) = self.writer.take() else { return Ok(Vec::new()) };
        writer.finish().await.map_err(backup_error)
    }
}

impl Backups {
    /// Exports the spans of a task, or a non-empty prefix of them.
    pub(super) async fn run_export_task(&self, task: ExportTask) -> Result<Checkpoint> {
        let collection = Collection::decode(&task.collection).map_err(backup_error)?;
        let mut export = Export {
            backups: self,
            task: &task,
            repository: self.destinations.open(&collection).await.map_err(backup_error)?,
            pending: PendingBackup::decode(&task.pending).map_err(backup_error)?,
            writer: None,
            bytes_left: self.node.limits.backup_task_bytes,
            row: Key::new(),
            gc_threshold: Timestamp::ZERO,
            done: Vec::new(),
        };
        let groups: Vec<_> = task.spans.chunk_by(|_, next| !next.begins_file).collect();
        let mut files = Vec::new();
        for spans in groups {
            files.extend(export.write_files(spans).await?.iter().map(DataFile::encode));
            if export.bytes_left == 0 {
                break;
            }
        }
        Ok(Checkpoint { spans: export.done, files, gc_threshold: export.gc_threshold.into() })
    }
}
