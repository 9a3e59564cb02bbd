//! Quoting of identifiers and literals in generated SQL.

use crdb_sqlfront::{is_keyword, is_reserved};

/// The words that CockroachDB reserves in addition to PostgreSQL's.
const ALSO_RESERVED: [&str; 2] = ["index", "nothing"];

/// Quotes an identifier if necessary.
pub fn quote_ident(name: &str) -> String {
    let mut chars = name.chars();
    let plain_start = chars.next().is_some_and(|c| c.is_ascii_lowercase() || c == '_');
    let plain = plain_start
        && chars.all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_' || c == '$')
        && !is_reserved(name)
        && !is_keyword(name)
        && !ALSO_RESERVED.contains(&name);
    if plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// Quotes text as a string literal.
pub fn quote_literal(text: &str) -> String {
    if text.contains('\\') {
        format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
    } else {
        format!("'{}'", text.replace('\'', "''"))
    }
}
