//! Reads what one object declares and reports about the sites of its database.

use std::collections::BTreeSet;

use crdb_api::v1alpha1::{MultiCluster, MultiClusterStatus, SiteStatus};
use crdb_api::{CrdbCluster, CrdbClusterStatus, conditions};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;

use crate::failure::Failure;

/// Returns the site of an object, which is empty without `spec.multiCluster`.
pub(crate) fn site_of(cluster: &CrdbCluster) -> &str {
    cluster.spec.multi_cluster.as_ref().map_or("", |it| &it.site)
}

/// Returns `spec.multiCluster`, or the error for an object that is not a site.
pub(crate) fn declared(cluster: &CrdbCluster) -> Result<&MultiCluster, Failure> {
    cluster.spec.multi_cluster.as_ref().ok_or_else(|| {
        Failure::refused(format!("{} has no spec.multiCluster", cluster.name_any())).hint(
            "'kubectl crdb site add NAME --peer-domain DOMAIN --cidr CIDR' makes it the first site",
        )
    })
}

pub(crate) fn reported(cluster: &CrdbCluster) -> Option<&MultiClusterStatus> {
    cluster.status.as_ref()?.multi_cluster.as_ref()
}

pub(crate) fn rows(cluster: &CrdbCluster) -> impl Iterator<Item = &SiteStatus> {
    reported(cluster).into_iter().flat_map(|it| &it.sites)
}

pub(crate) fn row<'a>(cluster: &'a CrdbCluster, site: &str) -> Option<&'a SiteStatus> {
    rows(cluster).find(|row| row.name == site)
}

/// Returns the site of a node, unless it is local or unknown.
pub(crate) fn remote_site(cluster: &CrdbCluster, node: u32) -> Option<&str> {
    let found = rows(cluster).find(|it| it.name != site_of(cluster) && it.node_ids.contains(&node));
    found.map(|row| row.name.as_str())
}

/// Returns the id of the database that an object has joined, or else is to join.
pub(crate) fn cluster_id(cluster: &CrdbCluster) -> Option<&str> {
    let joined = cluster.status.as_ref().and_then(|it| it.cluster_id.as_deref());
    joined.or_else(|| cluster.spec.multi_cluster.as_ref()?.cluster_id.as_deref())
}

pub(crate) fn condition<'a>(cluster: &'a CrdbCluster, type_: &str) -> Option<&'a Condition> {
    conditions::find(&cluster.status.as_ref()?.conditions, type_)
}

/// Returns the sites that are declared as active or still have nodes, and are not among `clusters`.
pub(crate) fn missing<'a>(clusters: &[&'a CrdbCluster]) -> BTreeSet<&'a str> {
    let specs = clusters.iter().filter_map(|it| it.spec.multi_cluster.as_ref());
    let active = specs.flat_map(MultiCluster::active).map(|site| site.name.as_str());
    let populated = clusters.iter().flat_map(|it| rows(it)).filter(|it| !it.node_ids.is_empty());
    let all = active.chain(populated.map(|row| row.name.as_str()));
    all.filter(|site| clusters.iter().all(|it| site_of(it) != *site)).collect()
}

/// Refuses at a site that is not the coordinator. `work` is a verb phrase in the third person.
pub(crate) fn require_coordinator(cluster: &CrdbCluster, work: &str) -> Result<(), Failure> {
    if cluster.is_coordinator() {
        return Ok(());
    }
    let failure = Failure::refused(format!("only the coordinator {work}"));
    Err(match reported(cluster).and_then(|it| it.coordinator.as_ref()) {
        Some(site) => failure.hint(format!("run this command with the context of site {site}")),
        None => failure.hint("none is recorded yet; see 'kubectl crdb sites'"),
    })
}

/// Describes the disruption lease, if a site holds it.
pub(crate) fn lease(status: &CrdbClusterStatus) -> Option<String> {
    let lease = status.multi_cluster.as_ref()?.lease.as_ref()?;
    Some(format!("held by site {}: {}", lease.site, lease.purpose))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns the object of a site, in a database with n1 at the coordinator us, and n2 at eu.
    pub(crate) fn site(name: &str) -> CrdbCluster {
        let spec = format!(
            "{{site: {name}, clusterID: id, coordinator: us, sites: [\
             {{name: us, peerDomain: us.example, cidrs: [10.1.0.0/16]}}, \
             {{name: eu, peerDomain: eu.example, cidrs: [10.2.0.0/16]}}]}}"
        );
        let status = format!(
            "{{coordinator: us, caBundle: ca-{name}, sites: [\
             {{name: us, phase: Active, nodeIDs: [1], liveNodes: 1, link: {{}}}}, \
             {{name: eu, phase: Active, nodeIDs: [2], liveNodes: 1, link: {{}}}}]}}"
        );
        let mut cluster = CrdbCluster::new("prod", crdb_api::CrdbClusterSpec::default());
        cluster.spec.multi_cluster = serde_yaml::from_str(&spec).unwrap();
        cluster.status.get_or_insert_default().multi_cluster =
            serde_yaml::from_str(&status).unwrap();
        cluster
    }

    /// Returns the row that an object has for site eu.
    pub(crate) fn eu_row(cluster: &mut CrdbCluster) -> &mut SiteStatus {
        &mut cluster.status.as_mut().unwrap().multi_cluster.as_mut().unwrap().sites[1]
    }

    #[test]
    fn a_site_with_nodes_is_missed_even_without_an_entry() {
        let mut us = site("us");
        assert!(missing(&[&us, &site("eu")]).is_empty());
        us.spec.multi_cluster.as_mut().unwrap().sites.pop();
        assert_eq!(missing(&[&us]), BTreeSet::from(["eu"]));
    }

    #[test]
    fn a_remote_node_is_refused_with_its_site() {
        for name in ["n2", "prod-a-1-0.eu.example:26258"] {
            let failure = crate::nodes::find_node(&site("us"), name).unwrap_err();
            assert_eq!(failure.to_string(), format!("{name} belongs to site eu"));
        }
        assert_eq!(crate::nodes::find_any_id(&site("us"), "n2"), Ok(2));
    }
}
