//! Parser for `\copy`, whose syntax is that of COPY with a client-side file in place of STDIN.
//!
//! Only the file is parsed here. The table, the query and the options go to the server unchanged.

use std::path::PathBuf;

use crate::split::{split, words};

const USAGE: &str =
    "\\copy needs a table or (query), FROM or TO, and a file, stdin or stdout; see \\h COPY";

/// The client-side source or destination of a `\copy`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Endpoint {
    /// `FROM 'file'`.
    FromFile(PathBuf),
    /// `FROM stdin`: the lines that follow the command.
    FromScript,
    /// `FROM pstdin`: standard input, even if the command is in a file.
    FromStdin,
    /// `TO 'file'`.
    ToFile(PathBuf),
    /// `TO stdout` or `TO pstdout`.
    ToStdout,
}

/// A parsed `\copy`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CopyCommand {
    /// The COPY statement for the server.
    pub(crate) statement: String,
    pub(crate) endpoint: Endpoint,
}

impl CopyCommand {
    /// Parses the text after `\copy`.
    pub(crate) fn parse(arguments: &str) -> Result<Self, String> {
        let (head, is_from, tail) = split_at_direction(arguments).ok_or(USAGE)?;
        let (name, quoted, options) = file_name(tail.trim_start())?;
        let keyword = if quoted { String::new() } else { name.to_ascii_lowercase() };
        let endpoint = match (is_from, keyword.as_str()) {
            _ if name.is_empty() || head.trim().is_empty() => return Err(USAGE.to_owned()),
            (_, "program") => {
                return Err("\\copy does not run programs; pipe into \\copy ... FROM pstdin, or \
                            out of \\copy ... TO stdout"
                    .to_owned());
            }
            (true, "stdin") => Endpoint::FromScript,
            (true, "pstdin") => Endpoint::FromStdin,
            (false, "stdout" | "pstdout") => Endpoint::ToStdout,
            (true, "stdout" | "pstdout") | (false, "stdin" | "pstdin") => {
                return Err("\\copy reads FROM stdin and writes TO stdout".to_owned());
            }
            (true, _) => Endpoint::FromFile(expand_home(&name)),
            (false, _) => Endpoint::ToFile(expand_home(&name)),
        };
        let direction = if is_from { "FROM STDIN" } else { "TO STDOUT" };
        let text = split(&format!("COPY {} {direction} {options}\n;", head.trim()));
        match <[String; 1]>::try_from(text.statements) {
            _ if text.open.is_some() => {
                Err("\\copy has an unterminated quote or comment".to_owned())
            }
            Ok([statement]) => Ok(Self { statement, endpoint }),
            Err(_) => {
                Err("\\copy must be alone on its line; move other statements to the next line"
                    .to_owned())
            }
        }
    }
}

/// Whether a statement is a `COPY ... FROM STDIN`, which is followed by its rows.
pub(crate) fn is_copy_from_stdin(statement: &str) -> bool {
    let starts_with = |text: &str, word: &str| {
        words(text).next().is_some_and(|(_, first)| first.eq_ignore_ascii_case(word))
    };
    starts_with(statement, "COPY")
        && split_at_direction(statement)
            .is_some_and(|(_, is_from, tail)| is_from && starts_with(tail, "STDIN"))
}

/// Splits at the first FROM or TO outside parentheses. Returns the text before it, whether it is
/// FROM, and the text after it.
fn split_at_direction(text: &str) -> Option<(&str, bool, &str)> {
    let (mut depth, mut previous) = (0_usize, "");
    for (at, word) in words(text) {
        let is_from = word.eq_ignore_ascii_case("FROM");
        match word {
            "(" => depth += 1,
            ")" => depth = depth.saturating_sub(1),
            _ if depth == 0 && previous != "." && (is_from || word.eq_ignore_ascii_case("TO")) => {
                return Some((text.get(..at)?, is_from, text.get(at + word.len()..)?));
            }
            _ => {}
        }
        previous = word;
    }
    None
}

/// Parses a file name at the start of `text`. Returns it, whether it was quoted, and the remaining
/// text.
fn file_name(text: &str) -> Result<(String, bool, &str), String> {
    let Some(quote) = ["'", "\""].into_iter().find(|quote| text.starts_with(quote)) else {
        let end = text.find(|c: char| c.is_whitespace() || c == ';').unwrap_or(text.len());
        let (name, rest) = text.split_at(end);
        return Ok((name.to_owned(), false, rest.trim_start()));
    };
    let word = words(text).next().map_or(text, |(_, word)| word);
    let name = word.strip_prefix(quote).and_then(|name| name.strip_suffix(quote));
    let name = name.ok_or("the file name of \\copy has no closing quote")?;
    let rest = text.get(word.len()..).unwrap_or_default();
    Ok((name.replace(&quote.repeat(2), quote), true, rest.trim_start()))
}

fn expand_home(name: &str) -> PathBuf {
    match (name.strip_prefix("~/"), std::env::home_dir()) {
        (Some(rest), Some(home)) => home.join(rest),
        _ => PathBuf::from(name),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn commands() {
        let show = |arguments| match CopyCommand::parse(arguments) {
            Ok(CopyCommand { statement, endpoint }) => format!("{statement} / {endpoint:?}\n"),
            Err(error) => format!("{error}\n"),
        };
        let commands = [
            "t from data/a-1.csv csv header;",
            "db.to (a, \"from\") FROM 'it''s here.csv' WITH (FORMAT csv, DELIMITER ';')",
            "(SELECT ')' FROM t) to \"out.txt\" -- a comment",
            "t from stdin;",
            "t from 'stdin'",
            "t from PSTDIN csv",
            "t to stdout",
            "t",
            "from x",
            "t to",
            "t to stdin",
            "t from 'open",
            "t from x delimiter '",
            "t from program 'ls'",
            "t to x; DROP TABLE t",
        ];
        expect![[r#"
            COPY t FROM STDIN csv header / FromFile("data/a-1.csv")
            COPY db.to (a, "from") FROM STDIN WITH (FORMAT csv, DELIMITER ';') / FromFile("it's here.csv")
            COPY (SELECT ')' FROM t) TO STDOUT -- a comment / ToFile("out.txt")
            COPY t FROM STDIN / FromScript
            COPY t FROM STDIN / FromFile("stdin")
            COPY t FROM STDIN csv / FromStdin
            COPY t TO STDOUT / ToStdout
            \copy needs a table or (query), FROM or TO, and a file, stdin or stdout; see \h COPY
            \copy needs a table or (query), FROM or TO, and a file, stdin or stdout; see \h COPY
            \copy needs a table or (query), FROM or TO, and a file, stdin or stdout; see \h COPY
            \copy reads FROM stdin and writes TO stdout
            the file name of \copy has no closing quote
            \copy has an unterminated quote or comment
            \copy does not run programs; pipe into \copy ... FROM pstdin, or out of \copy ... TO stdout
            \copy must be alone on its line; move other statements to the next line
        "#]].assert_eq(&commands.map(show).concat());
    }

    #[test]
    fn only_copy_from_stdin_is_followed_by_rows() {
        assert!(is_copy_from_stdin("-- rows\ncopy t (a) FROM /* here */ stdin CSV"));
        for other in
            ["COPY (SELECT * FROM stdin) TO STDOUT", "COPY t FROM 'stdin'", "DELETE FROM stdin"]
        {
            assert!(!is_copy_from_stdin(other), "{other}");
        }
    }
}
