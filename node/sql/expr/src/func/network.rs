//! The functions and operators of `inet`, `cidr` and the MAC addresses.

use crdb_value::{Datum, Inet, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{INET, INT4, INT8};
use super::builtin::{Arg, Builtin, bytes, bytes_at, int_at, invalid, text};
use crate::EvalCtx;

const CIDR: Arg = Arg::T(S::Cidr);
const MAC: Arg = Arg::T(S::MacAddr);
const MAC8: Arg = Arg::T(S::MacAddr8);

fn inet_at(args: &[Datum], at: usize) -> Result<Inet> {
    match args.get(at) {
        Some(Datum::Inet(value)) => Ok(*value),
        _ => Err(SqlError::internal("an argument is not an inet")),
    }
}

/// Returns both arguments, which have to be of one family for the operation `verb`.
fn same_family(args: &[Datum], verb: &str) -> Result<(Inet, Inet)> {
    let (a, b) = (inet_at(args, 0)?, inet_at(args, 1)?);
    match a.width() == b.width() {
        true => Ok((a, b)),
        false => Err(invalid(format!("cannot {verb} inet values of different sizes"))),
    }
}

fn with_address(args: &[Datum], f: fn(Inet) -> Inet) -> Result<Datum> {
    Ok(Datum::Inet(f(inet_at(args, 0)?)))
}

/// Returns the number of leading bits that two addresses of one family share within their prefixes.
fn common_prefix(a: Inet, b: Inet) -> u8 {
    let equal = (a.bits() ^ b.bits()).leading_zeros() - u32::from(128 - a.width());
    u8::try_from(equal).unwrap_or(u8::MAX).min(a.prefix()).min(b.prefix())
}

/// Whether one network contains the other, and `accepts` their prefix lengths.
fn is_nested(args: &[Datum], accepts: fn(u8, u8) -> bool) -> Result<Datum> {
    let (a, b) = (inet_at(args, 0)?, inet_at(args, 1)?);
    let overlaps = a.width() == b.width() && common_prefix(a, b) == a.prefix().min(b.prefix());
    Ok(Datum::Bool(overlaps && accepts(a.prefix(), b.prefix())))
}

fn combined(args: &[Datum], verb: &str, f: fn(u128, u128) -> u128) -> Result<Datum> {
    let (a, b) = same_family(args, verb)?;
    let longer = if a.prefix() >= b.prefix() { a } else { b };
    Ok(Datum::Inet(longer.with_bits(f(a.bits(), b.bits()))))
}

fn out_of_range() -> SqlError {
    SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "result is out of range")
}

fn plus(address: Inet, offset: i128) -> Result<Datum> {
    let bits = address.bits().checked_add_signed(offset);
    let moved = bits.map(|it| address.with_bits(it)).filter(|it| Some(it.bits()) == bits);
    moved.map(Datum::Inet).ok_or_else(out_of_range)
}

fn difference(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (a, b) = same_family(args, "subtract")?;
    let difference = i64::try_from(a.bits().wrapping_sub(b.bits()).cast_signed());
    difference.map(Datum::Int).map_err(|_| out_of_range())
}

fn with_mask_length(args: &[Datum]) -> Result<Inet> {
    let (address, length) = (inet_at(args, 0)?, int_at(args, 1));
    let prefix = if length == -1 { Some(address.width()) } else { length.try_into().ok() };
    let changed = prefix.and_then(|it| address.with_prefix(it));
    changed.ok_or_else(|| invalid(format!("invalid mask length: {length}")))
}

/// Formats a network without the parts of its address that are beyond its prefix.
fn abbreviated(network: Inet) -> String {
    let (octets, prefix) = (network.octets(), usize::from(network.prefix()));
    if octets.len() == 4 {
        let written = octets.iter().take(prefix.div_ceil(8).max(1)).map(u8::to_string);
        return format!("{}/{prefix}", Vec::from_iter(written).join("."));
    }
    let count = prefix.div_ceil(16).max(2);
    let words = octets.as_chunks().0.iter().take(count).map(|it| u16::from_be_bytes(*it));
    let words = Vec::from_iter(words);
    let zeros_from = |at: usize| words.iter().skip(at).take_while(|it| **it == 0).count();
    let (start, length) =
        (0..count).rev().map(|at| (at, zeros_from(at))).max_by_key(|it| it.1).unwrap_or_default();
    let joined = |range| {
        let part: &[u16] = words.get(range).unwrap_or_default();
        Vec::from_iter(part.iter().map(|it| format!("{it:x}"))).join(":")
    };
    match length {
        0 => format!("{}/{prefix}", joined(0..count)),
        _ if count == 8 && start == 0 && length >= 5 => network.text(S::Cidr),
        _ => format!("{}::{}/{prefix}", joined(0..start), joined(start + length..count)),
    }
}

/// Maps each byte of a MAC address, given its position.
fn mapped_mac(args: &[Datum], f: impl Fn(usize, u8) -> u8) -> Result<Datum> {
    bytes(Vec::from_iter(bytes_at(args, 0).iter().enumerate().map(|(at, it)| f(at, *it))))
}

fn combined_macs(args: &[Datum], f: fn(u8, u8) -> u8) -> Result<Datum> {
    mapped_mac(args, |at, it| f(it, bytes_at(args, 1).get(at).copied().unwrap_or(0)))
}

/// Keeps the three bytes of a MAC address that name its manufacturer.
fn manufacturer(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    mapped_mac(args, |at, it| if at < 3 { it } else { 0 })
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::added("trunc", &[MAC], S::MacAddr, manufacturer),
    Builtin::added("trunc", &[MAC8], S::MacAddr8, manufacturer),
    Builtin::added("macaddr8_set7bit", &[MAC8], S::MacAddr8, |_, a| {
        mapped_mac(a, |at, it| if at == 0 { it | 2 } else { it })
    }),
    Builtin::added("abbrev", &[INET], S::Text, |_, a| text(inet_at(a, 0)?.text(S::Inet))),
    Builtin::added("abbrev", &[CIDR], S::Text, |_, a| text(abbreviated(inet_at(a, 0)?))),
    Builtin::added("host", &[INET], S::Text, |_, a| text(inet_at(a, 0)?.host().text(S::Inet))),
    Builtin::added("family", &[INET], S::Int4, |_, a| {
        Ok(Datum::Int(if inet_at(a, 0)?.width() == 32 { 4 } else { 6 }))
    }),
    Builtin::added("masklen", &[INET], S::Int4, |_, a| {
        Ok(Datum::Int(inet_at(a, 0)?.prefix().into()))
    }),
    Builtin::added("network", &[INET], S::Cidr, |_, a| with_address(a, Inet::network)),
    Builtin::added("broadcast", &[INET], S::Inet, |_, a| {
        with_address(a, |it| it.with_bits(it.bits() | it.host_mask()))
    }),
    Builtin::added("hostmask", &[INET], S::Inet, |_, a| {
        with_address(a, |it| it.with_bits(it.host_mask()).host())
    }),
    Builtin::added("netmask", &[INET], S::Inet, |_, a| {
        with_address(a, |it| it.with_bits(!it.host_mask()).host())
    }),
    Builtin::added("set_masklen", &[INET, INT4], S::Inet, |_, a| {
        with_mask_length(a).map(Datum::Inet)
    }),
    Builtin::added("set_masklen", &[CIDR, INT4], S::Cidr, |_, a| {
        Ok(Datum::Inet(with_mask_length(a)?.network()))
    }),
    Builtin::added("inet_same_family", &[INET; 2], S::Bool, |_, a| {
        Ok(Datum::Bool(inet_at(a, 0)?.width() == inet_at(a, 1)?.width()))
    }),
    Builtin::added("inet_merge", &[INET; 2], S::Cidr, |_, a| {
        let (a, b) = same_family(a, "merge")?;
        Ok(Datum::Inet(a.with_prefix(common_prefix(a, b)).unwrap_or(a).network()))
    }),
];

pub(super) const OPERATORS: &[Builtin] = &[
    Builtin::added("<<", &[INET; 2], S::Bool, |_, a| is_nested(a, |a, b| a > b)),
    Builtin::added("<<=", &[INET; 2], S::Bool, |_, a| is_nested(a, |a, b| a >= b)),
    Builtin::added(">>", &[INET; 2], S::Bool, |_, a| is_nested(a, |a, b| a < b)),
    Builtin::added(">>=", &[INET; 2], S::Bool, |_, a| is_nested(a, |a, b| a <= b)),
    Builtin::added("&&", &[INET; 2], S::Bool, |_, a| is_nested(a, |_, _| true)),
    Builtin::added("~", &[INET], S::Inet, |_, a| with_address(a, |it| it.with_bits(!it.bits()))),
    Builtin::added("&", &[INET; 2], S::Inet, |_, a| combined(a, "AND", |a, b| a & b)),
    Builtin::added("|", &[INET; 2], S::Inet, |_, a| combined(a, "OR", |a, b| a | b)),
    Builtin::added("+", &[INET, INT8], S::Inet, |_, a| plus(inet_at(a, 0)?, int_at(a, 1).into())),
    Builtin::added("+", &[INT8, INET], S::Inet, |_, a| plus(inet_at(a, 1)?, int_at(a, 0).into())),
    Builtin::added("-", &[INET, INT8], S::Inet, |_, a| {
        // PostgreSQL's negation overflows without an error.
        let overflow = || SqlError::unsupported("subtracting the smallest bigint from an address");
        plus(inet_at(a, 0)?, int_at(a, 1).checked_neg().ok_or_else(overflow)?.into())
    }),
    Builtin::added("-", &[INET; 2], S::Int8, difference),
    Builtin::added("~", &[MAC], S::MacAddr, |_, a| mapped_mac(a, |_, it| !it)),
    Builtin::added("&", &[MAC; 2], S::MacAddr, |_, a| combined_macs(a, |a, b| a & b)),
    Builtin::added("|", &[MAC; 2], S::MacAddr, |_, a| combined_macs(a, |a, b| a | b)),
    Builtin::added("~", &[MAC8], S::MacAddr8, |_, a| mapped_mac(a, |_, it| !it)),
    Builtin::added("&", &[MAC8; 2], S::MacAddr8, |_, a| combined_macs(a, |a, b| a & b)),
    Builtin::added("|", &[MAC8; 2], S::MacAddr8, |_, a| combined_macs(a, |a, b| a | b)),
];
