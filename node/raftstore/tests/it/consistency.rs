//! Consistency checks, driven as a node drives them, and the script commands for them.

use std::error::Error;
use std::fmt::Write as _;
use std::ops::ControlFlow;
use std::time::Duration;

use crdb_keys::{RangeId, Span, Timestamp};
use crdb_proto::peer::{ChecksumQuery, ReplicaChecksum};
use crdb_raftstore::{Input, RangeChecksum, Verdict};
use crdb_settings::Version;
use crdb_storage::{Durability, Engine as _, Family, MemoryEngine, WriteBatch, mvcc};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::{Cluster, key, put};

fn query(range_id: u64, id: u64) -> ChecksumQuery {
    ChecksumQuery { range_id, id, buckets: 4, listed_buckets: Vec::new() }
}

fn finish(mut scan: RangeChecksum<MemoryEngine>) -> ReplicaChecksum {
    loop {
        if let ControlFlow::Break(checksum) = scan.advance().unwrap() {
            return checksum;
        }
    }
}

/// Collects the checksums of a command from the running stores; `None` if none has it.
fn collect(cluster: &Cluster, query: &ChecksumQuery) -> Option<(Verdict, Vec<ReplicaChecksum>)> {
    let up = cluster.members.iter().filter(|id| cluster.is_up(**id));
    let scans: Vec<_> = up.filter_map(|id| cluster.handle(*id).take_checksum(query)).collect();
    let (range, known) =
        scans.first().map(|it| (it.descriptor().clone(), it.inconsistency().clone()))?;
    let checksums: Vec<_> = scans.into_iter().map(finish).collect();
    Some((Verdict::of(&range, &known, &checksums), checksums))
}

fn begin(cluster: &mut Cluster, range: u64, id: u64) {
    let holder = cluster.leaseholder(range).unwrap();
    cluster.input(holder, Input::Checksum { range_id: RangeId(range), id });
    cluster.run(Duration::from_millis(300));
}

/// Checks `range`, and proposes the verdict.
pub(crate) fn check(cluster: &mut Cluster, range: u64) -> String {
    let id = cluster.now.0;
    begin(cluster, range, id);
    let (verdict, _) = collect(cluster, &query(range, id)).unwrap();
    let Verdict { condemned, unresolved, missing, .. } = &verdict;
    let text = format!("condemned {condemned:?} unresolved {unresolved} missing {missing:?}\n");
    let holder = cluster.leaseholder(range).unwrap();
    cluster.input(holder, Input::Verdict { range_id: RangeId(range), verdict });
    text
}

/// Overwrites the newest version of a row on one store, behind raft's back. Without a `value`, the
/// version cannot be decoded.
pub(crate) fn tamper(cluster: &mut Cluster, node: u32, name: &str, value: Option<&str>) {
    // Followers apply a write with the next heartbeat.
    cluster.run(Duration::from_millis(300));
    let (engine, mut batch) = (&cluster.nodes[&node].engine, WriteBatch::new());
    let (span, forward) = (Span::point(key(name)), mvcc::Direction::Forward);
    mvcc::scan(engine, &span, Timestamp::MAX, forward, &mut |key, at, _| {
        match value {
            Some(value) => mvcc::put(&mut batch, key, at, Some(value.as_bytes())),
            None => batch.put(Family::State, mvcc::version_key(key, at), vec![0xee]),
        }
        Ok(ControlFlow::Continue(()))
    })
    .unwrap();
    engine.write(&batch, Durability::Synced).unwrap();
}

/// Describes what each running store knows of the consistency of `range`.
pub(crate) fn findings(cluster: &Cluster, range: u64) -> Result<String, Box<dyn Error>> {
    let mut out = String::new();
    for id in cluster.members.iter().copied().filter(|id| cluster.is_up(*id)) {
        let Some(status) = cluster.status(id, range) else { continue };
        let found = status.inconsistency.unwrap_or_default();
        let marks = [
            (found.is_unresolved(), " unresolved"),
            (cluster.handle(id).suspects().contains(&RangeId(range)), " suspect"),
            (status.under_replicated, " under-replicated"),
        ];
        let marks: String = marks.iter().filter(|mark| mark.0).map(|mark| mark.1).collect();
        writeln!(out, "n{id} quarantined {:?}{marks}", found.quarantined)?;
    }
    Ok(out)
}

#[test]
fn checksums_agree_amid_writes_crashes_and_partitions() {
    let mut compared = 0;
    for seed in 0..6 {
        let (mut cluster, mut rng) = (Cluster::of_three(), StdRng::seed_from_u64(seed));
        cluster.limits_seed = Some(seed);
        for id in 0..25 {
            cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
            let (holder, victim) = (cluster.leaseholder(4).unwrap(), rng.random_range(1..=3));
            let fault = rng.random_range(0..4);
            // A follower that is cut off later gets the writes and the command in one append.
            cluster.cut.extend((fault == 0).then_some((holder, victim)));
            for write in 0..6 {
                cluster.call(holder, put(&format!("k{write}"), &id.to_string()));
                cluster.settle();
                if write == 2 {
                    cluster.input(holder, Input::Checksum { range_id: RangeId(4), id });
                }
            }
            cluster.run(Duration::from_millis(rng.random_range(0..20)));
            if fault == 1 {
                cluster.crash(victim, rng.random_range(0..3));
                cluster.start(victim);
            }
            cluster.cut.clear();
            cluster.run(Duration::from_millis(400));
            let Some((verdict, checksums)) = collect(&cluster, &query(4, id)) else { continue };
            assert!(verdict.condemned.is_empty() && !verdict.unresolved, "{seed}: {verdict:?}");
            compared += usize::from(checksums.len() == 3);
        }
    }
    assert!(compared > 75, "only {compared} checks were complete");
}

#[test]
fn a_listing_is_limited() {
    let mut cluster = Cluster::three(|config| {
        config.limits.checksum_listed_bytes_max = 1;
        config.limits.checksum_value_bytes_max = 2;
        config.limits.checksum_page_bytes = 1;
    });
    for name in ["a", "b"] {
        cluster.routed(name, &put(name, "long value"));
    }
    begin(&mut cluster, 4, 1);
    let query =
        ChecksumQuery { buckets: u32::MAX, listed_buckets: (0..1 << 16).collect(), ..query(4, 1) };
    for it in collect(&cluster, &query).unwrap().1 {
        assert_eq!((it.entries.len(), it.truncated, it.bucket_sums.len()), (1, true, 1 << 16));
        assert_eq!(it.entries[0].value_prefix.len(), 2);
    }
}

#[test]
fn pinned_states_are_limited_in_number_and_in_time() {
    let mut cluster = Cluster::three(|config| {
        config.limits.checksums_max = 3;
        config.limits.checksum_claim_timeout = Duration::from_secs(5);
    });
    let take = |cluster: &Cluster, id| cluster.handle(1).take_checksum(&query(4, id));
    (1..=4).for_each(|id| begin(&mut cluster, 4, id));
    assert!(take(&cluster, 1).is_none(), "the oldest makes room");
    let claimed = [2, 3, 4].map(|id| take(&cluster, id).unwrap());
    begin(&mut cluster, 4, 5);
    assert!(take(&cluster, 5).is_none(), "claimed states count");
    drop(claimed);
    (6..=7).for_each(|id| begin(&mut cluster, 4, id));
    assert!(take(&cluster, 6).is_some());
    cluster.run(Duration::from_secs(6));
    assert!(take(&cluster, 7).is_none(), "it has expired");
}

#[test]
fn no_checksum_is_proposed_before_the_cluster_version_allows_it() {
    let mut cluster = Cluster::three(|config| {
        config.settings = crdb_raftstore::StoreSettings::new(Version::MIGRATIONS).into();
    });
    begin(&mut cluster, 4, 1);
    assert!(collect(&cluster, &query(4, 1)).is_none());
}

#[test]
fn a_verdict_on_an_older_descriptor_has_no_effect() {
    let mut cluster = Cluster::of_three();
    cluster.put(1, "x", "1");
    tamper(&mut cluster, 2, "x", Some("2"));
    begin(&mut cluster, 4, 1);
    let (verdict, _) = collect(&cluster, &query(4, 1)).unwrap();
    assert_eq!(verdict.condemned.len(), 1);
    cluster.request(1, crate::cluster::split("m", 5, None));
    cluster.input(1, Input::Verdict { range_id: RangeId(4), verdict });
    cluster.run(Duration::from_millis(50));
    assert_eq!(cluster.status(1, 4).unwrap().inconsistency, None);
}

#[test]
fn a_replica_with_corrupt_data_is_not_the_source_of_a_snapshot() {
    let mut cluster = Cluster::bootstrap();
    cluster.put(1, "a", "1");
    tamper(&mut cluster, 1, "a", None);
    cluster.get(1, "a").unwrap_err();
    for id in [2, 3] {
        cluster.add(id);
        cluster.start(id);
    }
    cluster.publish_stores();
    cluster.run(Duration::from_secs(3));
    assert!(cluster.status(2, 3).is_some() && cluster.status(2, 4).is_none());
    assert_eq!(cluster.handle(1).counts().inconsistent, 1);
    assert!(cluster.put(1, "b", "1").error.is_none(), "the last copy goes on serving");
}

#[test]
fn a_range_is_idle_again_after_a_check() {
    let mut cluster = Cluster::of_three();
    let busy_ticks = |cluster: &mut Cluster| {
        let total = |cluster: &Cluster| {
            (1..=3).map(|id| cluster.handle(id).counts().busy_ticks).sum::<u64>()
        };
        cluster.run(Duration::from_secs(20));
        let before = total(cluster);
        cluster.run(Duration::from_secs(20));
        total(cluster) - before
    };
    let usual = busy_ticks(&mut cluster);
    begin(&mut cluster, 4, 1);
    // A replica that stayed awake would add 200.
    assert!(busy_ticks(&mut cluster) < usual + 20);
}
