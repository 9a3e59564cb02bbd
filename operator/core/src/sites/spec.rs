//! Validates `spec.multiCluster`, and derives a node's identity from it.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::names::{RPC_PORT, SlotName};
use crdb_api::v1alpha1::{ClusterBinding, CrdbClusterSpec, MultiCluster, Site};
use ipnet::IpNet;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use crate::dns::{is_dns_label, is_dns_name};

/// The site of a node, and the domain that it advertises. A change needs a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteIdentity {
    /// The name of the site.
    pub name: String,
    /// The site's `peerDomain`.
    pub domain: String,
}

impl SiteIdentity {
    /// Returns the site that a spec declares, unless it is Removed.
    pub(crate) fn of(spec: &MultiCluster) -> Option<SiteIdentity> {
        let own = spec.active().find(|site| site.name == spec.site)?;
        Some(SiteIdentity { name: own.name.clone(), domain: own.peer_domain.clone() })
    }

    /// Reads the site from the arguments of a node's container.
    pub fn from_arguments(arguments: &[String]) -> Option<SiteIdentity> {
        let value = |flag: &str| arguments.iter().find_map(|it| it.strip_prefix(flag));
        let (_, domain) = value("--advertise-addr=")?.rsplit_once(':')?.0.split_once('.')?;
        Some(SiteIdentity { name: value("--site=")?.to_owned(), domain: domain.to_owned() })
    }

    /// Returns the RPC address that the node of a slot advertises.
    pub fn address(&self, slot: &SlotName) -> String {
        format!("{}.{}:{RPC_PORT}", slot.pod(), self.domain)
    }
}

/// Returns the names under which the other sites dial this one.
pub(crate) fn own_hosts(spec: &MultiCluster) -> impl Iterator<Item = String> {
    let own = spec.active().filter(|site| site.name == spec.site);
    own.flat_map(|site| [format!("*.{}", site.peer_domain), site.join_host().to_owned()])
}

/// Returns a short hash of a value.
pub(crate) fn digest(value: &impl Serialize) -> String {
    let text = serde_json::to_vec(value).expect("a spec has only string keys");
    hex::encode(Sha256::digest(text).get(..8).unwrap_or_default())
}

/// The [`shared_fields`] from which zone configurations derive.
pub(crate) const PLACEMENT_FIELDS: [&str; 3] = ["topology", "replication", "databases"];

/// Returns the digest of each field that concerns the whole database.
pub(crate) fn shared_fields(
    spec: &CrdbClusterSpec,
    sites: &MultiCluster,
) -> BTreeMap<String, String> {
    let entries =
        sites.active().map(|it| (&it.name, &it.peer_domain, BTreeSet::from_iter(&it.cidrs)));
    let fields = [
        ("version", digest(&spec.version)),
        ("profile", digest(&spec.profile)),
        ("topology", digest(&spec.topology)),
        ("replication", digest(&spec.replication)),
        ("databases", digest(&spec.databases)),
        ("clusterSettings", digest(&spec.cluster_settings)),
        ("the finalization of upgrades", digest(&spec.upgrade.finalize_delay_seconds())),
        ("upgrade.retryRequest", digest(&spec.upgrade.retry_request)),
        ("multiCluster.coordinator", digest(&sites.coordinator)),
        ("multiCluster.sites", digest(&BTreeSet::from_iter(entries))),
    ];
    fields.map(|(name, digest)| (name.to_owned(), digest)).into()
}

/// Returns the violations of `spec.multiCluster`, each with its field.
pub(crate) fn violations(spec: &CrdbClusterSpec) -> Vec<String> {
    let Some(sites) = &spec.multi_cluster else { return Vec::new() };
    let mut found = Vec::new();
    if !spec.tls.is_enabled() {
        found.push(": needs TLS; choose another spec.tls.mode".to_owned());
    }
    if spec.tls.cluster_binding == Some(ClusterBinding::Disabled) {
        found.push(
            ": needs named certificates; spec.tls.clusterBinding cannot be Disabled".to_owned(),
        );
    }
    if sites.entry(&sites.site).is_none() {
        found.push(format!(".site: `{}` is not listed in sites", sites.site));
    }
    if !sites.active().any(|site| site.name == sites.coordinator) {
        found.push(format!(".coordinator: `{}` is not an active site", sites.coordinator));
    }
    if sites.sites.len() > 1 && sites.cluster_id.is_none() {
        let text = ".clusterID: required with several sites; copy status.clusterID of the first";
        found.push(text.to_owned());
    }
    for (index, site) in sites.sites.iter().enumerate() {
        let mut problems = Vec::new();
        let earlier = || sites.sites.iter().take(index);
        if !is_dns_label(&site.name) || earlier().any(|it| it.name == site.name) {
            problems.push(format!("name: `{}` must be a unique DNS label", site.name));
        }
        if !sites.removes(&site.name) {
            check_addresses(site, spec.network_policy.enabled, &mut problems);
            let others = earlier().filter(|it| !sites.removes(&it.name));
            problems.extend(others.filter_map(|other| overlap(site, other)));
        }
        found.extend(problems.iter().map(|text| format!(".sites[{index}].{text}")));
    }
    found.iter().map(|text| format!("spec.multiCluster{text}")).collect()
}

fn check_addresses(site: &Site, needs_cidrs: bool, problems: &mut Vec<String>) {
    for (field, name) in
        [("peerDomain", Some(&site.peer_domain)), ("joinHost", site.join_host.as_ref())]
    {
        // A certificate's wildcard needs two labels after it.
        let is_valid = |it: &&String| is_dns_name(it) && it.contains('.') && !it.contains('*');
        if let Some(name) = name.filter(|it| !is_valid(it)) {
            problems
                .push(format!("{field}: `{name}` is not a name like prod-peers.db.svc.eu.example"));
        }
    }
    for text in site.cidrs.iter().filter(|it| !it.parse().is_ok_and(|it: IpNet| it == it.trunc())) {
        problems.push(format!("cidrs: `{text}` is not a network like 10.1.0.0/16"));
    }
    if needs_cidrs && site.cidrs.is_empty() {
        problems.push("cidrs: required, or the NetworkPolicies shut this site out".to_owned());
    }
}

/// Describes a conflict between two sites. Equal networks are none: the sites may share one.
fn overlap(site: &Site, other: &Site) -> Option<String> {
    if site.peer_domain == other.peer_domain {
        return Some(format!("peerDomain: site {} has the same one", other.name));
    }
    let parse = |it: &Site| Vec::<IpNet>::from_iter(it.cidrs.iter().flat_map(|it| it.parse()));
    parse(site).iter().find_map(|own| {
        let overlaps = |it: &IpNet| it != own && (it.contains(own) || own.contains(it));
        let theirs = parse(other).into_iter().find(overlaps)?;
        Some(format!("cidrs: {own} overlaps {theirs} of site {}", other.name))
    })
}
