//! The policies of a table.

use super::policy::{Policy, RowSecurity};
use super::{TableDesc, ViewDesc};

impl Policy {
    /// Returns its name and table, as messages about dependencies have them.
    pub fn described(&self, table: &TableDesc) -> String {
        format!("policy {} on {}", self.name, table.described())
    }
}

impl TableDesc {
    pub fn policies(&self) -> &[Policy] {
        self.elements.row_security.as_ref().map_or(&[], |it| &it.policies)
    }

    /// Whether row-level security is enabled.
    pub fn has_row_security(&self) -> bool {
        self.elements.row_security.as_ref().is_some_and(|it| it.is_enabled)
    }

    /// Whether row-level security also applies to the owner.
    pub fn forces_row_security(&self) -> bool {
        self.elements.row_security.as_ref().is_some_and(|it| it.is_forced)
    }

    /// Edits the row-level security, and stores none if nothing is left of it.
    pub fn edit_row_security(&mut self, edit: impl FnOnce(&mut RowSecurity)) {
        let stored = &mut self.elements.row_security;
        let security = stored.get_or_insert_default();
        edit(security);
        security.policies.sort_by(|a, b| a.name.cmp(&b.name));
        stored.take_if(|it| *it == RowSecurity::default());
    }

    /// Lists the ids of the relations and types that its query or its policies name.
    pub fn used_objects(&self) -> impl Iterator<Item = u64> {
        let policies = self.policies().iter().flat_map(Policy::used_objects);
        self.query().into_iter().flat_map(ViewDesc::used_objects).chain(policies)
    }
}
