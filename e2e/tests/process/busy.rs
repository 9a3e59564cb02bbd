//! Statements that compute for minutes: the node serves all others meanwhile, and they stop when
//! they are told to.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_postgres::error::SqlState;
use tokio_postgres::{CancelToken, Client, NoTls};

use crate::cluster::{Node, PATIENCE, rows, within};

/// Takes hours over the rows of this test: for each row of the join a scan, and for each hundredth
/// row of that another one.
const ENDLESS: &str = "SELECT count(*) FROM ft AS a JOIN ft AS b ON a.b = b.b WHERE EXISTS (\
     SELECT 1 FROM ft AS c WHERE b.b % 100 = c.b % 100 AND NOT EXISTS (\
     SELECT 1 FROM ft AS d WHERE a.b = d.b))";
const ROWS: usize = 10_000;
/// As many statements as a small machine has threads several times over.
const STATEMENTS: usize = 20;

/// Statements that run until they are stopped.
#[derive(Default)]
struct Running {
    statements: JoinSet<Result<Option<SqlState>>>,
    tokens: Vec<CancelToken>,
}

impl Running {
    /// Begins one more; it ends with the code of its error.
    fn begin(&mut self, client: Client) {
        self.tokens.push(client.cancel_token());
        self.statements.spawn(async move {
            match client.simple_query(ENDLESS).await {
                Ok(_) => anyhow::bail!("the statement has ended by itself"),
                Err(error) => Ok(error.code().cloned()),
            }
        });
    }

    /// The code with which the next one ends.
    async fn ended(&mut self) -> Result<Option<SqlState>> {
        let ended = tokio::time::timeout(PATIENCE, self.statements.join_next());
        ended.await.context("no statement stopped")?.context("none is left")??
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endless_statements_leave_the_node_to_others_and_stop_when_told() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "single", "start-single-node", &[])?;
    node.start()?;
    let other = node.connect().await?;
    within(other.batch_execute("CREATE TABLE ft (a INT PRIMARY KEY, b INT)")).await?;
    let fill = format!("INSERT INTO ft SELECT g, g FROM generate_series(1, {ROWS}) AS g");
    within(other.batch_execute(&fill)).await?;

    let mut running = Running::default();
    for _ in 0..STATEMENTS {
        running.begin(node.connect().await?);
    }
    let listed = "SELECT count(*) FROM [SHOW CLUSTER STATEMENTS] WHERE query LIKE '%ft AS d%'";
    let deadline = Instant::now() + PATIENCE;
    while rows(&other, listed).await? != [(STATEMENTS + 1).to_string()] {
        ensure!(Instant::now() < deadline, "they do not run");
    }
    for _ in 0..10 {
        ensure!(rows(&other, "SELECT b FROM ft WHERE a = 7").await? == ["7"]);
        within(other.batch_execute("UPDATE ft SET b = b WHERE a = 7")).await?;
        ensure!(node.http_get("/health").await?.0 == 200);
        ensure!(rows(&node.connect().await?, "SELECT 1").await? == ["1"]);
    }

    within(other.batch_execute("SET statement_timeout = '1s'")).await?;
    let limited = within(other.simple_query(ENDLESS)).await.err().context("it had no limit")?;
    ensure!(format!("{limited:#}").contains("statement timeout"), "{limited:#}");

    let half: Vec<CancelToken> = running.tokens.drain(..STATEMENTS / 2).collect();
    for token in half {
        token.cancel_query(NoTls).await?;
        ensure!(running.ended().await? == Some(SqlState::QUERY_CANCELED));
    }
    ensure!(running.statements.len() == STATEMENTS / 2, "one stopped that was not cancelled");

    node.terminate()?;
    while !running.statements.is_empty() {
        let code = running.ended().await?;
        ensure!(code == Some(SqlState::ADMIN_SHUTDOWN), "{code:?}");
    }
    let status = node.exit(Duration::from_secs(20)).await?;
    ensure!(status.success(), "{status}: {}", node.output());
    Ok(())
}
