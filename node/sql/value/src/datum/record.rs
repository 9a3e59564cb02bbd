//! Rows as values, and their text and binary forms.

use super::{Datum, FormatSettings, Record};

impl Record {
    /// Appends the text form, such as `(1,"a b",)`. NULL is an empty field.
    pub(super) fn encode_text(&self, settings: &FormatSettings, out: &mut String) {
        out.push('(');
        for (at, ((_, spec), value)) in self.fields.iter().zip(&self.values).enumerate() {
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
        for ((_, spec), value) in self.fields.iter().zip(&self.values) {
            out.extend(spec.ty.oid().to_be_bytes());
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
