//! Checks the placement of every zone's ranges, and records the result in the residency histories.
//!
//! This module is the I/O around [`crdb_zoneconfig::residency`]. Any node may run a check at any
//! time.
//!
//! ```text
//! read ledgers ─▶ ask ranges and nodes ─▶ read catalog and changes ─▶ advance ─▶ write ledgers
//! ```
//!
//! Invariants:
//! 1. A ledger is read before the cluster is observed, and replaced only if it is unchanged, so an
//!    older observation never overwrites a newer one.
//! 2. Change records are deleted, and the time of the check is stored, only after all ledgers have
//!    been written.
//! 3. A ledger that a check does not change is not written.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_keys::{NodeId, Span, layout};
use crdb_kv::SendError;
use crdb_proto::admin::{Liveness, Membership, NodeStatus, ZoneConformance};
use crdb_settings::Version;
use crdb_sql_catalog::ZoneName;
use crdb_sql_runtime::activity::SqlPeers;
use crdb_sql_runtime::kv::{Batch, retry_error, sql};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::residency::{ChangeRecord, Check, Ledger};
use crdb_zoneconfig::{NodeReplicas, Observation, ObservedRange, Zone};
use futures::future::join_all;
use prost::Message;

use super::SchemaChanger;

/// The result of a conformance check.
#[derive(Clone, Debug)]
pub struct ConformanceReport {
    /// The time of the check, in nanoseconds since the Unix epoch.
    pub checked_at: u64,
    /// The zones, without a name if they were removed or govern only retained keys.
    pub zones: Vec<(Option<ZoneName>, ZoneConformance)>,
}

/// The stored bytes and the updated ledger of each zone, by zone id.
type Ledgers = BTreeMap<u64, (Option<Bytes>, Ledger)>;

impl SchemaChanger {
    /// Checks all zones, and reports on those that govern `names`, or on all if there are none.
    ///
    /// # Errors
    /// There is no such object, or the history cannot be read or written.
    pub async fn conformance(&self, names: &[ZoneName]) -> Result<ConformanceReport> {
        self.node.require_version(Version::PLACEMENT, "conformance reports").await?;
        for _ in 0..self.node.limits.residency_tries {
            if let Some(report) = self.check_zones(names).await? {
                return Ok(report);
            }
        }
        Err(retry_error("too many concurrent checks of the zones"))
    }

    /// Reads the residency verdicts of the last check, without making one.
    ///
    /// # Errors
    /// The history cannot be read.
    pub async fn recorded_residency(&self) -> Result<ConformanceReport> {
        let mut batch = Batch::new();
        batch.get(layout::residency_check_key());
        let checked_at = sql(self.node.kv.send(batch, None, None).await)?.value(0)?;
        let checked_at = checked_at.map(decode).transpose()?.unwrap_or(0);
        let ledgers = self.ledgers().await?.into_values().map(|(_, ledger)| ledger);
        let zones = ledgers.filter(|ledger| ledger.removed_in == 0).map(|ledger| {
            let (zone_id, residency) = (ledger.zone, Some(ledger.residency()));
            (None, ZoneConformance { zone_id, name: ledger.name, residency, ..<_>::default() })
        });
        Ok(ConformanceReport { checked_at, zones: zones.collect() })
    }

    /// Updates the residency histories. Contacts the ranges only if a zone was changed or restricts
    /// the placement of its data.
    ///
    /// # Errors
    /// The history cannot be read or written.
    pub async fn record_residency(&self) -> Result<()> {
        let zones = self.node.catalog().pin().await?.data().zones_in_force();
        let due = zones.iter().any(|(_, zone)| zone.config.excludes_stores())
            || !self.records::<ChangeRecord>(layout::zone_change_span()).await?.is_empty()
            || self.ledgers().await?.values().any(|(_, ledger)| ledger.excludes_stores());
        if due { self.conformance(&[]).await.map(drop) } else { Ok(()) }
    }

    /// Runs one check. Returns `None` if a concurrent check wrote a ledger first.
    async fn check_zones(&self, names: &[ZoneName]) -> Result<Option<ConformanceReport>> {
        let mut batch = Batch::new();
        batch.get(layout::residency_check_key());
        let previous = sql(self.node.kv.send(batch, None, None).await)?.value(0)?;
        let mut ledgers = self.ledgers().await?;
        let began = self.node.clock.wall_nanos();
        let seen = self.observe().await?;
        self.node.catalog().adopt_latest().await?;
        let catalog = self.node.catalog().pin().await?.data();
        // Changes newer than this catalog are left to the next check, which sees their effect.
        let mut known = layout::zone_change_span();
        known.end = layout::zone_change_key(catalog.version() + 1, 0);
        let changes: Vec<_> = self.records(known).await?.into_iter().map(|(_, it)| it).collect();
        let check = Check {
            observation: &seen,
            version: catalog.version(),
            changes: &changes,
            previous: previous.map(decode).transpose()?,
            now: self.node.clock.wall_nanos(),
            max_offset: crdb_keys::nanos(self.node.clock.max_offset()),
            events_max: self.node.limits.residency_events,
            marks_max: self.node.limits.residency_marks,
            range_ids_max: self.node.limits.ranges_listed,
        };
        let zones: BTreeMap<_, _> =
            catalog.zones_in_force().into_iter().map(|it| (it.1.id, it)).collect();
        advance(&mut ledgers, &zones, &check);
        if !self.store_ledgers(&ledgers).await? {
            return Ok(None);
        }
        self.finish_check(&mut ledgers, &changes, began).await?;

        let ids: Result<Vec<u64>> = names.iter().map(|name| catalog.governing_zone(name)).collect();
        let ids = if names.is_empty() { ledgers.keys().copied().collect() } else { ids? };
        let configs = catalog.span_configs();
        let reports = ids.iter().filter_map(|id| ledgers.get(id)).map(|(_, ledger)| {
            let zone = zones.get(&ledger.zone);
            let report = ZoneConformance {
                zone_id: ledger.zone,
                name: ledger.name.clone(),
                applied_at_nanos: ledger.applied_at,
                residency: Some(ledger.residency()),
                loosened_zone_ids: zone
                    .map(|(_, it)| it.loosened_zones(&seen.stores, |id| Some(&zones.get(&id)?.1)))
                    .unwrap_or_default(),
                ..zone
                    .map(|(_, it)| it.report(&seen, &configs, check.range_ids_max))
                    .unwrap_or_default()
            };
            (zone.and_then(|(name, _)| name.clone()), report)
        });
        Ok(Some(ConformanceReport { checked_at: check.now, zones: reports.collect() }))
    }

    /// Observes the ranges and then the nodes, so that a replica that moves in between is seen in
    /// both places.
    async fn observe(&self) -> Result<Observation> {
        let starting = || SqlError::new(SqlState::OBJECT_NOT_IN_STATE, "this node is starting");
        let peers = self.node.peers().ok_or_else(starting)?;
        let ranges = self.node.ranges().await?.into_iter();
        let ranges = ranges
            .map(|it| ObservedRange { descriptor: it.descriptor, status: it.status })
            .collect();
        let holdings =
            join_all(peers.status().into_iter().map(|node| fetch_node_replicas(peers, node))).await;
        Ok(Observation { ranges, stores: peers.stores(), holdings: holdings.into_iter().collect() })
    }

    async fn ledgers(&self) -> Result<Ledgers> {
        let stored = self.records::<Ledger>(layout::residency_ledger_span()).await?;
        Ok(stored.into_iter().map(|(bytes, it)| (it.zone, (Some(bytes), it))).collect())
    }

    async fn records<T: Message + Default>(&self, span: Span) -> Result<Vec<(Bytes, T)>> {
        let (mut left, mut records) = (vec![span], Vec::new());
        while let Some(rest) = left.pop() {
            let mut batch = Batch::new();
            batch.scan(&rest, self.node.limits.residency_batch as u64, 0, false);
            for row in
                sql(self.node.kv.send(batch, None, None).await)?.page(0)?.into_rows(&mut left)
            {
                records.push((row.value.clone(), decode(row.value)?));
            }
        }
        Ok(records)
    }

    /// Writes the ledgers that changed. Returns false if a concurrent check wrote one first.
    async fn store_ledgers(&self, ledgers: &Ledgers) -> Result<bool> {
        let encoded =
            ledgers.values().map(|(old, it)| (it.zone, old, Bytes::from(it.encode_to_vec())));
        let changed: Vec<_> = encoded.filter(|(_, old, new)| old.as_ref() != Some(new)).collect();
        for chunk in changed.chunks(self.node.limits.residency_batch) {
            let mut batch = Batch::new();
            for (id, old, new) in chunk {
                batch.conditional_put(
                    layout::residency_ledger_key(*id),
                    new.clone(),
                    (*old).clone(),
                );
            }
            match self.node.kv.send(batch, None, None).await {
                Err(SendError::ConditionFailed { .. } | SendError::Ambiguous { .. }) => {
                    return Ok(false);
                }
                sent => sql(sent)?,
            };
        }
        Ok(true)
    }

    /// Deletes the processed change records and the oldest histories of removed zones, and stores
    /// `began` as the time of the check.
    async fn finish_check(
        &self,
        ledgers: &mut Ledgers,
        changes: &[ChangeRecord],
        began: u64,
    ) -> Result<()> {
        let mut keys: Vec<_> =
            changes.iter().map(|it| layout::zone_change_key(it.version, it.zone)).collect();
        let removed = ledgers.values().filter(|(_, ledger)| ledger.removed_in != 0);
        let mut removed: Vec<_> =
            removed.map(|(_, it)| (Reverse(it.removed_in), it.zone)).collect();
        removed.sort_unstable();
        for (_, id) in removed.into_iter().skip(self.node.limits.residency_removed) {
            ledgers.remove(&id);
            keys.push(layout::residency_ledger_key(id));
        }
        for chunk in keys.chunks(self.node.limits.residency_batch) {
            let mut batch = Batch::new();
            chunk.iter().for_each(|key| batch.delete(key.clone()));
            sql(self.node.kv.send(batch, None, None).await)?;
        }
        let mut batch = Batch::new();
        batch.put(layout::residency_check_key(), began.encode_to_vec());
        sql(self.node.kv.send(batch, None, None).await).map(drop)
    }
}

fn advance(
    ledgers: &mut Ledgers,
    zones: &BTreeMap<u64, (Option<ZoneName>, Zone)>,
    check: &Check<'_>,
) {
    for id in zones.keys().chain(check.changes.iter().map(|change| &change.zone)) {
        ledgers.entry(*id).or_default();
    }
    for (id, (_, ledger)) in ledgers {
        match zones.get(id) {
            Some((_, zone)) => ledger.advance(zone, check),
            None => ledger.retire(*id, check),
        }
    }
}

async fn fetch_node_replicas(peers: &dyn SqlPeers, node: NodeStatus) -> (NodeId, NodeReplicas) {
    let id = NodeId(node.descriptor.as_ref().map_or(0, |descriptor| descriptor.node_id));
    let holdings = match (node.liveness(), node.membership()) {
        (Liveness::Live, _) => {
            peers.replicas(id).await.map_or(NodeReplicas::Unreachable, NodeReplicas::Ranges)
        }
        (_, Membership::Decommissioned) => NodeReplicas::Decommissioned,
        _ => NodeReplicas::Unreachable,
    };
    (id, holdings)
}

fn decode<T: Message + Default>(bytes: Bytes) -> Result<T> {
    T::decode(bytes).map_err(|error| {
        let message = format!("a record of the residency history does not decode: {error}");
        SqlError::new(SqlState::DATA_CORRUPTED, message)
    })
}
