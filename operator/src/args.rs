//! The command line. Most options can also be set by an environment variable.

use std::net::SocketAddr;
use std::time::Duration;

use clap::{Args as ClapArgs, Parser, Subcommand};
use crdb_operator_core::Limits;
use crdb_operator_core::allowlist::{AllowedNames, Allowlist};
use crdb_operator_core::certificates::DEFAULT_TRUST_DOMAIN;
use crdb_operator_core::privilege::PrivilegeKind;
use crdb_operator_core::validate::is_dns_name;

use crate::fault::FaultPoint;

/// Runs database clusters on Kubernetes.
#[derive(Debug, Parser)]
#[command(name = "crdb-operator", version = concat!("v", env!("CARGO_PKG_VERSION")))]
pub(crate) struct Args {
    /// Log filter, such as `info` or `crdb_operator=debug,kube=warn`.
    #[arg(long, env = "CRDB_OPERATOR_LOG", default_value = "info", global = true)]
    pub(crate) log: String,
    /// Logs one JSON object per line.
    #[arg(long, env = "CRDB_OPERATOR_LOG_JSON", global = true)]
    pub(crate) log_json: bool,
    /// Overrides timeouts and intervals, as `name=milliseconds,...`, for tests.
    #[arg(long, env = "CRDB_OPERATOR_LIMITS", default_value = "", global = true, hide = true)]
    pub(crate) limits: Limits,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Runs the operator.
    Run(Box<RunOptions>),
    /// Creates a one-node cluster, runs SQL on it, deletes it and checks that nothing is left.
    SmokeTest(SmokeTestOptions),
    /// Runs Envoy or HAProxy in front of the nodes listed in a file.
    Proxy(crate::proxy::Options),
}

#[derive(Clone, Debug, ClapArgs)]
pub(crate) struct RunOptions {
    /// Namespace to watch; can be repeated. Default: all namespaces.
    #[arg(long = "watch-namespace", env = "CRDB_OPERATOR_WATCH_NAMESPACES", value_delimiter = ',')]
    pub(crate) watch_namespaces: Vec<String>,
    /// Listen address for health checks and metrics. Default: port 8080, on IPv4 and IPv6.
    #[arg(long, env = "CRDB_OPERATOR_HTTP_ADDR")]
    pub(crate) http_addr: Option<SocketAddr>,
    /// The operator's own namespace. It holds the leader election Lease, and network policies admit
    /// operator pods from it.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub(crate) namespace: String,
    /// Identity of this process in the leader election. Default: a random one.
    #[arg(long, env = "POD_NAME")]
    pub(crate) identity: Option<String>,
    /// Name of the leader election Lease.
    #[arg(long, env = "CRDB_OPERATOR_LEASE", default_value = "crdb-operator")]
    pub(crate) lease: String,
    /// Address template for a node's admin API; `{pod}`, `{cluster}`, `{namespace}` and `{podIP}`
    /// are replaced. Needed only where pod IPs are unreachable, such as outside Kubernetes.
    #[arg(
        long,
        env = "CRDB_OPERATOR_NODE_ADDRESS",
        default_value_t = crate::admin::default_address_template()
    )]
    pub(crate) node_address: String,
    /// Default image for Envoy proxies.
    #[arg(long, env = "CRDB_OPERATOR_ENVOY_IMAGE")]
    #[arg(default_value = concat!("crdb-envoy:v", env!("CARGO_PKG_VERSION")))]
    pub(crate) envoy_image: String,
    /// Default image for HAProxy proxies.
    #[arg(long, env = "CRDB_OPERATOR_HAPROXY_IMAGE")]
    #[arg(default_value = concat!("crdb-haproxy:v", env!("CARGO_PKG_VERSION")))]
    pub(crate) haproxy_image: String,
    /// Registry of the node and proxy images whose name has no slash, such as
    /// `registry.example.com/crdb`.
    #[arg(long, env = "CRDB_OPERATOR_IMAGE_REGISTRY", default_value = "")]
    pub(crate) image_registry: String,
    /// Leaves the user and group ids of pods to the platform. Default: true on OpenShift.
    #[arg(long, env = "CRDB_OPERATOR_ASSIGNED_USER_IDS", value_name = "BOOL")]
    pub(crate) assigned_user_ids: Option<bool>,
    /// DNS name in the URI `crdb://DOMAIN/NAMESPACE/CLUSTER` that binds certificates to a cluster.
    /// Kubernetes clusters that share a CA need different ones.
    #[arg(long, env = "CRDB_OPERATOR_TRUST_DOMAIN", value_name = "DOMAIN")]
    #[arg(default_value = DEFAULT_TRUST_DOMAIN, value_parser = trust_domain)]
    pub(crate) trust_domain: String,
    #[command(flatten)]
    pub(crate) allowed: AllowedOptions,
    /// Exits at this point of a reconcile, for tests.
    #[arg(long, env = "CRDB_OPERATOR_EXIT_AT", value_enum, hide = true)]
    pub(crate) exit_at: Option<FaultPoint>,
}

fn trust_domain(text: &str) -> Result<String, String> {
    match is_dns_name(text) && !text.contains('*') {
        true => Ok(text.to_owned()),
        false => Err("write a DNS name in lower case, such as eu.example.com".to_owned()),
    }
}

#[derive(Clone, Debug, ClapArgs)]
pub(crate) struct AllowedOptions {
    /// Priority classes that clusters may use. Each such list has entries `NAME` or
    /// `NAMESPACE:NAME`, separated by commas. `*` is any name that Kubernetes does not reserve, and
    /// `**` any name.
    #[arg(long, env = "CRDB_OPERATOR_ALLOWED_PRIORITY_CLASSES", value_name = "LIST")]
    #[arg(default_value = "*")]
    allowed_priority_classes: AllowedNames,
    /// Keys of the taints that clusters may tolerate.
    #[arg(long, env = "CRDB_OPERATOR_ALLOWED_TOLERATIONS", value_name = "LIST")]
    #[arg(default_value = "*")]
    allowed_tolerations: AllowedNames,
    /// Schedulers that clusters may use, besides the default one.
    #[arg(long, env = "CRDB_OPERATOR_ALLOWED_SCHEDULERS", value_name = "LIST")]
    #[arg(default_value = "*")]
    allowed_schedulers: AllowedNames,
    /// Keys of the annotations that clusters may give their pods.
    #[arg(long, env = "CRDB_OPERATOR_ALLOWED_ANNOTATIONS", value_name = "LIST")]
    #[arg(default_value = "*")]
    allowed_annotations: AllowedNames,
    /// Issuers that clusters may use besides the Issuers of their namespace, as `KIND/NAME` or
    /// `KIND.GROUP/NAME`.
    #[arg(long, env = "CRDB_OPERATOR_ALLOWED_ISSUERS", value_name = "LIST")]
    #[arg(default_value = "")]
    allowed_issuers: AllowedNames,
}

impl AllowedOptions {
    pub(crate) fn allowlist(&self) -> Allowlist {
        let lists = [
            (PrivilegeKind::PriorityClass, self.allowed_priority_classes.clone()),
            (PrivilegeKind::Toleration, self.allowed_tolerations.clone()),
            (PrivilegeKind::Scheduler, self.allowed_schedulers.clone()),
            (PrivilegeKind::Annotation, self.allowed_annotations.clone()),
            (PrivilegeKind::Issuer, self.allowed_issuers.clone()),
        ];
        Allowlist(lists.into())
    }
}

#[derive(Clone, Debug, ClapArgs)]
pub(crate) struct SmokeTestOptions {
    /// Namespace in which to create the cluster.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub(crate) namespace: String,
    /// Name of the cluster.
    #[arg(long, default_value = "crdb-smoke-test")]
    pub(crate) name: String,
    /// Database version to run.
    #[arg(long, env = "CRDB_NODE_VERSION")]
    pub(crate) node_version: String,
    /// Repository of the node's image.
    #[arg(long, env = "CRDB_NODE_REPOSITORY", default_value = "crdb-node")]
    pub(crate) node_repository: String,
    /// Pull policy of the node's image.
    #[arg(long, env = "CRDB_NODE_PULL_POLICY", default_value = "IfNotPresent")]
    pub(crate) node_pull_policy: String,
    /// Secret with credentials for the node's image; can be repeated.
    #[arg(long = "node-pull-secret")]
    pub(crate) node_pull_secrets: Vec<String>,
    /// Timeout for each phase, in seconds.
    #[arg(long, default_value = "180", value_parser = seconds)]
    pub(crate) timeout: Duration,
}

fn seconds(text: &str) -> Result<Duration, String> {
    text.parse()
        .map(Duration::from_secs)
        .map_err(|_| format!("`{text}` is not a number of seconds"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;
    use crdb_testkit::interface;

    use super::*;

    #[test]
    fn released_flags_stay() {
        let lines = interface::of_command(Args::command());
        interface::assert_compatible(env!("CARGO_MANIFEST_DIR"), "crdb-operator", lines);
    }
}
