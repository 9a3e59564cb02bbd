//! Builds the `crdb` of an earlier release from its commit.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use crdb_kind::Cmd;
use crdb_kind::cache::Key;

use crate::profile::Profile;
use crate::workspace::Workspace;

/// A release that can be upgraded without a full stop, named by its cluster version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Release {
    #[value(name = "0.1-4")]
    V0_1_4,
    /// The last release
    #[default]
    #[value(name = "0.1-10")]
    V0_1_10,
}

impl Release {
    fn commit(self) -> &'static str {
        match self {
            Release::V0_1_4 => "97d2e84",
            Release::V0_1_10 => "523db2fe",
        }
    }
}

/// Returns the path of a release's binary, which is built unless it is cached.
pub(crate) fn binary(workspace: &Workspace, release: Release) -> Result<PathBuf> {
    let key = Key::of([release.commit().as_bytes()]);
    let dir = workspace.cache().get("released-crdb", &key, workspace.progress(), |out| {
        let (source, archive) = (out.join("source"), out.join("source.tar"));
        let git = Cmd::new("git").words("archive --output").path(&archive).arg(release.commit());
        git.dir(workspace.root()).run().context("a shallow clone needs `git fetch --unshallow`")?;
        fs::create_dir(&source)?;
        Cmd::new("tar").arg("-xf").path(&archive).dir(&source).run()?;
        // Today's profiles build much faster. The release links the same RocksDB.
        let manifest = source.join("Cargo.toml");
        let own = fs::read_to_string(workspace.root().join("Cargo.toml"))?;
        let released = fs::read_to_string(&manifest)?;
        let (head, profiles) = (split_profiles(&released)?.0, split_profiles(&own)?.1);
        fs::write(&manifest, [head, profiles].concat())?;
        let target = source.join("target");
        let cargo = workspace.with_libraries(Profile::Dev)?.cargo("build --locked --package crdb");
        cargo.dir(&source).env("CARGO_TARGET_DIR", target.display()).run()?;
        fs::rename(target.join("debug/crdb"), out.join("crdb"))?;
        fs::remove_file(archive)?;
        Ok(fs::remove_dir_all(source)?)
    })?;
    Ok(dir.join("crdb"))
}

/// Splits a manifest before its profiles, which are its last tables.
fn split_profiles(manifest: &str) -> Result<(&str, &str)> {
    Ok(manifest.split_at(manifest.find("\n[profile.").context("Cargo.toml has no profiles")?))
}
