//! `kubectl crdb sql`: the SQL shell over a forwarded port.
//!
//! The API server forwards the connections to a ready pod of the cluster's SQL Service; no command
//! runs in any pod. The local port is ephemeral and listens only on loopback.
//!
//! All connections of a shell go to the same pod as long as it accepts them, because a cancel key
//! is meant for the node that issued it.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use crdb_api::names;
use crdb_api::v1alpha1::PeerSecurity;
use crdb_shell::{Password, Security, ShellArgs, ShellExit, SslMode, Target};
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use crate::cluster::{self, ClusterHandle};
use crate::credentials;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::note;
use crate::tunnel::{Backend, forward, listen};

/// Flags of `sql`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SqlArgs {
    /// User to log in as; with TLS, by a certificate from the cluster's Secrets, or by $PGPASSWORD
    #[arg(short = 'u', long, default_value = "root")]
    pub(crate) user: String,
    /// Database to use
    #[arg(short = 'd', long, default_value = "defaultdb")]
    pub(crate) database: String,
    #[command(flatten)]
    pub(crate) shell: ShellArgs,
}

/// Runs `sql`.
pub(crate) async fn run(global: &GlobalFlags, args: &SqlArgs) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    let name = handle.cluster.name_any();
    let services: Api<Service> = Api::namespaced(handle.client.clone(), &handle.namespace);
    let service_name = names::sql_service(&name);
    let service = services
        .get_opt(&service_name)
        .await
        .map_err(|error| Failure::request(&format!("read Service {service_name}"), &error))?
        .ok_or_else(|| {
            Failure::new(format!("cluster {name} has no Service {service_name} yet"))
                .hint(format!("kubectl crdb status -n {} {name}", handle.namespace))
        })?;
    let pods: Api<Pod> = Api::namespaced(handle.client.clone(), &handle.namespace);
    let list = pods
        .list(&ListParams::default().labels(&selector(&service)))
        .await
        .map_err(|error| Failure::request("list the pods of the cluster", &error))?;
    let mut ready: Vec<&Pod> = list.items.iter().filter(|pod| is_ready(pod)).collect();
    ready.sort_by_key(|pod| pod.name_any());
    let Some(first) = ready.first() else {
        let text = format!("none of the {} pods of cluster {name} is ready", list.items.len());
        return Err(
            Failure::new(text).hint(format!("kubectl crdb status -n {} {name}", handle.namespace))
        );
    };
    let port = pod_port(&service, first);
    let names = ready.iter().map(|pod| pod.name_any()).collect();
    let security = security(&handle, &args.user).await?;
    shell(Backend { pods, names, port }, &name, security, args).await
}

/// Returns the means with which `user` logs in: a certificate if the caller can get one, or else
/// a password.
async fn security(handle: &ClusterHandle, user: &str) -> Result<Security, Failure> {
    let peers = credentials::peers(handle);
    if peers == PeerSecurity::Plaintext {
        return Ok(Security::default());
    }
    let password = std::env::var_os("PGPASSWORD").map(|text| Password(text.into_encoded_bytes()));
    let (ca, identity) = if password.is_some() {
        (credentials::ca_bundle(handle).await?, None)
    } else if user == "root" {
        credentials::root(handle).await.map(|root| (root.ca, Some(root.identity)))?
    } else {
        let issued = credentials::issue(handle, user, None).await;
        let issued = issued.inspect_err(|why| note(&format!("{user} needs a password: {why}")));
        (credentials::ca_bundle(handle).await?, issued.ok())
    };
    // Every node's certificate has this name, in every mode.
    let peers_service = names::peers_service(&handle.cluster.name_any());
    let host = format!("{peers_service}.{}.svc", handle.namespace);
    // While the nodes are being restarted with certificates, some have none.
    let ssl_mode = if peers == PeerSecurity::Tls { SslMode::VerifyFull } else { SslMode::Prefer };
    Ok(Security { ssl_mode, password, ..Security::in_memory(ca, identity, host) })
}

async fn shell(
    backend: Backend,
    cluster: &str,
    security: Security,
    args: &SqlArgs,
) -> Result<ExitCode, Failure> {
    let (listener, address) = listen().await?;
    let target = Target {
        host: address.ip().to_string(),
        port: address.port(),
        user: args.user.clone(),
        database: args.database.clone(),
        application_name: "$ kubectl crdb sql".to_owned(),
        options: None,
        connect_timeout: crdb_shell::DEFAULT_CONNECT_TIMEOUT,
        security,
    };
    let mut shell = args.shell.clone();
    name_cluster_in_prompt(&mut shell, cluster);
    // When the shell exits, dropping the forwarder aborts its tasks.
    tokio::select! {
        exit = crdb_shell::run(&shell, target) => Ok(exit_code(exit)),
        error = forward(listener, Arc::new(backend)) => Err(error),
    }
}

/// Maps the shell's exit status. Its code for an interrupt, 3, would mean "refused" in this plugin.
fn exit_code(exit: ShellExit) -> ExitCode {
    match exit {
        ShellExit::Success => ExitCode::SUCCESS,
        ShellExit::Failure | ShellExit::Interrupted => ExitCode::FAILURE,
    }
}

/// Shows the cluster's name in the prompt, in place of the meaningless forwarded address.
fn name_cluster_in_prompt(shell: &mut ShellArgs, cluster: &str) {
    shell.set.insert(0, format!("prompt1='%n@{}/%/%x> '", cluster.replace('%', "%%")));
}

fn selector(service: &Service) -> String {
    let labels = service.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    let pairs = labels.into_iter().flatten().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(",")
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    pod.metadata.deletion_timestamp.is_none()
        && conditions
            .into_iter()
            .flatten()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Returns the pod port that the Service targets for SQL.
fn pod_port(service: &Service, pod: &Pod) -> u16 {
    let ports = service.spec.as_ref().and_then(|spec| spec.ports.as_ref());
    let first = ports.and_then(|ports| ports.first());
    let number = match first.and_then(|port| port.target_port.clone()) {
        Some(IntOrString::Int(number)) => Some(number),
        Some(IntOrString::String(name)) => pod
            .spec
            .iter()
            .flat_map(|spec| &spec.containers)
            .flat_map(|container| container.ports.iter().flatten())
            .find(|port| port.name.as_deref() == Some(name.as_str()))
            .map(|port| port.container_port),
        // The target port defaults to the Service's port.
        None => first.map(|port| port.port),
    };
    number.and_then(|number| u16::try_from(number).ok()).unwrap_or(names::SQL_PORT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(yaml: &str) -> Pod {
        serde_yaml::from_str(yaml).unwrap()
    }

    fn service(target: &str) -> Service {
        let yaml =
            format!("spec: {{selector: {{b: '2', a: '1'}}, ports: [{{port: 5432{target}}}]}}");
        serde_yaml::from_str(&yaml).unwrap()
    }

    const PORTS: &str = "spec: {containers: [{name: db, ports: [{name: http, containerPort: 80}, {name: sql, containerPort: 26000}]}]}";

    #[test]
    fn the_port_is_that_of_the_pod() {
        let pod = pod(PORTS);
        assert_eq!(pod_port(&service(", targetPort: sql"), &pod), 26000);
        assert_eq!(pod_port(&service(", targetPort: 7"), &pod), 7);
        assert_eq!(pod_port(&service(""), &pod), 5432);
        assert_eq!(pod_port(&service(", targetPort: nope"), &pod), names::SQL_PORT);
        assert_eq!(pod_port(&Service::default(), &pod), names::SQL_PORT);
    }

    #[test]
    fn pods_are_found_by_the_selector_of_the_service() {
        assert_eq!(selector(&service("")), "a=1,b=2");
    }

    #[test]
    fn only_ready_pods_that_are_not_terminating_are_used() {
        let ready = "status: {conditions: [{type: Ready, status: 'True'}]}";
        assert!(is_ready(&pod(ready)));
        assert!(!is_ready(&pod("status: {conditions: [{type: Ready, status: 'False'}]}")));
        assert!(!is_ready(&Pod::default()));
        let leaving = format!("metadata: {{deletionTimestamp: '2026-01-01T00:00:00Z'}}\n{ready}");
        assert!(!is_ready(&pod(&leaving)));
    }

    #[test]
    fn the_user_may_choose_another_prompt() {
        let mut shell = ShellArgs { set: vec!["prompt1=> ".to_owned()], ..ShellArgs::default() };
        name_cluster_in_prompt(&mut shell, "prod");
        assert_eq!(shell.set, ["prompt1='%n@prod/%/%x> '", "prompt1=> "]);
    }
}
