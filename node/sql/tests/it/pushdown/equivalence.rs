//! A differential test: random statements give the same results with and without pushdown.
#![expect(clippy::print_stdout, reason = "a failed test shows its limits and its table")]

use crdb_sql::Limits;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::fixture::Fixture;
use crate::harness::{block_on, row_texts, run};

const ROWS: u32 = 90;
const COLUMNS: &str = "id INT, r INT NOT NULL, dropped TEXT, a INT4, b INT NOT NULL, s TEXT, \
                       d NUMERIC, f BOOL, x FLOAT8, j JSONB, e mood, c CHAR(3), day DATE";
const KEYS: &[&str] = &["id", "id DESC", "r, id", "r DESC, id", "r, d, id", "r, e DESC, id"];
const PARTITIONS: &[&str] = &["", "", "", " PARTITION BY LIST (r) (PARTITION x VALUES IN (0, 2))"];
const INDEXES: &[&str] = &[
    "INDEX i ON t (b) INCLUDE (a, s, d, f, x, j, e, c, day, added)",
    "UNIQUE INDEX i ON t (s DESC, r, id) INCLUDE (a, b, d, f, x, j, e, c, day, added)",
    "INDEX i ON t ((a + b), d) INCLUDE (a, b, s, f, x, j, e, c, day, added)",
    "INDEX i ON t (a, b)",
];
const CONDITIONS: &[&str] = &[
    "f",
    "f IS NOT TRUE",
    "a IS NULL",
    "a IS DISTINCT FROM b",
    "a + b > ?",
    "-a < ~b",
    "b % 2 = 0",
    "b >= ?",
    "r = 1",
    "r IN (0, 2)",
    "id < ?0",
    "id BETWEEN ? AND ?9",
    "a NOT IN (1, ?, b)",
    "a = ANY (ARRAY[?, ?, NULL])",
    "b < (SELECT ? + 0)",
    "s LIKE 'a%'",
    "s LIKE '%b%'",
    "s LIKE '%#?%' ESCAPE '#'",
    "s NOT ILIKE '_B%'",
    "s || 'x' > 'ab'",
    "length(s) > 1",
    "substr(upper(s), 1, 1) = 'A'",
    "c = 'a'",
    "d * 2 >= a",
    "round(d) = ?",
    "x < ?",
    "j->>'k' = '?'",
    "j @> '{\"k\": 1}'",
    "e > 'sad'",
    "added = 7",
    "coalesce(a, added) > ?",
    "CASE WHEN b = 0 THEN true ELSE 6 / b > ? END",
    "day < current_date - ?",
    "greatest(a, b)::TEXT = '?'",
    // The gateway evaluates these.
    "s ~ '^a'",
    "md5(s) < '8'",
    "b IN (SELECT generate_series(1, ?))",
];
/// Conditions and aggregates that fail on some rows.
const FAILING: &[&str] = &["10 / (id - ?0) > 0", "(id = ?0)::INT4 + 2147483647::INT4 > 0"];
const FAILING_AGGREGATES: &[&str] = &["sum(10 / (id - ?0))", "count(*) FILTER (WHERE 1 / b > 0)"];
const GROUPS: &[&str] = &["r", "a", "s", "e", "id", "b % 3", "length(s)", "f, c", "r, added", "j"];
const AGGREGATES: &[&str] = &[
    "count(*)",
    "count(a)",
    "sum(a)",
    "sum(b * 1000000000000000000)",
    "sum(d)",
    "avg(b)",
    "avg(d)",
    "min(s)",
    "max(day)",
    "min(e)",
    "max(x)",
    "bool_and(f)",
    "bool_or(a > ?)",
    "bit_or(b)",
    "bit_and(a)",
    "stddev(b)",
    "var_pop(d)",
    "sum(b) FILTER (WHERE f)",
    "count(DISTINCT a)",
    "sum(DISTINCT b) FILTER (WHERE a > ?)",
    "string_agg(DISTINCT s, ',')",
    // The gateway computes these.
    "sum(x)",
    "array_agg(id)",
];

struct Generator(StdRng);

impl Generator {
    /// Picks an option, with a random digit for each `?`.
    fn pick(&mut self, options: &[&str]) -> String {
        let option = options.choose(&mut self.0).unwrap();
        let digit = |c| if c == '?' { self.0.random_range('0'..'6') } else { c };
        option.chars().map(digit).collect()
    }

    fn list(&mut self, most: usize, separator: &str, options: &[&str]) -> String {
        let count = self.0.random_range(1..=most);
        (0..count).map(|_| self.pick(options)).collect::<Vec<_>>().join(separator)
    }

    fn row(&mut self, id: u32) -> String {
        let columns: [&[&str]; 11] = [
            &["0", "1", "2"],
            &["?", "?", "NULL"],
            &["?"],
            &["''", "'a'", "'Ab'", "'ab?'", "'é'", "NULL"],
            &["?", "?.5", "-?.25"],
            &["true", "false", "NULL"],
            &["0.?", "1e?", "NULL"],
            &["'{\"k\": ?}'", "'[]'", "NULL"],
            &["'sad'", "'ok'", "'glad'"],
            &["'a'", "'b'", "NULL"],
            &["'2023-12-2?'", "'2023-12-30'", "NULL"],
        ];
        format!("({id}, {})", columns.map(|options| self.pick(options)).join(", "))
    }

    fn insert(&mut self, ids: std::ops::Range<u32>) -> String {
        let rows: Vec<String> = ids.map(|id| self.row(id)).collect();
        format!("INSERT INTO t (id, r, a, b, s, d, f, x, j, e, c, day) VALUES {}", rows.join(", "))
    }

    /// Returns the statements that create a table with several ranges, and with rows from before
    /// and after changes of its columns.
    fn table(&mut self) -> Vec<String> {
        let key = self.pick(KEYS);
        let by_region = key.starts_with('r');
        let partitions = if by_region { self.pick(PARTITIONS) } else { String::new() };
        let splits = if by_region { "(1), (2)" } else { "(?), (1?), (3?), (3?), (6?)" };
        vec![
            "CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')".to_owned(),
            format!("CREATE TABLE t ({COLUMNS}, PRIMARY KEY ({key})){partitions}"),
            self.insert(0..ROWS / 2),
            "ALTER TABLE t ADD COLUMN added INT DEFAULT 7".to_owned(),
            "ALTER TABLE t DROP COLUMN dropped".to_owned(),
            self.insert(ROWS / 2..ROWS),
            "UPDATE t SET added = a WHERE id % 4 = 0".to_owned(),
            format!("CREATE {}", self.pick(INDEXES)),
            format!("ALTER TABLE t SPLIT AT VALUES {}", self.pick(&[splits])),
        ]
    }

    fn condition(&mut self) -> String {
        let any = |this: &mut Self| format!("({})", this.list(2, " OR ", CONDITIONS));
        match self.0.random_range(0..8) {
            0 => "true".to_owned(),
            1 | 2 => format!("{} AND {}", any(self), any(self)),
            3 => format!("NOT {}", any(self)),
            _ => any(self),
        }
    }

    /// Returns a statement, and whether the order of its rows must be the same in both runs.
    fn statement(&mut self) -> (String, bool) {
        let (from, condition) = (self.pick(&["t", "t", "t@i"]), self.condition());
        let columns = self.list(3, ", ", &["id", "*", "s", "added", "d", "a + b", "e"]);
        let aggregates = self.list(3, ", ", AGGREGATES);
        let rest = format!("FROM {from} WHERE {condition}");
        match self.0.random_range(0..12) {
            0 | 1 => (format!("SELECT {columns} {rest}"), true),
            2 | 3 => {
                let order = self.pick(&["", "ORDER BY id DESC", "ORDER BY r DESC, id DESC"]);
                let limit = self.pick(&["LIMIT ?", "LIMIT 1?", "LIMIT ? OFFSET ?"]);
                (format!("SELECT id, a {rest} {order} {limit}"), true)
            }
            4 | 5 => (format!("SELECT {aggregates} {rest}"), true),
            6..=8 => {
                let groups = self.pick(GROUPS);
                (format!("SELECT {groups}, {aggregates} {rest} GROUP BY {groups}"), false)
            }
            9 => (format!("SELECT id {rest} FOR UPDATE"), true),
            10 => (format!("SELECT {columns} FROM {from} WHERE {}", self.pick(FAILING)), true),
            _ => (format!("SELECT r, {} {rest} GROUP BY r", self.pick(FAILING_AGGREGATES)), false),
        }
    }

    fn write(&mut self, step: u32) -> String {
        let (id, value) = (self.pick(&["?", "??", "8?"]), self.pick(&["?"]));
        match self.0.random_range(0..3) {
            0 => self.insert(ROWS + step..ROWS + step + 1),
            1 => format!("DELETE FROM t WHERE id = {id}"),
            _ => format!("UPDATE t SET b = {value}, f = NOT f WHERE id % 30 = {id}"),
        }
    }
}

/// Runs a statement, and returns its rows or the code of its error.
fn outcome(fixture: &mut Fixture, sql: &str, is_ordered: bool) -> Result<Vec<String>, String> {
    fixture.rows("SAVEPOINT before");
    let result = block_on(run(&mut fixture.session, sql));
    fixture.rows("ROLLBACK TO before; RELEASE before");
    let mut rows = row_texts(&fixture.session, &result.map_err(|error| error.code.to_string())?);
    if !is_ordered {
        rows.sort();
    }
    Ok(rows)
}

/// Compares the statements of one seed. Returns the number of responses from programs.
fn compare(seed: u64) -> usize {
    let mut generator = Generator(StdRng::seed_from_u64(seed));
    let mut below = |below: u64| generator.0.random_range(0..below);
    let Limits { memory_bytes, range_max_bytes_min, pushdown_bytes, .. } = Limits::default();
    let mut sql = Limits { memory_bytes, range_max_bytes_min, ..Limits::draw(&mut below) };
    sql.pushdown_bytes = if below(4) == 0 { 100 } else { pushdown_bytes };
    sql.spill_bytes = 1 << below(18);
    let (kv, storage) = (crdb_kv::Limits::draw(&mut below), crdb_storage::Limits::draw(&mut below));
    println!(
        "seed {seed}: sql {}, kv {}, storage {}",
        sql.changed(),
        kv.changed(),
        storage.changed()
    );
    let mut fixture = Fixture::new((sql, kv, storage));
    for statement in generator.table() {
        println!("{statement:.250}");
        fixture.rows(&statement);
    }
    fixture.rows("BEGIN");
    let mut programs = 0;
    for step in 0..40 {
        // The later statements read buffered writes or, with a small buffer, their own intents.
        if step >= 25 && step % 3 == 0 {
            fixture.rows(&generator.write(step));
        }
        let (statement, is_ordered) = generator.statement();
        let [unpushed, pushed] = ["off", "on"].map(|setting| {
            fixture.trace(&format!("SET enable_scan_pushdown = {setting}"));
            let outcome = outcome(&mut fixture, &statement, is_ordered);
            let pages = fixture.take_rounds().concat();
            (outcome, pages.iter().filter(|(_, page)| page.program.is_some()).count())
        });
        assert_eq!(pushed.0, unpushed.0, "seed {seed}: {statement}");
        assert!(!pushed.0.is_err_and(|code| !code.starts_with("22")), "seed {seed}: {statement}");
        assert_eq!(unpushed.1, 0, "seed {seed}: {statement}");
        programs += pushed.1;
    }
    programs
}

#[test]
fn statements_give_the_same_results_with_and_without_pushdown() {
    let seeds = std::env::var("CRDB_PUSHDOWN_SEEDS").map_or(6, |seeds| seeds.parse().unwrap());
    let first = crdb_testkit::seed();
    let programs: usize = (0..seeds).map(|nth| compare(first.wrapping_add(nth))).sum();
    assert!(programs > 0, "nothing was pushed down");
}
