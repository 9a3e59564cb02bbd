//! `kubectl crdb backup`, `restore` and `backups`.
//!
//! The first two create a CrdbBackup or a CrdbRestore and follow it. None of them reads a Secret.

mod follow;
mod list;
mod storage;

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_api::v1alpha1::{CrdbBackupSpec, CrdbRestoreSpec, JobPhase, RestoreSource};
use crdb_api::{CrdbBackup, CrdbRestore};
use k8s_openapi::jiff::Timestamp;
use kube::api::ObjectMeta;
use kube::{Api, ResourceExt as _};

use self::follow::{JobFlags, create_and_follow, request_failed};
pub(crate) use self::list::list;
use self::storage::StorageFlags;
use crate::cluster;
use crate::failure::Failure;
use crate::flags::{GlobalFlags, duration};

/// The arguments of `backup`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BackupArgs {
    /// Name of the CrdbBackup [default: generated]
    name: Option<String>,
    #[command(flatten)]
    storage: StorageFlags,
    /// Append to the chain that ends last, if this cluster can continue it
    #[arg(long)]
    incremental: bool,
    /// Write to a directory whose newest backup is of an unrelated cluster
    #[arg(long)]
    take_over: bool,
    /// Time after which the operator cancels the backup [default: 4h]
    #[arg(long, value_parser = duration)]
    deadline: Option<Duration>,
    #[command(flatten)]
    job_flags: JobFlags,
}

/// The arguments of `restore`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RestoreArgs {
    /// Name of the CrdbRestore [default: generated]
    name: Option<String>,
    /// Restore exactly what this CrdbBackup wrote
    #[arg(long, value_name = "NAME", conflicts_with_all = ["schedule", "url", "chain", "as_of"])]
    backup: Option<String>,
    #[command(flatten)]
    storage: StorageFlags,
    /// Chain to restore from [default: the newest that covers the time]
    #[arg(long)]
    chain: Option<String>,
    /// Time to restore to, such as 2026-03-01T12:00:00Z [default: the end of the chain]
    #[arg(long, value_name = "TIME")]
    as_of: Option<Timestamp>,
    /// Database to restore; may be repeated [default: the whole cluster, which must have no data]
    #[arg(long = "database", value_name = "NAME")]
    databases: Vec<String>,
    /// New name for the only database
    #[arg(long, value_name = "NAME", requires = "databases")]
    new_name: Option<String>,
    /// Restore the owners and grants of the databases; otherwise their objects belong to root
    #[arg(long, requires = "databases")]
    grants: bool,
    /// Leave out the zone configurations, so that rows may leave their regions
    #[arg(long)]
    skip_zone_configs: bool,
    /// Read the restored rows back, and compare their fingerprints with the backup's
    #[arg(long)]
    verify: bool,
    /// Time after which the operator cancels the restore [default: 24h]
    #[arg(long, value_parser = duration)]
    deadline: Option<Duration>,
    #[command(flatten)]
    job_flags: JobFlags,
}

fn metadata(name: Option<&String>, prefix: String) -> ObjectMeta {
    let generate_name = name.is_none().then_some(prefix);
    ObjectMeta { name: name.cloned(), generate_name, ..ObjectMeta::default() }
}

fn seconds(deadline: Option<Duration>, default: u32) -> u32 {
    deadline.map_or(default, |deadline| u32::try_from(deadline.as_secs()).unwrap_or(u32::MAX))
}

/// Runs `backup`.
pub(crate) async fn backup(global: &GlobalFlags, args: &BackupArgs) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    let name = handle.cluster.name_any();
    let (storage, schedule) = args.storage.resolve(&handle).await?;
    let schedule = schedule.map(|it| it.spec);
    if let Some(other) = schedule.as_ref().filter(|it| it.cluster != name) {
        let text = format!("that schedule backs up cluster {}, not {name}", other.cluster);
        return Err(Failure::refused(text).hint("select the cluster with -c, or pass --url"));
    }
    let full = CrdbBackupSpec::full(&name, storage);
    let spec = CrdbBackupSpec {
        incremental: args.incremental,
        take_over: args.take_over,
        revision_history: schedule.is_none_or(|schedule| schedule.revision_history),
        deadline_seconds: seconds(args.deadline, full.deadline_seconds),
        ..full
    };
    let metadata = metadata(args.name.as_ref(), format!("{name}-backup-"));
    let object = CrdbBackup { metadata, spec, status: None };
    Box::pin(create_and_follow(&handle, &object, &args.job_flags, |it| it.status.as_ref())).await
}

/// Runs `restore`.
pub(crate) async fn restore(global: &GlobalFlags, args: &RestoreArgs) -> Result<ExitCode, Failure> {
    if args.new_name.is_some() && args.databases.len() != 1 {
        return Err(Failure::usage("--new-name needs exactly one --database"));
    }
    let handle = cluster::find(global, None).await?;
    let name = handle.cluster.name_any();
    let source = match &args.backup {
        Some(backup) => {
            let api = Api::<CrdbBackup>::namespaced(handle.client.clone(), &handle.namespace);
            let found = api.get(backup).await;
            source_of(&found.map_err(|error| request_failed("read the backup", &error))?)?
        }
        None => {
            let (storage, schedule) = args.storage.resolve(&handle).await?;
            if let Some(schedule) = schedule.filter(|_| args.chain.is_none()) {
                crate::site_status::require_coordinator(
                    &handle.cluster,
                    "restores without --chain",
                )?;
                storage::check_sole_writer(&schedule)?;
            }
            RestoreSource {
                chain: args.chain.clone(),
                as_of: args.as_of.map(|time| time.to_string()),
                ..RestoreSource::newest(storage)
            }
        }
    };
    let source = RestoreSource {
        skip_zone_configs: args.skip_zone_configs,
        verify: args.verify,
        deadline_seconds: seconds(args.deadline, source.deadline_seconds),
        ..source
    };
    let metadata = metadata(args.name.as_ref(), format!("{name}-restore-"));
    let (databases, new_database_name) = (args.databases.clone(), args.new_name.clone());
    let spec = CrdbRestoreSpec {
        cluster: name,
        source,
        databases,
        new_database_name,
        grants: args.grants,
    };
    let object = CrdbRestore { metadata, spec, status: None };
    Box::pin(create_and_follow(&handle, &object, &args.job_flags, |it| it.status.as_ref())).await
}

/// Returns the source that restores exactly one backup, and none that was added to its chain later.
fn source_of(backup: &CrdbBackup) -> Result<RestoreSource, Failure> {
    let status = backup.status.as_ref().filter(|status| status.phase == JobPhase::Succeeded);
    let Some(info) = status.and_then(|status| status.backup.as_ref()) else {
        let text = format!("CrdbBackup {} has not succeeded", backup.name_any());
        return Err(Failure::refused(text).hint("'kubectl crdb backups' lists the others"));
    };
    let (namespace, spec) = (backup.namespace().unwrap_or_default(), &backup.spec);
    Ok(RestoreSource {
        chain: Some(info.chain.clone()),
        as_of: Some(info.end_time.clone()),
        ..RestoreSource::newest(spec.storage.pinned_to(&namespace, &spec.cluster))
    })
}
