//! The checks of `doctor --contexts`. A link that was not measured counts as an error.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crdb_api::v1alpha1::{MultiCluster, Site, SiteLink};
use crdb_api::{CrdbCluster, conditions, keys};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::checks::{Finding, Level};
use crate::cluster::ClusterHandle;
use crate::contexts::{self, ContextFlags};
use crate::failure::api_message;
use crate::flags::GlobalFlags;
use crate::logs;
use crate::site::{entry, specs};
use crate::site_status::{self, site_of};

/// The fields that each site has for itself.
const LOCAL_FIELDS: [&str; 8] = [
    "spec.pools",
    "spec.decommission",
    "spec.maintenance",
    "spec.multiCluster.site",
    "spec.tls.caRotationRequest",
    "spec.tls.renewalRequest",
    "spec.upgrade.finalizeRequest",
    "spec.upgrade.restartRequest",
];
/// The fields that describe the whole database. A difference in another is only a warning.
const SHARED_FIELDS: [&str; 7] = [
    "spec.clusterSettings",
    "spec.databases",
    "spec.multiCluster",
    "spec.profile",
    "spec.replication",
    "spec.topology",
    "spec.version",
];

fn ok(check: &'static str, message: String) -> Finding {
    Finding { check, level: Level::Ok, message, fix: None }
}

fn error(check: &'static str, message: String, fix: &str) -> Finding {
    Finding { check, level: Level::Error, message, fix: Some(fix.to_owned()) }
}

/// Reads the sites, and returns all findings.
pub(super) async fn all(global: &GlobalFlags, sites: &ContextFlags) -> Vec<Finding> {
    let (handles, mut failures) = Box::pin(sites.find_each(global)).await;
    let clusters = contexts::clusters(&handles);
    failures.extend(clusters.iter().filter_map(|it| site_status::declared(it).err()));
    let fix = "give --contexts a working CONTEXT or CONTEXT=NAMESPACE for each site";
    let is_removed = |site: &str| clusters.iter().any(|it| specs::is_removed(&[it], site));
    let missing = site_status::missing(&clusters).into_iter().filter(|it| !is_removed(it));
    let missing = missing.map(|it| format!("site {it} was not checked"));
    let unread = failures.iter().map(ToString::to_string).chain(missing);
    let mut findings: Vec<Finding> = unread.map(|text| error("contexts", text, fix)).collect();
    for handle in &handles {
        findings.extend(links(&handle.cluster, handle.stale.as_deref()));
        findings.extend(pod_addresses(handle).await);
    }
    findings.extend(contexts::pairs(&clusters).flat_map(|(a, b)| compare(a, b)));
    findings.sort_by_key(|it| it.check);
    findings
}

fn own_entry(cluster: &CrdbCluster) -> Option<&Site> {
    cluster.spec.multi_cluster.as_ref()?.active().find(|it| it.name == site_of(cluster))
}

/// Judges the links from one site to each other one, and its conditions.
fn links(cluster: &CrdbCluster, stale: Option<&str>) -> Vec<Finding> {
    let from = site_of(cluster);
    let observed = cluster.status.as_ref().and_then(|it| it.observed_generation);
    let stale = stale
        .or((observed < cluster.metadata.generation).then_some("the status predates the spec"));
    let fix = format!("run 'kubectl crdb status' and 'kubectl crdb doctor' at site {from}");
    if let Some(stale) = stale {
        return vec![error("link", format!("{from} -> all: unknown, {stale}"), &fix)];
    }
    let judge = |to: &Site| {
        let pair = format!("{from} -> {}", to.name);
        match site_status::row(cluster, &to.name).and_then(|row| row.link.as_ref()) {
            None => error("link", format!("{pair}: unknown, no node has probed it"), &fix),
            Some(SiteLink { failed_stage: Some(stage), message }) => error(
                "link",
                format!("{pair}: {} fails: {message}", stage.as_str()),
                stage.remedy(),
            ),
            Some(_) => ok("link", format!("{pair}: DNS, route, TLS, MTU and clock pass")),
        }
    };
    let others = cluster.spec.multi_cluster.iter().flat_map(MultiCluster::active);
    let types = [conditions::SITES_CONNECTED, conditions::SITES_IN_SYNC];
    let unmet = types
        .iter()
        .filter_map(|it| site_status::condition(cluster, it))
        .filter(|it| it.status != "True");
    let degraded = site_status::condition(cluster, conditions::DEGRADED);
    let unmet = unmet.chain(degraded.filter(|it| it.status == "True"));
    let unmet =
        BTreeSet::from_iter(unmet.map(|it| format!("{from}: {}: {}", it.reason, it.message)));
    let unmet = unmet.into_iter().map(|text| error("sites", text, &fix));
    others.filter(|it| it.name != from).map(judge).chain(unmet).collect()
}

async fn pod_addresses(handle: &ClusterHandle) -> Option<Finding> {
    let site = own_entry(&handle.cluster)?;
    let labels = logs::selector(&keys::node_selector(&handle.cluster.name_any()));
    let pods = Api::<Pod>::namespaced(handle.client.clone(), &handle.namespace);
    Some(match pods.list(&ListParams::default().labels(&labels)).await {
        Ok(pods) => judge_addresses(
            site,
            pods.iter().filter_map(|it| it.status.as_ref()?.pod_ip.as_ref()?.parse().ok()),
        ),
        Err(cause) => {
            let text = format!("{}: cannot list the pods: {}", site.name, api_message(&cause));
            Finding { level: Level::Skipped, ..ok("networks", text) }
        }
    })
}

fn judge_addresses(site: &Site, addresses: impl Iterator<Item = IpAddr>) -> Finding {
    let outside = addresses.filter(|ip| !entry::networks(site).any(|net| net.contains(ip)));
    let outside: Vec<String> = outside.map(|ip| ip.to_string()).collect();
    if outside.is_empty() {
        return ok("networks", format!("{}: no pod is outside its cidrs", site.name));
    }
    let text = format!("{}: pods are outside its cidrs: {}", site.name, outside.join(", "));
    error("networks", text, "add the pod network to that site's cidrs, in all objects")
}

fn compare(a: &CrdbCluster, b: &CrdbCluster) -> Vec<Finding> {
    if let Err(failure) = contexts::check_pair(a, b) {
        let fix = "each object needs its own multiCluster.site, and the first site's clusterID";
        return vec![error("identity", failure.to_string(), fix)];
    }
    for (judge, site) in [(a, site_of(b)), (b, site_of(a))] {
        if specs::is_removed(&[judge], site) {
            let text =
                format!("{} has removed site {site}, which may serve old data", site_of(judge));
            let fix = "do not reconnect it: delete its object, its volumes and its TLS Secrets";
            return vec![error("identity", text, fix)];
        }
    }
    let conflict = own_entry(a).zip(own_entry(b)).and_then(|(a, b)| entry::conflict(a, b));
    let conflict = conflict
        .map(|text| error("networks", text, "give each site its own pod network and peer domain"));
    let pair = format!("{} and {}", site_of(a), site_of(b));
    let fields = differences("spec", &comparable(a), &comparable(b));
    let text = format!("{pair} differ in {}", fields.join(", "));
    let specs = if fields.is_empty() {
        ok("specs", format!("{pair} agree"))
    } else if fields.iter().any(|field| SHARED_FIELDS.iter().any(|it| field.starts_with(it))) {
        error("specs", text, "apply the same values at all sites")
    } else {
        Finding {
            level: Level::Warning,
            ..error("specs", text, "apply the same values, unless this is intended")
        }
    };
    conflict.into_iter().chain([specs]).collect()
}

/// Returns a spec without the order of its sites, and without their CAs, which only introduce them.
fn comparable(cluster: &CrdbCluster) -> Value {
    let mut spec = cluster.spec.clone();
    if let Some(MultiCluster { sites, .. }) = &mut spec.multi_cluster {
        sites.sort_by(|a, b| a.name.cmp(&b.name));
        sites.iter_mut().for_each(|site| site.ca_bundle.clear());
    }
    json!(spec)
}

/// Returns the paths of the fields in which two values differ.
fn differences(path: &str, a: &Value, b: &Value) -> Vec<String> {
    if a == b || LOCAL_FIELDS.contains(&path) {
        return Vec::new();
    }
    let keys: BTreeSet<&String> =
        [a, b].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys()).collect();
    if keys.is_empty() {
        return vec![path.to_owned()];
    }
    let below = |key: &String| {
        let [a, b] = [a, b].map(|it| it.get(key).unwrap_or(&Value::Null));
        differences(&format!("{path}.{key}"), a, b)
    };
    keys.into_iter().flat_map(below).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site_status::tests::{eu_row, site};

    #[test]
    fn only_a_current_probe_passes() {
        let mut us = site("us");
        assert_eq!(links(&us, None)[0].level, Level::Ok);
        assert_eq!(links(&us, Some("stale"))[0].level, Level::Error);
        eu_row(&mut us).link = None;
        assert_eq!(links(&us, None)[0].level, Level::Error);
        eu_row(&mut us).link = serde_yaml::from_str("{failedStage: MTU, message: lost}").unwrap();
        assert_eq!(links(&us, None)[0].message, "us -> eu: MTU fails: lost");
    }

    #[test]
    fn each_failing_condition_is_reported_once() {
        let mut us = site("us");
        let all = [
            ("SitesConnected", "False", "A"),
            ("SitesInSync", "False", "A"),
            ("Degraded", "True", "B"),
        ];
        let all = all.map(|(type_, status, reason)| {
            json!({"type": type_, "status": status, "reason": reason, "message": "why",
                   "lastTransitionTime": "2020-01-01T00:00:00Z"})
        });
        us.status.as_mut().unwrap().conditions = serde_json::from_value(json!(all)).unwrap();
        let found = Vec::from_iter(links(&us, None).into_iter().map(|it| it.message));
        assert_eq!(found[1..], ["us: A: why", "us: B: why"]);
    }

    #[test]
    fn differing_fields_are_named() {
        let (us, mut eu) = (site("us"), site("eu"));
        eu.spec.upgrade.restart_request = "now".to_owned();
        eu.spec.cluster_settings.insert("x".to_owned(), "1".to_owned());
        assert_eq!(compare(&us, &eu)[0].message, "us and eu differ in spec.clusterSettings.x");
    }

    #[test]
    fn a_removed_site_is_named() {
        let mut us = site("us");
        let removed = serde_yaml::from_str("{name: eu, state: Removed}").unwrap();
        us.spec.multi_cluster.as_mut().unwrap().sites[1] = removed;
        assert!(compare(&site("eu"), &us)[0].message.starts_with("us has removed site eu"));
    }
}
