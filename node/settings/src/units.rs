//! Parsing and formatting of durations and byte sizes.

use std::time::Duration;

/// Units of durations, in nanoseconds.
const UNITS: [(&str, u64); 13] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("ms", 1_000_000),
    ("h", 3_600_000_000_000),
    ("hour", 3_600_000_000_000),
    ("hours", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("minute", 60_000_000_000),
    ("minutes", 60_000_000_000),
    ("s", 1_000_000_000),
    ("second", 1_000_000_000),
    ("seconds", 1_000_000_000),
];

/// Parses `1m30s`, `1.5s`, `200ms`, `5 minutes`, `00:05:00` or `0`. Returns `None` for invalid
/// text, or if the nanoseconds overflow 64 bits.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    if text == "0" {
        return Some(Duration::ZERO);
    }
    if text.contains(':') {
        return parse_clock(text);
    }
    let mut rest = text;
    let mut total = 0_u64;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, after) = rest.split_at(digits);
        let after = after.trim_start();
        let end = after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len());
        let (unit, left) = after.split_at(end);
        let nanos = UNITS.iter().find(|(name, _)| *name == unit)?.1;
        total = total.checked_add(scaled(number, nanos)?)?;
        rest = left.trim_start();
    }
    (!text.is_empty()).then(|| Duration::from_nanos(total))
}

/// Multiplies the decimal `number` by `unit`; `None` if it is invalid or overflows.
fn scaled(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let (mut part, mut scale) = (0_u128, 1_u128);
    // Further digits are too small to affect the result.
    for digit in fraction.chars().take(18) {
        part = part * 10 + u128::from(digit.to_digit(10)?);
        scale *= 10;
    }
    let part = u64::try_from(part * u128::from(unit) / scale).ok()?;
    whole.checked_mul(unit)?.checked_add(part)
}

/// Parses `hh:mm:ss[.fraction]`.
fn parse_clock(text: &str) -> Option<Duration> {
    let mut parts = text.split(':');
    let (hours, minutes, seconds) = (parts.next()?, parts.next()?, parts.next()?);
    if parts.next().is_some() {
        return None;
    }
    let hours: u64 = hours.parse().ok()?;
    let minutes: u64 = minutes.parse().ok().filter(|minutes| *minutes < 60)?;
    let whole = hours.checked_mul(3600)?.checked_add(minutes * 60)?.checked_mul(1_000_000_000)?;
    Some(Duration::from_nanos(whole.checked_add(scaled(seconds, 1_000_000_000)?)?))
}

/// Formats a duration like `1h2m3.5s`, or like `200ms` if it is below a second.
#[must_use]
pub fn format_duration(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    let unit = |unit: u128, name: &str| {
        let fraction = format!("{:0width$}", nanos % unit, width = unit.ilog10() as usize);
        let fraction = fraction.trim_end_matches('0');
        let whole = nanos / unit;
        if fraction.is_empty() {
            format!("{whole}{name}")
        } else {
            format!("{whole}.{fraction}{name}")
        }
    };
    match nanos {
        0 => "0s".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => unit(1_000, "µs"),
        1_000_000..1_000_000_000 => unit(1_000_000, "ms"),
        _ => {
            let (hours, minutes) = (duration.as_secs() / 3600, duration.as_secs() / 60 % 60);
            let under = duration - Duration::from_secs(duration.as_secs() / 60 * 60);
            let mut text = String::new();
            if hours > 0 {
                text.push_str(&format!("{hours}h"));
            }
            if hours > 0 || minutes > 0 {
                text.push_str(&format!("{minutes}m"));
            }
            let fraction = format!("{:09}", under.subsec_nanos());
            let fraction = fraction.trim_end_matches('0');
            text.push_str(&under.as_secs().to_string());
            if !fraction.is_empty() {
                text.push_str(&format!(".{fraction}"));
            }
            text.push('s');
            text
        }
    }
}

const BYTE_UNITS: [(&str, u64); 13] = [
    ("", 1),
    ("b", 1),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
    ("k", 1_000),
    ("kb", 1_000),
    ("m", 1_000_000),
    ("mb", 1_000_000),
    ("g", 1_000_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
];

/// Parses `64`, `64KiB`, `1.5 MiB` or `10MB`.
pub(crate) fn parse_bytes(text: &str) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let unit = unit.trim().to_ascii_lowercase();
    let unit = BYTE_UNITS.iter().find(|(name, _)| *name == unit)?.1;
    scaled(number, unit)
}

/// Formats a size in the largest unit in which it is exact, such as `512 KiB` or `4.0 MiB`, or else
/// in bytes.
#[must_use]
pub fn format_bytes(bytes: u64) -> String {
    for (unit, name) in [(1_u64 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")]
    {
        if bytes < unit {
            continue;
        }
        let (whole, rest) = (bytes / unit, bytes % unit);
        if whole >= 10 && rest == 0 {
            return format!("{whole} {name}");
        }
        // Use one decimal place if that is exact.
        let tenths = u128::from(rest) * 10;
        if whole < 10 && tenths.is_multiple_of(u128::from(unit)) {
            return format!("{whole}.{} {name}", tenths / u128::from(unit));
        }
    }
    format!("{bytes} B")
}
