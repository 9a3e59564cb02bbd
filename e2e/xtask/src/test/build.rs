//! Builds the test binaries of the selected tiers in one cargo invocation.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use crdb_kind::Stderr;
use serde::Deserialize;

use super::tiers::Tier;
use crate::profile::Profile;
use crate::workspace::{TEST_SELECTION, Workspace};

/// A built test binary.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TestBinary {
    /// The package's directory and the target, such as `node/sql it`.
    pub(super) name: String,
    pub(super) path: PathBuf,
    /// The package's directory, in which cargo would run the tests.
    pub(super) package_dir: PathBuf,
    pub(super) tier: Tier,
}

/// The fields of cargo's `compiler-artifact` message that identify a test binary.
#[derive(Deserialize)]
struct ArtifactMessage {
    manifest_path: PathBuf,
    executable: PathBuf,
    target: Target,
    profile: BuildProfile,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct BuildProfile {
    test: bool,
}

/// Builds the product's binaries and the tests of `tiers`. Returns the tests, largest first.
pub(super) fn build(workspace: &Workspace, tiers: &[Tier]) -> Result<Vec<TestBinary>> {
    // Naming a test makes cargo resolve the same features for every selection of tiers.
    let line = "--message-format json-render-diagnostics --test tidy";
    let mut cargo = workspace.cargo(&format!("build {TEST_SELECTION} {line}"));
    let needs_product = tiers.iter().any(|tier| !matches!(tier, Tier::Check | Tier::Unit));
    if needs_product {
        cargo = cargo.arg("--bins");
    }
    if tiers.contains(&Tier::Unit) {
        cargo = cargo.arg("--tests");
    }
    for target in tiers.iter().flat_map(|tier| tier.targets()) {
        cargo = cargo.args_of(&["--test", target]);
    }
    let (mut binaries, mut built) = (Vec::new(), BTreeSet::new());
    let status = cargo.status_with_lines(Stderr::Inherit, |line| {
        binaries.extend(parse(line, workspace.root()));
        built.extend(files_of(line));
        if !line.starts_with('{') {
            writeln!(std::io::stderr(), "{line}").ok();
        }
    })?;
    ensure!(status.success(), "`{cargo}` failed");
    if needs_product {
        ensure_shared_with_up(workspace, &built)?;
    }
    // Size is a fair estimate of run time, and starting long binaries first shortens the tail.
    let size = |binary: &TestBinary| binary.path.metadata().map_or(0, |file| file.len());
    binaries.sort_by_key(|binary| std::cmp::Reverse(size(binary)));
    binaries.dedup();
    Ok(binaries)
}

/// Fails unless the tests have `built` all that `make up` builds. A change of features or profiles
/// can break that silently, and double the time on a fresh machine.
fn ensure_shared_with_up(workspace: &Workspace, built: &BTreeSet<PathBuf>) -> Result<()> {
    let up = workspace.build_binaries(Profile::Dev).words("--message-format json").output()?;
    let own: Vec<PathBuf> =
        up.lines().flat_map(files_of).filter(|it| !built.contains(it)).collect();
    ensure!(own.is_empty(), "`make up` and the tests must share one build, but differ in {own:?}");
    Ok(())
}

/// Returns the files that a line of cargo's JSON output announces.
fn files_of(line: &str) -> Vec<PathBuf> {
    #[derive(Deserialize)]
    struct Message {
        filenames: Vec<PathBuf>,
    }
    serde_json::from_str(line).map(|it: Message| it.filenames).unwrap_or_default()
}

/// Returns the test binary that a line of cargo's JSON output announces, if any.
fn parse(line: &str, root: &std::path::Path) -> Option<TestBinary> {
    let message: ArtifactMessage = serde_json::from_str(line).ok()?;
    let ArtifactMessage { manifest_path, executable, target, profile } = message;
    let package_dir = manifest_path.parent()?.to_owned();
    let (label, tier) = match target.kind.first()?.as_str() {
        "test" => (target.name.as_str(), Tier::of_target(&target.name)),
        "lib" => ("lib", Tier::Unit),
        _ => (target.name.as_str(), Tier::Unit),
    };
    let name =
        format!("{} {label}", package_dir.strip_prefix(root).unwrap_or(&package_dir).display());
    profile.test.then_some(TestBinary { name, path: executable, package_dir, tier })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_test_binary_gets_a_tier_and_other_artifacts_are_ignored() {
        let parsed = |kind: &str, name: &str, test: bool| {
            let message = json!({
                "manifest_path": "/repo/e2e/Cargo.toml", "executable": "/target/x",
                "target": {"name": name, "kind": [kind]}, "profile": {"test": test},
            });
            parse(&message.to_string(), "/repo".as_ref()).map(|binary| (binary.name, binary.tier))
        };
        assert_eq!(parsed("test", "lab", true), Some(("e2e lab".to_owned(), Tier::Lab)));
        assert_eq!(parsed("test", "new", true), Some(("e2e new".to_owned(), Tier::Unit)));
        assert_eq!(parsed("lib", "lab", true), Some(("e2e lib".to_owned(), Tier::Unit)));
        assert_eq!(parsed("bin", "crdb", false), None);
        assert_eq!(parse(r#"{"reason":"build-finished"}"#, "/repo".as_ref()), None);
    }
}
