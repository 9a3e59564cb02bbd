//! The floors inside `crdb-sql`: a module names only modules of its own floor and below.

use crate::text::{files, none};

const SOURCES: &str = "node/sql/src";
/// From the bottom up. Values and errors are below all of them, in `crdb-value`.
const FLOORS: &[&[&str]] = &[
    &["limits", "timer"],
    &["kv", "memory"],
    &["catalog", "encoding"],
    &["expr", "func"],
    &["plan"],
    &["activity"],
    &["node"],
    &["context", "ranges", "yield_budget"],
    &["analyze"],
    &["exec"],
    &["schema"],
    &["tables"],
    &["session"],
    &["lib"],
];

fn floor(module: &str) -> Option<usize> {
    FLOORS.iter().position(|floor| floor.contains(&module))
}

#[test]
fn modules_of_sql_use_only_the_floors_below() {
    let (mut offences, mut uses) = (Vec::new(), 0);
    for file in files() {
        let Ok(path) = file.path.strip_prefix(SOURCES) else { continue };
        let path = path.to_string_lossy();
        let Some(own) = path.split(['/', '.']).next().and_then(floor) else {
            offences.push(format!("{path}: its module has no floor"));
            continue;
        };
        let code = file.text.lines().filter(|line| !line.trim_start().starts_with("//"));
        for rest in code.flat_map(|line| line.split("crate::").skip(1)) {
            // What has no floor is a name that the root exports, which would hide its module.
            let used = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next();
            uses += 1;
            if used.and_then(floor).is_none_or(|used| used > own) {
                offences.push(format!("{path}: crate::{rest}"));
            }
        }
    }
    assert!(uses > 100, "only {uses} uses found in {SOURCES}");
    none("a module of crdb-sql uses only its own floor and those below", &offences);
}
