//! One step of a schema change: its writes, and their publication as a catalog version in one
//! conditional batch.

use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_kv::SendError;
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::elements::Elements;
use crdb_sql_catalog::{ChangedKeys, DatabaseDesc, DescState, DroppedSpan, SchemaDesc, TableDesc};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::catalog_cache::{Catalog, Snapshot};
use crdb_sql_runtime::jobs::{DroppedKeys, JobKind, JobRecord, JobWrite};
use crdb_sql_runtime::kv::{Batch, retry_error, to_sql_error};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::ZoneConfig;

use super::SchemaChanger;

/// The writes of one catalog version, computed from one snapshot.
pub struct Change {
    /// The keys to write, or to delete if the value is `None`.
    pub writes: Vec<(Key, Option<Bytes>)>,
    /// The next free descriptor id after the change.
    pub next_id: u64,
    /// The number of ids that the change has taken.
    pub(super) ids_taken: u64,
    /// The keys that become garbage.
    pub(super) dropped: Vec<DroppedKeys>,
    /// The records of the jobs that the change starts or advances.
    pub jobs: Vec<JobWrite>,
    /// A type of a written table that needs `Version::V0_2`.
    new_types: Option<&'static str>,
}

/// The OIDs of the system's own relations, which no descriptor gets as its id.
const SYSTEM_OIDS: std::ops::Range<u64> = 800..16_384;

/// The next step of a schema change, decided from a snapshot.
pub(crate) enum Decision<T> {
    /// Publish the change and return the value.
    Publish(Change, T),
    /// Nothing to change.
    Done(T),
    /// Another change of the same object is in progress, so try again later.
    Wait,
    /// Like `Wait`, for the changes of these tables. A change that can be part of a transaction
    /// must name them, because they may be waiting for that transaction.
    WaitFor(Vec<u64>),
}

pub(super) fn write_size((key, value): &(Key, Option<Bytes>)) -> usize {
    key.len() + value.as_ref().map_or(0, Bytes::len)
}

impl Change {
    pub fn new(snapshot: &Snapshot) -> Self {
        Self {
            writes: Vec::new(),
            next_id: snapshot.record.next_id,
            ids_taken: 0,
            dropped: Vec::new(),
            jobs: Vec::new(),
            new_types: None,
        }
    }

    pub(super) fn changed_keys(&self) -> ChangedKeys {
        let keys = || self.writes.iter().map(|(key, _)| key);
        let spans = [layout::zone_config_span(), layout::retained_span()];
        ChangedKeys {
            descriptors: keys().filter_map(|key| layout::parse_descriptor_key(key)).collect(),
            zones: keys().any(|key| spans.iter().any(|span| span.contains_key(key))),
        }
    }

    /// Returns the bytes of the keys and values to write.
    pub(super) fn size(&self) -> usize {
        self.writes.iter().map(write_size).sum()
    }

    /// Checks the size of the descriptors that are written together.
    pub(super) fn check_size(bytes: usize, most: usize) -> Result<()> {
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

    /// Fails if a node of the cluster may be unable to read the tables that it writes.
    pub(super) async fn check_version(&self, node: &NodeRuntime) -> Result<()> {
        match self.new_types {
            Some(what) => Box::pin(node.require_version(Version::V0_2, what)).await,
            None => Ok(()),
        }
    }

    pub fn take_id(&mut self) -> u64 {
        let id = if SYSTEM_OIDS.contains(&self.next_id) { SYSTEM_OIDS.end } else { self.next_id };
        (self.next_id, self.ids_taken) = (id + 1, self.ids_taken + 1);
        id
    }

    /// Gives the new indexes and constraints of a table their OIDs.
    pub(super) fn assign_oids(&mut self, table: &mut TableDesc) {
        let Elements { indexes, checks, foreign_keys, .. } = &mut table.elements;
        let oids =
            indexes.iter_mut().map(|it| &mut it.oid).chain(checks.iter_mut().map(|it| &mut it.oid));
        for oid in
            oids.chain(foreign_keys.iter_mut().map(|it| &mut it.oid)).filter(|oid| **oid == 0)
        {
            *oid = u32::try_from(self.take_id()).unwrap_or(u32::MAX);
        }
    }

    pub(super) fn put_table(&mut self, table: &TableDesc) {
        self.new_types = self.new_types.or_else(|| table.types_new_in_0_2());
        self.writes.push((layout::descriptor_key(table.id), Some(table.encode())));
    }

    pub(super) fn put_database(&mut self, database: &DatabaseDesc) {
        self.writes.push((layout::descriptor_key(database.id), Some(database.encode())));
    }

    /// Stores a schema other than the initial one.
    pub(super) fn put_schema(&mut self, schema: &SchemaDesc) {
        self.writes.push((layout::descriptor_key(schema.id), Some(schema.encode_descriptor())));
    }

    pub fn set_name(&mut self, parent: u64, name: &str, id: Option<u64>) {
        let value = id.map(|id| Bytes::copy_from_slice(&id.to_be_bytes()));
        self.writes.push((layout::namespace_key(parent, name), value));
    }

    /// Adds the audit event of the change.
    pub(super) fn record(&mut self, node: &NodeRuntime, event: &AuditEvent) {
        let (key, value) = event.row(node);
        self.writes.push((key, Some(value)));
    }

    /// Stores the zone configuration of an object.
    pub fn put_zone(&mut self, id: u64, config: &ZoneConfig) {
        self.writes.push((layout::zone_config_key(id), Some(config.encode().into())));
    }

    /// Removes the zone configuration of an object, if it has one.
    pub fn drop_zone(&mut self, snapshot: &Snapshot, id: u64) {
        if snapshot.zones.is_stored(id) {
            self.writes.push((layout::zone_config_key(id), None));
        }
    }

    /// Schedules the deletion of an index's keys, or of all keys of a table or sequence.
    pub(super) fn drop_rows(&mut self, table: u64, index: Option<u64>) {
        self.dropped.push(DroppedKeys { table, index });
    }

    /// Schedules the deletion of all indexes of a table's layout.
    pub(super) fn drop_layout(&mut self, layout: &TableDesc) {
        self.drop_rows(layout.id, Some(layout.primary.id));
        layout.elements.indexes.iter().for_each(|index| self.drop_rows(layout.id, Some(index.id)));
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

/// Returns the error for a schema change that timed out waiting for another one.
fn concurrent_change_error() -> SqlError {
    SqlError::new(
        SqlState::LOCK_NOT_AVAILABLE,
        "another schema change of the same object is under way",
    )
    .with_hint(
        "Repeat the statement after that change has finished. SHOW JOBS lists it if it is a job.",
    )
}

impl SchemaChanger {
    /// Records the dropped keys of a change as a job or, before `Version::INDEXES`, in the garbage
    /// list.
    pub(super) fn schedule_deletion(&self, snapshot: &Snapshot, change: &mut Change, now: u64) {
        let mut dropped = std::mem::take(&mut change.dropped);
        if self.node.settings.get(CLUSTER_VERSION) < Version::INDEXES {
            for DroppedKeys { table, index } in dropped {
                let entry = DroppedSpan { id: change.take_id(), table, index, dropped_nanos: now };
                change.writes.push((layout::dropped_span_key(entry.id), Some(entry.encode())));
            }
            return;
        }
        let Some(first) = dropped.first() else { return };
        let name = snapshot.table_by_id(first.table).map(|it| &it.name);
        let name = name.or_else(|| snapshot.sequence_by_id(first.table).map(|it| &it.name));
        let others =
            if dropped.iter().all(|it| it.table == first.table) { "" } else { " and others" };
        let description = format!(
            "delete the dropped data of {}{others}",
            name.map_or("a table", String::as_str)
        );
        dropped.sort_unstable();
        let mut job = JobRecord::new(
            self.node.env.unique_row_id(),
            JobKind::Deletion,
            description,
            "node",
            now,
        );
        (job.total, job.dropped, job.catalog_version) =
            (dropped.len() as u64, dropped, snapshot.version() + 1);
        change.jobs.push(JobWrite::create(&job));
    }

    /// Waits a moment for an online change of the same object, and fails once the wait that began
    /// at `started` has exceeded its limit.
    pub(super) async fn pause_for_change(&self, started: u64) -> Result<()> {
        if self.node.catalog().elapsed_since(started) > self.node.limits.schema_change_wait {
            return Err(concurrent_change_error());
        }
        self.node.catalog().pause(started).await;
        Ok(())
    }

    /// Computes a change from the newest snapshot and publishes it, retrying if another change wins
    /// the race. Returns the value of `decide` and the catalog version at which it holds. It
    /// ignores locks; see [`Self::change_catalog`].
    pub(super) async fn publish_change<T>(
        &self,
        mut decide: impl FnMut(&Snapshot, u64) -> Result<Decision<T>>,
    ) -> Result<(T, u64)> {
        let (catalog, mark) = (self.node.catalog(), self.node.env.random_u64());
        let started = self.node.clock.wall_nanos();
        let mut tries = 0;
        while tries < self.node.limits.schema_change_tries {
            catalog.adopt_latest().await?;
            let snapshot = catalog.pin().await?;
            let now = self.node.clock.wall_nanos();
            let (mut change, value) = match decide(&snapshot, now)? {
                Decision::Done(value) => return Ok((value, snapshot.version())),
                Decision::Wait | Decision::WaitFor(_) => {
                    drop(snapshot);
                    self.pause_for_change(started).await?;
                    continue;
                }
                Decision::Publish(change, value) => (change, value),
            };
            change.check_version(&self.node).await?;
            snapshot.check_writes_unreserved(&change.writes)?;
            self.schedule_deletion(&snapshot, &mut change, now);
            let version = snapshot.version() + 1;
            if publish(catalog, snapshot, change, mark).await? {
                catalog.adopt_latest().await?;
                return Ok((value, version));
            }
            tries += 1;
        }
        Err(retry_error("too many concurrent schema changes"))
    }
}

/// Writes a change, and returns false if it has to be decided again. An ambiguous
/// result is resolved through the version record, which lists the marks of recent changes.
async fn publish(
    catalog: &Catalog,
    snapshot: Arc<Snapshot>,
    change: Change,
    mark: u64,
) -> Result<bool> {
    // The change must fit in one raft command.
    Change::check_size(change.size(), catalog.limits.schema_change_bytes)?;
    let record = snapshot.record.successor(mark, change.next_id, change.changed_keys()).encode();
    let mut unknown = None;
    for _ in 0..catalog.limits.schema_change_sends {
        let mut batch = Batch::new();
        batch.conditional_put(
            layout::catalog_version_key(),
            record.clone(),
            Some(snapshot.record_bytes.clone()),
        );
        for job in &change.jobs {
            batch.conditional_put(job.key.clone(), job.value.clone(), job.expected.clone());
        }
        for (key, value) in &change.writes {
            match value {
                Some(value) => batch.put(key.clone(), value.clone()),
                None => batch.delete(key.clone()),
            }
        }
        match catalog.kv.send(batch, None, Some(snapshot.deadline())).await {
            Ok(_) => return Ok(true),
            Err(SendError::ConditionFailed { key, .. })
                if *key != *layout::catalog_version_key() =>
            {
                return Err(retry_error("the job has changed"));
            }
            Err(SendError::ConditionFailed { actual, .. }) => {
                let found = actual
                    .map(|bytes| crdb_sql_catalog::VersionRecord::decode(&bytes))
                    .transpose()?;
                return match found {
                    Some(found) if found.recent.contains(&mark) => Ok(true),
                    // After this many later changes, the mark may have dropped out of the
                    // record.
                    Some(found) if unknown.is_some() && found.version > snapshot.version() + 60 => {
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
            // The batch may have outlasted its deadline behind the lock of a large change.
            Err(SendError::DeadlineExceeded { .. }) if unknown.is_none() => return Ok(false),
            Err(error) => match unknown {
                None => return Err(to_sql_error(error)),
                Some(_) => catalog.pause(catalog.clock.wall_nanos()).await,
            },
        }
    }
    Err(to_sql_error(unknown.unwrap_or(SendError::Ambiguous {
        message: "the schema change may have taken effect".to_owned(),
    })))
}
