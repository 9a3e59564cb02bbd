//! The messages about slow nodes and faulty links.

use crdb_api::v1alpha1::NodeRow;

use crate::reason::Reason;

/// The maximum number of faults in a row or a message, which limits the size of the object.
pub(super) const FAULTS_MAX: usize = 4;

/// Returns the reason and message of Degraded, if a node is slow or has a faulty link.
pub(super) fn degraded(rows: &[NodeRow]) -> Option<(Reason, String)> {
    let mut faults: Vec<String> = rows.iter().filter_map(NodeRow::describe_slowness).collect();
    let reason = if faults.is_empty() { Reason::LinkFaulty } else { Reason::NodeSlow };
    faults.extend(rows.iter().flat_map(|row| row.link_faults.iter().cloned()));
    if faults.len() > FAULTS_MAX {
        faults.truncate(FAULTS_MAX);
        faults.push("status.nodeRows has more".to_owned());
    }
    (!faults.is_empty()).then(|| (reason, faults.join("; ")))
}

/// Removes the numbers of milliseconds from a message. They differ in each observation.
pub(super) fn strip_delays(message: &mut String) {
    let parts = message.split_inclusive(" ms").map(|part| match part.strip_suffix(" ms") {
        Some(start) => start.trim_end_matches(|c: char| c.is_ascii_digit()),
        None => part,
    });
    *message = parts.collect();
}
