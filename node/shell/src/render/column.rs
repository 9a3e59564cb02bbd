//! The columns and cells of a result, which all formats share.

/// A value in the server's text format. `None` is NULL.
pub type Cell = Option<String>;

/// The text for NULL in all formats except JSON.
pub(super) const NULL: &str = "NULL";

/// The alignment of a column's cells in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Align {
    /// For text.
    #[default]
    Left,
    /// For numbers.
    Right,
    /// For short words, such as booleans in administrative tables.
    Center,
}

/// The class of a column's SQL type, as far as it affects rendering.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ValueKind {
    /// Integers and decimals.
    Number,
    /// `t` and `f`.
    Bool,
    /// JSON documents.
    Json,
    /// All other types.
    #[default]
    Text,
}

/// One column of a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// The name in the header.
    pub name: String,
    /// The alignment of the cells in a table.
    pub align: Align,
    /// The class of the column's type.
    pub kind: ValueKind,
}

impl Column {
    /// Creates a text column.
    #[must_use]
    pub fn text(name: &str) -> Self {
        Self { name: name.to_owned(), align: Align::Left, kind: ValueKind::Text }
    }

    /// Creates a numeric column.
    #[must_use]
    pub fn number(name: &str) -> Self {
        Self { name: name.to_owned(), align: Align::Right, kind: ValueKind::Number }
    }

    /// Overrides the column's alignment.
    #[must_use]
    pub fn aligned(self, align: Align) -> Self {
        Self { align, ..self }
    }

    /// Creates a column for the PostgreSQL type with this OID.
    #[must_use]
    pub fn of_type(name: &str, oid: u32) -> Self {
        let kind = match oid {
            20 | 21 | 23 | 26 | 700 | 701 | 1700 => ValueKind::Number,
            16 => ValueKind::Bool,
            114 | 3802 => ValueKind::Json,
            _ => ValueKind::Text,
        };
        let align = if kind == ValueKind::Number { Align::Right } else { Align::Left };
        Self { name: name.to_owned(), align, kind }
    }
}

pub(super) fn plural(count: u64) -> &'static str {
    if count == 1 { "" } else { "s" }
}
