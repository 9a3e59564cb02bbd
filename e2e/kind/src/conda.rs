//! Installs prebuilt packages from conda-forge, if the machine has a conda client.
//!
//! Kubernetes takes seconds to download and a quarter of an hour to compile on two cores. Callers
//! keep another way to get the same binaries, because few machines have such a client.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::cache::{Cache, Key};
use crate::command::{Cmd, Timeout};
use crate::progress::Progress;
use crate::tools::in_path;

/// The conda clients, fastest first.
const CLIENTS: [&str; 3] = ["micromamba", "mamba", "conda"];

/// Returns the path of a conda client, if one is installed.
pub fn client() -> Option<PathBuf> {
    CLIENTS.into_iter().find_map(in_path)
}

/// A temporary environment with some packages, but without their dependencies.
#[derive(Debug)]
pub struct Environment {
    prefix: PathBuf,
    _dir: TempDir,
}

impl Environment {
    /// Installs `packages`, each given as `name=version`.
    pub fn create(packages: &[String], progress: &Progress) -> Result<Environment> {
        let client = client().context("none of micromamba, mamba and conda is installed")?;
        let dir = tempfile::tempdir()?;
        let prefix = dir.path().join("prefix");
        let create = Cmd::new(client)
            .words("create --quiet --yes --no-deps --override-channels --channel conda-forge")
            .arg("--prefix")
            .path(&prefix)
            .with_timeout(Timeout::BUILD);
        packages.iter().fold(create, Cmd::arg).run_with_retries(progress)?;
        Ok(Environment { prefix, _dir: dir })
    }

    /// Returns the top directory.
    pub fn prefix(&self) -> &Path {
        &self.prefix
    }

    fn copy_binaries(&self, binaries: &[&str], out: &Path) -> Result<()> {
        for name in binaries {
            fs::copy(self.prefix.join("bin").join(name), out.join(name))
                .with_context(|| format!("copy {name} from the package"))?;
        }
        Ok(())
    }
}

/// Copies `binaries` from the given packages into `out`.
///
/// Returns false, after printing the reason, if there is no client or the installation fails.
pub fn install(packages: &[String], binaries: &[&str], out: &Path, progress: &Progress) -> bool {
    let environment = Environment::create(packages, progress);
    let result = environment.and_then(|it| it.copy_binaries(binaries, out));
    if let Err(error) = &result {
        let names = packages.join(", ");
        progress.note(format_args!("not using conda-forge's {names}: {error:#}"));
    }
    result.is_ok()
}

/// Installs Gitea, and returns the directory of its binary.
pub fn gitea(cache: &Cache, progress: &Progress) -> Result<PathBuf> {
    cached(cache, "apps-gitea", "gitea=1.25.5", "gitea", progress)
}

/// Installs SeaweedFS, a server of the S3 API, and returns the directory of its binary `weed`.
pub fn seaweedfs(cache: &Cache, progress: &Progress) -> Result<PathBuf> {
    cached(cache, "seaweedfs", "seaweedfs=4.18", "weed", progress)
}

fn cached(
    cache: &Cache,
    name: &str,
    package: &str,
    binary: &str,
    progress: &Progress,
) -> Result<PathBuf> {
    cache.get(name, &Key::of([package.as_bytes()]), progress, |out| {
        let environment = Environment::create(&[package.to_owned()], progress);
        environment.with_context(|| format!("install {package}"))?.copy_binaries(&[binary], out)
    })
}
