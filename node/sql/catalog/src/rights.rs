//! The privilege check. A statement lists its [`Need`]s, and [`Rights::check`] decides.
//!
//! Invariants:
//! 1. Rights come from the current catalog, also for a statement that reads the past.
//! 2. A session is bound to the id of its user, so a new user of the same name gives it nothing.
//! 3. A need on a table or sequence includes CONNECT on its database and USAGE on its schema.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_keys::layout;
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::system_names::{CRDB_INTERNAL, PG_CATALOG, SYSTEM};
use crdb_value::{Result, SqlError, SqlState};

use super::CatalogData;
use super::acl::{
    Acl, BACKUP, CONNECT, CREATE, DELETE, Held, INSERT, Mask, ObjectKind, SELECT, TEMPORARY,
    UPDATE, USAGE,
};
use super::plan_needs::{AppliedPolicies, RunAs};
use super::role::{
    ADMIN_ROLE, READ_ALL_DATA, ROOT_ROLE, RoleDesc, RoleId, WRITE_ALL_DATA, system_mask,
};

/// The value of the session variable `role` when no role is set.
pub const NO_ROLE: &str = "none";

/// An object that has an owner and privileges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    Database(u64),
    Schema(u64),
    /// A table, view or sequence.
    Relation(u64),
    Type(u64),
}

/// An [`Object`] as a catalog version has it.
#[derive(Clone, Copy)]
pub struct ObjectInfo<'a> {
    pub kind: ObjectKind,
    pub name: &'a str,
    pub database: u64,
    /// The schema that the object is or belongs to. For a database it is the initial one.
    pub schema: u64,
    pub acl: &'a Acl,
    /// The noun of a table, or of a view or materialized view, which have its privileges.
    pub(crate) table_noun: Option<&'static str>,
}

impl ObjectInfo<'_> {
    pub fn noun(self) -> &'static str {
        self.table_noun.unwrap_or(self.kind.noun())
    }
}

/// A condition for running a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// At least one of these privileges on an object.
    Privilege(Object, Mask),
    /// Ownership of an object, or any privilege on it.
    Visible(Object),
    Owner(Object),
    /// Ownership of a relation or type, or of its schema.
    Drop(u64),
    /// Ownership of a view that a CREATE replaces, which needs no USAGE on its schema.
    Replace(u64),
    /// CONNECT on the database of a relation, and USAGE on its schema.
    Reachable(u64),
    /// SELECT on a whole table, of which no policy hides a row.
    AllRows(u64),
    /// At least one of these system privileges.
    System(Mask),
    /// Like `System`, unless it has BACKUP on some database.
    SystemOrBackup(Mask),
    /// Membership in a role.
    Member(RoleId),
    /// The admin role, for the action that the text describes.
    Admin(&'static str),
}

impl Need {
    pub const VIEW_CLUSTER: Self = Self::system(SystemPrivilege::ViewClusterMetadata);

    pub const VIEW_ZONES: Self = Self::System(
        system_mask(SystemPrivilege::ViewClusterMetadata)
            | system_mask(SystemPrivilege::ModifyZoneConfig),
    );

    pub const VIEW_BACKUPS: Self = Self::SystemOrBackup(Self::OF_BACKUPS);

    /// The need for using any external connection without a grant on it.
    pub const ALL_CONNECTIONS: Self = Self::System(Self::OF_BACKUPS);

    const OF_BACKUPS: Mask =
        system_mask(SystemPrivilege::Backup) | system_mask(SystemPrivilege::Restore);

    /// Returns the need for reading a virtual table. One of `crdb_internal` is closed unless it is
    /// listed here.
    pub fn of_virtual_table(schema: &str, name: &str) -> Option<Self> {
        Some(match (schema, name) {
            (PG_CATALOG, "pg_authid") => Self::Admin("read pg_authid"),
            (PG_CATALOG, "pg_shadow") => Self::Admin("read pg_shadow"),
            (SYSTEM, _) => Self::system(SystemPrivilege::ViewSystemTable),
            (CRDB_INTERNAL, "cluster_settings") => {
                Self::system(SystemPrivilege::ViewClusterSetting)
            }
            (CRDB_INTERNAL, "zones") => Self::VIEW_ZONES,
            // These list only the rows that the user may see.
            (CRDB_INTERNAL, "cluster_queries" | "cluster_sessions" | "cluster_transactions")
            | (CRDB_INTERNAL, "node_queries" | "node_sessions" | "node_transactions")
            | (CRDB_INTERNAL, "cluster_lock_waits" | "cluster_statement_stats")
            | (CRDB_INTERNAL, "cluster_locks" | "jobs" | "node_build_info") => return None,
            (CRDB_INTERNAL, _) => Self::system(SystemPrivilege::ViewClusterMetadata),
            _ => return None,
        })
    }

    pub const fn system(privilege: SystemPrivilege) -> Self {
        Self::System(system_mask(privilege))
    }

    pub fn relation(id: u64, privileges: Mask) -> Self {
        Self::Privilege(Object::Relation(id), privileges)
    }

    pub fn connect(database: u64) -> Self {
        Self::Privilege(Object::Database(database), CONNECT)
    }
}

impl CatalogData {
    pub fn object(&self, object: Object) -> Option<ObjectInfo<'_>> {
        let (kind, name, database, schema, acl) = match object {
            Object::Database(id) => {
                let found = self.database_by_id(id)?;
                (ObjectKind::Database, found.name.as_str(), id, id, &found.access.database)
            }
            Object::Schema(id) => {
                let it = self
                    .schema_by_id(id)
                    .filter(|it| self.database_by_id(it.database).is_some())?;
                (ObjectKind::Schema, it.name.as_str(), it.database, id, &it.acl)
            }
            Object::Relation(id) => match self.table_by_id(id) {
                Some(it) => (ObjectKind::Table, it.name.as_str(), it.database, it.schema, &it.acl),
                None => {
                    let it = self.sequence_by_id(id)?;
                    (ObjectKind::Sequence, it.name.as_str(), it.database, it.schema(), it.acl())
                }
            },
            Object::Type(id) => {
                let it = self.type_by_id(id)?;
                (ObjectKind::Type, it.name.as_str(), it.database, it.schema, &it.acl)
            }
        };
        let table_noun = match object {
            Object::Relation(id) => self.table_by_id(id).map(|it| it.noun()),
            _ => None,
        };
        Some(ObjectInfo { kind, name, database, schema, acl, table_noun })
    }

    /// Returns the relation or type with an id.
    pub fn schema_object(&self, id: u64) -> Object {
        self.type_by_id(id).map_or(Object::Relation(id), |_| Object::Type(id))
    }

    /// Lists a database, its schemas, its relations and its types.
    pub fn objects(&self, database: u64) -> impl Iterator<Item = Object> {
        let tables = self.tables(database).chain(self.views(database)).map(|it| it.id);
        let relations = tables.chain(self.sequences(database).map(|it| it.id));
        let schemas = self.schemas(database).map(|it| Object::Schema(it.id));
        [Object::Database(database)]
            .into_iter()
            .chain(schemas)
            .chain(relations.map(Object::Relation))
            .chain(self.types(database).map(|it| Object::Type(it.id)))
    }

    /// Returns the name of an object's owner.
    pub fn owner_name(&self, object: Object) -> String {
        self.roles.name(self.object(object).map_or(ROOT_ROLE, |it| it.acl.owner()))
    }
}

/// The user of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    Role(RoleId),
    /// A name that was not authenticated and is no role's. It acts as root until a role has it.
    Unchecked,
    /// An authenticated name that is no role's. It has no rights.
    Unknown,
}

impl Identity {
    pub fn new(catalog: Option<&CatalogData>, user: &str, authenticated: bool) -> Self {
        match catalog.and_then(|catalog| catalog.roles.find(user)) {
            Some(role) => Self::Role(role.id),
            None if user == "root" => Self::Role(ROOT_ROLE),
            None if authenticated => Self::Unknown,
            None => Self::Unchecked,
        }
    }

    /// Returns the identity of `user` at a later catalog version.
    pub fn at(self, catalog: &CatalogData, user: &str) -> Self {
        if self == Self::Unchecked { Self::new(Some(catalog), user, false) } else { self }
    }

    pub fn role(self) -> Option<RoleId> {
        match self {
            Self::Role(role) => Some(role),
            Self::Unchecked => Some(ROOT_ROLE),
            Self::Unknown => None,
        }
    }

    /// Returns the rights after `SET ROLE role`. There are none unless the user is still a member.
    pub fn rights(self, catalog: &Arc<CatalogData>, role: &str) -> Rights {
        let own = self.role().map(|id| Rights::of(catalog, id)).unwrap_or_default();
        if role == NO_ROLE {
            return own;
        }
        let role = catalog.roles.find(role).filter(|it| own.is_member(it.id));
        role.map(|it| Rights::of(catalog, it.id)).unwrap_or_default()
    }
}

/// The privileges of a role at one catalog version. The default has none.
#[derive(Clone, Default)]
pub struct Rights {
    is_admin: bool,
    /// `None` for a role that does not exist, and for the node itself.
    role: Option<Arc<RoleRights>>,
}

pub(super) struct RoleRights {
    pub(super) catalog: Arc<CatalogData>,
    pub(super) desc: Arc<RoleDesc>,
    /// The roles whose privileges it has, including itself and `public`.
    inherited: BTreeSet<RoleId>,
    system: Held,
}

pub fn denied(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

impl Rights {
    /// Whether `before` has the privileges of a role that these rights lack.
    pub(super) fn lacks_role_of(&self, before: &Self) -> bool {
        before.role.iter().flat_map(|it| &it.inherited).any(|id| !self.is_member(*id))
    }

    /// Returns the rights of the node's own work, such as jobs.
    pub fn of_node() -> Self {
        Self { is_admin: true, role: None }
    }

    pub fn of(catalog: &Arc<CatalogData>, role: RoleId) -> Self {
        use SystemPrivilege as P;
        let Some(desc) = catalog.roles.by_id(role) else { return Self::default() };
        let (inherited, mut system) = (catalog.roles.inherited(role), Held::default());
        for role in inherited.iter().filter_map(|id| catalog.roles.by_id(*id)) {
            system =
                system.union(Held { privileges: role.system, grantable: role.system_grantable });
        }
        let has = |privilege| system.privileges & system_mask(privilege) != 0;
        for (holds, implied) in [
            (desc.create_db, P::CreateDb),
            (desc.create_role, P::CreateRole),
            (has(P::ModifyClusterSetting), P::ViewClusterSetting),
            (has(P::ControlJob), P::ViewJob),
        ] {
            system.privileges |= if holds { system_mask(implied) } else { 0 };
        }
        let (is_admin, catalog, desc) =
            (inherited.contains(&ADMIN_ROLE), Arc::clone(catalog), Arc::clone(desc));
        Self { is_admin, role: Some(Arc::new(RoleRights { catalog, desc, inherited, system })) }
    }

    pub fn is_admin(&self) -> bool {
        self.is_admin
    }

    /// Returns the catalog version that the rights come from.
    pub fn catalog(&self) -> Option<&Arc<CatalogData>> {
        self.role.as_ref().map(|role| &role.catalog)
    }

    /// Returns the id of the role, and fails if it does not exist.
    pub fn role(&self) -> Result<RoleId> {
        if self.is_admin && self.role.is_none() {
            return Ok(ROOT_ROLE);
        }
        self.existing().map(|role| role.desc.id)
    }

    fn existing(&self) -> Result<&RoleRights> {
        self.role.as_deref().ok_or_else(|| {
            denied("permission denied: the current user does not exist or is no longer granted")
                .with_hint("After SET ROLE, use RESET ROLE. Otherwise connect as another user.")
        })
    }

    /// Lists the roles whose privileges it has, including itself and `public`.
    pub fn inherited(&self) -> impl Iterator<Item = RoleId> {
        self.role.iter().flat_map(|role| role.inherited.iter().copied())
    }

    /// Whether it has the privileges of `role`. An admin has those of all.
    pub fn is_member(&self, role: RoleId) -> bool {
        self.is_admin || self.role.as_ref().is_some_and(|it| it.inherited.contains(&role))
    }

    /// Whether it has the privileges of the user who began a session or job. The name decides only
    /// if the `id` is 0, as in the records of release 0.1.
    pub fn acts_as(&self, user: &str, id: RoleId) -> bool {
        let named = || self.role.as_ref()?.catalog.roles.find(user).map(|it| it.id);
        let role = Some(id).filter(|it| *it != 0).or_else(named);
        self.is_admin || role.is_some_and(|it| self.is_member(it))
    }

    /// Whether it holds `role` with the admin option.
    pub fn administers(&self, role: RoleId) -> bool {
        let has_option = |own: &RoleRights| {
            let mut roles = own.inherited.iter().filter_map(|id| own.catalog.roles.by_id(*id));
            roles.any(|it| it.member_of.get(&role) == Some(&true))
        };
        self.is_admin || self.role.as_deref().is_some_and(has_option)
    }

    pub fn system(&self) -> Held {
        match &self.role {
            _ if self.is_admin => Held::with_option(Mask::MAX),
            Some(role) => role.system,
            None => Held::default(),
        }
    }

    pub fn has_system(&self, privilege: SystemPrivilege) -> bool {
        self.system().privileges & system_mask(privilege) != 0
    }

    /// Returns the privileges on an object, whatever those on its database and schema.
    pub fn held(&self, object: Object) -> Held {
        let Some(role) = self.role.as_deref().filter(|_| !self.is_admin) else {
            return Held::with_option(if self.is_admin { Mask::MAX } else { 0 });
        };
        let Some(found) = role.catalog.object(object) else { return Held::default() };
        let mut held = found.acl.held(found.kind, |id| role.inherited.contains(&id));
        for (predefined, on_relations) in
            [(READ_ALL_DATA, SELECT), (WRITE_ALL_DATA, INSERT | UPDATE | DELETE)]
        {
            if role.inherited.contains(&predefined) {
                held.privileges |= match found.kind {
                    ObjectKind::Table | ObjectKind::Sequence => on_relations & found.kind.all(),
                    ObjectKind::Schema => USAGE,
                    ObjectKind::Database | ObjectKind::Type => 0,
                };
            }
        }
        if let Object::Schema(id) = object {
            let of_database = self.held(Object::Database(found.database)).privileges;
            if id == found.database {
                // CREATE on a database also allows tables in its initial schema.
                held.privileges |= of_database & CREATE;
            } else if role.catalog.is_temporary(id) {
                // Name resolution keeps other sessions out.
                held.privileges = USAGE | if of_database & TEMPORARY == 0 { 0 } else { CREATE };
            }
        }
        held
    }

    /// Like [`Self::held`], with the privileges on a column or, for `None`, on any column.
    pub fn held_on_column(&self, relation: u64, column: Option<u32>) -> Held {
        let granted = self.role.as_deref().and_then(|role| {
            let acl = &role.catalog.table_by_id(relation)?.acl;
            Some(acl.held_on_column(column, |id| role.inherited.contains(&id)))
        });
        self.held(Object::Relation(relation)).union(granted.unwrap_or_default())
    }

    /// Fails with 42501 unless it has a privilege on a relation, or on each of `columns`. If there
    /// are none, any column will do. The schema does not count.
    pub fn check_columns(
        &self,
        relation: u64,
        privilege: Mask,
        columns: &BTreeSet<u32>,
    ) -> Result<()> {
        let has = |column| self.held_on_column(relation, column).privileges & privilege != 0;
        if self.held(Object::Relation(relation)).privileges & privilege != 0
            || has(None) && columns.iter().all(|id| has(Some(*id)))
        {
            return Ok(());
        }
        Err(self.existing()?.denial(Need::relation(relation, privilege)))
    }

    /// Returns the rights that a stored text has in a statement of this role.
    pub fn running_as(&self, run_as: RunAs) -> Cow<'_, Self> {
        let (RunAs::Owner { view, role }, Some(catalog)) = (run_as, self.catalog()) else {
            return Cow::Borrowed(self);
        };
        // The view may have changed since a cursor began, or since the time that a query reads.
        match catalog.table_by_id(view) {
            Some(it) if it.view.as_ref().is_some_and(|it| it.runs_as_invoker) => {
                Cow::Borrowed(self)
            }
            current => Cow::Owned(Self::of(catalog, current.map_or(role, |it| it.acl.owner()))),
        }
    }

    /// Returns the policies of a table that apply to it.
    pub fn policies(&self, table: u64) -> AppliedPolicies {
        if self.is_admin {
            return None;
        }
        let Some(role) = self.role.as_deref() else { return Some(Vec::new()) };
        let table = role.catalog.table_by_id(table).filter(|it| it.has_row_security())?;
        let is_exempt = role.desc.bypasses_row_security
            || self.is_member(table.acl.owner()) && !table.forces_row_security();
        let own =
            table.policies().iter().filter(|it| it.roles.iter().any(|id| self.is_member(*id)));
        (!is_exempt).then(|| own.map(|it| it.oid).collect())
    }

    /// Fails with 42501 unless the role exists and all needs are met.
    pub fn check(&self, needs: &[Need]) -> Result<()> {
        if self.is_admin {
            return Ok(());
        }
        let role = self.existing()?;
        match needs.iter().find_map(|need| self.unmet(role, *need)) {
            Some(need) => Err(role.denial(need)),
            None => Ok(()),
        }
    }

    pub fn allows(&self, need: Need) -> bool {
        self.is_admin || self.role.as_deref().is_some_and(|it| self.unmet(it, need).is_none())
    }

    /// Whether it may see all values in a table.
    pub fn may_read(&self, table: u64) -> bool {
        self.allows(Need::AllRows(table))
    }

    /// Whether it owns a table or sequence, or has any privilege on it.
    pub fn sees(&self, relation: u64) -> bool {
        self.allows(Need::Visible(Object::Relation(relation)))
    }

    /// Cuts the column values off a key, unless it may read their table. The key of a dropped
    /// index may have the values of a dropped column.
    pub fn visible_key<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let shows = |table, index| {
            let found = self.catalog().and_then(|it| it.table_by_id(table));
            let exists = found.is_some_and(|it| {
                it.primary.id == index || it.elements.public_indexes().any(|it| it.id == index)
            });
            self.is_admin || exists && self.may_read(table)
        };
        match layout::parse_table_key(key) {
            Some((table, index, values)) if !shows(table, index) => {
                key.get(..key.len() - values.len()).unwrap_or_default()
            }
            // The key of a meta entry contains the end key of a range.
            None if !self.is_admin && key.first() == Some(&layout::META_PREFIX) => {
                key.get(..1).unwrap_or_default()
            }
            _ => key,
        }
    }

    /// Returns the first unmet one of a need and those that it includes.
    fn unmet(&self, role: &RoleRights, need: Need) -> Option<Need> {
        let object = match need {
            Need::Privilege(object, _) | Need::Visible(object) | Need::Owner(object) => object,
            Need::Drop(id) | Need::Replace(id) => role.catalog.schema_object(id),
            Need::Reachable(id) | Need::AllRows(id) => Object::Relation(id),
            Need::System(mask) => return (role.system.privileges & mask == 0).then_some(need),
            Need::SystemOrBackup(mask) => {
                let mut held =
                    role.catalog.databases().map(|it| self.held(Object::Database(it.id)));
                let has_one = held.any(|it| it.privileges & BACKUP != 0);
                return self.unmet(role, Need::System(mask)).filter(|_| !has_one);
            }
            Need::Member(of) => return (!self.is_member(of)).then_some(need),
            Need::Admin(_) => return Some(need),
        };
        let Some(found) = role.catalog.object(object) else { return Some(need) };
        let schema = Object::Schema(found.schema);
        let outer = match object {
            Object::Database(_) => None,
            Object::Schema(_) => Some(Need::connect(found.database)),
            _ if matches!(need, Need::Replace(_)) => Some(Need::connect(found.database)),
            Object::Relation(_) | Object::Type(_) => Some(Need::Privilege(schema, USAGE)),
        };
        let owns = self.is_member(found.acl.owner());
        let is_met = match need {
            Need::Privilege(_, mask) => self.held(object).privileges & mask != 0,
            Need::Visible(_) => {
                let on_columns = found.acl.held_on_column(None, |id| role.inherited.contains(&id));
                owns || self.held(object).union(on_columns).privileges != 0
            }
            Need::Reachable(_) => true,
            Need::AllRows(id) => {
                self.held(object).privileges & SELECT != 0 && self.policies(id).is_none()
            }
            Need::Drop(_) => owns || self.unmet(role, Need::Owner(schema)).is_none(),
            _ => owns,
        };
        outer.and_then(|outer| self.unmet(role, outer)).or((!is_met).then_some(need))
    }
}
