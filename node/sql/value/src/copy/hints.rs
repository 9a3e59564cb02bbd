//! Error hints for common mismatches between a file and the options or columns of its COPY.

use super::lines::{MIXED_LINE_ENDS, RawRecord};
use super::{Field, Format};
use crate::names::quote_ident;
use crate::types::SqlType;

/// Common delimiters, and their spelling in SQL.
const DELIMITERS: [(u8, &str); 4] =
    [(b',', "','"), (b';', "';'"), (b'\t', "E'\\t'"), (b'|', "'|'")];

/// Returns a hint for record number `line`, which did not fit `columns`.
pub(super) fn for_record(
    record: &RawRecord<'_>,
    line: u64,
    format: &Format,
    columns: &[(String, SqlType)],
) -> Option<String> {
    let text = record.text;
    let count = |delimiter: u8| text.bytes().filter(|byte| *byte == delimiter).count();
    let other_delimiter = DELIMITERS.iter().find(|(delimiter, _)| {
        count(format.delimiter) + 1 < columns.len() && count(*delimiter) + 1 >= columns.len()
    });
    let is_column_name = |field: &str| {
        let field = field.trim_matches([' ', '"']);
        columns.iter().any(|(name, _)| name.eq_ignore_ascii_case(field))
    };
    let hint = if record.has_bare_cr {
        MIXED_LINE_ENDS
    } else if text.bytes().all(|byte| byte == format.delimiter || byte == b' ') {
        "The line is empty. Remove it: COPY reads every line as a row."
    } else if text == "\x1a" {
        "The line is an end-of-file mark (Ctrl-Z). Remove it."
    } else if text.starts_with('\u{feff}') {
        "The line begins with a byte order mark. If files were joined, load each by itself."
    } else if let Some((delimiter, spelling)) = other_delimiter {
        return Some(match (format.csv, delimiter) {
            (None, b',') => "The line has commas. For a CSV file, add the option CSV.".to_owned(),
            _ => format!("The line seems to have another delimiter. Add DELIMITER {spelling}."),
        });
    } else if text.split(char::from(format.delimiter)).all(is_column_name) {
        if line == 1 {
            "The line names the columns. Add the option HEADER to skip it."
        } else {
            "The line names the columns. HEADER skips only the first line: remove the others."
        }
    } else {
        return None;
    };
    Some(hint.to_owned())
}

/// Returns a hint for a header that lists only some of `columns`, or lists them in another order.
pub(super) fn for_header(header: &[Field], columns: &[(String, SqlType)]) -> Option<String> {
    let position = |field: &Field| {
        let field = field.as_deref()?.trim();
        let exact = columns.iter().position(|(name, _)| name == field);
        exact.or_else(|| columns.iter().position(|(name, _)| name.eq_ignore_ascii_case(field)))
    };
    let positions: Vec<usize> = header.iter().map(position).collect::<Option<_>>()?;
    if positions.is_empty() || positions.iter().copied().eq(0..columns.len()) {
        return None;
    }
    let names: Vec<String> =
        positions.iter().filter_map(|at| Some(quote_ident(&columns.get(*at)?.0))).collect();
    Some(format!(
        "COPY assigns fields by position. To follow the header, write ({}) after the table's name.",
        names.join(", ")
    ))
}
