//! Rules about the text of the repository's files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The hard limit on a Rust file's length. Files should be split at about 600 lines.
const MOST_LINES: usize = 800;
/// The length above which a Rust file needs a module comment.
const LINES_WITHOUT_DESCRIPTION: usize = 60;

/// The line width of comments, which rustfmt does not wrap.
const COMMENT_COLUMNS: usize = 100;
const SUBJECT_COLUMNS: usize = 72;
/// Marks of unfinished work, written so that this file does not contain them.
const UNFINISHED: &[&str] =
    &[concat!("TO", "DO"), concat!("FIX", "ME"), concat!("unimple", "mented!(")];
/// Paths and hosts of a development machine, which must not appear in the repository.
const FOREIGN: &[&str] = &[
    concat!("/work", "/"),
    concat!("/ro", "ot/"),
    concat!("/tmp", "/t/"),
    concat!("/tmp", "/brief"),
    concat!("shared", "/design"),
    concat!("proxy", ".golang"),
    concat!("sum", ".golang"),
    concat!("pypi", ".org"),
    concat!("index", ".crates"),
    concat!("static", ".crates"),
];

/// The top directory.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("two levels below the root")
}

/// A text file in the repository.
pub(crate) struct File {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

impl File {
    pub(crate) fn has_extension(&self, extensions: &[&str]) -> bool {
        self.path.extension().is_some_and(|ext| extensions.iter().any(|wanted| ext == *wanted))
    }
}

/// Reads all text files that git does not ignore.
pub(crate) fn files() -> Vec<File> {
    let list = Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .current_dir(root())
        .output()
        .expect("git is there");
    assert!(list.status.success(), "{}", String::from_utf8_lossy(&list.stderr));
    let names = String::from_utf8(list.stdout).expect("names are UTF-8");
    let mut files = Vec::new();
    for name in names.split('\0').filter(|name| !name.is_empty()) {
        // Skips deleted files and binary files.
        if let Ok(text) = fs::read_to_string(root().join(name)) {
            files.push(File { path: name.into(), text });
        }
    }
    assert!(files.len() > 20, "only {} files found", files.len());
    files
}

/// Fails with the list of violations, if there are any.
pub(crate) fn none(rule: &str, offences: &[String]) {
    assert!(offences.is_empty(), "{rule}:\n    {}\n", offences.join("\n    "));
}

/// Returns the violating lines of the chosen files, as `file:line: text`.
pub(crate) fn lines_that(
    files: &[File],
    chosen: impl Fn(&File) -> bool,
    offends: impl Fn(&str) -> bool,
) -> Vec<String> {
    let mut offences = Vec::new();
    for file in files.iter().filter(|file| chosen(file)) {
        for (number, line) in file.text.lines().enumerate() {
            if offends(line) {
                offences.push(format!("{}:{}: {}", file.path.display(), number + 1, line.trim()));
            }
        }
    }
    offences
}

#[test]
fn rust_files_are_short() {
    let offences: Vec<String> = files()
        .iter()
        .filter(|file| file.has_extension(&["rs"]))
        .map(|file| (file.path.display(), file.text.lines().count()))
        .filter(|(_, lines)| *lines > MOST_LINES)
        .map(|(path, lines)| format!("{path}: {lines} lines"))
        .collect();
    none(&format!("a Rust file has at most {MOST_LINES} lines"), &offences);
}

#[test]
fn long_modules_open_with_a_description() {
    let offences: Vec<String> = files()
        .iter()
        .filter(|file| file.has_extension(&["rs"]))
        .filter(|file| {
            let name = file.path.file_name().unwrap_or_default();
            let entry = ["lib.rs", "main.rs", "mod.rs"].iter().any(|entry| name == *entry);
            entry || file.text.lines().count() > LINES_WITHOUT_DESCRIPTION
        })
        .filter(|file| !file.text.starts_with("//! "))
        .map(|file| file.path.display().to_string())
        .collect();
    none("a long module opens with `//! `", &offences);
}

#[test]
fn no_tabs_and_no_trailing_spaces() {
    let chosen = |file: &File| file.has_extension(&["rs", "toml", "yaml", "yml", "proto"]);
    let offences = lines_that(&files(), chosen, |line| {
        line.contains('\t') || line.ends_with(' ') || line.ends_with('\r')
    });
    none("no tabs, no spaces at the end of a line", &offences);
}

/// The only files that may read the `resume` field of a response: those that set it, continue from
/// it, or wrap it in a type that forces callers to handle it.
const GOES_ON: &[&str] = &[
    "node/storage/",
    "node/kv/src/batch_splitter.rs",
    "node/kv/src/meta.rs",
    "node/kv/src/range_lookup.rs",
    "node/kv/src/scripts/",
    "node/kv/src/txn/buffer.rs",
    "node/kv/src/txn/presence.rs",
    "node/kv/src/txn/read.rs",
    "node/kv/src/txn/tests/",
    "node/sql/runtime/src/export_cursor.rs",
    "node/sql/runtime/src/kv.rs",
    "node/server/src/node/queues/gc.rs",
    "node/sim/src/txn/steps.rs",
];

#[test]
fn resume_spans_are_handled_in_few_places() {
    let chosen = |file: &File| {
        let path = file.path.to_string_lossy();
        path.starts_with("node/")
            && file.has_extension(&["rs"])
            && !GOES_ON.iter().any(|place| path.starts_with(place))
    };
    let offences = lines_that(&files(), chosen, |line| {
        line.contains(".resume") && !line.contains(".resume()")
    });
    none("only a few files read the resume span of a response (kv::ResumeSpan)", &offences);
}

#[test]
fn no_unfinished_work_is_marked() {
    let chosen = |file: &File| file.has_extension(&["rs", "go", "py", "yaml", "sh"]);
    let offences =
        lines_that(&files(), chosen, |line| UNFINISHED.iter().any(|word| line.contains(word)));
    none("unfinished work is in the issues, not in the code", &offences);
}

#[test]
fn no_file_names_a_development_machine() {
    let everything = |file: &File| !file.path.ends_with("Cargo.lock");
    let offences =
        lines_that(&files(), everything, |line| FOREIGN.iter().any(|word| line.contains(word)));
    none("no paths or hosts of a development machine", &offences);
}

/// Golden scripts are the files without an extension, or with `.sql`, in the script directories.
#[test]
fn golden_scripts_say_what_they_are_about() {
    let offences: Vec<String> = files()
        .iter()
        .filter(|file| {
            file.path.components().any(|part| {
                ["testdata", "testscripts", "txnscripts"]
                    .iter()
                    .any(|name| part.as_os_str() == *name)
            })
        })
        .filter(|file| file.path.extension().is_none_or(|extension| extension == "sql"))
        .filter(|file| !file.text.starts_with("# ") && !file.text.starts_with("-- "))
        .map(|file| file.path.display().to_string())
        .collect();
    none("a golden script opens with a comment that says what it shows", &offences);
}

/// Every YAML document under `deploy/` has an apiVersion, a kind and a name.
#[test]
fn samples_are_objects() {
    let mut offences = Vec::new();
    for file in files() {
        if !file.path.starts_with("deploy") || !file.has_extension(&["yaml"]) {
            continue;
        }
        for document in serde_yaml::Deserializer::from_str(&file.text) {
            use serde::Deserialize as _;
            match serde_yaml::Value::deserialize(document) {
                Ok(serde_yaml::Value::Null) => {}
                Ok(object) => {
                    let name = object.get("metadata").and_then(|metadata| metadata.get("name"));
                    if object.get("apiVersion").is_none()
                        || object.get("kind").is_none()
                        || name.is_none()
                    {
                        offences.push(format!(
                            "{}: an object without a kind or a name",
                            file.path.display()
                        ));
                    }
                }
                Err(error) => offences.push(format!("{}: {error}", file.path.display())),
            }
        }
    }
    none("samples parse", &offences);
}

#[test]
fn comments_fit_their_lines() {
    let in_block = std::cell::Cell::new(false);
    let offences = lines_that(
        &files(),
        |file| file.has_extension(&["rs"]),
        |line| {
            let Some(comment) = line.trim_start().strip_prefix("//") else { return false };
            let comment = comment.trim_start_matches(['/', '!', ' ']);
            // Drawings and rows of tables cannot be wrapped.
            in_block.set(in_block.get() != comment.starts_with("```"));
            !in_block.get() && !comment.starts_with('|') && line.chars().count() > COMMENT_COLUMNS
        },
    );
    none(&format!("a line of a comment has at most {COMMENT_COLUMNS} columns"), &offences);
}

#[test]
fn imports_are_not_nested() {
    let mut offences = Vec::new();
    for file in files().iter().filter(|file| file.has_extension(&["rs"])) {
        let imports = file.text.split("\nuse ").skip(1).filter_map(|rest| rest.split(';').next());
        let nested = imports
            .filter(|import| import.split_once('{').is_some_and(|(_, list)| list.contains("::")));
        offences.extend(nested.map(|import| format!("{}: use {import}", file.path.display())));
    }
    none("each module has a `use` of its own", &offences);
}

#[test]
fn subjects_of_recent_commits_are_short() {
    let log = Command::new("git")
        .args(["log", "-50", "--no-merges", "--format=%s"])
        .current_dir(root())
        .output()
        .expect("git is there");
    let log = String::from_utf8_lossy(&log.stdout);
    // Generated subjects, as for a revert or fixup, have no area and are exempt.
    let by_hand =
        |subject: &&str| subject.split(' ').next().is_some_and(|area| area.ends_with([':', ',']));
    let long =
        log.lines().filter(by_hand).filter(|subject| subject.chars().count() > SUBJECT_COLUMNS);
    none(
        &format!("a subject has at most {SUBJECT_COLUMNS} characters"),
        &long.map(str::to_owned).collect::<Vec<_>>(),
    );
}

#[test]
fn no_file_is_dead() {
    let files = files();
    let is_named = |within: &Path, words: &str| {
        files.iter().any(|file| {
            file.path.starts_with(within)
                && file.has_extension(&["rs"])
                && file.text.contains(words)
        })
    };
    let is_dead = |file: &&File| {
        let path = &file.path;
        let (Some(dir), Some(stem)) = (path.parent(), path.file_stem().and_then(|it| it.to_str()))
        else {
            return false;
        };
        if file.has_extension(&["out"]) {
            return !root().join(path).with_extension("sql").exists();
        }
        // Cargo discovers these files itself.
        let is_root = ["lib", "main", "mod", "build"].contains(&stem)
            || root().join(dir).with_file_name("Cargo.toml").exists() && !dir.ends_with("src")
            || dir.ends_with("bin");
        let is_included = || is_named(Path::new("operator"), &format!("/{}\"]", path.display()));
        file.has_extension(&["rs"])
            && !is_root
            && !is_included()
            && !is_named(dir.parent().unwrap_or(dir), &format!("mod {stem};"))
    };
    let offences: Vec<String> =
        files.iter().filter(is_dead).map(|file| file.path.display().to_string()).collect();
    none("every module is declared, and every golden answer has its script", &offences);
}

/// Each test binary links all its dependencies and compiles its own copy of the harness.
#[test]
fn a_crate_has_one_integration_test_binary() {
    // Each of these is a tier of its own, or part of one.
    const OTHER_TIERS: &[&str] = &["e2e/", "operator/tests/manifests.rs"];
    let is_extra_binary = |file: &&File| {
        let dirs = file.path.ancestors().skip(1);
        let mut tests = dirs.filter(|dir| dir.ends_with("tests"));
        let tests = tests.find(|dir| root().join(dir).with_file_name("Cargo.toml").exists());
        file.has_extension(&["rs"])
            && tests.is_some_and(|dir| !file.path.starts_with(dir.join("it")))
            && !OTHER_TIERS.iter().any(|prefix| file.path.starts_with(prefix))
    };
    let files = files();
    let offences: Vec<String> =
        files.iter().filter(is_extra_binary).map(|file| file.path.display().to_string()).collect();
    none("integration tests are modules of tests/it/main.rs", &offences);
}

/// `test = false` saves a compilation of the library, but cargo then skips its tests silently.
#[test]
fn a_library_without_a_test_binary_has_no_tests() {
    let files = files();
    let manifests = files.iter().filter(|file| file.path.ends_with("Cargo.toml"));
    let untested = manifests.filter(|file| file.text.contains("[lib]\ntest = false"));
    let dirs: Vec<_> = untested.map(|file| file.path.with_file_name("src")).collect();
    let offences = lines_that(
        &files,
        |file| dirs.iter().any(|dir| file.path.starts_with(dir)),
        |line| ["#[test]", "#[tokio::test"].iter().any(|it| line.trim_start().starts_with(it)),
    );
    none("these tests would never run: remove `test = false`", &offences);
}
