//! The results of acting on a plan, from which the status is computed.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{DatabaseStatus, ZoneState};
use crdb_api::zones::ZoneTarget;

use crate::observed::ZoneConfigsView;

/// The results of all writes of one reconcile. The default is that of a read-only reconcile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The result of applying the objects. After a name conflict, the planned step is skipped.
    pub applied: Applied,
    /// The error of the step, once it has failed often enough to be reported.
    pub step_error: Option<String>,
    /// The API server's message, if a disruption budget refused the step's eviction.
    pub refused_eviction: Option<String>,
    /// The API server's reasons for refusing to resize claims.
    pub refused_resizes: BTreeMap<SlotName, String>,
    /// The written cluster settings, each with its value as the database prints it, or the error.
    pub settings: BTreeMap<String, Result<String, String>>,
    /// Whether all nodes of a stopping cluster have ended their sessions.
    pub is_drained: bool,
    /// The states of the databases that were applied.
    pub databases: Vec<DatabaseStatus>,
    /// The result of changing the zone configurations.
    pub zone_configs: ZoneConfigOutcome,
}

/// The result of applying a cluster's objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// Descriptions of foreign objects that have a needed name. If there are any, nothing was
    /// applied.
    pub conflicts: Vec<String>,
    /// Descriptions of foreign objects that keep single slots of a running cluster from being
    /// created. Everything else was applied.
    pub slot_conflicts: Vec<String>,
    /// The API server's errors for the objects that it rejected.
    pub rejected: Vec<String>,
    /// The names of the StatefulSets that were applied.
    pub stateful_sets: BTreeSet<String>,
}

/// The result of changing zone configurations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZoneConfigOutcome {
    /// The errors of the changes that failed.
    pub errors: BTreeMap<ZoneTarget, ZoneConfigError>,
    /// The configurations after the writes, if they differ from the observed ones. The database's
    /// response to a write does not include them.
    pub read_back: Option<ZoneConfigsView>,
}

/// The error for a zone configuration change that the database did not accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneConfigError {
    /// The state to report: `Pending` unless the database definitely refused the change.
    pub state: ZoneState,
    /// The database's error message.
    pub message: String,
}
