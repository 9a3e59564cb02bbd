//! `kubectl crdb drain` and `undrain`: take nodes out of service for maintenance, and back.

use std::process::ExitCode;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{NodeMaintenance, NodeRow};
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

fn drain_progress(cluster: &CrdbCluster, ids: &[u32], drain: bool) -> Progress {
    let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
    let rows = rows.filter(|row| row.node_id.is_some_and(|id| ids.contains(&id)));
    let done = |row: &NodeRow| row.draining == drain && row.ready != drain;
    let (mut lines, mut open) = (Vec::new(), false);
    for row in rows {
        let state = match (done(row), drain) {
            (true, true) => "drained: it serves no clients, and keeps its data",
            (true, false) => "back in service",
            (false, _) => "waiting for the operator",
        };
        lines.push(format!("{}  {state}", label(row)));
        open |= !done(row);
    }
    Progress { lines, result: (!open).then_some(Ok(())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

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
