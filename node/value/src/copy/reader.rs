//! Parsing of a COPY stream into typed rows.

use super::lines::{self, RecordSplitter};
use super::{Field, Format, bad_format, csv, hints, text};
use crate::datum::{Datum, FormatSettings};
use crate::error::Result;
use crate::types::SqlType;

/// Reads rows from a stream.
#[derive(Debug)]
pub struct Reader {
    format: Format,
    table: String,
    columns: Vec<(String, SqlType)>,
    lines: RecordSplitter,
    /// The number of the last record read, counted from 1 and including the header.
    line: u64,
    /// Whether `\.` was read, after which the input is ignored.
    ended: bool,
    header_hint: Option<String>,
}

impl Reader {
    /// Creates a reader for some columns of a table. `record_bytes` is the approximate size limit
    /// of a record.
    pub fn new(
        format: Format,
        table: &str,
        columns: Vec<(String, SqlType)>,
        record_bytes: usize,
    ) -> Self {
        let lines = RecordSplitter::new(&format, record_bytes);
        Self {
            format,
            table: table.to_owned(),
            columns,
            lines,
            line: 0,
            ended: false,
            header_hint: None,
        }
    }

    /// Returns the number of fields that each record must have.
    pub fn width(&self) -> usize {
        self.columns.len()
    }

    /// Returns the number of the last record read.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Returns a hint if the header lists the columns in another order than the COPY does.
    pub fn header_hint(&self) -> Option<&str> {
        self.header_hint.as_deref()
    }

    /// Appends the next chunk of the stream.
    pub fn push(&mut self, chunk: &[u8]) -> Result<()> {
        if self.ended {
            return Ok(());
        }
        self.lines.push(chunk).map_err(|error| error.with_context(self.error_context()))
    }

    /// Marks the end of the stream.
    pub fn end(&mut self) {
        self.lines.end();
    }

    /// Appends the values of the next row to `out`. Returns false if no complete row is buffered.
    pub fn next(&mut self, out: &mut Vec<Datum>, settings: &FormatSettings) -> Result<bool> {
        let Self { format, table, columns, lines, line, ended, header_hint } = self;
        while !*ended {
            let number = *line + 1;
            let here = || format!("COPY {table}, line {number}");
            let record = lines.next().map_err(|error| error.with_context(here()))?;
            let Some(record) = record else { return Ok(false) };
            *line = number;
            if record.text == "\\." {
                *ended = true;
                return Ok(false);
            }
            // With more columns, a CR that was meant as a line end shows in the field count
            // instead.
            if record.has_bare_cr && columns.len() == 1 {
                return Err(lines::mixed_line_ends("carriage return").with_context(here()));
            }
            let is_header = number == 1 && format.header;
            // A CSV header is parsed too: a quote that it leaves open would swallow all rows.
            let fields = match format.csv {
                None if is_header => Ok(text::fields(record.text, format).unwrap_or_default()),
                None => text::fields(record.text, format),
                Some(quoting) => csv::fields(record.text, format, quoting),
            };
            let fields = fields.map_err(|error| error.with_context(here()))?;
            if is_header {
                *header_hint = hints::for_header(&fields, columns);
                continue;
            }
            values(fields, columns, &here, out, settings).map_err(
                |error| match hints::for_record(&record, number, format, columns)
                    .or(header_hint.take())
                {
                    Some(hint) => error.with_hint(hint),
                    None => error,
                },
            )?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns the error context for the record that is being read.
    fn error_context(&self) -> String {
        format!("COPY {}, line {}", self.table, self.line + 1)
    }
}

/// Converts fields to the types of their columns. `here` names the record.
fn values(
    fields: Vec<Field>,
    columns: &[(String, SqlType)],
    here: &dyn Fn() -> String,
    out: &mut Vec<Datum>,
    settings: &FormatSettings,
) -> Result<()> {
    let counts = || format!("Fields in the line: {}. Columns: {}.", fields.len(), columns.len());
    if fields.len() > columns.len() {
        let error = bad_format("extra data after last expected column");
        return Err(error.with_detail(counts()).with_context(here()));
    }
    if let Some((missing, _)) = columns.get(fields.len()) {
        let error = bad_format(format!("missing data for column \"{missing}\""));
        return Err(error.with_detail(counts()).with_context(here()));
    }
    for (field, (name, ty)) in fields.into_iter().zip(columns) {
        out.push(match field {
            None => Datum::Null,
            Some(text) => Datum::decode_text(*ty, &text, settings).map_err(|error| {
                let shown: String = text.chars().take(100).collect();
                error.with_context(format!("{}, column {name}: \"{shown}\"", here()))
            })?,
        });
    }
    Ok(())
}
