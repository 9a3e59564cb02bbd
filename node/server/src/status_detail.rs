//! Typed details of failed calls, so that nobody parses message texts.

use crdb_proto::admin::ErrorDetail;
use prost::Message as _;
use tonic::{Code, Status};

/// The called belongs to no cluster yet.
pub const NOT_INITIALIZED: &str = "NotInitialized";
/// The called belongs to a cluster, and has not opened its store yet.
pub const STARTING: &str = "Starting";
/// `Init` on a cluster that exists.
pub const ALREADY_INITIALIZED: &str = "AlreadyInitialized";
/// The cluster is being made at this moment; the same call succeeds or fails for good later.
pub const INIT_IN_PROGRESS: &str = "InitInProgress";
/// The caller belongs to another cluster.
pub const OTHER_CLUSTER: &str = "OtherCluster";
/// The caller asked itself, under another name of its own.
pub const CALLER_IS_ADDRESSEE: &str = "CallerIsAddressee";
/// The binary of the caller cannot run the version of the cluster.
pub const OTHER_VERSION: &str = "OtherVersion";
/// The caller's node was decommissioned.
pub const REMOVED: &str = "Removed";
/// The caller's number belongs to another store.
pub const OTHER_STORE: &str = "OtherStore";
/// There is no such node.
pub const UNKNOWN_NODE: &str = "UnknownNode";
/// There is no such range.
pub const UNKNOWN_RANGE: &str = "UnknownRange";
/// There is no such database, table or built-in zone.
pub const UNKNOWN_OBJECT: &str = "UnknownObject";
/// The zone configuration is managed by somebody else.
pub const ZONE_NOT_OWNED: &str = "ZoneNotOwned";
/// The membership of a node cannot change in this way.
pub const NOT_DECOMMISSIONING: &str = "NotDecommissioning";
/// Nodes left or came back since the caller looked.
pub const GENERATION_CHANGED: &str = "GenerationChanged";
/// Nodes that a decommission counts on went down since its preflight; the blockers name them.
pub const DECOMMISSION_REFUSED: &str = "DecommissionRefused";
/// The node still holds what would be lost with it; the blockers name it.
pub const REPLICAS_LEFT: &str = "ReplicasLeft";
/// A value of the request is not valid.
pub const INVALID_ARGUMENT: &str = "InvalidArgument";

/// A failed call with its typed detail.
#[must_use]
pub fn status(code: Code, reason: &str, message: &str, cluster_id: &str) -> Status {
    let cluster_id = cluster_id.to_owned();
    detailed(code, reason, message, ErrorDetail { cluster_id, ..ErrorDetail::default() })
}

/// A call that failed because of what is in its way.
#[must_use]
pub fn blocked(reason: &str, message: &str, blockers: Vec<String>) -> Status {
    let detail = ErrorDetail { blockers, ..ErrorDetail::default() };
    detailed(Code::FailedPrecondition, reason, message, detail)
}

fn detailed(code: Code, reason: &str, message: &str, detail: ErrorDetail) -> Status {
    let (reason, text) = (reason.to_owned(), message.to_owned());
    let detail = ErrorDetail { reason, message: text, ..detail };
    Status::with_details(code, message, detail.encode_to_vec().into())
}

/// The typed detail of a failed call, if it has one.
#[must_use]
pub fn detail(status: &Status) -> Option<ErrorDetail> {
    if status.details().is_empty() {
        return None;
    }
    ErrorDetail::decode(status.details()).ok()
}

/// The answer of a node that belongs to no cluster yet.
#[must_use]
pub fn not_initialized() -> Status {
    status(Code::FailedPrecondition, NOT_INITIALIZED, "node is not initialized", "")
}
