//! The combined collation of the operands of an expression.

use crdb_sql_catalog::collation::is_collatable;
use crdb_value::SqlType;

use super::raw::Typed;
use crate::physical::Derivation;

fn is_record(ty: SqlType) -> bool {
    ty.element() == SqlType::Record
}

/// The collations of the operands of an expression.
#[derive(Clone, Copy, Debug)]
pub(super) struct Operands {
    /// The combined collation of the strings, if there are any.
    strings: Option<Derivation>,
    /// Whether any operand, even a record, involves a language.
    pub(super) has_language: bool,
    /// Whether one has no type yet, and so would get the collation "C" as a `name`.
    has_untyped: bool,
}

impl Operands {
    pub(super) const NONE: Self = Self { strings: None, has_language: false, has_untyped: false };

    pub(super) fn of<'t>(operands: impl IntoIterator<Item = &'t Typed>) -> Self {
        operands.into_iter().fold(Self::NONE, |all, it| all.and(it.ty(), it.collation))
    }

    pub(super) fn and(self, ty: SqlType, collation: Derivation) -> Self {
        let collation = match collation {
            Derivation::Default if ty.element() == SqlType::Name => Derivation::FromName,
            Derivation::DefaultOfName => Derivation::Default,
            other => other,
        };
        let merged = self.strings.map_or(collation, |it| it.merge(collation));
        Self {
            strings: if is_collatable(ty) { Some(merged) } else { self.strings },
            has_language: self.has_language || collation.has_language(),
            has_untyped: self.has_untyped || ty == SqlType::Unknown,
        }
    }

    /// Whether there are strings, all with a type and the default collation.
    fn are_default_strings(self) -> bool {
        self.strings == Some(Derivation::Default) && !self.has_untyped
    }

    pub(super) fn strings(self) -> Derivation {
        self.strings.unwrap_or_default()
    }

    /// Returns the collation of an operation on values of type `ty`.
    pub(super) fn input(self, ty: SqlType) -> Derivation {
        match ty {
            _ if ty.element() == SqlType::Name && self.are_default_strings() => {
                Derivation::DefaultOfName
            }
            _ if is_collatable(ty) => self.strings(),
            _ if is_record(ty) && self.has_language => Derivation::Untracked,
            _ => Derivation::Default,
        }
    }
}
