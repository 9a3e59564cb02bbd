//! The min/max optimization: `min` or `max` of a scan's leading sort column reads only one row.

use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::{AggCall, Expr, SortKey};
use crdb_value::Datum;

use super::{Join, JoinKind, Plan, Scan, WantedOrder, is_volatile};

/// The end of a scan that holds an aggregate's result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanEnd {
    First,
    Last,
}

/// Rewrites `min` and `max` as one-row scans where possible. Call it after the scans' used columns
/// are marked.
pub(crate) fn optimize_min_max(plan: &mut Plan) {
    match plan {
        Plan::Filter { input, .. } | Plan::Project { input, .. } | Plan::Apply { input, .. } => {
            optimize_min_max(input);
        }
        Plan::Aggregate { input, groups, aggs } if groups.is_empty() => {
            let Plan::Scan(scan) = input.as_ref() else { return };
            let indexed = sorted_by_index(scan, aggs);
            let scan = indexed.as_ref().unwrap_or(scan);
            let ends: Option<Vec<ScanEnd>> = aggs.iter().map(|agg| scan_end(scan, agg)).collect();
            if let Some(ends) = ends
                && let Some(short) = plan_from_scan_ends(scan, aggs, &ends)
            {
                *plan = short;
            }
        }
        _ => {}
    }
}

/// Returns the scan with the best index for the first aggregate, if the table has secondary
/// indexes.
fn sorted_by_index(scan: &Scan, aggs: &[AggCall]) -> Option<Scan> {
    let column = aggs.first()?.args.first().filter(|it| matches!(it, Expr::Column(_)))?;
    if scan.indexes.is_empty() || aggs.iter().any(|agg| agg.args.first() != Some(column)) {
        return None;
    }
    let mut scan = scan.clone();
    if aggs.iter().any(|agg| agg.kind == AggKind::Min) && scan.is_nullable(column) {
        scan.add_conditions(vec![Expr::IsNull(Box::new(column.clone()), true)]);
    }
    let keys = [SortKey { expr: column.clone(), descending: false, nulls_first: true }];
    scan.choose_index(Some(WantedOrder { keys: &keys, limit: Some(&Expr::Const(Datum::Int(1))) }))
        .ok()?;
    Some(scan)
}

/// Returns the end of the scan that holds the aggregate's result, or `None` if any row might.
fn scan_end(scan: &Scan, agg: &AggCall) -> Option<ScanEnd> {
    let [Expr::Column(column)] = agg.args.as_slice() else { return None };
    if agg.filter.is_some() || scan.reverse || scan.limit.is_some() || scan.lock.is_some() {
        return None;
    }
    let order = scan.order();
    let first = order.columns.first().filter(|first| first.column == *column)?;
    // NULL, which aggregates ignore, is at the end of the smallest values.
    if first.nullable && agg.kind != AggKind::Max {
        return None;
    }
    match (agg.kind, first.descending) {
        (AggKind::Min, false) | (AggKind::Max, true) => Some(ScanEnd::First),
        (AggKind::Max, false) | (AggKind::Min, true) => Some(ScanEnd::Last),
        _ => None,
    }
}

fn plan_from_scan_ends(scan: &Scan, aggs: &[AggCall], ends: &[ScanEnd]) -> Option<Plan> {
    let side = |end: ScanEnd| {
        let aggs: Vec<AggCall> = aggs
            .iter()
            .zip(ends)
            .filter(|(_, at)| **at == end)
            .map(|(agg, _)| agg.clone())
            .collect();
        (!aggs.is_empty()).then(|| (aggs.len(), first_row(scan, end, aggs)))
    };
    match (side(ScanEnd::First), side(ScanEnd::Last)) {
        (Some((_, only)), None) | (None, Some((_, only))) => Some(only),
        // Two scans see the same rows only if the filter is not volatile.
        (Some((left_width, left)), Some((right_width, right)))
            if !scan.filter.as_ref().is_some_and(is_volatile) =>
        {
            let (mut next_left, mut next_right) = (0..left_width, left_width..);
            let exprs = ends
                .iter()
                .filter_map(|end| match end {
                    ScanEnd::First => next_left.next(),
                    ScanEnd::Last => next_right.next(),
                })
                .map(Expr::Column)
                .collect();
            let join = Join::new(JoinKind::Inner, (left, left_width), (right, right_width));
            Some(Plan::Project { input: Box::new(Plan::Join(Box::new(join))), exprs })
        }
        _ => None,
    }
}

/// Plans `aggs` over the single row at one end of a scan.
fn first_row(scan: &Scan, end: ScanEnd, aggs: Vec<AggCall>) -> Plan {
    let one = Expr::Const(Datum::Int(1));
    let mut scan = scan.clone();
    scan.reverse = end == ScanEnd::Last;
    if scan.filter.is_none() {
        scan.limit = Some(one.clone());
    }
    let input =
        Plan::Limit { input: Box::new(Plan::Scan(Box::new(scan))), limit: Some(one), offset: None };
    Plan::Aggregate { input: Box::new(input), groups: Vec::new(), aggs }
}
