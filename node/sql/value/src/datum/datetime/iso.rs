//! The fast path for the ISO 8601 forms that drivers and COPY send.

use crate::datum::civil::{self, Civil, HOUR, MINUTE, SECOND};

/// Parses `YYYY-MM-DD[{ |T}hh:mm:ss[.ffffff][Z|{+|-}hh[:mm]]]` as a local time and its offset in
/// seconds east of UTC. Any other text, and every edge case, is left to the decoder.
pub(super) fn parse(text: &str) -> Option<(Civil, Option<i32>)> {
    let &[y0, y1, y2, y3, b'-', m0, m1, b'-', d0, d1, ref rest @ ..] = text.as_bytes() else {
        return None;
    };
    let year = i64::from(digits(&[y0, y1, y2, y3])?);
    let (month, day) = (digits(&[m0, m1])?, digits(&[d0, d1])?);
    if year == 0 || !(1..=12).contains(&month) || day == 0 {
        return None;
    }
    let (micros, east) = if rest.is_empty() { (0, None) } else { time(rest)? };
    (day <= civil::days_in_month(year, month)).then_some((Civil { year, month, day, micros }, east))
}

fn time(text: &[u8]) -> Option<(i64, Option<i32>)> {
    let &[b' ' | b'T', h0, h1, b':', m0, m1, b':', s0, s1, ref rest @ ..] = text else {
        return None;
    };
    let field = |pair: [u8; 2], limit| digits(&pair).filter(|value| *value < limit).map(i64::from);
    let whole =
        field([h0, h1], 24)? * HOUR + field([m0, m1], 60)? * MINUTE + field([s0, s1], 60)? * SECOND;
    let (fraction, rest) = match rest {
        [b'.', rest @ ..] => {
            let count = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
            let scale = [100_000, 10_000, 1000, 100, 10, 1].get(count.checked_sub(1)?)?;
            let (fraction, rest) = rest.split_at_checked(count)?;
            (digits(fraction)? * scale, rest)
        }
        _ => (0, rest),
    };
    let micros = whole + i64::from(fraction);
    let (sign, hours, minutes) = match *rest {
        [] => return Some((micros, None)),
        [b'Z'] => return Some((micros, Some(0))),
        [sign @ (b'+' | b'-'), h0, h1] => (sign, [h0, h1], *b"00"),
        [sign @ (b'+' | b'-'), h0, h1, b':', m0, m1] => (sign, [h0, h1], [m0, m1]),
        _ => return None,
    };
    let size = i32::try_from(field(hours, 16)? * 3600 + field(minutes, 60)? * 60).ok()?;
    Some((micros, Some(if sign == b'-' { -size } else { size })))
}

/// Parses at most nine digits.
fn digits(bytes: &[u8]) -> Option<u32> {
    bytes.iter().try_fold(0, |value, byte| Some(value * 10 + char::from(*byte).to_digit(10)?))
}
