//! Quotes and backslashes, which both template languages treat alike.

/// Consumes the quoted string at the start of `rest` and returns its contents. The closing quote
/// is optional, and a backslash escapes any character.
pub(crate) fn take_quoted(rest: &mut &str) -> Option<String> {
    let mut chars = rest.strip_prefix('"')?.chars();
    let mut contents = String::new();
    while let Some(next) = chars.next() {
        match next {
            '"' => break,
            '\\' => contents.push(chars.next().unwrap_or('\\')),
            _ => contents.push(next),
        }
    }
    *rest = chars.as_str();
    Some(contents)
}

/// Consumes one character outside quotes, where a backslash escapes only a double quote.
pub(crate) fn take_unquoted(rest: &mut &str) -> Option<char> {
    let mut chars = rest.chars();
    if rest.starts_with("\\\"") {
        chars.next();
    }
    let next = chars.next();
    *rest = chars.as_str();
    next
}
