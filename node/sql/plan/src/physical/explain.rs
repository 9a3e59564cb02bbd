//! The description of plans for EXPLAIN, as text or as JSON.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crdb_sql_expr::program::Aggregation;
use crdb_value::stack::maybe_grow;
use crdb_value::{Decimal, Json, Result, SqlError, SqlState};

use super::profile::{Profile, Work};
use super::query::{
    FallbackKind, Grouping, Join, JoinKind, JoinStrategy, LimitFallback, Plan, QueryPlan, SlotPlan,
};
use super::scan::{Access, Scan, ScanOrder};
use super::statement::StatementPlan;

/// The maximum depth of a plan in JSON, which is printed and dropped recursively.
const JSON_DEPTH_MAX: usize = 200;
/// The number of references that show the plan of a WITH query. All could be exponentially many.
const EXPANSIONS_MAX: usize = 4;

/// The description of one operator.
struct Operator {
    name: String,
    details: Vec<Detail>,
    inputs: Vec<Operator>,
}

/// A property of an operator.
enum Detail {
    Text(&'static str, String),
    /// A number with its label in text, and its key in JSON.
    Count(&'static str, &'static str, u64),
}

impl Operator {
    fn new(name: impl Into<String>, inputs: Vec<Self>) -> Self {
        Self { name: name.into(), details: Vec::new(), inputs }
    }

    fn with(mut self, label: &'static str, text: impl Into<String>) -> Self {
        self.details.push(Detail::Text(label, text.into()));
        self
    }

    fn depth(&self) -> usize {
        1 + self.inputs.iter().map(|it| maybe_grow(|| it.depth())).max().unwrap_or(0)
    }

    fn add_lines(&self, depth: usize, lines: &mut Vec<String>) {
        let lead =
            depth.checked_sub(1).map(|it| format!("{}└── ", "    ".repeat(it))).unwrap_or_default();
        lines.push(format!("{lead}• {}", self.name));
        lines.extend(
            self.details.iter().map(|it| format!("{}  {}", "    ".repeat(depth), it.line())),
        );
        self.inputs.iter().for_each(|input| maybe_grow(|| input.add_lines(depth + 1, lines)));
    }

    fn json(&self) -> BTreeMap<String, Json> {
        let mut object: BTreeMap<_, _> = self.details.iter().map(Detail::member).collect();
        object.insert("Node Type".to_owned(), Json::String(self.name.clone()));
        let inputs: Vec<Json> =
            self.inputs.iter().map(|it| Json::Object(maybe_grow(|| it.json()))).collect();
        object.extend((!inputs.is_empty()).then(|| ("Plans".to_owned(), Json::Array(inputs))));
        object
    }
}

impl Detail {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    fn estimate(rows: f64) -> Self {
        Self::Count("estimated row count", "Plan Rows", rows.round() as u64)
    }

    fn of_work(work: Work) -> Vec<Self> {
        let mut details = Vec::new();
        if work.round_trips > 0 || work.rows_read > 0 {
            details.push(Self::Count("rows read", "Rows Read", work.rows_read));
            details.push(Self::Count("round trips", "Round Trips", work.round_trips));
        }
        let kibibytes = work.spilled_bytes.div_ceil(1024);
        details.extend((kibibytes > 0).then_some(Self::Count(
            "spilled to disk",
            "Spilled KiB",
            kibibytes,
        )));
        details
    }

    fn line(&self) -> String {
        match self {
            Self::Text(label, text) => format!("{label}: {text}"),
            Self::Count(label @ "spilled to disk", _, count) => format!("{label}: {count} KiB"),
            Self::Count(label, _, count) => format!("{label}: {count}"),
        }
    }

    fn member(&self) -> (String, Json) {
        match self {
            Self::Text(label, text) => {
                let capitalized = |word: &str| {
                    let mut letters = word.chars();
                    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
                };
                let words: Vec<String> = label.split(' ').map(capitalized).collect();
                (words.join(" "), Json::String(text.clone()))
            }
            Self::Count(_, key, count) => (
                (*key).to_owned(),
                Json::Number(Decimal::from(i64::try_from(*count).unwrap_or(i64::MAX))),
            ),
        }
    }
}

/// The work of its parent that a scan can push down.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ParentWork {
    Nothing,
    Limit,
    Count,
    Aggregation,
}

/// The describer of plans.
#[derive(Clone, Copy, Default)]
pub struct Explainer<'a> {
    /// The results of EXPLAIN ANALYZE, with the statement's duration in microseconds.
    pub profile: Option<(&'a Profile, u64)>,
    /// Whether the session pushes work down to the replicas.
    pub pushes_down: bool,
    /// The slot with the keys of the enclosing lookup join.
    lookup_slot: Option<usize>,
    /// The number of references so far to each materialized WITH query.
    references: Option<&'a RefCell<BTreeMap<usize, usize>>>,
}

impl<'a> Explainer<'a> {
    pub fn new(pushes_down: bool, profile: Option<(&'a Profile, u64)>) -> Self {
        Self { profile, pushes_down, lookup_slot: None, references: None }
    }

    /// Returns the lines of the text format.
    pub fn text(self, plan: &StatementPlan) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some((profile, micros)) = self.profile {
            lines.push(format!("execution time: {}.{:03} ms", micros / 1000, micros % 1000));
            lines.push(format!("total rows read: {}", profile.total.rows_read));
            lines.push(format!("total round trips: {}", profile.total.round_trips));
        }
        lines.extend(["distribution: local".to_owned(), String::new()]);
        self.roots(plan).iter().for_each(|it| it.add_lines(0, &mut lines));
        lines
    }

    /// Returns the JSON format, which has the outer structure of PostgreSQL's.
    pub fn json(self, plan: &StatementPlan) -> Result<Json> {
        let mut operators = self.roots(plan);
        if operators.iter().any(|it| it.depth() > JSON_DEPTH_MAX) {
            let message = format!("a plan in JSON can be at most {JSON_DEPTH_MAX} operators deep");
            let error = SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message);
            return Err(error.with_hint("Use the text format."));
        }
        let mut root = match operators.len() {
            1 => operators.remove(0).json(),
            _ => Operator::new("statement", operators).json(),
        };
        if let StatementPlan::Query(query) = plan.main() {
            let actual = self.actual_rows(query.root.address());
            root.extend([Detail::estimate(query.rows)].iter().chain(&actual).map(Detail::member));
        }
        let mut object = BTreeMap::from([("Plan".to_owned(), Json::Object(root))]);
        if let Some((profile, micros)) = self.profile {
            let time = Decimal::parse(&format!("{}.{:03}", micros / 1000, micros % 1000));
            object.extend(time.map(|it| ("Execution Time".to_owned(), Json::Number(it))));
            object.extend(Detail::of_work(profile.total).iter().map(Detail::member));
        }
        Ok(Json::Array(vec![Json::Object(object)]))
    }

    fn roots(self, plan: &StatementPlan) -> Vec<Operator> {
        let references = RefCell::default();
        Explainer { references: Some(&references), ..self }.statement(plan)
    }

    /// Counts a reference to a WITH query, and returns whether it shows that query's plan.
    fn expands(self, number: usize) -> bool {
        self.references.is_none_or(|all| {
            *all.borrow_mut().entry(number).and_modify(|it| *it += 1).or_insert(1) <= EXPANSIONS_MAX
        })
    }

    fn statement(self, plan: &StatementPlan) -> Vec<Operator> {
        let write = |name, label, table: &str, query| {
            vec![Operator::new(name, self.query(query)).with(label, table)]
        };
        match plan {
            StatementPlan::Query(query) => self.query(query),
            StatementPlan::Insert(it) => write("insert", "into", &it.table.name, &it.query),
            StatementPlan::Update(it) => write("update", "table", &it.table.name, &it.query),
            StatementPlan::Delete(it) => write("delete", "from", &it.table.name, &it.query),
            StatementPlan::Merge(it) => {
                let actions = Vec::from_iter(it.actions.iter().map(|action| action.name()));
                let actions = if actions.is_empty() { "none".into() } else { actions.join(", ") };
                let merge = Operator::new("merge", self.query(&it.query));
                vec![merge.with("into", &it.table.name).with("actions", actions)]
            }
            StatementPlan::Staged(staged) => {
                let parts = staged.parts.iter().flat_map(|part| {
                    let mut operators = self.statement(&part.plan);
                    operators.extend(self.slots(&part.slots));
                    match part.number {
                        Some(number) => {
                            vec![Operator::new(format!("WITH query {number}"), operators)]
                        }
                        None => operators,
                    }
                });
                parts.collect()
            }
            StatementPlan::Explain(it) | StatementPlan::ExplainAnalyze(it) => {
                self.statement(&it.plan)
            }
            StatementPlan::Utility => vec![Operator::new("utility statement", Vec::new())],
        }
    }

    fn query(self, query: &QueryPlan) -> Vec<Operator> {
        [self.plan(&query.root, ParentWork::Nothing)]
            .into_iter()
            .chain(self.slots(&query.slots))
            .collect()
    }

    fn slots(self, slots: &[SlotPlan]) -> Vec<Operator> {
        let slot = |(number, slot): (usize, &SlotPlan)| {
            let plan = self.plan(slot.plan.as_ref()?, ParentWork::Nothing);
            Some(Operator::new(format!("subquery {number}"), vec![plan]))
        };
        (1..).zip(slots).filter_map(slot).collect()
    }

    fn actual_rows(self, address: usize) -> Option<Detail> {
        let rows = self.profile?.0.rows.get(&address)?;
        Some(Detail::Count("actual row count", "Actual Rows", *rows))
    }

    /// Puts the results of EXPLAIN ANALYZE for a plan node in front of its other details.
    fn profiled(self, mut operator: Operator, address: usize) -> Operator {
        if let Some((profile, _)) = self.profile {
            let rows = self.actual_rows(address);
            let work = Detail::of_work(profile.work.get(&address).copied().unwrap_or_default());
            operator.details.splice(0..0, rows.into_iter().chain(work));
        }
        operator
    }

    fn plan(self, plan: &Plan, parent: ParentWork) -> Operator {
        self.profiled(maybe_grow(|| self.operator(plan, parent)), plan.address())
    }

    fn operator(self, plan: &Plan, parent: ParentWork) -> Operator {
        let work = work_for_input(plan, parent);
        let over = |name: &str, inputs: &[&Plan]| {
            Operator::new(name, inputs.iter().map(|input| self.plan(input, work)).collect())
        };
        match plan {
            Plan::Values(rows) => {
                over("values", &[]).with("size", format!("{} row(s)", rows.len()))
            }
            Plan::Scan(scan) => self.scan(scan, parent),
            Plan::ScanChoice(choice) => {
                let scan = |it: &Scan| self.profiled(self.scan(it, work), it.address());
                Operator::new("scan choice", choice.scans.iter().map(scan).collect())
            }
            Plan::Virtual(it) => {
                over("virtual table", &[]).with("table", format!("{}.{}", it.schema, it.name))
            }
            Plan::Show(it) => over("show", &[]).with("statement", it.show.to_string()),
            Plan::Filter { input, .. } => over("filter", &[input]),
            Plan::Project { input, .. } => over("render", &[input]),
            Plan::ProjectSet { input, .. } => over("project set", &[input]),
            Plan::Expand { input, sets, .. } => {
                over(&format!("expand to {} grouping sets", sets.len()), &[input])
            }
            Plan::Ordinality(input) => over("ordinality", &[input]),
            Plan::Scope { input, .. } => over("scope of WITH queries", &[input]),
            Plan::Recursive(it) => over("recursive cte", &[&it.first, &it.step]),
            Plan::WorkTable(_) => over("work table", &[]),
            Plan::Window { input, .. } => over("window", &[input]),
            Plan::Join(join) => self.join(join),
            Plan::Aggregate { input, groups, grouping, .. } => {
                let name = match grouping {
                    Grouping::CountKeys => "count keys",
                    _ if groups.is_empty() => "group (scalar)",
                    Grouping::Streaming => "group (streaming)",
                    Grouping::Hash => "group (hash)",
                };
                over(name, &[input])
            }
            Plan::Sort { input, keys, presorted: 0 } => {
                over("sort", &[input]).with("keys", keys.len().to_string())
            }
            Plan::Sort { input, keys, presorted } => over("incremental sort", &[input])
                .with("keys", format!("{}, {presorted} presorted", keys.len())),
            Plan::Merge { inputs, .. } => over("union all (ordered)", &inputs.each_ref()),
            Plan::Limit { input, fallback, .. } => {
                let mut limit = over("limit", &[input]);
                limit.inputs.extend(fallback.iter().flat_map(|it| self.limit_fallback(it)));
                limit
            }
            Plan::Lock { input, targets } => {
                let tables = Vec::from_iter(targets.iter().map(|it| it.scan.table.name.as_str()));
                over("lock rows", &[input]).with("tables", tables.join(", "))
            }
            Plan::Distinct { input, is_streaming: true, .. } => {
                over("distinct (streaming)", &[input])
            }
            Plan::Distinct { input, .. } => over("distinct (hash)", &[input]),
            Plan::SetOp { kind, all, left, right } => over(&kind.name(*all), &[left, right]),
            Plan::Shared { number, plan, .. } => match &**plan {
                Plan::Values(rows) if rows.is_empty() => {
                    over(&format!("rows of WITH query {number}"), &[])
                }
                plan => {
                    let shown = Vec::from_iter(self.expands(*number).then_some(plan));
                    over(&format!("rows of WITH query {number}, read once"), &shown)
                }
            },
            Plan::Apply { input, items } => {
                let subqueries = items.iter().filter_map(|item| item.plan());
                over("apply", &Vec::from_iter([&**input].into_iter().chain(subqueries)))
            }
        }
    }

    fn join(self, join: &Join) -> Operator {
        let (name, lookup_slot) = match &join.strategy {
            JoinStrategy::Apply(_) => ("apply join", self.lookup_slot),
            JoinStrategy::Lookup { slot, .. } => ("lookup join", Some(*slot)),
            JoinStrategy::Merge(_) => ("merge join", self.lookup_slot),
            JoinStrategy::Hash if join.keys.is_empty() => ("cross join", self.lookup_slot),
            JoinStrategy::Hash => ("hash join", self.lookup_slot),
        };
        let name = match join.kind {
            JoinKind::Inner => name.to_owned(),
            kind => format!("{name} ({})", kind.name()),
        };
        let right = Self { lookup_slot, ..self }.plan(&join.right, ParentWork::Nothing);
        let mut inputs = vec![self.plan(&join.left, ParentWork::Nothing), right];
        let fallback = join.fallback.as_ref().map(|it| &it.right).filter(|it| self.has_run(it));
        inputs.extend(fallback.map(|plan| {
            Operator::new("switched to a hash join", vec![self.plan(plan, ParentWork::Nothing)])
        }));
        inputs.extend(join.lookups.iter().filter(|it| self.has_run(&it.input)).map(|it| {
            let explainer = Self { lookup_slot: Some(it.slot), ..self };
            Operator::new(
                "switched to lookups",
                vec![explainer.plan(&it.input, ParentWork::Nothing)],
            )
        }));
        let subqueries =
            join.subquery_filter.iter().flat_map(|(items, _)| items).filter_map(|it| it.plan());
        inputs.extend(subqueries.map(|plan| self.plan(plan, ParentWork::Nothing)));
        Operator::new(name, inputs)
    }

    /// Lists the parts of a LIMIT's fallback that have run.
    fn limit_fallback(self, fallback: &LimitFallback) -> Vec<Operator> {
        let (probe, name) = match &fallback.kind {
            FallbackKind::AllMatches(probe) => {
                (probe.as_ref(), "switched to a plan for all matches")
            }
            FallbackKind::OrderedScan { .. } => (None, "tried a scan in order"),
        };
        let probe = probe.map(|it| ("count of the matches", &it.scan));
        let parts = probe.into_iter().chain([(name, &fallback.input)]);
        parts
            .filter(|(_, plan)| self.has_run(plan))
            .map(|(name, plan)| Operator::new(name, vec![self.plan(plan, ParentWork::Limit)]))
            .collect()
    }

    fn has_run(&self, plan: &Plan) -> bool {
        self.profile.is_some_and(|(it, _)| it.rows.contains_key(&plan.address()))
    }

    fn scan(self, scan: &Scan, parent: ParentWork) -> Operator {
        let primary = format!("{}@{}", scan.table.name, scan.table.primary.name);
        let mut operator = match &scan.access {
            Access::Union(branches) => {
                let branch =
                    |it: &Scan| self.profiled(self.scan(it, ParentWork::Count), it.address());
                Operator::new("index union", branches.iter().map(branch).collect())
                    .with("table", primary)
            }
            _ if scan.is_index_join() => {
                let entries = self.profiled(self.index_read(scan), scan.entries_address());
                Operator::new("index join", vec![entries]).with("table", primary)
            }
            _ => self.index_read(scan),
        };
        if scan.filter.is_some() {
            operator = operator.with("filter", "on each row");
        }
        let estimate = scan.estimated_rows.filter(|_| !self.is_lookup(scan));
        operator.details.extend(estimate.map(Detail::estimate));
        let pushed = if self.pushes_down { pushed_work(scan, parent) } else { Vec::new() };
        if pushed.is_empty() { operator } else { operator.with("pushed down", pushed.join(", ")) }
    }

    fn is_lookup(self, scan: &Scan) -> bool {
        scan.constraint.slot().zip(self.lookup_slot).is_some_and(|(own, keys)| own == keys)
    }

    /// Describes the read of a scan's index.
    fn index_read(self, scan: &Scan) -> Operator {
        let index = scan.index().map_or(&scan.table.primary.name, |it| &it.layout.desc.name);
        let partial =
            scan.index().filter(|it| it.predicate.is_some()).map_or("", |_| " (partial index)");
        let spans = match scan.limit {
            _ if scan.needs_one_row_per_span => "first row for each of the join keys".to_owned(),
            _ if self.is_lookup(scan) => "lookups by the join keys".to_owned(),
            _ if self.profile.is_some_and(|(it, _)| it.narrowed.contains(&scan.address())) => {
                "narrowed to the join keys".to_owned()
            }
            Some(_) if scan.constraint.is_full() => "LIMITED SCAN".to_owned(),
            _ => scan.constraint.describe(scan.key_space()),
        };
        let mut operator =
            Operator::new(if scan.order.reverse { "revscan" } else { "scan" }, Vec::new())
                .with("table", format!("{}@{index}{partial}", scan.table.name))
                .with("spans", spans);
        if let Some(partitions @ 2..) = scan.index().map(|it| it.layout.prefixes.len()) {
            let pruned = if scan.partition_constraint.is_some() { "at most " } else { "" };
            operator = operator.with("fan-out", format!("{pruned}{partitions} partition(s)"));
        }
        if scan.constraint.fans_out() {
            let values = scan.table.primary.partitioning.prefixes.len();
            let columns = scan.table.column_names(scan.table.implicit_key());
            operator =
                operator.with("fan-out", format!("{values} partition value(s) of ({columns})"));
        }
        if scan.tries_local_first() {
            operator = operator.with("locality optimized", "local partitions first");
        }
        let ScanOrder { is_merged, moves_nulls, moves_nan, .. } = scan.order;
        let notes =
            [(is_merged, "spans merged"), (moves_nulls, "NULLs moved"), (moves_nan, "NaNs moved")];
        let notes =
            Vec::from_iter(notes.into_iter().filter_map(|(applies, note)| applies.then_some(note)));
        if notes.is_empty() { operator } else { operator.with("order", notes.join(", ")) }
    }
}

/// Returns the work of a node that its input can push down. `parent` is that of its own parent.
fn work_for_input(plan: &Plan, parent: ParentWork) -> ParentWork {
    match plan {
        Plan::Limit { limit: Some(_), .. } => ParentWork::Limit,
        Plan::Project { .. } if parent == ParentWork::Limit => ParentWork::Limit,
        Plan::Aggregate { grouping: Grouping::CountKeys, .. } => ParentWork::Count,
        // The groups under a LIMIT are read row by row.
        Plan::Aggregate { grouping: Grouping::Streaming, groups, .. }
            if parent == ParentWork::Limit && !groups.is_empty() =>
        {
            ParentWork::Nothing
        }
        Plan::Aggregate { input, groups, aggs, .. } => {
            let Plan::Scan(scan) = &**input else { return ParentWork::Nothing };
            let pushdown = scan.pushdown(Some(Aggregation { groups, aggs }));
            let is_pushed = pushdown.is_some_and(|it| it.aggregation.is_some());
            if is_pushed { ParentWork::Aggregation } else { ParentWork::Nothing }
        }
        _ => ParentWork::Nothing,
    }
}

fn pushed_work(scan: &Scan, parent: ParentWork) -> Vec<&'static str> {
    let mut parts = Vec::new();
    if let Some(pushdown) = scan.pushdown(None).filter(|_| parent != ParentWork::Count) {
        let has_filter = !pushdown.conditions.is_empty();
        let filter = if pushdown.has_whole_filter { "filter" } else { "part of the filter" };
        parts.extend(has_filter.then_some(filter));
        parts.extend(pushdown.projection.map(|_| "columns"));
        let can_limit = has_filter && pushdown.has_whole_filter && scan.lock.is_none();
        parts.extend((can_limit && parent == ParentWork::Limit).then_some("limit"));
    }
    parts.extend((parent == ParentWork::Aggregation).then_some("aggregation"));
    parts
}
