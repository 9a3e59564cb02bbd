//! Installs prebuilt binaries from conda-forge, if the machine has a conda client.
//!
//! Kubernetes takes seconds to download and a quarter of an hour to compile on two cores. Callers
//! keep another way to get the same binaries, because few machines have such a client.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::cache::{Cache, Key};
use crate::command::{Cmd, Timeout};
use crate::progress::Progress;
use crate::tools::in_path;

/// The conda clients, fastest first.
const CLIENTS: [&str; 3] = ["micromamba", "mamba", "conda"];

/// Copies `binaries` from the given packages (`name=version`) into `out`.
///
/// Returns false, after printing the reason, if there is no client or the installation fails.
pub fn install(packages: &[String], binaries: &[&str], out: &Path, progress: &Progress) -> bool {
    let names = packages.join(", ");
    let Some(client) = CLIENTS.into_iter().find_map(in_path) else {
        progress.note(format_args!("no conda client is installed, so not downloading {names}"));
        return false;
    };
    let result = install_with(&client, packages, binaries, out, progress);
    if let Err(error) = &result {
        progress.note(format_args!("warning: cannot install {names} from conda-forge: {error:#}"));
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
        let is_installed = install(&[package.to_owned()], &[binary], out, progress);
        ensure!(is_installed, "cannot install {package}: it needs micromamba, mamba or conda");
        Ok(())
    })
}

fn install_with(
    client: &Path,
    packages: &[String],
    binaries: &[&str],
    out: &Path,
    progress: &Progress,
) -> Result<()> {
    let work = tempfile::tempdir()?;
    let prefix = work.path().join("prefix");
    // The binaries need no library of the environment.
    let create = Cmd::new(client)
        .words("create --quiet --yes --no-deps --override-channels --channel conda-forge --prefix")
        .path(&prefix)
        .with_timeout(Timeout::BUILD);
    packages.iter().fold(create, Cmd::arg).run_with_retries(progress)?;
    for name in binaries {
        fs::copy(prefix.join("bin").join(name), out.join(name))
            .with_context(|| format!("copy {name} from the package"))?;
    }
    Ok(())
}
