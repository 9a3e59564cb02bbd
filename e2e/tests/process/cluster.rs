//! Real `crdb` processes in a temporary directory, killed when the test lets go of them.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
pub(crate) use crdb_workload::process::{Node, PATIENCE, TestCluster, binary, connect, within};
use tokio::time::Instant;
use tokio_postgres::{Client, SimpleQueryMessage};

/// The rows of an answer, columns joined by spaces.
pub(crate) async fn rows(client: &Client, sql: &str) -> Result<Vec<String>> {
    let answer = within(client.simple_query(sql)).await.with_context(|| sql.to_owned())?;
    let row = |message| match message {
        SimpleQueryMessage::Row(row) => {
            let columns = (0..row.len()).map(|n| row.get(n).unwrap_or("NULL"));
            Some(columns.collect::<Vec<_>>().join(" "))
        }
        _ => None,
    };
    Ok(answer.into_iter().filter_map(row).collect())
}

/// Looks until `check` finds something; `what` did not come about if that takes too long.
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
