//! Ingestion tests for any engine. The tests of `crdb-rocks` include this module too.

use std::ops::ControlFlow;

use crdb_storage::{Durability, Engine, Error, Family, FamilySpan, Reader, SpanWriter, WriteBatch};

/// The spans that `replacement` replaces: from `b` to `d` in two families.
fn spans() -> Vec<FamilySpan> {
    let span = |family| FamilySpan { family, start: "b".into(), end: "d".into() };
    vec![span(Family::State), span(Family::Lock)]
}

fn fill(engine: &impl Engine) {
    let mut batch = WriteBatch::new();
    for family in [Family::State, Family::Lock] {
        for key in ["a", "b", "c05", "cx", "d"] {
            batch.put(family, key, "old");
        }
    }
    engine.write(&batch, Durability::Synced).unwrap();
}

fn replacement<E: Engine>(engine: &E, id: u64) -> SpanWriter<E::Files> {
    let mut writer = SpanWriter::create(engine, id, spans()).unwrap();
    for n in 0..20 {
        writer.put(Family::State, &format!("c{n:02}").into(), b"new").unwrap();
    }
    writer.put(Family::Lock, &"c".into(), b"new").unwrap();
    writer
}

/// Lists the keys of a family with the first letter of their values.
fn dump(reader: &impl Reader, family: Family) -> String {
    let mut all = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        let (key, value) = (String::from_utf8_lossy(key), String::from_utf8_lossy(value));
        all.push(format!("{key}={}", value.chars().next().unwrap()));
        Ok(ControlFlow::Continue(()))
    };
    reader.scan(family, b"", b"z", &mut visit).unwrap();
    all.join(" ")
}

const OLD: &str = "a=o b=o c05=o cx=o d=o";
const LOCK: &str = "a=o c=n d=o";

fn state() -> String {
    let new: Vec<_> = (0..20).map(|n| format!("c{n:02}=n")).collect();
    format!("a=o {} d=o", new.join(" "))
}

pub(crate) fn replaces_a_family_at_a_time(engine: &impl Engine) {
    fill(engine);
    let before = engine.snapshot();
    replacement(engine, 7).finish().unwrap();
    assert_eq!(dump(engine, Family::State), OLD);
    engine.ingest(7, Family::State).unwrap();
    assert_eq!(dump(engine, Family::State), state());
    assert_eq!(dump(engine, Family::Lock), OLD);
    // Repeat the ingestion, as after a crash.
    engine.ingest(7, Family::State).unwrap();
    engine.ingest(7, Family::Lock).unwrap();
    assert_eq!((dump(engine, Family::State), dump(engine, Family::Lock)), (state(), LOCK.into()));
    assert_eq!(dump(&before, Family::State), OLD);
    // Later writes shadow the ingested entries.
    let mut batch = WriteBatch::new();
    batch.put(Family::State, "c05", "late");
    batch.delete_range(Family::State, "c06", "c2");
    engine.write(&batch, Durability::Synced).unwrap();
    engine.flush().unwrap();
    assert_eq!(dump(engine, Family::State), "a=o c00=n c01=n c02=n c03=n c04=n c05=l d=o");
    assert_eq!(engine.files().unwrap(), [7]);
    engine.remove_files(7).unwrap();
    engine.remove_files(7).unwrap();
    assert_eq!(engine.files().unwrap(), [0; 0]);
    assert_eq!(dump(engine, Family::Lock), LOCK);
    assert!(engine.ingest(7, Family::State).is_err());
}

pub(crate) fn rejects_misplaced_entries<E: Engine>(engine: &E) {
    for (family, key) in [
        (Family::State, "a"),
        (Family::State, "d"),
        // Out of order.
        (Family::State, "c01"),
        (Family::State, "c00"),
        (Family::Local, "c02"),
        (Family::Lock, "a"),
    ] {
        let mut writer = SpanWriter::create(engine, 1, spans()).unwrap();
        writer.put(Family::State, &"c01".into(), b"").unwrap();
        let error = writer.put(family, &key.into(), b"").unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "{family} {key}: {error}");
        assert_eq!(engine.files().unwrap(), [1]);
        drop(writer);
        assert_eq!(engine.files().unwrap(), [0; 0]);
    }
    let mut writer = replacement(engine, 2);
    // A finished family takes no more entries.
    assert!(writer.put(Family::State, &"c9".into(), b"").is_err());
}

/// Checks that finished files, unfinished files and ingested data survive a crash.
pub(crate) fn survives_a_crash<E: Engine>(engine: E, crash: impl Fn(E) -> E) {
    fill(&engine);
    replacement(&engine, 3).finish().unwrap();
    std::mem::forget(replacement(&engine, 4));
    let engine = crash(engine);
    assert_eq!(engine.files().unwrap(), [3, 4]);
    assert_eq!(dump(&engine, Family::State), OLD);
    let mut lost = WriteBatch::new();
    lost.put(Family::State, "c05", "lost");
    engine.write(&lost, Durability::Buffered).unwrap();
    engine.ingest(3, Family::State).unwrap();
    let engine = crash(engine);
    assert_eq!(dump(&engine, Family::State), state());
    assert_eq!(dump(&engine, Family::Lock), OLD);
    engine.ingest(3, Family::State).unwrap();
    engine.ingest(3, Family::Lock).unwrap();
    engine.remove_files(3).unwrap();
    engine.remove_files(4).unwrap();
    let engine = crash(engine);
    assert_eq!((dump(&engine, Family::State), dump(&engine, Family::Lock)), (state(), LOCK.into()));
    assert_eq!(engine.files().unwrap(), [0; 0]);
}

pub(crate) fn empty_files_clear_the_span(engine: impl Engine) {
    fill(&engine);
    SpanWriter::create(&engine, 1, spans()).unwrap().finish().unwrap();
    engine.ingest(1, Family::State).unwrap();
    assert_eq!(dump(&engine, Family::State), "a=o d=o");
}
