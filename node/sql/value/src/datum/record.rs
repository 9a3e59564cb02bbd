//! Rows as values, and their text and binary forms.

use std::sync::Arc;

use super::array::converted;
use super::binary::{take, take_i32};
use super::{Datum, Fields, FormatSettings, Record};
use crate::cast::{apply_typmod, cast_to_spec};
use crate::error::{Result, SqlError, SqlState};
use crate::types::{SqlType, TypeSpec};

impl FormatSettings {
    /// Returns the fields of a composite type.
    pub fn composite_fields(&self, ty: SqlType) -> Result<Fields> {
        let fields = self.enums.as_ref().and_then(|it| it.composite_fields(ty.oid()));
        fields.ok_or_else(|| SqlError::unsupported(format!("input of type {ty} in this place")))
    }
}

/// Splits the text form of a row with `count` fields, or says what is wrong with it.
fn split(text: &str, count: usize) -> std::result::Result<Vec<Option<String>>, &'static str> {
    const ENDS_EARLY: &str = "Unexpected end of input.";
    let is_space = |c: char| c.is_ascii_whitespace() || c == '\x0b';
    let body = text.trim_start_matches(is_space).strip_prefix('(');
    let mut rest = body.ok_or("Missing left parenthesis.")?.chars().peekable();
    let mut fields = Vec::with_capacity(count);
    while fields.len() < count {
        if !fields.is_empty() && rest.next() != Some(',') {
            return Err("Too few columns.");
        }
        let (mut field, mut is_quoted) = (None::<String>, false);
        while is_quoted || !matches!(rest.peek(), Some(',' | ')')) {
            let field = field.get_or_insert_default();
            match rest.next().ok_or(ENDS_EARLY)? {
                '\\' => field.push(rest.next().ok_or(ENDS_EARLY)?),
                '"' if is_quoted && rest.next_if_eq(&'"').is_some() => field.push('"'),
                '"' => is_quoted = !is_quoted,
                other => field.push(other),
            }
        }
        fields.push(field);
    }
    if rest.next() != Some(')') {
        return Err("Too many columns.");
    }
    if rest.all(is_space) { Ok(fields) } else { Err("Junk after right parenthesis.") }
}

impl From<Record> for Datum {
    fn from(record: Record) -> Self {
        Self::Record(Arc::new(record))
    }
}

impl Record {
    /// Returns the names and types of the fields. Without a catalog, those of a stored value are
    /// only numbered.
    pub fn fields_in(&self, settings: &FormatSettings) -> Fields {
        if self.fields.len() == self.values.len() {
            return Arc::clone(&self.fields);
        }
        let known = settings.enums.as_ref().and_then(|it| it.composite_fields(self.composite));
        known.filter(|it| it.len() == self.values.len()).unwrap_or_else(|| {
            let numbered = |number| (format!("f{number}"), TypeSpec::plain(SqlType::Unknown));
            (1..=self.values.len()).map(numbered).collect()
        })
    }

    /// Reads the text form of a composite type. The caller checks the domains of the fields.
    pub(super) fn decode_text(ty: SqlType, text: &str, settings: &FormatSettings) -> Result<Self> {
        let fields = settings.composite_fields(ty)?;
        let texts = split(text, fields.len()).map_err(|why| {
            SqlError::new(SqlState::INVALID_TEXT, format!("malformed record literal: \"{text}\""))
                .with_detail(why)
        })?;
        let parts = Vec::from_iter(texts.iter().zip(fields.iter()));
        let values = converted(&parts, |(text, (_, spec))| {
            let text = text.as_deref().map_or(Datum::Null, Datum::text);
            cast_to_spec(&text, (SqlType::Unknown, *spec), false, settings)
        })?;
        Ok(Self { composite: ty.oid(), fields, values })
    }

    /// Like [`Self::decode_text`], for the binary form.
    pub(super) fn decode_binary(
        ty: SqlType,
        mut bytes: &[u8],
        settings: &FormatSettings,
    ) -> Result<Self> {
        let fields = settings.composite_fields(ty)?;
        let invalid = || SqlError::new(SqlState::INVALID_BINARY, "invalid binary form of a record");
        let mismatch = |message: String| SqlError::new(SqlState::DATATYPE_MISMATCH, message);
        let (count, expected) = (take_i32(&mut bytes).ok_or_else(invalid)?, fields.len());
        if usize::try_from(count) != Ok(expected) {
            return Err(mismatch(format!("wrong number of columns: {count}, expected {expected}")));
        }
        let values = converted(&fields, |(name, spec)| {
            let oid = take_i32(&mut bytes).ok_or_else(invalid)?.cast_unsigned();
            let (expected, _) = spec.declared();
            if oid != expected && oid != spec.ty.oid() {
                return Err(mismatch(format!(
                    "binary data has type {oid} instead of expected {expected} in column \"{name}\""
                )));
            }
            let size = take_i32(&mut bytes).filter(|it| *it >= -1).ok_or_else(invalid)?;
            let Ok(size) = usize::try_from(size) else { return Ok(Datum::Null) };
            let field = take(&mut bytes, size).ok_or_else(invalid)?;
            apply_typmod(Datum::decode_binary(spec.ty, field, settings)?, *spec, false)
        })?;
        bytes.is_empty().then_some(Self { composite: ty.oid(), fields, values }).ok_or_else(invalid)
    }

    /// Appends the text form, such as `(1,"a b",)`. NULL is an empty field.
    pub(super) fn encode_text(&self, settings: &FormatSettings, out: &mut String) {
        out.push('(');
        for (at, ((_, spec), value)) in
            self.fields_in(settings).iter().zip(&self.values).enumerate()
        {
            if at > 0 {
                out.push(',');
            }
            let text = value.to_text(spec.ty, settings);
            let special = |c: char| "\"\\(),".contains(c) || c.is_ascii_whitespace();
            if text.contains(special) || text.is_empty() && !value.is_null() {
                out.extend(["\"", &text.replace('\\', "\\\\").replace('"', "\"\""), "\""]);
            } else {
                out.push_str(&text);
            }
        }
        out.push(')');
    }

    pub(super) fn encode_binary(&self, settings: &FormatSettings, out: &mut Vec<u8>) {
        out.extend(i32::try_from(self.values.len()).unwrap_or(i32::MAX).to_be_bytes());
        for ((_, spec), value) in self.fields_in(settings).iter().zip(&self.values) {
            let oid = if spec.is_array_of_domain() { spec.ty.oid() } else { spec.declared().0 };
            out.extend(oid.to_be_bytes());
            value.encode_member(spec.ty, settings, out);
        }
    }

    /// Returns the nesting depth of records and arrays. Each level doubles the quotes in the text
    /// form.
    pub fn depth(&self) -> usize {
        fn depth(value: &Datum) -> usize {
            match value {
                Datum::Record(record) => record.depth(),
                Datum::Array(array) => 1 + array.items.iter().map(depth).max().unwrap_or(0),
                _ => 0,
            }
        }
        1 + self.values.iter().map(depth).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::enums::EnumCatalog;

    #[derive(Debug)]
    struct Pair;

    impl EnumCatalog for Pair {
        fn enum_key(&self, _: u32, _: &str) -> Option<&[u8]> {
            None
        }

        fn enum_label(&self, _: u32, _: &[u8]) -> Option<&str> {
            None
        }

        fn composite_fields(&self, _: u32) -> Option<Fields> {
            let field = |name: &str, ty| (name.to_owned(), TypeSpec::plain(ty));
            Some([field("n", SqlType::Int4), field("s", SqlType::Text)].into())
        }
    }

    #[test]
    fn a_composite_value_survives_both_forms_and_no_prefix_of_them_is_accepted() {
        let settings = FormatSettings { enums: Some(Arc::new(Pair)), ..Default::default() };
        let ty = SqlType::of_composite(30_000, Some("pair"));
        for text in ["(1,a)", "(,)", "(,\"\")", r#"(-2,"a ""b"" \\ (,)")"#] {
            let record = Record::decode_text(ty, text, &settings).unwrap();
            let mut bytes = Vec::new();
            record.encode_binary(&settings, &mut bytes);
            let again = Datum::decode_binary(ty, &bytes, &settings).unwrap();
            assert_eq!(again.to_text(ty, &settings), text);
            for end in 0..bytes.len() {
                assert!(Record::decode_binary(ty, &bytes[..end], &settings).is_err());
            }
            for end in 0..text.len() {
                assert!(Record::decode_text(ty, text.get(..end).unwrap(), &settings).is_err());
            }
        }
    }
}
