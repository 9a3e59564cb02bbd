//! PAUSE, RESUME and CANCEL JOB.

use crdb_sql_catalog::{Need, Object};
use crdb_sql_plan::analyze::{Params, constant};
use crdb_sql_runtime::jobs::JobKind;
use crdb_sqlfront::ast::{CancelIds, ControlJobs, JobCommand, SystemPrivilege};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::{CancelFlag, ExecResult, Session};

impl Session {
    /// Fails unless the job is the user's own, or the user may control all. Only a user who could
    /// start its job again may delay it, since that would carry the job past a revocation.
    async fn check_controls(&self, id: i64, command: JobCommand) -> Result<()> {
        let (node, rights) = (&self.info.node, &self.info.env.rights);
        let need = Need::system(SystemPrivilege::ControlJob);
        if rights.allows(need) {
            return Ok(());
        }
        let Some((job, _)) = node.jobs.read_job(id).await? else { return Ok(()) };
        if !rights.acts_as(&job.user, job.user_id) {
            return rights.check(&[need]);
        }
        match job.kind() {
            _ if matches!(command, JobCommand::Cancel) || job.is_finished() => Ok(()),
            JobKind::SchemaChange => rights.check(&[Need::Owner(Object::Relation(job.table))]),
            JobKind::Backup => {
                Box::pin(self.services.backups.authorize_backup_job(id, rights)).await
            }
            JobKind::Restore => {
                Box::pin(self.services.backups.authorize_restore_job(id, rights)).await
            }
            JobKind::Deletion | JobKind::Migration => rights.check(&[need]),
        }
    }

    /// Evaluates the ids of jobs or schedules, which `noun` names. NULL ids are skipped.
    pub(super) async fn evaluate_ids(
        &mut self,
        ids: &CancelIds,
        noun: &str,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<Vec<i64>> {
        let ids = match ids {
            CancelIds::One(id) => {
                let snapshot = self.begin_statement().await?;
                vec![constant(
                    self.info.analysis(),
                    &snapshot,
                    id,
                    TypeSpec::plain(SqlType::Int8),
                    params,
                )?]
            }
            CancelIds::Query(query) => match self.run_nested_query(query, params, cancel).await? {
                (columns, rows) if matches!(&*columns, [only] if only.ty.is_int()) => rows.concat(),
                _ => {
                    let message =
                        format!("the query for {noun} IDs must have one column of type INT");
                    return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
                }
            },
        };
        let integer = |id| if let Datum::Int(id) = id { Some(id) } else { None };
        Ok(ids.into_iter().filter_map(integer).collect())
    }

    /// Applies a command to jobs, and stops at the first failure.
    pub(super) async fn control_jobs(
        &mut self,
        control: &ControlJobs,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let ids = self.evaluate_ids(&control.ids, "job", params, cancel).await;
        let ids = ids.map_err(|error| error.with_position(control.pos.0))?;
        let verb = match control.command {
            JobCommand::Pause => "PAUSE",
            JobCommand::Resume => "RESUME",
            JobCommand::Cancel => "CANCEL",
        };
        for id in &ids {
            self.check_controls(*id, control.command).await?;
            let event = self.audit_event("control_job", &format!("{verb} JOB {id}"));
            event.with("JobID", id.to_string()).log(&self.info.node);
            self.info.effects.mark_published();
            self.info.node.jobs.control_job(*id, control.command).await?;
        }
        Ok(ExecResult { tag: format!("{verb} JOBS {}", ids.len()), ..ExecResult::default() })
    }
}
