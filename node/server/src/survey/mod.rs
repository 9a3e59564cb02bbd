//! Surveys: the layout of all ranges, assembled from the reports of the nodes that respond.
//!
//! A survey costs one call per node and needs no quorum, so it also describes a broken cluster.
//! Everything here is a pure function of the reports.
//!
//! Invariants:
//! 1. The ranges cover the key space without gaps. A span that nobody knows is a range with the id
//!    0 and no replicas, which counts as unavailable.
//! 2. Of two descriptors that overlap, the one with the higher generation is used.

pub(crate) mod details;
pub(crate) mod distribution;
pub(crate) mod sizes;
#[cfg(test)]
mod tests;
pub(crate) mod what_if;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use crdb_keys::{Key, NodeId, Span, layout};
use crdb_proto::kv::{RangeDescriptor, ReplicaType};
use crdb_proto::peer::ReplicaReport;

use crate::connectivity::Connectivity;
use crate::quorum::has_quorum;

/// The ranges of a cluster and the state of their replicas.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Ordered by key.
    pub(crate) ranges: Vec<SurveyedRange>,
    /// The nodes that are up.
    pub(crate) up: BTreeSet<NodeId>,
    /// Those among them whose disks stall, so that no quorum can rely on them.
    pub(crate) stalled: BTreeSet<NodeId>,
    /// The sorted keys at which the nodes were asked to divide the sizes of ranges.
    pub(crate) cuts: Vec<Key>,
    pub(crate) connectivity: Connectivity,
}

/// A range, with the reports of its current replicas.
#[derive(Debug)]
pub(crate) struct SurveyedRange {
    pub(crate) descriptor: RangeDescriptor,
    pub(crate) reports: Vec<(NodeId, ReplicaReport)>,
}

impl Survey {
    /// Assembles a survey from reports and from `hints`, such as the meta entries.
    pub(crate) fn new(
        reports: Vec<(NodeId, ReplicaReport)>,
        hints: &[RangeDescriptor],
        up: BTreeSet<NodeId>,
        cuts: Vec<Key>,
    ) -> Self {
        let reported = reports.iter().filter_map(|(_, report)| report.descriptor.as_ref());
        let new = |descriptor| SurveyedRange { descriptor, reports: Vec::new() };
        let mut ranges: Vec<_> = cover(reported.chain(hints)).into_iter().map(new).collect();
        let positions: HashMap<u64, usize> =
            ranges.iter().enumerate().map(|(at, range)| (range.descriptor.range_id, at)).collect();
        for (node, report) in reports {
            let at = report.descriptor.as_ref().and_then(|it| positions.get(&it.range_id));
            let Some(range) = at.and_then(|at| ranges.get_mut(*at)) else { continue };
            if range.descriptor.replicas.iter().any(|it| it.replica_id == report.replica_id) {
                range.reports.push((node, report));
            }
        }
        Self { ranges, up, cuts, ..Self::default() }
    }

    /// Whether the reports of leaseholders cover all keys, so that hints would add nothing.
    pub(crate) fn is_complete(reports: &[(NodeId, ReplicaReport)]) -> bool {
        let leases = reports.iter().filter(|(_, report)| report.is_leaseholder);
        let ranges = cover(leases.filter_map(|(_, report)| report.descriptor.as_ref()));
        ranges.iter().all(|range| range.range_id != 0)
    }

    /// The number of spans whose ranges are unknown.
    pub(crate) fn unknown_spans(&self) -> u64 {
        self.ranges.iter().filter(|range| range.descriptor.range_id == 0).count() as u64
    }

    /// Returns the positions of the ranges that overlap a span.
    fn positions(&self, span: &Span) -> Range<usize> {
        let first = self.ranges.partition_point(|it| it.descriptor.end_key <= span.start);
        first..self.ranges.partition_point(|it| it.descriptor.start_key < span.end).max(first)
    }

    /// Returns the ranges that overlap any of some sorted spans, each once.
    fn within(&self, spans: &[Span]) -> impl Iterator<Item = &SurveyedRange> {
        let mut positions: Vec<usize> = spans.iter().flat_map(|it| self.positions(it)).collect();
        positions.dedup();
        positions.into_iter().filter_map(|at| self.ranges.get(at))
    }

    fn is_unavailable(&self, range: &SurveyedRange) -> bool {
        let mut reports =
            range.reports.iter().filter(|(it, _)| !self.stalled.contains(it)).peekable();
        let is_leaderless = reports.peek().is_some() && reports.all(|(_, it)| it.unavailable);
        is_leaderless || !has_quorum(&range.descriptor, |node| self.up.contains(&node))
    }

    fn is_under_replicated(&self, range: &SurveyedRange) -> bool {
        range.leader().is_some_and(|leader| leader.under_replicated)
            || range.voters().any(|node| !self.up.contains(&node))
    }
}

impl SurveyedRange {
    fn voters(&self) -> impl Iterator<Item = NodeId> {
        let votes = |kind| !matches!(kind, ReplicaType::Learner | ReplicaType::NonVoter);
        let voters = self.descriptor.replicas.iter().filter(move |it| votes(it.r#type()));
        voters.map(|replica| NodeId(replica.node_id))
    }

    fn leader(&self) -> Option<&ReplicaReport> {
        let reports = self.reports.iter().map(|(_, report)| report);
        reports.filter(|report| report.is_leader).max_by_key(|report| report.term)
    }

    fn leaseholder(&self) -> Option<NodeId> {
        let leases = self.reports.iter().filter(|(_, report)| report.is_leaseholder);
        leases.max_by_key(|(_, report)| report.term).map(|(node, _)| *node)
    }

    /// The report that is furthest ahead.
    fn newest(&self) -> Option<&ReplicaReport> {
        let reports = self.reports.iter().map(|(_, report)| report);
        reports.max_by_key(|report| (report.is_leader, report.applied_index))
    }

    /// The reason why the leader's replicate queue waits, and for how many nanoseconds.
    pub(crate) fn waits(&self) -> Option<(&str, u64)> {
        let leader = self.leader().filter(|leader| !leader.waits_for.is_empty())?;
        Some((&leader.waits_for, leader.waiting_nanos))
    }
}

/// Picks the newest descriptors that do not overlap, and fills the gaps between them.
fn cover<'a>(candidates: impl Iterator<Item = &'a RangeDescriptor>) -> Vec<RangeDescriptor> {
    let mut candidates: Vec<_> = candidates.filter(|it| it.start_key < it.end_key).collect();
    candidates.sort_by_key(|descriptor| std::cmp::Reverse(descriptor.generation));
    let mut chosen = BTreeMap::<&Key, &RangeDescriptor>::new();
    for candidate in candidates.into_iter().filter(|it| it.range_id != 0) {
        let before = chosen.range::<&Key, _>(..&candidate.end_key).next_back();
        if before.is_none_or(|(_, before)| before.end_key <= candidate.start_key) {
            chosen.insert(&candidate.start_key, candidate);
        }
    }
    let gap = |start_key: &Key, end_key: &Key| {
        let (start_key, end_key) = (start_key.clone(), end_key.clone());
        (start_key < end_key).then(|| RangeDescriptor { start_key, end_key, ..<_>::default() })
    };
    let (mut ranges, mut end) = (Vec::new(), layout::KEY_MIN);
    for descriptor in chosen.into_values() {
        ranges.extend(gap(&end, &descriptor.start_key));
        end = descriptor.end_key.clone();
        ranges.push(descriptor.clone());
    }
    ranges.extend(gap(&end, &layout::KEY_MAX));
    ranges
}

/// Formats a count with its noun, such as `1 table` or `2 tables`.
fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
