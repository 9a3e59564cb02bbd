//! Access control lists: the owner of an object and the privileges granted on it, by PostgreSQL's
//! rules.
//!
//! Invariant: the grantor of every entry is the owner, or holds the grant option through a chain of
//! entries that starts at the owner.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crdb_sqlfront::ast::{GrantAction, Privilege};
use crdb_value::{Result, SqlError, SqlState};
use prost::Message;

use super::column_acl::ColumnAcl;
use super::role::{Audited, PUBLIC_ROLE, ROOT_ROLE, RoleId};

/// A set of object privileges or of system privileges, one bit each. The bits are stored.
pub type Mask = u32;

pub const INSERT: Mask = 1;
pub const SELECT: Mask = 1 << 1;
pub const UPDATE: Mask = 1 << 2;
pub const DELETE: Mask = 1 << 3;
pub const TRUNCATE: Mask = 1 << 4;
pub const REFERENCES: Mask = 1 << 5;
const TRIGGER: Mask = 1 << 6;
pub const USAGE: Mask = 1 << 7;
pub const CREATE: Mask = 1 << 8;
pub const TEMPORARY: Mask = 1 << 9;
pub const CONNECT: Mask = 1 << 10;
/// Granted from `Version::V0_2` on.
pub const BACKUP: Mask = 1 << 11;

/// Returns the bit of a privilege, and its letter in the text form of an ACL.
fn encoding(privilege: Privilege) -> (Mask, char) {
    match privilege {
        Privilege::Insert => (INSERT, 'a'),
        Privilege::Select => (SELECT, 'r'),
        Privilege::Update => (UPDATE, 'w'),
        Privilege::Delete => (DELETE, 'd'),
        Privilege::Truncate => (TRUNCATE, 'D'),
        Privilege::References => (REFERENCES, 'x'),
        Privilege::Trigger => (TRIGGER, 't'),
        Privilege::Usage => (USAGE, 'U'),
        Privilege::Create => (CREATE, 'C'),
        Privilege::Temporary => (TEMPORARY, 'T'),
        Privilege::Connect => (CONNECT, 'c'),
        Privilege::Backup => (BACKUP, 'B'),
    }
}

pub fn mask_of(privilege: Privilege) -> Mask {
    encoding(privilege).0
}

/// The kind of an object that has privileges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Database,
    Schema,
    Table,
    Sequence,
    Type,
}

impl ObjectKind {
    pub fn noun(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Schema => "schema",
            Self::Table => "table",
            Self::Sequence => "sequence",
            Self::Type => "type",
        }
    }

    /// Returns the privileges that exist for this kind.
    pub fn all(self) -> Mask {
        match self {
            Self::Database => CREATE | TEMPORARY | CONNECT,
            Self::Schema => USAGE | CREATE,
            Self::Table => INSERT | SELECT | UPDATE | DELETE | TRUNCATE | REFERENCES | TRIGGER,
            Self::Sequence => SELECT | UPDATE | USAGE,
            Self::Type => USAGE,
        }
    }

    /// Returns the privileges that every user has on a new object.
    fn public(self) -> Mask {
        match self {
            Self::Database => TEMPORARY | CONNECT,
            Self::Schema | Self::Type => USAGE,
            Self::Table | Self::Sequence => 0,
        }
    }

    /// Converts the privileges of a GRANT, where none means all.
    pub fn mask(self, privileges: &[Privilege]) -> Result<Mask> {
        let valid = self.all() | if self == Self::Database { BACKUP } else { 0 };
        if let Some(invalid) = privileges.iter().find(|it| mask_of(**it) & valid == 0) {
            let message = format!("invalid privilege type {invalid} for {}", self.noun());
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        Ok(privileges.iter().map(|it| mask_of(*it)).reduce(|a, b| a | b).unwrap_or(self.all()))
    }
}

/// Privileges, each with or without the option to grant it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Held {
    #[prost(uint32, tag = "1")]
    pub privileges: Mask,
    /// A subset of `privileges`.
    #[prost(uint32, tag = "2")]
    pub grantable: Mask,
}

impl Held {
    pub fn with_option(mask: Mask) -> Self {
        Self { privileges: mask, grantable: mask }
    }

    pub fn union(self, other: Self) -> Self {
        let privileges = self.privileges | other.privileges;
        Self { privileges, grantable: self.grantable | other.grantable }
    }

    /// Returns the privileges after a GRANT or REVOKE of `mask`.
    pub fn after(self, action: GrantAction, mask: Mask) -> Self {
        match action {
            GrantAction::Grant { with_option } => {
                self.union(Self { privileges: mask, grantable: if with_option { mask } else { 0 } })
            }
            GrantAction::Revoke { only_option, .. } => Self {
                privileges: if only_option { self.privileges } else { self.privileges & !mask },
                grantable: self.grantable & !mask,
            },
        }
    }

    /// Lists the object privileges, each with whether it is grantable.
    pub fn listed(self) -> impl Iterator<Item = (Privilege, bool)> {
        let held = Privilege::ALL.iter().filter(move |it| self.privileges & mask_of(**it) != 0);
        held.map(move |it| (*it, self.grantable & mask_of(*it) != 0))
    }

    /// Formats the object privileges as in PostgreSQL's `aclitem`, such as `ar*w`.
    pub fn letters(self) -> String {
        let letters = |(privilege, grantable): (Privilege, bool)| {
            [encoding(privilege).1].into_iter().chain(grantable.then_some('*'))
        };
        // `pg_dump` fails on a letter that it does not know.
        self.listed().filter(|(it, _)| *it != Privilege::Backup).flat_map(letters).collect()
    }
}

/// The privileges that one role has granted to another.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct AclEntry {
    #[prost(uint64, tag = "1")]
    pub grantee: RoleId,
    #[prost(uint64, tag = "2")]
    pub grantor: RoleId,
    #[prost(message, required, tag = "3")]
    pub held: Held,
}

/// The owner and privileges of an object. The default is that of an object which root has created.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Acl {
    /// Absent for root.
    #[prost(uint64, optional, tag = "1")]
    stored_owner: Option<RoleId>,
    /// Whether `entries` replace the initial privileges of the object's kind.
    #[prost(bool, tag = "2")]
    is_explicit: bool,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<AclEntry>,
    /// The grants on columns, sorted. Written from `Version::V0_2` on.
    #[prost(message, repeated, tag = "4")]
    pub(super) columns: Vec<ColumnAcl>,
    /// The accesses to a table or view that are recorded. Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "5")]
    pub audited: Option<Audited>,
}

impl Acl {
    pub(super) const OF_ROOT: &Self = &Self {
        stored_owner: None,
        is_explicit: false,
        entries: Vec::new(),
        columns: Vec::new(),
        audited: None,
    };

    pub fn owned_by(owner: RoleId) -> Self {
        Self { stored_owner: (owner != ROOT_ROLE).then_some(owner), ..Self::default() }
    }

    /// Returns the list of a new schema, which unlike `public` only its owner may use.
    pub fn of_new_schema(owner: RoleId) -> Self {
        let held = Held { privileges: ObjectKind::Schema.all(), grantable: 0 };
        let entries = vec![AclEntry { grantee: owner, grantor: owner, held }];
        Self { is_explicit: true, entries, ..Self::owned_by(owner) }
    }

    pub fn owner(&self) -> RoleId {
        self.stored_owner.unwrap_or(ROOT_ROLE)
    }

    /// Returns the list with other ids for its roles.
    pub(super) fn map_roles(&self, map: impl Fn(RoleId) -> Result<RoleId>) -> Result<Self> {
        let Self { stored_owner: _, is_explicit, entries, columns, audited } = self;
        let mapped = |entries: &[AclEntry]| {
            let entries = entries.iter().map(|&AclEntry { grantee, grantor, held }| {
                Ok(AclEntry { grantee: map(grantee)?, grantor: map(grantor)?, held })
            });
            entries.collect::<Result<Vec<_>>>()
        };
        let column = |it: &ColumnAcl| Ok(ColumnAcl { entries: mapped(&it.entries)?, ..*it });
        let (entries, columns) =
            (mapped(entries)?, columns.iter().map(column).collect::<Result<_>>()?);
        Ok(Self {
            is_explicit: *is_explicit,
            entries,
            columns,
            audited: *audited,
            ..Self::owned_by(map(self.owner())?)
        })
    }

    /// Lists the entries that were granted, on the object and on its columns.
    pub fn granted_entries(&self) -> impl Iterator<Item = &AclEntry> {
        self.entries.iter().chain(self.columns.iter().flat_map(|it| &it.entries))
    }

    /// Returns the list for storage, where the default is left out.
    pub(super) fn stored(&self) -> Option<Self> {
        (*self != Self::default()).then(|| self.clone())
    }

    /// Returns the entries, unless nothing was ever granted or revoked.
    pub fn explicit_entries(&self) -> Option<&[AclEntry]> {
        self.is_explicit.then_some(&self.entries)
    }

    fn initial_entries(&self, kind: ObjectKind) -> impl Iterator<Item = AclEntry> + use<> {
        let grantor = self.owner();
        let entries = [(PUBLIC_ROLE, kind.public()), (grantor, kind.all())].into_iter();
        entries.filter(|(_, mask)| *mask != 0).map(move |(grantee, privileges)| AclEntry {
            grantee,
            grantor,
            held: Held { privileges, grantable: 0 },
        })
    }

    pub fn entries(&self, kind: ObjectKind) -> Cow<'_, [AclEntry]> {
        self.explicit_entries().map_or_else(|| self.initial_entries(kind).collect(), Cow::from)
    }

    /// Returns the privileges of the roles for which `is_own` holds. The owner can always grant.
    pub fn held(&self, kind: ObjectKind, is_own: impl Fn(RoleId) -> bool) -> Held {
        let initial = self.initial_entries(kind).filter(|_| !self.is_explicit);
        let entries = initial.chain(self.entries.iter().copied()).filter(|it| is_own(it.grantee));
        let held = entries.fold(Held::default(), |held, entry| held.union(entry.held));
        Held { grantable: if is_own(self.owner()) { kind.all() } else { held.grantable }, ..held }
    }

    /// Applies a GRANT or REVOKE for these grantors and this grantee. Fails if
    /// a REVOKE without CASCADE would leave privileges whose grantor has lost that option.
    pub fn apply(
        &mut self,
        kind: ObjectKind,
        roles: (&[RoleId], RoleId),
        action: GrantAction,
        mask: Mask,
    ) -> Result<()> {
        let mut entries = self.entries(kind).into_owned();
        change_entries(&mut entries, roles, action, mask);
        let cascades = matches!(action, GrantAction::Revoke { cascade: true, .. });
        if remove_unsupported(&mut entries, self.owner()) && !cascades {
            return Err(dependent_privileges_error());
        }
        self.replace_entries(kind, entries);
        // A revocation on a table includes its columns.
        for column in self.columns.iter_mut().filter(|_| !action.is_grant()) {
            change_entries(&mut column.entries, roles, action, mask);
        }
        self.check_column_grantors(action)
    }

    fn replace_entries(&mut self, kind: ObjectKind, mut entries: Vec<AclEntry>) {
        entries.retain(|it| it.held.privileges != 0);
        if *entries != *self.entries(kind) {
            (self.is_explicit, self.entries) = (true, entries);
        }
    }

    /// Whether a role other than the owner has privileges.
    pub fn grants_to(&self, role: RoleId) -> bool {
        role != self.owner() && self.granted_entries().any(|it| it.grantee == role)
    }

    /// Revokes everything from a role other than the owner, with all that it has passed on.
    pub fn revoke_all(&mut self, kind: ObjectKind, role: RoleId) {
        if self.grants_to(role) {
            let mut entries = self.entries(kind).into_owned();
            entries.retain(|it| it.grantee != role);
            remove_unsupported(&mut entries, self.owner());
            self.replace_entries(kind, entries);
            self.columns.iter_mut().for_each(|it| it.entries.retain(|it| it.grantee != role));
            self.prune_columns();
        }
    }

    /// Makes `owner` the owner, with the privileges and the grants of the previous one.
    pub fn set_owner(&mut self, owner: RoleId) {
        let previous = self.owner();
        let moved = |role| if role == previous { owner } else { role };
        let columns = self.columns.iter_mut().map(|it| &mut it.entries);
        for merged in columns.chain([&mut self.entries]) {
            // Only admins grant BACKUP, so it stays with its grantee.
            let parts = std::mem::take(merged).into_iter().flat_map(|entry| {
                let part = |grantee, mask: Mask| {
                    let Held { privileges, grantable } = entry.held;
                    let held = Held { privileges: privileges & mask, grantable: grantable & mask };
                    AclEntry { grantee, held, ..entry }
                };
                let kept = Some(part(entry.grantee, BACKUP)).filter(|it| it.held.privileges != 0);
                [part(moved(entry.grantee), !BACKUP)].into_iter().chain(kept)
            });
            for entry in parts {
                let (grantee, grantor) = (entry.grantee, moved(entry.grantor));
                match merged.iter_mut().find(|it| (it.grantee, it.grantor) == (grantee, grantor)) {
                    Some(known) => known.held = known.held.union(entry.held),
                    None => merged.push(AclEntry { grantee, grantor, ..entry }),
                }
            }
        }
        self.stored_owner = Self::owned_by(owner).stored_owner;
    }
}

pub(super) fn dependent_privileges_error() -> SqlError {
    SqlError::new(SqlState::DEPENDENT_OBJECTS, "dependent privileges exist")
        .with_hint("Use CASCADE to revoke them too.")
}

/// Applies a GRANT or REVOKE to the entries of grantors for a grantee, which may end up empty.
pub(super) fn change_entries(
    entries: &mut Vec<AclEntry>,
    (grantors, grantee): (&[RoleId], RoleId),
    action: GrantAction,
    mask: Mask,
) {
    for &grantor in grantors {
        match entries.iter_mut().find(|it| (it.grantor, it.grantee) == (grantor, grantee)) {
            Some(entry) => entry.held = entry.held.after(action, mask),
            None if action.is_grant() => entries.push(AclEntry {
                grantee,
                grantor,
                held: Held::default().after(action, mask),
            }),
            None => {}
        }
    }
}

/// Removes the privileges whose grantor has no grant option that derives from the owner. Returns
/// whether there were any.
pub(super) fn remove_unsupported(entries: &mut [AclEntry], owner: RoleId) -> bool {
    let mut options = BTreeMap::from([(owner, Mask::MAX)]);
    let mut has_grown = true;
    while std::mem::take(&mut has_grown) {
        for entry in &*entries {
            let passed = options.get(&entry.grantor).unwrap_or(&0) & entry.held.grantable;
            let known = options.entry(entry.grantee).or_default();
            has_grown |= passed & !*known != 0;
            *known |= passed;
        }
    }
    let mut has_removed = false;
    for AclEntry { grantor, held, .. } in entries {
        let supported = *options.get(&*grantor).unwrap_or(&0);
        has_removed |= held.privileges & !supported != 0;
        (held.privileges, held.grantable) =
            (held.privileges & supported, held.grantable & supported);
    }
    has_removed
}

/// The privileges that a role gets on the tables or sequences that another role creates.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DefaultGrant {
    /// `PUBLIC_ROLE` stands for all roles.
    #[prost(uint64, tag = "1")]
    pub creator: RoleId,
    #[prost(bool, tag = "2")]
    pub on_sequences: bool,
    #[prost(uint64, tag = "3")]
    pub grantee: RoleId,
    #[prost(message, required, tag = "4")]
    pub held: Held,
    /// The id of the schema that it applies to, or [`Self::ALL_SCHEMAS`]. Written from
    /// `Version::MIGRATIONS` on. Older grants apply to the initial schema, then the only one.
    #[prost(uint64, optional, tag = "5")]
    pub scope: Option<u64>,
}

impl DefaultGrant {
    pub const ALL_SCHEMAS: u64 = 0;

    pub(super) fn applies_to(&self, (database, schema): (u64, u64)) -> bool {
        [Self::ALL_SCHEMAS, schema].contains(&self.scope.unwrap_or(database))
    }
}

/// The owners and privileges of a database and of its initial schema.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DatabaseAccess {
    #[prost(message, required, tag = "1")]
    pub database: Acl,
    #[prost(message, required, tag = "2")]
    pub schema: Acl,
    #[prost(message, repeated, tag = "3")]
    pub default_grants: Vec<DefaultGrant>,
}

impl DatabaseAccess {
    pub fn owned_by(owner: RoleId) -> Self {
        let acl = Acl::owned_by(owner);
        Self { database: acl.clone(), schema: acl, default_grants: Vec::new() }
    }

    /// Returns the list of a new table or sequence, given the ids of its database and schema.
    pub fn new_acl(&self, place: (u64, u64), kind: ObjectKind, owner: RoleId) -> Acl {
        let mut acl = Acl::owned_by(owner);
        let mut entries = acl.entries(kind).into_owned();
        for DefaultGrant { grantee, held, .. } in self.default_grants.iter().copied().filter(|it| {
            [owner, PUBLIC_ROLE].contains(&it.creator)
                && it.applies_to(place)
                && kind != ObjectKind::Type
                && it.on_sequences == (kind == ObjectKind::Sequence)
        }) {
            match entries.iter_mut().find(|it| it.grantee == grantee) {
                Some(known) => known.held = known.held.union(held),
                None => entries.push(AclEntry { grantee, grantor: owner, held }),
            }
        }
        acl.replace_entries(kind, entries);
        acl
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_of_grant_options_does_not_outlive_its_source() {
        let (kind, mut acl) = (ObjectKind::Table, Acl::default());
        for (grantor, grantee) in [(ROOT_ROLE, 200), (200, 201), (201, 200)] {
            acl.apply(
                kind,
                (&[grantor], grantee),
                GrantAction::Grant { with_option: true },
                SELECT,
            )
            .unwrap();
        }
        let revoke = |cascade| GrantAction::Revoke { only_option: false, cascade };
        let error = acl.apply(kind, (&[ROOT_ROLE], 200), revoke(false), SELECT).unwrap_err();
        assert_eq!(error.code, SqlState::DEPENDENT_OBJECTS);
        assert_eq!(acl.held(kind, |role| role == 201), Held::with_option(SELECT));
        acl.apply(kind, (&[ROOT_ROLE], 200), revoke(true), SELECT).unwrap();
        assert_eq!(acl.held(kind, |role| role != ROOT_ROLE), Held::default());
    }
}
