//! Splits text into lines that end with LF, CRLF or CR.

use std::io::{self, Read};

use crate::decoder::{Decoder, EncodingError};
use crate::limits::DOCUMENT_BYTES_MAX;

/// The error for a line that cannot be read. Lines count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LineError {
    /// The line is not valid text.
    #[error("line {0}: {1}. {hint}", hint = .1.hint())]
    Encoding(u64, EncodingError),
    /// The line is longer than the limit.
    #[error("line {0} is longer than {1} bytes. Split it into several lines.")]
    TooLong(u64, usize),
}

impl From<LineError> for io::Error {
    fn from(error: LineError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// The length of the first line with its line end, if there is one.
fn first_line(bytes: &[u8]) -> Option<usize> {
    let at = memchr::memchr2(b'\n', b'\r', bytes)?;
    Some(if bytes.get(at..at + 2) == Some(b"\r\n") { at + 2 } else { at + 1 })
}

/// The lines of a text, each with its line end.
pub fn split_lines(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let line;
        (line, text) = text.split_at_checked(first_line(text.as_bytes()).unwrap_or(text.len()))?;
        (!line.is_empty()).then_some(line)
    })
}

/// The lines of a stream that arrives in chunks.
#[derive(Debug)]
pub struct Lines {
    decoder: Decoder,
    buffer: Vec<u8>,
    /// Offset of the next line in the buffer.
    start: usize,
    /// Offset up to which that line has no line end.
    searched: usize,
    line_bytes_max: usize,
    count: u64,
    ended: bool,
}

impl Lines {
    /// Starts a stream whose lines have at most `line_bytes_max` bytes.
    #[must_use]
    pub fn new(line_bytes_max: usize) -> Self {
        let (decoder, buffer) = Default::default();
        Self { decoder, buffer, start: 0, searched: 0, line_bytes_max, count: 0, ended: false }
    }

    /// Adds the next chunk.
    pub fn push(&mut self, chunk: &[u8]) {
        self.buffer.drain(..self.start);
        self.searched -= std::mem::take(&mut self.start);
        self.decoder.push(chunk, &mut self.buffer);
    }

    /// Ends the stream; its last line needs no line end.
    pub fn finish(&mut self) {
        if !std::mem::replace(&mut self.ended, true) {
            self.decoder.finish(&mut self.buffer);
        }
    }

    /// Whether [`Self::finish`] was called.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.ended
    }

    /// Takes the next complete line, with its line end.
    ///
    /// # Errors
    /// The line is too long or not valid text. Later calls return the same error.
    pub fn next_line(&mut self) -> Result<Option<&str>, LineError> {
        // A CR at the end of a chunk may be the first half of a CRLF.
        let held_back = usize::from(!self.ended && self.buffer.ends_with(b"\r"));
        let rest = self.buffer.get(self.searched..).unwrap_or_default();
        let found = first_line(rest).filter(|length| length + held_back <= rest.len());
        let end = found.map_or(self.buffer.len(), |length| self.searched + length);
        if end - self.start > self.line_bytes_max {
            return Err(LineError::TooLong(self.count + 1, self.line_bytes_max));
        }
        if found.is_none() && (!self.ended || end == self.start) {
            self.searched = self.searched.max(end - held_back);
            return Ok(None);
        }
        let line = self.decoder.validate(self.buffer.get(self.start..end).unwrap_or_default());
        let line = line.map_err(|error| LineError::Encoding(self.count + 1, error))?;
        (self.start, self.searched) = (end, end);
        self.count += 1;
        Ok(Some(line))
    }
}

/// Reads a small file whole.
///
/// # Errors
/// It cannot be read, is not valid text, or is larger than [`DOCUMENT_BYTES_MAX`].
pub fn read_to_string(reader: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    reader.take(DOCUMENT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > DOCUMENT_BYTES_MAX {
        let message = format!("it is larger than {DOCUMENT_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    let mut lines = Lines::new(usize::MAX);
    lines.push(&bytes);
    lines.finish();
    let mut text = String::new();
    while let Some(line) = lines.next_line()? {
        text.push_str(line);
    }
    Ok(text)
}
