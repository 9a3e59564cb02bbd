//! Drivers that check crdb's results, most by doing the same on PostgreSQL.

#![expect(clippy::print_stdout, reason = "the counts are the result of a soak")]

use anyhow::Result;
use crdb_workload::postgres::Postgres;
use crdb_workload::process::Node;

use super::{Database, python_packages};

/// The timeout of a driver in seconds.
const TIMEOUT: u64 = 4 * 3600;

/// Runs a driver for `count` transactions, worlds or rows.
async fn compare(driver: &str, count: u32) -> Result<()> {
    let site = python_packages(driver)?;
    let (mut database, reference) = (Database::start().await?, Postgres::start(0).await?);
    let home = tempfile::tempdir()?;
    let addresses = Vec::from_iter(database.0.nodes.iter().map(Node::address));
    let output = database
        .driver(driver, &site, home.path())?
        .env("ALL_ADDRESSES", addresses.join(","))
        .env("REFERENCE_ADDRESS", format_args!("127.0.0.1:{}", reference.port()))
        .env("SEED", crdb_testkit::seed())
        .env("COUNT", count)
        .seconds(TIMEOUT)
        .output()?;
    println!("{output}");
    Ok(())
}

#[tokio::test]
async fn a_few_ddl_transactions() -> Result<()> {
    compare("ddl_transactions", 15).await
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask soak apps"]
async fn many_ddl_transactions() -> Result<()> {
    compare("ddl_transactions", 1000).await
}

#[tokio::test]
async fn privileges_in_a_few_worlds() -> Result<()> {
    compare("privileges", 2).await
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask soak apps"]
async fn privileges_in_many_worlds() -> Result<()> {
    compare("privileges", 100).await
}

#[tokio::test]
#[ignore = "needs PostgreSQL 15: cargo xtask soak apps"]
async fn functions_operators_and_casts() -> Result<()> {
    compare("functions", 100).await
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask soak apps"]
async fn dialect_suites() -> Result<()> {
    compare("dialect_suites", 0).await
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask soak apps"]
async fn ddl_races() -> Result<()> {
    compare("ddl_races", 200).await
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask soak apps"]
async fn row_locks() -> Result<()> {
    compare("row_locks", 2000).await
}

#[tokio::test]
#[ignore = "takes many minutes: cargo xtask soak apps"]
async fn alter_under_load() -> Result<()> {
    compare("alter_under_load", 1_000_000).await
}
