//! Runs the golden scripts and the ingestion tests of `crdb-storage` against RocksDB.
//!
//! The modules are included by path. A feature of `crdb-storage` could export them, but would make
//! every crate above it build twice, with and without the feature.

#![cfg(test)]

#[path = "../../../storage/tests/it/ingest.rs"]
mod ingest;
#[path = "../../../storage/tests/it/scripts/mod.rs"]
mod scripts;

use std::path::Path;

use crdb_rocks::{RocksEngine, RocksOptions};
use tempfile::TempDir;
use test_each_file::test_each_path;

test_each_path! { in "node/storage/testscripts/shared" as on_disk => run_script }

fn run_script(path: &Path) {
    let directory = TempDir::new().unwrap();
    let engine = RocksEngine::open(directory.path(), &RocksOptions::default()).unwrap();
    scripts::run(path, engine, None);
}

/// Opens an engine that starts a new external file every few entries.
fn open(directory: &TempDir) -> RocksEngine {
    let options = RocksOptions { ingest_file_bytes: 40, ..RocksOptions::default() };
    RocksEngine::open(directory.path(), &options).unwrap()
}

#[test]
fn spans_are_replaced_a_family_at_a_time() {
    let directory = TempDir::new().unwrap();
    ingest::replaces_a_family_at_a_time(&open(&directory));
}

#[test]
fn misplaced_entries_are_rejected() {
    let directory = TempDir::new().unwrap();
    ingest::rejects_misplaced_entries(&open(&directory));
}

#[test]
fn files_and_ingested_data_survive_a_crash() {
    let directory = TempDir::new().unwrap();
    ingest::survives_a_crash(open(&directory), |engine| {
        drop(engine);
        open(&directory)
    });
}

#[test]
fn ingesting_empty_files_clears_the_span() {
    let directory = TempDir::new().unwrap();
    ingest::empty_files_clear_the_span(open(&directory));
}
