//! Validation of COPY options.

use crdb_sqlfront::ast::{CopyFormat, CopyHeader, CopyOptions};

use super::force::{self, Forced};
use crate::error::{Result, SqlError, SqlState};

/// The validated format options of a COPY.
#[derive(Clone, Debug)]
pub struct Format {
    pub(crate) delimiter: u8,
    /// The text that stands for NULL.
    pub null: String,
    /// Whether the first line names the columns.
    pub(super) header: CopyHeader,
    /// Whether the format is BINARY, to which the other options do not apply.
    pub binary: bool,
    /// The quoting rules for CSV, or `None` for TEXT.
    pub(crate) csv: Option<Quoting>,
    /// The FORCE options of each column, as set by [`Self::with_columns`].
    pub(super) forced: Vec<Forced>,
}

/// The quote and escape characters of CSV.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quoting {
    pub(super) quote: u8,
    pub(super) escape: u8,
}

fn single_byte_option(option: &str, text: &str) -> Result<u8> {
    match text.as_bytes() {
        [byte] if byte.is_ascii() => Ok(*byte),
        _ => Err(not_supported(format!("COPY {option} must be a single one-byte character"))),
    }
}

fn not_supported(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Fails if an option of the text formats is given with BINARY.
fn check_binary(options: &CopyOptions) -> Result<()> {
    let (code, option) = match options {
        CopyOptions { delimiter: Some(_), .. } => (SqlState::SYNTAX_ERROR, "DELIMITER"),
        CopyOptions { null: Some(_), .. } => (SqlState::SYNTAX_ERROR, "NULL"),
        _ if options.header != CopyHeader::Absent => (SqlState::FEATURE_NOT_SUPPORTED, "HEADER"),
        _ => return Ok(()),
    };
    Err(SqlError::new(code, format!("cannot specify {option} in BINARY mode")))
}

impl Format {
    /// Validates the options of a COPY FROM or TO, and fills in their defaults. The FORCE options
    /// take effect with [`Self::with_columns`].
    pub fn new(options: &CopyOptions, is_from: bool) -> Result<Self> {
        if options.header == CopyHeader::Match && !is_from {
            return Err(not_supported("cannot use \"match\" with HEADER in COPY TO"));
        }
        let csv = matches!(options.format, CopyFormat::Csv);
        let binary = matches!(options.format, CopyFormat::Binary);
        if binary {
            check_binary(options)?;
        }
        let delimiter = match &options.delimiter {
            Some(text) => single_byte_option("delimiter", text)?,
            None if csv => b',',
            None => b'\t',
        };
        if matches!(delimiter, b'\n' | b'\r') {
            return Err(invalid("COPY delimiter cannot be newline or carriage return"));
        }
        let of_text = |byte: u8| matches!(byte, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9');
        if !csv && of_text(delimiter) {
            let shown = char::from(delimiter);
            return Err(invalid(format!("COPY delimiter cannot be \"{shown}\"")));
        }
        let null = options.null.clone().unwrap_or_else(|| if csv { "" } else { "\\N" }.to_owned());
        if null.contains(['\n', '\r']) {
            return Err(invalid("COPY null representation cannot use newline or carriage return"));
        }
        let csv = if csv { Some(Quoting::new(options, delimiter)?) } else { None };
        if csv.is_none() && (options.quote.is_some() || options.escape.is_some()) {
            let option = if options.quote.is_some() { "quote" } else { "escape" };
            return Err(not_supported(format!("COPY {option} available only in CSV mode")));
        }
        force::check_use(options, csv.is_some(), is_from)?;
        if null.as_bytes().contains(&delimiter) {
            return Err(not_supported("COPY delimiter must not appear in the NULL specification"));
        }
        if csv.is_some_and(|it| null.as_bytes().contains(&it.quote)) {
            let message = "CSV quote character must not appear in the NULL specification";
            return Err(not_supported(message));
        }
        Ok(Self { delimiter, null, header: options.header, binary, csv, forced: Vec::new() })
    }

    /// Whether the first line names the columns.
    pub fn has_header(&self) -> bool {
        self.header != CopyHeader::Absent
    }
}

impl Quoting {
    fn new(options: &CopyOptions, delimiter: u8) -> Result<Self> {
        let quote =
            options.quote.as_deref().map_or(Ok(b'"'), |text| single_byte_option("quote", text))?;
        let escape = options
            .escape
            .as_deref()
            .map_or(Ok(quote), |text| single_byte_option("escape", text))?;
        if quote == delimiter {
            return Err(invalid("COPY delimiter and quote must be different"));
        }
        Ok(Self { quote, escape })
    }
}
