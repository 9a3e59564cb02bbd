//! Plans the cluster settings that a load balancer or the profile depends on.
//!
//! Users can change these settings too. The operator only ever raises the initial wait, unless the
//! spec declares it. In the list of trusted proxies it owns the bare addresses and leaves entries
//! in CIDR notation alone.

use std::collections::BTreeSet;
use std::time::Duration;

use crdb_api::v1alpha1::{CrdbClusterSpec, LoadBalancerType, Profile};
use k8s_openapi::jiff::SignedDuration;

use crate::declared_settings::{ALLOW_DEGRADED, TRUSTED_CIDRS};
use crate::node_pod::{READINESS_FAILURES, READINESS_PERIOD_SECONDS};
use crate::observed::{BalancerView, Observed};

const INITIAL_WAIT: &str = "server.shutdown.initial_wait";
/// The settings that limit the phases of a node's drain.
const DRAIN_WAITS: [&str; 4] = [
    INITIAL_WAIT,
    "server.shutdown.connections.timeout",
    "server.shutdown.transactions.timeout",
    "server.shutdown.lease_transfer_iteration.timeout",
];

/// Returns the settings that differ from what the spec needs, with their new values.
pub(super) fn changes(
    spec: &CrdbClusterSpec,
    observed: &Observed,
    members: usize,
) -> Vec<(&'static str, String)> {
    let (view, mut changes) = (&observed.balancer, Vec::new());
    // Every site writes the proxies of all, so that none depends on the coordinator for its own.
    let knows_proxies = spec.multi_cluster.is_none() || observed.sites.records.is_some();
    if let Some(current) = view.settings.get(TRUSTED_CIDRS).filter(|_| knows_proxies) {
        let trusted = trusted_cidrs(current, observed);
        if trusted != *current {
            changes.push((TRUSTED_CIDRS, trusted));
        }
    }
    // This also holds `crdb node decommission` to the profile.
    let allows_degraded = view.settings.get(ALLOW_DEGRADED).is_some_and(|value| value != "false");
    if spec.profile == Profile::Production && allows_degraded {
        changes.push((ALLOW_DEGRADED, "false".to_owned()));
    }
    let needed = match spec.load_balancer.type_ {
        // The time for the readiness probes to fail, plus a second for kube-proxy.
        LoadBalancerType::Service => {
            Duration::from_secs(u64::from(READINESS_FAILURES * READINESS_PERIOD_SECONDS) + 1)
        }
        LoadBalancerType::Envoy | LoadBalancerType::HAProxy => crdb_balancer::notice_period(),
    };
    // The clients of a single node have nowhere else to go.
    if members > 1 && duration(view, INITIAL_WAIT).is_some_and(|current| current < needed) {
        changes.push((INITIAL_WAIT, format!("{}ms", needed.as_millis())));
    }
    changes.retain(|(name, _)| !spec.cluster_settings.contains_key(*name));
    changes
}

fn trusted_cidrs(current: &str, observed: &Observed) -> String {
    let of_users = current.split(',').filter(|entry| entry.contains('/')).map(str::to_owned);
    let mut proxies: BTreeSet<_> =
        observed.balancer.proxies.iter().filter_map(|pod| pod.ip).collect();
    proxies.extend(observed.peer_sites().flat_map(|(_, record)| &record.body.proxies));
    of_users.chain(proxies.iter().map(ToString::to_string)).collect::<Vec<_>>().join(",")
}

/// Returns the maximum duration of a node's drain, rounded up to seconds.
pub(super) fn drain_seconds(view: &BalancerView) -> Option<u32> {
    let sum: Option<Duration> = DRAIN_WAITS.iter().map(|name| duration(view, name)).sum();
    u32::try_from(sum?.as_millis().div_ceil(1000)).ok()
}

fn duration(view: &BalancerView, name: &str) -> Option<Duration> {
    view.settings.get(name)?.parse::<SignedDuration>().ok()?.try_into().ok()
}
