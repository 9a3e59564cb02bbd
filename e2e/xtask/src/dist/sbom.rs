//! The software bill of materials, in CycloneDX format.

use std::collections::BTreeSet;

use anyhow::Result;
use crdb_kind::Cmd;
use serde_json::{Value, json};

use crate::images::VERSION;
use crate::workspace::Workspace;
use crate::{notices, proxies};

/// Lists the crates that are linked into the binaries, and the proxies in the images.
pub(super) fn of_product(workspace: &Workspace) -> Result<Value> {
    let mut components = crates(&notices::linked_crates(workspace, "{p}|{l}|")?);
    let [envoy, haproxy] = proxies::binaries(workspace)?;
    let programs = [
        ("envoy", envoy, "--version", "Apache-2.0"),
        ("haproxy", haproxy, "-v", "GPL-2.0-or-later"),
    ];
    for (name, path, flag, licence) in programs {
        let banner = Cmd::new(path).arg(flag).output()?;
        components.push(json!({
            "type": "application",
            "name": name,
            "version": version_in(&banner),
            "licenses": [{"expression": licence}],
        }));
    }
    Ok(json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "name": "crdb", "version": VERSION}},
        "components": components,
    }))
}

/// Returns the first word of a program's banner that looks like a version number.
fn version_in(banner: &str) -> &str {
    let mut words = banner.split([' ', '/']);
    let is_version = |it: &&str| it.starts_with(|c: char| c.is_ascii_digit()) && it.contains('.');
    words.find(is_version).unwrap_or("unknown")
}

/// Parses the lines of `cargo tree`. Our own crates, which have a path, are left out.
fn crates(tree: &str) -> Vec<Value> {
    let parsed = tree.lines().filter_map(|line| {
        let mut fields = line.split('|');
        let (name, version) = fields.next()?.split_once(" v")?;
        (!version.contains('(')).then_some((name, version, fields.next()?))
    });
    let component = |(name, version, licence): (&str, &str, &str)| {
        json!({
            "type": "library",
            "name": name,
            "version": version,
            "purl": format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")),
            // Older crates separate alternatives with a slash.
            "licenses": [{"expression": licence.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ")}],
        })
    };
    parsed.collect::<BTreeSet<_>>().into_iter().map(component).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outside_crate_is_listed_once() {
        let tree =
            "crdb v0.1.0 (/src/node)|Apache-2.0|\nz v1.0.0+2|MIT/ISC|\nz v1.0.0+2|MIT/ISC| (*)\n";
        let [only] = &crates(tree)[..] else { panic!("{:?}", crates(tree)) };
        assert_eq!(only["purl"], "pkg:cargo/z@1.0.0%2B2");
        assert_eq!(only["licenses"][0]["expression"], "MIT OR ISC");
        assert_eq!(version_in("/a.b/envoy  version: 9e55/1.40.0/Clean"), "1.40.0");
    }
}
