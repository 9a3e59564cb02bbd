//! Times the 22 queries of TPC-H on three nodes, beside one PostgreSQL process, and compares their
//! results. The data and the queries come from the crate `tpchgen`.

use std::fmt::Display;
use std::io::{Cursor, Write as _};
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::SinkExt as _;
use tokio_postgres::Client;
use tpchgen::generators as data;

use crate::server::{Gateways, Servers};
use crate::timing::median;

/// The tables, with an index for each foreign key.
const SCHEMA: &str = include_str!("tpch.sql");
const TABLES: [&str; 8] =
    ["region", "nation", "part", "supplier", "partsupp", "customer", "orders", "lineitem"];
/// The number of timed runs of each query, of which the median is reported.
const RUNS: usize = 5;
/// The time that the load is given to finish its work in the background.
const SETTLE: Duration = Duration::from_secs(30);
/// The relative difference that quotients may have. The systems choose their scales differently.
const TOLERANCE: f64 = 1e-12;

/// The parameters of each query, as in the specification's validation run.
const PARAMETERS: [&str; 22] = [
    "90",
    "15,BRASS,EUROPE",
    "BUILDING,1995-03-15",
    "1993-07-01",
    "ASIA,1994-01-01",
    "1994-01-01,0.06,24",
    "FRANCE,GERMANY",
    "BRAZIL,AMERICA,ECONOMY ANODIZED STEEL",
    "green",
    "1993-10-01",
    "GERMANY,0.0001 / :scale",
    "MAIL,SHIP,1994-01-01",
    "special,requests",
    "1995-09-01",
    "1996-01-01",
    "Brand#45,MEDIUM POLISHED,49,14,23,45,19,3,36,9",
    "Brand#23,MED BOX",
    "300",
    "Brand#12,Brand#23,Brand#34,1,10,20",
    "forest,1994-01-01,CANADA",
    "SAUDI ARABIA",
    "13,31,23,29,30,18,17",
];
/// The queries that return only their first rows.
const LIMITS: [(i32, u32); 5] = [(2, 100), (3, 10), (10, 20), (18, 100), (21, 100)];

/// Returns a query, and the CREATE VIEW that it needs if any.
fn query(number: i32, parameters: &str, scale: f64) -> Result<(Option<String>, String)> {
    let template = tpchgen::q_and_a::queries::query(number).context("no such query")?;
    let mut text = template.replace("day (3)", "day").replace("revenue:s", "revenue");
    for (at, value) in Vec::from_iter(parameters.split(',').enumerate()).into_iter().rev() {
        text = text.replace(&format!(":{}", at + 1), &value.replace(":scale", &scale.to_string()));
    }
    let find = |start| text.split(';').map(str::trim).find(|it| it.starts_with(start));
    let limit = LIMITS.iter().find(|(it, _)| *it == number).map(|(_, it)| format!(" limit {it}"));
    let select = find("select").context("a query has no SELECT")?.to_owned();
    Ok((find("create").map(str::to_owned), select + &limit.unwrap_or_default()))
}

/// Prints the times. Each of ours is followed by its multiple of PostgreSQL's.
pub(crate) async fn all(ours: &Servers, theirs: &Servers, scale: f64) -> Result<()> {
    let port = |servers: &Servers, nth| servers.ports(Gateways::Spread).get(nth).copied();
    let (postgres, _a) = theirs.connect(port(theirs, 0).context("no primary")?).await?;
    let (local, _b) = ours.connect(port(ours, 0).context("no first node")?).await?;
    let (remote, _c) = ours.connect(port(ours, 1).context("no second node")?).await?;
    postgres.batch_execute("SET max_parallel_workers_per_gather = 0; SET jit = off").await?;
    load(&postgres, scale).await.context("load PostgreSQL")?;
    postgres.batch_execute("VACUUM").await?;
    load(&local, scale).await.context("load crdb")?;
    tokio::time::sleep(SETTLE).await;
    println!("{:<8}{:>12}{:>17}{:>17}", "ms", "PostgreSQL", "leaseholder", "remote gateway");
    let mut logarithms = [0.0; 2];
    for (number, parameters) in (1..).zip(PARAMETERS) {
        let (view, sql) = query(number, parameters, scale)?;
        for (view, client) in view.iter().flat_map(|it| [(it, &postgres), (it, &local)]) {
            client.batch_execute(view).await?;
        }
        ours.gather_leases_of(&TABLES.map(str::to_owned)).await?;
        let (peer, expected) = median(&postgres, &sql, RUNS).await?;
        print!("Q{number:<7}{:>12.0}", peer.as_secs_f64() * 1000.0);
        for (client, sum) in [&local, &remote].into_iter().zip(&mut logarithms) {
            let (time, found) = median(client, &sql, RUNS).await?;
            let pairs = || found.iter().zip(&expected);
            let wrong = pairs().find(|(a, b)| !is_same(a, b));
            ensure!(
                found.len() == expected.len() && wrong.is_none(),
                "Q{number} differs: {wrong:?}"
            );
            let ratio = time.div_duration_f64(peer);
            *sum += ratio.ln();
            print!("{:>10.0} {ratio:>5.2}x", time.as_secs_f64() * 1000.0);
        }
        println!();
    }
    let [local, remote] = logarithms.map(|sum| (sum / 22.0).exp());
    println!("{:<20}{local:>16.2}x{remote:>16.2}x", "geometric mean");
    Ok(())
}

fn is_same(a: &str, b: &str) -> bool {
    let is_close = |(a, b): (f64, f64)| (a - b).abs() <= b.abs() * TOLERANCE;
    a == b || a.parse().ok().zip(b.parse().ok()).is_some_and(is_close)
}

async fn load(client: &Client, scale: f64) -> Result<()> {
    for statement in SCHEMA.split(';') {
        client.batch_execute(statement).await.with_context(|| statement.to_owned())?;
    }
    copy(client, "region", data::RegionGenerator::new(scale, 1, 1).iter()).await?;
    copy(client, "nation", data::NationGenerator::new(scale, 1, 1).iter()).await?;
    copy(client, "part", data::PartGenerator::new(scale, 1, 1).iter()).await?;
    copy(client, "supplier", data::SupplierGenerator::new(scale, 1, 1).iter()).await?;
    copy(client, "partsupp", data::PartSuppGenerator::new(scale, 1, 1).iter()).await?;
    copy(client, "customer", data::CustomerGenerator::new(scale, 1, 1).iter()).await?;
    copy(client, "orders", data::OrderGenerator::new(scale, 1, 1).iter()).await?;
    copy(client, "lineitem", data::LineItemGenerator::new(scale, 1, 1).iter()).await
}

/// Fills and analyzes a table. Each row is shown with a `|` after each field.
async fn copy(client: &Client, table: &str, rows: impl Iterator<Item: Display>) -> Result<()> {
    let statement = format!("COPY {table} FROM STDIN WITH (DELIMITER '|')");
    let (mut sink, mut lines) = (pin!(client.copy_in(&statement).await?), Vec::new());
    for row in rows {
        write!(lines, "{row}")?;
        lines.pop();
        lines.push(b'\n');
        if lines.len() > 256 << 10 {
            sink.send(Cursor::new(std::mem::take(&mut lines))).await?;
        }
    }
    sink.send(Cursor::new(lines)).await?;
    sink.finish().await?;
    Ok(client.batch_execute(&format!("ANALYZE {table}")).await?)
}
