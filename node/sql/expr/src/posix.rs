//! Translation of PostgreSQL's regular expressions to the syntax of the `fancy-regex` crate.
//!
//! That crate matches in linear time unless a pattern has look-around or back references.

use crdb_value::{Result, SqlError, SqlState};

/// Unicode replacements for POSIX classes, which are ASCII-only in `fancy-regex`.
const CLASSES: [(&str, &str); 6] = [
    (":alpha:]", r"\p{L}"),
    (":alnum:]", r"\p{L}0-9"),
    (":upper:]", r"\p{Lu}"),
    (":lower:]", r"\p{Ll}"),
    (":space:]", r"\s"),
    (":word:]", r"\w"),
];

/// The options from the `flags` argument of a regular expression function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Flags {
    pub(crate) insensitive: bool,
    /// Neither `.` nor `[^...]` matches a line break.
    pub(crate) within_lines: bool,
    /// `^` and `$` also match at line breaks.
    pub(crate) line_anchors: bool,
    /// Whitespace and comments in the pattern are ignored.
    pub(crate) expanded: bool,
    /// The pattern is plain text.
    pub(crate) literal: bool,
}

impl Flags {
    /// Parses the flag letters. A later one overrides an earlier one.
    pub(crate) fn parse(letters: &str) -> Result<Flags> {
        let mut flags = Flags::default();
        for letter in letters.chars() {
            match letter {
                'i' | 'c' => flags.insensitive = letter == 'i',
                'x' | 't' => flags.expanded = letter == 'x',
                'q' => flags.literal = true,
                'm' | 'n' | 'p' | 'w' | 's' => {
                    flags.within_lines = "mnp".contains(letter);
                    flags.line_anchors = "mnw".contains(letter);
                }
                _ => {
                    let message = format!("invalid regular expression option: \"{letter}\"");
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
            }
        }
        Ok(flags)
    }
}

pub(super) struct Translated {
    pub(super) source: String,
    pub(super) backtracks: bool,
}

/// Translates a pattern, and detects whether it needs backtracking.
pub(super) fn translate(pattern: &str, flags: Flags) -> Translated {
    let mut backtracks = false;
    if flags.literal {
        return Translated { source: fancy_regex::escape(pattern).into_owned(), backtracks };
    }
    let modes =
        [(flags.within_lines, "(?-s)"), (flags.line_anchors, "(?m)"), (flags.expanded, "(?x)")];
    let mut out: String = modes.into_iter().filter_map(|(on, mode)| on.then_some(mode)).collect();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some('m') => out.push_str(r"\b{start}"),
                Some('M') => out.push_str(r"\b{end}"),
                Some('y') => out.push_str(r"\b"),
                Some('Y') => out.push_str(r"\B"),
                Some('Z') => out.push_str(r"\z"),
                Some(sign @ ('<' | '>')) => out.push(sign),
                Some(digit @ '1'..='9') => {
                    backtracks = true;
                    out.extend(['\\', digit]);
                }
                other => out.extend(['\\'].into_iter().chain(other)),
            },
            '(' if ["?=", "?!", "?<=", "?<!"].iter().any(|it| chars.as_str().starts_with(it)) => {
                backtracks = true;
                out.push(c);
            }
            '[' if let Some(rest) = chars.as_str().strip_prefix("[:<:]]") => {
                out.push_str(r"\b{start}");
                chars = rest.chars();
            }
            '[' if let Some(rest) = chars.as_str().strip_prefix("[:>:]]") => {
                out.push_str(r"\b{end}");
                chars = rest.chars();
            }
            // `fancy-regex` accepts such bounds, and never matches. A reversed range is an error.
            '{' if has_reversed_bounds(chars.as_str()) => out.push_str("[9-0]"),
            '[' => chars = bracket(chars.as_str(), flags, &mut out).chars(),
            c => out.push(c),
        }
    }
    Translated { source: out, backtracks }
}

/// Whether the text after a `{` begins with bounds such as `3,1}`.
fn has_reversed_bounds(text: &str) -> bool {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != ',').unwrap_or(text.len());
    let (bounds, rest) = text.split_at(end);
    let bounds = bounds.split_once(',').filter(|_| rest.starts_with('}'));
    matches!(bounds.map(|it| (it.0.parse::<u32>(), it.1.parse::<u32>())), Some((Ok(low), Ok(high))) if low > high)
}

/// Translates a bracket expression from after its `[`, and returns the rest of `text`.
pub(crate) fn bracket<'a>(text: &'a str, flags: Flags, out: &mut String) -> &'a str {
    let negated = text.strip_prefix('^');
    let one_line = negated.is_some() && flags.within_lines;
    // The outer class lets the line break be subtracted, whatever the inner one ends with.
    out.push_str(if negated.is_some() { "[[^" } else { "[[" });
    let mut chars = negated.unwrap_or(text).chars();
    let mut first = true;
    while let Some(c) = chars.next() {
        match c {
            ']' if !first => {
                out.push_str(if one_line { r"]--\n]" } else { "]]" });
                break;
            }
            '\\' => out.extend(['\\'].into_iter().chain(chars.next())),
            '[' if chars.as_str().starts_with(':') => {
                let rest = chars.as_str();
                let (name, rest) = rest.split_at(rest.find(']').map_or(0, |at| at + 1));
                match CLASSES.iter().find(|(known, _)| *known == name) {
                    Some((_, class)) => out.push_str(class),
                    None => out.extend(["[", name]),
                }
                chars = rest.chars();
            }
            // These are literal in POSIX, but start nested classes, set operations or comments in
            // `fancy-regex`.
            '[' | ']' | '&' | '~' | '#' | ' ' => out.extend(['\\', c]),
            c => out.push(c),
        }
        first = false;
    }
    chars.as_str()
}
