//! Golden scripts and a property test for the write tracker.

use std::fmt::Write as _;
use std::path::Path;

use proptest::prelude::*;
use test_each_file::test_each_path;

use super::*;
use crate::script::{self, Args, Commands, Result, next};

test_each_path! { in "node/concurrency/src/testscripts/write_tracker" as scripts => run_script }

fn run_script(path: &Path) {
    script::run::<Script>(path);
}

/// `begin NAME TS`, `end NAME`, `close TS`, `forward TS`.
#[derive(Default)]
struct Script {
    tracker: Arc<WriteTracker>,
    writes: BTreeMap<String, WriteGuard>,
}

fn show(timestamp: Timestamp) -> String {
    match timestamp.logical {
        0 => timestamp.wall_nanos.to_string(),
        u32::MAX => format!("just below {}", timestamp.wall_nanos + 1),
        above => format!("{}+{above}", timestamp.wall_nanos),
    }
}

impl Commands for Script {
    fn execute(&mut self, command: &str, args: &mut Args<'_>, out: &mut String) -> Result {
        match command {
            "begin" => {
                let name = next(args)?.to_owned();
                let write = self.tracker.begin(Timestamp::new(next(args)?.parse()?, 0));
                writeln!(out, "{name} at {}", show(write.timestamp()))?;
                self.writes.insert(name, write);
            }
            "forward" => self.tracker.forward(Timestamp::new(next(args)?.parse()?, 0)),
            "end" => drop(self.writes.remove(next(args)?).ok_or("no such write")?),
            "close" => {
                let closed = self.tracker.close(Timestamp::new(next(args)?.parse()?, 0));
                writeln!(out, "closed {}", show(closed))?;
            }
            other => return Err(format!("no such command: {other}").into()),
        }
        Ok(())
    }
}

proptest! {
    #[test]
    fn no_write_is_at_or_below_what_was_closed_before(
        steps in prop::collection::vec((0..3_u8, 0..20_u64), 1..60),
    ) {
        let tracker = Arc::new(WriteTracker::default());
        let mut in_flight: Vec<WriteGuard> = Vec::new();
        let mut closed = Timestamp::ZERO;
        for (step, number) in steps {
            let at = Timestamp::new(number, 0);
            match step {
                0 => {
                    let write = tracker.begin(at);
                    prop_assert!(write.timestamp() > closed && write.timestamp() >= at);
                    in_flight.push(write);
                }
                1 if !in_flight.is_empty() => {
                    let index = usize::try_from(number).unwrap() % in_flight.len();
                    in_flight.swap_remove(index);
                }
                _ => {
                    let now = tracker.close(at);
                    prop_assert!(now >= closed && (now <= at || now == closed));
                    closed = now;
                    // The closed timestamp reaches the target or stops just below a write.
                    let first = in_flight.iter().map(WriteGuard::timestamp).min();
                    prop_assert!(closed >= at || first == Some(closed.next()));
                }
            }
            prop_assert!(in_flight.iter().all(|write| write.timestamp() > closed));
        }
        in_flight.clear();
        prop_assert!(tracker.state.lock().in_flight.is_empty());
    }
}
