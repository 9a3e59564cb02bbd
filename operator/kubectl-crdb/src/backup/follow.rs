//! Creates a CrdbBackup or a CrdbRestore, and shows its progress until it has finished.

use std::fmt::Debug;
use std::io::{IsTerminal as _, Write as _};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_api::keys::PLUGIN_MANAGER;
use crdb_api::v1alpha1::{JobPhase, JobStatus};
use futures::StreamExt as _;
use k8s_openapi::NamespaceResourceScope;
use kube::api::PostParams;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::watch_object;
use kube::{Api, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::ClusterHandle;
use crate::failure::{Failure, causes};
use crate::flags::duration;
use crate::output::{self, Output, print, warn, write_stdout};
use crate::progress::{Progress, percent_bar, redraw_output};
use crate::style;

/// The flags of commands that start a job.
#[derive(Debug, Clone, Args)]
pub(super) struct JobFlags {
    /// Wait until the job has ended; --wait=false returns at once
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", action = clap::ArgAction::Set)]
    wait: bool,
    /// Maximum time to wait, such as 90s, 10m or 2h; the job then continues [default: no limit]
    #[arg(long, value_parser = duration)]
    timeout: Option<Duration>,
    /// Validate the object on the API server without creating it
    #[arg(long)]
    dry_run: bool,
    /// Output format of the result; table shows live progress
    #[arg(short = 'o', long, value_enum, default_value_t)]
    output: Output,
}

/// Returns the error for a failed request about backups, restores or schedules.
pub(super) fn request_failed(what: &str, error: &kube::Error) -> Failure {
    match error {
        // Without the CRD, the response has no typed reason, only the code 404.
        kube::Error::Api(status) if status.code == 404 && status.reason != "NotFound" => {
            Failure::new("the CRDs of backups are not installed in this Kubernetes cluster")
                .hint("upgrade the charts crdb-operator-crds and crdb-operator")
        }
        kube::Error::Api(status) if matches!(status.code, 409 | 422) => {
            Failure::refused(format!("cannot {what}: {}", status.message))
        }
        error => Failure::request(what, error),
    }
}

/// Creates `object`, and waits and prints as the flags ask.
pub(super) async fn create_and_follow<K>(
    handle: &ClusterHandle,
    object: &K,
    flags: &JobFlags,
    status: fn(&K) -> Option<&JobStatus>,
) -> Result<ExitCode, Failure>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + Serialize + DeserializeOwned + Send + 'static,
{
    let api = Api::<K>::namespaced(handle.client.clone(), &handle.namespace);
    let params = PostParams { dry_run: flags.dry_run, field_manager: Some(PLUGIN_MANAGER.into()) };
    let created = api.create(&params, object).await;
    let what = format!("create the {}", K::kind(&()));
    let mut object = created.map_err(|error| request_failed(&what, &error))?;
    let name = format!("{}.{}/{}", K::kind(&()).to_lowercase(), crdb_api::GROUP, object.name_any());
    let shows = matches!(flags.output, Output::Table | Output::Wide);
    if shows {
        write_stdout(&format!(
            "{name} created{}\n",
            if flags.dry_run { " (dry run)" } else { "" }
        ))?;
    }
    if flags.wait && !flags.dry_run {
        let (limit, following) = (flags.timeout.unwrap_or(Duration::MAX), object.name_any());
        let followed = tokio::time::timeout(limit, follow(api, &following, shows, status)).await;
        object = followed.map_err(|_| {
            let waited = style::age(i64::try_from(limit.as_secs()).unwrap_or(i64::MAX));
            Failure::timed_out(format!("timed out after {waited}; the job continues"))
                .hint(format!("'kubectl get {name}' shows it, and deleting it cancels it"))
        })??;
    }
    object.meta_mut().managed_fields = None;
    print(&match flags.output {
        Output::Table | Output::Wide => String::new(),
        Output::Json => output::json(&object)?,
        Output::Yaml => output::yaml(&object)?,
        Output::Name => name + "\n",
    })
}

/// Watches an object until its job has finished, and returns it if that has succeeded.
async fn follow<K>(
    api: Api<K>,
    name: &str,
    shows: bool,
    status: fn(&K) -> Option<&JobStatus>,
) -> Result<K, Failure>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let mut changes = pin!(watch_object(api, name).default_backoff());
    let (terminal, mut shown) = (std::io::stdout().is_terminal(), Vec::new());
    while let Some(change) = changes.next().await {
        let object = match change {
            Ok(Some(object)) => object,
            Ok(None) => return Err(Failure::new(format!("{name} was deleted"))),
            // The watcher retries by itself. Warn, so that the user knows why nothing changes.
            Err(error) => {
                warn(&causes(&error));
                continue;
            }
        };
        let Progress { lines, result } = progress(status(&object));
        if shows {
            // A closed output pipe must not end the wait.
            drop(std::io::stdout().write_all(redraw_output(&shown, &lines, terminal).as_bytes()));
            shown = lines;
        }
        if let Some(result) = result {
            return result.map(|()| object);
        }
    }
    Err(Failure::new("the watch ended"))
}

fn progress(status: Option<&JobStatus>) -> Progress {
    let Some(status) = status else { return Progress::waiting("waiting for the operator") };
    let JobStatus { reason, message, .. } = status;
    match status.phase {
        JobPhase::Pending => Progress::waiting(&format!("{reason}  {message}")),
        JobPhase::Running => {
            let bar = percent_bar(status.percent.unwrap_or(0).into());
            Progress::waiting(format!("{reason}  {bar}  {message}").trim_end())
        }
        JobPhase::Succeeded => Progress::done(&format!("{reason}  {message}")),
        JobPhase::Failed
            if matches!(reason.as_str(), "Rejected" | "ForeignBackups" | "NodesTooOld") =>
        {
            Progress::failed(Failure::refused(message))
        }
        JobPhase::Failed => Progress::failed(Failure::new(format!("{reason}: {message}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::tests::exit_code;

    #[test]
    fn the_phase_decides_the_line_and_the_exit_code() {
        let of = |text: &str| progress(Some(&serde_yaml::from_str(text).unwrap()));
        let running = of("{phase: Running, reason: Running, percent: 40}");
        assert_eq!(running.lines, ["Running  [########------------]  40%"]);
        assert_eq!(exit_code(running), None);
        assert_eq!(exit_code(of("{phase: Pending, reason: SecretNotFound}")), None);
        assert_eq!(exit_code(of("{phase: Succeeded}")), Some(0));
        assert_eq!(exit_code(of("{phase: Failed, reason: DeadlineExceeded}")), Some(1));
        assert_eq!(exit_code(of("{phase: Failed, reason: Rejected}")), Some(3));
        assert_eq!(exit_code(of("{phase: Failed, reason: ForeignBackups}")), Some(3));
        assert_eq!(exit_code(of("{phase: Failed, reason: NodesTooOld}")), Some(3));
    }
}
