//! `kubectl crdb status`: the health of a cluster on one screen.
//!
//! Problems come first, followed by suggested next steps. It shows only what the operator reported,
//! with a warning if that predates the latest change of the spec.

use std::process::ExitCode;

use clap::Args;
use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, NodeRow, Power};
use crdb_api::{CrdbCluster, CrdbClusterSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use crate::failure::Failure;
use crate::flags::{GlobalFlags, PrintFlags};
use crate::output::{self, Output};
use crate::staleness::now;
use crate::style::{self, Palette, Severity};
use crate::watch::print_cluster;
use crate::{cluster, nodes, power, resize, site_status, upgrade};

/// The conditions that are healthy when False.
const NEGATIVE: &[&str] = &["Degraded", "Progressing", "Decommissioning", "Stalled"];

/// Flags of `status`.
#[derive(Debug, Clone, Args)]
pub(crate) struct StatusArgs {
    /// Name of the cluster; the same as --cluster
    #[arg(value_name = "CLUSTER")]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) printing: PrintFlags,
}

/// Runs `status`.
pub(crate) async fn run(global: &GlobalFlags, args: &StatusArgs) -> Result<ExitCode, Failure> {
    if let (Some(name), Some(other)) = (&args.name, &global.cluster)
        && name != other
    {
        return Err(Failure::usage(format!("both {name:?} and --cluster {other:?} are given")));
    }
    let handle = cluster::find(global, args.name.as_deref()).await?;
    let palette = Palette::for_stdout(global.color);
    print_cluster(&handle, args.printing.watch, |cluster| text(cluster, args, palette, now())).await
}

fn text(
    cluster: &CrdbCluster,
    args: &StatusArgs,
    palette: Palette,
    now: Timestamp,
) -> Result<String, Failure> {
    match args.printing.output {
        Output::Json => output::json(&output::without_managed_fields(cluster)),
        Output::Yaml => output::yaml(&output::without_managed_fields(cluster)),
        Output::Name => Ok(cluster::object_name(cluster) + "\n"),
        Output::Table => Ok(summary(cluster, palette, now, false, args.printing.no_headers)),
        Output::Wide => Ok(summary(cluster, palette, now, true, args.printing.no_headers)),
    }
}

/// Formats the human-readable status.
fn summary(
    cluster: &CrdbCluster,
    palette: Palette,
    now: Timestamp,
    wide: bool,
    no_headers: bool,
) -> String {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    let Some(status) = cluster.status.as_ref().filter(|it| cluster::is_reported(it)) else {
        return format!(
            "Cluster {namespace}/{name}: {}\n\nNext:\n  - kubectl get pods --all-namespaces -l app.kubernetes.io/name=crdb-operator   (is the operator running?)\n",
            palette.paint(Severity::Note, "the operator has not reported on it yet")
        );
    };
    let mut text = format_header(cluster, status, palette);
    text.push_str("\nConditions:\n");
    text.push_str(&conditions(status, palette, now));
    if !status.node_rows.is_empty() {
        text.push_str("\nNodes:\n");
        let (left, mut rows): (Vec<&NodeRow>, _) =
            status.node_rows.iter().partition(|row| nodes::has_left(row));
        rows.sort_by_key(|row| (row.node_id.unwrap_or(u32::MAX), row.name.clone()));
        let table = nodes::table(&rows, wide, no_headers, palette);
        text.extend(table.lines().map(|line| format!("  {line}\n")));
        if !left.is_empty() {
            let count = left.len();
            text.push_str(&format!(
                "  and {count} decommissioned; 'kubectl crdb nodes' lists all\n"
            ));
        }
    }
    text.push_str("\nNext:\n");
    let is_about_sites = |it: &&Condition| it.type_.starts_with("Sites");
    if status.conditions.iter().filter(is_about_sites).any(|it| severity(it) == Severity::Bad) {
        text.push_str(&format!(
            "  - kubectl crdb doctor -n {namespace} -c {name} --contexts A,B   (check all sites)\n"
        ));
    }
    for step in next_steps(&name, &namespace, &cluster.spec, status) {
        text.push_str(&format!("  - {step}\n"));
    }
    text
}

fn format_header(cluster: &CrdbCluster, status: &CrdbClusterStatus, palette: Palette) -> String {
    // Show values that the operator has not measured as unknown, never as zero.
    let unknown = || "unknown".to_owned();
    // All pods can be ready while, say, a lost node is still a member.
    let find = |type_: &str| crdb_api::conditions::find(&status.conditions, type_);
    let degraded = find("Degraded").filter(|degraded| degraded.status == "True");
    let hidden = degraded.filter(|_| find("Ready").is_some_and(|ready| ready.status == "True"));
    let summary = hidden.or(find("Ready")).map_or_else(
        || palette.paint(Severity::Note, "unknown"),
        |ready| palette.paint(severity(ready), &ready.reason),
    );
    let version = status.version.clone().unwrap_or_default();
    let running = version.running.unwrap_or_else(unknown);
    let target = &cluster.spec.version;
    let version = if running == *target { running } else { format!("{running}, wanted {target}") };
    let nodes = status.nodes.clone().unwrap_or_default();
    let nodes = format!("{} wanted, {} ready, {} live", nodes.desired, nodes.ready, nodes.live);
    let ranges = status.ranges.as_ref().map_or_else(unknown, |ranges| {
        format!(
            "{} total, {} under-replicated, {} unavailable",
            ranges.total, ranges.under_replicated, ranges.unavailable
        )
    });
    let endpoints = status.endpoints.clone().unwrap_or_default();
    let mut rows = vec![
        ("Cluster", format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any())),
        ("State", summary),
        ("Version", version),
        ("Nodes", nodes),
        ("Ranges", ranges),
        ("SQL", endpoints.sql),
        ("HTTP", endpoints.http),
        ("Cluster ID", status.cluster_id.clone().unwrap_or_else(|| "none yet".to_owned())),
    ];
    if let Some(external) = endpoints.external {
        rows.push(("External", external));
    }
    if let Some(sites) = &status.multi_cluster {
        rows.push(("Site", site_status::site_of(cluster).to_owned()));
        rows.push(("Coordinator", sites.coordinator.clone().unwrap_or_else(unknown)));
        rows.push(("Lease", site_status::lease(status).unwrap_or_else(|| "free".to_owned())));
    }
    if let Some(operation) = &status.operation {
        rows.push(("Operation", format!("{} on {}", operation.type_.as_str(), operation.slot)));
    }
    let observed = status.observed_generation.unwrap_or(0);
    let latest = cluster.metadata.generation.unwrap_or(0);
    if observed < latest {
        let text = format!("the status is for generation {observed}, but the spec is at {latest}");
        rows.push(("Warning", palette.paint(Severity::Note, &text)));
    }
    let mut rows: Vec<Vec<String>> = rows
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(label, value)| vec![format!("{label}:"), value])
        .collect();
    rows.extend(style::labelled("Faults", status.node_rows.iter().flat_map(nodes::faults)));
    rows.extend(style::labelled("Power", power::summary(status).map(ToOwned::to_owned)));
    rows.extend(style::labelled("Upgrade", upgrade::report::details(&cluster.spec, status)));
    rows.extend(style::labelled("Volumes", resize::details(&cluster.spec, status)));
    style::table(None, &rows)
}

/// Formats the conditions, most severe first.
fn conditions(status: &CrdbClusterStatus, palette: Palette, now: Timestamp) -> String {
    let mut conditions: Vec<&Condition> = status.conditions.iter().collect();
    conditions.sort_by_key(|condition| (severity(condition), condition.type_.clone()));
    let rows: Vec<Vec<String>> = conditions
        .iter()
        .map(|condition| {
            let mark = match severity(condition) {
                Severity::Bad => "not ok",
                Severity::Note => "note",
                Severity::Good => "ok",
            };
            let age = now.as_second() - condition.last_transition_time.0.as_second();
            let state = format!("{}={}", condition.type_, condition.status);
            let message = condition.message.lines().next().unwrap_or_default().to_owned();
            vec![mark.to_owned(), state, condition.reason.clone(), style::age(age), message]
        })
        .collect();
    let table = style::table(None, &rows);
    let lines = table.lines().zip(&conditions).map(|(line, condition)| {
        let severity = severity(condition);
        let line = if severity == Severity::Good {
            line.to_owned()
        } else {
            palette.paint(severity, line)
        };
        format!("  {line}\n")
    });
    lines.collect()
}

/// Returns the severity of a condition.
fn severity(condition: &Condition) -> Severity {
    let negative = NEGATIVE.contains(&condition.type_.as_str());
    match (condition.type_.as_str(), condition.status.as_str(), condition.reason.as_str()) {
        // Intended or transitional states are worth a note, but need no action.
        ("Progressing" | "Reconciling", "True", _)
        | ("StorageReady", "True", "VolumesRetained")
        | ("Progressing", "False", "DrainRefused" | "StopRefused" | "StopPending")
        | ("SitesConnected", "False", "Joining")
        | ("SitesInSync", "False", "RemovingSite" | "CoordinatorPending")
        | ("Decommissioning", "False", "StaleIntent")
        | ("EvictionAllowed" | "CertificatesBound" | "SpecAllowed", "False", _)
        | (
            "CertificatesValid",
            "False",
            "Disabled" | "Migrating" | "PlaintextClients" | "Pending",
        )
        | ("Ready", "False", "Initializing" | "Paused" | "PoweredOff")
        | ("Initialized", "False", "WaitingForFirstNode")
        | ("Available" | "FullyReplicated" | "LoadBalancerReady", "False", "Pending")
        | ("DatabasesReady", "False", "Pending")
        | ("LoadBalancerReady", _, "Switching" | "ReducedCapacity")
        | ("StorageReady", "False", "Resizing" | "Replacing")
        | (_, "Unknown", _) => Severity::Note,
        (_, "False", "Stopped") if !negative => Severity::Note,
        // A decommission that makes progress is not a problem.
        ("Decommissioning", "True", reason) if !matches!(reason, "Blocked" | "Stalled") => {
            Severity::Note
        }
        (_, "True", _) if negative => Severity::Bad,
        (_, "False", _) if negative => Severity::Good,
        (_, "True", _) => Severity::Good,
        _ => Severity::Bad,
    }
}

/// Returns the suggested commands, most urgent first.
fn next_steps(
    name: &str,
    namespace: &str,
    spec: &CrdbClusterSpec,
    status: &CrdbClusterStatus,
) -> Vec<String> {
    let mut steps = Vec::new();
    let reason = |type_: &str| {
        let found = crdb_api::conditions::find(&status.conditions, type_);
        found.filter(|c| severity(c) != Severity::Good).map(|c| c.reason.as_str())
    };
    let edit = format!("kubectl -n {namespace} edit crdbclusters {name}");
    if reason("Ready") == Some("SpecInvalid") {
        steps.push(format!("{edit}   (the condition says what is wrong with the spec)"));
    }
    if reason("Ready") == Some("Paused") {
        steps.push(format!("{edit}   (spec.reconcile: Enabled lets the operator act again)"));
    }
    let plugin = |command: &str, effect: &str| {
        format!("kubectl crdb {command} -n {namespace} -c {name}   ({effect})")
    };
    if spec.power == Power::Stopped {
        let effect = match reason("Progressing") {
            Some("StopRefused" | "StopPending") => "withdraw the stop",
            _ => "start the nodes again",
        };
        steps.push(plugin("start", effect));
        return steps;
    }
    match reason("StorageReady") {
        Some("DiskFull") => steps.push(plugin("resize SIZE", "enlarge the volumes")),
        Some("ResizeFailed" | "ResizeRefused") => {
            steps.push(plugin("resize SIZE", "the old size takes it back"))
        }
        _ => {}
    }
    let choices = upgrade::report::choices(spec, status).iter();
    steps.extend(choices.map(|(command, effect)| plugin(&format!("upgrade {command}"), effect)));
    match reason("Degraded") {
        Some(
            "PodUnschedulable"
            | "VolumePending"
            | "VolumeAttachFailed"
            | "PodSandboxFailed"
            | "InitContainerFailed"
            | "ImagePullFailed"
            | "ContainerConfigError"
            | "CrashLooping"
            | "OutOfMemory"
            | "NodeDown"
            | "NodeLost"
            | "NodeSlow",
        ) => {
            // The details of these causes are in the pods' events, and a few pods are enough to
            // show them.
            let troubled = status.node_rows.iter().filter(|row| {
                let is_down = matches!(row.liveness, Liveness::Dead | Liveness::Suspect);
                (is_down || !row.ready || row.slowness.is_some()) && !nodes::has_left(row)
            });
            steps.extend(
                troubled
                    .take(3)
                    .map(|row| format!("kubectl -n {namespace} describe pod {}", row.pod)),
            );
        }
        Some(_) => {
            steps.push(format!("kubectl -n {namespace} describe crdbclusters {name}   (events)"));
        }
        None => {}
    }
    if matches!(reason("Decommissioning"), Some("Blocked" | "Stalled" | "AwaitingFinalize")) {
        steps.push(format!(
            "kubectl crdb why -n {namespace} -c {name}   (what blocks the decommission)"
        ));
    }
    if reason("Initialized").is_some() && reason("Degraded").is_none() {
        steps.push(format!(
            "kubectl -n {namespace} get pods -l crdb.dev/cluster={name} --watch   (the first nodes start)"
        ));
    }
    let available = crdb_api::conditions::is_true(&status.conditions, "Available");
    if !available && steps.is_empty() {
        steps.push(format!("kubectl -n {namespace} describe crdbclusters {name}   (events)"));
    }
    if available {
        steps.push(format!("kubectl crdb sql -n {namespace} -c {name}"));
    }
    steps
}

#[cfg(test)]
pub(crate) mod tests {
    use expect_test::expect;

    use super::*;
    use crate::change::tests::{cluster_with, false_condition};

    /// A healthy cluster.
    pub(crate) const HEALTHY: &str = "
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata: {name: prod, namespace: db, generation: 1}
spec: {version: v0.1.0, tls: {mode: Disabled}, pools: [{name: a, nodes: 1}, {name: b, nodes: 1}]}
status:
  observedGeneration: 1
  clusterID: 6f0c6a1e-3c1b-4c57-9d1e-0b7e5f4c9a11
  version: {running: v0.1.0, target: v0.1.0}
  nodes: {desired: 2, ready: 2, live: 2}
  ranges: {total: 4, underReplicated: 0, unavailable: 0, constraintViolations: 0}
  endpoints: {sql: 'prod-sql.db.svc:26257', http: 'prod-http.db.svc:8080'}
  nodeRows:
  - {name: prod-b-1, nodeID: 2, pod: prod-b-1-0, pool: b, zone: z2, k8sNode: w2, version: v0.1.0,
     ready: true, liveness: Live, membership: Active, ranges: 4, leases: 1, usedBytes: 67108864}
  - {name: prod-a-1, nodeID: 1, pod: prod-a-1-0, pool: a, zone: z1, k8sNode: w1, version: v0.1.0,
     ready: true, liveness: Live, membership: Active, ranges: 4, leases: 3, usedBytes: 67108864}
  conditions:
  - {type: Ready, status: 'True', reason: AllNodesReady, message: 'all 2 nodes are ready', lastTransitionTime: '2026-01-01T00:00:00Z'}
  - {type: Degraded, status: 'False', reason: AsExpected, message: '', lastTransitionTime: '2026-01-01T00:00:00Z'}
  - {type: CertificatesValid, status: 'False', reason: Disabled, message: 'connections are not protected', lastTransitionTime: '2026-01-01T00:00:00Z'}
  - {type: Available, status: 'True', reason: QuorumHealthy, message: 'SQL is served', lastTransitionTime: '2026-01-01T00:00:00Z'}
";

    /// A cluster with a dead node, an unobserved spec change, and an operation in progress.
    pub(crate) const DOWN: &str = "
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata: {name: prod, namespace: db, generation: 3}
spec: {version: v0.2.0, tls: {mode: Disabled}, pools: [{name: a, nodes: 2}]}
status:
  observedGeneration: 2
  version: {running: v0.1.0, target: v0.2.0}
  nodes: {desired: 2, ready: 1, live: 1}
  operation: {type: ReplacePod, slot: prod-a-2, startTime: '2026-01-01T00:00:00Z'}
  nodeRows:
  - {name: prod-a-1, nodeID: 1, pod: prod-a-1-0, pool: a, ready: true, liveness: Live, membership: Active, ranges: 4, leases: 4}
  - {name: prod-a-2, pod: prod-a-2-0, pool: a, ready: false, liveness: Dead}
  conditions:
  - {type: Available, status: 'False', reason: RangesUnavailable, message: '4 ranges lack a quorum', lastTransitionTime: '2026-01-01T00:00:00Z'}
  - {type: Degraded, status: 'True', reason: NodeDown, message: 'prod-a-2 is down', lastTransitionTime: '2026-01-01T00:00:00Z'}
  - {type: Initialized, status: 'True', reason: Bootstrapped, message: '', lastTransitionTime: '2025-12-01T00:00:00Z'}
  - {type: Progressing, status: 'True', reason: Repairing, message: '', lastTransitionTime: '2026-01-01T00:00:00Z'}
  - {type: Ready, status: 'False', reason: NotAllNodesReady, message: '1 of 2 nodes is ready', lastTransitionTime: '2026-01-01T00:00:00Z'}
";

    /// Returns [`HEALTHY`] with faults of n2.
    pub(crate) fn with_faults() -> String {
        let faults = "slowness: is slow, linkFaults: [the link from n2 to n1 is broken]";
        HEALTHY
            .replace("nodeID: 2,", &format!("nodeID: 2, {faults},"))
            .replace("'False', reason: AsExpected", "'True', reason: NodeSlow")
    }

    fn show(yaml: &str) -> String {
        let now = "2026-01-01T00:02:05Z".parse().unwrap();
        summary(&cluster::tests::from_yaml(yaml), Palette(false), now, false, false)
    }

    #[test]
    fn a_healthy_cluster_ends_with_the_line_to_connect() {
        expect![[r#"
            Cluster:     db/prod
            State:       AllNodesReady
            Version:     v0.1.0
            Nodes:       2 wanted, 2 ready, 2 live
            Ranges:      4 total, 0 under-replicated, 0 unavailable
            SQL:         prod-sql.db.svc:26257
            HTTP:        prod-http.db.svc:8080
            Cluster ID:  6f0c6a1e-3c1b-4c57-9d1e-0b7e5f4c9a11

            Conditions:
              note  CertificatesValid=False  Disabled       2m5s  connections are not protected
              ok    Available=True           QuorumHealthy  2m5s  SQL is served
              ok    Degraded=False           AsExpected     2m5s
              ok    Ready=True               AllNodesReady  2m5s  all 2 nodes are ready

            Nodes:
              ID  NAME      ZONE  LIVE  MEMBER  RANGES  LEASES  VERSION  K8S-NODE
              1   prod-a-1  z1    yes   Active  4       3       v0.1.0   w1
              2   prod-b-1  z2    yes   Active  4       1       v0.1.0   w2

            Next:
              - kubectl crdb sql -n db -c prod
        "#]]
        .assert_eq(&show(HEALTHY));
    }

    #[test]
    fn faults_show_although_all_pods_are_ready() {
        let text = show(&with_faults());
        for part in [
            "State:       NodeSlow\n",
            "Faults:      n2 (prod-b-1) is slow\n",
            " the link from n2 to n1 is broken\n",
            "describe pod prod-b-1-0\n",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn problems_are_listed_first() {
        expect![[r#"
            Cluster:     db/prod
            State:       NotAllNodesReady
            Version:     v0.1.0, wanted v0.2.0
            Nodes:       2 wanted, 1 ready, 1 live
            Ranges:      unknown
            Cluster ID:  none yet
            Operation:   ReplacePod on prod-a-2
            Warning:     the status is for generation 2, but the spec is at 3

            Conditions:
              not ok  Available=False   RangesUnavailable  2m5s  4 ranges lack a quorum
              not ok  Degraded=True     NodeDown           2m5s  prod-a-2 is down
              not ok  Ready=False       NotAllNodesReady   2m5s  1 of 2 nodes is ready
              note    Progressing=True  Repairing          2m5s
              ok      Initialized=True  Bootstrapped       31d

            Nodes:
              ID  NAME      ZONE  LIVE  MEMBER  RANGES  LEASES  VERSION  K8S-NODE
              1   prod-a-1  -     yes   Active  4       4       -        -
              -   prod-a-2  -     no    -       0       0       -        -

            Next:
              - kubectl -n db describe pod prod-a-2-0
        "#]]
        .assert_eq(&show(DOWN));
    }

    #[test]
    fn former_nodes_are_folded_and_a_problem_outranks_ready_pods() {
        let yaml =
            HEALTHY.replace("Active, ranges: 4, leases: 1", "Decommissioned, draining: true");
        let text = show(&yaml.replace("'False', reason: AsExpected", "'True', reason: NodeLost"));
        assert!(!text.contains("prod-b-1") && text.contains("and 1 decommissioned"), "{text}");
        assert!(text.contains("State:       NodeLost"), "{text}");
    }

    #[test]
    fn upgrades_power_and_resizing_are_shown_with_their_next_steps() {
        let power = "power: {state: Stopped, since: '2026-01-01T00:00:00Z'}";
        let stopped = format!("{power}, {}", false_condition("Available", "Stopped"));
        let resizing = false_condition("StorageReady", "ResizeFailed");
        let clusters = [
            upgrade::tests::upgrading("version: v0.2.0", "AwaitingFinalize"),
            cluster_with("power: Stopped", &stopped),
            resize::tests::with_volumes("size: 20Gi", "", &resizing),
        ];
        let plain = show(HEALTHY);
        let new_lines = |cluster: CrdbCluster| -> String {
            let now = "2026-01-01T00:02:05Z".parse().unwrap();
            let text = summary(&cluster, Palette(false), now, false, false);
            text.split_inclusive('\n').filter(|line| !plain.contains(line)).collect()
        };
        expect![[r#"
            Version:     v0.1.0, wanted v0.2.0
            Upgrade:     v0.1.0 -> v0.2.0  AwaitingFinalize  1 of 2 nodes upgraded
                         words
              - kubectl crdb upgrade finalize -n db -c prod   (enable the new features)
              - kubectl crdb upgrade rollback -n db -c prod   (return to the old version)

            State:       unknown
            Power:       Stopped: no node runs, and the volumes are kept
              note  Available=False  Stopped  2m5s  words
              - kubectl crdb start -n db -c prod   (start the nodes again)

            State:       unknown
            Volumes:     n2 (prod-b-1)  10.0GiB slow, declared 20Gi
                         n1 (prod-a-1)  10.0GiB slow, declared 20Gi
              not ok  StorageReady=False  ResizeFailed  2m5s  words
              - kubectl crdb resize SIZE -n db -c prod   (the old size takes it back)
        "#]]
        .assert_eq(&clusters.map(new_lines).join("\n"));
    }

    #[test]
    fn the_object_is_shown_as_kubectl_shows_it() {
        let yaml = HEALTHY.replace(
            "generation: 1}",
            "generation: 1, managedFields: [{manager: m, operation: Apply}]}",
        );
        let cluster = cluster::tests::from_yaml(&yaml);
        assert!(cluster.metadata.managed_fields.is_some());
        let printing = PrintFlags { output: Output::Yaml, ..Default::default() };
        let args = StatusArgs { name: None, printing };
        let text = text(&cluster, &args, Palette(false), Timestamp::UNIX_EPOCH).unwrap();
        assert!(text.starts_with("apiVersion: crdb.dev/v1alpha1\nkind: CrdbCluster\n"), "{text}");
        assert!(!text.contains("managedFields"), "{text}");
    }

    #[test]
    fn a_cluster_without_a_status_says_so() {
        let cluster = cluster::tests::named("prod");
        let text = summary(&cluster, Palette(false), Timestamp::UNIX_EPOCH, false, false);
        assert!(text.starts_with("Cluster db/prod: the operator has not reported on it yet\n"));
    }

    #[test]
    fn an_invalid_or_paused_spec_leads_to_the_spec() {
        for (reason, expected) in [("SpecInvalid", "what is wrong"), ("Paused", "spec.reconcile")] {
            let yaml = HEALTHY.replace(
                "{type: Ready, status: 'True', reason: AllNodesReady",
                &format!("{{type: Ready, status: 'False', reason: {reason}"),
            );
            let text = show(&yaml);
            let steps = text.split("Next:").nth(1).unwrap();
            assert!(steps.contains("edit crdbclusters prod") && steps.contains(expected), "{text}");
        }
    }
}
