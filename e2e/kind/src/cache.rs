//! A content-addressed cache of build artifacts, outside the checkout.
//!
//! An artifact is a directory `<root>/<name>-<key>`. It is built in a temporary directory under a
//! lock and then renamed, so it is either complete or absent. Old artifacts are kept for older
//! checkouts.

use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use sha2::{Digest as _, Sha256};

use crate::progress::Progress;

/// The number of hex digits of a key in a directory name.
const KEY_DIGITS: usize = 16;

/// A digest of everything that decides what an artifact contains.
#[derive(Clone, PartialEq, Eq)]
pub struct Key(String);

impl Key {
    /// Hashes the inputs with their lengths, so `["ab", "c"]` differs from `["a", "bc"]`.
    pub fn of<'a>(inputs: impl IntoIterator<Item = &'a [u8]>) -> Key {
        let mut hash = Sha256::new();
        for input in inputs {
            hash.update(u64::try_from(input.len()).unwrap_or(u64::MAX).to_be_bytes());
            hash.update(input);
        }
        let mut digits = hex::encode(hash.finalize());
        digits.truncate(KEY_DIGITS);
        Key(digits)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.0)
    }
}

/// Returns the free bytes of the file system that has `path`, if that exists.
pub fn free_bytes(path: &Path) -> Option<u64> {
    rustix::fs::statvfs(path).ok().map(|disk| disk.f_bavail * disk.f_frsize)
}

/// The directory of artifacts.
#[derive(Clone, Debug)]
pub struct Cache {
    root: PathBuf,
}

impl Cache {
    /// `$XDG_CACHE_HOME/crdb`, or `~/.cache/crdb`.
    pub fn open() -> Result<Cache> {
        let base = match (std::env::var_os("XDG_CACHE_HOME"), std::env::var_os("HOME")) {
            (Some(dir), _) if Path::new(&dir).is_absolute() => PathBuf::from(dir),
            (_, Some(home)) => PathBuf::from(home).join(".cache"),
            _ => bail!("neither XDG_CACHE_HOME nor HOME is set: set one to place the cache"),
        };
        Cache::at(base.join("crdb"))
    }

    /// A cache in the given directory, which is created.
    pub fn at(root: PathBuf) -> Result<Cache> {
        fs::create_dir_all(&root).with_context(|| format!("create {}", root.display()))?;
        Ok(Cache { root })
    }

    /// Returns the cache directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns an artifact's path, whether or not it exists yet.
    pub fn path(&self, name: &str, key: &Key) -> PathBuf {
        self.root.join(format!("{name}-{key}"))
    }

    /// Returns the artifact's directory. On a cache miss, calls `build` with an empty directory.
    pub fn get(
        &self,
        name: &str,
        key: &Key,
        progress: &Progress,
        build: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let place = self.path(name, key);
        if place.is_dir() {
            return Ok(place);
        }
        let _lock = self.lock(name, progress)?;
        if place.is_dir() {
            return Ok(place); // built by the process that held the lock
        }
        let out = self.root.join(format!(".building-{name}-{key}"));
        remove_tree(&out)?; // what an interrupted build left
        fs::create_dir_all(&out)?;
        progress.step(&format!("build {name}"), || build(&out))?;
        fs::rename(&out, &place)
            .with_context(|| format!("move {} to {}", out.display(), place.display()))?;
        Ok(place)
    }

    fn lock(&self, name: &str, progress: &Progress) -> Result<File> {
        let path = self.root.join(format!(".lock-{name}"));
        let file = File::options().create(true).append(true).open(&path)?;
        if file.try_lock().is_err() {
            progress.note(format_args!("waiting for another process to build {name}"));
            file.lock().with_context(|| format!("lock {}", path.display()))?;
        }
        Ok(file)
    }
}

/// Removes a directory recursively. A missing directory is not an error.
pub fn remove_tree(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("remove {}", dir.display()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_artifact_is_built_once_and_never_half() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::at(dir.path().join("cache")).unwrap();
        let (key, quiet) = (Key::of([b"v1".as_slice()]), Progress::new());
        let failed = cache.get("thing", &key, &quiet, |out| {
            fs::write(out.join("half"), "")?;
            bail!("interrupted")
        });
        assert!(failed.is_err());
        assert!(!cache.path("thing", &key).exists());
        let mut built = 0;
        for _ in 0..2 {
            let place = cache
                .get("thing", &key, &quiet, |out| {
                    assert!(!out.join("half").exists(), "leftovers of the failed build");
                    built += 1;
                    Ok(fs::write(out.join("whole"), "")?)
                })
                .unwrap();
            assert!(place.join("whole").exists());
        }
        assert_eq!(built, 1);
    }

    #[test]
    fn the_key_knows_where_inputs_begin() {
        assert_ne!(
            Key::of([b"ab".as_slice(), b"c".as_slice()]),
            Key::of([b"a".as_slice(), b"bc".as_slice()])
        );
    }
}
