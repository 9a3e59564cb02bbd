//! Frozen stores: archived data directories of a three-node cluster, written by an earlier version.
//!
//! An archive `compat/stores/VERSION.tar.xz` holds `node1` to `node3`, and `expected.json`, which
//! maps queries to their results in the format of `psql -At`. Every archive has the tables `kinds`,
//! `serial`, `keyless` and `pair` in the database `shop`, with the same columns.
//!
//! An archive `compat/backups/VERSION.tar.xz` holds the same file, and in `chain` a full and an
//! incremental backup of that cluster.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use tokio::process::Command;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::process::{Node, with_timeout};

const REGIONS: [&str; 3] = ["us", "eu", "ap"];
const EXPECTED: &str = "expected.json";
/// The collection of a frozen backup, below the external I/O directory.
pub const COLLECTION: &str = "chain";
const CONTENT: &str = include_str!("frozen_store.sql");

/// Queries whose results do not depend on the time, the version or the placement of ranges.
const QUERIES: &[&str] = &[
    "SELECT * FROM shop.kinds ORDER BY k",
    "SELECT * FROM shop.serial ORDER BY id",
    "SELECT * FROM shop.keyless ORDER BY a, b",
    "SELECT a, b, md5(v) FROM shop.pair ORDER BY a, b",
    "SELECT * FROM shop.users ORDER BY id",
    "SELECT * FROM shop.emptied ORDER BY id",
    "SELECT * FROM shop.rekeyed ORDER BY id",
    "SELECT * FROM shop.orders@primary ORDER BY id",
    "SELECT total, buyer, note FROM shop.orders@by_total ORDER BY id",
    "SELECT id FROM shop.orders WHERE ticket = 200",
    "SELECT id FROM shop.orders@by_note WHERE lower(note) = 'note 5' AND total > 3",
    "SELECT id FROM shop.users@by_name WHERE name = '42'",
    "SELECT last_value FROM shop.tickets",
    "SELECT constraint_name, validated FROM [SHOW CONSTRAINTS FROM shop.orders] ORDER BY 1",
    "SELECT username, member_of FROM [SHOW USERS] ORDER BY 1",
    "SELECT rolname, rolpassword, rolvaliduntil FROM pg_authid ORDER BY 1",
    "SELECT * FROM [SHOW SYSTEM GRANTS] ORDER BY 1, 2",
    "SELECT * FROM [SHOW GRANTS ON DATABASE shop] ORDER BY 2, 3",
    "SELECT * FROM [SHOW GRANTS ON shop.orders, shop.tickets, shop.rekeyed] ORDER BY 3, 4, 5",
    "SELECT defaclobjtype, defaclacl FROM shop.pg_catalog.pg_default_acl",
    "SELECT * FROM shop.app.altered ORDER BY feeling",
    "SELECT * FROM shop.app.viewed ORDER BY id",
    "SELECT * FROM shop.app.typed WHERE tags = '{abc}'",
    r#"SELECT tags FROM shop.app.typed WHERE doc = '{"b": [1.5], "zz": 1}'"#,
    "SELECT address, flags, at FROM shop.app.typed@by_address WHERE address = '10.1.2.3/8'",
    "SELECT * FROM shop.app.counted, shop.app.kept",
    "SELECT * FROM shop.app.parted ORDER BY k",
    "SELECT max(word) FROM shop.app.collated",
    "SELECT k, (one).s, many FROM shop.app.entries",
    "SELECT at FROM shop.app.late ORDER BY zoned DESC",
    "SELECT description FROM shop.pg_catalog.pg_description WHERE description = 'A comment'",
    "SELECT id, md5(v) FROM shop.abandoned ORDER BY id",
    "SELECT table_name FROM [SHOW TABLES FROM shop] ORDER BY 1",
    "SELECT partition_name FROM [SHOW PARTITIONS FROM TABLE shop.users] ORDER BY 1",
    "SELECT raw_config_sql LIKE '%gc.ttlseconds = 1234%' \
     FROM [SHOW ZONE CONFIGURATION FOR TABLE shop.pair]",
    "SELECT raw_config_sql LIKE '%global_reads = true%' \
     FROM [SHOW ZONE CONFIGURATION FOR TABLE shop.kinds]",
    "SELECT * FROM [SHOW EXTERNAL CONNECTIONS]",
    "SELECT * FROM crdb_internal.external_connection_grants",
    "SELECT * FROM crdb_internal.audit_settings",
    "SELECT policyname, roles, qual, with_check FROM shop.pg_catalog.pg_policies",
    "SELECT relname, relrowsecurity, reloptions FROM shop.pg_catalog.pg_class \
     WHERE relname IN ('orders', 'viewed') ORDER BY 1",
    "SELECT attname, attacl FROM shop.pg_catalog.pg_attribute WHERE attacl IS NOT NULL",
    "SELECT rolconnlimit, rolbypassrls, setconfig \
     FROM pg_roles JOIN pg_db_role_setting ON setrole = oid",
    "SELECT label, next_run, recurrence, owner FROM [SHOW SCHEDULES]",
    "SHOW CLUSTER SETTING server.time_until_store_dead",
    "SHOW CLUSTER SETTING cluster.managed_settings",
];

/// Returns the three nodes for the stores in `dir`, not yet started.
pub fn nodes(dir: &Path) -> Result<[Node; 3]> {
    let node = |n: usize, region: &str| {
        let locality = format!("--locality=region={region},zone={region}-a");
        Node::new(dir, &format!("node{n}"), "start", &[&locality])
    };
    let [first, second, third] = REGIONS;
    let mut nodes = [node(1, first)?, node(2, second)?, node(3, third)?];
    let join = format!("--join={}", nodes.each_ref().map(Node::address).join(","));
    nodes.iter_mut().for_each(|node| node.push_arg(join.clone()));
    Ok(nodes)
}

/// Returns the result of a query as `psql -At` prints it.
pub async fn answer(client: &Client, query: &str) -> Result<String> {
    let messages =
        with_timeout(client.simple_query(query)).await.with_context(|| query.to_owned())?;
    let line = |message: &SimpleQueryMessage| {
        let SimpleQueryMessage::Row(row) = message else { return None };
        Some((0..row.len()).map(|n| row.get(n).unwrap_or_default()).collect::<Vec<_>>().join("|"))
    };
    Ok(messages.iter().filter_map(line).collect::<Vec<_>>().join("\n"))
}

/// Unpacks an archive into `dir`, and returns its queries with their expected results.
///
/// The stores record the addresses of the run that wrote them, and their nodes will dial those.
/// Start them only in a separate network namespace.
pub async fn unpack(archive: &Path, dir: &Path) -> Result<BTreeMap<String, String>> {
    run(Command::new("tar").args(["--no-same-owner", "-xf"]).arg(archive).arg("-C").arg(dir))
        .await?;
    Ok(serde_json::from_slice(&fs::read(dir.join(EXPECTED))?)?)
}

/// Fills a new cluster of the binary under test, and writes the archives of its stores and its
/// backups below `compat`. `is_released` protects archives from being replaced.
pub async fn freeze(compat: &Path, is_released: impl Fn(&str) -> bool) -> Result<[PathBuf; 2]> {
    let dir = tempfile::tempdir()?;
    let mut nodes = nodes(dir.path())?;
    let external = dir.path().join("external");
    fs::create_dir(&external)?;
    for node in &mut nodes {
        node.push_arg(format!("--external-io-dir={}", external.display()));
        node.start()?;
    }
    let [first, second, third] = &mut nodes;
    let client = first.connect().await?;
    let name = format!("{}.tar.xz", answer(&client, "SHOW CLUSTER SETTING version").await?);
    ensure!(!is_released(&name), "{name} is released; only a newer version can be frozen");
    // A node is ready once every range has its replicas.
    for node in [&*first, second, third] {
        node.connect().await?;
        let is_ready = async || {
            let (status, body) = node.http_get("/health?ready=1").await?;
            ensure!(status == 200, "{status}: {body}");
            Ok(())
        };
        Timeout::Short.poll("the node is ready").until_async(is_ready).await?;
    }
    for statement in CONTENT.split_terminator(";\n") {
        with_timeout(client.batch_execute(statement))
            .await
            .with_context(|| statement.to_owned())?;
    }
    let has_merged = async || {
        let merges = "SELECT count(*) FROM system.eventlog WHERE \"eventType\" = 'range_merge'";
        ensure!(answer(&client, merges).await? != "0", "no merge yet");
        Ok(())
    };
    Timeout::Short.poll("the unsplit range has merged").until_async(has_merged).await?;
    let backup = |into| format!("BACKUP {into} 'file:///{COLLECTION}' WITH revision_history");
    answer(&client, &backup("INTO")).await?;
    // A restart flushes the write-ahead log to SST files, so that the archive has both.
    second.kill();
    second.start()?;
    second.connect().await?;
    first.execute_retrying("UPDATE shop.pair SET v = md5(b::STRING) WHERE b % 2 = 0").await?;
    answer(&client, &backup("INTO LATEST IN")).await?;
    let mut expected = BTreeMap::new();
    for query in QUERIES {
        expected.insert(*query, answer(&client, query).await?);
    }
    fs::write(dir.path().join(EXPECTED), serde_json::to_string_pretty(&expected)?)?;

    // Kill the gateway of a transaction that exceeds its write buffer. That leaves intents and
    // a table lock, and its changes must never become visible.
    let doomed = third.connect().await?;
    let insert = "INSERT INTO shop.abandoned \
                  SELECT g, repeat('x', 40000) FROM generate_series(100, 249) g";
    let rename = "ALTER TABLE shop.abandoned RENAME v TO never";
    let script = format!("SET autocommit_before_ddl = off; BEGIN; {insert}; {rename}");
    with_timeout(doomed.batch_execute(&script)).await?;
    third.kill();
    drop(client);
    for node in [first, second] {
        node.terminate()?;
        node.exit().await?;
    }

    fs::rename(external.join(COLLECTION), dir.path().join(COLLECTION))?;
    let [stores, backups] = ["stores", "backups"].map(|kind| compat.join(kind).join(&name));
    pack(&stores, dir.path(), &["node1", "node2", "node3", EXPECTED]).await?;
    pack(&backups, dir.path(), &[COLLECTION, EXPECTED]).await?;
    Ok([stores, backups])
}

async fn pack(archive: &Path, dir: &Path, members: &[&str]) -> Result<()> {
    let mut tar = Command::new("tar");
    // The logs contain paths of this machine.
    tar.args(["--exclude=logs", "--exclude=LOG*", "--owner=0", "--group=0", "-cJf"]).arg(archive);
    run(tar.arg("-C").arg(dir).args(members)).await
}

async fn run(command: &mut Command) -> Result<()> {
    let output = command.output().await.with_context(|| format!("run {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
