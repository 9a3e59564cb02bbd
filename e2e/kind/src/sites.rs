//! Three kind clusters whose pods reach and resolve each other, and the faults between them.
//!
//! All machines are on kind's docker network, so a route to another site's pods needs no tunnel.
//! Routes and firewall rules exist only inside the machines' containers.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::cluster::{Cluster, Host};
use crate::config::{ClusterConfig, HostPort};
use crate::site::Site;

/// The iptables chain that cuts a site off.
const PARTITION_CHAIN: &str = "CRDB-PARTITION";

/// The clusters of the three sites, which need not exist yet.
#[derive(Clone, Debug)]
pub struct Sites {
    host: Host,
    prefix: String,
    first_port: Option<HostPort>,
}

impl Sites {
    /// Returns the clusters named `PREFIX-SITE`. The first site opens `first_port` on this machine,
    /// and the others the following host ports.
    pub fn new(host: &Host, prefix: &str, first_port: Option<HostPort>) -> Sites {
        Sites { host: host.clone(), prefix: prefix.to_owned(), first_port }
    }

    /// Returns the clusters of the tests, which open no port.
    pub fn of_tests(host: &Host) -> Sites {
        Sites::new(host, "crdb-test", None)
    }

    /// Returns the path of the kubeconfig that has a context for each existing site.
    pub fn kubeconfig(&self) -> PathBuf {
        self.host.facts().kubeconfig(&format!("{}-sites", self.prefix))
    }

    /// Returns a handle to a site's cluster.
    pub fn cluster(&self, site: Site) -> Cluster {
        self.host.cluster(&self.config(site).name)
    }

    /// Returns the name of a site's only machine, and of its container.
    pub fn machine(&self, site: Site) -> String {
        self.config(site).control_plane_name()
    }

    /// Returns the address of a site's machine on docker's network.
    pub fn address(&self, site: Site) -> Result<String> {
        let format = "--format={{.NetworkSettings.Networks.kind.IPAddress}}";
        let inspect = self.host.docker().cmd().args_of(&["inspect", format, &self.machine(site)]);
        Ok(inspect.output()?.trim().to_owned())
    }

    /// Returns the port that a site opens on this machine.
    pub fn port(&self, site: Site) -> Option<HostPort> {
        self.first_port.map(|port| HostPort { host_port: port.host_port + site as u16, ..port })
    }

    /// Returns the sites whose clusters exist.
    pub fn existing(&self) -> Result<Vec<Site>> {
        let names = self.host.clusters()?;
        Ok(Site::ALL.into_iter().filter(|site| names.contains(&self.config(*site).name)).collect())
    }

    /// Creates the clusters that are missing, such as a destroyed one, and connects all three.
    pub fn up(&self) -> Result<()> {
        // One at a time: on two cores, concurrent control planes miss kubeadm's timeouts.
        for site in Site::ALL {
            self.host.up(&self.config(site))?;
        }
        for site in Site::ALL {
            self.add_routes(site)?;
            self.heal(site)?;
        }
        self.write_kubeconfig()
    }

    /// Drops all packets between a site and the others. This machine still reaches it.
    pub fn cut_off(&self, site: Site) -> Result<()> {
        self.heal(site)?;
        let mut script = vec![format!("iptables --wait -N {PARTITION_CHAIN}")];
        for network in site.others().flat_map(Site::routed) {
            let drop =
                |end| format!("iptables --wait -A {PARTITION_CHAIN} {end} {network} -j DROP");
            script.extend(["-s", "-d"].map(drop));
        }
        script.push(format!("iptables --wait -I FORWARD -j {PARTITION_CHAIN}"));
        self.run_script(site, &script)
    }

    /// Undoes [`Sites::cut_off`], if the site is cut off.
    pub fn heal(&self, site: Site) -> Result<()> {
        let script = [
            format!("iptables --wait -S {PARTITION_CHAIN} || exit 0"),
            format!("iptables --wait -D FORWARD -j {PARTITION_CHAIN} || true"),
            format!("iptables --wait -F {PARTITION_CHAIN}"),
            format!("iptables --wait -X {PARTITION_CHAIN}"),
        ];
        self.run_script(site, &script)
    }

    /// Kills a site's machine and deletes its disks, if it exists.
    pub fn destroy(&self, site: Site) -> Result<()> {
        if self.existing()?.contains(&site) {
            // Killed processes would reset their connections, which a lost site does not.
            self.cut_off(site)?;
            self.host.delete(&self.config(site).name)?;
        }
        self.write_kubeconfig()
    }

    /// Deletes the clusters that exist, and their kubeconfig.
    pub fn delete(&self) -> Result<()> {
        for site in self.existing()? {
            self.host.delete(&self.config(site).name)?;
        }
        if self.kubeconfig().exists() {
            fs::remove_file(self.kubeconfig())?;
        }
        Ok(())
    }

    fn config(&self, site: Site) -> ClusterConfig {
        ClusterConfig {
            name: format!("{}-{}", self.prefix, site.name()),
            region: site.name().to_owned(),
            zones: vec![site.zone()],
            workers_per_zone: 0,
            host_ports: Vec::from_iter(self.port(site)),
            site: Some(site),
        }
    }

    fn add_routes(&self, site: Site) -> Result<()> {
        let pods = site.pod_subnet();
        // Packets for a deleted pod would follow the default route and leave the machine.
        let mut script = vec![format!("ip route replace blackhole {pods}")];
        for other in site.others() {
            let gateway = self.address(other)?;
            // A new machine may have the address of a destroyed one.
            script.push(format!("ip neighbour flush to {gateway}"));
            for network in other.routed() {
                script.push(format!("ip route replace {network} via {gateway}"));
                // No masquerading: NetworkPolicies admit other sites by their pods' addresses.
                let rule = format!("POSTROUTING -t nat -s {pods} -d {network} -j ACCEPT");
                script.push(format!("iptables --wait -C {rule} || iptables --wait -I {rule}"));
            }
        }
        self.run_script(site, &script)
    }

    fn run_script(&self, site: Site, lines: &[String]) -> Result<()> {
        let exec = self.host.docker().cmd().arg("exec").arg(self.machine(site));
        exec.words("sh -ec").arg(lines.join("\n")).run()
    }

    fn write_kubeconfig(&self) -> Result<()> {
        let (mut clusters, mut users, mut contexts) = (Vec::new(), Vec::new(), Vec::new());
        let sites = self.existing()?;
        for site in &sites {
            let (name, path) = (site.name(), self.cluster(*site).kubeconfig());
            let text = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
            let own: Value = serde_yaml::from_slice(&text)?;
            clusters.push(json!({"name": name, "cluster": own.pointer("/clusters/0/cluster")}));
            users.push(json!({"name": name, "user": own.pointer("/users/0/user")}));
            contexts.push(json!({"name": name, "context": {"cluster": name, "user": name}}));
        }
        let merged = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": sites.first().map(|site| site.name()),
            "clusters": clusters,
            "users": users,
            "contexts": contexts,
        });
        let path = self.kubeconfig();
        let file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
        let file = file.with_context(|| format!("write {}", path.display()))?;
        Ok(serde_yaml::to_writer(file, &merged)?)
    }
}
