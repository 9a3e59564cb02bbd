//! Aggregates critical localities: those whose loss would cost some range its quorum. Each node
//! reports them for the ranges that it leads.

use std::collections::BTreeMap;

use crdb_proto::admin::NodeStatus;
use crdb_proto::kv::CriticalLocality;
use crdb_proto::peer::StoreStats;

/// Adds to each of `nodes` the critical localities that contain it, with range counts summed over
/// all `reports`.
pub(crate) fn assign<'a>(nodes: &mut [NodeStatus], reports: impl Iterator<Item = &'a StoreStats>) {
    let mut sums: BTreeMap<&str, u64> = BTreeMap::new();
    for reported in reports.flat_map(|stats| &stats.critical_localities) {
        let sum = sums.entry(&reported.locality).or_default();
        *sum = sum.saturating_add(reported.ranges);
    }
    for node in nodes {
        let mut tiers = Vec::new();
        for tier in node.descriptor.iter().flat_map(|descriptor| &descriptor.locality) {
            tiers.push(format!("{}={}", tier.key, tier.value));
            let locality = tiers.join(",");
            if let Some(&ranges) = sums.get(locality.as_str()) {
                node.critical_localities.push(CriticalLocality { locality, ranges });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::{NodeDescriptor, Tier};

    use super::*;

    #[test]
    fn a_node_shows_the_sums_of_its_own_localities() {
        let critical = |counts: &[(&str, u64)]| -> Vec<_> {
            let one =
                |&(name, ranges): &(&str, u64)| CriticalLocality { locality: name.into(), ranges };
            counts.iter().map(one).collect()
        };
        let mut nodes = [("a", "1"), ("a", "2"), ("b", "1")].map(|(region, zone)| {
            let tiers = [("region", region), ("zone", zone)];
            let locality = tiers.map(|(key, value)| Tier { key: key.into(), value: value.into() });
            let descriptor = NodeDescriptor { locality: locality.into(), ..<_>::default() };
            NodeStatus { descriptor: Some(descriptor), ..NodeStatus::default() }
        });
        let reports =
            [critical(&[("region=a", 2), ("region=a,zone=1", 1)]), critical(&[("region=a", 3)])];
        let reports =
            reports.map(|critical_localities| StoreStats { critical_localities, ..<_>::default() });
        assign(&mut nodes, reports.iter());
        assert_eq!(
            nodes.map(|node| node.critical_localities),
            [
                critical(&[("region=a", 5), ("region=a,zone=1", 1)]),
                critical(&[("region=a", 5)]),
                vec![]
            ]
        );
    }
}
