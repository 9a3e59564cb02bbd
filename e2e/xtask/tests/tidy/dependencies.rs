//! Rules about dependencies, from `cargo metadata`. `deny.toml` has those about other crates.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::text::{none, root};

/// The layers of the crates under `node/`, from the bottom up. A crate may depend only on lower
/// layers.
const LAYERS: &[&[&str]] = &[
    &["crdb-auth", "crdb-keys", "crdb-proto", "crdb-text"],
    &["crdb-settings", "crdb-tls"],
    // The console is this low so that it can reach the database only by the admin API and SQL.
    &["crdb-storage", "crdb-concurrency", "crdb-liveness", "crdb-allocator", "crdb-console"],
    &["crdb-raftstore", "crdb-zoneconfig", "crdb-backup"],
    &["crdb-sqlfront"],
    &["crdb-value"],
    &["crdb-regex"],
    &["crdb-format"],
    &["crdb-jsonpath"],
    &["crdb-sql-catalog"],
    &["crdb-sql-expr"],
    &["crdb-sql-plan"],
    // Above the planner, which must not reach a range.
    &["crdb-kv"],
    &["crdb-sql-runtime"],
    &["crdb-sql-exec"],
    &["crdb-sql-schema"],
    &["crdb-sql-backup"],
    &["crdb-sql"],
    &["crdb-pgwire"],
    // Above the layers that must build without C++.
    &["crdb-rocks"],
    &["crdb-server"],
    &["crdb"],
];
/// The crates outside the layers, each with the workspace crates that it may depend on.
const BESIDE: &[(&str, &[&str])] = &[
    ("crdb-shell", &["crdb-auth", "crdb-text", "crdb-tls"]),
    ("crdb-loadgen", &["crdb-shell"]),
    ("crdb-balancer", &[]),
    ("crdb-testkit", &[]),
    (
        "crdb-sim",
        &[
            "crdb-keys",
            "crdb-proto",
            "crdb-settings",
            "crdb-storage",
            "crdb-concurrency",
            "crdb-liveness",
            "crdb-allocator",
            "crdb-raftstore",
            "crdb-kv",
            "crdb-sqlfront",
            "crdb-sql",
        ],
    ),
    ("crdb-api", &[]),
    ("crdb-zone-proto", &["crdb-api", "crdb-proto"]),
    (
        "crdb-operator-core",
        &["crdb-api", "crdb-auth", "crdb-balancer", "crdb-settings", "crdb-tls"],
    ),
    (
        "crdb-operator",
        &[
            "crdb-api",
            "crdb-auth",
            "crdb-balancer",
            "crdb-operator-core",
            "crdb-proto",
            "crdb-settings",
            "crdb-tls",
            "crdb-zone-proto",
        ],
    ),
    ("kubectl-crdb", &["crdb-api", "crdb-proto", "crdb-shell", "crdb-tls", "crdb-zone-proto"]),
    (
        "crdb-fuzz",
        &["crdb-auth", "crdb-pgwire", "crdb-proto", "crdb-server", "crdb-sqlfront", "crdb-value"],
    ),
    ("crdb-kind", &[]),
    ("xtask", &["crdb-kind"]),
    ("crdb-workload", &["crdb-proto", "crdb-testkit", "crdb-tls"]),
    (
        "crdb-e2e",
        &[
            "crdb-api",
            "crdb-auth",
            "crdb-proto",
            "crdb-kind",
            "crdb-testkit",
            "crdb-tls",
            "crdb-workload",
        ],
    ),
];
/// The crates outside the layers that the `crdb` binary may depend on.
const BINARY_ALSO: &[&str] = &["crdb-balancer", "crdb-loadgen", "crdb-shell"];
/// Major dependencies, each with the only crates that may use it directly.
const ONLY: &[(&str, &[&str])] = &[
    ("rocksdb", &["crdb-rocks"]),
    ("crdb-rocks", &["crdb-server"]),
    ("raft", &["crdb-raftstore"]),
    ("kube", &["crdb-operator", "crdb-api", "kubectl-crdb", "crdb-e2e"]),
    (
        "k8s-openapi",
        &["crdb-operator", "crdb-operator-core", "crdb-api", "kubectl-crdb", "crdb-e2e"],
    ),
];

struct Metadata(Value);

impl Metadata {
    fn read() -> Metadata {
        let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
        let output = Command::new(cargo)
            .args(["metadata", "--format-version", "1", "--locked", "--offline"])
            .current_dir(root())
            .output()
            .expect("cargo is there");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Metadata(serde_json::from_slice(&output.stdout).expect("cargo prints JSON"))
    }

    fn packages(&self) -> Vec<&Value> {
        self.0["packages"].as_array().expect("there are packages").iter().collect()
    }

    /// Returns the workspace's packages, which are those without a source.
    fn ours(&self) -> Vec<&Value> {
        self.packages().into_iter().filter(|package| package["source"].is_null()).collect()
    }
}

fn text(value: &Value, field: &str) -> String {
    value[field].as_str().unwrap_or_default().to_owned()
}

/// Returns a package's direct dependencies, including dev-dependencies if `dev` is set.
fn dependencies(package: &Value, dev: bool) -> Vec<String> {
    let list = package["dependencies"].as_array().expect("a package has dependencies");
    let counts = |dependency: &&Value| dev || dependency["kind"] != "dev";
    list.iter().filter(counts).map(|dependency| text(dependency, "name")).collect()
}

fn allowed(name: &str) -> Option<BTreeSet<&'static str>> {
    if let Some((_, list)) = BESIDE.iter().find(|(crate_name, _)| *crate_name == name) {
        return Some(list.iter().copied().collect());
    }
    let layer = LAYERS.iter().position(|layer| layer.contains(&name))?;
    let mut below: BTreeSet<&str> =
        LAYERS[..layer].iter().flat_map(|layer| layer.iter()).copied().collect();
    if layer == 0 {
        below.insert("crdb-keys"); // proto carries keys
        below.remove(name);
    }
    if layer + 1 == LAYERS.len() {
        below.extend(BINARY_ALSO);
    }
    Some(below)
}

#[test]
fn our_crates_depend_one_way() {
    let metadata = Metadata::read();
    let names: BTreeSet<String> =
        metadata.ours().iter().map(|package| text(package, "name")).collect();
    let mut offences = Vec::new();
    for package in metadata.ours() {
        let name = text(package, "name");
        let Some(allowed) = allowed(&name) else {
            offences.push(format!("{name} has no place in the table of layers"));
            continue;
        };
        for dependency in dependencies(package, false) {
            if names.contains(&dependency) && !allowed.contains(dependency.as_str()) {
                offences.push(format!("{name} must not depend on {dependency}"));
            }
        }
    }
    none("dependencies point one way (see ARCHITECTURE.md)", &offences);
}

#[test]
fn major_dependencies_are_confined_to_their_crates() {
    let metadata = Metadata::read();
    let mut offences = Vec::new();
    for package in metadata.ours() {
        let name = text(package, "name");
        for dependency in dependencies(package, true) {
            let rule = ONLY.iter().find(|(guarded, _)| *guarded == dependency);
            if let Some((_, homes)) = rule.filter(|(_, homes)| !homes.contains(&name.as_str())) {
                offences.push(format!("{name} names {dependency}: only {} may", homes.join(", ")));
            }
        }
    }
    none("some dependencies are named by one crate, so that they can be replaced", &offences);
}

#[test]
fn the_database_knows_nothing_of_kubernetes() {
    let mut offences = Vec::new();
    for package in Metadata::read().ours() {
        let manifest = text(package, "manifest_path");
        let inside = Path::new(&manifest).strip_prefix(root()).expect("ours are below the root");
        if !inside.starts_with("node") {
            continue;
        }
        for dependency in dependencies(package, true) {
            if dependency.starts_with("kube") || dependency.starts_with("k8s") {
                offences.push(format!("{} depends on {dependency}", text(package, "name")));
            }
        }
    }
    none("no crate under node/ knows Kubernetes", &offences);
}

/// Clippy checks our own use of the standard library, and `cargo xtask msrv` compiles everything.
#[test]
fn no_dependency_needs_a_newer_rust_than_we_promise() {
    let minor = |version: &str| version.split('.').nth(1)?.parse::<u32>().ok();
    let ours = minor(env!("CARGO_PKG_RUST_VERSION"));
    let offences: Vec<String> = Metadata::read()
        .packages()
        .into_iter()
        .filter(|package| minor(&text(package, "rust_version")) > ours)
        .map(|package| format!("{} needs {}", text(package, "name"), package["rust_version"]))
        .collect();
    none("every dependency builds with the `rust-version` of Cargo.toml", &offences);
}
