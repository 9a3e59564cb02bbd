//! The Kubernetes API of the database: custom resources, conditions, label keys and object names.
//!
//! This crate has no client and does no I/O. The operator, the kubectl plugin and the tests share
//! it. The types in [`v1alpha1`] generate `crds/*.yaml`, and a test keeps the two in sync.
//!
//! Invariants:
//! 1. There is one served version. New fields are optional and have a default. No field is renamed.
//! 2. Every list, map and string that a CEL rule reads has a size limit, so that the API server can
//!    estimate the cost of the rule.
//! 3. The operator rechecks every schema rule other than transition rules, because a stored object
//!    may predate a rule.
//! 4. Structs gain fields and enums gain variants, as those of k8s-openapi do. Every struct has a
//!    `Default` with the schema's defaults, so end a literal with `..Default::default()`, and a
//!    `match` with a wildcard arm.

pub mod conditions;
pub mod keys;
pub mod names;
pub mod v1alpha1;
pub mod zones;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use kube::CustomResourceExt as _;
pub use v1alpha1::{
    CrdbBackup, CrdbBackupSchedule, CrdbCluster, CrdbClusterSpec, CrdbClusterStatus, CrdbRestore,
    CrdbUser,
};

/// API group of every custom resource of this product.
pub const GROUP: &str = "crdb.dev";

/// The version that is served and stored.
pub const VERSION: &str = "v1alpha1";

impl CrdbCluster {
    /// Whether `spec.deletionProtection` is set and the release label does not lift it.
    pub fn is_protected(&self) -> bool {
        let release = self.metadata.labels.as_ref().and_then(|all| all.get(keys::LABEL_RELEASE));
        self.spec.deletion_protection && release.is_none_or(|value| value != "true")
    }

    /// Whether `spec.power` is Stopped, unless this is a site that goes on serving because its stop
    /// is deferred.
    pub fn is_powered_off(&self) -> bool {
        let mut sites = self.status.iter().flat_map(|status| &status.multi_cluster);
        self.spec.power == v1alpha1::Power::Stopped && !sites.any(|it| it.stop_deferred)
    }

    /// Whether the cluster starts from a backup that is not restored yet.
    pub fn awaits_restore(&self) -> bool {
        let restore = self.status.as_ref().and_then(|status| status.restore.as_ref());
        restore.is_some_and(|restore| restore.state.is_pending())
    }
}

/// Returns every CRD with its file name under `crds/`.
pub fn all_crds() -> Vec<(String, CustomResourceDefinition)> {
    let mut crds = [
        CrdbCluster::crd(),
        CrdbUser::crd(),
        CrdbBackup::crd(),
        CrdbBackupSchedule::crd(),
        CrdbRestore::crd(),
    ];
    for version in crds.iter_mut().flat_map(|crd| &mut crd.spec.versions) {
        if let Some(schema) = version.schema.as_mut().and_then(|s| s.open_api_v3_schema.as_mut()) {
            flow(schema);
            default_status(schema);
        }
    }
    crds.map(|crd| (format!("{}.yaml", crd.spec.names.plural), crd)).into()
}

/// Gives a new object a status that no generation matches. For kstatus, an object without a status
/// is ready.
fn default_status(schema: &mut JSONSchemaProps) {
    if let Some(status) = schema.properties.as_mut().and_then(|all| all.get_mut("status")) {
        status.default = Some(JSON(serde_json::json!({"observedGeneration": -1})));
    }
}

/// Joins the lines of each paragraph in the schema's descriptions. `kubectl explain` wraps text
/// itself and would also keep the line breaks of the source comments.
fn flow(schema: &mut JSONSchemaProps) {
    if let Some(text) = &mut schema.description {
        let paragraphs = text.split("\n\n");
        let paragraphs = paragraphs.map(|text| text.lines().collect::<Vec<_>>().join(" "));
        *text = paragraphs.collect::<Vec<_>>().join("\n\n");
    }
    schema.properties.iter_mut().flat_map(|properties| properties.values_mut()).for_each(flow);
    match &mut schema.items {
        Some(JSONSchemaPropsOrArray::Schema(items)) => flow(items),
        Some(JSONSchemaPropsOrArray::Schemas(items)) => items.iter_mut().for_each(flow),
        None => {}
    }
    if let Some(JSONSchemaPropsOrBool::Schema(values)) = &mut schema.additional_properties {
        flow(values);
    }
}
