//! The choice of the backup for a restore, and the hint that names the times that it could restore.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use crdb_backup::{
    Chain, Collection, Gap, Repository, Resolved, Scope, Target, TimeInterval, Timeline,
};
use crdb_keys::{Key, Timestamp};
use crdb_sql_catalog::CatalogData;
use crdb_value::system_names::PUBLIC;
use crdb_value::{Result, SqlError, SqlState};

use super::Backups;
use super::error::backup_error;
use super::receipts::unknown_backup;
use super::restore::{RestoreSpec, RestoreTargets};
use super::targets::{matching_relations, with_searched_schema};

/// Whether a backup of `scope` is meant to have the targets. One of a database is, even after its
/// table was dropped, so that LATEST does not go back in time for that table.
fn is_meant_to_hold(
    scope: &Scope,
    system: &BTreeMap<Key, Bytes>,
    targets: &RestoreTargets,
    live: &CatalogData,
) -> bool {
    // The restore reports a catalog that cannot be decoded.
    let Ok(catalog) = CatalogData::from_system_keys(system) else { return true };
    let has_database = |held: &[Target], name: &str| {
        catalog.database(name).is_some_and(|database| held.iter().any(|it| it.id == database.id))
    };
    let (held, names, wildcards, current, search_path) = match (scope, targets) {
        (Scope::Cluster, _) => return true,
        (_, RestoreTargets::Cluster) | (Scope::Tables(_), RestoreTargets::Databases(_)) => {
            return false;
        }
        (Scope::Databases(held), RestoreTargets::Databases(names)) => {
            return names.iter().all(|name| has_database(held, name));
        }
        (
            Scope::Databases(held) | Scope::Tables(held),
            RestoreTargets::Tables { names, wildcards, current_database, search_path },
        ) => (held, names, wildcards, current_database, search_path),
    };
    // A backup of the database `app` does not have the session's schema `app`.
    let is_schema = |name: &String| {
        let has = |it: &CatalogData| {
            it.database(current).is_some_and(|db| it.schema(db.id, name).is_some())
        };
        has(&catalog) || has(live)
    };
    let held_ids: BTreeSet<u64> = held.iter().map(|it| it.id).collect();
    let holds = |id: u64| {
        let partition = catalog.table_by_id(id).and_then(|it| it.partition_of());
        held_ids.contains(&id) || partition.is_some_and(|it| held_ids.contains(&it.table))
    };
    let is_held = |id: &u64| {
        let owner = catalog.sequence_by_id(*id).and_then(|it| it.owner);
        holds(*id) || owner.is_some_and(|it| holds(it.table))
    };
    let public = PUBLIC.to_owned();
    let has = |qualifiers: &[String], table: Option<&String>| {
        let parents = match qualifiers {
            [] => (current, None),
            [schema] if is_schema(schema) => (current, Some(schema)),
            [database, rest @ ..] => (database, rest.first()),
        };
        if matches!(scope, Scope::Databases(_)) {
            return has_database(held, parents.0);
        }
        // The catalog describes the whole database, also the tables that the backup lacks.
        let parents = (parents.0, parents.1.or(table.map(|_| &public)));
        matching_relations(&catalog, parents, table).is_ok_and(|ids| match table {
            Some(_) => ids.iter().any(is_held),
            None => ids.iter().all(is_held),
        })
    };
    let searched =
        names.iter().map(|it| with_searched_schema(&catalog, (current, search_path), it));
    let names = Vec::from_iter(searched);
    let mut names = names.iter().filter_map(|parts| parts.split_last());
    names.all(|(table, qualifiers)| has(qualifiers, Some(table)))
        && wildcards.iter().all(|qualifiers| has(qualifiers, None))
}

/// Returns the bounds of a restorable interval in whole microseconds, as users can name them.
pub fn nameable_bounds(interval: &TimeInterval) -> [Timestamp; 2] {
    let TimeInterval { from, to, .. } = *interval;
    // A restore accepts the end of a backup cut to microseconds.
    let to = to.wall_nanos / 1000 * 1000;
    let from = from.wall_nanos.saturating_add(u64::from(from.logical > 0)).div_ceil(1000);
    [from.saturating_mul(1000).min(to), to].map(|nanos| Timestamp::new(nanos, 0))
}

/// Describes the newest `most` restorable intervals.
fn times_hint(timeline: &Timeline, most: usize) -> Option<String> {
    let newest = timeline.newest()?;
    let text = |interval| match nameable_bounds(interval) {
        [from, to] if from == to => to.utc(),
        [from, to] => format!("{} to {}", from.utc(), to.utc()),
    };
    let earlier = timeline.restorable.len().saturating_sub(most);
    let more = (earlier > 0).then(|| format!("{earlier} earlier times"));
    let listed = more.into_iter().chain(timeline.restorable.iter().skip(earlier).map(text));
    Some(format!(
        "The newest restorable time is {}, in {}. The collection covers {}; see SHOW BACKUP TIMES.",
        newest.to.utc(),
        newest.chain,
        Vec::from_iter(listed).join(", ")
    ))
}

/// Reads the restorable times of the `wanted` chains.
async fn timeline_of(
    repository: &Repository,
    wanted: &(impl Fn(&Scope, &BTreeMap<Key, Bytes>) -> bool + Sync),
) -> crdb_backup::Result<Timeline> {
    let mut timeline = repository.timeline().await?;
    let ends = BTreeMap::from_iter(timeline.restorable.iter().map(|it| (it.chain.clone(), it.to)));
    for (name, end) in ends {
        let (chain, at) = Box::pin(repository.resolve(Some(&name), Some(end))).await?;
        if !wanted(&chain.last().scope, &Box::pin(repository.catalog_at(&chain, at)).await?) {
            timeline.restorable.retain(|it| it.chain != name);
        }
    }
    Ok(timeline)
}

impl Backups {
    /// Finds the chain and the time to restore, with notices for the job.
    pub(super) async fn resolve_restore(
        &self,
        repository: &Repository,
        spec: &RestoreSpec,
    ) -> Result<(Chain, Timestamp, Vec<String>)> {
        let live = self.current_catalog().await?;
        let wanted =
            |scope: &Scope, system: &_| is_meant_to_hold(scope, system, &spec.targets, &live);
        let resolved = match &spec.chain {
            Some(name) => Box::pin(repository.resolve(Some(name), spec.as_of))
                .await
                .map(|(chain, at)| Resolved { chain, at, notices: Vec::new() }),
            None => Box::pin(repository.resolve_latest(spec.as_of, &wanted)).await,
        };
        let Resolved { chain, at, mut notices } = match resolved {
            Ok(resolved) => resolved,
            Err(error) if error.is_transient() => return Err(backup_error(error)),
            Err(error) => {
                let timeline = Box::pin(timeline_of(repository, &wanted)).await.ok();
                return Err(self.with_hint_of(timeline, backup_error(error)));
            }
        };
        if spec.as_of.is_none() {
            Box::pin(self.check_end_not_lost(repository, &chain, at)).await?;
            if spec.chain.is_none() {
                Box::pin(self.check_no_later_end_lost(repository, at, &wanted)).await?;
            }
        }
        if spec.chain.is_none() {
            notices.extend(Box::pin(self.check_not_of_clone(repository, &chain)).await?);
            // No error: stores that were put back restore their lost writes this way.
            if chain.last().cluster_id == self.node.env.cluster_id
                && !Box::pin(self.has_receipt(&chain)).await?
            {
                notices.push(unknown_backup(chain.name()));
            }
        }
        Ok((chain, at, notices))
    }

    /// Fails if the newest backups of `chain` have vanished. The hint offers the time `at`.
    pub async fn check_end_not_lost(
        &self,
        of: &Repository,
        chain: &Chain,
        at: Timestamp,
    ) -> Result<()> {
        if !self.has_lost_its_end(of, chain).await? {
            return Ok(());
        }
        let message = format!("{} has lost its newest backup", chain.name());
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
            .with_hint(format!("Restore AS OF SYSTEM TIME '{}'.", at.utc())))
    }

    /// Fails if a `wanted` chain would end after `at` had it not lost its end.
    async fn check_no_later_end_lost(
        &self,
        of: &Repository,
        at: Timestamp,
        wanted: &(impl Fn(&Scope, &BTreeMap<Key, Bytes>) -> bool + Sync),
    ) -> Result<()> {
        for name in of.chain_names().await.map_err(backup_error)? {
            if self.committed_nanos(&name).await? <= at.wall_nanos {
                continue;
            }
            let chain = match Box::pin(of.chain(&name)).await {
                Ok(chain) => chain,
                Err(error) if error.is_transient() => return Err(backup_error(error)),
                // The choice of the chain has judged the damage that a listing shows.
                Err(_) => continue,
            };
            let system = Box::pin(of.catalog_at(&chain, chain.last().end)).await;
            if wanted(&chain.last().scope, &system.map_err(backup_error)?) {
                self.check_end_not_lost(of, &chain, at).await?;
            }
        }
        Ok(())
    }

    /// Fails if `latest` is of a cluster that has taken the collection over from this one. This one
    /// is alive, so the other may be a clone and not a successor. Returns a notice if it is of an
    /// earlier writer.
    async fn check_not_of_clone(
        &self,
        repository: &Repository,
        latest: &Chain,
    ) -> Result<Option<String>> {
        if latest.last().cluster_id == self.node.env.cluster_id {
            return Ok(None);
        }
        let own = repository.newest_of(&self.node.env.cluster_id).await.map_err(backup_error)?;
        let Some((own, end)) = own else { return Ok(None) };
        if end >= latest.last().end {
            return Ok(Some(format!("the backup {} is of another cluster", latest.name())));
        }
        let message = format!(
            "the backup {} is of another cluster, and the newest of this one is {own}; name the \
             chain to restore",
            latest.name()
        );
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message))
    }

    /// Converts an error, and adds the times that the collection can restore.
    pub async fn with_times_hint(
        &self,
        repository: &Repository,
        error: crdb_backup::Error,
    ) -> SqlError {
        if error.is_transient() {
            return backup_error(error);
        }
        self.with_hint_of(repository.timeline().await.ok(), backup_error(error))
    }

    fn with_hint_of(&self, timeline: Option<Timeline>, error: SqlError) -> SqlError {
        let hint = timeline.and_then(|it| times_hint(&it, self.node.limits.backup_objects_listed));
        hint.into_iter().fold(error, SqlError::with_hint)
    }

    /// Adds the restorable times to the error of a restore job that has met a damaged file.
    pub async fn explain_damage(&self, collection: &Collection, error: SqlError) -> SqlError {
        if ![SqlState::DATA_CORRUPTED, SqlState::SYSTEM_ERROR].contains(&error.code) {
            return error;
        }
        let Ok(repository) = self.destinations.open(collection).await else { return error };
        let Ok(mut timeline) = repository.timeline().await else { return error };
        let damaged = Vec::from_iter(timeline.gaps.iter().filter(|it| it.is_damage()));
        let scope = |it: &TimeInterval| it.origin.as_ref().map(|it| it.scope.clone());
        timeline.restorable.retain(|it| {
            let stands_in = |gap: &&Gap| match scope(&gap.interval) {
                Some(lost) => scope(it).is_some_and(|it| it == lost || it == Scope::Cluster),
                None => true,
            };
            damaged.iter().any(stands_in)
        });
        self.with_hint_of(Some(timeline), error)
    }
}
