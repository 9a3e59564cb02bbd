//! `kubectl crdb scale`: sets the number of nodes in pools.

use std::process::ExitCode;

use clap::Args;
use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{Liveness, Membership, NodeRow};
use serde_json::{Value, json};

use crate::edit::{confirm, patch};
use crate::failure::Failure;
use crate::flags::{ChangeFlags, GlobalFlags};
use crate::output::{self, Output, print, write_stdout};
use crate::progress::{self, Progress};
use crate::{cluster, decommission, nodes, preflight};

/// Flags of `scale`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ScaleArgs {
    /// Pools and their new node counts
    #[arg(value_name = "POOL=N", required = true, value_parser = pool_size)]
    pub(crate) pools: Vec<(String, u32)>,
    #[command(flatten)]
    pub(crate) change_flags: ChangeFlags,
}

fn pool_size(text: &str) -> Result<(String, u32), String> {
    let (pool, nodes) = text.split_once('=').ok_or("expected POOL=N")?;
    let nodes = nodes.parse().map_err(|_| format!("{nodes:?} is not a valid node count"))?;
    Ok((pool.to_owned(), nodes))
}

/// Runs `scale`.
pub(crate) async fn run(global: &GlobalFlags, args: &ScaleArgs) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    let (change_flags, pools) = (&args.change_flags, &args.pools);
    let prompt = confirmation_prompt(&handle.cluster, pools)?;
    let verdict = match surplus_nodes(&handle.cluster, pools) {
        Some(surplus) => preflight::judge(&handle, &surplus).await?,
        None => String::new(),
    };
    if matches!(change_flags.output, Output::Table | Output::Wide) {
        write_stdout(&verdict)?;
    }
    confirm(&prompt, change_flags)?;
    patch(&mut handle, change_flags, "pools", |cluster| resize_patch(cluster, pools)).await?;
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if change_flags.wait {
        let generation = handle.cluster.metadata.generation;
        progress::watch(&mut handle, change_flags, |cluster| {
            scale_progress(cluster, pools, generation)
        })
        .await?;
    }
    let rows = handle.cluster.status.as_ref().map(|status| &status.pools);
    match change_flags.output {
        Output::Json => print(&output::json(&rows)?),
        Output::Yaml => print(&output::yaml(&rows)?),
        Output::Table | Output::Wide | Output::Name => Ok(ExitCode::SUCCESS),
    }
}

/// Returns the nodes that scaling would remove. Returns `None` if only the operator can judge that
/// later, because nodes join first or some are down.
fn surplus_nodes<'a>(
    cluster: &'a CrdbCluster,
    pools: &[(String, u32)],
) -> Option<Vec<&'a NodeRow>> {
    let mut surplus = Vec::new();
    for (pool, size) in pools {
        let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
        let rows =
            rows.filter(|row| row.pool == *pool && row.membership == Some(Membership::Active));
        let mut rows: Vec<&NodeRow> = rows.collect();
        if rows.iter().any(|row| row.liveness != Liveness::Live) {
            return None;
        }
        // The operator may choose others, but the nodes of a pool have the same locality.
        rows.sort_by_key(|row| row.node_id);
        surplus.extend(rows.get(usize::try_from(*size).ok()?..)?);
    }
    Some(surplus)
}

fn confirmation_prompt(cluster: &CrdbCluster, pools: &[(String, u32)]) -> Result<String, Failure> {
    let mut changes = Vec::new();
    for (name, nodes) in pools {
        let places = declared_size(cluster, name)?;
        let empty = decommissioned_entries(cluster, name).len();
        let now = usize::try_from(places).unwrap_or(usize::MAX).saturating_sub(empty);
        changes.push(format!("pool {name} from {now} to {nodes} nodes"));
    }
    Ok(format!("Scale {}?", changes.join(", ")))
}

fn declared_size(cluster: &CrdbCluster, name: &str) -> Result<u32, Failure> {
    let pools = &cluster.spec.pools;
    pools.iter().find(|pool| pool.name == name).map(|pool| pool.nodes).ok_or_else(|| {
        let known: Vec<&str> = pools.iter().map(|pool| pool.name.as_str()).collect();
        Failure::usage(format!("there is no pool {name:?}"))
            .hint(format!("the pools are {}", known.join(", ")))
    })
}

/// Returns the pool's decommissioned nodes that still have a spec entry. Each such entry keeps the
/// pool one node below its declared size.
fn decommissioned_entries(cluster: &CrdbCluster, pool: &str) -> Vec<u32> {
    let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
    let left = rows.filter(|row| {
        let left = Some(Membership::Decommissioned);
        row.pool == pool && row.membership == left && row.decommission.is_none()
    });
    let left: Vec<u32> = left.filter_map(|row| row.node_id).collect();
    let entries = cluster.spec.decommission.iter().map(|entry| entry.node_id);
    entries.filter(|node| left.contains(node)).collect()
}

/// Returns the JSON patch operations that set the pool sizes and remove the entries of
/// decommissioned nodes.
pub(crate) fn resize_patch(
    cluster: &CrdbCluster,
    pools: &[(String, u32)],
) -> Result<Vec<Value>, Failure> {
    let (mut operations, mut over) = (Vec::new(), Vec::new());
    for (name, nodes) in pools {
        declared_size(cluster, name)?;
        let at = cluster.spec.pools.iter().position(|pool| pool.name == *name).unwrap_or_default();
        let path = format!("/spec/pools/{at}/nodes");
        operations.push(json!({"op": "replace", "path": path, "value": nodes}));
        over.extend(decommissioned_entries(cluster, name));
    }
    operations.extend(decommission::remove_entries_patch(cluster, &over));
    Ok(operations)
}

/// Returns the progress of the pools towards their new sizes.
fn scale_progress(
    cluster: &CrdbCluster,
    pools: &[(String, u32)],
    generation: Option<i64>,
) -> Progress {
    let status = cluster.status.clone().unwrap_or_default();
    let is_observed = status.observed_generation >= generation;
    let (mut lines, mut open, mut refused) = (Vec::new(), !is_observed, Vec::new());
    for (name, _) in pools {
        if let Some(pool) = status.pools.iter().find(|pool| pool.name == *name) {
            lines.push(format!("pool {name}  {} of {} nodes are ready", pool.ready, pool.desired));
            open |= pool.ready != pool.desired;
        }
        for row in status.node_rows.iter().filter(|row| row.pool == *name) {
            lines.extend(row.describe_slowness());
            let Some(decommission) = &row.decommission else { continue };
            let line = progress::line(&nodes::label(row), decommission);
            if decommission.state == crdb_api::v1alpha1::DecommissionState::Blocked && is_observed {
                refused.push(line.clone());
            }
            lines.push(line);
            open = true;
        }
    }
    let result = match refused.is_empty() {
        false => Some(Err(Failure::refused(refused.join("\n"))
            .hint("the scale-down stays pending; scale the pool back up to cancel it"))),
        true => (!open).then_some(Ok(())),
    };
    Progress { lines, result }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

    #[test]
    fn the_nodes_of_all_pools_are_judged_together_unless_a_pool_grows() {
        let cluster = from_yaml(HEALTHY);
        let surplus = |a, b| {
            let rows = surplus_nodes(&cluster, &[("a".to_owned(), a), ("b".to_owned(), b)])?;
            Some(rows.iter().filter_map(|row| row.node_id).collect::<Vec<_>>())
        };
        assert_eq!(surplus(0, 0), Some(vec![1, 2]));
        assert_eq!(surplus(1, 0), Some(vec![2]));
        assert_eq!(surplus(0, 2), None);
    }

    #[test]
    fn scaling_removes_the_entries_of_decommissioned_nodes() {
        let text = HEALTHY.replace("spec: {", "spec: {decommission: [{nodeID: 2, clusterID: c}], ");
        let text =
            text.replace("membership: Active, ranges: 4, leases: 1", "membership: Decommissioned");
        let cluster = from_yaml(&text);
        let pools = [("b".to_owned(), 3)];
        assert_eq!(
            confirmation_prompt(&cluster, &pools).unwrap(),
            "Scale pool b from 0 to 3 nodes?"
        );
        let operations = resize_patch(&cluster, &pools).unwrap();
        assert_eq!(
            operations[0],
            json!({"op": "replace", "path": "/spec/pools/1/nodes", "value": 3})
        );
        assert_eq!(operations[1], json!({"op": "remove", "path": "/spec/decommission/0"}));
        let failure = resize_patch(&cluster, &[("x".to_owned(), 1)]).unwrap_err();
        assert_eq!(failure.to_string(), "there is no pool \"x\"");
    }
}
