//! Conversions between text and bytes in a named character encoding.

use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{BYTES, INT4, NAME, TEXT};
use super::builtin::{Builtin, bytes, bytes_at, int_at, invalid, length, str_at, text};
use crate::EvalCtx;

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

/// Drops the case and the punctuation of an encoding's name, which are not significant.
fn normalized(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|it| it.to_ascii_lowercase()).collect()
}

fn encoding(args: &[Datum], at: usize) -> Result<Encoding> {
    let name = str_at(args, at);
    match normalized(name).as_str() {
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

/// An encoding that `to_ascii` converts from.
struct Transliteration {
    /// PostgreSQL's number of the encoding.
    code: i64,
    names: [&'static str; 2],
    /// The replacements of the bytes from 0x80 to 0xF4, as PostgreSQL 15 returns them. UTF-8 has no
    /// higher bytes, and neither 0xC0 nor 0xC1.
    replacements: &'static str,
}

/// The highest number of an encoding in PostgreSQL.
const MAX_ENCODING_CODE: i64 = 41;

static TRANSLITERATIONS: [Transliteration; 4] = [
    Transliteration {
        code: 8,
        names: ["latin1", "iso88591"],
        replacements: concat!(
            r#"                                  cL Y  "Ca  -R     'u .,      ?"#,
            "  AAAAACEEEEIIII NOOOOOxOUUUUYTBaaaaaaaceeeeiiii nooo",
        ),
    },
    Transliteration {
        code: 9,
        names: ["latin2", "iso88592"],
        replacements: concat!(
            r#"                                 A L LS "SSTZ-ZZ a,l'ls ,sstz"zz"#,
            "  AAALCCCEEEEIIDDNNOOOOxRUUUUYTBraaaalccceeeeiiddnnoo",
        ),
    },
    Transliteration {
        code: 16,
        names: ["latin9", "iso885915"],
        replacements: concat!(
            "                                  cL YS sCa  -R     Zu .z   EeY?",
            "  AAAAACEEEEIIII NOOOOOxOUUUUYTBaaaaaaaceeeeiiii nooo",
        ),
    },
    Transliteration {
        code: 29,
        names: ["win1250", "windows1250"],
        replacements: concat!(
            r#"  ' "    %S<STZZ `'"".--  s>stzz   L A  "CS  -RZ  ,l'u .,as L"lz"#,
            "  AAALCCCEEEEIIDDNNOOOOxRUUUUYTBraaaalccceeeeiiddnnoo",
        ),
    },
];

impl Transliteration {
    /// Finds an encoding by its number or its name. The default is the database's, UTF8.
    fn find(args: &[Datum]) -> Result<&'static Self> {
        let undefined = |message| SqlError::new(SqlState::UNDEFINED_OBJECT, message);
        let (found, shown) = match args.get(1) {
            Some(Datum::Text(name)) => {
                if encoding(args, 1).is_err_and(|it| it.code == SqlState::INVALID_PARAMETER_VALUE) {
                    return Err(undefined(format!("{name} is not a valid encoding name")));
                }
                let plain = normalized(name);
                let is_named = |it: &&Self| it.names.contains(&plain.as_str());
                (TRANSLITERATIONS.iter().find(is_named), name.to_string())
            }
            Some(_) => {
                let code = int_at(args, 1);
                if !(0..=MAX_ENCODING_CODE).contains(&code) {
                    return Err(undefined(format!("{code} is not a valid encoding code")));
                }
                (TRANSLITERATIONS.iter().find(|it| it.code == code), format!("encoding {code}"))
            }
            None => (None, "UTF8".to_owned()),
        };
        found.ok_or_else(|| SqlError::unsupported(format!("conversion from {shown} to ASCII")))
    }
}

/// Replaces each byte beyond ASCII. As in PostgreSQL, the bytes of UTF-8 are read as those of the
/// given encoding, without a conversion.
fn to_ascii(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let replacements = Transliteration::find(args)?.replacements.as_bytes();
    let replaced = |byte: u8| match byte.checked_sub(0x80) {
        Some(at) => replacements.get(usize::from(at)).copied().unwrap_or(b' '),
        None => byte,
    };
    text(str_at(args, 0).bytes().map(replaced).map(char::from).collect::<String>())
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
    Builtin::added("to_ascii", &[TEXT], S::Text, to_ascii),
    Builtin::added("to_ascii", &[TEXT, INT4], S::Text, to_ascii),
    Builtin::added("to_ascii", &[TEXT, NAME], S::Text, to_ascii),
    Builtin::new("getdatabaseencoding", &[], S::Name, |_, _| Ok(Datum::text("UTF8"))),
    Builtin::new("pg_client_encoding", &[], S::Name, |c, _| {
        c.env.variable("client_encoding").map(Datum::text)
    })
    .stable(),
];
