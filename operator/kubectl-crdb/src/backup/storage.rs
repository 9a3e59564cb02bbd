//! The flags that name the storage of backups.

use clap::Args;
use crdb_api::CrdbBackupSchedule;
use crdb_api::conditions::{self, RESTORABLE};
use crdb_api::v1alpha1::BackupStorage;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use super::follow::request_failed;
use crate::cluster::ClusterHandle;
use crate::failure::Failure;

/// The storage, which is that of a schedule or is spelled out.
#[derive(Debug, Clone, Args)]
pub(super) struct StorageFlags {
    /// Use the storage of this CrdbBackupSchedule [default: the cluster's only one]
    #[arg(long, value_name = "NAME", conflicts_with = "url")]
    schedule: Option<String>,
    /// Use this storage, such as s3://bucket/path?AWS_REGION=eu-west-1
    #[arg(long)]
    url: Option<String>,
    /// Secret with the credentials of --url
    #[arg(long, value_name = "NAME", requires = "url")]
    secret: Option<String>,
    /// The backups are encrypted with the passphrase in --secret
    #[arg(long, requires = "secret")]
    encrypted: bool,
    /// Directory below --url, or . for none [default: NAMESPACE/CLUSTER]
    #[arg(long, requires = "url")]
    directory: Option<String>,
}

impl StorageFlags {
    /// Returns the storage, and the schedule if it is that of one.
    pub(super) async fn resolve(
        &self,
        handle: &ClusterHandle,
    ) -> Result<(BackupStorage, Option<CrdbBackupSchedule>), Failure> {
        if let Some(url) = self.url.clone() {
            let (directory, secret_name) = (self.directory.clone(), self.secret.clone());
            let (encrypted, regions) = (self.encrypted, Vec::new());
            return Ok((BackupStorage { url, directory, secret_name, encrypted, regions }, None));
        }
        let api = Api::<CrdbBackupSchedule>::namespaced(handle.client.clone(), &handle.namespace);
        let all = api.list(&ListParams::default()).await;
        let all = all.map_err(|error| request_failed("read the schedules", &error))?.items;
        let schedule = choose(all, self.schedule.as_deref(), &handle.cluster.name_any())?;
        let spec = &schedule.spec;
        Ok((spec.storage.pinned_to(&handle.namespace, &spec.cluster), Some(schedule)))
    }
}

/// Fails if the newest chain in a schedule's storage may be that of another cluster.
pub(super) fn check_sole_writer(schedule: &CrdbBackupSchedule) -> Result<(), Failure> {
    let found =
        schedule.status.as_ref().and_then(|it| conditions::find(&it.conditions, RESTORABLE));
    found.filter(|it| it.reason == "ForeignBackups").map_or(Ok(()), |it| {
        Err(Failure::refused(format!("schedule {}: {}", schedule.name_any(), it.message))
            .hint("name the backup with --chain; 'kubectl crdb backups' lists the chains"))
    })
}

fn choose(
    mut all: Vec<CrdbBackupSchedule>,
    named: Option<&str>,
    cluster: &str,
) -> Result<CrdbBackupSchedule, Failure> {
    all.retain(|it| named.map_or(it.spec.cluster == cluster, |name| it.name_any() == name));
    let names: Vec<String> = all.iter().map(CrdbBackupSchedule::name_any).collect();
    let text = match (all.pop(), named) {
        (Some(only), _) if all.is_empty() => return Ok(only),
        (Some(_), _) => format!("cluster {cluster} has several schedules: {}", names.join(", ")),
        (None, Some(name)) => format!("no CrdbBackupSchedule {name:?} in this namespace"),
        (None, None) => format!("cluster {cluster} has no schedule whose storage could be used"),
    };
    Err(Failure::usage(text).hint("name the storage with --schedule, or with --url and --secret"))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_schedule_whose_directory_has_another_writer_is_refused() {
        let accepts = |reason: &str| {
            let time = "2026-03-01T00:00:00Z";
            let condition = json!({
                "type": RESTORABLE, "status": "False", "reason": reason, "message": "",
                "lastTransitionTime": time,
            });
            let spec = json!({"cluster": "c", "schedule": "@daily", "storage": {"url": "s3://b"}});
            let mut schedule = CrdbBackupSchedule::new("s", from_value(spec).unwrap());
            schedule.status.get_or_insert_default().conditions.push(from_value(condition).unwrap());
            check_sole_writer(&schedule).is_ok()
        };
        assert_eq!(["HistoryLost", "ForeignBackups"].map(accepts), [true, false]);
    }
}
