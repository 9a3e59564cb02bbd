//! Garbage collection under a hot row, and the disk space reclaimed after a table is removed.

use std::path::Path;
use std::time::Duration;
use std::{fmt, fs};

use anyhow::{Result, ensure};
use clap::ValueEnum;
use crdb_workload::process::TestCluster;
use futures::future::try_join_all;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::data;

/// The number of sessions that update the hot row, so that one is always waiting for the lock.
const WRITERS: usize = 4;
/// The pause between updates in the session that measures latency during a removal.
const PROBE_PAUSE: Duration = Duration::from_millis(20);
/// The time after the TTL for which a removal is watched.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(120);
const WATCH_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Suite garbage")]
pub(crate) struct Options {
    /// The parts to run, each on a cluster of its own
    #[arg(long, value_delimiter = ',', default_value = "hot-row,drop")]
    parts: Vec<Part>,
    /// gc.ttlseconds of the table
    #[arg(long, default_value_t = 60)]
    ttl: u64,
    /// Duration of the hot-row part, in seconds
    #[arg(long, default_value_t = 900)]
    seconds: u64,
    /// Seconds between report lines in the hot-row part
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    every: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// One row is updated as fast as possible
    HotRow,
    /// The table is loaded and dropped
    Drop,
    /// The table is loaded and truncated
    Truncate,
    /// The table is loaded and all its rows are deleted
    Delete,
}

pub(crate) async fn run(rows: i64, options: &Options) -> Result<()> {
    for part in &options.parts {
        let mut cluster = TestCluster::start(3).await?;
        cluster.wait_replicated(3).await?;
        let client = cluster.node(1)?.connect().await?;
        client.batch_execute("CREATE TABLE hot (k INT PRIMARY KEY, n INT)").await?;
        client.batch_execute("INSERT INTO hot VALUES (1, 0)").await?;
        client.batch_execute(data::CREATE).await?;
        for table in ["hot", "data"] {
            let zone = format!("CONFIGURE ZONE USING gc.ttlseconds = {}", options.ttl);
            client.batch_execute(&format!("ALTER TABLE {table} {zone}")).await?;
        }
        let removal = match part {
            Part::HotRow => {
                hot_row(&mut cluster, &client, options).await?;
                continue;
            }
            Part::Drop => "DROP TABLE data",
            Part::Truncate => "TRUNCATE data",
            Part::Delete => "DELETE FROM data WHERE n >= 0",
        };
        remove(&cluster, &client, rows, removal, Duration::from_secs(options.ttl)).await?;
    }
    Ok(())
}

async fn hot_row(cluster: &mut TestCluster, client: &Client, options: &Options) -> Result<()> {
    let mut writers = Vec::new();
    for _ in 0..WRITERS {
        writers.push(cluster.node(1)?.connect().await?);
    }
    println!("One row, {WRITERS} sessions, gc.ttlseconds = {}", options.ttl);
    println!("     s  updates/s  versions  range MiB  disk MiB  {}", Latencies::HEADER);
    let (interval, mut updates) = (Duration::from_secs(options.every), 0);
    for line in 1..=options.seconds.div_ceil(options.every) {
        let seen = writers.iter().map(|writer| update(writer, interval, Duration::ZERO));
        let seen = Latencies::new(try_join_all(seen).await?.concat());
        updates += seen.0.len();
        let size = "SELECT sum((span_stats->>'val_count')::INT8)::INT8,
                           sum((span_stats->>'val_bytes')::INT8)::INT8
                    FROM [SHOW RANGES FROM TABLE hot WITH DETAILS]";
        let size = client.query_one(size, &[]).await?;
        let (versions, bytes): (i64, i64) = (size.try_get(0)?, size.try_get(1)?);
        let (second, rate) = (line * options.every, seen.0.len() as u64 / options.every);
        let (range, disk) = (mib(bytes.try_into()?), mib(disk_bytes(cluster)));
        println!("{second:>6} {rate:>10} {versions:>9} {range:>10.1} {disk:>9.0}  {seen}");
    }
    let n: i64 = client.query_one("SELECT n::INT8 FROM hot", &[]).await?.try_get(0)?;
    ensure!(usize::try_from(n)? == updates, "the row counts {n} of {updates} updates");
    Ok(())
}

/// Loads the table, runs `removal`, and watches the disks while another table is updated.
async fn remove(
    cluster: &TestCluster,
    client: &Client,
    rows: i64,
    removal: &str,
    ttl: Duration,
) -> Result<()> {
    let empty = disk_bytes(cluster);
    data::copy(client, 0..rows).await?;
    data::check(client, rows, 0).await?;
    let loaded = disk_bytes(cluster);
    // The disks also hold the load's logs and intents. They must be reclaimed too, but do not count
    // as the table.
    let copies = u64::try_from(rows * data::VALUE_BYTES)? * cluster.nodes.len() as u64;
    let table = loaded.saturating_sub(empty).clamp(1, copies.max(1));
    let began = Instant::now();
    client.batch_execute(removal).await?;
    let (took, removed) = (began.elapsed().as_secs_f64(), Instant::now());
    let [before, after, size] = [empty, loaded, table].map(mib);
    println!("Three stores: {before:.0} MiB empty, {after:.0} MiB loaded, {size:.0} MiB the table");
    println!("{removal}: {took:.1} s, gc.ttlseconds = {}", ttl.as_secs());
    println!("s after TTL  disk MiB  % returned  {}", Latencies::HEADER);
    while removed.elapsed() < ttl + OBSERVATION_PERIOD {
        let interval =
            WATCH_INTERVAL.min((ttl + OBSERVATION_PERIOD).saturating_sub(removed.elapsed()));
        let seen = Latencies::new(update(client, interval, PROBE_PAUSE).await?);
        let (second, disk) =
            (removed.elapsed().as_secs_f64() - ttl.as_secs_f64(), disk_bytes(cluster));
        let returned = 100.0 * (1.0 - mib(disk.saturating_sub(empty)) / size).max(0.0);
        println!("{second:>11.0} {:>9.0} {returned:>11.0}  {seen}", mib(disk));
    }
    Ok(())
}

/// Updates the hot row for `duration`; returns the latency of each update.
async fn update(client: &Client, duration: Duration, pause: Duration) -> Result<Vec<Duration>> {
    let statement = client.prepare("UPDATE hot SET n = n + 1 WHERE k = 1").await?;
    let (end, mut latencies) = (Instant::now() + duration, Vec::new());
    while Instant::now() < end {
        let began = Instant::now();
        client.execute(&statement, &[]).await?;
        latencies.push(began.elapsed());
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
    Ok(latencies)
}

/// Latencies in ascending order.
struct Latencies(Vec<Duration>);

impl Latencies {
    const HEADER: &str = "p50 ms  p99 ms  max ms";

    fn new(mut latencies: Vec<Duration>) -> Self {
        latencies.sort_unstable();
        Self(latencies)
    }
}

impl fmt::Display for Latencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, max] = [50, 99, 100].map(|percent| {
            let latency = self.0.get(self.0.len().saturating_sub(1) * percent / 100);
            latency.map_or(0.0, |latency| latency.as_secs_f64() * 1e3)
        });
        write!(f, "{p50:>6.1} {p99:>7.1} {max:>7.1}")
    }
}

fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Returns the total file size of all stores. Space preallocated for the write-ahead log is
/// excluded, because it varies and would hide the remains of a table.
fn disk_bytes(cluster: &TestCluster) -> u64 {
    fn file_bytes(path: &Path) -> u64 {
        // Files may be created and deleted during the walk.
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        let own = fs::metadata(path).map_or(0, |file| file.len());
        own + entries.map(|entry| file_bytes(&entry.path())).sum::<u64>()
    }
    cluster.nodes.iter().map(|node| file_bytes(&node.store.join("db"))).sum()
}
