//! The third-party notices that accompany the binaries and images.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use crdb_kind::Cmd;
use serde::Deserialize;

use crate::proxies;
use crate::workspace::{BINARIES, Workspace};

/// The name of the file.
pub(crate) const FILE: &str = "THIRD-PARTY-NOTICES";
/// The prefixes of the names of licence files, in upper case.
const LICENCE_FILES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];
/// The depth at which crates keep the licences of the C libraries that they bundle.
const SEARCH_DEPTH: usize = 3;
const INTRODUCTION: &str = "\
crdb is licensed under Apache-2.0. Its binaries and images contain the third-party software below.
Where a component offers a choice of licences, crdb uses it under a permissive one. The source of each
crate is on crates.io, and that of each system package in its distribution, under the given version.
";

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    license: Option<String>,
    authors: Vec<String>,
    source: Option<String>,
    manifest_path: PathBuf,
}

/// The components that share each licence text.
#[derive(Default)]
pub(crate) struct Notices(BTreeMap<String, BTreeSet<String>>);

impl Notices {
    /// Collects the licences of the crates that are linked into the binaries.
    pub(crate) fn of_crates(workspace: &Workspace) -> Result<Notices> {
        let linked = linked_crates(workspace, "{p}|")?;
        let metadata = workspace.cargo("metadata --format-version 1 --locked").output()?;
        let mut notices = Notices::default();
        for package in serde_json::from_str::<Metadata>(&metadata)?.packages {
            let name = format!("{} v{}", package.name, package.version);
            let is_linked = linked.lines().any(|line| line.split('|').next() == Some(&name));
            if package.source.is_none() || !is_linked {
                continue;
            }
            let licence = package.license.with_context(|| format!("{name} names no licence"))?;
            let component = format!("{name} ({licence})");
            let dir = package.manifest_path.parent().context("a manifest has a directory")?;
            if !notices.add_directory(&component, dir, SEARCH_DEPTH)? {
                let text = "These packages have no licence file. The texts of their licences are \
                            elsewhere in this document.";
                notices.add(&format!("{component} by {}", package.authors.join(", ")), text);
            }
        }
        Ok(notices)
    }

    /// Adds the licences of Envoy, and of the system packages that own `files`.
    pub(crate) fn add_programs(&mut self, workspace: &Workspace, files: &[PathBuf]) -> Result<()> {
        let wheel = proxies::envoy_package(workspace)?;
        if !self.add_directory("Envoy (Apache-2.0)", &wheel, SEARCH_DEPTH)? {
            self.add("Envoy (Apache-2.0)", "Copyright The Envoy Project Authors");
        }
        let mut unknown = BTreeSet::new();
        for file in files.iter().filter(|file| !file.starts_with(workspace.cache().root())) {
            match debian_copyright(file) {
                Some((package, text)) => self.add(&package, &text),
                None => unknown.extend(file.file_name().map(|name| name.display().to_string())),
            }
        }
        for name in unknown {
            self.add(&name, "These files of the build machine are under the licences that its distribution states.");
        }
        // Debian's copyright files refer to these instead of repeating them.
        for entry in fs::read_dir("/usr/share/common-licenses").into_iter().flatten().flatten() {
            let path = entry.path().display().to_string();
            if self.0.keys().any(|text| text.contains(&path)) {
                self.add(&path, &fs::read_to_string(&path)?);
            }
        }
        Ok(())
    }

    fn add(&mut self, component: &str, text: &str) {
        let text = text.trim().replace("\r\n", "\n");
        self.0.entry(text).or_default().insert(component.to_owned());
    }

    /// Adds the licence files below `dir`, and returns whether there were any.
    fn add_directory(&mut self, component: &str, dir: &Path, depth: usize) -> Result<bool> {
        let mut has_found = false;
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
            if path.is_dir() {
                has_found |= depth > 1 && self.add_directory(component, &path, depth - 1)?;
            } else if LICENCE_FILES.iter().any(|it| name.starts_with(it)) && !name.ends_with(".RS")
            {
                self.add(component, &String::from_utf8_lossy(&fs::read(&path)?));
                has_found = true;
            }
        }
        Ok(has_found)
    }

    /// Returns the document, in which each text stands once.
    pub(crate) fn render(&self) -> String {
        let mut sections: Vec<_> = self.0.iter().map(|(text, names)| (names, text)).collect();
        sections.sort();
        let mut document = INTRODUCTION.to_owned();
        for (components, text) in sections {
            let components: String = components.iter().map(|it| format!("{it}\n")).collect();
            document.push_str(&format!("\n{}\n{components}\n{text}\n", "=".repeat(80)));
        }
        document
    }
}

/// Returns a line in cargo's `format` for each crate that is linked into the binaries.
pub(crate) fn linked_crates(workspace: &Workspace, format: &str) -> Result<String> {
    let tree = workspace.cargo("tree --locked --edges normal,no-proc-macro --prefix none");
    let tree = BINARIES.iter().fold(tree, |tree, name| tree.args_of(&["--package", name]));
    tree.args_of(&["--format", format]).output()
}

/// Returns the name, version and copyright file of the Debian package that owns `file`.
fn debian_copyright(file: &Path) -> Option<(String, String)> {
    // dpkg may know a file under /lib or under /usr/lib.
    let resolved = file.canonicalize().ok()?.display().to_string();
    let pattern = format!("*{}", resolved.trim_start_matches("/usr"));
    let owner = Cmd::new("dpkg-query").arg("--search").arg(pattern).output().ok()?;
    let name = owner.split(':').next()?;
    let version = Cmd::new("dpkg-query").words("--show --showformat=${Version}").arg(name);
    let text = fs::read_to_string(format!("/usr/share/doc/{name}/copyright")).ok()?;
    Some((format!("Debian's {name} {}", version.output().ok()?), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundled_licences_are_found_and_each_text_stands_once() {
        let dir = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("a/LICENSE-MIT", "mit\r\n"),
            ("a/vendor/lib/COPYING", "bsd"),
            ("a/src/license.rs", "code"),
            ("b/license.txt", "mit"),
            ("c/README", "prose"),
        ] {
            fs::create_dir_all(dir.path().join(path).parent().unwrap()).unwrap();
            fs::write(dir.path().join(path), text).unwrap();
        }
        let mut notices = Notices::default();
        let mut add = |name| notices.add_directory(name, &dir.path().join(name), 3).unwrap();
        assert_eq!([add("a"), add("b"), add("c")], [true, true, false]);
        let sections = notices.render().replace(INTRODUCTION, "").replace('=', "");
        assert_eq!(sections, "\n\na\n\nbsd\n\n\na\nb\n\nmit\n");
    }
}
