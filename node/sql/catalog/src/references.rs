//! The properties that descriptors of all kinds have: ids, names and references to each other.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::{Acl, DescState, Descriptor};

/// The set in which a name is unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NameScope {
    Databases,
    Roles,
    /// The schemas of a database.
    Schemas(u64),
    /// The relations of a schema.
    Relations(u64),
    /// The types of a schema.
    Types(u64),
}

fn roles_of(acl: &Acl) -> impl Iterator<Item = u64> {
    acl.granted_entries().flat_map(|it| [it.grantee, it.grantor]).chain([acl.owner()])
}

impl Descriptor {
    pub fn id(&self) -> u64 {
        match self {
            Self::Database(it) => it.id,
            Self::Table(it) => it.id,
            Self::Sequence(it) => it.id,
            Self::Schema(it) => it.id,
            Self::Type(it) => it.id,
            Self::Role(it) => it.id,
            Self::Lock(it) => it.id,
            Self::Reservation(it) => it.id,
        }
    }

    pub(super) fn name(&self) -> Option<(NameScope, &str)> {
        Some(match self {
            Self::Database(it) => (NameScope::Databases, &it.name),
            Self::Schema(it) => (NameScope::Schemas(it.database), &it.name),
            Self::Table(it) => (NameScope::Relations(it.schema), &it.name),
            Self::Sequence(it) => (NameScope::Relations(it.schema()), &it.name),
            Self::Type(it) => (NameScope::Types(it.schema), &it.name),
            Self::Role(it) => (NameScope::Roles, &it.name),
            Self::Lock(_) | Self::Reservation(_) => return None,
        })
    }

    pub fn is_dropping(&self) -> bool {
        match self {
            Self::Database(it) => it.state == DescState::Dropping,
            Self::Table(it) => it.state == DescState::Dropping,
            Self::Sequence(_)
            | Self::Schema(_)
            | Self::Type(_)
            | Self::Role(_)
            | Self::Lock(_)
            | Self::Reservation(_) => false,
        }
    }

    /// Whether statements pin the object when they use it.
    pub(super) fn is_relation(&self) -> bool {
        matches!(self, Self::Table(_) | Self::Sequence(_))
    }

    /// Returns the roles that own the object, or that its grants and memberships name.
    pub fn roles(&self) -> BTreeSet<u64> {
        match self {
            Self::Database(it) => {
                let defaults =
                    it.access.default_grants.iter().flat_map(|it| [it.creator, it.grantee]);
                let lists = [&it.access.database, &it.access.schema];
                lists.into_iter().flat_map(roles_of).chain(defaults).collect()
            }
            Self::Table(it) => {
                let of_policies = it.policies().iter().flat_map(|it| it.roles.iter().copied());
                roles_of(&it.acl).chain(of_policies).collect()
            }
            Self::Sequence(it) => roles_of(it.acl()).collect(),
            Self::Schema(it) => roles_of(&it.acl).collect(),
            Self::Type(it) => roles_of(&it.acl).collect(),
            Self::Role(it) => it.member_of.keys().copied().collect(),
            Self::Lock(_) | Self::Reservation(_) => BTreeSet::new(),
        }
    }

    /// Returns the ids of the objects that must exist for as long as this one does.
    pub fn references(&self) -> BTreeSet<u64> {
        let mut ids = self.roles();
        match self {
            Self::Table(it) => {
                ids.extend([it.database, it.schema]);
                ids.extend(it.elements.foreign_keys.iter().map(|key| key.parent));
                ids.extend(it.partition_of().map(|of| of.table));
                ids.extend(it.columns.iter().flat_map(|column| &column.sequences));
                let target = it.elements.pending_alteration().and_then(|work| work.target().ok());
                let columns = it.columns.iter().chain(target.iter().flat_map(|it| &it.columns));
                ids.extend(columns.flat_map(|column| column.spec.user_types()).map(u64::from));
                ids.extend(it.used_objects());
            }
            Self::Sequence(it) => {
                ids.extend([it.database, it.schema()]);
                ids.extend(it.owner.map(|owner| owner.table));
            }
            Self::Schema(it) => ids.extend([it.database]),
            Self::Type(it) => ids.extend(it.used_types().chain([it.database, it.schema])),
            Self::Database(_) | Self::Role(_) | Self::Lock(_) | Self::Reservation(_) => {}
        }
        ids.remove(&self.id());
        ids
    }

    /// Returns the catalog version of the last change that matters to running transactions.
    pub(super) fn modified(&self) -> u64 {
        match self {
            Self::Database(it) => it.modified,
            Self::Table(it) => it.modified,
            Self::Sequence(it) => it.modified,
            Self::Schema(_)
            | Self::Type(_)
            | Self::Role(_)
            | Self::Lock(_)
            | Self::Reservation(_) => 0,
        }
    }

    pub fn set_modified(&mut self, version: u64) {
        match self {
            Self::Database(it) => Arc::make_mut(it).modified = version,
            Self::Table(it) => Arc::make_mut(it).modified = version,
            Self::Sequence(it) => Arc::make_mut(it).modified = version,
            Self::Schema(_)
            | Self::Type(_)
            | Self::Role(_)
            | Self::Lock(_)
            | Self::Reservation(_) => {}
        }
    }

    pub fn encode(&self) -> Bytes {
        match self {
            Self::Database(it) => it.encode(),
            Self::Table(it) => it.encode(),
            Self::Sequence(it) => it.encode_descriptor(),
            Self::Schema(it) => it.encode_descriptor(),
            Self::Type(it) => it.encode_descriptor(),
            Self::Role(it) => it.encode_descriptor(),
            Self::Lock(it) => it.encode_descriptor(),
            Self::Reservation(it) => it.encode_descriptor(),
        }
    }
}
