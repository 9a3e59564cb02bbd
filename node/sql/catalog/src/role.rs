//! Roles, which include users, and their memberships.
//!
//! A role is a descriptor. The three built-in ones are stored only once they have been changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::system_names::{PUBLIC, ROOT_OID};
use crdb_value::{Result, SqlError, SqlState};
use prost::Message;

/// The descriptor id of a role. Ids are never reused.
pub type RoleId = u64;

/// The role whose members may do everything.
pub const ADMIN_ROLE: RoleId = 2;
/// The pseudo-role that every role is a member of.
pub const PUBLIC_ROLE: RoleId = 3;
/// The user that always exists and is always an admin.
pub const ROOT_ROLE: RoleId = ROOT_OID as RoleId;

/// The predefined role that may read every table, view and sequence.
pub(crate) const READ_ALL_DATA: RoleId = 4;
/// The predefined role that may insert into, update and delete from every table.
pub(crate) const WRITE_ALL_DATA: RoleId = 5;

/// PostgreSQL's predefined roles with their system privileges. They are never stored, and have
/// members from `Version::V0_2` on.
const PREDEFINED: [(RoleId, &str, &[SystemPrivilege]); 4] = {
    use SystemPrivilege as P;
    let monitor = &[P::ViewClusterMetadata, P::ViewClusterSetting, P::ViewJob, P::ViewActivity];
    [
        (READ_ALL_DATA, "pg_read_all_data", &[]),
        (WRITE_ALL_DATA, "pg_write_all_data", &[]),
        (6, "pg_monitor", monitor),
        (7, "pg_signal_backend", &[P::CancelQuery]),
    ]
};

pub fn is_predefined(role: RoleId) -> bool {
    PREDEFINED.iter().any(|(id, ..)| *id == role)
}

/// A role. Written from `Version::ACCESS_CONTROL` on.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct RoleDesc {
    #[prost(uint64, tag = "1")]
    pub id: RoleId,
    /// The name.
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(bool, tag = "3")]
    pub can_login: bool,
    /// The SCRAM verifier of the password, in PostgreSQL's text form.
    #[prost(string, optional, tag = "4")]
    pub verifier: Option<String>,
    /// The expiration of the password, in microseconds since 1970.
    #[prost(sint64, optional, tag = "5")]
    pub valid_until: Option<i64>,
    /// The attribute CREATEDB. Unlike the system privilege, members do not inherit it.
    #[prost(bool, tag = "6")]
    pub create_db: bool,
    /// The attribute CREATEROLE, which is not inherited either.
    #[prost(bool, tag = "7")]
    pub create_role: bool,
    /// The roles that it is a direct member of, each with whether it has the admin option.
    #[prost(btree_map = "uint64, bool", tag = "8")]
    pub member_of: BTreeMap<RoleId, bool>,
    /// The mask of its system privileges.
    #[prost(uint32, tag = "9")]
    pub system: u32,
    /// The mask of the system privileges that it may grant.
    #[prost(uint32, tag = "10")]
    pub system_grantable: u32,
    /// The identity of the controller that manages the role through the admin API, if any.
    #[prost(string, tag = "11")]
    pub managed_by: String,
    /// That controller's record of its grants. Written from `Version::V0_2` on.
    #[prost(string, tag = "12")]
    pub managed_record: String,
    /// The objects of that controller's grants. Written from `Version::V0_2` on.
    #[prost(message, repeated, tag = "13")]
    pub managed_objects: Vec<ManagedObject>,
    /// The attribute BYPASSRLS, which is not inherited. Written from `Version::V0_2` on.
    #[prost(bool, tag = "14")]
    pub bypasses_row_security: bool,
    /// The maximum number of its sessions in the cluster. Written from `Version::V0_2` on.
    #[prost(uint32, optional, tag = "15")]
    pub connection_limit: Option<u32>,
    /// The defaults of session variables by database id, where 0 is all. Those of `public` apply to
    /// all roles. Written from `Version::V0_2` on.
    #[prost(btree_map = "uint64, message", tag = "16")]
    pub defaults: BTreeMap<u64, VariableDefaults>,
    /// The accesses of its members that are recorded. Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "17")]
    pub audited: Option<Audited>,
}

/// The accesses that the audit log records. Written from `Version::V0_2` on.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Audited {
    #[prost(bool, tag = "1")]
    pub reads: bool,
    #[prost(bool, tag = "2")]
    pub writes: bool,
}

impl Audited {
    pub fn union(self, other: Self) -> Self {
        Self { reads: self.reads || other.reads, writes: self.writes || other.writes }
    }
}

/// The defaults of session variables, by name. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct VariableDefaults {
    #[prost(btree_map = "string, string", tag = "1")]
    pub values: BTreeMap<String, String>,
}

/// An object under the name by which a controller has granted it, so that a revocation by that name
/// finds it after a rename. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ManagedObject {
    /// The name of a database, of a schema in it, and of a relation in that, as far as they apply.
    #[prost(string, repeated, tag = "1")]
    pub path: Vec<String>,
    #[prost(uint64, tag = "2")]
    pub id: u64,
}

impl RoleDesc {
    /// Returns the role with only its id and name, which is all that restoring its grants needs.
    pub fn name_only(&self) -> Self {
        Self { id: self.id, name: self.name.clone(), ..Self::default() }
    }

    /// Like [`Self::name_only`], with its defaults of session variables in `databases`.
    pub fn within(&self, databases: &[u64]) -> Self {
        let defaults =
            databases.iter().filter_map(|id| Some((*id, self.defaults.get(id)?.clone())));
        Self { defaults: defaults.collect(), ..self.name_only() }
    }
}

/// Leaves out the verifier.
impl fmt::Debug for RoleDesc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "role {} {:?}", self.id, self.name)
    }
}

/// Returns the stored bit of a system privilege.
pub const fn system_mask(privilege: SystemPrivilege) -> u32 {
    1 << match privilege {
        SystemPrivilege::ViewClusterMetadata => 0,
        SystemPrivilege::ViewClusterSetting => 1,
        SystemPrivilege::ModifyClusterSetting => 2,
        SystemPrivilege::ModifyZoneConfig => 3,
        SystemPrivilege::ViewJob => 4,
        SystemPrivilege::ControlJob => 5,
        SystemPrivilege::ViewActivity => 6,
        SystemPrivilege::CancelQuery => 7,
        SystemPrivilege::RepairCluster => 8,
        SystemPrivilege::CreateRole => 9,
        SystemPrivilege::CreateDb => 10,
        SystemPrivilege::ViewSystemTable => 11,
        // These two are granted from `Version::BACKUPS` on.
        SystemPrivilege::Backup => 12,
        SystemPrivilege::Restore => 13,
    }
}

/// Lists the system privileges in a mask.
pub fn system_privileges(mask: u32) -> impl Iterator<Item = SystemPrivilege> {
    SystemPrivilege::ALL.iter().copied().filter(move |it| system_mask(*it) & mask != 0)
}

/// The name and OID of PostgreSQL's role that stands for the owner of the current database. Here it
/// exists only in the catalogs of the `postgresql` dialect, as the owner of `public`.
pub const DATABASE_OWNER: &str = "pg_database_owner";
pub const DATABASE_OWNER_OID: u32 = 6171;

/// Whether the catalogs list [`DATABASE_OWNER`]. A real role that has its OID takes precedence.
pub fn lists_database_owner(roles: &Roles, dialect: Dialect) -> bool {
    dialect.rules().has_postgres_catalogs && roles.by_id(DATABASE_OWNER_OID.into()).is_none()
}

/// Returns a role's OID in `pg_catalog`.
pub fn role_oid(role: RoleId) -> u32 {
    if role == PUBLIC_ROLE { 0 } else { u32::try_from(role).unwrap_or(u32::MAX) }
}

pub fn undefined_role(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

/// Returns the user whose rights a caller of the admin API has. A node has those of root.
pub fn acting_user(caller: &str) -> &str {
    if caller == "node" { "root" } else { caller }
}

/// A right of a role that is stored in roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Power {
    Member(RoleId),
    Administers(RoleId),
    System(SystemPrivilege),
    GrantsSystem(SystemPrivilege),
}

/// All roles of a catalog version.
#[derive(Clone, Debug)]
pub struct Roles {
    by_id: BTreeMap<RoleId, Arc<RoleDesc>>,
    /// The ids by name, without `public`.
    ids: BTreeMap<Arc<str>, RoleId>,
}

impl Default for Roles {
    fn default() -> Self {
        let mut roles = Self { by_id: BTreeMap::new(), ids: BTreeMap::new() };
        let role = |id, name: &str| RoleDesc { id, name: name.to_owned(), ..RoleDesc::default() };
        let member_of = BTreeMap::from([(ADMIN_ROLE, true)]);
        let root = RoleDesc { can_login: true, member_of, ..role(ROOT_ROLE, "root") };
        for role in [root, role(ADMIN_ROLE, "admin"), role(PUBLIC_ROLE, PUBLIC)] {
            roles.insert(Arc::new(role));
        }
        for (id, name, privileges) in PREDEFINED {
            let system = privileges.iter().fold(0, |mask, it| mask | system_mask(*it));
            roles.insert(Arc::new(RoleDesc { system, ..role(id, name) }));
        }
        roles
    }
}

impl Roles {
    /// Formats a role as in PostgreSQL's `aclitem`.
    pub fn acl_name(&self, role: RoleId) -> String {
        match self.name(role) {
            _ if role == PUBLIC_ROLE => String::new(),
            name if name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') => name,
            name => format!("\"{}\"", name.replace('"', "\"\"")),
        }
    }

    pub fn insert(&mut self, role: Arc<RoleDesc>) {
        if role.id != PUBLIC_ROLE {
            self.ids.insert(role.name.as_str().into(), role.id);
        }
        self.by_id.insert(role.id, role);
    }

    /// Removes a role, and returns whether it existed.
    pub fn remove(&mut self, id: RoleId) -> bool {
        self.by_id.remove(&id).and_then(|role| self.ids.remove(role.name.as_str())).is_some()
    }

    pub fn by_id(&self, id: RoleId) -> Option<&Arc<RoleDesc>> {
        self.by_id.get(&id)
    }

    /// Finds a role by name. `public` is not a role.
    pub fn find(&self, name: &str) -> Option<&Arc<RoleDesc>> {
        self.by_id.get(self.ids.get(name)?)
    }

    /// Finds the id of a role, or of `public`.
    pub fn grantee(&self, name: &str) -> Result<RoleId> {
        let found = self.ids.get(name).copied().or((name == PUBLIC).then_some(PUBLIC_ROLE));
        found.ok_or_else(|| undefined_role(name))
    }

    /// Returns the name of a role or of `public`, in PostgreSQL's form for an unknown id.
    pub fn name(&self, id: RoleId) -> String {
        self.by_id(id).map_or_else(|| format!("unknown (OID={id})"), |role| role.name.clone())
    }

    /// Lists the roles in name order, without `public` and the predefined ones.
    pub fn all(&self) -> impl Iterator<Item = &Arc<RoleDesc>> {
        self.with_predefined().filter(|it| !is_predefined(it.id))
    }

    /// Lists the roles in name order, without `public`.
    pub fn with_predefined(&self) -> impl Iterator<Item = &Arc<RoleDesc>> {
        self.ids.values().filter_map(|id| self.by_id.get(id))
    }

    /// Returns a role, `public`, and all roles that it is a member of, directly or not.
    pub fn inherited(&self, role: RoleId) -> BTreeSet<RoleId> {
        let (mut found, mut open) = (BTreeSet::from([PUBLIC_ROLE, role]), vec![role]);
        while let Some(next) = open.pop() {
            let parents = self.by_id(next).into_iter().flat_map(|it| it.member_of.keys());
            open.extend(parents.filter(|parent| found.insert(**parent)));
        }
        found
    }

    /// Lists what a role may do apart from its privileges on objects. It is empty for no role.
    pub fn powers(&self, role: RoleId) -> BTreeSet<Power> {
        let Some(own) = self.by_id(role) else { return BTreeSet::new() };
        let attributes = [
            (own.create_db, SystemPrivilege::CreateDb),
            (own.create_role, SystemPrivilege::CreateRole),
        ];
        let mut powers = BTreeSet::from_iter(
            attributes.into_iter().filter(|it| it.0).map(|it| Power::System(it.1)),
        );
        for it in self.inherited(role).into_iter().filter_map(|id| self.by_id(id)) {
            powers.insert(Power::Member(it.id));
            powers
                .extend(it.member_of.iter().filter(|it| *it.1).map(|it| Power::Administers(*it.0)));
            powers.extend(system_privileges(it.system).map(Power::System));
            powers.extend(system_privileges(it.system_grantable).map(Power::GrantsSystem));
        }
        powers
    }

    /// Lists the roles that are admins.
    pub fn admins(&self) -> impl Iterator<Item = RoleId> {
        self.by_id.keys().copied().filter(|role| self.is_admin(*role))
    }

    pub fn is_admin(&self, role: RoleId) -> bool {
        self.inherited(role).contains(&ADMIN_ROLE)
    }
}
