//! Validates a cluster's spec and prepares it for planning.
//!
//! The API server checks most of these rules too. But admission can be disabled, an object can be
//! older than a rule, and some rules need the whole pod template.

use std::net::IpAddr;

use crdb_api::keys::RESERVED_PREFIX;
use crdb_api::v1alpha1::{
    ALLOWED_FLAGS, CLUSTER_NAME_MAX, CrdbCluster, CrdbClusterSpec, ExternalTrafficPolicy,
    LoadBalancer, LoadBalancerType, POOL_NAME_MAX, PlaintextClients, Pool, Power, ServiceType,
    SqlService, Tls, TlsMode, is_reserved_flag,
};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

use crate::dns::is_dns_label;
pub use crate::dns::is_dns_name;
use crate::node_pod::{CERTS_VOLUME, GRACE_PERIOD_SECONDS};
use crate::{declared_settings, pod_template, production, quantity, sites};

/// A validated cluster spec, with the identity of its object.
#[derive(Clone, Debug)]
pub struct Desired {
    /// The name of the CrdbCluster.
    pub name: String,
    /// The namespace of the CrdbCluster and of all its objects.
    pub namespace: String,
    /// The generation of the spec.
    pub generation: Option<i64>,
    /// The spec, unchanged.
    pub spec: CrdbClusterSpec,
    /// Whether the deletion protection holds: the spec asks for it and no label lifts it.
    pub is_protected: bool,
    /// The user's pod template, which is merged over every node's pod.
    pub pod_overlay: PodTemplateSpec,
    /// The owner reference for objects that are garbage collected with the cluster.
    pub owner: OwnerReference,
    /// The descriptions of the privileges that the cluster keeps although they are not allowed.
    pub grandfathered: Vec<String>,
}

impl Desired {
    /// Returns the declared pool with the given name.
    pub fn pool(&self, name: &str) -> Option<&Pool> {
        self.spec.pools.iter().find(|pool| pool.name == name)
    }

    /// Whether the nodes only ever join a database that exists.
    pub(crate) fn joins(&self) -> bool {
        joins(&self.spec)
    }
}

/// Implements [`Desired::joins`] for a spec that may be invalid.
pub(crate) fn joins(spec: &CrdbClusterSpec) -> bool {
    spec.multi_cluster.as_ref().is_some_and(|sites| sites.cluster_id.is_some())
}

/// Validates the spec. The error lists every violation with its field.
pub fn validate(cluster: &CrdbCluster) -> Result<Desired, Vec<String>> {
    // Collect all violations, so that one edit can fix the spec.
    let mut violations = Vec::new();
    let spec = &cluster.spec;
    let name = cluster.metadata.name.clone().unwrap_or_default();
    if !is_dns_label(&name) || name.len() > CLUSTER_NAME_MAX {
        violations.push(format!(
            "metadata.name: `{name}` must be a DNS label of at most {CLUSTER_NAME_MAX} characters"
        ));
    }
    violations.extend(production::violations(spec));
    violations.extend(sites::violations(spec));
    check_tls(&spec.tls, &mut violations);
    check_balancer(&spec.load_balancer, &mut violations);
    check_service(&spec.load_balancer.service, &spec.tls, &mut violations);
    if !spec.network_policy.enabled && spec.network_policy.allowed_sources.is_some() {
        let text = "spec.networkPolicy.allowedSources: has no effect unless enabled is true";
        violations.push(text.to_owned());
    }
    check_flags(spec, &mut violations);
    check_pools(spec, &mut violations);
    check_storage(spec, &mut violations);
    violations.extend(declared_settings::violations(spec));
    if spec.upgrade.maintenance_window.as_ref().is_some_and(|it| it.start_minute().is_none()) {
        violations.push("spec.upgrade.maintenanceWindow.start: must be a time as HH:MM".to_owned());
    }
    for (index, it) in spec.databases.iter().enumerate() {
        if !it.create && (it.owner.is_some() || it.dialect.is_some()) {
            violations.push(format!("spec.databases[{index}]: owner and dialect need create"));
        }
        if it.sql_dialect.is_some() && (!it.create || it.dialect.is_some()) {
            violations.push(format!(
                "spec.databases[{index}]: sqlDialect needs create, and replaces dialect"
            ));
        }
        let is_placed = !it.regions.is_empty() || !it.partitions.is_empty();
        if it.multi_region.is_some() && (!it.create || is_placed) {
            violations.push(format!(
                "spec.databases[{index}]: multiRegion needs create, and replaces regions and partitions"
            ));
        }
    }
    if let Some(seconds) = spec.node_defaults.termination_grace_period_seconds
        && seconds < GRACE_PERIOD_SECONDS
    {
        violations.push(format!(
            "spec.nodeDefaults.terminationGracePeriodSeconds: {seconds} is less than a node needs \
             to drain, {GRACE_PERIOD_SECONDS}"
        ));
    }
    let annotations = spec.service_account.iter().flat_map(|it| it.annotations.keys());
    for key in annotations.filter(|key| key.starts_with(RESERVED_PREFIX)) {
        violations
            .push(format!("spec.serviceAccount.annotations: `{key}` belongs to the operator"));
    }
    let pod_overlay = pod_overlay(spec, &mut violations);
    let Some(owner) = controller_reference(cluster) else {
        violations.push("metadata: the object has no name or UID".to_owned());
        return Err(violations);
    };
    if !violations.is_empty() {
        return Err(violations);
    }
    Ok(Desired {
        name,
        namespace: cluster.metadata.namespace.clone().unwrap_or_default(),
        generation: cluster.metadata.generation,
        spec: spec.clone(),
        is_protected: cluster.is_protected(),
        pod_overlay,
        owner,
        grandfathered: Vec::new(),
    })
}

fn controller_reference(cluster: &CrdbCluster) -> Option<OwnerReference> {
    Some(OwnerReference {
        api_version: format!("{}/{}", crdb_api::GROUP, crdb_api::VERSION),
        kind: "CrdbCluster".to_owned(),
        name: cluster.metadata.name.clone()?,
        uid: cluster.metadata.uid.clone()?,
        controller: Some(true),
        block_owner_deletion: None,
    })
}

fn check_tls(tls: &Tls, violations: &mut Vec<String>) {
    let fields = [
        ("caSecretName", tls.ca_secret_name.is_some(), TlsMode::OperatorCA, false),
        ("issuerRef", tls.issuer_ref.is_some(), TlsMode::CertManager, true),
        ("nodeSecretName", tls.node_secret_name.is_some(), TlsMode::UserProvided, true),
        ("rootSecretName", tls.root_secret_name.is_some(), TlsMode::UserProvided, true),
    ];
    for (field, is_set, mode, is_required) in fields {
        if is_set && tls.mode != mode {
            violations.push(format!("spec.tls.{field}: only for mode {mode:?}"));
        } else if is_required && !is_set && tls.mode == mode {
            violations.push(format!("spec.tls.{field}: required in mode {mode:?}"));
        }
    }
    if !tls.is_enabled() && tls.plaintext_clients == Some(PlaintextClients::Refuse) {
        violations.push("spec.tls.plaintextClients: cannot be Refuse in mode Disabled".to_owned());
    }
    for name in tls.extra_dns_names.iter().filter(|name| !is_dns_name(name)) {
        violations.push(format!("spec.tls.extraDNSNames: `{name}` is not a DNS name"));
    }
    for text in tls.extra_ip_addresses.iter().filter(|it| it.parse::<IpAddr>().is_err()) {
        violations.push(format!("spec.tls.extraIPAddresses: `{text}` is not an IP address"));
    }
}

fn check_balancer(balancer: &LoadBalancer, violations: &mut Vec<String>) {
    use LoadBalancerType::{Envoy, HAProxy};
    for (type_, block) in [(Envoy, &balancer.envoy), (HAProxy, &balancer.haproxy)] {
        if block.is_some() && balancer.type_ != type_ {
            violations.push(format!("spec.loadBalancer.{}: only for type {type_}", type_.key()));
        }
    }
}

fn check_service(service: &SqlService, tls: &Tls, violations: &mut Vec<String>) {
    let field = "spec.loadBalancer.service";
    let balancer = service.type_ == ServiceType::LoadBalancer;
    let is_insecure = !tls.is_enabled() || tls.plaintext_clients == Some(PlaintextClients::Accept);
    if balancer && is_insecure && service.load_balancer_source_ranges.is_empty() {
        violations.push(format!("{field}.loadBalancerSourceRanges: required without TLS"));
    }
    if !balancer && !service.load_balancer_source_ranges.is_empty() {
        violations.push(format!("{field}.loadBalancerSourceRanges: only for type LoadBalancer"));
    }
    if service.type_ == ServiceType::ClusterIP {
        if service.node_port.is_some() {
            violations.push(format!("{field}.nodePort: only for types NodePort and LoadBalancer"));
        }
        if service.external_traffic_policy == ExternalTrafficPolicy::Local {
            violations.push(format!(
                "{field}.externalTrafficPolicy: Local only for types NodePort and LoadBalancer"
            ));
        }
    }
}

fn check_flags(spec: &CrdbClusterSpec, violations: &mut Vec<String>) {
    let field = "spec.nodeDefaults.extraArgs";
    let Some(extra) = &spec.node_defaults.extra_args else { return };
    for flag in extra.set.iter().chain(&extra.unset) {
        let name = flag.strip_prefix("--").and_then(|flag| flag.split('=').next());
        if name.is_some_and(|name| ALLOWED_FLAGS.contains(&name)) {
            continue;
        }
        let why = if name.is_some_and(is_reserved_flag) {
            "belongs to the operator".to_owned()
        } else {
            format!("is not a known flag; the allowed flags are --{}", ALLOWED_FLAGS.join(", --"))
        };
        violations.push(format!("{field}: `{flag}` {why}"));
    }
}

fn check_storage(spec: &CrdbClusterSpec, violations: &mut Vec<String>) {
    for pool in spec.pools.iter().filter(|pool| pool.nodes > 0) {
        let (name, storage) = (&pool.name, spec.storage_of(pool));
        if storage.ephemeral && spec.power == Power::Stopped {
            violations.push(format!("spec.power: pool `{name}` would lose its ephemeral storage"));
        }
        let limit = storage.data.auto_grow.as_ref().map(|it| &it.limit.0);
        if let Some(limit) = limit.filter(|limit| quantity::bytes(limit).is_none()) {
            violations
                .push(format!("storage of pool `{name}`: autoGrow.limit `{limit}` is not a size"));
        }
    }
}

fn check_pools(spec: &CrdbClusterSpec, violations: &mut Vec<String>) {
    if spec.pools.iter().all(|pool| pool.nodes == 0) && !joins(spec) {
        violations.push("spec.pools: at least one node is needed".to_owned());
    }
    for (index, pool) in spec.pools.iter().enumerate() {
        let name = &pool.name;
        if !is_dns_label(name) || name.len() > POOL_NAME_MAX {
            violations.push(format!(
                "spec.pools[{index}].name: `{name}` must be a DNS label of at most \
                 {POOL_NAME_MAX} characters"
            ));
        }
        if spec.pools.iter().take(index).any(|other| other.name == *name) {
            violations.push(format!("spec.pools[{index}].name: `{name}` is used twice"));
        }
        let Some(region) = &pool.region else {
            if pool.zone.is_some() {
                violations.push(format!("spec.pools[{index}].region: required with a zone"));
            }
            continue;
        };
        let regions = spec.topology.as_ref().map(|topology| topology.regions.as_slice());
        match regions.unwrap_or_default().iter().find(|known| known.name == *region) {
            None => violations.push(format!(
                "spec.pools[{index}].region: `{region}` is not in spec.topology.regions"
            )),
            Some(known) => {
                if let Some(zone) = &pool.zone
                    && !known.zones.contains(zone)
                {
                    violations.push(format!(
                        "spec.pools[{index}].zone: `{zone}` is not a zone of region `{region}`"
                    ));
                }
            }
        }
    }
}

fn pod_overlay(spec: &CrdbClusterSpec, violations: &mut Vec<String>) -> PodTemplateSpec {
    let Some(template) = &spec.node_defaults.pod_template else {
        return PodTemplateSpec::default();
    };
    let field = "spec.nodeDefaults.podTemplate";
    let value = serde_json::Value::Object(template.0.clone());
    let overlay: PodTemplateSpec = match serde_json::from_value(value) {
        Ok(overlay) => overlay,
        Err(error) => {
            violations.push(format!("{field}: not a pod template: {error}"));
            return PodTemplateSpec::default();
        }
    };
    let written = serde_json::Value::Object(template.0.clone());
    let known = serde_json::to_value(&overlay).unwrap_or_default();
    let mut unknown_fields = Vec::new();
    find_unknown_fields(&written, &known, field, &mut unknown_fields);
    let refused =
        pod_template::disallowed_fields(&written).into_iter().map(|path| format!("{field}.{path}"));
    let refused: Vec<String> = refused.filter(|path| !unknown_fields.contains(path)).collect();
    violations.extend(
        unknown_fields.into_iter().map(|path| format!("{path}: not a field of a pod template")),
    );
    violations.extend(refused.into_iter().map(|path| match hint(&path) {
        Some(other) => format!("{path}: set {other} instead"),
        None => format!("{path}: not allowed, because it could give the pod additional privileges"),
    }));
    let metadata = overlay.metadata.clone().unwrap_or_default();
    let labels = metadata.labels.unwrap_or_default();
    let annotations = metadata.annotations.unwrap_or_default();
    for key in labels.keys().chain(annotations.keys()) {
        if key.starts_with(RESERVED_PREFIX) || key.starts_with("app.kubernetes.io/") {
            violations.push(format!("{field}.metadata: the key `{key}` belongs to the operator"));
        }
    }
    if spec.tls.is_enabled() && names_volume(&overlay, CERTS_VOLUME) {
        violations.push(format!("{field}: the volume `{CERTS_VOLUME}` belongs to the operator"));
    }
    overlay
}

/// Whether a pod template declares or mounts a volume.
fn names_volume(template: &PodTemplateSpec, name: &str) -> bool {
    let Some(spec) = &template.spec else { return false };
    let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let mounts = containers.flat_map(|it| it.volume_mounts.iter().flatten().map(|it| &it.name));
    mounts.chain(spec.volumes.iter().flatten().map(|it| &it.name)).any(|it| it == name)
}

/// Returns the spec field to use instead of a disallowed pod template field.
fn hint(path: &str) -> Option<&'static str> {
    let field = path.rsplit('.').next()?;
    match field {
        "args" | "command" => Some("spec.nodeDefaults.extraArgs"),
        "image" | "imagePullPolicy" => Some("spec.image and spec.version"),
        "imagePullSecrets" => Some("spec.image.pullSecrets"),
        "nodeSelector" => Some("spec.pools[].nodeSelector"),
        "resources" => Some("spec.nodeDefaults.resources"),
        "terminationGracePeriodSeconds" => Some("spec.nodeDefaults.terminationGracePeriodSeconds"),
        _ => None,
    }
}

/// Collects unknown fields, which decoding drops silently. Values are not compared, because a
/// quantity can be written in several ways.
fn find_unknown_fields(
    written: &serde_json::Value,
    known: &serde_json::Value,
    path: &str,
    unknown_fields: &mut Vec<String>,
) {
    use serde_json::Value::{Array, Object};
    match (written, known) {
        (Object(written), Object(known)) => {
            for (key, value) in written.iter().filter(|(_, value)| !value.is_null()) {
                let path = format!("{path}.{key}");
                match known.get(key) {
                    Some(known) => find_unknown_fields(value, known, &path, unknown_fields),
                    None => unknown_fields.push(path),
                }
            }
        }
        (Array(written), Array(known)) => {
            for (index, (written, known)) in written.iter().zip(known).enumerate() {
                find_unknown_fields(written, known, &format!("{path}[{index}]"), unknown_fields);
            }
        }
        _ => {}
    }
}
