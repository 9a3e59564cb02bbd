//! PostgreSQL's regular expressions, with the results of PostgreSQL 15 in the locale C.UTF-8 or C.
//!
//! They differ from Perl's in more than syntax. The match is the leftmost one, and then the longest
//! or the shortest, as the whole pattern prefers. Only then is it divided among the groups.
//!
//! `syntax` parses a pattern into a `tree`. Each node has an `expr`, which is the language that the
//! node matches, and an `automaton` for it. `search` finds the match with the automata of the root,
//! and `dissect` divides it with those of the other nodes. An automaton is a lazy DFA of
//! `regex-automata` wherever that can express the language, and a simulated NFA elsewhere.
//!
//! Invariants:
//!
//! 1. The `expr` of a node without back references is exact, so dissecting it cannot fail. With
//!    back references it is a superset, and dissection backtracks.
//! 2. Every scan is counted. The work that is not linear in the text is charged to a [`Budget`].
//! 3. The parser limits the size and the depth of a pattern, which bounds all recursion. The
//!    automata are built on first use, within a memory quota for each [`Regex`].
//! 4. Positions are byte offsets into the whole text, on character boundaries. Constraints see the
//!    whole text, wherever a scan starts or stops.

mod automaton;
mod budget;
mod ctype;
mod dissect;
mod error;
mod expr;
mod flags;
mod positions;
mod search;
mod similar;
mod stack;
mod syntax;
mod tree;

use std::fmt;
use std::ops::Range;

use crdb_value::{Result, SqlError};

pub use crate::budget::Budget;
pub use crate::ctype::Locale;
use crate::dissect::{Captures, Dissector};
pub use crate::flags::{Flags, Syntax};
use crate::search::{Program, Search};
pub use crate::similar::similar_to_escape;

/// A compiled regular expression. It caches automata as it is used, so it belongs to one thread.
pub struct Regex {
    program: Program,
}

impl Regex {
    /// Compiles a pattern.
    ///
    /// # Errors
    ///
    /// 2201B if the pattern is invalid, too large or too deeply nested.
    pub fn new(pattern: &str, flags: Flags) -> Result<Self> {
        Ok(Self { program: Program::new(syntax::parse(pattern, flags)?) })
    }

    /// The number of capturing groups, without the whole match.
    #[must_use]
    pub fn group_count(&self) -> usize {
        self.program.pattern.group_count
    }

    /// Whether the pattern matches anywhere in the text.
    ///
    /// # Errors
    ///
    /// 54000 if the budget runs out.
    pub fn is_match(&self, text: &str, budget: &mut Budget) -> Result<bool> {
        if self.has_back_references() {
            return Ok(self.captures_at(text, 0, budget)?.is_some());
        }
        let mut search = Search::new(&self.program, text, budget.meter(text.len()))?;
        let end = stack::with_room_for(self.program.pattern.depth, || search.earliest_end(0));
        budget.charge(&search.meter, text.len())?;
        Ok(end?.is_some())
    }

    /// Finds the first match that starts at or after the byte offset `start`. Anchors, word
    /// boundaries and lookbehind see the text before `start`. Nothing matches beyond the text.
    ///
    /// # Errors
    ///
    /// 54000 if the budget runs out, and XX000 if `start` is inside a character.
    pub fn find_at(
        &self,
        text: &str,
        start: usize,
        budget: &mut Budget,
    ) -> Result<Option<Range<usize>>> {
        if self.has_back_references() {
            return Ok(self.captures_at(text, start, budget)?.as_ref().and_then(whole_match));
        }
        self.search(text, start, budget, |search| search.find(start), |span| Some(span.end))
    }

    /// Finds the same match as [`Regex::find_at`], with its groups. Element 0 is the whole match,
    /// and element `n` is group `n`, or `None` if that took no part in the match.
    ///
    /// # Errors
    ///
    /// Those of [`Regex::find_at`].
    pub fn captures_at(
        &self,
        text: &str,
        start: usize,
        budget: &mut Budget,
    ) -> Result<Option<Vec<Option<Range<usize>>>>> {
        let run = |search: &mut Search<'_>| Dissector::new(search).find(start);
        self.search(text, start, budget, run, |captures| Some(whole_match(captures)?.end))
    }

    fn has_back_references(&self) -> bool {
        self.program.pattern.root.traits.back_references
    }

    /// Runs a search, and charges the work that is not linear in the text up to the match's end.
    fn search<T>(
        &self,
        text: &str,
        start: usize,
        budget: &mut Budget,
        run: impl FnOnce(&mut Search<'_>) -> Result<Option<T>>,
        end_of: impl FnOnce(&T) -> Option<usize>,
    ) -> Result<Option<T>> {
        if start > text.len() {
            return Ok(None);
        }
        if !text.is_char_boundary(start) {
            return Err(SqlError::internal("a regular expression search starts in a character"));
        }
        let mut search = Search::new(&self.program, text, budget.meter(text.len() - start))?;
        let found = stack::with_room_for(self.program.pattern.depth, || run(&mut search));
        let end = found.as_ref().ok().and_then(Option::as_ref).and_then(end_of);
        budget.charge(&search.meter, end.unwrap_or(text.len()) - start)?;
        found
    }
}

impl fmt::Debug for Regex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Regex").field("group_count", &self.group_count()).finish_non_exhaustive()
    }
}

fn whole_match(captures: &Captures) -> Option<Range<usize>> {
    captures.first()?.clone()
}
