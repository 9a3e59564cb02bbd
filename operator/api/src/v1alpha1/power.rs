//! Spec and status types for stopping a whole cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Running, or Stopped: the nodes end their sessions, then their pods are deleted. The volumes are
/// kept.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Power {
    /// The nodes run.
    #[default]
    Running,
    /// The nodes have no pods.
    Stopped,
}

/// The effect of spec.power. Each state is recorded before the operator acts on it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PowerStatus {
    /// The current state.
    pub state: PowerState,
    /// The time at which the state began. A node's downtime counts from the start of Running.
    pub since: Time,
}

impl Default for PowerStatus {
    fn default() -> Self {
        Self { state: PowerState::default(), since: Time(Timestamp::UNIX_EPOCH) }
    }
}

/// The state of a cluster that has been asked to stop.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PowerState {
    /// All nodes end their sessions, while every range keeps its quorum.
    Draining,
    /// The pods are being deleted.
    Stopping,
    /// No pod is left.
    Stopped,
    /// The cluster was started again.
    #[default]
    Running,
}
