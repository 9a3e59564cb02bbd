//! The options of a pattern, from a function's flags argument or from the pattern itself.

use crdb_value::{Result, SqlError, SqlState};

use crate::ctype::Locale;

/// The language that a pattern is written in.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq, Hash)]
pub enum Syntax {
    /// Advanced regular expressions (AREs).
    #[default]
    Advanced,
    /// POSIX extended regular expressions (EREs).
    Extended,
    /// POSIX basic regular expressions (BREs).
    Basic,
    /// A literal string.
    Literal,
}

/// The options of a pattern. Those embedded in the pattern override them.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq, Hash)]
pub struct Flags {
    /// The language of the pattern.
    pub syntax: Syntax,
    /// Whether case is ignored.
    pub insensitive: bool,
    /// Whether `.` and `[^...]` exclude the newline.
    pub within_lines: bool,
    /// Whether `^` and `$` also match at the start and the end of a line.
    pub line_anchors: bool,
    /// Whether white space and `#` comments in the pattern are ignored.
    pub expanded: bool,
    /// The locale of the character classes and the case mappings. No letter selects it.
    pub locale: Locale,
}

impl Flags {
    /// Parses the flags argument of a SQL function, without `g`. A later letter overrides an
    /// earlier one.
    ///
    /// # Errors
    ///
    /// 22023 for an unknown letter.
    pub fn parse(letters: &str) -> Result<Self> {
        letters.chars().try_fold(Self::default(), |flags, letter| {
            // PostgreSQL documents `e` as ERE, but as an argument it selects BRE. `(?e)` works.
            flags.with(if letter == 'e' { 'b' } else { letter }).ok_or_else(|| {
                let message = format!("invalid regular expression option: \"{letter}\"");
                SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            })
        })
    }

    /// Applies an option letter. Returns `None` if it is unknown.
    pub(crate) fn with(mut self, letter: char) -> Option<Self> {
        match letter {
            'b' => self.syntax = Syntax::Basic,
            'e' => self.syntax = Syntax::Extended,
            'q' => self.syntax = Syntax::Literal,
            'c' | 'i' => self.insensitive = letter == 'i',
            't' | 'x' => self.expanded = letter == 'x',
            'm' | 'n' => (self.within_lines, self.line_anchors) = (true, true),
            'p' => (self.within_lines, self.line_anchors) = (true, false),
            'w' => (self.within_lines, self.line_anchors) = (false, true),
            's' => (self.within_lines, self.line_anchors) = (false, false),
            _ => return None,
        }
        Some(self)
    }
}
