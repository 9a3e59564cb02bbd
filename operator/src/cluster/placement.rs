//! Keeps the declared zone configurations in the database, and reports how far ranges followed.
//!
//! The database moves the replicas; this module only writes configurations. It remembers nothing:
//! the ownership marker in the database tells which ones the operator wrote.
//!
//! ```text
//! read stored -> writes (pure) -> write -> discards (pure) -> discard -> read -> rows (pure)
//! ```
//!
//! Invariants:
//! 1. a configuration without the marker is changed only if its declaration says `takeOver`;
//! 2. nothing is discarded while a declaration is not in force: a misspelt target must not lift
//!    the constraints that keep data in its region;
//! 3. no failure in here stops the rest of a pass.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_api::v1alpha1::{
    Liveness, Membership, ZONE_ROWS_MAX, ZoneSettings, ZoneState, ZoneStatus,
};
use crdb_api::zones::{Declared, ZoneTarget};

use super::Context;
use super::observe::gateway;
use super::observed::{ClusterView, Observed};
use super::validate::Desired;
use crate::admin::zones::{StoredZoneConfig, ZoneAdmin, ZoneConfigError};
use crate::admin::{CallError, NodeAddress};

/// The most time that a pass spends here; the next pass goes on with what is left.
const TIME_LIMIT: Duration = Duration::from_secs(20);
/// Right after a node died, questions to its ranges hang, and the status has more urgent news.
const FAILOVER: Duration = Duration::from_secs(15);
const WHILE_MOVING: Duration = Duration::from_secs(2);
const WHILE_WAITING: Duration = Duration::from_secs(10);

type StoredZones = BTreeMap<ZoneTarget, StoredZoneConfig>;
type Refusals = BTreeMap<ZoneTarget, ZoneConfigError>;

/// Writes what differs, if `may_write`, and reports. None if the database cannot tell now.
pub(super) async fn reconcile(
    ctx: &Context,
    desired: &Desired,
    observed: &Observed,
    may_write: bool,
) -> Option<Vec<ZoneStatus>> {
    observed.view().filter(|view| !is_failing_over(view))?;
    let node = gateway(&ctx.admin, &desired.namespace, observed)?;
    let declared = Declared::of(&desired.spec);
    let work = Box::pin(converge(ctx, &node, &declared, may_write));
    let outcome = tokio::time::timeout(TIME_LIMIT, work).await;
    let outcome = outcome.inspect_err(|_| tracing::warn!("zone configurations take too long"));
    outcome.ok()?.inspect_err(|error| tracing::debug!(%error, "no zone configurations")).ok()
}

fn is_failing_over(view: &ClusterView) -> bool {
    let mut members = view.nodes.iter().filter(|it| it.membership != Membership::Decommissioned);
    view.is_outage() || members.any(|it| it.liveness != Liveness::Live && it.downtime < FAILOVER)
}

async fn converge(
    ctx: &Context,
    node: &NodeAddress,
    declared: &Declared,
    may_write: bool,
) -> Result<Vec<ZoneStatus>, CallError> {
    let mut database = ZoneAdmin::connect(node).await?;
    let mut stored = database.stored().await?;
    let mut refusals = Refusals::new();
    let writes = writes(declared, &stored);
    let has_work = !writes.is_empty() || !discards(declared, &stored).is_empty();
    if may_write && has_work && super::check_leading(ctx).await.is_ok() {
        for (target, settings) in writes {
            if let Err(refusal) = database.set(target, settings).await {
                refusals.insert(target.clone(), refusal);
            }
        }
        for target in discards(declared, &stored) {
            tracing::info!(zone = %target, "discarding a zone configuration");
            if let Err(refusal) = database.discard(&target).await {
                refusals.insert(target, refusal);
            }
        }
        stored = database.stored().await?;
    }
    let mut rows = rows(declared, &stored, &refusals);
    if !rows.is_empty()
        && let Err(error) = database.measure(&mut rows).await
    {
        tracing::debug!(%error, "no report on conformance");
    }
    Ok(most_urgent(rows))
}

fn state(target: &ZoneTarget, settings: &ZoneSettings, stored: &StoredZones) -> ZoneState {
    match stored.get(target) {
        Some(it) if !it.ours && !settings.take_over => ZoneState::UserManaged,
        Some(it) if it.ours && settings.differences(target, &it.settings.fields()).is_empty() => {
            ZoneState::Applied
        }
        _ => ZoneState::Pending,
    }
}

/// The configurations to write, parents first.
fn writes<'a>(
    declared: &'a Declared,
    stored: &StoredZones,
) -> Vec<(&'a ZoneTarget, &'a ZoneSettings)> {
    let valid = declared.zones.iter().filter_map(|(target, it)| Some((target, it.as_ref().ok()?)));
    let due = valid.filter(|(target, settings)| match state(target, settings, stored) {
        // A built-in zone does not show which of its fields somebody set. Writing it again clears
        // those, and the database stores nothing if there were none.
        ZoneState::Applied => target.is_built_in(),
        state => state == ZoneState::Pending,
    });
    due.collect()
}

/// Our configurations that the spec no longer names, children first.
fn discards(declared: &Declared, stored: &StoredZones) -> Vec<ZoneTarget> {
    let in_force = declared.zones.iter().all(|(target, settings)| {
        settings.as_ref().is_ok_and(|it| state(target, it, stored) == ZoneState::Applied)
    });
    if !in_force || !declared.unreadable.is_empty() {
        return Vec::new();
    }
    let ours = stored.iter().rev().filter(|(_, it)| it.ours).map(|(target, _)| target);
    ours.filter(|target| !declared.zones.contains_key(target)).cloned().collect()
}

/// One row for each object that is declared or has a stored configuration.
fn rows(declared: &Declared, stored: &StoredZones, refusals: &Refusals) -> Vec<ZoneStatus> {
    let undeclared = stored.keys().filter(|target| !declared.zones.contains_key(target));
    let known = declared.zones.keys().chain(undeclared).map(|target| {
        let found = stored.get(target);
        let (state, message) = match (refusals.get(target), declared.zones.get(target)) {
            (Some(refusal), _) => (refusal.state, refusal.message.as_str()),
            (None, Some(Err(why))) => (ZoneState::Rejected, why.as_str()),
            (None, Some(Ok(settings))) => match state(target, settings, stored) {
                state @ ZoneState::UserManaged => {
                    (state, "it was set by SQL and is left alone; takeOver: true replaces it")
                }
                state => (state, ""),
            },
            (None, None) if found.is_some_and(|it| it.ours) => {
                (ZoneState::Pending, "it is discarded once every declaration is applied")
            }
            (None, None) => (ZoneState::Undeclared, ""),
        };
        let live = found.map(|it| it.settings.fields()).unwrap_or_default();
        ZoneStatus { live, ..row(&target.to_string(), state, message) }
    });
    let unreadable = declared.unreadable.iter();
    known.chain(unreadable.map(|(text, why)| row(text, ZoneState::Rejected, why))).collect()
}

fn row(target: &str, state: ZoneState, message: &str) -> ZoneStatus {
    ZoneStatus { target: target.into(), state, message: message.into(), ..ZoneStatus::default() }
}

/// Cuts the rows to what the status may hold. Rows that need no attention go first.
fn most_urgent(mut rows: Vec<ZoneStatus>) -> Vec<ZoneStatus> {
    rows.sort_by_key(|row| {
        let done = row.ranges_to_go == Some(0) && row.unsatisfiable.is_empty();
        (row.state.min(ZoneState::Applied), done, row.state)
    });
    rows.truncate(ZONE_ROWS_MAX);
    rows
}

/// The rows of a spec that the database has not been asked about yet.
pub(super) fn unasked(desired: &Desired) -> Vec<ZoneStatus> {
    most_urgent(rows(&Declared::of(&desired.spec), &StoredZones::new(), &Refusals::new()))
}

/// When to look again, if the rows can change although no Kubernetes object does.
pub(super) fn requeue_after(rows: &[ZoneStatus]) -> Option<Duration> {
    let waits = rows.iter().filter_map(|row| match row.ranges_to_go {
        Some(1..) => Some(WHILE_MOVING),
        _ if row.state < ZoneState::Applied => Some(WHILE_WAITING),
        _ => None,
    });
    waits.min()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    /// What is done and reported, given `zoneConfigs` and stored (target, settings, ours).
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
        let stored: StoredZones = stored.collect();
        let mut text = String::new();
        text.extend(writes(&declared, &stored).iter().map(|(it, _)| format!("write {it}\n")));
        text.extend(discards(&declared, &stored).iter().map(|it| format!("discard {it}\n")));
        let rows = rows(&declared, &stored, &Refusals::new());
        text.extend(rows.iter().map(|it| format!("{} is {}\n", it.target, it.state.as_str())));
        text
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
    fn a_misspelt_target_lifts_no_constraint() {
        let stored = [("DATABASE shop", "{constraints: [{all: [+region=eu]}]}", true)];
        for misspelt in ["{target: DATABASE shpo}", "{target: DATABSE shop}"] {
            let outcome = outcome(misspelt, &stored);
            assert!(!outcome.contains("discard"), "{outcome}");
        }
    }

    #[test]
    fn rows_that_need_attention_survive_the_cut() {
        let done = ZoneStatus { ranges_to_go: Some(0), ..row("", ZoneState::Applied, "") };
        let moving = ZoneStatus { ranges_to_go: Some(1), ..row("", ZoneState::Undeclared, "") };
        let rows = most_urgent([vec![done; ZONE_ROWS_MAX], vec![moving.clone()]].concat());
        assert_eq!((rows.len(), &rows[0]), (ZONE_ROWS_MAX, &moving));
    }
}
