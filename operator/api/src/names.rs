//! Names and addresses of the objects that belong to a cluster.
//!
//! Names can collide, as for cluster `prod` with pool `east-a` and cluster `prod-east` with pool
//! `a`. The operator handles this by never modifying an object that it does not own.

use std::fmt;

/// The port for RPC and the admin API. The SQL Service never exposes it.
pub const RPC_PORT: u16 = 26258;
/// Port of SQL in the pods.
pub const SQL_PORT: u16 = 26257;
/// Port of health, metrics and console.
pub const HTTP_PORT: u16 = 8080;
/// Port of a proxy's statistics and metrics.
pub const PROXY_STATS_PORT: u16 = 9901;

/// Name of the headless Service whose DNS names the nodes advertise.
pub fn peers_service(cluster: &str) -> String {
    format!("{cluster}-peers")
}

/// Name of the Service for SQL clients.
pub fn sql_service(cluster: &str) -> String {
    format!("{cluster}-sql")
}

/// Name of the ConfigMap that lists the nodes for the proxies.
pub fn endpoints_config_map(cluster: &str) -> String {
    format!("{cluster}-endpoints")
}

/// Name of the Service for HTTP.
pub fn http_service(cluster: &str) -> String {
    format!("{cluster}-http")
}

/// The name of a cluster's ServiceAccount, PodDisruptionBudget and NetworkPolicy.
pub fn cluster_object(cluster: &str) -> String {
    format!("{cluster}-crdb")
}

/// The name of the NetworkPolicy of a cluster's proxies.
pub fn proxy_policy(cluster: &str) -> String {
    format!("{cluster}-proxies")
}

/// The name of the Secret with the cluster's CAs, their keys and the phase of a rotation. No pod
/// mounts it.
pub fn ca_secret(cluster: &str) -> String {
    format!("{cluster}-tls-ca")
}

/// The name of the Secret that the nodes mount.
pub fn node_secret(cluster: &str) -> String {
    format!("{cluster}-tls-node")
}

/// The name of the Secret with the client certificate of root.
pub fn root_secret(cluster: &str) -> String {
    format!("{cluster}-tls-root")
}

/// The name of the Secret for clients that holds only the trusted CAs.
pub fn bundle_secret(cluster: &str) -> String {
    format!("{cluster}-tls-bundle")
}

/// The name of cert-manager's Certificate for `node` or `root`, and of the Secret that it fills.
pub fn issued_certificate(cluster: &str, common_name: &str) -> String {
    format!("{cluster}-tls-{common_name}-issued")
}

/// The name of the CrdbRestore with which a cluster starts. The UID sets it apart from that of a
/// predecessor, which may still exist.
pub fn initial_restore(cluster: &str, uid: &str) -> String {
    format!("{cluster}-restore-{}", uid.chars().take(8).collect::<String>())
}

/// The name of the scratch cluster of a schedule's drills. It is always the same, so that a cloud
/// role can trust its ServiceAccount.
pub fn drill_cluster(schedule: &str) -> String {
    let prefix: String = schedule.chars().take(18).collect();
    format!("{}-drill", prefix.trim_end_matches('-'))
}

/// The name of a slot, which is a single-replica StatefulSet that runs one node. Slot numbers
/// increase within a pool and are never reused.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlotName {
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the pool.
    pub pool: String,
    /// Number within the pool, from 1.
    pub number: u32,
}

impl SlotName {
    /// Creates a slot name.
    pub fn new(cluster: &str, pool: &str, number: u32) -> SlotName {
        SlotName { cluster: cluster.to_owned(), pool: pool.to_owned(), number }
    }

    /// Name of the slot's StatefulSet.
    pub fn stateful_set(&self) -> String {
        self.to_string()
    }

    /// Name of the slot's only pod.
    pub fn pod(&self) -> String {
        format!("{self}-0")
    }

    /// Name of the slot's volume claim.
    pub fn volume_claim(&self) -> String {
        format!("data-{self}-0")
    }

    /// DNS name of the slot's pod within the Kubernetes cluster.
    pub fn host(&self, namespace: &str) -> String {
        format!("{}.{}.{namespace}.svc", self.pod(), peers_service(&self.cluster))
    }

    /// Parses the name of one of this cluster's StatefulSets.
    pub fn from_stateful_set(cluster: &str, name: &str) -> Option<SlotName> {
        let (pool, number) = name.strip_prefix(cluster)?.strip_prefix('-')?.rsplit_once('-')?;
        Some(SlotName::new(cluster, pool, number.parse().ok()?))
    }

    /// Parses an address advertised by a node of this cluster, for example
    /// `prod-east-a-2-0.prod-peers.db.svc:26258`. Returns `None` for any other form.
    pub fn from_address(cluster: &str, address: &str) -> Option<SlotName> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let (pod, rest) = host.split_once('.')?;
        let service = rest.split('.').next()?;
        if service != peers_service(cluster) {
            return None;
        }
        SlotName::from_stateful_set(cluster, pod.strip_suffix("-0")?)
    }
}

impl fmt::Display for SlotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.cluster, self.pool, self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_allowed_names_fit_a_stateful_set() {
        let slot = SlotName::new(&"c".repeat(24), &"p".repeat(20), 99_999);
        assert!(slot.stateful_set().len() <= 52, "{}", slot.stateful_set().len());
        assert!(slot.volume_claim().len() <= 63);
    }

    #[test]
    fn an_advertised_address_names_its_slot() {
        let slot = SlotName::new("prod", "east-a", 2);
        let address = format!("{}:{RPC_PORT}", slot.host("db"));
        assert_eq!(address, "prod-east-a-2-0.prod-peers.db.svc:26258");
        assert_eq!(SlotName::from_address("prod", &address), Some(slot));
        assert_eq!(SlotName::from_address("prod-east", &address), None);
        assert_eq!(SlotName::from_address("prod", "10.0.0.1:26258"), None);
        assert_eq!(SlotName::from_stateful_set("prod", "prod-7"), None);
    }
}
