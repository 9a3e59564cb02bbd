//! `cargo xtask up` and `down`: a three-zone database on a local Kubernetes cluster, reachable with
//! psql at 127.0.0.1.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_kind::progress::now;
use crdb_kind::{Cluster, ClusterConfig, Cmd, Host, HostPort, Progress, Sites};
use serde_json::json;

use crate::images;
use crate::profile::Profile;
use crate::test;
use crate::workspace::{Workspace, run_interactive};

/// The name of the kind cluster.
const CLUSTER: &str = "crdb";
/// The SQL port on the host. 26257 is left free for nodes that are started manually.
const SQL_PORT: HostPort = HostPort { container_port: 30257, host_port: 36257 };
/// The SQL port of the first of three sites.
const FIRST_SITE_PORT: HostPort = HostPort { host_port: 36261, ..SQL_PORT };
/// The namespace of the operator.
const OPERATOR_NAMESPACE: &str = "crdb-operator";
/// The manifest of the database.
const SAMPLE: &str = "deploy/samples/zones.yaml";
pub(crate) const NAMESPACE: &str = "default";
/// The timeout for each condition of the new database.
const AVAILABLE_S: u64 = 300;

/// Creates the cluster, the operator and the database, or updates them if they exist.
pub(crate) fn up(workspace: &Workspace, profile: Profile, workers_per_zone: u8) -> Result<()> {
    let progress = workspace.progress();
    let host = prepare(workspace, profile)?;
    let package = || images::package(workspace, profile);
    let (cluster, _) = join(|| cluster_on(&host, workers_per_zone), package)?;
    cluster.load_images(&images::TARGETS.map(images::name))?;
    progress.step("install the operator", || install(workspace, &cluster))?;
    let sample = Sample::read(workspace, SAMPLE)?;
    progress.step("create the database", || sample.apply(workspace, &cluster))?;
    for condition in ["Available", "FullyReplicated", "Ready"] {
        let what = format!("wait until the database is {condition}");
        progress.step(&what, || sample.wait(&cluster, condition, progress))?;
    }
    show(workspace, profile, &cluster, &host, &sample)
}

/// Builds the binaries and all that a cluster needs.
pub(crate) fn prepare(workspace: &Workspace, profile: Profile) -> Result<Host> {
    let progress = workspace.progress();
    let host = Host::find(workspace.cache(), progress)?;
    // The cluster starts after the build: idle it would take CPU time from the compilers, and
    // beside them its API server times out.
    let build = || {
        let workspace = workspace.with_libraries(profile)?;
        progress.step("build the binaries", || run_interactive(workspace.build_binaries(profile)))
    };
    join(|| host.prepare(), build)?;
    Ok(host)
}

/// Returns the clusters of `up --sites 3`.
pub(crate) fn sites(host: &Host) -> Sites {
    Sites::new(host, CLUSTER, Some(FIRST_SITE_PORT))
}

/// Runs two steps concurrently.
pub(crate) fn join<A: Send, B>(
    first: impl FnOnce() -> Result<A> + Send,
    second: impl FnOnce() -> Result<B>,
) -> Result<(A, B)> {
    std::thread::scope(|scope| {
        let (first, second) = (scope.spawn(first), second());
        Ok((first.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?, second?))
    })
}

/// Creates only the Kubernetes cluster.
pub(crate) fn kubernetes(workspace: &Workspace, workers_per_zone: u8) -> Result<()> {
    let host = Host::find(workspace.cache(), workspace.progress())?;
    let cluster = cluster_on(&host, workers_per_zone)?;
    print_exports(workspace, None, &cluster.kubeconfig(), &cluster, &host);
    Ok(())
}

fn cluster_on(host: &Host, workers_per_zone: u8) -> Result<Cluster> {
    let mut config = ClusterConfig::three_zones(CLUSTER);
    config.workers_per_zone = workers_per_zone;
    config.host_ports.push(SQL_PORT);
    host.up(&config)
}

/// Deletes the clusters of `up` and of the tests, then the private docker daemon if it is unused.
pub(crate) fn down(workspace: &Workspace) -> Result<()> {
    match Host::find_running(workspace.cache(), workspace.progress())? {
        Some(host) => {
            if host.clusters()?.iter().any(|name| name == test::CLUSTER) {
                host.delete(test::CLUSTER)?;
            }
            Sites::of_tests(&host).delete()?;
            sites(&host).delete()?;
            host.down(CLUSTER)
        }
        None => {
            workspace.progress().note("no docker daemon runs, so there is nothing to remove");
            Ok(())
        }
    }
}

/// Installs both charts, or upgrades them to this checkout.
pub(crate) fn install(workspace: &Workspace, cluster: &Cluster) -> Result<()> {
    let progress = workspace.progress();
    let chart = |name: &str| {
        let helm = cluster.helm().args_of(&["upgrade", "--install", name]);
        let helm = helm.path(&workspace.root().join("charts").join(name));
        helm.args_of(&["--namespace", OPERATOR_NAMESPACE, "--create-namespace"])
            .words("--wait --timeout 180s")
            .seconds(240)
    };
    chart("crdb-operator-crds").run_with_retries(progress)?;
    chart("crdb-operator").run_with_retries(progress)?;
    // A new image with the same tag does not restart the pods.
    let rollout = |what: &str| {
        cluster
            .kubectl()
            .arg(format_args!("--namespace={OPERATOR_NAMESPACE}"))
            .words(&format!("rollout {what} deployment"))
            .words("--selector=app.kubernetes.io/name=crdb-operator")
    };
    rollout("restart").run_with_retries(progress)?;
    rollout("status").words("--timeout=120s").seconds(130).run_with_retries(progress)
}

/// The sample database.
pub(crate) struct Sample {
    file: &'static str,
    pub(crate) name: String,
}

impl Sample {
    pub(crate) fn read(workspace: &Workspace, file: &'static str) -> Result<Sample> {
        let path = workspace.root().join(file);
        let text = std::fs::read_to_string(&path).with_context(|| format!("read {file}"))?;
        let manifest: serde_yaml::Value =
            serde_yaml::from_str(&text).with_context(|| format!("parse {file}"))?;
        let name = manifest.get("metadata").and_then(|metadata| metadata.get("name"));
        let name = name.and_then(|name| name.as_str());
        let name = name.with_context(|| format!("{file} has no metadata.name"))?.to_owned();
        Ok(Sample { file, name })
    }

    /// Applies the sample, and opens its SQL Service on this machine's port.
    pub(crate) fn apply(&self, workspace: &Workspace, cluster: &Cluster) -> Result<()> {
        let (path, progress) = (workspace.root().join(self.file), workspace.progress());
        let apply = cluster.kubectl().arg(format_args!("--namespace={NAMESPACE}"));
        apply.clone().args_of(&["apply", "--filename"]).path(&path).run_with_retries(progress)?;
        // Clusters of earlier versions have a second Service on this port.
        let old = format!("{}-local-port", self.name);
        apply.words("delete service --ignore-not-found").arg(old).run_with_retries(progress)?;
        self.open_port(cluster, progress)
    }

    /// Opens the SQL Service on this machine's port.
    pub(crate) fn open_port(&self, cluster: &Cluster, progress: &Progress) -> Result<()> {
        // The port belongs to the SQL Service itself, so that it follows `kubectl crdb lb switch`.
        let service = json!({"type": "NodePort", "nodePort": SQL_PORT.container_port});
        let patch = json!({"spec": {"loadBalancer": {"service": service}}});
        cluster
            .kubectl()
            .arg(format_args!("--namespace={NAMESPACE}"))
            .args_of(&["patch", "crdbcluster", &self.name, "--type=merge", "--patch"])
            .arg(patch)
            .run_with_retries(progress)
    }

    pub(crate) fn wait(
        &self,
        cluster: &Cluster,
        condition: &str,
        progress: &Progress,
    ) -> Result<()> {
        let wait = cluster
            .kubectl()
            .arg(format_args!("--namespace={NAMESPACE}"))
            .words("wait")
            .arg(format_args!("--for=condition={condition}"))
            .arg(format_args!("crdbcluster/{}", self.name))
            .arg(format_args!("--timeout={AVAILABLE_S}s"))
            .seconds(AVAILABLE_S + 10);
        let Err(error) = wait.run_with_retries(progress) else { return Ok(()) };
        // Collect diagnostics for the error.
        let kubectl = || cluster.kubectl().arg(format_args!("--namespace={NAMESPACE}"));
        let mut report = String::new();
        for question in ["describe crdbclusters", "get pods --output=wide", "get events"] {
            report.push_str(&format!("\n$ kubectl {question}\n"));
            report.push_str(&kubectl().words(question).output().unwrap_or_else(|e| e.to_string()));
        }
        Err(error.context(format!("the database {} is not {condition}{report}", self.name)))
    }
}

/// Prints the status, the nodes by zone, and how to connect.
fn show(
    workspace: &Workspace,
    profile: Profile,
    cluster: &Cluster,
    host: &Host,
    sample: &Sample,
) -> Result<()> {
    let progress = workspace.progress();
    let plugin = Cmd::new(workspace.bin_dir(profile).join("kubectl-crdb"))
        .env("KUBECONFIG", cluster.kubeconfig().display())
        .args_of(&["--namespace", NAMESPACE]);
    progress.note(plugin.clone().args_of(&["status", &sample.name]).output_with_retries(progress)?);
    let live = live_nodes_by_zone(cluster, sample, progress)?;
    progress.note("ZONE         LIVE NODES");
    for (zone, nodes) in &live {
        progress.note(format_args!("{zone:<12} {}", nodes.join(", ")));
    }
    ensure!(!live.is_empty(), "the database {} lists no live node", sample.name);
    progress.step("check SQL on the open port", || wait_for_sql(SQL_PORT.host_port))?;
    print_exports(workspace, Some(profile), &cluster.kubeconfig(), cluster, host);
    progress.note(format_args!("psql -h 127.0.0.1 -p {} -U root defaultdb", SQL_PORT.host_port));
    Ok(())
}

/// Prints the shell exports for the cluster, kubectl, helm and the plugin.
pub(crate) fn print_exports(
    workspace: &Workspace,
    profile: Option<Profile>,
    kubeconfig: &Path,
    cluster: &Cluster,
    host: &Host,
) {
    let progress = workspace.progress();
    progress.note(format_args!("export KUBECONFIG={}", kubeconfig.display()));
    for (name, value) in host.docker().env() {
        progress.note(format_args!("export {name}={value}"));
    }
    // kubectl finds its plugin on the path.
    let own = profile.map(|profile| workspace.bin_dir(profile));
    let folders = cluster.tool_folders().into_iter().chain(own.as_deref());
    let folders: Vec<String> = folders.map(|folder| folder.display().to_string()).collect();
    progress.note(format_args!("export PATH={}:$PATH", folders.join(":")));
}

/// Groups the live nodes in the cluster's status by zone.
fn live_nodes_by_zone(
    cluster: &Cluster,
    sample: &Sample,
    progress: &Progress,
) -> Result<BTreeMap<String, Vec<String>>> {
    let get = cluster.kubectl().arg(format_args!("--namespace={NAMESPACE}"));
    let get = get.arg("get").arg(format_args!("crdbcluster/{}", sample.name)).arg("--output=json");
    let object: serde_json::Value = serde_json::from_str(&get.output_with_retries(progress)?)?;
    let nodes = object.pointer("/status/nodeRows").and_then(|nodes| nodes.as_array());
    let mut zones = BTreeMap::<String, Vec<String>>::new();
    for node in nodes.into_iter().flatten() {
        let text = |field: &str| node.get(field).and_then(|value| value.as_str());
        if text("liveness") == Some("Live") {
            let zone = text("zone").unwrap_or("-").to_owned();
            zones.entry(zone).or_default().push(text("name").unwrap_or("-").to_owned());
        }
    }
    Ok(zones)
}

/// Waits until the port serves SQL, because kube-proxy needs a moment to program it.
pub(crate) fn wait_for_sql(port: u16) -> Result<()> {
    let end = now() + Duration::from_secs(30);
    loop {
        let attempt = send_ssl_request(port);
        if attempt.is_ok() || now() > end {
            return attempt.with_context(|| format!("no answer on 127.0.0.1:{port}"));
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Sends an SSLRequest, which every PostgreSQL server answers with one byte.
fn send_ssl_request(port: u16) -> Result<()> {
    use std::io::{Read as _, Write as _};
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], port));
    let mut stream = std::net::TcpStream::connect_timeout(&address, Duration::from_secs(2))?;
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    stream.write_all(&[0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f])?;
    let mut answer = [0];
    stream.read_exact(&mut answer)?;
    ensure!(matches!(&answer, b"N" | b"S"), "it is not a PostgreSQL server");
    Ok(())
}
