//! The latency of statements in a multi-region database, from the farthest region.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::isolated_region;
use crdb_workload::regions::{DATABASE, REGIONS, RegionCluster};
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::loadgen::{Loadgen, url};

const FARTHEST: usize = 2;
const ROUNDS: usize = 15;
const FAILOVERS: usize = 5;
/// The ranges of the table `wide`.
const RANGES: usize = 100;

const SCHEMA: [&str; 9] = [
    "CREATE TABLE plans (id INT PRIMARY KEY, price INT) LOCALITY GLOBAL",
    "CREATE TABLE users (id UUID PRIMARY KEY DEFAULT gen_random_uuid(), email TEXT UNIQUE, \
     visits INT, UNIQUE (crdb_region, id)) LOCALITY REGIONAL BY ROW",
    "CREATE TABLE orders (id UUID PRIMARY KEY DEFAULT gen_random_uuid(), \
     plan INT REFERENCES plans, buyer UUID REFERENCES users (id)) LOCALITY REGIONAL BY ROW",
    "CREATE TABLE ledger (id INT PRIMARY KEY, total INT)",
    "CREATE TABLE wide (id INT PRIMARY KEY, total INT) LOCALITY REGIONAL BY TABLE IN west",
    "INSERT INTO plans VALUES (0, 0), (1, 0)",
    "INSERT INTO users (id, email, visits, crdb_region) \
     VALUES ('00000000-0000-4000-8000-000000000001', 'first', 0, 'europe')",
    "INSERT INTO ledger VALUES (0, 0)",
    "INSERT INTO wide SELECT g, 0 FROM generate_series(1, 100) AS g",
];

/// The statements, in which `#` is the number of the round.
const STATEMENTS: [(&str, &str); 12] = [
    ("insert, GLOBAL parent", "INSERT INTO orders (plan) VALUES (0)"),
    (
        "insert, local parent",
        "INSERT INTO orders (buyer) VALUES ('00000000-0000-4000-8000-000000000001')",
    ),
    ("read by a unique value", "SELECT * FROM users WHERE email = 'first'"),
    ("update by a unique value", "UPDATE users SET visits = visits + 1 WHERE email = 'first'"),
    ("insert with a unique value", "INSERT INTO users (email) VALUES ('user#')"),
    (
        "insert with two unique values",
        "INSERT INTO users (id, email) VALUES (md5('#')::UUID, 'other#')",
    ),
    ("read of a GLOBAL table", "SELECT * FROM plans WHERE id = 0"),
    (
        "bounded-staleness read",
        "SELECT * FROM ledger AS OF SYSTEM TIME with_max_staleness('10s', true) WHERE id = 0",
    ),
    ("insert into a GLOBAL table", "INSERT INTO plans VALUES (# + 100, 0)"),
    ("update of a GLOBAL table", "UPDATE plans SET price = price + 1 WHERE id = 1"),
    ("update of 100 ranges", "UPDATE wide SET total = total + 1"),
    ("read in the primary region", "SELECT * FROM ledger WHERE id = 0"),
];

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Suites regions, regions-tpcc and isolated-region")]
pub(crate) struct MultiRegionOptions {
    /// The nodes' --max-offset, on which the writes of GLOBAL tables depend
    #[arg(long, default_value = "500ms")]
    max_offset: String,
    /// Time for which a region is cut off
    #[arg(long, default_value_t = 600)]
    isolated_seconds: u64,
}

async fn start(options: &MultiRegionOptions) -> Result<RegionCluster> {
    RegionCluster::start(&[format!("--max-offset={}", options.max_offset)]).await
}

/// Returns the median time of a statement in the given rounds.
async fn median(client: &Client, statement: &str, rounds: Range<usize>) -> Result<Duration> {
    let mut times = Vec::new();
    for round in rounds {
        let began = Instant::now();
        let text = statement.replace('#', &round.to_string());
        client.batch_execute(&text).await.context(text)?;
        times.push(began.elapsed());
        // Lets the last statement's intents be resolved.
        sleep(Duration::from_millis(400)).await;
    }
    times.sort();
    times.get(times.len() / 2).copied().context("no rounds")
}

/// Prints each statement's median, and the part of it that is spent on links between regions. That
/// part is twice what the statement saves when the distances are halved.
async fn measure(cluster: &RegionCluster, client: &Client, all: &[(&str, &str)]) -> Result<()> {
    for (name, statement) in all {
        cluster.scale_distances(0.5);
        let near = median(client, statement, 0..ROUNDS).await?;
        cluster.add_distances();
        let far = median(client, statement, ROUNDS..2 * ROUNDS).await?;
        println!("{name:<36} {far:>8.1?}, on links {:>8.1?}", far.saturating_sub(near) * 2);
    }
    Ok(())
}

/// Cuts the primary region off, and returns the time until a write succeeds.
async fn fail_over(cluster: &RegionCluster, client: &Client) -> Result<Duration> {
    cluster.isolate(0);
    let (began, poll) = (Instant::now(), Timeout::Medium.poll("a write succeeds"));
    while let Err(error) = client.batch_execute("UPSERT INTO ledger VALUES (1, 1)").await {
        poll.retry(error).await?;
    }
    let elapsed = began.elapsed();
    cluster.0.links().heal();
    let poll = Timeout::Long.poll("the lease returns to the primary region");
    let query = "SELECT lease_holder_locality FROM [SHOW RANGES FROM TABLE ledger WITH DETAILS]";
    while !client.query_one(query, &[]).await?.try_get::<_, &str>(0)?.contains(REGIONS[0]) {
        poll.retry("it is elsewhere").await?;
    }
    cluster.wait_for_placement().await?;
    sleep(Duration::from_secs(10)).await;
    Ok(elapsed)
}

pub(crate) async fn latency(options: &MultiRegionOptions) -> Result<()> {
    let cluster = start(options).await?;
    let client = cluster.connect(FARTHEST).await?;
    let split = format!("ALTER TABLE wide SPLIT AT SELECT generate_series(2, {RANGES})");
    for statement in SCHEMA.into_iter().chain([split.as_str()]) {
        client.batch_execute(statement).await.context(statement.to_owned())?;
    }
    cluster.wait_for_placement().await?;
    cluster.add_distances();
    sleep(Duration::from_secs(5)).await;
    println!("round trips from the client's region: 90 ms to the primary one, 150 ms to the other");
    measure(&cluster, &client, &STATEMENTS).await?;
    client.batch_execute("DROP TABLE wide").await?;
    client.batch_execute(&format!("ALTER DATABASE {DATABASE} SURVIVE REGION FAILURE")).await?;
    cluster.wait_for_placement().await?;
    let local = "UPDATE users SET visits = visits + 1 WHERE email = 'first'";
    measure(&cluster, &client, &[("update under SURVIVE REGION FAILURE", local)]).await?;
    for _ in 0..FAILOVERS {
        let elapsed = fail_over(&cluster, &client).await?;
        println!("{:<36} {elapsed:>8.3?}", "write after the primary is cut off");
    }
    Ok(())
}

pub(crate) async fn isolated(options: &MultiRegionOptions) -> Result<()> {
    let mut cluster = start(options).await?;
    cluster.add_distances();
    let duration = Duration::from_secs(options.isolated_seconds);
    println!("{}", isolated_region::run(&mut cluster, duration, crdb_testkit::seed()).await?);
    Ok(())
}

pub(crate) async fn tpcc(client: &Loadgen, options: &MultiRegionOptions) -> Result<()> {
    for goal in ["zone", "region"] {
        let mut cluster = start(options).await?;
        let urls = (0..REGIONS.len()).map(|it| Ok(url(cluster.gateway(it)?, "tpcc")));
        let urls: Vec<String> = urls.collect::<Result<_>>()?;
        let (first, regions) = (urls.first().context("no nodes")?, REGIONS.join(","));
        let flags = format!("--warehouses=6 --scale-down=30 --survival-goal={goal}");
        client.command(&format!("init tpcc {flags} --regions={regions} {first}")).await?;
        cluster.wait_for_placement().await?;
        cluster.add_distances();
        let run = async |at: usize| {
            let (region, url) = REGIONS.iter().zip(&urls).nth(at).context("no such region")?;
            let line = format!(
                "run tpcc --region={region} --wait=false --concurrency=2 --max-rate=5 \
                 --tolerate-errors --duration={}s {url}",
                client.run_seconds
            );
            anyhow::Ok(format!("{region}:\n{}", client.command(&line).await?))
        };
        let (east, west, europe) = tokio::try_join!(run(0), run(1), run(2))?;
        println!("{goal} survival\n{east}{west}{europe}");
        if goal == "region" {
            let lose = async {
                sleep(Duration::from_secs(client.run_seconds) / 3).await;
                cluster.isolate(0);
                anyhow::Ok(())
            };
            let (west, europe, ()) = tokio::try_join!(run(1), run(2), lose)?;
            println!("the primary region is lost after a third of the run\n{west}{europe}");
            cluster.0.links().heal();
        }
        client.command(&format!("check tpcc {}", urls.last().context("no nodes")?)).await?;
        let crashes = cluster.0.crashes();
        ensure!(crashes.is_empty(), "{}", crashes.join("\n"));
    }
    Ok(())
}
