//! The counters of sequences, which a backup reads later than its rows.
//!
//! `nextval` is no part of its transaction, which may commit at a timestamp below that of the
//! increment. A counter as of the end time may then be behind a row of the backup, and the restored
//! sequence would repeat a value. So counters are exported after all rows, and one that has
//! advanced is stored with its later value. That can only leave a gap. A counter that a restart or
//! a drop has deleted meanwhile is stored with its last value.

use bytes::Bytes;
use crdb_keys::{Key, Timestamp, layout, nanos};
use crdb_sql_catalog::{CatalogData, SequenceDesc};
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_sql_runtime::sequences::decode_counter;
use crdb_value::Result;
use prost::Message;

use super::Backups;

/// The counter of a sequence. Sent from `Version::BACKUPS` on.
#[derive(Clone, Message)]
pub(super) struct Counter {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Key,
    #[prost(bool, tag = "2")]
    descends: bool,
}

impl Counter {
    pub(super) fn of(sequence: &SequenceDesc) -> Self {
        Self { key: sequence.counter_key(), descends: sequence.increment < 0 }
    }

    /// Whether a sequence of `catalog` still draws from it.
    fn is_in(&self, catalog: &CatalogData) -> bool {
        let owner = layout::parse_table_key(&self.key).and_then(|it| catalog.sequence_by_id(it.0));
        owner.is_some_and(|it| it.counter_key() == self.key)
    }
}

impl Backups {
    /// Returns the keys and later values of the counters that have advanced shortly after `end`.
    pub(super) async fn advanced_counters(
        &self,
        counters: &[Counter],
        end: Timestamp,
    ) -> Result<Vec<(Key, Bytes)>> {
        if counters.is_empty() {
            return Ok(Vec::new());
        }
        let batch = || {
            let mut batch = Batch::new();
            counters.iter().for_each(|it| batch.get(it.key.clone()));
            batch
        };
        // No transaction can write at `end` any more once that is a closed timestamp.
        let latest = end.add_nanos(nanos(self.node.limits.backup_counter_lookahead));
        let later = Some(latest).filter(|it| *it < self.node.clock.now());
        let mut before = sql(self.node.kv.send(batch(), Some(end), None).await)?;
        let mut after = sql(self.node.kv.send(batch(), later, None).await)?;
        self.node.catalog().adopt_latest().await?;
        let catalog = self.node.catalog().pin().await?.data();
        let mut advanced = Vec::new();
        for (at, counter) in counters.iter().enumerate() {
            let value = match after.value(at)? {
                None if !counter.is_in(&catalog) => {
                    self.node
                        .last_value(&counter.key, end, latest.min(self.node.clock.now()))
                        .await?
                }
                value => value,
            };
            let Some(value) = value else { continue };
            let change =
                decode_counter(Some(&value))? - decode_counter(before.value(at)?.as_deref())?;
            if change != 0 && (change < 0) == counter.descends {
                advanced.push((counter.key.clone(), value));
            }
        }
        Ok(advanced)
    }
}
