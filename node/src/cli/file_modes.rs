//! The permissions of the files that a node creates.
//!
//! Stores, logs and backups hold rows, verifiers and credentials. RocksDB and `object_store` take
//! no mode for their files, so the process's umask keeps other users out. The group keeps what the
//! inherited umask gives it: Kubernetes shares a volume by its `fsGroup`, and nodes that run as
//! different users may share a backup directory.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crdb_server::StoreDir;
use rustix::fs::Mode;
use rustix::process::umask;

use super::output::notice;

const OTHERS_READ: u32 = 0o004;
const OTHERS_WRITE: u32 = 0o002;
const OTHERS_SEARCH: u32 = 0o001;

/// The umask that the process had before [`deny_others`].
static INHERITED: OnceLock<Mode> = OnceLock::new();

/// Denies other users access to all files that this process and its children create from now on.
pub(super) fn deny_others() {
    // The umask can only be read by setting it.
    let inherited = *INHERITED.get_or_init(|| umask(Mode::RWXG | Mode::RWXO));
    umask(inherited | Mode::RWXO);
}

/// Writes a file without secrets for other users' scripts, such as a pid file. They may read a new
/// one if the inherited umask lets them. An existing file, pipe or device keeps its mode.
pub(super) fn write_public(path: &Path, text: &str) -> io::Result<()> {
    let is_new = !path.exists();
    let mut file = File::create(path)?;
    if is_new && INHERITED.get().is_some_and(|mask| !mask.contains(Mode::ROTH)) {
        let mode = file.metadata()?.mode() | OTHERS_READ;
        // Some file systems have no modes, and the node must start on them too.
        if let Err(error) = file.set_permissions(Permissions::from_mode(mode)) {
            notice(&format!("WARNING: cannot let other users read {}: {error}", path.display()));
        }
    }
    file.write_all(text.as_bytes())
}

/// Warns if other users have access to a store's data or logs, as to those of earlier releases.
pub(super) fn warn_if_exposed(store: &StoreDir) {
    if let Some(file) = exposed_file(store) {
        notice(&format!(
            "WARNING: all users of this machine have access to files of the store, such as {}.\n\
             They can hold rows, password verifiers and credentials. Run: chmod -R o-rwx {}",
            file.display(),
            store.path().display()
        ));
    }
}

/// Returns a file with data or logs that other users can open. An open directory alone exposes
/// nothing, and the root of a Kubernetes volume usually is one.
fn exposed_file(store: &StoreDir) -> Option<PathBuf> {
    let allows =
        |path: &Path, bits: u32| path.metadata().is_ok_and(|metadata| metadata.mode() & bits != 0);
    [store.db(), store.logs()]
        .into_iter()
        .filter(|dir| allows(store.path(), OTHERS_SEARCH) && allows(dir, OTHERS_SEARCH))
        .filter_map(|dir| fs::read_dir(dir).ok())
        .flatten()
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .find(|path| path.is_file() && allows(path, OTHERS_READ | OTHERS_WRITE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_exposed_only_if_others_can_reach_and_open_it() {
        let dir = tempfile::tempdir().unwrap();
        let store = StoreDir::open(dir.path()).unwrap();
        fs::create_dir(store.db()).unwrap();
        for parent in [store.db(), store.logs()] {
            let file = parent.join("file");
            fs::write(&file, "").unwrap();
            for (modes, is_exposed) in [
                ([0o755, 0o755, 0o644], true),
                ([0o711, 0o711, 0o602], true),
                ([0o750, 0o755, 0o644], false),
                ([0o755, 0o750, 0o644], false),
                // A volume after the kubelet has applied its fsGroup.
                ([0o777, 0o775, 0o660], false),
            ] {
                let paths = [store.path(), parent.as_path(), file.as_path()];
                for (path, mode) in paths.into_iter().zip(modes) {
                    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
                }
                assert_eq!(exposed_file(&store), is_exposed.then(|| file.clone()), "{modes:?}");
            }
        }
    }
}
