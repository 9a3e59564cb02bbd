//! The table that all suites use: incompressible rows of 4 KiB.

use std::io::{Cursor, Write as _};
use std::ops::Range;
use std::pin::pin;
use std::sync::LazyLock;

use anyhow::{Result, ensure};
use futures::SinkExt as _;
use rand::distr::Alphanumeric;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio_postgres::Client;

pub(crate) const VALUE_BYTES: i64 = 4096;

/// Loaded rows have `writer` 0. Each statement of the background traffic writes a unique number
/// there.
pub(crate) const CREATE: &str =
    "CREATE TABLE data (k INT, writer INT, n INT, v TEXT, PRIMARY KEY (k, writer))";

/// The bytes that values cycle through. They repeat too far apart for a compressor to notice.
static VALUES: LazyLock<Vec<u8>> =
    LazyLock::new(|| StdRng::seed_from_u64(0).sample_iter(Alphanumeric).take(2 << 20).collect());

/// Loads the rows with these keys in one COPY, with `n` equal to the key.
pub(crate) async fn copy(client: &Client, keys: Range<i64>) -> Result<()> {
    copy_values(client, "COPY data FROM STDIN", keys, VALUE_BYTES, |k| format!("{k}\t0\t{k}")).await
}

/// Runs a COPY with a line for each key: its `columns`, and then a value of `value_bytes`.
pub(crate) async fn copy_values(
    client: &Client,
    statement: &str,
    keys: Range<i64>,
    value_bytes: i64,
    columns: impl Fn(i64) -> String,
) -> Result<()> {
    let mut sink = pin!(client.copy_in(statement).await?);
    let mut lines = Vec::new();
    for (k, value) in keys.zip(VALUES.chunks_exact(usize::try_from(value_bytes)?).cycle()) {
        write!(lines, "{}\t", columns(k))?;
        lines.extend_from_slice(value);
        lines.push(b'\n');
        if lines.len() > 256 << 10 {
            sink.send(Cursor::new(std::mem::take(&mut lines))).await?;
        }
    }
    sink.send(Cursor::new(lines)).await?;
    sink.finish().await?;
    Ok(())
}

/// Checks the count and sums, given that `rows` rows were loaded and `added` was added to each `n`.
pub(crate) async fn check(client: &Client, rows: i64, added: i64) -> Result<()> {
    let sums = "SELECT count(*), coalesce(sum(n), 0)::INT8, coalesce(sum(length(v)), 0)::INT8
                FROM data WHERE writer = 0";
    let row = client.query_one(sums, &[]).await?;
    let found: [i64; 3] = [row.try_get(0)?, row.try_get(1)?, row.try_get(2)?];
    let expected = [rows, rows * (rows - 1) / 2 + rows * added, rows * VALUE_BYTES];
    ensure!(found == expected, "count and sums are {found:?}, not {expected:?}");
    Ok(())
}

/// Splits the table at these keys.
pub(crate) async fn split(client: &Client, keys: impl Iterator<Item = i64>) -> Result<()> {
    for key in keys {
        client.batch_execute(&format!("ALTER TABLE data SPLIT AT VALUES ({key})")).await?;
    }
    Ok(())
}
