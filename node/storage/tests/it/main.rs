//! Runs the golden scripts and the ingestion tests against the in-memory engine.

#![cfg(test)]

mod ingest;
mod scripts;

use std::path::Path;

use crdb_storage::MemoryEngine;
use test_each_file::test_each_path;

test_each_path! { in "node/storage/testscripts/shared" as in_memory => run_script }
test_each_path! { in "node/storage/testscripts/memory" as memory => run_script }

fn run_script(path: &Path) {
    let engine = MemoryEngine::new();
    scripts::run(path, engine.clone(), Some(engine));
}

#[test]
fn spans_are_replaced_a_family_at_a_time() {
    ingest::replaces_a_family_at_a_time(&MemoryEngine::new());
}

#[test]
fn misplaced_entries_are_rejected() {
    ingest::rejects_misplaced_entries(&MemoryEngine::new());
}

#[test]
fn files_and_ingested_data_survive_a_crash() {
    ingest::survives_a_crash(MemoryEngine::new(), |engine| {
        engine.crash(0);
        engine
    });
}

#[test]
fn ingesting_empty_files_clears_the_span() {
    ingest::empty_files_clear_the_span(MemoryEngine::new());
}
