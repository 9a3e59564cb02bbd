//! The canonical text of a path.
//!
//! An operation is parenthesised at the top level, and below an operator that binds at least as
//! tightly.

use std::fmt;
use std::fmt::Formatter;

use crdb_value::Json;
use crdb_value::stack::maybe_grow;

use crate::ast::{Accessor, Condition, Expr, Head, LAST_LEVEL, Path, Precedence, Predicate};

/// The precedence of the enclosing operator, or `None` directly inside brackets.
type Parent = Option<Precedence>;

pub(crate) fn path(f: &mut Formatter<'_>, path: &Path) -> fmt::Result {
    if path.strict {
        f.write_str("strict ")?;
    }
    expr(f, &path.expr, Some(Precedence::Primary))
}

fn quoted(text: &str) -> Json {
    Json::String(text.to_owned())
}

fn parenthesized(
    f: &mut Formatter<'_>,
    is_needed: bool,
    write: impl FnOnce(&mut Formatter<'_>) -> fmt::Result,
) -> fmt::Result {
    let (open, close) = if is_needed { ("(", ")") } else { ("", "") };
    f.write_str(open)?;
    maybe_grow(|| write(f))?;
    f.write_str(close)
}

fn binds_weakly(precedence: Option<Precedence>, parent: Parent) -> bool {
    precedence.zip(parent).is_some_and(|(own, parent)| own <= parent)
}

/// Returns the precedence of a predicate, or `None` if it brings its own parentheses.
fn precedence_of(predicate: &Predicate) -> Option<Precedence> {
    match &predicate.condition {
        Condition::Logical(connective, ..) => Some(connective.precedence()),
        Condition::Compare(..) | Condition::StartsWith(..) => Some(Precedence::Comparison),
        Condition::LikeRegex(..) => Some(Precedence::Primary),
        Condition::Not(_) | Condition::IsUnknown(_) | Condition::Exists(_) => None,
    }
}

fn expr(f: &mut Formatter<'_>, expr: &Expr, parent: Parent) -> fmt::Result {
    let has_accessors = !expr.accessors.is_empty();
    // Without these parentheses, the accessors would apply to the last operand.
    let keeps_accessors = has_accessors && !f.alternate();
    let operation = |precedence| keeps_accessors || binds_weakly(precedence, parent);
    let needs_parentheses = match &expr.head {
        Head::Literal(Json::Number(_)) => has_accessors,
        Head::Unary(..) => operation(Some(Precedence::Sign)),
        Head::Binary(operator, ..) => operation(Some(operator.precedence())),
        Head::Predicate(predicate) => operation(precedence_of(predicate)),
        _ => false,
    };
    parenthesized(f, needs_parentheses, |f| head(f, &expr.head))?;
    expr.accessors.iter().try_for_each(|it| maybe_grow(|| accessor(f, it)))
}

fn head(f: &mut Formatter<'_>, head: &Head) -> fmt::Result {
    match head {
        Head::Literal(value) => write!(f, "{value}"),
        Head::Variable(name) => write!(f, "${}", quoted(name)),
        Head::Root => f.write_str("$"),
        Head::Current => f.write_str("@"),
        Head::Last => f.write_str("last"),
        Head::Unary(sign, operand) => {
            f.write_str(sign.text())?;
            expr(f, operand, Some(Precedence::Sign))
        }
        Head::Binary(operator, left, right) => {
            infix(f, left, operator.text(), right, operator.precedence())
        }
        Head::Predicate(inner) => predicate(f, inner),
    }
}

fn infix(
    f: &mut Formatter<'_>,
    left: &Expr,
    operator: &str,
    right: &Expr,
    precedence: Precedence,
) -> fmt::Result {
    expr(f, left, Some(precedence))?;
    write!(f, " {operator} ")?;
    expr(f, right, Some(precedence))
}

fn predicate(f: &mut Formatter<'_>, this: &Predicate) -> fmt::Result {
    match &this.condition {
        Condition::Logical(connective, left, right) => {
            let operand = |f: &mut Formatter<'_>, operand: &Predicate| {
                let is_weak = binds_weakly(precedence_of(operand), Some(connective.precedence()));
                parenthesized(f, is_weak, |f| predicate(f, operand))
            };
            operand(f, left)?;
            write!(f, " {} ", connective.text())?;
            operand(f, right)
        }
        Condition::Not(operand) => {
            f.write_str("!")?;
            parenthesized(f, true, |f| predicate(f, operand))
        }
        Condition::IsUnknown(operand) => {
            parenthesized(f, true, |f| predicate(f, operand))?;
            f.write_str(" is unknown")
        }
        Condition::Exists(operand) => {
            f.write_str("exists ")?;
            parenthesized(f, true, |f| expr(f, operand, None))
        }
        Condition::Compare(comparison, left, right) => {
            infix(f, left, comparison.text(), right, Precedence::Comparison)
        }
        Condition::StartsWith(whole, prefix) => {
            infix(f, whole, "starts with", prefix, Precedence::Comparison)
        }
        Condition::LikeRegex(operand, pattern) => {
            expr(f, operand, Some(Precedence::Primary))?;
            write!(f, " like_regex {}", quoted(&pattern.source))?;
            if pattern.flags.is_empty() { Ok(()) } else { write!(f, " flag \"{}\"", pattern.flags) }
        }
    }
}

fn accessor(f: &mut Formatter<'_>, accessor: &Accessor) -> fmt::Result {
    let level =
        |level: u32| if level == LAST_LEVEL { "last".to_owned() } else { level.to_string() };
    match accessor {
        Accessor::Member(key) => write!(f, ".{}", quoted(key)),
        Accessor::AllMembers => f.write_str(".*"),
        Accessor::AllElements => f.write_str("[*]"),
        Accessor::Subscripts(subscripts) => {
            for (position, subscript) in subscripts.iter().enumerate() {
                f.write_str(if position == 0 { "[" } else { "," })?;
                expr(f, &subscript.from, None)?;
                if let Some(to) = &subscript.to {
                    f.write_str(" to ")?;
                    expr(f, to, None)?;
                }
            }
            f.write_str("]")
        }
        Accessor::Descendants { first: 0, last: LAST_LEVEL } => f.write_str(".**"),
        Accessor::Descendants { first, last } if first == last => {
            write!(f, ".**{{{}}}", level(*first))
        }
        Accessor::Descendants { first, last } => {
            write!(f, ".**{{{} to {}}}", level(*first), level(*last))
        }
        Accessor::Filter(inner) => {
            f.write_str("?")?;
            parenthesized(f, true, |f| predicate(f, inner))
        }
        Accessor::Method(method) => write!(f, ".{}()", method.text()),
        Accessor::Datetime(None) => f.write_str(".datetime()"),
        Accessor::Datetime(Some(template)) => write!(f, ".datetime({})", quoted(template)),
    }
}
