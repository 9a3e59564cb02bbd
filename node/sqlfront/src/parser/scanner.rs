//! A cheap, approximate scanner that finds token boundaries without allocating.
//!
//! A token takes a few hundred bytes until its statement is planned, so the token count is limited
//! before the real tokenizer runs. A string, quoted name or comment counts as one token. Where this
//! scanner disagrees with the tokenizer, the count is off. `lexical` also uses it, and checks the
//! result against the tokenizer.

use std::ops::Range;

/// Counts the tokens of a text, up to `max`.
pub(super) fn count_tokens(text: &str, max: usize) -> usize {
    token_ranges(text).take(max).count()
}

/// Returns the byte range of each token.
pub(crate) fn token_ranges(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let rest = text.as_bytes().get(end..)?.trim_ascii_start();
        let length = match *rest.first()? {
            quote @ (b'\'' | b'"') => quoted_length(rest, quote, false),
            b'E' | b'e' if rest.get(1) == Some(&b'\'') => {
                1 + quoted_length(rest.get(1..)?, b'\'', true)
            }
            b'$' => dollar_quoted(rest).unwrap_or_else(|| word_length(rest)),
            b'-' if rest.starts_with(b"--") => line_length(rest),
            b'/' if rest.starts_with(b"/*") => comment_length(rest),
            _ => word_length(rest),
        };
        let start = text.len() - rest.len();
        end = start + length.max(1);
        Some(start..end)
    })
}

/// Returns the length of the leading word or number, or 1 for any other byte.
fn word_length(rest: &[u8]) -> usize {
    let inside = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'_' || **byte >= 0x80;
    rest.iter().take_while(inside).count().max(1)
}

/// Returns the length up to and including the first LF or CR.
fn line_length(rest: &[u8]) -> usize {
    rest.iter().position(|byte| matches!(byte, b'\n' | b'\r')).map_or(rest.len(), |at| at + 1)
}

/// Returns the length of the leading quoted string or name.
fn quoted_length(rest: &[u8], quote: u8, escapes: bool) -> usize {
    let mut at = 1;
    while let Some(&byte) = rest.get(at) {
        if byte == quote && rest.get(at + 1) != Some(&quote) {
            return at + 1;
        }
        at += if byte == quote || escapes && byte == b'\\' { 2 } else { 1 };
    }
    rest.len()
}

/// Returns the length of a leading `$tag$ ... $tag$`, if there is one.
fn dollar_quoted(rest: &[u8]) -> Option<usize> {
    let inside = rest.get(1..)?;
    let tag = inside.iter().position(|byte| *byte == b'$')?;
    let named = inside.get(..tag)?;
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_' || *byte >= 0x80;
    if !named.iter().all(is_name) || named.first().is_some_and(u8::is_ascii_digit) {
        return None;
    }
    let mark = rest.get(..tag + 2)?;
    Some(mark.len() + length_through(rest.get(mark.len()..)?, mark))
}

/// Returns the length up to the end of the first `mark`.
fn length_through(rest: &[u8], mark: &[u8]) -> usize {
    let mut at = 0;
    while let Some(found) =
        rest.get(at..).and_then(|r| r.iter().position(|b| Some(b) == mark.first()))
    {
        at += found;
        if rest.get(at..).is_some_and(|rest| rest.starts_with(mark)) {
            return at + mark.len();
        }
        at += 1;
    }
    rest.len()
}

/// Returns the length of the leading block comment, including nested ones.
fn comment_length(rest: &[u8]) -> usize {
    let (mut at, mut open) = (0, 0_usize);
    while let Some(here) = rest.get(at..).filter(|here| !here.is_empty()) {
        if here.starts_with(b"/*") {
            open += 1;
            at += 2;
        } else if here.starts_with(b"*/") {
            open -= 1;
            at += 2;
            if open == 0 {
                return at;
            }
        } else {
            at += 1;
        }
    }
    rest.len()
}

#[cfg(test)]
mod tests {
    use super::count_tokens;

    #[test]
    fn literals_and_comments_are_one_each() {
        for (text, count) in [
            ("", 0),
            ("  \n", 0),
            ("SELECT 1", 2),
            ("SELECT a1_b, $1 FROM t", 7),
            ("VALUES (1),(22)", 8),
            ("'a b ( c'", 1),
            ("'it''s, so'", 1),
            ("E'it\\'s, (so)' x", 2),
            ("'\\' , x", 3),
            ("\"a, b\" c", 2),
            ("$$ a, b $$ c", 2),
            ("$x$ a $$ b $x$ c", 2),
            ("$1 + $2", 5),
            ("-- a, b\nc", 2),
            ("-- a, b\rc", 2),
            ("/* a /* b */ c */ d", 2),
            ("'open, (", 1),
            ("/* open", 1),
            ("é, ü", 3),
        ] {
            assert_eq!(count_tokens(text, 100), count, "{text}");
        }
        assert_eq!(count_tokens("1, 2, 3", 4), 4);
    }
}
