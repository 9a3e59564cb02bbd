//! The database under test, and the steps on it that all kinds of runs share.

use anyhow::{Context as _, Result};
use crdb_testkit::Timeout;
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use crate::cluster::{self, Cluster};
use crate::history::EventClock;
use crate::nemesis::{FaultLog, Nemesis, ranges_of, relocate};
use crate::plan::Plan;
use crate::postgres::{self, Postgres};
use crate::progress::RunProgress;
use crate::session::Isolation;
use crate::workload::Table;

/// The database under test.
#[derive(Debug)]
pub enum Target {
    /// A crdb cluster.
    Cluster(Cluster),
    /// PostgreSQL, as a control for the checkers.
    Postgres(Postgres),
}

impl Target {
    /// The SQL port of each node. PostgreSQL's port is repeated to stand for three nodes.
    #[must_use]
    pub fn ports(&self) -> Vec<u16> {
        match self {
            Target::Cluster(cluster) => cluster.ports(),
            Target::Postgres(postgres) => vec![postgres.port(); 3],
        }
    }

    /// The user and database, as a connection string.
    #[must_use]
    pub fn login(&self, isolation: Isolation) -> String {
        match self {
            Target::Cluster(_) => cluster::LOGIN.to_owned(),
            Target::Postgres(_) => postgres::login(isolation),
        }
    }
}

/// Spreads the tables over the nodes and chooses the write buffer size by `seed`. Returns a note on
/// these settings for the report.
pub(crate) async fn configure_layout(
    cluster: &Cluster,
    tables: &[Table],
    seed: u64,
) -> Result<String> {
    spread(cluster, tables).await?;
    let buffer = if seed.is_multiple_of(2) { "4MiB" } else { "1B" };
    let set = format!("SET CLUSTER SETTING kv.transaction.max_buffered_writes = '{buffer}'");
    cluster.nodes().first().context("there are no nodes")?.execute_retrying(&set).await?;
    Ok(format!("writes buffered up to {buffer}, limits {:?}", cluster.limits()))
}

/// Splits each table and assigns the leases round-robin, so that transactions span several ranges
/// and leaseholders from the start.
async fn spread(cluster: &Cluster, tables: &[Table]) -> Result<()> {
    let node = cluster.nodes().first().context("there are no nodes")?;
    let mut to = 0;
    for Table { name, keys, .. } in tables {
        let middle = keys.start.midpoint(keys.end);
        let split = format!("ALTER TABLE {name} SPLIT AT VALUES ({}), ({middle})", keys.start);
        node.execute_retrying(&split).await?;
        // The first range may belong to another table.
        for (range, _) in ranges_of(node.port, name).await?.into_iter().skip(1) {
            let poll = Timeout::Short.poll(format!("the lease of r{range} moves"));
            while let Err(error) = relocate(node.port, &range, to % cluster.size() + 1).await {
                poll.retry(error).await?;
                // The target may have no replica of this range, so try the next node.
                to += 1;
            }
            to += 1;
        }
    }
    Ok(())
}

/// Injects the plan's faults until the run is over. Does nothing to PostgreSQL.
pub(crate) async fn run_nemesis(
    clock: &EventClock,
    tables: Vec<Table>,
    target: &mut Target,
    plan: &Plan,
    progress: &RunProgress,
) -> Result<FaultLog> {
    let Target::Cluster(cluster) = target else { return Ok(FaultLog::default()) };
    let rng = StdRng::seed_from_u64(plan.seed);
    let nemesis = Nemesis::new(cluster, clock, tables, rng, plan.timing.clone());
    nemesis.run(&plan.nemesis, progress).await
}
