//! Builds the `crdb` of the oldest release that can be upgraded without a full stop.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use crdb_kind::Cmd;
use crdb_kind::cache::Key;

use crate::workspace::{Profile, Workspace};

/// The commit of the release with cluster version 0.1-4.
const COMMIT: &str = "97d2e84";

/// Returns the path of the binary, which is built unless it is cached.
pub(crate) fn binary(workspace: &Workspace) -> Result<PathBuf> {
    let key = Key::of([COMMIT.as_bytes()]);
    let dir = workspace.cache().get("released-crdb", &key, workspace.progress(), |out| {
        let (source, archive) = (out.join("source"), out.join("source.tar"));
        let git = Cmd::new("git").words("archive --output").path(&archive).arg(COMMIT);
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
