//! The workload `kv`: reads and writes of random values, each operation in one statement.
//!
//! Keys are numbered from 0. A value begins with a checksum of its key and its other bytes.

use std::collections::BTreeSet;

use crdb_shell::render::Cell;
use crdb_shell::{Client, Environment};
use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _};
use rand_distr::Zipf;

use crate::check::{self, CheckArgs, Verdict};
use crate::cluster::MissingDatabase;
use crate::error::Error;
use crate::load::{self, Dataset, InitArgs, Rows, Table};
use crate::run::{self, DEFAULT_CONCURRENCY, Plan, RunArgs, Step, Worker};
use crate::session::{Isolation, Session, Transaction};
use crate::value::{array, first_row, nullable};

const NAME: &str = "kv";
const READ: &str = "read";
const WRITE: &str = "write";

const MAX_KEYS: u64 = 1 << 40;
const MAX_BLOCK_BYTES: i64 = 1 << 20;
/// The limit on the values of one write.
const MAX_WRITE_BYTES: u64 = 64 << 20;
const CHECKSUM_BYTES: usize = 4;
/// The skew of `--zipfian`, as in YCSB.
const ZIPF_EXPONENT: f64 = 0.99;
/// A prime above [`MAX_KEYS`], so multiplying by it permutes the keys.
const SCATTER: u128 = 11_400_714_819_323_198_549;

const READ_ONE: &str = "SELECT k, v FROM kv WHERE k = $1";
const READ_MANY: &str = "SELECT k, v FROM kv WHERE k = ANY ($1::int8[])";
const WRITE_ONE: &str =
    "INSERT INTO kv (k, v) VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = excluded.v";
const WRITE_MANY: &str = "INSERT INTO kv (k, v) SELECT * FROM unnest($1::int8[], $2::bytea[])
     ON CONFLICT (k) DO UPDATE SET v = excluded.v";

/// Flags for the size of values.
#[derive(Clone, Copy, Debug, clap::Args)]
struct BlockArgs {
    /// Minimum size of a value
    #[arg(long, value_name = "BYTES", default_value_t = 8)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=MAX_BLOCK_BYTES))]
    min_block_bytes: u32,
    /// Maximum size of a value [default: the minimum]
    #[arg(long, value_name = "BYTES")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=MAX_BLOCK_BYTES))]
    max_block_bytes: Option<u32>,
}

/// Flags of `init kv`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct InitFlags {
    /// Number of keys to load
    #[arg(long, visible_alias = "insert-count", value_name = "N", default_value_t = 10_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=MAX_KEYS))]
    keys: u64,
    /// Number of times to split the table, into equal ranges; needs crdb
    #[arg(long, value_name = "N", default_value_t = 0)]
    #[arg(value_parser = clap::value_parser!(u32).range(..=100_000))]
    splits: u32,
    #[command(flatten)]
    blocks: BlockArgs,
    #[command(flatten)]
    common: InitArgs,
}

/// Flags of `run kv`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RunFlags {
    /// Percentage of the operations that read; the others write
    #[arg(long, value_name = "PERCENT", default_value_t = 0)]
    #[arg(value_parser = clap::value_parser!(u32).range(..=100))]
    read_percent: u32,
    /// Number of keys that an operation draws; it uses a repeated key once
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000))]
    batch: u32,
    /// Number of keys to use; a write inserts a missing one [default: up to the highest key]
    #[arg(long, visible_alias = "cycle-length", value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=MAX_KEYS))]
    keys: Option<u64>,
    /// Draw keys from a Zipf distribution with scattered hot keys, instead of uniformly
    #[arg(long, conflicts_with = "sequential")]
    zipfian: bool,
    /// Use the keys in ascending order, instead of drawing them
    #[arg(long)]
    sequential: bool,
    #[command(flatten)]
    blocks: BlockArgs,
    #[command(flatten)]
    common: RunArgs,
}

pub(crate) async fn init(
    flags: &InitFlags,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let (keys, blocks) = (flags.keys, Blocks::new(flags.blocks)?);
    let split_keys = load::even_splits(keys, flags.splits)?;
    load::init(Pairs { keys, blocks, split_keys }, &flags.common, environment, out).await
}

pub(crate) async fn run(
    flags: &RunFlags,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let RunFlags { read_percent, batch, ref common, .. } = *flags;
    let blocks = Blocks::new(flags.blocks)?;
    if u64::from(batch) * u64::from(blocks.max_bytes) > MAX_WRITE_BYTES {
        let limit = MAX_WRITE_BYTES >> 20;
        let text = format!("--batch times --max-block-bytes must be at most {limit} MiB");
        return Err(Error::InvalidFlags(text));
    }
    let (cluster, mut client) =
        common.cluster.connect(NAME, environment, MissingDatabase::Fail).await?;
    let row = first_row(client.run("SELECT max(k) + 1 FROM kv").await?, "max(k)")?;
    drop(client);
    let loaded = nullable(&row, 0)?.filter(|count| (1..=MAX_KEYS).contains(count));
    let count = flags.keys.or(loaded).ok_or_else(|| {
        Error::UnexpectedData("the table kv is empty, or has keys of another origin".to_owned())
    })?;
    let sessions = common.concurrency.unwrap_or(DEFAULT_CONCURRENCY);
    let worker = |number: u32| {
        let order = if flags.zipfian {
            KeyOrder::zipfian(count)
        } else if flags.sequential {
            KeyOrder::Sequential { next: number.into(), stride: sessions.into() }
        } else {
            KeyOrder::Uniform
        };
        KvWorker { keys: Keys { count, order }, read_percent, batch, blocks }
    };
    let workers = (0..sessions).map(worker).collect();
    run::run(Plan { cluster, sessions, workers, seed: common.draw_seed() }, common, out).await
}

pub(crate) async fn check(
    args: &CheckArgs,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let (cluster, _) = args.cluster.connect(NAME, environment, MissingDatabase::Fail).await?;
    let mut session = Session::open(cluster.into(), 0, Isolation::ReadCommitted).await?;
    let violation = session.run(&Scan, || {}).await?;
    let verdict = Verdict {
        name: "checksum",
        description: "every value has the checksum of its key and contents",
        violation,
    };
    check::report(&[verdict], out)
}

/// The search for damaged values, which streams the table.
struct Scan;

impl Transaction for Scan {
    type Output = Option<String>;

    async fn attempt(&self, client: &mut Client) -> Result<Option<String>, Error> {
        client.run("SET bytea_output = 'hex'").await?;
        let (mut rows, mut damaged, mut example) = (0_u64, 0_u64, None);
        let visit = |row: Vec<Cell>| {
            rows += 1;
            if !is_intact(&row) {
                damaged += 1;
                example = row.into_iter().next().flatten();
            }
        };
        client.for_each_row("SELECT k, v FROM kv", visit).await?;
        if rows == 0 {
            return Err(Error::UnexpectedData("the table kv is empty".to_owned()));
        }
        Ok(example.map(|key| format!("{damaged} of {rows} do not, such as that of key {key}")))
    }
}

/// The generator of values.
#[derive(Clone, Copy, Debug)]
struct Blocks {
    min_bytes: u32,
    max_bytes: u32,
}

impl Blocks {
    fn new(args: BlockArgs) -> Result<Self, Error> {
        let min_bytes = args.min_block_bytes;
        let max_bytes = args.max_block_bytes.unwrap_or(min_bytes);
        if min_bytes > max_bytes {
            return Err(Error::InvalidFlags(format!(
                "--max-block-bytes is {max_bytes}, but --min-block-bytes is {min_bytes}"
            )));
        }
        Ok(Self { min_bytes, max_bytes })
    }

    /// Returns a random value for `key`, as the text of a `bytea`.
    fn draw(self, key: u64, rng: &mut StdRng) -> String {
        let mut value = vec![0; rng.random_range(self.min_bytes..=self.max_bytes) as usize];
        rng.fill_bytes(&mut value);
        let checksum = checksum(key, &value);
        value.iter_mut().zip(checksum).for_each(|(byte, sum)| *byte = sum);
        format!("\\x{}", hex::encode(value))
    }
}

/// Returns the bytes with which a value begins. A shorter value has only the first of them.
fn checksum(key: u64, value: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&key.to_be_bytes());
    hasher.update(value.get(CHECKSUM_BYTES..).unwrap_or_default());
    hasher.finalize().to_be_bytes()
}

/// Whether a row of the table has a valid checksum.
fn is_intact(row: &[Cell]) -> bool {
    let [Some(key), Some(value)] = row else { return false };
    let value = value.strip_prefix("\\x").and_then(|digits| hex::decode(digits).ok());
    key.parse().ok().zip(value).is_some_and(|(key, value)| {
        !value.is_empty() && value.iter().zip(checksum(key, &value)).all(|(byte, sum)| *byte == sum)
    })
}

/// The initial rows.
struct Pairs {
    keys: u64,
    blocks: Blocks,
    split_keys: Vec<u64>,
}

impl Dataset for Pairs {
    const NAME: &str = NAME;
    const TABLES: &[Table] = &[Table {
        name: "kv",
        create: &["CREATE TABLE kv (k int8 PRIMARY KEY, v bytea NOT NULL)"],
    }];

    fn batches(&self) -> u64 {
        self.keys.div_ceil(load::batch_rows(self.blocks.max_bytes))
    }

    fn batch(&self, number: u64, rng: &mut StdRng) -> Vec<Rows> {
        let mut rows = Rows::new("kv");
        for key in load::part(self.keys, load::batch_rows(self.blocks.max_bytes), number) {
            // COPY needs the value's leading backslash doubled.
            rows.push(format_args!("{key}\t\\{}", self.blocks.draw(key, rng)));
        }
        vec![rows]
    }

    fn split_keys(&self) -> Vec<u64> {
        self.split_keys.clone()
    }
}

/// The generator of keys in `0..count`.
struct Keys {
    count: u64,
    order: KeyOrder,
}

enum KeyOrder {
    Uniform,
    Zipfian(Zipf<f64>),
    /// Each of `stride` workers takes every `stride`th key.
    Sequential {
        next: u64,
        stride: u64,
    },
}

impl KeyOrder {
    fn zipfian(count: u64) -> Self {
        Self::Zipfian(Zipf::new(count as f64, ZIPF_EXPONENT).expect("there is at least one key"))
    }
}

impl Keys {
    #[expect(clippy::cast_possible_truncation, reason = "ranks and remainders are at most `count`")]
    fn draw(&mut self, rng: &mut StdRng) -> u64 {
        match &mut self.order {
            KeyOrder::Uniform => rng.random_range(0..self.count),
            KeyOrder::Zipfian(ranks) => {
                (rng.sample(*ranks) as u128 * SCATTER % u128::from(self.count)) as u64
            }
            KeyOrder::Sequential { next, stride } => {
                let key = *next % self.count;
                *next = key + *stride;
                key
            }
        }
    }
}

struct KvWorker {
    keys: Keys,
    read_percent: u32,
    batch: u32,
    blocks: Blocks,
}

impl Worker for KvWorker {
    const NAME: &str = NAME;
    const OPERATIONS: &[&str] = &[READ, WRITE];
    type Transaction = Operation;

    fn next(&mut self, rng: &mut StdRng) -> Step<Operation> {
        // A statement may write a key only once, and writing in order avoids deadlocks.
        let keys: BTreeSet<u64> = (0..self.batch).map(|_| self.keys.draw(rng)).collect();
        let keys = Vec::from_iter(keys);
        if rng.random_ratio(self.read_percent, 100) {
            return Step::unpaced(READ, Operation::Read(keys));
        }
        let values = keys.iter().map(|key| self.blocks.draw(*key, rng)).collect();
        Step::unpaced(WRITE, Operation::Write(keys, values))
    }
}

enum Operation {
    Read(Vec<u64>),
    Write(Vec<u64>, Vec<String>),
}

impl Transaction for Operation {
    type Output = ();

    async fn attempt(&self, client: &mut Client) -> Result<(), Error> {
        match self {
            Self::Read(keys) => match keys.as_slice() {
                [key] => client.execute(READ_ONE, &[key]).await?,
                keys => client.execute(READ_MANY, &[&array(keys)]).await?,
            },
            Self::Write(keys, values) => match (keys.as_slice(), values.as_slice()) {
                ([key], [value]) => client.execute(WRITE_ONE, &[key, value]).await?,
                _ => client.execute(WRITE_MANY, &[&array(keys), &array(values)]).await?,
            },
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Stream;

    fn rng() -> StdRng {
        Stream::Inputs(0).rng(crdb_testkit::seed())
    }

    /// Returns how often each of 100 keys is among 50,000 draws, in descending order.
    fn frequencies(order: KeyOrder) -> [u32; 100] {
        let (mut keys, mut rng, mut counts) = (Keys { count: 100, order }, rng(), [0; 100]);
        for _ in 0..50_000 {
            counts[usize::try_from(keys.draw(&mut rng)).unwrap()] += 1;
        }
        counts.sort_by(|a, b| b.cmp(a));
        counts
    }

    #[test]
    fn keys_follow_their_distribution() {
        let uniform = frequencies(KeyOrder::Uniform);
        assert!(uniform[0] < 680 && uniform[99] > 340, "{uniform:?}");
        // The first two ranks have 18.9 and 9.5 %, and the last 0.2 %.
        let zipf = frequencies(KeyOrder::zipfian(100));
        assert!(zipf[0].abs_diff(9440) < 600 && zipf[1].abs_diff(4750) < 500, "{zipf:?}");
        assert!(zipf[99] > 0, "{zipf:?}");
    }

    #[test]
    fn sequential_workers_interleave_and_wrap_around() {
        let mut rng = rng();
        let mut draw = |next| {
            let mut keys = Keys { count: 6, order: KeyOrder::Sequential { next, stride: 2 } };
            [(); 4].map(|()| keys.draw(&mut rng))
        };
        assert_eq!([draw(0), draw(1)], [[0, 2, 4, 0], [1, 3, 5, 1]]);
    }

    #[test]
    fn a_value_has_the_given_size_and_fits_only_its_key() {
        let mut rng = rng();
        let intact = |key: &str, value: &str| is_intact(&[Some(key.into()), Some(value.into())]);
        let blocks = Blocks { min_bytes: 1, max_bytes: 6 };
        let values: Vec<String> = (0..300).map(|_| blocks.draw(7, &mut rng)).collect();
        let sizes: BTreeSet<usize> = values.iter().map(|value| value.len() / 2 - 1).collect();
        assert_eq!(Vec::from_iter(sizes), [1, 2, 3, 4, 5, 6]);
        assert!(values.iter().all(|value| intact("7", value)));
        let value = Blocks { min_bytes: 8, max_bytes: 8 }.draw(7, &mut rng);
        assert!(!intact("8", &value) && !intact("7", &format!("{value}00")) && !intact("7", "\\x"));
    }

    #[test]
    fn batches_are_sorted_and_the_mix_is_as_requested() {
        let (keys, mut rng) = (Keys { count: 20, order: KeyOrder::Uniform }, rng());
        let blocks = Blocks { min_bytes: 1, max_bytes: 1 };
        let mut worker = KvWorker { keys, read_percent: 95, batch: 10, blocks };
        let mut writes = 0_u32;
        for _ in 0..10_000 {
            if let Operation::Write(keys, values) = worker.next(&mut rng).transaction {
                assert!(keys.is_sorted_by(|a, b| a < b) && keys.len() == values.len(), "{keys:?}");
                writes += 1;
            }
        }
        assert!(writes.abs_diff(500) < 150, "{writes}");
    }
}
