//! A common interface to the two systems under test: ports, processes and tables.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_workload::postgres::{self, Postgres};
use crdb_workload::process::{Node, TestCluster};
use crdb_workload::session::Isolation;
use tokio::task::JoinSet;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

/// The number of rows per INSERT.
const BATCH: u32 = 1_000;

/// The nodes to which clients connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gateways {
    /// Only the first node, which holds the leases, or PostgreSQL's primary.
    First,
    /// All nodes, evenly.
    Spread,
}

/// A running system under test.
pub(crate) enum Servers {
    Crdb(TestCluster),
    Postgres(Postgres),
}

impl Servers {
    /// Starts three nodes, each under the command `launcher` unless that is empty.
    pub(crate) async fn crdb(launcher: &[String]) -> Result<Servers> {
        Self::crdb_with(|node| {
            if !launcher.is_empty() {
                node.set_launcher(launcher.to_vec());
                // The first sweep of a filled table costs more than thousands of transactions.
                node.push_env("CRDB_LIMITS", "server.gc_pause_min=3600000".to_owned());
            }
        })
        .await
    }

    /// Starts three nodes, and calls `configure` on each before that.
    pub(crate) async fn crdb_with(configure: impl Fn(&mut Node)) -> Result<Servers> {
        let cluster = TestCluster::start_configured(3, |node| {
            configure(node);
            Ok(())
        })
        .await?;
        cluster.wait_replicated(3).await?;
        Ok(Servers::Crdb(cluster))
    }

    pub(crate) async fn postgres(launcher: &[String]) -> Result<Servers> {
        Ok(Servers::Postgres(Postgres::start_with(2, &[], launcher).await?))
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Servers::Crdb(_) => "crdb",
            Servers::Postgres(_) => "PostgreSQL",
        }
    }

    pub(crate) fn ports(&self, place: Gateways) -> Vec<u16> {
        match self {
            Servers::Crdb(cluster) => {
                let nodes = if place == Gateways::First { 1 } else { cluster.nodes.len() };
                cluster.nodes.iter().take(nodes).map(|node| node.port).collect()
            }
            Servers::Postgres(postgres) => vec![postgres.port()],
        }
    }

    /// Returns the user and the database.
    pub(crate) fn login(&self) -> (&'static str, &'static str) {
        match self {
            Servers::Crdb(_) => ("root", "defaultdb"),
            Servers::Postgres(_) => ("postgres", "postgres"),
        }
    }

    pub(crate) fn cluster(&self) -> Option<&TestCluster> {
        match self {
            Servers::Crdb(cluster) => Some(cluster),
            Servers::Postgres(_) => None,
        }
    }

    pub(crate) async fn connect(&self, port: u16) -> Result<(Client, JoinSet<()>)> {
        let login = match self {
            Servers::Crdb(_) => crdb_workload::cluster::LOGIN.to_owned(),
            Servers::Postgres(_) => postgres::login(Isolation::ReadCommitted),
        };
        let target = format!("host=127.0.0.1 port={port} {login}");
        let (client, connection) = tokio_postgres::connect(&target, NoTls).await?;
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { drop(connection.await) });
        Ok((client, tasks))
    }

    async fn first(&self) -> Result<(Client, JoinSet<()>)> {
        self.connect(self.ports(Gateways::First).first().copied().context("no port")?).await
    }

    /// Creates and fills the tables of `pgbench -i`, with statements that both systems accept.
    pub(crate) async fn fill(&self, scale: u32) -> Result<()> {
        let (client, _tasks) = self.first().await?;
        for sql in [
            "CREATE TABLE pgbench_branches (bid INT4 PRIMARY KEY, bbalance INT4, filler CHAR(88))",
            "CREATE TABLE pgbench_tellers \
             (tid INT4 PRIMARY KEY, bid INT4, tbalance INT4, filler CHAR(84))",
            "CREATE TABLE pgbench_accounts \
             (aid INT4 PRIMARY KEY, bid INT4, abalance INT4, filler CHAR(84))",
            "CREATE TABLE pgbench_history \
             (tid INT4, bid INT4, aid INT4, delta INT4, mtime TIMESTAMP, filler CHAR(22))",
        ] {
            client.batch_execute(sql).await.context(sql)?;
        }
        let series = |table: &str, columns: &str, values: &str, from: u32, to: u32| {
            format!(
                "INSERT INTO {table} ({columns}) SELECT {values} FROM generate_series({from}, {to}) AS s(g)"
            )
        };
        let branches = series("pgbench_branches", "bid, bbalance", "g, 0", 1, scale);
        client.batch_execute(&branches).await.context("branches")?;
        for bid in 1..=scale {
            let (values, columns) = (format!("g, {bid}, 0"), "tid, bid, tbalance");
            let sql = series("pgbench_tellers", columns, &values, bid * 10 - 9, bid * 10);
            client.batch_execute(&sql).await.context("tellers")?;
        }
        for first in (1..=scale * 100_000).step_by(BATCH as usize) {
            let bid = (first - 1) / 100_000 + 1;
            let values = format!("g, {bid}, 0, ''");
            let columns = "aid, bid, abalance, filler";
            let accounts = series("pgbench_accounts", columns, &values, first, first + BATCH - 1);
            client
                .batch_execute(&accounts)
                .await
                .with_context(|| format!("accounts from {first}"))?;
        }
        if let Servers::Postgres(_) = self {
            client.batch_execute("VACUUM ANALYZE").await?;
            client.batch_execute("CHECKPOINT").await?;
        }
        Ok(())
    }

    /// Moves the leases of the tables of `pgbench` to the first node.
    pub(crate) async fn gather_leases(&self) -> Result<()> {
        let tables = ["branches", "tellers", "accounts", "history"];
        self.gather_leases_of(&tables.map(|table| format!("pgbench_{table}"))).await
    }

    /// Keeps the first node from shedding its leases: under callgrind, it is slower than its idle
    /// peers. Older binaries have neither the setting nor the behaviour.
    pub(crate) async fn disable_shedding(&self) -> Result<()> {
        const SETTING: &str = "server.slow_node.shedding.enabled";
        let (client, _tasks) = self.first().await?;
        let known = client.query("SHOW ALL CLUSTER SETTINGS", &[]).await?;
        if known.iter().any(|row| row.get::<_, &str>(0) == SETTING) {
            client.batch_execute(&format!("SET CLUSTER SETTING {SETTING} = false")).await?;
        }
        Ok(())
    }

    /// Moves the leases of `tables` to the first node.
    pub(crate) async fn gather_leases_of(&self, tables: &[String]) -> Result<()> {
        let Some(cluster) = self.cluster() else { return Ok(()) };
        let node = cluster.nodes.first().context("no nodes")?;
        let status = node.status().await?;
        let own = format!(":{}", node.port);
        let ids = status.nodes.iter().filter_map(|row| row.descriptor.as_ref());
        let id = ids.filter(|d| d.address.ends_with(&own)).map(|d| d.node_id).next();
        let id = id.context("the first node is not in the status")?;
        let (client, _tasks) = self.first().await?;
        for table in tables {
            let sql = format!("SHOW RANGES FROM TABLE {table}");
            let mut ranges = Vec::new();
            for message in client.simple_query(&sql).await.context("SHOW RANGES")? {
                if let SimpleQueryMessage::Row(row) = message {
                    ranges.push(row.get("range_id").context("no range_id")?.to_owned());
                }
            }
            ensure!(!ranges.is_empty(), "{table} has no range");
            for range in ranges {
                let sql = format!("ALTER RANGE {range} RELOCATE LEASE TO {id}");
                client.batch_execute(&sql).await.context(sql)?;
            }
        }
        Ok(())
    }

    /// Returns the ids of the servers' processes, including their children.
    pub(crate) fn processes(&self) -> Result<Vec<u64>> {
        match self {
            Servers::Crdb(cluster) => cluster.nodes.iter().map(|it| Ok(it.pid()?.into())).collect(),
            Servers::Postgres(postgres) => Ok(postgres.processes()?.into_keys().collect()),
        }
    }

    /// Returns the servers' user and system CPU time so far, including exited children.
    pub(crate) async fn cpu(&self) -> Result<Duration> {
        match self {
            Servers::Crdb(cluster) => cluster.cpu(),
            Servers::Postgres(postgres) => postgres.cpu().await,
        }
    }
}
