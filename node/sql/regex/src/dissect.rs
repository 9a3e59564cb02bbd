//! The division of a match among groups, and the verification of back references.
//!
//! A node is given a span that its automaton matches, and divides it among its children. Earlier
//! children choose first, each by its own preference, among the ends that let the rest match. One
//! backward scan finds those ends, so that nothing is tried in vain without back references.
//!
//! Invariants:
//!
//! 1. A node that fails leaves its groups unset.
//! 2. Recursion follows the nesting of the pattern. Sequences and iterations use explicit stacks.

use std::collections::HashSet;
use std::ops::Range;

use crdb_value::Result;

use crate::automaton::Scan;
use crate::expr::Bounds;
use crate::positions::Positions;
use crate::search::Search;
use crate::tree::{Iteration, Node, NodeKind, Part, Preference};

/// The limit on the failures that one iteration remembers. Beyond it, they may be tried again.
const MAX_DEAD_ENDS: usize = 1 << 16;

/// The spans of the whole match and of each group.
pub(crate) type Captures = Vec<Option<Range<usize>>>;

/// A search that also finds the groups.
pub(crate) struct Dissector<'s, 'a> {
    search: &'s mut Search<'a>,
    captures: Captures,
}

/// The ends that one part of a concatenation has yet to try.
struct Splits {
    start: usize,
    ends: Positions,
    /// The positions from which the later parts match. A single end needs no such filter.
    viable: Option<Positions>,
    preference: Preference,
}

impl Iterator for Splits {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        loop {
            let end = match self.preference {
                Preference::Longest => self.ends.pop_last()?,
                Preference::Shortest => self.ends.pop_first()?,
            };
            if self.viable.as_ref().is_none_or(|viable| viable.contains(end)) {
                return Some(end);
            }
        }
    }
}

impl<'s, 'a> Dissector<'s, 'a> {
    pub(crate) fn new(search: &'s mut Search<'a>) -> Self {
        let captures = vec![None; search.program.pattern.group_count + 1];
        Self { search, captures }
    }

    /// Finds the first match at or after `from`.
    pub(crate) fn find(mut self, from: usize) -> Result<Option<Captures>> {
        self.search.meter.spend(self.captures.len())?;
        let root = &self.search.program.pattern.root;
        let span = if root.traits.back_references {
            self.find_verified(root, from)?
        } else {
            match self.search.find(from)? {
                Some(span) if self.dissect(root, span.clone())? => Some(span),
                _ => None,
            }
        };
        let Some(span) = span else { return Ok(None) };
        self.capture(0, span);
        Ok(Some(self.captures))
    }

    /// Tries the matches of the root's automaton in order, until the back references of one hold.
    ///
    /// The starts are tried in windows, each up to the earliest end of a candidate. PostgreSQL
    /// opens no further window at the end of the text, and so can miss an empty match there.
    fn find_verified(&mut self, root: &Node, mut from: usize) -> Result<Option<Range<usize>>> {
        let text = self.search.text;
        while let Some(window_end) = self.search.earliest_end(from)? {
            while from <= window_end
                && let Some(start) = self.search.leftmost_start(from)?
                && start <= window_end
            {
                let mut tried = None;
                while let Some(end) =
                    self.search.next_end(root, start..text.len(), tried, |_| true)?
                {
                    if self.dissect(root, start..end)? {
                        return Ok(Some(start..end));
                    }
                    tried = Some(end);
                }
                from =
                    if start < text.len() { text.ceil_char_boundary(start + 1) } else { start + 1 };
            }
            from = text.ceil_char_boundary(window_end + 1);
            if from >= text.len() {
                break;
            }
        }
        Ok(None)
    }

    /// Divides a span that the node's automaton matches. Returns whether its back references hold.
    fn dissect(&mut self, node: &Node, span: Range<usize>) -> Result<bool> {
        self.search.meter.spend(1)?;
        match &node.kind {
            NodeKind::Leaf => Ok(true),
            NodeKind::Group(number, inner) => {
                let holds = self.dissect(inner, span.clone())?;
                if holds {
                    self.capture(*number, span);
                }
                Ok(holds)
            }
            NodeKind::Concat(parts) if node.traits.back_references => self.backtrack(parts, span),
            NodeKind::Concat(parts) => self.concat(parts, span),
            NodeKind::Alternation(branches) => {
                for branch in branches {
                    if self.try_dissect(branch, span.clone())? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            NodeKind::Iteration(iteration) => self.iteration(iteration, span),
            NodeKind::BackReference(number, bounds) => {
                Ok(self.repetitions(*number, *bounds, span.clone())?.contains(span.end))
            }
        }
    }

    /// Divides a span that the node's automaton may not match.
    fn try_dissect(&mut self, node: &Node, span: Range<usize>) -> Result<bool> {
        // Comparing the text of a back reference is cheaper than a scan, and stricter.
        if !matches!(node.kind, NodeKind::BackReference(..)) {
            let scan = Scan::anchored(span.start, span.end);
            if node.forward.first(self.search, scan, |end| end == span.end)?.is_none() {
                return Ok(false);
            }
        }
        self.dissect(node, span)
    }

    fn capture(&mut self, number: usize, span: Range<usize>) {
        if let Some(capture) = self.captures.get_mut(number) {
            *capture = Some(span);
        }
    }

    fn unset_groups(&mut self, node: &Node) -> Result<()> {
        let captures = self.captures.get_mut(node.traits.groups()).unwrap_or_default();
        captures.fill(None);
        self.search.meter.spend(captures.len())
    }

    /// Finds the ends of a part that starts `within` and leaves the remainder to the later parts.
    fn splits(&mut self, part: &Part, within: Range<usize>) -> Result<Splits> {
        let Range { start, end } = within;
        let ends = match part.node.kind {
            NodeKind::BackReference(number, bounds) => self.repetitions(number, bounds, within)?,
            _ => part.node.forward.all(self.search, Scan::anchored(start, end))?,
        };
        let viable = match ends.count() {
            0 | 1 => None,
            _ => Some(part.rest.all(self.search, Scan::anchored(end, start))?),
        };
        Ok(Splits { start, ends, viable, preference: part.node.traits.preference() })
    }

    /// Divides a concatenation without back references, in which every first choice succeeds.
    fn concat(&mut self, parts: &[Part], Range { mut start, end }: Range<usize>) -> Result<bool> {
        let needed = parts.iter().rposition(|part| part.node.traits.needs_dissection());
        for (index, part) in parts.iter().enumerate().take(needed.map_or(0, |last| last + 1)) {
            let is_last = index + 1 == parts.len();
            let split = if is_last { Some(end) } else { self.splits(part, start..end)?.next() };
            match split {
                Some(split) if self.dissect(&part.node, start..split)? => start = split,
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Divides a concatenation with back references. As in PostgreSQL, a part is retried with other
    /// ends, but never with another division of the same span.
    fn backtrack(&mut self, parts: &[Part], span: Range<usize>) -> Result<bool> {
        let Some((last, [first, ..])) = parts.split_last() else { return Ok(false) };
        let mut stack = vec![(first, self.splits(first, span.clone())?)];
        while let Some((part, splits)) = stack.last_mut() {
            self.unset_groups(&part.node)?;
            let Some(split) = splits.next() else {
                stack.pop();
                continue;
            };
            if !self.dissect(&part.node, splits.start..split)? {
                continue;
            }
            if let Some(next) = parts.get(stack.len()).filter(|_| stack.len() + 1 < parts.len()) {
                stack.push((next, self.splits(next, split..span.end)?));
            } else if self.try_dissect(&last.node, split..span.end)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Divides a span into iterations, of which the last one captures. The preference of the body
    /// decides their lengths, and not that of the quantifier.
    fn iteration(&mut self, iteration: &Iteration, span: Range<usize>) -> Result<bool> {
        let Iteration { body, bounds, .. } = iteration;
        if span.is_empty() {
            // A greedy body prefers one empty iteration to none. It is never given two.
            let once = match bounds.min {
                0 => body.traits.preference() == Preference::Longest,
                min => min == 1,
            };
            Ok(once && self.try_dissect(body, span)? || bounds.min == 0)
        } else if bounds.max == Some(1) {
            self.dissect(body, span)
        } else {
            self.iterate(iteration, span)
        }
    }

    /// Searches depth first for the preferred division of a span that is not empty.
    fn iterate(&mut self, iteration: &Iteration, span: Range<usize>) -> Result<bool> {
        let Iteration { body, bounds, rest } = iteration;
        let (min, max) = (usize::from(bounds.min), bounds.max.map(usize::from));
        let may_fail = body.traits.back_references || max.is_some();
        let viable = rest.all(self.search, Scan::anchored(span.end, span.start))?;
        // Without a maximum, all iterations from the minimum on have the same choices.
        let state = |start, count: usize| (start, count.min(max.unwrap_or(min)));
        let mut dead_ends = HashSet::new();
        let (mut starts, mut tried) = (vec![span.start], None);
        while let Some(&start) = starts.last() {
            let count = starts.len();
            // An iteration is empty only if too few characters are left to reach the minimum.
            let remainder = self.search.text.get(start..span.end).unwrap_or_default();
            let may_be_empty = count < min && remainder.chars().nth(min - count).is_none();
            let accept = |end| {
                if end == span.end {
                    return count >= min;
                }
                (end > start || may_be_empty)
                    && max.is_none_or(|max| count < max)
                    && viable.contains(end)
                    && !dead_ends.contains(&state(end, count + 1))
            };
            let Some(end) = self.search.next_end(body, start..span.end, tried, accept)? else {
                if dead_ends.len() < MAX_DEAD_ENDS {
                    dead_ends.insert(state(start, count));
                }
                tried = starts.pop();
                continue;
            };
            if body.traits.back_references || end == span.end {
                self.unset_groups(body)?;
                if !self.dissect(body, start..end)? {
                    tried = Some(end);
                    continue;
                }
            }
            if end == span.end {
                return Ok(true);
            }
            if !may_fail {
                starts.clear();
            }
            starts.push(end);
            tried = None;
        }
        self.unset_groups(body)?;
        Ok(false)
    }

    /// Finds the ends of the allowed numbers of copies of a group's text at the start of `within`.
    /// A reference to an unset group has none, even with `*`.
    fn repetitions(
        &mut self,
        number: usize,
        bounds: Bounds,
        within: Range<usize>,
    ) -> Result<Positions> {
        let text = self.search.text;
        let mut ends = Positions::new(within.start);
        let span = self.captures.get(number).cloned().flatten();
        let Some(group) = span.and_then(|span| text.get(span)) else { return Ok(ends) };
        if group.is_empty() {
            ends.insert(within.start);
            return Ok(ends);
        }
        let pattern = &self.search.program.pattern;
        let (insensitive, locale) = (pattern.insensitive, pattern.locale);
        let same = |a, b| a == b || insensitive && locale.lowercase(a) == locale.lowercase(b);
        let mut rest = text.get(within.clone()).unwrap_or_default().chars();
        for count in 0..=bounds.max.map_or(usize::MAX, usize::from) {
            if count >= bounds.min.into() {
                ends.insert(within.end - rest.as_str().len());
            }
            let before = rest.as_str().len();
            let copied = group.chars().all(|a| rest.next().is_some_and(|b| same(a, b)));
            self.search.meter.spend(before - rest.as_str().len())?;
            if !copied {
                break;
            }
        }
        Ok(ends)
    }
}
