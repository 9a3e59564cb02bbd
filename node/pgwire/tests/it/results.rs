//! Tests of results that far exceed a connection's buffers. They are streamed, and a client that
//! stops reading neither exhausts memory nor keeps its locks.

use std::time::Duration;

use crdb_pgwire::Config;
use crdb_testkit::Timeout;
use futures::StreamExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::fixture::{self, Node, V3, client, connect, message, node, poll_until, startup};

/// The number of 8 KiB rows in `t`, which together exceed the socket buffers.
const ROWS: usize = 4_000;
/// The memory that a streamed result may use, including one batch of slack.
const MEMORY_MAX: usize = 2 << 20;

/// Starts a node and fills the table `t`.
async fn started() -> (Node, u16, Client) {
    let node =
        node(Config { startup_timeout: Duration::from_secs(60), ..fixture::random_config() }).await;
    let port = node.listen().await;
    let client = client(port).await;
    client.batch_execute("CREATE TABLE t (k INT PRIMARY KEY, v INT, s STRING)").await.unwrap();
    let rows = format!(
        "INSERT INTO t SELECT g, 0, repeat('x', 8192) FROM generate_series(1, {ROWS}) AS g"
    );
    client.batch_execute(&rows).await.unwrap();
    // Wait for intent resolution, or the INSERT's intents could be mistaken for later locks.
    let locks = "SELECT count(*) FROM crdb_internal.cluster_locks";
    poll_until("the INSERT is cleaned up", async || {
        client.batch_execute("SELECT count(*) FROM t").await.unwrap();
        client.query_one(locks, &[]).await.unwrap().get::<_, i64>(0) == 0
    })
    .await;
    (node, port, client)
}

/// Connects a client that selects all of `t` FOR UPDATE and never reads the result.
async fn connect_stalled_client(port: u16, settings: &[(&str, &str)]) -> TcpStream {
    let mut stream = connect(port).await;
    let who = [("user", "root"), ("application_name", "stalled")];
    let settings: Vec<(&str, &str)> = who.iter().chain(settings).copied().collect();
    stream.write_all(&startup(V3, &settings)).await.unwrap();
    stream.write_all(&message(b'Q', b"SELECT * FROM t FOR UPDATE\0")).await.unwrap();
    stream
}

/// Waits until the stalled client's statement has locked its first rows.
async fn wait_until_locked(client: &Client) {
    poll_until("the rows are locked", async || {
        let update = "UPDATE t SET v = 0 WHERE k = 1";
        client.batch_execute("SET lock_timeout = '5ms'").await.unwrap();
        let outcome = client.batch_execute(update).await;
        client.batch_execute("SET lock_timeout = 0").await.unwrap();
        outcome.is_err_and(|error| error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE))
    })
    .await;
}

/// Updates the first row, which waits for its lock.
async fn wait_until_unlocked(client: &Client) {
    let update = client.batch_execute("UPDATE t SET v = 1 WHERE k = 1");
    let updated = tokio::time::timeout(Timeout::Short.duration(), update).await;
    updated.expect("the locks are released").unwrap();
}

/// Reads up to an error and the ReadyForQuery after it, and returns the last bytes as text.
async fn error_of(stream: &mut TcpStream) -> String {
    let mut all = Vec::new();
    let mut chunk = vec![0; 1 << 20];
    let found = async {
        loop {
            let read = stream.read(&mut chunk).await.unwrap_or(0);
            all.extend_from_slice(&chunk[..read]);
            let tail = String::from_utf8_lossy(&all[all.len().saturating_sub(300)..]).into_owned();
            if read == 0 || tail.contains("SERROR") && tail.ends_with(['I', 'E', 'T']) {
                return tail;
            }
        }
    };
    tokio::time::timeout(Timeout::Short.duration(), found).await.expect("a response")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_of_any_size_take_little_memory() {
    let (node, _, mut client) = started().await;
    let mut max = 0;
    let mut watch = || max = node.sql.runtime.memory_used().max(max);

    let rows = client.query_raw("SELECT k, s FROM t", std::iter::empty::<i32>()).await.unwrap();
    let mut rows = std::pin::pin!(rows);
    let mut count = 0_usize;
    while let Some(row) = rows.next().await {
        count += 1;
        assert_eq!(row.unwrap().get::<_, i64>(0), i64::try_from(count).unwrap());
        watch();
    }
    assert_eq!(count, ROWS);

    let messages = client.simple_query_raw("SELECT 1; SELECT k, s FROM t").await.unwrap();
    let mut messages = std::pin::pin!(messages);
    let mut ended = Vec::new();
    while let Some(message) = messages.next().await {
        if let SimpleQueryMessage::CommandComplete(rows) = message.unwrap() {
            ended.push(rows);
        }
        watch();
    }
    assert_eq!(ended, [1, ROWS as u64]);

    let transaction = client.transaction().await.unwrap();
    let portal = transaction.bind("SELECT k, s FROM t", &[]).await.unwrap();
    let other = transaction.bind("SELECT k FROM t ORDER BY k DESC", &[]).await.unwrap();
    let mut count = 0_usize;
    loop {
        let part = transaction.query_portal(&portal, 100).await.unwrap();
        if part.is_empty() {
            break;
        }
        count += part.len();
        assert_eq!(part.last().unwrap().get::<_, i64>(0), i64::try_from(count).unwrap());
        let down = transaction.query_portal(&other, 50).await.unwrap();
        assert_eq!(down[0].get::<_, i64>(0), i64::try_from(ROWS + 50 - count / 2).unwrap());
        watch();
    }
    assert_eq!(count, ROWS);
    transaction.commit().await.unwrap();

    let lines = client.copy_out("COPY (SELECT k, s FROM t) TO STDOUT").await.unwrap();
    let mut lines = std::pin::pin!(lines);
    let mut count = 0;
    while let Some(line) = lines.next().await {
        assert!(line.unwrap().ends_with(b"x\n"));
        count += 1;
        watch();
    }
    assert_eq!(count, ROWS);
    assert!(max <= MEMORY_MAX, "{max} bytes were held");
    poll_until("all memory is released", async || node.sql.runtime.memory_used() == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statement_timeout_releases_the_locks_of_a_stalled_client() {
    let (node, port, client) = started().await;
    let mut stream = connect_stalled_client(port, &[("statement_timeout", "2s")]).await;
    wait_until_locked(&client).await;
    // This waits for the lock, which only the statement timeout releases.
    wait_until_unlocked(&client).await;
    assert!(node.sql.runtime.memory_used() <= MEMORY_MAX);
    let error = error_of(&mut stream).await;
    assert!(error.contains("canceling statement due to statement timeout"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_query_of_a_stalled_client_can_be_cancelled() {
    let (_node, port, client) = started().await;
    let mut stream = connect_stalled_client(port, &[]).await;
    wait_until_locked(&client).await;
    let cancel =
        "CANCEL QUERIES SELECT query_id FROM [SHOW QUERIES] WHERE application_name = 'stalled'";
    client.batch_execute(cancel).await.unwrap();
    wait_until_unlocked(&client).await;
    let error = error_of(&mut stream).await;
    assert!(error.contains("query execution canceled"), "{error}");
    // The session is still usable.
    stream.write_all(&message(b'Q', b"SELECT 1/0\0")).await.unwrap();
    let error = error_of(&mut stream).await;
    assert!(error.contains("division by zero"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnect_during_a_result_releases_locks_and_memory() {
    let (node, port, client) = started().await;
    let stream = connect_stalled_client(port, &[]).await;
    wait_until_locked(&client).await;
    drop(stream);
    wait_until_unlocked(&client).await;
    poll_until("the session ends", async || node.server.connections() == 1).await;
    assert_eq!(node.sql.runtime.memory_used(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stop_does_not_wait_for_a_stalled_client() {
    let (node, port, client) = started().await;
    let _stream = connect_stalled_client(port, &[]).await;
    wait_until_locked(&client).await;
    let stopped = tokio::time::timeout(Timeout::Short.duration(), node.server.stop()).await;
    stopped.expect("all sessions end");
}
