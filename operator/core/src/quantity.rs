//! Converts between Kubernetes quantities and byte counts.

/// Parses a quantity such as `512Mi`, `2G` or `1073741824`. Returns `None` for anything else.
pub fn bytes(text: &str) -> Option<u64> {
    let text = text.trim();
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, suffix) = text.split_at(end);
    let factor: u64 = match suffix {
        "" => 1,
        "k" => 1000,
        "M" => 1000_u64.pow(2),
        "G" => 1000_u64.pow(3),
        "T" => 1000_u64.pow(4),
        "P" => 1000_u64.pow(5),
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        "Pi" => 1 << 50,
        "E" => 1000_u64.pow(6),
        "Ei" => 1 << 60,
        _ => 10_u64.checked_pow(suffix.strip_prefix(['e', 'E'])?.parse().ok()?)?,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole: u64 =
        if whole.is_empty() && !fraction.is_empty() { 0 } else { whole.parse().ok()? };
    let mut total = whole.checked_mul(factor)?;
    if !fraction.is_empty() {
        let scale = 10_u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let part: u128 = u128::from(fraction.parse::<u64>().ok()?) * u128::from(factor);
        total = total.checked_add(u64::try_from(part / u128::from(scale)).ok()?)?;
    }
    Some(total)
}

/// Formats a size as the quantity with the largest binary suffix that is exact.
pub fn format(bytes: u64) -> String {
    let suffixes = [(40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")];
    let exact = suffixes.into_iter().find(|(bits, _)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    exact.map_or_else(|| bytes.to_string(), |(bits, suffix)| format!("{}{suffix}", bytes >> bits))
}

#[cfg(test)]
mod tests {
    use super::bytes;

    #[test]
    fn quantities() {
        let cases = [
            ("1024", Some(1024)),
            ("2Gi", Some(2 << 30)),
            ("1.5Gi", Some(3 << 29)),
            ("100M", Some(100_000_000)),
            ("2e9", Some(2_000_000_000)),
            (".5Gi", Some(1 << 29)),
            ("", None),
            ("Gi", None),
            ("1x", None),
            ("99999999999P", None),
        ];
        for (text, expected) in cases {
            assert_eq!(bytes(text), expected, "{text}");
            assert_eq!(expected.and_then(|it| bytes(&super::format(it))), expected, "{text}");
        }
    }
}
