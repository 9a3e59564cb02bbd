//! Bracket expressions.

use super::class::{ClassBuilder, ClassItem};
use super::cursor::Cursor;
use super::escape::{self, Escape};
use crate::ctype::NamedClass;
use crate::error::{Parsed, PatternError};
use crate::flags::{Flags, Syntax};

/// The POSIX names of collating elements: runs of consecutive characters, by their first. A slash
/// separates the names of one character.
const ELEMENT_NAMES: [(char, &str); 5] = [
    (
        '\0',
        "NUL SOH STX ETX EOT ENQ ACK BEL/alert BS/backspace HT/tab LF/newline VT/vertical-tab \
         FF/form-feed CR/carriage-return SO SI DLE DC1 DC2 DC3 DC4 NAK SYN ETB CAN EM SUB ESC \
         IS4/FS IS3/GS IS2/RS IS1/US",
    ),
    (
        ' ',
        "space exclamation-mark quotation-mark number-sign dollar-sign percent-sign ampersand \
         apostrophe left-parenthesis right-parenthesis asterisk plus-sign comma \
         hyphen/hyphen-minus period/full-stop slash/solidus zero one two three four five six seven \
         eight nine colon semicolon less-than-sign equals-sign greater-than-sign question-mark \
         commercial-at",
    ),
    (
        '[',
        "left-square-bracket backslash/reverse-solidus right-square-bracket \
         circumflex/circumflex-accent underscore/low-line grave-accent",
    ),
    ('{', "left-brace/left-curly-bracket vertical-line right-brace/right-curly-bracket tilde"),
    ('\x7F', "DEL"),
];

#[derive(Clone, Copy)]
enum Token {
    Char(u32),
    /// A `-` that is neither first nor last.
    Dash,
    /// A class escape, such as `\d`.
    Class(ClassItem),
    /// `[.`
    CollatingElement,
    /// `[=`
    EquivalenceClass,
    /// `[:`
    ClassName,
    Close,
}

/// Parses a bracket expression after its `[` or `[^`, and adds its members to `class`.
pub(super) fn parse(
    cursor: &mut Cursor<'_>,
    flags: Flags,
    groups: usize,
    class: &mut ClassBuilder,
) -> Parsed<()> {
    let mut parser = BracketParser { cursor, flags, groups, token: Token::Close };
    if let Some(c) = [']', '-'].into_iter().find(|&c| parser.cursor.rest().starts_with(c)) {
        parser.cursor.next();
        parser.token = Token::Char(c.into());
    } else {
        parser.advance()?;
    }
    while !matches!(parser.token, Token::Close) {
        parser.member(class)?;
    }
    Ok(())
}

struct BracketParser<'c, 'a> {
    cursor: &'c mut Cursor<'a>,
    flags: Flags,
    groups: usize,
    token: Token,
}

impl<'a> BracketParser<'_, 'a> {
    fn advance(&mut self) -> Parsed<()> {
        self.token = match self.cursor.next().ok_or(PatternError::Brackets)? {
            ']' => Token::Close,
            '-' if !self.cursor.rest().starts_with(']') => Token::Dash,
            '[' if self.cursor.rest().is_empty() => return Err(PatternError::Brackets),
            '[' if self.cursor.eat(".") => Token::CollatingElement,
            '[' if self.cursor.eat("=") => Token::EquivalenceClass,
            '[' if self.cursor.eat(":") => Token::ClassName,
            '\\' if self.flags.syntax == Syntax::Advanced => {
                match escape::parse(self.cursor, self.groups)? {
                    Escape::Char(code) => Token::Char(code),
                    Escape::Class(class) => Token::Class(class),
                    _ => return Err(PatternError::Escape),
                }
            }
            c => Token::Char(c.into()),
        };
        Ok(())
    }

    fn member(&mut self, class: &mut ClassBuilder) -> Parsed<()> {
        match self.token {
            Token::Dash | Token::Close => Err(PatternError::Range),
            Token::Class(item) => class.add_class(item).and_then(|()| self.advance()),
            Token::ClassName => {
                let named = NamedClass::find(self.name(":]")?, self.flags.insensitive);
                class.add_class(ClassItem {
                    class: named.ok_or(PatternError::Class)?,
                    negated: false,
                })
            }
            Token::EquivalenceClass => class.add_char(element(self.name("=]")?)?),
            start @ (Token::Char(_) | Token::CollatingElement) => {
                let first = self.endpoint()?;
                match (start, self.token) {
                    (_, Token::Dash) => {
                        self.advance()?;
                        class.add_range(first, self.endpoint()?)
                    }
                    (Token::Char(_), _) => class.add_char(first),
                    _ => class.add_range(first, first),
                }
            }
        }
    }

    /// Parses a character that can be an end of a range.
    fn endpoint(&mut self) -> Parsed<u32> {
        match self.token {
            Token::Char(code) => self.advance().map(|()| code),
            Token::Dash => self.advance().map(|()| '-'.into()),
            Token::CollatingElement => element(self.name(".]")?),
            _ => Err(PatternError::Range),
        }
    }

    fn name(&mut self, terminator: &str) -> Parsed<&'a str> {
        let name = self.cursor.until(terminator).ok_or(PatternError::Brackets)?;
        self.advance()?;
        Ok(name)
    }
}

/// Finds the code of a collating element, which is one character or the name of one.
fn element(name: &str) -> Parsed<u32> {
    if let Ok(c) = name.parse::<char>() {
        return Ok(c.into());
    }
    let mut named = ELEMENT_NAMES.iter().flat_map(|&(first, run)| (first..).zip(run.split(' ')));
    let found = named.find(|(_, names)| names.split('/').any(|known| known == name));
    found.map(|(c, _)| c.into()).ok_or(PatternError::CollatingElement)
}
