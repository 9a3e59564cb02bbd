//! The workload `bank`: transfers between accounts, which must preserve the total.
//!
//! The client computes the new balances from what it has read, so a lost update changes the total.

use crdb_shell::{Client, Environment};
use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::check::{self, CheckArgs, Verdict};
use crate::cluster::MissingDatabase;
use crate::error::Error;
use crate::load::{self, Dataset, InitArgs, Rows, Table};
use crate::random::alphanumeric;
use crate::run::{self, DEFAULT_CONCURRENCY, Plan, RunArgs, Step, Worker};
use crate::session::Transaction;
use crate::value::{column, first_row, nullable};

const NAME: &str = "bank";
const TRANSFER: &str = "transfer";
const INITIAL_BALANCE: i64 = 1000;
const MAX_AMOUNT: i64 = 100;

const LOCK_ACCOUNTS: &str =
    "SELECT id, balance FROM bank WHERE id IN ($1, $2) ORDER BY id FOR UPDATE";
const SET_BALANCES: &str =
    "UPDATE bank SET balance = CASE id WHEN $1 THEN $3::int8 ELSE $4::int8 END
     WHERE id IN ($1, $2)";

/// Flags of `init bank`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct InitFlags {
    /// Number of accounts
    #[arg(long, value_name = "N", default_value_t = 1000)]
    #[arg(value_parser = clap::value_parser!(u32).range(2..))]
    rows: u32,
    /// Size of the padding in each row
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u32).range(..=1 << 20))]
    payload_bytes: u32,
    /// Number of ranges to split the table into; more than 1 needs crdb
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100_000))]
    ranges: u32,
    #[command(flatten)]
    common: InitArgs,
}

/// Flags of `run bank`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RunFlags {
    #[command(flatten)]
    common: RunArgs,
}

pub(crate) async fn init(
    flags: &InitFlags,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let (count, payload_bytes) = (flags.rows.into(), flags.payload_bytes);
    let split_keys = load::even_splits(count, flags.ranges - 1)?;
    load::init(Accounts { count, payload_bytes, split_keys }, &flags.common, environment, out).await
}

pub(crate) async fn run(
    RunFlags { common }: &RunFlags,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let (cluster, mut client) =
        common.cluster.connect(NAME, environment, MissingDatabase::Fail).await?;
    let row = first_row(client.run("SELECT max(id) + 1 FROM bank").await?, "max(id)")?;
    drop(client);
    let accounts = nullable(&row, 0)?.filter(|accounts| *accounts >= 2).ok_or_else(|| {
        Error::UnexpectedData("the table bank has fewer than two accounts".to_owned())
    })?;
    let sessions = common.concurrency.unwrap_or(DEFAULT_CONCURRENCY);
    let workers = (0..sessions).map(|_| Teller { accounts }).collect();
    run::run(Plan { cluster, sessions, workers, seed: common.draw_seed() }, common, out).await
}

pub(crate) async fn check(
    args: &CheckArgs,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let (_, mut client) = args.cluster.connect(NAME, environment, MissingDatabase::Fail).await?;
    let totals = "SELECT count(*), max(id), sum(balance), min(balance) FROM bank";
    let row = first_row(client.run(totals).await?, "the totals")?;
    let count: i128 = column(&row, 0)?;
    if count == 0 {
        return Err(Error::UnexpectedData("the table bank is empty".to_owned()));
    }
    let (highest, total, lowest): (i128, i128, i64) =
        (column(&row, 1)?, column(&row, 2)?, column(&row, 3)?);
    let expected = count * i128::from(INITIAL_BALANCE);
    let verdicts = [
        Verdict {
            name: "accounts",
            description: "no account is missing",
            violation: (count != highest + 1)
                .then(|| format!("there are {count} accounts, and the highest id is {highest}")),
        },
        Verdict {
            name: "total",
            description: "the sum of all balances is unchanged",
            violation: (total != expected).then(|| format!("it is {total}, not {expected}")),
        },
        Verdict {
            name: "overdraft",
            description: "no balance is negative",
            violation: (lowest < 0).then(|| format!("the lowest is {lowest}")),
        },
    ];
    check::report(&verdicts, out)
}

/// The initial accounts, numbered from 0.
struct Accounts {
    count: u64,
    payload_bytes: u32,
    split_keys: Vec<u64>,
}

impl Dataset for Accounts {
    const NAME: &str = NAME;
    const TABLES: &[Table] = &[Table {
        name: "bank",
        create: &[
            "CREATE TABLE bank (id int8 PRIMARY KEY, balance int8 NOT NULL, payload text NOT NULL)",
        ],
    }];

    fn batches(&self) -> u64 {
        self.count.div_ceil(load::batch_rows(self.payload_bytes))
    }

    fn batch(&self, number: u64, rng: &mut StdRng) -> Vec<Rows> {
        let mut rows = Rows::new("bank");
        for id in load::part(self.count, load::batch_rows(self.payload_bytes), number) {
            let payload = alphanumeric(rng, self.payload_bytes as usize);
            rows.push(format_args!("{id}\t{INITIAL_BALANCE}\t{payload}"));
        }
        vec![rows]
    }

    fn split_keys(&self) -> Vec<u64> {
        self.split_keys.clone()
    }
}

/// A worker that makes transfers among the accounts `0..accounts`.
struct Teller {
    accounts: u32,
}

impl Worker for Teller {
    const NAME: &str = NAME;
    const OPERATIONS: &[&str] = &[TRANSFER];
    type Transaction = Transfer;

    fn next(&mut self, rng: &mut StdRng) -> Step<Transfer> {
        let from = rng.random_range(0..self.accounts);
        let other = rng.random_range(0..self.accounts - 1);
        let to = other + u32::from(other >= from);
        Step::unpaced(TRANSFER, Transfer { from, to, amount: rng.random_range(1..=MAX_AMOUNT) })
    }
}

/// A transfer of `amount`, or of the whole balance if that is less.
struct Transfer {
    from: u32,
    to: u32,
    amount: i64,
}

impl Transaction for Transfer {
    type Output = ();

    async fn attempt(&self, client: &mut Client) -> Result<(), Error> {
        let Self { from, to, amount } = self;
        client.execute("BEGIN", &[]).await?;
        let rows = client.execute(LOCK_ACCOUNTS, &[from, to]).await?.rows;
        let [low, high] = rows.as_slice() else {
            return Err(Error::UnexpectedData(format!("account {from} or {to} is missing")));
        };
        let (source, target) = if from < to { (low, high) } else { (high, low) };
        let (source, target): (i64, i64) = (column(source, 1)?, column(target, 1)?);
        let amount = source.clamp(0, *amount);
        let (source, target) = (source - amount, target.saturating_add(amount));
        client.execute(SET_BALANCES, &[from, to, &source, &target]).await?;
        client.execute("COMMIT", &[]).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::random::Stream;

    #[test]
    fn transfers_connect_every_pair_of_different_accounts() {
        let mut rng = Stream::Inputs(0).rng(crdb_testkit::seed());
        let transfers = (0..500).map(|_| Teller { accounts: 3 }.next(&mut rng).transaction);
        let pairs: BTreeSet<_> = transfers.map(|transfer| (transfer.from, transfer.to)).collect();
        assert_eq!(Vec::from_iter(pairs), [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)]);
    }
}
