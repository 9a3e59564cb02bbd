//! Conflicts between a new relation and a concurrent change of the default privileges.
//!
//! A revocation from all present and future tables misses a relation that is created while either
//! is uncommitted. So whichever of the two would commit last fails.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::acl::{Acl, ObjectKind};
use super::{CatalogData, DatabaseDesc, Descriptor, Object};

/// The ids of the published relations when a transaction changed the privileges of all relations
/// in a schema or database.
#[derive(Clone, Debug)]
pub(super) struct ListedRelations(Arc<BTreeSet<u64>>);

impl ListedRelations {
    pub(super) fn of(base: &CatalogData) -> Self {
        Self(Arc::new(base.descriptors().filter(|it| it.is_relation()).map(|it| it.id()).collect()))
    }

    /// Names a later relation of `base` that the unpublished default privileges of `own` affect.
    pub(super) fn missed<'a>(&self, own: &DatabaseDesc, base: &'a CatalogData) -> Option<&'a str> {
        let (new, old) = (&own.access, &base.database_by_id(own.id)?.access);
        if new.default_grants == old.default_grants {
            return None;
        }
        let is_later = |it: &Object| matches!(it, Object::Relation(id) if !self.0.contains(id));
        let later = base.objects(own.id).filter(is_later).filter_map(|it| base.object(it));
        let missed = later.filter(|it| !base.is_temporary(it.schema)).find(|it| {
            let [new_acl, old_acl] =
                [new, old].map(|by| by.new_acl((own.id, it.schema), it.kind, it.acl.owner()));
            // The relation may have had another owner or schema at its creation.
            let mut changed =
                old.default_grants.iter().filter(|it| !new.default_grants.contains(it));
            new_acl != old_acl || changed.any(|grant| it.acl.grants_to(grant.grantee))
        });
        missed.map(|it| it.name)
    }
}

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
