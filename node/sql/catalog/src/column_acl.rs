//! Privileges on single columns, which add to those on their table.

use crdb_sqlfront::ast::GrantAction;
use crdb_value::Result;
use prost::Message;

use super::acl::{
    Acl, AclEntry, Held, INSERT, Mask, ObjectKind, REFERENCES, SELECT, UPDATE, change_entries,
    dependent_privileges_error, remove_unsupported,
};
use super::role::RoleId;

/// The privileges that exist for a column.
pub const OF_COLUMN: Mask = INSERT | SELECT | UPDATE | REFERENCES;

/// The grants on one column. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct ColumnAcl {
    /// The id of the column.
    #[prost(uint32, tag = "1")]
    pub(crate) column: u32,
    /// The entries, of which there is at least one.
    #[prost(message, repeated, tag = "2")]
    pub(crate) entries: Vec<AclEntry>,
}

impl Acl {
    /// Returns the entries of a column.
    pub fn column_entries(&self, column: u32) -> &[AclEntry] {
        self.columns.iter().find(|it| it.column == column).map_or(&[], |it| &it.entries)
    }

    /// Returns what the roles for which `is_own` holds were granted on a column or, with `None`, on
    /// any column.
    pub fn held_on_column(&self, column: Option<u32>, is_own: impl Fn(RoleId) -> bool) -> Held {
        let lists = self.columns.iter().filter(|it| column.is_none_or(|id| id == it.column));
        let entries = lists.flat_map(|it| &it.entries).filter(|it| is_own(it.grantee));
        entries.fold(Held::default(), |held, entry| held.union(entry.held))
    }

    /// Like [`Self::apply`], for a column.
    pub fn apply_to_column(
        &mut self,
        column: u32,
        roles: (&[RoleId], RoleId),
        action: GrantAction,
        mask: Mask,
    ) -> Result<()> {
        let mut entries = self.column_entries(column).to_vec();
        change_entries(&mut entries, roles, action, mask);
        self.columns.retain(|it| it.column != column);
        self.columns.push(ColumnAcl { column, entries });
        self.columns.sort_by_key(|it| it.column);
        self.check_column_grantors(action)
    }

    /// Removes the unsupported privileges on columns, and fails unless `action` may do so.
    pub(super) fn check_column_grantors(&mut self, action: GrantAction) -> Result<()> {
        let cascades = matches!(action, GrantAction::Revoke { cascade: true, .. });
        if self.prune_columns() && !cascades { Err(dependent_privileges_error()) } else { Ok(()) }
    }

    /// Removes the privileges on columns whose grantor has the grant option neither for the column
    /// nor for the table. Returns whether there were any.
    pub(super) fn prune_columns(&mut self) -> bool {
        if self.columns.is_empty() {
            return false;
        }
        let (of_table, owner) = (self.entries(ObjectKind::Table).into_owned(), self.owner());
        let mut has_removed = false;
        for ColumnAcl { entries, .. } in &mut self.columns {
            let mut all = [&of_table[..], entries].concat();
            has_removed |= remove_unsupported(&mut all, owner);
            *entries = all.split_off(of_table.len());
            entries.retain(|it| it.held.privileges != 0);
        }
        self.columns.retain(|it| !it.entries.is_empty());
        has_removed
    }
}
