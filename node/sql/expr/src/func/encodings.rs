//! Conversions between text and bytes in a named character encoding.

use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{BYTES, TEXT};
use super::builtin::{Builtin, bytes_at, str_at};

enum Encoding {
    Utf8,
    Latin1,
}

fn encoding(name: &str) -> Result<Encoding> {
    let plain: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
    match plain.to_ascii_lowercase().as_str() {
        "utf8" | "unicode" | "sqlascii" => Ok(Encoding::Utf8),
        "latin1" | "iso88591" => Ok(Encoding::Latin1),
        _ => Err(SqlError::unsupported(format!("encoding \"{name}\""))
            .with_hint("Available: UTF8, LATIN1, SQL_ASCII.")),
    }
}

fn invalid_byte_error(encoding: &str, byte: u8) -> SqlError {
    let message = format!("invalid byte sequence for encoding \"{encoding}\": 0x{byte:02x}");
    SqlError::new(SqlState::INVALID_BYTE_SEQUENCE, message)
}

fn convert_from(args: &[Datum]) -> Result<Datum> {
    let bytes = bytes_at(args, 0);
    match encoding(str_at(args, 1))? {
        Encoding::Utf8 if bytes.contains(&0) => Err(invalid_byte_error("UTF8", 0)),
        Encoding::Latin1 if bytes.contains(&0) => Err(invalid_byte_error("LATIN1", 0)),
        Encoding::Utf8 => std::str::from_utf8(bytes).map(Datum::text).map_err(|error| {
            invalid_byte_error("UTF8", bytes.get(error.valid_up_to()).copied().unwrap_or(0))
        }),
        Encoding::Latin1 => {
            Ok(Datum::text(bytes.iter().copied().map(char::from).collect::<String>()))
        }
    }
}

fn convert_to(args: &[Datum]) -> Result<Datum> {
    let text = str_at(args, 0);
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
    Ok(Datum::Bytes(match encoding(str_at(args, 1))? {
        Encoding::Utf8 => text.as_bytes().into(),
        Encoding::Latin1 => text.chars().map(latin1).collect::<Result<_>>()?,
    }))
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("convert_from", &[BYTES, TEXT], S::Text, |_, a| convert_from(a)),
    Builtin::new("convert_to", &[TEXT, TEXT], S::Bytea, |_, a| convert_to(a)),
    Builtin::new("getdatabaseencoding", &[], S::Name, |_, _| Ok(Datum::text("UTF8"))),
    Builtin::new("pg_client_encoding", &[], S::Name, |c, _| {
        c.env.variable("client_encoding").map(Datum::text)
    })
    .stable(),
];
