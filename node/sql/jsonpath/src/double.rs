//! The text of a finite `double precision` value, as `.double()` accepts it.

/// Parses a float like C's `strtod`. Returns `None` for invalid text, NaN and the infinities, and
/// for a number that overflows or that underflows to zero.
pub(crate) fn parse(text: &str) -> Option<f64> {
    let text = text.trim_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']).to_ascii_lowercase();
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let (value, mantissa) = match unsigned.strip_prefix("0x") {
        Some(hex) => {
            let (mantissa, exponent) = hex.split_once('p').unwrap_or((hex, "0"));
            let magnitude = hexadecimal(mantissa, exponent)?;
            (if text.starts_with('-') { -magnitude } else { magnitude }, mantissa)
        }
        None => (text.parse().ok()?, unsigned.split('e').next()?),
    };
    let underflows = value == 0.0 && mantissa.contains(|c| c != '0' && c != '.');
    (value.is_finite() && !underflows).then_some(value)
}

fn hexadecimal(mantissa: &str, exponent: &str) -> Option<f64> {
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let mut exponent = i64::from(exponent.parse::<i32>().ok()?);
    exponent -= 4 * i64::try_from(fraction.len()).ok()?;
    let mut bits = 0_u64;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if bits >> 60 == 0 {
            bits = bits << 4 | digit;
        } else {
            // Digits beyond the precision only decide the rounding.
            bits |= u64::from(digit != 0);
            exponent += 4;
        }
    }
    // The power of two alone may be out of range, so it is applied in halves.
    let exponent = i32::try_from(exponent.clamp(-2000, 2000)).ok()?;
    Some(bits as f64 * 2_f64.powi(exponent / 2) * 2_f64.powi(exponent - exponent / 2))
}
