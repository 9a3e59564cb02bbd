//! Tests of stores under zone configurations: non-voters, and the cost of a configuration change.

use std::sync::Arc;
use std::time::Duration;

use crdb_allocator::{SpanConfig, SpanConfigs, WaitReason};
use crdb_keys::{Span, Timestamp};
use crdb_proto::kv::{BatchResponse, ReplicaType};
use crdb_raftstore::{Input, StoreSettings};
use crdb_settings::Version;

use crate::cluster::{Cluster, get_nearest, key, outcome, put, split};

fn configure(cluster: &mut Cluster, configs: SpanConfigs) {
    let configs = Arc::new(configs);
    for id in cluster.nodes.keys().copied().collect::<Vec<_>>() {
        cluster.input(id, Input::SpanConfigs(Arc::clone(&configs)));
    }
}

fn one_voter() -> SpanConfig {
    SpanConfig { non_voters: 2, ..SpanConfig::default() }
}

fn stores_of(cluster: &Cluster, name: &str, kind: ReplicaType) -> Vec<u32> {
    let replicas = cluster.owner(name).into_iter().flat_map(|(range, _)| range.replicas);
    replicas.filter(|replica| replica.r#type() == kind).map(|it| it.store_id).collect()
}

#[test]
fn non_voters_split_and_serve_follower_reads_but_are_no_part_of_the_quorum() {
    let mut cluster = Cluster::of_three();
    configure(&mut cluster, SpanConfigs::new(one_voter(), []));
    cluster.wait("non-voters", |it| stores_of(it, "x", ReplicaType::NonVoter).len() == 2);
    assert!(cluster.routed("m", &split("m", 9, None)).error.is_none());
    assert_eq!(outcome(&cluster.routed("a", &put("a", "1"))), "ok");
    let others = stores_of(&cluster, "x", ReplicaType::NonVoter);
    cluster.run(Duration::from_secs(1));
    let written = Timestamp::new(cluster.wall_nanos(), 0);
    cluster.run(Duration::from_secs(5));
    assert_eq!(outcome(&cluster.request(others[0], get_nearest("a", written))), "1");

    others.iter().for_each(|id| cluster.crash(*id, 0));
    assert_eq!(outcome(&cluster.routed("x", &put("x", "2"))), "ok");
    others.iter().for_each(|id| cluster.start(*id));
    configure(&mut cluster, SpanConfigs::default());
    cluster.wait("voters", |it| stores_of(it, "x", ReplicaType::Voter).len() == 3);
    assert_eq!(cluster.owner("x").unwrap().0.next_replica_id, 4, "no replica was made anew");
}

#[test]
fn a_new_lease_writes_above_all_that_global_reads_have_closed() {
    let mut cluster = Cluster::three(|config| {
        config.settings.set_global_reads_lead(Duration::from_secs(5));
    });
    assert_eq!(outcome(&cluster.routed("a", &put("a", "1"))), "ok");
    let global = SpanConfig { global_reads: true, ..SpanConfig::default() };
    configure(&mut cluster, SpanConfigs::new(global, []));
    cluster.run(Duration::from_secs(2));
    let ahead = Timestamp::new(cluster.wall_nanos() + 4_500_000_000, 0);
    for id in 1..=3 {
        let mut read = get_nearest("a", Timestamp::new(cluster.wall_nanos(), 0));
        read.header.as_mut().unwrap().uncertainty_limit = Some(ahead.into());
        assert_eq!(outcome(&cluster.request(id, read)), "1", "at n{id}");
    }

    // The stores forget their closed timestamps, and their configuration.
    (1..=3).for_each(|id| cluster.crash(id, 0));
    (1..=3).for_each(|id| cluster.start(id));
    cluster.wait("a leaseholder", |it| it.owner("a").is_some());
    assert!(cluster.wall_nanos() < ahead.wall_nanos, "the restart took too long to show anything");
    let written = cluster.routed("a", &put("a", "2")).write_timestamp.map(Timestamp::from).unwrap();
    assert!(ahead < written && written.wall_nanos <= cluster.wall_nanos(), "{written}");
}

#[test]
fn a_range_without_global_reads_drops_its_lead_once_the_clock_has_caught_up() {
    let mut cluster = Cluster::three(|config| {
        config.settings.set_global_reads_lead(Duration::from_secs(5));
    });
    assert_eq!(outcome(&cluster.routed("a", &put("a", "1"))), "ok");
    let lead = |it: &Cluster| it.owner("a").map(|it| it.0.closed_lead_millis);
    let global = SpanConfig { global_reads: true, ..SpanConfig::default() };
    configure(&mut cluster, SpanConfigs::new(global, []));
    cluster.run(Duration::from_secs(2));
    configure(&mut cluster, SpanConfigs::default());
    cluster.run(Duration::from_secs(4));
    assert_eq!(lead(&cluster), Some(5000));
    cluster.run(Duration::from_secs(2));
    assert_eq!(lead(&cluster), Some(0));
}

#[test]
fn a_follower_returns_no_version_above_the_timestamp_that_it_reports() {
    let mut cluster = Cluster::of_three();
    let written = cluster.routed("a", &put("a", "1")).write_timestamp.map(Timestamp::from).unwrap();
    let global = SpanConfig { global_reads: true, ..SpanConfig::default() };
    configure(&mut cluster, SpanConfigs::new(global, []));
    cluster.run(Duration::from_secs(2));
    let mut read = get_nearest("a", written.prev());
    let header = read.header.as_mut().unwrap();
    (header.uncertainty_limit, header.can_forward_read_timestamp) = (Some(written.into()), true);
    let answers = (1..=3).map(|id| cluster.request(id, read.clone()));
    let served = Vec::from_iter(answers.filter(|it| outcome(it) == "1"));
    let is_current = |it: &BatchResponse| it.read_timestamp.map(Timestamp::from) >= Some(written);
    assert!(!served.is_empty() && served.iter().all(is_current), "{served:?}");
}

#[test]
fn no_non_voter_is_made_before_every_node_can_read_it() {
    let mut cluster = Cluster::three(|config| {
        config.settings = StoreSettings::new(Version::MEMBERSHIP).into();
    });
    configure(&mut cluster, SpanConfigs::new(one_voter(), []));
    cluster.run(Duration::from_secs(5));
    assert!(stores_of(&cluster, "x", ReplicaType::NonVoter).is_empty());
    (1..=3).for_each(|id| cluster.handle(id).config().settings.version().raise(Version::PLACEMENT));
    cluster.wait("non-voters", |it| stores_of(it, "x", ReplicaType::NonVoter).len() == 2);
}

#[test]
fn a_range_is_split_before_it_follows_the_configuration_of_its_first_key() {
    let mut cluster = Cluster::of_three();
    assert!(cluster.routed("a", &split("a", 9, None)).error.is_none());
    let single = SpanConfig { replicas: 1, ..SpanConfig::default() };
    configure(
        &mut cluster,
        SpanConfigs::new(SpanConfig::default(), [(Span::new(key("a"), key("b")), single)]),
    );
    cluster.wait("the range to wait", |it| {
        let waits = it.leaseholder(9).and_then(|holder| it.status(holder, 9)?.waits);
        matches!(waits, Some((WaitReason::Split, _)))
    });
    assert!(cluster.routed("b", &split("b", 10, None)).error.is_none());
    cluster.wait("one replica", |it| it.owner("a").is_some_and(|it| it.0.replicas.len() == 1));
    assert_eq!(stores_of(&cluster, "b", ReplicaType::Voter).len(), 3);
}

#[test]
fn a_change_of_one_zone_among_a_thousand_costs_one_queue_check() {
    let mut cluster = Cluster::bootstrap();
    cluster.crash(1, usize::MAX);
    cluster.configure = |config| config.limits.queue_scan_interval = Duration::from_secs(3_600);
    cluster.start(1);
    let name = |at: u64| format!("{at:04}");
    for at in (0..=1_000).rev() {
        assert!(cluster.routed(&name(at), &split(&name(at), 10 + at, None)).error.is_none());
    }
    cluster.publish_stores();
    let mut checks = |changed: Option<u64>| {
        let spans = (0..1_000).map(|at| {
            let gc_ttl = Duration::from_secs(if changed == Some(at) { 1 } else { 100 + at });
            (
                Span::new(key(&name(at)), key(&name(at + 1))),
                SpanConfig { gc_ttl, ..SpanConfig::default() },
            )
        });
        let before = cluster.handle(1).counts().queue_checks;
        configure(&mut cluster, SpanConfigs::new(SpanConfig::default(), spans));
        cluster.run(Duration::from_secs(1));
        cluster.handle(1).counts().queue_checks - before
    };
    assert!(checks(None) >= 1_000, "every range has a new configuration");
    assert_eq!(checks(None), 0, "ticks trigger no queue check");
    assert_eq!(checks(Some(500)), 1);
}
