//! Upgrade tests: the binary under test opens the frozen stores and backups of earlier versions.
//!
//! Each test of stores has its own network namespace, because the nodes dial the addresses recorded
//! in their stores, which may belong to other processes on this machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::frozen_store::{self, answer};

use crate::cluster::{Node, until, with_timeout};
use crate::namespace::isolated;

/// Makes nodes check for a version upgrade more often than in production.
const LIMITS: &str = "server.catalog_upkeep=250";

fn stores() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../compat/stores")
}

fn start(nodes: &mut [Node]) -> Result<()> {
    for node in nodes {
        node.push_env("CRDB_LIMITS", LIMITS.to_owned());
        node.start()?;
    }
    Ok(())
}

async fn check_results(node: &Node, expected: &BTreeMap<String, String>) -> Result<()> {
    let client = node.connect().await?;
    for (query, expected) in expected {
        let found = answer(&client, query).await?;
        let wrong = found.lines().zip(expected.lines()).find(|(found, expected)| found != expected);
        ensure!(found == *expected, "{query}: rows are missing, surplus or wrong: {wrong:?}");
    }
    Ok(())
}

/// Waits until the cluster is at the newest version and each node has recorded that in its store.
async fn wait_for_newest_version(nodes: &[Node]) -> Result<()> {
    for node in nodes {
        let client = node.connect().await?;
        let newest = answer(&client, "SELECT crdb_internal.node_executable_version()").await?;
        until("the cluster has the newest version", async || {
            let store = std::fs::read_to_string(node.store.join("STORE"))?;
            let active = answer(&client, "SHOW CLUSTER SETTING version").await?;
            Ok((active == newest && store.contains(&format!("\"{newest}\""))).then_some(()))
        })
        .await?;
    }
    Ok(())
}

/// Writes to the old tables without changing the expected results, and uses features of later
/// versions.
async fn write(node: &Node) -> Result<()> {
    let client = node.connect().await?;
    let statements = [
        "UPDATE shop.kinds SET s = s, j = j, d = d",
        "ALTER TABLE shop.pair SPLIT AT VALUES ('2', 77)",
        "UPDATE shop.pair SET v = v",
        "INSERT INTO shop.keyless VALUES (-1, 'new')",
        "DELETE FROM shop.keyless WHERE a = -1",
        "INSERT INTO shop.serial DEFAULT VALUES",
        "CREATE TABLE shop.later (v STRING PRIMARY KEY) \
         PARTITION BY LIST (v) (PARTITION p VALUES IN ('none'))",
        "ALTER PARTITION p OF TABLE shop.later CONFIGURE ZONE USING gc.ttlseconds = 600",
        "INSERT INTO shop.later SELECT v FROM shop.serial WHERE v = 'none'",
        "DELETE FROM shop.serial WHERE v = 'none'",
    ];
    for statement in statements {
        with_timeout(client.batch_execute(statement)).await.context(statement)?;
    }
    // Ranges of version 0.1 have no statistics until they are recomputed.
    let rows = answer(&client, "SELECT count(*) FROM shop.kinds").await?;
    let live = "SELECT sum((span_stats->>'live_count')::INT) >= $ROWS \
                FROM [SHOW RANGES FROM TABLE shop.kinds WITH DETAILS]";
    let counted =
        async || Ok((answer(&client, &live.replace("$ROWS", &rows)).await? == "t").then_some(()));
    until("the old ranges have statistics", counted).await
}

async fn upgrade(archive: &Path) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut expected = frozen_store::unpack(archive, dir.path()).await?;
    let mut nodes = frozen_store::nodes(dir.path())?;
    start(&mut nodes)?;
    for node in &nodes {
        check_results(node, &expected).await?;
    }
    wait_for_newest_version(&nodes).await?;
    write(&nodes[2]).await?;
    // The list of tables has changed.
    expected.retain(|query, _| !query.contains("SHOW TABLES"));
    expected.insert("TABLE shop.later".to_owned(), "none".to_owned());

    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().try_for_each(Node::start)?;
    let join = format!("--join={}", nodes[0].address());
    let mut fourth = Node::new(dir.path(), "node4", "start", &[&join])?;
    fourth.start()?;
    for node in [&nodes[0], &fourth] {
        check_results(node, &expected).await.context("after a restart")?;
    }
    ensure!(fourth.status().await?.answered_by == 4, "the new node did not get the next id");
    nodes[1].execute_retrying("UPDATE shop.kinds SET s = 'after the restart'").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_frozen_store_opens_whole_and_accepts_writes() -> Result<()> {
    isolated(Box::pin(async {
        let mut opened = 0;
        for entry in std::fs::read_dir(stores())? {
            let archive = entry?.path();
            Box::pin(upgrade(&archive)).await.with_context(|| archive.display().to_string())?;
            opened += 1;
        }
        ensure!(opened >= 2, "only {opened} frozen stores were found");
        Ok(())
    }))
    .await
}

async fn restore(archive: &Path) -> Result<()> {
    let (dir, external) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let mut expected = frozen_store::unpack(archive, external.path()).await?;
    let mut nodes = frozen_store::nodes(dir.path())?;
    for node in &mut nodes {
        node.push_arg(format!("--external-io-dir={}", external.path().display()));
    }
    start(&mut nodes)?;
    for node in &nodes {
        node.connect().await?;
    }
    let client = nodes[0].connect().await?;
    let collection = frozen_store::COLLECTION;
    answer(&client, &format!("RESTORE FROM LATEST IN 'file:///{collection}' WITH verify")).await?;
    // Schedules come back paused, without a next run.
    for (_, rows) in expected.iter_mut().filter(|(query, _)| query.contains("next_run")) {
        *rows = rows.replace("2100-01-01 00:00:00+00", "");
    }
    check_results(&nodes[0], &expected).await?;
    write(&nodes[0]).await?;
    expected.retain(|query, _| !query.contains("SHOW TABLES"));
    check_results(&nodes[1], &expected).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_frozen_backup_restores_whole_and_accepts_writes() -> Result<()> {
    let mut restored = 0;
    for entry in std::fs::read_dir(stores().with_file_name("backups"))? {
        let archive = entry?.path();
        if archive.is_file() {
            Box::pin(restore(&archive)).await.with_context(|| archive.display().to_string())?;
            restored += 1;
        }
    }
    ensure!(restored > 0, "no frozen backup was found");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_version_0_1_that_never_returns_can_be_decommissioned() -> Result<()> {
    isolated(Box::pin(async {
        let dir = tempfile::tempdir()?;
        let expected = frozen_store::unpack(&stores().join("0.1.tar.xz"), dir.path()).await?;
        let [first, second, _lost] = frozen_store::nodes(dir.path())?;
        let mut nodes = [first, second];
        start(&mut nodes)?;
        check_results(&nodes[1], &expected).await?;
        let client = nodes[0].connect().await?;
        let raise = answer(&client, "SET CLUSTER SETTING version = '0.1-4'").await;
        let refusal = format!("{:?}", raise.err().context("the version was raised without n3")?);
        ensure!(refusal.contains("n3 (0.1)"), "{refusal}");
        nodes[0].command(&["node", "decommission", "3"], Timeout::Medium.duration()).await?;
        wait_for_newest_version(&nodes).await?;
        check_results(&nodes[0], &expected).await
    }))
    .await
}

/// The archive of this release also has a backup of one database, in the first backup format.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_backup_of_version_0_1_10_restores() -> Result<()> {
    let (dir, unpacked) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let archive = stores().join("0.1-10-release.tar.xz");
    let mut expected = frozen_store::unpack(&archive, unpacked.path()).await?;
    let external = format!("--external-io-dir={}", unpacked.path().join("backups").display());
    let mut nodes = frozen_store::nodes(dir.path())?;
    nodes.iter_mut().for_each(|node| node.push_arg(external.clone()));
    start(&mut nodes)?;
    for node in &nodes {
        node.connect().await?;
    }
    let restore = "RESTORE DATABASE shop FROM LATEST IN 'file:///shop' WITH verify";
    answer(&nodes[0].connect().await?, restore).await?;
    // Settings and grants belong to the cluster.
    expected.retain(|query, _| !query.contains("CLUSTER SETTING") && !query.contains("GRANTS"));
    check_results(&nodes[1], &expected).await
}
