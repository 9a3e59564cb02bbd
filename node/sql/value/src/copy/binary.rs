//! The binary format: a header, tuples of length-prefixed fields, and a trailer.

use super::bad_format;
use crate::datum::{Datum, FormatSettings};
use crate::error::{Result, SqlError, SqlState};
use crate::types::SqlType;

const SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0";
/// The header flag for tuples that start with an OID. A reader must know all flags from here up.
const WITH_OIDS: u32 = 1 << 16;
/// The field count of the trailer.
const END: i16 = -1;
/// The length of a NULL field.
const NULL: i32 = -1;

/// Appends the header, without flags or extensions.
pub fn write_header(out: &mut Vec<u8>) {
    out.extend_from_slice(SIGNATURE);
    out.extend_from_slice(&[0; 8]);
}

/// Appends the trailer.
pub fn write_trailer(out: &mut Vec<u8>) {
    out.extend_from_slice(&END.to_be_bytes());
}

/// Appends a tuple. The protocol rejects a row whose sizes do not fit their fields.
pub(super) fn write_row(
    out: &mut Vec<u8>,
    row: &[Datum],
    types: &[SqlType],
    settings: &FormatSettings,
) {
    out.extend_from_slice(&i16::try_from(types.len()).unwrap_or(i16::MAX).to_be_bytes());
    for (value, ty) in row.iter().zip(types) {
        out.extend_from_slice(&NULL.to_be_bytes());
        if value.is_null() {
            continue;
        }
        let start = out.len();
        value.encode_binary(*ty, settings, out);
        let length = i32::try_from(out.len() - start).unwrap_or(i32::MAX);
        if let Some(place) = out.get_mut(start - 4..start) {
            place.copy_from_slice(&length.to_be_bytes());
        }
    }
}

/// The part of the stream that comes next.
#[derive(Clone, Copy, Debug)]
enum Section {
    Header,
    /// The header's extension, with the number of bytes that are still to be skipped.
    Extension(usize),
    Tuples,
    /// The trailer was read, and nothing may follow.
    End,
}

/// The fields of a tuple, with `None` for NULL.
type Tuple<'a> = Vec<Option<&'a [u8]>>;

/// Splits a stream into tuples.
#[derive(Debug)]
pub(super) struct TupleSplitter {
    buffer: Vec<u8>,
    /// The offset of the first unread byte in `buffer`.
    start: usize,
    section: Section,
    is_complete: bool,
    tuple_bytes: usize,
}

impl TupleSplitter {
    /// Creates a splitter for tuples of at most `tuple_bytes`.
    pub(super) fn new(tuple_bytes: usize) -> Self {
        let section = Section::Header;
        Self { buffer: Vec::new(), start: 0, section, is_complete: false, tuple_bytes }
    }

    pub(super) fn push(&mut self, chunk: &[u8]) {
        self.buffer.drain(..std::mem::take(&mut self.start));
        self.buffer.extend_from_slice(chunk);
    }

    /// Marks the end of the stream. As in PostgreSQL, the trailer is optional.
    pub(super) fn end(&mut self) {
        self.is_complete = true;
    }

    /// Returns the next tuple, which must have `width` fields, or `None` if none is buffered.
    pub(super) fn next(&mut self, width: usize) -> Result<Option<Tuple<'_>>> {
        loop {
            let mut rest = self.buffer.get(self.start..).unwrap_or_default();
            let is_complete = self.is_complete;
            let missing = |message| if is_complete { Err(bad_format(message)) } else { Ok(None) };
            match self.section {
                Section::Header => match header(&mut rest)? {
                    Ok(extension) => self.section = Section::Extension(extension),
                    Err(message) => return missing(message),
                },
                Section::Extension(0) => self.section = Section::Tuples,
                Section::Extension(_) if rest.is_empty() => {
                    return missing("invalid COPY file header (wrong length)");
                }
                Section::Extension(left) => {
                    self.section = Section::Extension(left.saturating_sub(rest.len()));
                    rest = rest.get(left..).unwrap_or_default();
                }
                Section::Tuples | Section::End if rest.is_empty() => return Ok(None),
                Section::End => return Err(bad_format("received copy data after EOF marker")),
                Section::Tuples => match rest.strip_prefix(&END.to_be_bytes()) {
                    Some(after) => (rest, self.section) = (after, Section::End),
                    None => {
                        let Some(tuple) = tuple(&mut rest, width, self.tuple_bytes)? else {
                            return missing("unexpected EOF in COPY data");
                        };
                        self.start = self.buffer.len() - rest.len();
                        return Ok(Some(tuple));
                    }
                },
            }
            self.start = self.buffer.len() - rest.len();
        }
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*first)
}

/// Reads the header, and returns the length of its extension. If the header is incomplete, returns
/// the message for a stream that ends here.
fn header(rest: &mut &[u8]) -> Result<std::result::Result<usize, &'static str>> {
    const UNKNOWN: &str = "COPY file signature not recognized";
    const NO_LENGTH: &str = "invalid COPY file header (missing length)";
    match rest.strip_prefix(SIGNATURE) {
        Some(after) => *rest = after,
        None if SIGNATURE.starts_with(rest) => return Ok(Err(UNKNOWN)),
        None => return Err(bad_format(UNKNOWN)),
    }
    match take(rest).map(u32::from_be_bytes) {
        None => return Ok(Err("invalid COPY file header (missing flags)")),
        Some(flags) if flags & WITH_OIDS != 0 => {
            return Err(bad_format("invalid COPY file header (WITH OIDS)"));
        }
        Some(flags) if flags > WITH_OIDS => {
            return Err(bad_format("unrecognized critical flags in COPY file header"));
        }
        Some(_) => {}
    }
    let Some(length) = take(rest).map(i32::from_be_bytes) else { return Ok(Err(NO_LENGTH)) };
    usize::try_from(length).map(Ok).map_err(|_| bad_format(NO_LENGTH))
}

/// Reads a tuple, or returns `None` if it is incomplete. Its size is checked against `max_bytes`
/// before its data arrives.
fn tuple<'a>(rest: &mut &'a [u8], width: usize, max_bytes: usize) -> Result<Option<Tuple<'a>>> {
    let Some(count) = take(rest).map(i16::from_be_bytes) else { return Ok(None) };
    if usize::try_from(count) != Ok(width) {
        return Err(bad_format(format!("row field count is {count}, expected {width}")));
    }
    let (mut fields, mut bytes) = (Vec::with_capacity(width), 0_usize);
    for _ in 0..width {
        let Some(length) = take(rest).map(i32::from_be_bytes) else { return Ok(None) };
        if length == NULL {
            fields.push(None);
            continue;
        }
        let length = usize::try_from(length).map_err(|_| bad_format("invalid field size"))?;
        bytes = bytes.saturating_add(length);
        if bytes > max_bytes {
            let message = format!("a row of COPY data is larger than {max_bytes} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
        }
        let Some((field, after)) = rest.split_at_checked(length) else { return Ok(None) };
        fields.push(Some(field));
        *rest = after;
    }
    Ok(Some(fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Splits `stream` in chunks of every size, which must all give the same outcome.
    fn read(stream: &[u8]) -> String {
        let in_chunks = |size: usize| -> Result<String> {
            let (mut splitter, mut out) = (TupleSplitter::new(100), String::new());
            for chunk in stream.chunks(size).map(Some).chain([None]) {
                match chunk {
                    Some(chunk) => splitter.push(chunk),
                    None => splitter.end(),
                }
                while let Some(tuple) = splitter.next(2)? {
                    out.push_str(&format!("{tuple:?}"));
                }
            }
            Ok(out)
        };
        let outcome = |size| in_chunks(size).unwrap_or_else(|error| error.message.clone());
        (2..=stream.len()).for_each(|size| assert_eq!(outcome(size), outcome(1), "{size}"));
        outcome(1)
    }

    #[test]
    fn written_rows_are_read_back_with_or_without_the_trailer() {
        let mut stream = Vec::new();
        write_header(&mut stream);
        for row in [[Datum::Int(7), Datum::Null], [Datum::Null, Datum::text("")]] {
            write_row(
                &mut stream,
                &row,
                &[SqlType::Int2, SqlType::Text],
                &FormatSettings::default(),
            );
        }
        let rows = "[Some([0, 7]), None][None, Some([])]";
        assert_eq!(read(&stream), rows);
        write_trailer(&mut stream);
        assert_eq!(read(&stream), rows);
    }

    #[test]
    fn bad_streams_are_rejected_wherever_their_chunks_end() {
        assert_eq!(read(b""), "COPY file signature not recognized");
        assert_eq!(read(b"1\tone\n"), "COPY file signature not recognized");
        let headers: [(&[u8], &str); 7] = [
            (b"\0\0", "invalid COPY file header (missing flags)"),
            (b"\0\x01\0\0", "invalid COPY file header (WITH OIDS)"),
            (b"\0\x02\0\0", "unrecognized critical flags in COPY file header"),
            (b"\0\0\0\0\0", "invalid COPY file header (missing length)"),
            (b"\0\0\0\0\xff\0\0\0", "invalid COPY file header (missing length)"),
            (b"\0\0\0\0\x7f\0\0\0ab", "invalid COPY file header (wrong length)"),
            (b"\0\0\xff\xff\0\0\0\x02ab\xff\xff", ""),
        ];
        for (header, message) in headers {
            assert_eq!(read(&[SIGNATURE, header].concat()), message);
        }
        let tuples: [(&[u8], &str); 6] = [
            (b"\0\x03", "row field count is 3, expected 2"),
            (b"\xff\xfe", "row field count is -2, expected 2"),
            (b"\0\x02\xff\xff\xff\xfe", "invalid field size"),
            (b"\0\x02\0\0\0\x02a", "unexpected EOF in COPY data"),
            (b"\0\x02\x7f\xff\xff\xff", "a row of COPY data is larger than 100 bytes"),
            (b"\xff\xff\0", "received copy data after EOF marker"),
        ];
        for (tuple, message) in tuples {
            assert_eq!(read(&[SIGNATURE, &[0; 8], tuple].concat()), message);
        }
    }
}
