//! Conversions between text and bytes in a named character encoding.

use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{BYTES, NAME, TEXT};
use super::builtin::{Builtin, bytes, bytes_at, invalid, length, str_at, text};

/// The beginnings of the names of PostgreSQL's other encodings.
const OTHERS: &str =
    "abc alt big5 euc gb iso8859 johab koi8 latin ms mule shiftjis sjis tcvn uhc vscii win";

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Latin1,
    /// `SQL_ASCII`, which is never converted.
    Unspecified,
}

fn encoding(args: &[Datum], at: usize) -> Result<Encoding> {
    let name = str_at(args, at);
    let plain: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
    match plain.to_ascii_lowercase().as_str() {
        "utf8" | "unicode" => Ok(Encoding::Utf8),
        "sqlascii" => Ok(Encoding::Unspecified),
        "latin1" | "iso88591" => Ok(Encoding::Latin1),
        other if OTHERS.split(' ').any(|it| other.starts_with(it)) => {
            Err(SqlError::unsupported(format!("encoding \"{name}\""))
                .with_hint("Available: UTF8, LATIN1, SQL_ASCII."))
        }
        _ => Err(invalid(format!("invalid encoding name \"{name}\""))),
    }
}

fn invalid_byte_error(encoding: &str, byte: u8) -> SqlError {
    let message = format!("invalid byte sequence for encoding \"{encoding}\": 0x{byte:02x}");
    SqlError::new(SqlState::INVALID_BYTE_SEQUENCE, message)
}

fn decoded(bytes: &[u8], encoding: Encoding) -> Result<String> {
    match encoding {
        Encoding::Utf8 | Encoding::Unspecified if bytes.contains(&0) => {
            Err(invalid_byte_error("UTF8", 0))
        }
        Encoding::Latin1 if bytes.contains(&0) => Err(invalid_byte_error("LATIN1", 0)),
        Encoding::Utf8 | Encoding::Unspecified => {
            std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
                invalid_byte_error("UTF8", bytes.get(error.valid_up_to()).copied().unwrap_or(0))
            })
        }
        Encoding::Latin1 => Ok(bytes.iter().copied().map(char::from).collect()),
    }
}

/// Counts the characters of bytes, which must be valid in the encoding.
fn character_count(bytes: &[u8], encoding: Encoding) -> Result<usize> {
    let encoding = if let Encoding::Utf8 = encoding { encoding } else { Encoding::Latin1 };
    Ok(decoded(bytes, encoding)?.chars().count())
}

fn encoded(text: &str, encoding: Encoding) -> Result<Datum> {
    let latin1 = |character: char| {
        u8::try_from(character).map_err(|_| {
            let bytes: Vec<_> =
                character.to_string().bytes().map(|it| format!("0x{it:02x}")).collect();
            let message = format!(
                "character with byte sequence {} in encoding \"UTF8\" has no equivalent in \
                 encoding \"LATIN1\"",
                bytes.join(" ")
            );
            SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
        })
    };
    match encoding {
        Encoding::Utf8 | Encoding::Unspecified => bytes(text.as_bytes()),
        Encoding::Latin1 => bytes(text.chars().map(latin1).collect::<Result<Vec<u8>>>()?),
    }
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("convert_from", &[BYTES, TEXT], S::Text, |_, a| {
        text(decoded(bytes_at(a, 0), encoding(a, 1)?)?)
    }),
    Builtin::new("convert_to", &[TEXT, TEXT], S::Bytea, |_, a| {
        encoded(str_at(a, 0), encoding(a, 1)?)
    }),
    Builtin::added("convert", &[BYTES, NAME, NAME], S::Bytea, |_, a| {
        let (from, to) = (encoding(a, 1)?, encoding(a, 2)?);
        match (from, to) {
            (Encoding::Unspecified, _) | (_, Encoding::Unspecified) => {
                character_count(bytes_at(a, 0), to).and_then(|_| bytes(bytes_at(a, 0)))
            }
            _ => encoded(&decoded(bytes_at(a, 0), from)?, to),
        }
    }),
    Builtin::added("length", &[BYTES, NAME], S::Int4, |_, a| {
        character_count(bytes_at(a, 0), encoding(a, 1)?).map(length)
    }),
    Builtin::new("getdatabaseencoding", &[], S::Name, |_, _| Ok(Datum::text("UTF8"))),
    Builtin::new("pg_client_encoding", &[], S::Name, |c, _| {
        c.env.variable("client_encoding").map(Datum::text)
    })
    .stable(),
];
