//! Starting a backup: its end time, the backup that it continues, and its job.

use std::time::Duration;

use crdb_backup::{Chain, Claim, Collection, Manifest, PendingBackup, Repository, Scope};
use crdb_keys::{Span, Timestamp, layout, nanos};
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_runtime::export_cursor::{Interval, collected_error};
use crdb_sql_runtime::jobs::{JobKind, JobRecord, is_transient};
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_sql_runtime::ranges;
use crdb_value::{Result, SqlError, SqlState};

use super::contents::Contents;
use super::error::backup_error;
use super::plan::{Plan, continued_spans};
use super::protection::{OwnerKind, Protection};
use super::residency::Residency;
use super::spans::SpanSet;
use super::spec::{BackupMode, BackupScope, BackupSpec};
use super::{BackupStatus, Backups};

/// A backup that is being planned.
struct Start<'a> {
    backups: &'a Backups,
    id: u64,
    spec: &'a BackupSpec,
    repository: Repository,
    end: Timestamp,
    status: BackupStatus,
}

/// The place of a backup in its collection, and what it holds.
struct Placed {
    pending: PendingBackup,
    revision_history: bool,
    contents: Contents,
}

impl Backups {
    /// Checks a backup and creates its job, for any node to adopt. Does nothing if the job exists.
    /// The caller has checked that `user` may read the objects and use the destinations.
    pub async fn start_backup(&self, job_id: i64, user: &str, mut spec: BackupSpec) -> Result<()> {
        self.node.require_version(Version::BACKUPS, "backups").await?;
        if let BackupScope::Wildcards(ids, _) = &mut spec.scope
            && self.node.settings.get(CLUSTER_VERSION) < Version::V0_2
        {
            spec.scope = BackupScope::Tables(std::mem::take(ids));
        }
        if let BackupScope::Databases(ids) | BackupScope::Tables(ids) = &mut spec.scope {
            ids.sort_unstable();
            ids.dedup();
            if ids.is_empty() {
                return Err(invalid("the backup names no database or table"));
            }
        }
        if job_id <= 0 {
            return Err(invalid("the id of a job must be positive"));
        }
        match self.node.jobs.read_job(job_id).await? {
            Some((job, _)) if job.kind() == JobKind::Backup => return Ok(()),
            Some(_) => return Err(invalid(format!("job {job_id} exists and is not a backup"))),
            None => {}
        }
        // The end time is picked after this write, so no leaseholder can collect beyond it.
        let provisional = self.protect_everything(spec.as_of).await?;
        let created = Box::pin(self.create_backup_job(job_id, user, &spec)).await;
        let mut batch = Batch::new();
        batch.delete(layout::protection_key(provisional));
        // It expires if this fails.
        drop(self.node.kv.send(batch, None, None).await);
        created
    }

    /// Checks that a schedule's backups will be accepted, and returns its warnings.
    pub(super) async fn check_backup(
        &self,
        (scope, collection): (&BackupScope, &Collection),
        take_over: bool,
    ) -> Result<Vec<String>> {
        let interval = Interval { since: None, end: self.node.clock.now(), all_versions: false };
        let spans = self.read_contents(scope, interval).await?.spans;
        let mut notices = Vec::from_iter(self.check_residency(collection, &spans).await?);
        let (repository, status) =
            (self.open_collection(collection).await?, self.backup_status().await?);
        let claimed = match repository.check_writable().await {
            Ok(()) => repository.claim(self.collection_claim(&status, take_over)).await,
            Err(error) => Err(error),
        };
        match claimed {
            Ok(notice) => notices.extend(notice),
            // The schedule outlasts an outage, but its runs never take a collection over.
            Err(error) if error.is_transient() && !take_over => {
                notices.push(format!("the destination was not checked: {error}"));
            }
            Err(error) => return Err(backup_error(error)),
        }
        Ok(notices)
    }

    pub(super) fn collection_claim<'a>(
        &'a self,
        status: &'a BackupStatus,
        take_over: bool,
    ) -> Claim<'a> {
        Claim {
            cluster_id: &self.node.env.cluster_id,
            restored_from: status.restored_from(),
            take_over,
        }
    }

    async fn check_residency(&self, to: &Collection, spans: &SpanSet) -> Result<Option<String>> {
        let catalog = self.current_catalog().await?;
        let localities = to.localities().map(str::to_owned).collect();
        Residency::new(&self.node, &catalog, localities).check(&self.node, &catalog, spans)
    }

    /// Protects all keys while the spans are not known yet, and returns the record's owner.
    async fn protect_everything(&self, as_of: Option<Timestamp>) -> Result<i64> {
        let timeout = nanos(self.node.limits.backup_start_timeout);
        let protection = Protection {
            owner: self.node.env.unique_row_id(),
            kind: OwnerKind::Statement.into(),
            timestamp: as_of.unwrap_or_else(|| self.node.clock.now()).into(),
            spans: vec![Span::new(layout::system_span().start, layout::KEY_MAX).into()],
            expires_nanos: Some(self.node.clock.wall_nanos().saturating_add(timeout)),
        };
        let mut batch = Batch::new();
        protection.put(&mut batch);
        sql(self.node.kv.send(batch, None, None).await).map(|_| protection.owner)
    }

    async fn create_backup_job(&self, id: i64, user: &str, spec: &BackupSpec) -> Result<()> {
        let restarts = if spec.as_of.is_some() { 0 } else { self.node.limits.backup_restarts };
        let (writes, notices) = Box::pin(self.plan_backup(id, spec, restarts)).await?;
        let now = self.node.clock.wall_nanos();
        let record = JobRecord::new(id, JobKind::Backup, spec.description.clone(), user, now);
        let mut record = record.of_role(&self.node.catalog().pin().await?.data());
        (record.is_revertible, record.notices) = (true, notices);
        self.node.jobs.create_job(&record, writes).await.map(drop)
    }

    /// Plans an incremental backup anew, with a later end, if another has taken its place. Returns
    /// the writes of the new plan.
    pub(super) async fn replan_if_overtaken(&self, id: i64, plan: &Plan) -> Result<Option<Batch>> {
        let restarts = plan.interval().since.and(plan.restarts_left.checked_sub(1));
        let Some(restarts) = restarts else { return Ok(None) };
        let repository = self.open_collection(&plan.collection).await?;
        match Box::pin(repository.withdraw_if_overtaken(&plan.pending)).await {
            Ok(true) => {}
            // The job's own error is the one to report.
            Ok(false) | Err(_) => return Ok(None),
        }
        let spec = BackupSpec {
            description: String::new(),
            scope: plan.scope.clone(),
            collection: plan.collection.clone(),
            mode: BackupMode::Incremental(Some(plan.pending.chain().to_owned())),
            as_of: None,
            revision_history: plan.revision_history,
            keep_protected: plan.keep_protected,
            series: plan.series.clone(),
            take_over: false,
        };
        Ok(Some(Box::pin(self.plan_backup(id, &spec, restarts)).await?.0))
    }

    /// Returns the writes of a job's plan and protection, and its notices.
    async fn plan_backup(
        &self,
        id: i64,
        spec: &BackupSpec,
        restarts_left: u32,
    ) -> Result<(Batch, Vec<String>)> {
        let repository = self.destinations.open(&spec.collection).await.map_err(backup_error)?;
        let end = self.backup_end(spec.as_of).await?;
        let present = spec.as_of.map_or(end, |_| self.node.clock.now());
        let notice = Box::pin(self.detect_older_copy(&repository, present)).await?;
        let status = self.backup_status().await?;
        if let Some(schedule) = spec.keep_protected.and_then(|it| it.schedule) {
            self.check_not_fenced(schedule).await?;
        }
        let floor = Timestamp::new(status.history_floor_nanos(), 0);
        if spec.as_of.is_some_and(|at| at < floor) {
            return Err(invalid(format!(
                "AS OF SYSTEM TIME: the cluster may lack writes from before {}, when it was \
                 recovered, restored, or found to be an older copy",
                floor.utc()
            )));
        }
        let start = Start { backups: self, id: id.cast_unsigned(), spec, repository, end, status };
        let mut notices = Vec::from_iter(notice);
        let Placed { pending, revision_history, contents } = start.place(&mut notices).await?;
        let plan = Plan {
            collection: spec.collection.clone(),
            pending,
            scope: spec.scope.clone(),
            revision_history,
            keep_protected: spec.keep_protected,
            series: spec.series.clone(),
            recovery_epoch: start.status.recovery_epoch,
            restarts_left,
        };
        notices.extend(self.check_residency(&spec.collection, &contents.spans).await?);

        // A full backup with revision history takes whatever has not been collected.
        let from = plan.interval().since.unwrap_or(contents.history_from);
        let mut writes = Batch::new();
        plan.put(id, &mut writes);
        plan.protection(&self.node, (OwnerKind::Job, id), from, &contents.spans).put(&mut writes);
        Ok((writes, notices))
    }

    /// Returns the end time of a backup, once this node's clock has reached it.
    async fn backup_end(&self, as_of: Option<Timestamp>) -> Result<Timestamp> {
        let now = self.node.clock.now();
        if let Some(as_of) = as_of {
            let future = || invalid("AS OF SYSTEM TIME: cannot specify timestamp in the future");
            return if as_of > now { Err(future()) } else { Ok(as_of) };
        }
        // An acknowledged write may have the timestamp of a clock that is ahead. Users name the end
        // in microseconds.
        let latest = now.add_nanos(nanos(self.node.clock.max_offset())).wall_nanos;
        let end = Timestamp::new((latest / 1000 + 1).saturating_mul(1000), 0);
        while let Some(left) = end.wall_nanos.checked_sub(self.node.clock.now().wall_nanos) {
            self.node.timer.sleep(Duration::from_nanos(left + 1)).await;
        }
        Ok(end)
    }
}

impl Start<'_> {
    /// Decides on the backup's place in its collection, and reads its contents.
    async fn place(&self, notices: &mut Vec<String>) -> Result<Placed> {
        match &self.spec.mode {
            BackupMode::Full => {}
            BackupMode::Incremental(name) => {
                return self.incremental(name.as_deref()).await?.ok_or_else(|| {
                    cannot_continue(format!("{} has no full backup", self.spec.collection))
                });
            }
            BackupMode::IncrementalOrFull(name) => match self.incremental(name.as_deref()).await {
                Ok(Some(placed)) => return Ok(placed),
                Ok(None) => {}
                Err(error) if is_transient(&error) => return Err(error),
                Err(error) => notices.push(format!("this is a full backup: {}", error.message)),
            },
        }
        let claim = self.backups.collection_claim(&self.status, self.spec.take_over);
        notices.extend(self.repository.claim(claim).await.map_err(backup_error)?);
        let pending = PendingBackup::full(self.id, self.end);
        let placed = self.read_contents(pending, self.spec.revision_history).await?;
        self.check_not_collected(&placed.contents.spans, self.end).await?;
        Ok(placed)
    }

    /// Continues a chain. Returns `None` if no name is given and the collection has no backup.
    async fn incremental(&self, name: Option<&str>) -> Result<Option<Placed>> {
        let chain = match name {
            Some(name) => self.repository.chain(name).await.map(Some),
            None if self.spec.series.is_empty() => {
                self.repository.latest_where(&|base| self.has_scope_of(base)).await
            }
            None => self.repository.latest_of_series(&self.spec.series).await,
        };
        let Some(chain) = chain.map_err(backup_error)? else { return Ok(None) };
        self.check_base(&chain)?;
        if !self.backups.has_receipt(&chain).await? {
            return Err(cannot_continue(format!(
                "the cluster has no record of the newest backup of {}, so its stores may have been \
                 put back from an older copy",
                chain.name()
            )));
        }
        if Box::pin(self.backups.has_lost_its_end(&self.repository, &chain)).await? {
            return Err(cannot_continue(format!("{} has lost its newest backup", chain.name())));
        }
        // A chain that has lost a file cannot be restored, however much is added to it.
        self.repository.check_files(&chain).await.map_err(backup_error)?;
        let end = match self.spec.as_of {
            // A backup that began after this one has already finished.
            None if chain.last().end >= self.end => self.backups.backup_end(None).await?,
            _ => self.end,
        };
        let pending = PendingBackup::incremental(self.id, end, &chain).map_err(backup_error)?;
        // A backup by hand must not leave a gap in the history of a schedule.
        let inherits_history = self.spec.series.is_empty() && self.needs_history(&chain).await?;
        let placed =
            self.read_contents(pending, self.spec.revision_history || inherits_history).await?;
        let continued = continued_spans(&placed.contents.spans, Some(chain.last()));
        self.check_not_collected(&continued, placed.pending.start()).await?;
        Ok(Some(placed))
    }

    /// Whether a schedule keeps revision history in a chain. Its backups from before 0.2 name no
    /// series, and the option may be newer than its last backup.
    async fn needs_history(&self, chain: &Chain) -> Result<bool> {
        let has_history = chain.last().history_start.is_some();
        if has_history && chain.backups().iter().any(|it| !it.lineage.series.is_empty()) {
            return Ok(true);
        }
        Ok(self.backups.schedules().await?.iter().any(|it| {
            it.state.chain.as_deref() == Some(chain.name()) && (has_history || it.revision_history)
        }))
    }

    async fn read_contents(
        &self,
        pending: PendingBackup,
        revision_history: bool,
    ) -> Result<Placed> {
        let interval = Interval::of(&pending, revision_history);
        let contents = self.backups.read_contents(&self.spec.scope, interval).await?;
        Ok(Placed { pending, revision_history, contents })
    }

    fn has_scope_of(&self, base: &Manifest) -> bool {
        match (&base.scope, &self.spec.scope) {
            (Scope::Cluster, BackupScope::Cluster) => true,
            (_, BackupScope::Wildcards(_, new)) if base.lineage.patterns.as_ref() == Some(new) => {
                true
            }
            (Scope::Databases(targets), BackupScope::Databases(ids))
            | (Scope::Tables(targets), BackupScope::Tables(ids) | BackupScope::Wildcards(ids, _)) => {
                targets.iter().map(|it| &it.id).eq(ids)
            }
            _ => false,
        }
    }

    /// Whether a backup by hand lacks the wildcards of a schedule's chain. The tables that they
    /// have matched since its last backup would be missing from a restorable time.
    fn narrows_schedule(&self, chain: &Chain) -> bool {
        let Some(patterns) = &chain.last().lineage.patterns else { return false };
        self.spec.series.is_empty()
            && chain.backups().iter().any(|it| !it.lineage.series.is_empty())
            && !matches!(&self.spec.scope, BackupScope::Wildcards(_, own) if own == patterns)
    }

    fn check_base(&self, chain: &Chain) -> Result<()> {
        let (base, name) = (chain.last(), chain.name());
        if base.cluster_id != self.backups.node.env.cluster_id {
            Err(cannot_continue(format!("backup {name} is of another cluster")))
        } else if base.lineage.recovery_epoch != self.status.recovery_epoch {
            let reason = format!("the cluster was recovered from a loss of quorum after {name}");
            Err(cannot_continue(reason))
        } else if base.end.wall_nanos < self.status.older_copy_nanos {
            let reason = format!("the stores were put back from an older copy after {name}");
            Err(cannot_continue(reason))
        } else if !self.has_scope_of(base) {
            Err(cannot_continue(format!("backup {name} is of other databases or tables")))
        } else if self.narrows_schedule(chain) {
            Err(cannot_continue(format!("backup {name} is of a schedule with other wildcards")))
        } else if chain.backups().len() >= self.repository.chain_backups_max() {
            Err(cannot_continue(format!("backup {name} has the most incremental ones it may have")))
        } else {
            Ok(())
        }
    }

    /// Fails if garbage collection has passed `needed` in some of `spans`.
    async fn check_not_collected(&self, spans: &SpanSet, needed: Timestamp) -> Result<()> {
        let Some(hull) = spans.hull() else { return Ok(()) };
        let ranges = ranges::load(&self.backups.node, &hull, false).await?.into_iter();
        let ranges =
            ranges.filter(|it| spans.overlaps(&Span::new(it.start().clone(), it.end().clone())));
        match ranges.filter_map(|it| it.status?.gc_threshold).map(Timestamp::from).max() {
            Some(threshold) if threshold > needed => Err(collected_error(needed, threshold)),
            _ => Ok(()),
        }
    }
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn cannot_continue(reason: String) -> SqlError {
    let message = format!("cannot take an incremental backup: {reason}");
    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).with_hint("Take a full backup.")
}
