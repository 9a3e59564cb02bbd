//! The syntax of DNS names.

pub(crate) fn is_dns_label(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(allowed)
        && !name.ends_with('-')
}

/// Whether a name can be put into a certificate: DNS labels, of which the first may be `*`. A last
/// label of digits would be read as an IP address.
pub fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        (1..=63).contains(&label.len())
            && label.chars().all(allowed)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let last = name.rsplit('.').next().unwrap_or_default();
    name.len() <= 253
        && name.strip_prefix("*.").unwrap_or(name).split('.').all(is_label)
        && !last.chars().all(|c| c.is_ascii_digit())
}
