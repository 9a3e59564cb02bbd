//! `init`: creates a workload's tables, and loads them in parallel.
//!
//! A workload divides its rows into numbered batches of a few MiB. Each session generates one batch
//! at a time, and sends each table's part of it as one COPY.

use std::fmt::{self, Write as _};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crdb_shell::{Client, Environment};
use rand::rngs::StdRng;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::cluster::{ClusterArgs, MissingDatabase};
use crate::error::Error;
use crate::random::Stream;
use crate::report::print_progress;
use crate::session::{Isolation, Session, Transaction, join_next};
use crate::value::{first_row, nullable};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The limits of a batch of [`batch_rows`].
const BATCH_BYTES: u64 = 1 << 20;
const BATCH_ROWS: u64 = 10_000;

/// Flags of `init` for every workload.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// Drop the workload's tables first if they exist
    #[arg(long)]
    drop: bool,
    /// Number of sessions that load rows
    #[arg(long, value_name = "N", default_value_t = 4)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
    concurrency: u32,
    /// Seed of the generated rows
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A table of a workload. Its name needs no quotes.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) name: &'static str,
    /// The statements that create it and its indexes.
    pub(crate) create: &'static [&'static str],
}

/// Rows for one table, in the text format of COPY.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rows {
    pub(crate) table: &'static str,
    pub(crate) text: String,
}

impl Rows {
    pub(crate) fn new(table: &'static str) -> Self {
        Self { table, text: String::new() }
    }

    /// Adds a row, whose columns are separated by tabs.
    pub(crate) fn push(&mut self, row: fmt::Arguments<'_>) {
        writeln!(self.text, "{row}").expect("a string accepts any text");
    }
}

impl Transaction for Rows {
    type Output = ();

    async fn attempt(&self, client: &mut Client) -> Result<(), Error> {
        let statement = format!("COPY {} FROM STDIN", self.table);
        Ok(client.copy_in(&statement, self.text.as_bytes()).await?)
    }
}

/// The initial contents of a workload's tables.
pub(crate) trait Dataset: Send + Sync + 'static {
    /// The name of the workload.
    const NAME: &str;
    const TABLES: &[Table];

    /// The number of batches. The last one is loaded after all others have committed.
    fn batches(&self) -> u64;

    /// Generates the batch with this number.
    fn batch(&self, number: u64, rng: &mut StdRng) -> Vec<Rows>;

    /// The statements that prepare the database for the tables.
    fn database_statements(&self, _database: &str) -> Vec<String> {
        Vec::new()
    }

    /// Adapts one of the statements that create a table.
    fn create_statement(&self, _table: &str, statement: &str) -> String {
        statement.to_owned()
    }

    /// The keys at which crdb splits the first table.
    fn split_keys(&self) -> Vec<u64> {
        Vec::new()
    }
}

/// Returns the number of rows of this size that make a batch.
pub(crate) fn batch_rows(row_bytes: u32) -> u64 {
    (BATCH_BYTES / u64::from(row_bytes.max(1))).clamp(1, BATCH_ROWS)
}

/// Returns the part with this number of `0..total`, cut into parts of `size`.
pub(crate) fn part(total: u64, size: u64, number: u64) -> Range<u64> {
    number * size..total.min((number + 1) * size)
}

/// Returns the keys that divide `0..keys` into `splits + 1` equal parts.
pub(crate) fn even_splits(keys: u64, splits: u32) -> Result<Vec<u64>, Error> {
    let parts = u64::from(splits) + 1;
    if parts > keys {
        return Err(Error::InvalidFlags(format!("{keys} rows are too few for {parts} ranges")));
    }
    Ok((1..parts).map(|part| keys * part / parts).collect())
}

/// Creates and loads the tables of `dataset`, and reports that in `out`.
pub(crate) async fn init<D: Dataset>(
    dataset: D,
    args: &InitArgs,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let (cluster, mut client) =
        args.cluster.connect(D::NAME, environment, MissingDatabase::Create).await?;
    let started = Instant::now();
    let split_keys = dataset.split_keys();
    if !split_keys.is_empty() && client.parameter("crdb_version").is_none() {
        let message = "the server is not crdb, so it has no ranges to split".to_owned();
        return Err(Error::Failed { message, hint: "leave out --splits and --ranges." });
    }
    let sessions = Session::open_many(cluster, args.concurrency, Isolation::ReadCommitted).await?;
    create_tables(&mut client, &dataset, args.drop).await?;
    if let Some(table) = D::TABLES.first() {
        for key in split_keys {
            client.run(&format!("ALTER TABLE {} SPLIT AT VALUES ({key})", table.name)).await?;
        }
    }
    let loader = Arc::new(Loader { dataset, seed: args.seed, next: 0.into(), rows: 0.into() });
    loader.load(sessions).await?;
    for table in D::TABLES {
        client.run(&format!("ANALYZE {}", table.name)).await?;
    }
    let (rows, seconds) = (loader.rows.load(Ordering::Relaxed), started.elapsed().as_secs_f64());
    out.push_str(&format!("{}: loaded {rows} rows in {seconds:.1}s\n", D::NAME));
    Ok(())
}

async fn create_tables<D: Dataset>(
    client: &mut Client,
    dataset: &D,
    may_drop: bool,
) -> Result<(), Error> {
    let mut existing = Vec::new();
    for Table { name, .. } in D::TABLES {
        let found = client.execute("SELECT to_regclass($1)", &[name]).await?;
        if nullable::<String>(&first_row(found, "to_regclass")?, 0)?.is_some() {
            existing.push(*name);
        }
    }
    if !existing.is_empty() {
        let names = existing.join(", ");
        if !may_drop {
            return Err(Error::Failed {
                message: format!("the database already has these tables: {names}"),
                hint: "add --drop to delete them with their rows, or choose another --database.",
            });
        }
        client.run(&format!("DROP TABLE {names}")).await?;
    }
    let database = first_row(client.run("SELECT current_database()").await?, "the database")?;
    let mut statements =
        dataset.database_statements(&crate::value::column::<String>(&database, 0)?);
    for table in D::TABLES {
        statements.extend(table.create.iter().map(|it| dataset.create_statement(table.name, it)));
    }
    for statement in statements {
        client.run(&statement).await?;
    }
    Ok(())
}

/// The state that the loading sessions share.
struct Loader<D> {
    dataset: D,
    seed: u64,
    /// The number of the next batch that no session has taken.
    next: AtomicU64,
    /// The number of committed rows.
    rows: AtomicU64,
}

impl<D: Dataset> Loader<D> {
    async fn load(self: &Arc<Self>, sessions: Vec<Session>) -> Result<(), Error> {
        let last = self.dataset.batches().saturating_sub(1);
        let mut tasks = JoinSet::new();
        for mut session in sessions {
            let loader = Arc::clone(self);
            tasks.spawn(async move {
                loop {
                    match loader.next.fetch_add(1, Ordering::Relaxed) {
                        number if number < last => loader.load_batch(&mut session, number).await?,
                        _ => return Ok::<_, Error>(session),
                    }
                }
            });
        }
        let mut ticks = interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                session = join_next(&mut tasks) => {
                    let mut session = session.expect("there is at least one session")?;
                    if tasks.is_empty() {
                        return self.load_batch(&mut session, last).await;
                    }
                }
                _ = ticks.tick() => {
                    let (rows, all) = (self.rows.load(Ordering::Relaxed), last + 1);
                    let batch = self.next.load(Ordering::Relaxed).min(last);
                    print_progress(&format!("loading batch {batch} of {all}; {rows} rows so far\n"));
                }
            }
        }
    }

    async fn load_batch(&self, session: &mut Session, number: u64) -> Result<(), Error> {
        for rows in self.dataset.batch(number, &mut Stream::Batch(number).rng(self.seed)) {
            session.run(&rows, || {}).await?;
            self.rows.fetch_add(rows.text.lines().count() as u64, Ordering::Relaxed);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_bounded_and_never_empty() {
        assert_eq!([0, 1024, 1 << 20, u32::MAX].map(batch_rows), [10_000, 1024, 1, 1]);
        assert_eq!([0, 1, 2].map(|number| part(25, 10, number)), [0..10, 10..20, 20..25]);
    }

    #[test]
    fn splits_are_even_and_leave_no_range_empty() {
        assert_eq!(even_splits(100, 3).unwrap(), [25, 50, 75]);
        assert_eq!(even_splits(3, 2).unwrap(), [1, 2]);
        assert!(even_splits(1, 0).unwrap().is_empty());
        even_splits(3, 3).unwrap_err();
    }
}
