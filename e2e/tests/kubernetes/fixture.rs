//! The fixture of all tests: commands, an API client, polling, namespaces and failure diagnostics.

use std::path::Path;
use std::sync::OnceLock;

use anyhow::{Context as _, Result, bail};
use crdb_api::conditions;
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus};
use crdb_kind::{Cmd, Progress, TestEnvironment};
use crdb_testkit::Timeout;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Namespace as NamespaceObject;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Api, ListParams, ObjectMeta, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::installation;

/// The label of test namespaces, which lets a run clean up after an interrupted one.
pub(crate) const TEST_LABEL: &str = "e2e.crdb.dev/test";

/// The name of the CRD.
pub(crate) const CRD_NAME: &str = "crdbclusters.crdb.dev";

/// Returns the cluster, tools and images under test.
pub(crate) fn environment() -> Result<TestEnvironment> {
    TestEnvironment::from_env()
}

/// A kubectl command.
pub(crate) fn kubectl(line: &str) -> Result<Cmd> {
    Ok(environment()?.kubectl().words(line))
}

/// A command of the plugin, as kubectl runs it.
pub(crate) fn plugin(namespace: &str) -> Result<Cmd> {
    let environment = environment()?;
    // kubectl finds plugins on the PATH, by name.
    let path = std::env::var("PATH").unwrap_or_default();
    let path = format!("{}:{path}", environment.bin_dir.display());
    Ok(environment.kubectl().env("PATH", path).args_of(&["crdb", "--namespace", namespace]))
}

/// An extension of [`Cmd`] for kubectl and helm.
pub(crate) trait InNamespace {
    /// Adds the `--namespace` flag.
    fn within(self, namespace: &str) -> Cmd;
}

impl InNamespace for Cmd {
    fn within(self, namespace: &str) -> Cmd {
        self.args_of(&["--namespace", namespace])
    }
}

/// An extension of [`Cmd`] for commands of kubectl, helm and the plugin that wait for the cluster.
pub(crate) trait ProgressTimeout {
    /// Times the command out when it has stopped reporting progress, instead of by its `--timeout`.
    fn with_progress_timeout(self) -> Cmd;
}

impl ProgressTimeout for Cmd {
    fn with_progress_timeout(self) -> Cmd {
        let silence = Timeout::Long.duration();
        let limit = format!("--timeout={}s", 2 * silence.as_secs());
        self.arg(limit).with_timeout(crdb_kind::Timeout::Silent(silence))
    }
}

fn progress() -> &'static Progress {
    static PROGRESS: OnceLock<Progress> = OnceLock::new();
    PROGRESS.get_or_init(Progress::new)
}

/// Reports a step of a test, with times.
pub(crate) fn step<T>(title: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    progress().step(title, work).with_context(|| title.to_owned())
}

/// Prints a progress line.
pub(crate) fn note(line: &str) {
    progress().note(line);
}

struct Connection {
    runtime: Runtime,
    client: Client,
}

/// Returns the runtime and client that all tests share. A client only works on its own runtime.
fn connection() -> Result<&'static Connection> {
    static CONNECTION: OnceLock<Result<Connection, String>> = OnceLock::new();
    let created = CONNECTION.get_or_init(|| {
        let make = || -> Result<Connection> {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()?;
            let kubeconfig = environment()?.kubeconfig;
            let client = runtime.block_on(client(&kubeconfig, None))?;
            Ok(Connection { runtime, client })
        };
        make().map_err(|error| format!("{error:#}"))
    });
    created.as_ref().map_err(|text| anyhow::anyhow!("{text}"))
}

/// Creates a client for a context, or for the current one.
pub(crate) async fn client(kubeconfig: &Path, context: Option<String>) -> Result<Client> {
    let config = Kubeconfig::read_from(kubeconfig)?;
    let options = KubeConfigOptions { context, ..KubeConfigOptions::default() };
    let config = Config::from_custom_kubeconfig(config, &options).await?;
    Ok(Client::try_from(config)?)
}

/// Returns the shared runtime.
pub(crate) fn runtime() -> Result<&'static Runtime> {
    Ok(&connection()?.runtime)
}

/// Returns the shared client, for tasks on the shared runtime.
pub(crate) fn api_client() -> Result<Client> {
    Ok(connection()?.client.clone())
}

/// Lists the objects of a kind in a namespace that match the label selector.
pub(crate) fn list<K>(namespace: &str, selector: &str) -> Result<Vec<K>>
where
    K: kube::Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + DeserializeOwned,
{
    let connection = connection()?;
    let api: Api<K> = Api::namespaced(connection.client.clone(), namespace);
    let params = ListParams::default().labels(selector);
    let found = connection.runtime.block_on(async { api.list(&params).await });
    let found = found.with_context(|| format!("list {} in {namespace}", K::plural(&())))?;
    Ok(found.items)
}

/// Returns an object, if it exists.
pub(crate) fn get<K>(namespace: &str, name: &str) -> Result<Option<K>>
where
    K: kube::Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + DeserializeOwned,
{
    let connection = connection()?;
    let api: Api<K> = Api::namespaced(connection.client.clone(), namespace);
    let found = connection.runtime.block_on(async { api.get_opt(name).await });
    found.with_context(|| format!("get {} {name} in {namespace}", K::plural(&())))
}

/// Polls until `check` succeeds.
pub(crate) fn eventually<T>(condition: &str, check: impl FnMut() -> Result<T>) -> Result<T> {
    Ok(Timeout::Medium.poll(condition).until(check)?)
}

/// Runs a command that must fail, and returns its error output.
pub(crate) fn refusal(command: &Cmd) -> Result<String> {
    match command.output() {
        Ok(output) => bail!("`{command}` was not refused: {output}"),
        Err(error) => Ok(format!("{error:#}")),
    }
}

/// Returns a CrdbCluster object.
pub(crate) fn cluster(namespace: &str, name: &str) -> Result<CrdbCluster> {
    get(namespace, name)?.with_context(|| format!("there is no cluster {namespace}/{name}"))
}

/// Waits until a cluster's status reflects the current spec and satisfies `holds`.
pub(crate) fn until(
    namespace: &str,
    name: &str,
    what: &str,
    holds: impl Fn(&CrdbClusterStatus) -> bool,
) -> Result<CrdbClusterStatus> {
    eventually(&format!("{namespace}/{name} {what}"), || {
        let cluster = cluster(namespace, name)?;
        let status = cluster.status.unwrap_or_default();
        let current = status.observed_generation == cluster.metadata.generation;
        if current && holds(&status) {
            return Ok(status);
        }
        let output = status.conditions.iter();
        let output =
            output.map(|c| format!("{}={} {}: {}", c.type_, c.status, c.reason, c.message));
        bail!("{}", output.collect::<Vec<_>>().join("; "))
    })
}

/// Waits until a cluster is Available, all its nodes are ready, and no operation is in progress.
pub(crate) fn settled(namespace: &str, name: &str) -> Result<CrdbClusterStatus> {
    let all = [conditions::AVAILABLE, conditions::READY, conditions::STORAGE_READY];
    until(namespace, name, "settled", |status| {
        all.iter().all(|type_| conditions::is_true(&status.conditions, type_))
            && status.operation.is_none()
            && conditions::find(&status.conditions, conditions::PROGRESSING)
                .is_some_and(|condition| condition.reason == "Idle")
    })
}

/// Whether every range has all its replicas.
pub(crate) fn is_replicated(status: &CrdbClusterStatus) -> bool {
    conditions::is_true(&status.conditions, conditions::FULLY_REPLICATED)
}

/// Returns the manifest of a cluster `prod` that uses the test images and a NodePort Service, with
/// `fields` merged into its spec.
pub(crate) fn dev_cluster(fields: Value) -> Result<Value> {
    let environment = environment()?;
    let (repository, version) = installation::image(&environment.node_image)?;
    let mut spec = json!({
        "version": version,
        "image": {"repository": repository},
        "profile": "Dev",
        "tls": {"mode": "Disabled"},
        "loadBalancer": {"service": {"type": "NodePort"}},
    });
    k8s_openapi::DeepMerge::merge_from(&mut spec, fields);
    Ok(json!({
        "apiVersion": "crdb.dev/v1alpha1",
        "kind": "CrdbCluster",
        "metadata": {"name": "prod"},
        "spec": spec,
    }))
}

/// Returns a `kubectl apply` command for the manifest.
pub(crate) fn apply(namespace: &str, manifest: &Value) -> Result<Cmd> {
    let apply = kubectl("apply --filename=-")?.within(namespace);
    Ok(apply.stdin(manifest.to_string()))
}

/// Creates a namespace with the test label.
pub(crate) fn make_namespace(name: &str) -> Result<()> {
    let connection = connection()?;
    let labels = [(TEST_LABEL.to_owned(), "true".to_owned())].into();
    let metadata =
        ObjectMeta { name: Some(name.to_owned()), labels: Some(labels), ..ObjectMeta::default() };
    let object = NamespaceObject { metadata, ..NamespaceObject::default() };
    let api: Api<NamespaceObject> = Api::all(connection.client.clone());
    let created =
        connection.runtime.block_on(async { api.create(&PostParams::default(), &object).await });
    created.with_context(|| format!("make the namespace {name}"))?;
    Ok(())
}

/// Returns the CRD, if it exists.
pub(crate) fn definition() -> Result<Option<CustomResourceDefinition>> {
    let connection = connection()?;
    let api: Api<CustomResourceDefinition> = Api::all(connection.client.clone());
    let found = connection.runtime.block_on(async { api.get_opt(CRD_NAME).await });
    found.context("get the definition")
}

/// Every cluster of every namespace.
pub(crate) fn all_clusters() -> Result<Vec<CrdbCluster>> {
    let connection = connection()?;
    let api: Api<CrdbCluster> = Api::all(connection.client.clone());
    let found = connection.runtime.block_on(async { api.list(&ListParams::default()).await });
    Ok(found.context("list all clusters")?.items)
}

/// Lists the namespaces that have the test label.
pub(crate) fn our_namespaces() -> Result<Vec<String>> {
    let connection = connection()?;
    let api: Api<NamespaceObject> = Api::all(connection.client.clone());
    let params = ListParams::default().labels(TEST_LABEL);
    let found = connection.runtime.block_on(async { api.list(&params).await })?;
    Ok(found.items.into_iter().filter_map(|namespace| namespace.metadata.name).collect())
}

/// Deletes a namespace after lifting the deletion protection of its clusters and volumes.
pub(crate) fn remove_namespace(name: &str, wait: bool) -> Result<()> {
    let release = |kind: &str| -> Result<()> {
        let label = kubectl(&format!("label {kind} --all --overwrite crdb.dev/release=true"))?;
        label.within(name).run()
    };
    if definition()?.is_some() {
        release("crdbclusters")?;
    }
    release("persistentvolumeclaims")?;
    let delete = kubectl(&format!("delete namespace {name} --wait={wait}"))?;
    let delete = delete.arg("--ignore-not-found").timeout(Timeout::Medium.duration());
    // The admission policy reads the labels from a cache.
    eventually("the namespace is deleted", || delete.run())
}

/// A namespace of one test.
pub(crate) struct Namespace(&'static str);

impl Namespace {
    /// Creates the namespace.
    pub(crate) fn new(name: &'static str) -> Result<Namespace> {
        make_namespace(name)?;
        Ok(Namespace(name))
    }

    pub(crate) fn name(&self) -> &'static str {
        self.0
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // On failure, the next run deletes it.
        remove_namespace(self.0, false).ok();
    }
}

/// Runs a test, and prints objects, events and logs if it fails.
pub(crate) fn with_diagnostics(namespace: &str, test: impl FnOnce() -> Result<()>) -> Result<()> {
    let result = test();
    if let Err(error) = &result {
        // The cause comes first, because the diagnostics are long and logs get truncated.
        eprintln!("{error:#}\n{}", diagnostics(namespace, kubectl));
    }
    result
}

/// Returns the objects, events and logs of a namespace and of the operator.
pub(crate) fn diagnostics(namespace: &str, kubectl: impl Fn(&str) -> Result<Cmd>) -> String {
    let mut text = format!("--- namespace {namespace}, when the test failed");
    let queries = [
        "describe crdbclusters,crdbusers,crdbbackupschedules,crdbbackups,crdbrestores",
        "get pods,statefulsets,persistentvolumeclaims,services --output=wide",
        "get events --sort-by=.metadata.creationTimestamp",
        "logs --selector=app.kubernetes.io/component=node --prefix --tail=40",
        "logs --selector=app.kubernetes.io/component=node --prefix --tail=40 --previous",
    ];
    let of_operator = [
        "get pods,events --output=wide",
        "logs --selector=app.kubernetes.io/name=crdb-operator --prefix --tail=100",
    ];
    let queries = queries.map(|query| (namespace, query));
    let of_operator = of_operator.map(|query| (installation::NAMESPACE, query));
    for (namespace, query) in queries.into_iter().chain(of_operator) {
        text.push_str(&format!("\n$ kubectl --namespace {namespace} {query}\n"));
        let answer = kubectl(query).and_then(|command| command.within(namespace).output());
        text.push_str(&answer.unwrap_or_else(|error| format!("{error:#}")));
    }
    text
}
