//! The specs of a CrdbBackup and a CrdbRestore, and the status of their jobs.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_storage::{BackupStorage, RestoreSource, default_backup_deadline_seconds};

/// One backup of a whole cluster.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[kube(
    group = "crdb.dev",
    version = "v1alpha1",
    kind = "CrdbBackup",
    plural = "crdbbackups",
    category = "crdb",
    namespaced,
    status = "JobStatus",
    derive = "Default",
    derive = "PartialEq",
    doc = "One backup of a CrdbCluster. Deleting it cancels a running job, and deletes no file.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(name = "Percent", type_ = "integer", json_path = ".status.percent"),
    printcolumn(name = "Incremental", type_ = "boolean", json_path = ".status.backup.incremental"),
    printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.backup.bytes"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Chain", type_ = "string", json_path = ".status.backup.chain", priority = 1),
    printcolumn(name = "Job", type_ = "string", json_path = ".status.jobID", priority = 1),
    validation = ("self.spec == oldSelf.spec", "spec is immutable: create another CrdbBackup")
)]
#[serde(rename_all = "camelCase")]
pub struct CrdbBackupSpec {
    /// Name of the CrdbCluster, which must be in the same namespace.
    #[schemars(length(min = 1, max = 24), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: String,
    /// The storage of the backup.
    pub storage: BackupStorage,
    /// Appends to the chain that ends last, or for a backup of a schedule to that schedule's. If
    /// this cluster cannot continue it, the backup is a full one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incremental: bool,
    /// Includes all versions of the rows, so that any time can be restored.
    #[serde(default = "super::yes")]
    pub revision_history: bool,
    /// The longest time for which the versions that the next incremental backup needs are kept from
    /// garbage collection.
    #[serde(default)]
    #[schemars(range(min = 0, max = 31536000))]
    pub protect_seconds: u32,
    /// The time after which the backup is cancelled, counted from the creation of this object.
    #[serde(default = "default_backup_deadline_seconds")]
    #[schemars(range(min = 1, max = 2592000))]
    pub deadline_seconds: u32,
    /// Writes to a directory whose newest backup is of another cluster, although this cluster was
    /// not restored from it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub take_over: bool,
}

impl Default for CrdbBackupSpec {
    fn default() -> Self {
        Self {
            cluster: String::new(),
            storage: BackupStorage::default(),
            incremental: false,
            revision_history: super::yes(),
            protect_seconds: 0,
            deadline_seconds: default_backup_deadline_seconds(),
            take_over: false,
        }
    }
}

impl CrdbBackupSpec {
    /// The highest value of `protect_seconds` that the schema allows.
    pub const PROTECT_SECONDS_MAX: u32 = 31_536_000;

    /// Returns the spec of a full backup with the default options.
    pub fn full(cluster: &str, storage: BackupStorage) -> CrdbBackupSpec {
        CrdbBackupSpec { cluster: cluster.to_owned(), storage, ..CrdbBackupSpec::default() }
    }
}

/// One restore into a running cluster.
#[derive(
    CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq,
)]
#[kube(
    group = "crdb.dev",
    version = "v1alpha1",
    kind = "CrdbRestore",
    plural = "crdbrestores",
    category = "crdb",
    namespaced,
    status = "JobStatus",
    derive = "Default",
    derive = "PartialEq",
    doc = "One restore into a CrdbCluster. It overwrites nothing. Deleting it cancels a running job.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(name = "Percent", type_ = "integer", json_path = ".status.percent"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Chain", type_ = "string", json_path = ".status.backup.chain", priority = 1),
    printcolumn(name = "Job", type_ = "string", json_path = ".status.jobID", priority = 1),
    validation = ("self.spec == oldSelf.spec", "spec is immutable: create another CrdbRestore")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = (
    "!has(self.newDatabaseName) || (has(self.databases) && size(self.databases) == 1)",
    "newDatabaseName needs exactly one entry in databases"
))]
pub struct CrdbRestoreSpec {
    /// Name of the CrdbCluster to restore into, which must be in the same namespace.
    #[schemars(length(min = 1, max = 24), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: String,
    /// The backup, and the options.
    #[serde(flatten)]
    pub source: RestoreSource,
    /// Exact names of the databases to restore, which must not exist. If omitted, the whole cluster
    /// is restored, and must have no data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub databases: Vec<String>,
    /// A new name for the only database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub new_database_name: Option<String>,
    /// Restores the owners and grants of the databases, whose roles must exist. Otherwise all their
    /// objects belong to root. Needs cluster version 0.2. A whole cluster always keeps its grants.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub grants: bool,
}

/// The state of a backup or restore job.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct JobStatus {
    /// The generation of the object that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Pending, Running, Succeeded or Failed.
    #[serde(default)]
    pub phase: JobPhase,
    /// The cause of the phase, in one word.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The current activity, the result or the error.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Id of the job in SHOW JOBS, recorded before the job is started.
    #[serde(default, rename = "jobID", skip_serializing_if = "Option::is_none")]
    pub job_id: Option<String>,
    /// Id of the cluster that has the job.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Whether the job may exist and was not seen to end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub active: bool,
    /// The estimated progress, from 0 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub percent: Option<u32>,
    /// The time at which the job was first seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// The time at which the phase became Succeeded or Failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
    /// The location of the backups: the URL with its directory.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub collection: String,
    /// The backup that was written or restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupInfo>,
    /// The conditions Complete and Failed, as those of a Job, and Reconciling or Stalled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// The phase of a backup or restore.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JobPhase {
    /// The job has not started.
    #[default]
    Pending,
    /// The job runs, or is being cancelled.
    Running,
    /// The job has succeeded.
    Succeeded,
    /// The job has failed or could not start.
    Failed,
}

impl JobPhase {
    /// Whether the phase is Succeeded or Failed.
    pub fn is_finished(self) -> bool {
        matches!(self, JobPhase::Succeeded | JobPhase::Failed)
    }
}

/// A complete backup.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BackupInfo {
    /// The directory of its chain: a full backup and the incremental ones that follow it.
    pub chain: String,
    /// Whether it holds only the changes since the previous backup of its chain.
    pub incremental: bool,
    /// The time at which it is consistent, to the nanosecond.
    pub end_time: String,
    /// The earliest time that its revision history covers. Absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_start_time: Option<String>,
    /// The size of its files.
    pub bytes: u64,
    /// The number of rows.
    pub rows: u64,
    /// Warnings, such as that rows have left their region.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}

/// The state of the restore with which a cluster starts.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct InitialRestoreStatus {
    /// Restoring, Failed, Succeeded, or Skipped for a cluster that was not new.
    pub state: InitialRestoreState,
    /// The current activity, the result or the error.
    pub message: String,
    /// The location from which the cluster was restored. Present once it has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collection: Option<String>,
}

/// The state of the restore with which a cluster starts.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InitialRestoreState {
    /// The restore runs, or waits for the nodes.
    #[default]
    Restoring,
    /// The restore has failed, and can be tried again.
    Failed,
    /// The data is restored.
    Succeeded,
    /// The cluster was not new, so nothing is restored.
    Skipped,
}

impl InitialRestoreState {
    /// Whether the cluster still lacks its data, and so serves no clients.
    pub fn is_pending(self) -> bool {
        matches!(self, InitialRestoreState::Restoring | InitialRestoreState::Failed)
    }
}

#[cfg(test)]
mod tests {
    use kube::core::cel::{validate_cel, validate_cel_update};
    use serde_json::{Value, json};

    use super::*;

    fn backup(storage: Value) -> CrdbBackup {
        let spec = json!({"cluster": "prod", "storage": storage});
        CrdbBackup::new("one", serde_json::from_value(spec).unwrap())
    }

    #[test]
    fn a_url_holds_no_credentials() {
        let plain = "s3://bucket/key=1?AWS_REGION=eu&AUTH=implicit";
        validate_cel(&backup(json!({"url": plain}))).unwrap();
        for name in ["AWS_ACCESS_KEY_ID", "aws_secret_access_key", "CREDENTIALS", "BEARER_TOKEN"] {
            let url = format!("{plain}&{name}=x");
            let regions = json!([{"name": "eu", "url": url}]);
            for storage in [json!({"url": url}), json!({"url": plain, "regions": regions})] {
                let errors = validate_cel(&backup(storage)).unwrap_err().to_string();
                assert!(errors.contains("credentials belong in the Secret"), "{errors}");
            }
        }
    }

    #[test]
    fn encryption_needs_a_secret_and_the_spec_is_immutable() {
        let old = backup(json!({"url": "gs://a", "encrypted": true, "secretName": "s"}));
        validate_cel_update(&old, &old).unwrap();
        validate_cel(&backup(json!({"url": "gs://a", "encrypted": true}))).unwrap_err();
        validate_cel_update(&backup(json!({"url": "gs://b"})), &old).unwrap_err();
    }

    #[test]
    fn only_a_single_database_is_renamed() {
        let check = |databases: &[&str]| {
            let spec = json!({
                "cluster": "prod", "storage": {"url": "gs://a"},
                "databases": databases, "newDatabaseName": "copy",
            });
            validate_cel(&CrdbRestore::new("one", serde_json::from_value(spec).unwrap())).is_ok()
        };
        assert!(check(&["a"]) && !check(&[]) && !check(&["a", "b"]));
    }
}
