//! Helpers for querying and polling the `crdb` processes of a test.

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
pub(crate) use crdb_workload::process::{Node, TestCluster, binary, connect, with_timeout};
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

/// Polls until `check` returns a value. Unlike with `Poll::until_async`, an error ends the wait.
pub(crate) async fn until<T>(
    condition: &str,
    mut check: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let poll = Timeout::Medium.poll(condition);
    loop {
        match check().await? {
            Some(found) => return Ok(found),
            None => poll.retry("not yet").await?,
        }
    }
}

/// Repeats a query, also after errors, until its rows joined by `; ` are `expected`.
pub(crate) async fn wait_for_rows(client: &Client, sql: &str, expected: &str) -> Result<()> {
    let check = async || {
        let found = rows(client, sql).await?.join("; ");
        ensure!(found == expected, "{found:?}");
        Ok(())
    };
    Ok(Timeout::Medium.poll(format!("{sql} returns {expected:?}")).until_async(check).await?)
}
