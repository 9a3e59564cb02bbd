//! Bit strings: their text form, their bytes, and their conversion to and from integers.

use std::sync::Arc;

use crate::error::{Result, SqlError, SqlState};
use crate::types::{SqlType, TypeSpec};

/// Parses binary digits, which may follow a `B`, or hexadecimal ones after an `X`.
pub fn parse(text: &str) -> Result<Arc<[bool]>> {
    let (digits, width, name) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 4, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
    };
    let mut bits = Vec::with_capacity(digits.len() * width);
    for digit in digits.chars() {
        let value = digit.to_digit(1 << width).ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_TEXT,
                format!("\"{digit}\" is not a valid {name} digit"),
            )
        })?;
        bits.extend((0..width).rev().map(|at| value >> at & 1 == 1));
    }
    Ok(bits.into())
}

/// Packs bits into bytes, from the most significant one. The last byte is padded with zeros.
pub fn pack(bits: &[bool]) -> impl Iterator<Item = u8> {
    let byte = |bits: &[bool]| (0..8).rev().zip(bits).map(|(at, bit)| u8::from(*bit) << at).sum();
    bits.chunks(8).map(byte)
}

/// Reverses [`pack`]. Returns `None` unless `bytes` are as many as `length` bits need.
pub fn unpack(bytes: &[u8], length: usize) -> Option<Arc<[bool]>> {
    let bits = bytes.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1 == 1));
    (bytes.len() == length.div_ceil(8)).then(|| bits.take(length).collect())
}

/// Returns the last `length` bits of an integer, extended by its sign.
pub(crate) fn from_int(value: i64, length: usize) -> Arc<[bool]> {
    (0..length).rev().map(|at| value >> at.min(63) & 1 == 1).collect()
}

/// Reads bits as an `int4` or `int8` in two's complement. Returns `None` if they are too many.
pub(crate) fn to_int(bits: &[bool], ty: SqlType) -> Option<i64> {
    let width = if ty == SqlType::Int4 { 32 } else { 64 };
    let value = bits.iter().fold(0_i64, |value, bit| value << 1 | i64::from(*bit));
    (bits.len() <= width).then_some(value << (64 - width) >> (64 - width))
}

/// Applies the length of `spec`. Only an explicit cast may cut or pad the bits.
pub(crate) fn fit(bits: &Arc<[bool]>, spec: TypeSpec, explicit: bool) -> Result<Arc<[bool]>> {
    let (length, is_fixed) = (spec.max_bits().unwrap_or(bits.len()), spec.ty == SqlType::Bit);
    let (have, ty) = (bits.len(), spec.format_name());
    if have == length || have < length && !is_fixed {
        Ok(Arc::clone(bits))
    } else if explicit {
        Ok(bits.iter().copied().chain(std::iter::repeat(false)).take(length).collect())
    } else if is_fixed {
        let message = format!("bit string length {have} does not match type {ty}");
        Err(SqlError::new(SqlState::STRING_LENGTH_MISMATCH, message))
    } else {
        Err(SqlError::new(
            SqlState::STRING_TRUNCATION,
            format!("bit string too long for type {ty}"),
        ))
    }
}
