//! Builds the operator tree for a plan.

use crdb_sql_plan::physical::{Grouping, JoinStrategy, Plan};

use super::aggregate::AggregateOp;
use super::apply::ApplyOp;
use super::apply_join::ApplyJoinOp;
use super::blocking::BlockingOp;
use super::count::CountOp;
use super::expand::ExpandOp;
use super::hash_aggregate::HashAggregateOp;
use super::join::JoinOp;
use super::limit_fallback::FallbackOp;
use super::merge::MergeOp;
use super::op::Op;
use super::recursive::RecursiveOp;
use super::scan::{ChoiceOp, LockOp, ScanOp};
use super::setop::{hash_distinct, set_operation};
use super::shared::{ScopeOp, SharedOp};
use super::sort::{SortOp, SortedMergeOp};
use super::srf::ProjectSetOp;
use super::streaming::{DistinctOp, FilterOp, LimitOp, OrdinalityOp, ProjectOp, ValuesOp};
use super::virtual_table::{VirtualFilterOp, VirtualOp};
use super::window;

/// Builds the operator tree for a plan.
pub(super) fn build(plan: &Plan) -> Op<'_> {
    let mut op = crdb_value::stack::maybe_grow(|| build_node(plan));
    if let Op::Other(_, address) = &mut op {
        *address = plan.address();
    }
    op
}

fn build_node(plan: &Plan) -> Op<'_> {
    match plan {
        Plan::Values(rows) => Op::new(ValuesOp::new(rows)),
        Plan::Scan(scan) => Op::Scan(Box::new(ScanOp::new(scan))),
        Plan::ScanChoice(choice) => Op::new(ChoiceOp::new(choice)),
        Plan::Virtual(table) => Op::new(VirtualOp::new(table)),
        Plan::Show(show) => Op::new(BlockingOp::Show(show)),
        Plan::Filter { input, predicate } => {
            let filter = FilterOp { input: build(input), predicate };
            match &**input {
                Plan::Virtual(table) => Op::new(VirtualFilterOp::new(table, filter)),
                _ => Op::new(filter),
            }
        }
        Plan::Project { input, exprs } => Op::new(ProjectOp::new(build(input), exprs)),
        Plan::ProjectSet { input, calls } => Op::new(ProjectSetOp::new(build(input), calls)),
        Plan::Expand { input, sets, width } => Op::new(ExpandOp::new(build(input), sets, *width)),
        Plan::Ordinality(input) => Op::new(OrdinalityOp::new(build(input))),
        Plan::Join(join) => match &join.strategy {
            JoinStrategy::Merge(keys) => Op::new(MergeOp::new(join, keys, build)),
            JoinStrategy::Apply(columns) => Op::new(ApplyJoinOp::new(join, columns, build)),
            JoinStrategy::Hash | JoinStrategy::Lookup { .. } => Op::new(JoinOp::new(join, build)),
        },
        Plan::Aggregate { input, groups, aggs, grouping } => match (grouping, &**input) {
            (Grouping::CountKeys, Plan::Scan(scan)) => Op::new(CountOp::new(scan, aggs.len())),
            (Grouping::Hash, _) => Op::new(HashAggregateOp::new(build(input), groups, aggs)),
            _ => Op::new(AggregateOp::new(build(input), groups, aggs)),
        },
        Plan::Sort { input, keys, presorted } => {
            Op::new(SortOp::new(build(input), keys, *presorted))
        }
        Plan::Merge { inputs, keys } => {
            Op::new(SortedMergeOp::new(inputs.each_ref().map(build), keys))
        }
        Plan::Limit { input, limit, offset, fallback } => {
            let input = match fallback {
                Some(fallback) => Op::new(FallbackOp::new(input, fallback, build)),
                None => build(input),
            };
            Op::new(LimitOp::new(input, limit.as_ref(), offset.as_ref()))
        }
        Plan::Lock { input, targets } => Op::new(LockOp::new(build(input), targets)),
        Plan::Distinct { input, on, is_streaming } => match is_streaming {
            true => Op::new(DistinctOp::new(build(input), on.as_deref())),
            false => hash_distinct(build(input), on.as_deref()),
        },
        Plan::SetOp { kind, all, left, right } => {
            set_operation(*kind, *all, build(left), build(right))
        }
        Plan::Scope { input, numbers } => Op::new(ScopeOp { input: build(input), numbers }),
        Plan::Recursive(plan) => Op::new(RecursiveOp::new(plan, build)),
        Plan::WorkTable(number) => Op::new(BlockingOp::WorkTable(*number)),
        Plan::Window { input, window } => window::operator(build(input), window),
        Plan::Shared { number, plan, arguments } => {
            Op::new(SharedOp::new(*number, plan, arguments, build))
        }
        Plan::Apply { input, items } => Op::new(ApplyOp::new(build(input), items, build)),
    }
}
