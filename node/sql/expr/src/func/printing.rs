//! The functions that print values of any type as text, or that quote and parse names.

use crdb_value::names::{quote_ident, quote_literal};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{BOOL, INT4, INT8, TEXT};
use super::builtin::{
    Arg, Builtin, Function, Origin, array_at, bool_at, check_length, int_at, invalid, str_at, text,
};
use crate::EvalCtx;

/// Returns the text of the argument at `at`, or `None` if it is NULL or missing.
fn shown(ctx: &EvalCtx<'_>, args: &[Datum], at: usize) -> Option<String> {
    let value = args.get(at).filter(|it| !it.is_null())?;
    Some(value.to_text(ctx.binding.arg(at), &ctx.format()))
}

/// Quotes a name if necessary. PostgreSQL also quotes a `$`, but not CockroachDB's reserved words.
fn identifier(ctx: &EvalCtx<'_>, name: &str) -> String {
    match quote_ident(name) {
        quoted if !ctx.is_postgres() => quoted,
        _ if matches!(name, "index" | "nothing") => name.to_owned(),
        plain if plain == name && name.contains('$') => format!("\"{name}\""),
        quoted => quoted,
    }
}

fn concat(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    text((0..args.len()).filter_map(|at| shown(ctx, args, at)).collect::<String>())
}

fn joined(ctx: &EvalCtx<'_>, parts: &[String], separator: Option<&Datum>) -> Result<Datum> {
    let Some(Datum::Text(separator)) = separator else { return Ok(Datum::Null) };
    check_length(ctx, parts.len().saturating_mul(separator.len()))?;
    text(parts.join(separator))
}

fn concat_ws(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    joined(
        ctx,
        &Vec::from_iter((1..args.len()).filter_map(|at| shown(ctx, args, at))),
        args.first(),
    )
}

fn array_to_string(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some(array) = array_at(args, 0) else { return Ok(Datum::Null) };
    let (null_text, format) = (args.get(2).and_then(Datum::as_str), ctx.format());
    let nulls = array.items.iter().filter(|it| it.is_null()).count();
    ctx.check_computed(nulls.saturating_mul(null_text.map_or(0, str::len)))?;
    let parts = array.items.iter().filter_map(|item| match item {
        Datum::Null => null_text.map(ToOwned::to_owned),
        item => Some(item.to_text(array.elem, &format)),
    });
    joined(ctx, &Vec::from_iter(parts), args.get(1))
}

/// The state of `format`, whose specifiers are `%[position$][-][width | *[position$]]type`.
struct Template<'a> {
    rest: &'a str,
    /// The position of the last argument that was taken.
    taken: usize,
    /// The total length of the arguments that were read as widths. They leave no trace in the
    /// result, whose limit bounds all other work.
    width_bytes: usize,
}

impl Template<'_> {
    fn eat(&mut self, token: char) -> bool {
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn number(&mut self) -> Result<Option<i64>> {
        let end = self.rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(self.rest.len());
        let digits;
        (digits, self.rest) = self.rest.split_at(end);
        let number = (end > 0).then(|| digits.parse::<i32>().map(i64::from)).transpose();
        number.map_err(|_| SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "number is out of range"))
    }

    /// Parses `n$` if it is next.
    fn position(&mut self) -> Result<Option<usize>> {
        let before = self.rest;
        match self.number()? {
            Some(0) if self.eat('$') => {
                Err(invalid("format specifies argument 0, but arguments are numbered from 1"))
            }
            Some(position) if self.eat('$') => Ok(position.try_into().ok()),
            _ => {
                self.rest = before;
                Ok(None)
            }
        }
    }

    /// Returns the text of the argument at a position, or else of the next one.
    fn take(
        &mut self,
        ctx: &EvalCtx<'_>,
        args: &[Datum],
        position: Option<usize>,
    ) -> Result<Option<String>> {
        self.taken = position.unwrap_or(self.taken + 1);
        args.get(self.taken).ok_or_else(|| invalid("too few arguments for format()"))?;
        Ok(shown(ctx, args, self.taken))
    }

    /// Formats the specifier that is next, after its `%`.
    fn specifier(&mut self, ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<String> {
        let (position, mut is_left) = (self.position()?, false);
        while self.eat('-') {
            is_left = true;
        }
        let (width_at, width) =
            if self.eat('*') { (Some(self.position()?), None) } else { (None, self.number()?) };
        let kind = ['s', 'I', 'L'].into_iter().find(|it| self.eat(*it));
        let kind = kind.ok_or_else(|| invalid("unrecognized format() type specifier"))?;
        let width = match width_at.map(|at| self.take(ctx, args, at)).transpose()?.flatten() {
            Some(given) => {
                self.width_bytes += given.len();
                check_length(ctx, self.width_bytes)?;
                int_at(&[Datum::decode_text(S::Int4, &given, &ctx.env.format)?], 0)
            }
            None => width.unwrap_or(0),
        };
        let shown = match (kind, self.take(ctx, args, position)?) {
            ('I', Some(value)) => identifier(ctx, &value),
            ('I', None) => {
                let message = "null values cannot be formatted as an SQL identifier";
                return Err(SqlError::new(SqlState::NULL_NOT_ALLOWED, message));
            }
            ('L', value) => value.map_or_else(|| "NULL".to_owned(), |it| quote_literal(&it)),
            (_, value) => value.unwrap_or_default(),
        };
        let wanted = usize::try_from(width.unsigned_abs()).unwrap_or(usize::MAX);
        check_length(ctx, wanted)?;
        let blanks = " ".repeat(wanted.saturating_sub(shown.chars().count()));
        Ok(if is_left || width < 0 { shown + &blanks } else { blanks + &shown })
    }
}

fn format(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some(rest) = args.first().and_then(Datum::as_str) else { return Ok(Datum::Null) };
    let (mut template, mut out) = (Template { rest, taken: 0, width_bytes: 0 }, String::new());
    while let Some((plain, specifier)) = template.rest.split_once('%') {
        out.push_str(plain);
        template.rest = specifier;
        match template.eat('%') {
            true => out.push('%'),
            false => out.push_str(&template.specifier(ctx, args)?),
        }
        check_length(ctx, out.len())?;
    }
    text(out + template.rest)
}

/// Implements `quote_nullable`, and for other values than NULL `quote_literal`.
fn quote_value(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let value = args.first().unwrap_or(&Datum::Null);
    let value = match value {
        Datum::Text(_) if ctx.binding.arg(0) != S::Bpchar => value.clone(),
        _ => crdb_value::cast::cast(value, ctx.binding.arg(0), S::Text, &ctx.format())?,
    };
    text(value.as_str().map_or_else(|| "NULL".to_owned(), quote_literal))
}

/// Splits off a leading name, which is folded to lower case unless it is quoted.
fn split_name(text: &str) -> Option<(String, &str)> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let starts = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
        let end = text.find(|c: char| !starts(c) && !c.is_ascii_digit() && c != '$');
        let (name, rest) = text.split_at(end.unwrap_or(text.len()));
        return name.starts_with(starts).then(|| (name.to_ascii_lowercase(), rest));
    };
    let mut name = String::new();
    loop {
        let (part, after) = rest.split_once('"')?;
        name.push_str(part);
        let Some(after) = after.strip_prefix('"') else {
            return (!name.is_empty()).then_some((name, after));
        };
        name.push('"');
        rest = after;
    }
}

fn parse_ident(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (mut rest, mut parts) = (str_at(args, 0), Vec::new());
    let wrong = || invalid(format!("string is not a valid identifier: \"{}\"", str_at(args, 0)));
    loop {
        let (name, after) = split_name(rest.trim_ascii_start()).ok_or_else(wrong)?;
        parts.push(Datum::text(name));
        match after.trim_ascii_start().strip_prefix('.') {
            Some(after) => rest = after,
            None if bool_at(args, 1) && !after.trim_ascii().is_empty() => return Err(wrong()),
            None => return Ok(Datum::array(S::Text, parts)),
        }
    }
}

const fn printer(name: &'static str, args: &'static [Arg], f: Function) -> Builtin {
    Builtin::new(name, args, S::Text, f).non_strict().typed().by_semantics()
}

pub(super) const TABLE: &[Builtin] = &[
    printer("concat", &[Arg::Any], concat).variadic(),
    printer("concat_ws", &[TEXT, Arg::Any], concat_ws).variadic(),
    printer("format", &[TEXT, Arg::Any], format).variadic(),
    printer("format", &[TEXT], format).origin(Origin::Added),
    printer("array_to_string", &[Arg::Arr, TEXT], array_to_string),
    printer("array_to_string", &[Arg::Arr, TEXT, TEXT], array_to_string),
    Builtin::new("quote_ident", &[TEXT], S::Text, |c, a| text(identifier(c, str_at(a, 0))))
        .by_semantics(),
    Builtin::new("quote_literal", &[TEXT], S::Text, quote_value),
    Builtin::added("quote_literal", &[Arg::Elem], S::Text, quote_value)
        .typed()
        .by_semantics()
        .stable(),
    Builtin::new("quote_nullable", &[TEXT], S::Text, quote_value).non_strict(),
    printer("quote_nullable", &[Arg::Elem], quote_value).origin(Origin::Added).stable(),
    Builtin::added("parse_ident", &[TEXT, BOOL], S::Array(&S::Text), parse_ident)
        .named(&["str", "strict"], &["true"]),
    Builtin::new("to_hex", &[INT8], S::Text, |_, a| text(format!("{:x}", int_at(a, 0)))),
    Builtin::new("to_hex", &[INT4], S::Text, |_, a| {
        text(format!("{:x}", int_at(a, 0) & 0xffff_ffff))
    })
    .origin(Origin::Corrected),
];
