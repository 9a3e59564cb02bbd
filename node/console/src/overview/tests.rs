//! Tests of the overview, on three healthy nodes with one change each.

use crdb_proto::admin::{Certificate, LinkFault, NodeSample, PeerLink, SlowCause, Slowness};
use expect_test::expect;

use super::*;

fn healthy() -> Facts {
    let node = |node_id| NodeStatus {
        descriptor: Some(NodeDescriptor {
            node_id,
            build_tag: "v1".to_owned(),
            newest_version: Version::FIRST.bits(),
            ..NodeDescriptor::default()
        }),
        liveness: Liveness::Live.into(),
        leaders: 3,
        capacity_bytes: 100_000,
        ..NodeStatus::default()
    };
    let status = ClusterStatusResponse {
        answered_by: 1,
        initialized: true,
        active_version: Version::FIRST.to_string(),
        nodes: [1, 2, 3].map(node).into(),
        ranges: Some(RangeCounts::default()),
        ..ClusterStatusResponse::default()
    };
    let history = HistoryResponse {
        samples: vec![NodeSample { node_id: 2, ..NodeSample::default() }],
        clock_offset_limit_nanos: 400_000_000,
        ..HistoryResponse::default()
    };
    Facts { status, history: Some(history), now: Duration::from_secs(100), ..Facts::default() }
}

fn ranges(facts: &mut Facts) -> &mut RangeCounts {
    facts.status.ranges.as_mut().unwrap()
}

fn sample(facts: &mut Facts) -> &mut NodeSample {
    &mut facts.history.as_mut().unwrap().samples[0]
}

fn stop(facts: &mut Facts, nodes: &[usize]) {
    nodes.iter().for_each(|id| facts.status.nodes[id - 1].set_liveness(Liveness::Suspect));
}

fn slow(facts: &mut Facts, nodes: &[usize]) {
    let cause = SlowCause::DiskSync.into();
    let slowness = Slowness {
        cause,
        own_millis: 300,
        peers_millis: 2,
        recovering: false,
        sheds: nodes.len() == 1,
    };
    nodes.iter().for_each(|id| facts.status.nodes[id - 1].slowness = Some(slowness));
}

fn cut(facts: &mut Facts, from: usize, peer: u32, relay: u32) {
    let fault = LinkFault { peer, broken: true, delay_millis: 0, relay };
    facts.status.nodes[from - 1].link_faults.push(fault);
}

fn link(round_trip_nanos: u64) -> PeerLink {
    PeerLink { node_id: 1, round_trip_nanos, clock_offset_nanos: -300_000_000 }
}

#[test]
fn the_sentence_names_the_worst_problem_and_its_cure() {
    let changes: &[fn(&mut Facts)] = &[
        |_| {},
        |it| it.status.nodes.truncate(1),
        |it| it.status.initialized = false,
        |it| it.history = None,
        |it| ranges(it).unavailable = 1,
        |it| {
            stop(it, &[1, 2, 3]);
            ranges(it).unavailable = 9;
        },
        |it| stop(it, &[1, 2, 3]),
        |it| it.status.nodes[1].damaged = true,
        |it| ranges(it).inconsistent = 2,
        |it| {
            stop(it, &[3]);
            ranges(it).under_replicated = 4;
        },
        |it| {
            stop(it, &[3]);
            it.status.nodes[2].set_membership(Membership::Decommissioned);
        },
        |it| it.status.nodes[0].used_bytes = 90_000,
        |it| it.status.nodes[1].reserved_bytes = 200_000,
        |it| it.status.nodes[1].disk_stalling = true,
        |it| slow(it, &[2]),
        |it| slow(it, &[2, 3]),
        |it| {
            cut(it, 1, 2, 3);
            cut(it, 2, 1, 3);
        },
        |it| {
            cut(it, 1, 2, 3);
            cut(it, 2, 3, 0);
        },
        |it| sample(it).links.push(link(2_000_000)),
        |it| sample(it).links.push(link(600_000_000)),
        |it| it.certificates.node = Some(Certificate { not_after_seconds: 110, ..<_>::default() }),
        |it| ranges(it).under_replicated = 1,
        |it| ranges(it).constraint_violations = 2,
        |it| sample(it).failing_backup_schedules = 1,
        |it| it.status.nodes[2].draining = true,
    ];
    let sentences = changes.iter().map(|change| {
        let mut facts = healthy();
        change(&mut facts);
        let Health { level, text } = describe(&facts).health;
        format!("{level:?}: {text}\n")
    });
    expect![[r#"
        Healthy: The cluster is healthy: all 3 nodes are live, and every range has its replicas.
        Healthy: The cluster is healthy, but its one node has the only copy of the data.
        Warning: This node has not joined a cluster: start the other nodes of its --join list, or run `crdb init`.
        Warning: This node is opening its store: wait for it.
        Warning: 1 range is unavailable although all nodes are live, which is normal while leases move: if Ranges keeps listing the same ones, check the network and the disks.
        Critical: 9 ranges are unavailable because n2 and n3 are down: restart the nodes, or if they are lost for good, recover without them (`crdb debug recover`).
        Critical: This node cannot reach a quorum, and from here n2 and n3 are down: check the other nodes and the network, or open the console of another node.
        Critical: n2 has a damaged file: check the disk, and replace the node.
        Critical: 2 ranges are inconsistent: run `crdb debug check-consistency`.
        Warning: All data is available, but n3 is down and 4 ranges are under-replicated: restart what is down, or decommission it if it is lost for good.
        Healthy: The cluster is healthy: all 2 nodes are live, and every range has its replicas.
        Warning: n1 is running out of disk space: enlarge the disk, or add nodes.
        Warning: n2 is running out of disk space: enlarge the disk, or add nodes.
        Warning: n2 has a disk that stalls: check it, or replace the node.
        Warning: n2 is slow, with disk syncs of 300 ms (peers: 2 ms), so it sheds its leases: check its disk, or replace it.
        Warning: n2 is slow, with disk syncs of 300 ms (peers: 2 ms), but it keeps its leases: check its disk, or replace it. n3 is slow too.
        Warning: All nodes are live, but the link from n1 to n2 is broken, so n3 relays its traffic: check the network and the firewalls between the nodes.
        Warning: All nodes are live, but the link from n2 to n3 is broken, and no node can relay its traffic: check the network and the firewalls between the nodes. n1 has faulty links too.
        Warning: The clocks of n1 and n2 differ by 299 ms, and a node stops at 400 ms: synchronize the clocks.
        Healthy: The cluster is healthy: all 3 nodes are live, and every range has its replicas.
        Warning: This node's certificate has less than a sixth of its life left: renew it.
        Warning: All data is available, but 1 range is under-replicated: if it lasts, see under Ranges what the repair waits for, and add nodes.
        Warning: All data is available, but 2 ranges are outside the constraints: if it lasts, see under Ranges what the repair waits for, and add nodes.
        Warning: A backup schedule is failing: `SHOW SCHEDULES` has the error.
        Warning: All data is available, but n3 is draining: finish the maintenance.
    "#]].assert_eq(&sentences.collect::<String>());
}

#[test]
fn an_upgrade_lasts_until_it_is_finalized() {
    let mut facts = healthy();
    let mut steps = vec![describe(&facts).upgrade.map(|it| it.fraction)];
    for at in 0..3 {
        let node = facts.status.nodes[at].descriptor.as_mut().unwrap();
        (node.build_tag, node.newest_version) = ("v2".to_owned(), Version::NEWEST.bits());
        steps.push(describe(&facts).upgrade.map(|it| it.fraction));
    }
    facts.status.active_version = Version::NEWEST.to_string();
    steps.push(describe(&facts).upgrade.map(|it| it.fraction));
    assert_eq!(steps, [None, Some(0.25), Some(0.5), Some(0.75), None]);
}

#[test]
fn any_locality_has_a_place_on_the_map() {
    for (locality, region, zone) in [
        ("", "", ""),
        ("zone=a", "", "a"),
        ("region=eu", "eu", ""),
        ("dc=x,rack=1,host=h", "x", "1"),
        ("cloud=c,region=eu,az=a", "c / eu", "a"),
    ] {
        let tiers = locality.split_terminator(',').filter_map(|tier| tier.split_once('='));
        let tiers: Vec<_> = tiers.map(|(k, v)| Tier { key: k.into(), value: v.into() }).collect();
        assert_eq!(place(&tiers), (region.to_owned(), zone.to_owned()));
    }
}

#[test]
fn only_an_election_that_lasts_counts_as_unavailable() {
    let report = |node: usize, down: &[usize]| {
        let mut facts = healthy();
        stop(&mut facts, down);
        (facts.status.nodes[node].ranges_unavailable, ranges(&mut facts).unavailable) = (2, 2);
        facts.status
    };
    let mut filter = LeaseMoveFilter::default();
    let count = |(seconds, status)| {
        let (now, age_max) = (Duration::from_secs(seconds), Duration::from_secs(5));
        filter.apply(status, now, age_max).ranges.unwrap().unavailable
    };
    let first = (0, report(0, &[]));
    let (lasting, moved) = ((1, report(0, &[])), (2, report(1, &[])));
    let (after_a_pause, with_a_node_down) = ((9, report(0, &[])), (10, report(1, &[3])));
    assert_eq!(
        [first, lasting, moved, after_a_pause, with_a_node_down].map(count),
        [2, 2, 0, 2, 2]
    );
}
