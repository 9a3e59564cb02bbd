//! Pattern matching for LIKE, ILIKE, SIMILAR TO and POSIX regular expressions, with a cache.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use crdb_sql_catalog::limits::Limits;
use crdb_value::{Result, SqlError, SqlState};
use fancy_regex::{Regex, RegexBuilder};
use memchr::memmem;

use super::posix;
use super::posix::Flags;

/// The maximum number of pattern kinds, and of patterns per kind, in a thread's cache.
const CACHE: usize = 64;

/// The maximum length of the text whose searcher a thread keeps.
const SEARCHER_BYTES: usize = 256;

/// The syntax and options of a pattern.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum PatternKind {
    Regex(Flags),
    Like { escape: Option<char>, insensitive: bool },
    Similar { escape: Option<char> },
}

thread_local! {
    /// The cache. Entries are shared, because each clone of a `Regex` allocates new scratch space.
    static COMPILED: RefCell<HashMap<PatternKind, HashMap<String, Rc<Regex>>>> = RefCell::default();
    /// The searcher for the last pattern of the form `%text%`. Building one takes longer than
    /// searching a short text, and a scan uses the same for each row.
    static SEARCHER: RefCell<Option<memmem::Finder<'static>>> = const { RefCell::new(None) };
}

fn cached(
    kind: PatternKind,
    pattern: &str,
    build: impl FnOnce() -> Result<Regex>,
) -> Result<Rc<Regex>> {
    if let Some(found) = COMPILED.with_borrow(|kinds| kinds.get(&kind)?.get(pattern).cloned()) {
        return Ok(found);
    }
    let regex = Rc::new(build()?);
    COMPILED.with_borrow_mut(|kinds| {
        if kinds.len() >= CACHE {
            kinds.clear();
        }
        let patterns = kinds.entry(kind).or_default();
        if patterns.len() >= CACHE {
            patterns.clear();
        }
        patterns.insert(pattern.to_owned(), Rc::clone(&regex));
    });
    Ok(regex)
}

fn compile(source: &str, insensitive: bool) -> Result<Regex> {
    RegexBuilder::new(source)
        .case_insensitive(insensitive)
        .dot_matches_new_line(true)
        .delegate_size_limit(1 << 20)
        .build()
        .map_err(regex_error)
}

/// Converts a regex error. The library's messages refer to the translated pattern, which the user
/// never saw.
pub(crate) fn regex_error(error: fancy_regex::Error) -> SqlError {
    use fancy_regex::{Error, ParseError};
    let cause = match error {
        Error::RuntimeError(_) => {
            return SqlError::new(SqlState::PROGRAM_LIMIT, "regular expression is too complex")
                .with_hint("Patterns without look-around and back references have no such limit.");
        }
        Error::ParseError(_, ParseError::UnclosedOpenParen | ParseError::GeneralParseError(_)) => {
            "parentheses () not balanced"
        }
        Error::ParseError(_, ParseError::InvalidClass) => "brackets [] not balanced",
        Error::ParseError(_, ParseError::TargetNotRepeatable | ParseError::InvalidRepeat) => {
            "quantifier operand invalid"
        }
        Error::ParseError(_, ParseError::TrailingBackslash | ParseError::InvalidEscape(_)) => {
            "invalid escape \\ sequence"
        }
        _ => "a range, count or reference is invalid, or the pattern is too large",
    };
    SqlError::new(SqlState::INVALID_REGEX, format!("invalid regular expression: {cause}"))
}

/// Compiles a regular expression. Fails if it needs backtracking and `text` is too long for that.
pub(crate) fn regex(limits: &Limits, text: &str, pattern: &str, flags: Flags) -> Result<Rc<Regex>> {
    let max = limits.backtracking_bytes;
    if text.len() > max && posix::translate(pattern, flags).backtracks {
        let message = format!(
            "patterns with look-around or back references are limited to input of {max} bytes"
        );
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
    }
    let build = || compile(&posix::translate(pattern, flags).source, flags.insensitive);
    cached(PatternKind::Regex(flags), pattern, build)
}

/// Evaluates a pattern of the form `%text%`. Returns `None` for any other.
fn matches_infix(text: &str, pattern: &str, escape: Option<char>) -> Option<bool> {
    let [b'%', infix @ .., b'%'] = pattern.as_bytes() else { return None };
    let is_special = |byte: &u8| matches!(byte, b'%' | b'_' | b'\\');
    if infix.len() > SEARCHER_BYTES || escape != Some('\\') || infix.iter().any(is_special) {
        return None;
    }
    SEARCHER.with_borrow_mut(|searcher| {
        searcher.take_if(|searcher| searcher.needle() != infix);
        let searcher = searcher.get_or_insert_with(|| memmem::Finder::new(infix).into_owned());
        Some(searcher.find(text.as_bytes()).is_some())
    })
}

/// Whether `text` matches a pattern that consists only of `%` and literal text.
fn matches_parts(text: &str, pattern: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('%') else { return text == pattern };
    let (middle, last) = rest.rsplit_once('%').unwrap_or(("", rest));
    let inner = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    // In UTF-8, the bytes of a part can match only at the start of a character.
    let Some(mut left) = inner.map(str::as_bytes) else { return false };
    // Matching each part as early as possible leaves the most text for the next ones.
    for part in middle.split('%') {
        match memmem::find(left, part.as_bytes()).and_then(|at| left.get(at + part.len()..)) {
            Some(behind) => left = behind,
            None => return false,
        }
    }
    true
}

/// Parses the argument of an ESCAPE clause. Returns `None` if it is empty.
pub(crate) fn escape(text: &str) -> Result<Option<char>> {
    let mut chars = text.chars();
    match (chars.next(), chars.next()) {
        (escape, None) => Ok(escape),
        _ => Err(SqlError::new(SqlState::INVALID_ESCAPE, "invalid escape string")
            .with_hint("Escape string must be empty or one character.")),
    }
}

/// Evaluates `text LIKE pattern`.
pub(crate) fn like(
    text: &str,
    pattern: &str,
    escape: Option<char>,
    insensitive: bool,
) -> Result<bool> {
    if !insensitive && let Some(matches) = matches_infix(text, pattern, escape) {
        return Ok(matches);
    }
    let is_special = |c: char| c == '_' || Some(c) == escape;
    if !insensitive && !pattern.contains(is_special) {
        return Ok(matches_parts(text, pattern));
    }
    matches_regex(text, pattern, escape, insensitive)
}

fn matches_regex(
    text: &str,
    pattern: &str,
    escape: Option<char>,
    insensitive: bool,
) -> Result<bool> {
    let regex = cached(PatternKind::Like { escape, insensitive }, pattern, || {
        let mut source = String::from("^");
        let mut chars = pattern.chars();
        // Whether the wildcards since the last literal have a `%`, and a `_` after that.
        let (mut has_percent, mut skips) = (false, false);
        while let Some(c) = chars.next() {
            let literal = match c {
                c if Some(c) == escape => chars.next(),
                '%' | '_' => {
                    source.push_str(if c == '%' { ".*" } else { "." });
                    (has_percent, skips) =
                        (has_percent || c == '%', skips || has_percent && c == '_');
                    continue;
                }
                c => Some(c),
            };
            match literal {
                Some(c) => source.push_str(&fancy_regex::escape(c.encode_utf8(&mut [0; 4]))),
                // The texts on which PostgreSQL's matcher gets as far as a trailing escape.
                None => source.push_str(if skips { ".*" } else { ".+" }),
            }
            (has_percent, skips) = (false, false);
        }
        source.push('$');
        compile(&source, insensitive)
    })?;
    let is_match = regex.is_match(text).map_err(regex_error)?;
    if is_match && pattern.chars().rev().take_while(|c| Some(*c) == escape).count() % 2 == 1 {
        let message = "LIKE pattern must not end with escape character";
        return Err(SqlError::new(SqlState::INVALID_ESCAPE, message));
    }
    Ok(is_match)
}

/// Evaluates `text SIMILAR TO pattern`.
pub(crate) fn similar(text: &str, pattern: &str, escape: Option<char>) -> Result<bool> {
    let regex = cached(PatternKind::Similar { escape }, pattern, || {
        let mut source = String::from("^(?:");
        let mut chars = pattern.chars();
        while let Some(c) = chars.next() {
            match c {
                c if Some(c) == escape => {
                    if let Some(literal) = chars.next() {
                        source.push_str(&fancy_regex::escape(literal.encode_utf8(&mut [0; 4])));
                    }
                }
                '%' => source.push_str(".*"),
                '_' => source.push('.'),
                '[' => {
                    chars = posix::bracket(chars.as_str(), Flags::default(), &mut source).chars()
                }
                '|' | '*' | '+' | '?' | '{' | '}' | '(' | ')' => source.push(c),
                c => source.push_str(&fancy_regex::escape(c.encode_utf8(&mut [0; 4]))),
            }
        }
        source.push_str(")$");
        compile(&source, false)
    })?;
    regex.is_match(text).map_err(regex_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_escape_character_is_part_of_the_cache_key() {
        assert_eq!(similar("a%", "a#%", Some('#')), Ok(true));
        assert_eq!(similar("a#%", "a#%", Some('\\')), Ok(true));
        assert_eq!(similar("a%", "a#%", Some('\\')), Ok(false));
        assert_eq!(like("a%", "a#%", Some('#'), false), Ok(true));
        assert_eq!(like("a%", "a#%", Some('\\'), false), Ok(false));
        assert_eq!(like("A#b", "a#%", Some('\\'), true), Ok(true));
    }

    /// Returns all strings of up to `max` letters.
    fn strings(letters: &str, max: usize) -> Vec<String> {
        let mut all = vec![String::new()];
        let mut from = 0;
        for _ in 0..max {
            let longer: Vec<String> = all[from..]
                .iter()
                .flat_map(|s| letters.chars().map(move |c| format!("{s}{c}")))
                .collect();
            from = all.len();
            all.extend(longer);
        }
        all
    }

    #[test]
    fn the_fast_path_agrees_with_the_regex() {
        let texts = strings("ab\n", 4);
        for pattern in strings("ab%", 4) {
            for text in &texts {
                let expected = matches_regex(text, &pattern, None, false);
                assert_eq!(Ok(matches_parts(text, &pattern)), expected, "{text:?} {pattern:?}");
                assert_eq!(
                    like(text, &pattern, Some('\\'), false),
                    expected,
                    "{text:?} {pattern:?}"
                );
            }
        }
        assert!(matches_parts("größer", "%ö%r") && !matches_parts("größer", "%ö%ö%"));
    }

    #[test]
    fn evicted_patterns_are_compiled_again() {
        for round in 0..3 {
            for number in 0..2 * CACHE {
                let text = format!("{number}x");
                assert_eq!(like(&text, &format!("{number}_"), None, false), Ok(true), "{round}");
            }
        }
    }
}
