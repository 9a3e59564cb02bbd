//! Functions that are common in the CHECK constraints of a dump. PostgreSQL prints ESCAPE and
//! SIMILAR TO as calls of `like_escape` and `similar_to_escape`.

use crdb_value::{Datum, Decimal, Result, SqlType as S};

use super::builtin::t::{NUM, TEXT};
use super::builtin::{Arg, Builtin, Origin, array_at, check_length, decimal_at, length, str_at};
use crate::posix::Flags;
use crate::{EvalCtx, like, posix};

/// Implements `like_escape`: rewrites a LIKE pattern to have the backslash as its escape character.
fn like_escape(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (escape, mut out) = (like::escape(str_at(args, 1))?, String::new());
    let mut chars = str_at(args, 0).chars();
    while let Some(c) = chars.next() {
        match c {
            c if Some(c) == escape => out.extend(['\\'].into_iter().chain(chars.next())),
            '\\' => out.push_str("\\\\"),
            c => out.push(c),
        }
    }
    check_length(ctx, out.len())?;
    Ok(Datum::text(out))
}

/// Implements `similar_to_escape`: translates a SIMILAR TO pattern to a regular expression.
fn similar_to_escape(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let escape = if args.len() > 1 { like::escape(str_at(args, 1))? } else { Some('\\') };
    let (mut out, mut chars) = (String::from("^(?:"), str_at(args, 0).chars());
    while let Some(c) = chars.next() {
        match c {
            c if Some(c) == escape => {
                out.extend(chars.next().into_iter().flat_map(|it| ['\\', it]))
            }
            '[' => {
                let rest = chars.as_str();
                let after = posix::bracket(rest, Flags::default(), &mut String::new());
                out.push('[');
                out.push_str(rest.strip_suffix(after).unwrap_or(rest));
                chars = after.chars();
            }
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '(' => out.push_str("(?:"),
            '\\' | '.' | '^' | '$' => out.extend(['\\', c]),
            c => out.push(c),
        }
    }
    check_length(ctx, out.len())?;
    Ok(Datum::text(out + ")$"))
}

fn regexp_like(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (text, flags) = (str_at(args, 0), Flags::parse(str_at(args, 2))?);
    let regex = like::regex(&ctx.env.node.limits, text, str_at(args, 1), flags)?;
    regex.is_match(text).map(Datum::Bool).map_err(like::regex_error)
}

fn nulls(args: &[Datum]) -> usize {
    args.iter().filter(|it| it.is_null()).count()
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("like_escape", &[TEXT, TEXT], S::Text, like_escape),
    Builtin::new("similar_to_escape", &[TEXT], S::Text, similar_to_escape)
        .origin(Origin::Cockroach),
    Builtin::new("similar_to_escape", &[TEXT, TEXT], S::Text, similar_to_escape)
        .origin(Origin::Cockroach),
    Builtin::new("regexp_like", &[TEXT, TEXT], S::Bool, regexp_like).origin(Origin::Cockroach),
    Builtin::new("regexp_like", &[TEXT, TEXT, TEXT], S::Bool, regexp_like)
        .origin(Origin::Cockroach),
    Builtin::new("num_nulls", &[Arg::Any, Arg::Any], S::Int4, |_, a| Ok(length(nulls(a))))
        .variadic()
        .non_strict()
        .origin(Origin::Cockroach),
    Builtin::new("num_nonnulls", &[Arg::Any, Arg::Any], S::Int4, |_, a| {
        Ok(length(a.len() - nulls(a)))
    })
    .variadic()
    .non_strict()
    .origin(Origin::Cockroach),
    Builtin::new("array_ndims", &[Arg::Arr], S::Int4, |_, a| {
        Ok(array_at(a, 0)
            .filter(|it| !it.items.is_empty())
            .map_or(Datum::Null, |it| length(it.dimensions().len())))
    }),
    Builtin::new("scale", &[NUM], S::Int4, |_, a| {
        let number = decimal_at(a, 0);
        Ok(match number {
            Decimal::Finite(_) => Datum::Int(number.scale()),
            _ => Datum::Null,
        })
    }),
];
