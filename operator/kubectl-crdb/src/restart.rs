//! `kubectl crdb restart`: restarts every node once.

use std::process::ExitCode;

use crdb_api::v1alpha1::Reconcile;
use crdb_api::{CrdbCluster, conditions};
use kube::ResourceExt as _;

use crate::change::{self, Change};
use crate::failure::Failure;
use crate::flags::{ChangeFlags, GlobalFlags};
use crate::output::print;
use crate::progress::{self, Progress};
use crate::{cluster, staleness};

/// Runs `restart`.
pub(crate) async fn run(
    global: &GlobalFlags,
    change_flags: &ChangeFlags,
) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    // Any new value triggers a restart. A timestamp also records when it was requested.
    let request = staleness::now().to_string();
    change::apply(&mut handle, change_flags, |cluster| plan(cluster, &request)).await?;
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if change_flags.wait {
        let generation = handle.cluster.metadata.generation;
        progress::watch(&mut handle, change_flags, |cluster| restart_progress(cluster, generation))
            .await?;
    }
    Ok(ExitCode::SUCCESS)
}

fn plan(cluster: &CrdbCluster, request: &str) -> Result<Change, Failure> {
    let name = cluster.name_any();
    if cluster.is_powered_off() {
        return Err(Failure::refused(format!("{name} is stopped"))
            .hint("start it with 'kubectl crdb start'"));
    }
    Ok(Change {
        operations: vec![change::set("upgrade.restartRequest", request)],
        question: Some(format!("Restart every node of {name}, one at a time?")),
        ..Change::default()
    })
}

/// Returns the progress of the restart, from the Progressing condition.
fn restart_progress(cluster: &CrdbCluster, generation: Option<i64>) -> Progress {
    let status = cluster.status.clone().unwrap_or_default();
    let condition = conditions::find(&status.conditions, conditions::PROGRESSING);
    let Some(condition) = condition.filter(|_| status.observed_generation >= generation) else {
        return Progress { lines: vec!["waiting for the operator".to_owned()], result: None };
    };
    // Progressing may also be False while nodes are left that the operator must not restart.
    if cluster.is_powered_off() {
        return Progress::failed(Failure::new("the cluster was stopped while this command waited"));
    }
    if cluster.spec.reconcile == Reconcile::Paused {
        return Progress::waiting("nothing happens while spec.reconcile is Paused");
    }
    if cluster.spec.upgrade.paused {
        return Progress::waiting("restarts are paused until 'kubectl crdb upgrade resume'");
    }
    let over = condition.status == "False" && status.operation.is_none();
    if over && !matches!(condition.reason.as_str(), "Idle" | "AwaitingFinalize") {
        let text = format!("the operator has halted ({}): {}", condition.reason, condition.message);
        return Progress::failed(
            Failure::new(text).hint("the restart resumes once that is solved"),
        );
    }
    let line = match &cluster.spec.multi_cluster {
        _ if !over => condition.message.clone(),
        Some(spec) => format!("every node of site {} was restarted", spec.site),
        None => "every node was restarted".to_owned(),
    };
    Progress { lines: vec![line], result: over.then_some(Ok(())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::tests::{cluster_with, exit_code, false_condition, show_plan};
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::{DOWN, HEALTHY};

    #[test]
    fn the_rest_of_the_upgrade_settings_is_kept() {
        let cluster = cluster_with("upgrade: {paused: true, finalization: Manual}", "");
        let path = "/spec/upgrade/restartRequest";
        let operation = serde_json::json!({"op": "add", "path": path, "value": "now"});
        assert_eq!(plan(&cluster, "now").unwrap().operations, [operation]);
        let stopped = cluster_with("power: Stopped", "");
        assert_eq!(show_plan(plan(&stopped, "now")), "exit 3: prod is stopped");
    }

    #[test]
    fn a_held_restart_is_not_complete() {
        let idle = false_condition("Progressing", "Idle");
        let code = |spec| exit_code(restart_progress(&cluster_with(spec, &idle), Some(1)));
        assert_eq!(code("upgrade: {paused: true}"), None);
        assert_eq!(code("power: Stopped"), Some(1));
        assert_eq!((code("reconcile: Paused"), code("")), (None, Some(0)));
        let halted = cluster_with("", &false_condition("Progressing", "NameConflict"));
        assert_eq!(exit_code(restart_progress(&halted, Some(1))), Some(1));
    }

    #[test]
    fn completion_is_detected() {
        assert!(restart_progress(&from_yaml(DOWN), Some(2)).result.is_none());
        let text =
            HEALTHY.replace("type: Degraded", "type: Progressing").replace("AsExpected", "Idle");
        assert!(restart_progress(&from_yaml(&text), Some(1)).result.is_some());
        assert!(restart_progress(&from_yaml(&text), Some(2)).result.is_none());
    }
}
