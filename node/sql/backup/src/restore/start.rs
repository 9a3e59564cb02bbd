//! The start of a restore: all decisions and checks that need no row, and the creation of the job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use crdb_backup::{Chain, DataFile, Manifest};
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::admin::BackupInfo;
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::role::{RoleId, undefined_role};
use crdb_sql_catalog::{CatalogData, Descriptor, Need, Object, Rights, denied};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::jobs::{JobKind, JobRecord};
use crdb_sql_schema::Change;
use crdb_value::system_names::SYSTEM;
use crdb_value::{Result, SqlError, SqlState};

use super::assign::assign;
use super::cluster::cluster_records;
use super::keys::KeyMove;
use super::plan::RestorePlan;
use super::publish::stage;
use super::rename::NAME_BYTES_MAX;
use super::select::{Selection, select};
use super::spec::{RestoreSpec, RestoreTargets};
use super::zones::{Locality, Zones, check_localities, final_zones, region_zones};
use crate::Backups;
use crate::error::backup_error;
use crate::spans::SpanSet;

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn check_options(RestoreSpec { targets, options, .. }: &RestoreSpec) -> Result<()> {
    if options.into_db.is_some() && !matches!(targets, RestoreTargets::Tables { .. }) {
        return Err(invalid("the option into_db is only for RESTORE TABLE"));
    }
    if options.grants && matches!(targets, RestoreTargets::Cluster) {
        return Err(invalid("the option grants is only for RESTORE DATABASE and RESTORE TABLE")
            .with_hint("A restore of a cluster always has its roles and grants."));
    }
    if let Some(name) = &options.new_table_name {
        if !matches!(targets, RestoreTargets::Tables { names, wildcards, .. }
            if names.len() == 1 && wildcards.is_empty())
        {
            return Err(invalid(
                "the option new_table_name is only for RESTORE TABLE with one table",
            ));
        }
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.chars().any(char::is_control) {
            return Err(SqlError::new(
                SqlState::INVALID_NAME,
                format!("invalid table name {name:?}"),
            )
            .with_hint(format!("A name has 1 to {NAME_BYTES_MAX} bytes.")));
        }
    }
    let Some(name) = &options.new_db_name else { return Ok(()) };
    if !matches!(targets, RestoreTargets::Databases(names) if names.len() == 1) {
        return Err(invalid(
            "the option new_db_name is only for RESTORE DATABASE with one database",
        ));
    }
    if name.is_empty() || name == SYSTEM || name.chars().any(char::is_control) {
        let message = format!("invalid or reserved database name {name:?}");
        return Err(SqlError::new(SqlState::INVALID_NAME, message));
    }
    Ok(())
}

/// Checks the rights that depend on `target`, which may have changed while the backup was read.
fn check_user(target: &Snapshot, user: RoleId, spec: &RestoreSpec) -> Result<()> {
    if target.roles.by_id(user).is_none() {
        return Err(denied("the user of the restore was dropped"));
    }
    if spec.options.grants && !target.roles.is_admin(user) {
        return Err(denied("only users with the admin role may restore with the option grants"));
    }
    let database = spec.options.into_db.as_ref().and_then(|name| target.database(name));
    let need = database.map(|it| Need::Owner(Object::Database(it.id)));
    Rights::of(&target.data(), user).check(need.as_slice())
}

/// The part of a backup that decides a restore.
struct Source<'a> {
    spec: &'a RestoreSpec,
    chain: &'a Chain,
    /// The backup that covers `at`.
    backup: &'a Manifest,
    at: Timestamp,
    /// The end of the newest backup that its cluster has in the collection.
    newest: Option<Timestamp>,
    system: BTreeMap<Key, Bytes>,
    catalog: Arc<CatalogData>,
    selection: Selection,
    /// The last recovery of the restoring cluster.
    recovery_epoch: u64,
}

impl Backups {
    /// Checks a restore against the backup and the catalog, and creates its job, which any node may
    /// then claim. Does nothing if the job exists. The caller has checked the privileges of `user`,
    /// except that for the option `grants`.
    ///
    /// # Errors
    /// The backup cannot be read, does not cover the time or the objects, or is of a newer cluster
    /// version; a name is taken; or a restored object needs one that is not restored.
    pub async fn start_restore(&self, job_id: i64, user: &str, spec: RestoreSpec) -> Result<()> {
        let role = self.node.catalog().pin().await?.roles.find(user).map(|it| it.id);
        let role = role.ok_or_else(|| undefined_role(user))?;
        Box::pin(self.start_restore_as(job_id, (user, role), spec)).await
    }

    /// Like [`Self::start_restore`], with the role whose privileges the caller has checked.
    pub async fn start_restore_as(
        &self,
        job_id: i64,
        (user, role): (&str, RoleId),
        spec: RestoreSpec,
    ) -> Result<()> {
        self.node.require_version(Version::BACKUPS, "restores").await?;
        check_options(&spec)?;
        if self.node.jobs.read_job(job_id).await?.is_some() {
            return Ok(());
        }
        let repository = self.destinations.open(&spec.collection).await.map_err(backup_error)?;
        let (chain, at, notices) = Box::pin(self.resolve_restore(&repository, &spec)).await?;
        let (_, backup) = chain.backup_at(at).map_err(backup_error)?;
        let (needed, active) = (backup.cluster_version, self.node.settings.get(CLUSTER_VERSION));
        if needed > active {
            let message = format!(
                "the backup is of cluster version {needed}, and this cluster is at {active}"
            );
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
                .with_hint("Upgrade this cluster first."));
        }
        let system = Box::pin(repository.catalog_at(&chain, at)).await.map_err(backup_error)?;
        let catalog = CatalogData::from_system_keys(&system)?;
        let mut selection = select(&catalog, backup, &spec.targets, &spec.options)?;
        selection.notices.splice(..0, notices);
        let newest =
            Box::pin(repository.newest_of(&backup.cluster_id)).await.map_err(backup_error)?;
        let newest = newest.map(|(_, end)| end);
        let recovery_epoch = self.backup_status().await?.recovery_epoch;
        let (spec, chain) = (&spec, &chain);
        let source =
            Source { spec, chain, backup, at, newest, system, catalog, selection, recovery_epoch };
        let localities = self.schema.node_localities().await?;
        let created = Box::pin(self.schema.change_catalog_in_parts(None, |snapshot, now| {
            let job = JobRecord::new(job_id, JobKind::Restore, spec.description.clone(), user, now);
            self.first_version(snapshot, &source, job.of_role(snapshot), role, &localities)
        }));
        match created.await {
            // Another call has created the job meanwhile, and so has taken the names.
            Err(_) if matches!(self.node.jobs.read_job(job_id).await, Ok(Some(_))) => Ok(()),
            outcome => outcome,
        }
    }

    /// Plans a restore into `target`, and returns the change that stages it, with its job.
    fn first_version(
        &self,
        target: &Snapshot,
        source: &Source<'_>,
        mut job: JobRecord,
        user: RoleId,
        localities: &[Locality],
    ) -> Result<(Change, JobRecord)> {
        let Source { spec, catalog, selection, backup, .. } = source;
        let (mut change, mut notices) = (Change::new(target), selection.notices.clone());
        check_user(target, user, spec)?;
        let assignment = assign((catalog, selection), (target, &mut change), spec, user)?;
        let zones = match spec.options.skip_zone_configs {
            true => Zones::new(),
            false => final_zones((catalog, target), &assignment, spec, &mut notices)?,
        };
        let derived = region_zones(target, &assignment, &zones)?;
        if !spec.options.skip_localities_check {
            check_localities(&zones, localities)?;
            check_localities(&derived, localities)?;
        }
        let moves = assignment
            .objects
            .iter()
            .filter_map(|(old, new)| KeyMove::of(old, new, catalog, &assignment.ids));
        let plan = RestorePlan {
            collection: spec.collection.encode(),
            chain: source.chain.name().to_owned(),
            at: source.at.into(),
            backup: backup.id,
            moves: moves.collect(),
            objects: assignment.objects.iter().map(|(_, new)| new.encode()).collect(),
            adopted: assignment.adopted.values().map(Descriptor::encode).collect(),
            zones: zones.iter().map(|(id, config)| (*id, config.encode())).collect(),
            records: match spec.targets {
                RestoreTargets::Cluster => {
                    cluster_records(&source.system, &assignment.ids, &mut notices)?
                }
                _ => Vec::new(),
            },
            verifies: spec.options.verify,
            skips_localities_check: spec.options.skip_localities_check,
            lease_nanos: crdb_keys::nanos(self.node.limits.restore_write_lease),
            parts: 0,
            source_cluster: matches!(spec.targets, RestoreTargets::Cluster)
                .then(|| backup.cluster_id.clone()),
            source_end_nanos: source.newest.map(|it| it.wall_nanos),
            recovery_epoch: source.recovery_epoch,
            grants_defaults: assignment.ids.owner.is_some(),
        };
        check_covered(&plan.moves, &backup.spans)?;
        check_destinations(source, &plan.moves)?;
        stage((target, &mut change), job.id, &assignment, (&zones, derived));
        let may_divide = self.node.settings.get(CLUSTER_VERSION) >= Version::V0_2;
        let part_bytes = if may_divide { self.node.limits.catalog_part_bytes } else { usize::MAX };
        change.writes.extend(plan.writes(job.id, part_bytes));
        // These come first, so that the limit drops others.
        notices.splice(..0, assignment.view_warnings(catalog, target));
        if let Some(more @ 1..) = notices.len().checked_sub(self.node.limits.restore_notices) {
            notices.truncate(self.node.limits.restore_notices);
            notices.push(format!("{more} more notices are left out"));
        }
        (job.notices, job.is_revertible) = (notices, true);
        job.backup = Some(BackupInfo {
            chain: plan.chain,
            incremental: backup.is_incremental(),
            end_nanos: source.at.wall_nanos,
            ..BackupInfo::default()
        });
        Ok((change, job))
    }
}

/// Fails unless a backup covers all keys to load. They would be restored as empty otherwise.
fn check_covered(moves: &[KeyMove], covered: &[Span]) -> Result<()> {
    let covered: SpanSet = covered.iter().cloned().collect();
    let is_covered = |span: Span| covered.within(&span).next().as_ref() == Some(&span);
    moves.iter().find(|it| !it.spans().all(is_covered)).map_or(Ok(()), |it| {
        let message = format!("the backup does not have the rows of \"{}\" at that time", it.name);
        Err(SqlError::new(SqlState::UNDEFINED_TABLE, message))
    })
}

/// Fails if some of the rows to load are in a regional destination that the statement lacks.
fn check_destinations(
    Source { spec, chain, at, .. }: &Source<'_>,
    moves: &[KeyMove],
) -> Result<()> {
    let lacks = |file: &&DataFile| {
        let locality = file.locality.as_deref();
        locality.is_some_and(|it| spec.collection.localities().all(|given| given != it))
    };
    let wanted: SpanSet = moves.iter().flat_map(KeyMove::spans).collect();
    let mut missing = BTreeSet::new();
    for file in chain.backups().iter().flat_map(|it| &it.files).filter(lacks) {
        for span in wanted.within(&file.span) {
            if file.locality.as_ref().is_some_and(|it| missing.contains(it)) {
                break;
            }
            // A later backup may have all of the span, so that this file is not read.
            let read = chain.read_plan(&span, *at).map_err(backup_error)?;
            missing.extend(read.files().filter(lacks).filter_map(|it| it.locality.clone()));
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    let uris =
        Vec::from_iter(missing.iter().map(|it| format!("a URI with COCKROACH_LOCALITY={it}")));
    Err(invalid(&format!("the backup needs {}", uris.join(" and ")))
        .with_hint("Give RESTORE the same list of URIs that BACKUP had."))
}
