//! Writing external SST files and ingesting them into RocksDB.
//!
//! The files of a span cover adjacent parts of it. Each file carries a range deletion for its part,
//! which RocksDB orders below the file's own entries. One atomic ingestion therefore replaces the
//! whole span.
//!
//! RocksDB receives a hard link to each file, never the file itself. Until the files are removed,
//! they all survive a crash and the ingestion can be repeated.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crdb_storage::{Error, Family, FamilySpan, SpanFiles};
use rocksdb::{
    Cache, DBCompressionType, FlushOptions, IngestExternalFileOptions, Options, SstFileWriter,
};

use crate::database::Database;
use crate::options::{MIB, family_options};

/// The subdirectory of the store for external files. RocksDB ignores files that it did not create.
const DIRECTORY: &str = "ingest";

/// A set of external SST files that is being written.
pub struct RocksFiles {
    directory: PathBuf,
    /// The bytes of keys and values after which the next file starts.
    file_bytes: usize,
    open: Option<OpenFile>,
    count: usize,
    finished: bool,
}

/// The file being written.
struct OpenFile {
    writer: SstFileWriter<'static>,
    family: Family,
    /// The first key that the file covers. It covers all keys up to the start of the next file.
    start: Vec<u8>,
    bytes: usize,
}

/// Returns the options for external files of `family`: those of the database, but with fast
/// compression, because the node serves traffic meanwhile. A later compaction may compress better.
fn options(family: Family) -> &'static Options {
    static ALL: OnceLock<[Options; Family::ALL.len()]> = OnceLock::new();
    let all = ALL.get_or_init(|| {
        // Writing does not use the cache.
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

fn files_error(path: &Path, error: impl std::fmt::Display) -> Error {
    Error::Files { path: path.to_owned(), message: error.to_string() }
}

/// Makes the directory entries of `directory` durable.
fn sync_directory(directory: &Path) -> Result<(), Error> {
    let synced = File::open(directory).and_then(|directory| directory.sync_all());
    synced.map_err(|error| files_error(directory, error))
}

impl RocksFiles {
    fn open_at(&mut self, family: Family, start: &[u8]) -> Result<(), Error> {
        let path = self.directory.join(format!("{family}-{:06}.sst", self.count));
        let writer = SstFileWriter::create(options(family));
        writer.open(&path).map_err(|error| files_error(&path, error))?;
        self.count += 1;
        self.open = Some(OpenFile { writer, family, start: start.to_vec(), bytes: 0 });
        Ok(())
    }

    /// Finishes the open file, which covers all keys up to `end`.
    fn close_at(&mut self, end: &[u8]) -> Result<Option<Family>, Error> {
        let Some(mut open) = self.open.take() else { return Ok(None) };
        let closed = open
            .writer
            .delete_range(open.start.as_slice(), end)
            .and_then(|()| open.writer.finish());
        closed.map_err(|error| files_error(&self.directory, error))?;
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
            return Err(files_error(&self.directory, "an entry is outside all spans"));
        };
        open.bytes += key.len() + value.len();
        open.writer.put(key, value).map_err(|error| files_error(&self.directory, error))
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
                tracing::warn!(%error, "unfinished ingest files stay until the next start");
            }
        }
    }
}

fn remove(directory: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(files_error(directory, error)),
        _ => Ok(()),
    }
}

impl Database {
    fn files_directory(&self, id: u64) -> PathBuf {
        self.path.join(DIRECTORY).join(id.to_string())
    }

    pub(crate) fn begin_files(&self, id: u64) -> Result<RocksFiles, Error> {
        let directory = self.files_directory(id);
        remove(&directory)?;
        fs::create_dir_all(&directory).map_err(|error| files_error(&directory, error))?;
        sync_directory(&self.path)?;
        let file_bytes = self.ingest_file_bytes;
        Ok(RocksFiles { directory, file_bytes, open: None, count: 0, finished: false })
    }

    pub(crate) fn drop_files(&self, id: u64) -> Result<(), Error> {
        remove(&self.files_directory(id))
    }

    pub(crate) fn find_files(&self) -> Result<Vec<u64>, Error> {
        let directory = self.path.join(DIRECTORY);
        let names = match names_in(&directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            names => names.map_err(|error| files_error(&directory, error))?,
        };
        let mut ids: Vec<u64> = names.iter().filter_map(|name| name.parse().ok()).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Ingests hard links to the files of `family`, all or none.
    pub(crate) fn ingest_links(&self, id: u64, family: Family) -> Result<(), Error> {
        let directory = self.files_directory(id);
        let names = names_in(&directory).map_err(|error| files_error(&directory, error))?;
        let own = format!("{family}-");
        let mut names: Vec<&String> = names.iter().filter(|name| name.starts_with(&own)).collect();
        names.sort_unstable();
        if names.is_empty() {
            return Err(files_error(&directory, "the files to ingest are missing"));
        }
        let (paths, moves) = link_all(&directory, &names)?;
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(moves);
        // A blocking flush inside the ingestion would stall writes. If a memtable overlaps the
        // span, the first attempt fails and the flush is done separately.
        options.set_allow_blocking_flush(false);
        let (db, cf) = (&self.db, self.family(family));
        if db.ingest_external_file_cf_opts(cf, &options, paths.clone()).is_err() {
            db.flush_cf_opt(cf, &FlushOptions::default()).map_err(|e| self.poison(&e))?;
            options.set_allow_blocking_flush(true);
            db.ingest_external_file_cf_opts(cf, &options, paths)
                .map_err(|error| self.poison(&error))?;
        }
        Ok(())
    }
}

fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let entries = fs::read_dir(directory)?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Creates a hard link to each file. Returns the paths to ingest and whether RocksDB may move them.
/// If the file system has no hard links, RocksDB copies the original files.
fn link_all(directory: &Path, names: &[&String]) -> Result<(Vec<PathBuf>, bool), Error> {
    let mut links = Vec::new();
    for name in names {
        let link = directory.join(format!("link-{name}"));
        // A crash during an earlier ingestion may have left the link behind.
        match fs::remove_file(&link) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(files_error(&link, error));
            }
            _ => {}
        }
        if let Err(error) = fs::hard_link(directory.join(name), &link) {
            tracing::debug!(%error, "cannot create hard links; ingest files are copied instead");
            return Ok((names.iter().map(|name| directory.join(name)).collect(), false));
        }
        links.push(link);
    }
    Ok((links, true))
}
