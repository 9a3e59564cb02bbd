//! The `csv` and `tsv` formats.

use super::column::{Cell, Column, NULL};

pub(super) fn header(columns: &[Column], separator: char) -> String {
    line(columns.iter().map(|column| Some(column.name.as_str())), separator)
}

pub(super) fn row(cells: &[Cell], separator: char) -> String {
    line(cells.iter().map(|cell| cell.as_deref()), separator)
}

fn line<'a>(fields: impl Iterator<Item = Option<&'a str>>, separator: char) -> String {
    let mut text = String::new();
    for (index, field) in fields.enumerate() {
        if index > 0 {
            text.push(separator);
        }
        // Quotes distinguish the string "NULL" from a NULL.
        let spells_null = field == Some(NULL);
        let field = field.unwrap_or(NULL);
        if spells_null || field.contains([separator, '"', '\n', '\r']) {
            text.push('"');
            text.push_str(&field.replace('"', "\"\""));
            text.push('"');
        } else {
            text.push_str(field);
        }
    }
    text.push('\n');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_differs_from_the_string_null() {
        assert_eq!(line([None, Some("NULL"), Some("")].into_iter(), ','), "NULL,\"NULL\",\n");
    }
}
