//! The repository, the cache, and the environment in which cargo runs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_kind::cache::{Cache, free_bytes};
use crdb_kind::{Cmd, Progress, Timeout};

use crate::native::Libraries;
use crate::profile::Profile;

/// The timeout of a command that a person can interrupt. Its work may happen in other processes.
const INTERACTIVE_TIMEOUT: Timeout = Timeout::Idle(Duration::from_secs(3600));
/// The prefixes of variables that `cargo run` sets for xtask itself. Some build scripts watch
/// them, so passing them on would rebuild those dependencies in every other checkout.
const OWN_VARIABLES: [&str; 2] = ["CARGO_MANIFEST_", "CARGO_PKG_"];

/// The free space that the tests need: for a kind cluster, its images, and the stores' reserve.
const TEST_SPACE_BYTES: u64 = 20 << 30;

/// The package and feature selection of every test build. One selection means one build of each
/// crate. The test clock does nothing unless a test sets its variable.
pub(crate) const TEST_SELECTION: &str = "--workspace --features crdb/test-clock";

/// The binaries of the product.
pub(crate) const BINARIES: &[&str] = &["crdb", "crdb-operator", "kubectl-crdb"];

/// The repository on this machine.
#[derive(Clone, Debug)]
pub(crate) struct Workspace {
    root: PathBuf,
    target: PathBuf,
    cache: Cache,
    progress: Progress,
    profile: Profile,
    libraries: Option<Libraries>,
}

impl Workspace {
    /// Returns the repository that xtask was built from.
    pub(crate) fn find(progress: &Progress) -> Result<Workspace> {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let root = here.ancestors().nth(2).context("xtask is two levels below the root")?;
        let cache = Cache::open()?;
        let target = match std::env::var_os("CARGO_TARGET_DIR") {
            Some(dir) => std::path::absolute(PathBuf::from(dir))?,
            None => cache.root().join("target"),
        };
        let (root, progress) = (root.to_owned(), progress.clone());
        Ok(Workspace { root, target, cache, progress, profile: Profile::Dev, libraries: None })
    }

    /// Returns a workspace whose builds link the native libraries of `profile`, which are installed
    /// if necessary.
    pub(crate) fn with_libraries(&self, profile: Profile) -> Result<Workspace> {
        let metadata = self.cargo("metadata --format-version 1 --locked");
        let metadata = metadata.output_with_retries(&self.progress)?;
        let libraries = Libraries::install(&metadata, profile, &self.cache, &self.progress)?;
        Ok(Workspace { profile, libraries: Some(libraries), ..self.clone() })
    }

    /// Returns the top directory.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns cargo's target directory.
    pub(crate) fn target(&self) -> &Path {
        &self.target
    }

    /// Returns the artifact cache.
    pub(crate) fn cache(&self) -> &Cache {
        &self.cache
    }

    /// Returns the progress reporter.
    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Returns the directory of a profile's binaries.
    pub(crate) fn bin_dir(&self, profile: Profile) -> PathBuf {
        self.target.join(profile.dir())
    }

    /// Deletes cargo's incremental compilation data if the disk is too full for the tests. It grows
    /// with each checkout, and losing it makes no crate stale.
    pub(crate) fn reclaim_space(&self) {
        let dir = self.bin_dir(Profile::Dev).join("incremental");
        if let Some(free) = free_bytes(&dir).filter(|it| *it < TEST_SPACE_BYTES) {
            self.progress.note(format_args!(
                "{} GiB are free: deleting {}",
                free >> 30,
                dir.display()
            ));
            if let Err(error) = std::fs::remove_dir_all(&dir) {
                self.progress.note(format_args!("warning: {error}"));
            }
        }
    }

    /// Returns a cargo command with the arguments in `line`.
    pub(crate) fn cargo(&self, line: &str) -> Cmd {
        let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
        let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let own = names.filter(|name| OWN_VARIABLES.iter().any(|prefix| name.starts_with(prefix)));
        let cargo = own
            .fold(Cmd::new(cargo), Cmd::unset)
            .words(line)
            .dir(&self.root)
            .env("CARGO_TARGET_DIR", self.target.display())
            .with_timeout(Timeout::BUILD);
        let cargo = match self.profile {
            // Thin-local LTO is not worth its time here. With `lto = "off"` in the profile instead,
            // the hash of a build script's dependency would depend on whether a test uses it too,
            // and the tests would compile nearly everything again.
            Profile::Dev => cargo.env("CARGO_BUILD_RUSTFLAGS", "-Clto=off"),
            _ => cargo,
        };
        match &self.libraries {
            Some(libraries) => libraries.link(cargo),
            None => cargo,
        }
    }

    /// Returns the command that builds some binaries exactly as the tests' build does.
    pub(crate) fn build_for_tests(&self, binaries: &[&str]) -> Cmd {
        // Selecting examples enables the features of dev-dependencies. Otherwise tokio and every
        // crate above it would be compiled a second time.
        let cargo = self.cargo(&format!("build {TEST_SELECTION} --examples"));
        binaries.iter().fold(cargo, |cargo, name| cargo.args_of(&["--bin", name]))
    }

    /// Returns the command that builds the node, the operator and the plugin. For [`Profile::Lto`]
    /// it leaves the node to [`crate::pgo`].
    pub(crate) fn build_binaries(&self, profile: Profile) -> Cmd {
        let others = "--package crdb-operator --package kubectl-crdb";
        self.cargo(&match profile {
            Profile::Dev => return self.build_for_tests(BINARIES),
            Profile::Quick | Profile::Release => {
                format!("build --profile {} --package crdb {others}", profile.dir())
            }
            Profile::Lto => format!("build --profile lto {others}"),
        })
    }
}

/// Runs a command on the terminal. A non-zero exit status is an error.
pub(crate) fn run_interactive(command: Cmd) -> Result<()> {
    let command = command.with_timeout(INTERACTIVE_TIMEOUT);
    ensure!(command.status()?.success(), "`{command}` failed");
    Ok(())
}
