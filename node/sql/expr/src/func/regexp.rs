//! The functions of regular expressions.

use std::ops::Range;

use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{INT4, TEXT};
use super::builtin::{
    Arg, Builtin, Function, Origin, check_length, int_at, invalid, length, rows, str_at, text,
};
use crate::EvalCtx;
use crate::regex::{Match, Search};

const TEXTS: S = S::Array(&S::Text);

/// Starts the search of the pattern `args[1]` in the text `args[0]`.
fn search<'a>(ctx: &EvalCtx<'_>, args: &'a [Datum], flags: &str) -> Result<Search<'a>> {
    let pattern = (str_at(args, 1), &*flags.replace('g', ""));
    Search::new(&ctx.env.node.limits, ctx.binding.semantics, str_at(args, 0), pattern)
}

/// Like [`search`], for the function `name`, which has no use for the flag `g`.
fn single_search<'a>(
    ctx: &EvalCtx<'_>,
    name: &str,
    args: &'a [Datum],
    flags: &str,
) -> Result<Search<'a>> {
    match flags.contains('g') {
        true => Err(invalid(format!("{name}() does not support the \"global\" option"))),
        false => search(ctx, args, flags),
    }
}

/// Returns the optional integer argument at `at`, which defaults to its smallest value `min`.
fn parameter(args: &[Datum], at: usize, name: &str, min: i64) -> Result<usize> {
    let value = if let Some(Datum::Int(value)) = args.get(at) { *value } else { min };
    let valid = usize::try_from(value).ok().filter(|_| value >= min);
    valid.ok_or_else(|| invalid(format!("invalid value for parameter \"{name}\": {value}")))
}

/// Returns the byte at which the character `start` begins, counted from 1.
fn byte_of(source: &str, start: usize) -> usize {
    let mut starts = source.char_indices().map(|(at, _)| at).chain([source.len()]);
    starts.nth(start - 1).unwrap_or(usize::MAX)
}

fn part(source: &str, range: Option<Range<usize>>) -> Datum {
    range.and_then(|it| source.get(it)).map_or(Datum::Null, Datum::text)
}

/// Returns the groups of a match as an array, or the whole match if the pattern has none.
fn groups(ctx: &EvalCtx<'_>, source: &str, found: &Match) -> Result<Datum> {
    let numbers = found.group_count().min(1)..=found.group_count();
    // Each of many nested groups can hold the whole source.
    ctx.check_computed(numbers.clone().filter_map(|it| found.group(it)).map(|it| it.len()).sum())?;
    Ok(Datum::array(S::Text, numbers.map(|it| part(source, found.group(it))).collect()))
}

fn substring(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let found = search(ctx, args, "")?.next_match()?;
    Ok(part(str_at(args, 0), found.and_then(|it| it.group(it.group_count().min(1)))))
}

fn substring_similar(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let pattern = crdb_regex::similar_to_escape(str_at(args, 1), Some(str_at(args, 2)))?;
    let binding =
        crate::Binding { semantics: crdb_value::Semantics::Postgres, ..crate::Binding::NONE };
    let args = [args.first().cloned().unwrap_or_default(), Datum::text(pattern)];
    substring(&EvalCtx { binding: &binding, ..*ctx }, &args)
}

fn first_match(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let found = single_search(ctx, "regexp_match", args, str_at(args, 2))?.next_match()?;
    found.map_or(Ok(Datum::Null), |it| groups(ctx, str_at(args, 0), &it))
}

fn all_matches(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (mut search, mut all, mut bytes) = (search(ctx, args, str_at(args, 2))?, Vec::new(), 0);
    while (all.is_empty() || str_at(args, 2).contains('g'))
        && let Some(found) = search.next_match()?
    {
        let row = groups(ctx, str_at(args, 0), &found)?;
        // Groups may overlap, so the rows can be far larger than the source.
        bytes += row.memory();
        check_length(ctx, bytes)?;
        all.push(row);
    }
    rows(all)
}

fn split(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let mut search = single_search(ctx, "regexp_split", args, str_at(args, 2))?;
    let (source, mut from, mut pieces) = (str_at(args, 0), 0, Vec::new());
    while let Some(Range { start, end }) = search.next_match()?.map(|it| it.whole()) {
        // An empty match at either end, or right after another match, separates nothing.
        if end > from && start < source.len() {
            pieces.push(part(source, Some(from..start)));
            from = end;
        }
    }
    pieces.push(part(source, Some(from..source.len())));
    Ok(Datum::array(S::Text, pieces))
}

/// Appends a replacement, in which `\1` to `\9` stand for groups and `\&` for the whole match.
fn expand(ctx: &EvalCtx<'_>, out: &mut String, args: &[Datum], found: &Match) -> Result<()> {
    let group = |number| found.group(number).and_then(|it| str_at(args, 0).get(it));
    let mut chars = str_at(args, 2).chars();
    while let Some(c) = chars.next() {
        match (c, chars.clone().next()) {
            ('\\', Some(escaped @ ('&' | '1'..='9' | '\\'))) => {
                chars.next();
                let number = escaped.to_digit(10).unwrap_or(0) as usize;
                out.extend(if escaped == '\\' { Some("\\") } else { group(number) });
                check_length(ctx, out.len())?;
            }
            _ => out.push(c),
        }
    }
    check_length(ctx, out.len())
}

/// Implements `regexp_replace(text, pattern, replacement [, start [, n]] [, flags])`.
/// `SKIPS_ADJACENT` ignores an empty match that directly follows another.
fn replace<const SKIPS_ADJACENT: bool>(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let source = str_at(args, 0);
    let flags = args.get(3..).and_then(<[_]>::last).and_then(Datum::as_str).unwrap_or_default();
    let start = parameter(args, 3, "start", 1)?;
    // The number of the match to replace, or 0 for all.
    let wanted = match args.get(4) {
        Some(Datum::Int(_)) => parameter(args, 4, "n", 0)?,
        _ => usize::from(!flags.contains('g')),
    };
    let mut search = search(ctx, args, flags)?;
    search.next = byte_of(source, start);
    let (mut out, mut copied, mut count) = (String::new(), 0, 0);
    // References to empty groups take time, although the result does not grow.
    let mut steps = ctx.env.node.limits.matching_steps;
    while (wanted == 0 || count < wanted)
        && let Some(found) = search.next_match()?
    {
        let whole = found.whole();
        count += 1;
        if count < wanted || SKIPS_ADJACENT && count > 1 && whole == (copied..copied) {
            continue;
        }
        steps = steps.checked_sub(str_at(args, 2).len() as u64).ok_or_else(|| {
            let message = "regexp_replace() exceeded the limit on matching steps";
            SqlError::new(SqlState::PROGRAM_LIMIT, message)
        })?;
        out.extend(source.get(copied..whole.start));
        expand(ctx, &mut out, args, &found)?;
        copied = whole.end;
    }
    out.extend(source.get(copied..));
    text(out)
}

fn count(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let start = parameter(args, 2, "start", 1)?;
    let (mut search, mut count) = (single_search(ctx, "regexp_count", args, str_at(args, 3))?, 0);
    search.next = byte_of(str_at(args, 0), start);
    while search.next_match()?.is_some() {
        count += 1;
    }
    Ok(length(count))
}

/// Finds the range that `(text, pattern, start, n, ..)` means, given the position of the flags,
/// which the number of a group follows.
fn nth_match(
    ctx: &EvalCtx<'_>,
    name: &str,
    args: &[Datum],
    flags_at: usize,
) -> Result<Option<Range<usize>>> {
    let (start, wanted) = (parameter(args, 2, "start", 1)?, parameter(args, 3, "n", 1)?);
    let group = parameter(args, flags_at + 1, "subexpr", 0)?;
    let mut search = single_search(ctx, name, args, str_at(args, flags_at))?;
    search.next = byte_of(str_at(args, 0), start);
    for _ in 1..wanted {
        if search.next_match()?.is_none() {
            return Ok(None);
        }
    }
    // A pattern without groups counts as its own first group.
    let found = search.next_match()?;
    Ok(found.and_then(|it| it.group(if it.group_count() == 0 && group == 1 { 0 } else { group })))
}

fn position(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let end = int_at(args, 4);
    if !(0..=1).contains(&end) {
        return Err(invalid(format!("invalid value for parameter \"endoption\": {end}")));
    }
    let found = nth_match(ctx, "regexp_instr", args, 5)?;
    let before =
        found.and_then(|it| str_at(args, 0).get(..if end == 1 { it.end } else { it.start }));
    Ok(length(before.map_or(0, |it| it.chars().count() + 1)))
}

fn matched_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    Ok(part(str_at(args, 0), nth_match(ctx, "regexp_substr", args, 4)?))
}

fn is_like(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    single_search(ctx, "regexp_like", args, str_at(args, 2))?.has_match().map(Datum::Bool)
}

fn similar_to_escape(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    text(crdb_regex::similar_to_escape(str_at(args, 0), args.get(1).and_then(Datum::as_str))?)
}

const fn released(name: &'static str, args: &'static [Arg], ret: S, f: Function) -> Builtin {
    Builtin::new(name, args, ret, f).by_semantics()
}

const fn added(name: &'static str, args: &'static [Arg], ret: S, f: Function) -> Builtin {
    Builtin::added(name, args, ret, f).by_semantics()
}

pub(super) const TABLE: &[Builtin] = &[
    released("substring", &[TEXT; 2], S::Text, substring),
    added("substring", &[TEXT; 3], S::Text, substring_similar),
    Builtin::added("similar_to_escape", &[TEXT], S::Text, similar_to_escape),
    Builtin::added("similar_to_escape", &[TEXT; 2], S::Text, similar_to_escape),
    released("regexp_match", &[TEXT; 2], TEXTS, first_match),
    released("regexp_match", &[TEXT; 3], TEXTS, first_match),
    released("regexp_matches", &[TEXT; 2], TEXTS, all_matches).set_of(&[]),
    released("regexp_matches", &[TEXT; 3], TEXTS, all_matches).set_of(&[]),
    released("regexp_split_to_array", &[TEXT; 2], TEXTS, split),
    released("regexp_split_to_array", &[TEXT; 3], TEXTS, split),
    released("regexp_split_to_table", &[TEXT; 2], S::Text, split).set_of(&[]),
    released("regexp_split_to_table", &[TEXT; 3], S::Text, split).set_of(&[]),
    released("regexp_replace", &[TEXT; 3], S::Text, replace::<false>),
    released("regexp_replace", &[TEXT; 4], S::Text, replace::<false>).origin(Origin::Corrected),
    released("regexp_replace", &[TEXT; 4], S::Text, replace::<true>).origin(Origin::Superseded),
    added("regexp_replace", &[TEXT, TEXT, TEXT, INT4], S::Text, replace::<false>),
    added("regexp_replace", &[TEXT, TEXT, TEXT, INT4, INT4], S::Text, replace::<false>),
    added("regexp_replace", &[TEXT, TEXT, TEXT, INT4, INT4, TEXT], S::Text, replace::<false>),
    added("regexp_like", &[TEXT; 2], S::Bool, is_like),
    added("regexp_like", &[TEXT; 3], S::Bool, is_like),
    added("regexp_count", &[TEXT; 2], S::Int4, count),
    added("regexp_count", &[TEXT, TEXT, INT4], S::Int4, count),
    added("regexp_count", &[TEXT, TEXT, INT4, TEXT], S::Int4, count),
    added("regexp_instr", &[TEXT; 2], S::Int4, position),
    added("regexp_instr", &[TEXT, TEXT, INT4], S::Int4, position),
    added("regexp_instr", &[TEXT, TEXT, INT4, INT4], S::Int4, position),
    added("regexp_instr", &[TEXT, TEXT, INT4, INT4, INT4], S::Int4, position),
    added("regexp_instr", &[TEXT, TEXT, INT4, INT4, INT4, TEXT], S::Int4, position),
    added("regexp_instr", &[TEXT, TEXT, INT4, INT4, INT4, TEXT, INT4], S::Int4, position),
    added("regexp_substr", &[TEXT; 2], S::Text, matched_text),
    added("regexp_substr", &[TEXT, TEXT, INT4], S::Text, matched_text),
    added("regexp_substr", &[TEXT, TEXT, INT4, INT4], S::Text, matched_text),
    added("regexp_substr", &[TEXT, TEXT, INT4, INT4, TEXT], S::Text, matched_text),
    added("regexp_substr", &[TEXT, TEXT, INT4, INT4, TEXT, INT4], S::Text, matched_text),
];
