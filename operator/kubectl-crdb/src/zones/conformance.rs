//! `kubectl crdb zones conformance`: reports whether data satisfies its placement constraints,
//! whether a copy was ever outside them, and how that was checked.

use std::process::ExitCode;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::PlacementState;
use crdb_proto::admin::{
    ConformanceRequest, ConformanceResponse, Residency, ResidencyEvent, ResidencyVerdict,
    ZoneConformance,
};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::declarations::Declarations;
use super::selection::Selection;
use crate::cluster::ClusterHandle;
use crate::failure::Failure;
use crate::output::{self, Output, write_stdout};
use crate::{style, tunnel};

/// Runs `zones conformance`.
pub(super) async fn run(
    handle: &ClusterHandle,
    selection: &Selection,
    with_history: bool,
) -> Result<ExitCode, Failure> {
    let request = ConformanceRequest { targets: Vec::new(), with_history };
    let declarations = Declarations::of(&handle.cluster, selection);
    let (mut report, unwritten) = tunnel::call_admin(handle, async |mut admin| {
        let unwritten = declarations.read_unwritten(&mut admin).await?;
        Ok(admin.conformance(request).await?.map(|report| (report, unwritten)))
    })
    .await?;
    let ineffective = [unwritten, declarations.overridden(&report.zones)].concat();
    report.zones.retain(|zone| selection.includes(&zone.name));
    if let (Some(target), [], []) = (&selection.target, &*report.zones, &*ineffective) {
        return Err(Failure::new(format!("{target} has no zone configuration of its own"))
            .hint("omit --target to see the zone that it inherits from"));
    }
    let doubts = PlacementDoubts { ineffective, ..PlacementDoubts::of(&handle.cluster) };
    write_stdout(&match selection.listing.output {
        Output::Json => output::json(&document(&report, &doubts))?,
        Output::Yaml => output::yaml(&document(&report, &doubts))?,
        Output::Name => report.zones.iter().map(|zone| format!("{}\n", zone.name)).collect(),
        Output::Table | Output::Wide => text(&report, &doubts),
    })?;
    let all_conform =
        doubts.ineffective.is_empty() && report.zones.iter().all(|zone| conforms(zone, &doubts));
    Ok(if all_conform { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The findings that the database cannot make: its verdicts rest on declared localities, and on the
/// configurations that it has.
#[derive(Default)]
struct PlacementDoubts {
    /// Descriptions of the nodes whose machine is outside their declared zone.
    misplaced: Vec<String>,
    /// The reasons why other machines could not be checked.
    unverified: Vec<String>,
    /// The objects whose declared constraints are not in effect.
    ineffective: Vec<String>,
}

impl PlacementDoubts {
    fn of(cluster: &CrdbCluster) -> PlacementDoubts {
        let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
        let mut doubts = PlacementDoubts::default();
        for placement in rows.filter_map(|row| row.placement.clone()) {
            match placement.state {
                PlacementState::Verified => {}
                PlacementState::Mismatch => doubts.misplaced.push(placement.message),
                PlacementState::Unverified => doubts.unverified.push(placement.message),
            }
        }
        doubts
    }

    /// Returns a zone's residency, without a verdict that a misplaced node may falsify.
    fn residency(&self, zone: &ZoneConformance) -> Option<Residency> {
        let mut residency = zone.residency.clone()?;
        let inside = [ResidencyVerdict::AlwaysInside, ResidencyVerdict::Inside];
        if !self.misplaced.is_empty() && inside.contains(&residency.verdict()) {
            residency.set_verdict(ResidencyVerdict::default());
            residency.summary = "a copy may be outside, because a node is misplaced".to_owned();
            residency.inside_since_nanos = 0;
        }
        Some(residency)
    }
}

/// Whether a zone is known to conform now. A removed zone is still checked until its rows are
/// garbage-collected.
fn conforms(zone: &ZoneConformance, doubts: &PlacementDoubts) -> bool {
    use ResidencyVerdict::{AlwaysInside, Inside, Unconstrained};
    let verdict = doubts.residency(zone).map(|residency| residency.verdict());
    let inside = matches!(verdict, Some(Unconstrained | AlwaysInside | Inside));
    let removed = zone.target.is_none() && zone.ranges.is_none();
    removed || (inside && zone.violations.is_empty())
}

/// Formats a timestamp in whole seconds, or returns `None` for 0.
fn time(nanos: u64) -> Option<String> {
    let second = i64::try_from(nanos / 1_000_000_000).ok().filter(|_| nanos > 0)?;
    Some(Timestamp::from_second(second).ok()?.to_string())
}

fn text(report: &ConformanceResponse, doubts: &PlacementDoubts) -> String {
    let mut text = String::new();
    for zone in &report.zones {
        let rows: Vec<Vec<String>> = detail_fields(zone, doubts)
            .into_iter()
            .map(|(label, fact)| vec![format!("  {label}:"), fact])
            .collect();
        text.push_str(&format!("{}\n{}\n", zone.name, style::table(None, &rows)));
    }
    text.extend(doubts.misplaced.iter().map(|it| format!("Misplaced: {it}\n")));
    text.extend(doubts.unverified.iter().map(|it| format!("Zone not verified: {it}\n")));
    text.extend(doubts.ineffective.iter().map(|it| format!("Declared, but not in effect: {it}\n")));
    let checked = time(report.checked_at_nanos).unwrap_or_default();
    format!("{text}Checked at {checked}. {}\n", report.method)
}

fn detail_fields(zone: &ZoneConformance, doubts: &PlacementDoubts) -> Vec<(&'static str, String)> {
    let total = zone.ranges.unwrap_or_default().total;
    let mut facts = vec![("Ranges", format!("{total}, {} to go", zone.ranges_to_go))];
    if zone.bytes > 0 {
        let [total, left] = [zone.bytes, zone.bytes_to_go].map(style::bytes);
        facts.push(("Size", format!("{total}, {left} to go")));
    }
    facts.extend(time(zone.applied_at_nanos).map(|at| ("Applied", at)));
    if !zone.unsatisfiable.is_empty() {
        facts.push(("Unsatisfiable", zone.unsatisfiable.clone()));
    }
    facts.extend(zone.violations.iter().map(|it| {
        let what = format!("{} {}", it.kind, it.constraint);
        (
            "Violation",
            format!("{} in {} ranges{}", what.trim(), it.ranges, format_range_ids(&it.range_ids)),
        )
    }));
    let explained = zone.violations.iter().filter(|it| !it.explanation.is_empty());
    facts.extend(explained.map(|it| ("Explanation", it.explanation.clone())));
    if let Some(residency) = doubts.residency(zone) {
        facts.push(("Residency", residency.summary.clone()));
        facts.extend(time(residency.recorded_since_nanos).map(|at| ("Recorded since", at)));
        facts.extend(time(residency.inside_since_nanos).map(|at| ("Inside since", at)));
        facts.extend(residency.history.iter().map(|event| ("History", event_line(event))));
    }
    facts
}

fn event_line(event: &ResidencyEvent) -> String {
    let from = time(event.from_nanos).unwrap_or_else(|| "the beginning".to_owned());
    let detail = event.detail.split_whitespace().collect::<Vec<_>>().join(" ");
    if event.kind == "change" {
        return format!("{from} change by {}: {detail}", event.actor);
    }
    let until = time(event.until_nanos).unwrap_or_else(|| "now".to_owned());
    format!("{from} to {until} {}: {detail}{}", event.kind, format_range_ids(&event.range_ids))
}

fn format_range_ids(range_ids: &[u64]) -> String {
    let names: Vec<String> = range_ids.iter().map(|id| format!("r{id}")).collect();
    if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) }
}

fn document(report: &ConformanceResponse, doubts: &PlacementDoubts) -> Value {
    let zones: Value = report.zones.iter().map(|zone| zone_document(zone, doubts)).collect();
    json!({
        "checkedTime": time(report.checked_at_nanos),
        "method": report.method,
        "zones": zones,
        "misplacedNodes": doubts.misplaced,
        "unverifiedMachines": doubts.unverified,
        "ineffectiveDeclarations": doubts.ineffective,
    })
}

fn zone_document(zone: &ZoneConformance, doubts: &PlacementDoubts) -> Value {
    let violations = zone.violations.iter().map(|it| {
        json!({
            "kind": it.kind, "constraint": it.constraint,
            "ranges": it.ranges, "rangeIDs": it.range_ids, "explanation": it.explanation,
        })
    });
    let residency = doubts.residency(zone).unwrap_or_default();
    let history = residency.history.iter().map(|it| {
        json!({
            "kind": it.kind, "from": time(it.from_nanos), "until": time(it.until_nanos),
            "actor": it.actor, "nodeID": it.node_id, "rangeIDs": it.range_ids, "detail": it.detail,
        })
    });
    json!({
        "target": zone.name,
        "conforms": conforms(zone, doubts),
        "ranges": zone.ranges.unwrap_or_default().total,
        "rangesToGo": zone.ranges_to_go,
        "bytes": zone.bytes,
        "bytesToGo": zone.bytes_to_go,
        "appliedTime": time(zone.applied_at_nanos),
        "unsatisfiable": zone.unsatisfiable,
        "violations": violations.collect::<Value>(),
        "residency": {
            "verdict": residency.verdict().as_str_name(),
            "summary": residency.summary,
            "recordedSince": time(residency.recorded_since_nanos),
            "insideSince": time(residency.inside_since_nanos),
            "history": history.collect::<Value>(),
        },
    })
}

#[cfg(test)]
mod tests {
    use crdb_proto::admin::ZoneTarget;
    use expect_test::expect;

    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

    #[test]
    fn an_open_gap_is_named_and_is_no_success() {
        let gap = ResidencyEvent {
            kind: "gap".to_owned(),
            from_nanos: 60_000_000_000,
            detail: "n3 does not answer".to_owned(),
            ..ResidencyEvent::default()
        };
        let summary = "a copy may be outside".to_owned();
        let zone = ZoneConformance {
            target: Some(ZoneTarget::default()),
            name: "DATABASE shop".to_owned(),
            bytes: 3 << 20,
            residency: Some(Residency { summary, history: vec![gap], ..Residency::default() }),
            ..ZoneConformance::default()
        };
        assert!(!conforms(&zone, &PlacementDoubts::default()));
        let (checked_at_nanos, method) = (90_000_000_000, "Each store was asked.".to_owned());
        let report = ConformanceResponse { zones: vec![zone], checked_at_nanos, method };
        expect![[r#"
            DATABASE shop
              Ranges:     0, 0 to go
              Size:       3.0MiB, 0B to go
              Residency:  a copy may be outside
              History:    1970-01-01T00:01:00Z to now gap: n3 does not answer

            Checked at 1970-01-01T00:01:30Z. Each store was asked.
        "#]]
        .assert_eq(&text(&report, &PlacementDoubts::default()));
    }

    #[test]
    fn a_misplaced_node_voids_the_verdict_that_all_copies_are_inside() {
        let mut residency = Residency::default();
        residency.set_verdict(ResidencyVerdict::AlwaysInside);
        let (target, residency) = (Some(ZoneTarget::default()), Some(residency));
        let zone = ZoneConformance { target, residency, ..ZoneConformance::default() };
        assert!(conforms(&zone, &PlacementDoubts::default()));
        let row = "nodeID: 2, placement: {state: Mismatch, message: prod-b-1 is elsewhere}, ";
        let doubts = PlacementDoubts::of(&from_yaml(&HEALTHY.replace("nodeID: 2, ", row)));
        assert!(!conforms(&zone, &doubts));
        let report = ConformanceResponse { zones: vec![zone], ..ConformanceResponse::default() };
        let text = text(&report, &doubts);
        assert!(text.contains("a copy may be outside") && text.contains("prod-b-1 is elsewhere"));
    }
}
