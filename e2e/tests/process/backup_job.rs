//! The backup job on real nodes: intents in its way, and garbage collection behind it.

use anyhow::{Context as _, Result, ensure};
use tokio_postgres::Client;

use crate::cluster::{TestCluster, rows, until, wait_for_rows};

/// A gateway flushes its writes early, and resolves its intents one at a time.
const LIMITS: &str = "kv.buffer_bytes=10000,kv.cleanup_requests=1,sql.backup_lock_timeout=1000";

async fn run(client: &Client, script: &str) -> Result<()> {
    for sql in script.split(';') {
        rows(client, sql).await?;
    }
    Ok(())
}

async fn value(client: &Client, sql: &str) -> Result<String> {
    rows(client, sql).await?.pop().with_context(|| format!("{sql} returns no row"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "waits for a dead node and for GC: cargo xtask soak backup"]
async fn a_backup_passes_the_intents_of_a_dead_gateway_and_holds_gc_back() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut cluster = TestCluster::start_configured(3, |node| {
        node.push_arg(format!("--external-io-dir={}", directory.path().display()));
        node.push_env("CRDB_LIMITS", LIMITS.to_owned());
        Ok(())
    })
    .await?;
    cluster.wait_replicated(3).await?;
    let (client, gateway) = (cluster.node(1)?.connect().await?, cluster.node(2)?.connect().await?);
    // Different TTLs give the tables their own ranges.
    for (table, ttl) in [("t", 1), ("unprotected", 2)] {
        let script = format!(
            "CREATE TABLE {table} (k INT PRIMARY KEY, v INT);\
             ALTER TABLE {table} CONFIGURE ZONE USING gc.ttlseconds = {ttl};\
             INSERT INTO {table} VALUES (0, 0)"
        );
        run(&client, &script).await?;
    }
    run(&gateway, "BEGIN; INSERT INTO t SELECT i, i FROM generate_series(1, 3000) i").await?;
    let job = value(&client, "BACKUP TABLE t INTO 'file:///b' WITH detached").await?;
    let status = format!("SELECT status, running_status FROM [SHOW JOBS] WHERE job_id = {job}");
    let waiting = "running waiting for a transaction that was open when the backup began";
    wait_for_rows(&client, &status, waiting).await?;
    run(&client, &format!("PAUSE JOB {job}")).await?;
    run(&gateway, "COMMIT").await?;
    cluster.node(2)?.kill();

    let after_end = value(&client, "SELECT cluster_logical_timestamp()").await?;
    for table in ["t", "unprotected"] {
        cluster.node(1)?.execute_retrying(&format!("UPDATE {table} SET v = 1 WHERE k = 0")).await?;
    }
    let old = |table| format!("SELECT v FROM {table} AS OF SYSTEM TIME {after_end} WHERE k = 0");
    until("the other table is collected", async || {
        let error = rows(&client, &old("unprotected")).await.err();
        Ok(error.filter(|it| format!("{it:?}").contains("threshold")))
    })
    .await?;
    ensure!(rows(&client, &old("t")).await? == ["0"]);
    let intents = "SELECT sum((span_stats->>'intent_count')::INT8) > 0 \
                   FROM [SHOW RANGES FROM TABLE t WITH DETAILS]";
    ensure!(rows(&client, intents).await? == ["t"], "the test needs unresolved intents");

    run(&client, &format!("RESUME JOB {job}")).await?;
    wait_for_rows(&client, &status, "succeeded NULL").await?;
    until("the table is collected", async || Ok(rows(&client, &old("t")).await.err())).await?;
    Ok(())
}
