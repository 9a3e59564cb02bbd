//! The admin call that bootstraps a cluster.

use std::time::Duration;

use crdb_proto::admin::InitResponse;
use tokio::sync::oneshot;
use tonic::{Code, Status};

use super::errors::invalid;
use crate::clock::elapsed;
use crate::formation::InitRefusal;
use crate::node::forming::Forming;
use crate::node::member::MemberSlot;
use crate::status_detail::{ALREADY_INITIALIZED, INIT_IN_PROGRESS, status};

/// The time that an `init` call waits for the outcome of the bootstrap.
const INIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Serves `Init`: bootstraps a cluster, with `cluster_id` unless that is empty. Repeating a call
/// with the same id succeeds.
pub(super) async fn init(
    forming: &Forming,
    slot: &MemberSlot,
    cluster_id: &str,
) -> Result<InitResponse, Status> {
    let wanted = match cluster_id {
        "" => None,
        id => match uuid::Uuid::parse_str(id) {
            Ok(id) => Some(id.to_string()),
            Err(_) => return Err(invalid(&format!("{id:?} is not a UUID"))),
        },
    };
    let (waiter, outcome) = oneshot::channel();
    let begun = forming.machine.lock().init(wanted.clone(), elapsed());
    match begun {
        Ok(actions) => {
            *forming.init_waiter.lock() = Some(waiter);
            if forming.actions.send(actions).await.is_err() {
                return Err(Status::unavailable("the node is stopping"));
            }
        }
        Err(refusal) => return on_refusal(slot, refusal, wanted.as_deref()),
    }
    let own = match tokio::time::timeout(INIT_TIMEOUT, outcome).await {
        Ok(Ok(Ok(()))) => slot.identity(),
        Ok(Ok(Err(refusal))) => return on_refusal(slot, refusal, wanted.as_deref()),
        Ok(Err(_)) | Err(_) => None,
    };
    let own = own.ok_or_else(|| {
        let text = "the outcome is not known yet; ask for the cluster's status";
        status(Code::Unavailable, INIT_IN_PROGRESS, text, "")
    })?;
    Ok(InitResponse { cluster_id: own.cluster_id.clone(), node_id: own.node_id.get() })
}

/// Converts a refusal to the response, which is a success if the wanted cluster exists already.
fn on_refusal(
    slot: &MemberSlot,
    refusal: InitRefusal,
    wanted: Option<&str>,
) -> Result<InitResponse, Status> {
    let text = refusal.to_string();
    match refusal {
        InitRefusal::AlreadyInitialized { cluster_id } => {
            let own = slot.identity().filter(|own| Some(own.cluster_id.as_str()) == wanted);
            match own {
                Some(own) => Ok(InitResponse { cluster_id, node_id: own.node_id.get() }),
                None => {
                    Err(status(Code::FailedPrecondition, ALREADY_INITIALIZED, &text, &cluster_id))
                }
            }
        }
        InitRefusal::InProgress(_) | InitRefusal::TooSlow | InitRefusal::RecentlyStarted(_) => {
            Err(status(Code::Unavailable, INIT_IN_PROGRESS, &text, ""))
        }
    }
}
