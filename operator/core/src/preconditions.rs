//! Preconditions that are checked again just before an irreversible deletion.
//!
//! A plan may rest on stale observations. The caller therefore reads the current state and passes
//! it to these functions, whose errors say which precondition failed.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::Membership;

use crate::observed::{MemberView, VolumeView};

/// Checks that a node is decommissioned and has no replicas.
pub fn check_decommissioned(
    node_id: u32,
    membership: Membership,
    replicas: u64,
) -> Result<(), String> {
    if membership == Membership::Decommissioned && replicas == 0 {
        return Ok(());
    }
    Err(format!("n{node_id} is {} and has {replicas} replicas", membership.as_str()))
}

/// Checks that no member occupies `slot`. The node `left` is exempt: it is known to be
/// decommissioned, even if the nodes' caches still list it as a member. So are its
/// predecessors in the slot, whose stores are gone.
pub fn check_vacant(
    slot: &SlotName,
    left: Option<u32>,
    members: &[MemberView],
) -> Result<(), String> {
    let here = members.iter().find(|node| {
        let found = SlotName::from_address(&slot.cluster, &node.address);
        found.as_ref() == Some(slot)
            && node.membership != Membership::Decommissioned
            && Some(node.node_id) > left
    });
    here.map_or(Ok(()), |node| Err(format!("n{} has joined in {slot}", node.node_id)))
}

/// Checks that a claim still has the planned UID, and is marked as the volume of the decommissioned
/// node and for deletion.
pub fn check_disposable(
    claim: &VolumeView,
    uid: &str,
    (node_id, store_uuid): (u32, &str),
    members: &[MemberView],
) -> Result<(), String> {
    if !members.iter().any(|node| node.node_id == node_id && node.store_uuid == store_uuid) {
        return Err(format!("the database does not know n{node_id} with store {store_uuid}"));
    }
    let mark = &claim.mark;
    let marked = mark.node_id == Some(node_id)
        && mark.store_uuid.as_deref() == Some(store_uuid)
        && mark.membership.as_deref() == Some(Membership::Decommissioned.as_str())
        && mark.disposal;
    if claim.uid != uid || !marked {
        return Err(format!("the claim is not the volume of n{node_id} any more"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crdb_api::names::RPC_PORT;
    use crdb_api::v1alpha1::Liveness;

    use super::*;

    #[test]
    fn a_slot_goes_with_the_node_that_left_and_not_with_the_next_one() {
        let slot = SlotName::new("prod", "a", 3);
        let node = |node_id: u32, membership: Membership| MemberView {
            node_id,
            address: format!("{}:{RPC_PORT}", slot.host("db")),
            store_uuid: format!("store-{node_id}"),
            version: String::new(),
            liveness: Liveness::Live,
            downtime: Duration::ZERO,
            membership,
            draining: false,
            replicas: 0,
            leases: 0,
            used_bytes: 0,
            damaged: false,
            faults: Default::default(),
        };
        use Membership::{Active, Decommissioned, Decommissioning};
        assert_eq!(check_vacant(&slot, Some(3), &[node(3, Decommissioned)]), Ok(()));
        // The membership that nodes report from their caches may be stale.
        assert_eq!(check_vacant(&slot, Some(3), &[node(3, Decommissioning)]), Ok(()));
        // A lost predecessor waits for this very removal before it is decommissioned.
        assert_eq!(
            check_vacant(&slot, Some(3), &[node(2, Active), node(3, Decommissioned)]),
            Ok(())
        );
        let joined = Err("n6 has joined in prod-a-3".to_owned());
        assert_eq!(
            check_vacant(&slot, Some(3), &[node(3, Decommissioned), node(6, Active)]),
            joined
        );
        assert_eq!(check_vacant(&slot, None, &[node(6, Active)]), joined);
    }
}
