//! Availability of ranges that depend on a slow snapshot or on a distant node.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crdb_workload::cluster::{Cluster, ClusterOptions};
use crdb_workload::outage::{ROW_BYTES, SnapshotOutage};
use crdb_workload::process::Node;
use futures::future::try_join_all;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::membership::time_until;

const ROWS: u64 = 120_000;
const RATE_MIB: u64 = 32;
const INSERTS_PER_SECOND: u32 = 2_000;
const CLIENTS: u32 = 100;
/// The one-way delay of the distant node's links.
const DISTANCE: Duration = Duration::from_millis(100);

pub(crate) async fn run() -> Result<()> {
    let transfer = Duration::from_millis(ROWS * ROW_BYTES * 1_000 / (RATE_MIB << 20));
    let rate = format!("{RATE_MIB} MiB");
    println!("a snapshot of {} MB takes {transfer:.1?}", ROWS * ROW_BYTES / 1_000_000);

    let mut outage = SnapshotOutage::new(ROWS, &rate, None).await?;
    outage.cluster.node(1)?.kill();
    outage.cluster.node(3)?.start()?;
    let served = outage.wait_served().await?;
    println!(
        "the leaseholder is killed as a node returns: all rows are counted after {served:.1?}"
    );
    drop(outage);

    let mut outage = SnapshotOutage::new(ROWS, &rate, None).await?;
    outage.cluster.node(3)?.start()?;
    outage.wait_receiving().await?;
    outage.move_lease(2).await?;
    outage.move_lease(1).await?;
    let caught_up = outage.wait_caught_up().await?;
    println!("the lease moves away and back during the snapshot: caught up {caught_up:.1?} later");
    drop(outage);

    decommission_to_distant_node().await
}

/// Measures a decommission on five nodes, where only the distant node can take a busy range's third
/// replica.
async fn decommission_to_distant_node() -> Result<()> {
    let options = ClusterOptions { spares: 2, distance: DISTANCE, ..ClusterOptions::default() };
    let cluster = Cluster::start(&options).await?;
    let [first, .., distant] = cluster.nodes() else { bail!("there are too few nodes") };
    let distant = distant.query_value("SELECT crdb_internal.node_id()").await?;
    let own = first.query_value("SELECT crdb_internal.node_id()").await?;
    first.execute_retrying("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)").await?;
    let range = first.query_value("SELECT range_id FROM [SHOW RANGES FROM TABLE t]").await?;
    let replicas = async || {
        let list = first.query_value("SELECT replicas FROM [SHOW RANGES FROM TABLE t]").await?;
        anyhow::Ok(list.trim_matches(['{', '}']).split(',').map(str::to_owned).collect::<Vec<_>>())
    };
    // The range starts on three near nodes. The fourth is decommissioned together with one of them.
    let near: Vec<String> = (1..=5).map(|id| id.to_string()).filter(|id| *id != distant).collect();
    time_until("the range is on near nodes", async || {
        let held = replicas().await?;
        let free = near.iter().find(|id| !held.contains(id)).context("no node is free")?;
        if held.contains(&distant) {
            let sql = format!("ALTER RANGE {range} RELOCATE VOTERS FROM {distant} TO {free}");
            first.execute_retrying(&sql).await?;
        }
        Ok(held.len() == 3 && !held.contains(&distant))
    })
    .await?;
    let held = replicas().await?;
    let holder = held.iter().find(|id| **id != own).context("no replica")?;
    let spare = near.iter().find(|id| !held.contains(id)).context("no node is free")?;

    let inserted = AtomicU64::new(0);
    let load = try_join_all((0..CLIENTS).map(|client| insert(first, client, &inserted)));
    let decommission = async {
        let warm = u64::from(INSERTS_PER_SECOND) * 5;
        time_until("the load runs", async || Ok(inserted.load(Ordering::Relaxed) >= warm)).await?;
        let (began, before) = (Instant::now(), inserted.load(Ordering::Relaxed));
        let command = ["node", "decommission", holder, spare];
        first.command(&command, Duration::from_secs(300)).await?;
        let during = u128::from(inserted.load(Ordering::Relaxed) - before);
        anyhow::Ok((began.elapsed(), during * 1_000 / began.elapsed().as_millis().max(1)))
    };
    let (took, rate) = tokio::select! {
        ended = load => bail!("the load ended: {:?}", ended.err()),
        done = decommission => done?,
    };
    ensure!(replicas().await?.contains(&distant), "the distant node was not needed");
    println!(
        "a decommission needs a node {DISTANCE:?} away: {took:.1?}, at {rate} inserts a second"
    );
    Ok(())
}

/// Inserts single rows at a client's share of the rate, until one fails.
async fn insert(node: &Node, client: u32, inserted: &AtomicU64) -> Result<()> {
    let session = node.connect().await?;
    let statement = session.prepare("INSERT INTO t VALUES ($1, 'a short value')").await?;
    let mut ticks = interval(Duration::from_secs(1) * CLIENTS / INSERTS_PER_SECOND);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    for id in i64::from(client) << 32.. {
        ticks.tick().await;
        session.execute(&statement, &[&id]).await?;
        inserted.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
