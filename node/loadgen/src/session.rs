//! A SQL session that retries conflicts and reconnects.

use std::sync::Arc;
use std::time::Duration;

use crdb_shell::Client;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::task::{JoinError, JoinSet};

use crate::cluster::Cluster;
use crate::error::Error;
use crate::random::Stream;

/// The upper bound of the delay before the first retry. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(128);

/// The isolation level of a session's transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Isolation {
    Serializable,
    #[value(alias = "read_committed")]
    ReadCommitted,
}

impl Isolation {
    /// Makes this the level of a new connection.
    async fn apply(self, mut client: Client) -> Result<Client, Error> {
        let level = match self {
            Self::Serializable => "serializable",
            Self::ReadCommitted => "read committed",
        };
        client.run(&format!("SET default_transaction_isolation = '{level}'")).await?;
        Ok(client)
    }
}

/// Statements that commit together or not at all, so that they can be retried.
pub(crate) trait Transaction: Send + Sync {
    /// The result of an attempt that succeeds.
    type Output: Send;

    /// Makes one attempt. After an error, the caller rolls back.
    fn attempt(
        &self,
        client: &mut Client,
    ) -> impl Future<Output = Result<Self::Output, Error>> + Send;
}

/// One of a command's numbered sessions.
#[derive(Debug)]
pub(crate) struct Session {
    cluster: Arc<Cluster>,
    number: u32,
    isolation: Isolation,
    /// The connection, unless it was lost.
    client: Option<Client>,
    backoff: StdRng,
}

impl Session {
    /// Opens the session with this number.
    pub(crate) async fn open(
        cluster: Arc<Cluster>,
        number: u32,
        isolation: Isolation,
    ) -> Result<Self, Error> {
        let client = Some(isolation.apply(cluster.connect(number).await?).await?);
        Ok(Self { cluster, number, isolation, client, backoff: Stream::Backoff(number).rng(0) })
    }

    /// Opens `count` sessions, spread over the servers.
    pub(crate) async fn open_many(
        cluster: Cluster,
        count: u32,
        isolation: Isolation,
    ) -> Result<Vec<Self>, Error> {
        let cluster = Arc::new(cluster);
        let mut sessions = Vec::new();
        for number in 0..count {
            sessions.push(Self::open(Arc::clone(&cluster), number, isolation).await?);
        }
        Ok(sessions)
    }

    /// Runs a transaction until it no longer loses a conflict. Calls `on_retry` for each loss.
    pub(crate) async fn run<T: Transaction>(
        &mut self,
        transaction: &T,
        mut on_retry: impl FnMut(),
    ) -> Result<T::Output, Error> {
        let mut backoff = FIRST_BACKOFF;
        loop {
            match self.attempt(transaction).await {
                Err(error) if error.is_retryable() => on_retry(),
                outcome => return outcome,
            }
            tokio::time::sleep(backoff.mul_f64(self.backoff.random())).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }

    /// Makes one attempt, and leaves the session outside any transaction.
    async fn attempt<T: Transaction>(&mut self, transaction: &T) -> Result<T::Output, Error> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => {
                self.isolation.apply(Box::pin(self.cluster.reconnect(self.number)).await?).await?
            }
        };
        let outcome = transaction.attempt(&mut client).await;
        let is_reusable = !client.is_broken()
            && (!client.is_in_transaction() || client.run("ROLLBACK").await.is_ok());
        self.client = is_reusable.then_some(client);
        outcome
    }
}

/// Waits for the next task, and passes on its panic. Returns `None` once all have ended.
pub(crate) async fn join_next<T: 'static>(tasks: &mut JoinSet<T>) -> Option<T> {
    let resume = |error: JoinError| std::panic::resume_unwind(error.into_panic());
    Some(tasks.join_next().await?.unwrap_or_else(resume))
}
