//! The tokens of each syntax, outside bracket expressions.

use super::class::ClassItem;
use super::cursor::Cursor;
use super::escape::{self, Escape};
use crate::error::{Parsed, PatternError};
use crate::expr::{Bounds, Constraint, Direction};
use crate::flags::{Flags, Syntax};
use crate::tree::{Preference, Quantifier};

#[derive(Clone, Copy)]
pub(super) enum Token {
    Char(u32),
    Any,
    Class(ClassItem),
    /// The `[` of a bracket expression, whose rest is unread.
    Bracket,
    Constraint(Constraint),
    BackReference(usize),
    Open {
        capturing: bool,
    },
    Lookaround {
        direction: Direction,
        negated: bool,
    },
    Close,
    Bar,
    Quantifier(Quantifier),
    /// The `{` of a bound, whose rest is unread.
    Bound,
    End,
}

/// The characters of a bound.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BoundToken {
    Digit(u32),
    Comma,
    Close,
}

pub(super) struct Lexer<'a> {
    pub(super) cursor: Cursor<'a>,
    flags: Flags,
    /// The last token, on which the meaning of `*` and `^` in a BRE depends.
    previous: Option<Token>,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(cursor: Cursor<'a>, flags: Flags) -> Self {
        Self { cursor, flags, previous: None }
    }

    /// Reads a token. `groups` is the number of groups opened so far.
    pub(super) fn next(&mut self, groups: usize) -> Parsed<Token> {
        self.skip_blanks();
        while self.is_advanced() && self.cursor.eat("(?#") {
            self.cursor.until(")");
            self.skip_blanks();
        }
        let Some(c) = self.cursor.next() else { return Ok(Token::End) };
        let token = match (self.flags.syntax, c) {
            (Syntax::Literal, _) => Token::Char(c.into()),
            (_, '.') => Token::Any,
            (_, '[') if self.cursor.eat("[:<:]]") => Token::Constraint(Constraint::WordStart),
            (_, '[') if self.cursor.eat("[:>:]]") => Token::Constraint(Constraint::WordEnd),
            (_, '[') => Token::Bracket,
            (Syntax::Basic, _) => self.basic(c)?,
            (Syntax::Advanced, '\\') => match escape::parse(&mut self.cursor, groups)? {
                Escape::Char(code) => Token::Char(code),
                Escape::Class(class) => Token::Class(class),
                Escape::Constraint(constraint) => Token::Constraint(constraint),
                Escape::BackReference(number) => Token::BackReference(number),
            },
            (Syntax::Advanced | Syntax::Extended, _) => self.extended(c)?,
        };
        self.previous = Some(token);
        Ok(token)
    }

    fn is_advanced(&self) -> bool {
        self.flags.syntax == Syntax::Advanced
    }

    fn skip_blanks(&mut self) {
        if self.flags.expanded && self.flags.syntax != Syntax::Literal {
            self.cursor.skip_blanks(self.flags.locale);
        }
    }

    fn anchor(&self, c: char) -> Token {
        Token::Constraint(match (c, self.flags.line_anchors) {
            ('^', true) => Constraint::LineStart,
            ('^', false) => Constraint::TextStart,
            (_, true) => Constraint::LineEnd,
            (_, false) => Constraint::TextEnd,
        })
    }

    /// Reads the `?` that makes a quantifier non-greedy, if there is one.
    fn preference(&mut self) -> Preference {
        let shortest = self.is_advanced() && self.cursor.eat("?");
        if shortest { Preference::Shortest } else { Preference::Longest }
    }

    fn quantifier(&mut self, min: u8, max: Option<u8>) -> Token {
        let preference = Some(self.preference());
        Token::Quantifier(Quantifier { bounds: Bounds { min, max }, preference })
    }

    /// Reads a token of an ERE or an ARE.
    fn extended(&mut self, c: char) -> Parsed<Token> {
        Ok(match c {
            '|' => Token::Bar,
            '*' => self.quantifier(0, None),
            '+' => self.quantifier(1, None),
            '?' => self.quantifier(0, Some(1)),
            '{' => {
                self.skip_blanks();
                let is_bound = self.cursor.rest().starts_with(|c: char| c.is_ascii_digit());
                if is_bound { Token::Bound } else { Token::Char(c.into()) }
            }
            '(' if self.is_advanced() && self.cursor.eat("?") => self.special_group()?,
            '(' => Token::Open { capturing: true },
            ')' => Token::Close,
            '^' | '$' => self.anchor(c),
            '\\' => Token::Char(self.cursor.next().ok_or(PatternError::Escape)?.into()),
            _ => Token::Char(c.into()),
        })
    }

    /// Reads the rest of a token that starts with `(?`.
    fn special_group(&mut self) -> Parsed<Token> {
        if self.cursor.eat(":") {
            return Ok(Token::Open { capturing: false });
        }
        let direction = if self.cursor.eat("<") { Direction::Backward } else { Direction::Forward };
        match self.cursor.next() {
            Some(c @ ('=' | '!')) => Ok(Token::Lookaround { direction, negated: c == '!' }),
            _ => Err(PatternError::QuantifierOperand),
        }
    }

    /// Reads a token of a BRE.
    fn basic(&mut self, c: char) -> Parsed<Token> {
        let is_first = matches!(self.previous, None | Some(Token::Open { .. }));
        let follows_anchor = matches!(
            self.previous,
            Some(Token::Constraint(Constraint::TextStart | Constraint::LineStart))
        );
        Ok(match c {
            '*' if !is_first && !follows_anchor => self.quantifier(0, None),
            '^' if is_first => self.anchor(c),
            '$' => {
                self.skip_blanks();
                let rest = self.cursor.rest();
                let is_last = rest.is_empty() || rest.starts_with("\\)");
                if is_last { self.anchor(c) } else { Token::Char(c.into()) }
            }
            '\\' => match self.cursor.next().ok_or(PatternError::Escape)? {
                '{' => Token::Bound,
                '(' => Token::Open { capturing: true },
                ')' => Token::Close,
                '<' => Token::Constraint(Constraint::WordStart),
                '>' => Token::Constraint(Constraint::WordEnd),
                digit @ '1'..='9' => Token::BackReference(digit as usize - '0' as usize),
                other => Token::Char(other.into()),
            },
            _ => Token::Char(c.into()),
        })
    }

    /// Reads the rest of a bound after [`Token::Bound`].
    pub(super) fn bound(&mut self) -> Parsed<Quantifier> {
        let (min, after_min) = self.count()?;
        let min = min.unwrap_or(0);
        let has_comma = after_min == BoundToken::Comma;
        let (max, last) = if has_comma { self.count()? } else { (Some(min), after_min) };
        if last != BoundToken::Close || max.is_some_and(|max| max < min) {
            return Err(PatternError::Bound);
        }
        // The `?` of `{m}?` is read, and has no effect.
        let preference = has_comma.then_some(self.preference());
        Ok(Quantifier { bounds: Bounds { min, max }, preference })
    }

    /// Reads an optional number of at most 255, and the token after it.
    fn count(&mut self) -> Parsed<(Option<u8>, BoundToken)> {
        let mut count = None;
        loop {
            match (self.bound_token()?, count.unwrap_or(0)) {
                (BoundToken::Digit(digit), value @ ..=254) => count = Some(value * 10 + digit),
                (BoundToken::Digit(_), _) | (_, 256..) => return Err(PatternError::Bound),
                (token, _) => return Ok((count.and_then(|n| u8::try_from(n).ok()), token)),
            }
        }
    }

    fn bound_token(&mut self) -> Parsed<BoundToken> {
        self.skip_blanks();
        if self.cursor.eat(if self.flags.syntax == Syntax::Basic { "\\}" } else { "}" }) {
            return Ok(BoundToken::Close);
        }
        match self.cursor.next().ok_or(PatternError::Braces)? {
            ',' => Ok(BoundToken::Comma),
            c => c.to_digit(10).map(BoundToken::Digit).ok_or(PatternError::Bound),
        }
    }
}
