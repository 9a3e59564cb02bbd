//! The reading position in a pattern.

use crate::ctype::{self, Locale};

/// The unread part of a pattern.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    rest: &'a str,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(pattern: &'a str) -> Self {
        Self { rest: pattern }
    }

    pub(super) fn rest(&self) -> &'a str {
        self.rest
    }

    pub(super) fn next(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let c = chars.next();
        self.rest = chars.as_str();
        c
    }

    /// Consumes a prefix. Returns whether it was there.
    pub(super) fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes a digit, if one is next.
    pub(super) fn digit(&mut self, radix: u32) -> Option<u32> {
        let digit = self.rest.chars().next()?.to_digit(radix)?;
        self.next();
        Some(digit)
    }

    /// Consumes a terminator and returns the text before it. Without one, consumes everything.
    pub(super) fn until(&mut self, terminator: &str) -> Option<&'a str> {
        let split = self.rest.split_once(terminator);
        self.rest = split.map_or("", |(_, rest)| rest);
        split.map(|(text, _)| text)
    }

    /// Consumes the white space and the comments of the expanded syntax.
    pub(super) fn skip_blanks(&mut self, locale: Locale) {
        loop {
            self.rest = self.rest.trim_start_matches(|c| locale.is_in(&ctype::SPACE, c));
            if !self.eat("#") {
                return;
            }
            self.until("\n");
        }
    }
}
