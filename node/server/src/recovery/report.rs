//! The description of a plan for the person who has to confirm it.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::pretty::PrettySpan;
use crdb_keys::{Span, Timestamp, layout};

use super::info::table_of;
use super::plan::{Origin, Plan, PlannedRange};

/// The name of the system keys among the tables.
const SYSTEM: &str = "the catalog: schemas, users, zones, settings and jobs";

const CONSEQUENCES: &str = "\
A transaction may be left partly applied, so indexes and constraints may disagree with the rows.
A table that was truncated or rewritten since the oldest time above may lose ALL its rows.
The lost nodes can never rejoin, and applying the plan cannot be undone: copy the stores first.
";

impl Plan {
    /// Describes the plan: the nodes, the changed ranges, and the tables that may lose data.
    #[must_use]
    pub fn report(&self) -> String {
        let survivors: Vec<String> = self.survivors().map(|node| node.to_string()).collect();
        let lost = self.lost.iter().filter(|(_, node)| !node.removed).map(|(id, node)| {
            let address = if node.address.is_empty() { "address unknown" } else { &node.address };
            format!("n{id} ({})", address.escape_debug())
        });
        let lost: Vec<String> = lost.collect();
        let changed = || self.ranges.iter().filter(|planned| planned.origin != Origin::Kept);
        let mut text = format!(
            "Recovery plan {} for cluster {}\nSurvivors: {}\nLost nodes: {}\n",
            self.id(),
            self.cluster_id.escape_debug(),
            survivors.join(", "),
            if lost.is_empty() { "none".to_owned() } else { lost.join(", ") },
        );
        let title =
            format!("Ranges without a quorum, {} of {}", changed().count(), self.ranges.len());
        section(&mut text, &title, changed().map(range_line));
        section(&mut text, "Recent writes may be missing from", self.stale_lines());
        section(
            &mut text,
            "No survivor has these rows, and they will be DISCARDED",
            self.lost_lines(),
        );
        format!("{text}\n{CONSEQUENCES}")
    }

    /// Names each table with a recovered range, and the time up to which it is complete.
    fn stale_lines(&self) -> impl Iterator<Item = String> {
        let mut complete_until = BTreeMap::new();
        for planned in &self.ranges {
            let Origin::Replica { closed_nanos, .. } = planned.origin else { continue };
            let span = planned.range.span();
            let system = span.overlaps(&layout::system_span()).then_some(SYSTEM);
            for name in self.relations_in(&span).map(|(_, name)| name).chain(system) {
                let until = complete_until.entry(name).or_insert(closed_nanos);
                *until = closed_nanos.min(*until);
            }
        }
        complete_until.into_iter().map(|(name, nanos)| match nanos {
            0 => printable(name),
            _ => format!("{} (complete up to {})", printable(name), Timestamp::new(nanos, 0).utc()),
        })
    }

    /// Names each table that loses rows.
    fn lost_lines(&self) -> impl Iterator<Item = String> {
        let (lost, left): (Vec<_>, Vec<_>) = self.ranges.iter().partition(|it| it.loses_rows());
        let left = left.iter().flat_map(|it| self.relations_in(&it.range.span()));
        let partly_left: BTreeSet<u64> = left.map(|(id, _)| id).collect();
        let mut lines = BTreeSet::new();
        for span in lost.iter().map(|planned| planned.range.span()) {
            if self.relations_in(&span).next().is_none() {
                lines.insert(format!("{}, which has no known table", PrettySpan(&span)));
            }
            lines.extend(self.relations_in(&span).map(|(id, name)| {
                let part = if partly_left.contains(&id) { "part" } else { "all" };
                format!("{} ({part} of it)", printable(name))
            }));
        }
        lines.into_iter()
    }

    fn relations_in<'a>(&'a self, span: &Span) -> impl Iterator<Item = (u64, &'a str)> + use<'a> {
        let span = span.clone();
        let first = table_of(&span.start).unwrap_or_default();
        let all = self.relations.range(first..).map(|(id, name)| (*id, name.as_str()));
        all.take_while(move |(id, _)| layout::table_span(*id).overlaps(&span))
    }
}

fn range_line(planned: &PlannedRange) -> String {
    let (id, node) = (planned.range.id, planned.node().unwrap_or_default());
    let origin = match planned.origin {
        Origin::Replica { range_id, tail, outdated, quarantined, .. } => {
            let other = if range_id == id { String::new() } else { format!("r{range_id} on ") };
            let tail = if tail == 0 { String::new() } else { format!(", log tail of {tail}") };
            let outdated = if outdated { ", OUTDATED" } else { "" };
            let quarantined = if quarantined { ", QUARANTINED" } else { "" };
            format!("from {other}n{node}{tail}{outdated}{quarantined}")
        }
        Origin::Empty if planned.loses_rows() => format!("NO SURVIVOR, empty on n{node}"),
        Origin::Empty => format!("no survivor, rebuilt on n{node}"),
        Origin::Kept => "unchanged".to_owned(),
    };
    format!("r{id} {}: {origin}", PrettySpan(&planned.range.span()))
}

/// Appends a title and its lines to `text`, unless there are none.
fn section(text: &mut String, title: &str, lines: impl Iterator<Item = String>) {
    let lines: String = lines.map(|line| format!("  {line}\n")).collect();
    if !lines.is_empty() {
        text.push_str(&format!("\n{title}:\n{lines}"));
    }
}

/// Escapes the characters of a name that would control a terminal.
fn printable(name: &str) -> String {
    let escape = |c: char| if c.is_control() { c.escape_debug().to_string() } else { c.into() };
    name.chars().map(escape).collect()
}
