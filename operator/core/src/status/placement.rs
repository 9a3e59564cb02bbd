//! Compares the zone of each pod's machine with the zone that its pool declares.
//!
//! The database knows only the declared locality. If the machine is elsewhere, replicas that seem
//! spread may share a zone, and rows that seem pinned may be outside their region.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{NodeRow, PlacementState, PlacementStatus};

use super::inputs::StatusInputs;

impl StatusInputs<'_> {
    /// Returns the placement of a slot's pod, if it is pinned and scheduled.
    pub(super) fn placement(&self, slot: &SlotName) -> Option<PlacementStatus> {
        let (key, declared) = self.desired.pool(&slot.pool)?.machine_label()?;
        let machine = self.pod(slot)?.machine.as_ref()?;
        let (state, message) = match self.observed.machines.get(machine)? {
            Err(error) => (PlacementState::Unverified, format!("machine {machine}: {error}")),
            Ok(labels) => match labels.get(key) {
                Some(found) if found == declared => (PlacementState::Verified, String::new()),
                found => {
                    let found = found.map_or(format!("no label {key}"), |it| format!("{key}={it}"));
                    let text = format!(
                        "{slot} is declared in {declared}, but its machine {machine} has {found}"
                    );
                    (PlacementState::Mismatch, text)
                }
            },
        };
        Some(PlacementStatus { state, message })
    }
}

/// Describes the nodes that run outside their zone, if there are any.
pub(super) fn mismatches(rows: &[NodeRow]) -> Option<String> {
    let found = messages(rows, PlacementState::Mismatch);
    let cure = "replace each such node with kubectl crdb replace, or correct its machine's label";
    (!found.is_empty()).then(|| format!("{}: {cure}", found.join("; ")))
}

/// Describes the first node whose zone could not be checked, if there is one.
pub(super) fn unverified(rows: &[NodeRow]) -> Option<String> {
    let first = messages(rows, PlacementState::Unverified).into_iter().next();
    first.map(|why| format!("the zones of the machines are not verified: {why}"))
}

fn messages(rows: &[NodeRow], state: PlacementState) -> Vec<&str> {
    let placements = rows.iter().filter_map(|row| row.placement.as_ref());
    placements.filter(|it| it.state == state).map(|it| it.message.as_str()).collect()
}
