//! The Kubernetes objects of a slot: its StatefulSet, its pod and its volume claim.

use crdb_api::v1alpha1::Membership;

use super::failure::PodFailure;
use super::security_level::SecurityLevel;
use super::tls::NodeSecurity;
use crate::privilege::Privilege;
use crate::sites::SiteIdentity;

/// The volume claim template of a StatefulSet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimTemplate {
    /// The storage class, or `None` for the default one.
    pub class: Option<String>,
    /// The requested size, if it can be parsed.
    pub bytes: Option<u64>,
}

/// A slot's StatefulSet and pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SlotView {
    /// The StatefulSet's UID, used as the precondition for deleting it.
    pub uid: String,
    /// Revision of the StatefulSet's template.
    pub revision: String,
    /// The release annotation of the template. Empty if an earlier operator wrote it.
    pub release: String,
    /// The image in the pod template.
    pub image: String,
    /// The restart request in the pod template, or empty.
    pub restart: String,
    /// The security flags in the pod template.
    pub security: NodeSecurity,
    /// The site in the pod template.
    pub site: Option<SiteIdentity>,
    /// The privileges that the pod template uses.
    pub privileges: Vec<Privilege>,
    /// The node's locality in the pod template, or empty.
    pub locality: String,
    /// The volume claim template, or `None` for ephemeral storage.
    pub claim: Option<ClaimTemplate>,
    /// The StatefulSet's creation time in Unix seconds.
    pub created: i64,
    /// The slot's pod.
    pub pod: Option<PodView>,
    /// The API server's reason for refusing the pod, such as a quota or a policy.
    pub creation_error: Option<String>,
}

/// A slot's pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodView {
    /// The pod's UID, used as the precondition for deleting it.
    pub uid: String,
    /// The revision of the template from which the pod was created.
    pub revision: String,
    /// The release annotation of the pod. Empty if an earlier operator wrote its template.
    pub release: String,
    /// The pod's creation time in Unix seconds.
    pub created: i64,
    /// The time at which the pod last became Ready or unready, in Unix seconds.
    pub ready_changed: i64,
    /// The number of times that the node's container was restarted.
    pub restarts: u32,
    /// The restart request with which the pod was created, or empty.
    pub restart: String,
    /// The security flags with which the pod was created.
    pub security: NodeSecurity,
    /// The site with which the pod was created.
    pub site: Option<SiteIdentity>,
    /// The annotation that made the kubelet refresh the certificates, or empty.
    pub certificates_mark: String,
    /// The Kubernetes node on which the pod is scheduled.
    pub machine: Option<String>,
    /// The pod's IP address.
    pub ip: Option<String>,
    /// Whether the node's container runs.
    pub running: bool,
    /// Whether the node's container ever ran, so that ephemeral storage may hold data.
    pub ran: bool,
    /// Whether the node's container has not started within `Limits::pod_start_grace`.
    pub overdue: bool,
    /// Whether the StatefulSet's template has changed since the pod was created. Unlike the
    /// revision, this covers the operator's own settings, such as the registry.
    pub has_old_template: bool,
    /// Whether the pod is Ready.
    pub ready: bool,
    /// Whether the pod has been Ready for at least `Limits::min_ready`.
    pub stable: bool,
    /// Whether the pod is being deleted.
    pub terminating: bool,
    /// Whether the kubelet is unresponsive: it has not corrected the pod's Ready condition, or has
    /// not terminated the pod in time.
    pub kubelet_unresponsive: bool,
    /// The failure that keeps the pod from running, if any.
    pub failure: Option<PodFailure>,
}

/// A slot's volume claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeView {
    /// The claim's UID, used as the precondition for writing to it.
    pub uid: String,
    /// Whether a volume is bound to the claim.
    pub bound: bool,
    /// Whether the claim has never had a volume.
    pub never_bound: bool,
    /// The claim's creation time in Unix seconds.
    pub created: i64,
    /// Whether the claim's bound volume is gone.
    pub lost: bool,
    /// The provisioner's last error, if the claim is not bound.
    pub provisioning_error: Option<String>,
    /// The requested storage class.
    pub class: Option<String>,
    /// The requested size in bytes.
    pub requested: Option<u64>,
    /// The size of the bound volume in bytes.
    pub capacity: Option<u64>,
    /// The error of a pending expansion.
    pub resize_error: Option<String>,
    /// The time since which the file system waits to be expanded, in Unix seconds. Some drivers do
    /// that only when a pod starts.
    pub file_system_pending_since: Option<i64>,
    /// Whether the claim is being deleted.
    pub terminating: bool,
    /// Whether the claim still has the instance label of its StatefulSet's template.
    pub has_instance_label: bool,
    /// The operator's annotations on the claim.
    pub mark: VolumeMark,
}

impl VolumeView {
    /// Whether the volume may hold the store of a member.
    pub fn may_hold_member(&self) -> bool {
        !self.mark.is_abandoned()
    }
}

/// The annotations and labels with which the operator identifies the store on a volume claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeMark {
    /// The id of the cluster to which the store belongs.
    pub cluster_id: Option<String>,
    /// The id of the store's node.
    pub node_id: Option<u32>,
    /// The store's UUID.
    pub store_uuid: Option<String>,
    /// The node's last known membership, or [`NEVER_JOINED`].
    pub membership: Option<String>,
    /// Whether the claim has the cluster and slot labels.
    pub labelled: bool,
    /// Whether deletion of the claim is allowed.
    pub released: bool,
    /// Whether the policy said to delete the claim at the time its node was decommissioned.
    pub disposal: bool,
    /// The declared size that the volume was last expanded to, in bytes.
    pub size: Option<u64>,
    /// Whether the cluster starts from a backup that is not restored yet.
    pub awaits_restore: bool,
    /// The names of the cluster settings to reset once they leave the spec.
    pub settings: Vec<String>,
    /// The use of TLS by the store's node. Old operators may ignore it, and do not write it.
    pub security: Option<SecurityLevel>,
    /// The release with which an adoption starts. Old operators may ignore it, and do not write it.
    pub release: Option<String>,
    /// The site of the store's node. Old operators may ignore it, and do not write it.
    pub site: Option<String>,
}

/// The membership in the volume mark of a node that never joined the cluster.
pub const NEVER_JOINED: &str = "NeverJoined";

impl VolumeMark {
    /// Whether the volume's node was decommissioned or never joined.
    pub fn is_abandoned(&self) -> bool {
        let left = Membership::Decommissioned.as_str();
        self.membership.as_deref().is_some_and(|found| found == left || found == NEVER_JOINED)
    }
}
