//! The steps that commands such as `upgrade`, `resize` and `stop` share: [`apply`] confirms and
//! sends a planned change, and [`finish`] waits for it and reports.

use std::process::ExitCode;

use crdb_api::v1alpha1::Reconcile;
use crdb_api::{CrdbCluster, CrdbClusterSpec, CrdbClusterStatus, conditions};
use kube::ResourceExt as _;
use serde::Serialize;
use serde_json::{Value, json};

use crate::cluster::{self, ClusterHandle};
use crate::edit;
use crate::failure::Failure;
use crate::flags::ChangeFlags;
use crate::output::{self, Output, print, write_stdout};
use crate::progress::{self, Progress};

/// A planned change of the spec.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Change {
    /// The JSON patch operations. There are none if the spec is already as wanted.
    pub(crate) operations: Vec<Value>,
    /// The prompt, if the change needs confirmation.
    pub(crate) question: Option<String>,
    /// Warnings to print before the prompt.
    pub(crate) warnings: Vec<String>,
}

/// Returns the operation that sets a field below `spec`, such as `image.digest`. It leaves the
/// field's siblings alone, and relies on the CRD's defaults for its parent to exist.
pub(crate) fn set(field: &str, value: impl Serialize) -> Value {
    json!({"op": "add", "path": pointer(field), "value": value})
}

/// Returns the operation that removes a field below `spec`.
pub(crate) fn remove(field: &str) -> Value {
    json!({"op": "remove", "path": pointer(field)})
}

fn pointer(field: &str) -> String {
    format!("/spec/{}", field.replace('.', "/"))
}

/// Returns the field below `spec` that an operation changes.
fn field_of(operation: &Value) -> String {
    let path = operation.get("path").and_then(Value::as_str).unwrap_or_default();
    path.trim_start_matches("/spec/").replace('/', ".")
}

/// Formats an operation for a dry run.
pub(crate) fn describe(operation: &Value) -> String {
    match operation.get("value") {
        Some(value) => format!("set spec.{} to {value}", field_of(operation)),
        None => format!("remove spec.{}", field_of(operation)),
    }
}

/// Returns the first pool whose nodes would lose their data with their pods.
pub(crate) fn ephemeral_pool(spec: &CrdbClusterSpec) -> Option<&str> {
    let found = spec.pools.iter().find(|pool| pool.nodes > 0 && spec.storage_of(pool).ephemeral);
    found.map(|pool| pool.name.as_str())
}

/// Confirms and applies the change that `plan` computes. After a conflict it is planned again.
pub(crate) async fn apply(
    handle: &mut ClusterHandle,
    change_flags: &ChangeFlags,
    plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
) -> Result<(), Failure> {
    let first = plan(&handle.cluster)?;
    check_ownership(&handle.cluster, change_flags, &first)?;
    first.warnings.iter().for_each(|text| output::warn(text));
    if let Some(question) = &first.question {
        edit::confirm(question, change_flags)?;
    }
    edit::send(handle, change_flags, |cluster| {
        let change = plan(cluster)?;
        if change.question.is_some() && change.question != first.question {
            let text = format!("{} changed meanwhile; nothing was changed", cluster.name_any());
            return Err(Failure::refused(text).hint("run the command again"));
        }
        check_ownership(cluster, change_flags, &change)?;
        Ok(change.operations)
    })
    .await?;
    if change_flags.dry_run {
        let lines = first.operations.iter().map(|it| format!("would {}\n", describe(it)));
        write_stdout(&lines.collect::<String>())?;
    }
    Ok(())
}

pub(crate) fn check_ownership(
    cluster: &CrdbCluster,
    change_flags: &ChangeFlags,
    change: &Change,
) -> Result<(), Failure> {
    change.operations.iter().map(field_of).try_for_each(|field| {
        // Managed fields name a pool by its key, not by its index.
        let field = if field.starts_with("pools.") { "pools" } else { &field };
        edit::check_ownership(cluster, change_flags, field)
    })
}

/// Waits until `check` has a result, as the flags ask, and prints the cluster in the chosen format.
/// `check` sees only a status that reflects the change.
pub(crate) async fn finish(
    handle: &mut ClusterHandle,
    change_flags: &ChangeFlags,
    check: impl Fn(&CrdbCluster, &CrdbClusterStatus) -> Progress,
) -> Result<ExitCode, Failure> {
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if change_flags.wait {
        let generation = handle.cluster.metadata.generation;
        let check = |cluster: &CrdbCluster| observed_progress(cluster, generation, &check);
        progress::watch(handle, change_flags, check).await?;
    }
    let cluster = output::without_managed_fields(&handle.cluster);
    print(&match change_flags.output {
        Output::Table | Output::Wide if change_flags.wait => String::new(),
        Output::Table | Output::Wide => {
            "the operator continues; follow it with 'kubectl crdb status --watch'\n".to_owned()
        }
        Output::Json => output::json(&cluster)?,
        Output::Yaml => output::yaml(&cluster)?,
        Output::Name => cluster::object_name(&cluster) + "\n",
    })
}

/// Returns the progress according to `check`, unless the operator has not accepted the spec.
pub(crate) fn observed_progress(
    cluster: &CrdbCluster,
    generation: Option<i64>,
    check: impl Fn(&CrdbCluster, &CrdbClusterStatus) -> Progress,
) -> Progress {
    let Some(status) = cluster.status.as_ref().filter(|it| it.observed_generation >= generation)
    else {
        return Progress::waiting("waiting for the operator");
    };
    let ready = conditions::find(&status.conditions, conditions::READY);
    if let Some(invalid) = ready.filter(|ready| ready.reason == "SpecInvalid") {
        let text = format!("the operator rejects the spec: {}", invalid.message);
        return Progress::failed(Failure::refused(text).hint("correct it with 'kubectl edit'"));
    }
    let mut progress = check(cluster, status);
    if progress.result.is_none() && cluster.spec.reconcile == Reconcile::Paused {
        progress.lines.push("nothing happens while spec.reconcile is Paused".to_owned());
    }
    progress
}

#[cfg(test)]
pub(crate) mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

    /// Returns the healthy cluster with two YAML merge patches, for the spec and for the status.
    pub(crate) fn cluster_with(spec: &str, status: &str) -> CrdbCluster {
        let mut cluster = json!(from_yaml(HEALTHY));
        for (key, fields) in [("spec", spec), ("status", status)] {
            merge(&mut cluster[key], serde_yaml::from_str(&format!("{{{fields}}}")).unwrap());
        }
        serde_json::from_value(cluster).unwrap()
    }

    fn merge(target: &mut Value, patch: Value) {
        match patch {
            Value::Object(fields) if target.is_object() => {
                fields.into_iter().for_each(|(key, value)| merge(&mut target[key], value));
            }
            value => *target = value,
        }
    }

    /// Returns the YAML of a status whose only condition is False, with the message `words`.
    pub(crate) fn false_condition(type_: &str, reason: &str) -> String {
        format!(
            "conditions: [{{type: {type_}, status: 'False', reason: {reason}, message: words, \
             lastTransitionTime: '2026-01-01T00:00:00Z'}}]"
        )
    }

    /// Formats a plan on one line: its operations and its prompt, or its exit code and message.
    pub(crate) fn show_plan(plan: Result<Change, Failure>) -> String {
        match plan {
            Ok(change) => {
                let parts = change.operations.iter().map(describe);
                parts.chain(change.warnings).chain(change.question).collect::<Vec<_>>().join("; ")
            }
            Err(failure) => format!("exit {}: {failure}", failure.code()),
        }
    }

    /// Returns the exit code of a waiting command, or `None` if it goes on waiting.
    pub(crate) fn exit_code(progress: Progress) -> Option<u8> {
        progress.result.map(|result| result.map_or_else(|failure| failure.code(), |()| 0))
    }

    pub(crate) fn parse(line: &str) -> Result<Command, clap::Error> {
        Cli::try_parse_from(format!("kubectl-crdb {line}").split(' ')).map(|cli| cli.command)
    }

    #[test]
    fn only_a_status_that_accepts_the_change_is_judged() {
        let judge = |cluster: &CrdbCluster, generation| {
            exit_code(observed_progress(cluster, Some(generation), |_, _| Progress::done("done")))
        };
        assert_eq!(judge(&cluster_with("", ""), 1), Some(0));
        assert_eq!(judge(&cluster_with("", ""), 2), None);
        let invalid = cluster_with("", &false_condition("Ready", "SpecInvalid"));
        assert_eq!((judge(&invalid, 1), judge(&invalid, 2)), (Some(3), None));
        let paused = cluster_with("reconcile: Paused", "");
        let progress = observed_progress(&paused, Some(1), |_, _| Progress::waiting("busy"));
        assert_eq!(progress.lines, ["busy", "nothing happens while spec.reconcile is Paused"]);
    }

    #[test]
    fn every_changed_field_is_checked_for_a_deployment_tool() {
        let mut cluster = cluster_with("", "");
        let fields = "[{manager: argocd-controller, operation: Apply, \
                      fieldsV1: {'f:spec': {'f:pools': {}, 'f:image': {'f:digest': {}}}}}]";
        cluster.metadata.managed_fields = serde_yaml::from_str(fields).unwrap();
        let is_allowed = |line: &str, operation: Value| {
            let Ok(Command::Stop(crate::contexts::SitesChangeFlags { change_flags, .. })) =
                parse(line)
            else {
                panic!("{line}")
            };
            let operations = vec![set("version", "v1.0.0"), operation];
            let change = Change { operations, ..Change::default() };
            check_ownership(&cluster, &change_flags, &change).is_ok()
        };
        assert!(is_allowed("stop", set("upgrade.paused", true)));
        assert!(!is_allowed("stop", remove("image.digest")));
        assert!(!is_allowed("stop", set("pools.1.storage.data.size", "1Gi")));
        assert!(is_allowed("stop --force", remove("image.digest")));
    }
}
