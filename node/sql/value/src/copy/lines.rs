//! Splits a stream into records.
//!
//! As in PostgreSQL, the first line end outside quotes decides how all lines end: with CR, or with
//! LF and CRLF. In a stream of LF and CRLF, a lone CR is data.

use crdb_text::{Decoder, EncodingError};

use super::bad_format;
use super::options::{Format, Quoting};
use crate::error::{Result, SqlError, SqlState};

/// The buffer that splits a COPY stream into records.
#[derive(Debug)]
pub(super) struct RecordSplitter {
    decoder: Decoder,
    buffer: Vec<u8>,
    /// The offset of the next record.
    start: usize,
    /// The offset up to which the buffer was searched for that record's end.
    scanned: usize,
    state: ScanState,
    csv: Option<Quoting>,
    /// Unknown until the first record has ended.
    line_end: Option<LineEnd>,
    /// The maximum size of a record in bytes.
    record_bytes: usize,
    ended: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineEnd {
    /// LF or CRLF.
    Lf,
    Cr,
}

/// The state of the search for the end of one record.
#[derive(Clone, Copy, Debug, Default)]
struct ScanState {
    /// Whether the last byte was a backslash (TEXT), or an escape within quotes (CSV).
    escaped: bool,
    quoted: bool,
    has_bare_cr: bool,
}

/// One record without its line end.
pub(super) struct RawRecord<'a> {
    pub(super) text: &'a str,
    /// Whether it holds a CR that is neither quoted nor escaped.
    pub(super) has_bare_cr: bool,
}

impl RecordSplitter {
    pub(super) fn new(format: &Format, record_bytes: usize) -> Self {
        Self {
            decoder: Decoder::default(),
            buffer: Vec::new(),
            start: 0,
            scanned: 0,
            state: ScanState::default(),
            csv: format.csv,
            line_end: None,
            record_bytes,
            ended: false,
        }
    }

    /// Appends a chunk of the stream. The caller should first take all complete records.
    pub(super) fn push(&mut self, chunk: &[u8]) -> Result<()> {
        self.buffer.drain(..self.start);
        self.scanned -= self.start;
        self.start = 0;
        let max = self.record_bytes;
        if self.buffer.len() > max {
            let message = format!("a line of COPY data is longer than {max} bytes");
            let error = SqlError::new(SqlState::PROGRAM_LIMIT, message);
            return Err(if self.state.quoted { error.with_hint(OPEN_QUOTE) } else { error });
        }
        self.decoder.push(chunk, &mut self.buffer);
        Ok(())
    }

    pub(super) fn end(&mut self) {
        if !std::mem::replace(&mut self.ended, true) {
            self.decoder.finish(&mut self.buffer);
        }
    }

    /// Whether the end of the stream was marked.
    pub(super) fn has_ended(&self) -> bool {
        self.ended
    }

    /// Returns the next complete record. The last one needs no line end.
    pub(super) fn next(&mut self) -> Result<Option<RawRecord<'_>>> {
        let end = match self.find_end()? {
            Some(end) => end,
            None if self.ended && self.start < self.buffer.len() => self.buffer.len(),
            None => return Ok(None),
        };
        let start = std::mem::replace(&mut self.start, self.scanned);
        let ScanState { has_bare_cr, .. } = std::mem::take(&mut self.state);
        let text = self.decoder.validate(self.buffer.get(start..end).unwrap_or_default());
        Ok(Some(RawRecord { text: text.map_err(encoding)?, has_bare_cr }))
    }

    /// Advances `scanned` past the next line end and returns the offset of that line end.
    fn find_end(&mut self) -> Result<Option<usize>> {
        while let Some(&byte) = self.buffer.get(self.scanned) {
            let at = self.scanned;
            self.scanned += 1;
            if !self.state.is_line_break(byte, self.csv) {
                continue;
            }
            let line_end = match (byte, self.buffer.get(self.scanned), self.line_end) {
                (b'\n', _, Some(LineEnd::Cr)) => return Err(self.unexpected_lf(at)),
                (b'\n', _, _) => LineEnd::Lf,
                (_, _, Some(LineEnd::Cr)) => LineEnd::Cr,
                (_, Some(b'\n'), _) => {
                    self.scanned += 1;
                    LineEnd::Lf
                }
                // The next chunk may begin with the LF of a CRLF.
                (_, None, _) if !self.ended => {
                    self.scanned = at;
                    return Ok(None);
                }
                (_, None, _) | (_, _, None) => LineEnd::Cr,
                (_, Some(_), Some(LineEnd::Lf)) => {
                    self.state.has_bare_cr = true;
                    continue;
                }
            };
            self.line_end = Some(line_end);
            return Ok(Some(at));
        }
        Ok(None)
    }

    /// Returns the error for an LF at offset `at` after the first line ended with CR.
    fn unexpected_lf(&self, at: usize) -> SqlError {
        match self.decoder.validate(self.buffer.get(self.start..at).unwrap_or_default()) {
            Ok(_) => mixed_line_ends("newline"),
            Err(error) => encoding(error),
        }
    }
}

impl ScanState {
    /// Consumes a byte. Returns true for a CR or LF that is neither quoted nor escaped.
    fn is_line_break(&mut self, byte: u8, csv: Option<Quoting>) -> bool {
        if std::mem::take(&mut self.escaped) {
            return false;
        }
        match csv {
            None => self.escaped = byte == b'\\',
            Some(Quoting { quote, escape }) if self.quoted && byte == escape && escape != quote => {
                self.escaped = true;
            }
            // A doubled quote toggles the state twice.
            Some(Quoting { quote, .. }) => self.quoted ^= byte == quote,
        }
        matches!(byte, b'\n' | b'\r') && !self.quoted
    }
}

fn encoding(error: EncodingError) -> SqlError {
    SqlError::new(SqlState::INVALID_BYTE_SEQUENCE, "invalid byte sequence for encoding \"UTF8\"")
        .with_detail(error.to_string())
        .with_hint(error.hint())
}

/// The hint for a stream that mixes CR with other line ends.
pub(super) const MIXED_LINE_ENDS: &str = "The data mixes CR with other line ends. End all lines \
    the same way; quote a line break inside a value in CSV, and write it as \\r or \\n in text.";

const OPEN_QUOTE: &str = "A quote on this line is not closed. Put a value that contains a quote in \
    quotes, and double the quote inside it.";

/// Returns the error for a line end that differs from the first one.
pub(super) fn mixed_line_ends(found: &str) -> SqlError {
    bad_format(format!("literal {found} found in data")).with_hint(MIXED_LINE_ENDS)
}

/// Returns the error for an unclosed quote.
pub(super) fn unterminated() -> SqlError {
    bad_format("unterminated CSV quoted field").with_hint(OPEN_QUOTE)
}
