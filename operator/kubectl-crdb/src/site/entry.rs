//! Parses and checks the description of a site.

use crdb_api::v1alpha1::{Pool, Region, Site, SiteState, Topology};
use ipnet::IpNet;

use crate::failure::Failure;

/// The flags that make a site's entry in `spec.multiCluster.sites`.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct EntryFlags {
    /// Name of the site
    pub(super) name: String,
    /// Domain under which all sites resolve this site's pods, as POD.DOMAIN
    #[arg(long, value_name = "DOMAIN", value_parser = domain)]
    peer_domain: Option<String>,
    /// Network of the site's pods; may be repeated
    #[arg(long, value_delimiter = ',')]
    cidr: Vec<IpNet>,
    /// Name that resolves to the site's pods [default: the peer domain]
    #[arg(long, value_name = "HOST", value_parser = domain)]
    join_host: Option<String>,
}

impl EntryFlags {
    /// Returns the entry. The flags must agree with the `existing` one of the site's own object.
    pub(super) fn entry(&self, existing: Option<&Site>) -> Result<Site, Failure> {
        let old = existing.cloned().unwrap_or_default();
        let cidrs: Vec<String> = self.cidr.iter().map(|it| it.trunc().to_string()).collect();
        let entry = Site {
            name: self.name.clone(),
            state: SiteState::Active,
            peer_domain: self.peer_domain.clone().unwrap_or(old.peer_domain),
            join_host: self.join_host.clone().or(old.join_host),
            cidrs: if cidrs.is_empty() { old.cidrs } else { cidrs },
            ca_bundle: old.ca_bundle,
        };
        match existing {
            Some(old) if *old != entry => Err(Failure::refused(format!(
                "site {} exists, and its entry differs from the flags",
                self.name
            ))
            .hint("leave the flags out, or edit spec.multiCluster.sites of its object first")),
            None if entry.peer_domain.is_empty() || entry.cidrs.is_empty() => {
                Err(Failure::usage("a new site needs --peer-domain and --cidr"))
            }
            _ => Ok(entry),
        }
    }
}

fn domain(text: &str) -> Result<String, &'static str> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    let parsed = text.split('.').all(is_label).then(|| text.to_owned());
    parsed.ok_or("expected a DNS name such as prod-peers.db.svc.eu.example")
}

/// Parses `NAME=REGION/ZONE:NODES`, where the zone is optional.
pub(super) fn pool(text: &str) -> Result<Pool, &'static str> {
    let expected = "expected NAME=REGION/ZONE:NODES, such as a=eu/eu-1a:3";
    let (name, rest) = text.split_once('=').ok_or(expected)?;
    let (place, nodes) = rest.split_once(':').ok_or(expected)?;
    let (region, zone) = place.split_once('/').map_or((place, None), |(a, b)| (a, Some(b)));
    if name.is_empty() || region.is_empty() || zone == Some("") {
        return Err(expected);
    }
    Ok(Pool {
        name: name.to_owned(),
        region: Some(region.to_owned()),
        zone: zone.map(ToOwned::to_owned),
        nodes: nodes.parse().map_err(|_| expected)?,
        ..Pool::default()
    })
}

/// Appends the regions and zones of `pools` that a topology lacks.
pub(super) fn with_pools(mut topology: Option<Topology>, pools: &[Pool]) -> Option<Topology> {
    for pool in pools {
        let Some(name) = &pool.region else { continue };
        let regions = &mut topology.get_or_insert_default().regions;
        match regions.iter_mut().find(|it| it.name == *name) {
            Some(Region { zones, .. }) => {
                zones.extend(pool.zone.clone().filter(|it| !zones.contains(it)))
            }
            None => regions
                .push(Region { name: name.clone(), zones: Vec::from_iter(pool.zone.clone()) }),
        }
    }
    topology
}

pub(crate) fn networks(site: &Site) -> impl Iterator<Item = IpNet> {
    site.cidrs.iter().filter_map(|it| it.parse().ok())
}

/// Describes the peer domain or the addresses that two sites share, if any.
pub(crate) fn conflict(a: &Site, b: &Site) -> Option<String> {
    let sites = format!("sites {} and {}", a.name, b.name);
    if a.peer_domain == b.peer_domain {
        return Some(format!("{sites} have the same peer domain {}", a.peer_domain));
    }
    let mut pairs = networks(a).flat_map(|x| networks(b).map(move |y| (x, y)));
    let (x, y) = pairs.find(|(x, y)| x.contains(y) || y.contains(x))?;
    (!share_kubernetes(a, b)).then(|| format!("{sites} have overlapping networks: {x} and {y}"))
}

/// Whether two sites are namespaces of one Kubernetes cluster, with one DNS domain and pod network.
fn share_kubernetes(a: &Site, b: &Site) -> bool {
    let [first, second] = [a, b].map(|it| it.peer_domain.rsplit_once(".svc").map(|(_, rest)| rest));
    first == second && first.is_some_and(|it| it != ".clusterset.local") && a.cidrs == b.cidrs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_extend_the_topology_once() {
        let pools = ["a=eu/x:1", "b=eu/y:2", "c=eu/x:1", "d=ap:1"].map(|it| pool(it).unwrap());
        let regions = with_pools(None, &pools).unwrap().regions;
        assert_eq!((regions.len(), regions[0].zones.join(",")), (2, "x,y".to_owned()));
        assert!(["a", "a=eu", "a=eu/:1", "=eu:1", "a=eu:x"].iter().all(|it| pool(it).is_err()));
    }

    #[test]
    fn sites_need_their_own_domains_and_networks() {
        let site = |domain: &str, cidr: &str| Site {
            peer_domain: domain.to_owned(),
            cidrs: vec![cidr.to_owned()],
            ..Site::default()
        };
        let us = site("p.us.svc", "10.1.0.0/16");
        assert!(conflict(&us, &site("eu", "10.2.0.0/16")).is_none());
        assert!(conflict(&us, &site("p.eu.svc", "10.1.0.0/16")).is_none());
        assert!(conflict(&us, &site("eu", "10.0.0.0/8")).is_some());
        assert!(conflict(&us, &site("p.us.svc", "10.2.0.0/16")).is_some());
    }
}
