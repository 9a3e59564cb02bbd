//! `crdb debug zip`: complete, and free of rows and secrets.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::{JobsRequest, RangesRequest, StatementCounts};
use crdb_testkit::Timeout;
use crdb_workload::security::TestCa;

use crate::cluster::{Node, TestCluster, with_timeout};

const MARKER: &str = "zqmarkerqz";

/// Runs the command against `node`, and returns the archive's files by name.
async fn collect(node: &Node, path: &Path) -> Result<BTreeMap<String, String>> {
    let args = ["debug", "zip", path.to_str().context("the path is not UTF-8")?];
    node.command(&args, Timeout::Short.duration()).await?;
    let (mut archive, mut files) = (zip::ZipArchive::new(File::open(path)?)?, BTreeMap::new());
    for index in 0..archive.len() {
        let file = archive.by_index(index)?;
        files.insert(file.name()?.into_owned(), std::io::read_to_string(file)?);
    }
    Ok(files)
}

fn check_has(files: &BTreeMap<String, String>, name: &str, text: &str) -> Result<()> {
    let found = files.get(&format!("debug/{name}.txt"));
    let failed: Vec<_> = files.iter().filter(|(name, _)| name.ends_with(".err.txt")).collect();
    ensure!(found.is_some_and(|it| it.contains(text)), "{name}, {text}: {found:?}, {failed:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_of_a_secure_cluster_has_no_rows_and_records_a_node_that_is_down() -> Result<()>
{
    let (ca, dir) = (TestCa::new()?, tempfile::tempdir()?);
    let mut cluster = TestCluster::start_secure(3, &ca).await?;
    cluster.wait_replicated(3).await?;
    let client = cluster.node(1)?.connect().await?;
    for sql in [
        "CREATE TABLE t (k TEXT PRIMARY KEY, v TEXT)",
        "INSERT INTO t VALUES ('$1', '$'), ('$2', '$')",
        "ALTER TABLE t SPLIT AT VALUES ('$2')",
        "ALTER TABLE t ADD CONSTRAINT c CHECK (v <> '$3')",
        "CREATE USER ann WITH PASSWORD '$'",
        "SET CLUSTER SETTING server.host_based_authentication.configuration = \
         'host all $ all reject\nhost all all all cert-password'",
    ] {
        with_timeout(client.batch_execute(&sql.replace('$', MARKER))).await.context(sql)?;
    }
    ensure!(client.batch_execute("CREATE UNIQUE INDEX ON t (v)").await.is_err());
    let mut admin = cluster.node(1)?.admin().await?;
    let ranges = format!("{:?}", admin.ranges(RangesRequest::default()).await?);
    let jobs = format!("{:?}", admin.jobs(JobsRequest::default()).await?);
    ensure!(ranges.contains(MARKER) && jobs.contains(MARKER), "nothing to redact: {jobs}");
    cluster.node(3)?.terminate()?;
    cluster.node(3)?.exit().await?;

    let files = collect(cluster.node(1)?, &dir.path().join("debug.zip")).await?;
    for (name, text) in &files {
        for secret in [MARKER, "SCRAM-SHA-256$", "PRIVATE KEY"] {
            ensure!(!text.contains(secret), "{name} contains {secret}: {text}");
        }
    }
    for (name, text) in [
        ("status", "cluster_id"),
        ("ranges", "/1/<redacted>"),
        ("jobs", "CREATE UNIQUE INDEX"),
        ("zones", "gc_ttl_seconds"),
        ("conformance", "bytes_to_go"),
        ("nodes/1/settings", "<redacted>"),
        ("nodes/2/certificates", "fingerprint"),
        ("nodes/2/metrics", "sql_query_count"),
        ("nodes/3/status.err", "cannot connect"),
    ] {
        check_has(&files, name, text)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insecure_node_reports_its_statements_and_no_archive_is_replaced() -> Result<()> {
    let (mut cluster, dir) = (TestCluster::start(1).await?, tempfile::tempdir()?);
    let node = cluster.node(1)?;
    let client = node.connect().await?;
    client.batch_execute("SELECT 1; SELECT 2").await?;
    client.query("SELECT 3", &[]).await?;
    ensure!(client.batch_execute("SELECT 1 / 0").await.is_err());
    ensure!(client.query("SELEKT", &[]).await.is_err());
    let counts = node.status().await?.answered_by_statements;
    let expected = StatementCounts { total: 5, failed: 2, server_errors: 0 };
    ensure!(counts == Some(expected), "{counts:?}");

    let path = dir.path().join("debug.zip");
    let files = collect(node, &path).await?;
    ensure!(!files.keys().any(|name| name.ends_with(".err.txt")), "{:?}", files.keys());
    check_has(&files, "nodes/1/metrics", "\nsql_failure_count 2\n")?;
    let error = collect(node, &path).await.err().context("the archive was replaced")?;
    ensure!(error.to_string().contains("already exists"), "{error}");
    Ok(())
}
