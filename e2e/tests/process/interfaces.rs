//! The released interfaces that a running node shows: settings, session variables, functions, and
//! the columns of statements, virtual tables and commands.

use anyhow::{Context as _, Result};
use crdb_workload::frozen_store::answer;
use crdb_workload::process::{Node, TestCluster};
use tokio_postgres::Client;

use crate::cli::run;

const SET_UP: &str =
    "CREATE TABLE t (k INT PRIMARY KEY) PARTITION BY LIST (k) (PARTITION p VALUES IN (1))";

/// The statements whose columns are part of the interface, beginning with SHOW.
const SHOWN: &str = "ALL; ALL CLUSTER SETTINGS; CLUSTER SETTINGS; DATABASES; SCHEMAS; TABLES; \
    SEQUENCES; COLUMNS FROM t; INDEXES FROM t; CONSTRAINTS FROM t; CREATE TABLE t; \
    CREATE DATABASE defaultdb; STATISTICS FOR TABLE t; USERS; ROLES; GRANTS; GRANTS ON t; \
    GRANTS ON DATABASE defaultdb; GRANTS ON ROLE admin; SYSTEM GRANTS; SESSIONS; QUERIES; \
    TRANSACTIONS; JOBS; SCHEDULES; EXTERNAL CONNECTIONS; CLUSTER RANGES; RANGES FROM TABLE t; \
    RANGES FROM TABLE t WITH DETAILS, KEYS; RANGES FROM DATABASE defaultdb WITH TABLES; \
    RANGES FROM DATABASE defaultdb WITH INDEXES, ZONE; RANGE FROM TABLE t FOR ROW (1); \
    PARTITIONS FROM TABLE t; ZONE CONFIGURATION FROM TABLE t; ALL ZONE CONFIGURATIONS; \
    REGIONS FROM CLUSTER; LOCALITY; BACKUPS IN 'file:///b'; BACKUP FROM LATEST IN 'file:///b'; \
    BACKUP FILES FROM LATEST IN 'file:///b'";

/// The commands that print a table.
const COMMANDS: [&str; 6] = [
    "node ls",
    "node status",
    "node status --ranges",
    "node status --stats",
    "node status --decommission",
    "node status --versions",
];

/// The queries whose rows are facts. The excluded values differ between sessions or releases.
const LISTS: [&str; 5] = [
    "SELECT 'setting ' || variable || ' = ' || value FROM [SHOW ALL CLUSTER SETTINGS] \
     WHERE variable <> 'version'",
    "SELECT 'variable ' || variable || ' = ' || \
     CASE WHEN variable IN ('crdb_version', 'session_id') THEN '*' ELSE value END FROM [SHOW ALL]",
    "SELECT DISTINCT 'function ' || proname FROM pg_catalog.pg_proc",
    "SELECT table_schema || '.' || table_name || ': column ' || ordinal_position::TEXT || ' ' || \
     column_name || ' ' || udt_name FROM information_schema.columns \
     WHERE table_schema = 'crdb_internal'",
    // PostgreSQL defines the order and types of these, so a change of them is a correction.
    "SELECT table_schema || '.' || table_name || ': column ' || column_name \
     FROM information_schema.columns WHERE table_schema IN ('pg_catalog', 'information_schema')",
];

async fn sql_facts(client: &Client) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for query in LISTS {
        lines.extend(answer(client, query).await?.lines().map(str::to_owned));
    }
    answer(client, "BACKUP INTO 'file:///b'").await?;
    let shows = SHOWN.split("; ").map(|rest| format!("SHOW {rest}"));
    let others = ["BACKUP INTO 'file:///b'", "TABLE system.eventlog"].map(str::to_owned);
    for statement in shows.chain(others) {
        let prepared = client.prepare(&statement).await.with_context(|| statement.clone())?;
        for (position, column) in (1..).zip(prepared.columns()) {
            let (name, type_) = (column.name(), column.type_());
            lines.push(format!("{statement}: column {position} {name} {type_}"));
        }
    }
    Ok(lines)
}

async fn command_facts(node: &Node) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for command in COMMANDS {
        let line = format!("{command} --insecure --host={}", node.address());
        let output = run(&node.store, &line.split(' ').collect::<Vec<_>>()).await?;
        let header = output.stdout.lines().next().context(output.stderr)?.split('\t');
        lines.extend(
            (1..).zip(header).map(|(n, name)| format!("crdb {command}: column {n} {name}")),
        );
    }
    Ok(lines)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_columns_settings_and_functions_stay() -> Result<()> {
    let external = tempfile::tempdir()?;
    let mut cluster = TestCluster::start_configured(1, |node| {
        node.push_arg(format!("--external-io-dir={}", external.path().display()));
        Ok(())
    })
    .await?;
    let node = cluster.node(1)?;
    node.execute_retrying(SET_UP).await?;
    let lines = [sql_facts(&node.connect().await?).await?, command_facts(node).await?].concat();
    crdb_testkit::interface::assert_compatible(env!("CARGO_MANIFEST_DIR"), "sql", lines);
    Ok(())
}
