//! Parse errors and their SQLSTATEs.

use crate::ast::Pos;
use crate::limits::MAX_DEPTH;

pub(crate) type Result<T> = std::result::Result<T, ParseError>;

/// The error for SQL text that does not parse.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ParseError {
    /// The kind of error, which determines the SQLSTATE.
    pub kind: ParseErrorKind,
    /// The message, in PostgreSQL's wording where it has one.
    pub message: String,
    /// A longer explanation.
    pub detail: Option<String>,
    /// A suggested fix.
    pub hint: Option<String>,
    /// The position of the error.
    pub pos: Pos,
}

/// The kinds of parse error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParseErrorKind {
    /// 42601: a syntax error.
    Syntax,
    /// 54001: nested too deeply.
    TooComplex,
    /// 54000: too many tokens.
    TooLarge,
    /// 0A000: recognised but not implemented.
    FeatureNotSupported,
    /// 22P02: a malformed literal.
    InvalidText,
    /// 22003: a number that does not fit its type.
    NumberOutOfRange,
    /// 22021: invalid UTF-8, or a NUL byte.
    InvalidEncoding,
    /// 22023: an option with an argument of the wrong kind.
    InvalidParameterValue,
    /// 42P02: a parameter number out of range.
    UndefinedParameter,
    /// 42P11: contradictory options of a cursor.
    InvalidCursorDefinition,
}

impl ParseErrorKind {
    /// Returns the SQLSTATE.
    pub fn sqlstate(self) -> &'static str {
        match self {
            ParseErrorKind::Syntax => "42601",
            ParseErrorKind::TooComplex => "54001",
            ParseErrorKind::TooLarge => "54000",
            ParseErrorKind::FeatureNotSupported => "0A000",
            ParseErrorKind::InvalidText => "22P02",
            ParseErrorKind::NumberOutOfRange => "22003",
            ParseErrorKind::InvalidEncoding => "22021",
            ParseErrorKind::InvalidParameterValue => "22023",
            ParseErrorKind::UndefinedParameter => "42P02",
            ParseErrorKind::InvalidCursorDefinition => "42P11",
        }
    }
}

impl ParseError {
    pub(crate) fn new(kind: ParseErrorKind, message: impl Into<String>, pos: Pos) -> ParseError {
        ParseError { kind, message: message.into(), detail: None, hint: None, pos }
    }

    pub(crate) fn syntax(message: impl Into<String>, pos: Pos) -> ParseError {
        ParseError::new(ParseErrorKind::Syntax, message, pos)
    }

    /// Returns the error for a statement that is nested too deeply.
    pub(crate) fn too_deep(pos: Pos) -> ParseError {
        let message = "the statement is nested too deeply";
        let hint = Some(format!("Expressions and queries may nest {MAX_DEPTH} levels deep."));
        ParseError { hint, ..ParseError::new(ParseErrorKind::TooComplex, message, pos) }
    }

    /// Returns the error for a recognised but unimplemented feature.
    pub(crate) fn unsupported(feature: impl Into<String>, pos: Pos) -> ParseError {
        ParseError::new(ParseErrorKind::FeatureNotSupported, feature, pos)
    }
}
