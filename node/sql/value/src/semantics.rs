//! The two sets of rules for values, where CockroachDB and PostgreSQL differ.

use crate::types::SqlType;

/// The rules for the order of values, their text forms and their casts.
///
/// The analyzer records them in each operation that depends on them, so that an expression means
/// the same in the sessions of all dialects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Semantics {
    /// CockroachDB's, which stored keys follow.
    #[default]
    Cockroach,
    /// PostgreSQL's.
    Postgres,
}

impl Semantics {
    /// Returns the semantics by which values of a type are ordered. Those are the default wherever
    /// the two agree, so that indexes serve both.
    #[must_use]
    pub fn for_order_of(self, ty: SqlType) -> Self {
        use SqlType::{Array, Composite, Float4, Float8, Jsonb, Numeric, Record};
        match ty {
            Float4 | Float8 | Numeric | Jsonb | Array(_) | Record | Composite(_) => self,
            _ => Self::default(),
        }
    }

    /// Whether these are PostgreSQL's.
    pub fn is_postgres(self) -> bool {
        self == Self::Postgres
    }
}
