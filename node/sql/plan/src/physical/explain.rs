//! Formatting of plans for EXPLAIN.

use std::collections::HashMap;

use crdb_sql_expr::program::Aggregation;
use crdb_sql_expr::{AggCall, Expr};

use super::{
    Access, Join, JoinKind, JoinStrategy, LateralJoin, Plan, QueryPlan, Scan, SetKind, SlotPlan,
    StatementPlan,
};

const PUSHED_DOWN: &str = "pushed down: ";

/// Whether a line of an EXPLAIN applies only in sessions that push work down to the replicas.
/// Plans are shared between sessions, so the others omit such lines.
pub fn describes_pushdown(line: &str) -> bool {
    line.trim_start().starts_with(PUSHED_DOWN)
}

/// The numbers of rows that the operators of a statement have returned, and of bytes that they have
/// spilled.
#[derive(Debug, Default)]
pub struct Profile {
    rows: HashMap<usize, u64>,
    spilled: HashMap<usize, u64>,
    /// The spilled bytes of the operators that are still running.
    unclaimed: u64,
}

impl Profile {
    /// Counts rows for the plan node at `address`.
    pub fn add(&mut self, address: usize, rows: usize) {
        *self.rows.entry(address).or_default() += rows as u64;
    }

    /// Counts bytes that the running operator has spilled.
    pub fn add_spill(&mut self, bytes: usize) {
        self.unclaimed += bytes as u64;
    }

    pub fn unclaimed_spill(&self) -> u64 {
        self.unclaimed
    }

    /// Assigns to a plan node the bytes that were spilled since [`Self::unclaimed_spill`] returned
    /// `before`, apart from those that its inputs have claimed. Address 0 is an operator without a
    /// node, whose bytes go to its parent.
    pub fn claim_spill(&mut self, address: usize, before: u64) {
        if address != 0 && self.unclaimed > before {
            *self.spilled.entry(address).or_default() += self.unclaimed - before;
            self.unclaimed = before;
        }
    }
}

impl Plan {
    /// Returns the address that identifies the node in a [`Profile`].
    pub fn address(&self) -> usize {
        match self {
            Self::Scan(scan) => std::ptr::from_ref(&**scan).addr(),
            other => std::ptr::from_ref(other).addr(),
        }
    }
}

/// The lines of an EXPLAIN under construction.
struct Output<'a> {
    lines: Vec<String>,
    /// The row counts of EXPLAIN ANALYZE.
    profile: Option<&'a Profile>,
    /// The work of its parent that the next node can push down, if it is a scan.
    parent: ParentWork,
    /// Whether the current node runs for each row of an outer query. Its scans are then cached
    /// before they are filtered, so they push nothing down.
    is_correlated: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ParentWork {
    #[default]
    Nothing,
    Limit,
    Count,
    Aggregation,
}

fn line(out: &mut Output<'_>, depth: usize, text: &str) {
    let lead =
        if depth == 0 { String::new() } else { format!("{}└── ", "    ".repeat(depth - 1)) };
    out.lines.push(format!("{lead}• {text}"));
}

fn detail(out: &mut Output<'_>, depth: usize, text: &str) {
    out.lines.push(format!("{}  {text}", "    ".repeat(depth)));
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
    fn explain(&self, depth: usize, out: &mut Output<'_>, is_lookup: bool) {
        let primary = format!("table: {}@{}", self.table.name, self.table.primary.name);
        let name = match &self.access {
            Access::Union(_) => "index union",
            _ if self.is_index_join() => "index join",
            _ => return self.explain_read(depth, out, is_lookup, true),
        };
        line(out, depth, name);
        detail(out, depth, &primary);
        self.explain_rows(depth, out, is_lookup);
        match &self.access {
            Access::Union(branches) => {
                branches.iter().for_each(|it| it.explain(depth + 1, out, false))
            }
            _ => self.explain_read(depth + 1, out, is_lookup, false),
        }
    }

    /// Describes the read of the scan's index. With `is_whole`, it is all that the scan does.
    fn explain_read(&self, depth: usize, out: &mut Output<'_>, is_lookup: bool, is_whole: bool) {
        line(out, depth, if self.reverse { "revscan" } else { "scan" });
        let index = self.index().map_or(&self.table.primary.name, |it| &it.layout.desc.name);
        let partial =
            self.index().filter(|it| it.predicate.is_some()).map_or("", |_| " (partial index)");
        detail(out, depth, &format!("table: {}@{index}{partial}", self.table.name));
        let spans = match self.limit {
            _ if is_lookup => "lookups by the join keys".to_owned(),
            Some(_) if self.constraint.is_full() => "LIMITED SCAN".to_owned(),
            _ => self.constraint.describe(self.key_space()),
        };
        detail(out, depth, &format!("spans: {spans}"));
        if let Some(partitions @ 2..) = self.index().map(|it| it.layout.prefixes.len()) {
            let pruned = if self.partition_constraint.is_some() { "at most " } else { "" };
            detail(out, depth, &format!("fan-out: {pruned}{partitions} partition(s)"));
        }
        if self.constraint.fans_out() {
            let values = self.table.primary.partitioning.prefixes.len();
            let columns = self.table.column_names(self.table.implicit_key());
            detail(out, depth, &format!("fan-out: {values} partition value(s) of ({columns})"));
        }
        if self.tries_local_first() {
            detail(out, depth, "locality optimized: local partitions first");
        }
        if is_whole {
            self.explain_rows(depth, out, is_lookup);
        }
    }

    fn explain_rows(&self, depth: usize, out: &mut Output<'_>, is_lookup: bool) {
        if self.filter.is_some() {
            detail(out, depth, "filter: on each row");
        }
        if self.table.elements.statistics.is_some() && !is_lookup {
            detail(out, depth, &format!("estimated row count: {:.0}", self.estimated_rows()));
        }
    }

    fn explain_pushdown(&self, depth: usize, out: &mut Output<'_>, parent: ParentWork) {
        let mut parts = Vec::new();
        if let Some(pushdown) = self.pushdown(None).filter(|_| parent != ParentWork::Count) {
            let has_filter = !pushdown.conditions.is_empty();
            let filter = if pushdown.has_whole_filter { "filter" } else { "part of the filter" };
            parts.extend(has_filter.then_some(filter));
            parts.extend(pushdown.projection.map(|_| "columns"));
            let can_limit = has_filter && pushdown.has_whole_filter && self.lock.is_none();
            parts.extend((can_limit && parent == ParentWork::Limit).then_some("limit"));
        }
        parts.extend((parent == ParentWork::Aggregation).then_some("aggregation"));
        if !parts.is_empty() && !out.is_correlated {
            detail(out, depth, &format!("{PUSHED_DOWN}{}", parts.join(", ")));
        }
    }
}

impl Join {
    fn explain(&self, depth: usize, out: &mut Output<'_>) {
        let how = match self.merge_keys() {
            _ if self.keys.is_empty() => "cross join",
            _ if self.strategy == JoinStrategy::Lookup => "lookup join",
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
        self.right.explain_as(depth + 1, out, self.strategy == JoinStrategy::Lookup);
    }
}

impl LateralJoin {
    fn explain(&self, depth: usize, out: &mut Output<'_>) {
        let kind = if self.keeps_left { " (left outer)" } else { "" };
        line(out, depth, &format!("apply join{kind}"));
        self.left.explain(depth + 1, out);
        self.right.explain_correlated(depth + 1, out);
    }
}

impl Plan {
    fn explain_correlated(&self, depth: usize, out: &mut Output<'_>) {
        let was_correlated = std::mem::replace(&mut out.is_correlated, true);
        self.explain(depth, out);
        out.is_correlated = was_correlated;
    }

    /// Returns the work of this node that its input can push down. `parent` is that of its parent.
    fn work_for_input(&self, parent: ParentWork) -> ParentWork {
        match self {
            Self::Limit { limit: Some(_), .. } => ParentWork::Limit,
            Self::Project { .. } if parent == ParentWork::Limit => ParentWork::Limit,
            Self::Aggregate { input, groups, aggs } => match &**input {
                _ if input.countable_scan(groups, aggs).is_some() => ParentWork::Count,
                Self::Scan(scan) => match scan.pushdown(Some(Aggregation { groups, aggs })) {
                    Some(pushdown) if pushdown.aggregation.is_some() => ParentWork::Aggregation,
                    _ => ParentWork::Nothing,
                },
                _ => ParentWork::Nothing,
            },
            _ => ParentWork::Nothing,
        }
    }

    fn explain(&self, depth: usize, out: &mut Output<'_>) {
        self.explain_as(depth, out, false);
    }

    /// Like [`Self::explain`]. With `is_lookup`, the plan is the right side of a lookup join.
    fn explain_as(&self, depth: usize, out: &mut Output<'_>, is_lookup: bool) {
        let first = out.lines.len();
        crdb_value::stack::maybe_grow(|| self.explain_node(depth, out, is_lookup));
        let Some(profile) = out.profile else { return };
        let kibibytes = |bytes: &u64| format!("spilled to disk: {} KiB", bytes.div_ceil(1024));
        let spilled = profile.spilled.get(&self.address()).map(kibibytes);
        let rows = profile.rows.get(&self.address()).map(|it| format!("actual row count: {it}"));
        for text in spilled.into_iter().chain(rows) {
            detail(out, depth, &text);
            out.lines.get_mut(first + 1..).unwrap_or_default().rotate_right(1);
        }
    }

    fn explain_node(&self, depth: usize, out: &mut Output<'_>, is_lookup: bool) {
        let (next, parent) = (depth + 1, out.parent);
        out.parent = self.work_for_input(parent);
        let mut over = |name: &str, inputs: &[&Self]| {
            line(out, depth, name);
            inputs.iter().for_each(|input| input.explain(next, out));
        };
        match self {
            Self::Values(rows) => {
                line(out, depth, "values");
                detail(out, depth, &format!("size: {} row(s)", rows.len()));
            }
            Self::Scan(scan) if is_lookup => scan.explain(depth, out, true),
            Self::Scan(scan) => {
                scan.explain(depth, out, false);
                scan.explain_pushdown(depth, out, parent);
            }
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
            Self::Expand { input, sets, .. } => {
                over(&format!("expand to {} grouping sets", sets.len()), &[input])
            }
            Self::Barrier(input) => over("security barrier", &[input]),
            Self::Ordinality(input) => over("ordinality", &[input]),
            Self::Enclosing { input, .. } => input.explain(depth, out),
            Self::Recursive(it) => over("recursive cte", &[&it.first, &it.step]),
            Self::WorkTable(_) => over("work table", &[]),
            Self::Window { input, .. } => over("window", &[input]),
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
            Self::Shared { number, plan } if matches!(&**plan, Self::Values(it) if it.is_empty()) =>
            {
                over(&format!("rows of WITH query {number}"), &[]);
            }
            Self::Shared { number, plan } => {
                line(out, depth, &format!("rows of WITH query {number}, read once"));
                plan.explain(next, out);
            }
            Self::Apply { input, items } => {
                line(out, depth, "apply");
                input.explain(next, out);
                for plan in items.iter().filter_map(|item| item.plan()) {
                    plan.explain_correlated(next, out);
                }
            }
        }
    }
}

impl QueryPlan {
    fn explain(&self, depth: usize, out: &mut Output<'_>) {
        self.root.explain(depth, out);
        explain_slots(&self.slots, depth, out);
    }
}

fn explain_slots(slots: &[SlotPlan], depth: usize, out: &mut Output<'_>) {
    for (i, slot) in slots.iter().enumerate() {
        line(out, depth, &format!("subquery {}", i + 1));
        slot.plan.explain(depth + 1, out);
    }
}

impl StatementPlan {
    /// Returns the lines of the EXPLAIN output.
    pub fn explain(&self, profile: Option<&Profile>) -> Vec<String> {
        let lines = vec!["distribution: local".to_owned(), String::new()];
        let mut out = Output { lines, profile, parent: ParentWork::Nothing, is_correlated: false };
        self.explain_at(0, &mut out);
        out.lines
    }

    fn explain_at(&self, depth: usize, out: &mut Output<'_>) {
        match self {
            Self::Query(query) => query.explain(depth, out),
            Self::Insert(insert) => {
                line(out, depth, "insert");
                detail(out, depth, &format!("into: {}", insert.table.name));
                insert.query.explain(depth + 1, out);
            }
            Self::Update(update) => {
                line(out, depth, "update");
                detail(out, depth, &format!("table: {}", update.table.name));
                update.query.explain(depth + 1, out);
            }
            Self::Delete(delete) => {
                line(out, depth, "delete");
                detail(out, depth, &format!("from: {}", delete.table.name));
                delete.query.explain(depth + 1, out);
            }
            Self::Staged(staged) => {
                for part in &staged.parts {
                    if let Some(number) = part.number {
                        line(out, depth, &format!("WITH query {number}"));
                    }
                    let depth = depth + usize::from(part.number.is_some());
                    part.plan.explain_at(depth, out);
                    explain_slots(&part.slots, depth, out);
                }
            }
            Self::Explain(lines) => out.lines.extend(lines.iter().cloned()),
            Self::ExplainAnalyze(plan) => plan.explain_at(depth, out),
            Self::Utility => line(out, depth, "utility statement"),
        }
    }
}
