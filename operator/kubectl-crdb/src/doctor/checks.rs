//! The checks of `doctor`. Each finding other than a success says how to fix it.

use crdb_api::v1alpha1::{PlaintextClients, Pool, VolumePolicy};
use crdb_api::{CrdbBackupSchedule, CrdbCluster, keys};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Node, Pod, ResourceQuota};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt as _;
use serde::Serialize;

use super::facts::{Fact, Facts};
use crate::infrastructure::{self, class_names, default_class, follows_the_pod};
use crate::nodes;

/// The minor version of the oldest supported Kubernetes.
const KUBERNETES_MINOR_MIN: u32 = 31;

/// The result of one check.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) check: &'static str,
    pub(super) level: Level,
    pub(super) message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fix: Option<String>,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Level {
    Ok,
    /// The check could not be made.
    Skipped,
    Warning,
    /// A cluster cannot run, or does not run as declared.
    Error,
}

/// A finding without the name of its check: level, message and fix.
type Verdict = (Level, String, &'static str);

fn ok(message: impl Into<String>) -> Verdict {
    (Level::Ok, message.into(), "")
}

/// Runs all checks.
pub(super) fn all(facts: &Facts) -> Vec<Finding> {
    let clusters = facts.clusters.as_ref().ok().and_then(Option::as_deref).unwrap_or_default();
    let verdicts = [
        ("version", version(&facts.version)),
        ("crd", judge(&facts.clusters, |clusters| crd(clusters.is_some()))),
        ("operator", judge(&facts.operators, |all| operator(all, &facts.namespace))),
        ("images", judge(&facts.pods, |pods| images(pods))),
        ("zones", judge(&facts.machines, |machines| zones(machines, clusters))),
        ("storage", judge(&facts.classes, |classes| storage(classes, clusters))),
        ("quota", judge(&facts.quotas, |all| quota(all, facts.has_limit_range, clusters))),
        ("pod security", pod_security(facts.pod_refusal.as_deref())),
        ("rights", judge(&facts.missing_rights, |missing| rights(missing))),
        ("network", network(clusters)),
        ("reclaim", judge(&facts.classes, |all| reclaim(all, clusters, &facts.schedules))),
        ("faults", judge(&facts.clusters, |_| faults(clusters))),
    ];
    let finding = |(check, (level, message, fix)): (_, Verdict)| Finding {
        check,
        level,
        message,
        fix: (!fix.is_empty()).then(|| fix.to_owned()),
    };
    verdicts.into_iter().map(finding).collect()
}

fn judge<T>(fact: &Fact<T>, check: impl FnOnce(&T) -> Verdict) -> Verdict {
    let fix = "run this as a user who may read that";
    fact.as_ref().map_or_else(|error| (Level::Skipped, error.clone(), fix), check)
}

fn pools(clusters: &[CrdbCluster]) -> impl Iterator<Item = (&CrdbCluster, &Pool)> {
    let all = clusters.iter().flat_map(|it| it.spec.pools.iter().map(move |pool| (it, pool)));
    all.filter(|(_, pool)| pool.nodes > 0)
}

fn version(version: &str) -> Verdict {
    match version.split('.').nth(1).and_then(|minor| minor.parse::<u32>().ok()) {
        Some(KUBERNETES_MINOR_MIN..) => ok(format!("Kubernetes {version}")),
        _ => {
            let text = format!("Kubernetes {version} is older than 1.{KUBERNETES_MINOR_MIN}");
            (Level::Error, text, "upgrade Kubernetes")
        }
    }
}

fn crd(is_installed: bool) -> Verdict {
    match is_installed {
        true => ok("CrdbCluster is installed"),
        false => (
            Level::Error,
            "CrdbCluster is not installed".into(),
            "install the chart crdb-operator-crds",
        ),
    }
}

fn operator(deployments: &[Deployment], namespace: &str) -> Verdict {
    let watches = |deployment: &&Deployment| {
        let containers = deployment.spec.template.spec.iter().flat_map(|pod| &pod.containers);
        let args = containers.flat_map(|container| container.args.iter().flatten());
        let watched: Vec<_> = args.filter_map(|it| it.strip_prefix("--watch-namespace=")).collect();
        watched.is_empty() || watched.contains(&namespace)
    };
    let name =
        |it: &Deployment| format!("{}/{}", it.namespace().unwrap_or_default(), it.name_any());
    match deployments.iter().filter(watches).collect::<Vec<_>>()[..] {
        [] => {
            let fix = "install the chart crdb-operator, or add the namespace to watchNamespaces";
            (Level::Error, format!("no operator watches namespace {namespace}"), fix)
        }
        [only] => {
            match only.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or(0) {
                0 => (
                    Level::Error,
                    format!("{} has no ready pod", name(only)),
                    "see the other findings, then kubectl describe its Deployment and pods",
                ),
                1 => (
                    Level::Warning,
                    format!("{} has one ready pod", name(only)),
                    "set the chart value replicas to 2, so that it survives the loss of a machine",
                ),
                ready => ok(format!("{} has {ready} ready pods", name(only))),
            }
        }
        [first, second, ..] => {
            let text =
                format!("{} and {} both watch namespace {namespace}", name(first), name(second));
            (Level::Error, text, "give each installation its own watchNamespaces")
        }
    }
}

fn images(pods: &[Pod]) -> Verdict {
    let statuses = pods.iter().filter_map(|pod| pod.status.as_ref()?.container_statuses.as_ref());
    let (mut pulled, fix) = (
        Vec::new(),
        "push the images and set the chart value registry; a private registry also needs imagePullSecrets in the chart and spec.image.pullSecrets in the cluster",
    );
    for status in statuses.flatten() {
        let waiting = status.state.as_ref().and_then(|state| state.waiting.as_ref());
        match waiting.and_then(|waiting| waiting.reason.as_deref()) {
            Some(reason) if reason.contains("Image") => {
                return (Level::Error, format!("{} cannot be pulled: {reason}", status.image), fix);
            }
            _ if status.image_id.is_empty() => {}
            _ => pulled.push(status.image.as_str()),
        }
    }
    pulled.sort_unstable();
    pulled.dedup();
    match pulled.is_empty() {
        true => (
            Level::Skipped,
            "no pod has pulled an image yet".into(),
            "'helm test' runs the operator's and the node's image",
        ),
        false => ok(format!("pulled: {}", pulled.join(", "))),
    }
}

fn zones(machines: &[Node], clusters: &[CrdbCluster]) -> Verdict {
    // Tainted machines count here, because a cluster may tolerate them.
    for (cluster, pool) in pools(clusters) {
        if let Some((key, value)) = pool.machine_label()
            && !machines.iter().any(|it| it.labels().get(key).is_some_and(|found| found == value))
        {
            let text = format!(
                "no machine has {key}={value}, for pool {} of {}",
                pool.name,
                cluster.name_any()
            );
            return (
                Level::Error,
                text,
                "add machines there, or use the zones that 'kubectl crdb create' prints",
            );
        }
    }
    let zones = infrastructure::zones(machines.iter().filter(|it| infrastructure::is_usable(it)));
    let names: Vec<&str> = zones.iter().map(|zone| zone.name.as_str()).collect();
    let fix = "to survive the loss of a zone, add machines in three zones";
    match names.len() {
        0 => (
            Level::Warning,
            format!("no schedulable machine has the label {}", keys::LABEL_TOPOLOGY_ZONE),
            fix,
        ),
        1 | 2 => (Level::Warning, format!("machines are only in {}", names.join(" and ")), fix),
        _ => ok(format!("machines are in {}", names.join(", "))),
    }
}

fn storage(classes: &[StorageClass], clusters: &[CrdbCluster]) -> Verdict {
    let stored = pools(clusters).map(|(cluster, pool)| cluster.spec.storage_of(pool));
    let mut wanted: Vec<Option<&str>> =
        stored.filter(|it| !it.ephemeral).map(|it| it.data.storage_class_name.as_deref()).collect();
    wanted.extend(clusters.is_empty().then_some(None));
    let all = class_names(classes);
    for name in wanted {
        let named = name.map(|name| classes.iter().find(|class| class.name_any() == name));
        let Some(class) = named.unwrap_or_else(|| default_class(classes)) else {
            let missing =
                name.map_or("default storage class".into(), |it| format!("storage class {it}"));
            let level = if clusters.is_empty() && !classes.is_empty() {
                Level::Warning
            } else {
                Level::Error
            };
            let fix = "name a class in nodeDefaults.storage.data.storageClassName, or install a CSI driver and its class";
            return (level, format!("there is no {missing}; the classes are: {all}"), fix);
        };
        if !follows_the_pod(class) {
            let text = format!(
                "{} binds at once, perhaps in another zone than the pod's",
                class.name_any()
            );
            return (
                Level::Warning,
                text,
                "use a class with volumeBindingMode WaitForFirstConsumer",
            );
        }
    }
    ok(format!("the classes are: {all}"))
}

/// Finds volumes that are declared to be deleted, and that their storage class retains.
fn reclaim(
    classes: &[StorageClass],
    clusters: &[CrdbCluster],
    schedules: &Fact<Vec<CrdbBackupSchedule>>,
) -> Verdict {
    let retaining = |cluster: &CrdbCluster, pools: &[Pool]| {
        let stored = pools.iter().map(|pool| cluster.spec.storage_of(pool));
        stored.filter(|storage| !storage.ephemeral).find_map(|storage| {
            let class = match &storage.data.storage_class_name {
                Some(name) => classes.iter().find(|class| class.name_any() == *name),
                None => default_class(classes),
            }?;
            (class.reclaim_policy.as_deref() == Some("Retain")).then(|| class.name_any())
        })
    };
    let mut leaks = Vec::new();
    for cluster in clusters {
        let (name, policy) = (cluster.name_any(), &cluster.spec.deletion_policy);
        if [policy.when_deleted, policy.when_decommissioned].contains(&VolumePolicy::Delete)
            && let Some(class) = retaining(cluster, &cluster.spec.pools)
        {
            leaks.push(format!("{class} retains the volumes that {name} deletes"));
        }
        for schedule in schedules.iter().flatten().filter(|it| it.spec.cluster == name) {
            let Some(drill) = &schedule.spec.drill else { continue };
            let pools = if drill.pools.is_empty() { &cluster.spec.pools } else { &drill.pools };
            leaks.extend(retaining(cluster, pools).map(|class| {
                format!("{class} retains the data of each drill of {}", schedule.name_any())
            }));
        }
    }
    if leaks.is_empty() {
        return judge(schedules, |_| ok("no storage class retains volumes that are to be deleted"));
    }
    let fix = "delete Released volumes and their disks, or use a class with reclaimPolicy Delete";
    (Level::Warning, leaks.join("; "), fix)
}

fn quota(quotas: &[ResourceQuota], has_limit_range: bool, clusters: &[CrdbCluster]) -> Verdict {
    let fix = "set it in nodeDefaults.resources, and in the resources of any proxies";
    let mut demands = Vec::new();
    for quota in quotas {
        let (name, status) = (quota.name_any(), quota.status.clone().unwrap_or_default());
        for (resource, hard) in status.hard.iter().flatten() {
            // The API server writes both in canonical form.
            if status.used.as_ref().and_then(|used| used.get(resource)) == Some(hard) {
                let text = format!("quota {name} has no {resource} left");
                return (
                    Level::Warning,
                    text,
                    "raise the quota if a cluster needs more: replacing a node adds one first",
                );
            }
            let (kind, unit) = resource.split_once('.').unwrap_or(("requests", resource));
            if has_limit_range || !["cpu", "memory"].contains(&unit) {
                continue;
            }
            if let Some((cluster, _)) =
                pools(clusters).find(|(it, pool)| !declares(it, pool, kind, unit))
            {
                let text = format!(
                    "quota {name} needs {resource}, which {} does not set",
                    cluster.name_any()
                );
                return (Level::Error, text, fix);
            }
            demands.push(resource.clone());
        }
    }
    if clusters.is_empty() && !demands.is_empty() {
        return (Level::Warning, format!("every pod must set {}", demands.join(", ")), fix);
    }
    ok(if quotas.is_empty() { "the namespace has no quota" } else { "no quota is used up" })
}

/// Whether a pool's pods set a request or limit. A limit implies an equal request.
fn declares(cluster: &CrdbCluster, pool: &Pool, kind: &str, unit: &str) -> bool {
    let resources = pool.resources.as_ref().or(cluster.spec.node_defaults.resources.as_ref());
    resources.is_some_and(|it| {
        let requests = it.requests.iter().filter(|_| kind == "requests");
        it.limits.iter().chain(requests).any(|amounts| amounts.contains_key(unit))
    })
}

fn pod_security(refusal: Option<&str>) -> Verdict {
    match refusal {
        None => ok("a pod with the settings of a node is admitted"),
        Some(text) if text.contains("cannot create resource") || text.contains("quota") => {
            let fix = "nodes meet the restricted Pod Security level; only another policy engine can refuse them";
            (Level::Skipped, format!("a test pod could not be submitted: {text}"), fix)
        }
        Some(text) => {
            let fix = "meet that policy with nodeDefaults.podTemplate, or exempt the namespace";
            (Level::Error, format!("a pod with the settings of a node is refused: {text}"), fix)
        }
    }
}

fn rights(missing: &[String]) -> Verdict {
    match missing {
        [] => ok("you may use every command"),
        _ => (
            Level::Warning,
            format!("you may not {}", missing.join(", ")),
            "ask for a Role that allows it in this namespace",
        ),
    }
}

fn network(clusters: &[CrdbCluster]) -> Verdict {
    let is_open = |cluster: &&CrdbCluster| {
        let tls = cluster.status.as_ref().and_then(|status| status.tls.as_ref());
        let authenticates = tls.is_some_and(|it| it.plaintext_clients == PlaintextClients::Refuse);
        cluster.spec.network_policy.is_open_to_all() && !authenticates
    };
    match clusters.iter().find(is_open) {
        None => ok("no cluster is open to every source"),
        Some(open) => {
            let text = format!("any pod can connect to {} as root, without TLS", open.name_any());
            (Level::Warning, text, "list its clients in spec.networkPolicy.allowedSources")
        }
    }
}

fn faults(clusters: &[CrdbCluster]) -> Verdict {
    let found = clusters.iter().filter_map(|cluster| {
        let mut faults = cluster.status.as_ref()?.node_rows.iter().flat_map(nodes::faults);
        let first = format!("in {}, {}", cluster.name_any(), faults.next()?);
        Some(match faults.count() {
            0 => first,
            more => format!("{first} (and {more} more)"),
        })
    });
    let found: Vec<String> = found.collect();
    if found.is_empty() {
        return ok("no cluster reports a slow node or a faulty link");
    }
    let fix = "see 'kubectl crdb status'; repair the machine or the network, or replace the node";
    (Level::Warning, found.join("; "), fix)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::cluster::tests::named;
    use crate::infrastructure::tests::{class, machines};

    fn yaml<T: DeserializeOwned>(text: &str) -> T {
        serde_yaml::from_str(text).unwrap()
    }

    fn healthy() -> Facts {
        let operator = "{metadata: {name: o, namespace: s}, spec: {selector: {}, template: {}}, \
                        status: {readyReplicas: 2}}";
        let pod = "status: {containerStatuses: [{name: c, image: r/crdb-operator, imageID: x, \
                   ready: true, restartCount: 0}]}";
        Facts {
            namespace: "db".to_owned(),
            version: "v1.31.4-eks-1".to_owned(),
            clusters: Ok(Some(Vec::new())),
            schedules: Ok(Vec::new()),
            operators: Ok(vec![yaml(operator)]),
            pods: Ok(vec![yaml(pod)]),
            machines: Ok(machines(&["r/a", "r/b", "r/c"])),
            classes: Ok(vec![class("fast", true, "WaitForFirstConsumer")]),
            quotas: Ok(Vec::new()),
            has_limit_range: false,
            pod_refusal: None,
            missing_rights: Ok(Vec::new()),
        }
    }

    #[test]
    fn a_fitting_cluster_passes_every_check() {
        let findings = all(&healthy());
        assert!(
            findings.iter().all(|it| it.level == Level::Ok && it.fix.is_none()),
            "{findings:?}"
        );
    }

    #[test]
    fn a_retaining_class_is_reported_for_drills_and_deletion_policies() {
        let mut classes = [class("safe", true, "WaitForFirstConsumer")];
        classes[0].reclaim_policy = Some("Retain".to_owned());
        let check = |policy: &str, drill: &str| {
            let mut cluster = named("prod");
            cluster.spec.pools = yaml("[{name: a, nodes: 1}]");
            cluster.spec.deletion_policy =
                yaml(&format!("{{whenDeleted: Retain, whenDecommissioned: {policy}}}"));
            let spec =
                format!("{{cluster: prod, storage: {{url: x}}, schedule: x, drill: {drill}}}");
            reclaim(&classes, &[cluster], &Ok(vec![CrdbBackupSchedule::new("daily", yaml(&spec))]))
        };
        assert_eq!(check("Delete", "null").1, "safe retains the volumes that prod deletes");
        assert_eq!(check("Retain", "{}").1, "safe retains the data of each drill of daily");
        let elsewhere =
            "{pools: [{name: a, nodes: 1, storage: {data: {storageClassName: other}}}]}";
        assert_eq!(check("Retain", elsewhere).0, Level::Ok);
    }

    #[test]
    fn a_slow_node_is_a_warning() {
        let (level, text, _) = faults(&[yaml(&crate::status::tests::with_faults())]);
        assert_eq!(level, Level::Warning);
        assert_eq!(text, "in prod, n2 (prod-b-1) is slow (and 1 more)");
    }

    #[test]
    fn every_problem_comes_with_a_fix() {
        let mut cluster = named("prod");
        cluster.spec.pools = yaml("[{name: a, region: r, zone: elsewhere, nodes: 1}]");
        let pod = "status: {containerStatuses: [{name: c, image: crdb-node, imageID: '', ready: \
                   false, restartCount: 0, state: {waiting: {reason: ImagePullBackOff}}}]}";
        let facts = Facts {
            version: "v1.30.1".to_owned(),
            clusters: Ok(Some(vec![cluster])),
            operators: Ok(Vec::new()),
            pods: Ok(vec![yaml(pod)]),
            classes: Ok(vec![class("gp2", false, "WaitForFirstConsumer")]),
            quotas: Ok(vec![yaml("{metadata: {name: q}, status: {hard: {limits.cpu: '4'}}}")]),
            pod_refusal: Some("label team is required".to_owned()),
            missing_rights: Err("forbidden".to_owned()),
            ..healthy()
        };
        let text: String = all(&facts).iter().map(super::super::lines).collect();
        expect![[r#"
            error    version       Kubernetes v1.30.1 is older than 1.31
                                   fix: upgrade Kubernetes
            ok       crd           CrdbCluster is installed
            error    operator      no operator watches namespace db
                                   fix: install the chart crdb-operator, or add the namespace to watchNamespaces
            error    images        crdb-node cannot be pulled: ImagePullBackOff
                                   fix: push the images and set the chart value registry; a private registry also needs imagePullSecrets in the chart and spec.image.pullSecrets in the cluster
            error    zones         no machine has topology.kubernetes.io/zone=elsewhere, for pool a of prod
                                   fix: add machines there, or use the zones that 'kubectl crdb create' prints
            error    storage       there is no default storage class; the classes are: gp2
                                   fix: name a class in nodeDefaults.storage.data.storageClassName, or install a CSI driver and its class
            error    quota         quota q needs limits.cpu, which prod does not set
                                   fix: set it in nodeDefaults.resources, and in the resources of any proxies
            error    pod security  a pod with the settings of a node is refused: label team is required
                                   fix: meet that policy with nodeDefaults.podTemplate, or exempt the namespace
            skipped  rights        forbidden
                                   fix: run this as a user who may read that
            warning  network       any pod can connect to prod as root, without TLS
                                   fix: list its clients in spec.networkPolicy.allowedSources
            ok       reclaim       no storage class retains volumes that are to be deleted
            ok       faults        no cluster reports a slow node or a faulty link
        "#]].assert_eq(&text);
    }
}
