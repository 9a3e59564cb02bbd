//! The place of backups, and the choice of one to restore.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// The value of `directory` that stands for the URL itself.
const NO_DIRECTORY: &str = ".";

/// The object storage that holds a cluster's backups.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = (
    "!has(self.encrypted) || !self.encrypted || has(self.secretName)",
    "encrypted needs secretName, for the passphrase"
))]
pub struct BackupStorage {
    /// The bucket and path, as s3://BUCKET/PATH, gs://BUCKET/PATH or azure://CONTAINER/PATH. It may
    /// have parameters such as AWS_ENDPOINT and AWS_REGION, and AUTH=implicit for a workload
    /// identity, but no credentials.
    #[schemars(length(max = 1024), regex(pattern = r"^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$"))]
    #[x_kube(validation = (
        "!self.matches('(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)=')",
        "credentials belong in the Secret of secretName"
    ))]
    pub url: String,
    /// The directory below each URL, or . for none. If omitted, NAMESPACE/CLUSTER, so that clusters
    /// can share a URL and a recreated cluster finds the backups of its predecessor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 255),
        regex(pattern = r"^(\.|[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*)$")
    )]
    pub directory: Option<String>,
    /// The Secret with the credentials and the passphrase. It must list the name of the cluster in
    /// its annotation crdb.dev/backup-for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$")
    )]
    pub secret_name: Option<String>,
    /// Encrypts the backups with the entry passphrase of the Secret.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,
    /// The regions whose rows have a destination of their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub regions: Vec<RegionStorage>,
}

impl BackupStorage {
    /// Returns the directory for a cluster, or `None` if the URLs are used as they are.
    pub fn directory_of(&self, namespace: &str, cluster: &str) -> Option<String> {
        let directory = self.directory.clone().unwrap_or_else(|| format!("{namespace}/{cluster}"));
        (directory != NO_DIRECTORY).then_some(directory)
    }

    /// Returns `url`, which is that of this storage or of a region, with the directory and without
    /// parameters.
    pub fn path_in(&self, url: &str, namespace: &str, cluster: &str) -> String {
        let base = url.split('?').next().unwrap_or_default().trim_end_matches('/');
        match self.directory_of(namespace, cluster) {
            Some(directory) => format!("{base}/{directory}"),
            None => base.to_owned(),
        }
    }

    /// Returns the location of a cluster's collection of backups, as statuses show it.
    pub fn collection(&self, namespace: &str, cluster: &str) -> String {
        self.path_in(&self.url, namespace, cluster)
    }

    /// Returns this storage with the directory of a cluster spelled out, for use by another one.
    pub fn pinned_to(&self, namespace: &str, cluster: &str) -> BackupStorage {
        let directory = self.directory_of(namespace, cluster).unwrap_or(NO_DIRECTORY.to_owned());
        BackupStorage { directory: Some(directory), ..self.clone() }
    }
}

/// The destination of one region's rows.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RegionStorage {
    /// Name of the region, the value of the locality tier `region`.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$")
    )]
    pub name: String,
    /// The bucket and path, written like the URL of the storage.
    #[schemars(length(max = 1024), regex(pattern = r"^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$"))]
    #[x_kube(validation = (
        "!self.matches('(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)=')",
        "credentials belong in the Secret of secretName"
    ))]
    pub url: String,
    /// The Secret with the credentials of this destination. If omitted, that of the storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$")
    )]
    pub secret_name: Option<String>,
}

/// The backup to restore, and the options of the restore.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RestoreSource {
    /// The storage of the backups. For those of another cluster, set its directory.
    pub storage: BackupStorage,
    /// The chain, as a CrdbBackup or `kubectl crdb backups` names it. If omitted, the newest one
    /// that covers asOf.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub chain: Option<String>,
    /// The time to restore to, such as 2026-03-01T12:00:00Z. If omitted, the end of the chain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("format" = "date-time"))]
    pub as_of: Option<String>,
    /// Leaves out the zone configurations, for a cluster with other regions. Rows are then placed
    /// regardless of their constraints.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_zone_configs: bool,
    /// Reads the restored rows back, and fails unless their fingerprints are those of the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub verify: bool,
    /// The time after which the restore is cancelled, counted from the creation of the CrdbRestore.
    #[serde(default = "RestoreSource::default_deadline_seconds")]
    #[schemars(range(min = 1, max = 2592000))]
    pub deadline_seconds: u32,
}

impl Default for RestoreSource {
    fn default() -> Self {
        Self {
            storage: BackupStorage::default(),
            chain: None,
            as_of: None,
            skip_zone_configs: false,
            verify: false,
            deadline_seconds: Self::default_deadline_seconds(),
        }
    }
}

impl RestoreSource {
    /// Returns the source for the newest backup of a storage, with the default options.
    pub fn newest(storage: BackupStorage) -> RestoreSource {
        RestoreSource {
            storage,
            chain: None,
            as_of: None,
            skip_zone_configs: false,
            verify: false,
            deadline_seconds: RestoreSource::default_deadline_seconds(),
        }
    }

    fn default_deadline_seconds() -> u32 {
        24 * 3600
    }
}

/// The full backup that precedes an upgrade.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeBackup {
    /// The storage of the backup.
    pub storage: BackupStorage,
    /// The time after which the backup is cancelled, and the upgrade refused.
    #[serde(default = "default_backup_deadline_seconds")]
    #[schemars(range(min = 1, max = 2592000))]
    pub deadline_seconds: u32,
}

impl Default for UpgradeBackup {
    fn default() -> Self {
        Self {
            storage: BackupStorage::default(),
            deadline_seconds: default_backup_deadline_seconds(),
        }
    }
}

pub(super) fn default_backup_deadline_seconds() -> u32 {
    4 * 3600
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_has_a_directory_of_its_own() {
        let url = "s3://bucket/path/?AWS_REGION=eu".to_owned();
        let storage = BackupStorage { url, ..BackupStorage::default() };
        assert_eq!(storage.collection("db", "prod"), "s3://bucket/path/db/prod");
        let pinned = storage.pinned_to("db", "prod");
        assert_eq!(pinned.collection("other", "copy"), "s3://bucket/path/db/prod");
        let bare = BackupStorage { directory: Some(".".to_owned()), ..storage };
        assert_eq!(bare.pinned_to("db", "prod").collection("db", "prod"), "s3://bucket/path");
    }
}
