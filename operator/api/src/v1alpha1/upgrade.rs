//! Spec and status types for upgrades and rolling restarts.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Upgrades and rolling restarts of running nodes.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Upgrade {
    /// Changing this value restarts every node once. Nodes restart in turn, each after all ranges
    /// are fully replicated. `kubectl crdb restart` sets this field.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub restart_request: String,
    /// Holds an upgrade, and a rolling restart, before its next node. A rollback continues.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The health checks of the first upgraded node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// The schema shows the doc comment of [`UpgradeFinalization`] instead of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finalization: Option<UpgradeFinalization>,
    /// The time between the upgrade of the last node and an automatic finalization. Default: 86400.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 31536000))]
    pub finalize_after_seconds: Option<u32>,
    /// Setting this to the value of status.upgrade.id finalizes that upgrade as soon as all nodes
    /// are upgraded. `kubectl crdb upgrade finalize` sets this field.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 160))]
    pub finalize_request: String,
    /// Changing this value tries an upgrade again that was refused or rolled back automatically.
    /// `kubectl crdb upgrade resume` sets this field.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub retry_request: String,
    /// The schema shows the doc comment of [`PodUpdatePolicy`] instead of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_update_policy: Option<PodUpdatePolicy>,
    /// The times at which podUpdatePolicy Rolling may restart a node. If omitted, at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance_window: Option<MaintenanceWindow>,
    /// A full backup that must succeed before the first node is upgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<super::UpgradeBackup>,
}

impl Upgrade {
    /// Returns the delay of an automatic finalization, or `None` if it is manual.
    pub fn finalize_delay_seconds(&self) -> Option<u32> {
        let is_automatic = self.finalization != Some(UpgradeFinalization::Manual);
        is_automatic.then(|| self.finalize_after_seconds.unwrap_or(86_400))
    }
}

/// The health checks of the first upgraded node. If it crashes or fails one, it is rolled back.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Canary {
    /// The time for which the canary must be Ready before the next node is upgraded.
    #[schemars(range(min = 0, max = 604800))]
    pub soak_seconds: u32,
    /// The time for which the canary may be unready. It is also the timeout of the preflight pod.
    #[schemars(range(min = 1, max = 86400))]
    pub ready_timeout_seconds: u32,
    /// The percentage points by which the canary's share of failed statements may exceed that of
    /// the other nodes. 100 turns the check off.
    #[schemars(range(min = 0, max = 100))]
    pub max_error_percent: u32,
}

impl Default for Canary {
    fn default() -> Canary {
        Canary { soak_seconds: 300, ready_timeout_seconds: 600, max_error_percent: 5 }
    }
}

/// The trigger that raises the cluster version after an upgrade, which enables the new features and
/// ends the possibility of a rollback. Default: Automatic.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeFinalization {
    /// The operator finalizes after finalizeAfterSeconds.
    Automatic,
    /// The operator waits for finalizeRequest.
    Manual,
}

/// The time at which a change of resources, arguments or the pod template reaches running pods.
/// With OnRestart, the default, it waits for restartRequest or another replacement of the pod. With
/// Rolling, the operator restarts the nodes in turn.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodUpdatePolicy {
    /// A pod is updated when it is replaced for another reason.
    OnRestart,
    /// The operator restarts outdated pods.
    Rolling,
}

/// A recurring period, in UTC.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// The days on which the window opens. If omitted, every day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))]
    pub days: Vec<Weekday>,
    /// The time at which the window opens, as HH:MM in UTC.
    #[schemars(length(max = 5), regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9]$"))]
    pub start: String,
    /// The length of the window. It may extend into the next day.
    #[schemars(range(min = 1, max = 1440))]
    pub duration_minutes: u32,
}

impl MaintenanceWindow {
    /// Returns `start` in minutes after midnight, or `None` if it is malformed.
    pub fn start_minute(&self) -> Option<u32> {
        let (hour, minute) = self.start.split_once(':')?;
        let (hour, minute): (u32, u32) = (hour.parse().ok()?, minute.parse().ok()?);
        (hour < 24 && minute < 60).then(|| hour * 60 + minute)
    }

    /// Whether the window is open at a Unix time.
    pub fn is_open(&self, second: i64) -> bool {
        const DAY_MINUTES: i64 = 24 * 60;
        let Some(start) = self.start_minute() else { return false };
        // Counted from the start, so that a window belongs to the day on which it opens.
        let minutes = second.div_euclid(60) - i64::from(start);
        let day = (minutes.div_euclid(DAY_MINUTES) + Weekday::Thursday as i64).rem_euclid(7);
        minutes.rem_euclid(DAY_MINUTES) < i64::from(self.duration_minutes)
            && (self.days.is_empty() || self.days.iter().any(|it| *it as i64 == day))
    }
}

/// A day of the week.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the days")]
pub enum Weekday {
    Monday,
    Tuesday,
    Wednesday,
    Thursday,
    Friday,
    Saturday,
    Sunday,
}

/// The version and image that nodes run. Changing any of its fields in the spec is an upgrade.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    /// The value of spec.version.
    pub version: String,
    /// The value of spec.image.repository.
    pub repository: String,
    /// The value of spec.image.digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

impl Release {
    /// Returns the image reference. A digest overrides the version.
    pub fn image_reference(&self) -> String {
        match &self.digest {
            Some(digest) => format!("{}@{digest}", self.repository),
            None => format!("{}:{}", self.repository, self.version),
        }
    }
}

/// Formats the release as REPOSITORY:VERSION, followed by @DIGEST if it has one.
impl std::fmt::Display for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.repository, self.version)?;
        self.digest.iter().try_for_each(|digest| write!(f, "@{digest}"))
    }
}

/// The state of an upgrade. Each phase is recorded before the operator acts on it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeStatus {
    /// The identity of this upgrade, for spec.upgrade.finalizeRequest.
    pub id: String,
    /// The current phase.
    pub phase: UpgradePhase,
    /// The time at which the phase began.
    pub phase_time: Time,
    /// The release to which a rollback returns.
    pub from: Release,
    /// The target release.
    pub to: Release,
    /// The cluster version when the upgrade began. A rollback is possible while it is active.
    pub cluster_version: String,
    /// The value of spec.upgrade.retryRequest when the upgrade began.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub retry_request: String,
    /// The number of nodes whose pods have the target release.
    pub upgraded_nodes: u32,
    /// The number of nodes.
    pub total_nodes: u32,
    /// The current step, or what it is waiting for.
    pub message: String,
    /// The reason why the upgrade was refused or rolled back automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl Default for UpgradeStatus {
    fn default() -> Self {
        Self {
            id: String::new(),
            phase: UpgradePhase::default(),
            phase_time: Time(Timestamp::UNIX_EPOCH),
            from: Release::default(),
            to: Release::default(),
            cluster_version: String::new(),
            retry_request: String::new(),
            upgraded_nodes: 0,
            total_nodes: 0,
            message: String::new(),
            failure: None,
        }
    }
}

/// The phase of an upgrade.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UpgradePhase {
    /// A pod checks that the image starts and supports the cluster version.
    #[default]
    Preflight,
    /// The preflight check failed. No node was changed.
    Refused,
    /// The first node is upgraded and watched.
    Canary,
    /// The other nodes are upgraded in turn.
    Rolling,
    /// All nodes are upgraded, and can still be rolled back.
    AwaitingFinalize,
    /// The cluster version is being raised.
    Finalizing,
    /// The upgraded nodes return to the old release in turn.
    RollingBack,
    /// The canary failed, and all nodes run the old release.
    RolledBack,
}

impl UpgradePhase {
    /// Returns the value as it appears in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            UpgradePhase::Preflight => "Preflight",
            UpgradePhase::Refused => "Refused",
            UpgradePhase::Canary => "Canary",
            UpgradePhase::Rolling => "Rolling",
            UpgradePhase::AwaitingFinalize => "AwaitingFinalize",
            UpgradePhase::Finalizing => "Finalizing",
            UpgradePhase::RollingBack => "RollingBack",
            UpgradePhase::RolledBack => "RolledBack",
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;

    use super::*;

    #[test]
    fn a_window_belongs_to_the_day_on_which_it_opens() {
        let (days, start) = (vec![Weekday::Sunday], "23:30".to_owned());
        let window = MaintenanceWindow { days, start, duration_minutes: 60 };
        let is_open = |time: &str| window.is_open(time.parse::<Timestamp>().unwrap().as_second());
        // 27 December 2026 is a Sunday.
        assert!(is_open("2026-12-27T23:30:00Z") && is_open("2026-12-28T00:29:59Z"));
        assert!(!is_open("2026-12-27T23:29:59Z") && !is_open("2026-12-28T00:30:00Z"));
        assert!(!is_open("2026-12-27T00:10:00Z") && !is_open("2026-12-28T23:40:00Z"));
    }
}
