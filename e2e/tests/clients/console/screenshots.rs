//! Screenshots of every page, in `target/screenshots`. `UPDATE_EXPECT=1` renews the README's.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use crdb_workload::process::{Node, TestCluster};

use super::VERDICT;
use super::browser::Browser;

const SCHEMA: &str = "CREATE DATABASE shop; USE shop;
    CREATE TABLE customers (region TEXT, id INT, name TEXT, PRIMARY KEY (region, id), INDEX (name))
        PARTITION BY LIST (region) (PARTITION eu VALUES IN ('eu'), PARTITION rest VALUES IN (DEFAULT));
    ALTER PARTITION eu OF TABLE customers CONFIGURE ZONE USING constraints = '[+region=eu]';
    CREATE TABLE orders (id INT PRIMARY KEY, customer INT, note TEXT);
    CREATE TABLE stock (id INT PRIMARY KEY, amount INT);
    INSERT INTO customers SELECT (ARRAY['eu', 'us'])[g % 2 + 1], g, md5(g::text)
        FROM generate_series(1, 2000) g;
    INSERT INTO stock SELECT g, 1000000 FROM generate_series(1, 100) g;
    INSERT INTO orders SELECT g, g % 2000, repeat('x', 8000) FROM generate_series(1, 2400) g;
    CREATE INDEX ON orders (customer)";

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

fn file(name: &str) -> PathBuf {
    root().join(format!("target/screenshots/{name}.png"))
}

/// Starts three nodes in each region, and loads the schema.
async fn start(regions: &[&str]) -> Result<TestCluster> {
    let mut places = regions.iter().flat_map(|it| ["a", "b", "c"].map(|zone| (it, zone)));
    let cluster = TestCluster::start_configured(regions.len() * 3, |node| {
        let (region, zone) = places.next().context("no place")?;
        node.push_arg(format!("--locality=region={region},zone={region}-{zone}"));
        node.push_env("CRDB_LIMITS", "server.history_interval=1000".to_owned());
        Ok(())
    })
    .await?;
    let client = cluster.nodes.first().context("no node")?.connect().await?;
    let splits = (1..24).map(|at| format!("ALTER TABLE orders SPLIT AT VALUES ({at}00)"));
    for statement in SCHEMA.split(';').map(str::to_owned).chain(splits) {
        client.batch_execute(&statement).await.context(statement)?;
    }
    cluster.wait_replicated(3).await?;
    Ok(cluster)
}

/// Runs statements until it is dropped. They may fail, because nodes do.
async fn load(node: &Node) -> Result<()> {
    let client = node.connect().await?;
    for at in 0..u64::MAX {
        for statement in [
            format!("SELECT customer FROM shop.orders WHERE id = {}", at * 7 % 2400),
            format!("SELECT id FROM shop.orders WHERE customer = {} LIMIT 5", at % 2000),
            format!("UPDATE shop.stock SET amount = amount - 1 WHERE id = {}", at % 50 + 2),
        ] {
            drop(client.batch_execute(&statement).await);
        }
        tokio::time::sleep(Duration::from_millis(20 + at % 400 / 8)).await;
    }
    Ok(())
}

/// Holds a lock, and waits for it until it is dropped.
async fn contend(node: &Node) -> Result<()> {
    let (holder, waiter) = (node.connect().await?, node.connect().await?);
    let update = "UPDATE shop.stock SET amount = 0 WHERE id = 1";
    holder.batch_execute(&format!("BEGIN; {update}")).await?;
    drop(waiter.batch_execute(update).await);
    std::future::pending().await
}

async fn shoot_all(browser: &mut Browser, node: &Node, prefix: &str) -> Result<()> {
    let table = node.query_value("SELECT 'shop.customers'::regclass::oid").await?;
    let table = format!("data/{table}");
    let pages = ["", "what-if?nodes=1", "data", &table, "ranges", "ranges/4"];
    let others = ["network", "statements", "sessions", "jobs", "charts"];
    for (width, theme) in [(1280, "light"), (390, "dark")] {
        browser.screen(width, theme).await?;
        for (at, page) in pages.iter().chain(&others).enumerate() {
            browser.visit(page).await?;
            browser.screenshot(&file(&format!("{prefix}-{theme}-{at:02}"))).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes files: cargo xtask soak console"]
async fn of_three_nodes() -> Result<()> {
    let (mut browser, cluster) = (Browser::start()?, start(&["eu"]).await?);
    let [first, second, _] = &cluster.nodes[..] else { anyhow::bail!("no three nodes") };
    let shoot = async {
        browser.open(first, "").await?;
        browser.wait_for(VERDICT, "healthy").await?;
        shoot_all(&mut browser, first, "three").await
    };
    tokio::select! {
        shot = shoot => shot,
        failed = async { tokio::try_join!(load(first), load(second), contend(second)) } => failed.map(drop),
    }
}

/// One node is down, and another is being decommissioned.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes files: cargo xtask soak console"]
async fn of_three_regions_during_a_failure() -> Result<()> {
    let (mut browser, mut cluster) = (Browser::start()?, start(&["ap", "eu", "us"]).await?);
    let [first, _, leaving, _, _, _, gateway, victim, _] = &mut cluster.nodes[..] else {
        anyhow::bail!("no nine nodes")
    };
    let (first, gateway) = (&*first, &*gateway);
    let shoot = async {
        browser.open(first, "").await?;
        browser.wait_for("main:not(:has([aria-label=Moves])) .verdict", "healthy").await?;
        first
            .execute_retrying("SET CLUSTER SETTING kv.snapshot_rebalance.max_rate = '1 MiB'")
            .await?;
        let id = leaving.status().await?.answered_by.to_string();
        victim.kill();
        browser.wait_for(VERDICT, "is down").await?;
        let arguments = ["node", "decommission", &id, "--wait=none", "--checks=skip"];
        first.command(&arguments, Duration::from_secs(60)).await?;
        browser.wait_for("main:has(.operations) .map:has(.arrow)", "leaving").await?;
        let map = match std::env::var_os("UPDATE_EXPECT") {
            Some(_) => root().join("docs/images/map.png"),
            None => file("map"),
        };
        browser.call(serde_json::json!(["screenshotDownTo", ".map", map])).await?;
        shoot_all(&mut browser, first, "nine").await
    };
    tokio::select! {
        shot = shoot => shot,
        failed = async { tokio::try_join!(load(first), load(gateway), contend(first)) } => failed.map(drop),
    }
}
