//! Rules about the imports between the modules of a crate.

use std::path::Path;

use crate::imports::{Graph, ModulePath, cycles, graph};
use crate::text::{files, none, root};

/// The top-level modules of a crate in layers, from the bottom up.
type Layers = &'static [&'static [&'static str]];

const SQL: Layers = &[&["node"], &["tables"], &["session"]];

const SQL_PLAN: Layers = &[
    &["interrupt", "physical"],
    &["logical"],
    &["rewrite"],
    &["optimize"],
    &["named"],
    &["analyze"],
];

const SQL_RUNTIME: Layers = &[
    &["planted", "timer"],
    &["audit_log", "kv", "memory"],
    &["catalog_cache", "temp"],
    &["activity", "statement_stats", "stale_tables", "usage"],
    &["jobs"],
    &["node"],
    &["advisory", "audit", "cancel", "cluster_settings", "edit_key", "sequences"],
    &["schema_txn"],
    &["context", "export_cursor", "ranges", "yield_budget"],
];

const RAFTSTORE: Layers = &[
    &[
        "byte_counter",
        "campaign_queue",
        "closed",
        "completion",
        "fence",
        "health",
        "lease_ack",
        "limits",
        "logger",
        "observed_timestamps",
        "range_stats",
        "settings",
        "verdict",
    ],
    &["config"],
    &[
        "global_reads",
        "handover",
        "leader_support",
        "lease",
        "load_sample",
        "log_sync",
        "merge",
        "pending_messages",
        "pinned",
        "skipped_locks",
        "status",
    ],
    &["command", "handle", "outbox", "record", "store_heartbeat"],
    &["error", "follower", "gc", "guards", "log", "snapshot"],
    &["proposal"],
    &["input"],
    &["checksum", "recount", "snapshot_work"],
    &["admin", "output"],
    &["evaluate", "replica"],
    &["store"],
    &["quiescence"],
    &["apply", "intake", "merged", "open", "recovery"],
];

const SERVER: Layers = &[
    &[
        "address",
        "clock",
        "clock_guard",
        "connectivity",
        "critical_localities",
        "decommission",
        "limits",
        "quorum",
        "resource_usage",
        "status_detail",
        "lock_owner",
        "log_limit",
        "store_file",
    ],
    &["backup_gauges", "history", "survey", "transfers"],
    &["formation", "metrics", "open_files", "recovery", "security", "store_keys"],
    &["net", "peer"],
    &["cluster_view", "fuzz", "http"],
    &["node::config", "node::error", "node::io_runtime", "node::migrations", "node::own_batch"],
    &["node::site_records"],
    &["node::audit", "node::drain_state", "node::forming", "node::planted", "node::span_configs"],
    &["node::lifecycle", "node::listeners", "node::tasks", "node::version"],
    &["node::store"],
    &["node::cluster"],
    &["node::consistency", "node::jobs", "node::queues", "node::sql"],
    &["node::drain"],
    &["node::member", "node::process"],
    &["node::admin", "node::services"],
    &["node::handle", "node::startup"],
    &["node"],
];

/// The limit on the files in one import cycle.
const MAX_CYCLE: usize = 2;

fn graph_of(crate_dir: &Path) -> Graph {
    graph(|file| std::fs::read_to_string(root().join(crate_dir).join("src").join(file)).ok())
}

fn check_layers(crate_dir: &str, layers: Layers) {
    // The longest matching prefix decides, so a submodule may have its own layer.
    let layer = |module: &ModulePath| {
        let mut prefixes = (1..=module.len()).rev().map(|length| module[..length].join("::"));
        match module.is_empty() {
            true => Some(layers.len()),
            false => prefixes.find_map(|name| layers.iter().position(|it| it.contains(&&*name))),
        }
    };
    let graph = graph_of(crate_dir.as_ref());
    let mut violations = Vec::new();
    for (module, imports) in &graph {
        let name = module.join("::");
        let Some(own) = layer(module) else {
            violations.push(format!("{name} has no layer"));
            continue;
        };
        let upward = imports.iter().filter(|used| layer(used).is_some_and(|used| used > own));
        violations.extend(upward.map(|used| format!("{name} imports crate::{}", used.join("::"))));
    }
    let listed = layers.iter().copied().flatten();
    let unknown = listed.filter(|name| graph.keys().all(|module| module.join("::") != **name));
    violations.extend(unknown.map(|name| format!("{name} is listed but does not exist")));
    let imports: usize = graph.values().map(|imports| imports.len()).sum();
    assert!(imports > graph.len(), "only {imports} imports found in {crate_dir}");
    none(&format!("a module of {crate_dir} imports only its own and lower layers"), &violations);
}

#[test]
fn sql_is_layered() {
    check_layers("node/sql", SQL);
    check_layers("node/sql/plan", SQL_PLAN);
    check_layers("node/sql/runtime", SQL_RUNTIME);
}

#[test]
fn raftstore_is_layered() {
    check_layers("node/raftstore", RAFTSTORE);
}

#[test]
fn server_is_layered() {
    check_layers("node/server", SERVER);
}

/// Prints each crate's largest cycle, which `--nocapture` shows.
#[test]
fn import_cycles_are_small() {
    let mut violations = Vec::new();
    for manifest in files().iter().filter(|file| file.path.ends_with("Cargo.toml")) {
        let crate_dir = manifest.path.parent().expect("a manifest is in a directory");
        let graph = graph_of(crate_dir);
        let cycles = cycles(&graph);
        let largest = cycles.iter().map(|cycle| cycle.len()).max().unwrap_or(0);
        println!("{}: {} files, largest cycle {largest}", crate_dir.display(), graph.len());
        for cycle in cycles.iter().filter(|cycle| cycle.len() > MAX_CYCLE) {
            let names: Vec<String> = cycle.iter().map(|module| module.join("::")).collect();
            violations.push(format!("{}: {}", crate_dir.display(), names.join(", ")));
        }
    }
    none(&format!("an import cycle spans at most {MAX_CYCLE} files"), &violations);
}
