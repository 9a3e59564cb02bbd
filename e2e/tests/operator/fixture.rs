//! The test fixture: a namespace with its own fake kubelet, fake database and operator process.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus};
use crdb_testkit::Timeout;
use crdb_workload::ports::reserve_port;
use crdb_workload::process::built_binary;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Api, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::{Client, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use crate::control_plane::{self, SharedControlPlane};
use crate::database::Database;
use crate::kubelet;
use crate::process::Process;

/// The shortened value of the operator's limit `min_ready`.
pub(crate) const MIN_READY: Duration = Duration::from_secs(2);
/// The shortened value of the operator's limit `requeue_waiting`.
pub(crate) const REQUEUE_WAITING: Duration = Duration::from_millis(500);

/// The operator's limits in tests. Delays are shortened. Timeouts keep their defaults or are
/// lengthened, so that a busy machine does not trip them. `requeue_settled` keeps its default, so
/// that tests depend on the watches and the health poll.
const LIMITS: &[(&str, Duration)] = &[
    ("debounce", Duration::from_millis(50)),
    ("requeue_soon", Duration::from_millis(200)),
    ("requeue_active", Duration::from_millis(300)),
    ("requeue_waiting", REQUEUE_WAITING),
    ("requeue_blocked", Duration::from_millis(500)),
    ("health_poll_interval", Duration::from_millis(250)),
    ("backoff_min", Duration::from_millis(100)),
    ("step_backoff_max", Duration::from_millis(500)),
    ("min_ready", MIN_READY),
    ("kubelet_timeout", Duration::from_secs(2)),
    ("site_poll_interval", Duration::from_secs(1)),
    ("site_probe_interval", Duration::from_secs(1)),
    ("site_heartbeat", Duration::from_secs(3)),
    ("lease_turn", Duration::from_secs(3)),
    ("leader_lease", Duration::from_secs(120)),
    ("leader_renew_deadline", Duration::from_secs(90)),
];

/// The next unused second byte of a loopback address.
static BLOCKS: AtomicU8 = AtomicU8::new(64);

/// The bounds that a namespaced Kubernetes type needs for the helpers here.
pub(crate) trait Namespaced:
    kube::Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
}

impl<K> Namespaced for K where
    K: kube::Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
{
}

/// The environment of one test.
pub(crate) struct Fixture {
    pub(crate) client: Client,
    pub(crate) namespace: String,
    pub(crate) database: Database,
    plane: &'static SharedControlPlane,
    node_port: u16,
    operator: Option<Process>,
    operator_http: u16,
    /// The kubeconfig with which the operator is started.
    kubeconfig: PathBuf,
    /// The overrides of the operator's limits, from its next start on.
    pub(crate) limits: BTreeMap<&'static str, Duration>,
    /// Additional environment variables of the plugin.
    pub(crate) plugin_env: Vec<(&'static str, String)>,
    /// The timeout of each wait for the operator.
    pub(crate) timeout: Timeout,
    tasks: JoinSet<()>,
}

impl Fixture {
    /// Creates the namespace and starts its kubelet. [`Fixture::run`] starts the operator.
    pub(crate) async fn new(name: &str) -> Result<Fixture> {
        let block = BLOCKS.fetch_add(1, Ordering::Relaxed);
        // Pick a port that is free in this test's block of loopback addresses.
        let probe = TcpListener::bind((Ipv4Addr::new(127, block, 0, 1), 0))?;
        let node_port = probe.local_addr()?.port();
        drop(probe);
        Fixture::with_database(name, Database::new((block, 0), node_port), node_port).await
    }

    /// Creates the fixture of another site of the same database.
    pub(crate) async fn other_site(&self, name: &str) -> Result<Fixture> {
        Fixture::with_database(name, self.database.at_site(name), self.node_port).await
    }

    async fn with_database(name: &str, database: Database, node_port: u16) -> Result<Fixture> {
        let plane = control_plane::running().await?;
        let client = plane.admin().await?;
        let namespace = name.to_owned();
        let object: Namespace = serde_json::from_value(json!({"metadata": {"name": name}}))?;
        Api::<Namespace>::all(client.clone()).create(&PostParams::default(), &object).await?;
        grant_lease_access(&client, &namespace).await?;
        let mut tasks = JoinSet::new();
        let selector = "crdb.dev/cluster!=daily-drill";
        tasks.spawn(kubelet::run(client.clone(), namespace.clone(), database.clone(), selector));
        Ok(Fixture {
            timeout: Timeout::Short,
            client,
            namespace,
            database,
            plane,
            node_port,
            operator: None,
            operator_http: 0,
            kubeconfig: plane.kubeconfig("operator"),
            limits: LIMITS.iter().copied().collect(),
            plugin_env: Vec::new(),
            tasks,
        })
    }

    /// Starts the kubelet and the database for the drills of a schedule named `daily`.
    pub(crate) fn start_scratch_database(&mut self) -> Database {
        let (client, database) = (self.client.clone(), self.database.sibling());
        let selector = "crdb.dev/cluster=daily-drill";
        self.tasks.spawn(kubelet::run(client, self.namespace.clone(), database.clone(), selector));
        database
    }

    /// Routes the operator's API requests through the crash point proxy, from its next start on.
    pub(crate) async fn enable_crash_points(&mut self) -> Result<()> {
        let (client, points) = (self.plane.operator().await?, self.database.points.clone());
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let server = format!("http://{}", listener.local_addr()?);
        let name = format!("points-{}", self.namespace);
        self.kubeconfig = self.plane.write_kubeconfig_to(&name, "operator", &server)?;
        self.tasks.spawn(async move {
            if let Err(error) = points.serve(listener, client).await {
                eprintln!("requests of the operator: {error:#}");
            }
        });
        Ok(())
    }

    /// Starts or restarts the operator, with additional arguments.
    pub(crate) fn run(&mut self, more: &[&str]) -> Result<()> {
        self.operator = None;
        self.operator_http = reserve_port()?;
        let limits =
            self.limits.iter().map(|(name, value)| format!("{name}={}", value.as_millis()));
        let mut args = vec![
            "run".to_owned(),
            format!("--watch-namespace={}", self.namespace),
            format!("--namespace={}", self.namespace),
            "--lease=operator".to_owned(),
            // With the same identity, a restarted operator takes over its Lease at once.
            "--identity=e2e".to_owned(),
            format!("--http-addr=127.0.0.1:{}", self.operator_http),
            format!("--node-address={{podIP}}:{}", self.node_port),
            format!("--limits={}", limits.collect::<Vec<_>>().join(",")),
            "--log=info,crdb_operator=debug".to_owned(),
        ];
        args.extend(more.iter().map(|arg| (*arg).to_owned()));
        let env = [("KUBECONFIG", self.kubeconfig.display().to_string())];
        self.operator =
            Some(Process::start(&built_binary("crdb-operator")?, &args, &env, &self.log())?);
        Ok(())
    }

    /// Kills the operator with SIGKILL.
    pub(crate) fn kill_operator(&mut self) {
        self.operator = None;
    }

    /// Waits until the operator exits, and returns its exit status.
    pub(crate) async fn operator_exit(&mut self) -> Result<Option<i32>> {
        let operator = self.operator.as_mut().context("the operator was not started")?;
        let exited = async || operator.exited()?.context("the process is still running");
        let status = self.timeout.poll("the operator exits").until_async(exited).await;
        Ok(status.with_context(|| self.report())?.code())
    }

    /// Polls `check` until it succeeds. The timeout error includes the end of the operator's log.
    pub(crate) async fn until<T>(
        &self,
        condition: &str,
        check: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        self.timeout.poll(condition).until_async(check).await.with_context(|| self.report())
    }

    /// Returns the path of the operator's log.
    pub(crate) fn log(&self) -> PathBuf {
        self.plane.log(&format!("operator-{}", self.namespace))
    }

    fn report(&self) -> String {
        let log = std::fs::read_to_string(self.log()).unwrap_or_default();
        format!("the operator's log ends with:\n{}", crdb_kind::command::tail(&log))
    }

    /// Returns the address at which the running operator serves its metrics.
    pub(crate) fn metrics_address(&self) -> String {
        format!("127.0.0.1:{}", self.operator_http)
    }

    /// Returns the metrics of the running operator.
    pub(crate) async fn metrics(&self) -> Result<String> {
        http_get(self.operator_http, "/metrics").await
    }

    /// Returns the number of reconciles that the running operator has finished.
    pub(crate) async fn reconciles(&self) -> Result<u64> {
        let text = self.metrics().await?;
        let line = text.lines().find(|line| line.starts_with("crdb_operator_reconcile_total "));
        let number = line.and_then(|line| line.split(' ').nth(1));
        Ok(number.context("the counter is exported")?.parse()?)
    }

    /// Waits until the running operator has finished `count` reconciles since its start.
    pub(crate) async fn wait_for_reconciles(&self, count: u64) -> Result<()> {
        self.until(&format!("{count} reconciles have finished"), async || {
            let finished = self.reconciles().await?;
            ensure!(finished >= count, "{finished} have");
            Ok(())
        })
        .await
    }

    /// Starts the kubectl plugin in this namespace, without a terminal.
    pub(crate) fn start_plugin(&self, args: &[&str]) -> Result<Plugin> {
        let output = NamedTempFile::new()?;
        let mut command = Command::new(built_binary("kubectl-crdb")?);
        command.args(args).args(["--namespace", &self.namespace]).kill_on_drop(true);
        command.env("KUBECONFIG", self.plane.kubeconfig("admin")).stdin(Stdio::null());
        command.envs(self.plugin_env.iter().cloned());
        command.stdout(output.as_file().try_clone()?).stderr(output.as_file().try_clone()?);
        Ok(Plugin { child: command.spawn()?, output })
    }

    /// Runs the kubectl plugin to its end. Returns its exit status and output.
    pub(crate) async fn plugin(&self, args: &[&str]) -> Result<(Option<i32>, String)> {
        let finished = self.start_plugin(args)?.finish().await;
        finished.with_context(|| format!("{args:?}; {}", self.report()))
    }

    /// Returns an API client for this namespace.
    pub(crate) fn api<K: Namespaced>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Creates a cluster from its spec.
    pub(crate) async fn create(&self, name: &str, spec: Value) -> Result<CrdbCluster, kube::Error> {
        let api = self.api::<CrdbCluster>();
        let object = json!({
            "apiVersion": "crdb.dev/v1alpha1",
            "kind": "CrdbCluster",
            "metadata": {"name": name},
            "spec": spec,
        });
        let object: DynamicObject = serde_json::from_value(object).expect("an object");
        let resource = kube::api::ApiResource::erase::<CrdbCluster>(&());
        let dynamic: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), &self.namespace, &resource);
        dynamic.create(&PostParams::default(), &object).await?;
        api.get(name).await
    }

    /// Changes a cluster by a merge patch.
    pub(crate) async fn change(
        &self,
        name: &str,
        patch: Value,
    ) -> Result<CrdbCluster, kube::Error> {
        let params = PatchParams::default();
        self.api::<CrdbCluster>().patch(name, &params, &Patch::Merge(&patch)).await
    }

    /// Waits until a cluster's status is up to date with its spec and satisfies `holds`.
    pub(crate) async fn wait(
        &self,
        name: &str,
        what: &str,
        holds: impl Fn(&CrdbClusterStatus) -> bool,
    ) -> Result<CrdbClusterStatus> {
        self.until(&format!("{name} is {what}"), async || {
            let cluster = self.api::<CrdbCluster>().get(name).await?;
            let status = cluster.status.unwrap_or_default();
            let current = status.observed_generation == cluster.metadata.generation;
            ensure!(current && holds(&status), "\n{}", serde_yaml::to_string(&status)?);
            Ok(status)
        })
        .await
    }

    /// Waits until a cluster's status satisfies [`is_settled`].
    pub(crate) async fn settled(&self, name: &str) -> Result<CrdbClusterStatus> {
        self.wait(name, "settled", is_settled).await
    }

    /// Waits until a condition has the given reason.
    pub(crate) async fn wait_for_reason(
        &self,
        name: &str,
        type_: &str,
        reason: &str,
    ) -> Result<CrdbClusterStatus> {
        self.wait(name, &format!("{type_}/{reason}"), |status| {
            conditions::find(&status.conditions, type_).is_some_and(|c| c.reason == reason)
        })
        .await
    }

    /// Waits until the statuses of all StatefulSets and disruption budgets show every pod as ready.
    /// After that, kube-controller-manager has no reason to write them again.
    pub(crate) async fn wait_for_controllers(&self) -> Result<()> {
        self.until("the Kubernetes controllers have caught up", async || {
            let sets = self.api::<StatefulSet>().list(&ListParams::default()).await?.items;
            for status in sets.iter().map(|set| set.status.clone().unwrap_or_default()) {
                ensure!(status.available_replicas == Some(1), "{status:?}");
            }
            for budget in self.api::<PodDisruptionBudget>().list(&ListParams::default()).await? {
                let status = budget.status.unwrap_or_default();
                let current = status.observed_generation == budget.metadata.generation;
                let healthy = json!(status.current_healthy) == json!(sets.len());
                let open = status.disruptions_allowed == Some(1);
                ensure!(current && healthy && open, "{status:?}");
            }
            Ok(())
        })
        .await
    }

    /// Returns the names of all objects of one kind.
    pub(crate) async fn names<K: Namespaced>(&self) -> Result<Vec<String>> {
        let list = self.api::<K>().list(&ListParams::default()).await?;
        Ok(list.items.iter().map(K::name_any).collect())
    }

    /// Waits until exactly the `expected` objects of one kind exist.
    pub(crate) async fn wait_for_exactly<K: Namespaced>(&self, expected: &[&str]) -> Result<()> {
        self.until(&format!("the {} are {expected:?}", K::plural(&())), async || {
            let found = self.names::<K>().await?;
            ensure!(found == expected, "{found:?}");
            Ok(())
        })
        .await
    }

    /// Returns the name and resourceVersion of every cluster-related object in the namespace.
    pub(crate) async fn versions(&self) -> Result<Vec<(String, String)>> {
        let mut all = self.versions_of::<CrdbCluster>().await?;
        all.extend(self.versions_of::<StatefulSet>().await?);
        all.extend(self.versions_of::<Service>().await?);
        all.extend(self.versions_of::<ServiceAccount>().await?);
        all.extend(self.versions_of::<NetworkPolicy>().await?);
        all.extend(self.versions_of::<PodDisruptionBudget>().await?);
        all.extend(self.versions_of::<PersistentVolumeClaim>().await?);
        all.extend(self.versions_of::<Pod>().await?);
        Ok(all)
    }

    /// Returns [`Fixture::versions`] once they have stayed the same over three reconciles. The
    /// operator must be reconciling periodically.
    pub(crate) async fn stable_versions(&self) -> Result<Vec<(String, String)>> {
        self.until("the objects stop changing", async || {
            let before = self.versions().await?;
            self.wait_for_reconciles(self.reconciles().await? + 3).await?;
            let after = self.versions().await?;
            ensure!(after == before, "{before:?} became {after:?}");
            Ok(after)
        })
        .await
    }

    /// Returns the name and resourceVersion of every object of one kind.
    pub(crate) async fn versions_of<K: Namespaced>(&self) -> Result<Vec<(String, String)>> {
        let list = self.api::<K>().list(&ListParams::default()).await?;
        let kind = K::kind(&());
        let named = list.items.iter().map(|object| {
            let version = object.resource_version().unwrap_or_default();
            (format!("{kind} {}", object.name_any()), version)
        });
        Ok(named.collect())
    }
}

/// A running kubectl plugin.
pub(crate) struct Plugin {
    child: Child,
    /// The file that receives standard output and standard error.
    output: NamedTempFile,
}

impl Plugin {
    fn output(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&std::fs::read(self.output.path())?).into_owned())
    }

    /// Waits until the plugin has printed `text`.
    pub(crate) async fn wait_for_output(&self, text: &str) -> Result<()> {
        let check = async || {
            let output = self.output()?;
            ensure!(output.contains(text), "{output}");
            Ok(())
        };
        Ok(Timeout::Short.poll(format!("the plugin prints {text:?}")).until_async(check).await?)
    }

    /// Waits until the plugin exits. Returns its exit status and output.
    pub(crate) async fn finish(mut self) -> Result<(Option<i32>, String)> {
        let status = tokio::time::timeout(Timeout::Short.duration(), self.child.wait()).await;
        let output = self.output()?;
        let status = status.with_context(|| format!("the plugin does not exit:\n{output}"))??;
        Ok((status.code(), output))
    }
}

/// Whether a cluster is Available, all its nodes are ready and no operation is running.
pub(crate) fn is_settled(status: &CrdbClusterStatus) -> bool {
    let holds = |type_| conditions::is_true(&status.conditions, type_);
    let progress = conditions::find(&status.conditions, conditions::PROGRESSING);
    [conditions::AVAILABLE, conditions::READY, conditions::STORAGE_READY].into_iter().all(holds)
        && status.operation.is_none()
        && progress.is_some_and(|condition| condition.reason == "Idle")
}

/// Returns a spec with profile Dev and the given pools, as pairs of name and node count.
pub(crate) fn spec(pools: &[(&str, u32)]) -> Value {
    let pools: Vec<Value> =
        pools.iter().map(|(name, nodes)| json!({"name": name, "nodes": nodes})).collect();
    json!({"version": "v0.1.0", "profile": "Dev", "tls": {"mode": "Disabled"}, "pools": pools})
}

/// Lets the operator use a Lease in `namespace`. The chart grants this only in the operator's own
/// namespace.
pub(crate) async fn grant_lease_access(client: &Client, namespace: &str) -> Result<()> {
    let metadata = json!({"name": "lease", "namespace": namespace});
    let objects = [
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": metadata,
            "rules": [{
                "apiGroups": ["coordination.k8s.io"], "resources": ["leases"],
                "verbs": ["get", "create", "update"],
            }],
        }),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
            "metadata": metadata,
            "roleRef": {
                "apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "lease",
            },
            "subjects": [{
                "kind": "ServiceAccount", "name": "crdb-operator", "namespace": "crdb-operator",
            }],
        }),
    ];
    for object in objects {
        control_plane::apply(client, &serde_json::from_value(object)?).await?;
    }
    Ok(())
}

async fn http_get(port: u16, path: &str) -> Result<String> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut text = String::new();
    stream.read_to_string(&mut text).await?;
    Ok(text)
}
