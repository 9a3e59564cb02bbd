//! Planned stops under load. The stopping node's clients get 57P01, and no other statement fails.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::nemesis::{ranges_of, relocate};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_postgres::NoTls;
use tokio_postgres::error::SqlState;

use crate::cluster::{TestCluster, rows, until};

const NODES: usize = 3;
/// The pause between a client's statements, which keeps the load light.
const PACE: Duration = Duration::from_millis(40);
const TABLES: [&str; 4] = ["t", "u", "hot", "cold"];
/// The statements of a gateway's clients, where `$` is a new id. Each inserts one row into `t`: in
/// a one-phase commit, after a read, across ranges, or while it holds a contended lock.
const STATEMENTS: [&str; 4] = [
    "INSERT INTO t VALUES ($)",
    "SELECT * FROM u WHERE id = $; INSERT INTO t VALUES ($)",
    "BEGIN; INSERT INTO u VALUES ($); INSERT INTO t VALUES ($); COMMIT",
    "BEGIN; SELECT * FROM hot WHERE id = 0 FOR UPDATE; INSERT INTO t VALUES ($); COMMIT",
];

/// The state that a client shares with the test.
#[derive(Default)]
struct ClientState {
    acknowledged: AtomicU64,
    is_finished: AtomicBool,
}

/// The results of one client.
#[derive(Default)]
struct Outcome {
    shutdowns: u64,
    errors: Vec<String>,
    slowest: Duration,
}

/// Repeats a statement on one gateway, and reconnects after each error.
async fn run_client(port: u16, sql: &str, mut id: u64, state: Arc<ClientState>) -> Outcome {
    let (mut outcome, target) = (Outcome::default(), format!("host=127.0.0.1 port={port}"));
    let target = format!("{target} user=root dbname=defaultdb connect_timeout=1");
    while !state.is_finished.load(Ordering::Acquire) {
        sleep(PACE).await;
        let Ok((client, connection)) = tokio_postgres::connect(&target, NoTls).await else {
            continue;
        };
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        while !state.is_finished.load(Ordering::Acquire) {
            id += 1;
            let sent = Instant::now();
            let Err(mut error) = client.batch_execute(&sql.replace('$', &id.to_string())).await
            else {
                outcome.slowest = outcome.slowest.max(sent.elapsed());
                state.acknowledged.fetch_add(1, Ordering::Release);
                sleep(PACE).await;
                continue;
            };
            // An error that arrives between statements is reported by the connection.
            if error.is_closed()
                && let Some(Ok(Err(cause))) = driver.join_next().await
            {
                error = cause;
            }
            match error.code() {
                Some(&SqlState::ADMIN_SHUTDOWN) => outcome.shutdowns += 1,
                _ => outcome.errors.push(format!("port {port}, {sql}: {error:?}")),
            }
            break;
        }
    }
    outcome
}

/// Waits until each of the clients has completed another statement.
async fn wait_for_progress(clients: &[&Arc<ClientState>]) -> Result<()> {
    let count = |client: &&Arc<ClientState>| client.acknowledged.load(Ordering::Acquire);
    let before: Vec<u64> = clients.iter().map(count).collect();
    let all = || clients.iter().zip(&before).all(|(client, before)| count(client) > *before);
    until("every client makes progress", async || Ok(all().then_some(()))).await
}

/// Writes to the table `cold` from each gateway but `victim`, which makes it cache the leaseholder.
async fn write_cold(cluster: &TestCluster, victim: usize) -> Result<()> {
    for (n, node) in (1..).zip(&cluster.nodes).filter(|(n, _)| *n != victim) {
        let written = rows(&node.connect().await?, "UPSERT INTO cold VALUES (0)").await;
        written.with_context(|| format!("a write on n{n}, around the stop of n{victim}"))?;
    }
    Ok(())
}

/// Gives `victim` the leases of all tables, stops it, and starts it again.
async fn restart(cluster: &mut TestCluster, victim: usize, ranges: &[String]) -> Result<()> {
    let port = cluster.node(victim)?.port;
    for range in ranges {
        let moved = async || relocate(port, range, victim).await;
        Timeout::Short.poll("the lease moves").until_async(moved).await?;
    }
    write_cold(cluster, victim).await?;
    let node = cluster.node(victim)?;
    node.terminate()?;
    ensure!(node.exit().await?.success(), "{}", node.output());
    // The address of a deleted pod does not refuse connections, but leaves them unanswered.
    let silent = TcpListener::bind(("127.0.0.1", port)).await?;
    write_cold(cluster, victim).await?;
    drop(silent);
    cluster.node(victim)?.start()
}

#[expect(clippy::print_stderr, reason = "the counts are shown with the test")]
async fn stop_nodes_in_turn(stops: usize) -> Result<()> {
    let mut cluster = TestCluster::start(NODES).await?;
    let (first, mut ranges) = (cluster.node(1)?, Vec::new());
    for table in TABLES {
        let create = format!("CREATE TABLE IF NOT EXISTS {table} (id INT8 PRIMARY KEY)");
        first.execute_retrying(&create).await?;
        first.execute_retrying(&format!("ALTER TABLE {table} SPLIT AT VALUES (0)")).await?;
        ranges.push(ranges_of(first.port, table).await?.pop().context("no range")?.0);
    }
    first.execute_retrying("UPSERT INTO hot VALUES (0)").await?;
    cluster.wait_replicated(3).await?;
    let (mut tasks, mut clients) = (JoinSet::new(), Vec::new());
    for (node, sql) in cluster.nodes.iter().flat_map(|node| STATEMENTS.map(|sql| (node, sql))) {
        let (state, first_id) = (Arc::<ClientState>::default(), (clients.len() as u64) << 32);
        tasks.spawn(run_client(node.port, sql, first_id, Arc::clone(&state)));
        clients.push(state);
    }
    let clients: Vec<_> = clients.iter().collect();
    for stop in 0..stops {
        wait_for_progress(&clients).await?;
        let restarted = restart(&mut cluster, stop % NODES + 1, &ranges).await;
        restarted.with_context(|| format!("stop {}", stop + 1))?;
    }
    wait_for_progress(&clients).await?;
    clients.iter().for_each(|client| client.is_finished.store(true, Ordering::Release));

    let outcomes = tasks.join_all().await;
    let shutdowns: u64 = outcomes.iter().map(|it| it.shutdowns).sum();
    let slowest = outcomes.iter().map(|it| it.slowest).max().unwrap_or_default();
    let acknowledged: u64 = clients.iter().map(|it| it.acknowledged.load(Ordering::Acquire)).sum();
    eprintln!(
        "{stops} stops, {acknowledged} commits, {shutdowns} times 57P01, slowest {slowest:?}"
    );
    let mut errors = BTreeMap::<String, u64>::new();
    for error in outcomes.into_iter().flat_map(|it| it.errors) {
        *errors.entry(error).or_default() += 1;
    }
    ensure!(errors.is_empty(), "{errors:#?}");
    ensure!(shutdowns <= (stops * STATEMENTS.len()) as u64, "57P01 on a node that was not stopped");
    // A statement that fails with 57P01 has had no effect.
    let found = rows(&cluster.node(1)?.connect().await?, "SELECT count(*) FROM t").await?;
    ensure!(found == [acknowledged.to_string()], "{found:?} of {acknowledged} rows");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_of_each_node_fails_no_statement() -> Result<()> {
    stop_nodes_in_turn(NODES).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: cargo xtask soak nodes"]
async fn two_hundred_stops_fail_no_statement() -> Result<()> {
    stop_nodes_in_turn(200).await
}
