//! The localities of the cluster's nodes, read from their stored descriptors.

use std::collections::{BTreeMap, BTreeSet};

use crdb_allocator::{SpanConfig, StoreInfo};
use crdb_keys::{NodeId, layout};
use crdb_liveness::{LivenessRecord, Membership};
use crdb_proto::kv::NodeDescriptor;
use crdb_sql_catalog::REGION;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::ZoneConfig;
use prost::Message as _;

use super::SchemaChanger;

/// The locality tiers that name an availability zone.
const ZONES: [&str; 3] = ["zone", "az", "availability-zone"];

/// All nodes that ever joined the cluster, including decommissioned ones.
pub struct Topology {
    nodes: Vec<NodeDescriptor>,
    decommissioned: BTreeSet<u32>,
}

fn tier<'a>(node: &'a NodeDescriptor, key: &str) -> Option<&'a str> {
    node.locality.iter().find(|tier| tier.key == key).map(|tier| tier.value.as_str())
}

impl Topology {
    fn members(&self) -> impl Iterator<Item = &NodeDescriptor> {
        self.nodes.iter().filter(|node| !self.decommissioned.contains(&node.node_id))
    }

    /// Returns the regions of the nodes that are not decommissioned, with their availability zones.
    pub fn regions(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let mut regions: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for node in self.members() {
            if let Some(region) = tier(node, REGION) {
                let zone = ZONES.iter().find_map(|key| tier(node, key));
                regions.entry(region).or_default().extend(zone);
            }
        }
        regions
    }

    /// Returns the numbers of nodes and of zones in a region. A node without a zone counts as one.
    pub(crate) fn size_of(&self, region: &str) -> (usize, usize) {
        let nodes = || self.members().filter(|node| tier(node, REGION) == Some(region));
        let zones =
            nodes().map(|node| ZONES.iter().find_map(|key| tier(node, key)).ok_or(node.node_id));
        (nodes().count(), BTreeSet::from_iter(zones).len())
    }

    /// Returns the number of regions in which `config` allows a voter on some node.
    pub(crate) fn regions_with_voters(&self, config: &SpanConfig) -> usize {
        let allowed = self.members().filter(|node| {
            let locality =
                node.locality.iter().map(|it| (it.key.clone(), it.value.clone())).collect();
            config.allows_voter(&StoreInfo { locality, ..StoreInfo::empty(NodeId(node.node_id)) })
        });
        BTreeSet::from_iter(allowed.filter_map(|node| tier(node, REGION))).len()
    }

    /// The regions of all nodes, including decommissioned ones, which may return.
    pub(crate) fn known_regions(&self) -> BTreeSet<&str> {
        self.nodes.iter().filter_map(|node| tier(node, REGION)).collect()
    }

    /// Whether every node that is not decommissioned derived its locality from its host name.
    pub(crate) fn is_inferred(&self) -> bool {
        self.members().all(|node| node.locality_inferred)
    }

    /// Returns a warning if too few nodes satisfy the constraints of `target` to hold its replicas.
    pub fn node_shortage_warning(&self, target: &str, config: &ZoneConfig) -> Option<String> {
        let sets = config.constraints.iter().flatten();
        sets.filter(|set| !set.constraints.is_empty()).find_map(|set| {
            let needed = set.replicas.or(config.num_replicas?.try_into().ok())?;
            let allowed = self.members().filter(|node| {
                let tiers = || node.locality.iter().map(|it| (&*it.key, &*it.value));
                set.constraints.iter().all(|it| it.allows_tiers(tiers()))
            });
            let nodes = allowed.count();
            let constraints: Vec<String> = set.constraints.iter().map(|c| c.to_string()).collect();
            (nodes < needed as usize).then(|| {
                format!(
                    "{target} needs {needed} nodes that satisfy [{}], but the cluster has {nodes}: \
                     its ranges are under-replicated there and survive fewer failures until more \
                     nodes join",
                    constraints.join(", ")
                )
            })
        })
    }
}

impl SchemaChanger {
    /// Reads the nodes and their membership.
    pub async fn topology(&self) -> Result<Topology> {
        let damaged = |error: &dyn std::error::Error| {
            let message = format!("the record of a node does not decode: {error}");
            SqlError::new(SqlState::DATA_CORRUPTED, message)
        };
        let scan = async |span| {
            let mut batch = Batch::new();
            batch.scan(&span, 0, 0, false);
            sql(self.node.kv.send(batch, None, None).await)?.page(0)?.all_rows()
        };
        let mut topology = Topology { nodes: Vec::new(), decommissioned: BTreeSet::new() };
        for row in scan(layout::node_descriptor_span()).await? {
            topology.nodes.push(NodeDescriptor::decode(row.value).map_err(|e| damaged(&e))?);
        }
        for row in scan(layout::liveness_record_span()).await? {
            let record = LivenessRecord::decode(&row.value).map_err(|e| damaged(&e))?;
            if record.membership == Membership::Decommissioned {
                topology.decommissioned.insert(record.node.get());
            }
        }
        Ok(topology)
    }
}
