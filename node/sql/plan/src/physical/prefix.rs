//! The text with which all matches of a pattern start.

use crdb_sql_expr::Expr;
use crdb_value::Datum;

/// Returns the text that a condition tests, and the prefix that it requires, unless that is empty.
pub(crate) fn required_prefix(condition: &Expr) -> Option<(&Expr, String)> {
    fn constant(e: &Expr) -> Option<&str> {
        if let Expr::Const(Datum::Text(text)) = e { Some(text) } else { None }
    }
    let (text, prefix) = match condition {
        Expr::Call(function, args) => match (function.0.name, args.as_slice()) {
            ("like", [text, pattern, escape]) => {
                (text, of_like(constant(pattern)?, constant(escape)?))
            }
            ("similar_to", [text, pattern, escape]) => {
                let escape = constant(escape)?;
                (
                    text,
                    of_regex(constant(pattern)?, |c| matches!(c, '%' | '_') || escape.contains(c)),
                )
            }
            ("starts_with", [text, prefix]) => (text, constant(prefix)?.to_owned()),
            _ => return None,
        },
        Expr::Binary(op, text, pattern) => match op.name {
            "~~" => (&**text, of_like(constant(pattern)?, "\\")),
            "~" => (&**text, of_regex(constant(pattern)?.strip_prefix('^')?, |_| false)),
            _ => return None,
        },
        _ => return None,
    };
    (!prefix.is_empty()).then_some((text, prefix))
}

fn of_like(pattern: &str, escape: &str) -> String {
    pattern.chars().take_while(|c| !matches!(c, '%' | '_') && !escape.contains(*c)).collect()
}

/// Returns the prefix of an anchored regular expression, up to its first special character.
fn of_regex(pattern: &str, is_special: impl Fn(char) -> bool) -> String {
    // Another branch can start with anything.
    if pattern.contains('|') {
        return String::new();
    }
    let ends = |c: char| is_special(c) || r"\^$.[]()*+?{}".contains(c);
    let (literal, rest) = pattern.split_at(pattern.find(ends).unwrap_or(pattern.len()));
    let mut prefix = literal.to_owned();
    // A quantifier can make the last character optional, also after a comment or another one.
    if rest.starts_with(['*', '+', '?', '{', '(']) {
        prefix.pop();
    }
    prefix
}
