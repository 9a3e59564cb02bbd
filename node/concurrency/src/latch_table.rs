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
mod tests;
