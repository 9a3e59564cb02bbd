//! The functions that depend on Unicode's tables: case, normal forms and escapes.

use crdb_value::{Datum, Result, SqlError, SqlType as S};
use unicode_normalization::UnicodeNormalization as _;

use super::builtin::t::TEXT;
use super::builtin::{Builtin, Origin, invalid, str_at, text};
use crate::EvalCtx;

/// Returns Unicode's simple upper case of a character, which never changes the length of a text.
fn upper(c: char) -> char {
    let mut full = c.to_uppercase();
    let shifted = |by| char::from_u32(u32::from(c) + by).unwrap_or(c);
    match (full.next(), full.next(), c) {
        (Some(only), None, _) => only,
        // The full mapping of these Greek letters writes their iota out.
        (.., 'ᾀ'..='ᾇ' | 'ᾐ'..='ᾗ' | 'ᾠ'..='ᾧ') => shifted(8),
        (.., 'ᾳ' | 'ῃ' | 'ῳ') => shifted(9),
        _ => c,
    }
}

/// Returns Unicode's simple lower case of a character.
pub(super) fn lower(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

fn mapped(source: &str, ascii: fn(&str) -> String, each: fn(char) -> char) -> Result<Datum> {
    text(if source.is_ascii() { ascii(source) } else { source.chars().map(each).collect() })
}

/// Capitalizes each word. `push` appends a character in upper case, or else in lower case.
fn initcap(source: &str, push: fn(&mut String, char, bool)) -> Result<Datum> {
    let (mut out, mut is_inside) = (String::with_capacity(source.len()), false);
    for c in source.chars() {
        push(&mut out, c, !is_inside);
        is_inside = c.is_alphanumeric();
    }
    text(out)
}

fn normalized(args: &[Datum]) -> Result<String> {
    let source = str_at(args, 0);
    Ok(match str_at(args, 1).to_ascii_uppercase().as_str() {
        "NFC" => source.nfc().collect(),
        "NFD" => source.nfd().collect(),
        "NFKC" => source.nfkc().collect(),
        "NFKD" => source.nfkd().collect(),
        _ => return Err(invalid(format!("invalid normalization form: {}", str_at(args, 1)))),
    })
}

/// Reads the escape that follows a backslash. Returns its code point and the rest of the text.
fn escape(text: &str) -> Result<(u32, &str)> {
    let forms = [("u", 4), ("+", 6), ("U", 8), ("", 4)];
    let found = forms.into_iter().find_map(|(prefix, length)| {
        let (digits, rest) = text.strip_prefix(prefix)?.split_at_checked(length)?;
        u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+')).zip(Some(rest))
    });
    let (code, rest) = found.ok_or_else(|| {
        SqlError::syntax("invalid Unicode escape")
            .with_hint(r"Unicode escapes must be \XXXX, \+XXXXXX, \uXXXX, or \UXXXXXXXX.")
    })?;
    match code {
        1..=0x10_ffff => Ok((code, rest)),
        _ => Err(invalid(format!("invalid Unicode code point: {code:04X}"))),
    }
}

fn unistr(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (mut rest, mut out) = (str_at(args, 0), String::new());
    let unpaired = || SqlError::syntax("invalid Unicode surrogate pair");
    while let Some((plain, escaped)) = rest.split_once('\\') {
        out.push_str(plain);
        let mut code = u32::from('\\');
        (code, rest) =
            escaped.strip_prefix('\\').map_or_else(|| escape(escaped), |it| Ok((code, it)))?;
        if let high @ 0xd800..0xdc00 = code {
            let (low @ 0xdc00..0xe000, after) =
                escape(rest.strip_prefix('\\').ok_or_else(unpaired)?)?
            else {
                return Err(unpaired());
            };
            (code, rest) = (0x1_0000 + ((high - 0xd800) << 10) + (low - 0xdc00), after);
        }
        out.push(char::from_u32(code).ok_or_else(unpaired)?);
    }
    text(out + rest)
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("upper", &[TEXT], S::Text, |_, a| text(str_at(a, 0).to_uppercase()))
        .origin(Origin::Superseded),
    Builtin::new("upper", &[TEXT], S::Text, |_, a| {
        mapped(str_at(a, 0), str::to_ascii_uppercase, upper)
    })
    .origin(Origin::Corrected),
    // Many stored indexes call this one, and a query has to call the same to use them.
    Builtin::new("lower", &[TEXT], S::Text, |_, a| text(str_at(a, 0).to_lowercase()))
        .origin(Origin::Cockroach),
    Builtin::added("lower", &[TEXT], S::Text, |_, a| {
        mapped(str_at(a, 0), str::to_ascii_lowercase, lower)
    }),
    Builtin::new("initcap", &[TEXT], S::Text, |_, a| {
        initcap(str_at(a, 0), |out, c, is_upper| match is_upper {
            true => out.extend(c.to_uppercase()),
            false => out.extend(c.to_lowercase()),
        })
    })
    .origin(Origin::Superseded),
    Builtin::new("initcap", &[TEXT], S::Text, |_, a| {
        initcap(str_at(a, 0), |out, c, is_upper| {
            out.push(if is_upper { upper(c) } else { lower(c) })
        })
    })
    .origin(Origin::Corrected),
    Builtin::added("normalize", &[TEXT; 2], S::Text, |_, a| text(normalized(a)?))
        .named(&[], &["NFC"]),
    Builtin::added("is_normalized", &[TEXT; 2], S::Bool, |_, a| {
        Ok(Datum::Bool(normalized(a)? == str_at(a, 0)))
    })
    .named(&[], &["NFC"]),
    Builtin::added("unistr", &[TEXT], S::Text, unistr),
];
