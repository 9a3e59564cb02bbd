//! The FullyReplicated and ConstraintsSatisfied conditions, which name the zones at fault.

use crdb_api::conditions::{CONSTRAINTS_SATISFIED, FULLY_REPLICATED, State};
use crdb_api::v1alpha1::{CrdbClusterStatus, ZoneState, ZoneStatus};

use super::inputs::ConditionUpdate;
use super::placement;
use crate::reason::Reason;

const NO_COUNTS: &str = "no node reported counts of ranges";

/// `dropped` is the number of under-replicated ranges that hold only dropped data.
pub(super) fn fully_replicated(status: &CrdbClusterStatus, dropped: u64) -> ConditionUpdate {
    let Some(ranges) = &status.ranges else {
        return (FULLY_REPLICATED, State::Unknown, Reason::Unknown, NO_COUNTS.to_owned());
    };
    if ranges.under_replicated + ranges.unavailable == 0 {
        let text = format!("{} ranges have all their replicas", ranges.total);
        return (FULLY_REPLICATED, State::True, Reason::AllReplicated, text);
    }
    // The total and the zones are counted at different moments, so one is made to fit the other.
    let in_zones: u64 = status.zone_configs.iter().map(|row| row.under_replicated).sum();
    let lacking = ranges.under_replicated.max(in_zones + dropped);
    let mut text = match lacking {
        0 => format!("{} of {} ranges are unavailable", ranges.unavailable, ranges.total),
        _ => format!("{lacking} of {} ranges lack replicas", ranges.total.max(lacking)),
    };
    let count =
        |row: &ZoneStatus| (row.under_replicated > 0).then(|| row.under_replicated.to_string());
    text.extend(list_findings(status, count).map(|zones| match lacking - in_zones {
        0 => format!(" ({zones})"),
        others => format!(" ({zones}; other zones: {others})"),
    }));
    text.extend((dropped > 0).then(|| {
        format!("; {dropped} of them hold dropped data, await garbage collection and block nothing")
    }));
    (FULLY_REPLICATED, State::False, Reason::UnderReplicated, text)
}

/// After a `read_error`, the zone rows are those of an earlier reconcile.
pub(super) fn constraints_satisfied(
    status: &CrdbClusterStatus,
    read_error: Option<&str>,
) -> ConditionUpdate {
    let update = |state, reason, text| (CONSTRAINTS_SATISFIED, state, reason, text);
    if let Some(text) = placement::mismatches(&status.node_rows) {
        return update(State::False, Reason::ZoneMismatch, text);
    }
    if let Some(text) = list_findings(status, unsatisfiable_reason) {
        return update(State::False, Reason::Unsatisfiable, text);
    }
    let Some(ranges) = &status.ranges else {
        return update(State::Unknown, Reason::Unknown, NO_COUNTS.to_owned());
    };
    if let Some(text) = list_findings(status, violations) {
        return update(State::False, Reason::Violating, text);
    }
    if ranges.constraint_violations > 0 {
        let text = "some replicas violate the constraints of their zone configurations";
        return update(State::False, Reason::Violating, text.to_owned());
    }
    let has_declarations = status.zone_configs.iter().any(|it| it.state != ZoneState::Undeclared);
    if let Some(error) = read_error.filter(|_| has_declarations) {
        let text = format!("cannot read the zone configurations: {error}");
        return update(State::Unknown, Reason::Unknown, text);
    }
    if let Some(text) = list_findings(status, unknown_reason) {
        return update(State::Unknown, Reason::Unknown, text);
    }
    let remarks =
        list_findings(status, |row| (!row.message.is_empty()).then(|| row.message.clone()));
    update(State::True, Reason::Satisfied, remarks.unwrap_or_default())
}

fn unsatisfiable_reason(row: &ZoneStatus) -> Option<String> {
    if row.state == ZoneState::Rejected {
        return Some(row.message.clone());
    }
    (!row.unsatisfiable.is_empty()).then(|| row.unsatisfiable.clone())
}

fn violations(row: &ZoneStatus) -> Option<String> {
    (!row.violations.is_empty()).then(|| row.violations.join(", "))
}

fn unknown_reason(row: &ZoneStatus) -> Option<String> {
    match (row.state, row.ranges_to_go) {
        (ZoneState::Pending, _) if row.message.is_empty() => Some("not written yet".to_owned()),
        (ZoneState::Pending, _) => Some(row.message.clone()),
        (ZoneState::Applied, None) => Some("not measured yet".to_owned()),
        _ => None,
    }
}

/// Lists `target: finding` for each zone that has a finding, or returns `None` if none has.
fn list_findings(
    status: &CrdbClusterStatus,
    finding: impl Fn(&ZoneStatus) -> Option<String>,
) -> Option<String> {
    let rows = status.zone_configs.iter();
    let found: Vec<String> =
        rows.filter_map(|row| Some(format!("{}: {}", row.target, finding(row)?))).collect();
    (!found.is_empty()).then(|| found.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zones_add_up_to_the_total() {
        let message = |lacking: u64, unavailable: u64, in_zone: u64| {
            let status = format!(
                "{{ranges: {{total: 10, underReplicated: {lacking}, unavailable: {unavailable}, \
                 constraintViolations: 0}}, \
                 zoneConfigs: [{{target: z, state: Applied, underReplicated: {in_zone}}}]}}"
            );
            fully_replicated(&serde_yaml::from_str(&status).unwrap(), 0).3
        };
        assert_eq!(message(0, 1, 7), "7 of 10 ranges lack replicas (z: 7)");
        assert_eq!(message(3, 0, 1), "3 of 10 ranges lack replicas (z: 1; other zones: 2)");
        assert_eq!(message(0, 2, 0), "2 of 10 ranges are unavailable");
    }

    #[test]
    fn earlier_rows_do_not_vouch_for_configurations_that_cannot_be_read() {
        let status =
            "{ranges: {total: 1, underReplicated: 0, unavailable: 0, constraintViolations: 0},
                       zoneConfigs: [{target: z, state: Applied, rangesToGo: 0}]}";
        let state = |error| constraints_satisfied(&serde_yaml::from_str(status).unwrap(), error).1;
        assert_eq!([None, Some("failed")].map(state), [State::True, State::Unknown]);
    }
}
