//! Residency of the rows that schema changes leave behind: the store files show that they stay in
//! their region.

use std::path::Path;

use anyhow::{Result, ensure};
use tokio_postgres::Client;

use crate::cli::run;
use crate::cluster::{Node, rows, until, wait_for_rows};
use crate::residency::three_regions;

const EU: &str = "CONFIGURE ZONE USING constraints = '[+region=eu]'";
const COLUMNS: &str = "id INT NOT NULL, region STRING, tier INT DEFAULT 0, secret STRING";
/// Every row carries this text, followed by the name of its table.
const SECRET: &str = "secret-of-";
const TABLES: [&str; 6] = ["a.dropped", "b.t", "truncated", "emptied", "rewritten", "rekeyed"];

/// Lists the stored versions that contain a secret. Returns `None` if the node changed its files
/// during the listing.
async fn secrets(node: &Node) -> Result<Option<Vec<String>>> {
    let store = node.store.to_string_lossy();
    let keys = run(Path::new("."), &["debug", "keys", &store, "--values"]).await?;
    let lines = keys.stdout.lines().filter(|line| line.contains(SECRET));
    Ok((keys.code == Some(0)).then(|| lines.map(str::to_owned).collect()))
}

async fn check_no_secrets(node: &Node) -> Result<()> {
    let found = until("the store can be listed", async || secrets(node).await).await?;
    ensure!(found.is_empty(), "{} holds {found:#?}", node.store.display());
    Ok(())
}

async fn settle(client: &Client) -> Result<()> {
    wait_for_rows(client, "SELECT max(ranges_to_go) FROM system.replication_stats", "0").await
}

async fn create_tables(client: &Client) -> Result<()> {
    let partitioned = format!(
        "({COLUMNS}, PRIMARY KEY (id)) PARTITION BY LIST (region) (PARTITION eu VALUES IN ('eu'))"
    );
    for sql in [
        format!("CREATE DATABASE a; ALTER DATABASE a {EU}; CREATE TABLE a.dropped ({COLUMNS})"),
        format!("CREATE DATABASE b; ALTER DATABASE b {EU}; CREATE TABLE b.t ({COLUMNS})"),
        format!("CREATE TABLE truncated ({COLUMNS}); ALTER TABLE truncated {EU}"),
        format!("CREATE TABLE rekeyed ({COLUMNS}); ALTER TABLE rekeyed {EU}"),
        format!("CREATE TABLE emptied {partitioned}; ALTER PARTITION eu OF TABLE emptied {EU}"),
        format!("CREATE TABLE rewritten {partitioned}; ALTER PARTITION eu OF TABLE rewritten {EU}"),
    ] {
        rows(client, &sql).await?;
    }
    settle(client).await?;
    for table in TABLES {
        let values =
            format!("SELECT n, 'eu', 0, '{SECRET}{table}' FROM generate_series(1, 20) AS n");
        rows(client, &format!("INSERT INTO {table} {values}")).await?;
    }
    Ok(())
}

async fn change_tables(client: &Client, eu: &Node) -> Result<()> {
    for sql in [
        "DROP TABLE a.dropped",
        "DROP DATABASE b CASCADE",
        "TRUNCATE truncated",
        "TRUNCATE emptied",
        "ALTER TABLE rewritten PARTITION BY LIST (region, tier) (PARTITION eu VALUES IN (('eu', 0)))",
        "ALTER TABLE rekeyed ADD PRIMARY KEY (id)",
    ] {
        rows(client, sql).await?;
    }
    settle(client).await?;
    // Two of the tables have each row under its old key and under its new one.
    let kept = until("the store can be listed", async || secrets(eu).await).await?;
    ensure!(kept.len() == 20 * (TABLES.len() + 2), "{kept:#?}");
    let left = "SELECT target, verdict LIKE '%inside' FROM crdb_internal.zone_residency \
                WHERE target LIKE '%)' AND verdict <> 'unconstrained' ORDER BY target";
    let reported = "DATABASE b (dropped) t; \
                    PARTITION eu OF INDEX defaultdb.public.rewritten@rewritten_pkey (old rows) t";
    wait_for_rows(client, left, reported).await?;

    // Once the rows are garbage-collected, their ranges may leave the region.
    rows(client, "ALTER RANGE default CONFIGURE ZONE USING gc.ttlseconds = 1").await?;
    wait_for_rows(client, left, "").await?;
    settle(client).await?;
    let kept = until("the store can be listed", async || secrets(eu).await).await?;
    ensure!(!kept.iter().any(|line| line.contains("secret-of-b.t")), "{kept:#?}");
    wait_for_rows(client, "SELECT count(*) FROM rewritten JOIN rekeyed USING (id)", "20").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_schema_change_lets_a_row_reach_another_region() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([eu, east, west], client) = three_regions(dir.path()).await?;
    create_tables(&client).await?;
    let both_hold_none = async || check_no_secrets(&east).await.and(check_no_secrets(&west).await);
    let watch = async {
        loop {
            if let Err(error) = both_hold_none().await {
                break error;
            }
        }
    };
    tokio::select! {
        changed = change_tables(&client, &eu) => changed?,
        error = watch => return Err(error),
    }
    both_hold_none().await?;
    // The write-ahead log would still show a replica that came and went between two listings.
    for (node, expected) in [(&eu, true), (&east, false), (&west, false)] {
        let mut grep = tokio::process::Command::new("grep");
        let found = grep.args(["-rl", SECRET]).arg(&node.store).output().await?.stdout;
        ensure!(found.is_empty() != expected, "{}: {}", node.store.display(), found.escape_ascii());
    }
    Ok(())
}
