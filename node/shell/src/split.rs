//! Splits shell input into SQL statements.
//!
//! A statement ends at a semicolon outside quotes, dollar quotes and comments. The splitter does
//! not validate SQL. It only has to agree with the server's lexer on where quoting begins and ends:
//!
//! | opens       | closes                              | doubled quote | backslash escapes |
//! |-------------|-------------------------------------|---------------|-------------------|
//! | `'`         | `'`                                 | yes           | no                |
//! | `e'` `E'`   | `'`                                 | yes           | yes               |
//! | `b'` `B'`   | `'`                                 | yes           | yes               |
//! | `"`         | `"`                                 | yes           | no                |
//! | `$tag$`     | `$tag$`                             | no            | no                |
//! | `--`        | LF or CR                            | no            | no                |
//! | `/*`        | `*/`, nesting                       | no            | no                |
//!
//! Invariants: the statements and the remainder together cover the input, and no returned statement
//! consists only of white space and comments.

/// The result of splitting SQL text.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Split {
    /// The complete statements, trimmed and without their semicolons.
    pub statements: Vec<String>,
    /// Text after the last semicolon, untrimmed.
    pub rest: String,
    /// Whether the rest holds anything but white space and comments.
    pub rest_is_statement: bool,
    /// The unterminated quote or comment in which the rest ends, if any.
    pub open: Option<Unterminated>,
}

/// A kind of unterminated quote or comment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unterminated {
    /// `'...`, with or without escapes.
    SingleQuote,
    /// `"...`.
    DoubleQuote,
    /// `$tag$...`.
    DollarQuote,
    /// `/* ...`.
    Comment,
}

/// Splits `input` at the semicolons that end statements.
#[must_use]
pub(crate) fn split(input: &str) -> Split {
    let mut splitter = Splitter::default();
    let statements = splitter.push(input);
    Split {
        statements,
        rest: splitter.text,
        rest_is_statement: splitter.has_content,
        open: splitter.open,
    }
}

/// An incremental splitter. It scans each line once, unless the line is in an unterminated quote or
/// comment, because a statement may be as long as a dump.
///
/// Only quotes and comments may span pieces. Whole lines with their line ends satisfy that.
#[derive(Debug, Default)]
pub(crate) struct Splitter {
    /// The input after the last complete statement.
    text: String,
    /// The offset in `text` of the next token.
    position: usize,
    has_content: bool,
    previous_is_word: bool,
    open: Option<Unterminated>,
}

impl Splitter {
    /// Adds a piece of input, and returns the statements that it completes.
    pub(crate) fn push(&mut self, piece: &str) -> Vec<String> {
        self.text.push_str(piece);
        let mut statements = Vec::new();
        let mut start = 0;
        self.open = None;
        while let Some(tail) = self.text.get(self.position..) {
            let Some(first) = tail.chars().next() else { break };
            let token = token(tail, first, self.previous_is_word);
            if token.open.is_some() {
                // Rescan this token when more input arrives.
                self.has_content |= token.kind == Kind::Content;
                self.open = token.open;
                break;
            }
            if token.kind == Kind::Semicolon {
                if self.has_content {
                    let text = self.text.get(start..self.position).unwrap_or_default();
                    statements.push(text.trim().to_owned());
                }
                start = self.position + token.len;
                self.has_content = false;
            } else if token.kind == Kind::Content {
                self.has_content = true;
            }
            self.previous_is_word =
                token.kind == Kind::Content && is_word(first) && token.len == first.len_utf8();
            self.position += token.len;
        }
        self.text.drain(..start);
        self.position -= start;
        statements
    }

    /// The input after the last complete statement.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Whether the pending input has anything but white space and comments.
    pub(crate) fn is_statement(&self) -> bool {
        self.has_content
    }

    /// The unterminated quote or comment in which the pending input ends, if any.
    pub(crate) fn open(&self) -> Option<Unterminated> {
        self.open
    }

    /// The text of the unterminated quote or comment, which is empty if there is none.
    pub(crate) fn open_text(&self) -> &str {
        self.text.get(self.position..).unwrap_or_default()
    }

    /// Discards the pending input.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Returns the words, quoted strings and symbols of `text` with their offsets, skipping white space
/// and comments.
pub(crate) fn words(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        loop {
            let (start, tail) = (end, text.get(end..)?);
            let first = tail.chars().next()?;
            let Token { kind, mut len, .. } = token(tail, first, false);
            if is_word(first) && len == first.len_utf8() {
                len = tail.find(|c| !is_word(c)).unwrap_or(tail.len());
            }
            end += len;
            if kind != Kind::Blank {
                return Some((start, tail.get(..len)?));
            }
        }
    })
}

#[derive(PartialEq, Eq)]
enum Kind {
    Semicolon,
    Blank,
    Content,
}

struct Token {
    kind: Kind,
    len: usize,
    open: Option<Unterminated>,
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$'
}

fn token(tail: &str, first: char, previous_is_word: bool) -> Token {
    let content = |len, open| Token { kind: Kind::Content, len, open };
    match first {
        ';' => Token { kind: Kind::Semicolon, len: 1, open: None },
        '\'' => {
            let (len, closed) = quoted_length(tail, 1, '\'', false);
            content(len, (!closed).then_some(Unterminated::SingleQuote))
        }
        'e' | 'E' | 'b' | 'B' if !previous_is_word && tail.get(1..2) == Some("'") => {
            let (len, closed) = quoted_length(tail, 2, '\'', true);
            content(len, (!closed).then_some(Unterminated::SingleQuote))
        }
        '"' => {
            let (len, closed) = quoted_length(tail, 1, '"', false);
            content(len, (!closed).then_some(Unterminated::DoubleQuote))
        }
        '$' if !previous_is_word => match dollar_tag(tail) {
            Some(tag) => {
                let body = tail.get(tag.len()..).unwrap_or_default();
                match body.find(tag) {
                    Some(at) => content(tag.len() * 2 + at, None),
                    None => content(tail.len(), Some(Unterminated::DollarQuote)),
                }
            }
            None => content(1, None),
        },
        '-' if tail.starts_with("--") => {
            let len = tail.find(['\n', '\r']).map_or(tail.len(), |at| at + 1);
            Token { kind: Kind::Blank, len, open: None }
        }
        '/' if tail.starts_with("/*") => {
            let (len, closed) = comment_length(tail);
            Token { kind: Kind::Blank, len, open: (!closed).then_some(Unterminated::Comment) }
        }
        c if c.is_whitespace() => Token { kind: Kind::Blank, len: c.len_utf8(), open: None },
        c => content(c.len_utf8(), None),
    }
}

/// Returns the length of the quoted text that starts with `skip` opening bytes, and whether it is
/// closed.
fn quoted_length(tail: &str, skip: usize, quote: char, escapes: bool) -> (usize, bool) {
    let mut chars = tail.char_indices().skip(skip).peekable();
    while let Some((at, c)) = chars.next() {
        if escapes && c == '\\' {
            chars.next();
        } else if c == quote {
            if chars.peek().is_some_and(|(_, next)| *next == quote) {
                chars.next();
            } else {
                return (at + c.len_utf8(), true);
            }
        }
    }
    (tail.len(), false)
}

/// The opening `$tag$` of a dollar quote, if `tail` starts with one.
fn dollar_tag(tail: &str) -> Option<&str> {
    let end = tail.get(1..)?.find('$')? + 2;
    let name = tail.get(1..end - 1)?;
    let mut chars = name.chars();
    let starts_well = chars.next().is_none_or(|c| c.is_alphabetic() || c == '_');
    (starts_well && chars.all(|c| c.is_alphanumeric() || c == '_')).then(|| tail.get(..end))?
}

/// Returns the length of the block comment at the start of `tail`, and whether it is closed.
fn comment_length(tail: &str) -> (usize, bool) {
    let mut depth = 0_usize;
    let mut at = 0;
    while let Some(rest) = tail.get(at..) {
        if rest.is_empty() {
            break;
        }
        if rest.starts_with("/*") {
            depth += 1;
            at += 2;
        } else if rest.starts_with("*/") {
            depth -= 1;
            at += 2;
            if depth == 0 {
                return (at, true);
            }
        } else {
            at += rest.chars().next().map_or(1, char::len_utf8);
        }
    }
    (tail.len(), false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statements(input: &str) -> Vec<String> {
        let split = split(input);
        assert!(!split.rest_is_statement, "rest {:?}", split.rest);
        assert_eq!(split.open, None);
        split.statements
    }

    #[test]
    fn splits_at_semicolons_and_drops_empty_statements() {
        assert_eq!(statements("select 1; ;\n select 2 ;;\n"), ["select 1", "select 2"]);
        assert_eq!(statements("  -- nothing\n/* at all */ ;"), Vec::<String>::new());
        assert_eq!(statements(""), Vec::<String>::new());
    }

    #[test]
    fn semicolons_inside_quotes_do_not_split() {
        assert_eq!(statements("select ';', 'it''s;';"), ["select ';', 'it''s;'"]);
        assert_eq!(statements(r#"select ";""a";"#), [r#"select ";""a""#]);
        assert_eq!(statements(r"select e'\';', E'\\';"), [r"select e'\';', E'\\'"]);
        assert_eq!(statements("select $$;$$, $a$ $$ ; $a$;"), ["select $$;$$, $a$ $$ ; $a$"]);
    }

    #[test]
    fn a_backslash_in_a_plain_string_is_no_escape() {
        assert_eq!(statements(r"select '\'; select 2;"), [r"select '\'", "select 2"]);
        assert_eq!(statements(r"select name'\'; select 2;"), [r"select name'\'", "select 2"]);
    }

    #[test]
    fn a_dollar_inside_a_name_or_parameter_opens_nothing() {
        assert_eq!(statements("select a$b$c; select $1, $2;"), ["select a$b$c", "select $1, $2"]);
    }

    #[test]
    fn comments_may_hold_semicolons_and_quotes_and_nest() {
        assert_eq!(
            statements("select 1 -- it's; \n + 2; /* ; /* ' */ ; */ select 3;"),
            ["select 1 -- it's; \n + 2", "/* ; /* ' */ ; */ select 3"]
        );
    }

    #[test]
    fn a_carriage_return_ends_a_comment() {
        assert_eq!(statements("-- first\rselect 1;"), ["-- first\rselect 1"]);
    }

    #[test]
    fn an_unterminated_quote_or_comment_is_reported() {
        for (input, open) in [
            ("select 'a", Some(Unterminated::SingleQuote)),
            ("select e'a\\'", Some(Unterminated::SingleQuote)),
            ("select \"a", Some(Unterminated::DoubleQuote)),
            ("select $x$ $$", Some(Unterminated::DollarQuote)),
            ("select 1 /* /* */", Some(Unterminated::Comment)),
            ("select 1", None),
        ] {
            let split = split(input);
            assert_eq!(split.open, open, "{input}");
            assert_eq!(split.rest, input);
            assert!(split.rest_is_statement, "{input}");
        }
    }

    #[test]
    fn incremental_splitting_matches_splitting_at_once() {
        let input = "select 1; select\n'a;\n;b', $x$ ;\n$x$ -- c;\n, e'\\';\n' /* ;\n/* */ ; */\n; x\ny; z 'o";
        let whole = split(input);
        let mut splitter = Splitter::default();
        let statements: Vec<String> =
            input.split_inclusive('\n').flat_map(|line| splitter.push(line)).collect();
        assert_eq!(statements, whole.statements);
        assert_eq!(statements.len(), 3);
        assert_eq!(
            (splitter.text(), splitter.is_statement(), splitter.open()),
            (&*whole.rest, true, Some(Unterminated::SingleQuote))
        );
    }

    #[test]
    fn a_statement_of_many_lines_is_split_in_linear_time() {
        let mut splitter = Splitter::default();
        assert!(splitter.push("insert into t values\n").is_empty());
        for _ in 0..100_000 {
            assert!(splitter.push("(1, 'a line of a dump'),\n").is_empty());
        }
        assert_eq!(splitter.push("(2);\n").len(), 1);
    }

    #[test]
    fn text_outside_ascii_is_kept_whole() {
        assert_eq!(statements("select 'é;ß'; select $ü$;$ü$;"), ["select 'é;ß'", "select $ü$;$ü$"]);
    }
}
