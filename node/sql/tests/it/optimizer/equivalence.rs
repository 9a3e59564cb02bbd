//! A property test: random queries give the same rows with the optimizer, without it, with
//! row locks, and on PostgreSQL.
#![expect(clippy::print_stdout, reason = "a failed test shows its schema")]

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crdb_sql::{Limits, Session};
use futures::FutureExt as _;

use super::generator::Generator;
use crate::harness::{Cluster, block_on, poll_for, row_texts, rows, run};

const QUERIES_PER_SCHEMA: usize = 50;
/// The time after which the soak gives up a query as written. Few have so many intermediate rows.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// The line that `psql` prints after each result.
const END: &str = "end of result";

/// The rows of a query, sorted unless it orders them.
type Rows = Vec<String>;

fn normalized(mut rows: Rows, is_ordered: bool) -> Rows {
    if !is_ordered {
        rows.sort();
    }
    rows
}

async fn result(
    session: &mut Session,
    (query, is_ordered): &(String, bool),
) -> Result<Rows, String> {
    let result = run(session, query).await.map_err(|error| format!("{error:?}"))?;
    Ok(normalized(row_texts(session, &result), *is_ordered))
}

/// Runs a future, or returns `None` at the time limit.
#[expect(clippy::disallowed_methods, reason = "the time decides only whether a query is compared")]
fn within_time_limit<T>(future: impl Future<Output = T> + Send) -> Option<T> {
    let (mut future, began) = (future.boxed(), Instant::now());
    let polls = std::iter::repeat_with(|| poll_for(&mut future, 10));
    polls.take_while(|it| it.is_some() || began.elapsed() < TIME_LIMIT).flatten().next()
}

/// A temporary PostgreSQL server, which stops when its standard input is closed.
struct Postgres {
    child: Child,
    /// The connection string.
    login: String,
}

impl Postgres {
    fn start() -> Self {
        let script = "echo host=localhost port=$PGPORT user=$PGUSER password=$PGPASSWORD dbname=postgres; cat";
        let mut command = Command::new("pg_virtualenv");
        command.args(["-t", "sh", "-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("PostgreSQL: apt-get install postgresql");
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        let login = lines.find(|line| line.starts_with("host=")).expect("a running server");
        Self { child, login }
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.child.wait().ok();
    }
}

/// Returns `None` if PostgreSQL's planner fails on one of the queries, which is a fault of its own.
fn postgres_results(
    server: &Postgres,
    schema: &[String],
    queries: &[(String, bool)],
) -> Option<Vec<Rows>> {
    let mut psql = Command::new("psql");
    psql.arg(&server.login);
    psql.args(["-XAtq", "-F ", "-Pnull=NULL", "-vON_ERROR_STOP=1", "-cBEGIN", "-cSET jit = off"]);
    psql.args(schema.iter().map(|it| format!("-c{it}")));
    psql.args(queries.iter().flat_map(|(it, _)| [format!("-c{it}"), format!("-c\\echo {END}")]));
    let output = psql.output().expect("psql");
    let errors = String::from_utf8_lossy(&output.stderr);
    if errors.contains("ERROR:  failed to build any") {
        println!("not compared with PostgreSQL: {errors}");
        return None;
    }
    assert!(output.status.success(), "{errors}");
    let text = String::from_utf8(output.stdout).unwrap();
    let results = text.split(END).map(|rows| rows.trim().lines().map(str::to_owned).collect());
    Some(
        results.zip(queries).map(|(rows, (_, is_ordered))| normalized(rows, *is_ordered)).collect(),
    )
}

/// Checks the queries of one schema, and returns the number that were compared.
fn check(seed: u64, postgres: Option<&Postgres>) -> usize {
    let mut generator = Generator::new(seed);
    let spill_bytes = 1 << (seed % 32);
    let cluster = Cluster::with_changed_limits(1, seed, |limits| Limits { spill_bytes, ..limits });
    cluster.set_regions(&["eu", "us"]);
    let (mut on, mut off) = (cluster.session(0), cluster.session(0));
    let dialect = generator.pick(&["postgresql", "cockroachdb"]);
    let settings =
        format!("SET dialect = {}", if postgres.is_some() { "postgresql" } else { dialect });
    let (common, own) = generator.schema();
    let schema = [common.as_slice(), &own].concat();
    for statement in std::iter::once(&settings).chain(&schema) {
        block_on(rows(&mut on, statement));
    }
    block_on(rows(&mut off, &format!("{settings}; SET enable_optimizer = off")));
    let queries: Vec<_> = (0..QUERIES_PER_SCHEMA).map(|_| generator.query()).collect();
    let mut postgres = match postgres.map(|it| postgres_results(it, &common, &queries)) {
        Some(None) => return 0,
        results => results.flatten().map(Vec::into_iter),
    };
    let lock = generator.pick(&["FOR UPDATE", "FOR SHARE NOWAIT", "FOR SHARE SKIP LOCKED"]);
    for (compared, query) in queries.iter().enumerate() {
        let as_written = match postgres {
            Some(_) => within_time_limit(result(&mut off, query)),
            None => Some(block_on(result(&mut off, query))),
        };
        let Some(as_written) = as_written else {
            println!("given up with CRDB_SEED={seed}: {}", query.0);
            return compared;
        };
        let optimized = block_on(result(&mut on, query));
        let expected =
            postgres.as_mut().map_or_else(|| as_written.clone(), |it| Ok(it.next().unwrap()));
        if optimized.is_err() || optimized != expected || as_written != expected {
            println!("CRDB_SEED={seed}\n{settings};\n{};\n{};", schema.join(";\n"), query.0);
            assert_eq!(optimized, expected, "with the optimizer");
            assert_eq!(as_written, expected, "without the optimizer");
            optimized.unwrap();
        }
        let locking = (format!("{} {lock}", query.0), query.1);
        let locked = block_on(result(&mut on, &locking));
        if locked != expected && !locked.as_ref().is_err_and(|it| it.contains("not allowed")) {
            println!("CRDB_SEED={seed}\n{settings};\n{};\n{};", schema.join(";\n"), locking.0);
            assert_eq!(locked, expected, "with locks");
        }
    }
    queries.len()
}

fn check_queries(count: usize, postgres: Option<&Postgres>) {
    let (mut seed, mut compared, mut skipped) = (crdb_testkit::seed(), 0, 0);
    while compared < count {
        let checked = check(seed, postgres);
        (compared, skipped) = (compared + checked, skipped + QUERIES_PER_SCHEMA - checked);
        assert!(skipped <= count / 100, "{skipped} queries were not compared");
        seed = seed.wrapping_add(1);
    }
}

#[test]
fn the_optimizer_changes_no_result() {
    check_queries(400, None);
}

#[test]
#[ignore = "needs PostgreSQL: cargo xtask soak queries"]
fn results_equal_those_of_postgresql() {
    check_queries(100_000, Some(&Postgres::start()));
}
