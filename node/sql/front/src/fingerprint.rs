//! Statement fingerprints: the text without its constants, comments and layout.
//!
//! Statements that differ only in their values, or in the length of their lists, share one. Like a
//! template, it is made by the lexer, without parsing.

use crate::lexer::{Lexeme, Token, lex};

/// The text that stands for further items of a list.
const MORE: &str = ", ...";

/// The class of a token, as far as spacing and lists depend on it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Word,
    /// `IS` or `NOT`, after which `NULL` and `TRUE` are no values.
    Predicate,
    Constant,
    Operator,
    Open,
    Close,
    /// A comma after a constant.
    ListComma,
    Comma,
    /// A token that has no space on either side, such as `.`.
    Joiner,
}

/// Returns the fingerprint of a statement, cut after about `bytes_max` bytes.
#[must_use]
pub fn fingerprint(text: &str, bytes_max: usize) -> String {
    let mut out = Output { text: String::new(), last: Class::Open, groups: Vec::new() };
    let (mut lexemes, mut end) = (lex(text).peekable(), 0);
    while let Some(mut lexeme) = lexemes.next() {
        let is_adjacent = end == lexeme.start;
        // A sign is part of its number.
        if lexeme.token == Token::Minus
            && !matches!(out.last, Class::Word | Class::Constant | Class::Close)
        {
            lexeme = lexemes.next_if(|it| it.token == Token::Number).unwrap_or(lexeme);
        }
        end = lexeme.end();
        out.push(lexeme.text, classify(&lexeme, out.last), is_adjacent);
        if out.text.len() > bytes_max {
            let end = (0..=bytes_max).rev().find(|at| out.text.is_char_boundary(*at));
            out.text.truncate(end.unwrap_or(0));
            out.text.push('…');
            break;
        }
    }
    // A huge token must not stay allocated behind the cut.
    out.text.shrink_to_fit();
    out.text
}

fn classify(lexeme: &Lexeme<'_>, last: Class) -> Class {
    match lexeme.token {
        Token::Number
        | Token::String
        | Token::BinaryString
        | Token::Placeholder
        | Token::Unterminated => Class::Constant,
        Token::LParen | Token::LBracket => Class::Open,
        Token::RParen | Token::RBracket => Class::Close,
        Token::Comma if last == Class::Constant => Class::ListComma,
        Token::Comma => Class::Comma,
        Token::Period | Token::Colon | Token::Cast => Class::Joiner,
        Token::Word => match last {
            _ if lexeme.is_any(&["IS", "NOT"]) => Class::Predicate,
            Class::Predicate | Class::Word => Class::Word,
            _ if lexeme.is_any(&["NULL", "TRUE", "FALSE"]) => Class::Constant,
            _ => Class::Word,
        },
        _ => Class::Operator,
    }
}

/// A fingerprint under construction.
struct Output {
    text: String,
    last: Class,
    /// The offsets of the open parentheses.
    groups: Vec<usize>,
}

impl Output {
    fn push(&mut self, token: &str, kind: Class, is_adjacent: bool) {
        let last = std::mem::replace(&mut self.last, kind);
        if (last, kind) == (Class::ListComma, Class::Constant) {
            self.text.pop();
            if !self.text.ends_with(MORE) {
                self.text.push_str(MORE);
            }
            return;
        }
        let is_joined = match (last, kind) {
            (Class::Open | Class::Joiner, _) => true,
            (_, Class::Close | Class::Comma | Class::ListComma | Class::Joiner) => true,
            (Class::Word, Class::Open) | (Class::Operator, Class::Operator) => is_adjacent,
            _ => false,
        };
        self.text.extend((!is_joined).then_some(' '));
        self.groups.extend((kind == Class::Open).then_some(self.text.len()));
        self.text.push_str(if kind == Class::Constant { "_" } else { token });
        if kind == Class::Close {
            self.merge_repeated_group();
        }
    }

    /// Drops the group that has just ended if it repeats the one before it, as the rows of VALUES
    /// do.
    fn merge_repeated_group(&mut self) {
        let Some((before, group)) = self.groups.pop().map(|at| self.text.split_at(at)) else {
            return;
        };
        let Some(before) = before.strip_suffix(", ") else { return };
        let before = before.strip_suffix(MORE).unwrap_or(before);
        if before.ends_with(group) {
            self.text.truncate(before.len());
            self.text.push_str(MORE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_comments_layout_and_the_length_of_lists_do_not_matter() {
        for (wanted, texts) in [
            (
                "SELECT a.b, count(*) FROM t WHERE k >= _ AND v IS NOT NULL",
                &[
                    "SELECT a.b,count(*) FROM t WHERE k>=7 AND v IS NOT NULL",
                    "SELECT a.b , count( * )\r\n FROM t /* x */ WHERE k >= $12 AND v IS NOT NULL",
                    "SELECT a.b, count(*) FROM t -- 1\n WHERE k >= -1.5 AND v IS NOT NULL",
                    "SELECT a.b, count(*) FROM t WHERE k >= E'a\\'b' AND v IS NOT NULL",
                    "SELECT a.b, count(*) FROM t WHERE k >= $x$ 'a $x$ AND v IS NOT NULL",
                ][..],
            ),
            (
                "INSERT INTO t2 VALUES (_, ...), ...",
                &[
                    "INSERT INTO t2 VALUES (1, 'it''s'), (-2, NULL)",
                    "INSERT INTO t2 VALUES ($1,$2,$3),($4,$5,$6),(.5,true,1.)",
                ],
            ),
            ("SELECT _::int - _, \"a 1\" FROM é", &["SELECT '1'::int - 1, \"a 1\" FROM é"]),
            ("SELECT ARRAY[_, ...], f(a), g(a)", &["SELECT ARRAY[1,2,3], f(a), g(a)"]),
            (")) (", &[") )("]),
        ] {
            for text in texts {
                assert_eq!(fingerprint(text, 100), wanted, "{text}");
            }
        }
    }

    #[test]
    fn a_long_one_is_cut_between_characters() {
        assert_eq!(fingerprint("SELECT ééééé", 10), "SELECT é…");
        assert!(fingerprint(&"a".repeat(1 << 20), 10).capacity() < 100);
        let rows = format!("VALUES {}(1)", "(1), ".repeat(100_000));
        assert_eq!(fingerprint(&rows, 30), "VALUES (_), ...");
    }
}
