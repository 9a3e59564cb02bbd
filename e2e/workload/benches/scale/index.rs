//! The build of a unique index under load, beside PostgreSQL's CREATE INDEX CONCURRENTLY.

use std::time::Duration;

use anyhow::{Result, ensure};
use crdb_workload::frozen_store::answer;
use crdb_workload::postgres::{self, Postgres};
use crdb_workload::process::TestCluster;
use crdb_workload::session::Isolation;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, NoTls};

use crate::data;
use crate::membership::time_until;
use crate::traffic::Traffic;

const CREATE_INDEX: &str = "CREATE UNIQUE INDEX CONCURRENTLY by_n ON data (n, writer)";
const LAST_JOB: &str = "FROM crdb_internal.jobs WHERE description LIKE 'CREATE%by_n%' \
                        ORDER BY created DESC LIMIT 1";
/// The period over which the latency without a build is measured.
const IDLE: Duration = Duration::from_secs(15);
const ROWS_PER_INSERT: i64 = 10_000;

pub(crate) async fn run(rows: i64) -> Result<()> {
    let baseline = on_postgres(rows).await?;
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let client = cluster.node(1)?.connect().await?;
    load(&client, rows).await?;
    // The third node runs the jobs and is killed, so it has no clients.
    let traffic = Traffic::start(&[cluster.node(1)?.port, cluster.node(2)?.port], rows);
    let builder = cluster.node(3)?.connect().await?;
    print_peak_memory(&cluster, "loading")?;
    let time = build("crdb", &builder, &traffic).await?;
    println!("crdb: {:.1} times the time of PostgreSQL", time.div_duration_f64(baseline));
    print_peak_memory(&cluster, "building")?;
    check(&client).await?;

    builder.batch_execute("DROP INDEX by_n").await?;
    traffic.take();
    let began = Instant::now();
    let job_has = async |condition: &str| {
        Ok(answer(&client, &format!("SELECT {condition} {LAST_JOB}")).await? == "t")
    };
    let half = "status = 'running' AND fraction_completed >= 0.5";
    tokio::select! {
        ended = builder.batch_execute(CREATE_INDEX) => anyhow::bail!("too few rows: {ended:?}"),
        reached = time_until("half of the build", async || job_has(half).await) => reached?,
    };
    cluster.node(3)?.kill();
    time_until("the build", async || job_has("finished IS NOT NULL").await).await?;
    let seconds = began.elapsed().as_secs_f64();
    println!("crdb: with its node killed half way, {seconds:.1} s: {}", traffic.take());
    traffic.stop_and_check(&client).await?;
    check(&client).await
}

async fn on_postgres(rows: i64) -> Result<Duration> {
    let (postgres, login) = (Postgres::start(2).await?, postgres::login(Isolation::ReadCommitted));
    let target = format!("host=127.0.0.1 port={} {login}", postgres.port());
    let (client, connection) = tokio_postgres::connect(&target, NoTls).await?;
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);
    load(&client, rows).await?;
    build("PostgreSQL", &client, &Traffic::start_as(&login, &[postgres.port()], rows)).await
}

/// Loads rows of about 100 bytes, in which the order of `n` is unrelated to that of the key.
async fn load(client: &Client, rows: i64) -> Result<()> {
    client.batch_execute(data::CREATE).await?;
    for first in (0..rows).filter(|first| first % ROWS_PER_INSERT == 0) {
        let last = (first + ROWS_PER_INSERT).min(rows) - 1;
        let insert = format!(
            "INSERT INTO data SELECT k, 0, k::INT8 * 48271 % 2147483647, repeat(md5(k::TEXT), 3) \
             FROM generate_series({first}, {last}) k"
        );
        client.batch_execute(&insert).await?;
    }
    Ok(client.batch_execute("ANALYZE data").await?)
}

/// Builds the index, and prints the latency of the traffic before and meanwhile.
async fn build(system: &str, client: &Client, traffic: &Traffic) -> Result<Duration> {
    sleep(IDLE).await;
    println!("{system}: idle: {}", traffic.take());
    let began = Instant::now();
    client.batch_execute(CREATE_INDEX).await?;
    let time = began.elapsed();
    println!("{system}: built in {:.1} s: {}", time.as_secs_f64(), traffic.take());
    Ok(time)
}

fn print_peak_memory(cluster: &TestCluster, activity: &str) -> Result<()> {
    let peaks: Result<Vec<u64>> = cluster.nodes.iter().map(|node| node.take_peak_mib()).collect();
    println!("crdb: peak memory while {activity}: {:?} MiB", peaks?);
    Ok(())
}

/// Compares the index with the table.
async fn check(client: &Client) -> Result<()> {
    let [index, table] = ["by_n", "primary"]
        .map(|index| format!("(SELECT ARRAY[count(*), sum(k + n + writer)] FROM data@{index})"));
    let equal = client.query_one(&format!("SELECT {index} = {table}"), &[]).await?;
    ensure!(equal.try_get::<_, bool>(0)?, "the index differs from its table");
    Ok(())
}
