//! `kubectl crdb decommission`, `recommission` and `finalize-decommission`.

use std::process::ExitCode;

use clap::Args;
use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{
    DecommissionState, DepartureSource, Finalization, Membership, NodeDecommission, NodeRow,
    VolumePolicy,
};
use serde_json::{Value, json};

use crate::cluster::{self, ClusterHandle};
use crate::edit::{confirm, patch};
use crate::failure::Failure;
use crate::flags::{ChangeFlags, GlobalFlags, NodesToChange};
use crate::nodes::{find_node, id_of, label};
use crate::output::{self, Output, print, write_stdout};
use crate::preflight;
use crate::progress::{self, Progress};

/// The spec field that these commands change.
const FIELD: &str = "decommission";

/// Flags of `decommission`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DecommissionArgs {
    /// Nodes to decommission
    #[arg(value_name = "NODE", required = true)]
    pub(crate) nodes: Vec<String>,
    /// Add a replacement node first
    #[arg(long)]
    pub(crate) replace: bool,
    /// Stop when the node is empty; then finalize-decommission removes it, or recommission keeps it
    #[arg(long)]
    pub(crate) hold: bool,
    /// The node is permanently lost
    #[arg(long, visible_alias = "volume-lost")]
    pub(crate) node_is_dead: bool,
    /// Reason to record in the CrdbCluster
    #[arg(long)]
    pub(crate) reason: Option<String>,
    #[command(flatten)]
    pub(crate) change_flags: ChangeFlags,
}

/// Runs `decommission`.
pub(crate) async fn run(
    global: &GlobalFlags,
    args: &DecommissionArgs,
) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    let change_flags = &args.change_flags;
    let mut ids = Vec::new();
    let (mut text, mut leaving) = (String::new(), Vec::new());
    for name in &args.nodes {
        let row = find_node(&handle.cluster, name)?;
        ids.push(id_of(row)?);
        if row.membership == Some(Membership::Decommissioned) {
            text.push_str(&format!("{} is already decommissioned\n", label(row)));
        } else if args.replace {
            // The verdict in the status does not count the replacement.
            text.push_str(&format!("{} is removed once its replacement has joined\n", label(row)));
        } else {
            leaving.push(row);
        }
    }
    text.push_str(&preflight::judge(&handle, &leaving).await?);
    if matches!(change_flags.output, Output::Table | Output::Wide) {
        write_stdout(&text)?;
    }
    let labels = labels(&handle.cluster, &ids);
    let question = match args.replace {
        true => format!("Replace {labels}?"),
        false => format!("Decommission {labels} without a replacement?"),
    };
    if !add_entries_patch(&handle.cluster, &ids, args)?.is_empty() {
        confirm(&question, change_flags)?;
        patch(&mut handle, change_flags, FIELD, |cluster| add_entries_patch(cluster, &ids, args))
            .await?;
    }
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if change_flags.wait {
        let generation = handle.cluster.metadata.generation;
        let watching = progress::watch(&mut handle, change_flags, |cluster| {
            decommission_progress(cluster, &ids, generation)
        });
        if let Err(failure) = watching.await {
            withdraw_entries(&mut handle, change_flags, &ids).await?;
            return Err(failure);
        }
    }
    report(&handle, &ids, change_flags)
}

fn labels(cluster: &CrdbCluster, ids: &[u32]) -> String {
    rows(cluster, ids).map(label).collect::<Vec<_>>().join(", ")
}

fn rows<'a>(cluster: &'a CrdbCluster, ids: &'a [u32]) -> impl Iterator<Item = &'a NodeRow> {
    let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
    rows.filter(|row| row.node_id.is_some_and(|id| ids.contains(&id)))
}

/// Returns the JSON patch operations that add the nodes to `spec.decommission`.
fn add_entries_patch(
    cluster: &CrdbCluster,
    ids: &[u32],
    args: &DecommissionArgs,
) -> Result<Vec<Value>, Failure> {
    let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.clone());
    let cluster_id = cluster_id.ok_or_else(|| Failure::new("the cluster has no id yet"))?;
    let known = &cluster.spec.decommission;
    let mut operations = Vec::new();
    for row in rows(cluster, ids) {
        let node_id = id_of(row)?;
        let at = known.iter().position(|entry| entry.node_id == node_id);
        // Another node may have the slot by now, and a new entry would decommission that one.
        // Filling a slot that is still empty is harmless.
        if has_left(row) && !(args.replace && at.is_some()) {
            continue;
        }
        let entry = NodeDecommission {
            node_id,
            cluster_id: cluster_id.clone(),
            store_uuid: row.store_uuid.clone(),
            source: if args.node_is_dead { DepartureSource::Dead } else { DepartureSource::Live },
            replace: args.replace,
            finalize: if args.hold { Finalization::Manual } else { Finalization::Automatic },
            reason: args.reason.clone(),
        };
        operations.push(match at {
            Some(at) => {
                json!({"op": "replace", "path": format!("/spec/decommission/{at}"), "value": entry})
            }
            None => json!({"op": "add", "path": "/spec/decommission/-", "value": entry}),
        });
    }
    if known.is_empty() && !operations.is_empty() {
        operations.insert(0, json!({"op": "add", "path": "/spec/decommission", "value": []}));
    }
    Ok(operations)
}

/// Whether a node is decommissioned, and the operator needs no spec entry to remove its slot.
fn has_left(row: &NodeRow) -> bool {
    row.membership == Some(Membership::Decommissioned)
        && row.decommission.as_ref().is_none_or(|decommission| decommission.declared)
}

/// Returns the progress of the nodes' decommission.
fn decommission_progress(cluster: &CrdbCluster, ids: &[u32], generation: Option<i64>) -> Progress {
    let status = cluster.status.clone().unwrap_or_default();
    let is_observed = status.observed_generation >= generation;
    let (mut lines, mut refused, mut open) = (Vec::new(), Vec::new(), 0);
    for row in rows(cluster, ids) {
        let name = label(row);
        let listed = cluster.spec.decommission.iter().any(|it| Some(it.node_id) == row.node_id);
        let edited = cluster.metadata.generation > generation;
        if edited && !listed && row.membership != Some(Membership::Decommissioned) {
            let text = format!("{name} was recommissioned while this command waited for it");
            return Progress { lines, result: Some(Err(Failure::new(text))) };
        }
        match (&row.decommission, row.membership) {
            (None, Some(Membership::Decommissioned)) => lines.push(final_line(cluster, row)),
            (Some(decommission), _) => {
                lines.push(progress::line(&name, decommission));
                let holds = decommission.state == DecommissionState::AwaitingFinalize;
                open += u32::from(!holds || !is_observed);
                if decommission.state == DecommissionState::Blocked && is_observed {
                    refused.push(format!("{name}: {}", decommission.message));
                }
            }
            (None, _) => {
                lines.push(format!("{name}  waiting for the operator"));
                open += 1;
            }
        }
    }
    let result = match (refused.is_empty(), open) {
        (false, _) => Some(Err(Failure::refused(refused.join("\n")))),
        (true, 0) => Some(Ok(())),
        (true, _) => None,
    };
    Progress { lines, result }
}

/// Formats the final line for a decommissioned node.
fn final_line(cluster: &CrdbCluster, row: &NodeRow) -> String {
    let policy = cluster.spec.deletion_policy.when_decommissioned;
    let volume = match policy {
        VolumePolicy::Retain => format!("volume data-{} kept (deletionPolicy Retain)", row.pod),
        VolumePolicy::Delete => format!("volume data-{} deleted (deletionPolicy Delete)", row.pod),
    };
    format!("{}  Decommissioned  {volume}", label(row))
}

/// Removes the spec entries of blocked nodes, which would otherwise be decommissioned unexpectedly
/// later.
async fn withdraw_entries(
    handle: &mut ClusterHandle,
    change_flags: &ChangeFlags,
    ids: &[u32],
) -> Result<(), Failure> {
    let blocked: Vec<u32> = rows(&handle.cluster, ids)
        .filter(|row| {
            let state = row.decommission.as_ref().map(|decommission| decommission.state);
            state == Some(DecommissionState::Blocked)
        })
        .filter_map(|row| row.node_id)
        .collect();
    patch(handle, change_flags, FIELD, |cluster| Ok(remove_entries_patch(cluster, &blocked))).await
}

/// Returns the JSON patch operations that remove the nodes' entries, last first so that indexes
/// stay valid.
pub(crate) fn remove_entries_patch(cluster: &CrdbCluster, ids: &[u32]) -> Vec<Value> {
    let entries = cluster.spec.decommission.iter().enumerate().rev();
    let entries = entries.filter(|(_, entry)| ids.contains(&entry.node_id));
    entries
        .map(|(at, _)| json!({"op": "remove", "path": format!("/spec/decommission/{at}")}))
        .collect()
}

/// Runs `recommission`.
pub(crate) async fn recommission(
    global: &GlobalFlags,
    args: &NodesToChange,
) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    let change_flags = &args.change_flags;
    let mut ids = Vec::new();
    for name in &args.nodes {
        let row = find_node(&handle.cluster, name)?;
        let id = id_of(row)?;
        check_recommission(&handle.cluster, row, id)?;
        ids.push(id);
    }
    confirm(&format!("Recommission {}?", labels(&handle.cluster, &ids)), change_flags)?;
    patch(&mut handle, change_flags, FIELD, |cluster| Ok(remove_entries_patch(cluster, &ids)))
        .await?;
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if change_flags.wait {
        let generation = handle.cluster.metadata.generation;
        progress::watch(&mut handle, change_flags, |cluster| {
            recommission_progress(cluster, &ids, generation)
        })
        .await?;
    }
    report(&handle, &ids, change_flags)
}

/// Checks that removing the node's spec entry would recommission it.
fn check_recommission(cluster: &CrdbCluster, row: &NodeRow, id: u32) -> Result<(), Failure> {
    let name = label(row);
    if row.membership == Some(Membership::Decommissioned) {
        return Err(Failure::refused(format!("{name} is permanently decommissioned"))
            .hint(format!("'kubectl crdb scale {}=N' adds a new node", row.pool)));
    }
    if cluster.spec.decommission.iter().any(|entry| entry.node_id == id) {
        return Ok(());
    }
    Err(match &row.decommission {
        Some(decommission) if decommission.declared => Failure::refused(format!(
            "{name} is being removed because pool {} was scaled down",
            row.pool
        ))
        .hint(format!("to keep it, scale up with 'kubectl crdb scale {}=N'", row.pool)),
        Some(_) => {
            Failure::refused(format!("{name} is being decommissioned directly in the database"))
                .hint("use 'crdb node recommission' to cancel that")
        }
        None => Failure::refused(format!("{name} is not being decommissioned")),
    })
}

fn recommission_progress(cluster: &CrdbCluster, ids: &[u32], generation: Option<i64>) -> Progress {
    let status = cluster.status.clone().unwrap_or_default();
    let is_observed = status.observed_generation >= generation;
    let (mut lines, mut open, mut gone) = (Vec::new(), 0, Vec::new());
    for row in rows(cluster, ids) {
        let name = label(row);
        match row.membership {
            Some(Membership::Decommissioned) => gone.push(name),
            Some(Membership::Active) if is_observed && row.decommission.is_none() => {
                lines.push(format!("{name}  Active"));
            }
            _ => {
                lines.push(format!("{name}  waiting for the operator"));
                open += 1;
            }
        }
    }
    let result = match (gone.is_empty(), open) {
        (false, _) => {
            let text = format!("too late, already permanently decommissioned: {}", gone.join(", "));
            Some(Err(Failure::refused(text).hint("a new node will replace it")))
        }
        (true, 0) => Some(Ok(())),
        (true, _) => None,
    };
    Progress { lines, result }
}

/// Runs `finalize-decommission`.
pub(crate) async fn finalize(
    global: &GlobalFlags,
    args: &NodesToChange,
) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    let change_flags = &args.change_flags;
    let mut ids = Vec::new();
    for name in &args.nodes {
        let row = find_node(&handle.cluster, name)?;
        let id = id_of(row)?;
        if !handle.cluster.spec.decommission.iter().any(|entry| entry.node_id == id) {
            return Err(Failure::refused(format!("{} is not being decommissioned", label(row)))
                .hint(format!("start with 'kubectl crdb decommission n{id}'")));
        }
        ids.push(id);
    }
    let labels = labels(&handle.cluster, &ids);
    confirm(&format!("Permanently remove {labels}? This cannot be undone."), change_flags)?;
    let automatic = |cluster: &CrdbCluster| {
        let entries = cluster.spec.decommission.iter().enumerate();
        let entries = entries.filter(|(_, entry)| ids.contains(&entry.node_id));
        let operations = entries.map(|(at, _)| {
            let path = format!("/spec/decommission/{at}/finalize");
            json!({"op": "add", "path": path, "value": Finalization::Automatic})
        });
        Ok(operations.collect())
    };
    patch(&mut handle, change_flags, FIELD, automatic).await?;
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if change_flags.wait {
        let generation = handle.cluster.metadata.generation;
        progress::watch(&mut handle, change_flags, |cluster| {
            decommission_progress(cluster, &ids, generation)
        })
        .await?;
    }
    report(&handle, &ids, change_flags)
}

/// Prints the nodes in a machine-readable format. In table format, progress has already been shown.
fn report(
    handle: &ClusterHandle,
    ids: &[u32],
    change_flags: &ChangeFlags,
) -> Result<ExitCode, Failure> {
    let rows: Vec<&NodeRow> = rows(&handle.cluster, ids).collect();
    let text = match change_flags.output {
        Output::Table | Output::Wide if change_flags.wait => String::new(),
        Output::Table | Output::Wide => {
            "the operator continues; follow it with 'kubectl crdb nodes --watch'\n".to_owned()
        }
        Output::Json => output::json(&rows)?,
        Output::Yaml => output::yaml(&rows)?,
        Output::Name => rows.iter().map(|row| format!("pod/{}\n", row.pod)).collect(),
    };
    print(&text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

    fn args() -> DecommissionArgs {
        let line = ["kubectl-crdb", "decommission", "n2"];
        match <crate::cli::Cli as clap::Parser>::parse_from(line).command {
            crate::cli::Command::Decommission(args) => args,
            other => panic!("{other:?}"),
        }
    }

    fn cluster_with(spec: &str, row: &str) -> CrdbCluster {
        let text = HEALTHY.replace("spec: {", &format!("spec: {{{spec}"));
        from_yaml(&text.replace("nodeID: 2, ", &format!("nodeID: 2, {row}")))
    }

    const ENTRY: &str = "decommission: [{nodeID: 1, clusterID: c}, {nodeID: 2, clusterID: c}], ";

    #[test]
    fn one_patch_adds_an_entry_or_replaces_it() {
        let added = add_entries_patch(&from_yaml(HEALTHY), &[2], &args()).unwrap();
        assert_eq!(added.len(), 2);
        assert_eq!(added[1]["path"], "/spec/decommission/-");
        assert_eq!(added[1]["value"]["nodeID"], 2);
        assert_eq!(added[1]["value"]["clusterID"], "6f0c6a1e-3c1b-4c57-9d1e-0b7e5f4c9a11");
        let replaced = add_entries_patch(&cluster_with(ENTRY, ""), &[2], &args()).unwrap();
        assert_eq!(replaced.len(), 1);
        assert_eq!(replaced[0]["path"], "/spec/decommission/1");
        let both = remove_entries_patch(&cluster_with(ENTRY, ""), &[1, 2]);
        assert_eq!(both[0]["path"], "/spec/decommission/1");
        assert_eq!(both[1]["path"], "/spec/decommission/0");
    }

    #[test]
    fn a_decommissioned_node_gets_no_second_entry() {
        let after = |spec: &str| {
            let text = HEALTHY.replace("spec: {", &format!("spec: {{{spec}"));
            from_yaml(&text.replace("Active, ranges: 4, leases: 1", "Decommissioned"))
        };
        let replace = DecommissionArgs { replace: true, ..args() };
        let replaced = "decommission: [{nodeID: 2, clusterID: c, replace: true}], ";
        for (spec, args) in [("", &args()), ("", &replace), (replaced, &args())] {
            assert!(
                add_entries_patch(&after(spec), &[2], args).unwrap().is_empty(),
                "{spec} {args:?}"
            );
        }
        assert_eq!(
            add_entries_patch(&after(ENTRY), &[2], &replace).unwrap()[0]["value"]["replace"],
            true
        );
    }

    #[test]
    fn completion_is_detected() {
        let state = |state: &str| format!("decommission: {{state: {state}, message: words}}, ");
        let progress_of =
            |row: &str| decommission_progress(&cluster_with(ENTRY, row), &[2], Some(1));
        assert!(progress_of("").result.is_none());
        assert!(progress_of(&state("MovingReplicas")).result.is_none());
        assert!(progress_of(&state("AwaitingFinalize")).result.unwrap().is_ok());
        assert!(
            progress_of(&state("Blocked"))
                .result
                .unwrap()
                .unwrap_err()
                .to_string()
                .contains("words")
        );
        // A status for an older generation must be ignored.
        let old = decommission_progress(&cluster_with(ENTRY, &state("Blocked")), &[2], Some(2));
        assert!(old.result.is_none());
        let text = HEALTHY
            .replace("membership: Active, ranges: 4, leases: 1", "membership: Decommissioned");
        let gone = decommission_progress(&from_yaml(&text), &[2], Some(1));
        assert!(gone.result.unwrap().is_ok());
        assert_eq!(
            gone.lines,
            ["n2 (prod-b-1)  Decommissioned  volume data-prod-b-1-0 kept (deletionPolicy Retain)"]
        );
    }

    #[test]
    fn a_concurrent_recommission_ends_the_wait() {
        let result = |spec: &str| {
            let mut cluster = cluster_with(spec, "");
            cluster.metadata.generation = Some(3);
            decommission_progress(&cluster, &[2], Some(2)).result
        };
        assert!(result(ENTRY).is_none());
        assert!(result("").unwrap().unwrap_err().to_string().contains("was recommissioned"));
    }

    #[test]
    fn only_a_node_with_a_spec_entry_can_be_recommissioned() {
        let check = |cluster: &CrdbCluster| {
            let row = find_node(cluster, "2").unwrap();
            check_recommission(cluster, row, 2).map_err(|failure| failure.to_string())
        };
        check(&cluster_with(ENTRY, "")).unwrap();
        assert!(check(&cluster_with("", "")).unwrap_err().contains("is not being decommissioned"));
        let scaled = "decommission: {state: MovingReplicas, declared: true}, ";
        assert!(check(&cluster_with("", scaled)).unwrap_err().contains("scaled down"));
    }
}
