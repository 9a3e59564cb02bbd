//! Reads what a pass needs to know: Kubernetes objects, uncached, and the nodes' answers.

use std::collections::BTreeMap;

use crdb_api::keys;
use crdb_api::names::{self, SlotName};
use crdb_api::v1alpha1::Membership;
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{
    ConfigMap, PersistentVolumeClaim, Pod, PodCondition, Service, ServiceAccount,
};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use kube::api::{Api, ListParams};
use kube::{Client, Resource, ResourceExt as _};

use super::balancer;
use super::build::CONTAINER;
use super::failure::failure_of;
use super::observed::{
    ClaimTemplate, Kind, NodeResponse, Observed, PodView, SlotView, VolumeMark, VolumeView,
};
use super::plan::Plan;
use crate::admin::{NodeAddress, NodeAdmin};
use crate::quantity;

/// The maximum number of concurrent status requests.
const ASKED_AT_ONCE: usize = 16;

/// How long a pod has to be Ready before the next one is restarted.
const STEADY_AFTER: jiff::SignedDuration = jiff::SignedDuration::from_secs(10);

/// How long a kubelet may take to contradict what is not so, and to end a pod beyond its time.
const SILENT_AFTER: jiff::SignedDuration = jiff::SignedDuration::from_secs(15);

/// The identity of the cluster whose objects are read.
pub(crate) struct ClusterRef<'a> {
    pub(crate) name: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) uid: &'a str,
}

/// Reads everything one pass needs.
pub(crate) async fn observe(
    client: &Client,
    admin: &NodeAdmin,
    cluster: &ClusterRef<'_>,
) -> Result<Observed, kube::Error> {
    let mut observed = Observed::default();
    let owned = &mut observed.owned;
    note_owned(
        owned,
        cluster,
        Kind::ServiceAccount,
        &list::<ServiceAccount>(client, cluster).await?,
    );
    let services = list::<Service>(client, cluster).await?;
    note_owned(owned, cluster, Kind::Service, &services);
    note_owned(owned, cluster, Kind::NetworkPolicy, &list::<NetworkPolicy>(client, cluster).await?);
    let budgets = list::<PodDisruptionBudget>(client, cluster).await?;
    note_owned(owned, cluster, Kind::PodDisruptionBudget, &budgets);
    note_owned(owned, cluster, Kind::ConfigMap, &list::<ConfigMap>(client, cluster).await?);
    note_owned(owned, cluster, Kind::Deployment, &list::<Deployment>(client, cluster).await?);
    // Selected by owner, not by label, so that a slot whose labels were removed is still found.
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), cluster.namespace);
    let sets = sets.list(&ListParams::default()).await?.items;
    note_owned(owned, cluster, Kind::StatefulSet, &sets);

    observed.external_address = external_address(&services, cluster);
    let pods = list::<Pod>(client, cluster).await?;
    let now = super::now();
    observed.balancer = balancer::observe::view(cluster.name, &services, &pods);
    let mut pods: BTreeMap<SlotName, Pod> = pods
        .into_iter()
        .filter_map(|pod| Some((slot_of(&pod.metadata, cluster)?, pod)))
        .filter(|(slot, pod)| pod.name_any() == slot.pod())
        .collect();
    for set in sets.iter().filter(|set| is_owned(&set.metadata, cluster)) {
        let Some(slot) = SlotName::from_stateful_set(cluster.name, &set.name_any()) else {
            continue;
        };
        let template = set.spec.template.metadata.as_ref();
        let revision = template.map(revision_of).unwrap_or_default();
        let restart = template.map(|found| annotation(found, keys::ANNOTATION_RESTART));
        let restart = restart.unwrap_or_default();
        let pod = pods.remove(&slot).map(|pod| pod_view(&pod, &now));
        let uid = set.uid().unwrap_or_default();
        let (claim, created) = (claim_template(set), created(&set.metadata));
        observed.slots.insert(slot, SlotView { uid, revision, restart, claim, created, pod });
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
    observed.responses = ask_nodes(admin, cluster, &observed.slots).await;
    observed.infer_decommissioned_from_marks();
    observed.balancer.settings =
        balancer::observe::settings(admin, cluster.namespace, &observed).await;
    Ok(observed)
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
pub(super) async fn claims(
    client: &Client,
    cluster: &ClusterRef<'_>,
) -> Result<Vec<(SlotName, PersistentVolumeClaim)>, kube::Error> {
    let all = list::<PersistentVolumeClaim>(client, cluster).await?.into_iter();
    let labelled = all.filter_map(|claim| Some((slot_of(&claim.metadata, cluster)?, claim)));
    Ok(labelled.filter(|(slot, claim)| claim.name_any() == slot.volume_claim()).collect())
}

pub(super) fn is_owned(metadata: &ObjectMeta, cluster: &ClusterRef<'_>) -> bool {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    owners.iter().any(|owner| owner.controller == Some(true) && owner.uid == cluster.uid)
}

fn note_owned<K: Resource>(
    owned: &mut BTreeMap<(Kind, String), String>,
    cluster: &ClusterRef<'_>,
    kind: Kind,
    objects: &[K],
) {
    for object in objects.iter().filter(|object| is_owned(object.meta(), cluster)) {
        owned.insert((kind, object.name_any()), object.uid().unwrap_or_default());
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
        .find(|service| service.name_any() == name && is_owned(&service.metadata, cluster))?;
    let ingress = service.status.as_ref()?.load_balancer.as_ref()?.ingress.as_ref()?.first()?;
    ingress.hostname.clone().or_else(|| ingress.ip.clone())
}

fn pod_view(pod: &Pod, now: &Time) -> PodView {
    let status = pod.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    let containers = status.container_statuses.unwrap_or_default();
    let container = containers.iter().find(|container| container.name == CONTAINER);
    let state = container.and_then(|container| container.state.as_ref());
    let ready = conditions
        .iter()
        .find(|condition| condition.type_ == "Ready" && condition.status == "True");
    let since = ready.and_then(|condition| condition.last_transition_time.as_ref());
    PodView {
        uid: pod.uid().unwrap_or_default(),
        revision: revision_of(&pod.metadata),
        restart: annotation(&pod.metadata, keys::ANNOTATION_RESTART),
        machine: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        ip: status.pod_ip,
        running: state.is_some_and(|state| state.running.is_some()),
        ran: container.is_some_and(|container| {
            container.restart_count > 0
                || container.state.as_ref().is_some_and(|state| state.waiting.is_none())
        }),
        ready: ready.is_some(),
        stable: since.is_some_and(|since| now.0.duration_since(since.0) >= STEADY_AFTER),
        terminating: pod.metadata.deletion_timestamp.is_some(),
        kubelet_unresponsive: is_kubelet_unresponsive(pod, &conditions, now),
        failure: failure_of(pod),
    }
}

fn created(metadata: &ObjectMeta) -> i64 {
    metadata.creation_timestamp.as_ref().map_or(0, |at| at.0.as_second())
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
fn is_kubelet_unresponsive(pod: &Pod, conditions: &[PodCondition], now: &Time) -> bool {
    let find = |type_: &str, status: &str| {
        conditions.iter().find(|found| found.type_ == type_ && found.status == status)
    };
    let long_ago = |at: &Time| now.0.duration_since(at.0) >= SILENT_AFTER;
    let unready = find("Ready", "False").and_then(|found| found.last_transition_time.as_ref());
    let contradicted = unready.is_some_and(long_ago) && find("ContainersReady", "True").is_some();
    let overdue = pod.metadata.deletion_timestamp.as_ref().is_some_and(long_ago);
    contradicted || overdue
}

pub(super) fn volume_view(claim: &PersistentVolumeClaim) -> VolumeView {
    let annotations = claim.annotations();
    let text = |key: &str| annotations.get(key).filter(|value| !value.is_empty()).cloned();
    let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
    VolumeView {
        uid: claim.uid().unwrap_or_default(),
        bound: phase == Some("Bound"),
        // The bind-completed annotation remains even if the volume is lost later.
        never_bound: phase == Some("Pending")
            && claim.spec.as_ref().is_none_or(|spec| spec.volume_name.is_none())
            && !annotations.contains_key("pv.kubernetes.io/bind-completed")
            && !annotations.contains_key(keys::ANNOTATION_STORE_UUID),
        created: created(&claim.metadata),
        lost: phase == Some("Lost"),
        class: claim.spec.as_ref().and_then(|spec| spec.storage_class_name.clone()),
        terminating: claim.metadata.deletion_timestamp.is_some(),
        mark: VolumeMark {
            cluster_id: text(keys::ANNOTATION_CLUSTER_ID),
            node_id: text(keys::ANNOTATION_NODE_ID).and_then(|id| id.parse().ok()),
            store_uuid: text(keys::ANNOTATION_STORE_UUID),
            membership: text(keys::ANNOTATION_MEMBERSHIP),
            disposal: text(keys::ANNOTATION_DISPOSAL).as_deref() == Some(keys::DISPOSAL_DELETE),
            labelled: claim.labels().contains_key(keys::LABEL_CLUSTER)
                && claim.labels().contains_key(keys::LABEL_SLOT),
            released: claim.labels().get(keys::LABEL_RELEASE).is_some_and(|value| value == "true"),
        },
    }
}

/// Asks every node whose process runs.
async fn ask_nodes(
    admin: &NodeAdmin,
    cluster: &ClusterRef<'_>,
    slots: &BTreeMap<SlotName, SlotView>,
) -> BTreeMap<SlotName, NodeResponse> {
    let asked = slots.iter().filter_map(|(slot, view)| {
        let pod = view.pod.as_ref().filter(|pod| pod.running)?;
        let target = admin.target(cluster.namespace, slot, pod.ip.as_deref()?);
        Some(async move { (slot.clone(), admin.ask(&target).await) })
    });
    futures::stream::iter(asked.collect::<Vec<_>>()).buffer_unordered(ASKED_AT_ONCE).collect().await
}

/// Nodes up to whose number it is asked for each whether it could leave; of a larger cluster only
/// for those that are to. Every question is one to all ranges.
const JUDGED_MAX: usize = 16;

/// The nodes to ask the database about, for the departures of a first plan.
pub(crate) struct DecommissionQueries {
    /// Whether they could leave; those that are to come with the answer of this moment.
    pub(crate) judged: Vec<u32>,
    /// Whether others could leave, which is only reported.
    pub(crate) reported: Vec<u32>,
    /// How far they are on their way out.
    pub(crate) leaving: Vec<u32>,
}

impl DecommissionQueries {
    /// The questions that a plan raises.
    pub(crate) fn of(plan: &Plan, observed: &Observed) -> DecommissionQueries {
        let nodes = observed.view().map_or(&[][..], |view| &view.nodes);
        let with = |membership: Membership| {
            let nodes = nodes.iter().filter(move |node| node.membership == membership);
            nodes.map(|node| node.node_id)
        };
        let wanted = |id: &u32| plan.decommissions.iter().any(|it| it.node_id == Some(*id));
        let (judged, others): (Vec<u32>, Vec<u32>) = with(Membership::Active).partition(wanted);
        let few = judged.len() + others.len() <= JUDGED_MAX;
        DecommissionQueries {
            judged,
            reported: if few { others } else { Vec::new() },
            leaving: with(Membership::Decommissioning).collect(),
        }
    }
}

/// Asks the node that speaks for all whether nodes could leave, and how far others are. A question
/// without an answer leaves a gap, and the plan waits there.
pub(crate) async fn ask_departures(
    admin: &NodeAdmin,
    namespace: &str,
    observed: &mut Observed,
    judged: &[u32],
    leaving: &[u32],
) {
    let Some(target) = gateway(admin, namespace, observed) else { return };
    let target = &target;
    let preflights = judged.iter().map(|node| async move {
        let found = admin.preflight(target, *node).await;
        let found = found.inspect_err(|error| tracing::debug!(%error, node, "no verdict"));
        found.ok().map(|found| (*node, found))
    });
    let preflights = futures::stream::iter(preflights.collect::<Vec<_>>());
    let preflights: Vec<_> = preflights.buffer_unordered(JUDGED_AT_ONCE).collect().await;
    let progress = leaving.iter().map(|node| async move {
        let found = admin.progress(target, *node).await;
        let found = found.inspect_err(|error| tracing::debug!(%error, node, "no progress told"));
        found.ok().map(|(_, found)| (*node, found))
    });
    let progress = futures::future::join_all(progress).await;
    observed.preflights.extend(preflights.into_iter().flatten());
    observed.progress.extend(progress.into_iter().flatten());
}

/// How many questions that every range hears are under way at a time.
const JUDGED_AT_ONCE: usize = 4;

/// The node that speaks for all, to call.
pub(crate) fn gateway(
    admin: &NodeAdmin,
    namespace: &str,
    observed: &Observed,
) -> Option<NodeAddress> {
    let (slot, _) = observed.gateway()?;
    let pod = observed.slots.get(slot)?.pod.as_ref()?;
    Some(admin.target(namespace, slot, pod.ip.as_deref()?))
}
