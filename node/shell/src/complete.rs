//! Tab completion of SQL keywords and backslash commands in the interactive shell.

use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};

use crate::split::split;

/// The SQL keywords to complete, sorted.
const KEYWORDS: &[&str] = &[
    "ALL",
    "AND",
    "AS",
    "ASC",
    "AVG",
    "BETWEEN",
    "BIGINT",
    "BOOL",
    "BY",
    "BYTES",
    "CASCADE",
    "CASE",
    "CAST",
    "COALESCE",
    "COLUMNS",
    "COUNT",
    "CREATE",
    "CROSS",
    "DATABASE",
    "DATABASES",
    "DATE",
    "DECIMAL",
    "DEFAULT",
    "DELETE",
    "DESC",
    "DISTINCT",
    "DROP",
    "ELSE",
    "END",
    "EXISTS",
    "FALSE",
    "FLOAT",
    "FROM",
    "FULL",
    "GROUP",
    "HAVING",
    "ILIKE",
    "IN",
    "INNER",
    "INSERT",
    "INT",
    "INTEGER",
    "INTERVAL",
    "INTO",
    "IS",
    "JOIN",
    "JSONB",
    "KEY",
    "LEFT",
    "LIKE",
    "LIMIT",
    "MATCHED",
    "MAX",
    "MERGE",
    "MIN",
    "NOT",
    "NULL",
    "OFFSET",
    "ON",
    "OR",
    "ORDER",
    "OUTER",
    "PRIMARY",
    "RESTRICT",
    "RETURNING",
    "RIGHT",
    "SELECT",
    "SERIAL",
    "SESSION",
    "SET",
    "SHOW",
    "SMALLINT",
    "STRING",
    "SUM",
    "TABLE",
    "TABLES",
    "TEXT",
    "THEN",
    "TIMESTAMP",
    "TIMESTAMPTZ",
    "TO",
    "TRUE",
    "TRUNCATE",
    "UNION",
    "UPDATE",
    "UPSERT",
    "USE",
    "USING",
    "UUID",
    "VALUES",
    "VARCHAR",
    "WHEN",
    "WHERE",
    "WITH",
];

/// The backslash commands to complete, sorted.
const COMMANDS: &[&str] = &[
    "\\c", "\\d", "\\d+", "\\dt", "\\echo", "\\h", "\\i", "\\ir", "\\l", "\\p", "\\q", "\\r",
    "\\set", "\\unset", "\\x",
];

/// Returns the start of the word that ends at `position`, and its completions.
///
/// Keywords follow the typed case: `sel` completes to `select`, `SEL` to `SELECT`.
fn candidates(line: &str, position: usize) -> (usize, Vec<String>) {
    let Some(before) = line.get(..position) else { return (position, Vec::new()) };
    let is_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '\\' | '+');
    let start = before
        .char_indices()
        .rev()
        .take_while(|(_, c)| is_word(*c))
        .last()
        .map_or(position, |(at, _)| at);
    let word = before.get(start..).unwrap_or_default();
    if word.is_empty() {
        return (start, Vec::new());
    }
    if word.starts_with('\\') {
        let found = COMMANDS.iter().filter(|command| command.starts_with(word));
        return (start, found.map(|command| (*command).to_owned()).collect());
    }
    let lower = word.chars().all(|c| !c.is_uppercase());
    let upper_word = word.to_uppercase();
    let found = KEYWORDS.iter().filter(|keyword| keyword.starts_with(&upper_word));
    let cased = |keyword: &&str| if lower { keyword.to_lowercase() } else { (*keyword).to_owned() };
    (start, found.map(cased).collect())
}

/// The line editor's completion hook: the effect of the tab key.
///
/// A tab that completes nothing is inserted, because it may be part of an unbracketed paste.
#[derive(Clone)]
pub(crate) enum Completion {
    /// Completes keywords and commands outside quotes and comments.
    Sql {
        /// The text of the quote or comment that earlier lines have left open.
        open_quote: String,
    },
    /// Completes nothing, as in the rows of a COPY.
    None,
}

impl Completion {
    /// Returns the start of the text that a tab at `position` replaces, and its replacements.
    fn replacements(&self, line: &str, position: usize) -> (usize, Vec<String>) {
        let tab = (position, vec!["\t".to_owned()]);
        let (Self::Sql { open_quote }, Some(before)) = (self, line.get(..position)) else {
            return tab;
        };
        let (start, found) = candidates(line, position);
        let is_complete = found.iter().any(|word| word.len() == position - start);
        let is_quoted = || split(&format!("{open_quote}{before}")).open.is_some();
        if found.is_empty() || is_complete || is_quoted() { tab } else { (start, found) }
    }
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        pos: usize,
        _ctx: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.replacements(line, pos))
    }
}

impl Hinter for Completion {
    type Hint = String;
}

impl Highlighter for Completion {}

impl Validator for Completion {}

impl Helper for Completion {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completes_keywords_in_the_case_they_are_typed_in() {
        assert_eq!(candidates("sel", 3), (0, vec!["select".to_owned()]));
        assert_eq!(candidates("SELECT * FR", 11), (9, vec!["FROM".to_owned()]));
        assert_eq!(candidates("show DAT", 8).1, ["DATABASE", "DATABASES", "DATE"]);
        assert_eq!(candidates("sel x", 3), (0, vec!["select".to_owned()]));
    }

    #[test]
    fn completes_commands() {
        assert_eq!(candidates("\\d", 2), (0, ["\\d", "\\d+", "\\dt"].map(str::to_owned).to_vec()));
    }

    #[test]
    fn an_empty_or_unknown_word_has_no_completions() {
        assert_eq!(candidates("select ", 7), (7, vec![]));
        assert_eq!(candidates("xyzzy", 5), (0, vec![]));
        assert_eq!(candidates("é", 1), (1, vec![]));
        assert_eq!(candidates("é", 2).1, Vec::<String>::new());
    }

    #[test]
    fn a_tab_that_completes_nothing_is_text() {
        for (open_quote, line, replacement) in [
            ("", "sel", "select"),
            ("", "SELECT 'it''s' fro", "from"),
            ("'a\n", "b' fro", "from"),
            ("", "", "\t"),
            ("", "SELECT", "\t"),
            ("", "SELECT xyzzy", "\t"),
            ("", "SELECT 'fro", "\t"),
            ("", "SELECT e'\\' fro", "\t"),
            ("", "SELECT \"fro", "\t"),
            ("$a$\n", "$$ fro", "\t"),
        ] {
            let completion = Completion::Sql { open_quote: open_quote.to_owned() };
            assert_eq!(completion.replacements(line, line.len()).1, [replacement], "{line}");
        }
    }

    #[test]
    fn word_lists_are_sorted() {
        assert!(KEYWORDS.is_sorted());
        assert!(COMMANDS.is_sorted());
    }
}
