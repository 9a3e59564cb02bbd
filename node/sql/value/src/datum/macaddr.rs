//! The MAC addresses `macaddr` and `macaddr8`, which are held as their 6 or 8 bytes.

use std::fmt::Write as _;

use super::Datum;
use crate::error::{Result, SqlError, SqlState};
use crate::types::SqlType;

/// The bytes that stand in the middle of an address that was widened from 6 to 8 bytes.
const FILLER: [u8; 2] = [0xff, 0xfe];

pub(super) fn push_text(out: &mut String, address: &[u8]) {
    for (at, byte) in address.iter().enumerate() {
        out.extend((at > 0).then_some(':'));
        write!(out, "{byte:02x}").ok();
    }
}

/// Converts the bytes of an address to the type `ty`, unless they do not fit it.
pub(super) fn from_bytes(address: &[u8], ty: SqlType) -> Option<Datum> {
    Some(Datum::Bytes(match (address.len(), ty) {
        (6, SqlType::MacAddr) | (8, SqlType::MacAddr8) => address.into(),
        (6, _) => [address.get(..3)?, &FILLER, address.get(3..)?].concat().into(),
        _ => return None,
    }))
}

/// Casts an address of one type to the other type `to`.
pub(crate) fn cast(address: &[u8], to: SqlType) -> Result<Datum> {
    let converted = match *address {
        [a, b, c, x, y, d, e, f] if [x, y] == FILLER => from_bytes(&[a, b, c, d, e, f], to),
        _ => from_bytes(address, to),
    };
    converted.ok_or_else(|| {
        let message = "macaddr8 data out of range to convert to macaddr";
        SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, message)
            .with_hint("Its fourth and fifth bytes must be FF and FE.")
    })
}

fn byte(digits: &[u8]) -> Option<u8> {
    let value = |sum: u8, it: &u8| {
        sum.checked_mul(16)?.checked_add(char::from(*it).to_digit(16)?.try_into().ok()?)
    };
    digits.iter().try_fold(0, value).filter(|_| !digits.is_empty())
}

/// Reads groups of hexadecimal digits that one kind of separator divides.
pub(super) fn parse(text: &str, ty: SqlType) -> Option<Datum> {
    let text = text.trim_ascii().as_bytes();
    let separator = text.iter().copied().find(|it| b":-.".contains(it));
    let groups = Vec::from_iter(text.split(|it| Some(*it) == separator));
    let are_all = |length: usize| groups.iter().all(|it| it.len() == length);
    let in_pairs = || groups.iter().flat_map(|it| it.chunks(2)).map(byte).collect();
    let address: Option<Vec<u8>> = match (ty, separator, groups.len()) {
        (SqlType::MacAddr8, ..) if groups.iter().all(|it| !it.is_empty() && it.len() % 2 == 0) => {
            in_pairs()
        }
        (SqlType::MacAddr8, ..) => None,
        (_, Some(b':' | b'-'), 6) => groups.iter().map(|it| byte(it)).collect(),
        (_, Some(b':' | b'-'), 2) if are_all(6) => in_pairs(),
        (_, Some(b'.' | b'-'), 3) if are_all(4) => in_pairs(),
        (_, None, _) if are_all(12) => in_pairs(),
        _ => None,
    };
    from_bytes(&address?, ty)
}
