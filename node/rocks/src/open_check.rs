//! The checks before a store is opened, for damage that RocksDB would turn into silent data loss.

use std::path::Path;
use std::{fs, io};

use crdb_storage::Error;
use rocksdb::{ColumnFamilyDescriptor, DB, DBRecoveryMode, ErrorKind, Options};

/// The file by which an operator accepts a missing or damaged write-ahead log, for one start.
const ACCEPT_LOSS_FILE: &str = "0.log";

/// Whether the directory `path` has a numbered file with one of `extensions`.
pub(crate) fn has_file(path: &Path, extensions: &[&str]) -> io::Result<bool> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries?,
    };
    for entry in entries {
        if let Some((number, extension)) = entry?.file_name().to_string_lossy().split_once('.')
            && number.parse::<u64>().is_ok()
            && extensions.contains(&extension)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Fails if opening the store at `path` would destroy data. Changes no file.
pub(crate) fn check(
    path: &Path,
    options: &Options,
    families: Vec<ColumnFamilyDescriptor>,
) -> Result<(), Error> {
    let refuse = |message: String| Error::Open { path: path.to_owned(), message };
    let io_error = |error: io::Error| refuse(error.to_string());
    if !path.join("CURRENT").try_exists().map_err(io_error)? {
        // RocksDB would create an empty store, and then delete these files as obsolete.
        if has_file(path, &["log", "sst", "blob"]).map_err(io_error)? {
            let message = "the file CURRENT is missing although the store holds data; put it \
                           back, or replace this node";
            return Err(refuse(message.to_owned()));
        }
        return Ok(());
    }
    if path.join(ACCEPT_LOSS_FILE).exists() {
        return Ok(());
    }
    // The default recovery silently ends at a bad checksum. This mode reports one, and accepts the
    // incomplete record of a crash. It serves only as a check, because it would replay a later file
    // after an incomplete one, and so leave a gap.
    let mut strict = options.clone();
    strict.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    match DB::open_cf_descriptors_read_only(&strict, path, families, false) {
        Err(error) if error.kind() == ErrorKind::Corruption => Err(refuse(format!(
            "the write-ahead log or another file is damaged ({error}); replace this node: start \
             it on an empty directory, and decommission the old node"
        ))),
        // The real open reports any other error.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Removes the acceptance of a loss, once the store at `path` has been opened.
pub(crate) fn finish(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path.join(ACCEPT_LOSS_FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            let message = format!("cannot remove {ACCEPT_LOSS_FILE}: {error}");
            Err(Error::Open { path: path.to_owned(), message })
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::PathBuf;

    use crdb_storage::{Durability, Engine as _, Family, Reader as _, WriteBatch};
    use tempfile::TempDir;

    use super::*;
    use crate::{RocksEngine, RocksOptions};

    const KEYS: u8 = 100;

    fn open(path: &Path) -> Result<RocksEngine, Error> {
        RocksEngine::open(path, &RocksOptions::default())
    }

    /// Returns a closed store with one key in a table file, and its log with the other keys.
    fn store() -> (TempDir, PathBuf) {
        let dir = TempDir::new().unwrap();
        let engine = open(dir.path()).unwrap();
        for key in 0..KEYS {
            let mut batch = WriteBatch::new();
            batch.put(Family::Raft, vec![key; 16], vec![7; 1_000]);
            engine.write(&batch, Durability::Buffered).unwrap();
            if key == 0 {
                engine.flush().unwrap();
            }
        }
        engine.write(&WriteBatch::new(), Durability::Synced).unwrap();
        drop(engine);
        let is_log = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
        let log = files(dir.path()).into_keys().rfind(is_log).unwrap();
        (dir, log)
    }

    fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        paths.filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
    }

    fn count_keys(dir: &Path) -> usize {
        let engine = open(dir).unwrap();
        (0..KEYS).filter(|key| engine.get(Family::Raft, &[*key; 16]).unwrap().is_some()).count()
    }

    fn assert_refused_and_unchanged(dir: &Path, reason: &str) {
        let before = files(dir);
        for _ in 0..2 {
            let error = open(dir).err().unwrap().to_string();
            assert!(error.contains(reason), "{error}");
        }
        assert!(files(dir) == before, "a file has changed");
    }

    #[test]
    fn a_store_without_its_current_file_is_refused_and_kept() {
        let (dir, _) = store();
        let current = dir.path().join("CURRENT");
        let text = fs::read(&current).unwrap();
        fs::remove_file(&current).unwrap();
        assert_refused_and_unchanged(dir.path(), "CURRENT is missing");
        fs::write(current, text).unwrap();
        assert_eq!(count_keys(dir.path()), usize::from(KEYS));
    }

    #[test]
    fn a_bad_checksum_in_the_log_is_refused_until_the_loss_is_accepted() {
        let (dir, log) = store();
        let mut bytes = fs::read(&log).unwrap();
        bytes[10_000] ^= 1;
        fs::write(log, bytes).unwrap();
        assert_refused_and_unchanged(dir.path(), "checksum mismatch");
        fs::write(dir.path().join(ACCEPT_LOSS_FILE), "").unwrap();
        assert_eq!(count_keys(dir.path()), 10);
        assert!(!dir.path().join(ACCEPT_LOSS_FILE).exists());
        assert_eq!(count_keys(dir.path()), 10);
    }

    #[test]
    fn a_log_that_a_crash_has_cut_short_or_padded_opens() {
        for (length, keys) in [(3, 1), (10_000, 10), (32_768, 32), (200_000, 100)] {
            let (dir, log) = store();
            fs::File::options().write(true).open(log).unwrap().set_len(length).unwrap();
            assert_eq!(count_keys(dir.path()), keys, "{length}");
        }
    }
}
