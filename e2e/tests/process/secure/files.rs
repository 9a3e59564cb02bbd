//! A node's certificate files: errors at start-up, reloads, and the rotation of the CA.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::{CertificatesRequest, CertificatesResponse};
use crdb_tls::{Authority, CertificateInfo, CertsDir, Subject};
use crdb_workload::security::{TestCa, current, expired, node_subject, write_file, write_pair};
use rustix::process::Signal;

use super::{crdb, error_of, single_node};
use crate::cluster::{Node, TestCluster, rows, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_unusable_files_does_not_start_and_says_why() -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let mut node = Node::new(dir.path(), "node", "start-single-node", &[])?;
    node.secure(&ca)?;
    let certs = node.certs()?.to_owned();
    let mut refuses = async |expected: &str| {
        let (status, output) = node.run_to_exit().await.context(expected.to_owned())?;
        ensure!(!status.success() && output.contains(expected), "{expected}: {status}\n{output}");
        ca.write_dir(&certs)
    };
    let elsewhere = Subject::Node { hosts: vec!["elsewhere".to_owned()] };
    let mismatched = crdb_tls::KeyPair { key_pem: ca.node()?.key_pem, ..ca.node()? };
    for (pair, expected) in [
        (ca.0.issue(&elsewhere, current())?, "not valid for the name 127.0.0.1"),
        (ca.0.issue(&node_subject(), expired())?, "the node certificate expired at"),
        (TestCa::new()?.node()?, "is not signed by a trusted CA"),
        (ca.client("root", current())?, "has the common name \"root\""),
        (mismatched, "the key does not belong to the certificate"),
    ] {
        write_pair(&certs, "node", &pair)?;
        refuses(expected).await?;
    }
    TestCa(Authority::generate("test CA", expired())?).write_dir(&certs)?;
    refuses("a CA that expired at").await?;
    fs::set_permissions(certs.join("node.key"), Permissions::from_mode(0o644))?;
    refuses("node.key has permissions 0644").await?;
    fs::remove_file(certs.join("ca.crt"))?;
    refuses("ca.crt").await
}

/// Waits until the node's report of its certificates satisfies `is_done`.
async fn wait_for_report(
    node: &Node,
    condition: &str,
    is_done: impl Fn(&CertificatesResponse) -> bool,
) -> Result<()> {
    let check = async || {
        let Ok(mut admin) = node.admin().await else { return Ok(None) };
        let report = admin.certificates(CertificatesRequest {}).await;
        Ok(report.ok().filter(|report| is_done(report.get_ref())))
    };
    until(condition, check).await.map(drop).with_context(|| node.output())
}

/// Waits until the node has loaded the files that are in its directory now.
async fn wait_for_reload(node: &Node) -> Result<()> {
    let dir = CertsDir::new(node.certs()?);
    let own = CertificateInfo::parse_first(&dir.read_node()?.certificate_pem)?;
    let cas = CertificateInfo::parse_all(&dir.read_ca()?)?;
    wait_for_report(node, "the node has loaded its files", |report| {
        let loaded = report.authorities.iter().map(|ca| &ca.fingerprint);
        loaded.eq(cas.iter().map(|ca| &ca.fingerprint))
            && report.node.as_ref().is_some_and(|node| node.fingerprint == own.fingerprint)
            && report.load_error.is_empty()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_files_are_loaded_and_bad_ones_are_reported() -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let node = single_node(dir.path(), "node", &ca, &[]).await?;
    let (session, certs) = (node.connect().await?, node.certs()?);

    write_pair(certs, "node", &ca.0.issue(&node_subject(), expired())?)?;
    node.signal(Signal::HUP)?;
    wait_for_report(&node, "the node reports the error", |it| it.load_error.contains("expired"))
        .await?;
    node.try_connect().await.context("the old certificate stays in use")?;

    // The node finds these files without a signal. They are as an editor on Windows saves them.
    let validity = current();
    write_pair(certs, "node", &ca.0.issue(&node_subject(), validity)?)?;
    for name in ["ca.crt", "node.crt", "node.key", "client.root.crt", "client.root.key"] {
        let text = fs::read_to_string(certs.join(name))?.replace('\n', "\r\n");
        write_file(&certs.join(name), format!("\u{feff}{text}"))?;
    }
    wait_for_reload(&node).await?;
    let expiry = validity.not_after.duration_since(std::time::UNIX_EPOCH)?.as_secs();
    ensure!(node.metric("security_certificate_expiration_node ").await? == expiry);
    let line = format!("sql --certs-dir=node.certs --host={} -e", node.address());
    crdb(dir.path(), &line, &["SELECT current_user"]).await?.succeeds_with("root")?;
    ensure!(rows(&session, "SELECT 1").await? == ["1"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_ca_is_rotated_without_a_dropped_session_or_a_failed_statement() -> Result<()> {
    let (old, new) = (TestCa::new()?, TestCa::new()?);
    let mut cluster = TestCluster::start_secure(3, &old).await?;
    cluster.wait_replicated(3).await?;
    let old_identity = cluster.node(1)?.root()?.identity;
    let mut sessions = Vec::new();
    for node in &cluster.nodes {
        sessions.push(node.connect().await?);
    }
    let first = sessions.first().context("there are no nodes")?;
    rows(first, "CREATE TABLE t (id SERIAL PRIMARY KEY)").await?;
    for phase in ["trust both", "use the new one", "trust only the new one"] {
        for node in &cluster.nodes {
            let certs = node.certs()?;
            match phase {
                "trust both" => write_file(&certs.join("ca.crt"), [old.pem(), new.pem()].concat())?,
                "use the new one" => {
                    write_pair(certs, "node", &new.node()?)?;
                    write_pair(certs, "client.root", &new.client("root", current())?)?;
                }
                _ => write_file(&certs.join("ca.crt"), new.pem())?,
            }
            node.signal(Signal::HUP)?;
            wait_for_reload(node).await.context(phase)?;
            for session in &sessions {
                rows(session, "INSERT INTO t DEFAULT VALUES").await.context(phase)?;
            }
        }
    }
    for node in &cluster.nodes {
        error_of(
            node.root()?.with_identity("root", old_identity.clone()).connect(node.port).await,
        )?;
    }
    // A restart makes every connection of this node anew, under the new CA alone.
    let third = cluster.node(3)?;
    third.kill();
    third.start()?;
    ensure!(rows(&third.connect().await?, "SELECT count(*) FROM t").await? == ["27"]);
    Ok(())
}
