//! The checks that refuse expressions which could run, because PostgreSQL refuses them.

use crdb_value::{Result, SqlError, SqlType, TypeSpec};

use super::Analyzer;
use super::raw::{Raw, Typed};
use super::types::undetermined_error;
use crate::physical::Column;

impl Analyzer<'_> {
    /// Fails for a parameter without a type, in a place that takes any type.
    pub(super) fn check_determined(&self, operand: &Typed) -> Result<()> {
        match operand.expr {
            Raw::Param(index)
                if operand.ty() == SqlType::Unknown
                    && self.params.get(index) == Some(&None)
                    && self.dialect.rules().has_postgres_restrictions =>
            {
                Err(undetermined_error(index))
            }
            _ => Ok(()),
        }
    }

    /// Fails for records with a field that has no order. PostgreSQL fails only once a comparison
    /// gets as far as that field.
    pub(super) fn check_fields_comparable(&self, spec: TypeSpec) -> Result<()> {
        let mut pending = vec![spec];
        // A record type refers only to earlier ones, but may do so many times.
        let mut seen = std::collections::HashSet::new();
        while let Some(record) = pending.pop() {
            let record = match record.ty.element() {
                ty @ SqlType::Composite(_) => TypeSpec::plain(ty),
                _ => record,
            };
            let is_new = record.ty.is_row() && seen.insert(record);
            let Some(fields) = is_new.then(|| self.row_fields(record).ok()).flatten() else {
                continue;
            };
            if let Some((_, field)) = fields.iter().find(|(_, it)| !it.ty.has_order()) {
                let feature = format!("comparing records with a field of type {}", field.ty);
                return Err(SqlError::unsupported(feature).with_hint("Cast it to jsonb or text."));
            }
            pending.extend(fields.iter().map(|(_, it)| *it));
        }
        Ok(())
    }

    /// Applies [`Self::check_fields_comparable`] to output columns.
    pub(super) fn check_columns_comparable<'c>(
        &self,
        columns: impl IntoIterator<Item = &'c Column>,
    ) -> Result<()> {
        let mut specs = columns.into_iter().map(|it| TypeSpec::new(it.ty, it.typmod));
        specs.try_for_each(|spec| self.check_fields_comparable(spec))
    }
}
