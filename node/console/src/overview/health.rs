//! The sentence that says whether the cluster is healthy, and what to do if it is not.
//!
//! It names the worst problem. The checks are listed from the worst to the mildest.

use crdb_proto::admin::{Certificate, Liveness, NodeSample, RangeCounts};
use crdb_proto::faults::{LINK_ADVICE, describe_link, faulty_links};
use crdb_proto::what_if::node_list;
use serde::Serialize;

use super::{Facts, Node, NodeState};

/// The share of its capacity at which a disk is reported as filling.
const DISK_PERCENT_MAX: u64 = 85;

/// The verdict on a cluster.
#[derive(Debug, Serialize)]
pub(super) struct Health {
    pub(super) level: Level,
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Level {
    Healthy,
    Warning,
    Critical,
}

struct Cluster<'a> {
    facts: &'a Facts,
    nodes: &'a [Node],
    ranges: &'a RangeCounts,
}

/// A check, which describes the problem that it finds.
type Check = fn(&Cluster<'_>) -> Option<String>;

const CHECKS: &[(Level, Check)] = &[
    (Level::Warning, starting),
    (Level::Critical, unavailable),
    (Level::Critical, damaged),
    (Level::Critical, cut_off),
    (Level::Warning, down),
    (Level::Warning, slow),
    (Level::Warning, links),
    (Level::Warning, without_leaseholder),
    (Level::Warning, disks),
    (Level::Warning, clock_offset),
    (Level::Warning, certificates),
    (Level::Warning, misplaced),
    (Level::Warning, failing_backups),
    (Level::Warning, draining),
];

pub(super) fn assess(facts: &Facts, nodes: &[Node], ranges: &RangeCounts) -> Health {
    let cluster = Cluster { facts, nodes, ranges };
    let problem = CHECKS.iter().find_map(|(level, check)| Some((*level, check(&cluster)?)));
    let (level, text) = problem.unwrap_or_else(|| {
        let text = match nodes.len() {
            1 => "The cluster is healthy, but its one node has the only copy of the data.".into(),
            count => format!(
                "The cluster is healthy: all {count} nodes are live, and every range has its \
                 replicas."
            ),
        };
        (Level::Healthy, text)
    });
    Health { level, text }
}

impl Cluster<'_> {
    /// Lists the matching nodes with a verb, such as `n1 is` or `n1 and n2 are`.
    fn subject(&self, matches: impl Fn(&Node) -> bool, verbs: [&str; 2]) -> Option<String> {
        let ids: Vec<u32> = self.nodes.iter().filter(|it| matches(it)).map(|it| it.id).collect();
        let [one, several] = verbs;
        let verb = if ids.len() == 1 { one } else { several };
        (!ids.is_empty()).then(|| format!("{} {verb}", node_list(&ids)))
    }

    fn down_nodes(&self) -> Option<String> {
        self.subject(|node| node.state != NodeState::Live, ["is down", "are down"])
    }

    /// The newest samples of the live members.
    fn samples(&self) -> impl Iterator<Item = &NodeSample> {
        let is_live = |id| self.nodes.iter().any(|it| it.id == id && it.state == NodeState::Live);
        let samples = self.facts.history.iter().flat_map(|history| &history.samples);
        samples.filter(move |sample| is_live(sample.node_id))
    }
}

fn ranges_are(count: u64) -> String {
    if count == 1 { "1 range is".to_owned() } else { format!("{count} ranges are") }
}

fn starting(cluster: &Cluster<'_>) -> Option<String> {
    let text = match cluster.facts {
        Facts { status, .. } if !status.initialized => {
            "This node has not joined a cluster: start the other nodes of its --join list, or run \
             `crdb init`."
        }
        Facts { history: None, .. } => "This node is opening its store: wait for it.",
        _ => return None,
    };
    Some(text.to_owned())
}

fn unavailable(cluster: &Cluster<'_>) -> Option<String> {
    let ranges = ranges_are(Some(cluster.ranges.unavailable).filter(|count| *count > 0)?);
    let down = cluster.down_nodes()?;
    Some(format!(
        "{ranges} unavailable because {down}: restart the nodes, or if they are lost for good, \
         recover without them (`crdb debug recover`)."
    ))
}

/// The counts cannot tell a series of lease transfers from one range that stays unavailable.
fn without_leaseholder(cluster: &Cluster<'_>) -> Option<String> {
    let ranges = ranges_are(Some(cluster.ranges.unavailable).filter(|count| *count > 0)?);
    Some(format!(
        "{ranges} unavailable although all nodes are live, which is normal while leases move: if \
         Ranges keeps listing the same ones, check the network and the disks."
    ))
}

fn damaged(cluster: &Cluster<'_>) -> Option<String> {
    if let Some(nodes) = cluster.subject(|node| node.is_damaged, ["has", "have"]) {
        return Some(format!("{nodes} a damaged file: check the disk, and replace the node."));
    }
    let ranges = ranges_are(Some(cluster.ranges.inconsistent).filter(|count| *count > 0)?);
    Some(format!("{ranges} inconsistent: run `crdb debug check-consistency`."))
}

fn cut_off(cluster: &Cluster<'_>) -> Option<String> {
    let status = &cluster.facts.status;
    let is_own = |id| id == status.answered_by;
    let mut own =
        status.nodes.iter().filter(|it| it.descriptor.iter().any(|it| is_own(it.node_id)));
    if own.any(|node| node.liveness() == Liveness::Live) {
        return None;
    }
    let cause = cluster.down_nodes().map(|down| format!(", and from here {down}"));
    Some(format!(
        "This node cannot reach a quorum{}: check the other nodes and the network, or open the \
         console of another node.",
        cause.unwrap_or_default()
    ))
}

fn down(cluster: &Cluster<'_>) -> Option<String> {
    let down = cluster.down_nodes()?;
    let effect = match cluster.ranges.under_replicated {
        0 => String::new(),
        count => format!(" and {} under-replicated", ranges_are(count)),
    };
    Some(format!(
        "All data is available, but {down}{effect}: restart what is down, or decommission it if it \
         is lost for good."
    ))
}

fn slow(cluster: &Cluster<'_>) -> Option<String> {
    let (id, text) = cluster.nodes.iter().find_map(|it| Some((it.id, it.slowness.as_ref()?)))?;
    let others = cluster.subject(|it| it.slowness.is_some() && it.id != id, ["is", "are"]);
    let others = others.map(|nodes| format!(" {nodes} slow too.")).unwrap_or_default();
    Some(format!("n{id} {text}.{others}"))
}

fn links(cluster: &Cluster<'_>) -> Option<String> {
    let links = faulty_links(&cluster.facts.status.nodes);
    let (from, fault) = links.first()?;
    let is_other = |id| {
        ![*from, fault.peer].contains(&id)
            && links.iter().any(|(from, it)| [*from, it.peer].contains(&id))
    };
    let others = cluster.subject(|it| is_other(it.id), ["has", "have"]);
    let others = others.map(|nodes| format!(" {nodes} faulty links too.")).unwrap_or_default();
    Some(format!("All nodes are live, but {}: {LINK_ADVICE}.{others}", describe_link(*from, fault)))
}

fn disks(cluster: &Cluster<'_>) -> Option<String> {
    // The capacity leaves out what other programs use, so their files show only in the free space.
    let is_filling = |it: &Node| {
        it.used_bytes / DISK_PERCENT_MAX > it.capacity_bytes / 100
            || it.capacity_bytes.saturating_sub(it.used_bytes) < it.reserved_bytes
    };
    let nodes = cluster.subject(is_filling, ["is", "are"])?;
    Some(format!("{nodes} running out of disk space: enlarge the disk, or add nodes."))
}

fn clock_offset(cluster: &Cluster<'_>) -> Option<String> {
    let limit = cluster.facts.history.as_ref()?.clock_offset_limit_nanos;
    let links = cluster.samples().flat_map(|it| it.links.iter().map(|link| (it.node_id, link)));
    // A slow call looks like an offset of up to half its duration.
    let certain = links.map(|(from, link)| {
        let offset = link.clock_offset_nanos.unsigned_abs();
        (offset.saturating_sub(link.round_trip_nanos / 2), from, link.node_id)
    });
    let (offset, from, to) = certain.max().filter(|(offset, ..)| *offset > limit / 2)?;
    Some(format!(
        "The clocks of {} differ by {} ms, and a node stops at {} ms: synchronize the clocks.",
        node_list(&[from.min(to), from.max(to)]),
        offset / 1_000_000,
        limit / 1_000_000
    ))
}

fn certificates(cluster: &Cluster<'_>) -> Option<String> {
    let (loaded, now) = (&cluster.facts.certificates, cluster.facts.now.as_secs());
    if !loaded.load_error.is_empty() {
        return Some(format!("This node cannot use its certificate files: {}.", loaded.load_error));
    }
    let is_expiring = |it: &Certificate| {
        let life = it.not_after_seconds.saturating_sub(it.not_before_seconds);
        it.not_after_seconds.saturating_sub(now) < life / 6
    };
    let authority = loaded.authorities.iter().max_by_key(|it| it.not_after_seconds);
    let (name, _) = [("certificate", loaded.node.as_ref()), ("CA certificate", authority)]
        .into_iter()
        .find(|(_, it)| it.is_some_and(is_expiring))?;
    Some(format!("This node's {name} has less than a sixth of its life left: renew it."))
}

fn misplaced(cluster: &Cluster<'_>) -> Option<String> {
    let (count, problem) = match cluster.ranges {
        RangeCounts { under_replicated: count @ 1.., .. } => (count, "under-replicated"),
        RangeCounts { constraint_violations: count @ 1.., .. } => {
            (count, "outside the constraints")
        }
        _ => return None,
    };
    Some(format!(
        "All data is available, but {} {problem}: if it lasts, see under Ranges what the repair \
         waits for, and add nodes.",
        ranges_are(*count)
    ))
}

fn failing_backups(cluster: &Cluster<'_>) -> Option<String> {
    let text = "A backup schedule is failing: `SHOW SCHEDULES` has the error.";
    cluster.samples().any(|sample| sample.failing_backup_schedules > 0).then(|| text.to_owned())
}

fn draining(cluster: &Cluster<'_>) -> Option<String> {
    let nodes = cluster.subject(|it| it.is_draining && !it.is_decommissioning, ["is", "are"])?;
    Some(format!("All data is available, but {nodes} draining: finish the maintenance."))
}
