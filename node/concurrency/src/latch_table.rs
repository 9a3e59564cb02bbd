//! The latch table: decides which requests may evaluate and which must wait. It is single-threaded;
//! [`Latches`](crate::Latches) adds locking and wakers.
//!
//! A request declares all its spans at once and gets a ticket. The ticket is granted when no
//! earlier conflicting ticket remains, held or waiting. This FIFO order prevents starvation and
//! deadlock. Conflicts are counted on arrival, so a release visits only the tickets that wait for
//! it.
//!
//! Invariants:
//! 1. No two granted tickets conflict.
//! 2. Of two conflicting tickets the earlier is granted first.
//! 3. A ticket without conflicting predecessors is granted.
//! 4. A ticket that was requested with a limit waits for at most that many others.

use std::collections::BTreeMap;

use crdb_keys::{Access, Key, Span};

/// A request's position in the latch queue. Later requests get larger tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

#[derive(Debug)]
struct Entry {
    spans: Vec<(Span, Access)>,
    /// The number of earlier conflicting tickets that are not released yet.
    waits_for: usize,
    /// Later tickets that wait for this one.
    blocks: Vec<Ticket>,
}

/// Sorted, disjoint spans, none of which is a point.
#[derive(Debug)]
struct SpanSet(Vec<Span>);

impl SpanSet {
    fn new(mut spans: Vec<Span>) -> Self {
        spans.sort_unstable();
        spans.dedup_by(|later, kept| {
            let merges = later.start <= kept.end;
            if merges && kept.end < later.end {
                kept.end = later.end.clone();
            }
            merges
        });
        Self(spans)
    }

    fn overlaps(&self, span: &Span) -> bool {
        let first = self.0.partition_point(|own| own.end <= span.start);
        self.0.get(first).is_some_and(|own| own.overlaps(span))
    }
}

/// The latches of one range.
#[derive(Debug, Default)]
pub struct LatchTable {
    next: u64,
    entries: BTreeMap<Ticket, Entry>,
    /// Latches on single keys, which are the common case.
    points: BTreeMap<Key, Vec<(Ticket, Access)>>,
    /// Latches on spans. Few tickets have any, but one intent resolution can have hundreds.
    ranges: Vec<(Ticket, Access, SpanSet)>,
}

impl LatchTable {
    /// Queues a request for `spans`. [`Self::is_granted`] says whether it may proceed.
    pub fn acquire(&mut self, spans: Vec<(Span, Access)>) -> Ticket {
        let blockers = self.conflicts(&spans);
        self.enqueue(spans, &blockers)
    }

    /// Like [`Self::acquire`], but returns `None` if the request would wait for more than `max`
    /// others.
    pub fn acquire_within(&mut self, spans: Vec<(Span, Access)>, max: usize) -> Option<Ticket> {
        let blockers = self.conflicts(&spans);
        (blockers.len() <= max).then(|| self.enqueue(spans, &blockers))
    }

    /// Returns the existing tickets that conflict with `spans`.
    fn conflicts(&self, spans: &[(Span, Access)]) -> Vec<Ticket> {
        let mut blockers = Vec::new();
        for (span, access) in spans {
            self.collect_point_conflicts(span, *access, &mut blockers);
        }
        for (ticket, with, held) in &self.ranges {
            if spans.iter().any(|(span, access)| with.conflicts(*access) && held.overlaps(span)) {
                blockers.push(*ticket);
            }
        }
        // A pair that conflicts in more than one span still waits once.
        blockers.sort_unstable();
        blockers.dedup();
        blockers
    }

    fn enqueue(&mut self, spans: Vec<(Span, Access)>, blockers: &[Ticket]) -> Ticket {
        let ticket = Ticket(self.next);
        self.next += 1;
        for blocker in blockers {
            if let Some(entry) = self.entries.get_mut(blocker) {
                entry.blocks.push(ticket);
            }
        }
        for (span, access) in spans.iter().filter(|(span, _)| span.is_point()) {
            self.points.entry(span.start.clone()).or_default().push((ticket, *access));
        }
        for access in [Access::Read, Access::Resolve, Access::Write] {
            let wide = spans.iter().filter(|(span, with)| *with == access && span.start < span.end);
            let wide: Vec<Span> = wide.map(|(span, _)| span.clone()).collect();
            if !wide.is_empty() {
                self.ranges.push((ticket, access, SpanSet::new(wide)));
            }
        }
        let entry = Entry { spans, waits_for: blockers.len(), blocks: Vec::new() };
        self.entries.insert(ticket, entry);
        ticket
    }

    /// Whether `ticket` holds its spans.
    #[must_use]
    pub fn is_granted(&self, ticket: Ticket) -> bool {
        self.entries.get(&ticket).is_some_and(|entry| entry.waits_for == 0)
    }

    /// Releases `ticket`, granted or not. Returns the tickets that become granted, in order.
    pub fn release(&mut self, ticket: Ticket) -> Vec<Ticket> {
        let Some(entry) = self.entries.remove(&ticket) else { return Vec::new() };
        for (span, _) in entry.spans.iter().filter(|(span, _)| span.is_point()) {
            if let Some(holders) = self.points.get_mut(&span.start) {
                holders.retain(|(holder, _)| *holder != ticket);
                if holders.is_empty() {
                    self.points.remove(&span.start);
                }
            }
        }
        self.ranges.retain(|(holder, ..)| *holder != ticket);
        let mut granted = Vec::new();
        for waiting in entry.blocks {
            // Waiters that were cancelled no longer have an entry.
            if let Some(waiter) = self.entries.get_mut(&waiting) {
                waiter.waits_for -= 1;
                if waiter.waits_for == 0 {
                    granted.push(waiting);
                }
            }
        }
        granted
    }

    /// The number of tickets, granted or waiting.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no ticket.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn collect_point_conflicts(&self, span: &Span, access: Access, out: &mut Vec<Ticket>) {
        let mut add = |holders: &[(Ticket, Access)]| {
            let conflicting = holders.iter().filter(|(_, held)| held.conflicts(access));
            out.extend(conflicting.map(|(ticket, _)| *ticket));
        };
        if span.is_point() {
            if let Some(holders) = self.points.get(&span.start) {
                add(holders);
            }
        } else if span.start < span.end {
            for holders in self.points.range(span.start.clone()..span.end.clone()) {
                add(holders.1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;
    use std::fmt::Write as _;
    use std::path::Path;

    use goldenscript::Command;
    use proptest::prelude::*;
    use test_each_file::test_each_path;

    use super::*;

    test_each_path! { in "node/concurrency/src/testscripts/latches" as scripts => run_script }

    fn run_script(path: &Path) {
        goldenscript::run(&mut Script::default(), path).expect("script failed");
    }

    /// Commands: `acquire NAME r=KEY w=KEY v=KEY r=START-END ...` (read, write, resolve), `release
    /// NAME`, and `within MAX NAME ...`, an `acquire` that waits for at most `MAX` others. Each
    /// prints the state of all requests.
    #[derive(Default)]
    struct Script {
        table: LatchTable,
        names: BTreeMap<Ticket, String>,
    }

    impl goldenscript::Runner for Script {
        type Command = Command;

        fn run(
            &mut self,
            command: &Command,
            _context: &goldenscript::Context,
        ) -> Result<String, Box<dyn Error>> {
            let mut args = command.consume_args();
            let max = match command.name.as_str() {
                "within" => args.next_pos().ok_or("how many?")?.parse()?,
                _ => usize::MAX,
            };
            let name = args.next_pos().ok_or("which request?")?.to_owned();
            match command.name.as_str() {
                "acquire" | "within" => {
                    let mut spans = Vec::new();
                    while let Some((access, span)) = args.next_key() {
                        spans.push(parse(access, span));
                    }
                    match self.table.acquire_within(spans, max) {
                        Some(ticket) => drop(self.names.insert(ticket, name)),
                        None => return Ok(format!("{name} is turned away\n")),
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
            let mut out = String::new();
            for (ticket, name) in &self.names {
                let state = if self.table.is_granted(*ticket) { "holds" } else { "waits" };
                writeln!(out, "{name} {state}")?;
            }
            Ok(out)
        }
    }

    fn parse(access: &str, span: &str) -> (Span, Access) {
        let access = match access {
            "w" => Access::Write,
            "v" => Access::Resolve,
            _ => Access::Read,
        };
        match span.split_once('-') {
            Some((start, end)) => (Span::new(start.to_owned(), end.to_owned()), access),
            None => (Span::point(span.to_owned()), access),
        }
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
                let mut told = Vec::new();
                match step {
                    Step::Acquire(spans) => {
                        let ticket = table.acquire(spans.clone());
                        told.extend(table.is_granted(ticket).then_some(ticket));
                        model.insert(ticket, spans);
                    }
                    Step::Release(index) if !model.is_empty() => {
                        let ticket = *index.get(&model.keys().copied().collect::<Vec<_>>());
                        told = table.release(ticket);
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
                    prop_assert_eq!(told.contains(ticket), new, "told of each grant");
                }
                prop_assert_eq!(table.len(), model.len());
            }
            for ticket in model.keys() {
                table.release(*ticket);
            }
            prop_assert!(table.is_empty() && table.points.is_empty() && table.ranges.is_empty());
        }
    }
}
