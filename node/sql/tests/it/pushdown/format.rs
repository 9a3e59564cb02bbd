//! Tests of the wire format of programs: it is frozen, and damage to it is never a panic.

use std::fmt::Write as _;

use bytes::Bytes;
use crdb_proto::kv::{ScanRequest, ScanResponse};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::fixture::Fixture;

const TABLE: &str = "
    CREATE TABLE t (p TEXT, k INT, n INT4, d NUMERIC, j JSONB, PRIMARY KEY (p, k DESC));
    INSERT INTO t SELECT 'a', k, k % 2, k * 1.5, '{\"k\": 1}' FROM generate_series(1, 6) AS s(k);
    ALTER TABLE t ADD COLUMN added INT DEFAULT 7";

/// Queries that together use each kind of expression and each field of a program and its output.
const QUERIES: &[&str] = &[
    "SELECT d FROM t WHERE p LIKE '%a' AND (k + added > 10 OR NOT n IN (1, length(p)))",
    "SELECT k FROM t WHERE CASE WHEN j IS NULL THEN false ELSE coalesce(n, 1)::NUMERIC < d END",
    "SELECT k FROM t WHERE (n = 0) IS NOT FALSE AND (j->>'k' IS DISTINCT FROM '2') IS TRUE",
    "SELECT k FROM t WHERE k * 2 <> ALL (ARRAY[4, 6]) AND 1 / (k - 1) >= 0 LIMIT 3",
    "SELECT count(*), sum(k), avg(d), var_pop(k), min(p) FILTER (WHERE k > 2) FROM t GROUP BY n",
    "SELECT count(DISTINCT n), bit_or(k) FROM t",
];

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn only_scan(fixture: &mut Fixture, sql: &str) -> (ScanRequest, ScanResponse) {
    let [scan] = fixture.trace(sql).1.concat().try_into().unwrap();
    scan
}

#[test]
fn programs_and_their_results_are_frozen() {
    let mut fixture = Fixture::new(Default::default());
    fixture.rows(TABLE);
    let mut found = String::new();
    for sql in QUERIES {
        let (scan, page) = only_scan(&mut fixture, sql);
        let values: Vec<String> = page.rows.iter().map(|row| hex(&row.value)).collect();
        let (program, output) = (hex(&scan.program), hex(&page.program.unwrap().output));
        let values = values.join(" ");
        writeln!(found, "{sql}\nprogram = {program}\nrows = {values}\noutput = [{output}]")
            .unwrap();
    }
    let frozen = concat!(env!("CARGO_MANIFEST_DIR"), "/../../compat/programs/0.1-10.txt");
    assert!(
        found == std::fs::read_to_string(frozen).unwrap(),
        "Nodes of version 0.1-10 exchange the frozen programs and results, which are now:\n{found}"
    );
}

#[test]
fn a_damaged_program_is_refused_or_runs_to_its_end() {
    let mut fixture = Fixture::new(Default::default());
    fixture.rows(TABLE);
    let stored = only_scan(&mut fixture, "SELECT * FROM t").1.rows;
    let programs: Vec<Bytes> =
        QUERIES.iter().map(|sql| only_scan(&mut fixture, sql).0.program).collect();
    let interpreter = fixture.cluster.nodes[0].runtime.scan_interpreter();
    let mut rng = StdRng::seed_from_u64(crdb_testkit::seed());
    let (mut refused, mut ran) = (0, 0);
    for program in programs.iter().cycle().take(6000) {
        let mut damaged = program.to_vec();
        for _ in 0..rng.random_range(1..3) {
            damaged[rng.random_range(0..program.len())] ^= 1 << rng.random_range(0..8);
        }
        let Ok(mut running) = interpreter.load(&damaged) else {
            refused += 1;
            continue;
        };
        for row in &stored {
            running.process(&row.key, &row.value);
        }
        running.finish();
        ran += 1;
    }
    assert!(refused > 100 && ran > 100, "{refused} were refused and {ran} ran");
}
