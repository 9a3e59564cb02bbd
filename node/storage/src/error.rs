//! The errors of the storage layer.

use std::path::PathBuf;

/// A failure of the storage engine, or corruption of the stored data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The store could not be opened.
    #[error("cannot open the store at {}: {message}", .path.display())]
    Open {
        /// Directory of the store.
        path: PathBuf,
        /// The engine's error message.
        message: String,
    },
    /// Another process has the store open.
    #[error(
        "the store at {} is locked by another process; stop that process or use another --store",
        .path.display()
    )]
    Locked {
        /// Directory of the store.
        path: PathBuf,
    },
    /// A write or sync failed, now or earlier. The state of the disk is unknown, so the store
    /// refuses all writes and the process must exit. A restart recovers from the write-ahead log.
    #[error("the store takes no more writes after a failed write or sync: {message}")]
    Poisoned {
        /// The engine's error message for the first write that failed.
        message: String,
    },
    /// A read failed.
    #[error("cannot read from the store: {message}")]
    Read {
        /// The engine's error message.
        message: String,
    },
    /// External files for an ingestion could not be written or read. The store itself is unchanged.
    #[error("cannot use the ingest files at {}: {message}", .path.display())]
    Files {
        /// The file, or its directory.
        path: PathBuf,
        /// The underlying error.
        message: String,
    },
    /// Stored bytes failed a checksum or could not be decoded.
    #[error("the store holds corrupt data: {what}: {detail}")]
    Corrupt {
        /// The kind of data that was being read.
        what: &'static str,
        /// The defect that was found.
        detail: String,
    },
}

impl Error {
    /// Creates the error for corrupt bytes where `what` was expected.
    pub fn corrupt(what: &'static str, detail: impl Into<String>) -> Self {
        Self::Corrupt { what, detail: detail.into() }
    }
}
