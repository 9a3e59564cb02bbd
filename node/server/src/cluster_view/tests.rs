//! Tests of the cluster view.

use crdb_proto::kv;

use super::*;

const SECOND: u64 = 1_000_000_000;

fn descriptor(store: &str, revision: u64, address: &str) -> NodeDescriptor {
    NodeDescriptor {
        node_id: 2,
        store_uuid: store.into(),
        revision,
        address: address.into(),
        ..NodeDescriptor::default()
    }
}

#[test]
fn only_a_later_revision_of_the_same_store_replaces_a_descriptor() {
    let view = ClusterView::default();
    assert!(view.update_descriptor(descriptor("s", 1, "old:1")));
    assert!(!view.update_descriptor(descriptor("s", 1, "same:1")));
    assert!(view.update_descriptor(descriptor("s", 2, "new:1")));
    assert!(!view.update_descriptor(descriptor("other", 9, "thief:1")));
    assert_eq!(view.peer_address(NodeId(2)).unwrap().address, "new:1");
}

#[test]
fn a_store_whose_disk_stays_stalled_is_dead() {
    let status = |own_millis| {
        let (view, cause) = (ClusterView::default(), admin::SlowCause::DiskStall.into());
        view.update_descriptor(descriptor("s", 1, "a:1"));
        view.record_contact(NodeId(2), Duration::ZERO);
        let slowness = Some(admin::Slowness { cause, own_millis, ..<_>::default() });
        view.update_stats(StoreStats { node_id: 2, slowness, ..StoreStats::default() });
        view.stores(Timestamp::default(), Duration::ZERO)[0].status
    };
    assert_eq!([5_000, 3_600_000].map(status), [StoreStatus::Live, StoreStatus::Dead]);
}

#[test]
fn shared_tiers_are_counted_from_the_broadest() {
    let view = ClusterView::default();
    let places = [(1, "eu", "a"), (2, "eu", "b"), (3, "us", "a"), (4, "eu", "a")];
    for (id, region, zone) in places {
        let tier = |key: &str, value: &str| kv::Tier { key: key.into(), value: value.into() };
        let locality = vec![tier("region", region), tier("zone", zone)];
        let one = descriptor(&format!("s{id}"), 1, "a:1");
        assert!(view.update_descriptor(NodeDescriptor { node_id: id, locality, ..one }));
    }
    let shared = [2, 3, 4, 5].map(|other| view.shared_tiers(NodeId(1), NodeId(other)));
    assert_eq!(shared, [1, 0, 2, 0]);
}

#[test]
fn the_highest_revision_wins_when_records_arrive_out_of_order() {
    let view = ClusterView::default();
    let record = |revision, membership| LivenessRecord {
        node: NodeId(2),
        membership,
        revision,
        ..Default::default()
    };
    // The node was decommissioned and recommissioned; the older reads arrive last.
    let (active, gone) = (Membership::Active, Membership::Decommissioned);
    for (revision, membership) in [(1, active), (5, active), (4, gone), (2, gone)] {
        view.update_liveness([record(revision, membership)]);
        assert_eq!(view.removed(NodeId(2)), None, "revision {revision}");
    }
    view.update_liveness([record(6, gone)]);
    assert_eq!(view.removed(NodeId(2)).unwrap().node, NodeId(2));
}

#[test]
fn the_liveness_record_decides_which_store_owns_a_node_id() {
    let view = ClusterView::default();
    assert!(view.update_descriptor(descriptor("thief", 7, "thief:1")));
    let store_uuid = "s".to_owned();
    let record = LivenessRecord { node: NodeId(2), store_uuid, revision: 1, ..Default::default() };
    view.update_liveness([record]);
    assert_eq!(view.peer_address(NodeId(2)), None);
    assert!(!view.update_descriptor(descriptor("thief", 8, "thief:1")));
    assert!(view.update_descriptor(descriptor("s", 1, "a:1")));
    assert_eq!(view.store_of(NodeId(2)).as_deref(), Some("s"));
}

#[test]
fn a_decommissioned_node_is_dialed_while_its_process_runs() {
    let view = Arc::new(ClusterView::default());
    let clock = crate::clock::hybrid(Duration::from_millis(500));
    let book = LinkAddressBook { view: Arc::clone(&view), clock };
    view.update_descriptor(descriptor("s", 1, "a:1"));
    let learn = |revision, membership, expiration| {
        let node = NodeId(2);
        view.update_liveness([LivenessRecord {
            node,
            membership,
            revision,
            expiration,
            ..Default::default()
        }]);
    };
    let called = || {
        let peers = view.peers(NodeId(1), book.clock.now(), elapsed());
        assert_eq!(book.peer_address(NodeId(2)).is_some(), !peers.is_empty());
        !peers.is_empty()
    };
    let (past, future) = (Timestamp::new(SECOND, 0), Timestamp::new(u64::MAX, 0));
    // A node that is only dead may return.
    learn(1, Membership::Active, past);
    assert!(called());
    learn(2, Membership::Decommissioned, future);
    assert!(called());
    learn(3, Membership::Decommissioned, past);
    assert!(!called());
    // Admin calls can still look up its address.
    assert!(view.peer_address(NodeId(2)).is_some());
    // The node was recommissioned and makes contact before its new record is read here.
    view.record_contact(NodeId(2), elapsed());
    assert!(called());
}

#[test]
fn an_expired_record_makes_a_node_suspect_without_recent_contact() {
    let view = ClusterView::default();
    view.update_descriptor(descriptor("s", 1, "a:1"));
    let expiration = Timestamp::new(100 * SECOND, 0);
    let record = LivenessRecord { node: NodeId(2), expiration, revision: 1, ..Default::default() };
    view.update_liveness([record]);
    let liveness = |wall: u64, mono: u64| {
        let now = Timestamp::new(wall * SECOND, 0);
        view.status(now, Duration::from_secs(mono), 0).nodes[0].liveness()
    };
    assert_eq!(liveness(99, 50), admin::Liveness::Live);
    assert_eq!(liveness(101, 50), admin::Liveness::Suspect);
    view.record_contact(NodeId(2), Duration::from_secs(49));
    assert_eq!(liveness(101, 50), admin::Liveness::Live);
    assert_eq!(liveness(500, 53), admin::Liveness::Dead);
    view.settings.load([("server.time_until_store_dead", "10m")]);
    assert_eq!(liveness(500, 53), admin::Liveness::Suspect);
    assert_eq!(liveness(800, 53), admin::Liveness::Dead);
}

#[test]
fn unavailable_ranges_are_counted_by_the_live_nodes() {
    let view = ClusterView::default();
    for (node_id, expires, ranges_unavailable) in [(1, 200, 1), (2, 100, 7)] {
        view.update_descriptor(NodeDescriptor { node_id, ..descriptor("s", 1, "a:1") });
        let (node, expiration) = (NodeId(node_id), Timestamp::new(expires * SECOND, 0));
        view.update_liveness([LivenessRecord { node, expiration, ..Default::default() }]);
        view.update_stats(StoreStats { node_id, ranges_unavailable, ..Default::default() });
    }
    let at = |wall: u64| {
        let now = Timestamp::new(wall * SECOND, 0);
        let ranges = view.status(now, Duration::ZERO, 9).ranges.unwrap();
        (view.down_nodes(now, Duration::ZERO).len(), ranges.unavailable)
    };
    assert_eq!([at(50), at(150), at(250)], [(0, 7), (1, 1), (2, 7)]);
}

#[test]
fn the_last_report_of_a_decommissioned_node_does_not_count() {
    let row = |membership: admin::Membership, ranges_underreplicated| NodeStatus {
        membership: membership.into(),
        ranges_underreplicated,
        ..NodeStatus::default()
    };
    let rows = [row(admin::Membership::Active, 2), row(admin::Membership::Decommissioned, 1)];
    assert_eq!(reported_under_replicated(&rows), 2);
}

#[test]
fn replica_totals_reveal_under_replication_before_leaders_do() {
    let row = |membership: admin::Membership, replicas: u64| NodeStatus {
        membership: membership.into(),
        replicas,
        ..NodeStatus::default()
    };
    use admin::Membership::{Active, Decommissioned};
    // Two nodes joined and hold nothing yet.
    assert_eq!(min_under_replicated(&[row(Active, 4), row(Active, 0), row(Active, 0)], 4), 4);
    assert_eq!(min_under_replicated(&[row(Active, 4), row(Active, 4), row(Active, 1)], 4), 2);
    assert_eq!(min_under_replicated(&[row(Active, 4), row(Active, 4), row(Active, 4)], 4), 0);
    // A cluster of two nodes keeps only one replica of each range.
    assert_eq!(
        min_under_replicated(&[row(Active, 4), row(Active, 0), row(Decommissioned, 0)], 4),
        0
    );
}

#[test]
fn healthy_peers_must_be_as_many_as_the_slow_nodes() {
    let has_enough = |slow: u32| {
        let view = ClusterView::default();
        for node_id in 1..=4 {
            let one = descriptor(&format!("s{node_id}"), 1, "a:1");
            view.update_descriptor(NodeDescriptor { node_id, ..one });
            view.record_contact(NodeId(node_id), Duration::ZERO);
            let slowness = Some(admin::Slowness { sheds: node_id <= slow, ..<_>::default() });
            view.update_stats(StoreStats { node_id, slowness, ..StoreStats::default() });
        }
        view.has_enough_healthy_peers(NodeId(1), Timestamp::default(), Duration::ZERO)
    };
    assert_eq!([1, 2, 3, 4].map(has_enough), [true, true, false, false]);
}

#[test]
fn only_a_healthy_node_of_the_same_site_can_take_clients() {
    let is_last = |sites: [&str; 3], slow: u32| {
        let view = ClusterView::default();
        for (node_id, site) in (1..).zip(sites) {
            let one = descriptor(&format!("s{node_id}"), 1, "a:1");
            view.update_descriptor(NodeDescriptor { node_id, site: site.to_owned(), ..one });
            view.record_contact(NodeId(node_id), Duration::ZERO);
            let slowness = Some(admin::Slowness { sheds: node_id <= slow, ..<_>::default() });
            view.update_stats(StoreStats { node_id, slowness, ..StoreStats::default() });
        }
        view.is_last_of_site(NodeId(1), Timestamp::default(), Duration::ZERO)
    };
    assert!(is_last(["us", "eu", "ap"], 1));
    assert!(is_last(["us", "us", "ap"], 2));
    assert!(!is_last(["us", "us", "ap"], 1));
    assert!(!is_last(["", "", ""], 3));
}
