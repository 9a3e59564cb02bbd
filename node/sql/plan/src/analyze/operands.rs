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
    /// Whether one is a `name`, whose type has the collation "C".
    pub(super) has_name: bool,
}

impl Operands {
    pub(super) const NONE: Self = Self { strings: None, has_language: false, has_name: false };

    pub(super) fn of<'t>(operands: impl IntoIterator<Item = &'t Typed>) -> Self {
        operands.into_iter().fold(Self::NONE, |all, it| all.and(it.ty(), it.collation))
    }

    pub(super) fn and(self, ty: SqlType, collation: Derivation) -> Self {
        if collation == Derivation::DefaultOfName {
            return self.and(SqlType::Text, Derivation::Default);
        }
        let merged = self.strings.map_or(collation, |it| it.merge(collation));
        Self {
            strings: if is_collatable(ty) { Some(merged) } else { self.strings },
            has_language: self.has_language || collation.has_language(),
            has_name: self.has_name || ty == SqlType::Name,
        }
    }

    /// Whether there are strings, all with the default collation.
    pub(super) fn are_default_strings(self) -> bool {
        self.strings == Some(Derivation::Default) && !self.has_name
    }

    pub(super) fn strings(self) -> Derivation {
        self.strings.unwrap_or_default()
    }

    /// Returns the collation of an operation on values of type `ty`.
    pub(super) fn input(self, ty: SqlType) -> Derivation {
        match ty {
            _ if is_collatable(ty) => self.strings(),
            _ if is_record(ty) && self.has_language => Derivation::Untracked,
            _ => Derivation::Default,
        }
    }
}
