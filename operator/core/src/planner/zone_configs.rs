//! Plans the writes that keep the declared zone configurations in the database.
//!
//! The operator only writes configurations; the database moves the replicas. No state is kept
//! here: an ownership marker in the database shows which configurations the operator wrote.
//!
//! Invariants:
//! 1. A configuration without the marker is changed only if its declaration says `takeOver`.
//! 2. Nothing is discarded until every declaration is applied, so that a misspelled target cannot
//!    lift the constraints that keep data in its region.
//! 3. Constraints are discarded only under a name that the spec has had, so a rename lifts none.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, Membership, ZoneSettings, ZoneState};
use crdb_api::zones::{Declared, ZoneTarget};

use crate::Limits;
use crate::observed::{MemberView, NodeResponse, Observed, ZoneConfigsView};
use crate::plan::ZoneConfigPlan;
use crate::validate::Desired;

/// Whether to include zone configurations in the observation. During an outage, and just after a
/// node failure, the requests would hang and delay more urgent work.
pub fn can_read_zone_configs(observed: &Observed, limits: &Limits) -> bool {
    // The database reports a node as live for some seconds after it has failed.
    let just_failed = |node: &MemberView| {
        let slot = observed.responses.iter().find(|(slot, _)| {
            SlotName::from_address(&slot.cluster, &node.address).as_ref() == Some(*slot)
        });
        slot.is_some_and(|(_, response)| matches!(response, NodeResponse::Unreachable(_)))
    };
    let is_settled = |node: &MemberView| match node.liveness {
        Liveness::Live => !just_failed(node),
        _ => node.downtime >= limits.zone_config_pause,
    };
    observed.view().is_some_and(|view| {
        let mut members =
            view.nodes.iter().filter(|it| it.membership != Membership::Decommissioned);
        // A lost site may have had half of the nodes. Its removal needs the configurations.
        let has_quorum =
            !view.remote.is_empty() && view.ranges.is_some_and(|it| it.unavailable == 0);
        (has_quorum || !view.is_outage())
            && members.all(is_settled)
            && view.remote.iter().all(|it| it.is_live() || it.downtime >= limits.zone_config_pause)
    })
}

/// Plans the changes to zone configurations. There are none if the stored ones are unknown.
pub(super) fn plan_zone_configs(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
) -> ZoneConfigPlan {
    let Some(view) = &observed.zone_configs else { return ZoneConfigPlan::default() };
    let declared = observed.declared_zones(&desired.spec);
    let view = &view.without_renamed(&declared, status);
    ZoneConfigPlan { writes: writes(&declared, view), discards: discards(&declared, view) }
}

/// Returns the configurations that a spec would create, change or discard, now or later.
pub(super) fn changed_targets(declared: &Declared, view: &ZoneConfigsView) -> Vec<ZoneTarget> {
    let written = writes(declared, view).into_iter();
    let written = written.filter(|(target, it)| view.state(target, it) == ZoneState::Pending);
    written.map(|(target, _)| target).chain(undeclared(declared, view)).collect()
}

/// Returns the configurations to write, parents first.
fn writes(declared: &Declared, view: &ZoneConfigsView) -> Vec<(ZoneTarget, ZoneSettings)> {
    let valid = declared.zones.iter().filter_map(|(target, it)| Some((target, it.as_ref().ok()?)));
    let due = valid.filter(|(target, settings)| match view.state(target, settings) {
        // A built-in zone does not show which of its fields a user has set. Rewriting it clears
        // them, and the database stores nothing if there were none.
        ZoneState::Applied => target.is_built_in(),
        state => state == ZoneState::Pending,
    });
    due.map(|(target, settings)| (target.clone(), settings.clone())).collect()
}

/// Returns the configurations to discard.
fn discards(declared: &Declared, view: &ZoneConfigsView) -> Vec<ZoneTarget> {
    let all_applied = declared.zones.iter().all(|(target, settings)| {
        settings.as_ref().is_ok_and(|it| view.state(target, it) == ZoneState::Applied)
    });
    if !all_applied || !declared.unreadable.is_empty() {
        return Vec::new();
    }
    undeclared(declared, view)
}

/// Returns the operator's configurations that the spec does not declare, children first.
fn undeclared(declared: &Declared, view: &ZoneConfigsView) -> Vec<ZoneTarget> {
    let ours = view.stored.iter().rev().filter(|(_, it)| it.ours).map(|(target, _)| target);
    ours.filter(|target| !declared.zones.contains_key(target)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::observed::{ClusterView, StoredZoneConfig};
    use crate::status::zone_config_rows;

    /// Lists the changes and states for the declared `zone_configs` and the stored ones, which are
    /// given as (target, settings, ours).
    fn outcome(zone_configs: &str, stored: &[(&str, &str, bool)]) -> String {
        let spec = format!(
            "{{version: v0.1.0, tls: {{mode: Disabled}}, pools: [],
               replication: {{zoneConfigs: [{zone_configs}]}}}}"
        );
        let declared = Declared::of(&serde_yaml::from_str(&spec).unwrap());
        let stored = stored.iter().map(|&(target, settings, ours)| {
            let settings = serde_yaml::from_str(settings).unwrap();
            (target.parse().unwrap(), StoredZoneConfig { settings, ours })
        });
        let view = ZoneConfigsView { stored: stored.collect(), ..ZoneConfigsView::default() };
        let mut text = String::new();
        text.extend(writes(&declared, &view).iter().map(|(it, _)| format!("write {it}\n")));
        text.extend(discards(&declared, &view).iter().map(|it| format!("discard {it}\n")));
        let rows = zone_config_rows(&declared, &view, &[].into());
        text.extend(rows.iter().map(|it| format!("{} is {}\n", it.target, it.state.as_str())));
        text
    }

    #[test]
    fn nothing_is_read_while_a_live_node_does_not_respond() {
        let slot = |number| SlotName::new("prod", "a", number);
        let member = |node_id| MemberView {
            node_id,
            address: format!("{}:26258", slot(node_id).host("db")),
            store_uuid: node_id.to_string(),
            version: String::new(),
            liveness: Liveness::Live,
            downtime: std::time::Duration::ZERO,
            membership: Membership::Active,
            draining: false,
            replicas: 0,
            leases: 0,
            used_bytes: 0,
            damaged: false,
            faults: Default::default(),
        };
        let view = ClusterView { nodes: (1..=3).map(member).collect(), ..ClusterView::default() };
        let mut observed = Observed::default();
        for node_id in 1..=3_u32 {
            let (store_uuid, view) = (node_id.to_string(), Box::new(view.clone()));
            let response = NodeResponse::Member { node_id, store_uuid, view };
            observed.responses.insert(slot(node_id), response);
        }
        assert!(can_read_zone_configs(&observed, &Limits::default()));
        observed.responses.insert(slot(3), NodeResponse::Unreachable("refused".to_owned()));
        assert!(!can_read_zone_configs(&observed, &Limits::default()));
    }

    #[test]
    fn drift_is_repaired_and_what_users_manage_is_left_alone() {
        expect![[r#"
            write RANGE meta
            write DATABASE drifted
            write DATABASE new
            write DATABASE taken
            RANGE meta is Applied
            DATABASE drifted is Pending
            DATABASE new is Pending
            DATABASE same is Applied
            DATABASE taken is Pending
            DATABASE theirs is UserManaged
        "#]]
        .assert_eq(&outcome(
            "{target: DATABASE same, numReplicas: 5}, {target: DATABASE drifted, numReplicas: 5},
             {target: DATABASE new}, {target: DATABASE theirs}, {target: RANGE meta},
             {target: DATABASE taken, takeOver: true}",
            &[
                ("RANGE meta", "{numReplicas: 5}", true),
                ("DATABASE same", "{numReplicas: 5}", true),
                ("DATABASE drifted", "{numReplicas: 5, gcTTLSeconds: 1}", true),
                ("DATABASE theirs", "{numReplicas: 3}", false),
                ("DATABASE taken", "{}", false),
            ],
        ));
    }

    #[test]
    fn only_our_own_configurations_are_discarded() {
        let stored = [("DATABASE ours", "{}", true), ("DATABASE theirs", "{}", false)];
        expect![[r#"
            discard DATABASE ours
            DATABASE ours is Pending
            DATABASE theirs is Undeclared
        "#]]
        .assert_eq(&outcome("", &stored));
    }

    #[test]
    fn constraints_are_discarded_only_under_a_name_that_was_declared() {
        let settings = serde_yaml::from_str("{constraints: [{all: [+region=eu]}]}").unwrap();
        let zone = ("DATABASE old".parse().unwrap(), StoredZoneConfig { settings, ours: true });
        let view = ZoneConfigsView { stored: [zone].into(), ..ZoneConfigsView::default() };
        let row = |name, state| {
            format!("zoneConfigs: [{{target: DATABASE {name}, state: {state}, live: {{a: b}}}}]")
        };
        for (before, discarded) in [
            (row("old", "Applied"), 1),
            (row("shop", "Applied"), 0),
            (row("old", "Undeclared"), 0),
            ("{}".to_owned(), 1),
            ("multiCluster: {}".to_owned(), 0),
        ] {
            let (declared, status) = (Declared::default(), serde_yaml::from_str(&before).unwrap());
            let view = view.without_renamed(&declared, &status);
            assert_eq!(discards(&declared, &view).len(), discarded, "{before}");
        }
    }

    #[test]
    fn a_misspelt_target_lifts_no_constraint() {
        let stored = [("DATABASE shop", "{constraints: [{all: [+region=eu]}]}", true)];
        for misspelt in ["{target: DATABASE shpo}", "{target: DATABSE shop}"] {
            let outcome = outcome(misspelt, &stored);
            assert!(!outcome.contains("discard"), "{outcome}");
        }
    }
}
