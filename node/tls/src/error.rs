//! The errors of reading, checking and issuing certificates.

use std::io;
use std::path::{Path, PathBuf};

/// The error for a certificate or key that cannot be read, issued or used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// Other users can access a key file.
    #[error(
        "the key file {0} has permissions {mode:04o}, so other users can access it; \
         run chmod 600 {0}", path.display()
    )]
    KeyPermissions {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// A certificate, key or name is malformed or unfit for its use.
    #[error("{0}")]
    Invalid(String),
}

impl Error {
    /// Whether a file does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Read { error, .. } if error.kind() == io::ErrorKind::NotFound)
    }

    /// Names the file whose contents caused the error.
    #[must_use]
    pub fn in_file(self, path: &Path) -> Self {
        match self {
            Self::Invalid(reason) => Self::Invalid(format!("{}: {reason}", path.display())),
            named => named,
        }
    }

    pub(crate) fn invalid(context: &str, cause: impl std::fmt::Display) -> Self {
        Self::Invalid(format!("{context}: {cause}"))
    }
}
