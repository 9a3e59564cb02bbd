//! Reads a cluster's Kubernetes objects from the API server, without a cache.

use std::collections::BTreeMap;

use crdb_api::keys;
use crdb_api::names::{self, SlotName};
use crdb_operator_core::node_pod::CONTAINER;
use crdb_operator_core::observed::{
    ClaimTemplate, Kind, NodeSecurity, Observed, PodView, SecurityLevel, SlotView, VolumeMark,
    VolumeView, has_elapsed,
};
use crdb_operator_core::privilege::Privilege;
use crdb_operator_core::sites::SiteIdentity;
use crdb_operator_core::{Limits, quantity};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{
    ConfigMap, Container, PersistentVolumeClaim, Pod, PodCondition, PodSpec, Service,
    ServiceAccount,
};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use kube::api::{Api, ListParams};
use kube::{Client, Resource, ResourceExt as _};

use super::failure::{failure_of, unfinished_init_container};
use super::image_check::{image_check, is_preflight_pod};
use super::{balancer, egress};
use crate::cluster::context::now;

/// The identity of the cluster whose objects are read.
pub(crate) struct ClusterRef<'a> {
    pub(crate) name: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) uid: &'a str,
}

/// Returns an observation that has the cluster's objects, and nothing from the database yet.
pub(crate) async fn read_objects(
    client: &Client,
    cluster: &ClusterRef<'_>,
    limits: &Limits,
) -> Result<Observed, kube::Error> {
    let mut observed = Observed::default();
    let owned = &mut observed;
    record_owned(
        owned,
        cluster,
        Kind::ServiceAccount,
        &list::<ServiceAccount>(client, cluster).await?,
    );
    let services = list::<Service>(client, cluster).await?;
    record_owned(owned, cluster, Kind::Service, &services);
    // All policies of the namespace are listed, because those of others may restrict our pods.
    let policies: Api<NetworkPolicy> = Api::namespaced(client.clone(), cluster.namespace);
    let (ours, others): (Vec<_>, Vec<_>) =
        (policies.list(&ListParams::default()).await?.into_iter())
            .partition(|policy| is_managed(&policy.metadata, cluster));
    record_owned(owned, cluster, Kind::NetworkPolicy, &ours);
    let budgets = list::<PodDisruptionBudget>(client, cluster).await?;
    record_owned(owned, cluster, Kind::PodDisruptionBudget, &budgets);
    record_owned(owned, cluster, Kind::ConfigMap, &list::<ConfigMap>(client, cluster).await?);
    let deployments = list::<Deployment>(client, cluster).await?;
    record_owned(owned, cluster, Kind::Deployment, &deployments);
    // Selected by owner, not by label, so that a slot whose labels were removed is still found.
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), cluster.namespace);
    let mut sets = sets.list(&ListParams::default()).await?.items;
    // A copy of a slot's StatefulSet has its labels, but not its name.
    sets.retain(|set| {
        let slot = slot_of(&set.metadata, cluster);
        is_owned(&set.metadata, cluster)
            || slot.is_some_and(|it| it.stateful_set() == set.name_any())
    });
    record_owned(owned, cluster, Kind::StatefulSet, &sets);

    observed.restricted_egress = egress::restricted(cluster.name, &others);
    observed.external_address = external_address(&services, cluster);
    let budget = budgets.iter().find(|it| it.name_any() == names::cluster_object(cluster.name));
    observed.disruptions_allowed = budget.and_then(|it| it.status.as_ref()?.disruptions_allowed);
    // The pods are listed later, so they show every eviction that this budget has allowed.
    observed.sites.closed_budget = budget.and_then(closed_minimum);
    let pods = list::<Pod>(client, cluster).await?;
    let now = now();
    observed.now = now.0.as_second();
    let (checks, pods): (Vec<Pod>, Vec<Pod>) = pods.into_iter().partition(is_preflight_pod);
    record_owned(&mut observed, cluster, Kind::Pod, &checks);
    let checks = checks.iter().map(|pod| (pod.name_any(), image_check(pod, &now, limits)));
    observed.image_checks = checks.collect();
    observed.balancer = balancer::view(cluster.name, &services, &deployments, &pods);
    let mut pods: BTreeMap<SlotName, Pod> = pods
        .into_iter()
        .filter_map(|pod| Some((slot_of(&pod.metadata, cluster)?, pod)))
        .filter(|(slot, pod)| pod.name_any() == slot.pod())
        .collect();
    for set in sets.iter().filter(|set| is_managed(&set.metadata, cluster)) {
        let Some(slot) = SlotName::from_stateful_set(cluster.name, &set.name_any()) else {
            continue;
        };
        let pod = pods.remove(&slot).map(|pod| pod_view(&pod, set, &now, limits));
        observed.slots.insert(slot, slot_view(set, pod));
    }
    observed.terminating_pods = pods.into_keys().collect();
    for (slot, claim) in claims(client, cluster).await? {
        observed.volumes.insert(slot, volume_view(&claim));
    }
    // A slot's claim is identified by name, even if its labels were removed.
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), cluster.namespace);
    for set in sets.iter().filter(|set| set.spec.volume_claim_templates.is_some()) {
        let slot = SlotName::from_stateful_set(cluster.name, &set.name_any());
        let slot = slot.filter(|slot| observed.slots.contains_key(slot));
        let Some(slot) = slot.filter(|slot| !observed.volumes.contains_key(slot)) else { continue };
        if let Some(claim) = claims.get_opt(&slot.volume_claim()).await? {
            observed.volumes.insert(slot, volume_view(&claim));
        }
    }
    Ok(observed)
}

/// Returns the `minAvailable` of a budget that allows no eviction and has none in flight.
fn closed_minimum(budget: &PodDisruptionBudget) -> Option<usize> {
    let status = budget.status.as_ref()?;
    let is_closed = status.observed_generation == budget.metadata.generation
        && status.disruptions_allowed == Some(0)
        && status.disrupted_pods.as_ref().is_none_or(BTreeMap::is_empty);
    usize::try_from(status.desired_healthy?).ok().filter(|_| is_closed)
}

async fn list<K>(client: &Client, cluster: &ClusterRef<'_>) -> Result<Vec<K>, kube::Error>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::de::DeserializeOwned,
{
    let selector = keys::cluster_selector(cluster.name);
    let selector: Vec<String> =
        selector.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let params = ListParams::default().labels(&selector.join(","));
    let api: Api<K> = Api::namespaced(client.clone(), cluster.namespace);
    Ok(api.list(&params).await?.items)
}

/// Lists the volume claims that have both the labels and the name of one of the cluster's slots.
pub(crate) async fn claims(
    client: &Client,
    cluster: &ClusterRef<'_>,
) -> Result<Vec<(SlotName, PersistentVolumeClaim)>, kube::Error> {
    let all = list::<PersistentVolumeClaim>(client, cluster).await?.into_iter();
    let labelled = all.filter_map(|claim| Some((slot_of(&claim.metadata, cluster)?, claim)));
    Ok(labelled.filter(|(slot, claim)| claim.name_any() == slot.volume_claim()).collect())
}

/// Whether the cluster controls an object or may adopt it. A restore from a backup and an orphaning
/// deletion both leave objects with our labels and no controller; the next apply adds it.
fn is_managed(metadata: &ObjectMeta, cluster: &ClusterRef<'_>) -> bool {
    let label = |key: &str| metadata.labels.as_ref()?.get(key).map(String::as_str);
    let mut owners = metadata.owner_references.iter().flatten();
    let is_orphan = !owners.any(|owner| owner.controller == Some(true))
        && label(keys::LABEL_CLUSTER) == Some(cluster.name)
        && label(keys::LABEL_MANAGED_BY) == Some(keys::MANAGER);
    is_orphan || is_owned(metadata, cluster)
}

pub(crate) fn is_owned(metadata: &ObjectMeta, cluster: &ClusterRef<'_>) -> bool {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    owners.iter().any(|owner| owner.controller == Some(true) && owner.uid == cluster.uid)
}

fn record_owned<K: Resource>(
    observed: &mut Observed,
    cluster: &ClusterRef<'_>,
    kind: Kind,
    objects: &[K],
) {
    for object in objects.iter().filter(|object| is_managed(object.meta(), cluster)) {
        let id = (kind, object.name_any());
        observed.orphans.extend((!is_owned(object.meta(), cluster)).then(|| id.clone()));
        observed.resource_versions.extend(object.resource_version().map(|it| (id.clone(), it)));
        observed.owned.insert(id, object.uid().unwrap_or_default());
    }
}

fn slot_of(metadata: &ObjectMeta, cluster: &ClusterRef<'_>) -> Option<SlotName> {
    let labels = metadata.labels.as_ref()?;
    let number = labels.get(keys::LABEL_SLOT)?.parse().ok()?;
    Some(SlotName::new(cluster.name, labels.get(keys::LABEL_POOL)?, number))
}

fn revision_of(metadata: &ObjectMeta) -> String {
    annotation(metadata, keys::ANNOTATION_REVISION)
}

/// Returns the value of an annotation, or an empty string.
fn annotation(metadata: &ObjectMeta, key: &str) -> String {
    metadata.annotations.as_ref().and_then(|all| all.get(key)).cloned().unwrap_or_default()
}

fn external_address(services: &[Service], cluster: &ClusterRef<'_>) -> Option<String> {
    let name = names::sql_service(cluster.name);
    let service = services
        .iter()
        .find(|service| service.name_any() == name && is_managed(&service.metadata, cluster))?;
    let ingress = service.status.as_ref()?.load_balancer.as_ref()?.ingress.as_ref()?.first()?;
    ingress.hostname.clone().or_else(|| ingress.ip.clone())
}

fn slot_view(set: &StatefulSet, pod: Option<PodView>) -> SlotView {
    let template = set.spec.template.metadata.as_ref();
    SlotView {
        uid: set.uid().unwrap_or_default(),
        revision: template.map(revision_of).unwrap_or_default(),
        release: template.map(|it| annotation(it, keys::ANNOTATION_RELEASE)).unwrap_or_default(),
        image: node_container(set.spec.template.spec.as_ref())
            .and_then(|it| it.image.clone())
            .unwrap_or_default(),
        restart: template.map(|it| annotation(it, keys::ANNOTATION_RESTART)).unwrap_or_default(),
        security: NodeSecurity::from_arguments(arguments(set.spec.template.spec.as_ref())),
        site: SiteIdentity::from_arguments(arguments(set.spec.template.spec.as_ref())),
        privileges: Privilege::of_template(&set.spec.template),
        locality: locality(set).unwrap_or_default(),
        claim: claim_template(set),
        created: created(&set.metadata),
        pod,
        creation_error: None,
    }
}

fn pod_view(pod: &Pod, set: &StatefulSet, now: &Time, limits: &Limits) -> PodView {
    let status = pod.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    let containers = status.container_statuses.unwrap_or_default();
    let container = containers.iter().find(|container| container.name == CONTAINER);
    let state = container.and_then(|container| container.state.as_ref());
    let ready = conditions
        .iter()
        .find(|condition| condition.type_ == "Ready" && condition.status == "True");
    let since = ready.and_then(|condition| condition.last_transition_time.as_ref());
    let created = pod.metadata.creation_timestamp.as_ref();
    let overdue = status.phase.as_deref() == Some("Pending")
        && created.is_some_and(|since| has_elapsed(since, now, limits.pod_start_grace));
    let changed = conditions.iter().find(|it| it.type_ == "Ready");
    let changed = changed.and_then(|it| it.last_transition_time.as_ref()).or(created);
    PodView {
        release: annotation(&pod.metadata, keys::ANNOTATION_RELEASE),
        created: self::created(&pod.metadata),
        ready_changed: changed.unwrap_or(now).0.as_second(),
        restarts: container.map_or(0, |container| container.restart_count.unsigned_abs()),
        overdue,
        has_old_template: has_old_template(pod, set),
        uid: pod.uid().unwrap_or_default(),
        revision: revision_of(&pod.metadata),
        restart: annotation(&pod.metadata, keys::ANNOTATION_RESTART),
        security: NodeSecurity::from_arguments(arguments(pod.spec.as_ref())),
        site: SiteIdentity::from_arguments(arguments(pod.spec.as_ref())),
        certificates_mark: annotation(&pod.metadata, keys::ANNOTATION_CERTIFICATES),
        machine: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        ip: status.pod_ip,
        running: state.is_some_and(|state| state.running.is_some()),
        ran: container.is_some_and(|container| {
            container.restart_count > 0
                || container.state.as_ref().is_some_and(|state| state.waiting.is_none())
        }),
        ready: ready.is_some(),
        stable: since.is_some_and(|since| has_elapsed(since, now, limits.min_ready)),
        terminating: pod.metadata.deletion_timestamp.is_some(),
        kubelet_unresponsive: is_kubelet_unresponsive(pod, &conditions, now, limits),
        failure: failure_of(pod).or_else(|| unfinished_init_container(pod).filter(|_| overdue)),
    }
}

fn has_old_template(pod: &Pod, set: &StatefulSet) -> bool {
    let status = set.status.as_ref().filter(|it| it.observed_generation == set.metadata.generation);
    let current = status.and_then(|status| status.update_revision.as_ref());
    current.zip(pod.labels().get("controller-revision-hash")).is_some_and(|(new, old)| new != old)
}

fn created(metadata: &ObjectMeta) -> i64 {
    metadata.creation_timestamp.as_ref().map_or(0, |at| at.0.as_second())
}

fn node_container(spec: Option<&PodSpec>) -> Option<&Container> {
    spec?.containers.iter().find(|it| it.name == CONTAINER)
}

/// Returns the arguments of the node's container.
fn arguments(spec: Option<&PodSpec>) -> &[String] {
    node_container(spec).and_then(|container| container.args.as_deref()).unwrap_or_default()
}

fn locality(set: &StatefulSet) -> Option<String> {
    let args = arguments(set.spec.template.spec.as_ref());
    args.iter().find_map(|arg| arg.strip_prefix("--locality=")).map(str::to_owned)
}

fn claim_template(set: &StatefulSet) -> Option<ClaimTemplate> {
    let spec = set.spec.volume_claim_templates.as_ref()?.first()?.spec.as_ref()?;
    let requests = spec.resources.as_ref().and_then(|resources| resources.requests.as_ref());
    let size = requests.and_then(|requests| requests.get("storage"));
    Some(ClaimTemplate {
        class: spec.storage_class_name.clone(),
        bytes: size.and_then(|size| quantity::bytes(&size.0)),
    })
}

/// Whether the pod's kubelet is unresponsive. A kubelet syncs its pods every ten seconds, so a
/// working one would have reset Ready on a pod whose containers are ready, and would have finished
/// an overdue deletion.
fn is_kubelet_unresponsive(
    pod: &Pod,
    conditions: &[PodCondition],
    now: &Time,
    limits: &Limits,
) -> bool {
    let find = |type_: &str, status: &str| {
        conditions.iter().find(|found| found.type_ == type_ && found.status == status)
    };
    let long_ago = |at: &Time| has_elapsed(at, now, limits.kubelet_timeout);
    let unready = find("Ready", "False").and_then(|found| found.last_transition_time.as_ref());
    let contradicted = unready.is_some_and(long_ago) && find("ContainersReady", "True").is_some();
    let overdue = pod.metadata.deletion_timestamp.as_ref().is_some_and(long_ago);
    contradicted || overdue
}

pub(crate) fn volume_view(claim: &PersistentVolumeClaim) -> VolumeView {
    let annotations = claim.annotations();
    let text = |key: &str| annotations.get(key).filter(|value| !value.is_empty()).cloned();
    let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
    let status = claim.status.as_ref();
    let bytes =
        |sizes: Option<&BTreeMap<String, Quantity>>| quantity::bytes(&sizes?.get("storage")?.0);
    let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    let condition = |type_: &str| {
        let mut conditions = status?.conditions.iter().flatten();
        conditions.find(|it| it.type_ == type_ && it.status == "True")
    };
    let resize_error = condition("ControllerResizeError").or_else(|| condition("NodeResizeError"));
    let pending = condition("FileSystemResizePending");
    VolumeView {
        requested: bytes(resources.and_then(|it| it.requests.as_ref())),
        capacity: bytes(status.and_then(|it| it.capacity.as_ref())),
        resize_error: resize_error.map(|it| it.message.clone().unwrap_or_else(|| it.type_.clone())),
        file_system_pending_since: pending
            .and_then(|it| Some(it.last_transition_time.as_ref()?.0.as_second())),
        uid: claim.uid().unwrap_or_default(),
        bound: phase == Some("Bound"),
        // The bind-completed annotation remains even if the volume is lost later.
        never_bound: phase == Some("Pending")
            && claim.spec.as_ref().is_none_or(|spec| spec.volume_name.is_none())
            && !annotations.contains_key("pv.kubernetes.io/bind-completed")
            && !annotations.contains_key(keys::ANNOTATION_STORE_UUID),
        created: created(&claim.metadata),
        provisioning_error: None,
        lost: phase == Some("Lost"),
        class: claim.spec.as_ref().and_then(|spec| spec.storage_class_name.clone()),
        terminating: claim.metadata.deletion_timestamp.is_some(),
        has_instance_label: claim
            .labels()
            .get(keys::LABEL_INSTANCE)
            .is_some_and(|value| claim.labels().get(keys::LABEL_CLUSTER) == Some(value)),
        mark: VolumeMark {
            cluster_id: text(keys::ANNOTATION_CLUSTER_ID),
            node_id: text(keys::ANNOTATION_NODE_ID).and_then(|id| id.parse().ok()),
            store_uuid: text(keys::ANNOTATION_STORE_UUID),
            membership: text(keys::ANNOTATION_MEMBERSHIP),
            disposal: text(keys::ANNOTATION_DISPOSAL).as_deref() == Some(keys::DISPOSAL_DELETE),
            size: text(keys::ANNOTATION_SIZE).and_then(|bytes| bytes.parse().ok()),
            settings: text(keys::ANNOTATION_SETTINGS)
                .map(|names| names.split(',').map(str::to_owned).collect())
                .unwrap_or_default(),
            security: text(keys::ANNOTATION_SECURITY).map(|it| SecurityLevel::parse(&it)),
            site: text(keys::ANNOTATION_SITE),
            release: text(keys::ANNOTATION_RELEASE),
            awaits_restore: text(keys::ANNOTATION_AWAITS_RESTORE).is_some(),
            labelled: claim.labels().contains_key(keys::LABEL_CLUSTER)
                && claim.labels().contains_key(keys::LABEL_SLOT),
            released: claim.labels().get(keys::LABEL_RELEASE).is_some_and(|value| value == "true"),
        },
    }
}
