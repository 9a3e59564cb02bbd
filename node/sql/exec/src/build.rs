//! Builds the operator tree for a plan.

use crdb_sql_plan::physical::Plan;

use super::aggregate::AggregateOp;
use super::apply::ApplyOp;
use super::blocking::BlockingOp;
use super::count::CountOp;
use super::expand::ExpandOp;
use super::hash_aggregate::HashAggregateOp;
use super::join::JoinOp;
use super::lateral::LateralOp;
use super::merge::MergeOp;
use super::op::Op;
use super::recursive::RecursiveOp;
use super::scan::ScanOp;
use super::setop::{hash_distinct, set_operation};
use super::shared::SharedOp;
use super::sort::SortOp;
use super::srf::ProjectSetOp;
use super::streaming::{
    DistinctOp, EnclosingOp, FilterOp, LimitOp, OrdinalityOp, ProjectOp, ValuesOp,
};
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
        Plan::Barrier(input) => build(input),
        Plan::Ordinality(input) => Op::new(OrdinalityOp::new(build(input))),
        Plan::Join(join) => match join.merge_keys() {
            Some(keys) => Op::new(MergeOp::new(join, keys, build)),
            None => Op::new(JoinOp::new(join, build)),
        },
        Plan::LateralJoin(join) => Op::new(LateralOp::new(join, build)),
        Plan::Aggregate { input, groups, aggs } => {
            if let Some(scan) = input.countable_scan(groups, aggs) {
                return Op::new(CountOp::new(scan, aggs.len()));
            }
            match input.is_grouped(Some(groups)) {
                true => Op::new(AggregateOp::new(build(input), groups, aggs)),
                false => Op::new(HashAggregateOp::new(build(input), groups, aggs)),
            }
        }
        Plan::Sort { input, keys } => Op::new(SortOp::new(build(input), keys)),
        Plan::Limit { input, limit, offset } => {
            Op::new(LimitOp::new(build(input), limit.as_ref(), offset.as_ref()))
        }
        Plan::Distinct { input, on } => match input.is_grouped(on.as_deref()) {
            true => Op::new(DistinctOp::new(build(input), on.as_deref())),
            false => hash_distinct(build(input), on.as_deref()),
        },
        Plan::SetOp { kind, all, left, right } => {
            set_operation(*kind, *all, build(left), build(right))
        }
        Plan::Enclosing { input, levels } => {
            Op::new(EnclosingOp { input: build(input), levels: *levels })
        }
        Plan::Recursive(plan) => Op::new(RecursiveOp::new(plan, build)),
        Plan::WorkTable(number) => Op::new(BlockingOp::WorkTable(*number)),
        Plan::Window { input, window } => window::operator(build(input), window),
        Plan::Shared { number, plan } => Op::new(SharedOp::new(*number, plan, build)),
        Plan::Apply { input, items } => Op::new(ApplyOp::new(build(input), items, build)),
    }
}
