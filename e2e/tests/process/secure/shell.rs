//! The client commands against a secure and an insecure node.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_tls::Subject;
use crdb_workload::security::{TestCa, current, expired, write_file, write_pair};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;
use tokio_postgres::Client;

use super::{crdb, single_node};
use crate::cluster::{Node, binary, rows, wait_for_rows};
use crate::terminal::Terminal;

const WHO: [&str; 2] = ["-e", "SELECT current_user"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_commands_follow_the_sslmode_and_explain_failures() -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let dir = dir.path();
    let mut insecure = Node::new(dir, "insecure", "start-single-node", &[])?;
    insecure.start()?;
    // The name `localhost` is missing from this node's certificate.
    let mut node = Node::new(dir, "node", "start-single-node", &[])?;
    node.secure(&ca)?;
    let by_address = Subject::Node { hosts: vec!["127.0.0.1".to_owned()] };
    write_pair(node.certs()?, "node", &ca.0.issue(&by_address, current())?)?;
    node.start()?;
    rows(&node.connect().await?, "CREATE USER ann PASSWORD 'p@ss'").await?;
    insecure.connect().await?;

    TestCa::new()?.write_dir(&dir.join("foreign"))?;
    ca.write_dir(&dir.join("expired"))?;
    write_pair(&dir.join("expired"), "client.root", &ca.client("root", expired())?)?;
    ca.write_dir(&dir.join("stranger"))?;
    write_pair(&dir.join("stranger"), "client.root", &TestCa::new()?.client("root", current())?)?;
    for command in [&["node", "ls"][..], &["sql", WHO[0], WHO[1]]] {
        certificates(dir, command, node.port, insecure.port).await?;
    }
    passwords(dir, node.port).await?;
    // `init` waits for a node that does not listen, but not for one that refuses it.
    let init = crdb(dir, &format!("init --insecure --host={}", node.address()), &[]).await?;
    ensure!(!init.stderr.contains("waiting"), "{init:?}");
    init.fails_with("--certs-dir")
}

/// Checks a command that logs in as root.
async fn certificates(dir: &Path, command: &[&str], secure: u16, insecure: u16) -> Result<()> {
    let url =
        |host: &str, port, mode: &str| format!("--url=postgres://{host}:{port}?sslmode={mode}");
    let run = async |flags: &str| {
        let words: Vec<&str> = command.iter().copied().chain(flags.split(' ')).collect();
        crdb(dir, "", &words).await
    };
    let (host, own) = (format!("--host=127.0.0.1:{secure}"), "--certs-dir=node.certs");
    for mode in ["allow", "prefer", "require", "verify-ca"] {
        run(&format!("{own} {}", url("localhost", secure, mode))).await?.succeeds_with("")?;
    }
    let files = "sslcert=node.certs/client.root.crt&sslkey=node.certs/client.root.key";
    for mode in ["require", "verify-full&sslrootcert=node.certs/ca.crt"] {
        run(&format!("{}&{files}", url("127.0.0.1", secure, mode))).await?.succeeds_with("")?;
    }
    for mode in ["disable", "allow", "prefer"] {
        run(&url("127.0.0.1", insecure, mode)).await?.succeeds_with("")?;
    }
    for (flags, expected) in [
        (format!("{own} --host=localhost:{secure}"), "not valid for the name localhost"),
        (format!("{host} --certs-dir=foreign"), "not signed by a trusted CA"),
        (format!("--certs-dir=foreign {}", url("127.0.0.1", secure, "prefer")), "a trusted CA"),
        (format!("{host} --certs-dir=expired"), "refused our certificate: it has expired"),
        (format!("{host} --certs-dir=stranger"), "refused our certificate: it is not signed"),
        (host.clone(), "there is no CA certificate"),
        (format!("{host} --insecure"), "--certs-dir"),
        (format!("{own} --host=127.0.0.1:{insecure}"), "--insecure"),
        (url("127.0.0.1", insecure, "require"), "--insecure"),
    ] {
        run(&flags).await?.fails_with(expected).context(flags)?;
    }
    Ok(())
}

async fn passwords(dir: &Path, port: u16) -> Result<()> {
    let run = async |login: &str, parameters: &str| {
        let url = format!("--url=postgres://{login}@127.0.0.1:{port}?{parameters}");
        crdb(dir, &format!("sql --certs-dir=node.certs {url}"), &WHO).await
    };
    for binding in ["require", "prefer", "disable"] {
        run("ann:p%40ss", &format!("channel_binding={binding}")).await?.succeeds_with("\nann\n")?;
    }
    let users = format!("sql --certs-dir=node.certs --host=127.0.0.1:{port} -e \\du");
    crdb(dir, &users, &[]).await?.succeeds_with("\nann\t")?;
    run("ann:wrong", "").await?.fails_with("SQLSTATE: 28P01")?;
    run("ann", "").await?.fails_with("asks for a password, but none was given")?;
    run("root", "channel_binding=require").await?.fails_with("does not authenticate with channel")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shell_prompts_copies_and_cancels_over_tls() -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let node = single_node(dir.path(), "node", &ca, &[]).await?;
    let root = node.connect().await?;
    rows(&root, "CREATE USER ann PASSWORD 's3cret'; GRANT admin TO ann").await?;
    let flags = format!("sql --certs-dir=node.certs --host={}", node.address());
    prompt(dir.path(), &flags).await?;
    node.root()?.with_password("ann", "n3wer").connect(node.port).await?;

    // More than the buffers of TLS and of the socket hold.
    let data = format!("{}\n", "x".repeat(100_000)).repeat(60);
    write_file(&dir.path().join("in.txt"), &data)?;
    rows(&root, "CREATE TABLE t (v STRING)").await?;
    let copies = ["-e", r"\copy t FROM in.txt", "-e", r"\copy t TO out.txt"];
    crdb(dir.path(), &flags, &copies).await?.succeeds_with("COPY 60\nCOPY 60\n")?;
    ensure!(fs::read_to_string(dir.path().join("out.txt"))? == data);
    cancel(dir.path(), &flags, &root).await
}

async fn prompt(dir: &Path, flags: &str) -> Result<()> {
    let shell = format!("\"$CRDB\" {flags} --user=ann");
    let mut terminal = Terminal::open(dir, &format!("{shell}; echo status $?; stty -a; {shell}"))?;
    terminal.enter("", &["Password for user ann: "]).await?;
    terminal.enter("s3\x03", &["status 3", " echo ", "Password for user ann: "]).await?;
    // A part of the password is pasted.
    terminal.enter("s3\x1b[200~cret\x1b[201~\r", &["Welcome", "defaultdb> "]).await?;
    // A new connection of the same user does not ask again.
    terminal.enter("\\c postgres\r", &["/postgres> "]).await?;
    terminal.enter("ALTER USER ann PASSWORD 'n3wer';\r", &["ALTER ROLE", "/postgres> "]).await?;
    terminal.enter("SELECT 40 + 2;\r", &["42", "/postgres> "]).await?;
    terminal.enter("\\q\r", &[]).await?;
    let status = tokio::time::timeout(Timeout::Short.duration(), terminal.script.wait()).await??;
    ensure!(status.success() && !terminal.screen.contains("s3"), "{status} {}", terminal.screen);
    let history = fs::read_to_string(dir.join(".crdb_sql_history"))?;
    ensure!(history.contains("SELECT 40 + 2;") && !history.contains("n3wer"), "{history}");
    Ok(())
}

async fn cancel(dir: &Path, flags: &str, root: &Client) -> Result<()> {
    let mut shell = Command::new(binary()?);
    shell.args(flags.split(' ')).args(["-e", "SELECT pg_sleep(600)"]).current_dir(dir);
    let shell = shell.stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let running = "SELECT count(*) FROM [SHOW QUERIES] WHERE query LIKE 'SELECT pg_sleep%'";
    wait_for_rows(root, running, "1").await?;
    let pid = shell.id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
    kill_process(pid.context("the shell has ended")?, Signal::INT)?;
    let output =
        tokio::time::timeout(Timeout::Short.duration(), shell.wait_with_output()).await??;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(3) && said.contains("SQLSTATE: 57014"), "{said}");
    ensure!(!said.contains("warning"), "{said}");
    Ok(())
}
