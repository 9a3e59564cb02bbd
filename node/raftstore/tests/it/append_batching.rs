//! Tests of the batching of appends for replicas outside the quorum.

use std::time::Duration;

use crate::cluster::{Cluster, outcome};

const INTERVAL: Duration = Duration::from_millis(20);

/// Starts three stores, and returns them with the leaseholder and the followers in order.
fn three() -> (Cluster, u32, Vec<u32>) {
    let mut cluster = Cluster::three(|config| config.limits.append_batching_interval = INTERVAL);
    let holder = cluster.leaseholder(4).unwrap();
    assert_eq!(outcome(&cluster.put(holder, "a", "0")), "ok");
    cluster.run(Duration::from_secs(1));
    (cluster, holder, (1..=3).filter(|node| *node != holder).collect())
}

/// Returns the time that a write takes.
fn write(cluster: &mut Cluster, holder: u32) -> Duration {
    let began = cluster.now;
    assert_eq!(outcome(&cluster.put(holder, "a", "1")), "ok");
    cluster.now.since(began)
}

#[test]
fn under_load_one_follower_syncs_for_several_writes_and_no_commit_waits_for_it() {
    let (mut cluster, holder, followers) = three();
    let syncs = |cluster: &Cluster, at: usize| cluster.handle(followers[at]).counts().log_syncs;
    let before = [syncs(&cluster, 0), syncs(&cluster, 1)];
    for _ in 0..200 {
        assert!(write(&mut cluster, holder) < INTERVAL / 2);
    }
    let (eager, spared) = (syncs(&cluster, 0) - before[0], syncs(&cluster, 1) - before[1]);
    assert!(eager >= 200 && spared < 50, "{eager} and {spared} syncs");
}

#[test]
fn a_follower_that_stalls_delays_one_commit_by_at_most_the_interval() {
    let (mut cluster, holder, followers) = three();
    let usual = (0..5).map(|_| write(&mut cluster, holder)).max().unwrap();
    cluster.cut.insert((holder, followers[0]));
    assert!(write(&mut cluster, holder) <= usual + INTERVAL);
    for _ in 0..20 {
        assert!(write(&mut cluster, holder) <= usual);
    }
}
