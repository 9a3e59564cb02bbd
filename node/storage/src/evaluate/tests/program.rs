//! Tests of scans with a program.

use super::*;

/// A program that returns the rows with the value `y`, and outputs the number of the others.
struct CountOthers(usize);

impl ScanInterpreter for CountOthers {
    fn load(&self, program: &[u8]) -> Result<Box<dyn ScanProgram + '_>, String> {
        if program == b"count" { Ok(Box::new(Self(0))) } else { Err("unknown".to_owned()) }
    }
}

impl ScanProgram for CountOthers {
    fn operations(&self) -> u64 {
        1
    }

    fn process<'r>(&'r mut self, _key: &[u8], value: &'r [u8]) -> ProcessedRow<'r> {
        self.0 += usize::from(value != b"y");
        ProcessedRow { value: (value == b"y").then_some(b"returned"), held_bytes: self.0 }
    }

    fn finish(self: Box<Self>) -> Bytes {
        self.0.to_string().into()
    }
}

fn counting_scan() -> kv::ScanRequest {
    let (start, end) = all_keys();
    kv::ScanRequest { start, end, program: "count".into(), ..kv::ScanRequest::default() }
}

fn send(
    engine: &MemoryEngine,
    header: &kv::BatchHeader,
    scan: kv::ScanRequest,
    limits: Limits,
) -> Result<kv::ScanResponse, EvalError> {
    let args = EvalArgs { interpreter: Some(&CountOthers(0)), limits, ..at(10, 0) };
    let requests = vec![request(request::Kind::Scan(scan))];
    match run(engine, header.clone(), requests, &args)?.responses.remove(0).kind {
        Some(response::Kind::Scan(response)) => Ok(response),
        other => panic!("not a scan: {other:?}"),
    }
}

/// Creates 100 versions, of which every tenth is `y`. Transaction 1 has deleted the first 20, and
/// set the next 5 to `y`.
fn versions_and_intents() -> (MemoryEngine, kv::BatchHeader) {
    let engine = MemoryEngine::new();
    let puts = (0..100).map(|index| put(index, if index % 10 == 0 { "y" } else { "n" }));
    run(&engine, kv::BatchHeader::default(), puts.collect(), &at(5, 5)).unwrap();
    let header = kv::BatchHeader { txn: Some(txn(1, 10, 1)), ..kv::BatchHeader::default() };
    let delete = |index| request(request::Kind::Delete(kv::DeleteRequest { key: key(index) }));
    let writes = (0..20).map(delete).chain((20..25).map(|index| put(index, "y")));
    run(&engine, header.clone(), writes.collect(), &at(10, 0)).unwrap();
    (engine, header)
}

#[test]
fn a_program_sees_each_visible_row_once_whichever_limit_stops_the_scan() {
    let (engine, header) = versions_and_intents();
    let base = Limits { intent_page: 3, ..Limits::default() };
    for (limits, (max_rows, max_rows_read), pages) in [
        (base, (0, 0), 1),
        (base, (5, 0), 3),
        (base, (0, 30), 3),
        (Limits { intent_page_bytes: 1, ..base }, (0, 0), 1),
        (Limits { program_work: 1, ..base }, (0, 0), 80),
        (Limits { program_bytes: 20, ..base }, (0, 0), 4),
        (Limits { scan_keys: 25, ..base }, (0, 0), 4),
    ] {
        for reverse in [false, true] {
            let mut scan = kv::ScanRequest { max_rows, max_rows_read, reverse, ..counting_scan() };
            let (mut returned, mut others, mut read, mut own, mut sent) = (0, 0, 0, 0, 0);
            loop {
                let page = send(&engine, &header, scan.clone(), limits).unwrap();
                assert!(page.rows.iter().all(|row| row.value == "returned"));
                let result = page.program.unwrap();
                others += String::from_utf8_lossy(&result.output).parse::<u64>().unwrap();
                (returned, read) = (returned + page.count, read + result.rows_read);
                (own, sent) = (own + page.own_intents, sent + 1);
                let Some(rest) = page.resume else { break };
                (scan.start, scan.end) = (rest.start, rest.end);
            }
            let case = format!("{} {max_rows} {reverse}", limits.changed());
            assert_eq!((returned, others, read, own), (12, 68, 80, 25), "{case}");
            // In reverse, the deleted keys may get a last page of their own.
            assert!(sent == pages || reverse && sent == pages + 1, "{case}: {sent}");
        }
    }
}

#[test]
fn rows_that_a_program_would_drop_still_conflict() {
    let engine = MemoryEngine::new();
    run(&engine, kv::BatchHeader::default(), vec![put(1, "n")], &at(12, 12)).unwrap();
    let header = kv::BatchHeader { uncertainty_limit: Some(ts(15).into()), ..Default::default() };
    let error = send(&engine, &header, counting_scan(), Limits::default()).unwrap_err();
    let EvalError::Kv(error) = error else { panic!("{error}") };
    assert!(matches!(error.kind, Some(error::Kind::ReadUncertain(_))), "{error:?}");

    let outcome = send(&many_intents(1), &header, counting_scan(), Limits::default());
    assert!(matches!(outcome, Err(EvalError::Intents(_))), "{outcome:?}");
}

#[test]
fn a_program_that_cannot_run_fails_the_batch() {
    let (engine, header) = versions_and_intents();
    for scan in [
        kv::ScanRequest { program: "other".into(), ..counting_scan() },
        kv::ScanRequest { count_only: true, ..counting_scan() },
        kv::ScanRequest { lock: kv::LockStrength::LockShared.into(), ..counting_scan() },
    ] {
        let error = send(&engine, &header, scan, Limits::default()).unwrap_err();
        assert!(error.to_string().contains("program"), "{error}");
    }
    let requests = vec![request(request::Kind::Scan(counting_scan()))];
    let error = run(&engine, header, requests, &at(10, 0)).unwrap_err();
    assert_eq!(error.to_string(), "this store runs no scan programs");
}
