//! The loss of a machine that runs a database node.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::{CrdbClusterStatus, Membership};
use crdb_kind::Cmd;
use crdb_kind::progress::now;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::fixture::{
    InNamespace as _, Namespace, ProgressTimeout as _, apply, dev_cluster, eventually, get,
    is_replicated, kubectl, list, note, settled, step, until, with_diagnostics,
};
use crate::installation::{self, leader};
use crate::schedule::Access;
use crate::sql::Writer;
use crate::zones;

/// The time limit for removing a lost node from the SQL Service. The next operator takes over after
/// ten seconds; Kubernetes itself would need about fifty.
const ENDPOINT_REMOVAL_LIMIT: Duration = Duration::from_secs(35);

fn three_nodes() -> Result<Value> {
    dev_cluster(json!({
        "nodeDefaults": {"storage": {"data": {"size": "1Gi"}}, "hostAntiAffinity": "Required"},
        "nodeLoss": {"autoReplace": "Always", "graceSeconds": 30},
        "pools": [{"name": "a", "nodes": 3}],
    }))
}

/// A stopped kind node. Dropping this starts it again.
pub(crate) struct Machine(String);

impl Machine {
    pub(crate) fn stop(name: String) -> Result<Machine> {
        Cmd::new("docker").words("kill").arg(&name).run()?;
        Ok(Machine(name))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }

    fn start(&self) -> Result<()> {
        Cmd::new("docker").words("start").arg(&self.0).run()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // Other tests need the machine. Starting a running container has no effect.
        self.start().ok();
    }
}

/// Whether the pod is a ready endpoint of the SQL Service.
fn is_endpoint(namespace: &str, pod: &str) -> Result<bool> {
    let slices: Vec<EndpointSlice> = list(namespace, "kubernetes.io/service-name=prod-sql")?;
    let mut endpoints = slices.iter().flat_map(|slice| slice.endpoints.iter().flatten());
    Ok(endpoints.any(|endpoint| {
        let target = endpoint.target_ref.as_ref().and_then(|target| target.name.as_deref());
        let ready = endpoint.conditions.as_ref().and_then(|conditions| conditions.ready);
        target == Some(pod) && ready == Some(true)
    }))
}

/// Returns the ID, pod and machine of a node, after moving the leading operator to that machine.
fn victim(status: &CrdbClusterStatus) -> Result<(u32, String, String)> {
    let machine_of = |pod: &Pod| pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    let standby = |leader: &Pod| -> Result<Pod> {
        let pods = installation::pods()?.into_iter().filter(installation::is_ready);
        let mut others = pods.filter(|pod| pod.uid() != leader.uid());
        others.find(|pod| pod.metadata.deletion_timestamp.is_none()).context("no standby is ready")
    };
    let delete = |pod: &Pod| {
        kubectl("delete pod")?.arg(pod.name_any()).within(installation::NAMESPACE).run()
    };
    let first = leader()?;
    let row = status.node_rows.iter().find(|row| row.k8s_node != machine_of(&first));
    let row = row.context("a node")?;
    let machine = row.k8s_node.clone().context("a machine")?;
    // The standby is recreated on the only schedulable machine, and then takes over.
    let others = format!("--selector=kubernetes.io/hostname!={machine}");
    kubectl("cordon")?.arg(&others).run()?;
    let moved = eventually("there is a standby", || standby(&first))
        .and_then(|old| delete(&old))
        .and_then(|()| eventually("the standby has moved", || standby(&first)));
    kubectl("uncordon")?.arg(&others).run()?;
    let moved = moved?;
    ensure!(machine_of(&moved).as_ref() == Some(&machine), "the standby is not on {machine}");
    // The first leader's replacement waits, so that it cannot win the election.
    kubectl("cordon --selector=kubernetes.io/hostname")?.run()?;
    let elected = delete(&first).and_then(|()| leader());
    // Machines are uncordoned one by one, and the waiting pod would take whichever comes first.
    kubectl("uncordon")?.arg(&others).run()?;
    let spare = eventually("there is a standby again", || standby(&moved));
    kubectl("uncordon")?.arg(&machine).run()?;
    ensure!(elected?.uid() == moved.uid(), "another pod leads");
    let spare = spare?;
    ensure!(machine_of(&spare).as_ref() != Some(&machine), "both operators run on {machine}");
    Ok((row.node_id.context("an id")?, row.pod.clone(), machine))
}

/// Stops the worker of a node and of the leading operator. The node leaves the Service within
/// seconds and is replaced after the grace period, all ranges are repaired, and no row is lost.
/// When the worker returns, it terminates the old pod.
#[test]
#[ignore = "takes minutes: cargo xtask soak topology"]
fn the_node_of_a_lost_machine_is_replaced_under_load() -> Result<()> {
    let _turn = installation::acquire(Access::Exclusive)?;
    let namespace = Namespace::new("e2e-loss")?;
    let namespace = namespace.name();
    with_diagnostics(namespace, || {
        apply(namespace, &three_nodes()?)?.run()?;
        step("three nodes are available", || settled(namespace, "prod"))?;
        let status = step("every range has its replicas", || {
            until(namespace, "prod", "replicated", is_replicated)
        })?;
        let (node, pod, name) = victim(&status)?;
        let writer = Writer::start(&zones::sql_of(namespace, "prod")?, "kept")?;
        writer.wait_for_rows(50)?;

        let begun = now();
        let machine = step(&format!("stop {name}, where {pod} runs"), || Machine::stop(name))?;
        until(namespace, "prod", "degraded", |status| {
            conditions::is_true(&status.conditions, conditions::DEGRADED)
        })?;
        note(&format!("the status reported the loss after {:?}", now().duration_since(begun)));
        eventually("the pod leaves the SQL Service", || {
            ensure!(!is_endpoint(namespace, &pod)?, "{pod} is an endpoint");
            Ok(())
        })?;
        let took = now().duration_since(begun);
        note(&format!("{pod} left the SQL Service after {took:?}"));
        ensure!(took < ENDPOINT_REMOVAL_LIMIT, "that took {took:?}");
        writer.wait_for_rows(50)?;
        let left = |status: &CrdbClusterStatus| {
            let row = status.node_rows.iter().find(|row| row.node_id == Some(node));
            row.is_some_and(|row| row.membership == Some(Membership::Decommissioned))
        };
        step("it is replaced", || until(namespace, "prod", "without the lost node", left))?;
        step("three nodes are settled", || settled(namespace, "prod"))?;
        step("every range has its replicas", || {
            until(namespace, "prod", "replicated", is_replicated)
        })?;
        note(&format!("all is as declared {:?} after the loss", now().duration_since(begun)));
        writer.wait_for_rows(50)?;

        step("the machine comes back", || {
            machine.start()?;
            let ready = kubectl("wait --for=condition=Ready node")?.arg(&machine.0);
            ready.with_progress_timeout().run()?;
            eventually("the lost pod ends", || match get::<Pod>(namespace, &pod)? {
                None => Ok(()),
                Some(_) => bail!("{pod} is there still"),
            })
        })?;
        let status = settled(namespace, "prod")?;
        ensure!(left(&status) && is_replicated(&status), "{status:?}");
        let slot = pod.trim_end_matches("-0");
        ensure!(get::<StatefulSet>(namespace, slot)?.is_none(), "{slot} is there again");
        let claim = get::<PersistentVolumeClaim>(namespace, &format!("data-{pod}"))?;
        ensure!(claim.is_some(), "its volume is gone");
        let pods: Vec<Pod> = list(namespace, "crdb.dev/cluster=prod")?;
        let names: Vec<String> = pods.iter().map(|pod| pod.name_any()).collect();
        ensure!(names.len() == 3, "pods: {names:?}");
        let gap = writer.stop_and_check()?;
        note(&format!("longest time between two acknowledged rows: {gap:?}"));
        Ok(())
    })
}
