//! The CPU, memory and failover cost of idle ranges.

use std::time::Duration;

use anyhow::Result;
use crdb_workload::nemesis::relocate;
use crdb_workload::process::TestCluster;
use tokio::time::Instant;

use crate::data;
use crate::membership::time_until;

/// The period over which CPU time is measured.
const WINDOW: Duration = Duration::from_secs(5);

pub(crate) async fn run() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let client = cluster.node(2)?.connect().await?;
    client.batch_execute(data::CREATE).await?;
    println!("ranges  % of a processor a node  MiB  failover s  restart s");
    for splits in [0..0, 4..1_000, 1_000..5_000] {
        data::split(&client, splits).await?;
        let before = cluster.cpu()?;
        tokio::time::sleep(WINDOW).await;
        let percent = (cluster.cpu()? - before).div_duration_f64(WINDOW) * 100.0 / 3.0;
        let node = cluster.node(1)?;
        let (ranges, mib) = (node.metric("replicas ").await?, node.metric("sys_rss ").await? >> 20);
        // The next write goes to r4, so its leaseholder must be the node that is killed.
        relocate(node.port, "4", 1).await?;
        node.kill();
        let killed = Instant::now();
        let write = "UPSERT INTO data VALUES (0, 0, 0, '')";
        time_until("a write", async || Ok(client.batch_execute(write).await.is_ok())).await?;
        let failover = killed.elapsed().as_secs_f64();
        node.start()?;
        let is_ready = async || Ok(matches!(node.http_get("/health?ready=1").await, Ok((200, _))));
        let restart = time_until("ready", is_ready).await?.as_secs_f64();
        println!("{ranges:>6} {percent:>24.1} {mib:>4} {failover:>11.2} {restart:>10.2}");
        cluster.wait_replicated(3).await?;
    }
    Ok(())
}
