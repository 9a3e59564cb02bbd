//! The formatting of keys in SHOW RANGES: in full, or relative to a table or an index.

use crdb_keys::layout;
use crdb_keys::pretty::Pretty;

/// Formats a key in full. The minimum key is shown as `/Min`.
pub fn pretty(key: &[u8]) -> String {
    if *key == *layout::KEY_MIN { "/Min".to_owned() } else { Pretty(key).to_string() }
}

/// Formats a key without its first `parts` after `/Table`: 1 omits the table, 2 also the index.
fn from_part(key: &[u8], parts: usize) -> String {
    let text = pretty(key);
    let Some(rest) = text.strip_prefix("/Table/") else { return text };
    let mut rest = rest;
    for _ in 0..parts {
        match rest.split_once('/') {
            Some((_, after)) => rest = after,
            None => return "…/".to_owned(),
        }
    }
    format!("…/{rest}")
}

/// The format in which range boundaries are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyFormat {
    /// Whole keys.
    Whole,
    /// Relative to a table.
    Table,
    /// Relative to a table, with names for the boundaries of its index.
    TableIndexes,
    /// Relative to an index.
    Index,
    /// For SHOW RANGE FOR ROW: relative to an index, with names for the boundaries of its table.
    Row,
}

/// The spans of the table and the index to which keys are shown as relative.
#[derive(Clone, Copy, Debug)]
pub struct Bounds<'a> {
    pub table: &'a crdb_keys::Span,
    pub index: &'a crdb_keys::Span,
}

/// Formats the start key of a range.
pub fn start(form: KeyFormat, key: &[u8], bounds: Bounds<'_>) -> String {
    let before = || format!("<before:{}>", pretty(key));
    let (table, index) = (&*bounds.table.start, &*bounds.index.start);
    match form {
        KeyFormat::Whole => pretty(key),
        KeyFormat::TableIndexes | KeyFormat::Index if key == index => "…/<IndexMin>".to_owned(),
        KeyFormat::Index if key == table => "…/TableMin".to_owned(),
        KeyFormat::Index if key < index => before(),
        KeyFormat::Table | KeyFormat::TableIndexes | KeyFormat::Row if key == table => {
            "…/<TableMin>".to_owned()
        }
        KeyFormat::Table | KeyFormat::TableIndexes | KeyFormat::Row if key < table => before(),
        KeyFormat::Table | KeyFormat::TableIndexes => from_part(key, 1),
        KeyFormat::Index | KeyFormat::Row => from_part(key, 2),
    }
}

/// Formats the exclusive end key of a range.
pub fn end(form: KeyFormat, key: &[u8], bounds: Bounds<'_>) -> String {
    let after = || format!("<after:{}>", pretty(key));
    let (table, index) = (&*bounds.table.end, &*bounds.index.end);
    match form {
        KeyFormat::Whole => pretty(key),
        KeyFormat::TableIndexes | KeyFormat::Index if key == index => "…/<IndexMax>".to_owned(),
        KeyFormat::Table | KeyFormat::TableIndexes | KeyFormat::Index | KeyFormat::Row
            if key == table =>
        {
            "…/<TableMax>".to_owned()
        }
        KeyFormat::Index if key > index => after(),
        KeyFormat::Table | KeyFormat::TableIndexes | KeyFormat::Row if key > table => after(),
        KeyFormat::Table | KeyFormat::TableIndexes => from_part(key, 1),
        KeyFormat::Index | KeyFormat::Row => from_part(key, 2),
    }
}

/// Formats a boundary of a table or an index.
pub fn object(form: KeyFormat, key: &[u8]) -> String {
    match form {
        KeyFormat::Whole => pretty(key),
        KeyFormat::Table | KeyFormat::TableIndexes => from_part(key, 1),
        KeyFormat::Index | KeyFormat::Row => from_part(key, 2),
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::encoding;
    use expect_test::expect;

    use super::*;

    #[test]
    fn boundaries_are_formatted_relative_to_the_table_or_index() {
        let (table, index) = (layout::table_span(104), layout::index_span(104, 2));
        let bounds = Bounds { table: &table, index: &index };
        let mut row = layout::index_prefix(104, 2);
        encoding::encode_bytes_asc(&mut row, b"x");
        let keys = [
            layout::KEY_MIN,
            layout::tables_span().start,
            table.start.clone(),
            index.start.clone(),
            row.into(),
            index.end.clone(),
            table.end.clone(),
            layout::KEY_MAX,
        ];
        let mut out = String::new();
        for form in [
            KeyFormat::Whole,
            KeyFormat::Table,
            KeyFormat::TableIndexes,
            KeyFormat::Index,
            KeyFormat::Row,
        ] {
            out.push_str(&format!("{form:?}\n"));
            for key in &keys {
                out.push_str(&format!(
                    "  {} | {} | {}\n",
                    start(form, key, bounds),
                    end(form, key, bounds),
                    object(form, key)
                ));
            }
        }
        expect![[r#"
            Whole
              /Min | /Min | /Min
              /Table | /Table | /Table
              /Table/104 | /Table/104 | /Table/104
              /Table/104/2 | /Table/104/2 | /Table/104/2
              /Table/104/2/"x" | /Table/104/2/"x" | /Table/104/2/"x"
              /Table/104/3 | /Table/104/3 | /Table/104/3
              /Table/105 | /Table/105 | /Table/105
              /Max | /Max | /Max
            Table
              <before:/Min> | /Min | /Min
              <before:/Table> | /Table | /Table
              …/<TableMin> | …/ | …/
              …/2 | …/2 | …/2
              …/2/"x" | …/2/"x" | …/2/"x"
              …/3 | …/3 | …/3
              …/ | …/<TableMax> | …/
              /Max | <after:/Max> | /Max
            TableIndexes
              <before:/Min> | /Min | /Min
              <before:/Table> | /Table | /Table
              …/<TableMin> | …/ | …/
              …/<IndexMin> | …/2 | …/2
              …/2/"x" | …/2/"x" | …/2/"x"
              …/3 | …/<IndexMax> | …/3
              …/ | …/<TableMax> | …/
              /Max | <after:/Max> | /Max
            Index
              <before:/Min> | /Min | /Min
              <before:/Table> | /Table | /Table
              …/TableMin | …/ | …/
              …/<IndexMin> | …/ | …/
              …/"x" | …/"x" | …/"x"
              …/ | …/<IndexMax> | …/
              …/ | …/<TableMax> | …/
              /Max | <after:/Max> | /Max
            Row
              <before:/Min> | /Min | /Min
              <before:/Table> | /Table | /Table
              …/<TableMin> | …/ | …/
              …/ | …/ | …/
              …/"x" | …/"x" | …/"x"
              …/ | …/ | …/
              …/ | …/<TableMax> | …/
              /Max | <after:/Max> | /Max
        "#]]
        .assert_eq(&out);
    }
}
