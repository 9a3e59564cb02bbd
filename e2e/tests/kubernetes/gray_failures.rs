//! A broken link and a slow pod, under a load through the SQL Service.
//!
//! The test checks the endpoints and the status, and prints the clients' gap and p99 in each phase.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness};
use crdb_kind::Cmd;
use crdb_testkit::Timeout;
use k8s_openapi::DeepMerge as _;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::fixture::{
    Namespace, apply, eventually, get, is_replicated, list, note, plugin, runtime, settled, step,
    until, with_diagnostics,
};
use crate::schedule::Access;
use crate::sql::{Address, Writer};
use crate::{installation, scaling, zones};

const NAMESPACE: &str = "e2e-gray-failures";
/// The pods. The first has the lease of the clients' table, and gets the faults.
const PODS: [&str; 3] = ["prod-a-1-0", "prod-b-1-0", "prod-c-1-0"];
const CLIENTS: u32 = 6;
const WRITE_INTERVAL: Duration = Duration::from_millis(50);
/// The lifetime of a session. A Service moves a client only when it reconnects.
const SESSION_AGE_MAX: Duration = Duration::from_secs(1);
/// The time that the cluster gets to react to a fault, and the end of the measurement.
const REACTION: Duration = Duration::from_secs(8);
const MEASUREMENT: Duration = Duration::from_secs(20);

/// One acknowledged write.
struct Sample {
    start: Instant,
    latency: Duration,
    /// The time since the client's previous write, with reconnections and failed attempts.
    gap: Duration,
    failures: u32,
}

/// Writes until a write is acknowledged after `end`.
async fn client(address: Address, number: u32, end: Instant, samples: mpsc::Sender<Sample>) {
    let write = format!("UPSERT INTO touched VALUES ({number})");
    let (mut last, mut failures) = (Instant::now(), 0);
    while last < end {
        let session = async {
            let mut session = address.connect().await?;
            let opened = Instant::now();
            while opened.elapsed() < SESSION_AGE_MAX {
                let start = Instant::now();
                session.execute(&write).await?;
                let (latency, gap) = (start.elapsed(), last.elapsed());
                samples.send(Sample { start, latency, gap, failures })?;
                (last, failures) = (Instant::now(), 0);
                sleep(WRITE_INTERVAL).await;
            }
            anyhow::Ok(())
        };
        if session.await.is_err() {
            failures += 1;
            sleep(WRITE_INTERVAL).await;
        }
    }
}

/// Runs `inject` under load, and prints the clients' results.
fn measure<T>(title: &str, address: &Address, inject: impl FnOnce() -> Result<T>) -> Result<T> {
    let (mut clients, (sender, samples)) = (JoinSet::new(), mpsc::channel());
    let end = Instant::now() + MEASUREMENT;
    for number in 0..CLIENTS {
        clients.spawn_on(client(address.clone(), number, end, sender.clone()), runtime()?.handle());
    }
    let fault = inject()?;
    let reacted = Instant::now() + REACTION;
    let timeout = MEASUREMENT + Timeout::Medium.duration();
    let served =
        runtime()?.block_on(async { tokio::time::timeout(timeout, clients.join_all()).await });
    served.with_context(|| format!("{title}: a client is not served"))?;
    let samples: Vec<Sample> = samples.try_iter().collect();
    let mut late: Vec<_> =
        samples.iter().filter(|it| it.start >= reacted).map(|it| it.latency).collect();
    late.sort_unstable();
    let p99 = late.get(late.len() * 99 / 100).context("no write after the reaction time")?;
    let gap = samples.iter().map(|it| it.gap).max().unwrap_or_default();
    let (writes, failures) = (samples.len(), samples.iter().map(|it| it.failures).sum::<u32>());
    note(&format!(
        "{title}: {writes} writes, {failures} failed, longest gap of a client {gap:.2?}, \
         p99 after {REACTION:?} {p99:.1?}"
    ));
    Ok(fault)
}

/// The process of a node, as its machine sees it.
struct NodeProcess {
    machine: String,
    pid: u32,
    ip: String,
}

/// A fault, with the command that ends it on drop.
struct Fault(Cmd);

impl Drop for Fault {
    fn drop(&mut self) {
        // On failure, the fault ends with its pod.
        self.0.run().ok();
    }
}

fn on_machine(machine: &str, line: &str) -> Cmd {
    Cmd::new("docker").arg("exec").arg(machine).words(line)
}

impl NodeProcess {
    fn find(pod: &str) -> Result<Self> {
        let pod: Pod = get(NAMESPACE, pod)?.context("no such pod")?;
        let machine = pod.spec.and_then(|spec| spec.node_name).context("no machine")?;
        let status = pod.status.context("no status")?;
        let node = status.container_statuses.into_iter().flatten().find(|it| it.name == "crdb");
        let id = node.and_then(|it| it.container_id).context("no container")?;
        let tasks = on_machine(&machine, "ctr --namespace k8s.io tasks list").output()?;
        let id = id.trim_start_matches("containerd://");
        let pid = tasks.lines().find_map(|line| line.strip_prefix(id)?.split_whitespace().next());
        Ok(Self {
            machine,
            pid: pid.context("no task")?.parse()?,
            ip: status.pod_ip.context("no address")?,
        })
    }

    /// Drops the packets from `peer`, inside the pod's network namespace.
    fn ignore(&self, peer: &Self) -> Result<Fault> {
        let iptables = format!("nsenter --target {} --net iptables --wait", self.pid);
        let rule = |verb: &str| {
            on_machine(&self.machine, &format!("{iptables} {verb} INPUT -s {} -j DROP", peer.ip))
        };
        rule("-I").run()?;
        Ok(Fault(rule("-D")))
    }

    /// Stops the process for 400 ms of every 500.
    fn slow_down(&self) -> Result<Fault> {
        let (pid, flag) = (self.pid, format!("/run/crdb-slow-{}", self.pid));
        on_machine(&self.machine, "touch").arg(&flag).run()?;
        let fault = Fault(on_machine(&self.machine, "rm").arg(&flag));
        let pause = format!("sleep 0.4; kill -CONT {pid}; sleep 0.1");
        let script = format!("while [ -e {flag} ] && kill -STOP {pid}; do {pause}; done");
        Cmd::new("docker")
            .words("exec --detach")
            .arg(&self.machine)
            .words("bash -c")
            .arg(script)
            .run()?;
        Ok(fault)
    }
}

fn wait_for_endpoints(service: &str, pods: &[&str]) -> Result<()> {
    eventually(&format!("{service} routes to {pods:?}"), || {
        let slices =
            list::<EndpointSlice>(NAMESPACE, &format!("kubernetes.io/service-name={service}"))?;
        let endpoints = slices.iter().flat_map(|slice| slice.endpoints.iter().flatten());
        let ready =
            endpoints.filter(|it| it.conditions.as_ref().is_some_and(|it| it.ready == Some(true)));
        let found: BTreeSet<&str> =
            ready.filter_map(|it| it.target_ref.as_ref()?.name.as_deref()).collect();
        ensure!(found.iter().eq(pods), "it routes to {found:?}");
        Ok(())
    })
}

/// Waits until all nodes are live, and Degraded has the reason and mentions `evidence`.
fn wait_for_degraded(reason: &str, evidence: &str) -> Result<CrdbClusterStatus> {
    until(NAMESPACE, "prod", reason, |status| {
        let degraded = conditions::find(&status.conditions, conditions::DEGRADED);
        degraded.is_some_and(|it| it.reason == reason && it.message.contains(evidence))
            && status.node_rows.iter().all(|row| row.liveness == Liveness::Live)
    })
}

fn check_report(reason: &str, evidence: &str) -> Result<()> {
    wait_for_degraded(reason, evidence)?;
    eventually("the plugin shows the fault and its event", || {
        for (command, part) in [("status", evidence), ("events --warnings", reason)] {
            let text = plugin(NAMESPACE)?.words(command).output()?;
            ensure!(text.contains(part), "{text}");
        }
        Ok(())
    })
}

/// Waits until nothing is reported, all pods serve, and the lease is where it is preferred.
fn wait_until_healthy(address: &Address) -> Result<CrdbClusterStatus> {
    wait_for_endpoints("prod-sql", &PODS)?;
    wait_for_endpoints("prod-sql-r1-a", &PODS[..1])?;
    eventually("the zones conform", || {
        let pending =
            address.once("SELECT target FROM system.replication_stats WHERE ranges_to_go > 0")?;
        ensure!(pending.is_empty(), "{pending:?}");
        Ok(())
    })?;
    wait_for_degraded("AsExpected", "")
}

#[test]
#[ignore = "takes four minutes: cargo xtask soak gray-on-kind"]
fn a_broken_link_and_a_slow_pod_are_bypassed_and_reported() -> Result<()> {
    let _turn = installation::acquire(Access::Exclusive)?;
    let _namespace = Namespace::new(NAMESPACE)?;
    with_diagnostics(NAMESPACE, || {
        let mut manifest = scaling::declared(&[("a", 1), ("b", 1), ("c", 1)])?;
        let balancer = json!({"zoneAware": false, "service": {"perZone": true}});
        manifest.merge_from(json!({"spec": {"loadBalancer": balancer}}));
        apply(NAMESPACE, &manifest)?.run()?;
        step("three nodes are available", || settled(NAMESPACE, "prod"))?;
        until(NAMESPACE, "prod", "replicated", is_replicated)?;
        let address = zones::sql_of(NAMESPACE, "prod")?;
        address.retry("CREATE TABLE IF NOT EXISTS touched (client INT PRIMARY KEY)")?;
        let preference = "constraints = '[]', lease_preferences = '[[+zone=r1-a]]'";
        address.retry(&format!("ALTER TABLE touched CONFIGURE ZONE USING {preference}"))?;
        let writer = Writer::start(&address, "written")?;
        let rows = wait_until_healthy(&address)?.node_rows;
        let [a, b, c] = PODS.map(|pod| rows.iter().find(|row| row.pod == pod)?.node_id);
        let ((a, b), c) = a.zip(b).zip(c).context("a node has no id")?;
        let (first, second) = (NodeProcess::find(PODS[0])?, NodeProcess::find(PODS[1])?);
        measure("no fault", &address, || Ok(()))?;

        let cut = measure("broken link", &address, || {
            Ok([first.ignore(&second)?, second.ignore(&first)?])
        })?;
        check_report(
            "LinkFaulty",
            &format!("the link from n{a} to n{b} is broken, so n{c} relays"),
        )?;
        wait_for_endpoints("prod-sql", &PODS)?;
        drop(cut);
        step("the link works again", || wait_until_healthy(&address))?;

        let pauses = measure("slow pod", &address, || first.slow_down())?;
        check_report("NodeSlow", &format!("n{a} (prod-a-1) is slow, with a scheduling delay"))?;
        wait_for_endpoints("prod-sql", &PODS[1..])?;
        wait_for_endpoints("prod-sql-r1-a", &PODS[1..])?;
        measure("slow pod, out of the Service", &address, || Ok(()))?;
        drop(pauses);
        step("the pod serves again", || wait_until_healthy(&address))?;
        ensure!(NodeProcess::find(PODS[0])?.pid == first.pid, "the slow node was restarted");
        writer.stop_and_check().map(drop)
    })
}
