//! Formatting of plans for EXPLAIN.

use super::{Join, JoinKind, LateralJoin, Plan, QueryPlan, Scan, SetKind, StatementPlan};
use crate::expr::{AggCall, Expr};

fn line(out: &mut Vec<String>, depth: usize, text: &str) {
    let lead =
        if depth == 0 { String::new() } else { format!("{}└── ", "    ".repeat(depth - 1)) };
    out.push(format!("{lead}• {text}"));
}

fn detail(out: &mut Vec<String>, depth: usize, text: &str) {
    out.push(format!("{}  {text}", "    ".repeat(depth)));
}

/// Returns the name of the aggregation strategy.
fn grouping(input: &Plan, groups: &[Expr], aggs: &[AggCall]) -> &'static str {
    match input.is_grouped(Some(groups)) {
        _ if input.countable_scan(groups, aggs).is_some() => "count keys",
        _ if groups.is_empty() => "group (scalar)",
        true => "group (streaming)",
        false => "group (hash)",
    }
}

impl Scan {
    fn explain(&self, depth: usize, out: &mut Vec<String>) {
        line(out, depth, if self.reverse { "revscan" } else { "scan" });
        detail(out, depth, &format!("table: {}@{}", self.table.name, self.table.primary.name));
        let spans = match self.limit {
            Some(_) if self.constraint.is_full() => "LIMITED SCAN".to_owned(),
            _ => self.constraint.describe(&self.table),
        };
        detail(out, depth, &format!("spans: {spans}"));
        if self.constraint.fans_out() {
            let values = self.table.primary.partitioning.prefixes.len();
            let columns = self.table.column_names(self.table.implicit_key());
            detail(out, depth, &format!("fan-out: {values} partition value(s) of ({columns})"));
        }
        if self.filter.is_some() {
            detail(out, depth, "filter: on each row");
        }
    }
}

impl Join {
    fn explain(&self, depth: usize, out: &mut Vec<String>) {
        let how = match self.merge_keys() {
            _ if self.keys.is_empty() => "cross join",
            Some(_) => "merge join",
            None => "hash join",
        };
        let kind = match self.kind {
            JoinKind::Inner => "",
            JoinKind::Left => " (left outer)",
            JoinKind::Right => " (right outer)",
            JoinKind::Full => " (full outer)",
        };
        line(out, depth, &format!("{how}{kind}"));
        self.left.explain(depth + 1, out);
        self.right.explain(depth + 1, out);
    }
}

impl LateralJoin {
    fn explain(&self, depth: usize, out: &mut Vec<String>) {
        let kind = if self.keeps_left { " (left outer)" } else { "" };
        line(out, depth, &format!("apply join{kind}"));
        self.left.explain(depth + 1, out);
        self.right.explain(depth + 1, out);
    }
}

impl Plan {
    fn explain(&self, depth: usize, out: &mut Vec<String>) {
        let next = depth + 1;
        let mut over = |name: &str, inputs: &[&Self]| {
            line(out, depth, name);
            inputs.iter().for_each(|input| input.explain(next, out));
        };
        match self {
            Self::Values(rows) => {
                line(out, depth, "values");
                detail(out, depth, &format!("size: {} row(s)", rows.len()));
            }
            Self::Scan(scan) => scan.explain(depth, out),
            Self::Virtual(table) => {
                line(out, depth, "virtual table");
                detail(out, depth, &format!("table: {}.{}", table.schema, table.name));
            }
            Self::Show(plan) => {
                let show = &plan.show;
                line(out, depth, "show");
                detail(out, depth, &format!("statement: {show}"));
            }
            Self::Filter { input, .. } => over("filter", &[input]),
            Self::Project { input, .. } => over("render", &[input]),
            Self::ProjectSet { input, .. } => over("project set", &[input]),
            Self::Ordinality(input) => over("ordinality", &[input]),
            Self::Enclosing { input, .. } => input.explain(depth, out),
            Self::Recursive(it) => over("recursive cte", &[&it.first, &it.step]),
            Self::WorkTable(_) => over("work table", &[]),
            Self::Rank { input, .. } => over("window", &[input]),
            Self::Join(join) => join.explain(depth, out),
            Self::LateralJoin(join) => join.explain(depth, out),
            Self::Aggregate { input, groups, aggs } => {
                line(out, depth, grouping(input, groups, aggs));
                input.explain(next, out);
            }
            Self::Sort { input, keys } => {
                line(out, depth, "sort");
                detail(out, depth, &format!("keys: {}", keys.len()));
                input.explain(next, out);
            }
            Self::Limit { input, .. } => over("limit", &[input]),
            Self::Distinct { input, on } => {
                let streams = input.is_grouped(on.as_deref());
                line(out, depth, if streams { "distinct (streaming)" } else { "distinct (hash)" });
                input.explain(next, out);
            }
            Self::SetOp { kind, all, left, right } => {
                let name = match kind {
                    SetKind::Union => "union",
                    SetKind::Intersect => "intersect",
                    SetKind::Except => "except",
                };
                line(out, depth, &format!("{name}{}", if *all { " all" } else { "" }));
                left.explain(next, out);
                right.explain(next, out);
            }
            Self::Shared { number, plan } => {
                line(out, depth, &format!("rows of WITH query {number}, read once"));
                plan.explain(next, out);
            }
            Self::Apply { input, items } => {
                line(out, depth, "apply");
                input.explain(next, out);
                for plan in items.iter().filter_map(|item| item.plan()) {
                    plan.explain(next, out);
                }
            }
        }
    }
}

impl QueryPlan {
    fn explain(&self, depth: usize, out: &mut Vec<String>) {
        self.root.explain(depth, out);
        for (i, slot) in self.slots.iter().enumerate() {
            line(out, depth, &format!("subquery {}", i + 1));
            slot.plan.explain(depth + 1, out);
        }
    }
}

impl StatementPlan {
    /// Returns the lines of the EXPLAIN output.
    pub(crate) fn explain(&self) -> Vec<String> {
        let mut out = vec!["distribution: local".to_owned(), String::new()];
        match self {
            Self::Query(query) => query.explain(0, &mut out),
            Self::Insert(insert) => {
                line(&mut out, 0, "insert");
                detail(&mut out, 0, &format!("into: {}", insert.table.name));
                insert.query.explain(1, &mut out);
            }
            Self::Update(update) => {
                line(&mut out, 0, "update");
                detail(&mut out, 0, &format!("table: {}", update.table.name));
                update.query.explain(1, &mut out);
            }
            Self::Delete(delete) => {
                line(&mut out, 0, "delete");
                detail(&mut out, 0, &format!("from: {}", delete.table.name));
                delete.query.explain(1, &mut out);
            }
            Self::Explain(lines) => out.extend(lines.iter().cloned()),
            Self::Utility => line(&mut out, 0, "utility statement"),
        }
        out
    }
}
