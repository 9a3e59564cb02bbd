//! Measures the operator's idle CPU, memory and API requests, with one cluster and with fifty.
//!
//! It needs a quiet machine. The API server's audit log counts the requests.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::CrdbCluster;
use crdb_testkit::Timeout;
use crdb_workload::ports::reserve_port;
use crdb_workload::process::built_binary;
use k8s_openapi::api::core::v1::Namespace;
use kube::Client;
use kube::api::{Api, DynamicObject, ListParams, PostParams};
use serde_json::json;
use tokio::task::JoinSet;

use crate::control_plane::{self, SharedControlPlane};
use crate::database::Database;
use crate::fixture::{grant_lease_access, spec};
use crate::kubelet;
use crate::process::Process;

/// The namespace of the operator's own Lease.
const HOME: &str = "idle";
const WATCHED: Duration = Duration::from_secs(60);

async fn namespace(client: &Client, name: &str) -> Result<()> {
    let object: Namespace = serde_json::from_value(json!({"metadata": {"name": name}}))?;
    Api::<Namespace>::all(client.clone()).create(&PostParams::default(), &object).await?;
    Ok(())
}

async fn all_ready(client: &Client) -> Result<usize> {
    let clusters = Api::<CrdbCluster>::all(client.clone()).list(&ListParams::default()).await?;
    let ready = clusters.items.iter().filter(|cluster| {
        let status = cluster.status.as_ref();
        status.is_some_and(|status| conditions::is_true(&status.conditions, conditions::READY))
    });
    Ok(ready.count())
}

/// Creates more three-node clusters, waits until all are ready, and stops their kubelets.
async fn grow(client: &Client, port: u16, from: u8, to: u8) -> Result<Vec<Database>> {
    let (mut kubelets, mut databases) = (JoinSet::new(), Vec::new());
    for number in from..to {
        let name = format!("idle-{number}");
        namespace(client, &name).await?;
        let database = Database::new((200, number), port);
        kubelets.spawn(kubelet::run(client.clone(), name.clone(), database.clone(), ""));
        databases.push(database);
        let object: DynamicObject = serde_json::from_value(json!({
            "apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbCluster",
            "metadata": {"name": "prod"}, "spec": spec(&[("a", 3)]),
        }))?;
        let resource = kube::api::ApiResource::erase::<CrdbCluster>(&());
        let clusters: Api<DynamicObject> = Api::namespaced_with(client.clone(), &name, &resource);
        clusters.create(&PostParams::default(), &object).await?;
    }
    let check = async || {
        let ready = all_ready(client).await?;
        ensure!(ready >= usize::from(to), "{ready} of {to} are ready");
        Ok(())
    };
    Timeout::Long.poll("all clusters are ready").until_async(check).await?;
    Ok(databases)
}

async fn print_usage(
    plane: &SharedControlPlane,
    operator: &Process,
    clusters: usize,
) -> Result<()> {
    // Let the reconciles that follow the last status change finish before measuring.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let (calls, before) = (plane.operator_request_count()?, operator.usage()?);
    tokio::time::sleep(WATCHED).await;
    let (calls_after, after) = (plane.operator_request_count()?, operator.usage()?);
    let cpu = after.cpu.checked_sub(before.cpu).context("the CPU time decreased")?;
    let millicores = cpu.as_millis() * 1000 / WATCHED.as_millis();
    let (calls, memory) = (calls_after - calls, after.memory_bytes >> 20);
    eprintln!(
        "{clusters} clusters: {millicores} millicores, {memory} MiB, {calls} API calls a minute"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask soak operator"]
async fn idle() -> Result<()> {
    let plane = control_plane::running().await?;
    let client = plane.admin().await?;
    let port = reserve_port()?;
    namespace(&client, HOME).await?;
    grant_lease_access(&client, HOME).await?;
    let args = [
        "run".to_owned(),
        format!("--namespace={HOME}"),
        "--lease=operator".to_owned(),
        format!("--http-addr=127.0.0.1:{}", reserve_port()?),
        format!("--node-address={{podIP}}:{port}"),
    ];
    let env = [("KUBECONFIG", plane.kubeconfig("operator").display().to_string())];
    let operator =
        Process::start(&built_binary("crdb-operator")?, &args, &env, &plane.log("idle"))?;
    let mut databases = grow(&client, port, 0, 1).await?;
    print_usage(plane, &operator, 1).await?;
    // In batches, because starting 49 clusters at once starves the API server.
    for from in (1..50).step_by(7) {
        databases.extend(grow(&client, port, from, from + 7).await?);
    }
    print_usage(plane, &operator, 50).await
}
