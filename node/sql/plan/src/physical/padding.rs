//! The trailing spaces that comparisons and foreign keys with a `char(n)` column ignore.

use crdb_sql_expr::Expr;
use crdb_value::{Datum, Semantics, SqlType, TypeSpec};

/// The trailing spaces by which a column's stored values differ from the values that are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Padding {
    /// None: values are compared as they are stored.
    Exact,
    /// As many as fill this number of characters.
    Fixed(usize),
    /// Any number.
    Variable,
}

impl Padding {
    /// Returns the padding of a column on either side of a foreign key. As in PostgreSQL, both
    /// sides are compared in the `referenced` type.
    pub fn of(column: TypeSpec, referenced: SqlType) -> Self {
        match (column.ty, referenced) {
            (SqlType::Bpchar, _) => column.max_chars().map_or(Self::Variable, Self::Fixed),
            (_, SqlType::Bpchar) => Self::Variable,
            _ => Self::Exact,
        }
    }

    /// Converts a stored value to the one that is compared.
    pub fn strip(self, value: &Datum) -> Datum {
        match value {
            Datum::Text(text) if self != Self::Exact && text.ends_with(' ') => {
                Datum::text(text.trim_end_matches(' '))
            }
            _ => value.clone(),
        }
    }

    /// Returns the expression that applies [`Self::strip`] to `e`.
    pub(crate) fn stripped(self, e: Expr) -> Expr {
        if self == Self::Exact {
            return e;
        }
        let to = TypeSpec::plain(SqlType::Text);
        Expr::Cast {
            expr: Box::new(e),
            from: SqlType::Bpchar,
            to,
            explicit: false,
            semantics: Semantics::default(),
        }
    }

    /// Converts a compared value to the smallest stored one that can match it.
    pub fn pad(self, value: &Datum) -> Datum {
        let (Self::Fixed(width), Datum::Text(text)) = (self, value) else { return value.clone() };
        let spaces = " ".repeat(width.saturating_sub(text.chars().count()));
        Datum::text(format!("{text}{spaces}"))
    }
}

/// Whether `e` is a `char(n)` column without its padding.
pub(super) fn is_stripped(e: &Expr, column: &Expr) -> bool {
    matches!(e, Expr::Cast { expr, from: SqlType::Bpchar, to, .. }
        if **expr == *column && to.ty == SqlType::Text && to.typmod < 0)
}
