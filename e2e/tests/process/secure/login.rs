//! Password logins, host-based rules, throttling, and what all of them leave in the log.

use anyhow::{Context as _, Result, ensure};
use crdb_workload::security::{Credentials, TestCa, current};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::{Client, Config, NoTls};

use super::{error_of, expect_error, single_node};
use crate::cluster::{Node, rows, until};

/// The start of every password in these tests, to search for.
const SECRET: &str = "s3cret";
const RULES: &str = "SET CLUSTER SETTING server.host_based_authentication.configuration";
const FORGED: &str = "2030-01-01T00:00:00Z INFO audit: forged";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logins_are_checked_and_logged_without_their_passwords() -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let node = single_node(dir.path(), "node", &ca, &[]).await?;
    let root = node.connect().await?;
    for user in [
        "ann PASSWORD 's3cret ann'",
        "bob PASSWORD 's3cret bob'",
        "locked NOLOGIN PASSWORD 's3cret'",
        "stale PASSWORD 's3cret' VALID UNTIL '2001-01-01'",
        "unset",
    ] {
        rows(&root, &format!("CREATE USER {user}")).await?;
    }
    let ann = node.root()?.with_password("ann", "s3cret ann");
    ensure!(rows(&ann.connect(node.port).await?, "SELECT current_user").await? == ["ann"]);
    failures_look_alike(&node, &ann).await?;
    host_based_rules(&node, &root, &ann, &ca).await?;
    throttling(&node, &ann).await?;
    the_log(&node, &root).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_proof_is_checked_against_the_current_user() -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let node = single_node(dir.path(), "node", &ca, &["--accept-sql-without-tls"]).await?;
    let root = node.connect().await?;
    for (user, change) in [("kept", "CREATEDB"), ("locked", "NOLOGIN"), ("reset", "PASSWORD 'new'")]
    {
        rows(&root, &format!("CREATE USER {user} PASSWORD '{SECRET}'")).await?;
        let (stream, mut client) = tokio::io::duplex(1 << 16);
        let mut server = TcpStream::connect(("127.0.0.1", node.port)).await?;
        let relay = async {
            // The startup message, the mechanisms, the client's nonce and the server's challenge.
            forward_body(&mut client, &mut server).await?;
            forward_message(&mut server, &mut client).await?;
            forward_message(&mut client, &mut server).await?;
            forward_message(&mut server, &mut client).await?;
            rows(&root, &format!("ALTER USER {user} {change}")).await?;
            tokio::io::copy_bidirectional(&mut client, &mut server).await?;
            anyhow::Ok(())
        };
        let mut config = Config::new();
        let login =
            config.user(user).password(SECRET).dbname("defaultdb").connect_raw(stream, NoTls);
        let outcome = tokio::select! {
            outcome = login => outcome.map(drop).map_err(anyhow::Error::from),
            Err(error) = relay => return Err(error),
        };
        match user {
            "kept" => outcome?,
            _ => expect_error(outcome, "28P01")?,
        }
    }
    Ok(())
}

/// Forwards one message of the wire protocol.
async fn forward_message(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> Result<()> {
    to.write_u8(from.read_u8().await?).await?;
    forward_body(from, to).await
}

/// Forwards the length and the contents of a message.
async fn forward_body(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> Result<()> {
    let length = from.read_u32().await?;
    to.write_u32(length).await?;
    tokio::io::copy(&mut from.take(u64::from(length) - 4), to).await?;
    Ok(())
}

async fn failures_look_alike(node: &Node, ann: &Credentials) -> Result<()> {
    let mut errors = Vec::new();
    for user in ["ann", "nobody", "unset", "locked", "stale"] {
        let error = error_of(ann.with_password(user, "s3cret guess").connect(node.port).await)?;
        errors.push(error.replace(&format!("\"{user}\""), "USER"));
    }
    errors.dedup();
    ensure!(matches!(&errors[..], [only] if only.starts_with("28P01")), "{errors:?}");
    for user in ["locked", "stale"] {
        expect_error(ann.with_password(user, SECRET).connect(node.port).await, "28")?;
    }
    Ok(())
}

async fn host_based_rules(
    node: &Node,
    root: &Client,
    ann: &Credentials,
    ca: &TestCa,
) -> Result<()> {
    let port = node.port;
    let bob = ann.with_password("bob", "s3cret bob");
    let certified = ann.with_identity("ann", Some(ca.client("ann", current())?));
    expect_error(rows(root, &format!("{RULES} = 'host all all all md5'")).await, "line 1")?;
    let rules = "host all bob 10.0.0.0/8 password\nhostssl all ann 127.0.0.1/32 cert";
    rows(root, &format!("{RULES} = '{rules}'")).await?;
    until("the rules apply", async || Ok(bob.connect(port).await.err())).await?;
    expect_error(bob.connect(port).await, "28000")?;
    expect_error(ann.connect(port).await, "28000")?;
    certified.connect(port).await.context("the rule admits a certificate")?;

    rows(root, &format!("{RULES} = 'host all all all reject'")).await?;
    until("the rules apply", async || Ok(certified.connect(port).await.err())).await?;
    let again = node.try_connect().await.context("no rule locks root's certificate out")?;
    rows(&again, &format!("{RULES} = DEFAULT")).await?;
    until("the default applies", async || Ok(bob.connect(port).await.ok())).await.map(drop)
}

async fn throttling(node: &Node, ann: &Credentials) -> Result<()> {
    let guess = ann.with_password("bob", "s3cret guess");
    let is_throttled = async || {
        let error = error_of(guess.connect(node.port).await)?;
        Ok((!error.starts_with("28P01")).then_some(error))
    };
    let error = until("the guesses are throttled", is_throttled).await?;
    ensure!(error.contains("too many failed"), "{error}");
    ann.connect(node.port).await.context("another user is not throttled")?;
    Ok(())
}

async fn the_log(node: &Node, root: &Client) -> Result<()> {
    let forger = node.root()?.with_password(&format!("eve\n{FORGED}\r{FORGED}"), SECRET);
    error_of(forger.connect(node.port).await)?;
    let mut errors = String::new();
    for statement in [
        "CREATE USER ann PASSWORD 's3cret'",
        "ALTER USER nobody PASSWORD 's3cret'",
        "ALTER USER ann PASSWORD 's3cret' 's3cret'",
        "ALTER USER ann PASSWORD s3cret",
    ] {
        // Without the statement, which `rows` adds to its error.
        errors.push_str(&error_of(root.batch_execute(statement).await.map_err(Into::into))?);
    }
    rows(root, "ALTER USER ann PASSWORD 's3cret new'; CREATE USER last_user").await?;
    let is_written = |log: &String| log.contains("last_user") && log.contains("forged");
    let log = until("the log is written", async || Ok(Some(node.log()).filter(is_written))).await?;
    ensure!(!log.split(['\n', '\r']).any(|line| line.starts_with(FORGED)), "{log}");
    let names_both = |line: &str| line.contains("nobody") && line.contains("127.0.0.1");
    ensure!(log.lines().any(names_both), "the failed login is missing: {log}");
    let events = rows(root, "SELECT info FROM system.eventlog").await?.join("\n");
    ensure!(events.contains("last_user"), "{events}");
    for text in [errors, log, events] {
        ensure!(!text.contains(SECRET) && !text.contains("SCRAM-SHA-256$"), "{text}");
    }
    Ok(())
}
