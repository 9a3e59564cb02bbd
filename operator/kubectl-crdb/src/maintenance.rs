//! `kubectl crdb drain` and `undrain`: take nodes out of service for maintenance, and back.

use std::process::ExitCode;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{Membership, NodeMaintenance, NodeRow};
use serde_json::{Value, json};

use crate::cluster;
use crate::edit::{confirm, patch};
use crate::failure::Failure;
use crate::flags::{GlobalFlags, NodesToChange};
use crate::nodes::{find_node, label};
use crate::output::print;
use crate::progress::{self, Progress};

/// Runs `drain`, or `undrain` if `drain` is false.
pub(crate) async fn run(
    global: &GlobalFlags,
    args: &NodesToChange,
    drain: bool,
) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    let change_flags = &args.change_flags;
    let (mut ids, mut labels) = (Vec::new(), Vec::new());
    for name in &args.nodes {
        let row = find_node(&handle.cluster, name)?;
        let joined = || Failure::refused(format!("{} has not joined the cluster", row.name));
        ids.push(row.node_id.ok_or_else(joined)?);
        labels.push(label(row));
    }
    // Checked here for the prompt's sake, and again with each attempt of the patch.
    maintenance_patch(&handle.cluster, &ids, drain)?;
    let verb = if drain { "Drain" } else { "Undrain" };
    confirm(&format!("{verb} {}?", labels.join(", ")), change_flags)?;
    patch(&mut handle, change_flags, "maintenance", |cluster| {
        maintenance_patch(cluster, &ids, drain)
    })
    .await?;
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if change_flags.wait {
        progress::watch(&mut handle, change_flags, |cluster| drain_progress(cluster, &ids, drain))
            .await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the JSON patch operations that add the nodes to `spec.maintenance`, or remove them.
fn maintenance_patch(
    cluster: &CrdbCluster,
    ids: &[u32],
    drain: bool,
) -> Result<Vec<Value>, Failure> {
    let known = &cluster.spec.maintenance;
    if !drain {
        let entries = known.iter().enumerate().rev();
        let entries = entries.filter(|(_, entry)| ids.contains(&entry.node_id));
        return Ok(entries
            .map(|(at, _)| json!({"op": "remove", "path": format!("/spec/maintenance/{at}")}))
            .collect());
    }
    check_drain(cluster, ids)?;
    let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.clone());
    let cluster_id = cluster_id.ok_or_else(|| Failure::new("the cluster has no id yet"))?;
    let mut entries = known.clone();
    entries.retain(|entry| !ids.contains(&entry.node_id));
    entries.extend(ids.iter().map(|node_id| NodeMaintenance {
        node_id: *node_id,
        cluster_id: cluster_id.clone(),
        reason: None,
    }));
    Ok(vec![json!({"op": "add", "path": "/spec/maintenance", "value": entries})])
}

/// Checks that the nodes are members, and that another node will go on serving clients.
fn check_drain(cluster: &CrdbCluster, ids: &[u32]) -> Result<(), Failure> {
    let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
    let (chosen, others): (Vec<_>, Vec<_>) =
        rows.partition(|row| row.node_id.is_some_and(|id| ids.contains(&id)));
    if let Some(row) = chosen.iter().find(|row| row.membership != Some(Membership::Active)) {
        let membership = row.membership.map_or("not a member", Membership::as_str);
        return Err(Failure::refused(format!(
            "{} is {membership}, so it cannot be drained",
            label(row)
        )));
    }
    let serves = |row: &&NodeRow| {
        let listed = cluster.spec.maintenance.iter().any(|it| Some(it.node_id) == row.node_id);
        row.ready && row.decommission.is_none() && !listed
    };
    if others.iter().any(serves) {
        return Ok(());
    }
    Err(Failure::refused("no node would be left to serve clients; nothing was changed")
        .hint("undrain or add another node first"))
}

fn drain_progress(cluster: &CrdbCluster, ids: &[u32], drain: bool) -> Progress {
    let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
    let rows = rows.filter(|row| row.node_id.is_some_and(|id| ids.contains(&id)));
    let is_back = |row: &NodeRow| row.ready || row.slowness.is_some();
    let done =
        |row: &NodeRow| row.draining == drain && if drain { !row.ready } else { is_back(row) };
    let (mut lines, mut open) = (Vec::new(), false);
    for row in rows {
        if row.membership == Some(Membership::Decommissioned) {
            lines.push(format!("{}  decommissioned", label(row)));
            continue;
        }
        let state = match (done(row), drain) {
            (true, true) => "drained: it serves no clients, and keeps its data",
            (true, false) if !row.ready => "undrained, but it gets no clients while it is slow",
            (true, false) => "back in service",
            (false, _) => "waiting for the operator",
        };
        lines.push(format!("{}  {state}", label(row)));
        open |= !done(row);
    }
    let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let pending = conditions.filter(|it| it.type_ == "Progressing" && it.reason == "DrainPending");
    lines.extend(pending.map(|it| it.message.clone()));
    Progress { lines, result: (!open).then_some(Ok(())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

    #[test]
    fn neither_the_last_serving_node_nor_a_former_one_is_drained() {
        let refusal = |yaml: &str, ids| check_drain(&from_yaml(yaml), ids).unwrap_err().to_string();
        assert!(refusal(HEALTHY, &[1, 2]).contains("no node would be left"));
        let one = HEALTHY.replace("spec: {", "spec: {maintenance: [{nodeID: 1, clusterID: c}], ");
        assert!(refusal(&one, &[2]).contains("no node would be left"));
        let left =
            HEALTHY.replace("Active, ranges: 4, leases: 1", "Decommissioned, draining: true");
        assert!(refusal(&left, &[2]).contains("is Decommissioned"));
        assert_eq!(drain_progress(&from_yaml(&left), &[2], false).result, Some(Ok(())));
    }

    #[test]
    fn drain_adds_an_entry_and_undrain_removes_it() {
        let cluster = from_yaml(HEALTHY);
        let added = maintenance_patch(&cluster, &[2], true).unwrap();
        assert_eq!(added[0]["value"][0]["nodeID"], 2);
        assert!(maintenance_patch(&cluster, &[2], false).unwrap().is_empty());
        let entry = "spec: {maintenance: [{nodeID: 1, clusterID: c}, {nodeID: 2, clusterID: c}], ";
        let resting = from_yaml(&HEALTHY.replace("spec: {", entry));
        let removed = maintenance_patch(&resting, &[2], false).unwrap();
        assert_eq!(removed, [json!({"op": "remove", "path": "/spec/maintenance/1"})]);
        assert!(drain_progress(&cluster, &[2], true).result.is_none());
        assert!(drain_progress(&cluster, &[2], false).result.is_some());
    }
}
