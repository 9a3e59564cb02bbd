//! Tests that GC never removes a version visible at or above its threshold, and that a completed GC
//! leaves no invisible version behind.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crdb_keys::encoding;
use proptest::prelude::*;

use super::*;
use crate::{Family, Visitor, mvcc};

const KEYS: usize = 4;
const TIMES: u64 = 30;

type Versions = BTreeMap<(usize, u64), Option<String>>;

fn any_versions() -> impl Strategy<Value = Versions> {
    let version = (0..KEYS, 1..TIMES, prop::option::weighted(0.6, 0..1_000_u32));
    prop::collection::vec(version, 0..60).prop_map(|versions| {
        versions
            .into_iter()
            .map(|(key, at, value)| ((key, at), value.map(|value| value.to_string())))
            .collect()
    })
}

/// Returns the value that a read sees if no version was ever collected.
fn visible(versions: &Versions, index: usize, read: u64) -> Option<String> {
    let (_, value) = versions.range((index, 0)..=(index, read)).next_back()?;
    value.clone()
}

fn check_reads(engine: &MemoryEngine, versions: &Versions, from: u64) -> Result<(), TestCaseError> {
    for read in from..=TIMES {
        for index in 0..KEYS {
            let found = mvcc::get(engine, &key(index), ts(read)).unwrap();
            let found = found.map(|value| String::from_utf8(value.to_vec()).unwrap());
            prop_assert_eq!(found, visible(versions, index, read), "{:?} at {}", key(index), read);
        }
    }
    Ok(())
}

/// Checks that each key has at most one version at or below the threshold, and no tombstone there.
fn check_no_garbage_left(engine: &MemoryEngine, threshold: u64) -> Result<(), TestCaseError> {
    let (start, end) = all_keys();
    let mut below: BTreeMap<Vec<u8>, Vec<Option<Vec<u8>>>> = BTreeMap::new();
    mvcc::scan_versions(engine, &Span::new(start, end), &mut |key, at, value| {
        if at <= ts(threshold) {
            below.entry(key.to_vec()).or_default().push(value.map(<[u8]>::to_vec));
        }
        ControlFlow::Continue(())
    })
    .unwrap();
    for (key, left) in below {
        prop_assert!(left.len() == 1 && left[0].is_some(), "{:?}: {:?}", key, left);
    }
    Ok(())
}

fn collect(
    engine: &MemoryEngine,
    gc: kv::GcRequest,
    limits: Limits,
) -> (kv::GcResponse, Evaluated) {
    let args = EvalArgs { limits, ..at(1 << 40, 1 << 40) };
    let requests = vec![request(request::Kind::Gc(gc))];
    let mut done = run(engine, kv::BatchHeader::default(), requests, &args).unwrap();
    let Some(response::Kind::Gc(response)) = done.responses.remove(0).kind else {
        panic!("not a collection");
    };
    assert_eq!(response.removed.cast_signed(), -done.stats.val_count);
    (response, done)
}

fn whole(threshold: u64) -> kv::GcRequest {
    let (start, end) = all_keys();
    kv::GcRequest { start, end, threshold: Some(ts(threshold).into()), ..kv::GcRequest::default() }
}

/// Writes versions, each given as key index, timestamp and value.
fn write<'a>(
    engine: &MemoryEngine,
    versions: impl IntoIterator<Item = (usize, u64, Option<&'a str>)>,
) {
    let mut batch = WriteBatch::new();
    for (index, at, value) in versions {
        mvcc::put(&mut batch, &key(index), ts(at), value.map(str::as_bytes));
    }
    engine.write(&batch, Durability::Synced).unwrap();
}

proptest! {
    #[test]
    fn gc_is_invisible_to_reads_at_or_above_its_threshold(
        versions in any_versions(),
        mut thresholds in prop::collection::vec(1..TIMES, 1..4),
        max_versions in 0..5_u64,
        gc_versions in 1..20_u64,
        gc_range_versions in 2..5_usize,
        gc_read_entries in 1..40_u64,
        gc_read_bytes in 1..300_usize,
    ) {
        let limits = Limits {
            gc_versions,
            gc_range_versions,
            gc_read_entries,
            gc_read_bytes,
            ..Limits::default()
        };
        let engine = MemoryEngine::new();
        write(&engine, versions.iter().map(|((key, at), value)| (*key, *at, value.as_deref())));
        thresholds.sort_unstable();
        for threshold in thresholds {
            let mut next = kv::GcRequest { max_versions, ..whole(threshold) };
            for commands in 0.. {
                prop_assert!(commands < 100, "the collection comes to no end");
                let (gc, _) = collect(&engine, next.clone(), limits);
                check_reads(&engine, &versions, threshold)?;
                // A tombstone is removed with the last version that it shadows, even beyond the
                // limit.
                let named = next.bare.len() as u64;
                prop_assert!(max_versions == 0 || gc.removed <= max_versions + 1 + named);
                if !gc.dead.is_empty() {
                    collect(&engine, kv::GcRequest { clear: gc.dead, ..whole(threshold) }, limits);
                    check_reads(&engine, &versions, threshold)?;
                }
                next.bare = gc.bare;
                (next.start, next.end) = match (gc.resume, next.bare.last()) {
                    (Some(resume), _) => (resume.start, resume.end),
                    (None, Some(last)) => (last.clone(), encoding::next_key(last).into()),
                    (None, None) => break,
                };
            }
            check_no_garbage_left(&engine, threshold)?;
        }
    }
}

/// A reader that counts the entries that scans visit.
struct Counting<'a>(&'a MemoryEngine, Cell<u64>);

impl Reader for Counting<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.0.get(family, key)
    }

    fn scan(&self, of: Family, from: &[u8], to: &[u8], it: &mut Visitor<'_>) -> Result<(), Error> {
        self.0.scan(of, from, to, &mut |key, value| {
            self.1.set(self.1.get() + 1);
            it(key, value)
        })
    }

    fn scan_reverse(
        &self,
        _: Family,
        _: &[u8],
        _: &[u8],
        _: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        panic!("a collection scans forward")
    }

    fn first_version(&self, start: &[u8], end: &[u8]) -> Result<Option<(Bytes, Bytes)>, Error> {
        self.0.first_version(start, end)
    }
}

/// Returns the number of entries that one GC request reads.
fn entries_read(engine: &MemoryEngine, threshold: u64, limits: Limits) -> u64 {
    let reader = Counting(engine, Cell::new(0));
    let requests = vec![request(request::Kind::Gc(whole(threshold)))];
    let args = EvalArgs { limits, ..at(1 << 40, 1 << 40) };
    evaluate(&reader, &BatchRequest { header: None, requests }, &args).unwrap();
    reader.1.get()
}

#[test]
fn gc_seeks_past_the_versions_above_its_threshold() {
    let engine = MemoryEngine::new();
    write(&engine, (1..=5_000).map(|at| (0, at, Some("v"))));
    assert_eq!(entries_read(&engine, 10, Limits::default()), 16 + 10);
    assert_eq!(collect(&engine, whole(10), Limits::default()).0.removed, 9);

    let (engine, large) = (MemoryEngine::new(), "v".repeat(64 << 10));
    write(&engine, (1..=30).map(|at| (0, at, Some(large.as_str()))));
    assert_eq!(entries_read(&engine, 2, Limits::default()), 1 + 2);
}

#[test]
fn gc_of_a_hot_key_uses_range_deletions_and_limits_its_reads() {
    let engine = MemoryEngine::new();
    write(&engine, (1..=5_000).map(|at| (0, at, Some("v"))));
    let few_bytes = Limits { gc_read_bytes: 500, ..Limits::default() };
    assert_eq!(entries_read(&engine, 5_000, few_bytes), 100 + 1);
    let limits = Limits { gc_read_entries: 3_000, ..Limits::default() };
    let (first, done) = collect(&engine, whole(5_000), limits);
    assert_eq!((first.removed, done.batch.len()), (2_999, 1));
    assert_eq!(first.resume.unwrap().start, key(0));
    let (second, done) = collect(&engine, whole(5_000), limits);
    assert_eq!((second.removed, done.batch.len(), second.resume), (2_000, 1, None));
}

#[test]
fn gc_clears_a_run_of_dead_keys_up_to_a_rewritten_key() {
    let (engine, limits) = (MemoryEngine::new(), Limits::default());
    write(&engine, (0..900).flat_map(|index| [(index, 1, Some("v")), (index, 2, None)]));
    let (scan, done) = collect(&engine, whole(5), limits);
    let run = kv::Span { start: key(0), end: encoding::next_key(&key(899)).into() };
    assert_eq!((&scan.dead, scan.resume, done.batch.len()), (&vec![run], None, 0));

    write(&engine, [(600, 9, Some("new"))]);
    let (cleared, done) = collect(&engine, kv::GcRequest { clear: scan.dead, ..whole(5) }, limits);
    assert_eq!((cleared.removed, done.stats.key_count, done.batch.len()), (1_200, -600, 1));
    assert_eq!(mvcc::get(&engine, &key(600), ts(9)).unwrap().unwrap(), "new");

    let (scan, _) = collect(&engine, whole(5), limits);
    collect(&engine, kv::GcRequest { clear: scan.dead, ..whole(5) }, limits);
    let (start, end) = all_keys();
    assert_eq!(crate::count(&engine, &Span::new(start, end)).unwrap().val_count, 1);
}

#[test]
fn gc_reads_a_limited_number_of_intents() {
    let engine = many_intents(1_000);
    let limits = Limits { gc_read_entries: 100, ..Limits::default() };
    assert_eq!(entries_read(&engine, 5, limits), 100 + 1);
    assert_eq!(collect(&engine, whole(5), limits).0.resume.unwrap().start, key(100));
}
