//! The construction of the character sets that atoms match.

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

use crate::ctype::{self, NamedClass};
use crate::error::{Parsed, PatternError};
use crate::flags::Flags;

/// The limit on the ranges that are added to all classes of a pattern.
const MAX_RANGES: usize = 2_000_000;

/// A named class or its complement, such as `\W`.
#[derive(Clone, Copy)]
pub(super) struct ClassItem {
    pub(super) class: &'static NamedClass,
    pub(super) negated: bool,
}

/// The builder of a pattern's classes, one after another.
pub(super) struct ClassBuilder {
    flags: Flags,
    ranges: Vec<ClassUnicodeRange>,
    /// The ranges added to this class and the earlier ones.
    total: usize,
}

impl ClassBuilder {
    pub(super) fn new(flags: Flags) -> Self {
        Self { flags, ranges: Vec::new(), total: 0 }
    }

    fn push(&mut self, range: ClassUnicodeRange) -> Parsed<()> {
        self.ranges.push(range);
        self.total += 1;
        if self.total > MAX_RANGES { Err(PatternError::TooComplex) } else { Ok(()) }
    }

    fn push_cases(&mut self, c: char) -> Parsed<()> {
        let cases = [self.flags.locale.lowercase(c), self.flags.locale.uppercase(c)];
        cases.into_iter().try_for_each(|case| self.push(ClassUnicodeRange::new(case, case)))
    }

    /// Adds a character. If case is ignored, it stands for its lowercase and its uppercase, so that
    /// a titlecase letter does not match itself, as in PostgreSQL.
    pub(super) fn add_char(&mut self, code: u32) -> Parsed<()> {
        match char::from_u32(code) {
            Some(c) if self.flags.insensitive => self.push_cases(c),
            Some(c) => self.push(ClassUnicodeRange::new(c, c)),
            None => Ok(()),
        }
    }

    /// Adds the characters among an inclusive range of codes.
    pub(super) fn add_range(&mut self, first: u32, last: u32) -> Parsed<()> {
        if first > last {
            return Err(PatternError::Range);
        }
        for (low, high) in [(0, 0xD7FF), (0xE000, char::MAX.into())] {
            let bounds = char::from_u32(first.max(low)).zip(char::from_u32(last.min(high)));
            let Some((start, end)) = bounds.filter(|(start, end)| start <= end) else { continue };
            let range = ClassUnicodeRange::new(start, end);
            self.push(range)?;
            if self.flags.insensitive {
                ctype::cased_within(range).try_for_each(|c| self.push_cases(c))?;
            }
        }
        Ok(())
    }

    pub(super) fn add_class(&mut self, item: ClassItem) -> Parsed<()> {
        let mut class = self.flags.locale.members(item.class);
        if item.negated {
            class.negate();
        }
        class.iter().try_for_each(|range| self.push(*range))
    }

    /// Returns the class or its complement, and starts the next one.
    pub(super) fn finish(&mut self, negated: bool) -> ClassUnicode {
        if negated && self.flags.within_lines {
            self.ranges.push(ClassUnicodeRange::new('\n', '\n'));
        }
        let mut class = ClassUnicode::new(self.ranges.drain(..));
        if negated {
            class.negate();
        }
        class
    }
}
