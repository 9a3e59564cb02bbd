//! The timing of one query.

use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::Instant;
use tokio_postgres::{Client, SimpleQueryMessage};

/// Returns the median time of a query, and the values of its result.
pub(crate) async fn median(
    client: &Client,
    sql: &str,
    runs: usize,
) -> Result<(Duration, Vec<String>)> {
    let mut values = Vec::new();
    for message in client.simple_query(sql).await.with_context(|| sql.to_owned())? {
        if let SimpleQueryMessage::Row(row) = message {
            values.extend((0..row.len()).map(|at| row.get(at).unwrap_or("NULL").to_owned()));
        }
    }
    let mut times = Vec::new();
    for _ in 0..runs {
        let began = Instant::now();
        client.simple_query(sql).await?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    Ok((times.get(runs / 2).copied().unwrap_or_default(), values))
}
