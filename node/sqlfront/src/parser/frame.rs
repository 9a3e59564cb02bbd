//! The part of the pre-pass for window frames: EXCLUDE, and offsets that start with a string.

use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::ast::FrameExclusion;
use crate::convert::RemovedExclusion;
use crate::source::is_word;

const EXCLUSIONS: [(&[&str], FrameExclusion); 4] = [
    (&["EXCLUDE", "NO", "OTHERS"], FrameExclusion::NoOthers),
    (&["EXCLUDE", "CURRENT", "ROW"], FrameExclusion::CurrentRow),
    (&["EXCLUDE", "GROUP"], FrameExclusion::Group),
    (&["EXCLUDE", "TIES"], FrameExclusion::Ties),
];

fn is_any(token: Option<&TokenWithSpan>, words: &[&str]) -> bool {
    token.is_some_and(|token| words.iter().any(|word| is_word(&token.token, word)))
}

/// Recognises an EXCLUDE clause at the start of `rest`, and gives the window at the end of `done` a
/// base name if it has none. Returns the clause's length, that name's location, and the clause.
pub(super) fn take_exclusion(
    done: &mut Vec<TokenWithSpan>,
    rest: &[TokenWithSpan],
) -> Option<(usize, Location, RemovedExclusion)> {
    if !is_any(rest.first(), &["EXCLUDE"])
        || !is_any(done.last(), &["PRECEDING", "FOLLOWING", "ROW"])
    {
        return None;
    }
    let (words, exclusion) = EXCLUSIONS.into_iter().find(|(words, _)| {
        words.iter().enumerate().all(|(at, word)| is_any(rest.get(at), &[word]))
            && rest.get(words.len()).is_some_and(|next| next.token == Token::RParen)
    })?;
    let mut depth = 0;
    let first = 1 + done.iter().rposition(|token| {
        depth += i32::from(token.token == Token::RParen) - i32::from(token.token == Token::LParen);
        depth < 0
    })?;
    let has_stand_in = is_any(done.get(first), &["PARTITION", "ORDER", "ROWS", "RANGE", "GROUPS"]);
    if has_stand_in {
        let token = Token::make_word("window", Some('"'));
        done.insert(first, TokenWithSpan { token, span: rest.first()?.span });
    }
    Some((words.len(), done.get(first)?.span.start, RemovedExclusion { exclusion, has_stand_in }))
}

/// Copies an offset such as `'1 day'::interval` from the start of `rest` to `done`, in parentheses,
/// and returns its length. The library would take its string for an interval, and reject the cast.
pub(super) fn wrap_string_offset(
    done: &mut Vec<TokenWithSpan>,
    rest: &[TokenWithSpan],
) -> Option<usize> {
    let first = rest.first().filter(|it| matches!(it.token, Token::SingleQuotedString(_)))?;
    let is_cast = rest.get(1)?.token == Token::DoubleColon;
    let offset = rest.get(..if is_cast { 3 } else { 1 })?;
    if !is_any(rest.get(offset.len()), &["PRECEDING", "FOLLOWING"])
        || !is_any(done.last(), &["ROWS", "RANGE", "GROUPS", "BETWEEN", "AND"])
    {
        return None;
    }
    done.push(TokenWithSpan { token: Token::LParen, span: first.span });
    done.extend_from_slice(offset);
    done.push(TokenWithSpan { token: Token::RParen, span: first.span });
    Some(offset.len())
}
