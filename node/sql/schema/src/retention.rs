//! Keeps rows under their zone configuration from before they are written until they are garbage
//! collected.
//!
//! ```text
//! DROP TABLE, DROP DATABASE ─▶ retain the whole table ──────┐
//! an index is replaced      ─▶ retain its partitions ───────┼─▶ no version is left ─▶ release
//! a copy begins             ─▶ retain the new partitions    │
//!     wait until their ranges are in place, copy ── fails ──┘
//!                                                └─ succeeds ─▶ release: the keys are live
//! ```
//!
//! Keys that would have the same configuration without a [`Retained`] record get no record.
//!
//! Invariants:
//! 1. Keys are retained in the same catalog version that removes them from their table.
//! 2. Keys are released only after their ranges report that they hold no version and no intent
//!    there. Elapsed time proves nothing, because garbage collection may be late.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_allocator::{SpanConfigs, StoreInfo, recovered_replica};
use crdb_keys::{Span, layout};
use crdb_settings::Version;
use crdb_sql_catalog::{CatalogData, Retained, TableDesc, ZoneObject};
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::jobs::ClaimedJob;
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_runtime::ranges::{self, RangeInfo};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{NamedZone, PRIMARY_INDEX_SUBZONE, ZoneConfig, ZoneConfigs};
use futures::future::join_all;

use super::SchemaChanger;
use super::change::{Change, Decision};

impl Change {
    /// Retains the keys of a table that this change drops. If the cluster version does not support
    /// that (`retains` is false), removes the table's zone configurations instead.
    pub(super) fn drop_table_zones(
        &mut self,
        snapshot: &Snapshot,
        table: &Arc<TableDesc>,
        retains: bool,
    ) {
        let mut paths = ZoneObject::table_and_subzones(table).map(|object| object.path());
        if !retains {
            paths.for_each(|path| self.drop_zone(snapshot, path.id()));
        } else if paths.any(|path| snapshot.zones.source(&path) != NamedZone::Default.id()) {
            let record = Retained { whole_table: true, ..self.new_record(snapshot, table) };
            self.put_retained(&record);
            // Derived configurations go with the descriptor.
            for path in ZoneObject::table_and_subzones(table).map(|it| it.path()) {
                let is_whole = path.id() == table.id && snapshot.zones.is_derived(table.database);
                if is_whole || snapshot.zones.is_derived(path.id()) {
                    let config = ZoneConfig {
                        owner: None,
                        global_reads: None,
                        ..snapshot.zones.effective(&path)
                    };
                    self.put_zone(path.id(), &config);
                }
            }
        }
    }

    /// Retains the keys of the partitions of `rows` under copies of their configurations in
    /// `zones`. The ids of the copies are allocated from `owner`, the descriptor that this change
    /// stores.
    pub(super) fn retain_partitions(
        &mut self,
        catalog: &CatalogData,
        (rows, zones): (&TableDesc, &ZoneConfigs),
        owner: &mut TableDesc,
        writable_until: u64,
    ) {
        let original = Arc::new(rows.clone());
        let inherited = zones.source(&ZoneObject::Index(Arc::clone(&original)).path());
        if original.partition_zones().iter().all(|(_, it)| zones.source(&it.path()) == inherited) {
            return;
        }
        let last_id = &mut owner.primary.partitioning.last_id;
        let (mut copy, mut numbers) = (rows.clone(), BTreeMap::new());
        for partition in &mut copy.primary.partitioning.partitions {
            *last_id = (*last_id).max(PRIMARY_INDEX_SUBZONE) + 1;
            numbers.insert(partition.id, *last_id);
            partition.id = *last_id;
            partition.parent = partition.parent.and_then(|parent| numbers.get(&parent).copied());
        }
        let record = Retained { writable_until, ..self.new_record(catalog, &copy) };
        for (from, to) in
            ZoneObject::partitions(&original).zip(ZoneObject::partitions(&record.table))
        {
            if let Some(config) = zones.own(from.path().id()) {
                self.put_zone(to.path().id(), &ZoneConfig { owner: None, ..config });
            }
        }
        self.put_retained(&record);
    }

    /// Retains the keys of the secondary indexes of `keys` that have a zone configuration of their
    /// own.
    pub(super) fn retain_index_zones(&mut self, catalog: &CatalogData, keys: &TableDesc) {
        if catalog.has_index_zones(keys) {
            let record = self.new_record(catalog, keys);
            self.put_retained(&record);
        }
    }

    pub(super) fn new_record(&mut self, catalog: &CatalogData, table: &TableDesc) -> Retained {
        let database_name =
            catalog.database_of(table).map(|it| it.name.clone()).unwrap_or_default();
        Retained::new(self.take_id(), table, database_name)
    }

    pub fn put_retained(&mut self, record: &Retained) {
        self.writes.push((layout::retained_key(record.id), Some(record.encode())));
    }

    /// Records that the keys to which a table was being copied get no write after `until`.
    pub(super) fn end_copy(&mut self, catalog: &CatalogData, table: u64, until: u64) {
        if let Some(target) = catalog.copy_target(table) {
            self.put_retained(&Retained { writable_until: until, ..target.clone() });
        }
    }

    /// Removes the records `ids`, and the zone configurations that only they needed.
    pub fn release(&mut self, snapshot: &Snapshot, ids: &[u64]) {
        let ids: BTreeSet<u64> = ids.iter().copied().collect();
        let (released, kept): (Vec<_>, Vec<_>) =
            snapshot.retained.iter().partition(|record| ids.contains(&record.id));
        let needed: BTreeSet<u64> =
            kept.iter().flat_map(|it| [it.table.id, it.table.database]).collect();
        let mut unused = BTreeSet::new();
        for Retained { id, table, .. } in released {
            self.writes.push((layout::retained_key(*id), None));
            let table_is_needed =
                snapshot.table_by_id(table.id).is_some() || needed.contains(&table.id);
            let objects = ZoneObject::table_and_subzones(table);
            // A record without a primary index stands for dropped secondary indexes.
            let is_own = |it: &ZoneObject| match it {
                ZoneObject::SecondaryIndex(..) => table.primary.id == Retained::NO_PRIMARY_INDEX,
                it => it.partition().is_some(),
            };
            let objects = objects.filter(|it| is_own(it) || !table_is_needed);
            unused.extend(objects.map(|object| object.path().id()));
            if !snapshot.has_database(table.database) && !needed.contains(&table.database) {
                unused.insert(table.database);
            }
        }
        unused.into_iter().for_each(|id| self.drop_zone(snapshot, id));
    }

    /// The zone configurations as they are after this change.
    pub(super) fn zones_after(&self, catalog: &CatalogData) -> Result<ZoneConfigs> {
        let mut zones: BTreeMap<_, _> =
            catalog.zones.stored().map(|(id, it)| (id, it.clone())).collect();
        for (key, value) in &self.writes {
            let Some(id) = layout::parse_zone_config_key(key) else { continue };
            let config = value.as_deref().map(ZoneConfig::decode).transpose();
            match config.map_err(|error| SqlError::internal(error.to_string()))? {
                Some(config) => zones.insert(id, config),
                None => zones.remove(&id),
            };
        }
        Ok(zones.into_iter().collect())
    }
}

impl SchemaChanger {
    /// Whether the cluster version supports retained keys.
    pub(super) async fn may_retain(&self) -> Result<bool> {
        self.node.has_version(Version::CLEANUP).await
    }

    /// Releases some of the retained keys whose rows were collected.
    pub(super) async fn release_collected(&self) -> Result<()> {
        let catalog = self.node.catalog().pin().await?.data();
        let now = self.node.clock.wall_nanos();
        let mut due: Vec<_> =
            catalog.retained.iter().filter(|it| it.writable_until < now).collect();
        if due.is_empty() {
            return Ok(());
        }
        // Start at a random record, so that records with a long gc.ttlseconds do not starve the
        // others.
        let start = usize::try_from(self.node.env.random_u64() % due.len() as u64).unwrap_or(0);
        due.rotate_left(start);
        let spans = catalog.retained_spans();
        let probe = async |id: u64| {
            for span in spans.get(&id).into_iter().flatten() {
                // An unavailable range is checked again by a later call.
                ranges::is_empty(&self.node, span).await.ok().filter(|empty| *empty)?;
            }
            Some(id)
        };
        let ids: Vec<u64> =
            due.iter().take(self.node.limits.retained_probes).map(|it| it.id).collect();
        let collected: Vec<u64> =
            join_all(ids.into_iter().map(probe)).await.into_iter().flatten().collect();
        if collected.is_empty() {
            return Ok(());
        }
        let release = |snapshot: &Snapshot, _| {
            let mut change = Change::new(snapshot);
            change.release(snapshot, &collected);
            Ok(if change.writes.is_empty() {
                Decision::Done(())
            } else {
                Decision::Publish(change, ())
            })
        };
        self.change_catalog(release).await.map(drop)
    }

    /// Waits until the index to which the rows of `old` will be copied has no replica on a node
    /// that its partitions exclude.
    pub(super) async fn wait_for_placement(
        &self,
        old: &TableDesc,
        renewed: &mut u64,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let mut wait =
            PlacementWait::new(&self.node, &self.node.catalog().pin().await?.data(), old.id);
        while !wait.is_done(&self.node).await? {
            cancel.check()?;
            self.renew_rewrite(old, renewed).await?;
            self.node.catalog().pause(wait.progressed).await;
        }
        Ok(())
    }

    /// Like [`Self::wait_for_placement`], for the planned indexes and the second layout of a table.
    pub(super) async fn place_new_indexes(
        &self,
        job: &mut ClaimedJob<'_>,
        catalog: &CatalogData,
        table: &TableDesc,
    ) -> Result<()> {
        let mut wait = PlacementWait::new(&self.node, catalog, table.id);
        while !wait.is_done(&self.node).await? {
            "waiting for the new ranges to reach their zones"
                .clone_into(&mut job.record.running_status);
            job.checkpoint().await?;
            self.node.jobs.pause_job(wait.progressed).await;
        }
        Ok(())
    }
}

/// A wait for the ranges of new keys to reach the nodes that their partitions allow. They are still
/// empty, so they move quickly.
pub(super) struct PlacementWait {
    table: u64,
    configs: SpanConfigs,
    /// The spans that are not in place, each with its partition.
    left: Vec<(Span, ZoneObject)>,
    /// The time at which a span last reached its place.
    progressed: u64,
}

impl PlacementWait {
    fn new(node: &NodeRuntime, catalog: &CatalogData, table: u64) -> Self {
        let mut left = catalog
            .copy_target(table)
            .map(|target| target.table.partition_zones())
            .unwrap_or_default();
        left.retain(|(_, partition)| partition.nearest_configured(catalog).partition().is_some());
        left.extend(catalog.table_by_id(table).into_iter().flat_map(|it| it.planned_index_zones()));
        let rewrite = catalog.table_by_id(table).and_then(|it| it.elements.rewrite.as_ref());
        let layout = rewrite.and_then(|it| it.layout().ok());
        if let Some(layout) = layout.filter(|it| it.primary.partitioning.partitions.is_empty()) {
            let indexes = layout.elements.indexes.iter().map(|it| it.id).chain([layout.primary.id]);
            left.extend(
                indexes.map(|id| {
                    (layout::index_span(table, id), ZoneObject::Index(Arc::clone(&layout)))
                }),
            );
        }
        Self::of_spans(node, catalog, table, left)
    }

    /// Creates a wait for some spans of a table.
    pub(super) fn of_spans(
        node: &NodeRuntime,
        catalog: &CatalogData,
        table: u64,
        left: Vec<(Span, ZoneObject)>,
    ) -> Self {
        Self { table, configs: catalog.span_configs(), left, progressed: node.clock.wall_nanos() }
    }

    /// Waits until the spans are in place.
    pub(super) async fn run(mut self, node: &NodeRuntime) -> Result<()> {
        while !self.is_done(node).await? {
            node.catalog().pause(self.progressed).await;
        }
        Ok(())
    }

    /// Checks once. Fails with 55P03 if nothing has moved for `placement_wait`.
    pub(super) async fn is_done(&mut self, node: &NodeRuntime) -> Result<bool> {
        let Some(peers) = node.peers().filter(|_| !self.left.is_empty()) else { return Ok(true) };
        let (ranges, stores) =
            (ranges::load(node, &layout::table_span(self.table), false).await?, peers.stores());
        let before = self.left.len();
        self.left.retain(|(span, _)| !is_placed(span, &ranges, &stores, &self.configs));
        let Some((_, partition)) = self.left.first() else { return Ok(true) };
        if self.left.len() < before {
            self.progressed = node.clock.wall_nanos();
        } else if node.catalog().elapsed_since(self.progressed) > node.limits.placement_wait {
            return Err(not_placed_error(partition));
        }
        Ok(false)
    }
}

/// Whether rows that are written to `span` reach only allowed stores. If no store is allowed, the
/// replicas stay where they are, and there is nothing to wait for, unless a recovery has put one
/// there: such a range refuses rows.
pub fn is_placed(
    span: &Span,
    ranges: &[RangeInfo],
    stores: &[StoreInfo],
    configs: &SpanConfigs,
) -> bool {
    let config = configs.at(&span.start);
    if !config.excludes_stores() {
        return true;
    }
    let allowed = |id: u32| stores.iter().any(|it| it.store_id.get() == id && config.allows(it));
    let first = ranges.partition_point(|range| *range.end() <= span.start);
    let mut ranges = ranges.iter().skip(first).take_while(|range| range.overlaps(span));
    if !stores.iter().any(|it| !it.decommissioning && config.allows_voter(it)) {
        let mut recovered = ranges.filter_map(|range| recovered_replica(&range.descriptor));
        return recovered.all(|it| allowed(it.store_id));
    }
    ranges.all(|range| {
        range.status.is_some() && range.descriptor.replicas.iter().all(|it| allowed(it.store_id))
    })
}

fn not_placed_error(object: &ZoneObject) -> SqlError {
    let partition = object.partition().map(|it| format!("partition \"{}\" of ", it.name));
    let (partition, table) =
        (partition.unwrap_or_default(), object.table().map_or("", |it| &it.name));
    let message = format!(
        "the ranges for {partition}table \"{table}\" have not reached the nodes \
         that its constraints allow"
    );
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
        .with_detail("No row was copied, because it would have been stored on other nodes.")
        .with_hint("The table is unchanged; repeat the statement when these nodes are live.")
}

#[cfg(test)]
mod tests {
    use crdb_allocator::{Conjunction, Constraint, RECOVERY_GENERATION_STEP, SpanConfig};
    use crdb_keys::NodeId;
    use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};

    use super::*;

    #[test]
    fn without_an_allowed_store_only_a_recovered_range_is_awaited() {
        let eu = Constraint { prohibited: false, key: "region".into(), value: "eu".into() };
        let constraints = vec![Conjunction { replicas: None, constraints: vec![eu] }];
        let configs = SpanConfigs::new(SpanConfig { constraints, ..SpanConfig::default() }, []);
        let span = layout::table_span(100);
        let is_placed = |replica_id| {
            let descriptor = RangeDescriptor {
                start_key: span.start.clone(),
                end_key: span.end.clone(),
                replicas: vec![ReplicaDescriptor { store_id: 1, replica_id, ..Default::default() }],
                ..RangeDescriptor::default()
            };
            let ranges = [RangeInfo { descriptor, status: None }];
            is_placed(&span, &ranges, &[StoreInfo::empty(NodeId(1))], &configs)
        };
        assert_eq!([1, RECOVERY_GENERATION_STEP].map(is_placed), [true, false]);
    }
}
