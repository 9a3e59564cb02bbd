//! The task that loads pieces: it reads the rows from the backup, gives them their new ids, and
//! writes them at the present time. Running it again writes the same values.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_backup::{Collection, ReadPlan, Row, RowReader};
use crdb_keys::{Key, Span, layout};
use crdb_proto::kv;
use crdb_settings::RESTORE_MAX_RATE;
use crdb_sql_catalog::encoding::remap_row_value;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::{Result, SqlError, SqlState};
use futures::future::join;
use prost::Message;
use sha2::{Digest as _, Sha256};

use super::keys::{KeyMove, Rekeyer};
use super::writer::{Attempt, LeasedWriter};
use crate::Backups;
use crate::error::backup_error;

/// A task that loads a group of pieces. Sent from `Version::BACKUPS` on.
#[derive(Message)]
#[prost(skip_debug)]
pub(crate) struct LoadTask {
    #[prost(message, required, tag = "1")]
    pub(super) attempt: Attempt,
    /// The encoded collection, with its secrets.
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) collection: Bytes,
    /// The encoded read plan.
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) files: Bytes,
    #[prost(message, required, tag = "4")]
    pub(super) keys: KeyMove,
    /// The group's new keys, if they are to be read back and compared.
    #[prost(message, optional, tag = "5")]
    pub(super) verified: Option<kv::Span>,
    /// The tables after the first. Sent from `Version::V0_2` on.
    #[prost(message, repeated, tag = "6")]
    pub(super) more_keys: Vec<KeyMove>,
}

/// The keys and bytes that a task has written. Sent from `Version::BACKUPS` on.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Loaded {
    #[prost(uint64, tag = "1")]
    pub(super) rows: u64,
    #[prost(uint64, tag = "2")]
    pub(super) bytes: u64,
}

/// A digest of keys and values in their order.
#[derive(Default)]
struct Fingerprint(Sha256);

impl Fingerprint {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        for part in [key, value] {
            self.0.update((part.len() as u64).to_be_bytes());
            self.0.update(part);
        }
    }
}

/// The rows of a task under their new ids, a batch at a time.
struct Batches<'a> {
    reader: RowReader,
    /// The rest of the reader's last window.
    window: std::vec::IntoIter<Row>,
    /// The tables by their old ids.
    tables: BTreeMap<u64, (&'a KeyMove, Rekeyer)>,
    batch_bytes: usize,
    loaded: Loaded,
    fingerprint: Option<Fingerprint>,
}

impl Batches<'_> {
    /// Returns the next batch, which is empty at the end.
    async fn next(&mut self) -> Result<Vec<(Key, Bytes)>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < self.batch_bytes {
            let Some(Row { key, value, .. }) = self.window.next() else {
                if !batch.is_empty() {
                    break;
                }
                let Some(rows) = self.reader.next_batch().await.map_err(backup_error)? else {
                    break;
                };
                self.window = rows.into_iter();
                continue;
            };
            // The keys between two pieces belong to indexes or tables that are not restored.
            let owner = layout::parse_table_key(&key).and_then(|(table, index, _)| {
                self.tables.get(&table).filter(|(keys, _)| keys.indexes.contains(&index))
            });
            let Some((KeyMove { enums, .. }, forward)) = owner else { continue };
            let key = forward.key(&key)?;
            let value = if enums.is_empty() { value } else { remap_row_value(&value, enums)? };
            self.fingerprint.iter_mut().for_each(|it| it.add(&key, &value));
            bytes += key.len() + value.len();
            batch.push((key, value));
        }
        self.loaded.rows += batch.len() as u64;
        self.loaded.bytes += bytes as u64;
        Ok(batch)
    }
}

impl Backups {
    /// Runs a task that loads a group of pieces.
    pub(crate) async fn run_load_task(&self, task: LoadTask) -> Result<Loaded> {
        let collection = Collection::decode(&task.collection).map_err(backup_error)?;
        let repository = self.destinations.open(&collection).await.map_err(backup_error)?;
        let tables = task.more_keys.iter().chain([&task.keys]);
        let mut batches = Batches {
            reader: repository.rows(ReadPlan::decode(&task.files).map_err(backup_error)?),
            window: Vec::new().into_iter(),
            tables: tables.map(|it| (it.from, (it, it.forward()))).collect(),
            batch_bytes: self.node.limits.restore_batch_bytes,
            loaded: Loaded::default(),
            fingerprint: task.verified.is_some().then(Fingerprint::default),
        };
        let mut writer = LeasedWriter::new(&self.node, task.attempt);
        let mut batch = batches.next().await?;
        while !batch.is_empty() {
            self.wait_for_restore_rate(&batch).await;
            // The next batch is read while this one is replicated.
            let (written, next) = join(writer.write(&batch), batches.next()).await;
            batch = next?;
            written?;
        }
        if let Some((span, expected)) = task.verified.clone().zip(batches.fingerprint)
            && self.fingerprint(span.into()).await?.0.finalize() != expected.0.finalize()
        {
            let name = &task.keys.name;
            let others = if task.more_keys.is_empty() { "" } else { " or the tables after it" };
            let message =
                format!("the restored rows of \"{name}\"{others} differ from those of the backup");
            return Err(SqlError::new(SqlState::DATA_CORRUPTED, message));
        }
        Ok(batches.loaded)
    }

    /// Waits until `restore.max_rate` allows this node to write a batch.
    async fn wait_for_restore_rate(&self, batch: &[(Key, Bytes)]) {
        let bytes = batch.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        loop {
            let rate = self.node.settings.get(RESTORE_MAX_RATE).0;
            let admitted =
                self.restore_limiter.lock().admit(bytes, rate, self.node.clock.wall_nanos());
            let Err(wait) = admitted else { return };
            // The setting may change meanwhile.
            self.node.timer.sleep(wait.min(self.node.limits.job_renewal_interval)).await;
        }
    }

    async fn fingerprint(&self, span: Span) -> Result<Fingerprint> {
        let (mut spans, mut fingerprint) = (vec![span], Fingerprint::default());
        while let Some(span) = spans.pop() {
            let mut batch = Batch::new();
            batch.scan(&span, self.node.limits.scan_rows, self.node.limits.scan_bytes, false);
            for row in
                sql(self.node.kv.send(batch, None, None).await)?.page(0)?.into_rows(&mut spans)
            {
                fingerprint.add(&row.key, &row.value);
            }
        }
        Ok(fingerprint)
    }
}
