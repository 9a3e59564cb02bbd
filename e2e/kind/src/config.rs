//! The shape of a cluster, and its kind configuration file.

use std::fmt::Write as _;

use crate::site::Site;

/// The first kubeadm patch. There is one control plane node, so leader election only makes its
/// controllers exit when a busy machine delays a lease renewal.
const NO_LEADER_ELECTION: &str = r#"kubeadmConfigPatches:
  - |
    apiVersion: kubeadm.k8s.io/v1beta3
    kind: ClusterConfiguration
    controllerManager: {extraArgs: {leader-elect: "false"}}
    scheduler: {extraArgs: {leader-elect: "false"}}
"#;

/// The kubeadm patch that keeps a site's CoreDNS from starting with the stock configuration, which
/// forwards to this machine's name server.
const STARTUP_TAINT: &str = "  - |
    kind: KubeletConfiguration
    registerWithTaints: [{key: e2e.crdb.dev/dns-pending, effect: NoSchedule}]
";

/// A port of the control plane node that is reachable on this machine's loopback interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// The port in the node; a Service of type NodePort listens there.
    pub container_port: u16,
    /// The port on 127.0.0.1.
    pub host_port: u16,
}

/// The shape of a cluster: one control plane node, and workers in the zones of one region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The name of the kind cluster.
    pub name: String,
    /// The value of the label `topology.kubernetes.io/region` of every worker.
    pub region: String,
    /// The values of the label `topology.kubernetes.io/zone`.
    pub zones: Vec<String>,
    /// Workers in each zone. Without any, the control plane node runs all pods, in the first zone.
    pub workers_per_zone: u8,
    /// Ports reachable from this machine.
    pub host_ports: Vec<HostPort>,
    /// The site whose subnets and DNS domain replace kind's defaults.
    pub site: Option<Site>,
}

impl ClusterConfig {
    /// Three zones `r1-a`, `r1-b`, `r1-c` in region `r1`, two workers in each.
    pub fn three_zones(name: &str) -> ClusterConfig {
        ClusterConfig {
            name: name.to_owned(),
            region: "r1".to_owned(),
            zones: ["a", "b", "c"].map(|zone| format!("r1-{zone}")).to_vec(),
            workers_per_zone: 2,
            host_ports: Vec::new(),
            site: None,
        }
    }

    /// The number of nodes, the control plane included.
    pub fn nodes(&self) -> usize {
        1 + self.zones.len() * usize::from(self.workers_per_zone)
    }

    /// Returns the name that kind gives to the control plane node's container.
    pub fn control_plane_name(&self) -> String {
        format!("{}-control-plane", self.name)
    }

    /// Returns the names that kind gives to the workers' containers.
    pub fn worker_names(&self) -> impl Iterator<Item = String> {
        (1..self.nodes()).map(|number| match number {
            1 => format!("{}-worker", self.name),
            _ => format!("{}-worker{number}", self.name),
        })
    }

    /// Returns the zone of each worker. Zones are assigned round-robin.
    pub fn worker_zones(&self) -> impl Iterator<Item = &str> {
        (0..self.workers_per_zone).flat_map(|_| self.zones.iter().map(String::as_str))
    }

    /// Renders kind's configuration file. Unless `negative_oom_scores` is set, the kubelet and
    /// kube-proxy are configured not to lower their OOM scores, which the kernel would refuse.
    pub fn to_kind_yaml(&self, negative_oom_scores: bool) -> String {
        let mut yaml = "kind: Cluster\n\
                        apiVersion: kind.x-k8s.io/v1alpha4\n\
                        networking:\n  \
                          ipFamily: ipv4\n  \
                          kubeProxyMode: iptables\n"
            .to_owned();
        if let Some(site) = self.site {
            let (pods, services) = (site.pod_subnet(), site.service_subnet());
            append(&mut yaml, format_args!("  podSubnet: {pods}\n  serviceSubnet: {services}\n"));
        }
        yaml.push_str(NO_LEADER_ELECTION);
        if let Some(site) = self.site {
            append(&mut yaml, format_args!("    networking: {{dnsDomain: {}}}\n", site.domain()));
            yaml.push_str(STARTUP_TAINT);
        }
        if !negative_oom_scores {
            for kind in ["KubeletConfiguration", "KubeProxyConfiguration"] {
                append(&mut yaml, format_args!("  - |\n    kind: {kind}\n    oomScoreAdj: 0\n"));
            }
        }
        yaml.push_str("nodes:\n  - role: control-plane\n");
        if let (0, Some(zone)) = (self.workers_per_zone, self.zones.first()) {
            yaml.push_str(&self.labels(zone));
        }
        if !self.host_ports.is_empty() {
            yaml.push_str("    extraPortMappings:\n");
        }
        for port in &self.host_ports {
            append(
                &mut yaml,
                format_args!(
                    "      - containerPort: {}\n        hostPort: {}\n        \
                     listenAddress: 127.0.0.1\n        protocol: TCP\n",
                    port.container_port, port.host_port
                ),
            );
        }
        for zone in self.worker_zones() {
            append(&mut yaml, format_args!("  - role: worker\n{}", self.labels(zone)));
        }
        yaml
    }

    fn labels(&self, zone: &str) -> String {
        format!(
            "    labels:\n      topology.kubernetes.io/region: {}\n      \
             topology.kubernetes.io/zone: {zone}\n",
            self.region
        )
    }
}

fn append(text: &mut String, more: std::fmt::Arguments<'_>) {
    text.write_fmt(more).expect("a String takes any text");
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn the_file_lists_the_workers_by_turns_of_zones() {
        let mut config = ClusterConfig::three_zones("t");
        assert_eq!(config.nodes(), 7);
        config.zones.truncate(2);
        config.host_ports.push(HostPort { container_port: 30257, host_port: 36257 });
        expect![[r#"
            kind: Cluster
            apiVersion: kind.x-k8s.io/v1alpha4
            networking:
              ipFamily: ipv4
              kubeProxyMode: iptables
            kubeadmConfigPatches:
              - |
                apiVersion: kubeadm.k8s.io/v1beta3
                kind: ClusterConfiguration
                controllerManager: {extraArgs: {leader-elect: "false"}}
                scheduler: {extraArgs: {leader-elect: "false"}}
              - |
                kind: KubeletConfiguration
                oomScoreAdj: 0
              - |
                kind: KubeProxyConfiguration
                oomScoreAdj: 0
            nodes:
              - role: control-plane
                extraPortMappings:
                  - containerPort: 30257
                    hostPort: 36257
                    listenAddress: 127.0.0.1
                    protocol: TCP
              - role: worker
                labels:
                  topology.kubernetes.io/region: r1
                  topology.kubernetes.io/zone: r1-a
              - role: worker
                labels:
                  topology.kubernetes.io/region: r1
                  topology.kubernetes.io/zone: r1-b
              - role: worker
                labels:
                  topology.kubernetes.io/region: r1
                  topology.kubernetes.io/zone: r1-a
              - role: worker
                labels:
                  topology.kubernetes.io/region: r1
                  topology.kubernetes.io/zone: r1-b
        "#]]
        .assert_eq(&config.to_kind_yaml(false));
    }
}
