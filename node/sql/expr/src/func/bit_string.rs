//! The functions and operators of bit strings.

use std::sync::Arc;

use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};
use memchr::memmem;

use super::binary_string::{index, new_bit, overlaid, within};
use super::builtin::t::{BIT, INT4};
use super::builtin::{Arg, Builtin, int_at, length};
use super::string::{overlay_range, substring_range};
use crate::EvalCtx;

fn bits_at(args: &[Datum], at: usize) -> &[bool] {
    if let Some(Datum::Bits(bits)) = args.get(at) { bits } else { &[] }
}

fn bits(value: impl Into<Arc<[bool]>>) -> Result<Datum> {
    Ok(Datum::Bits(value.into()))
}

/// Combines the bits of two strings of one length. `name` is that of the operation.
pub(super) fn combined(args: &[Datum], name: &str, f: fn(i64, i64) -> i64) -> Result<Datum> {
    let (left, right) = (bits_at(args, 0), bits_at(args, 1));
    if left.len() != right.len() {
        let message = format!("cannot {name} bit strings of different sizes");
        return Err(SqlError::new(SqlState::STRING_LENGTH_MISMATCH, message));
    }
    bits(Vec::from_iter(left.iter().zip(right).map(|(a, b)| f((*a).into(), (*b).into()) == 1)))
}

/// Shifts to the left, or to the right for a negative distance, and fills with zeros.
fn shifted(source: &[bool], distance: i64) -> Result<Datum> {
    let from = |at: usize| source.get(at.checked_add_signed(distance.try_into().ok()?)?);
    bits(Vec::from_iter((0..source.len()).map(|at| from(at) == Some(&true))))
}

fn substring(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    bits(within(bits_at(args, 0), substring_range(args)?))
}

fn overlay(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let new = bits_at(args, 1);
    bits(overlaid(bits_at(args, 0), new, overlay_range(ctx, args, new.len())?))
}

fn position(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [all, part] =
        [0, 1].map(|at| Vec::from_iter(bits_at(args, at).iter().map(|it| u8::from(*it))));
    Ok(length(memmem::find(&all, &part).filter(|_| !all.is_empty()).map_or(0, |at| at + 1)))
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::added("length", &[BIT], S::Int4, |_, a| Ok(length(bits_at(a, 0).len()))),
    Builtin::added("bit_length", &[BIT], S::Int4, |_, a| Ok(length(bits_at(a, 0).len()))),
    Builtin::added("octet_length", &[BIT], S::Int4, |_, a| {
        Ok(length(bits_at(a, 0).len().div_ceil(8)))
    }),
    Builtin::added("bit_count", &[BIT], S::Int8, |_, a| {
        Ok(length(bits_at(a, 0).iter().filter(|it| **it).count()))
    }),
    Builtin::added("substring", &[BIT, INT4], S::Bit, substring),
    Builtin::added("substring", &[BIT, INT4, INT4], S::Bit, substring),
    Builtin::added("overlay", &[BIT, BIT, INT4], S::Bit, overlay).by_semantics(),
    Builtin::added("overlay", &[BIT, BIT, INT4, INT4], S::Bit, overlay).by_semantics(),
    Builtin::added("position", &[BIT; 2], S::Int4, position),
    Builtin::added("get_bit", &[BIT, INT4], S::Int4, |_, a| {
        let all = bits_at(a, 0);
        Ok(Datum::Int((all.get(index(a, all.len())?) == Some(&true)).into()))
    }),
    Builtin::added("set_bit", &[BIT, INT4, INT4], S::Bit, |_, a| {
        let at = index(a, bits_at(a, 0).len())?;
        bits(overlaid(bits_at(a, 0), &[new_bit(a)?], at..at + 1))
    }),
];

pub(super) const OPERATORS: &[Builtin] = &[
    Builtin::added("||", &[Arg::T(S::Varbit); 2], S::Varbit, |_, a| {
        bits([bits_at(a, 0), bits_at(a, 1)].concat())
    }),
    Builtin::added("&", &[BIT; 2], S::Bit, |_, a| combined(a, "AND", |a, b| a & b)),
    Builtin::added("|", &[BIT; 2], S::Bit, |_, a| combined(a, "OR", |a, b| a | b)),
    Builtin::added("#", &[BIT; 2], S::Bit, |_, a| combined(a, "XOR", |a, b| a ^ b)),
    Builtin::added("~", &[BIT], S::Bit, |_, a| {
        bits(Vec::from_iter(bits_at(a, 0).iter().map(|it| !it)))
    }),
    Builtin::added("<<", &[BIT, INT4], S::Bit, |_, a| shifted(bits_at(a, 0), int_at(a, 1))),
    Builtin::added(">>", &[BIT, INT4], S::Bit, |_, a| shifted(bits_at(a, 0), -int_at(a, 1))),
];
