//! A fake scheduler, kubelet and volume provisioner for one namespace.

use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use futures::stream::select;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::watcher::Config;
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

use crate::database::Database;

/// An image whose name contains this string cannot be pulled.
pub(crate) const BAD_IMAGE: &str = "no-such-image";

/// A storage class that does not exist. Its claims are never bound.
pub(crate) const NO_CLASS: &str = "no-such-class";

/// The annotation with the capacity at which a claim's volume is full, so that its node exits.
pub(crate) const FULL_AT: &str = "e2e.crdb.dev/full-at";

/// The interval of syncs without a change, which retry failed writes.
const RESYNC_INTERVAL: Duration = Duration::from_secs(1);

/// Syncs the namespace's claims, and the pods that match `selector`, after each change, until the
/// future is dropped.
pub(crate) async fn run(client: Client, namespace: String, database: Database, selector: &str) {
    let pods = watcher(Api::<Pod>::namespaced(client.clone(), &namespace), Config::default());
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), &namespace);
    let claims = watcher(claims, Config::default());
    let changes = select(pods.default_backoff().map(drop), claims.default_backoff().map(drop));
    let mut changes = changes.ready_chunks(64).boxed();
    loop {
        if let Err(error) = sync(&client, &namespace, &database, selector).await {
            // Expected at times: an object can change between the read and the write.
            eprintln!("kubelet of {namespace}: {error:#}");
        }
        tokio::select! {
            _ = changes.next() => {}
            () = database.changed.notified() => {}
            () = tokio::time::sleep(RESYNC_INTERVAL) => {}
        }
    }
}

/// Sets a pod's Ready condition, with a transition time of one minute ago.
pub(crate) async fn backdate_ready(pods: &Api<Pod>, pod: &str, ready: &str) -> Result<()> {
    let since = Timestamp::now() - SignedDuration::from_secs(60);
    let condition = json!({"type": "Ready", "status": ready, "lastTransitionTime": since});
    let patch = Patch::Strategic(json!({"status": {"conditions": [condition]}}));
    pods.patch_status(pod, &PatchParams::default(), &patch).await?;
    Ok(())
}

/// Returns the time since which a pod's Ready condition has had the status `ready`, if it has.
pub(crate) fn ready_since(pod: &Pod, ready: &str) -> Option<Timestamp> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let condition = conditions.find(|it| it.type_ == "Ready" && it.status == ready)?;
    Some(condition.last_transition_time.as_ref()?.0)
}

async fn sync(client: &Client, namespace: &str, database: &Database, selector: &str) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let list = pods.list(&ListParams::default().labels(selector)).await?.items;
    // List claims after pods, because each claim is created before its pod.
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let volumes = claims.list(&ListParams::default()).await?.items;
    for claim in &volumes {
        let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
        let class = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
        // Every volume has the requested size at once.
        let size = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
        let capacity = claim.status.as_ref().and_then(|status| status.capacity.as_ref());
        if (phase != Some("Bound") || size != capacity) && class != Some(NO_CLASS) {
            let bound = json!({"status": {"phase": "Bound", "capacity": size}});
            let params = PatchParams::default();
            claims.patch_status(&claim.name_any(), &params, &Patch::Merge(&bound)).await?;
        }
    }
    for (name, uid) in database.running() {
        if !list.iter().any(|pod| pod.name_any() == name && pod.uid() == Some(uid.clone())) {
            database.stop(&name);
        }
    }
    for pod in list {
        let name = pod.name_any();
        // The pods of a recovery run no node, and their test has a kubelet for them.
        if database.is_cut_off(&name) || name.ends_with("-recovery") {
            continue;
        }
        let claim = volumes.iter().find(|claim| claim.name_any() == format!("data-{name}"));
        if pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_none()) {
            let class = claim.and_then(|claim| claim.spec.as_ref()?.storage_class_name.as_deref());
            if class == Some(NO_CLASS) {
                let status = pod.status.clone().unwrap_or_default();
                if !status
                    .conditions
                    .iter()
                    .flatten()
                    .any(|condition| condition.type_ == "PodScheduled")
                {
                    let patch = Patch::Merge(json!({"status": unschedulable()}));
                    pods.patch_status(&name, &PatchParams::default(), &patch).await?;
                }
                continue;
            }
            schedule(&pods, &name).await?;
        }
        if pod.metadata.deletion_timestamp.is_some() {
            // The process has stopped, so complete the deletion.
            database.stop(&name);
            pods.delete(&name, &DeleteParams::default().grace_period(0)).await?;
            continue;
        }
        if !database
            .mounts
            .sync(&Api::namespaced(client.clone(), namespace), &pod, database.key(&name))
            .await?
        {
            continue;
        }
        let status = match image(&pod).contains(BAD_IMAGE) {
            true => image_pull_failure(),
            false if claim.is_some_and(is_full) => {
                database.stop(&name);
                disk_full_failure()
            }
            false => start(claim, &pod, database)?,
        };
        if !has_status(&pod, &status) {
            let params = PatchParams::default();
            let patch = json!({"status": status});
            pods.patch_status(&pod.name_any(), &params, &Patch::Merge(&patch)).await?;
        }
    }
    Ok(())
}

/// Binds a pod to a machine of its own.
async fn schedule(pods: &Api<Pod>, name: &str) -> Result<()> {
    let binding = json!({
        "apiVersion": "v1", "kind": "Binding", "metadata": {"name": name},
        "target": {"apiVersion": "v1", "kind": "Node", "name": format!("machine-of-{name}")},
    });
    let params = PostParams::default();
    pods.create_subresource::<Value, Value>("binding", name, &params, &binding).await?;
    Ok(())
}

fn image(pod: &Pod) -> String {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers.filter_map(|container| container.image.clone()).collect()
}

/// Starts the pod's process, and returns the status that a kubelet would write.
fn start(claim: Option<&PersistentVolumeClaim>, pod: &Pod, database: &Database) -> Result<Value> {
    let name = pod.name_any();
    let uid = pod.uid().unwrap_or_default();
    let arguments = pod.spec.iter().flat_map(|spec| spec.containers[0].args.iter().flatten());
    let flag =
        |name: &str| arguments.clone().find_map(|it| it.strip_prefix(name)).unwrap_or_default();
    let store = claim.and_then(|claim| claim.uid()).unwrap_or_else(|| uid.clone());
    let ip = database.start(&name, &uid, &store, (flag("--advertise-addr="), flag("--site=")))?;
    let ready = if database.join(&name) { "True" } else { "False" };
    let condition = |type_: &str| json!({"type": type_, "status": ready, "lastTransitionTime": Timestamp::now()});
    Ok(json!({
        "phase": "Running",
        "podIP": ip.to_string(),
        "podIPs": [{"ip": ip.to_string()}],
        "conditions": [condition("Ready"), condition("ContainersReady")],
        "containerStatuses": [{
            "name": "crdb", "image": "crdb-node", "imageID": "", "ready": ready == "True",
            "restartCount": 0, "started": true,
            "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}},
        }],
    }))
}

/// Returns the status that the scheduler gives a pod whose claim is unbound.
fn unschedulable() -> Value {
    let message = "pod has unbound immediate PersistentVolumeClaims";
    let condition = json!({
        "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message,
    });
    json!({"phase": "Pending", "conditions": [condition]})
}

fn image_pull_failure() -> Value {
    json!({
        "phase": "Pending",
        "containerStatuses": [{
            "name": "crdb", "image": BAD_IMAGE, "imageID": "", "ready": false,
            "restartCount": 0, "started": false,
            "state": {"waiting": {"reason": "ErrImagePull", "message": "not found"}},
        }],
    })
}

fn is_full(claim: &PersistentVolumeClaim) -> bool {
    let capacity = claim.status.as_ref().and_then(|it| it.capacity.as_ref()?.get("storage"));
    capacity.is_some_and(|size| claim.annotations().get(FULL_AT) == Some(&size.0))
}

fn disk_full_failure() -> Value {
    let condition =
        json!({"type": "Ready", "status": "False", "lastTransitionTime": Timestamp::now()});
    json!({
        "phase": "Running",
        "conditions": [condition],
        "containerStatuses": [{
            "name": "crdb", "image": "crdb-node", "imageID": "", "ready": false,
            "restartCount": 3, "started": false,
            "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"exitCode": 10, "message": "ERROR: the disk is full"}},
        }],
    })
}

/// Whether the pod already has the given status.
fn has_status(pod: &Pod, status: &Value) -> bool {
    let found = serde_json::to_value(&pod.status).unwrap_or_default();
    let ready = |value: &Value| {
        let list = value["conditions"].as_array().cloned().unwrap_or_default();
        list.iter().find(|c| c["type"] == "Ready").map(|c| c["status"].clone())
    };
    found["phase"] == status["phase"]
        && found["podIP"] == status["podIP"]
        && ready(&found) == ready(status)
        && found["containerStatuses"][0]["state"] == status["containerStatuses"][0]["state"]
}
