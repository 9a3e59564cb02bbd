//! Builds the StatefulSet of one slot.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::keys;
use crdb_api::names::{self, HTTP_PORT, RPC_PORT, SQL_PORT, SlotName};
use crdb_api::v1alpha1::{Image, Pool, Release};
use k8s_openapi::DeepMerge as _;
use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EmptyDirVolumeSource, EnvVar, HTTPGetAction, KeyToPath,
    LocalObjectReference, PersistentVolumeClaim, PersistentVolumeClaimSpec, PodSecurityContext,
    PodSpec, PodTemplateSpec, Probe, ResourceRequirements, SeccompProfile, SecretVolumeSource,
    SecurityContext, Volume, VolumeMount, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::affinity::add_placement;
use super::object::OperatorIdentity;
use crate::node_pod::{CERTS_VOLUME, CONTAINER, READINESS_FAILURES, READINESS_PERIOD_SECONDS};
use crate::observed::{ClaimTemplate, NodeSecurity};
use crate::plan::PlannedSlot;
use crate::quantity;
use crate::sites::SiteIdentity;
use crate::validate::Desired;

/// The mount path of the data volume.
const MOUNT_PATH: &str = "/var/lib/crdb";
/// The mount path of the certificates.
const CERTS_PATH: &str = "/etc/crdb/certs";
/// The user and group id of the node's process. The image need not define them.
const USER_ID: i64 = 65532;
/// The failure threshold of the startup probe: high, because recovering a large store is slow.
const STARTUP_FAILURES_MAX: i32 = 86_400;
/// The cache size of a node without a memory limit.
const CACHE_DEFAULT: &str = "128MiB";

/// The parts of a pod template that the plan decides.
#[derive(Clone, Copy)]
pub(super) struct PodOptions<'a> {
    pub(super) site: Option<&'a SiteIdentity>,
    pub(super) grace_seconds: i64,
    pub(super) security: NodeSecurity,
    /// Whether nodes must leave the finalization to the operator.
    pub(super) holds_finalization: bool,
    pub(super) is_stopped: bool,
}

/// Returns the hash of all spec fields that affect a pod of the pool. It excludes the slot's name,
/// so all slots of a pool with one release have the same revision.
pub(crate) fn revision(
    desired: &Desired,
    pool: &Pool,
    security: NodeSecurity,
    release: &Release,
) -> String {
    let spec = &desired.spec;
    let Release { version, repository, digest } = release.clone();
    let defaults = &spec.node_defaults;
    let mut inputs = serde_json::json!({
        "image": Image { repository, digest, ..spec.image.clone() },
        "version": version,
        "profile": spec.profile,
        "region": pool.region,
        "zone": pool.zone,
        "nodeSelector": pool.node_selector,
        "resources": pool.resources.as_ref().or(defaults.resources.as_ref()),
        "ephemeral": spec.storage_of(pool).ephemeral,
        "extraArgs": defaults.extra_args,
        "podTemplate": defaults.pod_template,
        "hostAntiAffinity": spec.host_anti_affinity(),
        "gracePeriod": defaults.termination_grace_period_seconds,
    });
    // A cluster without TLS keeps the revision that earlier releases gave it.
    if let Some(inputs) = inputs.as_object_mut().filter(|_| security.has_certificates()) {
        let flags = serde_json::json!([security.peers, security.authenticates_clients]);
        inputs.insert("security".to_owned(), flags);
    }
    let digest = Sha256::digest(canonical(&inputs).as_bytes());
    hex::encode(digest.get(..8).unwrap_or_default())
}

/// Serializes JSON with sorted keys. The key order of serde_json depends on a Cargo feature that
/// any crate in the build may enable.
fn canonical(value: &Value) -> String {
    match value {
        Value::Object(map) => {
            let sorted: BTreeMap<&String, &Value> = map.iter().collect();
            let fields = sorted.iter().map(|(key, value)| format!("{key:?}:{}", canonical(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
        Value::Array(list) => {
            format!("[{}]", list.iter().map(canonical).collect::<Vec<_>>().join(","))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.to_string(),
    }
}

/// Builds the StatefulSet of one slot.
pub(super) fn stateful_set(
    desired: &Desired,
    pool: &Pool,
    planned: &PlannedSlot,
    options: PodOptions<'_>,
    operator: &OperatorIdentity,
) -> StatefulSet {
    let slot = &planned.slot;
    let labels = keys::slot_labels(&desired.name, &pool.name, slot.number);
    let mut selector = keys::node_selector(&desired.name);
    for key in [keys::LABEL_POOL, keys::LABEL_SLOT] {
        selector.extend(labels.get(key).map(|value| (key.to_owned(), value.clone())));
    }
    let retain = Some("Retain".to_owned());
    StatefulSet {
        metadata: ObjectMeta {
            name: Some(slot.stateful_set()),
            namespace: Some(desired.namespace.clone()),
            labels: Some(labels.clone()),
            owner_references: Some(vec![desired.owner.clone()]),
            ..ObjectMeta::default()
        },
        spec: StatefulSetSpec {
            replicas: Some(i32::from(!options.is_stopped)),
            service_name: Some(names::peers_service(&desired.name)),
            // With Parallel, a pod is replaced even if it is not Ready.
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            }),
            persistent_volume_claim_retention_policy: Some(
                StatefulSetPersistentVolumeClaimRetentionPolicy {
                    when_deleted: retain.clone(),
                    when_scaled: retain,
                },
            ),
            selector: LabelSelector { match_labels: Some(selector), ..LabelSelector::default() },
            template: pod_template(desired, pool, planned, &labels, options, operator),
            volume_claim_templates: volume_claims(desired, pool, planned.claim.as_ref(), &labels),
            ..StatefulSetSpec::default()
        },
        status: None,
    }
}

fn volume_claims(
    desired: &Desired,
    pool: &Pool,
    kept: Option<&ClaimTemplate>,
    labels: &BTreeMap<String, String>,
) -> Option<Vec<PersistentVolumeClaim>> {
    let storage = desired.spec.storage_of(pool);
    if storage.ephemeral {
        return None;
    }
    let data = &storage.data;
    let size = kept.and_then(|it| it.bytes).filter(|it| Some(*it) != quantity::bytes(&data.size.0));
    let size = size.map_or_else(|| data.size.clone(), |bytes| Quantity(quantity::format(bytes)));
    let size = BTreeMap::from([("storage".to_owned(), size)]);
    Some(vec![PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some("data".to_owned()),
            labels: Some(labels.clone()),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: kept.map_or(&data.storage_class_name, |it| &it.class).clone(),
            resources: Some(VolumeResourceRequirements { requests: Some(size), limits: None }),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    }])
}

fn pod_template(
    desired: &Desired,
    pool: &Pool,
    planned: &PlannedSlot,
    labels: &BTreeMap<String, String>,
    options: PodOptions<'_>,
    operator: &OperatorIdentity,
) -> PodTemplateSpec {
    let spec = &desired.spec;
    let mut labels = labels.clone();
    labels.extend(pool.zone.clone().map(|zone| (keys::LABEL_ZONE.to_owned(), zone)));
    let ephemeral = spec.storage_of(pool).ephemeral;
    let PodOptions { grace_seconds, security, .. } = options;
    let mut annotations = BTreeMap::from([
        (keys::ANNOTATION_REVISION.to_owned(), planned.revision.clone()),
        (keys::ANNOTATION_RELEASE.to_owned(), planned.release.to_string()),
    ]);
    let request = &spec.upgrade.restart_request;
    if !request.is_empty() {
        annotations.insert(keys::ANNOTATION_RESTART.to_owned(), request.clone());
    }
    if security.has_certificates() {
        annotations.insert(keys::ANNOTATION_HTTP_SCHEME.to_owned(), "https".to_owned());
    }
    let secrets = &spec.image.pull_secrets;
    let secrets = secrets.iter().map(|name| LocalObjectReference { name: name.clone() });
    let mut template = PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            automount_service_account_token: Some(false),
            containers: vec![container(desired, pool, planned, options, operator)],
            enable_service_links: Some(false),
            image_pull_secrets: (secrets.len() > 0).then(|| secrets.collect()),
            node_selector: (!pool.node_selector.is_empty()).then(|| pool.node_selector.clone()),
            security_context: Some(pod_security(operator)),
            service_account_name: Some(names::cluster_object(&desired.name)),
            termination_grace_period_seconds: Some(grace_seconds),
            volumes: ephemeral.then(|| {
                vec![Volume {
                    name: "data".to_owned(),
                    empty_dir: Some(EmptyDirVolumeSource::default()),
                    ..Volume::default()
                }]
            }),
            ..PodSpec::default()
        }),
    };
    template.merge_from(desired.pod_overlay.clone());
    if let Some(spec) = &mut template.spec {
        add_placement(spec.affinity.get_or_insert_default(), desired, pool);
        if security.has_certificates() {
            spec.volumes.get_or_insert_default().push(certificates_volume(&desired.name));
        }
        // Users cannot set a security context: their containers are as restricted as the node's.
        let added = spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten());
        for container in added.filter(|container| container.name != CONTAINER) {
            container.security_context = Some(container_security());
        }
    }
    template
}

/// Returns the volume with the nodes' Secret. The kubelet makes root the owner of its files, so
/// the node reads them through the pod's fsGroup, which OpenShift assigns by itself.
fn certificates_volume(cluster: &str) -> Volume {
    let files = [
        (keys::SECRET_CA, "ca.crt"),
        (keys::SECRET_CERTIFICATE, "node.crt"),
        (keys::SECRET_KEY, "node.key"),
    ];
    let file = |(key, path): (&str, &str)| KeyToPath {
        key: key.to_owned(),
        path: path.to_owned(),
        ..KeyToPath::default()
    };
    Volume {
        name: CERTS_VOLUME.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(names::node_secret(cluster)),
            default_mode: Some(0o440),
            items: Some(files.map(file).into()),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    }
}

/// Returns the pod security context: an unprivileged user that owns the volumes.
pub(super) fn pod_security(operator: &OperatorIdentity) -> PodSecurityContext {
    let id = (!operator.assigned_user_ids).then_some(USER_ID);
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: id,
        run_as_group: id,
        fs_group: id,
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        seccomp_profile: Some(seccomp()),
        ..PodSecurityContext::default()
    }
}

/// Returns a container security context without any privileges.
pub(super) fn container_security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities { add: None, drop: Some(vec!["ALL".to_owned()]) }),
        privileged: Some(false),
        run_as_non_root: Some(true),
        seccomp_profile: Some(seccomp()),
        ..SecurityContext::default()
    }
}

fn seccomp() -> SeccompProfile {
    SeccompProfile { type_: "RuntimeDefault".to_owned(), localhost_profile: None }
}

fn container(
    desired: &Desired,
    pool: &Pool,
    planned: &PlannedSlot,
    options: PodOptions<'_>,
    operator: &OperatorIdentity,
) -> Container {
    let (spec, slot, security) = (&desired.spec, &planned.slot, options.security);
    // A panic should leave a backtrace in the pod's log.
    let mut env = vec![variable("RUST_BACKTRACE", "1")];
    // Not a flag, which the binary of a rollback may not know.
    env.extend(options.holds_finalization.then(|| variable("CRDB_NO_AUTO_FINALIZE", "true")));
    let resources = pool.resources.as_ref().or(spec.node_defaults.resources.as_ref());
    let port = |name: &str, port: u16| ContainerPort {
        name: Some(name.to_owned()),
        container_port: i32::from(port),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    };
    let mount = |name: &str, path: &str| VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        ..VolumeMount::default()
    };
    let mut mounts = vec![mount("data", MOUNT_PATH)];
    if security.has_certificates() {
        mounts.push(VolumeMount { read_only: Some(true), ..mount(CERTS_VOLUME, CERTS_PATH) });
    }
    Container {
        name: CONTAINER.to_owned(),
        image: Some(operator.in_registry(&planned.release.image_reference())),
        image_pull_policy: Some(spec.image.pull_policy.as_str().to_owned()),
        // The image's entry point is the node binary.
        args: Some(arguments(desired, pool, slot, options, resources)),
        env: Some(env),
        ports: Some(vec![port("rpc", RPC_PORT), port("sql", SQL_PORT), port("http", HTTP_PORT)]),
        resources: resources.cloned(),
        security_context: Some(SecurityContext {
            read_only_root_filesystem: Some(true),
            ..container_security()
        }),
        // The end of the log, such as an unknown flag, becomes the failure message in the status.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        startup_probe: Some(probe("/health", 1, STARTUP_FAILURES_MAX)),
        liveness_probe: Some(probe("/health", 10, 6)),
        readiness_probe: Some(probe(
            "/health?ready=1",
            READINESS_PERIOD_SECONDS.into(),
            READINESS_FAILURES.into(),
        )),
        volume_mounts: Some(mounts),
        ..Container::default()
    }
}

pub(super) fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value.to_owned()), value_from: None }
}

pub(super) fn probe(path: &str, period_seconds: i32, failure_threshold: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::Int(i32::from(HTTP_PORT)),
            scheme: Some("HTTP".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(5),
        failure_threshold: Some(failure_threshold),
        success_threshold: Some(1),
        ..Probe::default()
    }
}

/// Returns a node's command line. It names no other slot, so scaling changes no template.
fn arguments(
    desired: &Desired,
    pool: &Pool,
    slot: &SlotName,
    options: PodOptions<'_>,
    resources: Option<&ResourceRequirements>,
) -> Vec<String> {
    let host = slot.host(&desired.namespace);
    let address = options.site.map_or_else(|| format!("{host}:{RPC_PORT}"), |it| it.address(slot));
    let sites = desired.spec.multi_cluster.as_ref().filter(|_| options.site.is_some());
    let others = sites.iter().flat_map(|all| all.active().filter(|it| it.name != all.site));
    let others = BTreeSet::from_iter(others.map(|it| format!(",{}:{RPC_PORT}", it.join_host())));
    let (peers, others) = (names::peers_service(&desired.name), String::from_iter(others));
    let mut args = vec!["start".to_owned()];
    args.extend(options.security.flags(CERTS_PATH));
    args.extend([
        format!("--listen-addr=:{RPC_PORT}"),
        format!("--sql-addr=:{SQL_PORT}"),
        format!("--http-addr=:{HTTP_PORT}"),
        format!("--advertise-addr={address}"),
        format!("--advertise-sql-addr={host}:{SQL_PORT}"),
        format!("--join={peers}.{}.svc:{RPC_PORT}{others}", desired.namespace),
        format!("--store={MOUNT_PATH}/data"),
        "--no-auto-init".to_owned(),
        format!("--cache={}", cache_size(resources)),
    ]);
    args.extend(options.site.map(|site| format!("--site={}", site.name)));
    let id = sites.and_then(|it| it.cluster_id.as_ref());
    args.extend(id.map(|id| format!("--expect-cluster-id={id}")));
    let locality = pool.locality();
    if !locality.is_empty() {
        args.push(format!("--locality={locality}"));
    }
    if let Some(extra) = &desired.spec.node_defaults.extra_args {
        let flag = |arg: &str| arg.split('=').next().unwrap_or_default().to_owned();
        for added in &extra.set {
            args.retain(|arg| flag(arg) != flag(added));
            args.push(added.clone());
        }
        args.retain(|arg| !extra.unset.contains(&flag(arg)));
    }
    args
}

/// Returns the cache size: a quarter of the memory limit.
fn cache_size(resources: Option<&ResourceRequirements>) -> String {
    let limit = resources.and_then(|resources| resources.limits.as_ref()?.get("memory"));
    match limit.and_then(|limit| quantity::bytes(&limit.0)) {
        Some(bytes) => format!("{}MiB", (bytes / 4 / (1024 * 1024)).max(1)),
        None => CACHE_DEFAULT.to_owned(),
    }
}
