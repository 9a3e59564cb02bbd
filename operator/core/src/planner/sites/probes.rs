//! Selects the addresses through which a node tests the links to the sites.

use crdb_api::names::{RPC_PORT, SlotName};
use crdb_api::v1alpha1::MultiCluster;

use crate::observed::{NodeResponse, Observed};
use crate::sites::SiteIdentity;

/// The most nodes of one site that are probed.
const PROBED_NODES_MAX: usize = 3;

/// An address to probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeTarget {
    /// The site that the address should lead to.
    pub site: String,
    /// The host and the port.
    pub address: String,
}

/// Returns the slot whose node probes, and its targets. It need not have joined.
pub fn probe_targets<'a>(
    spec: &MultiCluster,
    observed: &'a Observed,
) -> Option<(&'a SlotName, Vec<ProbeTarget>)> {
    let responders = observed.responses.iter().filter(|(slot, response)| {
        !matches!(response, NodeResponse::Unreachable(_))
            && observed.pod(slot).is_some_and(|pod| !pod.terminating)
    });
    // The name of a new pod may not resolve yet.
    let (prober, _) =
        responders.min_by_key(|(slot, _)| observed.pod(slot).map(|it| (!it.stable, it.created)))?;
    let own = SiteIdentity::of(spec)?;
    let mut targets = vec![ProbeTarget { address: own.address(prober), site: own.name }];
    // A recovery must know whether the remaining nodes of a removed site answer.
    for site in spec.sites.iter().filter(|it| it.name != spec.site) {
        let mut nodes = Vec::from_iter(observed.members_of(&site.name));
        nodes.sort_by_key(|node| !node.is_live());
        let mut addresses = Vec::from_iter(nodes.iter().map(|node| node.address.clone()));
        addresses.truncate(PROBED_NODES_MAX);
        if addresses.is_empty() && !spec.removes(&site.name) {
            addresses.push(format!("{}:{RPC_PORT}", site.join_host()));
        }
        let target = |address| ProbeTarget { site: site.name.clone(), address };
        targets.extend(addresses.into_iter().map(target));
    }
    Some((prober, targets))
}
