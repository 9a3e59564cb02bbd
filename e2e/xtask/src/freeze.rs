//! `cargo xtask freeze`: records what the current build stores and sends, in `compat/`.
//!
//! The files of a version may be frozen again until `compat/RELEASED` lists their checksums.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;
use crdb_kind::Cmd;

use crate::machine;
use crate::profile::Profile;
use crate::workspace::{TEST_SELECTION, Workspace, run_interactive};

const UNRELEASED: &str = "formats/unreleased.txt";
/// The directories of which a release seals every file.
const SEALED: [&str; 3] = ["api", "interfaces", "programs"];

/// The subcommands of `cargo xtask freeze`.
#[derive(Clone, Copy, Subcommand)]
pub(crate) enum Freeze {
    /// Rewrite the list of unreleased formats; fails if one lacks a version gate
    Formats,
    /// Write the stores and a backup of three nodes at the newest version, with their answers
    Store,
    /// Do both, record the interfaces, and mark the newest version as released: its files never
    /// change again
    Release,
}

pub(crate) fn run(workspace: &Workspace, what: Freeze) -> Result<()> {
    machine::ready_to_build(workspace.progress())?;
    let workspace = workspace.with_libraries(Profile::Dev)?;
    match what {
        Freeze::Formats => formats(&workspace),
        Freeze::Store => store(&workspace),
        Freeze::Release => {
            formats(&workspace)?;
            store(&workspace)?;
            let compat = workspace.root().join("compat");
            interfaces(&workspace, &newest_version(&compat)?)?;
            release(&compat)
        }
    }
}

fn formats(workspace: &Workspace) -> Result<()> {
    let test = workspace.cargo(&format!("test {TEST_SELECTION} --test it formats::"));
    run_interactive(test.env("CRDB_FREEZE_FORMATS", 1))
}

fn store(workspace: &Workspace) -> Result<()> {
    machine::ready_for_frozen_stores(workspace.progress())?;
    run_interactive(workspace.build_for_tests(&["crdb", "crdb-freeze-store"]))?;
    let programs = workspace.bin_dir(Profile::Dev);
    let freeze =
        Cmd::new(programs.join("crdb-freeze-store")).path(&workspace.root().join("compat"));
    run_interactive(freeze.env("CRDB_BIN", programs.join("crdb").display()))
}

/// Records the flags, columns and other interfaces that `version` adds.
fn interfaces(workspace: &Workspace, version: &str) -> Result<()> {
    let targets = "--bins --test tidy --test process";
    let tests = "interfaces:: released_flags_stay";
    let test = workspace.cargo(&format!("test {TEST_SELECTION} {targets} -- {tests}"));
    let test = test.env("CRDB_BIN", workspace.bin_dir(Profile::Dev).join("crdb").display());
    run_interactive(test.env("CRDB_FREEZE_INTERFACES", version))
}

/// Returns the cluster version that the list of unreleased formats names.
fn newest_version(compat: &Path) -> Result<String> {
    let additions = fs::read_to_string(compat.join(UNRELEASED))?;
    let heading = additions.lines().next().and_then(|heading| heading.rsplit_once(' '));
    Ok(heading.context("the list of formats names no version")?.1.to_owned())
}

/// Moves the unreleased formats to their version's file, and records that version's checksums.
fn release(compat: &Path) -> Result<()> {
    let additions = fs::read_to_string(compat.join(UNRELEASED))?;
    let (heading, version) =
        (additions.lines().next().unwrap_or_default(), newest_version(compat)?);
    let formats = &format!("formats/{version}.txt");
    let [store, backup] = &["stores", "backups"].map(|kind| format!("{kind}/{version}.tar.xz"));
    ensure!(!compat.join(formats).exists(), "version {version} is released already");
    fs::write(compat.join(formats), &additions)?;
    fs::write(compat.join(UNRELEASED), format!("{heading}\n"))?;
    let find =
        Cmd::new("find").args_of(&[formats, store, backup]).args_of(&SEALED).words("-type f");
    let released = fs::read_to_string(compat.join("RELEASED"))?;
    let found = find.dir(compat).output()?;
    let mut files: Vec<&str> = found.lines().collect();
    files.retain(|file| !released.contains(&format!("  {file}\n")));
    files.sort_unstable();
    files.dedup();
    let checksums = Cmd::new("sha256sum").args_of(&files).dir(compat).output()?;
    Ok(fs::write(compat.join("RELEASED"), format!("{released}{}\n", checksums.trim_end()))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_released_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let read = |name: &str| fs::read_to_string(path(name)).unwrap();
        for name in ["formats", "stores", "backups"].into_iter().chain(SEALED) {
            fs::create_dir(path(name)).unwrap();
        }
        let additions = "# Formats added up to version 0.2\na = b\n";
        fs::write(path(UNRELEASED), additions).unwrap();
        fs::write(path("stores/0.2.tar.xz"), "stores").unwrap();
        fs::write(path("backups/0.2.tar.xz"), "backups").unwrap();
        fs::write(path("api/v0_2.rs"), "a program").unwrap();
        fs::write(path("RELEASED"), "").unwrap();

        release(dir.path()).unwrap();
        assert_eq!(read("formats/0.2.txt"), additions);
        assert_eq!(read(UNRELEASED), "# Formats added up to version 0.2\n");
        assert_eq!(read("RELEASED").lines().count(), 4);
        Cmd::new("sha256sum").words("--check RELEASED").dir(dir.path()).run().unwrap();
        release(dir.path()).unwrap_err();
        assert_eq!(read("formats/0.2.txt"), additions);
    }
}
