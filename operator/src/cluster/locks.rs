//! What is looked at once more before something goes that cannot be brought back.
//!
//! Pure. The picture that a plan rests on may be old: a pass that deletes reads anew, and these
//! judge what was read.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::Membership;

use super::observed::{MemberView, VolumeView};

/// Whether a node has left, and no range needs it; else why not.
pub(super) fn has_left(node_id: u32, membership: Membership, replicas: u64) -> Result<(), String> {
    if membership == Membership::Decommissioned && replicas == 0 {
        return Ok(());
    }
    Err(format!("n{node_id} is {} and has {replicas} replicas", membership.as_str()))
}

/// Whether no member has the place of a slot, but for `left`: of that one it is known that it has
/// left, also while the nodes still tell of it as a member.
pub(super) fn is_vacant(
    slot: &SlotName,
    left: Option<u32>,
    members: &[MemberView],
) -> Result<(), String> {
    let here = members.iter().find(|node| {
        let found = SlotName::from_address(&slot.cluster, &node.address);
        found.as_ref() == Some(slot)
            && node.membership != Membership::Decommissioned
            && Some(node.node_id) != left
    });
    here.map_or(Ok(()), |node| Err(format!("n{} has joined in {slot}", node.node_id)))
}

/// Whether a claim is the one that was seen, marked as the volume of a node that left, and meant to
/// be deleted with it.
pub(super) fn is_disposable(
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
            away: Duration::ZERO,
            membership,
            draining: false,
            replicas: 0,
            leases: 0,
            used_bytes: 0,
        };
        use Membership::{Active, Decommissioned, Decommissioning};
        assert_eq!(is_vacant(&slot, Some(3), &[node(3, Decommissioned)]), Ok(()));
        // What nodes tell from memory may be old.
        assert_eq!(is_vacant(&slot, Some(3), &[node(3, Decommissioning)]), Ok(()));
        let joined = Err("n6 has joined in prod-a-3".to_owned());
        assert_eq!(is_vacant(&slot, Some(3), &[node(3, Decommissioned), node(6, Active)]), joined);
        assert_eq!(is_vacant(&slot, None, &[node(6, Active)]), joined);
    }
}
