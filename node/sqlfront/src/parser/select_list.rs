//! Workarounds for the library's guesses about which word is a column's alias.
//!
//! The library takes ON, FOR and WINDOW for an alias of the last column, as in `INSERT INTO t
//! SELECT 1 ON CONFLICT DO NOTHING`. This module ends the list with a `WHERE TRUE` that has no
//! position, and the conversion drops it again.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::source::is_word;

/// Turns into plain words the keywords that are aliases in PostgreSQL even without AS.
pub(super) fn allow_bare_aliases(tokens: &mut [TokenWithSpan]) {
    use Keyword::{ANALYZE, EXCLUDE, LATERAL, TOP, VALUES};
    for at in 1..tokens.len() {
        let Some([before, current, rest @ ..]) = tokens.get_mut(at - 1..) else { break };
        let Token::Word(word) = &mut current.token else { continue };
        let is_plain = match (word.keyword, rest.first().map(|it| &it.token)) {
            // These have no meaning in a query.
            (ANALYZE | EXCLUDE | TOP, _) => true,
            (LATERAL | VALUES, _) if is_word(&before.token, "DEFAULT") => false,
            (LATERAL | VALUES, None | Some(Token::Comma | Token::RParen | Token::EOF)) => true,
            (LATERAL | VALUES, Some(next)) => is_word(next, "FROM"),
            _ => false,
        };
        if is_plain {
            word.keyword = Keyword::NoKeyword;
        }
    }
}

/// Inserts the marker before each clause that the library would take for an alias.
pub(super) fn insert_end_markers(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let ends = ambiguous_ends(&tokens);
    if ends.is_empty() {
        return tokens;
    }
    let mut marked = Vec::with_capacity(tokens.len() + 2 * ends.len());
    let mut ends = ends.into_iter().peekable();
    for (at, token) in tokens.into_iter().enumerate() {
        if ends.next_if_eq(&at).is_some() {
            marked.extend(["WHERE", "TRUE"].map(Token::make_keyword).map(TokenWithSpan::wrap));
        }
        marked.push(token);
    }
    marked
}

/// Returns the index of each ON CONFLICT, FOR UPDATE and WINDOW directly after a select list.
fn ambiguous_ends(tokens: &[TokenWithSpan]) -> Vec<usize> {
    let token = |at: usize| tokens.get(at).map_or(&Token::EOF, |it| &it.token);
    let mut ends = Vec::new();
    let mut in_list = false;
    // The value of `in_list` outside each open parenthesis.
    let mut outer = Vec::new();
    for at in 0..tokens.len() {
        let (before, after) = (token(at.wrapping_sub(1)), token(at + 1));
        let keyword = match token(at) {
            Token::LParen => {
                outer.push(std::mem::take(&mut in_list));
                continue;
            }
            Token::RParen => {
                in_list = outer.pop().unwrap_or(false);
                continue;
            }
            // After a dot or AS, any word is a name.
            Token::Word(word) if *before != Token::Period && !is_word(before, "AS") => word.keyword,
            _ => continue,
        };
        let is_ambiguous = match keyword {
            Keyword::ON => is_word(after, "CONFLICT"),
            // The pre-pass has turned every locking clause into FOR UPDATE.
            Keyword::FOR => is_word(after, "UPDATE"),
            Keyword::WINDOW => is_word(token(at + 2), "AS"),
            _ => false,
        };
        if in_list && is_ambiguous {
            ends.push(at);
        }
        in_list = match keyword {
            Keyword::SELECT => true,
            Keyword::FROM => in_list && is_word(before, "DISTINCT"),
            Keyword::GROUP => in_list && is_word(before, "WITHIN"),
            Keyword::WHERE
            | Keyword::HAVING
            | Keyword::ORDER
            | Keyword::LIMIT
            | Keyword::OFFSET
            | Keyword::FETCH
            | Keyword::UNION
            | Keyword::INTERSECT
            | Keyword::EXCEPT
            | Keyword::RETURNING => false,
            _ => in_list && !is_ambiguous,
        };
    }
    ends
}
