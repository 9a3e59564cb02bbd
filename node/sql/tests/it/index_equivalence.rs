//! A property test: statements give the same results on a table with indexes as on one without.
#![expect(clippy::print_stdout, reason = "a failed test shows its indexes")]

use crdb_sql::Session;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::harness::{Cluster, block_on, row_texts, rows, run};

const COLUMNS: &str = "id INT, r INT NOT NULL, a INT, b INT NOT NULL, s TEXT, d NUMERIC, f BOOL";
const KEYS: &[&str] = &["id", "id DESC", "r, id"];
const PARTITIONS: &[&str] = &[
    "",
    "",
    "PARTITION BY LIST (r) (PARTITION x VALUES IN (0, 2), PARTITION y VALUES IN (1))",
    "PARTITION BY RANGE (r) (PARTITION x VALUES FROM (1) TO (2), PARTITION y VALUES FROM (2) TO (MAXVALUE))",
];
const KEY_PARTS: &[&str] = &["a", "b", "s", "d", "f", "r", "(a + b)", "lower(s)"];
const PREDICATES: &[&str] = &["f", "NOT f", "a IS NOT NULL", "b > 2", "b IN (1, 2)", "a = 1 OR f"];
const ORDERED: &[&str] = &["a", "b", "s", "d", "r", "id"];

struct Generator(StdRng);

impl Generator {
    fn pick(&mut self, options: &[&'static str]) -> &'static str {
        options.choose(&mut self.0).unwrap()
    }

    fn list(
        &mut self,
        most: usize,
        separator: &str,
        mut item: impl FnMut(&mut Self) -> String,
    ) -> String {
        (0..self.0.random_range(1..=most)).map(|_| item(self)).collect::<Vec<_>>().join(separator)
    }

    fn value(&mut self, of: &str) -> String {
        match of {
            "a" | "s" | "d" | "f" if self.0.random_ratio(1, 6) => "NULL".to_owned(),
            "s" | "lower(s)" => {
                self.pick(&["''", "'a'", "'A'", "'ab'", "'ac'", "'b'", "'a%'"]).to_owned()
            }
            "d" => self.pick(&["1.0", "1.00", "-2.5", "0", "7"]).to_owned(),
            "f" => self.pick(&["true", "false"]).to_owned(),
            "r" => self.0.random_range(0..3).to_string(),
            "id" => self.0.random_range(0..150).to_string(),
            _ => self.0.random_range(0..6).to_string(),
        }
    }

    fn index(&mut self, name: &str) -> String {
        let key = self.list(3, ", ", |it| {
            format!("{} {}", it.pick(KEY_PARTS), it.pick(&["ASC", "ASC", "DESC"]))
        });
        let (unique, last) =
            if self.0.random_ratio(1, 4) { ("UNIQUE", ", id, r") } else { ("", "") };
        let stored = self.pick(&["", "", "INCLUDE (s)", "INCLUDE (a, b, d)"]);
        let predicate = if self.0.random_ratio(1, 4) {
            format!("WHERE {}", self.pick(PREDICATES))
        } else {
            String::new()
        };
        format!("CREATE {unique} INDEX {name} ON indexed ({key}{last}) {stored} {predicate}")
    }

    fn condition(&mut self, depth: u32) -> String {
        let part = if self.0.random_ratio(1, 8) { "id" } else { self.pick(KEY_PARTS) };
        match self.0.random_range(0..12) {
            0 | 1 if depth > 0 => {
                format!("({})", self.list(3, " OR ", |it| it.condition(depth - 1)))
            }
            2 => format!("{part} IS {} NULL", self.pick(&["", "NOT"])),
            3 => format!("{part} IN ({})", self.list(3, ", ", |it| it.value(part))),
            4 => format!("({})", self.pick(PREDICATES)),
            5 => format!("s LIKE {}", self.pick(&["'a%'", "'a_'", "'%b'", "'a\\%'", "'b'"])),
            6..9 => {
                format!("{part} {} {}", self.pick(&["<", "<=", ">", ">=", "<>"]), self.value(part))
            }
            _ => format!("{part} = {}", self.value(part)),
        }
    }

    fn filter(&mut self) -> String {
        self.list(3, " AND ", |it| it.condition(2))
    }

    /// Draws a query on the table `{t}`, and says whether its order is fully determined.
    fn query(&mut self) -> (String, bool) {
        let (filter, column, other) =
            (self.filter(), self.pick(ORDERED), self.pick(&["a", "b", "id"]));
        match self.0.random_range(0..10) {
            0 => (format!("SELECT count(*) FROM {{t}} WHERE {filter}"), true),
            1 => (format!("SELECT min({other}), max({other}) FROM {{t}} WHERE {filter}"), true),
            2 => (
                format!("SELECT {other}, count(*) FROM {{t}} WHERE {filter} GROUP BY {other}"),
                false,
            ),
            3 | 4 => {
                let direction = self.pick(&["", "DESC", "NULLS LAST", "DESC NULLS FIRST"]);
                let (tie, limit) = (
                    self.pick(&["id, r", "r, id", "id DESC, r DESC"]),
                    self.pick(&["", "LIMIT 3", "LIMIT 2 OFFSET 1", "LIMIT 2 FOR UPDATE"]),
                );
                (
                    format!(
                        "SELECT id, {column} FROM {{t}} WHERE {filter} ORDER BY {column} {direction}, {tie} {limit}"
                    ),
                    true,
                )
            }
            5 => {
                let (join, key) = (self.pick(&["JOIN", "LEFT JOIN"]), self.pick(&["a", "b", "id"]));
                let small = format!("(SELECT id AS k, {other} AS v FROM {{t}} WHERE id < 4) x");
                (
                    format!("SELECT k, id, s FROM {small} {join} {{t}} ON {key} = v AND {filter}"),
                    false,
                )
            }
            6 => {
                let (id, key) = (self.value("id"), self.pick(&["a", "b", "id"]));
                (
                    format!(
                        "SELECT x.id, y.id, z.d FROM {{t}} x, {{t}} y, {{t}} z WHERE x.{key} = y.b AND y.id = z.{other} AND z.id = {id} AND x.id < y.id"
                    ),
                    false,
                )
            }
            7 => (
                format!(
                    "SELECT id, (SELECT count(*) FROM {{t}} WHERE {other} = o.b AND {filter}) FROM {{t}} o WHERE id < 9"
                ),
                false,
            ),
            _ => (
                format!(
                    "SELECT {} FROM {{t}} WHERE {filter}",
                    self.pick(&["*", "id", "id, a", "d, b"])
                ),
                false,
            ),
        }
    }

    fn write(&mut self) -> String {
        let row = |it: &mut Self| {
            format!("({})", ["id", "r", "a", "b", "s", "d", "f"].map(|of| it.value(of)).join(", "))
        };
        let (filter, column) = (self.filter(), self.pick(&["a", "b", "s", "d", "f", "r"]));
        match self.0.random_range(0..7) {
            0 => format!("DELETE FROM {{t}} WHERE {filter} AND id % 3 = 0"),
            1 => format!("UPDATE {{t}} SET b = (b + 1) % 6, a = b WHERE {filter}"),
            2 => format!("UPDATE {{t}} SET {column} = {} WHERE {filter}", self.value(column)),
            3 => format!("UPDATE {{t}} SET id = 149 - id WHERE {filter}"),
            4 => format!("UPSERT INTO {{t}} VALUES {}", row(self)),
            _ => format!(
                "INSERT INTO {{t}} VALUES {} ON CONFLICT DO NOTHING",
                self.list(30, ", ", row)
            ),
        }
    }
}

/// Returns the tag and rows of a statement on `table`, or the code of its error.
fn outcome(
    session: &mut Session,
    (sql, is_ordered): (&str, bool),
    table: &str,
) -> Result<Vec<String>, &'static str> {
    let result =
        block_on(run(session, &sql.replace("{t}", table))).map_err(|error| error.code.as_str())?;
    let mut rows = row_texts(session, &result);
    if !is_ordered {
        rows.sort();
    }
    rows.push(result.tag);
    Ok(rows)
}

/// Runs one history, and returns the number of its queries that used a secondary index.
fn check(seed: u64) -> usize {
    let (cluster, mut draw) =
        (Cluster::of_seed(1, seed).upgraded(), Generator(StdRng::seed_from_u64(seed)));
    let session = &mut cluster.session(0);
    let (key, partitions) = (draw.pick(KEYS), draw.pick(PARTITIONS));
    block_on(rows(
        session,
        &format!(
            "CREATE TABLE plain ({COLUMNS}, PRIMARY KEY ({key})); CREATE TABLE indexed ({COLUMNS}, PRIMARY KEY ({key})) {partitions}; SET dialect = {}",
            draw.pick(&["cockroachdb", "postgresql"])
        ),
    ));
    let (mut indexes, mut used) = (Vec::new(), 0);
    for step in 0..120 {
        if step % 10 == 5 && indexes.len() < 5 {
            indexes.push(format!("i{step}"));
            let create = draw.index(&format!("i{step}"));
            println!("seed {seed}: {create}");
            block_on(rows(session, &create));
        }
        if step == 80 {
            block_on(rows(session, "ANALYZE indexed"));
        }
        let is_write = step < 8 || step % 4 == 0;
        let (sql, is_ordered) = if is_write { (draw.write(), false) } else { draw.query() };
        let plan = block_on(rows(session, &format!("EXPLAIN {}", sql.replace("{t}", "indexed"))));
        println!("{sql}\n{}", plan.join("\n"));
        let statement = (sql.as_str(), is_ordered);
        let expected = outcome(session, statement, "plain");
        assert!(is_write || expected.is_ok(), "seed {seed}: {sql}: {expected:?}");
        assert_eq!(
            outcome(session, statement, "indexed"),
            expected,
            "seed {seed}, key {key} {partitions}: {sql}"
        );
        for index in indexes.iter().filter(|_| !is_write) {
            let hinted = outcome(session, statement, &format!("indexed@{index}"));
            // A partial index is refused unless the query implies its predicate.
            assert!(
                hinted == expected || hinted == Err("42809"),
                "seed {seed}, {index}: {sql}: {hinted:?} for {expected:?}"
            );
        }
        for index in indexes.iter().filter(|_| is_write) {
            for predicate in PREDICATES.iter().chain(&["true"]).rev() {
                let all = (&*format!("SELECT * FROM {{t}} WHERE {predicate}"), false);
                let indexed = outcome(session, all, &format!("indexed@{index}"));
                if indexed.is_ok() {
                    assert_eq!(indexed, outcome(session, all, "plain"), "seed {seed}, {index}");
                    break;
                }
            }
        }

        used += usize::from(
            plan.iter().any(|line| indexes.iter().any(|index| line.contains(&format!("@{index}")))),
        );
    }
    used
}

#[test]
fn statements_give_the_same_results_with_and_without_indexes() {
    let first = crdb_testkit::seed();
    let seeds = std::env::var("CRDB_INDEX_SEEDS").map_or(6, |count| count.parse().unwrap());
    let used: usize = (0..seeds).map(|nth| check(first.wrapping_add(nth))).sum();
    println!("{used} statements used an index");
    assert!(used > 30, "only {used} statements used an index");
}
