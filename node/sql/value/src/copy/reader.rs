//! Parsing of a COPY stream into typed rows.

use crdb_sqlfront::ast::CopyHeader;

use super::binary::TupleSplitter;
use super::lines::{self, RecordSplitter};
use super::{Field, Format, bad_format, csv, header, hints, text};
use crate::datum::{Datum, FormatSettings, Interval};
use crate::error::Result;
use crate::types::SqlType;

/// Reads rows from a stream.
#[derive(Debug)]
pub struct Reader {
    format: Format,
    table: String,
    columns: Vec<(String, SqlType)>,
    /// The type modifier of each column. A missing one is -1.
    typmods: Vec<i32>,
    splitter: Splitter,
    /// The number of the last record read, counted from 1 and including the header.
    line: u64,
    /// Whether `\.` was read, after which the input is ignored.
    ended: bool,
    /// Whether anything but blank lines follows `\.`.
    has_ignored_data: bool,
    header_hint: Option<String>,
}

/// The splitter for the stream's format.
#[derive(Debug)]
enum Splitter {
    Lines(RecordSplitter),
    Tuples(TupleSplitter),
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
        let splitter = match format.binary {
            true => Splitter::Tuples(TupleSplitter::new(record_bytes)),
            false => Splitter::Lines(RecordSplitter::new(&format, record_bytes)),
        };
        Self {
            format,
            table: table.to_owned(),
            columns,
            typmods: Vec::new(),
            splitter,
            line: 0,
            ended: false,
            has_ignored_data: false,
            header_hint: None,
        }
    }

    /// Sets the type modifiers of the columns. That of an interval decides how its text is read.
    #[must_use]
    pub fn with_typmods(self, typmods: Vec<i32>) -> Self {
        Self { typmods, ..self }
    }

    /// Returns the number of fields that each record must have.
    pub fn width(&self) -> usize {
        self.columns.len()
    }

    /// Whether the format is BINARY.
    pub fn is_binary(&self) -> bool {
        self.format.binary
    }

    /// Returns the number of the last record read.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Returns a hint if the header lists the columns in another order than the COPY does.
    pub fn header_hint(&self) -> Option<&str> {
        self.header_hint.as_deref()
    }

    /// Whether the stream had data after its end marker `\.`, which is on [`Self::line`].
    pub fn has_ignored_data(&self) -> bool {
        self.has_ignored_data
    }

    /// Appends the next chunk of the stream.
    pub fn push(&mut self, chunk: &[u8]) -> Result<()> {
        match &mut self.splitter {
            _ if self.has_ignored_data => {}
            Splitter::Lines(lines) if self.ended => {
                self.has_ignored_data = lines.push(chunk).is_err();
            }
            Splitter::Lines(lines) => {
                lines.push(chunk).map_err(|error| error.with_context(self.error_context()))?
            }
            Splitter::Tuples(tuples) => tuples.push(chunk),
        }
        Ok(())
    }

    /// Marks the end of the stream.
    pub fn end(&mut self) {
        match &mut self.splitter {
            Splitter::Lines(lines) => lines.end(),
            Splitter::Tuples(tuples) => tuples.end(),
        }
    }

    /// Appends the values of the next row to `out`. Returns false if no complete row is buffered.
    pub fn next(&mut self, out: &mut Vec<Datum>, settings: &FormatSettings) -> Result<bool> {
        let Self { format, table, columns, splitter, line, ended, header_hint, .. } = self;
        let lines = match splitter {
            Splitter::Lines(lines) => lines,
            Splitter::Tuples(tuples) => {
                let here = || format!("COPY {table}, line {}", *line + 1);
                let found = binary_values(tuples, columns, &here, out, settings)?;
                *line += u64::from(found);
                return Ok(found);
            }
        };
        while !*ended {
            let number = *line + 1;
            let here = || format!("COPY {table}, line {number}");
            let record = lines.next().map_err(|error| error.with_context(here()))?;
            // As in PostgreSQL, a missing header is compared like an empty one.
            let check_missing_header = || match (number, format.header) {
                (1, CopyHeader::Match) => header::read("", format, columns)
                    .map(drop)
                    .map_err(|error| error.with_context(here())),
                _ => Ok(()),
            };
            let Some(mut record) = record else {
                if lines.has_ended() {
                    check_missing_header()?;
                }
                return Ok(false);
            };
            *line = number;
            if record.text == "\\." {
                check_missing_header()?;
                *ended = true;
                break;
            }
            if format.csv.is_none() && settings.semantics.is_postgres() {
                let checked = text::checked_for_postgres(record.text);
                record.text = checked.map_err(|error| error.with_context(here()))?;
            }
            // With more columns, a CR that was meant as a line end shows in the field count
            // instead.
            if record.has_bare_cr && columns.len() == 1 {
                return Err(lines::mixed_line_ends("carriage return").with_context(here()));
            }
            if number == 1 && format.has_header() {
                let hint = header::read(record.text, format, columns);
                *header_hint = hint.map_err(|error| error.with_context(here()))?;
                continue;
            }
            let fields = match format.csv {
                _ if columns.is_empty() && record.text.is_empty() => Ok(Vec::new()),
                None => text::fields(record.text, format),
                Some(quoting) => csv::fields(record.text, format, quoting),
            };
            let mut fields = fields.map_err(|error| error.with_context(here()))?;
            format.force_nulls(&mut fields);
            values(fields, (columns, &self.typmods), &here, out, settings).map_err(|error| {
                match hints::for_record(&record, number, format, columns).or(header_hint.take()) {
                    Some(hint) => error.with_hint(hint),
                    None => error,
                }
            })?;
            return Ok(true);
        }
        self.has_ignored_data = self.has_ignored_data || has_more_data(lines);
        Ok(false)
    }

    /// Returns the error context for the record that is being read.
    fn error_context(&self) -> String {
        format!("COPY {}, line {}", self.table, self.line + 1)
    }
}

/// Skips blank records, and returns whether anything else is buffered.
fn has_more_data(lines: &mut RecordSplitter) -> bool {
    loop {
        match lines.next() {
            Ok(None) => return false,
            Ok(Some(record)) if record.text.trim().is_empty() => {}
            Ok(Some(_)) | Err(_) => return true,
        }
    }
}

/// Appends the values of the next tuple to `out`, if one is buffered. `here` names the tuple.
fn binary_values(
    tuples: &mut TupleSplitter,
    columns: &[(String, SqlType)],
    here: &dyn Fn() -> String,
    out: &mut Vec<Datum>,
    settings: &FormatSettings,
) -> Result<bool> {
    let tuple = tuples.next(columns.len()).map_err(|error| error.with_context(here()))?;
    let Some(fields) = tuple else { return Ok(false) };
    for (field, (name, ty)) in fields.into_iter().zip(columns) {
        let value =
            field.map_or(Ok(Datum::Null), |bytes| Datum::decode_binary(*ty, bytes, settings));
        out.push(value.map_err(|error| error.with_context(format!("{}, column {name}", here())))?);
    }
    Ok(true)
}

/// Parses a field. The fields of an interval type give the unit of a number that has none.
fn decode_field(ty: SqlType, typmod: i32, text: &str, settings: &FormatSettings) -> Result<Datum> {
    if typmod < 0 || ty.element() != SqlType::Interval {
        return Datum::decode_text(ty, text, settings);
    }
    let strict = settings.semantics.is_postgres();
    let interval = |item: &Datum| match item.as_str() {
        Some(text) => Interval::parse_typed(text, typmod, strict).map(Datum::Interval),
        None => Ok(Datum::Null),
    };
    let as_text =
        if ty == SqlType::Interval { SqlType::Text } else { SqlType::Array(&SqlType::Text) };
    match &Datum::decode_text(as_text, text, settings)? {
        Datum::Array(items) => Ok(items.map(SqlType::Interval, interval)?.into()),
        single => interval(single),
    }
}

/// Converts fields to the types of their columns. `here` names the record.
fn values(
    fields: Vec<Field>,
    (columns, typmods): (&[(String, SqlType)], &[i32]),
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
    for (at, (field, (name, ty))) in fields.into_iter().zip(columns).enumerate() {
        let typmod = typmods.get(at).copied().unwrap_or(-1);
        out.push(match field {
            None => Datum::Null,
            Some(text) => decode_field(*ty, typmod, &text, settings).map_err(|error| {
                let shown: String = text.chars().take(100).collect();
                error.with_context(format!("{}, column {name}: \"{shown}\"", here()))
            })?,
        });
    }
    Ok(())
}
