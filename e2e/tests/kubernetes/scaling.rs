//! Scaling nodes, pools and zones under load.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::fixture::{
    Namespace, ProgressTimeout as _, apply, dev_cluster, is_replicated, note, plugin, settled,
    step, until, with_diagnostics,
};
use crate::schedule::Access;
use crate::sql::Writer;
use crate::{installation, zones};

/// Returns a cluster manifest with the given pools and sizes. Each pool has its own zone.
pub(crate) fn declared(pools: &[(&str, u32)]) -> Result<Value> {
    let zone = |name: &str| format!("r1-{name}");
    let zones: Vec<String> = pools.iter().map(|(name, _)| zone(name)).collect();
    let pools: Vec<Value> = pools
        .iter()
        .map(|(name, nodes)| json!({"name": name, "region": "r1", "zone": zone(name), "nodes": nodes}))
        .collect();
    dev_cluster(json!({
        "topology": {"regions": [{"name": "r1", "zones": zones}]},
        "nodeDefaults": {
            "hostAntiAffinity": "Preferred",
            "storage": {"data": {"size": "1Gi"}},
        },
        "pools": pools,
    }))
}

/// Waits until the cluster has settled at `nodes` nodes and the writer is making progress.
fn serves(namespace: &str, nodes: u32, writer: &Writer) -> Result<()> {
    let status = settled(namespace, "prod")?;
    let found = status.nodes.map(|nodes| (nodes.desired, nodes.ready));
    ensure!(found == Some((nodes, nodes)), "{found:?} nodes, not {nodes}");
    until(namespace, "prod", "replicated", is_replicated)?;
    writer.wait_for_rows(50)
}

/// Scales from six nodes to three and back, reverts one scale-down, adds a zone and removes a pool.
/// No acknowledged row is lost, and decommissioned nodes block no later step.
#[test]
#[ignore = "takes minutes: cargo xtask soak topology"]
fn a_cluster_shrinks_and_grows_under_load() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabaseLong)?;
    let namespace = Namespace::new("e2e-scaling")?;
    let namespace = namespace.name();
    let scale = |sizes: &[&str], more: &[&str]| -> Result<()> {
        let scale = plugin(namespace)?.arg("scale").args_of(sizes).args_of(more);
        note(&scale.arg("--yes").with_progress_timeout().output()?);
        Ok(())
    };
    with_diagnostics(namespace, || {
        apply(namespace, &declared(&[("a", 3), ("b", 3)])?)?.run()?;
        step("six nodes are available", || settled(namespace, "prod"))?;
        step("every range has its replicas", || {
            until(namespace, "prod", "replicated", is_replicated)
        })?;
        let writer = Writer::start(&zones::sql_of(namespace, "prod")?, "kept")?;
        writer.wait_for_rows(50)?;
        step("six become five after a change of mind", || {
            scale(&["a=1", "b=2"], &["--wait=false"])?;
            until(namespace, "prod", "leaving", |status| {
                status.node_rows.iter().any(|row| row.decommission.is_some())
            })?;
            scale(&["a=3", "b=2"], &[])?;
            serves(namespace, 5, &writer)
        })?;
        step("five become three", || {
            scale(&["a=2", "b=1"], &[])?;
            serves(namespace, 3, &writer)
        })?;
        step("three become six", || {
            scale(&["a=3", "b=3"], &[])?;
            serves(namespace, 6, &writer)
        })?;
        step("a zone is added", || {
            apply(namespace, &declared(&[("a", 3), ("b", 3), ("c", 1)])?)?.run()?;
            serves(namespace, 7, &writer)
        })?;
        step("a pool is removed", || {
            scale(&["b=0"], &[])?;
            apply(namespace, &declared(&[("a", 3), ("c", 1)])?)?.run()?;
            serves(namespace, 4, &writer)
        })?;
        let gap = writer.stop_and_check()?;
        note(&format!("longest time between two acknowledged rows: {gap:?}"));
        Ok(())
    })
}
