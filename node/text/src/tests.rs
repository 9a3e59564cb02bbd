//! Every encoding and line end, in chunks of every size.

use super::*;

fn read_in_chunks(bytes: &[u8], size: usize, limit: usize) -> Result<Vec<String>, LineError> {
    let (mut lines, mut found) = (Lines::new(limit), Vec::new());
    for chunk in bytes.chunks(size).map(Some).chain([None]) {
        match chunk {
            Some(chunk) => lines.push(chunk),
            None => lines.finish(),
        }
        while let Some(line) = lines.next_line()? {
            found.push(line.to_owned());
        }
    }
    Ok(found)
}

/// The lines of a stream, which must be the same for every size of chunk.
fn read(bytes: &[u8], limit: usize) -> Result<Vec<String>, LineError> {
    let whole = read_in_chunks(bytes, usize::MAX, limit);
    for size in 1..bytes.len().min(64) {
        assert_eq!(read_in_chunks(bytes, size, limit), whole, "{bytes:?} in chunks of {size}");
    }
    whole
}

fn encodings(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{text}");
    let encode = |text: &str| {
        let utf16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
        [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    };
    [encode(text), encode(&marked)].concat()
}

#[test]
fn all_encodings_give_the_same_lines() {
    let long = "x😀".repeat(3000);
    let cases: &[&[&str]] = &[
        &[],
        &["P"],
        &["\r"],
        &["a\r\n", "é\r", "\r\n", "\n", "😀 \u{feff}\u{0a0d}\n", "last"],
        &["a\r", "\r", "b\r"],
        &["PK\x03\x04 is text\n"],
        &[&long],
    ];
    for lines in cases {
        let text = lines.concat();
        assert_eq!(split_lines(&text).collect::<Vec<_>>(), *lines);
        for bytes in encodings(&text) {
            assert_eq!(read(&bytes, usize::MAX).unwrap(), *lines);
            assert_eq!(read_to_string(bytes.as_slice()).unwrap(), text);
        }
    }
}

#[test]
fn errors_name_the_line_and_the_cause() {
    let cases: &[(&[u8], u64, EncodingError)] = &[
        (b"a\r\nb\rcaf\xe9\n", 3, EncodingError::Utf8(0xe9)),
        (b"\xef\xbb", 1, EncodingError::Utf8(0xef)),
        (b"ab\nc\0", 2, EncodingError::Nul),
        (b"\xff\xfea\0\n\0b", 2, EncodingError::Utf16),
        (b"\xfe\xff\0\n\xd8\x3d\0\n\0a", 2, EncodingError::Utf16),
        (b"\xff\xfe\0\0a\0\0\0", 1, EncodingError::Utf32),
        (b"\0\0\xfe\xff\0\0\0a", 1, EncodingError::Utf32),
        (b"\x1f\x8b\x08\0", 1, EncodingError::Gzip),
        (b"PK\x03\x04\x14\0", 1, EncodingError::Zip),
    ];
    for (bytes, line, error) in cases {
        assert_eq!(read(bytes, 100), Err(LineError::Encoding(*line, *error)), "{bytes:?}");
    }
}

#[test]
fn limits_are_enforced() {
    assert_eq!(read(b"abc\nab\r\nabcd", 4).unwrap().len(), 3);
    assert_eq!(read(b"abc\nabcd\n", 4), Err(LineError::TooLong(2, 4)));
    let endless = read_to_string(std::io::repeat(b'x')).unwrap_err();
    assert_eq!(endless.kind(), std::io::ErrorKind::FileTooLarge);
}
