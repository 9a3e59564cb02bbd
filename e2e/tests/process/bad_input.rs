//! Invalid flags, stores and network input: the node reports an error and loses nothing.

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use crate::cluster::{Node, TestCluster, binary, until, with_timeout};

/// Sends bytes and waits until the node closes the connection.
async fn send_and_wait(port: u16, bytes: &[u8]) -> Result<Vec<u8>> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(bytes).await?;
    let mut answer = Vec::new();
    let read = stream.read_to_end(&mut answer);
    // A reset counts as closed.
    let closed = tokio::time::timeout(Timeout::Short.duration(), read).await;
    drop(closed.context("the node kept an invalid connection open")?);
    Ok(answer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_on_the_listener_is_refused_and_the_node_stays_up() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "single", "start-single-node", &[])?;
    node.start()?;
    let client = node.connect().await?;
    with_timeout(client.batch_execute("CREATE TABLE t (id INT PRIMARY KEY)")).await?;
    with_timeout(client.batch_execute("INSERT INTO t VALUES (1)")).await?;

    let gigabyte_startup = [&(1_u32 << 30).to_be_bytes()[..], &[0, 3, 0, 0]].concat();
    let mut gigabyte_query = startup_packet();
    gigabyte_query.push(b'Q');
    gigabyte_query.extend_from_slice(&(1_u32 << 30).to_be_bytes());
    gigabyte_query.extend_from_slice(b"SELECT 1");
    let garbage: Vec<u8> =
        (0..4096_u32).map(|n| n.wrapping_mul(167).to_le_bytes()[0] | 1).collect();
    let inputs: [(&str, Vec<u8>); 11] = [
        ("garbage", garbage),
        ("an HTTP request", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
        ("a broken HTTP/2 preface", b"PRI * HTTP/9.9\r\n\r\nXX\r\n\r\n".to_vec()),
        ("a peer's offer of 1 GiB", b"CRDB/1\r\n\x40\0\0\0".to_vec()),
        ("a truncated offer", b"CRDB/1\r\n\0\0\0\x09\x0a".to_vec()),
        ("an offer of nothing", b"CRDB/1\r\n\0\0\0\0".to_vec()),
        ("a TLS hello", vec![0x16, 3, 1, 2, 0, 1, 0]),
        ("a startup packet of 1 GiB", gigabyte_startup),
        ("a truncated startup packet", vec![0, 0, 0, 40, 0, 3, 0, 0, b'u', b's']),
        ("a startup packet of length 0", vec![0, 0, 0, 0]),
        ("a query of 1 GiB", gigabyte_query),
    ];
    let mut closings = tokio::task::JoinSet::new();
    for (what, bytes) in inputs {
        let port = node.port;
        closings.spawn(async move { send_and_wait(port, &bytes).await.context(what) });
    }
    // Clients are served meanwhile.
    let row = with_timeout(client.query_one("SELECT count(*) FROM t", &[])).await?;
    ensure!(row.get::<_, i64>(0) == 1);
    while let Some(closed) = closings.join_next().await {
        closed??;
    }
    ensure!(node.is_running(), "{}", node.output());
    let row = with_timeout(client.query_one("SELECT count(*) FROM t", &[])).await?;
    ensure!(row.get::<_, i64>(0) == 1);
    node.connect().await?;
    Ok(())
}

fn startup_packet() -> Vec<u8> {
    let body = b"\x00\x03\x00\x00user\0root\0database\0defaultdb\0\0";
    let length = u32::try_from(body.len() + 4).expect("the length fits in a u32");
    [&length.to_be_bytes()[..], body].concat()
}

/// Runs the binary to completion and returns its exit code and stderr.
async fn run(args: &[&str]) -> Result<(Option<i32>, String)> {
    let output = Command::new(binary()?).args(args).kill_on_drop(true).output();
    let output = tokio::time::timeout(Timeout::Short.duration(), output).await??;
    Ok((output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned()))
}

#[tokio::test]
async fn bad_flags_exit_4_and_name_the_flag() -> Result<()> {
    for (args, named) in [
        (&["start", "--insecure", "--join=host:port"][..], "host:port"),
        (&["start", "--insecure", "--join=::1:26257"], "::1:26257"),
        (&["start", "--insecure", "--join=a", "--cache=12q"], "--cache"),
        (&["start", "--insecure", "--join=a", "--max-offset=5"], "--max-offset"),
        (&["start", "--insecure", "--join=a", "--locality=x"], "--locality"),
        (&["start", "--insecure", "--join=a", "--listen-addr=a:b:c"], "--listen-addr"),
        (&["start", "--insecure", "--join=a", "--no-such-flag"], "--no-such-flag"),
        (&["start", "--insecure", "--join=a", "--store=type=mem,size=1GB"], "--store"),
        (&["start", "--insecure", "--join=a", "--max-offset=0"], "--max-offset"),
        (&["start-single-node", "--insecure", "--sql-addr=a:b:c"], "--sql-addr"),
        (&["demo", "--nodes=0"], "--nodes"),
        (&["node", "status", "--insecure", "--host=a:b"], "--host"),
        (&["sql", "--url=mysql://a"], "--url"),
        (&["init", "--insecure", "--cluster-id=x"], "--cluster-id"),
        (&["no-such-command"], "no-such-command"),
    ] {
        let (code, text) = run(args).await?;
        ensure!(code == Some(4), "{args:?}: exit {code:?}: {text}");
        ensure!(text.contains(named), "{args:?}: {text}");
        ensure!(text.contains("Failed running"), "{args:?}: {text}");
    }
    let (code, text) = run(&["start", "--insecure"]).await?;
    ensure!(code == Some(1) && text.contains("no --join flags provided"), "{code:?}: {text}");
    let (code, text) = run(&["start", "--join=a"]).await?;
    ensure!(code == Some(1) && text.contains("needs --certs-dir or --insecure"), "{text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_reports_a_running_node_a_locked_store_and_a_used_port() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "single", "start-single-node", &[])?;
    node.start()?;
    node.connect().await?;
    let store = format!("--store={}", node.store.display());
    let listen = format!("--listen-addr={}", node.address());
    let base = ["start-single-node", "--insecure", "--http-addr=127.0.0.1:0"];

    let again = [&base[..], &[&store, &listen]].concat();
    let (code, text) = run(&again).await?;
    let known = format!("node already running (pid {})", node.pid()?);
    ensure!(code == Some(0) && text.contains(&known), "{code:?}: {text}");

    let (code, text) = run(&[&base[..], &[&store, "--listen-addr=127.0.0.1:0"]].concat()).await?;
    ensure!(code == Some(1) && text.contains("is in use by another process"), "{code:?}: {text}");

    let (code, text) = run(&[&again[..], &["--locality=region=new"]].concat()).await?;
    ensure!(code == Some(0) && text.contains("started with other flags"), "{code:?}: {text}");

    node.signal(Signal::STOP)?;
    let (code, text) = run(&again).await?;
    node.signal(Signal::CONT)?;
    ensure!(code == Some(1) && text.contains("does not respond"), "{code:?}: {text}");

    let other = format!("--store={}", dir.path().join("other").display());
    let (code, text) = run(&[&base[..], &[&other, &listen]].concat()).await?;
    ensure!(code == Some(1) && text.contains("address already in use"), "{code:?}: {text}");
    ensure!(text.contains(&node.address()), "{text}");

    let foreign = TcpListener::bind("127.0.0.1:0").await?;
    let taken = format!("--listen-addr={}", foreign.local_addr()?);
    let (code, text) = run(&[&base[..], &[&other, &taken]].concat()).await?;
    ensure!(code == Some(1) && text.to_lowercase().contains("in use"), "{code:?}: {text}");
    ensure!(node.is_running(), "{}", node.output());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_another_cluster_is_refused_and_kept() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    let dir = tempfile::tempdir()?;
    let mut foreign_node = Node::new(dir.path(), "stranger", "start-single-node", &[])?;
    foreign_node.start()?;
    foreign_node.execute_retrying("CREATE TABLE IF NOT EXISTS kept (id INT PRIMARY KEY)").await?;
    foreign_node.kill();

    let join = format!("--join={}", cluster.node(1)?.address());
    let mut joining = Node::new(dir.path(), "stranger", "start", &[&join])?;
    let (status, text) = joining.run_to_exit().await?;
    ensure!(!status.success(), "{status}");
    ensure!(text.contains("belongs to cluster"), "{text}");

    foreign_node.start()?;
    let client = foreign_node.connect().await?;
    with_timeout(client.query("SELECT id FROM kept", &[])).await?;
    let nodes = cluster.node(1)?.status().await?.nodes.len();
    ensure!(nodes == 3, "the node of the other cluster joined");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_serving_node_ignores_another_cluster_at_an_address_of_join() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut foreign_node = Node::new(dir.path(), "stranger", "start-single-node", &[])?;
    let mut node = Node::new(dir.path(), "node", "start-single-node", &[])?;
    node.start()?;
    node.execute_retrying("CREATE TABLE IF NOT EXISTS kept (id INT PRIMARY KEY)").await?;
    node.kill();

    let join = format!("--join={}", foreign_node.address());
    let mut node = Node::new(dir.path(), "node", "start", &[&join])?;
    node.start()?;
    node.execute_retrying("TABLE kept").await?;
    foreign_node.start()?;
    let warning = "ignoring an entry of --join";
    until("the node has met the stranger", async || Ok(node.log_line_with(warning))).await?;
    node.execute_retrying("TABLE kept").await
}

/// Forwards every connection to the port `to`, like a load balancer that picked the wrong node.
async fn balancer(listener: TcpListener, to: u16) {
    let mut pipes = tokio::task::JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        pipes.spawn(async move {
            if let Ok(mut server) = TcpStream::connect(("127.0.0.1", to)).await {
                drop(tokio::io::copy_bidirectional(&mut client, &mut server).await);
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_a_balancer_sends_to_the_wrong_node_is_rejected() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    cluster.node(1)?.execute_retrying("CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY)").await?;
    // Node 3 stops, and a proxy to node 2 takes over its address.
    cluster.node(3)?.kill();
    let port = cluster.node(3)?.port;
    let bind = async || TcpListener::bind(("127.0.0.1", port)).await;
    let listener = Timeout::Short.poll("the port of node 3 is free").until_async(bind).await?;
    let target = cluster.node(2)?.port;
    let mut proxy = tokio::task::JoinSet::new();
    proxy.spawn(balancer(listener, target));
    for id in 0..20 {
        let sql = format!("UPSERT INTO t VALUES ({id})");
        cluster.node(id % 2 + 1)?.execute_retrying(&sql).await?;
    }
    // Node 2 rejects the stream as soon as a peer dials node 3 again.
    let second = &*cluster.node(2)?;
    let rejection = async || Ok(second.log_line_with("the stream is meant for n3"));
    until("node 2 rejects a stream", rejection).await?;
    proxy.shutdown().await;
    cluster.node(3)?.start()?;
    let client = cluster.node(3)?.connect().await?;
    let row = with_timeout(client.query_one("SELECT count(*) FROM t", &[])).await?;
    ensure!(row.get::<_, i64>(0) == 20);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manual_init_succeeds_only_once() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut nodes = vec![
        Node::new(dir.path(), "node1", "start", &["--no-auto-init"])?,
        Node::new(dir.path(), "node2", "start", &["--no-auto-init"])?,
    ];
    let join: Vec<String> = nodes.iter().map(Node::address).collect();
    let join = format!("--join={}", join.join(","));
    for node in &mut nodes {
        node.push_arg(join.clone());
        node.start()?;
    }
    let host = format!("--host={}", nodes.first().context("a node")?.address());
    let (code, text) = run(&["init", "--insecure", &host]).await?;
    ensure!(code == Some(0), "{code:?}: {text}");
    for node in &nodes {
        node.connect().await?;
    }
    let (code, text) = run(&["init", "--insecure", &host]).await?;
    ensure!(code == Some(1), "{code:?}: {text}");
    ensure!(text.contains("cluster has already been initialized"), "{text}");
    Ok(())
}
