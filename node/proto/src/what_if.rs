//! The text of a `WhatIf` response, which all its clients show alike.

use crate::admin::{RangeImpact, WhatIfResponse};

/// The columns of [`WhatIfResponse::rows`]. The last three are numbers.
pub const COLUMNS: [&str; 7] =
    ["database", "schema", "table", "effect", "ranges", "unavailable", "without_spare"];

/// Formats node ids as a list in a sentence, such as `n1, n2 and n3`.
#[must_use]
pub fn node_list(nodes: &[u32]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    match names.split_last() {
        Some((last, others @ [_, ..])) => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

impl WhatIfResponse {
    /// Returns a row for each affected table.
    #[must_use]
    pub fn rows(&self) -> Vec<[String; 7]> {
        let rows = self.tables.iter().map(|table| {
            let RangeImpact { ranges, unavailable, without_spare } =
                table.impact.unwrap_or_default();
            let effect = if unavailable > 0 { "loses quorum" } else { "loses spare" };
            let (database, schema, name) = (&table.database, &table.schema, &table.name);
            let cells: [&dyn ToString; 7] =
                [database, schema, name, &effect, &ranges, &unavailable, &without_spare];
            cells.map(ToString::to_string)
        });
        rows.collect()
    }

    /// Returns the effect on each database with a survival goal, and the caveats of the summary, as
    /// sentences.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(self.databases.iter().map(|it| {
            let RangeImpact { ranges, unavailable, .. } = it.impact.unwrap_or_default();
            let effect = match unavailable {
                0 => "would stay available".to_owned(),
                _ => format!("would lose {unavailable} of the {ranges} ranges that it needs"),
            };
            format!("Database {:?}, with {} survival, {effect}.", it.name, it.survival_goal)
        }));
        if !self.down_nodes.is_empty() {
            notes.push(format!("Down already, and counted: {}.", node_list(&self.down_nodes)));
        }
        if self.hidden_tables > 0 {
            let hidden = self.hidden_tables;
            notes.push(format!("Affected tables on which you have no privilege: {hidden}."));
        }
        if self.lagging_ranges > 0 {
            let count = self.lagging_ranges;
            notes.push(format!("Ranges that may stall until a replica has caught up: {count}."));
        }
        let silent = self.survey.iter().flat_map(|it| &it.silent_nodes).map(|it| it.node_id);
        let is_counted = |node: &u32| self.nodes.contains(node) || self.down_nodes.contains(node);
        let silent: Vec<u32> = silent.filter(|node| !is_counted(node)).collect();
        if !silent.is_empty() {
            let nodes = node_list(&silent);
            notes.push(format!("No report from {nodes}, so recent moves may be missing."));
        }
        if self.survey.as_ref().is_some_and(|survey| survey.unknown_spans > 0) {
            notes.push("Ranges that no reachable node knows count as unavailable.".to_owned());
        }
        notes
    }
}
