//! The cost of CREATE TABLE and of catalog queries as the number of tables grows.

use std::time::Duration;

use anyhow::Result;
use crdb_workload::process::TestCluster;
use tokio::time::Instant;
use tokio_postgres::Client;

/// A schema, and the queries with which ORMs reflect one of its tables.
const REFLECTION: &str = include_str!("../../../../node/sql/testscripts/reflection.sql");
/// The number of times that each statement is measured.
const SAMPLES: usize = 41;

pub(crate) async fn run() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let client = cluster.node(1)?.connect().await?;
    let (queries, schema): (Vec<_>, Vec<_>) =
        REFLECTION.split("\n\n").skip(1).partition(|it| it.starts_with("--"));
    for statement in schema {
        client.batch_execute(statement).await?;
    }
    for numbers in [0..200, 200..2_000] {
        println!("{} tables, median times:", numbers.end);
        let mut times = Vec::new();
        for n in numbers {
            let create = format!(
                "CREATE TABLE t{n} (id INT PRIMARY KEY, a INT UNIQUE, b INT, c TEXT, \
                 INDEX (b), INDEX (c), INDEX (a, b), INDEX (b, c))"
            );
            times.push(time(&client, &create).await?);
        }
        print_median("CREATE TABLE with 5 indexes", times.split_off(times.len() - SAMPLES));
        for query in &queries {
            let mut times = Vec::new();
            for _ in 0..SAMPLES {
                times.push(time(&client, query).await?);
            }
            print_median(
                query.lines().next().unwrap_or_default().trim_matches(['-', ' ', '.']),
                times,
            );
        }
    }
    Ok(())
}

async fn time(client: &Client, sql: &str) -> Result<Duration> {
    let began = Instant::now();
    client.batch_execute(sql).await?;
    Ok(began.elapsed())
}

fn print_median(name: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    println!("{:>9.2} ms  {name}", median.as_secs_f64() * 1e3);
}
