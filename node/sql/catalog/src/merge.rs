//! The merge of a transaction's change of a descriptor with changes that were published meanwhile.
//!
//! A descriptor has a *definition*, which locks protect, and *access* fields: owners, privileges
//! and all attributes of a role. Those take no lock, so that nobody can make a revocation wait. If
//! two changes meet in one access field, the published one wins and the transaction cannot commit.

use std::sync::Arc;

use super::{
    Acl, DatabaseAccess, DatabaseDesc, Descriptor, RoleDesc, SchemaDesc, SequenceDesc, TableDesc,
    TypeDesc,
};

/// The three versions of a value.
#[derive(Clone, Copy)]
pub(super) struct Versions<T> {
    /// The published one from which `own` was derived.
    pub(super) origin: T,
    pub(super) own: T,
    pub(super) published: T,
}

impl<'a, T> Versions<&'a T> {
    fn part<P>(self, of: impl Fn(&'a T) -> &'a P) -> Versions<&'a P> {
        Versions { origin: of(self.origin), own: of(self.own), published: of(self.published) }
    }

    /// Returns the version that has changed. If both have, sets `conflicts`.
    fn merge(self, conflicts: &mut bool) -> T
    where
        T: Clone + PartialEq,
    {
        let Self { origin, own, published } = self;
        *conflicts |= own != origin && published != origin && own != published;
        if published == origin { own.clone() } else { published.clone() }
    }
}

fn merge_roles(all: Versions<&RoleDesc>, conflicts: &mut bool) -> RoleDesc {
    // A grant option must not outlive its privilege.
    let system = |it: &RoleDesc| (it.system, it.system_grantable);
    let [origin, own, published] = [all.origin, all.own, all.published].map(system);
    let (system, system_grantable) =
        Versions { origin: &origin, own: &own, published: &published }.merge(conflicts);
    macro_rules! merged {
        ($($field:ident),*) => {
            RoleDesc { system, system_grantable, $($field: all.part(|it| &it.$field).merge(conflicts)),* }
        };
    }
    merged!(
        id,
        name,
        can_login,
        verifier,
        valid_until,
        create_db,
        create_role,
        member_of,
        managed_by,
        managed_record,
        managed_objects,
        bypasses_row_security,
        connection_limit,
        defaults,
        audited
    )
}

fn merge_access(all: Versions<&DatabaseAccess>, conflicts: &mut bool) -> DatabaseAccess {
    DatabaseAccess {
        database: all.part(|it| &it.database).merge(conflicts),
        schema: all.part(|it| &it.schema).merge(conflicts),
        default_grants: all.part(|it| &it.default_grants).merge(conflicts),
    }
}

impl Descriptor {
    fn acl(&self) -> Option<&Acl> {
        match self {
            Self::Database(it) => Some(&it.access.database),
            Self::Table(it) => Some(&it.acl),
            Self::Sequence(it) => Some(it.acl()),
            Self::Schema(it) => Some(&it.acl),
            Self::Type(it) => Some(&it.acl),
            Self::Role(_) | Self::Lock(_) | Self::Reservation(_) => None,
        }
    }

    fn with_acl(&self, acl: Acl) -> Self {
        match self {
            Self::Table(it) => Self::Table(Arc::new(TableDesc { acl, ..TableDesc::clone(it) })),
            Self::Sequence(it) => Self::Sequence(Arc::new(SequenceDesc::clone(it).with_acl(&acl))),
            Self::Schema(it) => Self::Schema(Arc::new(SchemaDesc { acl, ..SchemaDesc::clone(it) })),
            Self::Type(it) => Self::Type(Arc::new(TypeDesc { acl, ..TypeDesc::clone(it) })),
            Self::Database(_) | Self::Role(_) | Self::Lock(_) | Self::Reservation(_) => {
                self.clone()
            }
        }
    }

    /// Whether two versions of a descriptor differ in access fields at most.
    pub(super) fn has_same_definition(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Role(_), Self::Role(_)) => true,
            (Self::Database(own), Self::Database(other)) => {
                let DatabaseDesc { ref access, modified, modified_nanos, .. } = **own;
                let access = access.clone();
                **own == DatabaseDesc { access, modified, modified_nanos, ..(**other).clone() }
            }
            _ => {
                self.acl().is_some_and(|acl| other.with_acl(acl.clone()).encode() == self.encode())
            }
        }
    }

    /// Whether two versions of a descriptor have the same owners.
    pub(super) fn has_same_owner(&self, other: &Self) -> bool {
        let owners = |it: &Self| {
            let schema = if let Self::Database(it) = it { Some(&it.access.schema) } else { None };
            (it.acl().map(Acl::owner), schema.map(Acl::owner))
        };
        owners(self) == owners(other)
    }
}

impl Versions<&Descriptor> {
    /// Merges the changes. If they conflict, sets `conflicts` and takes the published fields.
    pub(super) fn merge_descriptors(self, conflicts: &mut bool) -> Descriptor {
        use Descriptor as D;
        let Self { origin, own, published } = self;
        let is_redefined = !own.has_same_definition(origin);
        // The author of a new definition was authorized as the previous owner.
        *conflicts |= is_redefined && !published.has_same_owner(origin);
        let definition = if is_redefined { own } else { published };
        match (origin, own, published, definition) {
            (D::Role(origin), D::Role(own), D::Role(published), _) => {
                let all = Versions { origin: &**origin, own, published };
                D::Role(Arc::new(merge_roles(all, conflicts)))
            }
            (D::Database(origin), D::Database(own), D::Database(published), D::Database(it)) => {
                let all = Versions { origin: &**origin, own, published };
                let access = merge_access(all.part(|it| &it.access), conflicts);
                D::Database(Arc::new(DatabaseDesc { access, ..DatabaseDesc::clone(it) }))
            }
            _ => match (origin.acl(), own.acl(), published.acl()) {
                (Some(origin), Some(own), Some(published)) => {
                    definition.with_acl(Versions { origin, own, published }.merge(conflicts))
                }
                _ => definition.clone(),
            },
        }
    }
}
