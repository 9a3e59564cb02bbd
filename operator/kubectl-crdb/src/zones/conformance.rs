//! `kubectl crdb zones conformance`: reports whether data satisfies its placement constraints,
//! whether a copy was ever outside them, and how that was checked.

use std::process::ExitCode;

use crdb_proto::admin::{
    ConformanceRequest, ConformanceResponse, ResidencyEvent, ResidencyVerdict, ZoneConformance,
};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::selection::Selection;
use crate::cluster::ClusterHandle;
use crate::failure::Failure;
use crate::output::{self, Output, print};
use crate::{style, tunnel};

/// Runs `zones conformance`.
pub(super) async fn run(
    handle: &ClusterHandle,
    selection: &Selection,
    with_history: bool,
) -> Result<ExitCode, Failure> {
    let request = ConformanceRequest { targets: Vec::new(), with_history };
    let mut report =
        tunnel::call_admin(handle, async |mut admin| admin.conformance(request).await).await?;
    report.zones.retain(|zone| selection.includes(&zone.name));
    if let (Some(target), []) = (&selection.target, report.zones.as_slice()) {
        return Err(Failure::new(format!("{target} has no zone configuration of its own"))
            .hint("omit --target to see the zone that it inherits from"));
    }
    print(&match selection.listing.output {
        Output::Json => output::json(&document(&report))?,
        Output::Yaml => output::yaml(&document(&report))?,
        Output::Name => report.zones.iter().map(|zone| format!("{}\n", zone.name)).collect(),
        Output::Table | Output::Wide => text(&report),
    })?;
    Ok(if report.zones.iter().all(conforms) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Whether a zone is known to conform now. A removed zone is still checked until its rows are
/// garbage-collected.
fn conforms(zone: &ZoneConformance) -> bool {
    use ResidencyVerdict::{AlwaysInside, Inside, Unconstrained};
    let verdict = zone.residency.as_ref().map(|residency| residency.verdict());
    let inside = matches!(verdict, Some(Unconstrained | AlwaysInside | Inside));
    let removed = zone.target.is_none() && zone.ranges.is_none();
    removed || (inside && zone.violations.is_empty())
}

/// Formats a timestamp in whole seconds, or returns `None` for 0.
fn time(nanos: u64) -> Option<String> {
    let second = i64::try_from(nanos / 1_000_000_000).ok().filter(|_| nanos > 0)?;
    Some(Timestamp::from_second(second).ok()?.to_string())
}

fn text(report: &ConformanceResponse) -> String {
    let mut text = String::new();
    for zone in &report.zones {
        let rows: Vec<Vec<String>> = detail_fields(zone)
            .into_iter()
            .map(|(label, fact)| vec![format!("  {label}:"), fact])
            .collect();
        text.push_str(&format!("{}\n{}\n", zone.name, style::table(None, &rows)));
    }
    let checked = time(report.checked_at_nanos).unwrap_or_default();
    format!("{text}Checked at {checked}. {}\n", report.method)
}

fn detail_fields(zone: &ZoneConformance) -> Vec<(&'static str, String)> {
    let total = zone.ranges.unwrap_or_default().total;
    let mut facts = vec![("Ranges", format!("{total}, {} to go", zone.ranges_to_go))];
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
    if let Some(residency) = &zone.residency {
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

fn document(report: &ConformanceResponse) -> Value {
    let zones: Value = report.zones.iter().map(zone_document).collect();
    json!({"checkedTime": time(report.checked_at_nanos), "method": report.method, "zones": zones})
}

fn zone_document(zone: &ZoneConformance) -> Value {
    let violations = zone.violations.iter().map(|it| {
        json!({
            "kind": it.kind, "constraint": it.constraint,
            "ranges": it.ranges, "rangeIDs": it.range_ids,
        })
    });
    let residency = zone.residency.clone().unwrap_or_default();
    let history = residency.history.iter().map(|it| {
        json!({
            "kind": it.kind, "from": time(it.from_nanos), "until": time(it.until_nanos),
            "actor": it.actor, "nodeID": it.node_id, "rangeIDs": it.range_ids, "detail": it.detail,
        })
    });
    json!({
        "target": zone.name,
        "conforms": conforms(zone),
        "ranges": zone.ranges.unwrap_or_default().total,
        "rangesToGo": zone.ranges_to_go,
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
    use crdb_proto::admin::{Residency, ZoneTarget};
    use expect_test::expect;

    use super::*;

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
            residency: Some(Residency { summary, history: vec![gap], ..Residency::default() }),
            ..ZoneConformance::default()
        };
        assert!(!conforms(&zone));
        let (checked_at_nanos, method) = (90_000_000_000, "Each store was asked.".to_owned());
        let report = ConformanceResponse { zones: vec![zone], checked_at_nanos, method };
        expect![[r#"
            DATABASE shop
              Ranges:     0, 0 to go
              Residency:  a copy may be outside
              History:    1970-01-01T00:01:00Z to now gap: n3 does not answer

            Checked at 1970-01-01T00:01:30Z. Each store was asked.
        "#]]
        .assert_eq(&text(&report));
    }
}
