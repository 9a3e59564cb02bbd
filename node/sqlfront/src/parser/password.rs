//! Keeps passwords out of parse errors. The text may not even tokenise, so the rule is coarse.

use super::scanner::token_ranges;
use crate::error::ParseError;

/// Whether two consecutive words are the start of a statement that can set a password.
fn has_role_statement<'a>(mut words: impl Iterator<Item = &'a str>) -> bool {
    let is_among = |word: &str, all: &[&str]| all.iter().any(|it| word.eq_ignore_ascii_case(it));
    let mut after_verb = false;
    words.any(|word| {
        let after_verb = std::mem::replace(&mut after_verb, is_among(word, &["CREATE", "ALTER"]));
        after_verb && is_among(word, &["USER", "ROLE", "GROUP"])
    })
}

/// Whether a text may have a statement that sets a password. Strings are searched too: the body of
/// a DO is one, and a stray quote can put a whole statement into one.
pub(super) fn can_set_password(text: &str) -> bool {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|it| !it.is_empty());
    let tokens = token_ranges(text).filter_map(|range| text.get(range));
    has_role_statement(words)
        || has_role_statement(tokens.filter(|it| !it.starts_with("--") && !it.starts_with("/*")))
}

/// Removes all quotations of `text` from its error if it may contain a password.
pub(super) fn without_password(text: &str, mut error: ParseError) -> ParseError {
    if !can_set_password(text) {
        return error;
    }
    let quotation =
        [" at or near ", ": ", " \"", " $"].iter().filter_map(|it| error.message.find(it));
    if let Some(at) = quotation.min() {
        error.message.truncate(at);
        error.hint = Some("The text is not quoted, because it may contain a password.".to_owned());
    }
    ParseError { detail: None, ..error }
}

#[cfg(test)]
mod tests {
    use crate::parse;

    #[test]
    fn no_error_and_no_statement_text_has_the_password() {
        for text in [
            "CREATE USER u PASSWORD 'hunter2'",
            "create /* who */ role u with login encrypted password $x$hunter2$x$ valid until 'x'",
            "ALTER USER u PASSWORD E'hunter2\\n'",
            "EXPLAIN ALTER USER u PASSWORD 'hunter2'",
            "CREATE USER u SUPERUSER PASSWORD 'hunter2'",
            "DO $$ BEGIN CREATE ROLE u PASSWORD 'hunter2'; END $$",
            "CREATE GROUP g PASSWORD 'hunter2'",
            "CREATE USER MAPPING FOR u SERVER s OPTIONS (password 'hunter2')",
            "CREATE USER u PASSWORD hunter2",
            "CREATE USER u PASSWORD \"hunter2\"",
            "CREATE USER u PASSWORD $hunter2",
            "CREATE USER u 'hunter2'",
            "CREATE USER u PASSWORD 'hunter2",
            "CREATE USER u PASSWORD 'a'hunter2'b'",
            "CREATE USER u PASSWORD 'a';hunter2'",
            "CREATE USER u PASSWORD 'a' PASSWORD 'hunter2'",
            "CREATE USER u PASSWORD E'hunter2\\u12'",
            "SELECT \"a; CREATE USER u PASSWORD 'hunter2'",
        ] {
            let shown = format!("{:?}", parse(text));
            assert!(!shown.contains("hunter2"), "{text}: {shown}");
        }
    }

    #[test]
    fn other_errors_quote_their_token() {
        let error = parse("CREATE TABLE users (role STRING, password STRING) oops").unwrap_err();
        assert_eq!(error.message, "syntax error at or near \"oops\"");
    }
}
