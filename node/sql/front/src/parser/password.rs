//! Keeps passwords, passphrases and the credentials in URIs out of parse errors. The text may not
//! even tokenise, so the rules are coarse.

use super::tokens::Located;
use crate::error::ParseError;
use crate::lexer::lex;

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
fn can_set_password(text: &str) -> bool {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|it| !it.is_empty());
    has_role_statement(words) || has_role_statement(lex(text).map(|it| it.text))
}

/// Whether a text may have a passphrase, or the URI of a destination with credentials.
fn can_name_destination(text: &str) -> bool {
    const WORDS: [&str; 7] = ["backup", "backups", "restore", "external", "s3", "gs", "azure"];
    let text = text.to_lowercase();
    let mut uris = text.split("://").skip(1).filter_map(|rest| rest.split_whitespace().next());
    text.contains("passphrase")
        || uris.any(|uri| uri.contains(['?', '@', '=']))
            && text.split(|c: char| !c.is_alphanumeric()).any(|word| WORDS.contains(&word))
}

/// Whether a text may have a password, a passphrase or credentials.
pub(super) fn may_have_secret(text: &str) -> bool {
    can_set_password(text) || can_name_destination(text)
}

/// Whether a statement is, or has as a table, a SHOW that names a destination.
pub(super) fn shows_backup(tokens: &[Located<'_>]) -> bool {
    tokens.windows(2).any(|pair| {
        matches!(pair, [show, what] if show.lexeme.is("SHOW")
            && what.lexeme.is_any(&["BACKUP", "BACKUPS"]))
    })
}

/// Removes all quotations of `text` from its error if it may contain a password.
pub(super) fn without_password(text: &str, mut error: ParseError) -> ParseError {
    if !may_have_secret(text) {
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
            "BACKUP INTO 's3://b/p?AWS_SECRET_ACCESS_KEY=hunter2' -- hunter2\n WITH detached",
            "BACKUP INTO ('s3://b/p&KEY=hunter2', 's3://id:hunter2/x@b', 'hunter2')",
            "BACKUP INTO 's3://b?KEY=hunter2' IN 'file:///a'",
            "BACKUP INTO 's3://b?KEY=hunter2",
            "BACKUP INTO \"s3://b?KEY=hunter2\"",
            "BACKPU INTO 's3://b?KEY=hunter2",
            "BACKUP TO 's3://b?KEY=hunter2'",
            "BACKUP INTO 'file:///a' WITH encryption_passphrase = 'hunter2'",
            "BACKUP INTO 'file:///a' WITH encryption_passphrase = 'hunter2', kms = 'hunter2'",
            "BACKUP INTO 'file:///a' WITH kms = 'aws:///k?KEY=hunter2'",
            "BACKUP INTO 'file:///a' WITH encryption_passphrase 'hunter2'",
            "BACKUP INTO 'file:///a' WITH encryption_passphrase = hunter2",
            "RESTORE FROM 's3://b?KEY=hunter2'",
            "EXPLAIN RESTORE FROM LATEST IN 's3://b?KEY=hunter2'",
            "SHOW BACKUP LATEST IN 'file:///a' WITH encryption_passphrase = $$hunter2$$",
            "SELECT * FROM [SHOW BACKUPS IN 'gs://b?CREDENTIALS=hunter2']",
            "PREPARE p AS SELECT * FROM [SHOW BACKUPS IN 'gs://b?CREDENTIALS=hunter2']",
            "CREATE TABLE t AS SELECT * FROM [SHOW BACKUPS IN 'gs://b?CREDENTIALS=hunter2']",
            "CREATE EXTERNAL CONNECTION c AS 'azure://c?AZURE_ACCOUNT_KEY=hunter2'",
            "CREATE EXTERNAL CONNECTION 's3://b?KEY=hunter2' AS 'c'",
            "CREATE EXTERNAL CONNECTION c 's3://b?KEY=hunter2'",
            "CREATE SCHEDULE FOR BACKUP INTO 's3://b?KEY=hunter2' RECURRING '@daily'",
            "IMPORT INTO t CSV DATA ('s3://b?KEY=hunter2')",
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
