//! The effect of long statements on concurrent short ones, and the cost of a large result at a
//! remote gateway.
//!
//! Each short statement is sent by a new `psql`, as a user would try it. The long ones keep their
//! sessions, because six `psql` loops alone would use both cores of a small machine.

use std::io::Cursor;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crdb_workload::nemesis::{ranges_of, relocate};
use crdb_workload::process::{Node, TestCluster};
use futures::future::try_join_all;
use futures::{SinkExt as _, TryStreamExt as _};
use tokio::process::Command;
use tokio::time::{Instant, sleep};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

/// The time for which the short statement is repeated under each load.
const WINDOW: Duration = Duration::from_secs(5);
const TIME_LIMIT: Duration = Duration::from_secs(3);
const SHORT: &str = "UPDATE one SET v = v + 1 WHERE k = 1";
const FAT_ROWS: i64 = 600;
const FAT_BYTES: i64 = 200_000;
/// A query that runs for minutes without producing a row.
const ENDLESS: &str = "SELECT count(*) FROM ft a JOIN ft b ON a.b = b.b WHERE EXISTS (
    SELECT 1 FROM ft c WHERE b.b % 100 = c.b % 100
    AND NOT EXISTS (SELECT 1 FROM ft d WHERE a.b = d.b))";

#[derive(Clone, Copy)]
enum Load {
    Statement(&'static str),
    /// COPY of a million rows.
    Copy,
    /// A result of 2 GiB for a client that reads 10 MB per second.
    SlowClient,
}

const LOADS: [(&str, usize, Load); 7] = [
    ("nothing", 0, Load::Copy),
    ("six scans", 6, Load::Statement("SELECT count(*) FROM big WHERE v LIKE '%y%'")),
    ("six lists of ranges", 6, Load::Statement("SELECT * FROM crdb_internal.ranges")),
    ("a cross join", 1, Load::Statement("SELECT count(*) FROM ft a, ft b, ft c, ft d, ft e, ft f")),
    ("twenty subqueries", 20, Load::Statement(ENDLESS)),
    ("a slow client", 1, Load::SlowClient),
    ("a COPY", 1, Load::Copy),
];

pub(crate) async fn run() -> Result<()> {
    let cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let [near, far, _] = cluster.nodes.as_slice() else { bail!("three nodes were started") };
    fill(near).await?;
    large_result(near, far).await?;
    for sessions in [1, 20] {
        stop_endless(near, sessions).await?;
    }
    println!("{:<24} {:>9} {:>7} {:>15}", "an UPDATE during", "median ms", "max ms", "times alone");
    let mut alone = None;
    for (name, sessions, load) in LOADS {
        let times = latencies_under(near, sessions, load).await.context(name)?;
        let (median, max) = (median_ms(&times), times.iter().max().map_or(0, Duration::as_millis));
        let ratio = median / *alone.get_or_insert(median);
        println!("{name:<24} {median:>9.0} {max:>7} {ratio:>15.1}");
    }
    let lapse = |node: &Node| node.log_line_with("lapsed").or(node.log_line_with("stepping down"));
    let lapse = cluster.nodes.iter().find_map(lapse);
    println!("{}", lapse.as_deref().unwrap_or("no lease and no liveness record lapsed"));
    Ok(())
}

/// Creates the tables and moves their leases to node 1.
async fn fill(node: &Node) -> Result<()> {
    let client = node.connect().await?;
    let mut statements = vec![
        "CREATE TABLE one (k INT PRIMARY KEY, v INT)".to_owned(),
        "CREATE TABLE ft (a INT PRIMARY KEY, b INT)".to_owned(),
        "CREATE TABLE big (k INT PRIMARY KEY, v STRING)".to_owned(),
        "CREATE TABLE fat (k INT PRIMARY KEY, v STRING)".to_owned(),
        "CREATE TABLE copied (k INT, v STRING)".to_owned(),
        "INSERT INTO one VALUES (1, 0)".to_owned(),
        "INSERT INTO ft SELECT i, i FROM generate_series(1, 10000) i".to_owned(),
    ];
    let mut insert = |table: &str, value: &str, rows: i64| {
        statements.extend((0..20).map(|part| {
            let (first, last) = (rows * part / 20, rows * (part + 1) / 20 - 1);
            format!("INSERT INTO {table} SELECT i, {value} FROM generate_series({first}, {last}) i")
        }));
    };
    insert("big", "repeat('x', 68) || md5(i::TEXT)", 1_000_000);
    insert("fat", &format!("repeat('f', {FAT_BYTES})"), FAT_ROWS);
    for statement in statements {
        client.batch_execute(&statement).await.context(statement)?;
    }
    for table in ["one", "ft", "big", "fat", "copied"] {
        for (range, _) in ranges_of(node.port, table).await? {
            relocate(node.port, &range, 1).await?;
        }
    }
    Ok(())
}

/// Reads 120 MB by key, alternately at the leaseholder and at another gateway.
async fn large_result(near: &Node, far: &Node) -> Result<()> {
    let keys: Vec<String> = (0..FAT_ROWS).map(|key| key.to_string()).collect();
    let sql = format!("SELECT count(*), sum(length(v)) FROM fat WHERE k IN ({})", keys.join(", "));
    let expected = format!("{FAT_ROWS}|{}\n", FAT_ROWS * FAT_BYTES);
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..15 {
        for (node, times) in [near, far].into_iter().zip(&mut times) {
            times.push(psql(node, &sql, &expected).await?);
        }
    }
    let [near, far] = times.map(|times| median_ms(&times));
    let ratio = far / near;
    println!(
        "a large result: {near:.0} ms at the leaseholder, {far:.0} ms elsewhere, {ratio:.2} times"
    );
    Ok(())
}

/// Measures how quickly CPU-bound statements react to a timeout and to a cancel request.
async fn stop_endless(node: &Node, sessions: usize) -> Result<()> {
    let late = async |cancels: bool| -> Result<Duration> {
        let client = node.connect().await?;
        let limit = if cancels { 0 } else { TIME_LIMIT.as_millis() };
        client.batch_execute(&format!("SET statement_timeout = {limit}")).await?;
        let due = Instant::now() + TIME_LIMIT;
        let (ended, cancelled) = tokio::join!(client.batch_execute(ENDLESS), async {
            tokio::time::sleep_until(due).await;
            if cancels { client.cancel_token().cancel_query(NoTls).await } else { Ok(()) }
        });
        cancelled?;
        let state = ended.as_ref().err().and_then(tokio_postgres::Error::code);
        ensure!(state == Some(&SqlState::QUERY_CANCELED), "the statement ended with {ended:?}");
        Ok(due.elapsed())
    };
    for (what, cancels) in [("the time limit", false), ("a cancel request", true)] {
        let latest = try_join_all((0..sessions).map(|_| late(cancels))).await?.into_iter().max();
        println!(
            "{sessions} endless statements see {what} within {:.0?}",
            latest.unwrap_or_default()
        );
    }
    Ok(())
}

/// Returns the latencies of the short statement while `sessions` sessions repeat `load`.
async fn latencies_under(node: &Node, sessions: usize, load: Load) -> Result<Vec<Duration>> {
    let clients = try_join_all((0..sessions).map(|_| node.connect())).await?;
    let short = async {
        let (began, mut times) = (Instant::now(), Vec::new());
        while began.elapsed() < WINDOW {
            times.push(psql(node, SHORT, "").await?);
        }
        Ok(times)
    };
    let times = tokio::select! {
        times = short => times,
        Err(error) = try_join_all(clients.iter().map(|client| repeat(client, load))) => Err(error),
    };
    for client in &clients {
        client.cancel_token().cancel_query(NoTls).await?;
    }
    times
}

/// Repeats `load` until it fails.
async fn repeat(client: &Client, load: Load) -> Result<()> {
    loop {
        match load {
            Load::Statement(sql) => client.batch_execute(sql).await?,
            Load::Copy => {
                let mut sink = pin!(client.copy_in("COPY copied FROM STDIN").await?);
                for _ in 0..1_000 {
                    sink.send(Cursor::new("1\tsome text\n".repeat(1_000))).await?;
                }
                sink.finish().await?;
            }
            Load::SlowClient => {
                let sql = "SELECT v FROM fat, generate_series(1, 18)";
                let mut rows = pin!(client.simple_query_raw(sql).await?);
                while rows.try_next().await?.is_some() {
                    sleep(Duration::from_millis(20)).await;
                }
            }
        }
    }
}

/// Returns the wall time of one `psql` run, which must print `expected`.
async fn psql(node: &Node, sql: &str, expected: &str) -> Result<Duration> {
    let url = format!("postgresql://root@{}/defaultdb?sslmode=disable", node.address());
    let began = Instant::now();
    let mut command = Command::new("psql");
    command.args(["-XqAt", &url, "-c", sql]).stdin(Stdio::null());
    let output = command.output().await.context("run psql")?;
    ensure!(output.status.success() && output.stdout == expected.as_bytes(), "psql: {output:?}");
    Ok(began.elapsed())
}

fn median_ms(times: &[Duration]) -> f64 {
    let mut sorted = times.to_vec();
    sorted.sort();
    sorted.get(sorted.len() / 2).map_or(f64::NAN, |median| median.as_secs_f64() * 1e3)
}
