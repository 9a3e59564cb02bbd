//! The sizes of databases, tables, indexes and partitions, and their replicas on each node.

use crdb_keys::{Key, NodeId, Span};
use crdb_proto::admin::ObjectDistribution;
use crdb_sql::{InventoryObject, ObjectKind};

use super::sizes::cuts_inside;
use super::{Survey, SurveyedRange};

/// Returns the keys at which a survey must divide ranges to measure these objects.
pub(crate) fn cuts_of(objects: &[InventoryObject]) -> Vec<Key> {
    let spans = objects.iter().flat_map(|object| &object.spans);
    let mut cuts: Vec<Key> = spans.flat_map(|it| [it.start.clone(), it.end.clone()]).collect();
    cuts.sort();
    cuts.dedup();
    cuts
}

/// Describes objects by a survey with their cuts. `nodes` must be sorted.
pub(crate) fn describe(
    survey: &Survey,
    objects: Vec<InventoryObject>,
    nodes: &[u32],
) -> Vec<ObjectDistribution> {
    let pieces: Vec<_> = survey.ranges.iter().flat_map(|it| pieces(it, &survey.cuts)).collect();
    let bytes = |span: &Span| {
        let first = pieces.partition_point(|(start, _)| **start < span.start);
        let inside = pieces.iter().skip(first).take_while(|(start, _)| **start < span.end);
        inside.map(|(_, bytes)| bytes).sum::<u64>()
    };
    let count = |counts: &mut [u64], node: NodeId| {
        let at = nodes.binary_search(&node.get()).ok();
        at.and_then(|at| counts.get_mut(at)).into_iter().for_each(|count| *count += 1);
    };
    let describe = |object: InventoryObject| {
        let InventoryObject {
            kind,
            database,
            schema,
            table_id,
            name,
            spans,
            zones,
            survival_goal: _,
            other_spans: _,
        } = object;
        let mut it = ObjectDistribution {
            kind: kind_name(kind).to_owned(),
            database,
            schema,
            table_id,
            name,
            bytes: spans.iter().map(bytes).sum(),
            replicas: vec![0; nodes.len()],
            leases: vec![0; nodes.len()],
            zones,
            ..ObjectDistribution::default()
        };
        for range in survey.within(&spans) {
            it.ranges += 1;
            it.unavailable += u64::from(survey.is_unavailable(range));
            it.under_replicated += u64::from(survey.is_under_replicated(range));
            for replica in &range.descriptor.replicas {
                count(&mut it.replicas, NodeId(replica.node_id));
            }
            range.leaseholder().into_iter().for_each(|node| count(&mut it.leases, node));
        }
        it
    };
    objects.into_iter().map(describe).collect()
}

fn kind_name(kind: ObjectKind) -> &'static str {
    match kind {
        ObjectKind::Database => "database",
        ObjectKind::Table => "table",
        ObjectKind::Index => "index",
        ObjectKind::Partition => "partition",
    }
}

/// Returns the start and size of each piece of a range; none if no replica has measured them.
fn pieces<'a>(range: &'a SurveyedRange, cuts: &'a [Key]) -> Vec<(&'a Key, u64)> {
    let (start, end) = (&range.descriptor.start_key, &range.descriptor.end_key);
    let cuts = cuts_inside(cuts, start, end);
    if cuts.is_empty() {
        return Vec::from_iter(range.newest().map(|report| (start, report.bytes)));
    }
    let measured = range.reports.iter().map(|(_, report)| report).filter(|report| {
        let is_current = report.descriptor.as_ref().is_some_and(|it| it.end_key == *end);
        is_current && !report.piece_bytes.is_empty()
    });
    let sizes = measured.max_by_key(|report| report.applied_index).map(|it| &it.piece_bytes);
    [start].into_iter().chain(cuts).zip(sizes.into_iter().flatten().copied()).collect()
}
