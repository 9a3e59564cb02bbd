//! This node's cache of the state of all nodes, filled from gossip and the liveness range.
//!
//! `ClusterStatus` and replica placement read only this cache, so both work without a quorum.
//!
//! Invariants:
//! * A node's descriptor is replaced only by a later revision from the same store. Node ids are
//!   never reassigned, and the liveness record decides which store owns an id.
//! * A liveness record is replaced only by a later revision.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crdb_allocator::{SpanConfigs, StoreInfo, StoreStatus, Weight};
use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Span, StoreId, Timestamp, layout};
use crdb_liveness::{Health, LivenessRecord, Membership, Removed, health};
use crdb_proto::admin::{self, ClusterStatusResponse, NodeStatus, RangeCounts};
use crdb_proto::kv::NodeDescriptor;
use crdb_proto::peer::StoreStats;
use crdb_settings::{Settings, TIME_UNTIL_STORE_DEAD};
use parking_lot::RwLock;
use tracing::warn;

use crate::clock::elapsed;
use crate::critical_localities;
use crate::peer::{AddressBook, PeerAddress};
use crate::recovery::Fence;

/// A node that made contact within this window counts as live, even if the cached copy of its
/// liveness record has expired. It exceeds the longest interval between two gossip calls.
const RECENT_CONTACT: Duration = Duration::from_secs(4);

/// The cached descriptors, store statistics and liveness records of all nodes.
#[derive(Debug, Default)]
pub struct ClusterView {
    nodes: RwLock<BTreeMap<NodeId, KnownNode>>,
    settings: Arc<Settings>,
    /// Whether a zone configuration may leave ranges with fewer replicas than the default.
    has_low_replication: AtomicBool,
    fence: RwLock<Fence>,
}

#[derive(Debug, Clone, Default)]
struct KnownNode {
    descriptor: Option<NodeDescriptor>,
    stats: Option<StoreStats>,
    record: Option<LivenessRecord>,
    /// The time of the last direct contact with the node, on this process's lease clock.
    last_contact: Option<Duration>,
}

impl ClusterView {
    /// Creates an empty view.
    #[must_use]
    pub fn new(settings: Arc<Settings>) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Records whether any span is configured with fewer replicas than the default.
    pub fn update_configs(&self, configs: &SpanConfigs) {
        let usual = crdb_allocator::SpanConfig::default().replicas;
        let all = Span::new(layout::KEY_MIN, layout::KEY_MAX);
        let has_low_replication = configs.within(&all).any(|config| config.replicas < usual);
        self.has_low_replication.store(has_low_replication, Ordering::Relaxed);
    }

    /// Stores a node descriptor if it is newer than the cached one; returns whether it was.
    pub fn update_descriptor(&self, descriptor: NodeDescriptor) -> bool {
        if descriptor.node_id == 0 {
            return false;
        }
        let mut nodes = self.nodes.write();
        let node = nodes.entry(NodeId(descriptor.node_id)).or_default();
        if let Some(known) = node.store().filter(|known| *known != descriptor.store_uuid) {
            warn!(
                node = descriptor.node_id,
                known,
                claimed = descriptor.store_uuid,
                "ignoring a node descriptor: its node id belongs to another store"
            );
            return false;
        }
        if node.descriptor.as_ref().is_some_and(|known| known.revision >= descriptor.revision) {
            return false;
        }
        node.descriptor = Some(descriptor);
        true
    }

    /// Stores the statistics of a store if they are newer than the cached ones.
    pub fn update_stats(&self, stats: StoreStats) {
        let mut nodes = self.nodes.write();
        let node = nodes.entry(NodeId(stats.node_id)).or_default();
        if node.stats.as_ref().is_none_or(|known| known.reported_at_nanos < stats.reported_at_nanos)
        {
            node.stats = Some(stats);
        }
    }

    /// Stores each liveness record that is newer than the cached one; reads can complete out of
    /// order. The update is atomic, so no reader sees a part of a membership change.
    pub fn update_liveness(&self, records: impl IntoIterator<Item = LivenessRecord>) {
        let mut nodes = self.nodes.write();
        for record in records {
            let node = nodes.entry(record.node).or_default();
            if node.record.as_ref().is_some_and(|known| known.revision >= record.revision) {
                continue;
            }
            node.record = Some(record);
            let store = node.store().map(str::to_owned);
            // Drop a descriptor that another store announced under this id before the record was
            // read.
            node.descriptor.take_if(|known| Some(&known.store_uuid) != store.as_ref());
        }
    }

    /// The generation of the newest membership change in the cached liveness records.
    pub fn membership_generation(&self) -> u64 {
        let nodes = self.nodes.read();
        let records = nodes.values().filter_map(|node| node.record.as_ref());
        records.map(|record| record.membership_generation).max().unwrap_or(0)
    }

    /// The newest membership generation that any store has reported.
    pub fn reported_membership_generation(&self) -> u64 {
        let nodes = self.nodes.read();
        let stats = nodes.values().filter_map(|node| node.stats.as_ref());
        stats.filter_map(|stats| stats.membership_generation).max().unwrap_or(0)
    }

    /// Records direct contact with `node` at `now`.
    pub fn record_contact(&self, node: NodeId, now: Duration) {
        self.nodes.write().entry(node).or_default().last_contact = Some(now);
    }

    /// The descriptors of all known nodes.
    pub fn descriptors(&self) -> Vec<NodeDescriptor> {
        self.nodes.read().values().filter_map(|node| node.descriptor.clone()).collect()
    }

    /// The statistics of all known stores.
    pub fn stats(&self) -> Vec<StoreStats> {
        self.nodes.read().values().filter_map(|node| node.stats.clone()).collect()
    }

    /// The store statistics of the live nodes.
    pub fn live_stats(&self, now: Timestamp, mono: Duration) -> Vec<StoreStats> {
        let nodes = self.nodes.read();
        let live = nodes.values().filter(|node| node.is_live(now, mono));
        live.map(|node| node.stats.clone().unwrap_or_default()).collect()
    }

    /// The liveness record of a node, as last read.
    pub fn record(&self, node: NodeId) -> Option<LivenessRecord> {
        self.nodes.read().get(&node)?.record.clone()
    }

    /// The removal of `node`, if it was decommissioned. Raft traffic from such a node is refused.
    pub fn removed(&self, node: NodeId) -> Option<Removed> {
        self.nodes.read().get(&node)?.record.as_ref()?.removed()
    }

    /// Sets the nodes that the recoveries of this store have removed.
    pub(crate) fn set_fence(&self, fence: Fence) {
        *self.fence.write() = fence;
    }

    /// The removal of `node`, if a recovery removed it. There is no traffic with such a node. Nodes
    /// that joined later learn of it from the liveness record.
    pub(crate) fn fenced(&self, node: NodeId) -> Option<Removed> {
        let by_record =
            || self.nodes.read().get(&node)?.record.as_ref().filter(|it| it.fenced)?.removed();
        self.fence.read().removed(node).or_else(by_record)
    }

    /// The UUID of the node's store, if known.
    pub fn store_of(&self, node: NodeId) -> Option<String> {
        self.nodes.read().get(&node)?.store().map(str::to_owned)
    }

    /// The value of the node's locality tier `region`.
    pub(crate) fn region(&self, node: NodeId) -> Option<String> {
        let nodes = self.nodes.read();
        let tiers = &nodes.get(&node)?.descriptor.as_ref()?.locality;
        tiers.iter().find(|it| it.key == "region").map(|it| it.value.clone())
    }

    /// The node's locality tiers; empty if the node is unknown.
    pub(crate) fn locality(&self, node: NodeId) -> Vec<(String, String)> {
        let nodes = self.nodes.read();
        let descriptor = nodes.get(&node).and_then(|it| it.descriptor.as_ref());
        let tiers = descriptor.into_iter().flat_map(|it| &it.locality);
        tiers.map(|it| (it.key.clone(), it.value.clone())).collect()
    }

    /// The number of leading locality tiers that two nodes share; 0 if either is unknown.
    pub fn shared_tiers(&self, one: NodeId, other: NodeId) -> usize {
        let nodes = self.nodes.read();
        let locality = |id: &NodeId| {
            let descriptor = nodes.get(id).and_then(|node| node.descriptor.as_ref());
            descriptor.map(|descriptor| descriptor.locality.as_slice()).unwrap_or_default()
        };
        let (one, other) = (locality(&one), locality(&other));
        one.iter().zip(other).take_while(|(a, b)| a == b).count()
    }

    /// The other nodes that have a known address, except decommissioned ones that have stopped.
    pub fn peers(&self, own: NodeId, now: Timestamp, mono: Duration) -> Vec<NodeId> {
        let nodes = self.nodes.read();
        let is_peer = |node: &KnownNode| {
            node.descriptor.is_some() && !node.is_decommissioned_and_down(now, mono)
        };
        let known = nodes.iter().filter(|(id, node)| **id != own && is_peer(node));
        known.map(|(id, _)| *id).collect()
    }

    /// Whether a node was decommissioned and its process has ended. Its host name may not even
    /// resolve, so it is not dialed.
    fn is_decommissioned_and_down(&self, node: NodeId, now: Timestamp, mono: Duration) -> bool {
        self.nodes.read().get(&node).is_some_and(|node| node.is_decommissioned_and_down(now, mono))
    }

    /// The number of live nodes.
    pub fn live_nodes(&self, now: Timestamp, mono: Duration) -> usize {
        let nodes = self.nodes.read();
        nodes.values().filter(|node| node.is_live(now, mono)).count()
    }

    /// The number of ranges that the live nodes report to lead.
    pub(crate) fn led_ranges(&self, now: Timestamp, mono: Duration) -> u64 {
        let nodes = self.nodes.read();
        let live = nodes.values().filter(|node| node.is_live(now, mono));
        live.flat_map(|node| &node.stats).map(|stats| stats.leaders).sum()
    }

    /// The nodes that are not live and may still hold replicas, which excludes decommissioned ones.
    pub fn down_nodes(&self, now: Timestamp, mono: Duration) -> BTreeSet<NodeId> {
        let nodes = self.nodes.read();
        let down = nodes
            .iter()
            .filter(|(_, it)| !it.is_live(now, mono) && !it.is_decommissioned_and_down(now, mono));
        down.map(|(id, _)| *id).collect()
    }

    /// Whether at least as many live nodes are healthy as are slow, if `own` counts as slow.
    pub(crate) fn has_enough_healthy_peers(
        &self,
        own: NodeId,
        now: Timestamp,
        mono: Duration,
    ) -> bool {
        let peers = self.live_peers(own, now, mono);
        let healthy = peers.iter().filter(|it| takes_clients(it));
        healthy.count() > peers.iter().filter(|it| it.slow).count()
    }

    /// Whether `own` is at a site that has no other healthy node. A site's load balancer leads only
    /// to its own nodes.
    pub(crate) fn is_last_of_site(&self, own: NodeId, now: Timestamp, mono: Duration) -> bool {
        let site = |node| Some(self.nodes.read().get(&node)?.descriptor.as_ref()?.site.clone());
        let Some(own_site) = site(own).filter(|it| !it.is_empty()) else { return false };
        let peers = self.live_peers(own, now, mono);
        !peers.iter().any(|it| takes_clients(it) && site(it.node_id).as_ref() == Some(&own_site))
    }

    fn live_peers(&self, own: NodeId, now: Timestamp, mono: Duration) -> Vec<StoreInfo> {
        let mut peers = self.stores(now, mono);
        peers.retain(|it| it.node_id != own && it.status == StoreStatus::Live);
        peers
    }

    /// All stores, in the form that the allocator takes.
    pub fn stores(&self, now: Timestamp, mono: Duration) -> Vec<StoreInfo> {
        let dead_after = self.settings.get(TIME_UNTIL_STORE_DEAD);
        let nodes = self.nodes.read();
        let info = |(id, node): (&NodeId, &KnownNode)| {
            let descriptor = node.descriptor.as_ref()?;
            let tier = |tier: &crdb_proto::kv::Tier| (tier.key.clone(), tier.value.clone());
            let record = node.record.as_ref();
            let stats = node.stats.clone().unwrap_or_default();
            let bytes = stats.sums.map_or(0, |sums| sums.key_bytes.saturating_add(sums.val_bytes));
            let stall = stats.slowness.filter(|it| it.cause() == admin::SlowCause::DiskStall);
            let stall = stall.map(|it| Duration::from_millis(it.own_millis.into()));
            Some(StoreInfo {
                store_id: StoreId(id.get()),
                node_id: *id,
                locality: descriptor.locality.iter().map(tier).collect(),
                status: match node.health(now, mono, dead_after) {
                    // The node's heartbeats need only the disks of others.
                    _ if stall.is_some_and(|it| it >= dead_after) => StoreStatus::Dead,
                    Health::Live => StoreStatus::Live,
                    Health::Suspect => StoreStatus::Suspect,
                    Health::Dead => StoreStatus::Dead,
                },
                draining: record.is_some_and(|r| r.draining) || stats.ails,
                decommissioning: record.is_some_and(|r| r.membership != Membership::Active),
                in_backoff: false,
                slow: stats.slowness.is_some_and(|it| it.sheds),
                replicas: stats.replicas,
                leases: stats.leases,
                used_bytes: stats.used_bytes,
                capacity_bytes: stats.capacity_bytes,
                reserved_bytes: stats.reserved_bytes,
                weight: Weight { load: stats.load, bytes },
            })
        };
        nodes.iter().filter_map(info).collect()
    }

    /// Builds the `ClusterStatus` response for a cluster of `total` ranges. The caller fills in the
    /// fields that the view does not know.
    pub fn status(&self, now: Timestamp, mono: Duration, total: u64) -> ClusterStatusResponse {
        let dead_after = self.settings.get(TIME_UNTIL_STORE_DEAD);
        let nodes = self.nodes.read();
        let mut rows: Vec<NodeStatus> =
            nodes.values().filter_map(|node| node.status(now, mono, dead_after)).collect();
        // The ranges that a down node led have new leaders by now.
        let fresh = nodes.values().filter(|it| it.is_live(now, mono)).flat_map(|it| &it.stats);
        let by_sum = if self.has_low_replication.load(Ordering::Relaxed) {
            0
        } else {
            min_under_replicated(&rows, total)
        };
        // The last report of a node that is down counts only while no node is live.
        let unavailable = fresh.clone().map(|stats| stats.ranges_unavailable).max();
        let unavailable = unavailable.or_else(|| rows.iter().map(|it| it.ranges_unavailable).max());
        let unavailable = unavailable.unwrap_or(0);
        let ranges = RangeCounts {
            total: total.max(unavailable),
            unavailable,
            // A leader that does not know of a new node yet reports no missing replica, but the
            // replica total reveals it.
            under_replicated: reported_under_replicated(&rows).max(by_sum),
            over_replicated: fresh.clone().map(|stats| stats.ranges_overreplicated).sum(),
            inconsistent: fresh.clone().map(|stats| stats.ranges_inconsistent).sum(),
            constraint_violations: fresh.map(|stats| stats.ranges_violating).sum(),
        };
        let live = nodes.values().filter(|it| it.is_live(now, mono));
        critical_localities::assign(&mut rows, live.flat_map(|it| &it.stats));
        ClusterStatusResponse {
            nodes: rows,
            ranges: Some(ranges),
            ..ClusterStatusResponse::default()
        }
    }
}

/// Whether a live node can take over the clients of a slow one.
fn takes_clients(store: &StoreInfo) -> bool {
    !(store.slow || store.draining || store.decommissioning)
}

/// Sums the under-replicated ranges that members report. The last report of a decommissioned node
/// would never be corrected.
fn reported_under_replicated(rows: &[NodeStatus]) -> u64 {
    let members = rows.iter().filter(|row| row.membership() != admin::Membership::Decommissioned);
    members.map(|row| row.ranges_underreplicated).sum()
}

/// A lower bound on the number of under-replicated ranges, derived from the total number of
/// replicas.
fn min_under_replicated(rows: &[NodeStatus], total: u64) -> u64 {
    let active = rows.iter().filter(|row| row.membership() == admin::Membership::Active).count();
    let config = crdb_allocator::SpanConfig::default();
    let voters = u64::try_from(crdb_allocator::voter_target(active, &config)).unwrap_or(1);
    let held: u64 = rows.iter().map(|row| row.replicas).sum();
    // The bound assumes that each such range lacks all its replicas but one.
    total.saturating_mul(voters).saturating_sub(held).div_ceil((voters - 1).max(1)).min(total)
}

/// Converts a membership to its admin API enum.
pub(crate) fn admin_membership(membership: Membership) -> admin::Membership {
    match membership {
        Membership::Active => admin::Membership::Active,
        Membership::Decommissioning => admin::Membership::Decommissioning,
        Membership::Decommissioned => admin::Membership::Decommissioned,
    }
}

impl KnownNode {
    /// The UUID of the node's store.
    fn store(&self) -> Option<&str> {
        let record = self.record.as_ref().map(|record| record.store_uuid.as_str());
        let descriptor = self.descriptor.as_ref().map(|descriptor| descriptor.store_uuid.as_str());
        record.filter(|store| !store.is_empty()).or(descriptor)
    }

    /// Whether the node is live, which does not depend on `server.time_until_store_dead`.
    fn is_live(&self, now: Timestamp, mono: Duration) -> bool {
        self.health(now, mono, crdb_liveness::DEAD_AFTER) == Health::Live
    }

    /// Whether the node was decommissioned and has stopped. While it runs, it gossips every second
    /// and renews its liveness record.
    fn is_decommissioned_and_down(&self, now: Timestamp, mono: Duration) -> bool {
        let was_removed = self.record.as_ref().is_some_and(|record| record.removed().is_some());
        was_removed && !self.is_live(now, mono)
    }

    /// The node's health by its liveness record. Recent contact overrides a copy that may be stale.
    fn health(&self, now: Timestamp, mono: Duration, dead_after: Duration) -> Health {
        let by_record = self.record.as_ref().map(|record| health(record, now, dead_after));
        let recent_contact =
            self.last_contact.is_some_and(|at| mono.saturating_sub(at) < RECENT_CONTACT);
        match by_record {
            Some(Health::Dead) | None if recent_contact => Health::Live,
            Some(Health::Suspect) if recent_contact => Health::Live,
            Some(health) => health,
            // No record has been read yet, and there was no recent contact.
            None => Health::Suspect,
        }
    }

    fn status(&self, now: Timestamp, mono: Duration, dead_after: Duration) -> Option<NodeStatus> {
        let descriptor = self.descriptor.clone()?;
        let record = self.record.as_ref();
        let stats = self.stats.clone().unwrap_or_default();
        let is_live = self.is_live(now, mono);
        let validity = u64::try_from(crdb_liveness::RECORD_VALIDITY.as_nanos()).unwrap_or(0);
        let expires = record.map_or(0, |r| r.expiration.wall_nanos);
        Some(NodeStatus {
            descriptor: Some(descriptor),
            liveness: match self.health(now, mono, dead_after) {
                Health::Live => admin::Liveness::Live,
                Health::Suspect => admin::Liveness::Suspect,
                Health::Dead => admin::Liveness::Dead,
            }
            .into(),
            membership: admin_membership(record.map(|r| r.membership).unwrap_or_default()).into(),
            draining: record.is_some_and(|r| r.draining),
            replicas: stats.replicas,
            leases: stats.leases,
            used_bytes: stats.used_bytes,
            capacity_bytes: stats.capacity_bytes,
            updated_at_nanos: expires.saturating_sub(validity),
            expires_at_nanos: expires,
            ranges_unavailable: stats.ranges_unavailable,
            ranges_underreplicated: stats.ranges_underreplicated,
            leaders: stats.leaders,
            oldest_read: stats.oldest_read,
            sums: stats.sums,
            log_bytes: stats.log_bytes,
            epoch: record.map_or(0, |r| r.epoch),
            critical_localities: Vec::new(),
            damaged: stats.damaged,
            reserved_bytes: stats.reserved_bytes,
            disk_stalling: stats.ails,
            slowness: stats.slowness.filter(|_| is_live),
            link_faults: if is_live { stats.link_faults } else { Vec::new() },
            cluster_version: match stats.cluster_version {
                0 => String::new(),
                bits => crdb_settings::Version::from_wire(bits).to_string(),
            },
        })
    }
}

impl AddressBook for ClusterView {
    fn peer_address(&self, node: NodeId) -> Option<PeerAddress> {
        if self.fenced(node).is_some() {
            return None;
        }
        let nodes = self.nodes.read();
        let descriptor = nodes.get(&node)?.descriptor.as_ref()?;
        Some(PeerAddress {
            address: descriptor.address.clone(),
            store_uuid: descriptor.store_uuid.clone(),
        })
    }
}

/// The address book for peer links. It omits decommissioned nodes that have stopped.
pub(crate) struct LinkAddressBook {
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
}

impl AddressBook for LinkAddressBook {
    fn peer_address(&self, node: NodeId) -> Option<PeerAddress> {
        if self.view.is_decommissioned_and_down(node, self.clock.now(), elapsed()) {
            return None;
        }
        self.view.peer_address(node)
    }
}

#[cfg(test)]
mod tests;
