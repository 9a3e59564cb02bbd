//! Text forms of values.

use std::fmt::Write as _;
use std::sync::Arc;

use super::{
    ArrayValue, Datum, Decimal, FormatSettings, Inet, Interval, RelationNames, bits, datetime, json,
};
use crate::enums;
use crate::error::{Result, SqlError, SqlState};
use crate::semantics::Semantics;
use crate::system_names::{schema_name, schema_oid};
use crate::types::SqlType;

/// Returns the error for text that is not a valid literal of `ty`.
fn invalid(ty: SqlType, text: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_TEXT, format!("invalid input syntax for type {ty}: \"{text}\""))
}

fn out_of_range(ty: SqlType, text: &str) -> SqlError {
    SqlError::new(
        SqlState::NUMERIC_OUT_OF_RANGE,
        format!("value \"{text}\" is out of range for type {ty}"),
    )
}

impl Datum {
    /// Appends the text form of a value of type `ty`; nothing for NULL.
    pub fn encode_text(&self, ty: SqlType, settings: &FormatSettings, out: &mut String) {
        match self {
            Self::Null => {}
            Self::Bool(b) => out.push(if *b { 't' } else { 'f' }),
            Self::Int(v) => push_int(out, *v),
            Self::Oid(v) => push_oid(out, *v, ty, settings),
            Self::Float(v) => {
                out.push_str(&format_float(*v, ty == SqlType::Float4, settings.extra_float_digits));
            }
            Self::Decimal(d) => push_display(out, d),
            Self::Text(s) | Self::JsonText(s) => out.push_str(s),
            Self::Bytes(b) if ty.is_mac_address() => super::macaddr::push_text(out, b),
            Self::Bytes(b) if settings.escape_bytes => push_escaped(out, b),
            Self::Bytes(b) => {
                out.push_str("\\x");
                push_hex(out, b);
            }
            Self::Date(d) => datetime::format_date(out, *d),
            Self::Time(t) => datetime::format_time(out, *t),
            Self::TimeTz(time, offset) => {
                datetime::format_time(out, *time);
                out.push_str(&datetime::offset_text(*offset));
            }
            Self::Timestamp(t) => datetime::format_timestamp(out, *t, None),
            Self::TimestampTz(t) => datetime::format_timestamp(out, *t, Some(&settings.zone)),
            Self::Interval(i) if settings.iso_intervals => i.push_iso(out),
            Self::Interval(i) => push_display(out, i),
            Self::Uuid(u) => push_display(out, &uuid::Uuid::from_bytes(*u).hyphenated()),
            Self::Json(v) => push_display(out, &v.display(settings.semantics)),
            Self::Inet(address) => out.push_str(&address.text(ty)),
            Self::Bits(bits) => out.extend(bits.iter().map(|bit| if *bit { '1' } else { '0' })),
            Self::Enum(ty, key) => out.push_str(enums::label(*ty, key, settings.enums.as_deref())),
            Self::Record(record) => record.encode_text(settings, out),
            Self::Array(a) if matches!(ty, SqlType::Int2Vector | SqlType::OidVector) => {
                let items: Vec<String> =
                    a.items.iter().map(|it| it.to_text(a.elem, settings)).collect();
                out.push_str(&items.join(" "));
            }
            Self::Array(a) => a.encode_text(settings, out),
        }
    }

    /// Returns the text form of a non-NULL value.
    #[must_use]
    pub fn to_text(&self, ty: SqlType, settings: &FormatSettings) -> String {
        let mut out = String::new();
        self.encode_text(ty, settings, &mut out);
        out
    }

    /// Reads the text form of a value of type `ty`.
    pub fn decode_text(ty: SqlType, text: &str, settings: &FormatSettings) -> Result<Self> {
        Ok(match ty {
            SqlType::Unknown | SqlType::Text | SqlType::Varchar | SqlType::Bpchar => {
                if text.contains('\0') {
                    return Err(SqlError::new(
                        SqlState::INVALID_BYTE_SEQUENCE,
                        "invalid byte sequence for encoding \"UTF8\": 0x00",
                    ));
                }
                Self::text(text)
            }
            SqlType::Name => Self::text(truncate_name(text)),
            SqlType::QChar => parse_char(text, settings.semantics),
            SqlType::Bool => Self::Bool(parse_bool(text).ok_or_else(|| invalid(ty, text))?),
            SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => Self::Int(parse_int(ty, text)?),
            SqlType::Float4 | SqlType::Float8 => Self::Float(parse_float(ty, text)?),
            SqlType::Numeric => Self::decimal(Decimal::parse_under(text, settings.semantics)?),
            SqlType::Bytea => Self::Bytes(Arc::from(parse_bytea(text, settings.semantics)?)),
            SqlType::Date => Self::Date(datetime::parse_date(text, &settings.datetime_context())?),
            SqlType::Time => Self::Time(datetime::parse_time(text, &settings.datetime_context())?),
            SqlType::Timestamp => Self::Timestamp(datetime::parse_timestamp(
                text,
                None,
                &settings.datetime_context(),
            )?),
            SqlType::TimestampTz => {
                let zone = Some(&settings.zone);
                Self::TimestampTz(datetime::parse_timestamp(
                    text,
                    zone,
                    &settings.datetime_context(),
                )?)
            }
            SqlType::Interval => {
                Self::Interval(Interval::parse(text, settings.semantics.is_postgres())?)
            }
            SqlType::TimeTz => {
                let context = settings.datetime_context();
                let (time, offset) =
                    datetime::parse_time_with_zone(text, &context, &settings.zone)?;
                Self::TimeTz(time, offset)
            }
            SqlType::Uuid => {
                Self::Uuid(parse_uuid(text, settings.semantics).ok_or_else(|| invalid(ty, text))?)
            }
            SqlType::Jsonb => Self::json(json::parse_under(text, settings.semantics)?),
            SqlType::Json => json::raw::check(text).map(|()| Self::JsonText(text.into()))?,
            SqlType::JsonPath => {
                let missing = || SqlError::unsupported("a jsonpath in this place");
                Self::text(settings.jsonpath_input.ok_or_else(missing)?(text)?)
            }
            SqlType::Inet | SqlType::Cidr => Self::Inet(Inet::parse(text, ty)?),
            SqlType::MacAddr | SqlType::MacAddr8 => {
                super::macaddr::parse(text, ty).ok_or_else(|| invalid(ty, text))?
            }
            SqlType::Bit | SqlType::Varbit => Self::Bits(bits::parse(text)?),
            SqlType::Oid
            | SqlType::Regclass
            | SqlType::Regproc
            | SqlType::Regprocedure
            | SqlType::Regtype
            | SqlType::Regnamespace => Self::Oid(parse_oid(ty, text, settings)?),
            SqlType::Enum(ty) => Self::Enum(ty.oid(), ty.key(text, settings.enums.as_deref())?),
            SqlType::Void => Self::Null,
            SqlType::Composite(_) => super::Record::decode_text(ty, text, settings)?.into(),
            SqlType::Record => {
                return Err(SqlError::unsupported("input of anonymous composite types"));
            }
            SqlType::Int2Vector | SqlType::OidVector => {
                let items: Vec<&str> = text.split_whitespace().collect();
                Self::decode_text(
                    ty.vector_as_array(),
                    &format!("{{{}}}", items.join(",")),
                    settings,
                )?
            }
            SqlType::Array(elem) => ArrayValue::decode_text(*elem, text, settings)?.into(),
        })
    }

    /// Returns the `"char"` with a byte. One that is not ASCII is held as an octal escape.
    pub fn char_of_byte(byte: u8) -> Self {
        match byte {
            0 => Self::text(""),
            1..0x80 => Self::text(char::from(byte).to_string()),
            _ => Self::text(format!("\\{byte:03o}")),
        }
    }
}

/// Returns the byte of a `"char"`, which is the first one of a text that is no octal escape.
pub(crate) fn char_byte(text: &str) -> u8 {
    match text.as_bytes() {
        [b'\\', a @ b'0'..=b'7', b @ b'0'..=b'7', c @ b'0'..=b'7'] => {
            (a - b'0') << 6 | (b - b'0') << 3 | (c - b'0')
        }
        bytes => bytes.first().copied().unwrap_or(0),
    }
}

fn parse_char(text: &str, semantics: Semantics) -> Datum {
    match text.chars().next() {
        Some(first) if !first.is_ascii() && !semantics.is_postgres() => {
            Datum::text(first.to_string())
        }
        _ => Datum::char_of_byte(char_byte(text)),
    }
}

/// Parses a UUID. PostgreSQL allows braces, and a hyphen after any group of four digits.
fn parse_uuid(text: &str, semantics: Semantics) -> Option<[u8; 16]> {
    if !semantics.is_postgres()
        && let Ok(uuid) = uuid::Uuid::try_parse(text.trim())
    {
        return Some(uuid.into_bytes());
    }
    let bare = text.strip_prefix('{').and_then(|it| it.strip_suffix('}')).unwrap_or(text);
    let is_grouped = bare.split('-').all(|it| !it.is_empty() && it.len() % 4 == 0);
    let digits = Some(bare.replace('-', "")).filter(|it| is_grouped && it.len() == 32)?;
    uuid::Uuid::try_parse(&digits).ok().map(uuid::Uuid::into_bytes)
}

/// Whether a type shows an OID as a name, and the invalid OID as `-`.
fn has_names(ty: SqlType) -> bool {
    use SqlType as T;
    matches!(ty, T::Regclass | T::Regproc | T::Regprocedure | T::Regtype | T::Regnamespace)
}

/// Parses a numeric OID, or resolves a name if `ty` is a `reg` type.
fn parse_oid(ty: SqlType, text: &str, settings: &FormatSettings) -> Result<u32> {
    let name = text.trim();
    if let Ok(oid) = name.parse::<u32>() {
        return Ok(oid);
    }
    if ty == SqlType::Oid && settings.semantics.is_postgres() {
        let number = parse_int(SqlType::Int8, text).map_err(|error| match error.code {
            SqlState::INVALID_TEXT => invalid(ty, text),
            _ => out_of_range(ty, text),
        })?;
        return i32::try_from(number).map(i32::cast_unsigned).map_err(|_| out_of_range(ty, text));
    }
    if name == "-" && has_names(ty) {
        return Ok(0);
    }
    let names = settings.names.as_deref();
    let (found, code, what) = match ty {
        SqlType::Regclass => {
            (names.and_then(|it| it.relation_oid(name)), SqlState::UNDEFINED_TABLE, "relation")
        }
        SqlType::Regproc => {
            (names.and_then(|it| it.function_oid(name)), SqlState::UNDEFINED_FUNCTION, "function")
        }
        SqlType::Regtype => {
            let early = names.and_then(|it| it.hiding_type_oid(name));
            let early = early.or_else(|| type_oid(name, names));
            (early.or_else(|| names?.type_oid(name)), SqlState::UNDEFINED_OBJECT, "type")
        }
        SqlType::Regprocedure => {
            (overload_oid(name, settings)?, SqlState::UNDEFINED_FUNCTION, "function")
        }
        SqlType::Regnamespace => {
            let found = names.map_or_else(|| schema_oid(name), |it| it.schema_oid(name));
            (found, SqlState::INVALID_SCHEMA_NAME, "schema")
        }
        _ => return Err(invalid(SqlType::Oid, text)),
    };
    found.ok_or_else(|| SqlError::new(code, format!("{what} \"{text}\" does not exist")))
}

/// Resolves the text form of a `regprocedure`, such as `lower(text)`.
fn overload_oid(text: &str, settings: &FormatSettings) -> Result<Option<u32>> {
    let expected =
        |side| SqlError::new(SqlState::INVALID_TEXT, format!("expected a {side} parenthesis"));
    let (name, list) = text.split_once('(').ok_or_else(|| expected("left"))?;
    let list = list.strip_suffix(')').ok_or_else(|| expected("right"))?;
    let types = list.split(',').filter(|_| !list.trim().is_empty());
    let types = types.map(|it| parse_oid(SqlType::Regtype, it, settings));
    let types = types.collect::<Result<Vec<u32>>>()?;
    Ok(settings.names.as_ref().and_then(|names| names.overload_oid(name, &types)))
}

/// The pseudo-types, which appear in function signatures but not in columns.
const PSEUDO_TYPES: [(u32, &str); 10] = [
    (2249, "record"),
    (2275, "cstring"),
    (2276, "any"),
    (2277, "anyarray"),
    (2279, "trigger"),
    (2281, "internal"),
    (2283, "anyelement"),
    (2776, "anynonarray"),
    (5077, "anycompatible"),
    (5078, "anycompatiblearray"),
];

/// Removes the modifiers from a type name such as `timestamp(3) with time zone`, and normalizes
/// its spaces. Returns `None` if they are not numbers.
fn without_modifiers(name: &str) -> Option<String> {
    let name = match name.split_once('(') {
        Some((head, rest)) => {
            let (list, tail) = rest.split_once(')')?;
            let numbers = list.split(',').map(|it| it.trim().parse::<i32>().ok());
            match (head.trim(), numbers.collect::<Option<Vec<_>>>()?.as_slice()) {
                ("float", [1..=24]) => format!("real {tail}"),
                _ => format!("{head} {tail}"),
            }
        }
        None => name.to_owned(),
    };
    Some(name.split_whitespace().collect::<Vec<_>>().join(" ").replace(" [", "["))
}

/// Resolves the name of a built-in type, by the dialect of `names`.
fn type_oid(name: &str, names: Option<&dyn RelationNames>) -> Option<u32> {
    let integer = names.map_or(SqlType::Int8, RelationNames::integer_type);
    let has_json = names.is_some_and(|it| it.json_type() == SqlType::Json);
    let name = without_modifiers(&name.to_ascii_lowercase())?;
    match name.as_str() {
        "int" | "integer" => return Some(integer.oid()),
        "int[]" | "integer[]" => return Some(integer.array_oid()),
        _ => {}
    }
    let name = ["pg_catalog.", "\"pg_catalog\"."]
        .iter()
        .find_map(|it| name.strip_prefix(it))
        .unwrap_or(&name);
    // Try the name with its quotes first, because `"char"` differs from `char`.
    let bare = name.replace('"', "");
    let ty = SqlType::from_name(name).or_else(|| SqlType::from_name(&bare));
    let ty = ty.map(|ty| if has_json { ty } else { ty.json_as_jsonb() });
    ty.map(SqlType::oid).or_else(|| PSEUDO_TYPES.iter().find(|it| it.1 == bare).map(|it| it.0))
}

/// Truncates a name to 63 bytes, at a character boundary.
fn truncate_name(text: &str) -> &str {
    let at = (0..=63).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
    if text.len() <= 63 { text } else { text.get(..at).unwrap_or(text) }
}

fn push_display(out: &mut String, value: &impl std::fmt::Display) {
    write!(out, "{value}").expect("writing to a string cannot fail");
}

/// Appends an object id, or the name that a `reg` type shows.
fn push_oid(out: &mut String, oid: u32, ty: SqlType, settings: &FormatSettings) {
    let names = settings.names.as_deref();
    let name = match ty {
        SqlType::Regproc => names.and_then(|it| it.function_name(oid)),
        SqlType::Regtype => SqlType::from_oid(oid)
            .map(SqlType::format_name)
            .or_else(|| PSEUDO_TYPES.iter().find(|it| it.0 == oid).map(|it| it.1.to_owned()))
            .or_else(|| names?.type_name(oid)),
        SqlType::Regprocedure => names.and_then(|it| {
            let (name, Some(types)) = (it.function_name(oid)?, it.argument_types(oid)) else {
                return it.function_name(oid);
            };
            let types = types.iter().map(|it| Datum::Oid(*it).to_text(SqlType::Regtype, settings));
            Some(format!("{name}({})", types.collect::<Vec<_>>().join(",")))
        }),
        SqlType::Regclass => names.and_then(|it| it.relation_name(oid)),
        SqlType::Regnamespace => {
            names.map_or_else(|| schema_name(oid).map(ToOwned::to_owned), |it| it.schema_name(oid))
        }
        _ => None,
    };
    match name {
        Some(name) => out.push_str(&name),
        None if oid == 0 && has_names(ty) => out.push('-'),
        None => push_int(out, i64::from(oid)),
    }
}

fn push_int(out: &mut String, value: i64) {
    push_display(out, &value);
}

/// Appends bytes as lower-case hex.
pub fn push_hex(out: &mut String, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for byte in bytes {
        for nibble in [byte >> 4, byte & 15] {
            out.push(DIGITS.get(usize::from(nibble)).copied().unwrap_or(b'0').into());
        }
    }
}

/// Appends bytes in the form of `bytea_output = escape`.
fn push_escaped(out: &mut String, bytes: &[u8]) {
    for byte in bytes {
        match byte {
            b'\\' => out.push_str("\\\\"),
            b' '..=b'~' => out.push(char::from(*byte)),
            _ => push_display(out, &format_args!("\\{byte:03o}")),
        }
    }
}

/// Reads one of the spellings of a boolean.
pub fn parse_bool(text: &str) -> Option<bool> {
    let lower = text.trim().to_ascii_lowercase();
    let is_prefix = |word: &str| !lower.is_empty() && word.starts_with(&lower);
    if is_prefix("true") || is_prefix("yes") || lower == "on" || lower == "1" {
        Some(true)
    } else if is_prefix("false")
        || is_prefix("no")
        || lower == "off"
        || lower == "of"
        || lower == "0"
    {
        Some(false)
    } else {
        None
    }
}

fn parse_int(ty: SqlType, text: &str) -> Result<i64> {
    let value = match text.trim().parse::<i64>() {
        Ok(value) => value,
        Err(error) => {
            return Err(match error.kind() {
                std::num::IntErrorKind::PosOverflow | std::num::IntErrorKind::NegOverflow => {
                    out_of_range(ty, text)
                }
                _ => invalid(ty, text),
            });
        }
    };
    crate::cast::check_int(value, ty).map_err(|_| out_of_range(ty, text))
}

fn parse_float(ty: SqlType, text: &str) -> Result<f64> {
    let trimmed = text.trim();
    let lower = trimmed.to_ascii_lowercase();
    let value = match lower.as_str() {
        "infinity" | "inf" | "+infinity" | "+inf" => return Ok(f64::INFINITY),
        "-infinity" | "-inf" => return Ok(f64::NEG_INFINITY),
        "nan" | "+nan" | "-nan" => return Ok(f64::NAN),
        _ if lower.contains(['n', 'i']) => return Err(invalid(ty, text)),
        _ if ty == SqlType::Float4 => trimmed.parse::<f32>().map_err(|_| invalid(ty, text))?.into(),
        _ => trimmed.parse::<f64>().map_err(|_| invalid(ty, text))?,
    };
    let all_zero = trimmed
        .split(['e', 'E'])
        .next()
        .is_some_and(|mantissa| !mantissa.bytes().any(|b| (b'1'..=b'9').contains(&b)));
    if value.is_infinite() || (value == 0.0 && !all_zero) {
        return Err(SqlError::new(
            SqlState::NUMERIC_OUT_OF_RANGE,
            format!("\"{text}\" is out of range for type {ty}"),
        ));
    }
    Ok(value)
}

/// Reads `\x` hex or the escape form of bytea.
fn parse_bytea(text: &str, semantics: Semantics) -> Result<Vec<u8>> {
    let upper = text.strip_prefix("\\X").filter(|_| !semantics.is_postgres());
    text.strip_prefix("\\x")
        .or(upper)
        .map_or_else(|| parse_escaped(text), |it| parse_hex(it, semantics))
}

/// Reads hexadecimal digits as bytes. PostgreSQL allows whitespace only between pairs.
pub fn parse_hex(hex: &str, semantics: Semantics) -> Result<Vec<u8>> {
    let state = match semantics {
        Semantics::Cockroach => SqlState::INVALID_TEXT,
        Semantics::Postgres => SqlState::INVALID_PARAMETER_VALUE,
    };
    let (mut bytes, mut high) = (Vec::with_capacity(hex.len() / 2), None);
    for c in hex.chars() {
        if c.is_ascii_whitespace() && (high.is_none() || !semantics.is_postgres()) {
            continue;
        }
        let digit = c
            .to_digit(16)
            .and_then(|it| u8::try_from(it).ok())
            .ok_or_else(|| SqlError::new(state, format!("invalid hexadecimal digit: \"{c}\"")))?;
        match high.take() {
            Some(high) => bytes.push(high << 4 | digit),
            None => high = Some(digit),
        }
    }
    match high {
        None => Ok(bytes),
        Some(_) => Err(SqlError::new(state, "invalid hexadecimal data: odd number of digits")),
    }
}

/// Reads the escape form of bytea.
pub fn parse_escaped(text: &str) -> Result<Vec<u8>> {
    let bad = || SqlError::new(SqlState::INVALID_TEXT, "invalid input syntax for type bytea");
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(b) = bytes.next() {
        if b != b'\\' {
            out.push(b);
            continue;
        }
        match bytes.next().ok_or_else(bad)? {
            b'\\' => out.push(b'\\'),
            a @ b'0'..=b'3' => {
                let mut octal = || match bytes.next() {
                    Some(d @ b'0'..=b'7') => Ok(d - b'0'),
                    _ => Err(bad()),
                };
                let (b, c) = (octal()?, octal()?);
                out.push((a - b'0') << 6 | b << 3 | c);
            }
            _ => return Err(bad()),
        }
    }
    Ok(out)
}

/// Formats a float with the shortest digits that round-trip, or with fewer if `extra` is below 1.
pub(crate) fn format_float(value: f64, single: bool, extra: i32) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    if value == 0.0 {
        return if value.is_sign_negative() { "-0" } else { "0" }.to_owned();
    }
    let base_digits = if single { 6 } else { 15 };
    #[expect(clippy::cast_possible_truncation, reason = "the value was rounded to f32 when read")]
    let scientific = if extra < 1 {
        let digits = usize::try_from((base_digits + extra).max(1)).unwrap_or(1);
        format!("{value:.*e}", digits - 1)
    } else if single {
        format!("{:e}", value as f32)
    } else {
        format!("{value:e}")
    };
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let mantissa = if mantissa.contains('.') {
        mantissa.trim_end_matches('0').trim_end_matches('.')
    } else {
        mantissa
    };
    // The rule of C's %g, which PostgreSQL follows.
    if !(-4..base_digits).contains(&exponent) {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{mantissa}e{sign}{:02}", exponent.abs());
    }
    let (sign, digits) = match mantissa.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", mantissa),
    };
    let digits: String = digits.chars().filter(|c| *c != '.').collect();
    if exponent < 0 {
        let zeros = "0".repeat(usize::try_from(-exponent - 1).unwrap_or(0));
        return format!("{sign}0.{zeros}{digits}");
    }
    let whole = usize::try_from(exponent + 1).unwrap_or(1);
    if digits.len() <= whole {
        return format!("{sign}{digits}{}", "0".repeat(whole - digits.len()));
    }
    let (whole, fraction) = digits.split_at(whole);
    format!("{sign}{whole}.{fraction}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct OneTable;

    impl crate::datum::RelationNames for OneTable {
        fn relation_oid(&self, name: &str) -> Option<u32> {
            (name == "t").then_some(104)
        }

        fn relation_name(&self, oid: u32) -> Option<String> {
            (oid == 104).then(|| "t".to_owned())
        }

        fn schema_oid(&self, _: &str) -> Option<u32> {
            None
        }

        fn schema_name(&self, _: u32) -> Option<String> {
            None
        }

        fn function_oid(&self, _: &str) -> Option<u32> {
            None
        }

        fn function_name(&self, _: u32) -> Option<String> {
            None
        }
    }

    #[test]
    fn a_regclass_is_a_name_where_one_is_known() {
        let settings = FormatSettings { names: Some(Arc::new(OneTable)), ..Default::default() };
        let read = |text| Datum::decode_text(SqlType::Regclass, text, &settings);
        assert_eq!(read("t"), Ok(Datum::Oid(104)));
        assert_eq!(read("u").unwrap_err().code, SqlState::UNDEFINED_TABLE);
        let shown = [104, 105, 0].map(|oid| Datum::Oid(oid).to_text(SqlType::Regclass, &settings));
        assert_eq!(shown, ["t", "105", "-"]);
        assert_eq!(read("-"), Ok(Datum::Oid(0)));
    }
}
