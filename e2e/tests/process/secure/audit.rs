//! The files of the audit log.

use std::fs;

use anyhow::{Result, ensure};
use crdb_workload::security::{HOST, TestCa};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::single_node;
use crate::cluster::{Node, rows, until};

const REFUSALS: usize = 300;

/// Waits until a file has `count` records of a type, and returns all of its records.
async fn records(node: &Node, file: &str, event_type: &str, count: usize) -> Result<Vec<Value>> {
    until(&format!("{file} has {count} of {event_type}"), async || {
        let text = fs::read(node.store.join("logs").join(file))?;
        let lines = text.split_inclusive(|it| *it == b'\n').filter(|it| it.ends_with(b"\n"));
        let all = lines.map(serde_json::from_slice).collect::<Result<Vec<Value>, _>>()?;
        let found = all.iter().filter(|it| it["EventType"] == event_type).count();
        Ok((found >= count).then_some(all))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_logins_add_nothing_to_the_file_of_changes() -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let node = single_node(dir.path(), "node", &ca, &[]).await?;
    let root = node.connect().await?;
    rows(&root, "CREATE USER ann").await?;
    let before = records(&node, "crdb-audit.log", "create_role", 1).await?;

    let body = format!("\0\x03\0\0user\0\"}}\n{}\0\0", "\u{10ffff}".repeat(1000));
    let packet = [&u32::try_from(body.len() + 4)?.to_be_bytes(), body.as_bytes()].concat();
    for _ in 0..REFUSALS {
        let mut socket = TcpStream::connect((HOST, node.port)).await?;
        socket.write_all(&packet).await?;
        ensure!(socket.read_u8().await? == b'E', "a login in plain text is refused");
    }
    records(&node, "crdb-audit-refusals.log", "client_authentication_failed", REFUSALS).await?;

    rows(&root, "DROP USER ann").await?;
    let after = records(&node, "crdb-audit.log", "drop_role", 1).await?;
    ensure!(after.starts_with(&before) && after.len() == before.len() + 1, "{after:?}");
    let logged = node.log().matches("client_authentication_failed").count();
    ensure!(logged < REFUSALS, "crdb.log has a line for each refusal");
    Ok(())
}
