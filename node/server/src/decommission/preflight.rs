//! The decommission preflight, which combines the outcomes of all ranges into one verdict.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::NodeId;
use crdb_proto::admin::{DecommissionVerdict as Verdict, NodeReadiness, RangeBlocker};
use crdb_sql::RangeInfo;

use super::cluster_snapshot::{ClusterSnapshot, PreflightOptions, RangeOutcome};

/// The result of a decommission preflight.
#[derive(Debug, Default)]
pub(crate) struct PreflightReport {
    /// The replicas and blockers of each target node.
    nodes: BTreeMap<NodeId, NodeReplicas>,
    /// The number of ranges that will be under-replicated, keyed by (remaining, wanted) replicas.
    degraded: BTreeMap<(usize, usize), u64>,
    /// The number of ranges that will violate each constraint.
    misplaced: BTreeMap<String, u64>,
    /// The number of ranges that are being repaired.
    pub(crate) in_repair: u64,
}

#[derive(Debug, Default)]
struct NodeReplicas {
    ranges: Vec<u64>,
    bytes: u64,
    blockers: BTreeMap<String, Vec<u64>>,
}

/// Evaluates every range that has a replica on one of `targets`.
pub(crate) fn preflight(
    snapshot: &ClusterSnapshot<'_>,
    ranges: &[RangeInfo],
    targets: &BTreeSet<NodeId>,
    options: PreflightOptions,
) -> PreflightReport {
    let mut report = PreflightReport::default();
    for range in ranges {
        let replicas = range.descriptor.replicas.iter().map(|replica| NodeId(replica.node_id));
        let holders: BTreeSet<NodeId> = replicas.filter(|node| targets.contains(node)).collect();
        if holders.is_empty() {
            continue;
        }
        // A move caused by an earlier decommission of the same nodes does not count as a repair.
        let stays = holders.iter().any(|node| !snapshot.was_decommissioning(*node));
        report.in_repair += u64::from(stays && snapshot.is_in_repair(range));
        let outcome = snapshot.simulate_removal(range, options);
        if let RangeOutcome::Degraded { replicas, wanted } = outcome {
            *report.degraded.entry((replicas, wanted)).or_default() += 1;
        }
        if let RangeOutcome::Misplaced(constraint) = &outcome {
            *report.misplaced.entry(constraint.clone()).or_default() += 1;
        }
        for node in holders {
            let held = report.nodes.entry(node).or_default();
            held.ranges.push(range.descriptor.range_id);
            held.bytes += range.status.as_ref().map_or(0, |status| status.approximate_bytes);
            if let RangeOutcome::Blocked(reason) = &outcome {
                held.blockers.entry(reason.clone()).or_default().push(range.descriptor.range_id);
            }
        }
    }
    report
}

impl PreflightReport {
    /// Refuses the removal of `targets` for a reason that concerns no range in particular.
    pub(crate) fn block(&mut self, targets: &BTreeSet<NodeId>, reason: &str) {
        for node in targets {
            let held = self.nodes.entry(*node).or_default();
            held.blockers.insert(reason.to_owned(), held.ranges.clone());
        }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        if self.nodes.values().any(|held| !held.blockers.is_empty()) {
            Verdict::Refused
        } else if self.degraded.is_empty() && self.misplaced.is_empty() {
            Verdict::Ready
        } else {
            Verdict::Degraded
        }
    }

    /// Returns the result for one node, listing up to `max_range_ids` range ids for each blocker.
    pub(crate) fn readiness(&self, node: NodeId, max_range_ids: usize) -> NodeReadiness {
        let nothing = NodeReplicas::default();
        let held = self.nodes.get(&node).unwrap_or(&nothing);
        let blockers = held.blockers.iter().map(|(reason, ranges)| RangeBlocker {
            reason: reason.clone(),
            ranges: ranges.len() as u64,
            range_ids: ranges.iter().take(max_range_ids).copied().collect(),
        });
        NodeReadiness {
            node_id: node.get(),
            decommissioned: false,
            replicas: held.ranges.len() as u64,
            bytes: held.bytes,
            blocking_ranges: BTreeSet::from_iter(held.blockers.values().flatten()).len() as u64,
            blockers: blockers.collect(),
        }
    }

    /// The warnings for a client that proceeds with the decommission.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let warning = |(&(replicas, wanted), &ranges): (&(usize, usize), &u64)| {
            let noun = if ranges == 1 { "range" } else { "ranges" };
            let so = match replicas {
                1 => "their data is lost if that replica's node is lost",
                2 => "they do not survive the failure of a node until there is another one",
                _ => "they lack non-voters until there is another node",
            };
            format!("{ranges} {noun} will run with {replicas} of {wanted} replicas: {so}")
        };
        let misplaced = self.misplaced.iter().map(|(constraint, ranges)| {
            let noun = if *ranges == 1 { "range" } else { "ranges" };
            format!("{ranges} {noun} will violate {constraint} until another node meets it")
        });
        self.degraded.iter().map(warning).chain(misplaced).collect()
    }
}

#[cfg(test)]
mod tests {
    use crdb_allocator::{
        Conjunction, Constraint, SpanConfig, SpanConfigs, StoreInfo, StoreStatus,
    };
    use crdb_proto::kv::{RangeDescriptor, RangeStatusResponse, ReplicaDescriptor, ReplicaType};

    use super::*;

    /// Parses stores, one word per node: `3` is live, `3?` suspect, `3!` dead, `3-`
    /// decommissioning, `3~` draining, and `3eu` is in region `eu`.
    fn stores(text: &str) -> Vec<StoreInfo> {
        let store = |word: &str| {
            let digits = word.trim_end_matches(|c: char| !c.is_ascii_digit());
            let mark = &word[digits.len()..];
            let region = mark.trim_matches(['?', '!', '-', '~']);
            let id = digits.parse().unwrap();
            StoreInfo {
                locality: vec![("region".to_owned(), region.to_owned())],
                status: match mark {
                    "?" => StoreStatus::Suspect,
                    "!" => StoreStatus::Dead,
                    _ => StoreStatus::Live,
                },
                decommissioning: mark == "-",
                draining: mark == "~",
                ..StoreInfo::empty(NodeId(id))
            }
        };
        text.split(' ').map(store).collect()
    }

    /// Parses ranges, numbered from 1, as lists of their voters' nodes. `3*` is a learner, and a
    /// leading `x` marks a range that does not respond.
    fn ranges(text: &str) -> Vec<RangeInfo> {
        let range = |(range_id, text): (u64, &str)| {
            let (silent, text) = text.strip_prefix('x').map_or((false, text), |rest| (true, rest));
            let replica = |(replica_id, word): (u64, &str)| {
                let (id, learner) = word.strip_suffix('*').map_or((word, false), |id| (id, true));
                let id = id.parse().unwrap();
                let kind = if learner { ReplicaType::Learner } else { ReplicaType::Voter };
                ReplicaDescriptor { node_id: id, store_id: id, replica_id, r#type: kind.into() }
            };
            let replicas: Vec<ReplicaDescriptor> =
                (1..).zip(text.split(',')).map(replica).collect();
            let leaseholder = replicas.first().copied();
            let status = RangeStatusResponse {
                leaseholder,
                approximate_bytes: 100,
                ..RangeStatusResponse::default()
            };
            let descriptor = RangeDescriptor { range_id, replicas, ..RangeDescriptor::default() };
            RangeInfo { descriptor, status: (!silent).then_some(status) }
        };
        (1..).zip(text.split(' ')).map(range).collect()
    }

    const DEFAULT: PreflightOptions =
        PreflightOptions { strict: false, allow_degraded: true, allow_single: false };
    const STRICT: PreflightOptions = PreflightOptions { strict: true, ..DEFAULT };
    const NO_DEGRADED: PreflightOptions = PreflightOptions { allow_degraded: false, ..DEFAULT };

    fn config(constraints: &[(bool, &str)]) -> SpanConfigs {
        let constraint = |(prohibited, region): &(bool, &str)| Constraint {
            prohibited: *prohibited,
            key: "region".to_owned(),
            value: (*region).to_owned(),
        };
        let constraints: Vec<_> = constraints.iter().map(constraint).collect();
        let all = Conjunction { replicas: None, constraints };
        let constraints = if all.constraints.is_empty() { Vec::new() } else { vec![all] };
        SpanConfigs::new(SpanConfig { constraints, ..SpanConfig::default() }, [])
    }

    /// Formats the verdict with the number of ranges in repair, the warnings and the blockers.
    fn verdict(stores: &str, ranges: &str, targets: &[u32], options: PreflightOptions) -> String {
        verdict_of(&config(&[]), stores, ranges, targets, options)
    }

    fn verdict_of(
        configs: &SpanConfigs,
        stores: &str,
        ranges: &str,
        targets: &[u32],
        options: PreflightOptions,
    ) -> String {
        let (stores, ranges) = (self::stores(stores), self::ranges(ranges));
        let targets: BTreeSet<NodeId> = targets.iter().copied().map(NodeId).collect();
        let snapshot = ClusterSnapshot::new(configs, &stores, &targets);
        let report = preflight(&snapshot, &ranges, &targets, options);
        let mut text = format!("{:?}", report.verdict());
        if report.in_repair > 0 {
            text += &format!(" {} in repair", report.in_repair);
        }
        for warning in report.warnings() {
            text += &format!("; {warning}");
        }
        for node in targets {
            for blocker in report.readiness(node, 10).blockers {
                text += &format!("; {node} {:?}: {}", blocker.range_ids, blocker.reason);
            }
        }
        text
    }

    const TOO_FEW: &str = "0 of 2 live stores are able to take a new replica for the range (2 \
                           already have a voter, 0 already have a non-voter); likely not enough \
                           nodes in cluster";
    const LAST: &str = "0 of 1 live stores are able to take a new replica for the range (1 already \
                        has a voter, 0 already have a non-voter); likely not enough nodes in cluster";

    #[test]
    fn one_of_three_nodes_is_allowed_with_a_warning_and_a_second_is_refused() {
        let three = "1,2,3 1,2,3";
        assert_eq!(
            verdict("1 2 3", three, &[2], DEFAULT),
            "Degraded; 2 ranges will run with 2 of 3 replicas: they do not survive the failure of a \
             node until there is another one"
        );
        for options in [STRICT, NO_DEGRADED] {
            let refused = format!("Refused; n2 [1, 2]: {TOO_FEW}");
            assert_eq!(verdict("1 2 3", three, &[2], options), refused);
        }
        // A second node is refused both during and after the first decommission.
        let during = verdict("1 2- 3", three, &[3], DEFAULT);
        assert_eq!(during, format!("Refused 2 in repair; n3 [1, 2]: {LAST}"));
        assert_eq!(verdict("1 2- 3", "1,3", &[3], DEFAULT), format!("Refused; n3 [1]: {LAST}"));
        let both = verdict("1 2 3", "1,2,3", &[2, 3], DEFAULT);
        assert_eq!(both, format!("Refused; n2 [1]: {LAST}; n3 [1]: {LAST}"));
        let forced = PreflightOptions { allow_single: true, ..DEFAULT };
        assert!(
            verdict("1 2- 3", "1,3", &[3], forced).starts_with("Degraded; 1 range will run with 1")
        );
        // Resuming a decommission raises no new warning.
        assert_eq!(verdict("1 2- 3", three, &[2], DEFAULT), "Ready");
    }

    #[test]
    fn with_spare_nodes_every_range_stays_fully_replicated() {
        for options in [DEFAULT, STRICT, NO_DEGRADED] {
            assert_eq!(verdict("1 2 3 4", "1,2,3 2,3,4", &[2], options), "Ready");
            assert_eq!(verdict("1 2 3 4 5", "1,2,3,4,5", &[5], options), "Ready 1 in repair");
        }
        // A cluster of two nodes keeps only one replica of each range.
        for options in [DEFAULT, NO_DEGRADED] {
            assert_eq!(verdict("1 2", "1 2", &[2], options), "Ready");
        }
        assert_eq!(verdict("1 2 3", "1,2,3", &[], DEFAULT), "Ready");
    }

    #[test]
    fn ranges_in_repair_are_reported() {
        // Node 2 has just returned.
        assert!(
            verdict("1 2 3", "1,3 1,3,2*", &[3], DEFAULT).starts_with("Degraded 2 in repair; ")
        );
        let lacking = verdict("1 2 3 4", "1,3", &[3], STRICT);
        assert_eq!(lacking, "Refused 1 in repair; n3 [1]: the range has only 2 of 3 replicas");
    }

    #[test]
    fn a_decommission_that_needs_a_down_node_for_quorum_is_refused() {
        let silent = "the range is unavailable: first start the nodes that hold its replicas";
        assert_eq!(verdict("1 2 3", "x1,2,3", &[2], DEFAULT), format!("Refused; n2 [1]: {silent}"));
        for down in ["1 2 3?", "1 2 3!"] {
            let refused = verdict(down, "1,2,3", &[2], DEFAULT);
            assert!(refused.starts_with("Refused"), "{down}: {refused}");
        }
        assert_eq!(
            verdict("1 2 3?", "1,2,3", &[2], DEFAULT),
            "Refused; n2 [1]: a quorum needs its replicas on n3, which are not responding"
        );
        // With a fourth node there is a majority without the one that is down.
        assert_eq!(verdict("1 2 3? 4", "1,2,3", &[2], DEFAULT), "Ready");
        // A dead node can always be removed, even one that died before it received its replica.
        assert!(verdict("1 2 3!", "1,2,3", &[3], DEFAULT).starts_with("Degraded"));
        let alone = verdict("1 2 3?", "1,2*,3*", &[3], DEFAULT);
        assert!(alone.starts_with("Degraded; 1 range will run with 1 of 3"), "{alone}");
        let refused = format!("Refused; n2 [1]: {LAST}; start or decommission n3 first (down)");
        assert_eq!(verdict("1 2 3?", "1,2*,3*", &[2], DEFAULT), refused);
    }

    #[test]
    fn a_range_that_waits_for_a_node_that_is_down_names_it() {
        // The node went down after it was chosen for the new replica.
        assert_eq!(
            verdict("1 2 3- 4? 5", "1,2,3,4*", &[3], DEFAULT),
            "Refused; n3 [1]: waiting for n4 to come back or be declared dead"
        );
        assert_eq!(verdict("1 2 3- 4! 5", "1,2,3,4*", &[3], DEFAULT), "Ready");
        assert_eq!(verdict("1 2? 3- 4 5", "1,2,3,4*", &[3], DEFAULT), "Ready");
        // The only node that could take the replica is down.
        let full = verdict("1 2 3- 4?", "1,2,3", &[3], DEFAULT);
        assert!(full.ends_with("start or decommission n4 first (down)"), "{full}");
    }

    #[test]
    fn a_stalled_decommission_reports_what_the_leaseholder_waits_for() {
        let (configs, stores) = (config(&[]), stores("1 2 3- 4"));
        let snapshot = ClusterSnapshot::new(&configs, &stores, &[NodeId(3)].into());
        let mut range = ranges("1,2,3,4*").remove(0);
        assert_eq!(snapshot.blocker(&range, true), None);
        range.status.as_mut().unwrap().waits_for = "a snapshot".to_owned();
        assert_eq!(snapshot.blocker(&range, false), None);
        assert_eq!(snapshot.blocker(&range, true).as_deref(), Some("a snapshot"));
    }

    #[test]
    fn a_draining_node_does_not_count_towards_a_quorum() {
        assert_eq!(
            verdict("1 2 3~", "1,2,3", &[2], DEFAULT),
            "Refused; n2 [1]: a quorum needs its replicas on n3, which are draining"
        );
        assert_eq!(verdict("1 2 3~ 4", "1,2,3", &[2], DEFAULT), "Ready");
        assert!(verdict("1 2~ 3", "1,2,3", &[2], DEFAULT).starts_with("Degraded"));
    }

    #[test]
    fn five_voters_become_three_while_a_majority_of_those_is_up() {
        let configs = SpanConfigs::new(SpanConfig { replicas: 5, ..SpanConfig::default() }, []);
        let of = |stores| verdict_of(&configs, stores, "1,2,3,4,5", &[4], DEFAULT);
        assert_eq!(of("1 2? 3 4 5"), "Ready");
        assert_eq!(of("1 2? 3? 4 5"), "Ready");
        assert!(of("1 2? 3? 4 5~").starts_with("Refused"));
    }

    #[test]
    fn a_per_replica_constraint_keeps_its_last_node() {
        let set = |region: &str, replicas| {
            let only = Constraint { prohibited: false, key: "region".into(), value: region.into() };
            Conjunction { replicas: Some(replicas), constraints: vec![only] }
        };
        let constraints = vec![set("us", 2), set("eu", 1)];
        let configs = SpanConfigs::new(SpanConfig { constraints, ..SpanConfig::default() }, []);
        let of = |stores, node, options| verdict_of(&configs, stores, "1,2,3", &[node], options);
        assert_eq!(of("1us 2us 3eu 4eu", 3, STRICT), "Ready");
        assert_eq!(
            of("1us 2us 3eu 4eu", 2, DEFAULT),
            "Degraded; 1 range will violate {+region=us:2} until another node meets it"
        );
        assert!(of("1us 2us 3eu 4eu", 2, NO_DEGRADED).starts_with("Refused"));
        assert_eq!(
            of("1us 2us 3eu 4us", 3, DEFAULT),
            "Refused; n3 [1]: 0 of the remaining nodes can meet the constraint {+region=eu:1}: add \
             a node that does, or change the zone configuration"
        );
    }

    #[test]
    fn constraints_may_leave_a_single_node_but_not_none() {
        let places = "1us 2us 3eu";
        let not_eu = config(&[(true, "eu")]);
        assert_eq!(
            verdict_of(&not_eu, places, "1,2", &[1], DEFAULT),
            "Degraded; 1 range will run with 1 of 3 replicas: their data is lost if that \
             replica's node is lost"
        );
        let only_eu = config(&[(false, "eu")]);
        assert_eq!(
            verdict_of(&only_eu, places, "3", &[3], DEFAULT),
            "Refused; n3 [1]: 0 of 2 live stores are able to take a new replica for the range (0 \
             already have a voter, 0 already have a non-voter); replicas must match constraints \
             [{+region=eu}]"
        );
        assert_eq!(verdict_of(&only_eu, places, "3", &[1], DEFAULT), "Ready");
    }
}
