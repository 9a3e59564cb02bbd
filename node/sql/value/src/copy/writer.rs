//! Formatting of rows as COPY lines.

use super::{Format, binary, csv, text};
use crate::datum::{Datum, FormatSettings};
use crate::types::SqlType;

/// Appends a row as one line or tuple.
pub fn write_row(
    out: &mut Vec<u8>,
    format: &Format,
    row: &[Datum],
    types: &[SqlType],
    settings: &FormatSettings,
) {
    if format.binary {
        return binary::write_row(out, row, types, settings);
    }
    for (at, (value, ty)) in row.iter().zip(types).enumerate() {
        if at > 0 {
            out.push(format.delimiter);
        }
        let text = (!value.is_null()).then(|| value.to_text(*ty, settings));
        match (text.as_deref(), format.csv) {
            (Some(field), Some(quoting)) if format.forces_quote(at) => {
                csv::write_quoted(out, field, quoting);
            }
            (field, _) => write_field(out, format, field, types.len() == 1),
        }
    }
    out.push(b'\n');
}

/// Appends the header line, to which `FORCE_QUOTE` does not apply.
pub fn write_header(out: &mut Vec<u8>, format: &Format, names: &[&str]) {
    for (at, name) in names.iter().enumerate() {
        if at > 0 {
            out.push(format.delimiter);
        }
        write_field(out, format, Some(name), names.len() == 1);
    }
    out.push(b'\n');
}

fn write_field(out: &mut Vec<u8>, format: &Format, field: Option<&str>, alone: bool) {
    match (field, format.csv) {
        (None, _) => out.extend_from_slice(format.null.as_bytes()),
        (Some(field), None) => text::write(out, field, format),
        (Some(field), Some(quoting)) => csv::write(out, field, format, quoting, alone),
    }
}
