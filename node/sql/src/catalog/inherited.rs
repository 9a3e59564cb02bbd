//! The default privileges of a relation that is not committed yet.
//!
//! A revocation from all present and future tables cannot see such a relation, so the transaction
//! that creates it must not commit.

use super::acl::{Acl, ObjectKind};
use super::{CatalogData, Descriptor};

/// The grants that the default privileges gave a relation at its creation.
#[derive(Clone, Debug)]
pub(super) struct InheritedGrants {
    database: u64,
    schema: u64,
    kind: ObjectKind,
    acl: Acl,
}

impl InheritedGrants {
    /// Returns the grants that `base` gives a new table, view or sequence, if there are any.
    pub(super) fn of(new: &Descriptor, base: &CatalogData) -> Option<Self> {
        let (database, schema, kind, owner) = match new {
            Descriptor::Table(it) => (it.database, it.schema, ObjectKind::Table, it.acl.owner()),
            Descriptor::Sequence(it) => {
                (it.database, it.schema(), ObjectKind::Sequence, it.acl().owner())
            }
            _ => return None,
        };
        let acl = base.database_by_id(database)?.access.new_acl((database, schema), kind, owner);
        acl.explicit_entries().is_some().then_some(Self { database, schema, kind, acl })
    }

    /// Whether the default privileges of `base` lack one of the grants.
    pub(super) fn were_revoked(&self, base: &CatalogData) -> bool {
        base.database_by_id(self.database).is_some_and(|database| {
            let current =
                database.access.new_acl((self.database, self.schema), self.kind, self.acl.owner());
            self.acl.granted_entries().any(|entry| {
                let held = current.held(self.kind, |role| role == entry.grantee);
                held.union(entry.held) != held
            })
        })
    }
}
