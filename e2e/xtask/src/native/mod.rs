//! The native libraries that cargo's builds link instead of compiling them for each profile.
//!
//! | library | published builds | other builds |
//! |---|---|---|
//! | RocksDB | [`compiled`] | [`prebuilt`] if there is a conda client, else [`compiled`] |
//! | jemalloc | compiled by its crate | the system's static library if it has one, in `dev` |

mod compiled;
mod prebuilt;
mod sources;

use std::path::{Path, PathBuf};

use anyhow::Result;
use crdb_kind::cache::Cache;
use crdb_kind::{Cmd, Progress};

use self::sources::Sources;
use crate::profile::Profile;

/// The paths of Debian's static jemalloc.
const SYSTEM_JEMALLOC: [&str; 2] =
    ["/usr/lib/x86_64-linux-gnu/libjemalloc_pic.a", "/usr/lib/aarch64-linux-gnu/libjemalloc_pic.a"];

/// The native libraries of one profile.
#[derive(Clone, Debug)]
pub(crate) struct Libraries {
    /// The directory of `librocksdb.a`.
    rocksdb: PathBuf,
    jemalloc: Option<&'static Path>,
}

impl Libraries {
    /// Installs the libraries unless they are cached. `metadata` is the output of `cargo metadata`.
    pub(crate) fn install(
        metadata: &str,
        profile: Profile,
        cache: &Cache,
        progress: &Progress,
    ) -> Result<Libraries> {
        let sources = Sources::find(metadata)?;
        let is_published = profile == Profile::Lto;
        let prebuilt = (!is_published).then(|| prebuilt::archive(&sources, cache, progress));
        let rocksdb = match prebuilt.flatten() {
            Some(dir) => dir,
            None => compiled::archive(&sources, profile, cache, progress)?,
        };
        Ok(Libraries { rocksdb, jemalloc: system_jemalloc().filter(|_| profile == Profile::Dev) })
    }

    /// Makes a cargo command link the libraries.
    pub(crate) fn link(&self, cargo: Cmd) -> Cmd {
        let cargo = cargo.env("ROCKSDB_LIB_DIR", self.rocksdb.display()).env("ROCKSDB_STATIC", 1);
        self.jemalloc.iter().fold(cargo, |cargo, it| cargo.env("JEMALLOC_OVERRIDE", it.display()))
    }
}

/// Returns the path of the system's static jemalloc, if it has one.
pub(crate) fn system_jemalloc() -> Option<&'static Path> {
    SYSTEM_JEMALLOC.iter().map(Path::new).find(|path| path.is_file())
}
