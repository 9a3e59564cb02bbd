//! Checks that a planted bug is found for the right reason. `crdb-sim --planted` takes any failure.

#![cfg(test)]

use crdb_kv::PlantedTxnBug;
use crdb_sim::{Bug, Options, has_foreign_key, run};

#[test]
fn a_commit_without_its_presence_reads_leaves_an_orphan() {
    let bug = Some(Bug::Gateway(PlantedTxnBug::SkipPresenceCheck));
    let fails = |seed| Some((seed, run(seed, Options { bug, trace: false }).failure?));
    let mut seeds = (1..).filter(|seed| has_foreign_key(*seed)).take(10);
    let (seed, why) = seeds.find_map(fails).expect("one of ten seeds finds the bug");
    assert!(why.contains("is an orphan"), "seed {seed}: {why}");
    assert_eq!(run(seed, Options::default()).failure, None, "seed {seed}");
}
