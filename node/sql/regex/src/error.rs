//! The errors of an invalid pattern.

use crdb_value::{SqlError, SqlState};

/// The reason that a pattern does not compile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PatternError {
    BackReference,
    Bound,
    Braces,
    Brackets,
    Class,
    CollatingElement,
    Director,
    EmbeddedOption,
    Escape,
    Flags,
    Parentheses,
    QuantifierOperand,
    Range,
    TooComplex,
}

/// The result of a step of compilation.
pub(crate) type Parsed<T> = Result<T, PatternError>;

impl From<PatternError> for SqlError {
    fn from(error: PatternError) -> Self {
        let reason = match error {
            PatternError::BackReference => "invalid backreference number",
            PatternError::Bound => "invalid repetition count(s)",
            PatternError::Braces => "braces {} not balanced",
            PatternError::Brackets => "brackets [] not balanced",
            PatternError::Class => "invalid character class",
            PatternError::CollatingElement => "invalid collating element",
            PatternError::Director => "invalid regexp (reg version 0.8)",
            PatternError::EmbeddedOption => "invalid embedded option",
            PatternError::Escape => "invalid escape \\ sequence",
            PatternError::Flags => "invalid argument to regex function",
            PatternError::Parentheses => "parentheses () not balanced",
            PatternError::QuantifierOperand => "quantifier operand invalid",
            PatternError::Range => "invalid character range",
            PatternError::TooComplex => "regular expression is too complex",
        };
        Self::new(SqlState::INVALID_REGEX, format!("invalid regular expression: {reason}"))
    }
}
