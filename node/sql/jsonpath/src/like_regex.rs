//! The patterns of `like_regex`: PostgreSQL's regular expressions with XQuery's flags.
//!
//! A compiled [`Regex`] belongs to one thread, but a path is shared between threads. So the path
//! keeps the text, and each thread caches the patterns that it has used last.

use std::cell::RefCell;
use std::collections::VecDeque;

use crdb_regex::{Flags, Regex, Syntax};
use crdb_value::{Result, SqlError, SqlState};

use crate::budget::Budget;

/// The flags, in the order of the canonical text.
const FLAGS: &str = "ismxq";
/// The number of compiled patterns that a thread keeps.
const CACHE_ENTRIES: usize = 16;
/// The steps for compiling a pattern, in addition to those for its bytes.
const COMPILE_STEPS: usize = 1000;
/// The steps for compiling one byte of a pattern. The two of `\w` add hundreds of ranges.
const COMPILE_STEPS_PER_BYTE: usize = 32;
/// The steps of a matcher, such as DFA transitions, that count as one step of a path.
const MATCHER_STEPS_PER_STEP: u64 = 16;

thread_local! {
    /// The compiled patterns, most recently used first.
    static CACHE: RefCell<VecDeque<(Pattern, Regex)>> = const { RefCell::new(VecDeque::new()) };
}

/// A valid pattern.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Pattern {
    pub(crate) source: String,
    /// The flags in canonical order, without repetitions.
    pub(crate) flags: String,
}

impl Pattern {
    pub(crate) fn new(source: String, flags: &str) -> Result<Self> {
        if let Some(unknown) = flags.chars().find(|flag| !FLAGS.contains(*flag)) {
            return Err(SqlError::syntax("invalid input syntax for type jsonpath").with_detail(
                format!("Unrecognized flag character \"{unknown}\" in LIKE_REGEX predicate."),
            ));
        }
        if flags.contains('x') && !flags.contains('q') {
            let message = "XQuery \"x\" flag (expanded regular expressions) is not implemented";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let pattern = Self { source, flags: FLAGS.matches(|it| flags.contains(it)).collect() };
        pattern.compile()?;
        Ok(pattern)
    }

    fn compile(&self) -> Result<Regex> {
        let has = |flag| self.flags.contains(flag);
        let flags = Flags { insensitive: has('i'), ..Flags::default() };
        let flags = if has('q') {
            Flags { syntax: Syntax::Literal, ..flags }
        } else {
            Flags { within_lines: !has('s'), line_anchors: has('m'), ..flags }
        };
        Regex::new(&self.source, flags)
    }

    pub(crate) fn is_match(&self, text: &str, budget: &Budget) -> Result<bool> {
        budget.scan(self.source.len())?;
        CACHE.with_borrow_mut(|cache| {
            let position = cache.iter().position(|(pattern, _)| pattern == self);
            let (pattern, regex) = match position.and_then(|it| cache.remove(it)) {
                Some(entry) => entry,
                None => {
                    budget.spend(COMPILE_STEPS + COMPILE_STEPS_PER_BYTE * self.source.len())?;
                    (self.clone(), self.compile()?)
                }
            };
            let is_match = search(&regex, text, budget);
            cache.truncate(CACHE_ENTRIES - 1);
            cache.push_front((pattern, regex));
            is_match
        })
    }
}

fn search(regex: &Regex, text: &str, budget: &Budget) -> Result<bool> {
    let spend = |matcher_steps: u64| {
        budget.spend(usize::try_from(matcher_steps / MATCHER_STEPS_PER_STEP).unwrap_or(usize::MAX))
    };
    // The matcher only charges work beyond a linear pass, but a path can repeat that pass.
    spend(text.len() as u64)?;
    let granted = budget.steps_left().saturating_mul(MATCHER_STEPS_PER_STEP);
    let mut matcher_budget = crdb_regex::Budget::new(granted);
    let is_match = regex.is_match(text, &mut matcher_budget)?;
    spend(granted - matcher_budget.remaining())?;
    Ok(is_match)
}
