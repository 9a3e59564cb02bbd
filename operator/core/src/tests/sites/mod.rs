//! Tests of the coordination between sites.

mod world;

use std::time::Duration;

use crdb_api::conditions::{self, PROGRESSING, READY, SITES_IN_SYNC};
use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, UpgradePhase};
use serde_json::{Value, json};

use self::world::{BROKEN, Site, World, object};
use crate::Limits;
use crate::observed::{NodeResponse, RangeCounts, Records, StoredZoneConfig};
use crate::plan::Step;
use crate::planner::{can_read_zone_configs, plan, probe_targets};
use crate::sites::{Lease, LeaseState, RawRecord};
use crate::validate::validate;

fn worlds() -> impl Iterator<Item = World> {
    (0..10).map(World::new)
}

fn condition(site: &Site, type_: &str) -> String {
    let found = conditions::find(&site.status.conditions, type_).unwrap();
    format!("{}: {}", found.reason, found.message)
}

fn phases(world: &World) -> [Option<UpgradePhase>; 3] {
    world.sites.each_ref().map(|site| site.status.upgrade.as_ref().map(|it| it.phase))
}

#[test]
fn restarts_and_evictions_take_turns_and_none_starves() {
    for mut world in worlds() {
        world.sites.iter_mut().for_each(|site| site.evictions = 3);
        world.run(30);
        world.edit_all(&json!({"upgrade": {"restartRequest": "1"}}));
        world.run(900);
        for site in &world.sites {
            assert_eq!((site.evictions, &site.plan.restarting), (0, &None), "seed {}", world.seed);
        }
    }
}

#[test]
fn an_idle_turn_lasts_until_the_budget_has_opened_but_not_for_ever() {
    let (world, limits) = (World::new(0), Limits::default());
    let desired = validate(&object("us", &json!({}))).unwrap();
    for (allowed, turns, releases) in [(1, 1, true), (0, 1, false), (0, 4, true)] {
        let mut observed = world.observe(0);
        observed.disruptions_allowed = Some(allowed);
        let shared = &mut observed.sites.records.as_mut().unwrap().shared;
        shared.body.lease = Lease { site: "us".to_owned(), state: LeaseState::Held };
        shared.age = limits.lease_turn * turns;
        let writes = plan(&desired, &world.sites[0].status, &observed, "", &limits).sites.writes;
        assert_eq!(writes.iter().any(|it| it.record.body.contains("Releasing")), releases);
    }
}

#[test]
fn the_lease_of_a_dead_operator_expires() {
    let mut world = World::new(0);
    while world.sites[0].plan.sites.lease_wait.is_some() {
        world.run(1);
    }
    world.sites[0].is_managed = false;
    world.edit_all(&json!({"upgrade": {"restartRequest": "1"}}));
    world.run(240);
    assert!(condition(&world.sites[1], PROGRESSING).contains("until site us releases"));
    world.run(240);
    assert_eq!(world.sites.each_ref().map(|site| site.started.len()), [0, 1, 1]);
}

#[test]
fn one_canary_fails_for_all_sites() {
    for mut world in worlds() {
        world.edit_all(&json!({"version": BROKEN}));
        world.run(300);
        let started = world.sites.iter().flat_map(|site| &site.started);
        assert_eq!(started.filter(|it| it.ends_with(BROKEN)).count(), 1, "seed {}", world.seed);
        let count = |phase| phases(&world).iter().filter(|it| **it == Some(phase)).count();
        let counts = [UpgradePhase::RolledBack, UpgradePhase::Refused].map(count);
        assert_eq!(counts, [1, 2], "seed {}", world.seed);
    }
}

#[test]
fn a_failed_release_is_refused_everywhere_until_it_is_retried() {
    let mut world = World::new(0);
    for patch in [json!({"version": BROKEN}), json!({}), json!({"version": BROKEN})] {
        world.edit_all(&patch);
        world.run(300);
    }
    assert_eq!(phases(&world), [Some(UpgradePhase::Refused); 3]);
    world.edit_all(&json!({"version": BROKEN, "upgrade": {"retryRequest": "1"}}));
    world.run(300);
    assert!(phases(&world).contains(&Some(UpgradePhase::RolledBack)));
}

#[test]
fn a_release_that_was_rolled_back_gets_a_new_canary_which_keeps_the_lease() {
    let upgrade = |soak| json!({"version": "v0.3.0", "upgrade": {"canary": {"soakSeconds": soak}}});
    let mut world = World::new(0);
    for patch in [upgrade(1), json!({}), upgrade(3600)] {
        world.edit_all(&patch);
        world.run(300);
    }
    assert_eq!(phases(&world), [Some(UpgradePhase::Canary); 3]);
    let canary = world.sites.iter().position(|it| it.started.len() == 3).unwrap();
    for _ in 0..10 {
        world.run(20);
        assert_eq!(world.sites[canary].plan.sites.lease_wait, None);
    }
}

#[test]
fn the_coordinator_finalizes_once_the_last_site_is_upgraded() {
    let upgrade = json!({"version": "v0.3.0", "upgrade": {"finalizeAfterSeconds": 0, "canary": {"soakSeconds": 20}}});
    for mut world in worlds() {
        world.edit_all(&upgrade);
        world.sites[2].patch = json!({});
        world.run(300);
        let awaiting = Some(UpgradePhase::AwaitingFinalize);
        assert_eq!(phases(&world), [awaiting, awaiting, None], "seed {}", world.seed);
        world.sites[2].patch = json!({"version": "v0.4.0"});
        world.run(60);
        assert!(condition(&world.sites[2], PROGRESSING).contains("at most two versions"));
        world.edit_all(&upgrade);
        world.run(300);
        assert_eq!(
            (phases(&world), world.finalized_by),
            ([None; 3], Some("us")),
            "seed {}",
            world.seed
        );
    }
}

#[test]
fn a_stop_that_costs_a_quorum_needs_all_sites_and_drains_only_local_nodes() {
    let mut world = World::new(0);
    world.sites[1].patch = json!({"power": "Stopped"});
    world.run(60);
    assert!(condition(&world.sites[1], PROGRESSING).starts_with("StopRefused"));
    let cut_off = world.status_with(0, |view| view.remote[0].liveness = Liveness::Suspect);
    assert!(cut_off.multi_cluster.unwrap().sites.iter().all(|it| !it.stopped));
    world.edit_all(&json!({"power": "Stopped"}));
    world.run(40);
    assert_eq!(world.sites.map(|site| site.plan.power.drains), [[1], [2], [3]]);
}

#[test]
fn unavailable_ranges_are_an_outage_once_a_remote_node_has_been_down_for_a_failover() {
    let world = World::new(0);
    for (downtime, expected) in [(Duration::ZERO, true), (Limits::default().lease_failover, false)]
    {
        let status = world.status_with(0, |view| {
            (view.remote[0].liveness, view.remote[0].downtime) = (Liveness::Suspect, downtime);
            view.ranges = Some(RangeCounts { total: 18, unavailable: 3, ..RangeCounts::default() });
        });
        assert_eq!(conditions::is_true(&status.conditions, conditions::AVAILABLE), expected);
    }
}

#[test]
fn an_outage_allows_a_new_stop_but_not_one_that_was_refused() {
    let (stop, limits) = (json!({"power": "Stopped"}), Limits::default());
    let desired = validate(&object("eu", &stop)).unwrap();
    for (before, stops) in [(json!({}), true), (stop, false)] {
        let mut world = World::new(0);
        world.sites[1].patch = before;
        world.run(60);
        let mut observed = world.observe(1);
        (observed.sites.records, observed.unavailable_for) = (None, limits.site_expiry);
        let plan = plan(&desired, &world.sites[1].status, &observed, "fresh", &limits);
        assert_eq!((plan.power.is_off, plan.sites.is_stop_deferred), (stops, !stops));
    }
}

#[test]
fn a_restart_neither_hides_nor_lifts_the_refusal_of_a_stop() {
    for seed in 0..10 {
        let mut world = World::new(seed);
        world.sites[1].patch = json!({"power": "Stopped", "upgrade": {"restartRequest": "1"}});
        world.run(200);
        let site = &world.sites[1];
        assert_eq!(site.started.len(), 1, "seed {seed}");
        assert!(condition(site, PROGRESSING).starts_with("StopRefused"), "seed {seed}");
    }
}

#[test]
fn only_the_site_that_all_name_writes_shared_state() {
    let mut world = World::new(0);
    let patch = |site| json!({"multiCluster": {"coordinator": site}, "databases": [{"name": "shop", "create": true}]});
    let writers = |world: &World| world.sites.each_ref().map(|site| site.plan.databases.len());
    world.edit_all(&patch("eu"));
    world.sites[2].patch = patch("us");
    world.run(60);
    assert_eq!(writers(&world), [1, 0, 0]);
    assert!(condition(&world.sites[1], SITES_IN_SYNC).contains("the spec of site ap names it too"));
    world.edit_all(&patch("eu"));
    world.run(60);
    assert_eq!(writers(&world), [0, 1, 0]);
}

#[test]
fn a_handover_changes_no_zone_configuration() {
    let pinned = json!({"constraints": [{"all": ["+region=eu"]}]});
    let patch = |coordinator: &str, settings: Option<&Value>| {
        let mut configs = Vec::from_iter(settings.cloned());
        configs.iter_mut().for_each(|it| it["target"] = json!("DATABASE shop"));
        let sites = json!({"coordinator": coordinator});
        json!({"multiCluster": sites, "replication": {"zoneConfigs": configs}})
    };
    let mut world = World::new(0);
    let stored =
        StoredZoneConfig { settings: serde_json::from_value(pinned.clone()).unwrap(), ours: true };
    world.zone_configs.stored.insert("DATABASE shop".parse().unwrap(), stored);
    for outdated in [None, Some(json!({"numReplicas": 3}))] {
        world.edit_all(&patch("eu", Some(&pinned)));
        world.sites[1].patch = patch("eu", outdated.as_ref());
        world.run(60);
        let found = condition(&world.sites[1], SITES_IN_SYNC);
        assert!(found.starts_with("HandoverBlocked") && found.contains("DATABASE shop"), "{found}");
        assert!(world.sites[1].plan.sites.is_follower);
    }
    // The specs differ, but not in their effect.
    world.sites[1].patch = patch("eu", Some(&pinned));
    world.sites[1].patch["databases"] = json!([{"name": "app"}]);
    world.run(60);
    assert!(!world.sites[1].plan.sites.is_follower);
    // A change that the former coordinator declares too is no surprise.
    world.edit_all(&patch("ap", None));
    world.run(60);
    assert_eq!(world.sites[2].plan.zone_configs.discards.len(), 1);
}

#[test]
fn a_silent_site_holds_the_finalization() {
    let upgrade = json!({"finalizeAfterSeconds": 600, "canary": {"soakSeconds": 1}});
    let mut world = World::new(0);
    world.edit_all(&json!({"version": "v0.3.0", "upgrade": upgrade}));
    world.run(300);
    assert_eq!(phases(&world), [Some(UpgradePhase::AwaitingFinalize); 3]);
    for (is_managed, finalized_by) in [(false, None), (true, Some("us"))] {
        world.sites[1].is_managed = is_managed;
        world.run(1200);
        assert_eq!(world.finalized_by, finalized_by);
    }
}

#[test]
fn a_rollback_that_waits_for_a_slow_node_leaves_the_lease_to_its_site() {
    let mut world = World::new(0);
    world.edit_all(&json!({"version": "v0.3.0", "upgrade": {"canary": {"soakSeconds": 1}}}));
    world.run(300);
    let desired = validate(&object("us", &json!({}))).unwrap();
    for is_slow in [false, true] {
        let mut observed = world.observe(0);
        for response in observed.responses.values_mut() {
            let NodeResponse::Member { view, .. } = response else { continue };
            view.remote[0].faults.slowness = is_slow.then(|| "slow disk".to_owned());
        }
        let plan = plan(&desired, &world.sites[0].status, &observed, "", &Limits::default());
        assert_eq!(plan.upgrade.status.unwrap().phase, UpgradePhase::RollingBack);
        assert_eq!(plan.sites.lease_request.is_none(), is_slow);
    }
}

#[test]
fn a_short_outage_of_the_objecting_site_does_not_release_refused_stops() {
    let (stop, limits) = (json!({"power": "Stopped"}), Limits::default());
    let mut world = World::new(0);
    world.edit_all(&stop);
    world.sites[2].patch = json!({});
    world.run(60);
    let desired = validate(&object("us", &stop)).unwrap();
    for (downtime, is_deferred) in [(limits.lease_failover, true), (limits.site_silence(), false)] {
        let mut observed = world.observe(0);
        for response in observed.responses.values_mut() {
            let NodeResponse::Member { view, .. } = response else { continue };
            (view.remote[1].liveness, view.remote[1].downtime) = (Liveness::Suspect, downtime);
        }
        let plan = plan(&desired, &world.sites[0].status, &observed, "", &limits);
        assert_eq!(plan.sites.is_stop_deferred, is_deferred);
    }
}

#[test]
fn a_finalization_delay_that_is_not_in_effect_is_reported() {
    let mut world = World::new(0);
    world.sites[1].patch = json!({"upgrade": {"finalizeAfterSeconds": 7}});
    world.run(60);
    let found = condition(&world.sites[1], SITES_IN_SYNC);
    assert!(found.starts_with("SpecDiffers") && found.contains("finalization"), "{found}");
}

#[test]
fn a_live_site_is_not_removed_by_any_edit() {
    let mut world = World::new(0);
    let us = json!({"name": "us", "peerDomain": "us.example", "cidrs": ["10.1.0.0/16"]});
    world.sites[0].patch =
        json!({"multiCluster": {"sites": [us, {"name": "eu", "state": "Removed"}]}});
    world.run(60);
    let found = condition(&world.sites[0], SITES_IN_SYNC);
    assert!(found.starts_with("RemovalBlocked") && found.contains("site ap belongs"), "{found}");
    assert!(world.records.values().all(|(record, _)| !record.removed));
    assert!(world.sites[0].plan.sites.remote_cidrs.contains("10.0.0.0/8"));
}

#[test]
fn a_site_that_a_range_needs_for_its_quorum_is_not_revoked() {
    let mut sites = json!(object("us", &json!({})).spec.multi_cluster.unwrap().sites);
    sites[2] = json!({"name": "ap", "state": "Removed"});
    let desired = validate(&object("us", &json!({"multiCluster": {"sites": sites}}))).unwrap();
    let world = World::new(0);
    for (unavailable, is_revoked) in [(None, false), (Some(1), false), (Some(0), true)] {
        let mut observed = world.observe(0);
        for response in observed.responses.values_mut() {
            let NodeResponse::Member { view, .. } = response else { continue };
            view.remote[1].liveness = Liveness::Suspect;
            view.ranges = unavailable.map(|unavailable| RangeCounts {
                total: 9,
                unavailable,
                ..<_>::default()
            });
        }
        let plan = plan(&desired, &world.sites[0].status, &observed, "", &Limits::default());
        assert_eq!(
            plan.sites.writes.iter().any(|it| it.record.removed),
            is_revoked,
            "{unavailable:?}"
        );
        let (_, probed) =
            probe_targets(desired.spec.multi_cluster.as_ref().unwrap(), &observed).unwrap();
        assert!(probed.iter().any(|it| it.site == "ap"));
    }
}

#[test]
fn zone_configurations_are_read_without_half_of_the_nodes_if_every_range_has_a_quorum() {
    let limits = Limits::default();
    for unavailable in [0, 1] {
        let mut observed = World::new(0).observe(0);
        for response in observed.responses.values_mut() {
            let NodeResponse::Member { view, .. } = response else { continue };
            for node in &mut view.remote {
                (node.liveness, node.downtime) = (Liveness::Suspect, limits.zone_config_pause);
            }
            view.ranges = Some(RangeCounts { total: 9, unavailable, ..RangeCounts::default() });
        }
        assert_eq!(can_read_zone_configs(&observed, &limits), unavailable == 0);
    }
}

#[test]
fn a_rebuilt_site_neither_initializes_nor_restores() {
    let mut observed = World::new(0).observe(0);
    let empty = NodeResponse::Uninitialized { store_uuid: "new".to_owned() };
    observed.responses.values_mut().for_each(|response| *response = empty.clone());
    observed.sites.records = None;
    observed.sites.join_refusal = Some("a refusal".to_owned());
    let desired =
        validate(&object("us", &json!({"restore": {"storage": {"url": "s3://b"}}}))).unwrap();
    let plan =
        plan(&desired, &CrdbClusterStatus::default(), &observed, "fresh", &Limits::default());
    assert_eq!(
        (plan.step, plan.restore.is_pending, plan.sites.is_closed),
        (Step::None, false, true)
    );
    assert!(plan.waiting.unwrap().ends_with("has joined the other sites: a refusal"));
}

#[test]
fn the_removal_of_the_restoring_site_does_not_open_the_database() {
    let mut world = World::new(0);
    let body = json!({"format": 1, "content": {"isRestoring": true}}).to_string();
    let record = RawRecord { site: "lost".to_owned(), revision: 1, removed: false, body };
    world.records.insert(record.site.clone(), (record, 0));
    let mut sites = json!(object("us", &json!({})).spec.multi_cluster.unwrap().sites);
    sites.as_array_mut().unwrap().push(json!({"name": "lost", "state": "Removed"}));
    let restore = json!({"storage": {"url": "s3://b"}});
    world.edit_all(&json!({"multiCluster": {"sites": sites}, "restore": restore}));
    world.run(60);
    assert!(world.records["lost"].0.removed);
    for site in &world.sites {
        assert!(site.plan.sites.is_closed && condition(site, READY).starts_with("RestoreFailed"));
    }
    world.edit_all(&json!({"multiCluster": {"sites": sites}}));
    world.run(60);
    assert!(world.sites.iter().all(|site| !site.plan.sites.is_closed));
}

#[test]
fn a_spec_that_does_not_fit_the_nodes_changes_nothing() {
    for (sites, message) in [
        (json!({"clusterID": "other"}), "belong to cluster id, not other"),
        (json!({"site": "eu"}), "belong to site us"),
        (Value::Null, "belong to site us"),
    ] {
        let mut world = World::new(0);
        world.sites[0].patch = json!({"multiCluster": sites});
        world.run(30);
        let found = condition(&world.sites[0], READY);
        assert!(world.sites[0].plan.read_only && found.contains(message), "{found}");
    }
}

#[test]
fn a_halted_site_with_a_closed_service_is_not_available() {
    let mut world = World::new(0);
    world.run(30);
    world.sites[0].status.multi_cluster.as_mut().unwrap().closed = true;
    world.sites[0].patch = json!({"multiCluster": {"clusterID": "other"}});
    world.run(30);
    assert!(condition(&world.sites[0], conditions::AVAILABLE).contains("still closed"));
}

#[test]
fn every_violation_is_named() {
    let site = |name, domain, cidr| json!({"name": name, "peerDomain": domain, "cidrs": [cidr]});
    let sites = [
        site("us", "us.example", "10.0.0.0/8"),
        site("us", "us.example", "11.0.0.1/8"),
        site("eu", "*.example", "10.2.0.0/16"),
    ];
    let sites = json!({"site": "x", "coordinator": "y", "clusterID": null, "sites": sites});
    let found =
        validate(&object("us", &json!({"tls": {"mode": "Disabled"}, "multiCluster": sites})));
    expect_test::expect![[r#"
        spec.multiCluster: needs TLS; choose another spec.tls.mode
        spec.multiCluster.site: `x` is not listed in sites
        spec.multiCluster.coordinator: `y` is not an active site
        spec.multiCluster.clusterID: required with several sites; copy status.clusterID of the first
        spec.multiCluster.sites[1].name: `us` must be a unique DNS label
        spec.multiCluster.sites[1].cidrs: `11.0.0.1/8` is not a network like 10.1.0.0/16
        spec.multiCluster.sites[1].peerDomain: site us has the same one
        spec.multiCluster.sites[2].peerDomain: `*.example` is not a name like prod-peers.db.svc.eu.example
        spec.multiCluster.sites[2].cidrs: 10.2.0.0/16 overlaps 10.0.0.0/8 of site us"#]].assert_eq(&found.unwrap_err().join("\n"));
}

#[test]
fn the_records_of_format_1_keep_their_meaning_and_a_later_format_is_refused() {
    let frozen = include_str!("../../../../../compat/sites/records-1.json");
    let decode = |text: &str| {
        let bodies: serde_json::Map<String, Value> = serde_json::from_str(text).unwrap();
        Records::decode(bodies.into_iter().map(|(site, body)| {
            (RawRecord { site, body: body.to_string(), ..RawRecord::default() }, Duration::ZERO)
        }))
    };
    let (records, expected) = (decode(frozen).unwrap(), frozen.parse::<Value>().unwrap());
    let (shared, site) = (&records.shared, &records.sites["eu"]);
    for raw in [shared.replaced("", &shared.body), site.replaced("eu", &site.body)] {
        assert_eq!(raw.body.parse::<Value>().unwrap(), expected[&raw.site]);
    }
    let later = decode(&frozen.replace("\"format\": 1", "\"format\": 2"));
    assert!(later.unwrap_err().contains("upgrade this operator"));
}
