//! Conflicts between a new relation and a concurrent change of the default privileges.
//!
//! A revocation from all present and future tables misses a relation that is created while either
//! is uncommitted. So whichever of the two would commit last fails.

use std::collections::BTreeSet;

use super::acl::{Acl, DefaultGrant, ObjectKind};
use super::{CatalogData, DatabaseDesc, Descriptor, Object};

/// The published relations of a database at the time when a transaction changed the privileges of
/// all relations in it, or in one of its schemas.
#[derive(Debug)]
pub(super) struct ListedRelations {
    ids: BTreeSet<u64>,
    /// The published default privileges at that time.
    defaults: Vec<DefaultGrant>,
}

impl ListedRelations {
    pub(super) fn of(database: &DatabaseDesc, base: &CatalogData) -> Self {
        let id = |object| if let Object::Relation(id) = object { Some(id) } else { None };
        let ids = base.objects(database.id).filter_map(id).collect();
        Self { ids, defaults: database.access.default_grants.clone() }
    }

    /// Names a later relation of `base` that may have received other default privileges than
    /// `database` has now.
    pub(super) fn missed<'a>(
        &self,
        database: &DatabaseDesc,
        base: &'a CatalogData,
    ) -> Option<&'a str> {
        let (old, new) = (&self.defaults, &database.access.default_grants);
        if old == new {
            return None;
        }
        let changed = old.iter().chain(new).filter(|it| !(old.contains(it) && new.contains(it)));
        let is_later = |it: &Object| matches!(it, Object::Relation(id) if !self.ids.contains(id));
        let later = base.objects(database.id).filter(is_later).filter_map(|it| base.object(it));
        let missed = later.filter(|it| !base.is_temporary(it.schema)).find(|it| {
            // The relation may have had another owner or schema at its creation.
            changed.clone().any(|grant| {
                grant.on_sequences == (it.kind == ObjectKind::Sequence)
                    && (grant.applies_to((it.database, it.schema))
                        || it.acl.grants_to(grant.grantee))
            })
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
