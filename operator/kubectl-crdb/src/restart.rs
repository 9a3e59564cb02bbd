//! `kubectl crdb restart`: restarts every node once.

use std::process::ExitCode;

use crdb_api::{CrdbCluster, conditions};
use kube::ResourceExt as _;
use serde_json::json;

use crate::cli::{Changing, Common};
use crate::edit::{confirm, patch};
use crate::failure::Failure;
use crate::progress::{self, Seen};
use crate::{cluster, status};

/// Runs `restart`.
pub(crate) async fn run(common: &Common, changing: &Changing) -> Result<ExitCode, Failure> {
    let mut found = cluster::find(common, None).await?;
    let question =
        format!("Restart every node of {}, one after the other?", found.cluster.name_any());
    confirm(&question, changing)?;
    // Any new value triggers a restart. A timestamp also records when it was requested.
    let request = status::now().to_string();
    let change = |_: &CrdbCluster| {
        let upgrade = json!({"restartRequest": request});
        Ok(vec![json!({"op": "add", "path": "/spec/upgrade", "value": upgrade})])
    };
    patch(&mut found, changing, "upgrade", change).await?;
    if changing.dry_run {
        return crate::print("nothing is changed: --dry-run\n");
    }
    if changing.wait {
        let generation = found.cluster.metadata.generation;
        progress::watch(&mut found, changing, |cluster| restarted(cluster, generation)).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the progress of the restart, from the Progressing condition.
fn restarted(cluster: &CrdbCluster, generation: Option<i64>) -> Seen {
    let status = cluster.status.clone().unwrap_or_default();
    let found = conditions::find(&status.conditions, conditions::PROGRESSING);
    let Some(found) = found.filter(|_| status.observed_generation >= generation) else {
        return Seen { lines: vec!["waits for the operator".to_owned()], end: None };
    };
    let over = found.status == "False" && status.operation.is_none();
    let line = if over { "every node was restarted".to_owned() } else { found.message.clone() };
    Seen { lines: vec![line], end: over.then_some(Ok(())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::{DOWN, HEALTHY};

    #[test]
    fn the_end_is_seen() {
        assert!(restarted(&from_yaml(DOWN), Some(2)).end.is_none());
        let text = HEALTHY.replace("type: Degraded", "type: Progressing");
        assert!(restarted(&from_yaml(&text), Some(1)).end.is_some());
        assert!(restarted(&from_yaml(&text), Some(2)).end.is_none());
    }
}
