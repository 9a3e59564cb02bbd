//! Finds forms in the source text, which unlike generated code also has the comments and the
//! private types. It relies on the layout that rustfmt produces, and fails on a line that it cannot
//! read rather than miss a field.

use std::fs;
use std::path::Path;

use crdb_settings::Version;

use super::root;
use super::rules::{Form, Gate};

/// Sources whose byte constants are tags, prefixes or format numbers.
const ENCODERS: &[&str] = &[
    "node/keys/src/encoding",
    "node/keys/src/layout",
    "node/liveness/src/",
    "node/raftstore/src/",
    "node/rocks/src/",
    "node/server/src/peer/",
    "node/sql/catalog/src/",
    "node/sql/runtime/src/catalog_cache/",
    "node/storage/src/",
    "node/zoneconfig/src/",
];

/// The path and text of each product file with the extension, without tests.
fn files(extension: &str) -> Vec<(String, String)> {
    let (mut found, mut directories) = (Vec::new(), vec![root().join("node")]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let stem = path.file_stem().unwrap().to_str().unwrap();
            if ["tests", "benches", "scripts", "sim", "target"].contains(&stem) {
                continue;
            }
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|it| it == extension) {
                let text = fs::read_to_string(&path).unwrap();
                let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap().to_owned();
                found.push((path.strip_prefix(root()).unwrap().display().to_string(), product));
            }
        }
    }
    found
}

/// A line of code.
struct Line<'a> {
    code: &'a str,
    /// The comment above the line and its attributes.
    comment: String,
    attributes: String,
    origin: String,
}

impl Line<'_> {
    fn form(&self, name: String, value: impl Into<String>, parent: Option<&str>) -> Form {
        let (comment, origin) = (self.comment.clone(), self.origin.clone());
        Form { comment, origin, parent: parent.map(str::to_owned), ..Form::new(name, value) }
    }
}

fn lines<'a>(path: &str, text: &'a str) -> Vec<Line<'a>> {
    let (mut lines, mut comment, mut attributes) = (Vec::new(), String::new(), String::new());
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        let in_attribute = !attributes.is_empty() && !attributes.ends_with(']');
        if let Some(text) = line.strip_prefix("//") {
            comment += text.trim_start_matches('/');
        } else if line.starts_with("#[") || in_attribute {
            attributes += line;
        } else {
            let (comment, attributes) =
                (std::mem::take(&mut comment), std::mem::take(&mut attributes));
            lines.push(Line {
                code: line,
                comment,
                attributes,
                origin: format!("{path}:{number}"),
            });
        }
    }
    lines
}

/// The messages, enums, services and their members in a `.proto` file.
pub(crate) fn proto_forms(path: &str, text: &str) -> Vec<Form> {
    // Users generate clients from this file, so its names are part of the format.
    let is_public = path.ends_with("admin.proto");
    let (mut forms, mut scope, mut oneof) = (Vec::new(), Vec::<&str>::new(), None);
    for line in lines(path, text) {
        let parent = scope.join(".");
        let member =
            |name: &str, value: String| line.form(format!("{parent}.{name}"), value, Some(&parent));
        let words: Vec<&str> = line.code.trim_end_matches(';').split_whitespace().collect();
        match words[..] {
            [] | ["syntax" | "import" | "reserved", ..] => {}
            ["package", name] => scope.push(name),
            [kind @ ("message" | "enum" | "service"), name, body @ ("{" | "{}")] => {
                forms.push(line.form(format!("{parent}.{name}"), kind, None));
                scope.extend((body == "{").then_some(name));
            }
            ["oneof", name, "{"] => oneof = Some(name),
            ["}"] if oneof.is_some() => oneof = None,
            ["}"] => drop(scope.pop()),
            ["rpc", ref signature @ ..] => {
                let signature = signature.join(" ");
                let (name, types) = signature.split_at(signature.find('(').unwrap());
                forms.push(member(name, types.to_owned()));
            }
            [ref kind @ .., name, "=", number] => {
                let mut value = if kind.is_empty() { vec!["value"] } else { kind.to_vec() };
                value.extend(is_public.then_some(name));
                value.extend(oneof.into_iter().flat_map(|oneof| ["in", oneof]));
                forms.push(member(number, value.join(" ")));
            }
            _ => panic!("{}: the format check cannot read `{}`", line.origin, line.code),
        }
    }
    let exempt = is_public.then_some("addition to the admin API");
    forms.into_iter().map(|form| Form { exempt, ..form }).collect()
}

fn identifiers(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// The types that derive a protobuf encoding in a Rust file of the crate `package`.
fn derived_forms(package: &str, lines: &[Line<'_>]) -> Vec<Form> {
    let (mut forms, mut parent, mut in_enumeration) = (Vec::new(), String::new(), false);
    for line in lines {
        let derives = |what: &str| {
            line.attributes.contains("derive(")
                && identifiers(&line.attributes).any(|it| it == what)
        };
        if derives("Message") || derives("Oneof") || derives("Enumeration") {
            let mut words =
                identifiers(line.code).skip_while(|it| !["struct", "enum"].contains(it));
            parent = format!("{package}.{}", words.nth(1).unwrap());
            in_enumeration = derives("Enumeration");
            forms.push(line.form(
                parent.clone(),
                if in_enumeration { "enum" } else { "message" },
                None,
            ));
        } else if let Some((_, attribute)) = line.attributes.split_once("#[prost(") {
            // Boxing does not affect the encoding.
            let is_format = |word: &&str| !["boxed", "tag", "tags"].contains(word);
            let words = identifiers(attribute.split(")]").next().unwrap()).filter(is_format);
            let (tags, mut value): (Vec<&str>, Vec<&str>) =
                words.partition(|word| word.parse::<u32>().is_ok());
            value.dedup();
            if value.contains(&"message") {
                value.extend(identifiers(line.code).last());
            }
            // The tags of a oneof are those of its variants.
            let tag = if value.contains(&"oneof") { value.last() } else { tags.first() };
            let tag = tag.unwrap_or_else(|| panic!("{}: give the field a tag", line.origin));
            forms.push(line.form(format!("{parent}.{tag}"), value.join(" "), Some(&parent)));
        } else if in_enumeration {
            in_enumeration = line.code != "}";
            let number = identifiers(line.code).nth(1);
            forms
                .extend(number.map(|n| line.form(format!("{parent}.{n}"), "value", Some(&parent))));
        }
    }
    forms
}

/// A constant that is a byte or a string of bytes.
fn constant_form(package: &str, line: &Line<'_>) -> Option<Form> {
    let (name, rest) = line.code.split_once("const ")?.1.split_once(": ")?;
    let (kind, value) = rest.strip_suffix(';')?.split_once(" = ")?;
    let is_bytes = kind == "u8" || kind.starts_with("&[u8");
    is_bytes.then(|| line.form(format!("constant {package}.{name}"), value, None))
}

/// A row of the table of SQL types. Descriptors store the OID.
fn type_form(line: &Line<'_>) -> Option<Form> {
    let row = line.code.strip_prefix('(')?.strip_suffix(");")?;
    let [_, oid, array_oid, _, name, ..] = row.split(", ").collect::<Vec<_>>()[..] else {
        return None;
    };
    let name = format!("type {}", name.trim_matches('"'));
    Some(line.form(name, format!("OID {oid}, array {array_oid}"), None))
}

/// The compression libraries that RocksDB is linked with; old files need theirs.
fn compression_forms() -> impl Iterator<Item = Form> {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let line = manifest.lines().find(|line| line.starts_with("rocksdb = ")).unwrap().to_owned();
    let linked = ["lz4", "zstd"].into_iter().filter(move |name| line.contains(name));
    linked.map(|name| Form::new(format!("rocksdb reads {name}"), "yes"))
}

pub(crate) fn forms() -> Vec<Form> {
    let mut forms: Vec<Form> = compression_forms().collect();
    for (path, text) in files("proto") {
        forms.extend(proto_forms(&path, &text));
    }
    for (path, text) in files("rs") {
        let package = Path::new(&path).iter().nth(1).unwrap().to_str().unwrap();
        let lines = lines(&path, &text);
        forms.extend(derived_forms(package, &lines));
        if ENCODERS.iter().any(|encoder| path.starts_with(encoder)) {
            forms.extend(lines.iter().filter_map(|line| constant_form(package, line)));
        }
        if path.starts_with("node/sql/value/src/types") {
            forms.extend(lines.iter().filter_map(type_form));
        }
    }
    forms
}

/// The constants of [`Version`] that are newer than `released`.
pub(crate) fn gates_after(released: Version) -> Vec<Gate> {
    let (definitions, users): (Vec<_>, Vec<_>) =
        files("rs").into_iter().partition(|(path, _)| path == "node/settings/src/version.rs");
    let gate = |line: &str| {
        let words: Vec<&str> = identifiers(line).collect();
        let ["pub", "const", name, "Self", "Self", "new", major, minor, step] = words[..] else {
            return None;
        };
        let usage = format!("Version::{name}");
        let mut code = users.iter().flat_map(|(_, text)| text.lines().map(str::trim));
        let checked = code.any(|line| !line.starts_with("//") && line.contains(&usage));
        let version = format!("{major}.{minor}-{step}").parse().unwrap();
        Some(Gate { name: name.to_owned(), version, checked })
    };
    let gates = definitions.iter().flat_map(|(_, text)| text.lines()).filter_map(gate);
    gates.filter(|gate| gate.version > released).collect()
}
