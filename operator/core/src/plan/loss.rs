//! The part of a plan that describes lost nodes.

use crdb_api::names::SlotName;

/// A node that is not expected to return without intervention.
#[derive(Clone, Debug, PartialEq)]
pub struct Loss {
    /// The lost node's id.
    pub node_id: u32,
    /// The node's current or former slot.
    pub slot: SlotName,
    /// Whether the node still occupies the slot.
    pub holds_slot: bool,
    /// Whether the policy says to decommission the node now.
    pub removed_by_policy: bool,
    /// The reason for the loss and the action that follows, for the status.
    pub message: String,
}

/// The text before and after the scheduler's message within a loss message.
pub(crate) const SCHEDULER: (&str, &str) = ("its pod is unschedulable (", "); ");

/// Strips the scheduler's messages from a loss message. They change whenever a machine is added or
/// removed.
pub(crate) fn strip_scheduler_messages(message: &str) -> String {
    let mut parts = message.split(SCHEDULER.0);
    let first = parts.next().unwrap_or_default().to_owned();
    let rest = parts.map(|part| part.split_once(SCHEDULER.1).map_or(part, |(_, rest)| rest));
    first + &rest.collect::<String>()
}
