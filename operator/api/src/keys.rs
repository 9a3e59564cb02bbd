//! Label, annotation and field manager names.
//!
//! Selector labels are minimal and never carry a version: they can never change once an object
//! exists.

use std::collections::BTreeMap;

use crate::v1alpha1::LoadBalancerType;
pub use crate::v1alpha1::{LABEL_TOPOLOGY_REGION, LABEL_TOPOLOGY_ZONE};

/// Name of the cluster an object belongs to.
pub const LABEL_CLUSTER: &str = "crdb.dev/cluster";
/// Pool of a slot.
pub const LABEL_POOL: &str = "crdb.dev/pool";
/// Number of a slot within its pool.
pub const LABEL_SLOT: &str = "crdb.dev/slot";
/// Zone of a node or a proxy.
pub const LABEL_ZONE: &str = "crdb.dev/zone";
/// The proxy implementation of a pod: `envoy` or `haproxy`.
pub const LABEL_PROXY: &str = "crdb.dev/proxy";
/// Name of the CrdbUser that a Secret was written for.
pub const LABEL_USER: &str = "crdb.dev/user";
/// Name of the CrdbBackupSchedule that created a CrdbBackup.
pub const LABEL_SCHEDULE: &str = "crdb.dev/schedule";
/// Name of the CrdbBackupSchedule whose drill created a scratch cluster.
pub const LABEL_DRILL: &str = "crdb.dev/drill";
/// A label that no pod has. A Service selects it to have no endpoints.
pub const LABEL_CLOSED: &str = "crdb.dev/closed";
/// The label that lifts an object's deletion protection when set to `true`.
pub const LABEL_RELEASE: &str = "crdb.dev/release";

/// Standard label: name of the application.
pub const LABEL_NAME: &str = "app.kubernetes.io/name";
/// Standard label: instance of the application, the cluster's name.
pub const LABEL_INSTANCE: &str = "app.kubernetes.io/instance";
/// Standard label: the component within the application.
pub const LABEL_COMPONENT: &str = "app.kubernetes.io/component";
/// Standard label: the controller that manages the object.
pub const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Standard label: the larger application.
pub const LABEL_PART_OF: &str = "app.kubernetes.io/part-of";

/// Value of [`LABEL_NAME`] on objects of a cluster.
pub const APP_NAME: &str = "crdb";
/// Value of [`LABEL_COMPONENT`] on a database node's objects.
pub const COMPONENT_NODE: &str = "node";
/// Value of [`LABEL_COMPONENT`] on the pods of proxies.
pub const COMPONENT_PROXY: &str = "proxy";
/// Value of [`LABEL_COMPONENT`] on the pod that checks the image of an upgrade.
pub const COMPONENT_PREFLIGHT: &str = "preflight";
/// Value of [`LABEL_COMPONENT`] on objects that concern the whole cluster.
pub const COMPONENT_CLUSTER: &str = "cluster";
/// Value of [`LABEL_MANAGED_BY`], and the field manager of everything but status.
pub const MANAGER: &str = "crdb-operator";
/// Field manager of the status.
pub const STATUS_MANAGER: &str = "crdb-operator/status";
/// Field manager of the kubectl plugin. It must not begin with `kubectl`: Flux takes over the
/// fields of all such managers, and then removes those that are not in Git.
pub const PLUGIN_MANAGER: &str = "crdb-plugin";

/// Hash of the user-visible inputs of a slot's pod.
pub const ANNOTATION_REVISION: &str = "crdb.dev/revision";
/// The version and image of a slot's pod, as REPOSITORY:VERSION with an optional @DIGEST. On a
/// volume claim, the release with which a cluster that adopts it starts.
pub const ANNOTATION_RELEASE: &str = "crdb.dev/image";
/// The value of spec.upgrade.restartRequest at the time a pod was created.
pub const ANNOTATION_RESTART: &str = "crdb.dev/restart-request";
/// Hash of the endpoints that a proxy's pod should have. A change makes the kubelet refresh the
/// pod's volumes at once, instead of within a minute or two.
pub const ANNOTATION_ENDPOINTS: &str = "crdb.dev/endpoints";
/// Hash of the certificates that a node's pod should have. Like [`ANNOTATION_ENDPOINTS`], it makes
/// the kubelet refresh the pod's volumes.
pub const ANNOTATION_CERTIFICATES: &str = "crdb.dev/certificates";
/// `https` on the pod of a node with certificates. The chart's PodMonitor picks its scheme by it.
pub const ANNOTATION_HTTP_SCHEME: &str = "crdb.dev/http-scheme";
/// The phase of a CA rotation, on the Secret of the CA.
pub const ANNOTATION_ROTATION_PHASE: &str = "crdb.dev/rotation-phase";
/// The Unix time at which all nodes had loaded the certificates of that phase.
pub const ANNOTATION_ROTATION_LOADED: &str = "crdb.dev/rotation-loaded";
/// The overlap in seconds that the request of the running rotation has asked for.
pub const ANNOTATION_ROTATION_OVERLAP: &str = "crdb.dev/rotation-overlap";
/// The Unix time at which all nodes had loaded a certificate with the cluster's name, while they
/// still accept others.
pub const ANNOTATION_NAMED: &str = "crdb.dev/named-at";
/// The rotation or renewal request that a Secret's certificate was made for.
pub const ANNOTATION_REQUEST: &str = "crdb.dev/request";
/// Cluster id of the store on a volume.
pub const ANNOTATION_CLUSTER_ID: &str = "crdb.dev/cluster-id";
/// Node id of the store on a volume.
pub const ANNOTATION_NODE_ID: &str = "crdb.dev/node-id";
/// UUID of the store on a volume.
pub const ANNOTATION_STORE_UUID: &str = "crdb.dev/store-uuid";
/// Membership of the node whose store is on a volume.
pub const ANNOTATION_MEMBERSHIP: &str = "crdb.dev/membership";
/// The declared size in bytes that a volume was last expanded to. A lower one replaces its node.
pub const ANNOTATION_SIZE: &str = "crdb.dev/size";
/// The names of the cluster settings that the operator has set, separated by commas.
pub const ANNOTATION_SETTINGS: &str = "crdb.dev/cluster-settings";
/// The use of TLS by the node of a volume: Disabled, Optional or Required. A cluster that adopts
/// the volume must not have less.
pub const ANNOTATION_SECURITY: &str = "crdb.dev/security";
/// The site of the node of a volume. A cluster that adopts the volume must declare the same.
pub const ANNOTATION_SITE: &str = "crdb.dev/site";
/// Marks the volumes of a cluster that starts from a backup, until that is restored.
pub const ANNOTATION_AWAITS_RESTORE: &str = "crdb.dev/awaits-restore";

/// The volume policy recorded when a node was decommissioned. Set only if the policy was `Delete`.
pub const ANNOTATION_DISPOSAL: &str = "crdb.dev/disposal";
/// Value of [`ANNOTATION_DISPOSAL`].
pub const DISPOSAL_DELETE: &str = "Delete";

/// The names of the CrdbUsers that may read their password from a Secret, separated by commas.
pub const ANNOTATION_PASSWORD_FOR: &str = "crdb.dev/password-for";
/// The names of the clusters whose backups and restores may use a Secret, separated by commas.
pub const ANNOTATION_BACKUP_FOR: &str = "crdb.dev/backup-for";
/// Marks the Secret of a CrdbUser whose password the operator generated.
pub const ANNOTATION_GENERATED: &str = "crdb.dev/generated-password";

/// The entry of a CrdbUser's Secret with the name of the SQL user.
pub const SECRET_USERNAME: &str = "username";
/// The entry of a CrdbUser's Secret with the password.
pub const SECRET_PASSWORD: &str = "password";
/// The entry of a CrdbUser's Secret with [`SECRET_KEY`] in PKCS #8 DER.
pub const SECRET_KEY_DER: &str = "tls.pk8";
/// The entry of a backup storage's Secret with the passphrase.
pub const SECRET_PASSPHRASE: &str = "passphrase";
/// The entry of a Secret with the trusted CAs.
pub const SECRET_CA: &str = "ca.crt";
/// The entry of a Secret with its certificate. In the Secret of the CA, the CA that signs.
pub const SECRET_CERTIFICATE: &str = "tls.crt";
/// The entry of a Secret with the key of [`SECRET_CERTIFICATE`].
pub const SECRET_KEY: &str = "tls.key";

/// Finalizer of a cluster whose volumes are deleted with it.
pub const FINALIZER_VOLUMES: &str = "crdb.dev/delete-volumes";
/// Finalizer of a CrdbUser whose SQL user is dropped with it.
pub const FINALIZER_USER: &str = "crdb.dev/drop-user";
/// Finalizer of a CrdbBackup or CrdbRestore whose job may be running.
pub const FINALIZER_JOB: &str = "crdb.dev/cancel-job";

/// The prefix of the operator's label and annotation keys. Users cannot add keys with it.
pub const RESERVED_PREFIX: &str = "crdb.dev/";

/// Labels that select every object of a cluster.
pub fn cluster_selector(cluster: &str) -> BTreeMap<String, String> {
    BTreeMap::from([
        (LABEL_NAME.to_owned(), APP_NAME.to_owned()),
        (LABEL_CLUSTER.to_owned(), cluster.to_owned()),
    ])
}

/// Labels that select the pods of a cluster's nodes.
pub fn node_selector(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = cluster_selector(cluster);
    labels.insert(LABEL_COMPONENT.to_owned(), COMPONENT_NODE.to_owned());
    labels
}

/// Labels that select the pods of a cluster's proxies, of any type.
pub fn proxy_selector(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = cluster_selector(cluster);
    labels.insert(LABEL_COMPONENT.to_owned(), COMPONENT_PROXY.to_owned());
    labels
}

/// Labels that select the pods which accept client connections for a load balancer type.
pub fn serving_selector(cluster: &str, type_: LoadBalancerType) -> BTreeMap<String, String> {
    let mut labels = node_selector(cluster);
    if type_ != LoadBalancerType::Service {
        labels.insert(LABEL_COMPONENT.to_owned(), COMPONENT_PROXY.to_owned());
        labels.insert(LABEL_PROXY.to_owned(), type_.key().to_owned());
    }
    labels
}

/// The labels of cluster-wide objects.
pub fn cluster_labels(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = cluster_selector(cluster);
    labels.insert(LABEL_COMPONENT.to_owned(), COMPONENT_CLUSTER.to_owned());
    labels.insert(LABEL_INSTANCE.to_owned(), cluster.to_owned());
    labels.insert(LABEL_MANAGED_BY.to_owned(), MANAGER.to_owned());
    labels.insert(LABEL_PART_OF.to_owned(), APP_NAME.to_owned());
    labels
}

/// The labels of one slot's objects.
pub fn slot_labels(cluster: &str, pool: &str, slot: u32) -> BTreeMap<String, String> {
    let mut labels = cluster_labels(cluster);
    labels.insert(LABEL_COMPONENT.to_owned(), COMPONENT_NODE.to_owned());
    labels.insert(LABEL_POOL.to_owned(), pool.to_owned());
    labels.insert(LABEL_SLOT.to_owned(), slot.to_string());
    labels
}

/// The label selector, in list-call syntax, for the objects that the operator manages in any
/// cluster.
pub fn managed_selector() -> String {
    format!("{LABEL_MANAGED_BY}={MANAGER},{LABEL_CLUSTER}")
}
