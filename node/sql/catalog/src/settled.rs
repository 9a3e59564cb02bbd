//! A table as statements see it, without the unfinished part of a schema change.

use super::alteration::Alteration;
use super::elements::{IndexState, Validity};
use super::{DescState, TableDesc};

impl Validity {
    /// Returns the validity without a job, or `None` if the job is adding the constraint.
    fn settled(self) -> Option<Self> {
        match self {
            Self::Adding => None,
            Self::Validating => Some(Self::NotValid),
            Self::Valid | Self::NotValid => Some(self),
        }
    }
}

impl TableDesc {
    /// Returns the table with its job reverted if the change has not taken effect, and completed
    /// otherwise. Neither needs a change to the keys of the indexes that remain.
    pub fn settled(&self) -> Self {
        let mut table = Self { state: DescState::Public, rewriting: None, ..self.clone() };
        let elements = &mut table.elements;
        let pending = elements.alteration.take().filter(|it| it.is_pending());
        let added_keys = pending.as_deref().map_or(&[][..], |it: &Alteration| &it.added_keys);
        let replaced_key = elements.rewrite.take().and_then(|it| it.dropped_column);
        (elements.job, elements.restarts_sequences) = (None, false);
        elements.indexes.retain(|it| it.state() == IndexState::Public);
        elements.checks.retain_mut(|it| {
            it.validity().settled().map(|validity| it.set_validity(validity)).is_some()
        });
        elements.foreign_keys.retain_mut(|it| {
            !added_keys.contains(&it.oid)
                && it.validity().settled().map(|validity| it.set_validity(validity)).is_some()
        });
        for (at, column) in self.columns.iter().enumerate().rev() {
            let is_replaced = replaced_key == Some(column.id) && !self.is_key_column(at);
            if column.is_public() && !is_replaced {
                continue;
            }
            table.remove_column(at);
            // Rows may hold values under the id, so no later column may get it.
            if pending.is_some() || is_replaced || table.next_column_id() <= column.id {
                table.elements.dropped_columns.push(column.id);
            }
        }
        table
    }
}
