//! One reconcile of a CrdbBackupSchedule.
//!
//! ```text
//! observe -> follow the interval's job -> prune and list -> delete old objects -> create a backup
//!   -> one step of a drill -> write the status
//! ```
//!
//! A failed step is reported in the status, and the later ones still run.

use std::time::Duration;

use crdb_api::v1alpha1::{CrdbBackup, CrdbBackupSchedule, CrdbCluster, CrdbRestoreSpec};
use crdb_api::{keys, names};
use crdb_operator_core::backup::{
    DrillAction, IntervalAction, Listing, Problem, Reason, ScheduleObserved, SchedulePlanner,
    Scratch, can_query, schedule_events,
};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};
use kube::core::DeserializeGuard;

use super::database::{BackupAdmin, JobSpec, fresh_job_id};
use super::object::Stored;
use crate::cluster::{Context, Error, access, create, delete, now};

/// Reconciles a schedule. The garbage collector removes the objects of a deleted one.
pub(super) async fn reconcile(
    ctx: &Context,
    cached: &CrdbBackupSchedule,
) -> Result<Option<Duration>, Error> {
    let stored = Stored::read(ctx, cached).await?;
    let Some(mut stored) = stored.filter(|it| it.object.metadata.deletion_timestamp.is_none())
    else {
        return Ok(None);
    };
    let schedule = Box::new(stored.object.clone());
    let namespace = &schedule.namespace().unwrap_or_default();
    let reconciler = Reconciler { ctx, schedule: &schedule, namespace };
    let observed = Box::new(Box::pin(reconciler.observe()).await?);
    let mut planner = Box::new(SchedulePlanner::new(&schedule, &observed, &ctx.limits));
    if let Some(cluster) = &observed.cluster {
        let mut admin = BackupAdmin::new(ctx, cluster);
        Box::pin(reconciler.follow_interval(&mut admin, &mut planner)).await?;
        Box::pin(reconciler.prune_and_list(&mut admin, &mut planner)).await?;
        // At once, because a deletion is not repeated if the status cannot be written.
        stored.publish(planner.take_events()).await;
        planner.begin_intervals(fresh_job_id());
    }
    if let Err(error) = Box::pin(reconciler.update_backups(&mut planner)).await {
        planner.failed(problem(error)?);
    }
    if let Err(error) = Box::pin(reconciler.drill(&mut planner)).await {
        planner.drill_blocked(problem(error)?);
    }
    let (before, (status, delay)) = (schedule.status.clone().unwrap_or_default(), planner.finish());
    if status != before {
        stored.report(&status, schedule_events(&before, &status)).await?;
    }
    Ok(Some(delay))
}

/// Turns an error into one for the status, unless the reconcile must stop.
fn problem(error: Error) -> Result<Problem, Error> {
    match error {
        Error::NotLeading => Err(error),
        error => Ok(Reason::ReconcileError.with(error.to_string())),
    }
}

struct Reconciler<'a> {
    ctx: &'a Context,
    schedule: &'a CrdbBackupSchedule,
    namespace: &'a str,
}

impl Reconciler<'_> {
    async fn cluster(&self, name: &str) -> Result<Option<CrdbCluster>, kube::Error> {
        Api::namespaced(self.ctx.client.clone(), self.namespace).get_opt(name).await
    }

    async fn observe(&self) -> Result<ScheduleObserved, Error> {
        let backups = Api::<CrdbBackup>::namespaced(self.ctx.client.clone(), self.namespace);
        let selector = format!("{}={}", keys::LABEL_SCHEDULE, self.schedule.name_any());
        let mut backups = backups.list(&ListParams::default().labels(&selector)).await?.items;
        // Somebody else's undecodable object must not stop the schedule.
        let manual = Api::<DeserializeGuard<CrdbBackup>>::namespaced(
            self.ctx.client.clone(),
            self.namespace,
        );
        let unlabelled = ListParams::default().labels(&format!("!{}", keys::LABEL_SCHEDULE));
        backups.extend(manual.list(&unlabelled).await?.into_iter().filter_map(|it| it.0.ok()));
        let cluster = self.cluster(&self.schedule.spec.cluster).await?;
        let coordinator_objects =
            cluster.as_ref().and_then(|it| self.ctx.clusters.coordinator_objects(it));
        let coordinator_error = match &cluster {
            Some(cluster) => Box::pin(access::confirm_coordinator(self.ctx, cluster)).await.err(),
            None => None,
        };
        let now = now().0.as_second();
        Ok(ScheduleObserved { cluster, backups, coordinator_objects, coordinator_error, now })
    }

    async fn follow_interval(
        &self,
        admin: &mut BackupAdmin<'_>,
        planner: &mut SchedulePlanner<'_>,
    ) -> Result<(), Error> {
        let Some(id) = planner.interval_job() else { return Ok(()) };
        let report = admin.job(Some(&id)).await;
        let Some(action) = planner.plan_interval(report, fresh_job_id()) else { return Ok(()) };
        self.ctx.check_leading().await?;
        match action {
            IntervalAction::Cancel => admin.cancel(Some(&id)).await,
            IntervalAction::Start(spec) => {
                let spec = JobSpec::Backup { spec: &spec, series: planner.series() };
                planner.interval_started(admin.start(spec, Some(&id)).await);
            }
        }
        Ok(())
    }

    async fn prune_and_list(
        &self,
        admin: &mut BackupAdmin<'_>,
        planner: &mut SchedulePlanner<'_>,
    ) -> Result<(), Error> {
        let storage = &self.schedule.spec.storage;
        match planner.listing() {
            None => {}
            Some(Listing::Chain(chain)) => {
                planner.chain_listed(admin.list_chain(storage, &chain).await)
            }
            Some(Listing::Collection(prune)) => {
                let mut pruned = Ok(Vec::new());
                if let Some(prune) = prune {
                    self.ctx.check_leading().await?;
                    pruned = admin.prune(storage, prune).await;
                }
                let inventory = match &pruned {
                    // Another timeout could end the reconcile before it reports the first.
                    Err(problem) if problem.reason == Reason::Unreachable => Err(problem.clone()),
                    _ => admin.list(storage).await,
                };
                planner.listed(pruned, inventory);
            }
        }
        Ok(())
    }

    async fn update_backups(&self, planner: &mut SchedulePlanner<'_>) -> Result<(), Error> {
        let client = &self.ctx.client;
        // First, in case that a quota on objects refuses the new one.
        for old in planner.expired_objects() {
            let (name, uid) = (old.name_any(), old.uid().unwrap_or_default());
            delete::<CrdbBackup>(client, self.namespace, &name, &uid).await?;
        }
        if let Some(backup) = planner.due_backup() {
            self.ctx.check_leading().await?;
            create(client, self.namespace, &backup).await?;
            planner.created();
        }
        Ok(())
    }

    async fn drill(&self, planner: &mut SchedulePlanner<'_>) -> Result<(), Error> {
        let (ctx, namespace) = (self.ctx, self.namespace);
        let name = names::drill_cluster(&self.schedule.name_any());
        let recorded = self.schedule.status.as_ref().and_then(|status| status.drill.as_ref());
        let mut scratch = Box::new(Scratch::default());
        let Some(job) = recorded.map(|drill| &drill.restore) else {
            planner.plan_drill(&scratch, fresh_job_id());
            return Ok(());
        };
        // Claims are read first, so that those of a cluster that appears meanwhile are not seen
        // without it.
        scratch.volumes = access::volumes(ctx, namespace, &name).await?;
        scratch.cluster = self.cluster(&name).await?;
        let mut admin = scratch.cluster.as_ref().map(|cluster| BackupAdmin::new(ctx, cluster));
        if let Some(admin) = &mut admin
            && can_query(job, scratch.cluster.as_ref())
        {
            scratch.report = Some(admin.job(job.job_id.as_deref()).await);
        }
        let Some(action) = planner.plan_drill(&scratch, fresh_job_id()) else { return Ok(()) };
        ctx.check_leading().await?;
        match action {
            DrillAction::Create(cluster) => create(&ctx.client, namespace, &*cluster).await?,
            DrillAction::Restore(source) => {
                let Some(admin) = &mut admin else { return Ok(()) };
                let cluster = self.schedule.spec.cluster.clone();
                let spec = CrdbRestoreSpec { cluster, source, ..CrdbRestoreSpec::default() };
                let spec = JobSpec::Restore { spec: &spec, is_initial: false };
                planner.drill_started(admin.start(spec, job.job_id.as_deref()).await);
            }
            DrillAction::DeleteCluster(uid) => {
                delete::<CrdbCluster>(&ctx.client, namespace, &name, &uid).await?;
            }
            DrillAction::DeleteVolumes(claims) => {
                for (slot, uid) in claims {
                    let claim = slot.volume_claim();
                    tracing::info!(namespace, claim, "deleting a volume of a scratch cluster");
                    delete::<PersistentVolumeClaim>(&ctx.client, namespace, &claim, &uid).await?;
                }
            }
        }
        Ok(())
    }
}
