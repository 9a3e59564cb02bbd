//! A change of roles and access control lists under construction, and its publication.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_keys::layout;
use crdb_settings::Version;
use crdb_sql_catalog::acl::{Acl, ObjectKind};
use crdb_sql_catalog::role::{RoleDesc, RoleId, Roles, is_predefined};
use crdb_sql_catalog::{
    DatabaseDesc, Object, ObjectInfo, Rights, SchemaDesc, SequenceDesc, TableDesc, TypeDesc,
};
use crdb_sql_runtime::audit::{AuditEvent, ChangedNames};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Result, SqlError, SqlState};

use super::roles::reserved_name;
use crate::SchemaChanger;
use crate::change::{Change, Decision};
use crate::publish::Applied;

/// A message for the client.
pub struct AccessNotice {
    pub message: String,
    /// The code of a warning, or `None` for a notice.
    pub warning: Option<SqlState>,
}

/// The edited copies of roles, databases and the lists of relations.
pub(super) struct AccessEdits<'a> {
    pub(super) snapshot: &'a Snapshot,
    /// The rights of the author before the change.
    pub(super) rights: Rights,
    pub(super) notices: Vec<AccessNotice>,
    /// Whether the cluster version allows more than one schema.
    pub(super) has_schemas: bool,
    /// Whether it allows the system privileges BACKUP and RESTORE.
    pub(super) has_backups: bool,
    /// The error for what needs `Version::V0_2`, unless the cluster has it.
    version_error: Option<SqlError>,
    change: Change,
    roles: Roles,
    edited_roles: BTreeSet<RoleId>,
    databases: BTreeMap<u64, DatabaseDesc>,
    /// The lists of relations, and of the schemas that have a descriptor.
    lists: BTreeMap<u64, Acl>,
    /// The roles to remove from the policies of each table.
    pub(super) untargeted: BTreeMap<u64, BTreeSet<RoleId>>,
    /// The roles that the statement has resolved, for its audit event.
    pub(super) named_roles: RefCell<BTreeSet<String>>,
}

/// The result of a change.
pub(super) struct AccessOutcome<T> {
    pub(super) value: T,
    pub(super) changed: bool,
    pub(super) notices: Vec<AccessNotice>,
}

fn vanished() -> SqlError {
    SqlError::internal("a resolved role or object does not exist")
}

impl<'a> AccessEdits<'a> {
    fn new(snapshot: &'a Snapshot, rights: Rights, has_schemas: bool, has_backups: bool) -> Self {
        Self {
            snapshot,
            rights,
            notices: Vec::new(),
            has_schemas,
            has_backups,
            change: Change::new(snapshot),
            roles: snapshot.roles.clone(),
            edited_roles: BTreeSet::new(),
            databases: BTreeMap::new(),
            lists: BTreeMap::new(),
            untargeted: BTreeMap::new(),
            named_roles: RefCell::default(),
            version_error: None,
        }
    }

    /// Fails unless the cluster has `Version::V0_2`.
    pub(super) fn require_v0_2(&self) -> Result<()> {
        self.version_error.clone().map_or(Ok(()), Err)
    }

    pub(super) fn notice(&mut self, message: String) {
        self.notices.push(AccessNotice { message, warning: None });
    }

    pub(super) fn warn(&mut self, code: &'static str, message: String) {
        self.notices.push(AccessNotice { message, warning: Some(SqlState(code)) });
    }

    /// Returns the roles with the edits so far.
    pub(super) fn roles(&self) -> &Roles {
        &self.roles
    }

    pub(super) fn add_role(&mut self, name: &str) -> RoleId {
        let id = self.change.take_id();
        self.roles.insert(Arc::new(RoleDesc { id, name: name.to_owned(), ..RoleDesc::default() }));
        self.edited_roles.insert(id);
        id
    }

    pub(super) fn edit_role(&mut self, id: RoleId, edit: impl FnOnce(&mut RoleDesc)) -> Result<()> {
        let mut role = RoleDesc::clone(self.roles.by_id(id).ok_or_else(vanished)?);
        if is_predefined(id) {
            return Err(reserved_name(&role.name));
        }
        edit(&mut role);
        self.roles.insert(Arc::new(role));
        self.edited_roles.insert(id);
        Ok(())
    }

    pub(super) fn remove_role(&mut self, id: RoleId) {
        self.roles.remove(id);
        self.edited_roles.insert(id);
    }

    /// Returns an object as it was before the change.
    pub(super) fn object(&self, object: Object) -> Result<ObjectInfo<'a>> {
        self.snapshot.object(object).ok_or_else(vanished)
    }

    pub(super) fn database(&mut self, id: u64) -> Result<&mut DatabaseDesc> {
        let before = self.snapshot.database_by_id(id).ok_or_else(vanished)?;
        Ok(self.databases.entry(id).or_insert_with(|| DatabaseDesc::clone(before)))
    }

    pub(super) fn acl(&mut self, object: Object) -> Result<(&mut Acl, ObjectKind)> {
        let before = self.object(object)?;
        let acl = match object {
            Object::Database(id) => &mut self.database(id)?.access.database,
            Object::Schema(id) if id == before.database => &mut self.database(id)?.access.schema,
            Object::Schema(id) | Object::Relation(id) | Object::Type(id) => {
                self.lists.entry(id).or_insert_with(|| before.acl.clone())
            }
        };
        Ok((acl, before.kind))
    }

    /// Adds to `event` the roles that are new, and those whose password is set, changed or removed.
    /// The arguments of an idempotent admin call show neither.
    fn with_role_changes(&self, event: AuditEvent) -> AuditEvent {
        let edited = || self.edited_roles.iter().filter_map(|id| self.roles.by_id(*id));
        let before = |id| self.snapshot.roles.by_id(id);
        let created = edited().filter(|role| before(role.id).is_none());
        let passwords = edited().filter(|role| {
            role.verifier.as_ref() != before(role.id).and_then(|it| it.verifier.as_ref())
        });
        event
            .with_list("CreatedRoles", created.map(|role| &role.name))
            .with_list("PasswordChangedFor", passwords.map(|role| &role.name))
    }

    /// Returns the writes of the descriptors that differ. Those of relations keep their `modified`,
    /// because no schema change, transaction or cached sequence value is affected.
    fn into_change(self, now: u64) -> (Change, Vec<AccessNotice>) {
        let (snapshot, mut change) = (self.snapshot, self.change);
        for id in self.edited_roles {
            let role = self.roles.by_id(id);
            if role != snapshot.roles.by_id(id) {
                let bytes = role.map(|role| role.encode_descriptor());
                change.writes.push((layout::descriptor_key(id), bytes));
            }
        }
        for database in self.databases.into_values() {
            if snapshot.database_by_id(database.id).is_some_and(|before| **before != database) {
                let modified = snapshot.version() + 1;
                change.put_database(&DatabaseDesc { modified, modified_nanos: now, ..database });
            }
        }
        for (id, acl) in self.lists {
            if let Some(old) = snapshot.table_by_id(id) {
                let mut table = TableDesc { acl, ..TableDesc::clone(old) };
                if let Some(roles) = self.untargeted.get(&id) {
                    table.edit_row_security(|security| {
                        security.policies.retain_mut(|policy| {
                            policy.roles.retain(|it| !roles.contains(it));
                            !policy.roles.is_empty()
                        });
                    });
                }
                if table != **old {
                    change.put_table(&table);
                }
            } else if let Some(sequence) = snapshot.sequence_by_id(id).filter(|it| *it.acl() != acl)
            {
                let bytes = SequenceDesc::clone(sequence).with_acl(&acl).encode_descriptor();
                change.writes.push((layout::descriptor_key(id), Some(bytes)));
            } else if let Some(ty) = snapshot.type_by_id(id).filter(|it| it.acl != acl) {
                change.put_type(&TypeDesc { acl, ..TypeDesc::clone(ty) });
            } else if let Some(schema) = snapshot.schema_by_id(id).filter(|it| it.acl != acl) {
                change.put_schema(&SchemaDesc { acl, ..SchemaDesc::clone(schema) });
            }
        }
        (change, self.notices)
    }
}

impl SchemaChanger {
    /// Applies `edit`, unless it changes nothing. Outside a transaction of `session`, waits until
    /// all nodes know the result.
    pub(super) async fn change_access<T>(
        &self,
        session: Option<&SessionInfo>,
        event: &AuditEvent,
        rights: &(dyn Fn(&Snapshot) -> Result<Rights> + Sync),
        edit: &(dyn Fn(&mut AccessEdits<'_>) -> Result<T> + Sync),
    ) -> Result<AccessOutcome<T>> {
        self.node.require_version(Version::ACCESS_CONTROL, "users and privileges").await?;
        let has_schemas = self.node.has_version(Version::MIGRATIONS).await?;
        let has_backups = self.node.has_version(Version::BACKUPS).await?;
        let version_error =
            self.node.require_version(Version::V0_2, "these roles and privileges").await.err();
        let decide = |snapshot: &Snapshot, now| {
            let mut edits = AccessEdits::new(snapshot, rights(snapshot)?, has_schemas, has_backups);
            edits.version_error.clone_from(&version_error);
            let value = edit(&mut edits)?;
            let named = edits.named_roles.take();
            if named.iter().filter_map(|it| snapshot.roles.find(it)).any(|it| is_predefined(it.id))
            {
                edits.require_v0_2()?;
            }
            let event = edits.with_role_changes(event.clone());
            let (mut change, notices) = edits.into_change(now);
            let outcome = AccessOutcome { value, changed: !change.writes.is_empty(), notices };
            if !outcome.changed {
                return Ok(Decision::Done((outcome, None)));
            }
            let ChangedNames { objects, roles } = ChangedNames::of(snapshot, &change.writes)?;
            let roles = roles.into_iter().chain(named);
            let event = event.with_list("Objects", objects).with_list("Roles", roles);
            change.record(&self.node, &event);
            Ok(Decision::Publish(change, (outcome, Some(event))))
        };
        let ((outcome, event), applied) = match session {
            Some(info) => self.apply_change(info, decide).await?,
            None => {
                self.change_catalog(decide).await.map(|(it, at)| (it, Applied::Published(at)))?
            }
        };
        match (event, session.and_then(SessionInfo::schema_txn)) {
            (None, _) => {}
            (Some(event), Some(txn)) => txn.state.lock().edit().events.push(event),
            (Some(event), None) => event.log_change(&self.node),
        }
        // Also without a change, because an earlier attempt may have ended before this wait.
        applied.wait_for_nodes(&self.node).await.map(|()| outcome)
    }
}
