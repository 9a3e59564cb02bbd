//! The installation of the operator's charts, which all tests share.
//!
//! The commands that install the charts and delete the CRDs come from `docs/start/install.md`.

use std::path::Path;
use std::sync::OnceLock;

use anyhow::{Context as _, Result, ensure};
use crdb_kind::Cmd;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use crate::fixture::{
    InNamespace as _, ProgressTimeout as _, TEST_LABEL, all_clusters, definition, environment,
    eventually, get, kubectl, list, our_namespaces, remove_namespace, step, with_diagnostics,
};
use crate::schedule::{self, Access, Turn};

/// The operator's namespace.
pub(crate) const NAMESPACE: &str = "crdb-operator";
/// The chart and release of the definitions.
pub(crate) const CRDS: &str = "crdb-operator-crds";
/// The chart and release of the operator.
pub(crate) const OPERATOR: &str = "crdb-operator";

/// The chart's default number of operator pods.
pub(crate) const REPLICAS: usize = 2;

const SELECTOR: &str = "app.kubernetes.io/name=crdb-operator";

const PAGE: &str = include_str!("../../../docs/start/install.md");

/// Returns the rest of the line of the installation page that starts with `start`.
fn documented(start: &str) -> Result<&'static str> {
    let rest = PAGE.lines().find_map(|line| line.strip_prefix(start));
    rest.with_context(|| format!("the installation page has no command `{start}...`"))
}

/// Waits for a test's turn, and makes sure that the operator is installed.
pub(crate) fn acquire(access: Access) -> Result<Turn> {
    let waiting = schedule::enqueue(access);
    install_once()?;
    let turn = waiting.wait();
    // A concurrent test may be restarting the operator on purpose.
    if turn.is_first() {
        reinstall_if_missing()?;
    }
    Ok(turn)
}

/// Installs the charts from scratch on the first call.
pub(crate) fn install_once() -> Result<()> {
    static INSTALLED: OnceLock<Result<(), String>> = OnceLock::new();
    let result = INSTALLED.get_or_init(|| {
        let result = with_diagnostics(NAMESPACE, || {
            step("clean up what an earlier run left", clean_up)?;
            step("install the operator before the definitions", operator_first)?;
            step("uninstall both charts", || {
                uninstall()?;
                delete_definition()
            })?;
            step("install the definitions before the operator", definitions_first)
        });
        result.map_err(|error| format!("{error:#}"))
    });
    result.as_ref().copied().map_err(|text| anyhow::anyhow!("the installation: {text}"))
}

/// Reinstalls the charts if a failed test left them uninstalled.
fn reinstall_if_missing() -> Result<()> {
    if pods()?.iter().any(is_ready) {
        return Ok(());
    }
    step("install the charts again", || {
        uninstall()?;
        install(CRDS, true)?;
        install(OPERATOR, true)
    })
}

/// Deletes the objects that an earlier run of these tests left behind, and nothing else.
fn clean_up() -> Result<()> {
    for namespace in our_namespaces()? {
        remove_namespace(&namespace, true)?;
    }
    if definition()?.is_some() {
        // An interrupted `helm test` leaves these behind.
        for line in ["delete pod crdb-operator-smoke-test", "delete crdbcluster crdb-smoke-test"] {
            kubectl(line)?.arg("--ignore-not-found").within(NAMESPACE).run()?;
        }
        let clusters = all_clusters()?;
        let names: Vec<_> = clusters
            .iter()
            .map(|cluster| {
                format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any())
            })
            .collect();
        ensure!(
            names.is_empty(),
            "these tests need a Kubernetes of their own, this one has clusters in namespaces \
             without the label {TEST_LABEL}: {}",
            names.join(", ")
        );
    }
    uninstall()?;
    delete_definition()
}

/// Deletes the CRDs. Retries, because an uninstalled chart's admission policy lingers briefly.
fn delete_definition() -> Result<()> {
    let braces = documented("kubectl delete crd {")?.split_once('}');
    let (plurals, group) = braces.context("the list of CRDs has no closing brace")?;
    let names: Vec<String> = plurals.split(',').map(|plural| format!("{plural}{group}")).collect();
    for (_, crd) in crdb_api::all_crds() {
        ensure!(names.contains(&crd.name_any()), "the page does not delete {}", crd.name_any());
    }
    let delete = kubectl(&format!("delete crd --ignore-not-found {}", names.join(" ")))?;
    eventually("the definition is deleted", || delete.run())
}

/// Installs the operator before the CRD. Until the CRD exists, it must neither exit nor be ready.
fn operator_first() -> Result<()> {
    ensure!(definition()?.is_none(), "the definitions are there already");
    install(OPERATOR, false)?;
    let waiting = eventually("the operator waits", || {
        let pod = pods()?.pop().context("the operator has no pod")?;
        let log = kubectl("logs")?.arg(pod.name_any()).within(NAMESPACE).output()?;
        ensure!(log.contains("waiting for the custom resource definitions"), "its log: {log}");
        ensure!(!log.contains("does not answer"), "nothing is wrong with the API server: {log}");
        Ok(pod)
    })?;
    let path = proxy_path(&waiting, "readyz");
    let output = crate::fixture::refusal(&kubectl("get --raw")?.arg(path))?;
    ensure!(output.contains("ServiceUnavailable"), "readyz: {output}");
    ensure!(!is_ready(&waiting), "ready without definitions");
    install(CRDS, true)?;
    let ready = eventually("the operator is ready", || {
        let pod: Pod = get(NAMESPACE, &waiting.name_any())?.context("the pod is gone")?;
        ensure!(is_ready(&pod), "not ready");
        Ok(pod)
    })?;
    ensure!(ready.uid() == waiting.uid(), "another pod was made");
    ensure!(restarts(&ready) == 0, "the operator restarted {} times", restarts(&ready));
    leader().map(drop)
}

fn definitions_first() -> Result<()> {
    ensure!(definition()?.is_none(), "the definitions are there still");
    install(CRDS, true)?;
    install(OPERATOR, true)?;
    let pod = leader()?;
    ensure!(restarts(&pod) == 0, "the operator restarted {} times", restarts(&pod));
    Ok(())
}

/// Installs a chart, with `--wait` or without.
pub(crate) fn install(chart: &str, wait: bool) -> Result<()> {
    install_command(chart, wait)?.run()
}

/// Returns the helm command that installs or upgrades a chart.
pub(crate) fn install_command(chart: &str, wait: bool) -> Result<Cmd> {
    let environment = environment()?;
    let charts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts");
    let archive = format!("{chart}-{}.tgz", env!("CARGO_PKG_VERSION"));
    let flags = documented(&format!("helm upgrade --install {chart} {archive} "))?;
    // The chart comes from the checkout, and its images are already on the machines.
    let flags = flags.replace(" --set registry=$REGISTRY", "").replace(" --wait", "");
    let mut helm = helm(&format!("upgrade --install {chart} {flags}"))?.path(&charts.join(chart));
    if chart == OPERATOR {
        let (operator, tag) = image(&environment.operator_image)?;
        let (node, version) = image(&environment.node_image)?;
        for (key, value) in [
            ("image.repository", operator),
            ("image.tag", tag),
            ("test.node.repository", node),
            ("test.node.version", version),
        ] {
            helm = helm.arg("--set-string").arg(format_args!("{key}={value}"));
        }
    }
    if wait {
        helm = helm.arg("--wait");
    }
    Ok(helm)
}

/// Uninstalls both charts.
pub(crate) fn uninstall() -> Result<()> {
    for release in [OPERATOR, CRDS] {
        helm("uninstall --ignore-not-found --wait")?.arg(release).run()?;
    }
    eventually("the operator's pods are gone", || {
        let left = pods()?.len();
        ensure!(left == 0, "{left} pods");
        Ok(())
    })
}

/// A helm command for the operator's namespace.
pub(crate) fn helm(line: &str) -> Result<Cmd> {
    let helm = environment()?.helm().words(line).within(NAMESPACE);
    Ok(helm.with_progress_timeout())
}

/// Repository and tag of an image.
pub(crate) fn image(name: &str) -> Result<(&str, &str)> {
    name.rsplit_once(':').with_context(|| format!("the image {name} has no tag"))
}

/// The operator's pods.
pub(crate) fn pods() -> Result<Vec<Pod>> {
    list(NAMESPACE, SELECTOR)
}

/// Waits until a ready pod of the operator holds the Lease, and returns it.
pub(crate) fn leader() -> Result<Pod> {
    eventually("a pod of the operator leads", || {
        let lease: Lease = get(NAMESPACE, OPERATOR)?.context("there is no Lease")?;
        let holder = lease.spec.and_then(|spec| spec.holder_identity).unwrap_or_default();
        let pod = pods()?.into_iter().find(|pod| pod.name_any() == holder && is_ready(pod));
        let pod = pod.with_context(|| format!("the holder {holder:?} is not a ready pod"))?;
        ensure!(metrics(&pod)?.contains("crdb_operator_leader 1"), "{holder} does not lead yet");
        Ok(pod)
    })
}

/// Waits until the operator in `pod` has reconciled a cluster, and returns its metrics.
pub(crate) fn wait_for_reconcile(pod: &Pod, namespace: &str, name: &str) -> Result<String> {
    let condition = format!("{{namespace=\"{namespace}\",name=\"{name}\",type=\"Ready\"}} 1");
    eventually(&format!("the operator in {} has reconciled {name}", pod.name_any()), || {
        let metrics = metrics(pod)?;
        ensure!(metrics.contains(&condition), "no `{condition}` in:\n{metrics}");
        Ok(metrics)
    })
}

fn metrics(pod: &Pod) -> Result<String> {
    kubectl("get --raw")?.arg(proxy_path(pod, "metrics")).output()
}

fn proxy_path(pod: &Pod, page: &str) -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/pods/{}:8080/proxy/{page}", pod.name_any())
}

/// Whether a pod is ready.
pub(crate) fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.into_iter().any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Returns the total restart count of a pod's containers.
pub(crate) fn restarts(pod: &Pod) -> i32 {
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    statuses.map(|status| status.restart_count).sum()
}

/// Scales the operator's Deployment and waits for the result.
pub(crate) fn scale(replicas: usize) -> Result<()> {
    let scale = kubectl(&format!("scale deployment/{OPERATOR} --replicas={replicas}"))?;
    scale.within(NAMESPACE).run()?;
    eventually(&format!("the operator has {replicas} pods"), || {
        let pods = pods()?;
        let ready = pods.iter().filter(|pod| is_ready(pod)).count();
        ensure!((pods.len(), ready) == (replicas, replicas), "{} pods, {ready} ready", pods.len());
        Ok(())
    })
}

/// Whether the operator's Deployment exists.
pub(crate) fn is_installed() -> Result<bool> {
    Ok(get::<k8s_openapi::api::apps::v1::Deployment>(NAMESPACE, OPERATOR)?.is_some())
}
