//! The search for the whole match, and the evaluation of constraints.

use std::ops::Range;

use crdb_value::{Result, SqlError};

use crate::automaton::{Automaton, Context, Mode, Quota, Scan};
use crate::budget::Meter;
use crate::ctype;
use crate::expr::{Constraint, Direction};
use crate::positions::Positions;
use crate::tree::{Node, Pattern, Preference};

/// A pattern with the automata that find the start of its match.
pub(crate) struct Program {
    pub(crate) pattern: Pattern,
    leftmost: Automaton,
    backward: Automaton,
    quota: Quota,
}

impl Program {
    pub(crate) fn new(pattern: Pattern) -> Self {
        let automaton = |mode| Automaton::new(pattern.root.expr().clone(), mode);
        let (leftmost, backward) = (automaton(Mode::Leftmost), automaton(Mode::Backward));
        Self { pattern, leftmost, backward, quota: Quota::new() }
    }
}

/// The way in which a search evaluates one lookaround.
///
/// It scans from each position that is asked for, which can be quadratic. Once that has cost as
/// much as a pass over the text, one pass in the other direction answers for all positions.
enum LookaroundState {
    Probing { steps: u64 },
    Known(Positions),
}

/// The state of one search in one text.
pub(crate) struct Search<'a> {
    pub(crate) program: &'a Program,
    pub(crate) text: &'a str,
    pub(crate) meter: Meter,
    lookarounds: Vec<LookaroundState>,
}

impl<'a> Search<'a> {
    pub(crate) fn new(program: &'a Program, text: &'a str, mut meter: Meter) -> Result<Self> {
        meter.spend(program.pattern.lookarounds.len())?;
        let lookarounds = program.pattern.lookarounds.iter();
        let lookarounds = lookarounds.map(|_| LookaroundState::Probing { steps: 0 }).collect();
        Ok(Self { program, text, meter, lookarounds })
    }

    /// Finds the earliest end of any match that starts at or after `from`.
    pub(crate) fn earliest_end(&mut self, from: usize) -> Result<Option<usize>> {
        let scan = Scan::unanchored(from, self.text.len());
        self.program.leftmost.first(self, scan, |_| true)
    }

    /// Finds the earliest start of any match at or after `from`.
    pub(crate) fn leftmost_start(&mut self, from: usize) -> Result<Option<usize>> {
        let scan = Scan::unanchored(from, self.text.len());
        let Some(end) = self.program.leftmost.last(self, scan, |_| true)? else { return Ok(None) };
        self.program.backward.last(self, Scan::anchored(end, from), |_| true)
    }

    /// Finds the match of a pattern without back references.
    pub(crate) fn find(&mut self, from: usize) -> Result<Option<Range<usize>>> {
        let Some(start) = self.leftmost_start(from)? else { return Ok(None) };
        let root = &self.program.pattern.root;
        Ok(self.next_end(root, start..self.text.len(), None, |_| true)?.map(|end| start..end))
    }

    /// Finds the accepted end that a node prefers for a match at the start of `within`, among those
    /// that it prefers less than `rejected`.
    pub(crate) fn next_end(
        &mut self,
        node: &Node,
        within: Range<usize>,
        rejected: Option<usize>,
        accept: impl Fn(usize) -> bool,
    ) -> Result<Option<usize>> {
        match node.traits.preference() {
            Preference::Longest => {
                let scan = Scan::anchored(within.start, rejected.unwrap_or(within.end));
                node.forward.last(self, scan, |end| Some(end) != rejected && accept(end))
            }
            Preference::Shortest => {
                let scan = Scan::anchored(within.start, within.end);
                node.forward.first(self, scan, |end| Some(end) > rejected && accept(end))
            }
        }
    }

    fn lookaround_holds(&mut self, index: usize, at: usize) -> Result<bool> {
        let (Some(lookaround), Some(state)) =
            (self.program.pattern.lookarounds.get(index), self.lookarounds.get(index))
        else {
            return Err(SqlError::internal("a regular expression lacks one of its lookarounds"));
        };
        let steps = match state {
            LookaroundState::Known(known) => return Ok(known.contains(at) != lookaround.negated),
            LookaroundState::Probing { steps } => *steps,
        };
        let length = self.text.len();
        let (outward, inward, far, near) = match lookaround.direction {
            Direction::Forward => (&lookaround.forward, &lookaround.backward, length, 0),
            Direction::Backward => (&lookaround.backward, &lookaround.forward, 0, length),
        };
        let (found, next) = if steps > length as u64 {
            let known = inward.all(self, Scan::unanchored(far, near))?;
            (known.contains(at), LookaroundState::Known(known))
        } else {
            let before = self.meter.used();
            let found = outward.first(self, Scan::anchored(at, far), |_| true)?.is_some();
            (found, LookaroundState::Probing { steps: steps + (self.meter.used() - before) })
        };
        if let Some(state) = self.lookarounds.get_mut(index) {
            *state = next;
        }
        Ok(found != lookaround.negated)
    }
}

impl Context for Search<'_> {
    fn text(&self) -> &str {
        self.text
    }

    fn quota(&self) -> &Quota {
        &self.program.quota
    }

    fn spend(&mut self, steps: usize) -> Result<()> {
        self.meter.spend(steps)
    }

    fn holds(&mut self, constraint: Constraint, at: usize) -> Result<bool> {
        let (before, after) = self.text.split_at_checked(at).unwrap_or_default();
        let locale = self.program.pattern.locale;
        let word_before = || before.ends_with(|c| locale.is_in(&ctype::WORD, c));
        let word_after = || after.starts_with(|c| locale.is_in(&ctype::WORD, c));
        Ok(match constraint {
            Constraint::TextStart => before.is_empty(),
            Constraint::TextEnd => after.is_empty(),
            Constraint::LineStart => before.is_empty() || before.ends_with('\n'),
            Constraint::LineEnd => after.is_empty() || after.starts_with('\n'),
            Constraint::WordStart => !word_before() && word_after(),
            Constraint::WordEnd => word_before() && !word_after(),
            Constraint::WordBoundary => word_before() != word_after(),
            Constraint::NotWordBoundary => word_before() == word_after(),
            Constraint::Lookaround(index) => self.lookaround_holds(index, at)?,
        })
    }
}
