//! `kubectl crdb restart`: restarts every node once.

use std::process::ExitCode;

use crdb_api::{CrdbCluster, conditions};
use kube::ResourceExt as _;
use serde_json::json;

use crate::edit::{confirm, patch};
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
    let question = format!("Restart every node of {}, one at a time?", handle.cluster.name_any());
    confirm(&question, change_flags)?;
    // Any new value triggers a restart. A timestamp also records when it was requested.
    let request = staleness::now().to_string();
    let change = |_: &CrdbCluster| {
        Ok(vec![json!({"op": "add", "path": "/spec/upgrade/restartRequest", "value": request})])
    };
    patch(&mut handle, change_flags, "upgrade.restartRequest", change).await?;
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

/// Returns the progress of the restart, from the Progressing condition.
fn restart_progress(cluster: &CrdbCluster, generation: Option<i64>) -> Progress {
    let status = cluster.status.clone().unwrap_or_default();
    let condition = conditions::find(&status.conditions, conditions::PROGRESSING);
    let Some(condition) = condition.filter(|_| status.observed_generation >= generation) else {
        return Progress { lines: vec!["waiting for the operator".to_owned()], result: None };
    };
    let over = condition.status == "False" && status.operation.is_none();
    let line = if over { "every node was restarted".to_owned() } else { condition.message.clone() };
    Progress { lines: vec![line], result: over.then_some(Ok(())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::{DOWN, HEALTHY};

    #[test]
    fn completion_is_detected() {
        assert!(restart_progress(&from_yaml(DOWN), Some(2)).result.is_none());
        let text = HEALTHY.replace("type: Degraded", "type: Progressing");
        assert!(restart_progress(&from_yaml(&text), Some(1)).result.is_some());
        assert!(restart_progress(&from_yaml(&text), Some(2)).result.is_none());
    }
}
