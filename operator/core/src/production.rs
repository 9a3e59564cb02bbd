//! The requirements of the profile Production. The CEL rules of the spec state the same ones.

use std::collections::BTreeSet;

use crdb_api::v1alpha1::{
    CrdbClusterSpec, HostAntiAffinity, PlaintextClients, Pool, Profile, TlsMode,
};

/// The smallest number of failure domains that keeps a quorum when one of them fails.
pub(crate) const DOMAINS_MIN: u32 = 3;

/// Returns the violated requirements, each with its field. There are none in the profile Dev.
pub(crate) fn violations(spec: &CrdbClusterSpec) -> Vec<String> {
    let mut violations = Vec::new();
    if spec.profile != Profile::Production {
        return violations;
    }
    let mut require = |field: &str, what: &str| {
        violations.push(format!("{field}: profile Production needs {what}"));
    };
    if spec.tls.mode == TlsMode::Disabled {
        require("spec.tls.mode", "TLS");
    }
    if spec.tls.plaintext_clients == Some(PlaintextClients::Accept) {
        require("spec.tls.plaintextClients", "Refuse");
    }
    let mut zones = BTreeSet::new();
    // An empty pool is exempt: its storage cannot be corrected, and it runs nothing.
    for (index, pool) in spec.pools.iter().enumerate().filter(|(_, pool)| pool.nodes > 0) {
        zones.extend(pool.zone.as_deref());
        let field = |is_own: bool, name: &str| match is_own {
            true => format!("spec.pools[{index}].{name}"),
            false => format!("spec.nodeDefaults.{name}"),
        };
        if !has_resources(spec, pool) {
            let field = field(pool.resources.is_some(), "resources");
            require(&field, "requests.cpu and limits.memory");
        }
        if spec.storage_of(pool).ephemeral {
            require(&field(pool.storage.is_some(), "storage.ephemeral"), "volumes");
        }
    }
    // The nodes of several sites are counted for the condition SitesInSync.
    if spec.pools.iter().map(|pool| pool.nodes).sum::<u32>() < DOMAINS_MIN
        && spec.multi_cluster.is_none()
    {
        require("spec.pools", "at least three nodes");
    }
    let is_spread = u32::try_from(zones.len()).is_ok_and(|zones| zones >= DOMAINS_MIN);
    let has_nodes = spec.pools.iter().any(|pool| pool.nodes > 0);
    if has_nodes && !is_spread && spec.host_anti_affinity() != HostAntiAffinity::Required {
        require("spec.nodeDefaults.hostAntiAffinity", "Required, or nodes in three zones");
    }
    // Pools that share the defaults report the same violation.
    let mut reported = BTreeSet::new();
    violations.retain(|text| reported.insert(text.clone()));
    violations
}

/// Whether the pool's nodes have a share of a CPU, and a memory limit to size their cache by.
fn has_resources(spec: &CrdbClusterSpec, pool: &Pool) -> bool {
    let resources = pool.resources.as_ref().or(spec.node_defaults.resources.as_ref());
    resources.is_some_and(|it| {
        it.requests.as_ref().is_some_and(|requests| requests.contains_key("cpu"))
            && it.limits.as_ref().is_some_and(|limits| limits.contains_key("memory"))
    })
}
