//! Detects the encoding of a stream from its first bytes, and converts the stream to UTF-8.

use std::fmt;

use encoding_rs::{DecoderResult, Encoding, UTF_16BE, UTF_16LE};

/// Stands in for malformed UTF-16. It is never valid UTF-8, so the line that holds it is refused.
const MALFORMED: u8 = 0xff;

/// The error for bytes that are not text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// The first byte that is not UTF-8.
    #[error("byte 0x{0:02x} is not valid UTF-8")]
    Utf8(u8),
    /// An unpaired surrogate, or an odd number of bytes.
    #[error("the data begins as UTF-16 but is not valid UTF-16")]
    Utf16,
    /// A NUL character, which none of our formats allows.
    #[error("the data contains the byte 0x00")]
    Nul,
    /// The input begins with a byte order mark of UTF-32.
    #[error("the data is encoded in UTF-32")]
    Utf32,
    /// The input begins with the signature of gzip.
    #[error("the data is compressed with gzip")]
    Gzip,
    /// The input begins with the signature of ZIP.
    #[error("the data is a ZIP archive or a spreadsheet such as .xlsx")]
    Zip,
}

impl EncodingError {
    /// The fix, as a sentence.
    #[must_use]
    pub fn hint(self) -> &'static str {
        match self {
            Self::Utf8(_) => {
                "Save the file as UTF-8, or convert it, for example with iconv -f WINDOWS-1252 -t UTF-8."
            }
            Self::Utf16 => "The file may be cut off or joined with another. Save it as UTF-8.",
            Self::Nul => {
                "The file may be binary, or UTF-16 without a byte order mark. Save it as UTF-8."
            }
            Self::Utf32 => "Save the file as UTF-8, or convert it with iconv -f UTF-32 -t UTF-8.",
            Self::Gzip => "Decompress it with gunzip first.",
            Self::Zip => "Unpack the archive, or save the sheet as CSV.",
        }
    }
}

/// The kind of input that the first bytes indicate.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Utf8,
    Utf16(&'static Encoding),
    /// Read as UTF-8 too; the signature only explains why that fails.
    Unsupported(EncodingError),
}

/// Signatures, longest first.
static SIGNATURES: [(&[u8], Kind); 7] = [
    (b"\xff\xfe\0\0", Kind::Unsupported(EncodingError::Utf32)),
    (b"\0\0\xfe\xff", Kind::Unsupported(EncodingError::Utf32)),
    (b"PK\x03\x04", Kind::Unsupported(EncodingError::Zip)),
    (b"\xef\xbb\xbf", Kind::Utf8),
    (b"\xff\xfe", Kind::Utf16(UTF_16LE)),
    (b"\xfe\xff", Kind::Utf16(UTF_16BE)),
    (b"\x1f\x8b", Kind::Unsupported(EncodingError::Gzip)),
];

/// The kind of input and the length of its byte order mark; `None` if more bytes could change them.
fn detect(head: &[u8], ended: bool) -> Option<(Kind, usize)> {
    let may_become = |signature: &[u8]| signature.len() > head.len() && signature.starts_with(head);
    if !ended && (head.len() < 2 || SIGNATURES.iter().any(|(signature, _)| may_become(signature))) {
        return None;
    }
    Some(match (SIGNATURES.iter().find(|(signature, _)| head.starts_with(signature)), head) {
        (Some((_, kind @ Kind::Unsupported(_))), _) => (*kind, 0),
        (Some((mark, kind)), _) => (*kind, mark.len()),
        // NUL is invalid in every format that we read, so no valid UTF-8 is mistaken for UTF-16.
        (None, [1..=0x7f, 0, ..]) => (Kind::Utf16(UTF_16LE), 0),
        (None, [0, 1..=0x7f, ..]) => (Kind::Utf16(UTF_16BE), 0),
        (None, _) => (Kind::Utf8, 0),
    })
}

enum State {
    /// The first bytes, while they are too few to decide.
    Detecting(Vec<u8>),
    /// Passes bytes through. If set, the error is reported in place of any other encoding error.
    Utf8(Option<EncodingError>),
    Utf16(Box<encoding_rs::Decoder>),
}

/// A streaming converter to UTF-8 without a byte order mark.
///
/// Its output is checked only by [`Decoder::validate`], so that the caller can name the bad line.
pub struct Decoder(State);

impl Default for Decoder {
    fn default() -> Self {
        Self(State::Detecting(Vec::new()))
    }
}

impl fmt::Debug for Decoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder").finish_non_exhaustive()
    }
}

impl Decoder {
    /// Converts the next chunk and appends it to `out`.
    pub fn push(&mut self, chunk: &[u8], out: &mut Vec<u8>) {
        self.convert(chunk, false, out);
    }

    /// Ends the input, and appends the bytes that were held back to `out`.
    pub fn finish(&mut self, out: &mut Vec<u8>) {
        self.convert(&[], true, out);
    }

    /// Checks a line of the output.
    ///
    /// # Errors
    /// The input was not valid text there.
    pub fn validate<'a>(&self, line: &'a [u8]) -> Result<&'a str, EncodingError> {
        let error = match (std::str::from_utf8(line), &self.0) {
            (Ok(text), _) if memchr::memchr(0, line).is_none() => return Ok(text),
            (_, State::Utf8(Some(unsupported))) => *unsupported,
            (Ok(_), _) => EncodingError::Nul,
            (Err(_), State::Utf16(_)) => EncodingError::Utf16,
            (Err(error), _) => {
                EncodingError::Utf8(line.get(error.valid_up_to()).copied().unwrap_or(MALFORMED))
            }
        };
        Err(error)
    }

    fn convert(&mut self, chunk: &[u8], ended: bool, out: &mut Vec<u8>) {
        match &mut self.0 {
            State::Utf8(_) => out.extend_from_slice(chunk),
            State::Utf16(decoder) => convert_utf16(decoder, chunk, ended, out),
            State::Detecting(head) => {
                head.extend_from_slice(chunk);
                let Some((kind, mark)) = detect(head, ended) else { return };
                let head = std::mem::take(head);
                self.0 = match kind {
                    Kind::Utf8 => State::Utf8(None),
                    Kind::Unsupported(error) => State::Utf8(Some(error)),
                    Kind::Utf16(encoding) => {
                        State::Utf16(Box::new(encoding.new_decoder_without_bom_handling()))
                    }
                };
                self.convert(head.get(mark..).unwrap_or_default(), ended, out);
            }
        }
    }
}

fn convert_utf16(
    decoder: &mut encoding_rs::Decoder,
    mut chunk: &[u8],
    ended: bool,
    out: &mut Vec<u8>,
) {
    let mut buffer = [0; 4096];
    loop {
        let (result, read, written) =
            decoder.decode_to_utf8_without_replacement(chunk, &mut buffer, ended);
        out.extend_from_slice(buffer.get(..written).unwrap_or_default());
        chunk = chunk.get(read..).unwrap_or_default();
        match result {
            DecoderResult::InputEmpty => return,
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => out.push(MALFORMED),
        }
    }
}
