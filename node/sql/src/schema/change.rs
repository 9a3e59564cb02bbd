//! One step of a schema change: its writes, their publication as a catalog version in one
//! conditional batch, and the wait until all nodes use that version.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Key, NodeId, Timestamp, layout};
use crdb_kv::SendError;
use crdb_liveness::LivenessRecord;
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::ZoneConfig;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready, select};

use crate::catalog::{Catalog, DatabaseDesc, DescState, DroppedSpan, Snapshot, TableDesc};
use crate::kv::{Batch, retry_error, sql, to_sql_error};
use crate::node::SqlNode;

/// The writes of one catalog version, computed from one snapshot.
pub(crate) struct Change {
    /// The keys to write, or to delete if the value is `None`.
    pub(crate) writes: Vec<(Key, Option<Bytes>)>,
    /// The next free descriptor id after the change.
    pub(crate) next_id: u64,
}

/// The next step of a schema change, decided from a snapshot.
pub(crate) enum Decision<T> {
    /// Publish the change and return the value.
    Publish(Change, T),
    /// Nothing to change.
    Done(T),
    /// Another change of the same object is in progress, so try again later.
    Wait,
}

impl Change {
    pub(super) fn new(snapshot: &Snapshot) -> Self {
        Self { writes: Vec::new(), next_id: snapshot.record.next_id }
    }

    pub(crate) fn take_id(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    pub(super) fn put_table(&mut self, table: &TableDesc) {
        self.writes.push((layout::descriptor_key(table.id), Some(table.encode())));
    }

    pub(super) fn put_database(&mut self, database: &DatabaseDesc) {
        self.writes.push((layout::descriptor_key(database.id), Some(database.encode())));
    }

    pub(super) fn set_name(&mut self, parent: u64, name: &str, id: Option<u64>) {
        let value = id.map(|id| Bytes::copy_from_slice(&id.to_be_bytes()));
        self.writes.push((layout::namespace_key(parent, name), value));
    }

    /// Stores the zone configuration of an object.
    pub(super) fn put_zone(&mut self, id: u64, config: &ZoneConfig) {
        self.writes.push((layout::zone_config_key(id), Some(config.encode().into())));
    }

    /// Removes the zone configuration of an object, if it has one.
    pub(super) fn drop_zone(&mut self, snapshot: &Snapshot, id: u64) {
        if snapshot.zones.is_stored(id) {
            self.writes.push((layout::zone_config_key(id), None));
        }
    }

    pub(super) fn drop_rows(&mut self, table: u64, index: Option<u64>, now: u64) {
        let entry = DroppedSpan { id: self.take_id(), table, index, dropped_nanos: now };
        self.writes.push((layout::dropped_span_key(entry.id), Some(entry.encode())));
    }
}

pub(super) fn mark_table(
    table: &TableDesc,
    state: DescState,
    snapshot: &Snapshot,
    now: u64,
) -> TableDesc {
    TableDesc { state, modified: snapshot.version() + 1, modified_nanos: now, ..table.clone() }
}

/// Returns the error for a schema change that timed out waiting for `nodes`.
fn wait_timeout(version: u64, nodes: &[NodeId]) -> SqlError {
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    SqlError::new(
        SqlState::LOCK_NOT_AVAILABLE,
        format!(
            "schema change is waiting for {} to adopt catalog version {version}",
            names.join(", ")
        ),
    )
    .with_hint(
        "A statement of that node still uses the previous version, or the node is slow. The schema \
         change goes on in the background once the node has adopted the version.",
    )
}

/// Returns the error for a schema change that timed out waiting for another one.
fn concurrent_change_error() -> SqlError {
    SqlError::new(
        SqlState::LOCK_NOT_AVAILABLE,
        "another schema change of the same object is under way",
    )
    .with_hint("Repeat the statement after that change has finished.")
}

impl Catalog {
    /// Computes a change from the newest snapshot and publishes it, retrying if another change wins
    /// the race. Returns the value of `decide` and the catalog version at which it holds.
    pub(crate) async fn change<T>(
        &self,
        mark: u64,
        mut decide: impl FnMut(&Snapshot, u64) -> Result<Decision<T>>,
    ) -> Result<(T, u64)> {
        let started = self.clock.wall_nanos();
        let mut tries = 0;
        while tries < self.limits.schema_change_tries {
            self.adopt_latest().await?;
            let snapshot = self.pin().await?;
            let now = self.clock.wall_nanos();
            let (change, value) = match decide(&snapshot, now)? {
                Decision::Done(value) => return Ok((value, snapshot.version())),
                Decision::Wait => {
                    drop(snapshot);
                    if self.elapsed_since(started) > self.limits.schema_change_wait {
                        return Err(concurrent_change_error());
                    }
                    self.pause(started).await;
                    continue;
                }
                Decision::Publish(change, value) => (change, value),
            };
            let version = snapshot.version() + 1;
            if self.publish(snapshot, change, mark).await? {
                self.adopt_latest().await?;
                return Ok((value, version));
            }
            tries += 1;
        }
        Err(retry_error("too many concurrent schema changes"))
    }

    /// Writes a change, and returns false if the catalog has changed since `snapshot`. An ambiguous
    /// result is resolved through the version record, which lists the marks of recent changes.
    async fn publish(&self, snapshot: Arc<Snapshot>, change: Change, mark: u64) -> Result<bool> {
        self.check_size(&change)?;
        let record = snapshot.record.successor(mark, change.next_id).encode();
        let mut unknown = None;
        for _ in 0..self.limits.schema_change_sends {
            let mut batch = Batch::new();
            batch.conditional_put(
                layout::catalog_version_key(),
                record.clone(),
                Some(snapshot.record_bytes.clone()),
            );
            for (key, value) in &change.writes {
                match value {
                    Some(value) => batch.put(key.clone(), value.clone()),
                    None => batch.delete(key.clone()),
                }
            }
            match self.kv.send(batch, None, Some(snapshot.deadline())).await {
                Ok(_) => return Ok(true),
                Err(SendError::ConditionFailed { actual, .. }) => {
                    let found = actual
                        .map(|bytes| crate::catalog::VersionRecord::decode(&bytes))
                        .transpose()?;
                    return match found {
                        Some(found) if found.recent.contains(&mark) => Ok(true),
                        // After this many later changes, the mark may have dropped out of the
                        // record.
                        Some(found)
                            if unknown.is_some() && found.version > snapshot.version() + 60 =>
                        {
                            Err(to_sql_error(SendError::Ambiguous {
                                message: "the schema change may have taken effect".to_owned(),
                            }))
                        }
                        _ => Ok(false),
                    };
                }
                // Resending the conditional batch resolves the ambiguity: either the first was
                // applied and its mark is found, or the second is applied, never both.
                Err(error @ SendError::Ambiguous { .. }) => unknown = Some(error),
                Err(error) => match unknown {
                    None => return Err(to_sql_error(error)),
                    Some(_) => self.pause(self.clock.wall_nanos()).await,
                },
            }
        }
        Err(to_sql_error(unknown.unwrap_or(SendError::Ambiguous {
            message: "the schema change may have taken effect".to_owned(),
        })))
    }

    /// Checks the size of a change, which must fit in one raft command.
    fn check_size(&self, change: &Change) -> Result<()> {
        let size = |(key, value): &(Key, Option<Bytes>)| {
            key.len() + value.as_ref().map_or(0, |value| value.len())
        };
        let bytes: usize = change.writes.iter().map(size).sum();
        let most = self.limits.schema_change_bytes;
        if bytes <= most {
            return Ok(());
        }
        let message = format!(
            "the descriptors that the schema change writes are {bytes} bytes, more than the limit \
             of {most}"
        );
        Err(SqlError::new(SqlState::PROGRAM_LIMIT, message)
            .with_hint("Change fewer tables at once, or shorten their defaults."))
    }

    pub(super) fn elapsed_since(&self, started: u64) -> Duration {
        Duration::from_nanos(self.clock.wall_nanos().saturating_sub(started))
    }

    /// Sleeps between polls of a wait that began at `started`. The interval grows with the wait, so
    /// that a long wait causes little load.
    pub(super) async fn pause(&self, started: u64) {
        let pause = self.limits.schema_change_poll_interval.max(self.elapsed_since(started) / 16);
        self.timer.sleep(pause).await;
    }

    /// Waits until no node can use a catalog older than `version`. `adopted` completes when that is
    /// likely, and triggers an early check. A node is ignored once its liveness record has been
    /// expired for longer than the maximum clock offset.
    pub(crate) async fn wait_for_version(
        &self,
        version: u64,
        adopted: BoxFuture<'_, ()>,
    ) -> Result<()> {
        let started = self.clock.wall_nanos();
        let mut adopted = adopted.fuse();
        loop {
            select(&mut adopted, pin!(self.pause(started))).await;
            let mut batch = Batch::new();
            batch.scan(&layout::liveness_record_span(), 0, 0, false);
            let rows = sql(self.kv.send(batch, None, None).await)?.page(0)?.all_rows()?;
            let now = self.clock.now();
            let offset = crdb_keys::nanos(self.clock.max_offset());
            let mut behind = Vec::new();
            for row in rows {
                let record = LivenessRecord::decode(&row.value).map_err(|error| {
                    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, error.to_string())
                })?;
                let lapsed: Timestamp = record.expiration.add_nanos(offset);
                if now <= lapsed && record.min_catalog_version_in_use < version {
                    behind.push(record.node);
                }
            }
            if behind.is_empty() {
                return Ok(());
            }
            if self.elapsed_since(started) > self.limits.schema_change_wait {
                return Err(wait_timeout(version, &behind));
            }
        }
    }
}

impl SqlNode {
    /// Asks all nodes to adopt `version`, and waits until none can use an older one.
    pub(super) async fn wait_for_adoption(&self, version: u64) -> Result<()> {
        let autocommit = || ready(()).boxed();
        let adopted = self.peers().map_or_else(autocommit, |peers| peers.adopt_catalog(version));
        self.catalog().wait_for_version(version, adopted).await
    }
}
