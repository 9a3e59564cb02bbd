//! Fails when a stored or wire format changes without a version gate.
//!
//! Every format is described by [`Form`]s, which are compared with the lists in `compat/formats`.
//! The lists of released versions never change; `cargo xtask freeze formats` rewrites the
//! unreleased one.
//!
//! | module | role |
//! |---|---|
//! | `source` | extracts protobuf schemas, tags, key prefixes and column types from source |
//! | `samples` | encodes fixed values with the hand-written encodings |
//! | `node` | records what a running node stores and sends, at each released cluster version |
//! | `rules` | decides which changes are allowed |

mod node;
mod rules;
mod samples;
mod source;

use std::fs;
use std::path::{Path, PathBuf};

use crdb_settings::Version;
use sha2::{Digest as _, Sha256};

use self::rules::{Form, Released};

/// Items of the source that were renamed after their release, as (old, new). Their bytes are still
/// compared.
const RENAMED: &[(&str, &str)] = &[("EnumDesc", "TypeDesc")];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

fn compat(path: &str) -> PathBuf {
    root().join("compat").join(path)
}

/// The files of released versions with their checksums, as `sha256sum` lists them.
fn released_files() -> Vec<(String, String)> {
    let list = fs::read_to_string(compat("RELEASED")).unwrap();
    let lines = list.lines().map(|line| line.split_once("  ").unwrap());
    lines.map(|(checksum, path)| (path.to_owned(), checksum.to_owned())).collect()
}

/// The released versions that have a list of formats, oldest first.
fn released_versions() -> Vec<Version> {
    let version = |path: &str| path.strip_prefix("formats/")?.strip_suffix(".txt")?.parse().ok();
    released_files().iter().filter_map(|(path, _)| version(path)).collect()
}

#[test]
fn the_files_of_released_versions_are_unchanged() {
    for (path, checksum) in released_files() {
        let found = fs::read(compat(&path)).map(|bytes| hex::encode(Sha256::digest(bytes)));
        assert!(
            found.is_ok_and(|found| found == checksum),
            "compat/{path} was released and must not change: restore it from git, and make the code \
             read and write what it holds"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn formats_change_only_behind_a_version_gate() {
    let mut versions = released_versions();
    let read = |version| fs::read_to_string(compat(&format!("formats/{version}.txt"))).unwrap();
    let released = Released::parse(&versions.iter().map(read).collect::<String>(), RENAMED);
    let gates = source::gates_after(*versions.last().unwrap());
    versions.push(Version::NEWEST);
    versions.dedup();
    let forms: Vec<Form> =
        [source::forms(), samples::forms(), node::forms(&versions).await].concat();

    let additions = rules::check(&forms, &released, &gates).unwrap_or_else(|violations| {
        panic!("\n{}\n\nThe rule is in docs/internals/formats.md.\n", violations.join("\n"))
    });
    let text = format!("# Formats added up to version {}\n{additions}", Version::NEWEST);
    let path = compat("formats/unreleased.txt");
    if std::env::var_os("CRDB_FREEZE_FORMATS").is_some() {
        fs::write(&path, &text).unwrap();
    }
    let frozen = fs::read_to_string(&path).unwrap_or_default();
    let only_in = |one: &str, other: &str, sign: char| -> String {
        let lines = one.lines().filter(|line| !other.lines().any(|it| it == *line));
        lines.map(|line| format!("{sign} {line}\n")).collect()
    };
    assert!(
        frozen == text,
        "\n{}{}\nThese unreleased formats differ from compat/formats/unreleased.txt. Run `cargo xtask \
         freeze formats`, and commit the result.\n",
        only_in(&frozen, &text, '-'),
        only_in(&text, &frozen, '+'),
    );
}
