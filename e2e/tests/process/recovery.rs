//! Recovery from a loss of quorum with `crdb debug recover`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::Membership;
use crdb_testkit::Timeout;
use rustix::process::Signal;

use crate::cli::{CommandOutput, run};
use crate::cluster::{Node, TestCluster, rows, until, wait_for_rows};
use crate::writers::Writers;

const FENCED: &str = "was permanently removed from the cluster";

/// Runs `crdb debug recover` with `args` on the stores of `nodes`.
async fn recover(dir: &Path, args: &[&str], nodes: &[&Node]) -> Result<CommandOutput> {
    let words = ["debug", "recover"].iter().chain(args).map(ToString::to_string);
    let stores = nodes.iter().map(|node| format!("--store={}", node.store.display()));
    run(dir, &words.chain(stores).collect::<Vec<_>>()).await
}

fn succeeded(ended: CommandOutput) -> Result<String> {
    ensure!(ended.code == Some(0), "{ended:?}");
    Ok(ended.stdout)
}

fn refused(ended: &CommandOutput, reason: &str) -> Result<()> {
    ensure!(ended.code == Some(1) && ended.stderr.contains(reason), "not {reason:?}: {ended:?}");
    Ok(())
}

/// Deletes the stores of all nodes but the first `survivors`.
fn destroy_all_but(cluster: &mut TestCluster, survivors: usize) -> Result<()> {
    let lost = cluster.nodes.split_off(survivors);
    Ok(lost.iter().try_for_each(|node| fs::remove_dir_all(&node.store))?)
}

async fn decommissioned(node: &Node) -> Result<Vec<u32>> {
    let rows = node.status().await?.nodes.into_iter();
    let gone = rows.filter(|row| row.membership() == Membership::Decommissioned);
    Ok(gone.filter_map(|row| Some(row.descriptor?.node_id)).collect())
}

/// Waits until every range has exactly the voters `expected`, such as `{1,2,3}`.
async fn wait_for_replicas(node: &Node, expected: &str) -> Result<()> {
    let sql = "SELECT DISTINCT voting_replicas FROM [SHOW CLUSTER RANGES]";
    wait_for_rows(&node.connect().await?, sql, expected).await.with_context(|| node.output())?;
    // The list includes the incoming voters of a joint configuration, whose quorum still depends
    // on the old voters. Such a range counts as under-replicated.
    until("no range is under-replicated", async || {
        let ranges = node.status().await?.ranges;
        Ok(ranges.filter(|ranges| ranges.total > 0 && ranges.under_replicated == 0))
    })
    .await
    .map(drop)
}

/// With n3 down, every acknowledged write is in the log of n1, though not all are applied there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_three_stores_brings_back_all_that_it_had() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = TestCluster::start_configured(3, |node| {
        node.push_arg(format!("--external-io-dir={}", dir.path().display()));
        Ok(())
    })
    .await?;
    cluster.wait_replicated(3).await?;
    let client = cluster.node(2)?.connect().await?;
    client.batch_execute("CREATE TABLE t (id INT PRIMARY KEY)").await?;
    client.batch_execute("ALTER TABLE t SPLIT AT VALUES (10000000)").await?;
    client.batch_execute("BACKUP INTO 'file:///b'").await?;
    cluster.node(3)?.kill();
    let schedule =
        "CREATE SCHEDULE IF NOT EXISTS s FOR BACKUP INTO 'file:///b' RECURRING '@yearly'";
    cluster.node(2)?.execute_retrying(schedule).await?;
    let writers = Writers::start(cluster.nodes.split_at(2).0, 2, 0);
    writers.wait_for_inserts(20).await?;
    cluster.node(1)?.kill();
    cluster.node(2)?.kill();
    let acknowledged: BTreeSet<String> = writers.stop().await.keys().map(i64::to_string).collect();
    destroy_all_but(&mut cluster, 1)?;

    let survivor = cluster.node(1)?;
    refused(&recover(dir.path(), &[], &[survivor]).await?, "pass --yes")?;
    let report = succeeded(recover(dir.path(), &["--yes"], &[survivor]).await?)?;
    println!("{report}");
    ensure!(report.contains("defaultdb.public.t") && report.contains("the catalog"));
    let again = succeeded(recover(dir.path(), &[], &[survivor]).await?)?;
    ensure!(again.contains("was already applied to n1"), "{again}");

    survivor.start()?;
    let client = survivor.connect().await?;
    let found: BTreeSet<String> = rows(&client, "SELECT id FROM t").await?.into_iter().collect();
    let missing: Vec<_> = acknowledged.difference(&found).collect();
    ensure!(missing.is_empty(), "acknowledged and missing: {missing:?}");
    ensure!(rows(&client, "SELECT schedule_status FROM [SHOW SCHEDULES]").await? == ["PAUSED"]);
    let continued = rows(&client, "BACKUP INTO LATEST IN 'file:///b'").await;
    ensure!(format!("{continued:?}").contains("was recovered"), "{continued:?}");
    client.batch_execute("CREATE TABLE u (k INT PRIMARY KEY); INSERT INTO u VALUES (1)").await?;
    client.batch_execute("ALTER TABLE u SPLIT AT VALUES (5)").await?;
    let events = "SELECT count(*) FROM system.eventlog WHERE info LIKE '%loss_of_quorum_recovery%'";
    wait_for_rows(&client, events, "1").await?;
    until("every range of the survivor counts as under-replicated", async || {
        let ranges = survivor.status().await?.ranges.unwrap_or_default();
        Ok((ranges.total > 0 && ranges.under_replicated == ranges.total).then_some(()))
    })
    .await?;

    cluster.grow().await?;
    cluster.grow().await?;
    wait_for_replicas(cluster.node(1)?, "{1,101,102}").await?;
    ensure!(decommissioned(cluster.node(1)?).await? == [2, 3]);
    cluster.node(1)?.kill();
    let (client, count) = (cluster.node(2)?.connect().await?, found.len().to_string());
    let served = wait_for_rows(&client, "SELECT count(*) FROM t", &count).await;
    served.with_context(|| cluster.nodes.iter().map(Node::output).collect::<String>())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_nodes_block_a_recovery_while_they_answer_and_are_fenced_out_after_it() -> Result<()> {
    let (mut cluster, dir) = (TestCluster::start(3).await?, tempfile::tempdir()?);
    let dir = dir.path();
    cluster.wait_replicated(3).await?;
    let client = cluster.node(1)?.connect().await?;
    client.batch_execute("CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1)").await?;
    wait_for_replicas(cluster.node(1)?, "{1,2,3}").await?;
    let [first, second, third] = &mut cluster.nodes[..] else { anyhow::bail!("three nodes") };
    refused(&recover(dir, &["--yes"], &[first]).await?, "is in use by another process")?;
    first.kill();
    // The others go on without n1, which never learns of this table.
    second.execute_retrying("CREATE TABLE IF NOT EXISTS later (k INT PRIMARY KEY)").await?;
    refused(&recover(dir, &["--yes"], &[first]).await?, "n2 is missing from the stores, but")?;
    second.kill();
    refused(&recover(dir, &["--yes"], &[first, second]).await?, "every range has a quorum")?;
    third.signal(Signal::STOP)?;
    refused(&recover(dir, &["--yes"], &[first]).await?, "n3 is missing from the stores, but")?;
    succeeded(recover(dir, &["--yes", "--assume-down=n3"], &[first]).await?)?;
    first.start()?;
    let client = first.connect().await?;
    client.batch_execute("INSERT INTO t VALUES (2); CREATE TABLE later (v TEXT)").await?;

    // One lost node resumes, and the other starts with its disk. Together they have a quorum.
    third.signal(Signal::CONT)?;
    second.start()?;
    for lost in [second, third] {
        let status = lost.exit().await?;
        ensure!(!status.success() && lost.log().contains(FENCED), "{status}: {}", lost.output());
    }
    ensure!(rows(&client, "SELECT k FROM t ORDER BY k").await? == ["1", "2"]);
    ensure!(decommissioned(first).await? == [2, 3]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_range_accepts_no_rows_outside_its_region() -> Result<()> {
    let (mut regions, dir) = (["us", "eu"].into_iter(), tempfile::tempdir()?);
    let cluster = TestCluster::start_configured(2, |node| {
        node.push_arg(format!("--locality=region={}", regions.next().unwrap_or_default()));
        Ok(())
    });
    let mut cluster = cluster.await?;
    let client = cluster.node(1)?.connect().await?;
    let bind =
        |table, to| format!("ALTER TABLE {table} CONFIGURE ZONE USING constraints = '[{to}]'");
    for table in ["bound", "loosened"] {
        client.batch_execute(&format!("CREATE TABLE {table} (k INT PRIMARY KEY)")).await?;
        client.batch_execute(&bind(table, "+region=eu")).await?;
    }
    let sql = "SELECT count(*) FROM crdb_internal.zone_residency WHERE verdict LIKE '%inside'";
    wait_for_rows(&client, sql, "2").await?;
    cluster.nodes.iter_mut().for_each(Node::kill);
    destroy_all_but(&mut cluster, 1)?;
    let survivor = cluster.node(1)?;
    succeeded(recover(dir.path(), &["--yes", "--discard-lost-data"], &[survivor]).await?)?;
    survivor.start()?;

    let client = survivor.connect().await?;
    let inserted = format!("{:?}", rows(&client, "INSERT INTO bound VALUES (1)").await);
    ensure!(inserted.contains("outside the constraints of its zone"), "{inserted}");
    ensure!(rows(&client, "SELECT count(*) FROM bound").await? == ["0"]);
    client.batch_execute(&bind("loosened", "")).await?;
    client.batch_execute("INSERT INTO loosened VALUES (1)").await?;
    client.batch_execute("CREATE TABLE later (k INT); INSERT INTO later VALUES (1)").await?;

    // A node without a region meets this constraint.
    client.batch_execute(&bind("bound", "-region=us")).await?;
    cluster.grow().await?;
    cluster.node(1)?.execute_retrying("UPSERT INTO bound VALUES (1)").await?;
    ensure!(
        rows(&client, "SELECT replicas FROM [SHOW RANGES FROM TABLE bound]").await? == ["{101}"]
    );
    Ok(())
}

/// Starts five nodes with a table of five replicas, `everywhere`, and one on n5 only, `doomed`.
/// The meta and liveness ranges avoid n1 and n2.
async fn five_nodes() -> Result<TestCluster> {
    let mut racks = 1..;
    let cluster = TestCluster::start_configured(5, |node| {
        node.push_arg(format!("--locality=rack={}", racks.next().unwrap_or_default()));
        Ok(())
    });
    let mut cluster = cluster.await?;
    let client = cluster.node(1)?.connect().await?;
    for (table, zone, replicas) in [
        ("everywhere", "num_replicas = 5", "{1,2,3,4,5}"),
        ("doomed", "num_replicas = 1, constraints = '[+rack=5]'", "{5}"),
    ] {
        client.batch_execute(&format!("CREATE TABLE {table} (k INT PRIMARY KEY)")).await?;
        client.batch_execute(&format!("INSERT INTO {table} SELECT generate_series(1, 99)")).await?;
        client.batch_execute(&format!("ALTER TABLE {table} CONFIGURE ZONE USING {zone}")).await?;
        let sql = format!("SELECT voting_replicas FROM [SHOW RANGES FROM TABLE {table}]");
        wait_for_rows(&client, &sql, replicas).await?;
    }
    for range in ["meta", "liveness"] {
        let zone = "num_replicas = 3, constraints = '[-rack=1, -rack=2]'";
        client.batch_execute(&format!("ALTER RANGE {range} CONFIGURE ZONE USING {zone}")).await?;
    }
    let sql = "SELECT voting_replicas FROM [SHOW CLUSTER RANGES] WHERE range_id <= 3";
    wait_for_rows(&client, sql, "{3,4,5}; {3,4,5}; {1,2,3,4,5}").await?;
    for node in cluster.nodes.split_at(2).0 {
        let destroyed = |range| node.log_line_with(&format!("destroying a replica range={range} "));
        until("the replicas are gone", async || Ok(destroyed("r1").and(destroyed("r2")))).await?;
    }
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "six nodes: cargo xtask soak recovery"]
async fn two_of_five_stores_are_recovered_through_files() -> Result<()> {
    let (mut cluster, dir) = (five_nodes().await?, tempfile::tempdir()?);
    let dir = dir.path();
    cluster.nodes.iter_mut().for_each(Node::kill);
    destroy_all_but(&mut cluster, 2)?;
    let [first, second] = &mut cluster.nodes[..] else { anyhow::bail!("two nodes") };
    let make_plan = ["make-plan", "1.json", "2.json", "-o", "plan.json", "--discard-lost-data"];
    let apply_plan = ["apply-plan", "plan.json", "--yes"];
    succeeded(recover(dir, &["collect-info", "-o", "1.json"], &[first]).await?)?;
    succeeded(recover(dir, &["collect-info", "-o", "2.json"], &[second]).await?)?;
    let unforced = recover(dir, make_plan.split_at(5).0, &[]).await?;
    refused(&unforced, "defaultdb.public.doomed (all of it)")?;
    ensure!(unforced.stderr.matches("no survivor, rebuilt").count() == 2, "{unforced:?}");
    succeeded(recover(dir, &make_plan, &[]).await?)?;

    // A start changes the store, even without a quorum.
    second.start()?;
    let ran = async || {
        let mut nodes = second.status().await?.nodes.into_iter();
        nodes.find(|row| row.ranges_unavailable > 0).context("the store has not ticked yet")
    };
    Timeout::Medium.poll("n2 runs").until_async(ran).await?;
    second.kill();
    refused(&recover(dir, &apply_plan, &[second]).await?, "has changed since the plan was made")?;

    // The file comes back from a Windows machine.
    let info = succeeded(recover(dir, &["collect-info"], &[second]).await?)?;
    let units = format!("\u{feff}{}", info.replace('\n', "\r\n"));
    fs::write(
        dir.join("2.json"),
        units.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    )?;
    succeeded(recover(dir, &make_plan, &[]).await?)?;
    println!("{}", succeeded(recover(dir, &apply_plan, &[first]).await?)?);
    succeeded(recover(dir, &apply_plan, &[first, second]).await?)?;
    first.start()?;
    second.start()?;
    let client = second.connect().await?;
    wait_for_rows(&client, "SELECT count(*) FROM everywhere", "99").await?;
    for object in ["TABLE doomed", "TABLE everywhere", "RANGE meta", "RANGE liveness"] {
        let zone = "num_replicas = 3, constraints = '[]'";
        client.batch_execute(&format!("ALTER {object} CONFIGURE ZONE USING {zone}")).await?;
    }
    client.batch_execute("INSERT INTO doomed VALUES (1)").await?;
    ensure!(rows(&client, "SELECT k FROM doomed").await? == ["1"]);
    cluster.grow().await?;
    wait_for_replicas(cluster.node(1)?, "{1,2,101}").await?;
    ensure!(decommissioned(cluster.node(1)?).await? == [3, 4, 5]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "two clusters: cargo xtask soak recovery"]
async fn a_plan_applies_only_to_its_own_stores() -> Result<()> {
    let (mut cluster, dir) = (TestCluster::start(3).await?, tempfile::tempdir()?);
    let dir = dir.path();
    wait_for_replicas(cluster.node(1)?, "{1,2,3}").await?;
    cluster.nodes.iter_mut().for_each(Node::kill);
    let mut foreign = Node::new(dir, "foreign", "start-single-node", &[])?;
    foreign.start()?;
    foreign.connect().await?;
    foreign.kill();
    let [first, second, _] = &mut cluster.nodes[..] else { anyhow::bail!("three nodes") };
    succeeded(recover(dir, &["collect-info", "-o", "1.json"], &[first]).await?)?;
    succeeded(recover(dir, &["make-plan", "1.json", "-o", "plan.json"], &[]).await?)?;
    let apply_plan = ["apply-plan", "plan.json", "--yes"];
    refused(&recover(dir, &apply_plan, &[&foreign]).await?, "but the plan is for cluster")?;
    refused(&recover(dir, &apply_plan, &[first, second]).await?, "the plan was made without")?;
    refused(&recover(dir, &["apply-plan", "1.json"], &[first]).await?, "its kind is")?;

    succeeded(recover(dir, &apply_plan, &[first]).await?).map(drop)
}
