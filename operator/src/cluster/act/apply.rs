//! Writes a cluster's objects with server-side apply.
//!
//! Invariants:
//! 1. An existing object is written only if this cluster controls it, or if it has the cluster's
//!    labels and no controller. Each name is looked up before its first use, and if two first uses
//!    race, the API server rejects a second controller.
//! 2. Only complete objects are applied, never fetched and edited ones.
//! 3. An object that the API server rejects is reported and does not block the others.
//! 4. A write never restores an owner reference that was removed after the object was observed.
//!    After `kubectl delete --cascade=orphan` that would get the object deleted.
//! 5. Pruning deletes only objects that hold no data. StatefulSets and volume claims are deleted by
//!    their own steps, and Secrets only with the cluster's volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use crdb_api::keys;
use crdb_api::names::SlotName;
use crdb_operator_core::build::{Object, Objects};
use crdb_operator_core::observed::{Kind, Observed, VolumeMark};
use crdb_operator_core::outcome::Applied;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use kube::{Client, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

/// The kinds that pruning may delete. The only pods that a cluster owns are preflight pods.
const PRUNED: [Kind; 6] = [
    Kind::Pod,
    Kind::ConfigMap,
    Kind::Deployment,
    Kind::Service,
    Kind::PodDisruptionBudget,
    Kind::NetworkPolicy,
];

/// A needed name that a foreign object has.
struct Conflict {
    /// The name of the StatefulSet that cannot be created, if nothing else is affected.
    stateful_set: Option<String>,
    description: String,
}

/// Applies `objects`, unless their names are taken by objects that `owner`, the cluster's UID, does
/// not control.
pub(crate) async fn apply(
    client: &Client,
    namespace: &str,
    observed: &Observed,
    objects: &Objects,
    owner: &str,
) -> Result<Applied, kube::Error> {
    let (mut applied, mut skipped) = (Applied::default(), BTreeSet::new());
    for conflict in find_conflicts(client, namespace, observed, objects, owner).await? {
        let Conflict { stateful_set, description } = conflict;
        if let Some(name) = stateful_set.filter(|_| objects.skips_taken_slots) {
            let text = format!("{description}: {name} is not created. Remove that object");
            applied.slot_conflicts.push(format!("{text}, or add the node to another pool"));
            skipped.insert((Kind::StatefulSet, name));
        } else {
            applied.conflicts.push(format!(
                "{description}: nothing is changed. Choose another cluster or pool name, or \
                 remove that object"
            ));
        }
    }
    if !applied.conflicts.is_empty() {
        return Ok(applied);
    }
    for object in objects.apply.iter().filter(|object| !skipped.contains(&object.id())) {
        let (kind, name) = object.id();
        let version = observed.resource_versions.get(&object.id()).cloned();
        let writer = Writer { client, namespace, owner, version };
        let written = match object {
            Object::ServiceAccount(object) => writer.apply(object.as_ref()).await,
            Object::Service(object) => writer.apply_or_replace(object.as_ref()).await,
            Object::NetworkPolicy(object) => writer.apply(object.as_ref()).await,
            Object::PodDisruptionBudget(object) => writer.apply_or_replace(object.as_ref()).await,
            Object::ConfigMap(object) => writer.apply(object.as_ref()).await,
            Object::Deployment(object) => writer.apply(object.as_ref()).await,
            Object::Pod(object) => writer.apply(object.as_ref()).await,
            Object::StatefulSet(object) => writer.apply(object.as_ref()).await,
        };
        match written {
            Ok(()) if kind == Kind::StatefulSet => {
                applied.stateful_sets.insert(name);
            }
            Ok(()) => {}
            // An immediate retry cannot help: the spec, a permission or a quota must change first.
            Err(kube::Error::Api(status)) if is_refusal(&status) => {
                applied.rejected.push(format!("{kind} {name}: {}", status.message));
            }
            Err(error) => return Err(error),
        }
    }
    prune(client, namespace, observed, objects).await?;
    Ok(applied)
}

/// Whether the API server rejected a request for good. Conflicts and throttling are transient.
pub(super) fn is_refusal(status: &kube::core::Status) -> bool {
    (400..500).contains(&status.code) && !matches!(status.code, 409 | 429)
}

async fn write<K>(client: &Client, namespace: &str, object: &K) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned,
{
    let params = PatchParams::apply(keys::MANAGER).force();
    let api: Api<K> = Api::namespaced(client.clone(), namespace);
    api.patch(&object.name_any(), &params, &Patch::Apply(object)).await?;
    Ok(())
}

/// The writer of one object that has the cluster as its controller.
struct Writer<'a> {
    client: &'a Client,
    namespace: &'a str,
    /// The cluster's UID.
    owner: &'a str,
    /// The object's resourceVersion, if it was observed.
    version: Option<String>,
}

impl Writer<'_> {
    /// Applies the object. If it has changed since it was observed, it must still be ours.
    async fn apply<K>(&self, object: &K) -> Result<(), kube::Error>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + Serialize
            + DeserializeOwned,
    {
        let mut object = object.clone();
        object.meta_mut().resource_version.clone_from(&self.version);
        let conflict = match write(self.client, self.namespace, &object).await {
            Err(kube::Error::Api(status)) if status.is_conflict() => kube::Error::Api(status),
            outcome => return outcome,
        };
        // Usually only its status has changed.
        let found = meta::<K>(self.client, self.namespace, &object.name_any()).await?;
        let found = found.filter(|found| is_controlled_by(found, self.owner)).ok_or(conflict)?;
        object.meta_mut().resource_version = found.resource_version;
        write(self.client, self.namespace, &object).await
    }

    /// Applies the object, or replaces it whole if another manager's fields make the apply invalid,
    /// as a second port with the same name does.
    async fn apply_or_replace<K>(&self, object: &K) -> Result<(), kube::Error>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + Debug
            + Serialize
            + DeserializeOwned,
    {
        let refused = match self.apply(object).await {
            Err(kube::Error::Api(status)) if status.code == 422 => kube::Error::Api(status),
            outcome => return outcome,
        };
        let name = object.name_any();
        let found = meta::<K>(self.client, self.namespace, &name).await?;
        let is_ours = |found: &ObjectMeta| {
            found.resource_version == self.version || is_controlled_by(found, self.owner)
        };
        let mut whole = object.clone();
        whole.meta_mut().resource_version = found.filter(is_ours).ok_or(refused)?.resource_version;
        let manager = Some(keys::MANAGER.to_owned());
        let params = PostParams { field_manager: manager, ..PostParams::default() };
        tracing::info!(name, "replacing an object that has conflicting outside changes");
        // If the spec itself is at fault, the replace fails with the same message.
        let api: Api<K> = Api::namespaced(self.client.clone(), self.namespace);
        api.replace(&name, &params, &whole).await.map(drop)
    }
}

/// Whether the object's controller has the given UID.
fn is_controlled_by(metadata: &ObjectMeta, uid: &str) -> bool {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    owners.iter().any(|owner| owner.controller == Some(true) && owner.uid == uid)
}

/// Looks up every name that the cluster does not own yet, and describes those that are taken.
async fn find_conflicts(
    client: &Client,
    namespace: &str,
    observed: &Observed,
    objects: &Objects,
    owner: &str,
) -> Result<Vec<Conflict>, kube::Error> {
    let mut conflicts = Vec::new();
    for object in &objects.apply {
        let (kind, name) = object.id();
        if observed.owned.contains_key(&(kind, name.clone())) {
            continue;
        }
        let found = match object {
            Object::ServiceAccount(_) => meta::<ServiceAccount>(client, namespace, &name).await?,
            Object::Service(_) => meta::<Service>(client, namespace, &name).await?,
            Object::NetworkPolicy(_) => meta::<NetworkPolicy>(client, namespace, &name).await?,
            Object::PodDisruptionBudget(_) => {
                meta::<PodDisruptionBudget>(client, namespace, &name).await?
            }
            Object::ConfigMap(_) => meta::<ConfigMap>(client, namespace, &name).await?,
            Object::Deployment(_) => meta::<Deployment>(client, namespace, &name).await?,
            Object::Pod(_) => meta::<Pod>(client, namespace, &name).await?,
            Object::StatefulSet(_) => meta::<StatefulSet>(client, namespace, &name).await?,
        };
        // An object of this cluster that lost its labels is no conflict; the apply restores them.
        if let Some(metadata) = found.filter(|metadata| !is_controlled_by(metadata, owner)) {
            let description = describe(kind, &name, &metadata);
            let stateful_set = (kind == Kind::StatefulSet).then_some(name);
            conflicts.push(Conflict { stateful_set, description });
        }
    }
    for slot in &objects.claims {
        let name = slot.volume_claim();
        if observed.volumes.contains_key(slot) {
            continue;
        }
        if let Some(metadata) = meta::<PersistentVolumeClaim>(client, namespace, &name).await? {
            let description = describe(Kind::PersistentVolumeClaim, &name, &metadata);
            conflicts.push(Conflict { stateful_set: Some(slot.stateful_set()), description });
        }
    }
    Ok(conflicts)
}

async fn meta<K>(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<Option<ObjectMeta>, kube::Error>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let api: Api<K> = Api::namespaced(client.clone(), namespace);
    Ok(api.get_metadata_opt(name).await?.map(|object| object.metadata))
}

fn describe(kind: Kind, name: &str, metadata: &ObjectMeta) -> String {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    let cluster = metadata.labels.as_ref().and_then(|labels| labels.get(keys::LABEL_CLUSTER));
    let whose = match (owners.iter().find(|owner| owner.controller == Some(true)), cluster) {
        (Some(owner), _) => format!("it is controlled by {} {}", owner.kind, owner.name),
        (None, Some(cluster)) => format!("it was created for cluster {cluster}"),
        (None, None) => "it was not created by this operator".to_owned(),
    };
    format!("{kind} {name} exists and {whose}")
}

/// Deletes owned objects that the plan does not contain.
async fn prune(
    client: &Client,
    namespace: &str,
    observed: &Observed,
    objects: &Objects,
) -> Result<(), kube::Error> {
    for ((kind, name), uid) in &observed.owned {
        let id = (*kind, name.clone());
        if !PRUNED.contains(kind) || objects.keep.contains(&id) || observed.orphans.contains(&id) {
            continue;
        }
        tracing::info!(%kind, name, "pruning an object that is not in the plan");
        match kind {
            Kind::Service => delete::<Service>(client, namespace, name, uid).await?,
            Kind::PodDisruptionBudget => {
                delete::<PodDisruptionBudget>(client, namespace, name, uid).await?;
            }
            Kind::NetworkPolicy => delete::<NetworkPolicy>(client, namespace, name, uid).await?,
            Kind::ConfigMap => delete::<ConfigMap>(client, namespace, name, uid).await?,
            Kind::Deployment => delete::<Deployment>(client, namespace, name, uid).await?,
            Kind::Pod => delete::<Pod>(client, namespace, name, uid).await?,
            Kind::ServiceAccount | Kind::StatefulSet | Kind::PersistentVolumeClaim => {}
        }
    }
    Ok(())
}

/// Deletes an object if it still has the given UID. Succeeds if it is gone or was replaced.
pub(crate) async fn delete<K>(
    client: &Client,
    namespace: &str,
    name: &str,
    uid: &str,
) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let seen = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    delete_if::<K>(client, namespace, name, seen).await
}

/// Deletes an object if the preconditions hold, and otherwise does nothing.
pub(crate) async fn delete_if<K>(
    client: &Client,
    namespace: &str,
    name: &str,
    preconditions: Preconditions,
) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let params = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
    let api: Api<K> = Api::namespaced(client.clone(), namespace);
    match api.delete(name, &params).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(()),
        Err(error) => Err(error),
    }
}

/// Annotates a volume claim with the identity of its store. The UID keeps the apply from recreating
/// a deleted claim.
pub(crate) async fn mark_volume(
    client: &Client,
    namespace: &str,
    slot: &SlotName,
    uid: &str,
    mark: &VolumeMark,
) -> Result<(), kube::Error> {
    let annotations = [
        (keys::ANNOTATION_CLUSTER_ID, mark.cluster_id.clone()),
        (keys::ANNOTATION_NODE_ID, mark.node_id.map(|id| id.to_string())),
        (keys::ANNOTATION_STORE_UUID, mark.store_uuid.clone()),
        (keys::ANNOTATION_MEMBERSHIP, mark.membership.clone()),
        (keys::ANNOTATION_DISPOSAL, mark.disposal.then(|| keys::DISPOSAL_DELETE.to_owned())),
        (keys::ANNOTATION_SIZE, mark.size.map(|bytes| bytes.to_string())),
        (keys::ANNOTATION_SETTINGS, (!mark.settings.is_empty()).then(|| mark.settings.join(","))),
        (keys::ANNOTATION_SECURITY, mark.security.map(|level| level.as_str().to_owned())),
        (keys::ANNOTATION_SITE, mark.site.clone()),
        (keys::ANNOTATION_RELEASE, mark.release.clone()),
        (keys::ANNOTATION_AWAITS_RESTORE, mark.awaits_restore.then(|| "true".to_owned())),
    ];
    let annotations: BTreeMap<String, String> =
        annotations.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect();
    let mut labels = keys::slot_labels(&slot.cluster, &slot.pool, slot.number);
    labels.remove(keys::LABEL_INSTANCE);
    if mark.released {
        labels.insert(keys::LABEL_RELEASE.to_owned(), "true".to_owned());
    }
    let claim = PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(slot.volume_claim()),
            namespace: Some(namespace.to_owned()),
            uid: Some(uid.to_owned()),
            annotations: Some(annotations),
            labels: Some(labels),
            ..ObjectMeta::default()
        },
        ..PersistentVolumeClaim::default()
    };
    write(client, namespace, &claim).await
}

/// Removes the instance label from a volume claim, which has no owner, so that Argo CD does not
/// prune it. The claim template keeps the label, because it is immutable.
pub(crate) async fn remove_instance_label(
    client: &Client,
    namespace: &str,
    slot: &SlotName,
) -> Result<(), kube::Error> {
    let patch = json!({"metadata": {"labels": {keys::LABEL_INSTANCE: null}}});
    let params =
        PatchParams { field_manager: Some(keys::MANAGER.to_owned()), ..Default::default() };
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    match api.patch(&slot.volume_claim(), &params, &Patch::Merge(patch)).await {
        // The claim is gone, or a policy insists on the label, which must not stop repairs.
        Err(kube::Error::Api(status)) if is_refusal(&status) => {
            tracing::warn!(%slot, why = status.message, "cannot remove the instance label");
            Ok(())
        }
        outcome => outcome.map(drop),
    }
}

/// Sets a pod's Ready condition to False, which removes it from the Services. A working kubelet
/// reverts this within seconds if the pod is in fact ready.
pub(crate) async fn mark_unready(
    client: &Client,
    namespace: &str,
    pod: &str,
    uid: &str,
    now: &Time,
) -> Result<(), kube::Error> {
    let condition = json!({
        "type": "Ready",
        "status": "False",
        "reason": "NodeNotAlive",
        "message": "the database reports that a node on this machine is not live",
        "lastTransitionTime": now,
    });
    let patch = json!({"metadata": {"uid": uid}, "status": {"conditions": [condition]}});
    let params =
        PatchParams { field_manager: Some(keys::MANAGER.to_owned()), ..Default::default() };
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    tracing::info!(pod, uid, "marking a pod unready because a node is not live");
    match api.patch_status(pod, &params, &Patch::Strategic(patch)).await {
        // The pod was deleted or replaced.
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(()),
        outcome => outcome.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::is_refusal;

    #[test]
    fn only_permanent_errors_count_as_rejections() {
        let status = |code| kube::core::Status::failure("no", "x").with_code(code);
        for (code, refused) in
            [(400, true), (403, true), (422, true), (404, true), (409, false), (429, false)]
        {
            assert_eq!(is_refusal(&status(code)), refused, "{code}");
        }
        assert!(!is_refusal(&status(500)) && !is_refusal(&status(503)));
    }
}
