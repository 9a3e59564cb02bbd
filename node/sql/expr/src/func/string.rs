//! String functions.

use std::ops::Range;

use crdb_value::cast::int_overflow;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{BPCHAR, INT, TEXT};
use super::builtin::{Builtin, check_length, int_at, invalid, length, str_at, text};
use crate::EvalCtx;

const TEXTS: S = S::Array(&S::Text);

fn negative_length_error() -> SqlError {
    SqlError::new(SqlState::NEGATIVE_SUBSTRING, "negative substring length not allowed")
}

/// Returns the positions from 0 that `substring(_, start [, count])` means. They may be beyond the
/// string.
pub(super) fn substring_range(args: &[Datum]) -> Result<Range<usize>> {
    let start = int_at(args, 1);
    let end = match args.get(2) {
        Some(Datum::Int(..0)) => return Err(negative_length_error()),
        Some(Datum::Int(count)) => start.saturating_add(*count),
        _ => i64::MAX,
    };
    let from_zero = |at: i64| usize::try_from(at.saturating_sub(1)).unwrap_or(0);
    Ok(from_zero(start)..from_zero(end))
}

/// Returns the positions from 0 that `overlay(_, new, start [, count])` replaces, given the length
/// of `new`. The end is before the start if the count is negative.
pub(super) fn overlay_range(ctx: &EvalCtx<'_>, args: &[Datum], new: usize) -> Result<Range<usize>> {
    let count = if args.len() > 3 { int_at(args, 3) } else { new.try_into().unwrap_or(0) };
    let (start, end) = (int_at(args, 2), int_at(args, 2).saturating_add(count));
    if start < 1 {
        return Err(negative_length_error());
    }
    if ctx.is_postgres() && i32::try_from(end).is_err() {
        return Err(int_overflow(S::Int4));
    }
    let from_zero = |at: i64| usize::try_from(at.saturating_sub(1)).unwrap_or(0);
    Ok(from_zero(start)..from_zero(end))
}

fn substring(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let range = substring_range(args)?;
    text(str_at(args, 0).chars().skip(range.start).take(range.len()).collect::<String>())
}

fn overlay(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (source, new) = (str_at(args, 0).chars(), str_at(args, 1).chars());
    let Range { start, end } = overlay_range(ctx, args, new.clone().count())?;
    text(source.clone().take(start).chain(new).chain(source.skip(end)).collect::<String>())
}

fn character(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let code = int_at(args, 0);
    let c = u32::try_from(code).ok().filter(|c| *c > 0).and_then(char::from_u32);
    let is_limit = ctx.is_postgres() && code >= 0;
    let state = if is_limit { SqlState::PROGRAM_LIMIT } else { SqlState::INVALID_PARAMETER_VALUE };
    text(String::from(c.ok_or_else(|| SqlError::new(state, "requested character not valid"))?))
}

fn char_count(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    Ok(length(str_at(args, 0).chars().count()))
}

fn pad(ctx: &EvalCtx<'_>, args: &[Datum], left: bool) -> Result<Datum> {
    let source = str_at(args, 0);
    let wanted = usize::try_from(int_at(args, 1)).unwrap_or(0);
    let fill = if args.len() > 2 { str_at(args, 2) } else { " " };
    let have = source.chars().count();
    check_length(ctx, wanted)?;
    if wanted <= have || fill.is_empty() {
        return text(source.chars().take(wanted).collect::<String>());
    }
    let padding: String = fill.chars().cycle().take(wanted - have).collect();
    text(if left { padding + source } else { source.to_owned() + &padding })
}

fn trim_set(args: &[Datum]) -> Vec<char> {
    if args.len() > 1 { str_at(args, 1).chars().collect() } else { vec![' '] }
}

fn split_part(args: &[Datum]) -> Result<Datum> {
    let (source, separator, n) = (str_at(args, 0), str_at(args, 1), int_at(args, 2));
    if n == 0 {
        return Err(invalid("field position must not be zero"));
    }
    let parts: Vec<&str> =
        if separator.is_empty() { vec![source] } else { source.split(separator).collect() };
    let index = if n > 0 {
        usize::try_from(n - 1).ok()
    } else {
        usize::try_from(n.unsigned_abs()).ok().and_then(|back| parts.len().checked_sub(back))
    };
    text(index.and_then(|i| parts.get(i)).copied().unwrap_or(""))
}

fn translate(args: &[Datum]) -> Result<Datum> {
    let (from, to): (Vec<char>, Vec<char>) =
        (str_at(args, 1).chars().collect(), str_at(args, 2).chars().collect());
    let mapped = str_at(args, 0).chars().filter_map(|c| match from.iter().position(|f| *f == c) {
        None => Some(c),
        Some(i) => to.get(i).copied(),
    });
    text(mapped.collect::<String>())
}

fn find(haystack: &str, needle: &str) -> Datum {
    match haystack.find(needle) {
        None => Datum::Int(0),
        Some(at) => length(haystack.get(..at).map_or(0, |s| s.chars().count()) + 1),
    }
}

/// Implements `string_to_array`. A NULL separator splits into characters, and the optional third
/// argument is the text that stands for NULL.
fn string_to_array(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [source, separator, null] = [0, 1, 2].map(|i| args.get(i).and_then(Datum::as_str));
    let item = |piece: &str| if Some(piece) == null { Datum::Null } else { Datum::text(piece) };
    let items = match (source, separator) {
        (None, _) => return Ok(Datum::Null),
        (Some(""), _) => Vec::new(),
        (Some(source), None) => source.split_inclusive(|_| true).map(item).collect(),
        (Some(source), Some("")) => vec![item(source)],
        (Some(source), Some(separator)) => source.split(separator).map(item).collect(),
    };
    Ok(Datum::array(S::Text, items))
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::integer("length", &[TEXT], char_count),
    Builtin::integer("char_length", &[TEXT], char_count),
    Builtin::integer("character_length", &[TEXT], char_count),
    Builtin::integer("octet_length", &[TEXT], |_, a| Ok(length(str_at(a, 0).len()))),
    Builtin::integer("octet_length", &[BPCHAR], |_, a| Ok(length(str_at(a, 0).len()))),
    Builtin::integer("bit_length", &[TEXT], |_, a| Ok(length(str_at(a, 0).len() * 8))),
    Builtin::new("reverse", &[TEXT], S::Text, |_, a| {
        text(str_at(a, 0).chars().rev().collect::<String>())
    }),
    Builtin::new("substring", &[TEXT, INT], S::Text, substring),
    Builtin::new("substring", &[TEXT, INT, INT], S::Text, substring),
    Builtin::new("substr", &[TEXT, INT], S::Text, substring),
    Builtin::new("substr", &[TEXT, INT, INT], S::Text, substring),
    Builtin::new("left", &[TEXT, INT], S::Text, |_, a| {
        let (source, n) = (str_at(a, 0), int_at(a, 1));
        let have = i64::try_from(source.chars().count()).unwrap_or(i64::MAX);
        let keep = if n < 0 { (have + n).max(0) } else { n };
        text(source.chars().take(usize::try_from(keep).unwrap_or(usize::MAX)).collect::<String>())
    }),
    Builtin::new("right", &[TEXT, INT], S::Text, |ctx, a| {
        let (source, n) = (str_at(a, 0), int_at(a, 1));
        // PostgreSQL's negation overflows without an error.
        if n == i64::from(i32::MIN) && ctx.is_postgres() {
            return Err(SqlError::unsupported("right() with the smallest integer"));
        }
        let have = i64::try_from(source.chars().count()).unwrap_or(i64::MAX);
        let skip = if n < 0 { n.saturating_neg() } else { (have - n).max(0) };
        text(source.chars().skip(usize::try_from(skip).unwrap_or(usize::MAX)).collect::<String>())
    })
    .by_semantics(),
    Builtin::new("lpad", &[TEXT, INT], S::Text, |ctx, a| pad(ctx, a, true)),
    Builtin::new("lpad", &[TEXT, INT, TEXT], S::Text, |ctx, a| pad(ctx, a, true)),
    Builtin::new("rpad", &[TEXT, INT], S::Text, |ctx, a| pad(ctx, a, false)),
    Builtin::new("rpad", &[TEXT, INT, TEXT], S::Text, |ctx, a| pad(ctx, a, false)),
    Builtin::new("btrim", &[TEXT], S::Text, |_, a| text(str_at(a, 0).trim_matches(' '))),
    Builtin::new("btrim", &[TEXT, TEXT], S::Text, |_, a| {
        text(str_at(a, 0).trim_matches(trim_set(a).as_slice()))
    }),
    Builtin::new("ltrim", &[TEXT], S::Text, |_, a| text(str_at(a, 0).trim_start_matches(' '))),
    Builtin::new("ltrim", &[TEXT, TEXT], S::Text, |_, a| {
        text(str_at(a, 0).trim_start_matches(trim_set(a).as_slice()))
    }),
    Builtin::new("rtrim", &[TEXT], S::Text, |_, a| text(str_at(a, 0).trim_end_matches(' '))),
    Builtin::new("rtrim", &[TEXT, TEXT], S::Text, |_, a| {
        text(str_at(a, 0).trim_end_matches(trim_set(a).as_slice()))
    }),
    Builtin::new("replace", &[TEXT, TEXT, TEXT], S::Text, |ctx, a| {
        let (source, from) = (str_at(a, 0), str_at(a, 1));
        if from.is_empty() {
            return text(source);
        }
        let to = str_at(a, 2);
        let added = source.matches(from).count().saturating_mul(to.len());
        check_length(ctx, added)?;
        text(source.replace(from, to))
    }),
    Builtin::new("repeat", &[TEXT, INT], S::Text, |ctx, a| {
        let (source, n) = (str_at(a, 0), usize::try_from(int_at(a, 1)).unwrap_or(0));
        check_length(ctx, source.len().saturating_mul(n))?;
        text(source.repeat(n))
    }),
    Builtin::new("split_part", &[TEXT, TEXT, INT], S::Text, |_, a| split_part(a)),
    Builtin::new("translate", &[TEXT, TEXT, TEXT], S::Text, |_, a| translate(a)),
    Builtin::integer("position", &[TEXT, TEXT], |_, a| Ok(find(str_at(a, 0), str_at(a, 1)))),
    Builtin::integer("strpos", &[TEXT, TEXT], |_, a| Ok(find(str_at(a, 0), str_at(a, 1)))),
    Builtin::new("starts_with", &[TEXT, TEXT], S::Bool, |_, a| {
        Ok(Datum::Bool(str_at(a, 0).starts_with(str_at(a, 1))))
    }),
    Builtin::new("overlay", &[TEXT, TEXT, INT], S::Text, overlay).by_semantics(),
    Builtin::new("overlay", &[TEXT, TEXT, INT, INT], S::Text, overlay).by_semantics(),
    Builtin::integer("ascii", &[TEXT], |_, a| {
        Ok(Datum::Int(str_at(a, 0).chars().next().map_or(0, |c| i64::from(u32::from(c)))))
    }),
    Builtin::new("chr", &[INT], S::Text, character).by_semantics(),
    Builtin::new("string_to_array", &[TEXT; 2], TEXTS, string_to_array).non_strict(),
    Builtin::new("string_to_array", &[TEXT; 3], TEXTS, string_to_array).non_strict(),
    Builtin::added("string_to_table", &[TEXT; 2], S::Text, string_to_array)
        .non_strict()
        .set_of(&[]),
    Builtin::added("string_to_table", &[TEXT; 3], S::Text, string_to_array)
        .non_strict()
        .set_of(&[]),
];
