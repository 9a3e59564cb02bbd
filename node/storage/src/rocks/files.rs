//! Sorted table files beside the store, and how RocksDB takes them in.
//!
//! Each file covers a part of its span, side by side with the next, and begins with the removal of
//! all that the store holds there: RocksDB places the removal below the file's own entries. So one
//! ingestion, which is atomic, replaces a whole span.
//!
//! The store gets a link to each file, never the file itself: until the files are removed, a crash
//! finds all of them and the ingestion can be done again.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use rocksdb::{
    Cache, DBCompressionType, FlushOptions, IngestExternalFileOptions, Options, SstFileWriter,
};

use super::{MIB, RocksEngine, family_options};
use crate::ingest::{FamilySpan, SpanFiles};
use crate::{Error, Family};

/// Where the files are, in the directory of the store; RocksDB leaves alone what it did not make.
const DIRECTORY: &str = "ingest";

/// Files under way.
pub struct RocksFiles {
    directory: PathBuf,
    /// Bytes of keys and values after which the next file begins.
    file_bytes: usize,
    open: Option<OpenFile>,
    count: usize,
    finished: bool,
}

/// The file being written.
struct OpenFile {
    writer: SstFileWriter<'static>,
    family: Family,
    /// The file stands for all keys from here to the start of the next.
    start: Vec<u8>,
    bytes: usize,
}

/// How files of `family` are written: as RocksDB writes its own, but with quick compression. Others
/// are served meanwhile, and a compaction may pack the data tighter later.
fn options(family: Family) -> &'static Options {
    static ALL: OnceLock<[Options; Family::ALL.len()]> = OnceLock::new();
    let all = ALL.get_or_init(|| {
        // Writing caches nothing.
        let cache = Cache::new_hyper_clock_cache(MIB, 0);
        Family::ALL.map(|family| {
            let mut options = family_options(family, &cache);
            options.set_bottommost_compression_type(DBCompressionType::Lz4);
            options
        })
    });
    let [raft, state, lock, local] = all;
    match family {
        Family::Raft => raft,
        Family::State => state,
        Family::Lock => lock,
        Family::Local => local,
    }
}

fn failed(path: &Path, error: impl std::fmt::Display) -> Error {
    Error::Files { path: path.to_owned(), message: error.to_string() }
}

/// Makes what happened to the names in `directory` survive a crash.
fn sync_directory(directory: &Path) -> Result<(), Error> {
    let synced = File::open(directory).and_then(|directory| directory.sync_all());
    synced.map_err(|error| failed(directory, error))
}

impl RocksFiles {
    fn open_at(&mut self, family: Family, start: &[u8]) -> Result<(), Error> {
        let path = self.directory.join(format!("{family}-{:06}.sst", self.count));
        let writer = SstFileWriter::create(options(family));
        writer.open(&path).map_err(|error| failed(&path, error))?;
        self.count += 1;
        self.open = Some(OpenFile { writer, family, start: start.to_vec(), bytes: 0 });
        Ok(())
    }

    /// Ends the open file, which stands for all up to `end`.
    fn close_at(&mut self, end: &[u8]) -> Result<Option<Family>, Error> {
        let Some(mut open) = self.open.take() else { return Ok(None) };
        let closed = open
            .writer
            .delete_range(open.start.as_slice(), end)
            .and_then(|()| open.writer.finish());
        closed.map_err(|error| failed(&self.directory, error))?;
        Ok(Some(open.family))
    }
}

impl SpanFiles for RocksFiles {
    fn begin(&mut self, span: &FamilySpan) -> Result<(), Error> {
        self.open_at(span.family, &span.start)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if self.open.as_ref().is_some_and(|open| open.bytes >= self.file_bytes)
            && let Some(family) = self.close_at(key)?
        {
            self.open_at(family, key)?;
        }
        let Some(open) = &mut self.open else {
            return Err(failed(&self.directory, "an entry outside of all spans"));
        };
        open.bytes += key.len() + value.len();
        open.writer.put(key, value).map_err(|error| failed(&self.directory, error))
    }

    fn end(&mut self, span: &FamilySpan) -> Result<(), Error> {
        self.close_at(&span.end).map(drop)
    }

    fn finish(mut self) -> Result<(), Error> {
        sync_directory(&self.directory)?;
        if let Some(parent) = self.directory.parent() {
            sync_directory(parent)?;
        }
        self.finished = true;
        Ok(())
    }
}

impl Drop for RocksFiles {
    fn drop(&mut self) {
        if !self.finished {
            self.open = None;
            if let Err(error) = remove(&self.directory) {
                tracing::warn!(%error, "files of no use are left until the next start");
            }
        }
    }
}

fn remove(directory: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(directory, error)),
        _ => Ok(()),
    }
}

impl RocksEngine {
    fn files_directory(&self, id: u64) -> PathBuf {
        self.path().join(DIRECTORY).join(id.to_string())
    }

    pub(super) fn begin_files(&self, id: u64) -> Result<RocksFiles, Error> {
        let directory = self.files_directory(id);
        remove(&directory)?;
        fs::create_dir_all(&directory).map_err(|error| failed(&directory, error))?;
        sync_directory(self.path())?;
        let file_bytes = self.inner.ingest_file_bytes;
        Ok(RocksFiles { directory, file_bytes, open: None, count: 0, finished: false })
    }

    pub(super) fn drop_files(&self, id: u64) -> Result<(), Error> {
        remove(&self.files_directory(id))
    }

    pub(super) fn find_files(&self) -> Result<Vec<u64>, Error> {
        let directory = self.path().join(DIRECTORY);
        let names = match names_in(&directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            names => names.map_err(|error| failed(&directory, error))?,
        };
        let mut ids: Vec<u64> = names.iter().filter_map(|name| name.parse().ok()).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Links the files of `family` and hands the links to RocksDB, which takes them all or none.
    pub(super) fn ingest_links(&self, id: u64, family: Family) -> Result<(), Error> {
        let directory = self.files_directory(id);
        let names = names_in(&directory).map_err(|error| failed(&directory, error))?;
        let own = format!("{family}-");
        let mut names: Vec<&String> = names.iter().filter(|name| name.starts_with(&own)).collect();
        names.sort_unstable();
        if names.is_empty() {
            return Err(failed(&directory, "the files to take in are not there"));
        }
        let (paths, moves) = link_all(&directory, &names)?;
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(moves);
        // Writes wait while the engine writes out what it has in memory of the span: that is done
        // before, if there is any.
        options.set_allow_blocking_flush(false);
        let (db, cf) = (&self.inner.db, self.inner.family(family));
        if db.ingest_external_file_cf_opts(cf, &options, paths.clone()).is_err() {
            db.flush_cf_opt(cf, &FlushOptions::default()).map_err(|e| self.inner.poison(&e))?;
            options.set_allow_blocking_flush(true);
            db.ingest_external_file_cf_opts(cf, &options, paths)
                .map_err(|error| self.inner.poison(&error))?;
        }
        Ok(())
    }
}

fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let entries = fs::read_dir(directory)?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Makes a link to each file for the store to take; where there are no links, the store copies the
/// files. Returns what it gets, and whether it takes that away.
fn link_all(directory: &Path, names: &[&String]) -> Result<(Vec<PathBuf>, bool), Error> {
    let mut links = Vec::new();
    for name in names {
        let link = directory.join(format!("link-{name}"));
        // Of an ingestion that a crash interrupted.
        match fs::remove_file(&link) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(failed(&link, error));
            }
            _ => {}
        }
        if let Err(error) = fs::hard_link(directory.join(name), &link) {
            tracing::debug!(%error, "no links here: the store copies its files");
            return Ok((names.iter().map(|name| directory.join(name)).collect(), false));
        }
        links.push(link);
    }
    Ok((links, true))
}
