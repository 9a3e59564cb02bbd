//! Tests over the schema of `reflection.sql`: the cost of catalog queries, and SHOW CREATE TABLE.

use crate::harness::{Cluster, block_on, run, show};

const SCRIPT: &str = include_str!("../../testscripts/reflection.sql");

/// Returns a function that runs a statement on the script's schema, and the script's queries.
fn prepare() -> (impl FnMut(&str) -> String, Vec<&'static str>) {
    let cluster = Cluster::new(1);
    cluster.set_regions(&["eu"]);
    let mut session = cluster.session(0);
    let mut sql = move |statement: &str| {
        let _running = &cluster;
        let result = block_on(run(&mut session, statement));
        let shown = show(&session, &result);
        assert!(result.is_ok(), "{statement}: {shown}");
        shown
    };
    let (queries, schema): (Vec<_>, Vec<_>) =
        SCRIPT.split("\n\n").skip(1).partition(|it| it.starts_with("--"));
    for statement in schema {
        sql(statement);
    }
    (sql, queries)
}

#[test]
fn reflecting_a_table_produces_no_rows_for_other_tables() {
    let (mut sql, queries) = prepare();
    let mut counts = Vec::new();
    for tables in [0..2, 2..20] {
        for n in tables {
            sql(&format!(
                "CREATE TABLE t{n} (id SERIAL PRIMARY KEY, a INT UNIQUE CHECK (a > 0), \
                 b INT DEFAULT 1 REFERENCES t0, INDEX (b))"
            ));
        }
        let row_counts = |query: &&str| {
            let plan = sql(&format!("EXPLAIN ANALYZE {query}"));
            let lines = plan.lines().filter_map(|line| line.split_once("actual row count: "));
            let counts: Vec<String> = lines.map(|(_, rows)| rows.trim().to_owned()).collect();
            assert!(!counts.is_empty(), "{plan}");
            counts
        };
        counts.push(queries.iter().map(row_counts).collect::<Vec<_>>());
    }
    for (at, query) in queries.iter().enumerate() {
        assert_eq!(counts[0][at], counts[1][at], "{query}");
    }
}

#[test]
fn show_create_table_recreates_the_table() {
    let (mut sql, _) = prepare();
    let query = "SELECT create_statement FROM [SHOW CREATE TABLE orders]";
    let shown = sql(query);
    let start = shown.find("CREATE TABLE").expect("a statement");
    let end = shown.rfind("\n)").expect("its end") + 2;
    sql("DROP TABLE orders");
    sql(&shown[start..end]);
    // A new table has no rows, so its constraints are valid.
    assert_eq!(shown.replace(" NOT VALID", ""), sql(query));
}
