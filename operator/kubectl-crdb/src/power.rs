//! `kubectl crdb stop` and `start`: turn a whole cluster off and on, and keep its volumes.

use std::process::ExitCode;

use crdb_api::v1alpha1::{Power, PowerState};
use crdb_api::{CrdbCluster, CrdbClusterStatus, conditions};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;

use crate::change::{self, Change};
use crate::contexts::{self, SitesChangeFlags};
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::warn;
use crate::progress::Progress;
use crate::site::specs::is_down;
use crate::site_status;

/// Runs `stop` or `start`.
pub(crate) async fn run(
    global: &GlobalFlags,
    args: &SitesChangeFlags,
    power: Power,
) -> Result<ExitCode, Failure> {
    let (mut handles, flags) = (args.sites.find(global).await?, &args.change_flags);
    // If all sites ask, a refusal lasts only until the operators have seen each other's requests.
    let clusters = contexts::clusters(&handles);
    let is_partial = site_status::missing(&clusters).iter().any(|it| !is_down(&clusters, it));
    contexts::warn_of_missing(&clusters);
    let refusal = |cluster: &CrdbCluster| {
        let refused =
            stop_obstacle(cluster).filter(|it| is_partial && it.reason == "StopRefused")?;
        Some(Failure::refused(&refused.message).hint("stop all sites together with --contexts"))
    };
    contexts::apply(&mut handles, flags, |cluster| plan(cluster, power)).await?;
    let result = contexts::finish(&mut handles, flags, |cluster, status| {
        refusal(cluster).map_or_else(|| progress(cluster, status, power), Progress::failed)
    })
    .await;
    if result.is_err() && handles.iter().any(|it| refusal(&it.cluster).is_some()) {
        // A pending request would otherwise stop its site unexpectedly later.
        let is_stopping = |it: &CrdbCluster| it.status.as_ref().and_then(summary).is_some();
        for stopped in handles.extract_if(.., |it| is_stopping(&it.cluster)) {
            warn(&format!("site {} stays stopped", site_status::site_of(&stopped.cluster)));
        }
        contexts::send(&mut handles, flags, |cluster| plan(cluster, Power::Running)).await?;
    }
    result
}

/// Returns the condition that says why a site does not stop as declared.
pub(crate) fn stop_obstacle(cluster: &CrdbCluster) -> Option<&Condition> {
    let progressing = site_status::condition(cluster, conditions::PROGRESSING)?;
    let is_held = matches!(progressing.reason.as_str(), "StopRefused" | "StopPending");
    (is_held && cluster.spec.power == Power::Stopped).then_some(progressing)
}

fn plan(cluster: &CrdbCluster, power: Power) -> Result<Change, Failure> {
    if cluster.spec.power == power {
        return Ok(Change::default());
    }
    let stops = power == Power::Stopped;
    if stops && let Some(pool) = change::ephemeral_pool(&cluster.spec) {
        return Err(Failure::refused(format!(
            "pool {pool} has ephemeral storage, so stopping it would lose its data"
        ))
        .hint("move the data to a pool with volumes, or delete the cluster"));
    }
    let name = match site_status::site_of(cluster) {
        "" => cluster.name_any(),
        site => format!("site {site}"),
    };
    let question = stops.then(|| {
        format!("Stop every node of {name}? It serves no clients until it is started again.")
    });
    Ok(Change { operations: vec![change::set("power", power)], question, ..Change::default() })
}

/// Describes the state of a cluster that is stopped or stopping.
pub(crate) fn summary(status: &CrdbClusterStatus) -> Option<&'static str> {
    match status.power.as_ref()?.state {
        PowerState::Draining => Some("Draining: the nodes end their sessions"),
        PowerState::Stopping => Some("Stopping: the pods are being deleted"),
        PowerState::Stopped => Some("Stopped: no node runs, and the volumes are kept"),
        PowerState::Running => None,
    }
}

fn progress(cluster: &CrdbCluster, status: &CrdbClusterStatus, power: Power) -> Progress {
    if cluster.spec.power != power {
        let verb = if power == Power::Stopped { "started" } else { "stopped" };
        let text = format!("{} was {verb} while this command waited", cluster.name_any());
        return Progress::failed(Failure::new(text));
    }
    let is_stopped = status.power.as_ref().is_some_and(|it| it.state == PowerState::Stopped);
    let ready = conditions::find(&status.conditions, conditions::READY);
    match (power, summary(status), ready) {
        (Power::Stopped, Some(line), _) if is_stopped => Progress::done(line),
        (_, Some(line), _) => Progress::waiting(line),
        (Power::Running, None, Some(ready)) if ready.reason == "SiteRemoved" => {
            Progress::failed(Failure::refused(&ready.message))
        }
        (Power::Running, None, Some(ready)) => Progress::of_ready(ready, ""),
        _ => Progress::waiting(
            stop_obstacle(cluster).map_or("waiting for the operator", |it| &it.message),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::tests::{cluster_with, exit_code, false_condition, show_plan};

    #[test]
    fn only_stopping_is_confirmed_and_needs_volumes() {
        let show = |spec, power| show_plan(plan(&cluster_with(spec, ""), power));
        assert!(show("", Power::Stopped).starts_with("set spec.power to \"Stopped\"; Stop every"));
        assert_eq!(show("power: Stopped", Power::Running), "set spec.power to \"Running\"");
        assert_eq!(show("power: Stopped", Power::Stopped), "");
        let site = show_plan(plan(&site_status::tests::site("eu"), Power::Stopped));
        assert!(site.contains("Stop every node of site eu?"), "{site}");
        let ephemeral = "nodeDefaults: {storage: {ephemeral: true}}";
        assert!(show(ephemeral, Power::Stopped).starts_with("exit 3: pool a has ephemeral"));
    }

    #[test]
    fn completion_is_detected() {
        let code = |spec, state: &str, more: &str, power| {
            let status =
                format!("power: {{state: {state}, since: '2026-01-01T00:00:00Z'}}, {more}");
            let cluster = cluster_with(spec, &status);
            exit_code(progress(&cluster, cluster.status.as_ref().unwrap(), power))
        };
        for state in ["Running", "Draining", "Stopping"] {
            assert_eq!(code("power: Stopped", state, "", Power::Stopped), None, "{state}");
        }
        assert_eq!(code("power: Stopped", "Stopped", "", Power::Stopped), Some(0));
        assert_eq!(code("", "Stopping", "", Power::Stopped), Some(1));
        // The pods of a cluster that has just begun to drain are still Ready.
        assert_eq!(code("", "Draining", "", Power::Running), None);
        let unready = false_condition("Ready", "NotAllNodesReady");
        assert_eq!(code("", "Running", &unready, Power::Running), None);
        let damaged = false_condition("Ready", "StoreDamaged");
        assert_eq!(code("", "Running", &damaged, Power::Running), Some(1));
        assert_eq!(code("", "Running", "", Power::Running), Some(0));
    }
}
