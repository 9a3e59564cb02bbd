//! `kubectl crdb recover`, with a fake kubelet that runs the steps and serves their logs.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result, ensure};
use crdb_api::v1alpha1::{Liveness, NodeRow, Power, PowerState};
use crdb_api::{CrdbBackupSchedule, CrdbCluster, conditions};
use crdb_tls::{Protocol, Server};
use crdb_workload::security::TestCa;
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::watcher::Config;
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Client, Resource as _, ResourceExt as _};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::database::Database;
use crate::fixture::{Fixture, Plugin, spec};
use crate::kubelet::backdate_ready;

const MACHINE: &str = "machine-of-recovery";
const STEP_POD: &str = "prod-a-1-recovery";
const RECOVER: [&str; 4] = ["recover", "n2", "n3", "-y"];

#[derive(Default)]
struct State {
    /// The arguments of each step so far, after `debug recover`.
    steps: Vec<String>,
    /// An argument that makes a step fail.
    fails_on: Option<&'static str>,
    /// The log of the last step.
    log: String,
}

/// The kubelet of the machine that runs the steps.
#[derive(Clone)]
struct StepKubelet {
    state: Arc<Mutex<State>>,
    client: Client,
    namespace: String,
    database: Database,
}

impl StepKubelet {
    async fn start(fixture: &Fixture, tasks: &mut JoinSet<Result<()>>) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let node = serde_json::from_value(json!({"metadata": {"name": MACHINE}, "status": {
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": listener.local_addr()?.port()}},
        }}))?;
        Api::<Node>::all(fixture.client.clone()).create(&PostParams::default(), &node).await?;
        let kubelet = Self {
            state: Arc::default(),
            client: fixture.client.clone(),
            namespace: fixture.namespace.clone(),
            database: fixture.database.clone(),
        };
        tasks.spawn(kubelet.clone().serve_logs(listener));
        tasks.spawn(kubelet.clone().run_pods());
        Ok(kubelet)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn serve_logs(self, listener: TcpListener) -> Result<()> {
        let ca = TestCa::new()?;
        let tls = Server::new(ca.pem(), &ca.node()?)?;
        loop {
            let accepted = Box::pin(tls.accept(listener.accept().await?.0, &[Protocol::Http]));
            let (mut stream, mut line) = (BufReader::new(accepted.await?.stream), String::new());
            while stream.read_line(&mut line).await? > "\r\n".len() {}
            let log = self.state().log.clone();
            let head = format!("Content-Length: {}\r\nConnection: close", log.len());
            stream.write_all(format!("HTTP/1.1 200 OK\r\n{head}\r\n\r\n{log}").as_bytes()).await?;
            stream.shutdown().await?;
        }
    }

    async fn run_pods(self) -> Result<()> {
        let pods = Api::<Pod>::namespaced(self.client.clone(), &self.namespace);
        let config = Config::default().labels("app.kubernetes.io/component=recovery");
        let mut changes = watcher(pods.clone(), config).default_backoff().applied_objects().boxed();
        while let Some(pod) = changes.next().await {
            let (pod, params) = (pod?, PostParams::default());
            if pod.metadata.deletion_timestamp.is_some() {
                // The API server may have removed a finished pod by itself.
                pods.delete(&pod.name_any(), &DeleteParams::default().grace_period(0)).await.ok();
            } else if pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_none()) {
                let name = pod.name_any();
                let binding = json!({"metadata": {"name": name}, "target": {"name": MACHINE}});
                pods.create_subresource::<Value, Value>("binding", &name, &params, &binding)
                    .await?;
                let code = self.run_step(&pod).await?;
                let status = json!({"status": {"phase": "Succeeded", "containerStatuses": [{
                    "name": "crdb", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                    "state": {"terminated": {"exitCode": code}},
                }]}});
                pods.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await?;
            }
        }
        Ok(())
    }

    /// Acts as `crdb debug recover`, and returns the exit code. The log shows the mounted files.
    async fn run_step(&self, pod: &Pod) -> Result<i32> {
        let spec = pod.spec.as_ref().context("a spec")?;
        let volumes = spec.volumes.clone().unwrap_or_default();
        let claim = volumes[0].persistent_volume_claim.as_ref().context("a claim")?;
        ensure!(claim.claim_name == "data-prod-a-1-0" && self.database.running().is_empty());
        // A real drain ends with its process.
        self.database.state().memberships.draining.clear();
        let maps = Api::<ConfigMap>::namespaced(self.client.clone(), &self.namespace);
        let mut files = String::new();
        let sources = volumes.get(1).and_then(|it| it.projected.clone()?.sources);
        for source in sources.unwrap_or_default() {
            let map = maps.get(&source.config_map.context("a ConfigMap")?.name).await?;
            files.extend(map.data.iter().flatten().map(|(name, text)| format!("{name}={text} ")));
        }
        let step = spec.containers[0].args.clone().unwrap_or_default()[2..].join(" ");
        let mut state = self.state();
        let fails = state.fails_on.is_some_and(|argument| step.contains(argument));
        state.log = match step.split(' ').next() {
            _ if fails => "ERROR: no luck\n".to_owned(),
            Some("collect-info") => "{info}\n".to_owned(),
            Some("make-plan") => format!("{{plan from {}}}\n", files.trim_end()),
            _ => format!("Recovery plan: {files}\n"),
        };
        if !fails && step.contains("--yes") {
            [2, 3].into_iter().for_each(|node| self.database.fence(node));
        }
        state.steps.push(step);
        Ok(i32::from(fails))
    }
}

async fn power(fixture: &Fixture) -> Result<Power> {
    Ok(fixture.api::<CrdbCluster>().get("prod").await?.spec.power)
}

/// Fails the machines of n2 and n3, and waits until the status shows the outage.
async fn lose_two_machines(fixture: &Fixture) -> Result<()> {
    fixture.database.state().unavailable = 6;
    for pod in ["prod-a-2-0", "prod-a-3-0"] {
        fixture.database.cut_off(pod);
        backdate_ready(&fixture.api(), pod, "False").await?;
    }
    let outage = fixture.wait("prod", "in an outage", |status| {
        let down = status.node_rows.iter().filter(|it| it.liveness != Liveness::Live && !it.ready);
        down.count() == 2 && !conditions::is_true(&status.conditions, conditions::AVAILABLE)
    });
    outage.await.map(drop)
}

/// Ends the drain of the nodes early, once the plugin has stopped the cluster.
async fn end_drain(fixture: &Fixture, plugin: &Plugin) -> Result<()> {
    plugin.wait_for_output("the nodes end their sessions").await?;
    let long_ago =
        json!({"status": {"power": {"state": "Draining", "since": "2020-01-01T00:00:00Z"}}});
    let draining = fixture.wait("prod", "draining", |status| {
        status.power.as_ref().is_some_and(|it| it.state == PowerState::Draining)
    });
    draining.await?;
    let (clusters, params) = (fixture.api::<CrdbCluster>(), PatchParams::default());
    clusters.patch_status("prod", &params, &Patch::Merge(long_ago)).await?;
    Ok(())
}

/// Runs the plugin, which `drains` the nodes unless it refuses or continues a recovery.
async fn recover(fixture: &Fixture, drains: bool) -> Result<(Option<i32>, String)> {
    let plugin = fixture.start_plugin(&RECOVER)?;
    if drains {
        end_drain(fixture, &plugin).await?;
    }
    plugin.finish().await
}

#[tokio::test]
async fn the_record_of_an_interrupted_recovery_does_not_stop_a_healthy_cluster() -> Result<()> {
    let mut fixture = Fixture::new("stale-recovery").await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 3)])).await?;
    fixture.settled("prod").await?;
    let owner = fixture.api::<CrdbCluster>().get("prod").await?.owner_ref(&());
    let labels = json!({"app.kubernetes.io/component": "recovery"});
    let record = serde_json::from_value(json!({
        "metadata": {"name": "prod-recovery", "ownerReferences": [owner], "labels": labels},
        "data": {"lost": "n2 n3"},
    }))?;
    fixture.api::<ConfigMap>().create(&PostParams::default(), &record).await?;
    let (code, output) = fixture.plugin(&RECOVER).await?;
    ensure!(code == Some(3) && output.contains("n2 (prod-a-2) still answers"), "{output}");
    ensure!(power(&fixture).await? == Power::Running);
    Ok(())
}

#[tokio::test]
async fn a_failed_command_does_not_start_the_cluster_that_another_is_recovering() -> Result<()> {
    let mut fixture = Fixture::new("two-recoveries").await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 3)])).await?;
    fixture.settled("prod").await?;
    lose_two_machines(&fixture).await?;
    // No kubelet runs the steps, so the command waits until its pod is deleted.
    let plugin = fixture.start_plugin(&RECOVER)?;
    end_drain(&fixture, &plugin).await?;
    let pods = fixture.api::<Pod>();
    fixture.until("the step has its pod", async || Ok(pods.get(STEP_POD).await?)).await?;
    let confirmed = Patch::Merge(json!({"data": {"confirmed": "true"}}));
    fixture.api::<ConfigMap>().patch("prod-recovery", &PatchParams::default(), &confirmed).await?;
    pods.delete(STEP_POD, &DeleteParams::default().grace_period(0)).await?;
    let (code, output) = plugin.finish().await?;
    ensure!(code == Some(1) && output.contains("the cluster stays stopped"), "{output}");
    ensure!(power(&fixture).await? == Power::Stopped);
    Ok(())
}

#[tokio::test]
#[ignore = "stops a cluster twice: cargo xtask soak recovery"]
async fn a_recovery_is_checked_survives_interruptions_and_replaces_the_lost_nodes() -> Result<()> {
    let (mut fixture, mut tasks) = (Fixture::new("recovery").await?, JoinSet::new());
    let kubelet = StepKubelet::start(&fixture, &mut tasks).await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 3)])).await?;
    fixture.settled("prod").await?;
    let (code, output) = recover(&fixture, false).await?;
    ensure!(code == Some(3) && output.contains("n2 (prod-a-2) still answers"), "{output}");
    lose_two_machines(&fixture).await?;
    let (code, output) = fixture.plugin(&RECOVER[..3]).await?;
    ensure!(code == Some(2) && power(&fixture).await? == Power::Running, "{output}");

    let schedules = fixture.api::<CrdbBackupSchedule>();
    let declared = json!({"cluster": "prod", "storage": {"url": "s3://b"}, "schedule": "@daily"});
    let schedule = CrdbBackupSchedule::new("daily", serde_json::from_value(declared)?);
    schedules.create(&PostParams::default(), &schedule).await?;

    // Without a confirmed plan, a failure leaves nothing behind.
    kubelet.state().fails_on = Some("make-plan");
    let (code, output) = recover(&fixture, true).await?;
    ensure!(code == Some(1) && output.contains("ERROR: no luck"), "{output}");
    ensure!(power(&fixture).await? == Power::Running);
    ensure!(!fixture.names::<ConfigMap>().await?.iter().any(|name| name.contains("recovery")));
    ensure!(!schedules.get("daily").await?.spec.suspend);
    let is_back = |row: &NodeRow| row.node_id == Some(1) && row.liveness == Liveness::Live;
    fixture.wait("prod", "running again", |status| status.node_rows.iter().any(is_back)).await?;

    // With one, the cluster stays stopped until the same command has applied it.
    *kubelet.state() = State { fails_on: Some("--yes"), ..State::default() };
    let (code, output) = recover(&fixture, true).await?;
    ensure!(code == Some(1) && output.contains("plan.json={plan from n1.json={info}}"), "{output}");
    ensure!(power(&fixture).await? == Power::Stopped);
    ensure!(schedules.get("daily").await?.spec.suspend && output.contains("daily is suspended"));
    let (code, output) = fixture.plugin(&["recover", "n2", "-y"]).await?;
    ensure!(code == Some(3) && output.contains("'kubectl crdb recover n2 n3'"), "{output}");
    kubelet.state().fails_on = None;
    fixture.database.state().unavailable = 0;
    let (code, output) = recover(&fixture, false).await?;
    ensure!(code == Some(0), "{output}");
    let (store, down) = ("--store=/var/lib/crdb/data", "--assume-down=2,3");
    let apply = |flag| format!("apply-plan /etc/crdb/recovery/plan.json {down} {flag} {store}");
    let plan = format!("make-plan --quiet {down} /etc/crdb/recovery/n1.json");
    let collect = format!("collect-info {store}");
    let expected = [collect, plan, apply("--dry-run"), apply("--yes"), apply("--yes")];
    assert_eq!(kubelet.state().steps, expected);
    fixture.wait_for_exactly::<StatefulSet>(&["prod-a-1", "prod-a-4", "prod-a-5"]).await?;
    let left = [fixture.names::<ConfigMap>().await?, fixture.names::<Pod>().await?].concat();
    ensure!(!left.iter().any(|name| name.contains("recovery")), "{left:?}");
    tasks.try_join_next().transpose()?.unwrap_or(Ok(()))
}
