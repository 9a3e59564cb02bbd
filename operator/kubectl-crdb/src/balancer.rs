//! `kubectl crdb lb`: shows the load balancer of a cluster and changes its type.

use std::process::ExitCode;

use clap::Subcommand;
use crdb_api::v1alpha1::{LoadBalancer, LoadBalancerStatus, LoadBalancerType, ProxySpec};
use crdb_api::{CrdbCluster, conditions};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use serde::Serialize;
use serde_json::json;

use crate::edit::{confirm, patch};
use crate::failure::Failure;
use crate::flags::{ChangeFlags, GlobalFlags, PrintFlags};
use crate::output::{self, Output, print};
use crate::progress::{self, Progress};
use crate::watch::print_cluster;
use crate::{cluster, style};

/// The subcommands of `lb`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum LbCommand {
    /// Show the active load balancer type, and the nodes and proxies of each zone
    #[command(after_help = "Examples:\n  kubectl crdb lb status -c prod --watch")]
    Status(PrintFlags),
    /// List the addresses for SQL clients
    #[command(after_help = "Examples:\n  kubectl crdb lb endpoints -o json")]
    Endpoints(PrintFlags),
    /// Change the load balancer type; the address stays the same, and open sessions are drained
    #[command(after_help = "The proxy options carry over, except for the image.\n\n\
        Examples:\n  \
        kubectl crdb lb switch envoy\n  \
        kubectl crdb lb switch service -y --timeout 2m")]
    Switch {
        /// Service, Envoy or HAProxy
        #[arg(value_name = "TYPE", value_parser = balancer_type)]
        to: LoadBalancerType,
        #[command(flatten)]
        change_flags: ChangeFlags,
    },
}

fn balancer_type(text: &str) -> Result<LoadBalancerType, &'static str> {
    LoadBalancerType::parse(text).ok_or("expected Service, Envoy or HAProxy")
}

/// Runs a command of `lb`.
pub(crate) async fn run(global: &GlobalFlags, command: &LbCommand) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    match command {
        LbCommand::Status(flags) => {
            print_cluster(&handle, flags.watch, |cluster| status(cluster, flags)).await
        }
        LbCommand::Endpoints(flags) => {
            print_cluster(&handle, flags.watch, |cluster| endpoints(cluster, flags)).await
        }
        LbCommand::Switch { to, change_flags } => switch(&mut handle, *to, change_flags).await,
    }
}

fn reported_status(cluster: &CrdbCluster) -> Result<(&LoadBalancerStatus, &Condition), Failure> {
    let found = cluster.status.as_ref().and_then(|status| {
        let condition = conditions::find(&status.conditions, conditions::LOAD_BALANCER_READY);
        status.load_balancer.as_ref().zip(condition)
    });
    found.ok_or_else(|| {
        Failure::new(format!("the operator has not reported on {} yet", cluster.name_any()))
            .hint("run 'kubectl crdb status' for details")
    })
}

fn status(cluster: &CrdbCluster, flags: &PrintFlags) -> Result<String, Failure> {
    let (status, condition) = reported_status(cluster)?;
    match flags.output {
        Output::Json => return output::json(status),
        Output::Yaml => return output::yaml(status),
        Output::Name => return Ok(cluster::object_name(cluster) + "\n"),
        Output::Table | Output::Wide => {}
    }
    let spec = &cluster.spec.load_balancer;
    let Condition { status: ready, reason, message, .. } = condition;
    let summary = [
        ("Type:", spec.type_.to_string()),
        ("Serving:", status.serving.to_string()),
        ("Ready:", format!("{ready} ({reason}) {message}")),
        ("Draining proxies:", status.draining_proxies.to_string()),
    ];
    let summary = summary.map(|(label, value)| vec![label.to_owned(), value]);
    let zones = status.zones.iter().map(|zone| {
        let proxies =
            spec.proxy().map(|proxy| format!("{}/{}", zone.ready_proxies, proxy.replicas));
        vec![zone.name.clone(), zone.ready_nodes.to_string(), proxies.unwrap_or("-".to_owned())]
    });
    let header = (!flags.no_headers).then_some(&["ZONE", "READY-NODES", "PROXIES"][..]);
    let zones = style::table(header, &zones.collect::<Vec<_>>());
    Ok(format!("{}\n{zones}", style::table(None, &summary)))
}

/// A SQL address and the clients that it serves.
#[derive(Serialize)]
struct Address {
    scope: String,
    address: String,
}

fn endpoints(cluster: &CrdbCluster, flags: &PrintFlags) -> Result<String, Failure> {
    let zones = reported_status(cluster)?.0.zones.iter();
    let all = cluster.status.as_ref().and_then(|it| it.endpoints.clone()).unwrap_or_default();
    let addresses = [("cluster".to_owned(), Some(all.sql)), ("external".to_owned(), all.external)]
        .into_iter()
        .chain(zones.map(|zone| (format!("zone/{}", zone.name), zone.sql.clone())))
        .filter_map(|(scope, address)| Some(Address { scope, address: address? }));
    match flags.output {
        Output::Json => output::json(&addresses.collect::<Vec<_>>()),
        Output::Yaml => output::yaml(&addresses.collect::<Vec<_>>()),
        Output::Name => Ok(addresses.map(|it| it.address + "\n").collect()),
        Output::Table | Output::Wide => {
            let rows: Vec<_> = addresses.map(|it| vec![it.scope, it.address]).collect();
            Ok(style::table((!flags.no_headers).then_some(&["SCOPE", "ADDRESS"][..]), &rows))
        }
    }
}

async fn switch(
    handle: &mut cluster::ClusterHandle,
    to: LoadBalancerType,
    change_flags: &ChangeFlags,
) -> Result<ExitCode, Failure> {
    confirm(
        &format!("Send new connections of {} through {to}?", handle.cluster.name_any()),
        change_flags,
    )?;
    let change = |cluster: &CrdbCluster| {
        let current = &cluster.spec.load_balancer;
        let set =
            json!({"op": "add", "path": "/spec/loadBalancer", "value": with_type(current, to)});
        Ok(if current.type_ == to { Vec::new() } else { vec![set] })
    };
    patch(handle, change_flags, "loadBalancer.type", change).await?;
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if change_flags.wait {
        let generation = handle.cluster.metadata.generation;
        progress::watch(handle, change_flags, |cluster| switch_progress(cluster, to, generation))
            .await?;
    }
    match change_flags.output {
        Output::Table | Output::Wide => Ok(ExitCode::SUCCESS),
        output => print(&status(&handle.cluster, &PrintFlags { output, ..PrintFlags::default() })?),
    }
}

fn with_type(current: &LoadBalancer, to: LoadBalancerType) -> LoadBalancer {
    let options = current.proxy().map(|proxy| ProxySpec { image: None, ..proxy });
    LoadBalancer {
        type_: to,
        envoy: options.clone().filter(|_| to == LoadBalancerType::Envoy),
        haproxy: options.filter(|_| to == LoadBalancerType::HAProxy),
        ..current.clone()
    }
}

fn switch_progress(
    cluster: &CrdbCluster,
    to: LoadBalancerType,
    generation: Option<i64>,
) -> Progress {
    let current =
        reported_status(cluster).ok().filter(|(_, it)| it.observed_generation >= generation);
    let (line, result) = match current {
        None => ("waiting for the operator".to_owned(), None),
        Some((status, _)) if status.serving == to => {
            (format!("new connections go through {to}"), Some(Ok(())))
        }
        Some((_, condition)) if condition.reason == "ProxyFailing" => {
            let failure = Failure::new(&condition.message)
                .hint("the operator keeps trying; fix the cause, or switch back");
            (format!("{to} does not start"), Some(Err(failure)))
        }
        Some((_, condition)) => (condition.message.clone(), None),
    };
    Progress { lines: vec![line], result }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::cluster::tests::from_yaml;

    const SWITCHING: &str = "
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata: {name: prod}
spec:
  version: v0.1.0
  tls: {mode: Disabled}
  pools: []
  loadBalancer: {type: Envoy, envoy: {replicas: 3, image: mine}}
status:
  endpoints: {sql: 'prod-sql.db.svc:26257', http: ''}
  loadBalancer:
    serving: Service
    drainingProxies: 0
    zones: [{name: a, sql: 'prod-sql-a.db.svc:26257', readyNodes: 2, readyProxies: 0}]
  conditions:
    - {type: LoadBalancerReady, status: 'False', reason: Switching, message: not yet,
       observedGeneration: 2, lastTransitionTime: '2026-01-01T00:00:00Z'}
";

    #[test]
    fn zones_and_addresses_are_shown() {
        let (cluster, flags) = (from_yaml(SWITCHING), PrintFlags::default());
        expect![[r#"
            Type:              Envoy
            Serving:           Service
            Ready:             False (Switching) not yet
            Draining proxies:  0

            ZONE  READY-NODES  PROXIES
            a     2            0/3
        "#]]
        .assert_eq(&status(&cluster, &flags).unwrap());
        expect![[r#"
            SCOPE    ADDRESS
            cluster  prod-sql.db.svc:26257
            zone/a   prod-sql-a.db.svc:26257
        "#]]
        .assert_eq(&endpoints(&cluster, &flags).unwrap());
    }

    #[test]
    fn options_carry_over_without_the_image() {
        let current = from_yaml(SWITCHING).spec.load_balancer;
        let new = with_type(&current, LoadBalancerType::HAProxy);
        let options = ProxySpec { replicas: 3, ..ProxySpec::default() };
        assert_eq!((new.envoy, new.haproxy), (None, Some(options)));
        assert_eq!(with_type(&current, LoadBalancerType::Service), LoadBalancer::default());
    }

    #[test]
    fn a_switch_ends_when_the_type_serves_or_fails() {
        let result = |text: &str, generation| {
            let progress =
                switch_progress(&from_yaml(text), LoadBalancerType::Envoy, Some(generation));
            progress.result.map(|result| result.is_ok())
        };
        let done = SWITCHING.replace("serving: Service", "serving: Envoy");
        assert_eq!(
            [result(SWITCHING, 2), result(&done, 2), result(&done, 3)],
            [None, Some(true), None]
        );
        assert_eq!(result(&SWITCHING.replace("Switching", "ProxyFailing"), 2), Some(false));
    }
}
