//! The header line of COPY input.

use crdb_sqlfront::ast::CopyHeader;

use super::{Field, Format, bad_format, csv, hints, text};
use crate::error::Result;
use crate::types::SqlType;

/// Reads the header. Returns a hint if it lists the columns in another order than the COPY does,
/// which with HEADER MATCH is an error like any other difference.
pub(super) fn read(
    record: &str,
    format: &Format,
    columns: &[(String, SqlType)],
) -> Result<Option<String>> {
    let must_match = format.header == CopyHeader::Match;
    // A CSV header is always parsed: a quote that it leaves open would swallow all rows.
    let fields = match format.csv {
        Some(quoting) => csv::fields(record, format, quoting)?,
        None if must_match => text::fields(record, format)?,
        None => text::fields(record, format).unwrap_or_default(),
    };
    let hint = hints::for_header(&fields, columns);
    let Some(message) = mismatch(&fields, format, columns).filter(|_| must_match) else {
        return Ok(hint);
    };
    Err(match hint {
        Some(hint) => bad_format(message).with_hint(hint),
        None => bad_format(message),
    })
}

/// Describes the first difference between a header and the names of the columns.
fn mismatch(fields: &[Field], format: &Format, columns: &[(String, SqlType)]) -> Option<String> {
    if fields.len() != columns.len() {
        let (got, expected) = (fields.len(), columns.len());
        return Some(format!(
            "wrong number of fields in header line: got {got}, expected {expected}"
        ));
    }
    fields.iter().zip(columns).zip(1_usize..).find_map(|((field, (name, _)), number)| {
        let got = match field {
            Some(text) if text == name => return None,
            Some(text) => format!("\"{}\"", text.chars().take(100).collect::<String>()),
            None => format!("null value (\"{}\")", format.null),
        };
        Some(format!(
            "column name mismatch in header line field {number}: got {got}, expected \"{name}\""
        ))
    })
}
