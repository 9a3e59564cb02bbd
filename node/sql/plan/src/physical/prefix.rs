//! The text with which all matches of a pattern start.

use crdb_sql_expr::Expr;
use crdb_value::Datum;

/// Returns the text and the pattern of a condition that can require a prefix.
pub(crate) fn pattern_operands(condition: &Expr) -> Option<(&Expr, &Expr)> {
    match condition {
        Expr::Call(f, args) if matches!(f.0.name, "like" | "similar_to" | "starts_with") => {
            args.first().zip(args.get(1))
        }
        Expr::Binary(op, text, pattern) if matches!(op.name, "~" | "~~") => Some((text, pattern)),
        _ => None,
    }
}

fn constant(e: &Expr) -> Option<&str> {
    if let Expr::Const(Datum::Text(text)) = e { Some(text) } else { None }
}

/// Returns the text that a condition tests, and the prefix that it requires, unless that is empty.
pub(crate) fn required_prefix(condition: &Expr) -> Option<(&Expr, String)> {
    let (text, pattern) = pattern_operands(condition)?;
    let pattern = constant(pattern)?;
    let prefix = match condition {
        Expr::Binary(op, ..) if op.name == "~~" => of_like(pattern, "\\"),
        Expr::Call(function, _) if function.0.name == "starts_with" => pattern.to_owned(),
        Expr::Call(function, args) => {
            let escape = constant(args.get(2)?)?;
            match function.0.name {
                "like" => of_like(pattern, escape),
                _ => of_regex(pattern, |c| matches!(c, '%' | '_') || escape.contains(c)),
            }
        }
        _ => of_regex(ungrouped(pattern.strip_prefix('^')?), |_| false),
    };
    (!prefix.is_empty()).then_some((text, prefix))
}

/// Removes the parentheses around a whole regular expression that has no others.
fn ungrouped(pattern: &str) -> &str {
    let group = pattern.strip_suffix('$').unwrap_or(pattern);
    let inner = group.strip_prefix('(').and_then(|it| it.strip_suffix(')'));
    inner.filter(|it| !it.contains(['(', ')'])).unwrap_or(pattern)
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
