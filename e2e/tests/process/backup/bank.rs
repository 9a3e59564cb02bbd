//! A bank: its schema, clients that transfer money, and its state at a time.

use std::time::Duration;

use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::cluster::{Node, connect, rows, with_timeout};

const ACCOUNTS: u32 = 200;
/// The pause after a failure, so that a client whose node is down does not spin.
const BACKOFF: Duration = Duration::from_millis(100);
/// Every table that the bank has at some time.
const TABLES: [&str; 7] =
    ["accounts", "transfers", "rates", "branches", "offices", "late", "scans"];

pub(super) async fn create(client: &Client) -> Result<()> {
    for sql in [
        "CREATE DATABASE bank",
        "CREATE TABLE bank.accounts (id INT PRIMARY KEY, balance INT NOT NULL, old TEXT)",
        &format!(
            "INSERT INTO bank.accounts SELECT i, 100, 'o' FROM generate_series(1, {ACCOUNTS}) i"
        ),
        "CREATE TABLE bank.transfers (id SERIAL PRIMARY KEY, source INT, target INT, amount INT)",
        "CREATE TABLE bank.rates (id INT PRIMARY KEY, rate DECIMAL)",
        "INSERT INTO bank.rates VALUES (1, 1.5), (2, 2.25)",
        "CREATE TABLE bank.branches (id INT PRIMARY KEY, name TEXT UNIQUE)",
        "INSERT INTO bank.branches VALUES (1, 'north'), (2, 'south')",
    ] {
        rows(client, sql).await?;
    }
    Ok(())
}

/// Starts a client at each node. They run until the set is dropped.
pub(super) fn start_transfers(nodes: &[Node], rng: &mut StdRng) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for node in nodes {
        let (port, mut rng) = (node.port, StdRng::from_rng(rng));
        clients.spawn(async move {
            loop {
                drop(transfer_until_error(port, &mut rng).await);
                tokio::time::sleep(BACKOFF).await;
            }
        });
    }
    clients
}

async fn transfer_until_error(port: u16, rng: &mut StdRng) -> Result<()> {
    let client = connect(port).await?;
    loop {
        let [source, target, amount] = [ACCOUNTS, ACCOUNTS, 9].map(|max| rng.random_range(1..=max));
        let sql = format!(
            "BEGIN;
             UPDATE bank.accounts SET balance = balance - {amount} WHERE id = {source};
             UPDATE bank.accounts SET balance = balance + {amount} WHERE id = {target};
             INSERT INTO bank.transfers (source, target, amount)
                 VALUES ({source}, {target}, {amount});
             COMMIT"
        );
        with_timeout(client.batch_execute(&sql)).await?;
    }
}

/// The rows of each table, or `None` if it does not exist. `clause` follows the table's name.
pub(super) async fn state(
    client: &Client,
    database: &str,
    clause: &str,
) -> Result<Vec<(&'static str, Option<Vec<String>>)>> {
    let total = format!("SELECT sum(balance) FROM {database}.accounts {clause}");
    let total = rows(client, &total).await?;
    ensure!(total == [(ACCOUNTS * 100).to_string()], "{database} {clause} holds {total:?}");
    let mut tables = Vec::new();
    for table in TABLES {
        let sql = format!("SELECT * FROM {database}.{table} {clause} ORDER BY id");
        let is_undefined = |error: &anyhow::Error| {
            let code = error.downcast_ref().and_then(tokio_postgres::Error::code);
            code == Some(&SqlState::UNDEFINED_TABLE)
        };
        match rows(client, &sql).await {
            Err(error) if is_undefined(&error) => tables.push((table, None)),
            found => tables.push((table, Some(found?))),
        }
    }
    Ok(tables)
}
