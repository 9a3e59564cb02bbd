//! Golden scripts and a property test for the latch table.

use std::fmt::Write as _;
use std::path::Path;

use proptest::prelude::*;
use test_each_file::test_each_path;

use super::*;
use crate::script::{self, Args, Commands, Result, next};

test_each_path! { in "node/concurrency/src/testscripts/latches" as scripts => run_script }

fn run_script(path: &Path) {
    script::run::<Script>(path);
}

/// Commands: `acquire NAME r=KEY w=KEY v=KEY r=START-END ...` (read, write, resolve), `release
/// NAME`, and `within MAX NAME ...`, an `acquire` that waits for at most `MAX` others. Each
/// prints the state of all requests.
#[derive(Default)]
struct Script {
    table: LatchTable,
    names: BTreeMap<Ticket, String>,
}

impl Commands for Script {
    fn execute(&mut self, command: &str, args: &mut Args<'_>, out: &mut String) -> Result {
        let max = match command {
            "within" => next(args)?.parse()?,
            _ => usize::MAX,
        };
        let name = next(args)?.to_owned();
        match command {
            "acquire" | "within" => {
                let mut spans = Vec::new();
                while let Some((access, span)) = args.next_key() {
                    spans.push(parse(access, span));
                }
                match self.table.acquire_within(spans, max) {
                    Some(ticket) => drop(self.names.insert(ticket, name)),
                    None => return Ok(writeln!(out, "{name} is rejected")?),
                }
            }
            "release" => {
                let found = self.names.iter().find(|(_, known)| **known == name);
                let ticket = *found.ok_or("no such request")?.0;
                self.names.remove(&ticket);
                self.table.release(ticket);
            }
            other => return Err(format!("no such command: {other}").into()),
        }
        for (ticket, name) in &self.names {
            let state = if self.table.is_granted(*ticket) { "holds" } else { "waits" };
            writeln!(out, "{name} {state}")?;
        }
        Ok(())
    }
}

fn parse(access: &str, span: &str) -> (Span, Access) {
    let access = match access {
        "w" => Access::Write,
        "v" => Access::Resolve,
        _ => Access::Read,
    };
    (script::span(span), access)
}

fn any_span() -> impl Strategy<Value = (Span, Access)> {
    let access = prop_oneof![Just(Access::Read), Just(Access::Resolve), Just(Access::Write)];
    (0..16_u8, 0..4_u8, access).prop_map(|(start, len, access)| {
        let span = match len {
            0 => Span::point(vec![start]),
            len => Span::new(vec![start], vec![start + len]),
        };
        (span, access)
    })
}

#[derive(Clone, Debug)]
enum Step {
    Acquire(Vec<(Span, Access)>),
    Release(prop::sample::Index),
}

proptest! {
    /// Checks the table against the definition: a ticket is granted if no earlier ticket
    /// conflicts.
    #[test]
    fn grants_exactly_those_without_conflicting_predecessors(
        steps in prop::collection::vec(
            prop_oneof![
                prop::collection::vec(any_span(), 1..7).prop_map(Step::Acquire),
                any::<prop::sample::Index>().prop_map(Step::Release),
            ],
            1..40,
        ),
    ) {
        let mut table = LatchTable::default();
        let mut model: BTreeMap<Ticket, Vec<(Span, Access)>> = BTreeMap::new();
        for step in steps {
            let before: Vec<Ticket> =
                model.keys().copied().filter(|ticket| table.is_granted(*ticket)).collect();
            let mut reported = Vec::new();
            match step {
                Step::Acquire(spans) => {
                    let ticket = table.acquire(spans.clone());
                    reported.extend(table.is_granted(ticket).then_some(ticket));
                    model.insert(ticket, spans);
                }
                Step::Release(index) if !model.is_empty() => {
                    let ticket = *index.get(&model.keys().copied().collect::<Vec<_>>());
                    reported = table.release(ticket);
                    model.remove(&ticket);
                }
                Step::Release(_) => {}
            }
            for (ticket, spans) in &model {
                let blocked = model.range(..ticket).any(|(_, earlier)| {
                    earlier.iter().any(|(a, held)| {
                        spans.iter().any(|(b, with)| held.conflicts(*with) && a.overlaps(b))
                    })
                });
                prop_assert_eq!(table.is_granted(*ticket), !blocked);
                let new = !blocked && !before.contains(ticket);
                prop_assert_eq!(reported.contains(ticket), new, "each grant is reported");
            }
            prop_assert_eq!(table.len(), model.len());
        }
        for ticket in model.keys() {
            table.release(*ticket);
        }
        prop_assert!(table.is_empty() && table.points.is_empty() && table.ranges.is_empty());
    }
}
