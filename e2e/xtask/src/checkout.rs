//! Shares one cargo target directory between checkouts.
//!
//! Cargo decides by modification times whether a crate is fresh. In another checkout that is wrong
//! both ways: an old file with different content counts as built, and a fresh clone of the same
//! content is rebuilt. So each run records the digest and time of every file. The next checkout
//! restores the recorded time of files with the same digest, and touches all others.
//!
//! Invariant: a file is recorded only if it did not change during the run, so everything built
//! after its recorded time was built from its recorded content.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use crdb_kind::cache::Key;
use serde::{Deserialize, Serialize};

/// The record's file in the target directory.
const RECORD: &str = ".checkout";
/// The top-level directories that hold no source.
const SKIPPED: [&str; 2] = [".git", "target"];
/// Code that compiles the checkout's path into a test, which must then be rebuilt.
const EMBEDS_PATH: [&str; 2] = [concat!("CARGO_MANIFEST", "_DIR"), concat!("test_each", "_path!")];

/// The checkout that used the target directory last, and its files by relative path.
#[derive(Default, Deserialize, Serialize)]
struct Record {
    root: PathBuf,
    /// Distinguishes a fresh clone at the same path.
    inode: u64,
    files: BTreeMap<PathBuf, FileVersion>,
}

#[derive(Deserialize, Serialize)]
struct FileVersion {
    digest: String,
    /// The modification time, since the Unix epoch.
    modified: Duration,
}

/// One run's use of the target directory.
pub(crate) struct Claim {
    path: PathBuf,
    record: Record,
}

impl Claim {
    /// Adjusts the file times below `root` if another checkout used `target` last.
    pub(crate) fn acquire(target: &Path, root: &Path) -> Result<Claim> {
        let path = target.join(RECORD);
        // An unreadable record only costs a full rebuild.
        let last = fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let last: Record = last.unwrap_or_default();
        let inode = fs::metadata(root)?.ino();
        let is_other = (last.root.as_path(), last.inode) != (root, inode);
        let mut record = Record { root: root.to_owned(), inode, files: BTreeMap::new() };
        let mut files = BTreeMap::new();
        for name in source_files(root)? {
            let file = root.join(&name);
            let content = fs::read(&file).with_context(|| format!("read {}", file.display()))?;
            let digest = Key::of([content.as_slice()]).to_string();
            if is_other {
                let reusable = last.files.get(&name).filter(|built| {
                    // Cargo may have been run directly on a later edit in the other checkout.
                    let edited = last.root != root
                        && modified(&last.root.join(&name)).is_some_and(|at| at != built.modified);
                    built.digest == digest && !edited && !embeds_path(&name, &content)
                });
                let time = reusable.map(|built| SystemTime::UNIX_EPOCH + built.modified);
                set_modified(&file, time).with_context(|| format!("touch {}", file.display()))?;
            }
            files.extend(modified(&file).map(|modified| (name, FileVersion { digest, modified })));
        }
        // The files are recorded only on release, so that an interrupted run vouches for none.
        fs::create_dir_all(target)?;
        write(&path, &record)?;
        record.files = files;
        Ok(Claim { path, record })
    }

    /// Records the files that have not changed since [`Claim::acquire`].
    pub(crate) fn release(mut self) -> Result<()> {
        let Record { root, files, .. } = &mut self.record;
        files.retain(|name, version| modified(&root.join(name)) == Some(version.modified));
        write(&self.path, &self.record)
    }
}

fn write(path: &Path, record: &Record) -> Result<()> {
    fs::write(path, serde_json::to_vec(record)?)
        .with_context(|| format!("write {}", path.display()))
}

fn embeds_path(name: &Path, content: &[u8]) -> bool {
    let text = String::from_utf8_lossy(content);
    name.extension().is_some_and(|extension| extension == "rs")
        && EMBEDS_PATH.iter().any(|code| text.contains(code))
}

fn modified(file: &Path) -> Option<Duration> {
    fs::metadata(file).ok()?.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()
}

/// Sets a file's modification time, to the present if `time` is `None`.
#[expect(clippy::disallowed_methods, reason = "cargo compares file times with the real clock")]
fn set_modified(file: &Path, time: Option<SystemTime>) -> std::io::Result<()> {
    File::open(file)?.set_modified(time.unwrap_or_else(SystemTime::now))
}

/// Lists the regular files of a checkout, relative to its root.
fn source_files(root: &Path) -> Result<Vec<PathBuf>> {
    let (mut files, mut dirs) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(root.join(&dir))? {
            let entry = entry?;
            let (name, kind) = (entry.file_name(), entry.file_type()?);
            if kind.is_file() && name.to_str().is_some() {
                files.push(dir.join(name));
            } else if kind.is_dir() && !SKIPPED.map(Path::new).contains(&dir.join(&name).as_path())
            {
                dirs.push(dir.join(name));
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests;
