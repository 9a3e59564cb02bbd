//! Tests of the wait-for graph.

use std::fmt::Write as _;
use std::path::Path;

use test_each_file::test_each_path;

use super::*;
use crate::script::{self, Args, Commands, Result, next};

test_each_path! { in "node/concurrency/src/testscripts/txn_waits" as scripts => run_script }

fn run_script(path: &Path) {
    script::run::<Script>(path);
}

/// `wait PUSHER PUSHEE [DEPENDENT...]`, `dependents TXN [WAITED_MS]`, `after MS`, `limit N`.
#[derive(Default)]
struct Script {
    waits: TxnWaits,
    now_nanos: u64,
}

impl Commands for Script {
    fn execute(&mut self, command: &str, args: &mut Args<'_>, out: &mut String) -> Result {
        match command {
            "limit" => {
                let txn_waits_max = next(args)?.parse()?;
                self.waits = TxnWaits::new(&Limits { txn_waits_max, ..Limits::default() });
            }
            "after" => {
                let millis: u64 = next(args)?.parse()?;
                self.now_nanos += millis * 1_000_000;
            }
            "wait" => {
                let pusher = Bytes::from(next(args)?.to_owned());
                let pushee = Bytes::from(next(args)?.to_owned());
                let dependents: Vec<Bytes> =
                    std::iter::from_fn(|| args.next_pos().map(str::to_owned))
                        .map(Bytes::from)
                        .collect();
                self.waits.register(&pusher, &pushee, &dependents, self.now_nanos);
            }
            "dependents" => {
                let txn = Bytes::from(next(args)?.to_owned());
                let waited = args.next_pos().map(str::parse::<u64>).transpose()?;
                let waited_nanos = waited.map(|millis| millis * 1_000_000);
                let found = self.waits.dependents_of(&txn, waited_nanos, self.now_nanos);
                let names: Vec<_> =
                    found.iter().map(|id| String::from_utf8_lossy(id).into_owned()).collect();
                writeln!(out, "{}", names.join(" "))?;
            }
            "count" => writeln!(out, "{}", self.waits.len())?,
            other => return Err(format!("no such command: {other}").into()),
        }
        Ok(())
    }
}

fn id(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// Repeated queries eventually return every waiter, even with small responses and other queries
/// in between.
#[test]
fn every_waiter_is_eventually_reported() {
    for (waiting, max, others) in [(1000, 256, 0), (600, 256, 1), (40, 2, 3), (3, 2, 1)] {
        let limits = Limits { txn_dependents_max: max, ..Limits::default() };
        let mut waits = TxnWaits::new(&limits);
        let held = Bytes::from_static(b"held");
        for number in 0..waiting {
            // Each waiter has a dependent of its own.
            waits.register(&id(number), &held, &[id(10_000 + number)], 0);
        }
        let wanted = BTreeSet::from_iter((0..waiting).chain(10_000..10_000 + waiting).map(id));
        let mut reported = BTreeSet::new();
        let mut asked = 0;
        while reported.len() < wanted.len() {
            let answer = waits.dependents_of(&held, None, 0);
            assert!(answer.len() <= max);
            reported.extend(answer);
            for _ in 0..others {
                let _another = waits.dependents_of(&held, None, 0);
            }
            asked += 1;
            assert!(asked < 2_000, "{} of {} are reported", reported.len(), wanted.len());
        }
        assert!(reported.is_subset(&wanted));
    }
}
