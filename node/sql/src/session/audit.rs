//! The audit events of a session's statements.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crdb_sql_catalog::acl::{Held, Mask, SELECT};
use crdb_sql_catalog::role::Audited;
use crdb_sql_catalog::{CatalogData, Object};
use crdb_sql_plan::physical::{PlanTables, Prepared};
use crdb_sql_runtime::activity::format_id;
use crdb_sql_runtime::audit::{Actor, AuditEvent};
use crdb_sql_runtime::context::SessionEffects;
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sqlfront::ast::{AccessStatement, GrantTarget, RoleSpec, Statement};
use crdb_value::names::quote_ident;
use crdb_value::{Result, SqlError, SqlState};

use super::{CancelFlag, Session};

/// The record of a running schema change. If the change is interrupted, dropping this writes it.
pub(super) struct DdlEvent {
    event: Option<AuditEvent>,
    /// Whether the statement records its success by itself.
    has_own_event: bool,
    node: Arc<NodeRuntime>,
    effects: Arc<SessionEffects>,
}

impl DdlEvent {
    fn take(&mut self) -> Option<AuditEvent> {
        let objects = std::mem::take(&mut *self.effects.changed_objects.lock());
        Some(self.event.take()?.with_list("Objects", objects))
    }

    /// Records the outcome, which within a transaction waits for the commit. A failed change is
    /// recorded too, because it may have taken effect in part.
    pub(super) fn finish(mut self, error: Option<&SqlError>) {
        let Some(event) = self.take() else { return };
        let txn = self.effects.schema.lock().upgrade();
        match (error, txn) {
            (Some(error), _) if error.code == SqlState::INSUFFICIENT_PRIVILEGE => {}
            (Some(error), _) => event.with_code(error.code).log(&self.node),
            (None, _) if self.has_own_event => {}
            (None, Some(txn)) => txn.state.lock().edit().ddl_events.push(event),
            (None, None) => event.log(&self.node),
        }
    }
}

impl Drop for DdlEvent {
    fn drop(&mut self) {
        if let Some(event) = self.take() {
            event.with_code(SqlState::COMPLETION_UNKNOWN).log(&self.node);
        }
    }
}

impl Session {
    /// Starts the audit event of a statement, whose text has no password.
    pub(super) fn audit_event(&self, kind: &'static str, text: &str) -> AuditEvent {
        let env = &self.info.env;
        self.audit.has_recorded.store(true, Ordering::Relaxed);
        let actor = Actor { user: env.user.clone(), address: self.client_address.clone() };
        let text: String = text.chars().take(self.info.node.limits.audit_text_chars).collect();
        AuditEvent::new(kind, actor)
            .with("Statement", text)
            .with("Role", env.current_user())
            .with("DatabaseName", &env.database)
            .with("SessionID", format_id(self.registration.id()))
    }

    fn running_event(&self, kind: &'static str) -> AuditEvent {
        let most = self.info.node.limits.audit_text_chars;
        let event = self.audit_event(kind, &self.registration.statement_text(most));
        match &self.audit.executed {
            Some((id, text)) if self.registration.statement_id() == Some(*id) => {
                event.with("PreparedStatement", text.truncated(most))
            }
            _ => event,
        }
    }

    /// Waits until the audit log has room for the records of a further statement.
    pub(super) async fn wait_for_audit_log(&self, cancel: &CancelFlag) -> Result<()> {
        let node = &self.info.node;
        while node.audit_log.is_full() {
            cancel.check()?;
            node.timer.sleep(node.limits.offline_poll_interval).await;
        }
        self.audit.has_recorded.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Starts the event of a statement on roles, privileges or owners.
    pub(super) fn access_event(&self, statement: &AccessStatement) -> AuditEvent {
        use AccessStatement as A;
        let name = |role: &RoleSpec| match role {
            RoleSpec::Named(name) => name.value.clone(),
            RoleSpec::CurrentUser => self.info.env.current_user().to_owned(),
            RoleSpec::SessionUser => self.info.env.user.clone(),
        };
        // The formatted statement has no comments that could push its end past the limit.
        let event = self.audit_event(event_type(statement), &statement.to_string());
        let (action, privileges): (_, Vec<_>) = match statement {
            A::CreateRole { member_of, .. } => {
                return event.with_list("GrantedRoles", member_of.iter().map(name));
            }
            A::Membership(grant) => {
                return event.with_list("GrantedRoles", grant.items.iter().map(name));
            }
            A::SystemPrivileges(it) => {
                (it.action, it.items.iter().map(ToString::to_string).collect())
            }
            A::ColumnPrivileges(it, _) => {
                (it.action, it.items.iter().map(ToString::to_string).collect())
            }
            A::Privileges(it, _) | A::DefaultPrivileges { grant: it, .. } => {
                (it.action, it.items.iter().map(ToString::to_string).collect())
            }
            _ => return event,
        };
        let all = privileges.is_empty().then(|| "ALL".to_owned());
        let event = event.with("Action", if action.is_grant() { "GRANT" } else { "REVOKE" });
        event.with_list("Privileges", privileges.into_iter().chain(all))
    }

    /// Starts the record of a schema change.
    pub(super) fn begin_ddl_event(&self, tag: &str, statement: &Statement) -> DdlEvent {
        let mut event = self.begin_failure_event(tag);
        *self.info.effects.changed_objects.lock() = BTreeSet::from_iter(match statement {
            Statement::CreateDatabase(it) => Some(quote_ident(&it.name.value)),
            Statement::DropDatabase(it) => Some(quote_ident(&it.name.value)),
            _ => None,
        });
        event.has_own_event = match statement {
            Statement::Access(it) => !matches!(**it, AccessStatement::DropOwned { .. }),
            Statement::SetClusterSetting { .. } | Statement::ConfigureZone(_) => true,
            _ => false,
        };
        event
    }

    /// Like [`Self::begin_ddl_event`], for a statement that records its success by itself.
    pub(super) fn begin_failure_event(&self, tag: &str) -> DdlEvent {
        self.info.effects.changed_objects.lock().clear();
        DdlEvent {
            event: Some(self.running_event("ddl").with("Tag", tag)),
            has_own_event: true,
            node: Arc::clone(&self.info.node),
            effects: Arc::clone(&self.info.effects),
        }
    }

    /// Records the running statement if `error` refuses it for a lack of privileges.
    pub(super) fn audit_refusal(&self, error: &SqlError) {
        if error.code == SqlState::INSUFFICIENT_PRIVILEGE {
            self.audit_denial("statement_denied", error);
        }
    }

    pub(super) fn audit_denial(&self, kind: &'static str, error: &SqlError) {
        let (event, fields) = (self.running_event(kind).with_code(error.code), error.fields());
        let event =
            event.with("ErrorText", &error.message).with_list("Objects", fields.denied_object);
        event.with_list("Privileges", fields.missing_privileges).log(&self.info.node);
    }

    /// Records the audited accesses of a plan before it runs. `planned` is the plan's catalog,
    /// which may be a past one.
    pub(super) fn audit_accesses(&mut self, planned: &CatalogData, tables: &PlanTables) {
        let is_current = self.rights_catalog.as_deref().is_some_and(|it| std::ptr::eq(it, planned));
        if is_current
            && !tables.is_audited
            && self.audit.published.is_none()
            && self.audit.of_roles == Audited::default()
        {
            return;
        }
        // The actions of foreign keys need no privilege.
        let written = tables.uses.iter().filter(|it| it.writes).map(|it| (it.table, 0));
        self.record_accesses(planned, tables.needs.relations().chain(written));
    }

    /// Records a read of `tables` if the error of a write shows their values.
    pub(super) fn audit_shown_row(&mut self, error: &SqlError, tables: impl Iterator<Item = u64>) {
        let shows_row = error.fields().detail.is_some()
            && (error.code.0.starts_with("23") || error.code == SqlState::PROGRAM_LIMIT);
        if let Some(catalog) = self.rights_catalog.clone().filter(|_| shows_row) {
            self.record_accesses(&catalog, tables.map(|it| (it, SELECT)));
        }
    }

    /// Like [`Self::audit_shown_row`], for the tables that a statement writes.
    pub(super) fn audit_failed_plan(&mut self, error: &SqlError, prepared: &Prepared) {
        let plan = prepared.plan();
        self.audit_shown_row(
            error,
            plan.tables.uses.iter().filter(|it| it.writes).map(|it| it.table),
        );
    }

    /// Records those of `all` relations and privileges that are audited, once for a statement.
    pub(super) fn record_accesses(
        &mut self,
        planned: &CatalogData,
        all: impl Iterator<Item = (u64, Mask)>,
    ) {
        let current = self.rights_catalog.as_deref().unwrap_or(planned);
        let table = |id| current.table_by_id(id).or_else(|| planned.table_by_id(id));
        let published = self.audit.published.as_deref();
        let is_audited = |(id, privilege): &(u64, Mask)| {
            let mut audited = table(*id).and_then(|it| it.acl.audited).unwrap_or_default();
            if let Some(setting) = published.and_then(|it| it.table_by_id(*id)?.acl.audited) {
                audited = audited.union(setting);
            }
            let Audited { reads, writes } = audited.union(self.audit.of_roles);
            if *privilege == SELECT { reads } else { writes }
        };
        let mut accesses = all.filter(is_audited).peekable();
        if accesses.peek().is_none() {
            return;
        }
        let (statement, accesses) =
            (self.registration.statement_id(), BTreeSet::from_iter(accesses));
        let (recorded_statement, recorded) = &self.audit.recorded;
        if statement.is_some() && *recorded_statement == statement && accesses.is_subset(recorded) {
            return;
        }
        let objects = published.into_iter().chain([planned]).flat_map(|catalog| {
            accesses.iter().filter_map(|(id, _)| catalog.full_object_name(Object::Relation(*id)))
        });
        let privileges = accesses.iter().fold(0, |all, (_, it)| all | it);
        let privileges = Held { privileges, grantable: 0 }.listed().map(|(it, _)| it.name());
        let kinds = accesses.iter().map(|(_, it)| if *it == SELECT { "READ" } else { "WRITE" });
        let event = self
            .running_event("table_access")
            .with_list("Access", kinds)
            .with_list("Objects", objects);
        event.with_list("Privileges", privileges).log(&self.info.node);
        self.audit.recorded = (statement, accesses);
    }
}

/// Returns the `eventType` of a statement. It is CockroachDB's where that has one.
fn event_type(statement: &AccessStatement) -> &'static str {
    use AccessStatement as A;
    match statement {
        A::CreateRole { .. } => "create_role",
        A::AlterRole { .. } | A::RoleDefault { .. } => "alter_role",
        A::DropRole { .. } => "drop_role",
        A::Membership(grant) if grant.action.is_grant() => "grant_role",
        A::Membership(_) => "revoke_role",
        A::SystemPrivileges(_) => "change_system_privilege",
        A::Privileges(_, GrantTarget::Databases(_)) => "change_database_privilege",
        A::Privileges(_, GrantTarget::Schemas(_)) => "change_schema_privilege",
        A::Privileges(..) | A::ColumnPrivileges(..) => "change_table_privilege",
        A::DefaultPrivileges { .. } => "alter_default_privileges",
        A::SetOwner { target: GrantTarget::Databases(_), .. } => "alter_database_owner",
        A::SetOwner { target: GrantTarget::Schemas(_), .. } => "alter_schema_owner",
        A::SetOwner { .. } => "alter_table_owner",
        A::Audit { .. } => "change_audit_setting",
        A::ReassignOwned { .. } => "reassign_owned",
        A::DropOwned { .. } => "drop_owned",
    }
}
