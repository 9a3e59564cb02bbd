//! The command line as a user types it: the three start commands of the lab, the shell and the
//! demo.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::ports::reserve_port;
use futures::future::try_join_all;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use crate::cluster::{Node, TestCluster, binary, until};
use crate::terminal::Terminal;

/// The exit code and output of a finished command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Runs the binary in `dir` to completion.
pub(crate) async fn run<A: AsRef<OsStr>>(dir: &Path, args: &[A]) -> Result<CommandOutput> {
    let output = Command::new(binary()?)
        .args(args)
        .current_dir(dir)
        .env("TMPDIR", dir)
        .env("HOME", dir)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(Timeout::Medium.duration(), output)
        .await
        .context("the command timed out")??;
    Ok(CommandOutput {
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout)?,
        stderr: String::from_utf8(output.stderr)?,
    })
}

/// A node that `--background` left running.
pub(crate) struct Detached {
    pub(crate) pid_file: PathBuf,
}

impl Detached {
    pub(crate) fn pid(&self) -> Option<Pid> {
        let text = fs::read_to_string(&self.pid_file).ok()?;
        Pid::from_raw(text.trim().parse().ok()?)
    }
}

impl Drop for Detached {
    fn drop(&mut self) {
        if let Some(pid) = self.pid() {
            // It may have exited already.
            kill_process(pid, Signal::KILL).unwrap_or_default();
        }
    }
}

const STATUS_HEADER: &str =
    "id\taddress\tsql_address\tbuild\tstarted_at\tupdated_at\tlocality\tis_available\tis_live";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_three_commands_of_the_lab_form_a_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    // Make sure that the default HTTP port is taken. If the bind fails, it already is.
    let _taken = std::net::TcpListener::bind("127.0.0.1:8080");
    let ports = [reserve_port()?, reserve_port()?, reserve_port()?];
    let nodes = start_three(dir, ports).await?;
    status_of_three(dir, ports).await?;
    client_commands(dir, ports).await?;

    let url = fs::read_to_string(dir.join("node3.url"))?;
    let port = ports.last().context("three ports")?;
    ensure!(url == format!("postgresql://root@localhost:{port}/defaultdb?sslmode=disable\n"));
    shell(dir, url.trim()).await?;
    let log = fs::read_to_string(dir.join("node1/logs/crdb.log"))?;
    let port = ports.first().context("three ports")?;
    let sql = format!("sql:                 postgresql://root@localhost:{port}/");
    let status = "status:              initialized new cluster\n";
    for line in [&sql, status, "nodeID:              1\n"] {
        ensure!(log.contains(line), "{line}: {log}");
    }
    stop(nodes).await
}

/// Runs the three start commands, then repeats the first.
async fn start_three(dir: &Path, ports: [u16; 3]) -> Result<Vec<Detached>> {
    let join = ports.map(|port| format!("localhost:{port}")).join(",");
    let mut nodes = Vec::new();
    let mut commands = Vec::new();
    for (n, port) in (1..).zip(ports) {
        let command = [
            "start".to_owned(),
            "--insecure".to_owned(),
            format!("--store=node{n}"),
            format!("--listen-addr=localhost:{port}"),
            format!("--join={join}"),
            "--background".to_owned(),
            format!("--pid-file=node{n}.pid"),
            format!("--listening-url-file=node{n}.url"),
        ];
        let started = run(dir, &command).await?;
        nodes.push(Detached { pid_file: dir.join(format!("node{n}.pid")) });
        commands.push(command);
        ensure!(started.code == Some(0) && started.stdout.is_empty(), "{}", started.stderr);
        for line in [
            "* WARNING: ALL SECURITY CONTROLS HAVE BEEN DISABLED!\n",
            "* - Your cluster is open to any client that can access localhost.\n",
            "* WARNING: HTTP port 8080 is in use; listening for HTTP on localhost:",
            "* INFO: initial startup completed.\n",
        ] {
            ensure!(started.stderr.contains(line), "{line}: {}", started.stderr);
        }
    }
    // The last command returns only when all three nodes serve, so no wait is needed.
    let host = format!("--host=localhost:{}", ports.first().context("three ports")?);
    let all = run(dir, &["node", "ls", "--insecure", &host]).await?;
    ensure!(all.stdout == "id\n1\n2\n3\n", "{} {}", all.stdout, all.stderr);
    let again = run(dir, commands.first().context("three commands")?).await?;
    let pid = nodes.first().and_then(Detached::pid).context("no pid file")?;
    let known = format!("node already running (pid {})", pid.as_raw_nonzero());
    ensure!(again.code == Some(0) && again.stderr.contains(&known), "{}", again.stderr);
    Ok(nodes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_starts_of_one_node_all_succeed() -> Result<()> {
    let (dir, port) = (tempfile::tempdir()?, reserve_port()?);
    let node = Detached { pid_file: dir.path().join("pid") };
    let line = format!(
        "start-single-node --insecure --listen-addr=127.0.0.1:{port} --http-addr=127.0.0.1:0 \
         --pid-file=pid --background"
    );
    let command: Vec<&str> = line.split(' ').collect();
    let starts = try_join_all((0..4).map(|_| run(dir.path(), &command))).await?;
    ensure!(starts.iter().all(|start| start.code == Some(0)), "{starts:?}");
    let known = format!("already running (pid {})", node.pid().context("no pid")?.as_raw_nonzero());
    ensure!(starts.iter().filter(|start| start.stderr.contains(&known)).count() == 3, "{starts:?}");
    ensure!(!starts.iter().any(|start| start.stderr.contains("other flags")), "{starts:?}");
    stop(vec![node]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_on_an_older_copy_of_the_store_succeeds_only_if_the_node_stays() -> Result<()> {
    let (mut cluster, dir) = (TestCluster::start(3).await?, tempfile::tempdir()?);
    cluster.wait_replicated(3).await?;
    let (node, copy) = (cluster.node(3)?, dir.path().join("copy"));
    node.terminate()?;
    node.exit().await?;
    ensure!(Command::new("cp").arg("-a").args([&node.store, &copy]).status().await?.success());
    node.start()?;
    node.execute_retrying("CREATE TABLE IF NOT EXISTS t (k INT)").await?;
    cluster.wait_replicated(3).await?;
    let join = format!("--join={}", cluster.node(1)?.address());
    let node = cluster.node(3)?;
    node.terminate()?;
    node.exit().await?;

    let detached = Detached { pid_file: dir.path().join("pid") };
    let line = format!(
        "start --insecure --store=copy --listen-addr={} --http-addr=127.0.0.1:0 {join} \
         --pid-file=pid --background",
        node.address()
    );
    let started = run(dir.path(), &line.split(' ').collect::<Vec<_>>()).await?;
    if started.code == Some(0) {
        // New leaders know nothing of what the node had acknowledged, and let it catch up.
        cluster.wait_replicated(3).await?;
        return stop(vec![detached]).await;
    }
    ensure!(started.code == Some(7) && started.stderr.contains("had acknowledged"), "{started:?}");
    Ok(())
}

/// Checks that each node has the address it was given, and that ids follow the order of `--join`.
async fn status_of_three(dir: &Path, ports: [u16; 3]) -> Result<()> {
    let host = format!("--host=localhost:{}", ports.last().context("three ports")?);
    until("three nodes are live", async || {
        let status = run(dir, &["node", "status", "--insecure", &host]).await?;
        ensure!(status.code == Some(0), "{}", status.stderr);
        let mut lines = status.stdout.lines();
        ensure!(lines.next() == Some(STATUS_HEADER), "{}", status.stdout);
        let rows: Vec<Vec<&str>> = lines.map(|line| line.split('\t').collect()).collect();
        let expected = (1..).zip(ports).all(|(n, port)| {
            let (id, address) = (n.to_string(), format!("localhost:{port}"));
            rows.iter().any(|row| {
                row.starts_with(&[&id, &address, &address]) && row.ends_with(&["true", "true"])
            })
        });
        Ok((rows.len() == 3 && expected).then_some(()))
    })
    .await
}

async fn client_commands(dir: &Path, ports: [u16; 3]) -> Result<()> {
    let host = format!("--host=localhost:{}", ports.first().context("three ports")?);
    let ls = run(dir, &["node", "ls", "--insecure", &host]).await?;
    ensure!(ls.stdout == "id\n1\n2\n3\n", "{} {}", ls.stdout, ls.stderr);
    let missing = run(dir, &["node", "status", "9", "--insecure", &host]).await?;
    let expected = "ERROR: node 9 doesn't exist\nFailed running \"node status\"\n";
    ensure!(missing.code == Some(1) && missing.stderr == expected, "{}", missing.stderr);
    let init = run(dir, &["init", "--insecure", &host]).await?;
    let known = init.stderr.contains("cluster has already been initialized");
    ensure!(init.code == Some(1) && known, "{}", init.stderr);
    Ok(())
}

/// Stops detached nodes and waits until each has removed its pid file.
pub(crate) async fn stop(nodes: Vec<Detached>) -> Result<()> {
    for node in &nodes {
        kill_process(node.pid().context("no pid file")?, Signal::TERM)?;
    }
    for node in &nodes {
        until("the pid file is removed", async || Ok((!node.pid_file.exists()).then_some(())))
            .await?;
    }
    Ok(())
}

/// Checks the non-interactive shell.
async fn shell(dir: &Path, url: &str) -> Result<()> {
    let connect = format!("--url={url}");
    fs::write(dir.join("inner.sql"), "SELECT 'from a file';\n")?;
    let session = run(
        dir,
        &[
            "sql",
            &connect,
            "-e",
            "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v STRING)",
            "-e",
            "INSERT INTO shop.t VALUES (1, 'one'), (2, NULL)",
            "-e",
            "SELECT * FROM shop.t ORDER BY id",
            "-e",
            r"\set display_format=csv",
            "-e",
            r"\i inner.sql",
        ],
    )
    .await?;
    ensure!(session.code == Some(0), "{}", session.stderr);
    let expected = "CREATE DATABASE\nCREATE TABLE\nINSERT 0 2\nid\tv\n1\tone\n2\tNULL\n?column?\nfrom a file\n";
    ensure!(session.stdout == expected, "{}", session.stdout);
    let failed =
        run(dir, &["sql", &connect, "-e", "SELECT * FROM shop.u", "-e", "SELECT 1"]).await?;
    ensure!(failed.code == Some(1) && failed.stdout.is_empty(), "{}", failed.stdout);
    let expected = "ERROR: relation \"shop.u\" does not exist\nSQLSTATE: 42P01\n";
    ensure!(failed.stderr.starts_with(expected), "{}", failed.stderr);
    ensure!(failed.stderr.ends_with("Failed running \"sql\"\n"), "{}", failed.stderr);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_cannot_join_reports_why_and_stops_gracefully() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let join = format!("--join=127.0.0.1:{}", reserve_port()?);
    let pid_file = dir.path().join("pid");
    let pid_arg = format!("--pid-file={}", pid_file.display());
    let mut node = Node::new(dir.path(), "alone", "start", &[&join, &pid_arg])?;
    node.start()?;
    let (code, body) =
        until("the HTTP port responds", async || Ok(node.http_get("/health?ready=1").await.ok()))
            .await?;
    ensure!(code == 503, "{code} {body}");
    for field in [r#""error":"node is not healthy""#, r#""code":14"#, r#""details":[]"#] {
        ensure!(body.contains(field), "{body}");
    }
    ensure!(node.http_get("/health").await? == (200, "{}".to_owned()));
    let error =
        node.try_connect().await.err().context("an uninitialized node accepted a session")?;
    let error = error.downcast::<tokio_postgres::Error>()?;
    let code = error.code().map(tokio_postgres::error::SqlState::code);
    ensure!(code == Some("57P03"), "{error:?}");
    let told = |node: &Node| node.output().contains("the node has found no cluster to join yet");
    until("the node reports why it is waiting", async || Ok(told(&node).then_some(()))).await?;
    ensure!(node.output().contains("which is not in its --join list"), "{}", node.output());
    ensure!(pid_file.exists());
    node.terminate()?;
    let status = node.exit().await?;
    ensure!(status.success(), "{status}: {}", node.output());
    ensure!(!pid_file.exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demo_of_three_nodes_leaves_nothing() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let sql = "SELECT sum(i) FROM generate_series(1, 4) AS g (i)";
    let demo = run(dir.path(), &["demo", "--nodes=3", "--format=tsv", "-e", sql]).await?;
    ensure!(demo.code == Some(0), "{}", demo.stderr);
    ensure!(demo.stdout == "sum\n10\n", "{}", demo.stdout);
    for n in 1..=3 {
        ensure!(demo.stderr.contains(&format!("n{n}: postgresql://root@")), "{}", demo.stderr);
    }
    ensure!(fs::read_dir(dir.path())?.next().is_none(), "the demo left files behind");

    // SIGTERM stops the demo while its shell waits for input.
    let mut demo = Command::new(binary()?)
        .arg("demo")
        .env("TMPDIR", dir.path())
        .env("HOME", dir.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(fs::File::create(dir.path().join("err"))?)
        .kill_on_drop(true)
        .spawn()?;
    until("the demo has started", async || {
        let text = fs::read_to_string(dir.path().join("err"))?;
        Ok(text.contains("Welcome to the crdb demo").then_some(()))
    })
    .await?;
    let pid = demo.id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
    kill_process(pid.context("it runs")?, Signal::TERM)?;
    // `wait` would close stdin, which also ends the shell.
    let input = demo.stdin.take();
    let status = tokio::time::timeout(Timeout::Medium.duration(), demo.wait()).await??;
    drop(input);
    ensure!(status.code() == Some(128 + 15), "{status}");
    let left: Vec<_> =
        fs::read_dir(dir.path())?.filter_map(|entry| Some(entry.ok()?.file_name())).collect();
    ensure!(left == ["err"], "{left:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demo_stops_and_starts_nodes_and_regions() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut arguments = vec!["demo", "--regions=us,eu,ap", "--format=tsv", "--sql-port=0"];
    // The shell's own node is stopped first.
    let commands = ["CREATE TABLE t AS SELECT 7 AS k", "\\demo stop us", "\\demo ls", "TABLE t"];
    let more = ["\\demo start n1", "\\demo stop 2", "TABLE t", "\\demo stop us ap"];
    arguments.extend(commands.iter().chain(&more).flat_map(|command| ["-e", command]));
    let demo = run(dir.path(), &arguments).await?;
    ensure!(demo.stdout.starts_with("SELECT 1\n"), "the tag counts the new table's rows: {demo:?}");
    let stopped = demo.stdout.lines().find(|line| line.contains("| us"));
    ensure!(stopped.is_some_and(|line| line.contains("stopped")), "{demo:?}");
    ensure!(demo.stdout.contains("k\n7\nn1 is running\nn2 is stopped\nk\n7\n"), "{demo:?}");
    ensure!(demo.stderr.contains("Web console: http://127.0.0.1:"), "{demo:?}");
    ensure!(demo.code == Some(1) && demo.stderr.contains("needs one running node"), "{demo:?}");
    ensure!(fs::read_dir(dir.path())?.next().is_none(), "the demo left files behind");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_demo_survives_the_loss_of_the_region_of_its_first_nodes() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut arguments = vec!["demo", "--nodes=5", "--regions=us,eu,ap", "--format=tsv"];
    let commands =
        ["CREATE TABLE t (k INT)", "\\demo stop us", "INSERT INTO t VALUES (7)", "TABLE t"];
    arguments.extend(commands.iter().flat_map(|command| ["-e", command]));
    let demo = run(dir.path(), &arguments).await?;
    ensure!(demo.code == Some(0) && demo.stdout.ends_with("k\n7\n"), "{demo:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demo_script_ends_when_it_stops_the_node_of_its_transaction_or_settings() -> Result<()> {
    let dir = tempfile::tempdir()?;
    for (first, error) in [("BEGIN", "is rolled back"), ("SET search_path = a", "are lost with")] {
        let mut arguments = vec!["demo", "--nodes=3"];
        let commands = [first, "\\demo stop 1", "SELECT 40 + 2"];
        arguments.extend(commands.iter().flat_map(|command| ["-e", command]));
        let demo = run(dir.path(), &arguments).await?;
        ensure!(demo.code == Some(1) && demo.stderr.contains(error), "{demo:?}");
        ensure!(!demo.stdout.contains("42"), "{demo:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demo_leaves_its_shell_connected_to_another_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut other = Node::new(dir.path(), "other", "start-single-node", &[])?;
    other.start()?;
    other.execute_retrying("CREATE TABLE IF NOT EXISTS t (k INT)").await?;
    let connect = format!("\\c postgresql://root@{}/defaultdb", other.address());
    let mut arguments = vec!["demo", "--nodes=3"];
    let commands = [&connect, "\\demo stop 1", "\\demo ls", "INSERT INTO t VALUES (7)"];
    arguments.extend(commands.iter().flat_map(|command| ["-e", command]));
    let demo = run(dir.path(), &arguments).await?;
    ensure!(demo.code == Some(0) && demo.stdout.ends_with("INSERT 0 1\n"), "{demo:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_commands_time_out_on_a_frozen_node() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "node", "start-single-node", &[])?;
    node.start()?;
    node.connect().await?;
    node.signal(Signal::STOP)?;
    let host = format!("--host={}", node.address());
    let expected = format!("ERROR: cannot connect to {}: no answer within 100ms", node.address());
    for command in [
        "sql -e SELECT",
        "zone ls",
        "node status",
        "node decommission 1",
        "node recommission 1",
        "node drain 1",
        "debug range",
        "gen haproxy",
    ] {
        let flags = ["--insecure", "--connect-timeout=100ms", &host];
        let ended = run(dir.path(), &command.split(' ').chain(flags).collect::<Vec<_>>()).await?;
        ensure!(ended.code == Some(1) && ended.stderr.contains(&expected), "{command}: {ended:?}");
    }
    Ok(())
}

/// Types each statement of the README's first session, and expects the output that it shows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_demo_of_the_readme_survives_the_loss_of_a_region() -> Result<()> {
    const PROMPT: &str = "defaultdb> ";
    let readme = include_str!("../../../README.md");
    let session = readme.split("```").find(|block| block.contains("$ make demo"));
    let steps: Vec<&str> = session.context("no session")?.split(PROMPT).skip(1).collect();
    ensure!(steps.iter().any(|step| step.starts_with("\\demo stop")), "{steps:?}");
    let dir = tempfile::tempdir()?;
    let mut terminal = Terminal::open(dir.path(), "exec $CRDB demo")?;
    terminal.enter("", &["3 node(s)", PROMPT]).await?;
    for step in steps {
        let (input, output) = step.split_once('\n').context("no output")?;
        // The next prompt names a port, which may differ here.
        let output = output.lines().filter(|line| !line.starts_with("root@"));
        // With its line break, a line cannot match the echo of the input.
        let lines: Vec<String> = output.map(|line| format!("{line}\r\n")).collect();
        let expected: Vec<&str> = lines.iter().map(String::as_str).chain([PROMPT]).collect();
        terminal.enter(&format!("{input}\r"), &expected).await?;
    }
    terminal.enter("\\q\r", &[]).await?;
    tokio::time::timeout(Timeout::Short.duration(), terminal.script.wait()).await??;

    // A script keeps its single node, even if it is started from a terminal.
    let mut terminal = Terminal::open(dir.path(), "exec $CRDB demo -e 'SELECT 40 + 2'")?;
    terminal.enter("", &["1 node(s)", "42"]).await?;
    tokio::time::timeout(Timeout::Short.duration(), terminal.script.wait()).await??;
    Ok(())
}
