//! Statements that spill to the disk of a real node.

use anyhow::{Context as _, Result, ensure};
use tokio_postgres::error::SqlState;

use crate::cluster::{Node, until};

const ROW_BYTES: i64 = 1024;

/// Sorts generated rows of `mib` MiB on a node with `memory_mib` of SQL memory, and checks their
/// order. Returns the MiB by which the node's peak resident memory grew.
async fn sort(mib: i64, memory_mib: u64) -> Result<u64> {
    let dir = tempfile::tempdir()?;
    let memory = format!("--max-sql-memory={memory_mib}MiB");
    let mut node = Node::new(dir.path(), "store", "start-single-node", &[&memory])?;
    node.start()?;
    let client = node.connect().await?;
    let (before, count) = (node.take_peak_mib()?, (mib << 20) / ROW_BYTES);
    // The multiplier is odd and the count a power of two, so the keys are a permutation.
    let sql = format!(
        "SELECT count(v) FROM (SELECT k, v, row_number() OVER (ORDER BY k) AS n FROM \
         (SELECT g * 2654435761 % {count} AS k, lpad(g::text, {ROW_BYTES}) AS v \
         FROM generate_series(1, {count}) AS g) AS input) AS sorted WHERE n = k + 1"
    );
    ensure!(client.query_one(&sql, &[]).await?.try_get::<_, i64>(0)? == count);
    let written = node.metric("sql_disk_distsql_spilled_bytes_written").await?;
    ensure!(written >= u64::try_from(mib << 20)?, "{written} bytes were spilled");
    until("the temporary storage is empty", async || {
        Ok((node.metric("sql_disk_distsql_current").await? == 0).then_some(()))
    })
    .await?;
    ensure!(std::fs::read_dir(node.store.join("temp"))?.next().is_none());
    Ok(node.take_peak_mib()?.saturating_sub(before))
}

#[tokio::test]
async fn a_sort_larger_than_memory_spills() -> Result<()> {
    sort(16, 8).await.map(drop)
}

#[tokio::test]
#[ignore = "needs 5 GiB of disk: cargo xtask soak nodes"]
async fn a_sort_of_four_gibibytes_stays_within_the_memory_limit() -> Result<()> {
    let grown = sort(4096, 256).await?;
    ensure!(grown <= 256, "the node grew by {grown} MiB");
    Ok(())
}

#[tokio::test]
async fn the_flag_limits_spilling_or_turns_it_off() -> Result<()> {
    for (limit, code) in [("1MiB", SqlState::DISK_FULL), ("0", SqlState::OUT_OF_MEMORY)] {
        let dir = tempfile::tempdir()?;
        let flags = ["--max-sql-memory=8MiB", &format!("--max-disk-temp-storage={limit}")];
        let mut node = Node::new(dir.path(), "store", "start-single-node", &flags)?;
        node.start()?;
        let sql = "SELECT repeat('x', 100000) FROM generate_series(1, 100) AS g ORDER BY -g";
        let error = node.connect().await?.batch_execute(sql).await.err().context("no error")?;
        ensure!(error.code() == Some(&code), "{limit}: {error:?}");
    }
    Ok(())
}

#[tokio::test]
async fn planning_counts_towards_the_sql_memory() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "store", "start-single-node", &["--max-sql-memory=8MiB"])?;
    node.start()?;
    let client = node.connect().await?;
    let constants = (0..5).map(|n| format!("repeat('x', {})", 10_000_000 + n));
    let sql = format!("SELECT {} LIMIT 0", constants.collect::<Vec<_>>().join(", "));
    let error = client.prepare(&sql).await.err().context("no error")?;
    ensure!(error.code() == Some(&SqlState::OUT_OF_MEMORY), "{error:?}");
    Ok(client.batch_execute("SELECT 1").await?)
}
