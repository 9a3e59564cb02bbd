//! Tests that reads seek past the history of a frequently written key instead of scanning it.

use std::cell::Cell;
use std::ops::ControlFlow;

use super::*;
use crate::{Family, Visitor, mvcc};

const VERSIONS: u64 = 100_000;

/// A reader that counts the entries that it visits.
struct Counted<'a>(&'a MemoryEngine, Cell<u64>);

impl Counted<'_> {
    fn count_entry(&self) {
        self.1.set(self.1.get() + 1);
    }
}

impl Reader for Counted<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.count_entry();
        self.0.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        let mut visit = |key: &[u8], value: &[u8]| -> Result<ControlFlow<()>, Error> {
            self.count_entry();
            visit(key, value)
        };
        self.0.scan(family, start, end, &mut visit)
    }

    fn scan_reverse(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        let mut visit = |key: &[u8], value: &[u8]| -> Result<ControlFlow<()>, Error> {
            self.count_entry();
            visit(key, value)
        };
        self.0.scan_reverse(family, start, end, &mut visit)
    }

    fn first_version(&self, start: &[u8], end: &[u8]) -> Result<Option<(Bytes, Bytes)>, Error> {
        self.count_entry();
        self.0.first_version(start, end)
    }
}

#[test]
fn readers_and_writers_seek_past_a_history() {
    let engine = MemoryEngine::new();
    let mut batch = WriteBatch::new();
    for wall in 1..=VERSIONS {
        mvcc::put(&mut batch, &key(1), ts(wall), Some(b"x"));
    }
    for index in [0, 2] {
        mvcc::put(&mut batch, &key(index), ts(1), Some(b"y"));
    }
    engine.write(&batch, Durability::Synced).unwrap();
    let get = request(request::Kind::Get(kv::GetRequest { key: key(1), ..Default::default() }));
    let span = kv::Span { start: key(0), end: key(3) };
    let since = Some(ts(VERSIONS).into());
    let validate = kv::ValidateRequest { spans: vec![span], since, may_stop: false };
    let requests = [
        get,
        scan(0, false).remove(0),
        scan(0, true).remove(0),
        put(1, "z"),
        request(request::Kind::Validate(validate)),
    ];
    for request in requests {
        // Read at the latest timestamp and in the middle of the history.
        for read in [VERSIONS + 1, VERSIONS / 2] {
            if read < VERSIONS && matches!(request.kind, Some(request::Kind::Validate(_))) {
                continue;
            }
            let reader = Counted(&engine, Cell::new(0));
            let batch = BatchRequest { header: None, requests: vec![request.clone()] };
            evaluate(&reader, &batch, &at(read, VERSIONS + 2)).unwrap();
            let entries = reader.1.get();
            assert!(entries <= 50, "{entries} entries for {request:?} at {read}");
        }
    }
}

#[test]
fn a_scan_of_adjacent_hot_keys_visits_few_versions_of_each() {
    let engine = MemoryEngine::new();
    let mut batch = WriteBatch::new();
    let key = |index: u8| bytes::Bytes::from(vec![b'k', index]);
    // Long histories, then short ones, then none.
    let versions = |index: u8| [40, 40, 3, 1][usize::from(index / 50)];
    for index in 0..200 {
        for wall in 1..=versions(index) {
            mvcc::put(&mut batch, &key(index), ts(wall), Some(&[index]));
        }
    }
    engine.write(&batch, Durability::Synced).unwrap();
    let span = crdb_keys::Span::new(key(0), key(200));
    for (read, most) in [(40, 500), (20, 2_200)] {
        let (reader, mut seen) = (Counted(&engine, Cell::new(0)), Vec::new());
        mvcc::scan(&reader, &span, ts(read), mvcc::Direction::Forward, &mut |key, at, _| {
            seen.push((key.to_vec(), at));
            Ok(ControlFlow::Continue(()))
        })
        .unwrap();
        let all = (0..200).map(|index| (key(index).to_vec(), ts(versions(index).min(read))));
        assert_eq!(seen, all.collect::<Vec<_>>());
        assert!(reader.1.get() <= most, "{} entries at {read}", reader.1.get());
    }
}

#[test]
fn a_validation_covers_an_unchanged_range_in_one_page_but_checks_its_intents() {
    let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
    (0..4).for_each(|index| mvcc::put(&mut batch, &key(index), ts(12), Some(b"v")));
    engine.write(&batch, Durability::Synced).unwrap();
    let is_covered = |engine: &MemoryEngine, since: u64, newest: u64| {
        let limits = Limits { scan_keys: 1, ..Limits::default() };
        let args = EvalArgs { newest_version: ts(newest), limits, ..at(20, 0) };
        let ((start, end), since) = (all_keys(), Some(ts(since).into()));
        let spans = vec![kv::Span { start, end }];
        let validate =
            request::Kind::Validate(kv::ValidateRequest { spans, since, may_stop: true });
        let evaluated = run(engine, kv::BatchHeader::default(), vec![request(validate)], &args);
        evaluated.ok().map(|it| it.reads[0].span.end == all_keys().1)
    };
    assert_eq!(is_covered(&engine, 12, 12), Some(true));
    assert_eq!(is_covered(&engine, 12, 13), Some(false));
    assert_eq!(is_covered(&engine, 11, 12), None);
    assert_eq!(is_covered(&many_intents(3), 12, 12), None);
}
