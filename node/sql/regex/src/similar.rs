//! The translation of `SIMILAR TO` patterns.

use crdb_value::{Result, SqlError, SqlState};

/// Translates a `SIMILAR TO` pattern to a regular expression, as PostgreSQL's `similar_to_escape`
/// does. `None` is the default escape character, the backslash, and an empty `escape` is none.
///
/// # Errors
///
/// 22025 if `escape` has several characters, and 2200C for more than two escaped double quotes.
pub fn similar_to_escape(pattern: &str, escape: Option<&str>) -> Result<String> {
    let mut escape_chars = escape.unwrap_or("\\").chars();
    let escape = escape_chars.next();
    if escape_chars.next().is_some() {
        return Err(SqlError::new(SqlState::INVALID_ESCAPE, "invalid escape string")
            .with_hint("Escape string must be empty or one character."));
    }
    // For `substring`, the text before the first quote is as short as possible, and the text
    // between the quotes is captured and as long as possible.
    let mut separators = ["){1,1}?(", "){1,1}(?:"].into_iter();
    let mut brackets = Brackets::default();
    let mut regex = String::from("^(?:");
    let mut chars = pattern.chars();
    while let Some(mut c) = chars.next() {
        let escaped = Some(c) == escape;
        if escaped {
            let Some(next) = chars.next() else { break };
            c = next;
        }
        match c {
            '"' if escaped && brackets.depth == 0 => {
                regex.push_str(separators.next().ok_or_else(too_many_separators)?);
            }
            _ if escaped => regex.extend(['\\', c]),
            '\\' => regex.push_str("\\\\"),
            _ if brackets.depth > 0 => regex.push(c),
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '(' => regex.push_str("(?:"),
            '.' | '^' | '$' => regex.extend(['\\', c]),
            _ => regex.push(c),
        }
        // With a multibyte escape, PostgreSQL does not count multibyte characters as members.
        if c.is_ascii() || escape.is_none_or(|escape| escape.is_ascii()) {
            brackets.advance(c, escaped);
        }
    }
    regex.push_str(")$");
    Ok(regex)
}

/// The position within bracket expressions, where `%` and `_` are ordinary characters.
#[derive(Default)]
struct Brackets {
    /// The number of open brackets, including those of `[:alpha:]`.
    depth: usize,
    /// Whether the outermost expression starts with `^`.
    negated: bool,
    /// Whether the outermost expression has a member. Until then, `]` is one.
    has_member: bool,
}

impl Brackets {
    fn advance(&mut self, c: char, escaped: bool) {
        match c {
            _ if escaped => self.has_member = true,
            '[' if self.depth == 0 => *self = Self { depth: 1, ..Self::default() },
            _ if self.depth == 0 => {}
            '[' => (self.depth, self.has_member) = (self.depth + 1, true),
            ']' if self.has_member => self.depth -= 1,
            '^' if !self.negated => self.negated = true,
            _ => self.has_member = true,
        }
    }
}

fn too_many_separators() -> SqlError {
    SqlError::new(
        SqlState::INVALID_USE_OF_ESCAPE,
        "SQL regular expression may not contain more than two escape-double-quote separators",
    )
}
