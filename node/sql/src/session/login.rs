//! The start of a session: its database, its user's connection limit, and the defaults of its
//! variables.

use bytes::Bytes;
use crdb_proto::admin::Liveness;
use crdb_sql_catalog::role::PUBLIC_ROLE;
use crdb_sql_catalog::{CatalogData, DatabaseDesc, Need};
use crdb_sql_expr::{DUMPED_DIALECT, Vars};
use crdb_sql_plan::analyze::undefined_database;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_schema::VariableChange;
use crdb_sqlfront::ast::SetValue;
use crdb_value::{Result, SqlError, SqlState};
use futures::future::join_all;

use super::utility::{setting_list, setting_text};
use super::{Notice, Session, Severity};

/// Checks the SET or RESET of a default. Only that `of_role` may choose a role.
pub(super) fn variable_change(
    node: &NodeRuntime,
    name: Option<&str>,
    value: &SetValue,
    of_role: bool,
) -> Result<VariableChange> {
    let name = match name {
        None => return Ok(VariableChange::ResetAll),
        Some(name) if name == "database" || name == "role" && !of_role => {
            let message = format!("parameter \"{name}\" cannot have a default");
            return Err(SqlError::new(SqlState("55P02"), message));
        }
        Some(DUMPED_DIALECT) => "dialect",
        Some(name) => name,
    };
    let SetValue::Values(values) = value else { return Ok(VariableChange::Reset(name.to_owned())) };
    let text =
        setting_list(name, values.iter().map(|it| setting_text(name, it)).collect::<Result<_>>()?);
    if name == "dialect" {
        node.check_dialect(&text)?;
    }
    Ok(VariableChange::Set(name.to_owned(), Vars::default().check(name, &text)?))
}

impl Session {
    /// Applies the defaults of the session's database and user. Fails with 3D000 if the database
    /// does not exist, with 42501 if the user may not connect to it, and with 53300 beyond the
    /// user's connection limit. Call it once, before confirming the connection to the client.
    pub async fn check_database(&mut self) -> Result<()> {
        let snapshot = self.refresh_names().await?;
        let name = &self.info.env.database;
        let database = snapshot.database(name).ok_or_else(|| undefined_database(name))?;
        let admitted = self.admit(&snapshot, database.id).await;
        admitted.inspect_err(|error| self.audit_denial("connection_denied", error))?;
        self.apply_defaults(&snapshot, database)?;
        self.choose_dump_dialect()?;
        if self.info.env.dialect.rules().has_version_15_catalogs {
            let [collate, ctype] = database.locale.names();
            self.info.env.vars.set_fixed("lc_collate", collate.to_owned());
            self.info.env.vars.set_fixed("lc_ctype", ctype.to_owned());
        }
        self.info.env.vars.save_as_reset_values();
        Ok(())
    }

    async fn admit(&self, snapshot: &Snapshot, database: u64) -> Result<()> {
        self.info.env.check_role(&snapshot.data(), self.info.env.role())?;
        self.info.env.rights.check(&[Need::connect(database)])?;
        Box::pin(self.check_connection_limit(snapshot)).await
    }

    /// Fails if the user has too many sessions. This one is listed already, so of two concurrent
    /// logins at least one sees the other. The older one then waits for the younger to fail.
    async fn check_connection_limit(&self, catalog: &CatalogData) -> Result<()> {
        let (node, user) = (&self.info.node, self.registration.client().user_id);
        let limit = catalog.roles.by_id(user).and_then(|it| it.connection_limit);
        let Some(limit) = limit.filter(|_| !catalog.roles.is_admin(user)) else { return Ok(()) };
        let own = self.registration.id().to_be_bytes();
        for _ in 0..node.limits.connection_limit_checks {
            let ids = self.session_ids(user).await;
            if ids.len() as u64 <= u64::from(limit) {
                return Ok(());
            }
            if ids.iter().filter(|it| it[..] < own[..]).count() as u64 >= u64::from(limit) {
                break;
            }
            node.timer.sleep(node.limits.liveness_poll_interval).await;
        }
        let message = format!("too many connections for role \"{}\"", self.info.env.user);
        Err(SqlError::new(SqlState("53300"), message))
    }

    /// Lists the sessions of a user on the live nodes that respond.
    async fn session_ids(&self, user: u64) -> Vec<Bytes> {
        let node = &self.info.node;
        let mut sessions = node.sessions();
        if let Some(peers) = node.peers() {
            let live = peers.status().into_iter().filter(|it| it.liveness() == Liveness::Live);
            let live = Vec::from_iter(live.filter_map(|it| Some(it.descriptor?.node_id)));
            let others = peers.nodes().into_iter().filter(|it| live.contains(&it.get()));
            let listed = join_all(others.map(|it| peers.sessions(it))).await;
            sessions.extend(listed.into_iter().flatten().flatten());
        }
        sessions
            .into_iter()
            .filter(|it| it.user_id == user && !it.internal)
            .map(|it| it.id)
            .collect()
    }

    /// Applies the defaults from the most general to the most specific.
    fn apply_defaults(&mut self, snapshot: &Snapshot, database: &DatabaseDesc) -> Result<()> {
        let of =
            |role, database| Some(&snapshot.roles.by_id(role)?.defaults.get(&database)?.values);
        let user = self.registration.client().user_id;
        let levels =
            [of(PUBLIC_ROLE, 0), Some(&database.defaults), of(user, 0), of(user, database.id)];
        for (name, value) in levels.into_iter().flatten().flatten() {
            if self.client_variables.contains(name) {
                continue;
            }
            // As in PostgreSQL, a role that the user has lost does not lock it out.
            if name == "role"
                && let Err(error) = self.info.env.check_role(&snapshot.data(), value)
            {
                let notice = Notice::new(error.message.clone());
                self.pending_notices.push(Notice { severity: Severity::Warning, ..notice });
                continue;
            }
            self.set_variable(name, value)?;
        }
        Ok(())
    }
}
