//! The data directory of a node: its lock and its `STORE` file.
//!
//! Layout: `STORE` (the store's identity, as JSON), `LOCK` (locked by the process that uses the
//! directory; see [`crate::lock_owner`]), `db/` (the storage engine), `logs/`, `temp/`
//! (spilled rows) and `auxiliary/EMERGENCY_BALLAST` (space to free when the disk is full).
//!
//! Invariants:
//! * One process at a time uses a directory.
//! * `STORE` is replaced atomically, and synced before it is relied on.
//! * A cluster id, once written, never changes. A store of another cluster is refused, never wiped.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use crdb_settings::{Version, VersionError};
use serde_json::{Value, json};

use crate::lock_owner::{LockOwner, OwnerState};

/// The newest `STORE` format that this binary reads. Format 1 implies the first cluster version.
/// Format 2 records the version, so that a binary that is too old for it refuses to start.
pub const FORMAT_VERSION: u64 = 2;

/// The engine's directory within the data directory.
pub(crate) const ENGINE_DIR: &str = "db";

/// The file with the descriptors of the known nodes.
pub(crate) const PEERS_FILE: &str = "PEERS";

/// The error for a data directory that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreDirError {
    /// Another process uses the directory.
    #[error("store {path} is in use by another process{}", holder(*.pid))]
    Locked {
        /// The directory.
        path: PathBuf,
        /// The id of the process that holds the lock, if the lock file is readable.
        pid: Option<u32>,
    },
    /// The `STORE` file is missing or malformed.
    #[error(
        "{path} is damaged: {reason}; restore it from a backup, or start with an empty --store"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        reason: String,
    },
    /// The store was written by a newer binary.
    #[error(
        "store {path} has format version {found}, but this binary supports only up to \
         {FORMAT_VERSION}; use a newer binary"
    )]
    TooNew {
        /// The directory.
        path: PathBuf,
        /// The store's format version.
        found: u64,
    },
    /// The binary is too old for the version of the store's cluster.
    #[error("store {path}: {error}")]
    OtherVersion {
        /// The directory.
        path: PathBuf,
        /// The version mismatch.
        error: VersionError,
    },
    /// A file system operation failed.
    #[error("store {path}: {source}")]
    Io {
        /// File or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

fn holder(pid: Option<u32>) -> String {
    pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
}

/// The identity of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreIdent {
    /// UUID of the store, chosen at its first start.
    pub store_uuid: String,
    /// The cluster version when the file was last written. The store contains no format of a later
    /// version.
    pub version: Version,
    /// The cluster and node id, once the store has joined a cluster.
    pub member: Option<StoreMembership>,
}

/// The cluster and node id that a store belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreMembership {
    /// UUID of the cluster.
    pub cluster_id: String,
    /// The node id.
    pub node_id: u32,
    /// Set until the first ranges are written, which the bootstrapping node does after this file.
    pub bootstrap: Option<Bootstrap>,
}

/// The state needed to finish a bootstrap after a crash that followed the write of `STORE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// The addresses for which node ids 1, 2, ... are reserved.
    pub reserved: Vec<String>,
}

/// A locked data directory.
#[derive(Debug)]
pub struct StoreDir {
    path: PathBuf,
    lock: File,
}

impl StoreDir {
    /// Creates the directory if needed and takes its lock.
    pub fn open(path: &Path) -> Result<Self, StoreDirError> {
        let io = |source| StoreDirError::Io { path: path.to_owned(), source };
        fs::create_dir_all(path.join("logs")).map_err(io)?;
        let path = fs::canonicalize(path).map_err(io)?;
        let lock = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path.join("LOCK"))
            .map_err(io)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path, lock }),
            Err(TryLockError::WouldBlock) => {
                Err(StoreDirError::Locked { pid: read_owner(&lock).map(|it| it.pid), path })
            }
            Err(TryLockError::Error(source)) => Err(StoreDirError::Io { path, source }),
        }
    }

    /// The process that uses the directory at `path`, if one does.
    #[must_use]
    pub fn owner(path: &Path) -> Option<LockOwner> {
        let lock = File::open(path.join("LOCK")).ok()?;
        match lock.try_lock_shared() {
            Ok(()) | Err(TryLockError::Error(_)) => None,
            Err(TryLockError::WouldBlock) => read_owner(&lock),
        }
    }

    /// Records `owner` in the lock file.
    pub fn announce(&mut self, owner: &LockOwner) -> Result<(), StoreDirError> {
        let text = owner.to_string();
        let write = |file: &mut File| -> io::Result<()> {
            file.set_len(0)?;
            file.seek(SeekFrom::Start(0))?;
            file.write_all(text.as_bytes())
        };
        write(&mut self.lock)
            .map_err(|source| StoreDirError::Io { path: self.path.clone(), source })
    }

    /// Appends the owner's new state to the lock file. It is only a hint, so a failure is logged.
    pub fn announce_state(&self, state: OwnerState) {
        if let Err(error) = (&self.lock).write_all(state.to_string().as_bytes()) {
            tracing::warn!(%error, "cannot record the state in the lock file");
        }
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The engine's directory.
    #[must_use]
    pub fn db(&self) -> PathBuf {
        self.path.join(ENGINE_DIR)
    }

    /// The ballast file of the data directory at `path`.
    #[must_use]
    pub fn ballast(path: &Path) -> PathBuf {
        path.join("auxiliary").join("EMERGENCY_BALLAST")
    }

    /// The directory of the temporary file.
    #[must_use]
    pub fn temp(&self) -> PathBuf {
        self.path.join("temp")
    }

    /// The directory of the evidence files of consistency checks.
    #[must_use]
    pub fn evidence(&self) -> PathBuf {
        self.path.join("consistency")
    }

    /// The log directory.
    #[must_use]
    pub fn logs(&self) -> PathBuf {
        self.path.join("logs")
    }

    /// Reads the `STORE` file; `None` on the first start.
    pub fn load(&self) -> Result<Option<StoreIdent>, StoreDirError> {
        let path = self.path.join("STORE");
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(e) if e.kind() == io::ErrorKind::NotFound && !self.db().exists() => {
                return Ok(None);
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                let reason = "the file is missing although the store holds data".to_owned();
                return Err(StoreDirError::Damaged { path, reason });
            }
            Err(source) => return Err(StoreDirError::Io { path, source }),
        };
        let damaged = |reason: String| StoreDirError::Damaged { path: path.clone(), reason };
        let value: Value = serde_json::from_str(&text).map_err(|e| damaged(e.to_string()))?;
        let found = value.get("format_version").and_then(Value::as_u64);
        let found = found.ok_or_else(|| damaged("format_version is missing".to_owned()))?;
        if found > FORMAT_VERSION {
            return Err(StoreDirError::TooNew { path: self.path.clone(), found });
        }
        let ident =
            ident_from_json(&value).map_err(|what| damaged(format!("{what} is not valid")))?;
        match ident.version.check(Version::FIRST, Version::newest()) {
            Ok(()) => Ok(Some(ident)),
            Err(error) => Err(StoreDirError::OtherVersion { path: self.path.clone(), error }),
        }
    }

    /// Atomically replaces the `STORE` file. Calls `still_allowed` after the new content is synced,
    /// just before the rename, and returns false without replacing the file if it declines.
    pub fn save(
        &self,
        ident: &StoreIdent,
        still_allowed: impl FnOnce() -> bool,
    ) -> Result<bool, StoreDirError> {
        let path = self.path.join("STORE");
        let next = self.path.join("STORE.next");
        let replace = || -> io::Result<bool> {
            let mut file = File::create(&next)?;
            file.write_all(format!("{:#}\n", ident_to_json(ident)).as_bytes())?;
            file.sync_all()?;
            if !still_allowed() {
                fs::remove_file(&next)?;
                return Ok(false);
            }
            fs::rename(&next, &path)?;
            File::open(&self.path)?.sync_all()?;
            Ok(true)
        };
        replace().map_err(|source| StoreDirError::Io { path: path.clone(), source })
    }
}

fn read_owner(lock: &File) -> Option<LockOwner> {
    let mut text = String::new();
    lock.take(4096).read_to_string(&mut text).ok()?;
    LockOwner::parse(&text)
}

fn ident_to_json(ident: &StoreIdent) -> Value {
    let member = ident.member.as_ref().map(|member| {
        json!({
            "cluster_id": member.cluster_id,
            "node_id": member.node_id,
            "bootstrap": member.bootstrap.as_ref().map(|b| json!({ "reserved": b.reserved })),
        })
    });
    let version = (ident.version > Version::FIRST).then(|| ident.version.to_string());
    json!({
        "format_version": if version.is_some() { FORMAT_VERSION } else { 1 },
        "cluster_version": version,
        "store_uuid": ident.store_uuid,
        "member": member,
    })
}

fn ident_from_json(value: &Value) -> Result<StoreIdent, &'static str> {
    let text = |value: &Value| value.as_str().filter(|s| !s.is_empty()).map(str::to_owned);
    let member = match &value["member"] {
        Value::Null => None,
        member => Some(StoreMembership {
            cluster_id: text(&member["cluster_id"]).ok_or("member.cluster_id")?,
            node_id: member["node_id"]
                .as_u64()
                .and_then(|id| u32::try_from(id).ok())
                .filter(|id| *id > 0)
                .ok_or("member.node_id")?,
            bootstrap: match &member["bootstrap"] {
                Value::Null => None,
                bootstrap => Some(Bootstrap {
                    reserved: bootstrap["reserved"]
                        .as_array()
                        .and_then(|list| list.iter().map(text).collect())
                        .ok_or("member.bootstrap.reserved")?,
                }),
            },
        }),
    };
    let version = match &value["cluster_version"] {
        Value::Null => Version::FIRST,
        version => version.as_str().and_then(|text| text.parse().ok()).ok_or("cluster_version")?,
    };
    Ok(StoreIdent { store_uuid: text(&value["store_uuid"]).ok_or("store_uuid")?, version, member })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ident() -> StoreIdent {
        StoreIdent {
            store_uuid: "3f0b".into(),
            version: Version::NEWEST,
            member: Some(StoreMembership {
                cluster_id: "c1".into(),
                node_id: 3,
                bootstrap: Some(Bootstrap { reserved: vec!["a:1".into(), "b:2".into()] }),
            }),
        }
    }

    #[test]
    fn a_store_file_reads_back() {
        let dir = tempfile::tempdir().unwrap();
        let store = StoreDir::open(dir.path()).unwrap();
        assert_eq!(store.load().unwrap(), None);
        assert!(store.save(&ident(), || true).unwrap());
        assert_eq!(store.load().unwrap(), Some(ident()));
        let blank = StoreIdent { member: None, ..ident() };
        assert!(!store.save(&blank, || false).unwrap());
        assert_eq!(store.load().unwrap(), Some(ident()));
        assert!(store.save(&blank, || true).unwrap());
        assert_eq!(store.load().unwrap(), Some(blank));
    }

    #[test]
    fn a_directory_is_locked_by_one_process() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = StoreDir::open(dir.path()).unwrap();
        let owner =
            LockOwner { pid: 7, listen_address: "localhost:26257".into(), ..LockOwner::default() };
        store.announce(&owner).unwrap();
        let error = StoreDir::open(dir.path()).unwrap_err();
        assert!(error.to_string().ends_with("is in use by another process (pid 7)"), "{error}");
        assert_eq!(StoreDir::owner(dir.path()), Some(owner.clone()));
        store.announce_state(OwnerState::Stopping);
        store.announce_state(OwnerState::Serving);
        let stopping = LockOwner { state: OwnerState::Stopping, ..owner };
        assert_eq!(StoreDir::owner(dir.path()), Some(stopping));
        drop(store);
        assert_eq!(StoreDir::owner(dir.path()), None);
        StoreDir::open(dir.path()).unwrap();
    }

    #[test]
    fn a_damaged_file_is_refused_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let store = StoreDir::open(dir.path()).unwrap();
        for text in ["", "{", "{\"format_version\": 1}", "{\"format_version\": 99}", "[]"] {
            fs::write(dir.path().join("STORE"), text).unwrap();
            store.load().unwrap_err();
            assert_eq!(fs::read_to_string(dir.path().join("STORE")).unwrap(), text);
        }
    }

    #[test]
    fn a_store_with_a_newer_cluster_version_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let store = StoreDir::open(dir.path()).unwrap();
        let format = |version: Version| {
            assert!(store.save(&StoreIdent { version, ..ident() }, || true).unwrap());
            let text = fs::read_to_string(dir.path().join("STORE")).unwrap();
            serde_json::from_str::<Value>(&text).unwrap()["format_version"].as_u64()
        };
        // Binaries that know of no versions may use what the first one left, and nothing later.
        assert_eq!(format(Version::FIRST), Some(1));
        assert_eq!(store.load().unwrap().unwrap().version, Version::FIRST);
        assert_eq!(format(Version::OLDEST), Some(2));
        assert_eq!(store.load().unwrap().unwrap().version, Version::OLDEST);
        assert_eq!(format(Version::new(99, 1, 0)), Some(2));
        let error = store.load().unwrap_err().to_string();
        assert!(error.contains("is at version 99.1, the binary is too old"), "{error}");
    }
}
