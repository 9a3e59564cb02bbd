//! The rules for granting and revoking privileges.

use crdb_sql_catalog::acl::{BACKUP, DefaultGrant, Held, Mask, ObjectKind, mask_of};
use crdb_sql_catalog::column_acl::OF_COLUMN;
use crdb_sql_catalog::role::{PUBLIC_ROLE, RoleId, system_mask, system_privileges};
use crdb_sql_catalog::{Need, Object, ObjectInfo, denied};
use crdb_sqlfront::ast::{ColumnPrivilege, GrantAction, Privilege, SystemPrivilege};
use crdb_value::{Result, SqlError, SqlState};

use super::edits::AccessEdits;

/// A plain REVOKE with CASCADE.
pub(super) const REVOKE: GrantAction = GrantAction::Revoke { only_option: false, cascade: true };

fn check_grantee(action: GrantAction, grantee: RoleId) -> Result<()> {
    if grantee == PUBLIC_ROLE && action == (GrantAction::Grant { with_option: true }) {
        let message = "grant options can only be granted to roles";
        return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
    }
    Ok(())
}

impl AccessEdits<'_> {
    /// Chooses the role in whose name the author grants `mask` on an object or its `column`, and
    /// returns it with the part that it may grant. Admins and the members of the owner act as the
    /// owner.
    fn grantor(
        &self,
        object: ObjectInfo<'_>,
        column: Option<u32>,
        mask: Mask,
    ) -> Result<(RoleId, Mask)> {
        if self.rights.is_member(object.acl.owner()) {
            return Ok((object.acl.owner(), mask));
        }
        let own = self.rights.role()?;
        let options = |role| {
            let on_column = column.map(|id| object.acl.held_on_column(Some(id), |it| it == role));
            let held = object.acl.held(object.kind, |it| it == role);
            (role, held.union(on_column.unwrap_or_default()).grantable & mask)
        };
        let best = self.rights.inherited().map(options);
        Ok(best.max_by_key(|(role, mask)| (mask.count_ones(), *role == own)).unwrap_or((own, 0)))
    }

    /// Returns the grantors and the privileges of a change, given the `chosen` ones. A REVOKE acts
    /// for all of the author's roles: the choice depends on the column and changes with time, so
    /// it could miss the author's own grant.
    fn acting_for(
        &self,
        action: GrantAction,
        (chosen, grantable): (RoleId, Mask),
        requested: Mask,
    ) -> (Vec<RoleId>, Mask) {
        match action.is_grant() {
            true => (vec![chosen], grantable),
            false => (self.rights.inherited().chain([chosen]).collect(), requested),
        }
    }

    /// Applies a GRANT or REVOKE on one object. As in PostgreSQL, privileges for which the author
    /// has no grant option cause only a warning.
    pub(super) fn change_privileges(
        &mut self,
        action: GrantAction,
        privileges: &[Privilege],
        object: Object,
        grantees: &[RoleId],
    ) -> Result<()> {
        self.rights.check(&[Need::Visible(object)])?;
        let info = self.object(object)?;
        let requested = info.kind.mask(privileges)?;
        let held = self.rights.held(object);
        // Privileges on columns alone do not count here.
        if held.privileges | held.grantable == 0 {
            self.rights.check(&[Need::Privilege(object, requested)])?;
        }
        if requested & BACKUP != 0 && action.is_grant() {
            self.require_v0_2()?;
            // A backup has all rows, also those of tables that the database's owner cannot read.
            self.rights.check(&[Need::Admin("grant BACKUP")])?;
            if action == (GrantAction::Grant { with_option: true }) {
                return Err(SqlError::unsupported("the grant option for BACKUP"));
            }
        }
        let revokes_all = privileges.is_empty() && !action.is_grant();
        let requested =
            requested | if revokes_all && info.kind == ObjectKind::Database { BACKUP } else { 0 };
        let (grantor, mask) = self.grantor(info, None, requested)?;
        if mask == 0 || mask != requested && !privileges.is_empty() {
            self.warn_of_missing_option(action, mask, &format!("\"{}\"", info.name));
        }
        let (grantors, mask) = self.acting_for(action, (grantor, mask), requested);
        let (acl, kind) = self.acl(object)?;
        grantees.iter().try_for_each(|grantee| {
            check_grantee(action, *grantee)?;
            acl.apply(kind, (&grantors, *grantee), action, mask)
        })
    }

    /// Revokes privileges whoever has granted them, with all that the grantee has passed on. An
    /// author that cannot act as the owner revokes only its own grants.
    pub(super) fn revoke_for_all_grantors(
        &mut self,
        privileges: &[Privilege],
        object: Object,
        grantee: RoleId,
    ) -> Result<()> {
        self.change_privileges(REVOKE, privileges, object, &[grantee])?;
        if !self.rights.is_member(self.object(object)?.acl.owner()) {
            return Ok(());
        }
        let (acl, kind) = self.acl(object)?;
        let received = acl.granted_entries().filter(|it| it.grantee == grantee);
        let grantors = Vec::from_iter(received.map(|it| it.grantor));
        acl.apply(kind, (&grantors, grantee), REVOKE, kind.mask(privileges)?)
    }

    fn warn_of_missing_option(&mut self, action: GrantAction, granted: Mask, object: &str) {
        let amount = if granted == 0 { "no" } else { "not all" };
        let (code, verb) = if action.is_grant() {
            ("01007", "were granted")
        } else {
            ("01006", "could be revoked")
        };
        self.warn(code, format!("{amount} privileges {verb} for {object}"));
    }

    /// Applies one item of a GRANT or REVOKE that names columns.
    pub(super) fn change_column_privilege(
        &mut self,
        action: GrantAction,
        ColumnPrivilege { privilege, columns }: &ColumnPrivilege,
        object: Object,
        grantees: &[RoleId],
    ) -> Result<()> {
        if columns.is_empty() {
            return self.change_privileges(action, privilege.as_slice(), object, grantees);
        }
        self.require_v0_2()?;
        self.rights.check(&[Need::Visible(object)])?;
        let invalid = |message: String| SqlError::new(SqlState::INVALID_GRANT_OPERATION, message);
        let table =
            if let Object::Relation(id) = object { self.snapshot.table_by_id(id) } else { None };
        let table = table
            .ok_or_else(|| invalid("column privileges are only valid for relations".to_owned()))?;
        if let Some(other) = privilege.filter(|it| mask_of(*it) & OF_COLUMN == 0) {
            return Err(invalid(format!("invalid privilege type {other} for column")));
        }
        let (info, requested) = (self.object(object)?, privilege.map_or(OF_COLUMN, mask_of));
        for name in columns {
            let shown = format!("column \"{}\" of relation \"{}\"", name.value, table.name);
            let column = table.column_index(&name.value).and_then(|at| table.columns.get(at));
            let undefined =
                || SqlError::new(SqlState::UNDEFINED_COLUMN, format!("{shown} does not exist"));
            let column = column.ok_or_else(undefined)?.id;
            let held = self.rights.held_on_column(table.id, Some(column));
            if (held.privileges | held.grantable) & OF_COLUMN == 0 {
                return Err(denied(format!("permission denied for {shown}")));
            }
            let (grantor, mask) = self.grantor(info, Some(column), requested)?;
            if mask == 0 {
                self.warn_of_missing_option(action, mask, &shown);
            }
            let (grantors, mask) = self.acting_for(action, (grantor, mask), requested);
            let (acl, _) = self.acl(object)?;
            for grantee in grantees {
                check_grantee(action, *grantee)?;
                acl.apply_to_column(column, (&grantors, *grantee), action, mask)?;
            }
        }
        Ok(())
    }

    /// Applies a GRANT SYSTEM or REVOKE SYSTEM, where no privileges means all.
    pub(super) fn change_system_privileges(
        &mut self,
        action: GrantAction,
        privileges: &[SystemPrivilege],
        grantee: RoleId,
    ) -> Result<()> {
        let is_known = |it: &SystemPrivilege| {
            self.has_backups || !matches!(it, SystemPrivilege::Backup | SystemPrivilege::Restore)
        };
        if let Some(new) = privileges.iter().find(|it| !is_known(it)) {
            let message =
                format!("the system privilege {new} needs a later version of the cluster");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
                .with_hint("Finish the upgrade of the cluster."));
        }
        let privileges = if privileges.is_empty() { SystemPrivilege::ALL } else { privileges };
        let mask =
            privileges.iter().filter(|it| is_known(it)).fold(0, |mask, it| mask | system_mask(*it));
        if let Some(missing) = system_privileges(mask & !self.rights.system().grantable).next() {
            return Err(denied(format!("must have grant option on system privilege {missing}")));
        }
        check_grantee(action, grantee)?;
        self.edit_role(grantee, |role| {
            let held = Held { privileges: role.system, grantable: role.system_grantable };
            Held { privileges: role.system, grantable: role.system_grantable } =
                held.after(action, mask);
        })
    }

    /// Applies ALTER DEFAULT PRIVILEGES for one creator, where `PUBLIC_ROLE` stands for all.
    /// `schema` may be `DefaultGrant::ALL_SCHEMAS`.
    pub(super) fn change_default_privileges(
        &mut self,
        action: GrantAction,
        privileges: &[Privilege],
        (database, schema, on_sequences): (u64, u64, bool),
        (creator, grantee): (RoleId, RoleId),
    ) -> Result<()> {
        let authority = match creator {
            PUBLIC_ROLE => Need::Admin("alter default privileges for all roles"),
            creator => Need::Member(creator),
        };
        self.rights.check(&[Need::connect(database), authority])?;
        check_grantee(action, grantee)?;
        if creator == grantee && creator != PUBLIC_ROLE && !action.is_grant() {
            return Err(SqlError::unsupported("revoking default privileges from the owner"));
        }
        let kind = if on_sequences { ObjectKind::Sequence } else { ObjectKind::Table };
        let mask = kind.mask(privileges)?;
        let scope = self.has_schemas.then_some(schema);
        let grants = &mut self.database(database)?.access.default_grants;
        let key = |it: &DefaultGrant| (it.creator, it.on_sequences, it.grantee, it.scope);
        let new = DefaultGrant { creator, on_sequences, grantee, held: Held::default(), scope };
        grants.extend(grants.iter().all(|it| key(it) != key(&new)).then_some(new));
        // A grant without a scope was made either with or without IN SCHEMA, so both revoke it.
        let unscoped = (!action.is_grant()
            && [DefaultGrant::ALL_SCHEMAS, database].contains(&schema))
        .then(|| key(&DefaultGrant { scope: None, ..new }));
        for grant in
            grants.iter_mut().filter(|it| key(it) == key(&new) || Some(key(it)) == unscoped)
        {
            grant.held = grant.held.after(action, mask);
        }
        grants.retain(|it| it.held.privileges != 0);
        grants.sort_by_key(key);
        Ok(())
    }

    /// Revokes all privileges of a role in a database, and removes it from the default privileges
    /// and the policies there. A policy without a role is dropped.
    pub(super) fn revoke_all(&mut self, role: RoleId, database: u64) -> Result<()> {
        let snapshot = self.snapshot;
        for object in snapshot.objects(database) {
            if self.object(object)?.acl.grants_to(role) {
                let (acl, kind) = self.acl(object)?;
                acl.revoke_all(kind, role);
            }
        }
        for table in snapshot.tables(database) {
            if table.policies().iter().any(|it| it.roles.contains(&role)) {
                // Otherwise a role could rid itself of a restrictive policy.
                self.rights.check(&[Need::Owner(Object::Relation(table.id))])?;
                self.acl(Object::Relation(table.id))?;
                self.untargeted.entry(table.id).or_default().insert(role);
            }
        }
        let grants = &mut self.database(database)?.access.default_grants;
        grants.retain(|it| it.creator != role && it.grantee != role);
        Ok(())
    }
}
