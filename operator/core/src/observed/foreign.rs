//! Slots whose volume holds a store of another cluster, as after a restore of the wrong snapshot.

use std::collections::BTreeMap;

use crdb_api::names::SlotName;

/// A slot that is left out of planning, because its volume belongs to another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignSlot {
    /// The id of the other cluster.
    pub cluster_id: String,
    /// The UID of the slot's StatefulSet, if it still has one.
    pub stateful_set: Option<String>,
}

/// Returns the slots that name another cluster than `ours`, provided that more slots name ours.
/// Otherwise it is unclear which data the user wants, and the plan halts.
pub(super) fn outvoted(
    ours: &str,
    mut cluster_ids: BTreeMap<SlotName, String>,
) -> BTreeMap<SlotName, String> {
    let all = cluster_ids.len();
    cluster_ids.retain(|_, id| id != ours);
    if cluster_ids.len() * 2 < all { cluster_ids } else { BTreeMap::new() }
}
