//! Runs the golden scripts in `testscripts/`. Each `.sql` file has statements separated by blank
//! lines, and the `.out` file has their results. `UPDATE_EXPECT=1` rewrites the results.
//!
//! Each script runs twice, the second time with random limits, which must not change any result.
//! Among them is a spill threshold so low that the few rows of a script reach it. `CRDB_SEED`
//! repeats a run.

use std::path::Path;
use std::sync::Arc;

use crdb_sql::Limits;

use crate::harness::{Cluster, block_on, run, show};

/// The scripts that run in a cluster of the newest version. The others show what an older one does.
const NEEDS_NEWEST_VERSION: &[&str] = &[
    "advisory_locks",
    "alter_columns",
    "alter_forms",
    "alter_keys",
    "alter_type_expressions",
    "alter_types",
    "catalog_elements",
    "catalogs_15",
    "checks",
    "collations",
    "column_modifiers",
    "column_privileges",
    "comments",
    "composite_types",
    "conflicts",
    "dialect",
    "dialect_results",
    "domains",
    "dump",
    "evaluation_counts",
    "extensions",
    "foreign_keys",
    "function_edges",
    "generated_columns",
    "immutability",
    "index_placement",
    "index_plans",
    "indexes",
    "language_collations",
    "materialized_views",
    "merge",
    "named_objects_and_ddl",
    "nested_statements",
    "partitioned_tables",
    "postgres_edges",
    "postgres_expressions",
    "postgres_forms",
    "postgres_keys",
    "postgres_order",
    "postgres_rows",
    "postgres_types",
    "postgres_variables",
    "privilege_escapes",
    "privileges",
    "pushdown",
    "qualified_names",
    "reflection",
    "planner_rewrites",
    "rewrites",
    "role_settings",
    "roles",
    "row_security",
    "schemas",
    "sequence_order",
    "sequences",
    "show_elements",
    "stored_dialects",
    "table_sources",
    "temporary_tables",
    "subquery_plans",
    "enums",
    "user_type_literals",
    "views",
    "view_dependencies",
    "view_privileges",
    "writes_in_with",
];

fn script(name: &str) {
    let seed = crdb_testkit::seed();
    let spill_bytes = 1 << (seed % 14);
    let drawn = Cluster::with_changed_limits(1, seed, |limits| Limits { spill_bytes, ..limits });
    for cluster in [Cluster::new(1), drawn] {
        match name {
            "zones" | "zone_errors" => cluster.set_regions(&["eu", "us"]),
            _ if NEEDS_NEWEST_VERSION.contains(&name) => cluster.set_regions(&["eu", "us"]),
            "multi_region" => cluster.set_regions(&["a", "b", "c"]),
            _ if name.starts_with("partition") => {
                cluster.set_regions(&["us-east-1", "us-west-1", "eu-central-1"])
            }
            _ => {}
        }
        run_on(&cluster, name);
    }
}

fn run_on(cluster: &Arc<Cluster>, name: &str) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts");
    let input = std::fs::read_to_string(dir.join(format!("{name}.sql"))).expect("the script");
    let mut session = cluster.session(0);
    let mut out = String::new();
    for statement in input.split("\n\n").map(str::trim).filter(|s| !s.is_empty()) {
        if statement.lines().all(|l| l.starts_with("--")) {
            out.push_str(&format!("{statement}\n\n"));
            continue;
        }
        if let Some(target) = statement.strip_prefix("\\connect ") {
            let (user, database) = target.split_once(' ').unwrap_or((target, ""));
            session = cluster.login(0, user, database);
            let refusal =
                block_on(session.check_database()).err().map(|it| show(&session, &Err(it)));
            out.push_str(&format!("{statement}\n{}\n", refusal.unwrap_or_default()));
            continue;
        }
        let result = block_on(run(&mut session, statement.trim_end_matches(';')));
        out.push_str(&format!("{statement}\n----\n{}\n", show(&session, &result)));
    }
    // Only these lines of EXPLAIN ANALYZE depend on the limits.
    let varies = |line: &str| {
        ["  spilled to disk:", " rows read:", " round trips:"].iter().any(|it| line.contains(it))
    };
    let out: String = out.split_inclusive('\n').filter(|it| !varies(it)).collect();
    expect_test::expect_file![dir.join(format!("{name}.out"))].assert_eq(&out);
}

macro_rules! scripts {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            script(stringify!($name));
        })*
    };
}

scripts! {
    column_modifiers function_edges postgres_edges postgres_keys postgres_rows postgres_variables
    alter_columns alter_forms alter_keys alter_type_expressions alter_types generated_columns
    advisory_locks bulk_changes casts catalog catalog_elements checks clients cluster_settings
    conflicts correlation ddl dialect errors evaluation foreign_keys functions grouping
    index_placement index_plans indexes joined_changes joins jsonb lateral multi_region numerics
    operators ordering padding partition_keys partition_zones partitions patterns primary_key
    privileges psql records recursion reflection rewrites roles row_changes row_sources sequences sets
    settings
    comments dump extensions catalogs_15
    dialect_results postgres_expressions postgres_order postgres_types stored_dialects
    schemas table_sources temporary_tables partitioned_tables immutability
    domains composite_types user_type_literals qualified_names postgres_forms
    enums views view_dependencies view_privileges materialized_views
    show_elements splits sqlstates subqueries subquery_plans system_functions texts time_zones times types upsert
    windows zone_errors zones
    language_collations
    collations cursors grouping_sets named_objects_and_ddl named_statements nested_statements row_assignments
    merge writes_in_with pushdown evaluation_counts planner_rewrites valid_forms
    sequence_order
    column_privileges privilege_escapes role_settings row_security
}
