//! The part of a plan that describes decommissions.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{DecommissionState, NodeDecommission};

/// A pending or running decommission.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedDecommission {
    /// The node's current or former slot.
    pub slot: SlotName,
    /// Whether the node still occupies the slot.
    pub holds_slot: bool,
    /// The node's id, or `None` if it never joined.
    pub node_id: Option<u32>,
    /// The origin of the decommission.
    pub cause: DecommissionCause,
    /// The reason why a surplus node is kept for now.
    pub kept: Option<String>,
    /// The current state.
    pub state: DecommissionState,
    /// The explanation of the state, for the status.
    pub message: String,
}

/// The origin of a decommission.
#[derive(Clone, Debug, PartialEq)]
pub enum DecommissionCause {
    /// An entry of spec.decommission.
    Listed(NodeDecommission),
    /// The node's pool has more nodes than the spec declares.
    Surplus,
    /// The node's volume has another class than the spec declares, or a larger size.
    Storage,
    /// The node is lost, and the loss policy removes it.
    Lost,
    /// A user started the decommission directly in the database.
    Database,
    /// The operator started the decommission, but the spec has stopped asking for it.
    Revoked,
}

impl PlannedDecommission {
    pub(crate) fn new(
        slot: SlotName,
        node_id: Option<u32>,
        cause: DecommissionCause,
    ) -> PlannedDecommission {
        let (state, message) = (DecommissionState::Preflight, String::new());
        PlannedDecommission { slot, holds_slot: true, node_id, cause, kept: None, state, message }
    }

    /// Whether the spec or the loss policy asks for the decommission.
    pub fn is_wanted(&self) -> bool {
        !matches!(self.cause, DecommissionCause::Database | DecommissionCause::Revoked)
    }

    /// Whether the spec asks for the node's removal without a replacement.
    pub(crate) fn shrinks_pool(&self) -> bool {
        match &self.cause {
            DecommissionCause::Listed(entry) => !entry.replace,
            cause => *cause == DecommissionCause::Surplus,
        }
    }

    /// Whether the operator, and not a direct call to the database, initiated the decommission.
    pub fn is_declared(&self) -> bool {
        self.cause != DecommissionCause::Database
    }

    /// Whether leases or replicas are moving, or the slot is being removed.
    pub fn is_moving(&self) -> bool {
        use DecommissionState::{DrainingLeases, MovingReplicas, RemovingSlot};
        matches!(self.state, DrainingLeases | MovingReplicas | RemovingSlot)
    }

    /// Whether the decommission advances without user action.
    pub fn is_in_progress(&self) -> bool {
        self.is_moving() || self.state == DecommissionState::Preflight
    }

    /// Returns the node's name for messages, such as `n2 (prod-a-2)`.
    pub fn name(&self) -> String {
        self.node_id.map_or_else(|| self.slot.to_string(), |id| format!("n{id} ({})", self.slot))
    }
}
