//! Builds the published node with profile-guided optimisation (PGO).
//!
//! ```text
//! build with counters ─▶ run three nodes under load ─▶ merge their profiles ─▶ build again
//! ```
//!
//! Only the crates of this repository get the flags, through a compiler wrapper. They instantiate
//! most generic code of the dependencies, which are then compiled only once.

mod training;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use crdb_kind::Cmd;
use crdb_kind::tools::in_path;

use crate::profile::Profile;
use crate::workspace::{Workspace, run_interactive};

/// The compiler wrapper. Its path is part of the symbol names, by which a profile finds its
/// functions, so both builds use the same file.
const WRAPPER: &str = "#!/bin/sh\nexec \"$@\" \"$CRDB_PGO_FLAG\"\n";

/// Builds `crdb` in the directory of [`Profile::Lto`].
pub(crate) fn build_node(workspace: &Workspace) -> Result<()> {
    let (progress, dir) = (workspace.progress(), workspace.target().join("pgo"));
    let merger = profile_merger()?;
    let [wrapper, raw, merged] = ["rustc", "raw", "crdb.profdata"].map(|name| dir.join(name));
    crdb_kind::cache::remove_tree(&dir)?;
    fs::create_dir_all(&raw)?;
    fs::write(&wrapper, WRAPPER)?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    progress.step("build the node with counters", || {
        // Build scripts and clients count too. Only the nodes are given another directory.
        build(workspace, &wrapper, "generate", &dir.join("unused"))
    })?;
    let binary = workspace.bin_dir(Profile::Lto).join("crdb");
    progress.step("profile the node", || training::run(&binary, &raw))?;
    Cmd::new(merger).words("merge --output").path(&merged).path(&raw).run()?;
    let optimise = || build(workspace, &wrapper, "use", &merged);
    progress.step("build the node with its profile", optimise)?;
    progress.note(format_args!("the node is {}", binary.display()));
    Ok(())
}

/// Builds the node with `-Cprofile-PHASE=PATH`.
fn build(workspace: &Workspace, wrapper: &Path, phase: &str, path: &Path) -> Result<()> {
    // Cargo does not see the wrapper's flag, and would take the other phase's output for fresh.
    let clean = workspace.cargo("clean --profile lto");
    packages(workspace)?
        .iter()
        .fold(clean, |clean, name| clean.arg("--package").arg(name))
        .run()?;
    run_interactive(
        workspace
            .cargo("build --profile lto --package crdb")
            .env("RUSTC_WORKSPACE_WRAPPER", wrapper.display())
            .env("CRDB_PGO_FLAG", format_args!("-Cprofile-{phase}={}", path.display())),
    )
}

/// Returns the names of this repository's packages.
fn packages(workspace: &Workspace) -> Result<Vec<String>> {
    let metadata = workspace.cargo("metadata --format-version 1 --no-deps").output()?;
    let metadata: serde_json::Value = serde_json::from_str(&metadata)?;
    let packages = metadata.get("packages").and_then(serde_json::Value::as_array);
    let packages = packages.context("cargo lists no packages")?.iter();
    Ok(packages.filter_map(|it| it.get("name")?.as_str()).map(str::to_owned).collect())
}

/// Returns the path of `llvm-profdata`, which must be of the compiler's own LLVM version.
fn profile_merger() -> Result<PathBuf> {
    let libraries = Cmd::new("rustc").words("--print target-libdir").output()?;
    let merger = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    if merger.exists() {
        return Ok(merger);
    }
    let compiler = Cmd::new("rustc").arg("-vV").output()?;
    let major = llvm_major(&compiler).context("`rustc -vV` names no LLVM version")?;
    let has_same_llvm = |tool: &PathBuf| {
        let version = Cmd::new(tool).arg("--version").output();
        version.is_ok_and(|version| llvm_major(&version) == Some(major))
    };
    let names = [format!("llvm-profdata-{major}"), "llvm-profdata".to_owned()];
    if let Some(tool) = names.iter().filter_map(|name| in_path(name)).find(has_same_llvm) {
        return Ok(tool);
    }
    Cmd::new("rustup").words("component add llvm-tools").run().with_context(|| {
        format!("put llvm-profdata of LLVM {major} in PATH, or add rustup's component llvm-tools")
    })?;
    Ok(merger)
}

/// Returns the major LLVM version in the version output of rustc or of an LLVM tool.
fn llvm_major(output: &str) -> Option<u32> {
    let (_, version) = output.split_once("LLVM version")?;
    version.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_llvm_version_is_read_from_each_tool() {
        for (output, major) in [
            ("rustc 1.95.0\nrelease: 1.95.0\nLLVM version: 22.1.2\n", Some(22)),
            ("LLVM (http://llvm.org/):\n  LLVM version 22.1.2\n  Optimized build.\n", Some(22)),
            ("Debian LLVM version 19.1.7\n", Some(19)),
            ("llvm-profdata: Unknown command!\n", None),
        ] {
            assert_eq!(llvm_major(output), major, "{output}");
        }
    }
}
