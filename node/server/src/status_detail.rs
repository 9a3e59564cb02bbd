//! Machine-readable reasons for failed gRPC calls, so that clients need not parse error messages.

use crdb_proto::admin::ErrorDetail;
use prost::Message as _;
use tonic::{Code, Status};

/// The called node belongs to no cluster yet.
pub const NOT_INITIALIZED: &str = "NotInitialized";
/// The called node belongs to a cluster, but has not opened its store yet.
pub const STARTING: &str = "Starting";
/// `Init` was called on an existing cluster.
pub const ALREADY_INITIALIZED: &str = "AlreadyInitialized";
/// The cluster is being bootstrapped; a later retry gets a definite result.
pub const INIT_IN_PROGRESS: &str = "InitInProgress";
/// The caller belongs to another cluster.
pub const OTHER_CLUSTER: &str = "OtherCluster";
/// The caller reached itself through another of its addresses.
pub const CALLER_IS_ADDRESSEE: &str = "CallerIsAddressee";
/// The binary of the caller cannot run the version of the cluster.
pub const OTHER_VERSION: &str = "OtherVersion";
/// The caller's node was decommissioned.
pub const REMOVED: &str = "Removed";
/// The caller's node id belongs to another store.
pub const OTHER_STORE: &str = "OtherStore";
/// There is no such node.
pub const UNKNOWN_NODE: &str = "UnknownNode";
/// There is no such range.
pub const UNKNOWN_RANGE: &str = "UnknownRange";
/// There is no such database, table or built-in zone.
pub const UNKNOWN_OBJECT: &str = "UnknownObject";
/// There is no such job.
pub const UNKNOWN_JOB: &str = "UnknownJob";
/// The job's status does not allow the command.
pub const JOB_COMMAND_REFUSED: &str = "JobCommandRefused";
/// The zone configuration is managed by another owner.
pub const ZONE_NOT_OWNED: &str = "ZoneNotOwned";
/// The requested membership transition is not allowed.
pub const NOT_DECOMMISSIONING: &str = "NotDecommissioning";
/// The cluster's membership changed since the caller's preflight.
pub const GENERATION_CHANGED: &str = "GenerationChanged";
/// Nodes that a decommission depends on went down since its preflight; the blockers name them.
pub const DECOMMISSION_REFUSED: &str = "DecommissionRefused";
/// The node still holds replicas; the blockers list them.
pub const REPLICAS_LEFT: &str = "ReplicasLeft";
/// The state of the cluster allows no finalization, or no hold.
pub const UPGRADE_REFUSED: &str = "UpgradeRefused";
/// A value of the request is not valid.
pub const INVALID_ARGUMENT: &str = "InvalidArgument";

/// Builds an error status with a machine-readable `reason`.
#[must_use]
pub fn status(code: Code, reason: &str, message: &str, cluster_id: &str) -> Status {
    let cluster_id = cluster_id.to_owned();
    with_detail(code, reason, message, ErrorDetail { cluster_id, ..ErrorDetail::default() })
}

/// Builds a `FailedPrecondition` status that lists the blockers of the operation.
#[must_use]
pub fn blocked(reason: &str, message: &str, blockers: Vec<String>) -> Status {
    let detail = ErrorDetail { blockers, ..ErrorDetail::default() };
    with_detail(Code::FailedPrecondition, reason, message, detail)
}

fn with_detail(code: Code, reason: &str, message: &str, detail: ErrorDetail) -> Status {
    let (reason, text) = (reason.to_owned(), message.to_owned());
    let detail = ErrorDetail { reason, message: text, ..detail };
    Status::with_details(code, message, detail.encode_to_vec().into())
}

/// Decodes the error detail of a status, if it has one.
#[must_use]
pub fn detail(status: &Status) -> Option<ErrorDetail> {
    if status.details().is_empty() {
        return None;
    }
    ErrorDetail::decode(status.details()).ok()
}

/// The error status of a node that belongs to no cluster yet.
#[must_use]
pub fn not_initialized() -> Status {
    status(Code::FailedPrecondition, NOT_INITIALIZED, "node is not initialized", "")
}
