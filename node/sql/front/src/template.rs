//! Auto-parameterization of integer literals in WHERE clauses.
//!
//! It lets `WHERE id = 7` and `WHERE id = 8` share a plan. It scans the text without parsing or
//! validating it, and replaces only literals that certainly mean the same as a parameter.
//!
//! Invariant: the template, with its numbers as `int8` parameters, either fails analysis or means
//! the same as the original text.

use std::fmt::Write as _;

use crate::lexer::{Lexeme, Token, lex};

/// A statement whose integer literals were replaced by parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    /// Its text, with `$1`, `$2`, ...
    pub text: String,
    /// The values of the parameters, at least one.
    pub numbers: Vec<i64>,
}

/// The state after the tokens so far. Only a number that is compared with a column is
/// replaced. Elsewhere it may be a column number or a precision, and a constant `1 = 0` saves a
/// scan.
#[derive(Clone, Copy)]
enum ScanState {
    Name,
    /// `k =`, `k <=`, `k BETWEEN 1 AND`.
    Comparison,
    /// `k BETWEEN`
    Between,
    /// `k BETWEEN 1`
    LowerBound,
    Other,
}

impl ScanState {
    fn next(self, lexeme: &Lexeme<'_>) -> Self {
        match self {
            Self::Name if lexeme.is_any(&["=", "<", ">", "<=", ">=", "<>"]) => Self::Comparison,
            Self::Name if lexeme.is("BETWEEN") => Self::Between,
            Self::Between => Self::LowerBound,
            Self::LowerBound if lexeme.is("AND") => Self::Comparison,
            _ if lexeme.token == Token::Word => Self::Name,
            _ => Self::Other,
        }
    }
}

impl Template {
    /// Returns the template of a SELECT, UPDATE or DELETE that compares with an integer after
    /// WHERE.
    #[must_use]
    pub fn of(text: &str) -> Option<Self> {
        let mut lexemes = lex(text).peekable();
        if !lexemes.next()?.is_any(&["SELECT", "UPDATE", "DELETE"]) {
            return None;
        }
        let mut template = Self { text: String::new(), numbers: Vec::new() };
        let (mut copied, mut is_condition, mut state) = (0, false, ScanState::Other);
        while let Some(lexeme) = lexemes.next() {
            // A statement with a template is listed as it was sent, and SHOW may have secrets.
            if lexeme.token == Token::Placeholder
                || lexeme.token == Token::LBracket && lexemes.peek()?.is("SHOW")
            {
                return None;
            }
            is_condition |= lexeme.is("WHERE");
            let is_operand =
                is_condition && matches!(state, ScanState::Comparison | ScanState::Between);
            state = state.next(&lexeme);
            let Some(number) = lexeme.text.parse().ok().filter(|_| is_operand) else { continue };
            let is_whole = lexemes.peek().is_none_or(|next| match next.token {
                Token::Word => next.start > lexeme.end(),
                other => matches!(other, Token::Semicolon | Token::RParen | Token::Comma),
            });
            if is_whole {
                template.numbers.push(number);
                let kept = text.get(copied..lexeme.start)?;
                // The space keeps the placeholder from joining the previous word.
                write!(template.text, "{kept} ${}", template.numbers.len()).ok()?;
                copied = lexeme.end();
            }
        }
        template.text.push_str(text.get(copied..)?);
        (!template.numbers.is_empty()).then_some(template)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_numbers_that_conditions_compare_with_become_parameters() {
        for (text, wanted) in [
            ("SELECT 1 FROM t WHERE k=7;", "SELECT 1 FROM t WHERE k= $1; [7]"),
            (
                "update t set v = 1 where (k >= 2) and j between 3 and 04 order by 1 limit 5",
                "update t set v = 1 where (k >=  $1) and j between  $2 and  $3 order by 1 limit 5 \
                 [2, 3, 4]",
            ),
            (
                "DELETE FROM t WHERE s = 'a = 1 b' /* = 2 x */ AND \"= 3 x\" <> 4",
                "DELETE FROM t WHERE s = 'a = 1 b' /* = 2 x */ AND \"= 3 x\" <>  $1 [4]",
            ),
            ("SELECT WHERE a = 1.5 OR a = 1. OR a = 1e3 OR a = 0x1 OR a = -1 OR a = 1_0", "none"),
            ("SELECT WHERE a = 1::int2 OR a = 1 + b OR a = 9223372036854775808", "none"),
            ("SELECT WHERE a = 1 AND b = $1", "none"),
            (
                "SELECT WHERE a = 1 AND b = e'\\' c = 2 d'",
                "SELECT WHERE a =  $1 AND b = e'\\' c = 2 d' [1]",
            ),
            ("EXPLAIN SELECT WHERE a = 1", "none"),
            ("SELECT a = 1 FROM t", "none"),
            ("SELECT FROM t WHERE 1 = 0 AND 2 BETWEEN 3 AND 4 AND f(a) = 5", "none"),
        ] {
            let shown = Template::of(text).map(|it| format!("{} {:?}", it.text, it.numbers));
            assert_eq!(shown.as_deref().unwrap_or("none"), wanted, "{text}");
        }
    }
}
