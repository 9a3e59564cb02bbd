//! The session's user and role, and its statements on roles, privileges and owners.

use std::sync::Arc;

use crdb_auth::Verifier;
use crdb_sql_catalog::CatalogData;
use crdb_sql_catalog::role::ROOT_ROLE;
use crdb_sql_plan::analyze::{Params, statement_needs};
use crdb_sql_schema::{AccessNotice, RoleChange};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{AccessStatement, OptionValue, Statement};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::login::variable_change;
use super::utility::tagged;
use super::{CancelFlag, ExecResult, Notice, Session, Severity, literal_text};

impl Session {
    /// Takes the session's rights from `catalog`, which must be the current one.
    pub(super) fn use_rights(&mut self, catalog: Arc<CatalogData>) {
        self.audit.published =
            self.info.schema_txn().and_then(|it| it.state.lock().published.clone());
        let env = &mut self.info.env;
        env.identity = env.identity.at(&catalog, &env.user);
        env.rights = env.rights_at(&catalog);
        self.audit.follow_roles(&catalog, env);
        self.rights_catalog = Some(catalog);
        self.resolve_path();
        self.report_superuser();
    }

    /// Keeps the variable `is_superuser` in line with the rights, also after a rollback.
    pub(super) fn report_superuser(&mut self) {
        let (env, name) = (&mut self.info.env, "is_superuser");
        let value = if env.rights.is_admin() { "on" } else { "off" };
        if self.rights_catalog.is_some() && env.vars.get(name).ok() != Some(value) {
            env.vars.set_fixed(name, value.to_owned());
            self.pending_parameters.push((name.to_owned(), value.to_owned()));
        }
    }

    /// Brings the rights up to date for a historical statement. Root has all in any version, so its
    /// follower reads work on a node without a valid liveness record.
    pub(super) async fn refresh_rights(&mut self) -> Result<()> {
        let (catalog, env) = (self.info.node.catalog(), &self.info.env);
        let is_root =
            |data: &Arc<CatalogData>| env.identity.at(data, &env.user).role() == Some(ROOT_ROLE);
        let data = match catalog.latest().filter(is_root) {
            Some(data) if self.info.schema_txn().is_none() => data,
            _ => self.info.pin_catalog().await?.data(),
        };
        if !self.rights_catalog.as_ref().is_some_and(|known| Arc::ptr_eq(known, &data)) {
            self.use_rights(data);
        }
        Ok(())
    }

    /// Checks the needs of a utility statement on the cluster.
    pub(super) async fn authorize(&mut self, statement: &Statement) -> Result<()> {
        self.refresh_rights().await?;
        statement_needs(statement).map_or(Ok(()), |needs| self.info.env.rights.check(&needs))
    }

    /// Fails unless SET SESSION AUTHORIZATION names the user who has logged in.
    pub(super) fn check_session_authorization(&self, value: &ast::SetValue) -> Result<()> {
        let ast::SetValue::Values(values) = value else { return Ok(()) };
        match values.as_slice() {
            [user] if literal_text(user)? == self.info.env.user => Ok(()),
            _ => Err(SqlError::unsupported("SET SESSION AUTHORIZATION to another user")
                .with_hint("Use SET ROLE.")),
        }
    }

    /// Runs a statement on roles, privileges or owners.
    pub(super) async fn change_access(
        &mut self,
        statement: &AccessStatement,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let mut result = tagged(statement.tag());
        let options = match statement {
            AccessStatement::CreateRole { options, .. }
            | AccessStatement::AlterRole { options, .. } => {
                self.role_change(options, params, &mut result.notices)?
            }
            AccessStatement::RoleDefault { role, name, value, .. } => {
                let default =
                    Some(variable_change(&self.info.node, name.as_deref(), value, role.is_some())?);
                RoleChange { default, ..RoleChange::default() }
            }
            _ => RoleChange::default(),
        };
        let event = self.access_event(statement);
        self.lend_txn(cancel).await?;
        let notices = self
            .services
            .schema
            .run_access_statement(&self.info, statement, &options, &event)
            .await?;
        result.notices.extend(notices.into_iter().map(|AccessNotice { message, warning }| {
            match warning {
                Some(code) => Notice { severity: Severity::Warning, code, message, hint: None },
                None => Notice::new(message),
            }
        }));
        Ok(result)
    }

    /// Evaluates the options of a role, which turns its password into a verifier.
    fn role_change(
        &self,
        options: &ast::RoleOptions,
        params: Params<'_>,
        notices: &mut Vec<Notice>,
    ) -> Result<RoleChange> {
        let format = self.format_settings();
        let text = |value: &OptionValue| match value {
            OptionValue::Null => None,
            OptionValue::Text(text) => Some(text.clone()),
            OptionValue::Placeholder(number, _) => {
                let at = usize::from(*number).wrapping_sub(1);
                let (value, ty) = params.values.iter().zip(params.types).nth(at)?;
                (!value.is_null()).then(|| value.to_text(*ty, format))
            }
        };
        let verifier = match options.password.as_ref().map(text) {
            Some(Some(password)) => {
                let verifier = (!password.is_empty()).then(|| self.verifier(&password));
                let verifier = verifier.transpose()?.filter(|it| !it.is_of_empty_password());
                if verifier.is_none() {
                    let message = "empty string is not a valid password, clearing password";
                    notices.push(Notice::new(message));
                }
                Some(verifier.map(|it| it.to_text()))
            }
            other => other,
        };
        let valid_until = match options.valid_until.as_ref().map(text) {
            Some(Some(time)) => {
                Some(match Datum::decode_text(SqlType::TimestampTz, &time, format)? {
                    Datum::TimestampTz(time) => Some(time.to_i64().ok_or_else(|| {
                        SqlError::unsupported("VALID UNTIL a time after 294247-01-10 04:00:54")
                            .with_hint("Use VALID UNTIL 'infinity'.")
                    })?),
                    _ => None,
                })
            }
            other => other.map(|_| None),
        };
        let ast::RoleOptions { login, create_db, create_role, bypass_rls, no_superuser, .. } =
            *options;
        Ok(RoleChange {
            login,
            create_db,
            create_role,
            bypass_rls,
            no_superuser,
            verifier,
            valid_until,
            connection_limit: options.connection_limit.map(connection_limit).transpose()?,
            default: None,
        })
    }

    /// Hashes a password, unless the client has done so already.
    fn verifier(&self, password: &str) -> Result<Verifier> {
        if password.starts_with("SCRAM-SHA-256$") {
            return Verifier::parse(password).map_err(|error| {
                SqlError::new(SqlState::INVALID_PARAMETER_VALUE, error.to_string())
            });
        }
        let digest = password.strip_prefix("md5").unwrap_or_default();
        if digest.len() == 32 && digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(SqlError::unsupported("passwords that are hashed with MD5")
                .with_hint("Send the password itself, or a SCRAM-SHA-256 verifier."));
        }
        let node = &self.info.node.env;
        let salt = u128::from(node.random_u64()) << 64 | u128::from(node.random_u64());
        Ok(Verifier::new(password, salt.to_be_bytes()))
    }
}

fn connection_limit(limit: i64) -> Result<Option<u32>> {
    if !(-1..=i32::MAX.into()).contains(&limit) {
        let message = format!("invalid connection limit: {limit}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(u32::try_from(limit).ok())
}
