//! The types of built objects, and the metadata that they share.

use crdb_api::keys;
use crdb_api::names::SlotName;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::observed::Kind;
use crate::validate::Desired;

/// The facts about the operator's installation that the objects depend on.
#[derive(Clone, Debug)]
pub struct OperatorIdentity {
    /// Namespace of the operator's pods, which may reach the nodes' RPC port.
    pub namespace: String,
    /// Minor version of the API server.
    pub kubernetes_minor: u32,
    /// Default image of Envoy proxies.
    pub envoy_image: String,
    /// Default image of HAProxy proxies.
    pub haproxy_image: String,
    /// The registry, with an optional path, of images whose name has none. May be empty.
    pub image_registry: String,
    /// Whether the platform assigns user ids to pods, as OpenShift does, and refuses fixed ones.
    pub assigned_user_ids: bool,
}

impl OperatorIdentity {
    /// Returns the reference with which one of our own images is pulled.
    pub(super) fn in_registry(&self, image: &str) -> String {
        match self.image_registry.trim_end_matches('/') {
            registry if registry.is_empty() || image.contains('/') => image.to_owned(),
            registry => format!("{registry}/{image}"),
        }
    }
}

/// An object to apply.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the variants are Kubernetes kinds")]
pub enum Object {
    ServiceAccount(Box<ServiceAccount>),
    Service(Box<Service>),
    NetworkPolicy(Box<NetworkPolicy>),
    PodDisruptionBudget(Box<PodDisruptionBudget>),
    StatefulSet(Box<StatefulSet>),
    ConfigMap(Box<ConfigMap>),
    Deployment(Box<Deployment>),
    Pod(Box<Pod>),
}

impl Object {
    /// Returns the object's kind and name.
    pub fn id(&self) -> (Kind, String) {
        let (kind, metadata) = match self {
            Object::ServiceAccount(object) => (Kind::ServiceAccount, &object.metadata),
            Object::Service(object) => (Kind::Service, &object.metadata),
            Object::NetworkPolicy(object) => (Kind::NetworkPolicy, &object.metadata),
            Object::PodDisruptionBudget(object) => (Kind::PodDisruptionBudget, &object.metadata),
            Object::StatefulSet(object) => (Kind::StatefulSet, &object.metadata),
            Object::ConfigMap(object) => (Kind::ConfigMap, &object.metadata),
            Object::Deployment(object) => (Kind::Deployment, &object.metadata),
            Object::Pod(object) => (Kind::Pod, &object.metadata),
        };
        (kind, metadata.name.clone().unwrap_or_default())
    }
}

/// The objects that one reconcile applies.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Objects {
    /// The objects in apply order. The disruption budget precedes the slots that it counts.
    pub apply: Vec<Object>,
    /// All objects that should exist, including those left unchanged.
    pub keep: Vec<(Kind, String)>,
    /// The slots that will create volume claims, whose names must not be taken.
    pub claims: Vec<SlotName>,
    /// Whether a slot whose name is taken is skipped. Otherwise nothing is applied, so that a new
    /// cluster with a bad name leaves nothing behind.
    pub skips_taken_slots: bool,
}

/// Returns the metadata for an object that belongs to the cluster as a whole.
pub(super) fn cluster_metadata(desired: &Desired, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(desired.namespace.clone()),
        labels: Some(keys::cluster_labels(&desired.name)),
        owner_references: Some(vec![desired.owner.clone()]),
        ..ObjectMeta::default()
    }
}
