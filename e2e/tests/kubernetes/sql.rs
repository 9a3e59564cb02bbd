//! SQL clients that connect through a cluster's Service from outside Kubernetes.
//!
//! The Service is of type NodePort, so kube-proxy routes each connection to a ready node, as it
//! does for real clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crdb_api::{keys, names};
use crdb_tls::{KeyPair, Protocol, Verification};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::fixture::{api_client, eventually, note, runtime};

/// The SQLSTATE with which a node asks a client to connect again.
pub(crate) const ADMIN_SHUTDOWN: &str = "57P01";
/// The timeout for one SQL response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between a writer's inserts, which keeps the load low.
const INSERT_INTERVAL: Duration = Duration::from_millis(10);

/// PostgreSQL's SSLRequest.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// The address of a SQL endpoint.
#[derive(Clone, Debug)]
pub(crate) struct Address {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// A SQL connection that closes on drop.
pub(crate) struct Session {
    client: Client,
    connection: JoinHandle<Result<(), tokio_postgres::Error>>,
}

impl Session {
    /// Runs a statement. An error received between statements, such as 57P01, is taken from the
    /// connection task, because the statement only sees a closed connection.
    pub(crate) async fn execute(&mut self, sql: &str) -> Result<()> {
        within(async {
            match self.client.batch_execute(sql).await {
                Err(closed) if closed.is_closed() => {
                    let ended = (&mut self.connection).await.ok().and_then(Result::err);
                    Err(ended.unwrap_or(closed))
                }
                outcome => outcome,
            }
        })
        .await
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

impl Address {
    pub(crate) async fn connect(&self) -> Result<Session> {
        let target = format!(
            "host={} port={} user=root dbname=defaultdb connect_timeout=5 application_name=e2e",
            self.host, self.port
        );
        let (client, connection) = within(tokio_postgres::connect(&target, NoTls)).await?;
        let connection = runtime()?.spawn(connection);
        Ok(Session { client, connection })
    }

    /// Connects with the present certificate of root, and verifies the name of the SQL Service.
    pub(crate) async fn connect_tls(&self, namespace: &str, cluster: &str) -> Result<Session> {
        self.log_in(&RootLogin::read(api_client()?, namespace, cluster).await?).await
    }

    async fn log_in(&self, root: &RootLogin) -> Result<Session> {
        let login = async {
            let mut socket = TcpStream::connect((self.host.as_str(), self.port)).await?;
            socket.write_all(&SSL_REQUEST).await?;
            ensure!(socket.read_u8().await? == b'S', "the node does not offer TLS");
            let stream = Box::new(root.tls.connect(&root.server_name, socket).await?);
            // The stream has TLS already, so the driver must not ask for it.
            let config: Config = "user=root dbname=defaultdb sslmode=disable".parse()?;
            Ok(config.connect_raw(stream, NoTls).await?)
        };
        let (client, connection) =
            tokio::time::timeout(RESPONSE_TIMEOUT, Box::pin(login)).await??;
        Ok(Session { client, connection: runtime()?.spawn(connection) })
    }

    /// Retries idempotent statements until they succeed, and returns the first column of their
    /// rows.
    pub(crate) fn retry(&self, sql: &str) -> Result<Vec<String>> {
        Endpoint::Plain(self.clone()).retry(sql)
    }

    /// Runs statements once.
    pub(crate) fn once(&self, sql: &str) -> Result<Vec<String>> {
        Endpoint::Plain(self.clone()).once(sql)
    }
}

/// The certificate of root, and the name that the nodes must have.
struct RootLogin {
    tls: crdb_tls::Client,
    server_name: String,
}

impl RootLogin {
    async fn read(kubernetes: kube::Client, namespace: &str, cluster: &str) -> Result<RootLogin> {
        let secrets: Api<Secret> = Api::namespaced(kubernetes, namespace);
        let secret = names::root_secret(cluster);
        let data = tokio::time::timeout(RESPONSE_TIMEOUT, secrets.get(&secret))
            .await??
            .data
            .unwrap_or_default();
        let entry = |key: &str| -> Result<String> {
            Ok(String::from_utf8(data.get(key).context("an entry is missing")?.0.clone())?)
        };
        let (ca, key_pem) = (entry(keys::SECRET_CA)?, entry(keys::SECRET_KEY)?);
        let root = KeyPair { certificate_pem: entry(keys::SECRET_CERTIFICATE)?, key_pem };
        let tls = crdb_tls::Client::new(Verification::Full(&ca), Some(&root), Protocol::Postgres)?;
        Ok(RootLogin {
            tls,
            server_name: format!("{}.{namespace}.svc", names::sql_service(cluster)),
        })
    }
}

/// An address, and the way in which root logs in there.
#[derive(Clone)]
pub(crate) enum Endpoint {
    Plain(Address),
    /// With the certificate of a cluster in any Kubernetes cluster.
    Tls {
        address: Address,
        kubernetes: kube::Client,
        namespace: &'static str,
        cluster: &'static str,
    },
}

impl Endpoint {
    /// Connects with the `known` certificate, or else with the present one. Like a client with a
    /// mounted Secret, a writer does not wait for the API server at each login.
    async fn connect(&self, known: &mut Option<RootLogin>) -> Result<Session> {
        match self {
            Endpoint::Plain(address) => address.connect().await,
            Endpoint::Tls { address, kubernetes, namespace, cluster } => {
                let root = match known.take() {
                    Some(root) => root,
                    None => RootLogin::read(kubernetes.clone(), namespace, cluster).await?,
                };
                let session = Box::pin(address.log_in(&root)).await?;
                *known = Some(root);
                Ok(session)
            }
        }
    }

    /// Like [`Address::retry`].
    pub(crate) fn retry(&self, sql: &str) -> Result<Vec<String>> {
        let (Endpoint::Plain(address) | Endpoint::Tls { address, .. }) = self;
        eventually(&format!("`{sql}` on {address:?}"), || self.once(sql))
    }

    fn once(&self, sql: &str) -> Result<Vec<String>> {
        runtime()?.block_on(async {
            let session = self.connect(&mut None).await?;
            let answer = within(session.client.simple_query(sql)).await?;
            let rows = answer.iter().filter_map(|message| match message {
                SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap_or("NULL").to_owned()),
                _ => None,
            });
            Ok(rows.collect())
        })
    }
}

async fn within<T>(work: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T> {
    match tokio::time::timeout(RESPONSE_TIMEOUT, work).await {
        Ok(outcome) => Ok(outcome?),
        Err(_) => bail!("no answer in {RESPONSE_TIMEOUT:?}"),
    }
}

/// A client that inserts rows with increasing IDs until it is stopped.
pub(crate) struct Writer {
    stop: StopGuard,
    count: Arc<AtomicU64>,
    task: JoinHandle<WriteOutcomes>,
    endpoint: Endpoint,
}

/// A guard that stops the writer on drop, even if the test fails.
struct StopGuard(Arc<AtomicBool>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// The outcomes of a writer's inserts.
#[derive(Debug, Default)]
pub(crate) struct WriteOutcomes {
    table: String,
    pub(crate) acknowledged: BTreeSet<i64>,
    /// Rows whose insert had an ambiguous result.
    unknown: BTreeSet<i64>,
    /// The longest time between two acknowledged rows.
    pub(crate) gap: Duration,
    /// The longest time for one insert, whatever its result. A gap may also include a new login.
    pub(crate) slowest_insert: Duration,
    pub(crate) slowest_login: Duration,
    pub(crate) last_error: Option<String>,
    /// Statements that did not succeed, by SQLSTATE.
    pub(crate) failures: BTreeMap<String, u64>,
    pub(crate) failed_connections: u64,
}

impl WriteOutcomes {
    /// Returns the acknowledged rows that the table lacks. A duplicate or invented row is an error.
    pub(crate) fn lost_rows(&self, endpoint: &Endpoint) -> Result<Vec<i64>> {
        let rows = endpoint.retry(&format!("SELECT id FROM {}", self.table))?;
        let mut seen = BTreeSet::new();
        for row in rows {
            let id: i64 = row.parse().with_context(|| format!("a row is {row:?}"))?;
            ensure!(seen.insert(id), "row {id} is there twice");
        }
        let known = |id: &&i64| !self.acknowledged.contains(id) && !self.unknown.contains(id);
        let invented: Vec<_> = seen.iter().filter(known).take(10).collect();
        ensure!(invented.is_empty(), "no client wrote {invented:?}");
        Ok(self.acknowledged.difference(&seen).copied().collect())
    }
}

impl Writer {
    /// Creates the table and starts writing. The table has no primary key, so duplicates are
    /// visible.
    pub(crate) fn start(address: &Address, table: &'static str) -> Result<Writer> {
        Writer::start_at(Endpoint::Plain(address.clone()), table, INSERT_INTERVAL)
    }

    /// Like [`Writer::start`], with a pause of `interval` between inserts.
    pub(crate) fn start_at(endpoint: Endpoint, table: &str, interval: Duration) -> Result<Writer> {
        endpoint.retry(&format!("DROP TABLE IF EXISTS {table}"))?;
        endpoint.retry(&format!("CREATE TABLE {table} (id INT)"))?;
        let stop = Arc::new(AtomicBool::new(false));
        let count = Arc::new(AtomicU64::new(0));
        let work = write(
            endpoint.clone(),
            table.to_owned(),
            interval,
            Arc::clone(&stop),
            Arc::clone(&count),
        );
        let task = runtime()?.spawn(work);
        Ok(Writer { stop: StopGuard(stop), count, task, endpoint })
    }

    /// Waits until `rows` more rows have been acknowledged.
    pub(crate) fn wait_for_rows(&self, rows: u64) -> Result<()> {
        let goal = self.count.load(Ordering::Acquire) + rows;
        eventually("rows are acknowledged", || {
            let count = self.count.load(Ordering::Acquire);
            ensure!(count >= goal, "{count} of {goal} rows");
            ensure!(!self.task.is_finished(), "the writer ended by itself");
            Ok(())
        })
    }

    /// Stops writing.
    pub(crate) fn stop(self) -> Result<WriteOutcomes> {
        drop(self.stop);
        runtime()?.block_on(self.task).context("the writer")
    }

    /// Stops writing and compares the table with the acknowledged rows. Returns the longest gap
    /// between two acknowledgements.
    pub(crate) fn stop_and_check(self) -> Result<Duration> {
        let endpoint = self.endpoint.clone();
        let written = self.stop()?;
        let mut missing = written.lost_rows(&endpoint)?;
        missing.truncate(10);
        ensure!(
            missing.is_empty(),
            "acknowledged and missing: {missing:?} of {} rows, last error {:?}",
            written.acknowledged.len(),
            written.last_error
        );
        note(&format!(
            "{} rows; failed statements: {:?}",
            written.acknowledged.len(),
            written.failures
        ));
        Ok(written.gap)
    }
}

/// Returns the SQLSTATE of an error, or a short description if it has none.
pub(crate) fn kind(error: &anyhow::Error) -> &str {
    match error.downcast_ref::<tokio_postgres::Error>() {
        Some(error) => error.code().map_or("connection closed", |state| state.code()),
        None => "no answer",
    }
}

async fn write(
    endpoint: Endpoint,
    table: String,
    interval: Duration,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicU64>,
) -> WriteOutcomes {
    let mut written = WriteOutcomes { table: table.clone(), ..WriteOutcomes::default() };
    let mut id = 0;
    let mut last = tokio::time::Instant::now();
    let mut root = None;
    while !stop.load(Ordering::Acquire) {
        let began = tokio::time::Instant::now();
        let session = endpoint.connect(&mut root).await;
        written.slowest_login = written.slowest_login.max(began.elapsed());
        let mut session = match session {
            Ok(session) => session,
            Err(error) => {
                written.failed_connections += 1;
                written.last_error = Some(format!("{error:#}"));
                tokio::time::sleep(interval).await;
                continue;
            }
        };
        while !stop.load(Ordering::Acquire) {
            id += 1;
            let sql = format!("INSERT INTO {table} (id) VALUES ({id})");
            let began = tokio::time::Instant::now();
            let result = session.execute(&sql).await;
            written.slowest_insert = written.slowest_insert.max(began.elapsed());
            match result {
                Ok(()) => {
                    written.acknowledged.insert(id);
                    written.gap = written.gap.max(last.elapsed());
                    last = tokio::time::Instant::now();
                    count.fetch_add(1, Ordering::Release);
                }
                Err(error) => {
                    // The ID is not reused.
                    written.unknown.insert(id);
                    *written.failures.entry(kind(&error).to_owned()).or_default() += 1;
                    written.last_error = Some(format!("{error:#}"));
                    break;
                }
            }
            tokio::time::sleep(interval).await;
        }
    }
    written
}
