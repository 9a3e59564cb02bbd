//! The rolling change of a cluster under load from insecure to secure.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::CertificatesRequest;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_workload::security::{Credentials, TestCa, current};
use tokio::task::JoinSet;
use tokio_postgres::error::SqlState;

use super::{error_of, expect_error};
use crate::cluster::{Node, TestCluster, connect, rows, until};

const INSECURE_PEERS: &str = "--accept-insecure-peers";
const INSECURE_SQL: &str = "--accept-insecure-sql";
/// The pause of a writer after each attempt, which leaves the CPU to the restarts.
const PAUSE: Duration = Duration::from_millis(20);

/// One writer for each node. A writer fails at the first statement that fails other than by its
/// node's shutdown.
struct Load {
    tasks: JoinSet<Result<()>>,
    stop: Arc<AtomicBool>,
    /// The number of acknowledged inserts of each writer.
    counts: Vec<Arc<AtomicU64>>,
}

impl Load {
    /// Starts writers that use TLS if they have `credentials`.
    fn start(nodes: &[Node], credentials: Option<&Credentials>) -> Self {
        let mut load = Self { tasks: JoinSet::new(), stop: Arc::default(), counts: Vec::new() };
        for node in nodes {
            let (count, stop) = (Arc::default(), Arc::clone(&load.stop));
            load.tasks.spawn(write(node.port, credentials.cloned(), stop, Arc::clone(&count)));
            load.counts.push(count);
        }
        load
    }

    /// Waits until the writers of all nodes but `except` have inserted more rows.
    async fn wait_for_progress(&mut self, except: Option<usize>) -> Result<()> {
        let before: Vec<u64> = self.counts.iter().map(|it| it.load(Ordering::Acquire)).collect();
        until("the writers make progress", async || {
            if let Some(ended) = self.tasks.try_join_next() {
                ended??;
            }
            let mut writers = (1..).zip(self.counts.iter().zip(&before));
            let advanced = writers.all(|(n, (count, before))| {
                except == Some(n) || count.load(Ordering::Acquire) > before + 1
            });
            Ok(advanced.then_some(()))
        })
        .await
    }

    /// Stops the writers, and returns the number of acknowledged inserts.
    async fn stop(self) -> Result<u64> {
        self.stop.store(true, Ordering::Release);
        self.tasks.join_all().await.into_iter().collect::<Result<()>>()?;
        Ok(self.counts.iter().map(|count| count.load(Ordering::Acquire)).sum())
    }
}

async fn write(
    port: u16,
    credentials: Option<Credentials>,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicU64>,
) -> Result<()> {
    let mut session: Option<tokio_postgres::Client> = None;
    while !stop.load(Ordering::Acquire) {
        tokio::time::sleep(PAUSE).await;
        let Some(client) = &session else {
            session = match &credentials {
                Some(credentials) => credentials.connect(port).await.ok(),
                None => connect(port).await.ok(),
            };
            continue;
        };
        match client.batch_execute("INSERT INTO t DEFAULT VALUES").await {
            Ok(()) => drop(count.fetch_add(1, Ordering::Release)),
            // The driver reports a 57P01 between two statements only as a closed connection.
            Err(error) if error.is_closed() || error.code() == Some(&SqlState::ADMIN_SHUTDOWN) => {
                session = None;
            }
            Err(error) => return Err(error).context(format!("an insert at port {port}")),
        }
    }
    Ok(())
}

/// Restarts each node in turn with the changes of `change`. While it is down, the other two form
/// the majority, so they must reach each other whatever their modes.
async fn rolling_restart(
    cluster: &mut TestCluster,
    load: &mut Load,
    change: impl Fn(&mut Node) -> Result<()>,
) -> Result<()> {
    for n in 1..=3 {
        let node = cluster.node(n)?;
        node.terminate()?;
        ensure!(node.exit().await?.success(), "{}", node.output());
        load.wait_for_progress(Some(n)).await?;
        change(node)?;
        node.start()?;
        load.wait_for_progress(None).await.with_context(|| node.output())?;
        let is_ready =
            async || Ok((node.http_get("/health?ready=1").await?.0 == 200).then_some(()));
        until("the node is ready", is_ready).await?;
    }
    Ok(())
}

async fn plain_admin_call(node: &Node) -> Result<()> {
    let mut admin = AdminClient::connect(format!("http://{}", node.address())).await?;
    admin.certificates(CertificatesRequest {}).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_under_load_becomes_secure_in_three_rolling_restarts() -> Result<()> {
    let (mut cluster, ca) = (TestCluster::start(3).await?, TestCa::new()?);
    cluster.wait_replicated(3).await?;
    let create = "CREATE TABLE IF NOT EXISTS t (id SERIAL PRIMARY KEY)";
    cluster.node(1)?.execute_retrying(create).await?;

    let mut plain = Load::start(&cluster.nodes, None);
    let add_certificates = |node: &mut Node| {
        node.push_arg(INSECURE_PEERS.to_owned());
        node.push_arg(INSECURE_SQL.to_owned());
        node.secure(&ca)
    };
    rolling_restart(&mut cluster, &mut plain, add_certificates).await.context("certificates")?;
    plain_admin_call(cluster.node(1)?).await?;

    let without = |flag: &'static str| {
        move |node: &mut Node| {
            node.remove_arg(flag);
            Ok(())
        }
    };
    rolling_restart(&mut cluster, &mut plain, without(INSECURE_PEERS)).await.context("peers")?;
    for node in &cluster.nodes {
        error_of(plain_admin_call(node).await)?;
        let report = node.admin().await?.certificates(CertificatesRequest {}).await?.into_inner();
        ensure!(!report.accepts_insecure_peers && report.insecure_sql_sessions == 1, "{report:?}");
    }
    let mut acknowledged = plain.stop().await?;

    let identity = Some(ca.client("root", current())?);
    let root = cluster.node(1)?.root()?.with_identity("root", identity);
    let mut secure = Load::start(&cluster.nodes, Some(&root));
    rolling_restart(&mut cluster, &mut secure, without(INSECURE_SQL)).await.context("SQL")?;
    acknowledged += secure.stop().await?;
    for node in &cluster.nodes {
        expect_error(connect(node.port).await, "28000")?;
        let count = rows(&node.connect().await?, "SELECT count(*) FROM t").await?;
        ensure!(count == [acknowledged.to_string()], "{count:?} rows of {acknowledged} inserts");
    }
    Ok(())
}
