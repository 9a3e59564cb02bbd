//! The table of every failure that the operator can report, with its condition, event, metric and
//! alert.
//!
//! A reason is a failure unless a list here calls it harmless. Each one goes through the code that
//! sets Stalled and derives events. The `process` tier feeds each row's series to the alert rules.

use std::fmt::Write as _;

use crdb_api::conditions::{self, STALLED, State};
use crdb_api::v1alpha1::{CrdbBackupScheduleStatus, CrdbClusterStatus, CrdbUserStatus, JobStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::events::{ClusterEvent, events};
use crate::kstatus::{self, Class, Summary};
use crate::observed::time_of;
use crate::reason::Reason;
use crate::status::summarize;
use crate::{Limits, backup, user};

/// The reasons of a cluster that is healthy, or in a state that its spec asks for.
const HARMLESS_FOR_CLUSTERS: &str = "AllNodesReady AllReplicated Applied AsExpected \
    AwaitingFinalize Bootstrapped Bound BudgetAvailable BudgetSpent Disabled Ephemeral Idle \
    NoBudget None Paused PlaintextClients QuorumHealthy Ready RotatingCA Satisfied Stopped Valid \
    VolumesRetained AwaitingLease Connected InSync RemovingSite";
/// The same for jobs and schedules, and their work that ends in DeadlineExceeded.
const HARMLESS_FOR_BACKUPS: &str =
    "Cancelling NoBackup NoDrill NotCoordinator Running Starting Succeeded";
const HARMLESS_FOR_USERS: &str = "Applied Insecure NotCoordinator";

/// The problems of a cluster that stall no change, with their conditions.
const RISKS: [(Reason, &str, State); 13] = [
    (Reason::CertificateExpiring, conditions::CERTIFICATES_VALID, State::False),
    (Reason::CoordinatorPending, conditions::SITES_IN_SYNC, State::False),
    (Reason::EvictionBlocked, conditions::EVICTION_ALLOWED, State::False),
    (Reason::Grandfathered, conditions::SPEC_ALLOWED, State::False),
    (Reason::NotBound, conditions::CERTIFICATES_BOUND, State::False),
    (Reason::NotRevoked, conditions::SITES_IN_SYNC, State::False),
    (Reason::ReducedCapacity, conditions::LOAD_BALANCER_READY, State::True),
    (Reason::ResidencyViolated, conditions::DEGRADED, State::True),
    (Reason::SpecDiffers, conditions::SITES_IN_SYNC, State::False),
    (Reason::StaleIntent, conditions::DECOMMISSIONING, State::False),
    (Reason::UnderReplicated, conditions::FULLY_REPLICATED, State::False),
    (Reason::Unsatisfiable, conditions::CONSTRAINTS_SATISFIED, State::False),
    (Reason::Violating, conditions::CONSTRAINTS_SATISFIED, State::False),
];

/// Returns the events for an object of a kind that gets its first conditions.
fn events_of(kind: &str, conditions: Vec<Condition>) -> Vec<ClusterEvent> {
    match kind {
        "CrdbCluster" => {
            let limits = Limits::default();
            let later = time_of(limits.replica_warning_after.as_secs().try_into().unwrap());
            let new =
                CrdbClusterStatus { conditions, observed_time: Some(later), ..Default::default() };
            events(&Default::default(), &new, &limits)
        }
        "CrdbUser" => {
            user::events(&Default::default(), &CrdbUserStatus { conditions, ..Default::default() })
        }
        "CrdbBackupSchedule" => {
            let new = CrdbBackupScheduleStatus { conditions, ..Default::default() };
            backup::schedule_events(&Default::default(), &new)
        }
        _ => {
            backup::job_events(&Default::default(), &JobStatus { conditions, ..Default::default() })
        }
    }
}

#[derive(Default)]
struct Table(String);

impl Table {
    fn line(&mut self, [kind, reason, condition, when, event, metric, alert]: [&str; 7]) {
        let start = format!("{kind:19}{reason:24}{condition:27}{when:9}");
        writeln!(self.0, "{start}{event:8}{metric:39}{alert}").unwrap();
    }

    fn add(&mut self, kind: &str, condition: &Condition, when: &str, alert: &str) {
        let Condition { type_, status, reason, .. } = condition;
        let events = events_of(kind, vec![condition.clone()]);
        let warns = events.iter().any(|it| it.warning && it.reason == *reason);
        assert!(warns, "{kind} publishes no warning for {reason}");
        let metric = match kind {
            "CrdbCluster" => "crdb_operator_cluster_condition_reason",
            _ => "crdb_operator_object_condition",
        };
        self.line([kind, reason, &format!("{type_}={status}"), when, "Warning", metric, alert]);
    }

    /// Adds a reason that must set Stalled by the deadline, unless it is harmless.
    fn add_stall(&mut self, kind: &str, summary: Summary<'_>, harmless: &str, alert: &str) {
        let (mut list, limits) = (Vec::new(), Limits::default());
        let deadline = limits.progress_deadline.as_secs().try_into().unwrap();
        for (second, when) in [(0, "at-once"), (deadline, "deadline")] {
            kstatus::update(&mut list, summary, Some(1), &time_of(second), &limits);
            if let Some(stalled) = conditions::find(&list, STALLED) {
                return self.add(kind, stalled, when, alert);
            }
        }
        let reason = summary.reason;
        assert!(harmless.split(' ').any(|it| it == reason), "{reason} of {kind} raises no alert");
    }
}

fn summary(class: Class, reason: &str) -> Summary<'_> {
    Summary { class, reason, message: "" }
}

#[test]
fn every_failure_has_a_condition_an_event_a_metric_and_an_alert() {
    let mut table = Table::default();
    table.line(["KIND", "REASON", "CONDITION", "WHEN", "EVENT", "METRIC", "ALERT"]);
    for reason in Reason::ALL.iter().filter(|reason| RISKS.iter().all(|it| it.0 != **reason)) {
        let updates = [(conditions::DEGRADED, State::True, *reason, String::new())];
        let summary = summarize(&updates, |_, reason| reason.class());
        table.add_stall("CrdbCluster", summary, HARMLESS_FOR_CLUSTERS, "CrdbClusterStalled");
    }
    for (reason, type_, state) in RISKS {
        let condition = conditions::condition(type_, state, reason.as_str(), "", None, &time_of(0));
        table.add("CrdbCluster", &condition, "at-once", "CrdbClusterAtRisk");
    }
    // The three kinds share their reasons, although none of them reports all.
    for (kind, alert) in [
        ("CrdbBackupSchedule", "CrdbBackupScheduleFailing"),
        ("CrdbBackup", "CrdbJobFailed"),
        ("CrdbRestore", "CrdbJobFailed"),
    ] {
        for reason in backup::Reason::ALL {
            let name = format!("{reason:?}");
            table.add_stall(kind, summary(reason.class(), &name), HARMLESS_FOR_BACKUPS, alert);
        }
    }
    for reason in user::Reason::ALL {
        let (name, alert) = (format!("{reason:?}"), "CrdbUserFailing");
        table.add_stall("CrdbUser", summary(reason.class(), &name), HARMLESS_FOR_USERS, alert);
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../e2e/tests/process/monitoring");
    expect_test::expect_file![format!("{path}/failures.txt")].assert_eq(&table.0);
}
