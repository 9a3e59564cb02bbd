//! The consistency checker, against stores whose files the tests change.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;

use crate::cluster::{Node, TestCluster, binary, until, wait_for_rows};

const LIMITS: &str = "server.consistency_scan_interval=100,server.consistency_retry=500,\
                      server.checksum_apply_timeout=2000";
const RANGE: &str = "SELECT range_id FROM [SHOW RANGES FROM TABLE t]";
const EVENTS: &str =
    "SELECT count(*) > 0 FROM system.eventlog WHERE \"eventType\" = 'range_inconsistent'";
const RIGHT: &str = "the-value-as-written";
const WRONG: &str = "the-value-was-forged";

/// Runs `crdb debug check-consistency`, and returns its exit code and its output.
async fn check(node: &Node, ranges: &[&str]) -> Result<(i32, String)> {
    let mut command = tokio::process::Command::new(binary()?);
    command.args(["debug", "check-consistency", "--insecure"]).args(ranges);
    let output = command.arg(format!("--host={}", node.address())).kill_on_drop(true).output();
    let output = tokio::time::timeout(Timeout::Medium.duration(), output).await??;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.code().context("the command was killed")?, text))
}

/// Waits until a check passes, and the status is healthy.
async fn wait_consistent(node: &Node) -> Result<()> {
    let passes = async || {
        let (code, text) = check(node, &[]).await?;
        ensure!(code == 0, "{text}");
        let ranges = node.status().await?.ranges.unwrap_or_default();
        ensure!(ranges.inconsistent + ranges.under_replicated == 0, "{ranges:?}");
        Ok(())
    };
    let poll = Timeout::Medium.poll("all replicas agree");
    poll.until_async(passes).await.with_context(|| node.output())
}

/// Starts three nodes that all have the rows `SELECT ...` in the table `t`. Also returns its range.
async fn cluster_with(select: &str) -> Result<(TestCluster, String)> {
    let mut cluster = TestCluster::start_with(3, Some(LIMITS)).await?;
    cluster.wait_replicated(3).await?;
    let node = cluster.node(1)?;
    node.execute_retrying("CREATE TABLE IF NOT EXISTS t (k STRING PRIMARY KEY, v STRING)").await?;
    node.execute_retrying(&format!("UPSERT INTO t {select}")).await?;
    wait_consistent(node).await?;
    let range = node.query_value(RANGE).await?;
    Ok((cluster, range))
}

/// Moves the lease of `t` to `node`.
async fn take_lease(node: &Node, range: &str) -> Result<()> {
    let id = node.status().await?.answered_by;
    node.execute_retrying(&format!("ALTER RANGE {range} RELOCATE LEASE TO {id}")).await
}

fn files(directory: PathBuf, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

fn find(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|window| window == text.as_bytes())
}

/// The masked CRC-32C of a record in RocksDB's write-ahead log.
fn log_checksum(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    let crc = !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift));
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}

/// Replaces [`RIGHT`] with [`WRONG`] in the write-ahead log of a killed node, with valid checksums.
///
/// The log has blocks of 32 KiB. A record is a checksum, a 16-bit length, a type and its data.
fn plant_divergence(node: &Node) -> Result<()> {
    let mut replaced = 0;
    for path in files(node.store.join("db"), "log") {
        let mut log = fs::read(&path)?;
        for mut rest in log.chunks_mut(32 << 10) {
            while let Some(([crc @ .., low, high], tail)) = rest.split_first_chunk_mut::<6>()
                && let Some((record, next)) =
                    tail.split_at_mut_checked(1 + usize::from(u16::from_le_bytes([*low, *high])))
            {
                while let Some(at) = find(record, RIGHT) {
                    record.iter_mut().skip(at).zip(WRONG.bytes()).for_each(|(old, new)| *old = new);
                    *crc = log_checksum(record).to_le_bytes();
                    replaced += 1;
                }
                rest = next;
            }
        }
        fs::write(path, log)?;
    }
    ensure!(replaced > 0, "the rows are not in the write-ahead log");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaseholder_that_differs_is_found_and_replaced_among_three_nodes() -> Result<()> {
    let select =
        format!("SELECT 'secret-key-' || g::STRING, '{RIGHT}' FROM generate_series(1, 3) g");
    let (mut cluster, range) = cluster_with(&select).await?;
    let bad = cluster.node(3)?;
    bad.kill();
    plant_divergence(bad)?;
    bad.start()?;
    let client = bad.connect().await?;
    let forged = format!("SELECT count(*) > 0 FROM t WHERE v = '{WRONG}'");
    until("the forged rows are served", async || {
        take_lease(bad, &range).await?;
        Ok((bad.query_value(&forged).await? == "t").then_some(()))
    })
    .await?;

    let (code, text) = check(bad, &[&range]).await?;
    let id = bad.status().await?.answered_by;
    ensure!(code == 2 && text.contains(&format!("{range}\trepairing\tn{id}\t")), "{code}: {text}");
    ensure!(bad.query_value(&forged).await? == "f", "a quarantined replica has served");
    wait_consistent(bad).await?;
    take_lease(bad, &range).await?;
    wait_for_rows(&client, &format!("SELECT count(*) FROM t WHERE v = '{RIGHT}'"), "3").await?;
    wait_for_rows(&client, EVENTS, "t").await?;

    let evidence =
        cluster.nodes.iter().flat_map(|node| files(node.store.join("consistency"), "txt"));
    let evidence: String = evidence.map(fs::read_to_string).collect::<Result<_, _>>()?;
    ensure!(["secret-key-", RIGHT, WRONG].iter().all(|it| evidence.contains(it)), "{evidence}");
    let public: String = cluster.nodes.iter().map(Node::log).chain([text]).collect();
    ensure!(!public.contains("secret-key-") && !public.contains(WRONG), "rows have leaked");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes 15 s: cargo xtask soak recovery"]
async fn the_queue_reports_a_mismatch_without_a_majority_and_repairs_it_with_one() -> Result<()> {
    let select = format!("SELECT g::STRING, '{RIGHT}' FROM generate_series(1, 3) g");
    let (mut cluster, range) = cluster_with(&select).await?;
    let bad = cluster.node(3)?;
    bad.kill();
    plant_divergence(bad)?;
    bad.start()?;
    bad.connect().await?;
    cluster.node(2)?.kill();
    let node = cluster.node(1)?;
    node.execute_retrying("SET CLUSTER SETTING server.consistency_check.interval = '1s'").await?;
    until("the status shows the mismatch", async || {
        Ok((node.status().await?.ranges.unwrap_or_default().inconsistent > 0).then_some(()))
    })
    .await?;
    node.execute_retrying("SET CLUSTER SETTING server.consistency_check.interval = '0s'").await?;
    let (code, text) = check(node, &[&range]).await?;
    ensure!(code == 2 && text.contains("\tunresolved\t"), "{code}: {text}");
    let (code, text) = check(node, &["1"]).await?;
    ensure!(code == 3 && text.contains("\tincomplete\t"), "{code}: {text}");

    cluster.node(2)?.start()?;
    let node = cluster.node(1)?;
    until("the queue has repaired the range", async || {
        let ranges = node.status().await?.ranges.unwrap_or_default();
        Ok((ranges.inconsistent + ranges.under_replicated == 0).then_some(()))
    })
    .await?;
    let (code, text) = check(node, &[&range]).await?;
    ensure!(code == 0, "{code}: {text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes 15 s: cargo xtask soak recovery"]
async fn a_read_of_a_damaged_file_moves_the_lease_and_replaces_the_replica() -> Result<()> {
    let select =
        "SELECT g::STRING, md5(g::STRING) || md5((-g)::STRING) FROM generate_series(1, 4000) g";
    let (mut cluster, range) = cluster_with(select).await?;
    let bad = cluster.node(3)?;
    // A start writes the recovered log to SST files.
    bad.kill();
    bad.start()?;
    bad.connect().await?;
    bad.kill();
    // Only the files of the state family name its prefix extractor.
    let tables = files(bad.store.join("db"), "sst").into_iter();
    let tables = tables.filter_map(|path| Some((fs::read(&path).ok()?, path)));
    let tables = tables.filter(|(bytes, _)| find(bytes, "crdb.user_key").is_some());
    let (mut bytes, path) = tables.max_by_key(|(bytes, _)| bytes.len()).context("no SST file")?;
    let middle = bytes.len() / 2;
    bytes.iter_mut().skip(middle).take(16).for_each(|byte| *byte ^= 0xff);
    fs::write(path, bytes)?;
    bad.start()?;
    bad.connect().await?;
    let id = bad.status().await?.answered_by.to_string();

    let all_rows = "SELECT sum(length(v)) FROM t";
    until("a read meets the damage", async || {
        take_lease(bad, &range).await?;
        ensure!(bad.query_value(all_rows).await? == "256000");
        Ok(bad.log_line_with("a replica holds corrupt data"))
    })
    .await?;

    // From here on the node may stop at any time, when a compaction meets the file.
    let (good, bad) = (cluster.nodes.first().context("n1")?, cluster.nodes.last().context("n3")?);
    let destroyed = format!("destroying a replica range=r{range} ");
    until("the replica is removed", async || Ok(bad.log_line_with(&destroyed))).await?;
    wait_for_rows(&good.connect().await?, EVENTS, "t").await?;
    until("the status names the node", async || {
        let warnings = good.command(&["node", "status"], Timeout::Short.duration()).await?;
        Ok(warnings.contains(&format!("node {id} has a damaged file")).then_some(()))
    })
    .await?;

    cluster.grow().await?;
    let good = cluster.node(1)?;
    good.command(&["node", "decommission", &id], Timeout::Medium.duration()).await?;
    wait_consistent(good).await?;
    ensure!(good.query_value(all_rows).await? == "256000");
    let bad = cluster.node(3)?;
    let has_explained = bad.log_line_with("replace this node").is_some();
    ensure!(bad.is_running() || has_explained, "{}", bad.output());
    Ok(())
}
