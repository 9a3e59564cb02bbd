//! The functions of `bytea`, and its encodings as text.

use std::ops::Range;

use base64::engine::general_purpose::{GeneralPurposeConfig, STANDARD};
use base64::engine::{Engine as _, GeneralPurpose};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S, parse_escaped, parse_hex};
use md5::Md5;
use memchr::memmem;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::builtin::t::{BYTES, INT4, INT8, TEXT};
use super::builtin::{Builtin, Origin, bytes, bytes_at, int_at, invalid, length, str_at, text};
use super::string::{overlay_range, substring_range};
use crate::EvalCtx;

/// The bytes on one line of base64.
const BASE64_LINE: usize = 57;

fn hex(bytes: &[u8]) -> Result<Datum> {
    let mut out = String::new();
    crdb_value::push_hex(&mut out, bytes);
    text(out)
}

fn unknown_encoding_error(name: &str) -> SqlError {
    invalid(format!("unrecognized encoding: \"{name}\"")).with_hint("Use base64, escape or hex.")
}

fn encode(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let bytes = bytes_at(args, 0);
    let escaped = |byte: &u8| match byte {
        b'\\' => "\\\\".to_owned(),
        1..0x80 => char::from(*byte).to_string(),
        _ => format!("\\{byte:03o}"),
    };
    let line = |it: &[u8]| STANDARD.encode(it) + if it.len() == BASE64_LINE { "\n" } else { "" };
    match str_at(args, 1).to_ascii_lowercase().as_str() {
        "hex" => hex(bytes),
        "escape" => text(bytes.iter().map(escaped).collect::<String>()),
        "base64" => text(bytes.chunks(BASE64_LINE).map(line).collect::<String>()),
        _ => Err(unknown_encoding_error(str_at(args, 1))),
    }
}

fn decode(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    const LENIENT: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
    let source = str_at(args, 0);
    match str_at(args, 1).to_ascii_lowercase().as_str() {
        "hex" => bytes(parse_hex(source, ctx.binding.semantics)?),
        // CockroachDB's semantics read it as a literal, which may be in hex.
        "escape" if !ctx.is_postgres() => Datum::decode_text(S::Bytea, source, &ctx.format()),
        "escape" => bytes(parse_escaped(source)?),
        "base64" => {
            let engine = GeneralPurpose::new(&base64::alphabet::STANDARD, LENIENT);
            let decoded = engine.decode(source.replace([' ', '\t', '\n', '\r'], ""));
            bytes(decoded.map_err(|error| invalid(format!("invalid base64 data: {error}")))?)
        }
        _ => Err(unknown_encoding_error(str_at(args, 1))),
    }
}

/// Returns the part of `items` that is in `range`.
pub(super) fn within<T>(items: &[T], range: Range<usize>) -> &[T] {
    items.get(range.start..range.end.min(items.len())).unwrap_or_default()
}

/// Returns `items` with `new` in the place of `range`.
pub(super) fn overlaid<T: Clone>(items: &[T], new: &[T], range: Range<usize>) -> Vec<T> {
    [within(items, 0..range.start), new, within(items, range.end..usize::MAX)].concat()
}

/// Returns the position of a bit or a byte, which must be below `count`.
pub(super) fn index(args: &[Datum], count: usize) -> Result<usize> {
    let index = int_at(args, 1);
    usize::try_from(index).ok().filter(|it| *it < count).ok_or_else(|| {
        let message = format!("index {index} out of valid range, 0..{}", count.cast_signed() - 1);
        SqlError::new(SqlState::ARRAY_SUBSCRIPT, message)
    })
}

/// Returns the third argument of `set_bit`.
pub(super) fn new_bit(args: &[Datum]) -> Result<bool> {
    match int_at(args, 2) {
        bit @ (0 | 1) => Ok(bit == 1),
        _ => Err(invalid("new bit must be 0 or 1")),
    }
}

fn substring(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    bytes(within(bytes_at(args, 0), substring_range(args)?))
}

fn overlay(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let new = bytes_at(args, 1);
    bytes(overlaid(bytes_at(args, 0), new, overlay_range(ctx, args, new.len())?))
}

fn trim<const START: bool, const END: bool>(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (source, mut is_trimmed) = (bytes_at(args, 0), [false; 256]);
    for byte in bytes_at(args, 1) {
        is_trimmed.get_mut(usize::from(*byte)).into_iter().for_each(|it| *it = true);
    }
    let is_kept = |byte: &u8| is_trimmed.get(usize::from(*byte)) != Some(&true);
    let start = if START { source.iter().position(is_kept).unwrap_or(usize::MAX) } else { 0 };
    let end =
        if END { source.iter().rposition(is_kept).map_or(0, |at| at + 1) } else { usize::MAX };
    bytes(within(source, start..end))
}

fn byte(args: &[Datum], at: usize) -> u8 {
    bytes_at(args, 0).get(at).copied().unwrap_or(0)
}

fn with_byte(args: &[Datum], at: usize, byte: u8) -> Result<Datum> {
    bytes(overlaid(bytes_at(args, 0), &[byte], at..at + 1))
}

fn digest<Hash: Digest>(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    bytes(Hash::digest(bytes_at(args, 0)).as_slice())
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::integer("length", &[BYTES], |_, a| Ok(length(bytes_at(a, 0).len()))),
    Builtin::integer("octet_length", &[BYTES], |_, a| Ok(length(bytes_at(a, 0).len()))),
    Builtin::added("bit_length", &[BYTES], S::Int4, |_, a| Ok(length(bytes_at(a, 0).len() * 8))),
    Builtin::added("bit_count", &[BYTES], S::Int8, |_, a| {
        Ok(Datum::Int(bytes_at(a, 0).iter().map(|it| i64::from(it.count_ones())).sum()))
    }),
    Builtin::added("substring", &[BYTES, INT4], S::Bytea, substring),
    Builtin::added("substring", &[BYTES, INT4, INT4], S::Bytea, substring),
    Builtin::added("substr", &[BYTES, INT4], S::Bytea, substring),
    Builtin::added("substr", &[BYTES, INT4, INT4], S::Bytea, substring),
    Builtin::added("overlay", &[BYTES, BYTES, INT4], S::Bytea, overlay).by_semantics(),
    Builtin::added("overlay", &[BYTES, BYTES, INT4, INT4], S::Bytea, overlay).by_semantics(),
    Builtin::added("position", &[BYTES; 2], S::Int4, |_, a| {
        Ok(length(memmem::find(bytes_at(a, 0), bytes_at(a, 1)).map_or(0, |at| at + 1)))
    }),
    Builtin::added("btrim", &[BYTES; 2], S::Bytea, trim::<true, true>),
    Builtin::added("ltrim", &[BYTES; 2], S::Bytea, trim::<true, false>),
    Builtin::added("rtrim", &[BYTES; 2], S::Bytea, trim::<false, true>),
    Builtin::added("get_byte", &[BYTES, INT4], S::Int4, |_, a| {
        Ok(Datum::Int(byte(a, index(a, bytes_at(a, 0).len())?).into()))
    }),
    Builtin::added("set_byte", &[BYTES, INT4, INT4], S::Bytea, |_, a| {
        let [lowest, ..] = int_at(a, 2).to_le_bytes();
        with_byte(a, index(a, bytes_at(a, 0).len())?, lowest)
    }),
    Builtin::added("get_bit", &[BYTES, INT8], S::Int4, |_, a| {
        let at = index(a, bytes_at(a, 0).len() * 8)?;
        Ok(Datum::Int((byte(a, at / 8) >> (at % 8) & 1).into()))
    }),
    Builtin::added("set_bit", &[BYTES, INT8, INT4], S::Bytea, |_, a| {
        let at = index(a, bytes_at(a, 0).len() * 8)?;
        with_byte(a, at / 8, byte(a, at / 8) & !(1 << (at % 8)) | u8::from(new_bit(a)?) << (at % 8))
    }),
    Builtin::new("md5", &[TEXT], S::Text, |_, a| hex(&Md5::digest(str_at(a, 0)))),
    Builtin::added("md5", &[BYTES], S::Text, |_, a| hex(&Md5::digest(bytes_at(a, 0)))),
    Builtin::added("sha224", &[BYTES], S::Bytea, digest::<Sha224>),
    Builtin::new("sha256", &[BYTES], S::Bytea, digest::<Sha256>),
    Builtin::new("sha256", &[TEXT], S::Text, |_, a| hex(&Sha256::digest(str_at(a, 0))))
        .origin(Origin::Cockroach),
    Builtin::added("sha384", &[BYTES], S::Bytea, digest::<Sha384>),
    Builtin::added("sha512", &[BYTES], S::Bytea, digest::<Sha512>),
    Builtin::new("encode", &[BYTES, TEXT], S::Text, encode),
    Builtin::new("decode", &[TEXT, TEXT], S::Bytea, decode).by_semantics(),
];
