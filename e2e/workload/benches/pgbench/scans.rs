//! Times loads and scans of one table with rows of 100 bytes, beside one PostgreSQL process.

use std::io::{Cursor, Write as _};
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::SinkExt as _;
use tokio::time::Instant;
use tokio_postgres::Client;

use crate::server::{Gateways, Servers};
use crate::timing::median;

/// The number of timed runs of each query, of which the median is reported.
const RUNS: usize = 9;
/// The time that a load is given to finish its work in the background.
const SETTLE: Duration = Duration::from_secs(20);

const QUERIES: &[(&str, &str)] = &[
    ("count(*)", "SELECT count(*) FROM scanned"),
    ("LIKE", "SELECT count(*) FROM scanned WHERE v LIKE '%abcd%'"),
    ("GROUP BY", "SELECT g, count(*), sum(k) FROM scanned GROUP BY g ORDER BY g"),
    ("count(DISTINCT ...)", "SELECT count(DISTINCT g) FROM scanned"),
];

/// Prints the table. Each of our times is followed by its multiple of PostgreSQL's.
pub(crate) async fn all(ours: &Servers, theirs: &Servers, rows: u32) -> Result<()> {
    let port = |servers: &Servers, nth| servers.ports(Gateways::Spread).get(nth).copied();
    let (postgres, _a) = theirs.connect(port(theirs, 0).context("no primary")?).await?;
    let (local, _b) = ours.connect(port(ours, 0).context("no first node")?).await?;
    let (remote, _c) = ours.connect(port(ours, 1).context("no second node")?).await?;
    postgres.batch_execute("SET max_parallel_workers_per_gather = 0").await?;
    let columns = ["PostgreSQL", "leaseholder", "no pushdown", "remote gateway", "no pushdown"];
    println!("{:<20}{}", "ms", columns.map(|column| format!("{column:>16}")).concat());
    let [peer, own] = [load(theirs, &postgres, rows).await?, load(ours, &local, rows).await?];
    for ((name, peer), own) in ["COPY", "INSERT ... SELECT"].iter().zip(peer).zip(own) {
        print_row(name, peer, &[own]);
    }
    postgres.batch_execute("VACUUM ANALYZE").await?;
    ours.gather_leases_of(&["scanned".to_owned()]).await?;
    for (name, sql) in QUERIES {
        let (peer, expected) = median(&postgres, sql, RUNS).await?;
        let mut times = Vec::new();
        for (client, pushdown) in
            [(&local, "on"), (&local, "off"), (&remote, "on"), (&remote, "off")]
        {
            client.batch_execute(&format!("SET enable_scan_pushdown = {pushdown}")).await?;
            let (time, found) = median(client, sql, RUNS).await?;
            ensure!(found == expected, "{sql} returned {found:?}, not {expected:?}");
            times.push(time);
        }
        print_row(name, peer, &times);
    }
    Ok(())
}

fn print_row(name: &str, peer: Duration, times: &[Duration]) {
    let millis = |time: &Duration| time.as_secs_f64() * 1000.0;
    let cell = |time| format!("{:>9.0} {:>5.2}x", millis(time), time.div_duration_f64(peer));
    println!("{name:<20}{:>16.0}{}", millis(&peer), times.iter().map(cell).collect::<String>());
}

/// Fills one table by COPY and `scanned` by INSERT ... SELECT, and returns both times.
async fn load(servers: &Servers, client: &Client, rows: u32) -> Result<[Duration; 2]> {
    let tables = ["copied", "scanned"].map(str::to_owned);
    for table in &tables {
        let create = format!("CREATE TABLE {table} (k INT8 PRIMARY KEY, g INT8, v TEXT)");
        client.batch_execute(&create).await?;
    }
    servers.gather_leases_of(&tables).await?;
    let began = Instant::now();
    copy(client, rows).await?;
    let copied = began.elapsed();
    tokio::time::sleep(SETTLE).await;
    let began = Instant::now();
    let values = "k, k % 100, repeat(md5(k::TEXT), 3)";
    let insert =
        format!("INSERT INTO scanned SELECT {values} FROM generate_series(1, {rows}) s(k)");
    client.batch_execute(&insert).await?;
    let inserted = began.elapsed();
    tokio::time::sleep(SETTLE).await;
    Ok([copied, inserted])
}

async fn copy(client: &Client, rows: u32) -> Result<()> {
    let mut sink = pin!(client.copy_in("COPY copied FROM STDIN").await?);
    let mut lines = Vec::new();
    for k in 1..=rows {
        let v = u128::from(k).wrapping_mul(u128::MAX / 1_000_003);
        writeln!(lines, "{k}\t{}\t{v:032x}{v:032x}{v:032x}", k % 100)?;
        if lines.len() > 256 << 10 || k == rows {
            sink.send(Cursor::new(std::mem::take(&mut lines))).await?;
        }
    }
    sink.finish().await?;
    Ok(())
}
