//! CPU-bound statements: the node keeps serving other sessions, and the statements can be
//! cancelled.

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use tokio::task::JoinSet;
use tokio_postgres::error::SqlState;
use tokio_postgres::{CancelToken, Client, NoTls};

use crate::cluster::{Node, rows, wait_for_rows, with_timeout};

/// A query that takes hours on this test's rows: it runs a scan for each row of the join, and
/// another for every hundredth row of that scan.
const ENDLESS: &str = "SELECT count(*) FROM ft AS a JOIN ft AS b ON a.b = b.b WHERE EXISTS (\
     SELECT 1 FROM ft AS c WHERE b.b % 100 = c.b % 100 AND NOT EXISTS (\
     SELECT 1 FROM ft AS d WHERE a.b = d.b))";
const ROWS: usize = 10_000;
/// The number of concurrent statements, several times the threads of a small machine.
const STATEMENTS: usize = 20;

/// Statements that run until they are stopped.
#[derive(Default)]
struct EndlessStatements {
    statements: JoinSet<Result<Option<SqlState>>>,
    tokens: Vec<CancelToken>,
}

impl EndlessStatements {
    /// Starts one more statement. Its task returns the SQLSTATE that ends it.
    fn begin(&mut self, client: Client) {
        self.tokens.push(client.cancel_token());
        self.statements.spawn(async move {
            match client.simple_query(ENDLESS).await {
                Ok(_) => anyhow::bail!("the statement has ended by itself"),
                Err(error) => Ok(error.code().cloned()),
            }
        });
    }

    /// Waits for the next statement to end and returns its SQLSTATE.
    async fn wait_for_next(&mut self) -> Result<Option<SqlState>> {
        let ended = tokio::time::timeout(Timeout::Short.duration(), self.statements.join_next());
        ended.await.context("no statement stopped")?.context("no statement is running")??
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cpu_bound_statements_yield_to_others_and_can_be_cancelled() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "single", "start-single-node", &[])?;
    node.start()?;
    let other = node.connect().await?;
    with_timeout(other.batch_execute("CREATE TABLE ft (a INT PRIMARY KEY, b INT)")).await?;
    let fill = format!("INSERT INTO ft SELECT g, g FROM generate_series(1, {ROWS}) AS g");
    with_timeout(other.batch_execute(&fill)).await?;

    let mut running = EndlessStatements::default();
    for _ in 0..STATEMENTS {
        running.begin(node.connect().await?);
    }
    let listed = "SELECT count(*) FROM [SHOW CLUSTER STATEMENTS] WHERE query LIKE '%ft AS d%'";
    wait_for_rows(&other, listed, &(STATEMENTS + 1).to_string()).await?;
    for _ in 0..10 {
        ensure!(rows(&other, "SELECT b FROM ft WHERE a = 7").await? == ["7"]);
        with_timeout(other.batch_execute("UPDATE ft SET b = b WHERE a = 7")).await?;
        ensure!(node.http_get("/health").await?.0 == 200);
        ensure!(rows(&node.connect().await?, "SELECT 1").await? == ["1"]);
    }

    with_timeout(other.batch_execute("SET statement_timeout = '1s'")).await?;
    let limited = with_timeout(other.simple_query(ENDLESS))
        .await
        .err()
        .context("the statement did not time out")?;
    ensure!(format!("{limited:#}").contains("statement timeout"), "{limited:#}");

    let half: Vec<CancelToken> = running.tokens.drain(..STATEMENTS / 2).collect();
    for token in half {
        token.cancel_query(NoTls).await?;
        ensure!(running.wait_for_next().await? == Some(SqlState::QUERY_CANCELED));
    }
    ensure!(
        running.statements.len() == STATEMENTS / 2,
        "a statement stopped without being cancelled"
    );

    node.terminate()?;
    while !running.statements.is_empty() {
        let code = running.wait_for_next().await?;
        ensure!(code == Some(SqlState::ADMIN_SHUTDOWN), "{code:?}");
    }
    let status = node.exit().await?;
    ensure!(status.success(), "{status}: {}", node.output());
    Ok(())
}
