//! Helpers for querying and polling the `crdb` processes of a test.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
pub(crate) use crdb_workload::process::{
    Node, PATIENCE, TestCluster, binary, connect, with_timeout,
};
use tokio::time::Instant;
use tokio_postgres::{Client, SimpleQueryMessage};

/// Runs a query and returns its rows, with columns joined by spaces.
pub(crate) async fn rows(client: &Client, sql: &str) -> Result<Vec<String>> {
    let answer = with_timeout(client.simple_query(sql)).await.with_context(|| sql.to_owned())?;
    let row = |message| match message {
        SimpleQueryMessage::Row(row) => {
            let columns = (0..row.len()).map(|n| row.get(n).unwrap_or("NULL"));
            Some(columns.collect::<Vec<_>>().join(" "))
        }
        _ => None,
    };
    Ok(answer.into_iter().filter_map(row).collect())
}

/// Polls until `check` returns a value. An error ends the wait; `what` names the awaited event.
pub(crate) async fn until<T>(
    what: &str,
    mut check: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = check().await? {
            return Ok(found);
        }
        ensure!(Instant::now() < deadline, "{what} did not come about");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
