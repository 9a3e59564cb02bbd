//! Commands, status and SQL of one site, in any context and namespace.

use anyhow::{Context as _, Result, bail, ensure};
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus, SitePhase};
use crdb_api::{conditions, names};
use crdb_kind::{Cmd, Stderr};
use crdb_testkit::Timeout;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::ListParams;
use kube::{Api, Client};

use crate::fixture::{
    InNamespace as _, ProgressTimeout as _, client, diagnostics, environment, kubectl, note,
    plugin, runtime,
};
use crate::sql::{Address, Endpoint};

/// The name of the CrdbCluster at every site.
const CLUSTER: &str = "prod";
/// The label selector of the nodes' pods.
pub(super) const NODE_PODS: &str = "app.kubernetes.io/component=node";

/// A site, whose CrdbCluster need not exist yet.
pub(super) struct SiteHandle {
    pub(super) name: &'static str,
    context: String,
    namespace: &'static str,
    client: Client,
}

impl SiteHandle {
    pub(super) fn new(name: &'static str, context: &str, namespace: &'static str) -> Result<Self> {
        let (kubeconfig, context) = (environment()?.kubeconfig, context.to_owned());
        let client = runtime()?.block_on(client(&kubeconfig, Some(context.clone())))?;
        Ok(SiteHandle { name, context, namespace, client })
    }

    /// Returns the site as the plugin's `--contexts` names it.
    pub(super) fn target(&self) -> String {
        format!("{}={}", self.context, self.namespace)
    }

    /// Returns the site's peerDomain in a Kubernetes cluster with the DNS domain `domain`.
    pub(super) fn peer_domain(&self, domain: &str) -> String {
        format!("{}.{}.svc.{domain}", names::peers_service(CLUSTER), self.namespace)
    }

    /// Returns a kubectl command for the site's context, without a namespace.
    pub(super) fn in_context(&self, line: &str) -> Result<Cmd> {
        Ok(kubectl("--context")?.arg(&self.context).words(line))
    }

    pub(super) fn kubectl(&self, line: &str) -> Result<Cmd> {
        Ok(self.in_context(line)?.within(self.namespace))
    }

    pub(super) fn plugin(&self, line: &str) -> Result<Cmd> {
        Ok(plugin(self.namespace)?.arg("--context").arg(&self.context).words(line))
    }

    pub(super) fn pod_api(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), self.namespace)
    }

    pub(super) fn node_pods(&self) -> Result<Vec<Pod>> {
        let (api, params) = (self.pod_api(), ListParams::default().labels(NODE_PODS));
        Ok(runtime()?.block_on(api.list(&params))?.items)
    }

    /// Waits until the status reflects the current spec and satisfies `holds`. The timeout is long,
    /// because a site shows no progress while it is another's turn.
    pub(super) fn until(
        &self,
        what: &str,
        holds: impl Fn(&CrdbClusterStatus) -> bool,
    ) -> Result<CrdbClusterStatus> {
        let api: Api<CrdbCluster> = Api::namespaced(self.client.clone(), self.namespace);
        let check = || -> Result<CrdbClusterStatus> {
            let cluster = runtime()?.block_on(api.get(CLUSTER))?;
            let status = cluster.status.unwrap_or_default();
            if status.observed_generation == cluster.metadata.generation && holds(&status) {
                return Ok(status);
            }
            let all = status.conditions.iter();
            let all = all.map(|c| format!("{}={} {}: {}", c.type_, c.status, c.reason, c.message));
            bail!("{}", all.collect::<Vec<_>>().join("; "))
        };
        Ok(Timeout::Long.poll(format!("{} {what}", self.name)).until(check)?)
    }

    /// Returns the node port of the site's SQL Service.
    pub(super) fn endpoint(&self) -> Result<Endpoint> {
        let api: Api<Service> = Api::namespaced(self.client.clone(), self.namespace);
        let service = runtime()?.block_on(api.get(&names::sql_service(CLUSTER)))?;
        let port = service.spec.and_then(|spec| spec.ports?.first()?.node_port);
        let port = u16::try_from(port.context("no node port")?)?;
        let host = self.node_pods()?.into_iter().find_map(|pod| pod.status?.host_ip);
        Ok(Endpoint::Tls {
            address: Address { host: host.context("no node has a machine")?, port },
            kubernetes: self.client.clone(),
            namespace: self.namespace,
            cluster: CLUSTER,
        })
    }

    pub(super) fn print_diagnostics(&self) {
        let text = diagnostics(self.namespace, |line| self.in_context(line));
        eprintln!("=== site {}\n{text}", self.name);
    }
}

/// Returns a command of the plugin that acts on all of `sites`.
pub(super) fn across(sites: &[SiteHandle], line: &str) -> Result<Cmd> {
    let targets: Vec<String> = sites.iter().map(SiteHandle::target).collect();
    let namespace = sites.first().context("no site")?.namespace;
    Ok(plugin(namespace)?.words(line).arg("--contexts").arg(targets.join(",")))
}

/// Confirms and runs a changing command of the plugin, and prints its progress.
pub(super) fn change(command: Cmd) -> Result<()> {
    let command = command.arg("--yes").with_progress_timeout();
    let status = command.status_with_lines(Stderr::Merge, note)?;
    ensure!(status.success(), "`{command}` failed: {status}");
    Ok(())
}

/// Whether a site serves SQL with all its nodes, and no operation is in progress.
pub(super) fn is_ready(status: &CrdbClusterStatus) -> bool {
    let is_true = |type_: &str| conditions::is_true(&status.conditions, type_);
    is_true(conditions::AVAILABLE) && is_true(conditions::READY) && status.operation.is_none()
}

/// Waits until the sites are idle, connected and in sync, and are the only active ones.
pub(super) fn wait_until_settled(sites: &[SiteHandle]) -> Result<()> {
    for site in sites {
        site.until("has settled", |status| {
            let is_true = |type_: &str| conditions::is_true(&status.conditions, type_);
            let known = status.multi_cluster.iter().flat_map(|it| &it.sites);
            is_ready(status)
                && !is_true(conditions::PROGRESSING)
                && is_true(conditions::FULLY_REPLICATED)
                && is_true(conditions::SITES_CONNECTED)
                && is_true(conditions::SITES_IN_SYNC)
                && known.filter(|it| it.phase == SitePhase::Active).count() == sites.len()
        })?;
    }
    Ok(())
}
