//! Validates, plans and reports `spec.clusterSettings`.
//!
//! The database prints a value in its own form, `1GiB` as `1.0 GiB`. So each status row keeps the
//! printed form of the declared value, and a setting has drifted if it reads otherwise.
//!
//! Invariants:
//! 1. A setting is written only after its row is stored, so it is reset when it leaves the spec,
//!    whenever the operator crashed.
//! 2. The database has a record of the declared names, which a restore brings back with the values.
//!    A name leaves it only after its reset.
//! 3. The volumes carry the names too, to adopt a cluster that is too old for the record.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::conditions::{SETTINGS_APPLIED, State};
use crdb_api::v1alpha1::{CrdbClusterSpec, CrdbClusterStatus, Profile, SettingStatus};
use crdb_settings::Version;

use crate::observed::Observed;
use crate::reason::Reason;

pub(crate) const TRUSTED_CIDRS: &str = "server.proxy_protocol.trusted_cidrs";
pub(crate) const ALLOW_DEGRADED: &str = "kv.allocator.decommission.allow_degraded";
/// The setting that records the declared names, separated by commas.
const RECORD: &str = "cluster.managed_settings";

/// Lists the declared settings that the operator manages itself.
pub(crate) fn violations(spec: &CrdbClusterSpec) -> impl Iterator<Item = String> {
    spec.cluster_settings.keys().filter_map(|name| {
        let why = match name.as_str() {
            "version" => "is raised by upgrades; see spec.upgrade",
            RECORD => "is the operator's record of this field",
            TRUSTED_CIDRS => "also holds the addresses of the proxies; add your networks with SQL",
            ALLOW_DEGRADED if spec.profile == Profile::Production => {
                "is false in profile Production"
            }
            _ if *name != name.to_lowercase() => "must be written in lower case",
            _ => return None,
        };
        Some(format!("spec.clusterSettings: `{name}` {why}"))
    })
}

/// Returns the names in the database's record, unless it was not read or the nodes have none.
fn stored_record(observed: &Observed) -> Option<BTreeSet<&str>> {
    let names = observed.balancer.settings.get(RECORD)?.split(',').map(str::trim);
    Some(names.filter(|name| !name.is_empty()).collect())
}

/// Returns the write of the record that follows the [`due`] resets, if the record changes.
pub(crate) fn due_record(
    spec: &CrdbClusterSpec,
    observed: &Observed,
) -> Option<(&'static str, String)> {
    let version: Version = observed.view()?.active_version.parse().ok()?;
    let names = spec.cluster_settings.keys().map(String::as_str);
    let known: Vec<&str> =
        names.filter(|it| observed.balancer.settings.contains_key(*it)).collect();
    let differs = stored_record(observed)?.iter().ne(&known);
    (differs && version >= Version::V0_2).then(|| (RECORD, known.join(",")))
}

/// Returns the stored rows, and one for each further setting that a predecessor declared, according
/// to the database or to the volumes that are being adopted.
pub(crate) fn recorded(status: &CrdbClusterStatus, observed: &Observed) -> Vec<SettingStatus> {
    let rows = &status.cluster_settings;
    let volumes = observed.volumes.values();
    let adopted = volumes.filter(|it| status.cluster_id.is_none() && it.may_hold_member());
    let mut names = stored_record(observed).unwrap_or_default();
    names.extend(adopted.flat_map(|it| &it.mark.settings).map(String::as_str));
    names.retain(|name| rows.iter().all(|row| row.name != *name));
    let row = |name: &str| SettingStatus { name: name.to_owned(), ..Default::default() };
    rows.iter().cloned().chain(names.into_iter().map(row)).collect()
}

/// Returns the settings to write, and those to reset. `current` is empty if it could not be read.
pub(crate) fn due(
    spec: &CrdbClusterSpec,
    recorded: &[SettingStatus],
    current: &BTreeMap<String, String>,
) -> Vec<(String, Option<String>)> {
    let rows = recorded.iter().filter(|_| !current.is_empty());
    let due = rows.filter_map(|row| {
        let (declared, found) = (spec.cluster_settings.get(&row.name), current.get(&row.name));
        let is_due = match declared {
            Some(value) => {
                *value != row.value || row.applied.is_none() || found != row.applied.as_ref()
            }
            None => found.is_some(),
        };
        is_due.then(|| (row.name.clone(), declared.cloned()))
    });
    due.collect()
}

/// Returns the status rows after the writes that had the given `results`.
pub(crate) fn rows(
    spec: &CrdbClusterSpec,
    before: &[SettingStatus],
    current: &BTreeMap<String, String>,
    results: &BTreeMap<String, Result<String, String>>,
) -> Vec<SettingStatus> {
    let declared = spec.cluster_settings.iter().map(|(name, value)| {
        let row = SettingStatus { name: name.clone(), value: value.clone(), ..Default::default() };
        let known = before.iter().find(|it| it.name == *name && it.value == *value);
        match results.get(name).cloned() {
            Some(result) => {
                SettingStatus { applied: result.clone().ok(), error: result.err(), ..row }
            }
            None => known.cloned().unwrap_or(row),
        }
    });
    let to_reset = before.iter().filter(|row| {
        let is_unknown = !current.is_empty() && !current.contains_key(&row.name);
        let is_reset = results.get(&row.name).is_some_and(Result::is_ok);
        !spec.cluster_settings.contains_key(&row.name) && !is_unknown && !is_reset
    });
    let to_reset = to_reset.map(|row| {
        let error = results.get(&row.name).cloned().and_then(Result::err);
        SettingStatus { applied: None, error, ..row.clone() }
    });
    declared.chain(to_reset).collect()
}

/// Computes the SettingsApplied condition, if there are rows.
pub(crate) fn condition(rows: &[SettingStatus]) -> Option<(&'static str, State, Reason, String)> {
    let errors =
        rows.iter().filter_map(|row| Some(format!("{}: {}", row.name, row.error.as_ref()?)));
    let errors: Vec<String> = errors.collect();
    let (state, reason, text) = match rows.iter().find(|row| row.applied.is_none()) {
        _ if rows.is_empty() => return None,
        _ if !errors.is_empty() => (State::False, Reason::SettingRejected, errors.join("; ")),
        Some(row) => (State::False, Reason::Pending, format!("{} is not written yet", row.name)),
        None => (State::True, Reason::Applied, String::new()),
    };
    Some((SETTINGS_APPLIED, state, reason, text))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_setting_is_written_after_its_row_then_restored_and_finally_reset() {
        let spec = json!({
            "version": "v0.1.0", "tls": {"mode": "Disabled"}, "pools": [],
            "clusterSettings": {"rate": "1GiB"},
        });
        let mut spec: CrdbClusterSpec = serde_json::from_value(spec).unwrap();
        let mut status = CrdbClusterStatus::default();
        // Returns the writes of one reconcile, and the number of rows after it.
        let mut reconcile = |spec: &CrdbClusterSpec, found: &str| {
            let current = BTreeMap::from([("rate".to_owned(), found.to_owned())]);
            let writes = due(spec, &status.cluster_settings, &current);
            let results = writes.iter().map(|(name, _)| (name.clone(), Ok("1.0 GiB".to_owned())));
            status.cluster_settings =
                rows(spec, &status.cluster_settings, &current, &results.collect());
            (
                writes.into_iter().map(|(_, value)| value).collect::<Vec<_>>(),
                status.cluster_settings.len(),
            )
        };
        let written = (vec![Some("1GiB".to_owned())], 1);
        assert_eq!(reconcile(&spec, "32 MiB"), (vec![], 1));
        assert_eq!(reconcile(&spec, "32 MiB"), written);
        assert_eq!(reconcile(&spec, "1.0 GiB"), (vec![], 1));
        assert_eq!(reconcile(&spec, "2.0 GiB"), written);
        spec.cluster_settings.clear();
        assert_eq!(reconcile(&spec, "1.0 GiB"), (vec![None], 0));
    }
}
