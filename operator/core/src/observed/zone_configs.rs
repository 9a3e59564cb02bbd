//! The observed zone configurations of a database, and their conformance.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::v1alpha1::{CrdbClusterStatus, ZoneSettings, ZoneState};
use crdb_api::zones::{Declared, Loosening, ZoneTarget};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// The zone configurations in the database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZoneConfigsView {
    /// The stored configurations, without built-in zones that have their initial values.
    pub stored: BTreeMap<ZoneTarget, StoredZoneConfig>,
    /// The conformance report, or empty if it was not needed or could not be read.
    pub conformance: BTreeMap<ZoneTarget, Conformance>,
    /// The declared objects that do not exist, and those of their tables that do not either.
    pub missing: BTreeSet<ZoneTarget>,
    /// The zones that allow a node which enclosing zones exclude.
    pub loosenings: Vec<Loosening>,
    /// The number of under-replicated ranges that hold only dropped data under an unsatisfiable
    /// configuration. Nobody can correct it, so they stay until garbage collection.
    pub dropped_under_replicated: u64,
}

impl ZoneConfigsView {
    /// Compares a declared configuration with the stored one.
    pub(crate) fn state(&self, target: &ZoneTarget, declared: &ZoneSettings) -> ZoneState {
        match self.stored.get(target) {
            Some(it) if !it.ours && !declared.take_over => ZoneState::UserManaged,
            Some(it)
                if it.ours && declared.differences(target, &it.settings.fields()).is_empty() =>
            {
                ZoneState::Applied
            }
            _ => ZoneState::Pending,
        }
    }

    /// Returns the view in which constraints under a name that was never declared are a user's.
    /// Their object was renamed, and its rows must not lose them when the old name is used again.
    pub(crate) fn without_renamed(&self, declared: &Declared, before: &CrdbClusterStatus) -> Self {
        let (mut view, rows) = (self.clone(), &before.zone_configs);
        // A restored or adopted cluster has no earlier names. A new site cannot know them.
        if before.multi_cluster.is_none() && rows.iter().all(|row| row.live.is_empty()) {
            return view;
        }
        let known = rows.iter().filter(|row| row.state != ZoneState::Undeclared);
        let known = BTreeSet::from_iter(known.map(|row| &row.target));
        for (target, stored) in &mut view.stored {
            stored.ours &= !stored.settings.has_constraints()
                || target.is_built_in()
                || declared.zones.contains_key(target)
                || known.contains(&target.to_string());
        }
        view
    }
}

/// A zone configuration stored in the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredZoneConfig {
    /// The fields that the configuration sets itself.
    pub settings: ZoneSettings,
    /// Whether the configuration carries the operator's ownership marker.
    pub ours: bool,
}

/// The extent to which a zone's ranges conform to its configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conformance {
    /// The time at which the configuration was applied.
    pub applied_time: Option<Time>,
    /// The number of ranges that do not conform yet.
    pub ranges_to_go: u64,
    /// The size of those ranges, or 0 if the node is too old to report it.
    pub bytes_to_go: u64,
    /// The size of all ranges of the zone.
    pub bytes: u64,
    /// The number of under-replicated ranges.
    pub under_replicated: u64,
    /// The violated constraints, each with some of its ranges.
    pub violations: Vec<String>,
    /// The reason why the configuration cannot be satisfied, or empty.
    pub unsatisfiable: String,
    /// The description of the copies on nodes that the constraints exclude, if there are any.
    pub outside: Option<String>,
}
