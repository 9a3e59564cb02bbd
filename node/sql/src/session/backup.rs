//! BACKUP, RESTORE and DROP BACKUP, and the statements on external connections.

use std::sync::Arc;
use std::time::Duration;

use crdb_kv::AsOf;
use crdb_settings::Version;
use crdb_sql_backup::{
    Arguments, BackupMode, BackupRunner, BackupSpec, Connection, RestoreOptions, RestoreRunner,
    RestoreSpec, RestoreTargets, Targets, backup_error,
};
use crdb_sql_catalog::{Need, Object, named_schemas};
use crdb_sql_plan::analyze::{Params, undefined_database};
use crdb_sql_runtime::jobs::JobRunner;
use crdb_sql_runtime::kv::Batch;
use crdb_sql_schema::resolve_grantee;
use crdb_sqlfront::ast::{
    Argument, Backup, BackupOptions, BackupStatement, BackupTargets, CancelIds, CollectionUris,
    Expr, Grant, GrantAction, Privilege, Restore,
};
use crdb_value::{Datum, Result, SqlError, SqlState};
use futures::FutureExt as _;

use super::backup_columns::columns;
use super::run::read_only_error;
use super::{CancelFlag, ExecResult, Notice, Session};

/// A job that a statement is about to start.
enum JobSpec {
    Backup(BackupSpec),
    Restore(RestoreSpec),
}

impl Session {
    /// Runs a statement on backups. None is transactional.
    pub(super) async fn backup_statement(
        &mut self,
        statement: &BackupStatement,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let tag = statement.tag();
        if self.txn.as_ref().is_some_and(|open| open.explicit) {
            let message = format!("{tag} cannot run inside a transaction block");
            return Err(SqlError::new(SqlState::ACTIVE_TRANSACTION, message));
        }
        let modes = self.txn.as_ref().map_or_else(|| self.default_modes(), |open| open.modes);
        if modes.read_only && !matches!(statement, BackupStatement::Backup(_)) {
            return Err(read_only_error(tag));
        }
        if self.txn.is_some() {
            Box::pin(self.commit(cancel)).await?;
        }
        self.begin_statement().await?;
        // An interrupted job is cancelled, whereas the write of any other statement may arrive.
        if matches!(statement, BackupStatement::Backup(_) | BackupStatement::Restore(_)) {
            return self.run_backup_statement(statement, params, cancel).await;
        }
        self.info.effects.mark_published();
        let event = self.begin_failure_event(tag);
        let outcome = self.run_backup_statement(statement, params, cancel).await;
        event.finish(outcome.as_ref().err());
        outcome
    }

    async fn run_backup_statement(
        &mut self,
        statement: &BackupStatement,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let tag = statement.tag();
        let result = match statement {
            BackupStatement::Backup(backup) => {
                let spec = match Box::pin(self.backup_spec(backup, params)).await {
                    Ok(spec) => JobSpec::Backup(spec),
                    Err(error) => return Err(Box::pin(self.count_failed_start(error)).await),
                };
                Box::pin(self.run_job(spec, &backup.options, cancel)).await?
            }
            BackupStatement::Restore(restore) => {
                let spec = Box::pin(self.restore_spec(restore, params)).await?;
                let from = spec.collection.clone();
                match Box::pin(self.run_job(JobSpec::Restore(spec), &restore.options, cancel)).await
                {
                    Ok(result) => result,
                    Err(error) => {
                        return Err(
                            Box::pin(self.services.backups.explain_damage(&from, error)).await
                        );
                    }
                }
            }
            BackupStatement::DropChain { if_exists, chain, collection, options } => {
                let place = (chain, collection, options);
                Box::pin(self.drop_chain(statement, place, *if_exists, params)).await?
            }
            BackupStatement::AlterSchedule(id, changes) => {
                let ids = CancelIds::One(id.clone());
                Box::pin(self.alter_schedules(statement, (&ids, changes), params, cancel)).await?
            }
            BackupStatement::CreateSchedule(create) => {
                Box::pin(self.create_schedule(create, params)).await?
            }
            BackupStatement::ControlSchedules(command, ids) => {
                let control = self.control_schedules(statement, (*command, ids), params, cancel);
                return Box::pin(control).await;
            }
            BackupStatement::GrantConnection(grant, name) => {
                Box::pin(self.grant_connection(statement, (grant, name), params)).await?
            }
            _ => Box::pin(self.change_connection(statement, params)).await?,
        };
        Ok(ExecResult { tag: tag.to_owned(), columns: columns(statement).map(Arc::from), ..result })
    }

    pub(super) fn backup_arguments<'a>(&'a self, params: Params<'a>) -> Arguments<'a> {
        Arguments { backups: &self.services.backups, info: &self.info, params }
    }

    async fn backup_time(&mut self, e: Option<&Expr>, params: Params<'_>) -> Result<Option<AsOf>> {
        let Some(e) = e else { return Ok(None) };
        let bound = match e {
            Expr::Placeholder(..) => self.bind_setting(e, params)?,
            _ => e.clone(),
        };
        self.as_of(&bound).await.map(Some)
    }

    async fn backup_spec(&mut self, backup: &Backup, params: Params<'_>) -> Result<BackupSpec> {
        let as_of = self.backup_time(backup.as_of.as_ref(), params).await?;
        let catalog = self.begin_statement_at(as_of).await?.data();
        let arguments = self.backup_arguments(params);
        let targets = Targets::new(&backup.targets, &self.info.env.path, &catalog)?;
        targets.check(&self.info.env.rights, &catalog)?;
        Ok(BackupSpec {
            collection: arguments.collection(&backup.collection, &backup.options).await?,
            description: Backup {
                collection: arguments.bound(&backup.collection)?,
                ..backup.clone()
            }
            .to_string(),
            scope: targets.scope(&catalog)?,
            mode: match &backup.chain {
                None => BackupMode::Full,
                Some(chain) => BackupMode::Incremental(arguments.chain(chain)?),
            },
            as_of: as_of.map(|it| it.timestamp),
            revision_history: backup.options.has("revision_history"),
            keep_protected: None,
            series: String::new(),
            take_over: backup.options.has("take_over"),
        })
    }

    async fn restore_spec(&mut self, restore: &Restore, params: Params<'_>) -> Result<RestoreSpec> {
        let as_of = self.backup_time(restore.as_of.as_ref(), params).await?;
        let (arguments, given) = (self.backup_arguments(params), &restore.options);
        let options = RestoreOptions {
            new_db_name: arguments.option(given, "new_db_name")?,
            new_table_name: arguments.option(given, "new_table_name")?,
            grants: given.has("grants"),
            into_db: arguments.option(given, "into_db")?,
            skip_missing_foreign_keys: given.has("skip_missing_foreign_keys"),
            skip_missing_sequences: given.has("skip_missing_sequences"),
            skip_missing_policies: given.has("skip_missing_policies"),
            skip_missing_views: given.has("skip_missing_views"),
            skip_localities_check: given.has("skip_localities_check"),
            skip_zone_configs: given.has("skip_zone_configs"),
            verify: given.has("verify"),
        };
        let targets = match &restore.targets {
            BackupTargets::Cluster => RestoreTargets::Cluster,
            BackupTargets::Databases(names) => {
                RestoreTargets::Databases(names.iter().map(|it| it.value.clone()).collect())
            }
            BackupTargets::Tables(patterns) => {
                self.check_restores_into(options.into_db.as_deref()).await?;
                let parts = |is_wildcard| {
                    let matching = patterns.iter().filter(|it| it.is_wildcard == is_wildcard);
                    matching
                        .map(|it| it.parts.iter().map(|it| it.value.clone()).collect())
                        .collect()
                };
                let env = &self.info.env;
                let setting = env.vars.get("search_path").unwrap_or_default();
                RestoreTargets::Tables {
                    names: parts(false),
                    wildcards: parts(true),
                    current_database: env.database.clone(),
                    search_path: named_schemas(setting, env.current_user(), env.dialect),
                }
            }
        };
        Ok(RestoreSpec {
            collection: arguments.collection(&restore.collection, given).await?,
            description: Restore {
                collection: arguments.bound(&restore.collection)?,
                ..restore.clone()
            }
            .to_string(),
            chain: arguments.chain(&restore.chain)?,
            as_of: as_of.map(|it| it.timestamp),
            targets,
            options,
        })
    }

    /// Fails unless the user owns the database that gets restored tables. Without `into_db`, only
    /// the backup says which one that is.
    async fn check_restores_into(&self, database: Option<&str>) -> Result<()> {
        let need = match database {
            None => Need::Admin("restore tables without the option into_db"),
            Some(name) => {
                let catalog = self.info.pin_catalog().await?;
                let found = catalog.database(name).ok_or_else(|| undefined_database(name))?;
                Need::Owner(Object::Database(found.id))
            }
        };
        self.info.env.rights.check(&[need])
    }

    /// Counts a backup that has failed before it had a job, and returns its error.
    async fn count_failed_start(&self, error: SqlError) -> SqlError {
        let node = &self.info.node;
        if error.code != SqlState::INSUFFICIENT_PRIVILEGE
            && node.has_version(Version::BACKUPS).await.unwrap_or(false)
            && let Err(error) =
                self.services.backups.record_backup_failure(node.env.unique_row_id()).await
        {
            tracing::warn!(%error, "cannot count a failed backup");
        }
        error
    }

    /// Starts a job, and follows it unless it is detached.
    async fn run_job(
        &mut self,
        spec: JobSpec,
        options: &BackupOptions,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let (node, user) = (Arc::clone(&self.info.node), self.info.env.current_user().to_owned());
        let (id, token) = (node.env.unique_row_id(), node.env.random_u64());
        let event = match &spec {
            JobSpec::Backup(spec) => self.audit_event("backup", &spec.description),
            JobSpec::Restore(spec) => self.audit_event("restore", &spec.description),
        };
        // The attempt is recorded, because a canceled statement may leave a job behind.
        node.send_audited(Batch::new(), Some(&event.with("JobID", id.to_string()))).await?;
        self.running_job = Some((id, token));
        let services = Arc::clone(&self.services);
        let runner: &dyn JobRunner = match spec {
            JobSpec::Backup(spec) => {
                if let Err(error) = Box::pin(services.backups.start_backup(id, &user, spec)).await {
                    return Err(Box::pin(self.count_failed_start(error)).await);
                }
                &BackupRunner(&services.backups)
            }
            JobSpec::Restore(spec) => {
                let role = self.info.env.rights.role()?;
                Box::pin(services.backups.start_restore_as(id, (&user, role), spec)).await?;
                &RestoreRunner(&services.backups)
            }
        };
        if options.has("detached") {
            self.running_job = None;
            // The job exists, so the statement must not fail. SHOW JOBS has the notices too.
            let job = node.jobs.read_job(id).await.ok().flatten();
            let notices =
                job.into_iter().flat_map(|(job, _)| job.notices).map(Notice::new).collect();
            let rows = vec![vec![Datum::Int(id)]];
            return Ok(ExecResult { rows, notices, ..ExecResult::default() });
        }
        let outcome =
            services.schema.follow_claimed(runner, id, token, Duration::ZERO, cancel).boxed().await;
        // Only a statement that was interrupted cancels its job.
        if outcome.is_ok() || cancel.check().is_ok() {
            self.running_job = None;
        }
        let job = outcome?;
        let backup = job.backup.unwrap_or_default();
        let count = |count: u64| Datum::Int(i64::try_from(count).unwrap_or(i64::MAX));
        let (status, done) = (Datum::text("succeeded"), Datum::Float(1.0));
        let row = vec![
            Datum::Int(id),
            status,
            done,
            count(backup.rows),
            Datum::Null,
            count(backup.bytes),
        ];
        let mut notices = job.notices;
        for notice in backup.notices {
            if !notices.contains(&notice) {
                notices.push(notice);
            }
        }
        let notices = notices.into_iter().map(Notice::new).collect();
        Ok(ExecResult { rows: vec![row], notices, ..ExecResult::default() })
    }

    async fn drop_chain(
        &self,
        statement: &BackupStatement,
        (chain, uris, options): (&Argument, &CollectionUris, &BackupOptions),
        if_exists: bool,
        params: Params<'_>,
    ) -> Result<ExecResult> {
        let (node, arguments) = (&self.info.node, self.backup_arguments(params));
        let (name, collection) =
            (arguments.text(chain)?, arguments.collection(uris, options).await?);
        let (name, location) = (name.trim_matches('/'), collection.default_uri().location());
        let repository = self.services.backups.open_collection(&collection).await?;
        // The attempt is recorded, because an interrupted deletion already hides the chain.
        let event = self.audit_event("drop_backup", &statement.to_string());
        node.send_audited(Batch::new(), Some(&event)).await?;
        let plan = repository.plan_drop(name, options.has("force"));
        let deletion = Box::pin(plan).await.map_err(backup_error)?;
        let existed =
            !self.services.backups.delete_chains(&repository, &deletion).await?.is_empty();
        if self.services.backups.forget_chain(&location, name).await? || existed {
            let notice =
                deletion.incomplete.map(|it| Notice::new(format!("some files stay: {it}")));
            return Ok(ExecResult { notices: Vec::from_iter(notice), ..ExecResult::default() });
        }
        let message = format!("{location} has no backup {name}");
        if !if_exists {
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        let notices = vec![Notice::new(format!("{message}, skipping"))];
        Ok(ExecResult { notices, ..ExecResult::default() })
    }

    async fn grant_connection(
        &self,
        statement: &BackupStatement,
        (Grant { action, items, grantees }, name): (&Grant<Privilege>, &Argument),
        params: Params<'_>,
    ) -> Result<ExecResult> {
        if let Some(other) = items.iter().find(|it| **it != Privilege::Usage) {
            let message = format!("invalid privilege type {other} for external connection");
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        if let GrantAction::Grant { with_option: true }
        | GrantAction::Revoke { only_option: true, .. } = action
        {
            return Err(SqlError::unsupported("the grant option on external connections"));
        }
        let (env, catalog) = (&self.info.env, self.info.pin_catalog().await?.data());
        let roles = grantees.iter().map(|it| resolve_grantee(env, &catalog.roles, &env.rights, it));
        let roles = roles.collect::<Result<Vec<_>>>()?;
        let name = self.backup_arguments(params).text(name)?;
        let event =
            self.audit_event("change_external_connection_privilege", &statement.to_string());
        let event = event.with_list("Roles", roles.iter().map(|it| catalog.roles.name(*it)));
        let event = event.with("Action", statement.tag()).with_list("Objects", [&name]);
        let event = event.with_list("Privileges", ["USAGE"]);
        self.services.backups.grant_connection(&name, (action.is_grant(), &roles), &event).await?;
        Ok(ExecResult::default())
    }

    /// Runs CREATE, ALTER or DROP EXTERNAL CONNECTION.
    async fn change_connection(
        &self,
        statement: &BackupStatement,
        params: Params<'_>,
    ) -> Result<ExecResult> {
        let arguments = self.backup_arguments(params);
        let event = |kind| self.audit_event(kind, &statement.to_string());
        let connection = |name, uri| {
            let (name, uri) = (arguments.text(name)?, arguments.text(uri)?);
            Ok::<_, SqlError>(Connection { name, uri, users: Vec::new() })
        };
        let (outcome, skipped) = match statement {
            BackupStatement::CreateConnection { if_not_exists, name, uri } => {
                let (connection, event) =
                    (connection(name, uri)?, event("create_external_connection"));
                let outcome =
                    self.services.backups.put_connection(&connection, false, &event).await;
                (outcome, if_not_exists.then_some(SqlState::DUPLICATE_OBJECT))
            }
            BackupStatement::AlterConnection { name, uri } => {
                let (connection, event) =
                    (connection(name, uri)?, event("alter_external_connection"));
                (self.services.backups.put_connection(&connection, true, &event).await, None)
            }
            BackupStatement::DropConnection { if_exists, name } => {
                let (name, event) = (arguments.text(name)?, event("drop_external_connection"));
                let outcome = self.services.backups.drop_connection(&name, &event).await;
                (outcome, if_exists.then_some(SqlState::UNDEFINED_OBJECT))
            }
            _ => return Err(SqlError::internal("not a statement on an external connection")),
        };
        let notices = match outcome {
            Err(error) if Some(error.code) == skipped => {
                vec![Notice::new(format!("{}, skipping", error.message))]
            }
            outcome => outcome.map(|()| Vec::new())?,
        };
        Ok(ExecResult { notices, ..ExecResult::default() })
    }
}
