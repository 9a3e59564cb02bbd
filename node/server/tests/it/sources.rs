//! The calls and routes that a node serves, read from the sources so that none can be forgotten.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The methods of axum's `Router` that add routes which [`http_routes`] would not find.
const OTHER_ROUTES: &[&str] =
    &[".route_service(", ".nest(", ".nest_service(", ".fallback(", ".fallback_service("];

/// Returns the texts of all files below `dir`, which is relative to this crate.
fn texts(dir: &str, extension: &str) -> Vec<String> {
    let mut left = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join(dir)];
    let mut found = Vec::new();
    while let Some(path) = left.pop() {
        if path.is_dir() {
            left.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|it| it == extension) {
            found.push(fs::read_to_string(&path).unwrap());
        }
    }
    found
}

/// Returns the path of each method of each gRPC service, such as `/crdb.admin.v1.Admin/Init`.
pub(crate) fn grpc_calls() -> BTreeSet<String> {
    let mut calls = BTreeSet::new();
    for text in texts("../proto/proto", "proto") {
        let code = text.lines().map(|line| line.split_once("//").map_or(line, |(code, _)| code));
        let words: Vec<&str> = code
            .flat_map(|line| line.split([' ', '(', '{', '}', ';']))
            .filter(|word| !word.is_empty())
            .collect();
        let (mut package, mut service) = ("", "");
        for pair in words.windows(2) {
            match *pair {
                ["package", name] => package = name,
                ["service", name] => service = name,
                ["rpc", name] if name != "=" => {
                    calls.insert(format!("/{package}.{service}/{name}"));
                }
                _ => {}
            }
        }
    }
    calls
}

/// Returns the pattern of each HTTP route of the node and its console.
pub(crate) fn http_routes() -> BTreeSet<String> {
    let sources = [texts("src", "rs"), texts("../console/src", "rs")].concat();
    let mut routes = BTreeSet::new();
    for text in sources.iter().filter(|text| text.contains("axum")) {
        for method in OTHER_ROUTES {
            assert!(!text.contains(method), "this function must learn to read {method}");
        }
        for rest in text.split(".route(").skip(1) {
            let literal = rest.trim_start().strip_prefix('"').and_then(|it| it.split('"').next());
            routes.insert(literal.expect("the pattern of a route is a literal").to_owned());
        }
    }
    routes
}

/// Returns the name of each view of the console, from the patterns of its `match`.
pub(crate) fn console_views() -> BTreeSet<String> {
    let text = include_str!("../../../console/src/views.rs");
    let (_, arms) = text.split_once("match name {").unwrap();
    let (arms, _) = arms.split_once("there is no such view").unwrap();
    let patterns = arms.lines().filter_map(|line| Some(line.split_once("=>")?.0));
    patterns.flat_map(|it| it.split('"').skip(1).step_by(2)).map(str::to_owned).collect()
}
