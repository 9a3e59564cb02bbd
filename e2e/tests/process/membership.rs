//! Decommissioning, recommissioning and draining through the command line.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    DecommissionPreflightRequest, DecommissionRequest, DecommissionVerdict, DrainRequest,
    Membership,
};
use tokio_postgres::Client;

use crate::cli::{CommandOutput, run};
use crate::cluster::{TestCluster, rows, until};

const DONE: &str = "\nNo more data reported on target nodes. Please verify cluster health before \
                    removing the nodes.\n";
const TWO_OF_THREE: &str = "ranges will run with 2 of 3 replicas";
const REFUSED: &str = "\nERROR: Cannot decommission nodes.\nFailed running \"node decommission\"\n";

/// Runs a `crdb node` subcommand against node `at`.
pub(crate) async fn node(
    cluster: &mut TestCluster,
    at: usize,
    command: &[&str],
) -> Result<CommandOutput> {
    let host = format!("--host={}", cluster.node(at)?.address());
    let all: Vec<&str> =
        ["node"].iter().chain(command).copied().chain(["--insecure", &host]).collect();
    run(Path::new("."), &all).await
}

/// Runs a `crdb node` subcommand that must succeed.
pub(crate) async fn node_ok(
    cluster: &mut TestCluster,
    at: usize,
    command: &[&str],
) -> Result<CommandOutput> {
    let ended = node(cluster, at, command).await?;
    ensure!(ended.code == Some(0), "{command:?}: {ended:?}");
    Ok(ended)
}

/// Returns the replica list of each range, such as `{1,3}`.
async fn replicas(client: &Client) -> Result<Vec<String>> {
    rows(client, "SELECT replicas FROM [SHOW CLUSTER RANGES]").await
}

/// Checks that the table still has all its rows.
async fn check_rows(client: &Client) -> Result<()> {
    let found = rows(client, "SELECT count(*), sum(id) FROM company.employees").await?;
    ensure!(found == ["100 5050"], "{found:?}");
    Ok(())
}

async fn create_company_database(cluster: &mut TestCluster) -> Result<Client> {
    cluster.wait_replicated(3).await?;
    let client = cluster.node(1)?.connect().await?;
    let setup = "CREATE DATABASE company; CREATE TABLE company.employees (id INT PRIMARY KEY); \
                 INSERT INTO company.employees SELECT * FROM generate_series(1, 100)";
    client.batch_execute(setup).await?;
    Ok(client)
}

async fn membership(cluster: &mut TestCluster, at: usize, node: u32) -> Result<Membership> {
    let status = cluster.node(at)?.status().await?;
    let mut nodes = status.nodes.iter();
    let is_it = |row: &&crdb_proto::admin::NodeStatus| {
        row.descriptor.as_ref().is_some_and(|descriptor| descriptor.node_id == node)
    };
    Ok(nodes.find(is_it).context("the status does not list the node")?.membership())
}

/// A node that still took the leaving one for active would give it new replicas.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_knows_a_membership_change_when_the_call_returns() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let mut admin = AdminClient::connect(format!("http://{}", cluster.node(1)?.address())).await?;
    for target in [Membership::Decommissioning, Membership::Active].repeat(2) {
        let request =
            DecommissionRequest { nodes: vec![3], target: target.into(), ..Default::default() };
        admin.decommission(request).await?;
        for at in 1..=3 {
            let known = membership(&mut cluster, at, 3).await?;
            ensure!(known == target, "n{at} takes n3 for {known:?} instead of {target:?}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_are_decommissioned_and_recommissioned_as_in_the_lab() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    let client = create_company_database(&mut cluster).await?;

    let left = node_ok(&mut cluster, 1, &["decommission", "2"]).await?;
    ensure!(left.stderr.contains(TWO_OF_THREE) && left.stdout.ends_with(DONE), "{left:?}");
    let found = replicas(&client).await?;
    ensure!(found.iter().all(|replicas| replicas == "{1,3}"), "{found:?}");
    check_rows(&client).await?;
    until("node status shows the decommission", async || {
        let status = node_ok(&mut cluster, 1, &["status", "2", "--decommission"]).await?;
        Ok(status.stdout.ends_with("\t0\ttrue\tdecommissioned\tfalse\n").then_some(()))
    })
    .await?;
    // The process keeps running. It is not ready for load balancers, but serves direct clients.
    let (code, _) = cluster.node(2)?.http_get("/health?ready=1").await?;
    ensure!(code == 503, "{code}");
    check_rows(&cluster.node(2)?.connect().await?).await?;

    let back = node_ok(&mut cluster, 1, &["recommission", "2"]).await?;
    ensure!(back.stdout.ends_with("\tfalse\tactive\tfalse\n"), "{back:?}");
    // Decommission another node at once, while it may hold one of a range's only two replicas.
    let left = node_ok(&mut cluster, 1, &["decommission", "3"]).await?;
    ensure!(left.stderr.contains(TWO_OF_THREE) && left.stdout.ends_with(DONE), "{left:?}");
    check_rows(&client).await?;
    let found = replicas(&client).await?;
    ensure!(found.iter().all(|replicas| replicas == "{1,2}"), "{found:?}");

    node_ok(&mut cluster, 1, &["recommission", "3"]).await?;
    let strict = node(&mut cluster, 1, &["decommission", "2", "--checks=strict"]).await?;
    ensure!(strict.code == Some(1) && strict.stderr.ends_with(REFUSED), "{strict:?}");
    let reason = "0 of 2 live stores are able to take a new replica for the range (2 already have a \
                  voter, 0 already have a non-voter); likely not enough nodes in cluster";
    ensure!(strict.stderr.contains(reason), "{strict:?}");
    ensure!(membership(&mut cluster, 1, 2).await? == Membership::Active);
    cluster.wait_replicated(3).await?;

    // A node can decommission itself.
    let own = node_ok(&mut cluster, 1, &["decommission", "--self"]).await?;
    ensure!(own.stdout.ends_with(DONE), "{own:?}");
    check_rows(&client).await?;
    check_rows(&cluster.node(1)?.connect().await?).await?;
    let found = replicas(&client).await?;
    ensure!(found.iter().all(|replicas| replicas == "{2,3}"), "{found:?}");
    node_ok(&mut cluster, 1, &["recommission", "1"]).await?;
    cluster.wait_replicated(3).await?;
    let events = "SELECT \"eventType\" FROM system.eventlog WHERE info LIKE '%\"TargetNodeID\":2%'";
    let events = rows(&client, events).await?;
    ensure!(
        events == ["node_decommissioning", "node_decommissioned", "node_recommissioned"],
        "{events:?}"
    );
    let again = node(&mut cluster, 1, &["recommission", "1"]).await?;
    let expected = "warning: node 1 is not decommissioned\nERROR: can only recommission a \
                    decommissioning node; n1 found to be active\nFailed running \"node \
                    recommission\"\n";
    ensure!(again.code == Some(1) && again.stderr == expected, "{again:?}");
    Ok(())
}

/// The membership change makes the node's next heartbeat fail, so its liveness record shows the
/// drain only after the node was recommissioned.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_recommissioned_right_after_its_drain_serves_again() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let mut admin = AdminClient::connect(format!("http://{}", cluster.node(1)?.address())).await?;
    let order = |target: Membership| DecommissionRequest {
        nodes: vec![2],
        target: target.into(),
        generation: None,
    };
    admin.decommission(order(Membership::Decommissioning)).await?;
    admin.drain(DrainRequest { node: 2, ttl_seconds: 3600, ..DrainRequest::default() }).await?;
    admin.decommission(order(Membership::Active)).await?;
    until("node 2 is ready", async || {
        Ok((cluster.node(2)?.http_get("/health?ready=1").await?.0 == 200).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_concurrent_decommissions_one_is_refused_and_the_other_is_final() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    let client = create_company_database(&mut cluster).await?;
    let hosts = [1, 2].map(|at| cluster.node(at).map(|node| format!("--host={}", node.address())));
    let [first, second] = hosts;
    let (first, second) = (first?, second?);
    let here = Path::new(".");
    let commands = [("2", &first), ("3", &second)]
        .map(|(node, host)| ["node", "decommission", node, "--insecure", host]);
    let [two, three] = &commands;
    let (two, three) = tokio::join!(run(here, two), run(here, three));
    let (two, three) = (two?, three?);
    let (gone, stays) = if two.code == Some(0) { (2, &three) } else { (3, &two) };
    ensure!((two.code == Some(0)) != (three.code == Some(0)), "{two:?} {three:?}");
    ensure!(stays.code == Some(1) && stays.stderr.ends_with(REFUSED), "{stays:?}");
    let found = replicas(&client).await?;
    ensure!(found.iter().all(|replicas| replicas.split(',').count() == 2), "{found:?}");
    check_rows(&client).await?;

    cluster.node(gone)?.kill();
    let (status, output) = cluster.node(gone)?.run_to_exit().await?;
    let told = format!("n{gone} was permanently removed from the cluster at ");
    ensure!(status.code() == Some(7) && output.contains(&told), "{status}: {output}");
    ensure!(output.contains("; it is not allowed to rejoin the cluster"), "{output}");
    ensure!(cluster.node(gone)?.store.join("STORE").exists());
    let id = gone.to_string();
    let back = node(&mut cluster, 1, &["recommission", &id]).await?;
    let expected = format!(
        "ERROR: can only recommission a decommissioning node; n{gone} found to be decommissioned\n"
    );
    ensure!(back.code == Some(1) && back.stderr.contains(&expected), "{back:?}");
    check_rows(&client).await
}

/// The liveness record of the killed node is still valid during both calls.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_decommission_right_after_a_crash_is_refused() -> Result<()> {
    const DOWN: &str = "a quorum needs its replicas on n3, which are not responding";
    let mut cluster = TestCluster::start(3).await?;
    let client = create_company_database(&mut cluster).await?;
    let mut admin = AdminClient::connect(format!("http://{}", cluster.node(1)?.address())).await?;
    let generation = until("the preflight allows it", async || {
        let request = DecommissionPreflightRequest { nodes: vec![2], strict: false };
        let found = admin.decommission_preflight(request).await?.into_inner();
        let allows =
            found.verdict() == DecommissionVerdict::Degraded && found.ranges_in_repair == 0;
        Ok(allows.then_some(found.generation))
    });
    let generation = Some(generation.await?);

    cluster.node(3)?.kill();
    // The operator's call, based on a preflight from before the crash.
    let target = Membership::Decommissioning.into();
    let call = admin.decommission(DecommissionRequest { nodes: vec![2], target, generation });
    let (call, command) = tokio::join!(call, node(&mut cluster, 1, &["decommission", "2"]));
    let (call, command) = (call.err().context("the admin call succeeded")?, command?);
    ensure!(call.message().ends_with(DOWN), "{call:?}");
    ensure!(command.code == Some(1) && command.stderr.ends_with(REFUSED), "{command:?}");
    ensure!(command.stderr.contains(DOWN), "{command:?}");

    ensure!(membership(&mut cluster, 1, 2).await? == Membership::Active);
    check_rows(&client).await?;
    cluster.node(2)?.execute_retrying("UPSERT INTO company.employees VALUES (1)").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recommission_through_another_node_ends_the_command_that_waits() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    let client = create_company_database(&mut cluster).await?;
    // With checks skipped, all three may start. Their replicas have no target, so the command
    // waits.
    let host = format!("--host={}", cluster.node(1)?.address());
    let command = ["node", "decommission", "1", "2", "3", "--checks=skip", "--insecure", &host];
    let recommission = async {
        until("the decommission has started", async || {
            Ok((membership(&mut cluster, 1, 3).await? != Membership::Active).then_some(()))
        })
        .await?;
        // Node 2 learns of the change only with its next heartbeat.
        node_ok(&mut cluster, 2, &["recommission", "1", "2", "3"]).await
    };
    let (waited, _) = tokio::try_join!(run(Path::new("."), &command), recommission)?;
    let expected = "ERROR: n1 was recommissioned while this command waited for it\n";
    ensure!(waited.code == Some(1) && waited.stderr.contains(expected), "{waited:?}");
    check_rows(&client).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn draining_a_sole_replica_warns_and_its_range_is_reported_unavailable() -> Result<()> {
    let mut cluster = TestCluster::start_with(3, Some("raftstore.balance_moves_max=0")).await?;
    let client = create_company_database(&mut cluster).await?;
    client
        .batch_execute("ALTER TABLE company.employees CONFIGURE ZONE USING num_replicas = 1")
        .await?;
    let holder: usize = until("the range has one replica", async || {
        let found =
            rows(&client, "SELECT replicas FROM [SHOW RANGES FROM TABLE company.employees]");
        Ok(found.await?.concat().trim_matches(['{', '}']).parse().ok())
    })
    .await?;
    let other = holder % 3 + 1;
    drop(client);

    let drained = node_ok(&mut cluster, other, &["drain", &format!("n{holder}")]).await?;
    let warning = format!("unavailable while n{holder} is stopped");
    ensure!(drained.stdout == "drain ok\n" && drained.stderr.contains(&warning), "{drained:?}");

    cluster.node(holder)?.kill();
    expect_unavailable(&mut cluster, other, 1).await?;
    cluster.node(holder)?.start()?;
    expect_unavailable(&mut cluster, other, 0).await
}

/// Waits until the command, the metric and the admin API of node `at` all show `count` unavailable
/// ranges.
async fn expect_unavailable(cluster: &mut TestCluster, at: usize, count: u64) -> Result<()> {
    until(&format!("{count} ranges are unavailable"), async || {
        let address = cluster.node(at)?.address();
        let shown = node_ok(cluster, at, &["status", &address, "--ranges"]).await?;
        let (header, row) = shown.stdout.split_once('\n').context("no row")?;
        let mut cells = header.split('\t').zip(row.split('\t'));
        let cell = cells.find(|(name, _)| *name == "ranges_unavailable");
        let shown: u64 = cell.context("no such column")?.1.parse()?;
        let metric = cluster.node(at)?.metric("ranges_unavailable ").await?;
        let total = cluster.node(at)?.status().await?.ranges.unwrap_or_default().unavailable;
        Ok(([shown, metric, total] == [count; 3]).then_some(()))
    })
    .await
}
