//! Tests of the public interface.

#![cfg(test)]

mod limits;
mod postgres;
mod properties;

use std::ops::Range;

use crdb_regex::{Budget, Regex};
use crdb_value::Result;

type Captures = Vec<Option<Range<usize>>>;

/// Finds all matches, as the flag `g` does.
fn all_matches(regex: &Regex, text: &str, budget: &mut Budget) -> Result<Vec<Captures>> {
    let (mut matches, mut start) = (Vec::new(), 0);
    while let Some(captures) = regex.captures_at(text, start, budget)? {
        let whole = captures[0].clone().unwrap();
        start = whole.end;
        if whole.is_empty() {
            start += text[start..].chars().next().map_or(1, char::len_utf8);
        }
        matches.push(captures);
    }
    Ok(matches)
}
