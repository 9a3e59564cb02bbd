//! A property test: the spans of random conditions hold the rows that a full scan finds, for keys
//! of several types, in either direction, and across partitions.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::harness::{Cluster, block_on, rows};

const QUERIES_PER_SCHEMA: usize = 150;

/// A column's name, type and values.
type Column = (&'static str, &'static str, &'static [&'static str]);

/// Control characters sort before the padding of a `char(n)`.
const COLUMNS: &[Column] = &[
    ("i", "int", &["-1", "0", "1", "2", "3", "4"]),
    ("c", "char(3)", &["''", "'a'", "'a '", "E'a\\t'", "E'a\\tb'", "'a b'", "'a!'", "'ab'", "'é'"]),
    ("s", "text", &["''", "'a'", "'a '", "E'a\\n'", "'ab'", "'b'"]),
    ("n", "numeric", &["-1.5", "0", "0.00", "1", "1.0", "10"]),
    ("t", "timestamptz", &["'-infinity'", "'2020-01-01'", "'2020-01-01 01:00+01'", "'2020-06-01'"]),
];

struct Generator {
    rng: StdRng,
    /// The columns of the index.
    key: [Column; 2],
}

impl Generator {
    fn pick(&mut self, options: &[&'static str]) -> &'static str {
        options.choose(&mut self.rng).unwrap()
    }

    fn value(&mut self, column: Column) -> &'static str {
        if self.rng.random_ratio(1, 10) { "NULL" } else { self.pick(column.2) }
    }

    fn test(&mut self, column: Column) -> String {
        let (name, a, b) = (column.0, self.value(column), self.value(column));
        match self.rng.random_range(0..10) {
            0 => format!("{name} IS {} NULL", self.pick(&["", "", "NOT"])),
            9 => format!("NOT ({name} IS NULL)"),
            1 => format!("{name} IN ({a}, {b})"),
            2 => format!("{name} BETWEEN {a} AND {b}"),
            3..6 => format!("{name} {} {a}", self.pick(&["<", "<=", ">", ">="])),
            _ => format!("{name} = {a}"),
        }
    }

    /// Draws conditions on the key columns from `first` on, and sometimes one on the primary key.
    fn branch(&mut self, first: usize) -> String {
        let key = self.key.into_iter().skip(first).take(self.rng.random_range(1..=2));
        let mut tests = Vec::from_iter(key.map(|it| self.test(it)));
        if self.rng.random_ratio(1, 4) {
            let op = self.pick(&["=", "=", ">", "<>"]);
            tests.push(format!("id {op} {}", self.rng.random_range(0..120)));
        }
        tests.join(" AND ")
    }

    fn condition(&mut self) -> String {
        let [first, last] = self.key;
        let (a, b) = (first.0, last.0);
        let count = if self.rng.random_ratio(1, 20) { 70 } else { self.rng.random_range(1..5) };
        let mut or = |first| Vec::from_iter((0..count).map(|_| self.branch(first))).join(" OR ");
        let (whole, rest) = (or(0), or(1));
        match self.rng.random_range(0..7) {
            0 => format!("{} AND ({rest})", self.test(first)),
            1 => format!("{} AND ({whole})", self.branch(0)),
            2 => format!("{} AND ({whole})", self.test(last)),
            3 => {
                let op = self.pick(&["<", "<=", ">", ">="]);
                format!("({a}, {b}) {op} ({}, {})", self.value(first), self.value(last))
            }
            4 => {
                let row = |_| format!("({}, {})", self.value(first), self.value(last));
                format!("({a}, {b}) IN ({})", Vec::from_iter((0..count).map(row)).join(", "))
            }
            _ => whole,
        }
    }

    fn order(&mut self) -> String {
        let key = self.key.into_iter().skip(self.rng.random_range(0..=2));
        let direction = self.pick(&["", "DESC"]);
        let keys =
            key.map(|it| format!("{} {direction} {}, ", it.0, self.pick(&["", "", "NULLS FIRST"])));
        let keys = String::from_iter(keys);
        format!("ORDER BY {keys} id {direction} {}", self.pick(&["", "LIMIT 1", "LIMIT 7"]))
    }

    fn schema(&mut self) -> String {
        let columns = COLUMNS.iter().map(|(name, ty, _)| format!("{name} {ty}, "));
        let key = self.key.into_iter();
        let key = key.map(|it| format!("{} {}", it.0, self.pick(&["", "", "DESC"])));
        let key = Vec::from_iter(key).join(", ");
        let rows = (0..120).map(|id| {
            let values = Vec::from_iter(COLUMNS.iter().map(|it| self.value(*it)));
            format!("({}, {id}, {})", values.join(", "), id % 3)
        });
        let rows = Vec::from_iter(rows).join(", ");
        let partitioning = self.pick(&[
            "PRIMARY KEY (id))",
            "PRIMARY KEY (p, id))
             PARTITION BY LIST (p) (PARTITION x VALUES IN (0, 2), PARTITION y VALUES IN (1))",
        ]);
        format!(
            "CREATE TABLE t ({} id int, p int, {partitioning}; INSERT INTO t VALUES {rows};
             CREATE {} INDEX by_key ON t ({key} {}; {}",
            String::from_iter(columns),
            self.pick(&["", "UNIQUE"]),
            self.pick(&[", id)", ", id) INCLUDE (i, c, s, n, t)"]),
            self.pick(&["SELECT 1", "ANALYZE t"]),
        )
    }
}

/// Checks the queries of one schema, and returns the number that had rows and spans from an OR.
fn check(seed: u64) -> usize {
    let mut rng = StdRng::seed_from_u64(seed);
    let key = COLUMNS.sample_array(&mut rng).unwrap();
    let mut generator = Generator { rng, key };
    let cluster = Cluster::of_seed(1, seed).upgraded();
    cluster.set_regions(&["eu", "us"]);
    let (mut on, mut off) = (cluster.session(0), cluster.session(0));
    let settings = format!("SET dialect = {}", generator.pick(&["postgresql", "cockroachdb"]));
    let schema = generator.schema();
    block_on(rows(&mut on, &format!("{settings}; {schema}")));
    block_on(rows(&mut off, &format!("{settings}; SET enable_optimizer = off")));
    let mut with_branches = 0;
    for _ in 0..QUERIES_PER_SCHEMA {
        let (hint, condition) = (generator.pick(&["", "@by_key"]), generator.condition());
        let query = match generator.pick(&["", "", "", "FOR UPDATE", "count"]) {
            "count" => format!("SELECT count(*), sum(id) FROM t{hint} WHERE {condition}"),
            lock => {
                format!("SELECT id FROM t{hint} WHERE {condition} {} {lock}", generator.order())
            }
        };
        let expected = block_on(rows(&mut off, &query));
        let found = block_on(rows(&mut on, &query));
        assert_eq!(found, expected, "CRDB_SEED={seed}\n{settings}; {schema};\n{query}");
        let plan = block_on(rows(&mut on, &format!("EXPLAIN {query}"))).concat();
        with_branches += usize::from(plan.contains("for an OR") && !found.is_empty());
    }
    with_branches
}

fn check_schemas(count: u64) {
    let seed = crdb_testkit::seed();
    let with_branches: usize = (0..count).map(|nth| check(seed.wrapping_add(nth))).sum();
    assert!(with_branches > 0, "no query had spans from an OR");
}

#[test]
fn spans_hold_the_rows_of_a_full_scan() {
    check_schemas(4);
}

#[test]
#[ignore = "takes minutes: cargo xtask soak queries"]
fn spans_hold_the_rows_of_a_full_scan_on_many_schemas() {
    check_schemas(100);
}
