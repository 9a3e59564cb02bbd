//! Applies the retention of a schedule, and keeps its status in line with the storage.
//!
//! The collection is listed before the first backup, after each CrdbBackup, after a change of the
//! spec, and at intervals. After a backup of `spec.intervalSeconds`, only its chain is.

use std::collections::BTreeSet;

use crdb_api::v1alpha1::{
    BackupGap, BackupInfo, BackupLoss, ChainStatus, CrdbBackupScheduleStatus, ListingStatus,
};
use k8s_openapi::jiff::Timestamp;

use super::inventory::{Inventory, UNRELATED_CLUSTER, end_of, timestamp};
use super::problem::{Problem, Reason};
use super::schedule::{SchedulePlanner, event, second};
use crate::observed::time_of;

/// The words by which a node refuses to delete a chain whose successor has a damaged file.
pub(super) const FAILED_VERIFICATION: &str = "fails its verification";

/// A request to list the storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listing {
    /// Lists the collection, after pruning it if that is due. [`SchedulePlanner::listed`] takes the
    /// results.
    Collection(Option<Prune>),
    /// Lists the times of one chain. [`SchedulePlanner::chain_listed`] takes the result.
    Chain(String),
}

/// A request to delete the expired chains of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prune {
    /// The earliest time that must stay restorable, in Unix seconds.
    pub keep_from: i64,
    /// The series of the schedule.
    pub series: String,
    /// The chains of the schedule that are in no series.
    pub adopted_chains: Vec<String>,
}

/// Removes the oldest items beyond `limit`, first those that are not `preferred`.
fn truncate<T>(items: &mut Vec<T>, limit: usize, preferred: impl Fn(&T) -> bool) {
    for spares_preferred in [true, false] {
        let mut excess = items.len().saturating_sub(limit);
        items.retain(|item| {
            let stays = excess == 0 || (spares_preferred && preferred(item));
            excess -= usize::from(!stays);
            stays
        });
    }
}

impl<'a> SchedulePlanner<'a> {
    /// Returns the listing that is due.
    pub fn listing(&self) -> Option<Listing> {
        let status = &self.status;
        self.check_cluster().ok()?;
        if status.start_time.is_none() {
            return self.obstacle.is_none().then_some(Listing::Collection(None));
        }
        let appended = self.appended.as_ref().map(|backup| &backup.chain);
        let attempt = status.listing.as_ref().and_then(|it| it.attempt_time.as_ref());
        let interval = match self.listing_error() {
            // Each further attempt would read the damaged backup again.
            Some(_) if self.failed_verification().is_none() => self.limits.schedule_poll_interval,
            _ => self.limits.storage_list_interval,
        };
        let is_due = self.has_passed(attempt, interval)
            || status.listed_after != self.last_finished_name()
            || attempt.is_some_and(|time| self.has_manual_backup_since(second(time)))
            || status.observed_generation != self.schedule.metadata.generation
            || appended.is_some_and(|name| status.chains.iter().all(|it| it.name != *name))
            // Another writer may have begun the chain that an old node would continue.
            || (self.lacks_series() && self.due_backup().is_some_and(|it| it.spec.incremental));
        match is_due {
            true => Some(Listing::Collection(self.prune())),
            false => appended.cloned().map(Listing::Chain),
        }
    }

    /// Whether a CrdbBackup of no schedule has ended in this collection. Times are whole seconds,
    /// so the listing waits for the next one, and is then known to be later.
    fn has_manual_backup_since(&self, since: i64) -> bool {
        let manual = self.observed.backups.iter().filter(|it| !self.owns(&it.metadata));
        let jobs = manual.filter_map(|backup| backup.status.as_ref());
        jobs.filter(|job| job.collection == self.status.collection)
            .filter_map(|job| job.completion_time.as_ref())
            .any(|end| (since..self.observed.now).contains(&second(end)))
    }

    fn last_finished_name(&self) -> Option<String> {
        self.finished().pop()?.metadata.name.clone()
    }

    /// Returns the start of the retention period. A failed run moves it too, or a full bucket would
    /// stay full.
    fn keep_from(&self) -> Option<i64> {
        let status = &self.status;
        let created = self.finished().pop().and_then(|it| it.metadata.creation_timestamp.as_ref());
        let success = status.last_success.as_ref().map(|last| &last.time);
        let interval = status.interval.as_ref().and_then(|it| it.due_time.as_ref());
        let last_run = second(created.max(success).max(interval)?).min(self.observed.now);
        Some(last_run - i64::from(self.schedule.spec.retention_seconds?))
    }

    fn prune(&self) -> Option<Prune> {
        // A drill may be reading the chain that has just expired. After a failed one, the old
        // chains may be the only ones that can be restored.
        let drill = self.status.drill.as_ref();
        let is_held = drill.is_some_and(|it| !it.restore.phase.is_finished())
            || self.has_drill_failed()
            || self.has_undrilled_chains()
            || self.is_backing_up()
            || self.obstacle.is_some();
        Some(Prune {
            keep_from: self.keep_from().filter(|_| !is_held)?,
            series: self.series(),
            adopted_chains: self.status.adopted_chains.clone(),
        })
    }

    /// Takes the chains that were deleted, and what is left.
    pub fn listed(
        &mut self,
        pruned: Result<Vec<String>, Problem>,
        inventory: Result<Inventory, Problem>,
    ) {
        let (damage, chains) = (self.failed_verification(), self.managed_chains());
        let mut error = pruned.as_ref().err().map(|Problem { reason, message }| {
            let is_damage = *reason == Reason::Rejected && message.contains(FAILED_VERIFICATION);
            let reason = if is_damage { Reason::BackupDamaged } else { *reason };
            reason.with(format!("cannot delete expired backups: {message}"))
        });
        self.pruned = pruned.unwrap_or_default();
        for chain in &self.pruned {
            let note = format!("deleted the expired chain {chain} of {}", self.status.collection);
            self.events.push(event(false, "BackupsPruned", note));
        }
        self.status.chains.retain(|chain| !self.pruned.contains(&chain.name));
        let stale = inventory.is_err();
        match inventory {
            Ok(inventory) => self.record_inventory(&inventory),
            Err(problem) => error = Some(problem),
        }
        if let Some(new) = error.as_ref().filter(|it| it.reason == Reason::BackupDamaged)
            && damage.is_none()
        {
            let time = Some(time_of(self.observed.now));
            self.status.last_loss = Some(BackupLoss { time, message: new.message.clone() });
        }
        // A node reports a failed verification once, and no error while it runs the next.
        let is_unchanged = self.pruned.is_empty() && chains.is_subset(&self.managed_chains());
        let error = error.or(damage.filter(|_| is_unchanged && self.has_expired_chain()));
        self.status.listed_after = self.last_finished_name();
        let listing = self.status.listing.get_or_insert_default();
        (listing.attempt_time, listing.stale) = (Some(time_of(self.observed.now)), stale);
        (listing.reason, listing.message) =
            error.map(|it| (it.reason.name(), it.message)).unwrap_or_default();
    }

    fn managed_chains(&self) -> BTreeSet<String> {
        self.status.chains.iter().filter(|it| it.managed).map(|it| it.name.clone()).collect()
    }

    fn has_expired_chain(&self) -> bool {
        let oldest = self.status.chains.iter().find(|chain| chain.managed);
        oldest
            .zip(self.keep_from())
            .is_some_and(|(it, from)| timestamp(&it.end_time).as_second() < from)
    }

    /// Returns the damage that the retention has found in the successor of an expired chain.
    pub(super) fn failed_verification(&self) -> Option<Problem> {
        self.listing_error().filter(|problem| problem.reason == Reason::BackupDamaged)
    }

    /// Takes the times of the chain to which a backup was just appended.
    pub fn chain_listed(&mut self, inventory: Result<Inventory, Problem>) {
        let inventory = match inventory {
            Ok(inventory) => inventory,
            Err(problem) => return self.interval_failed(problem),
        };
        for new in inventory.chains(self.limits) {
            let Some(old) = self.status.chains.iter_mut().find(|it| it.name == new.name) else {
                continue;
            };
            *old =
                ChainStatus { backups: old.backups, bytes: old.bytes, managed: old.managed, ..new };
        }
        self.confirm_appended(&inventory);
    }

    fn confirm_appended(&mut self, inventory: &Inventory) {
        let Some(backup) = self.appended.take() else { return };
        if !inventory.covers(&backup) {
            let text = format!("chain {} cannot restore the new backup", backup.chain);
            self.interval_failed(Reason::BackupMissing.with(text));
        } else if self.newest() < Some(end_of(&backup)) {
            self.status.newest_restorable_time = Some(end_of(&backup).to_string());
        }
    }

    fn record_inventory(&mut self, inventory: &Inventory) {
        let (before, limit) = (self.status.clone(), self.limits.status_chains_max);
        self.adopt_chains(inventory);
        let mut chains = inventory.chains(self.limits);
        for chain in &mut chains {
            chain.managed = self.manages(&chain.name, &chain.cluster_id, &chain.series);
        }
        // An old node may have appended a backup to the chain of another writer.
        let written = self.written().filter(|it| inventory.covers(it)).map(end_of);
        let own = chains.iter().filter(|chain| chain.managed);
        let times = own.flat_map(|it| [&it.start_time, &it.end_time]);
        let times: BTreeSet<Timestamp> = times.map(|time| timestamp(time)).chain(written).collect();
        self.status.oldest_restorable_time = times.first().map(Timestamp::to_string);
        self.status.newest_restorable_time = times.last().map(Timestamp::to_string);
        self.status.listing = Some(ListingStatus {
            success_time: Some(time_of(self.observed.now)),
            limited: inventory.limited,
            truncated: chains.len() > limit,
            ..ListingStatus::default()
        });
        // The newest one decides whether an old node may take an incremental backup.
        let newest = chains.last().filter(|_| inventory.limited).map(|chain| chain.name.clone());
        truncate(&mut chains, limit, |it| it.managed || newest.as_ref() == Some(&it.name));
        let gaps = inventory.gaps.iter().map(|gap| BackupGap {
            chain: gap.span.chain.clone(),
            start_time: gap.span.from.to_string(),
            end_time: gap.span.to.to_string(),
            message: gap.problem.clone(),
            damaged: gap.damaged,
            managed: self.manages(&gap.span.chain, &gap.span.cluster_id, &gap.span.series),
        });
        let mut gaps = gaps.collect();
        truncate(&mut gaps, limit, |gap: &BackupGap| gap.managed);
        (self.status.chains, self.status.gaps) = (chains, gaps);
        self.confirm_appended(inventory);
        if before.listing.as_ref().is_some_and(|it| it.success_time.is_some()) {
            self.record_losses(&before, inventory);
        }
        if self.status.start_time.is_none() {
            self.obstacle = self.foreign_backups(inventory);
            self.status.start_time = self.obstacle.is_none().then(|| time_of(self.observed.now));
        }
    }

    /// Returns the results of the schedule's CrdbBackups, oldest first.
    fn written(&self) -> impl DoubleEndedIterator<Item = &'a BackupInfo> + use<'a> {
        self.finished().into_iter().filter_map(|it| it.status.as_ref()?.backup.as_ref())
    }

    /// Remembers the schedule's chains that are in no series, for as long as they exist. Such a
    /// chain is of an old node, or has lost its first manifest.
    fn adopt_chains(&mut self, inventory: &Inventory) {
        let begun = self.written().filter(|it| !it.incremental).map(|it| &it.chain);
        let known = self.status.chains.iter().filter(|it| it.managed).map(|it| &it.name);
        let own: BTreeSet<&String> =
            begun.chain(known).chain(&self.status.adopted_chains).collect();
        let unnamed = inventory.spans().filter(|it| it.series.is_empty()).map(|it| &it.chain);
        let mut adopted = (&own & &unnamed.collect()).into_iter().cloned().collect();
        truncate(&mut adopted, self.limits.adopted_chains_max, |_| false);
        self.status.adopted_chains = adopted;
    }

    fn manages(&self, chain: &str, cluster_id: &str, series: &str) -> bool {
        let status = &self.status;
        (series == self.series() && status.cluster_id.as_deref() == Some(cluster_id))
            || status.adopted_chains.iter().any(|adopted| adopted == chain)
    }

    /// Reports the times that the schedule should still be able to restore, and no longer can.
    /// Without a retention, somebody else is expected to delete old chains.
    fn record_losses(&mut self, before: &CrdbBackupScheduleStatus, inventory: &Inventory) {
        let keep_from = self.keep_from();
        let is_retained =
            |time: &str| keep_from.is_some_and(|from| timestamp(time).as_second() > from);
        // Old nodes round times differently, and list no gaps.
        let is_comparable =
            before.listing.as_ref().is_some_and(|it| it.limited == inventory.limited);
        let mut loss = None;
        if let Some(old) = &before.oldest_restorable_time
            && let Some(new) = &self.status.oldest_restorable_time
            && is_comparable
            && is_retained(new)
            && timestamp(old) < timestamp(new)
            && self.pruned.is_empty()
        {
            loss = Some(format!("the backups before {new} were lost before they expired"));
        }
        if let Some(old) = &before.newest_restorable_time
            && self.newest() < Some(timestamp(old))
        {
            loss = Some(format!("the backup of {old} can no longer be restored"));
        }
        if let Some(chain) = self.lost_chain(before).filter(|_| is_comparable) {
            loss.get_or_insert(format!("chain {chain} has lost backups"));
        }
        let present: BTreeSet<&String> = inventory.spans().map(|span| &span.chain).collect();
        for chain in before.chains.iter().filter(|it| it.managed && !present.contains(&it.name)) {
            let note = format!(
                "chain {} has vanished from {}: check the bucket's lifecycle rules",
                chain.name, before.collection
            );
            loss = is_retained(&chain.end_time).then(|| note.clone()).or(loss);
            self.events.push(event(true, "BackupsVanished", note));
        }
        let is_new = |gap: &BackupGap| {
            before.gaps.iter().all(|it| (&it.chain, &it.end_time) != (&gap.chain, &gap.end_time))
        };
        let keeps_history = self.protects() && self.schedule.spec.revision_history;
        // Another passphrase or a missing region leaves the rest of its chain unreadable.
        let ends_chain = |gap: &BackupGap| {
            let mut own = inventory.restorable.iter().filter(|it| it.chain == gap.chain);
            own.all(|it| it.to < timestamp(&gap.end_time))
        };
        let mut gaps = self.status.gaps.iter().filter(|it| it.managed && !it.damaged);
        if let Some(gap) = gaps.rfind(|it| is_new(it) && (keeps_history || ends_chain(it)))
            && is_comparable
        {
            let BackupGap { start_time: from, end_time: to, message, .. } = gap;
            loss = Some(format!("no time between {from} and {to} can be restored: {message}"));
        }
        if let Some(message) = loss {
            let time = Some(time_of(self.observed.now));
            self.status.last_loss = Some(BackupLoss { time, message });
        }
    }

    /// Returns a chain whose loss no lifecycle rule explains: it was the current one, or it has
    /// kept its oldest backups. A newer backup may already hide the loss from the restorable times.
    fn lost_chain<'b>(&self, before: &'b CrdbBackupScheduleStatus) -> Option<&'b str> {
        let newest_first = before.chains.iter().rev().filter(|it| it.managed);
        newest_first.enumerate().find_map(|(age, old)| {
            let is_lost = match self.status.chains.iter().find(|it| it.name == old.name) {
                Some(new) => timestamp(&new.end_time) < timestamp(&old.end_time),
                None => age == 0 && self.pruned.is_empty(),
            };
            is_lost.then_some(old.name.as_str())
        })
    }

    /// Whether a gap is the remainder of an old chain that a lifecycle rule deletes file by file.
    pub(super) fn has_expired(&self, gap: &BackupGap) -> bool {
        let oldest = self.status.chains.iter().find(|chain| chain.managed);
        oldest.is_some_and(|chain| gap.chain < chain.name)
            && self.keep_from().is_none_or(|from| timestamp(&gap.end_time).as_second() < from)
    }

    /// Returns the time of this cluster's last full backup with `takeOver`, also one by hand.
    fn last_takeover(&self) -> Option<Timestamp> {
        let (status, all) = (&self.status, self.observed.backups.iter());
        let jobs = all.filter(|it| it.spec.take_over).filter_map(|it| it.status.as_ref());
        let here = jobs
            .filter(|it| it.collection == status.collection && it.cluster_id == status.cluster_id);
        here.filter_map(|it| it.backup.as_ref()).filter(|it| !it.incremental).map(end_of).max()
    }

    /// Describes the backups of another cluster that a restore could take for this one's.
    pub(super) fn rival(&self) -> Option<String> {
        let (status, last_full) = (&self.status, self.status.last_full_time.as_ref()?.0);
        let takeover = self.last_takeover();
        let since = takeover.map_or(last_full, |time| time.max(last_full));
        let is_foreign = |chain: &&ChainStatus| {
            !chain.cluster_id.is_empty() && status.cluster_id.as_ref() != Some(&chain.cluster_id)
        };
        let foreign = || status.chains.iter().filter(is_foreign);
        let later = foreign().rfind(|chain| timestamp(&chain.end_time) > since);
        // A notice holds until a takeover, or until the other cluster's chains are deleted.
        let notice = || {
            let full = self.written().rfind(|backup| !backup.incremental)?;
            let is_truncated = status.listing.as_ref().is_some_and(|it| it.truncated);
            let holds =
                takeover <= Some(end_of(full)) && (is_truncated || foreign().next().is_some());
            full.notices.iter().find(|it| holds && it.contains(UNRELATED_CLUSTER)).cloned()
        };
        let describe = |chain: &ChainStatus| {
            format!("cluster {} also writes here: give it another directory", chain.cluster_id)
        };
        later.map(describe).or_else(notice)
    }

    /// Keeps an empty cluster from becoming the newest backup, which a restore picks by default.
    fn foreign_backups(&self, inventory: &Inventory) -> Option<Problem> {
        let cluster = self.observed.cluster.as_ref().filter(|_| !self.schedule.spec.take_over)?;
        let collection = &self.status.collection;
        let cause = if inventory.limited {
            // Old nodes do not say which cluster wrote a backup.
            let restore = cluster.status.as_ref().and_then(|it| it.restore.as_ref());
            let is_heir = restore.is_some_and(|it| it.collection.as_ref() == Some(collection));
            let created = cluster.metadata.creation_timestamp.as_ref().filter(|_| !is_heir)?;
            let time = inventory.restorable.iter().rfind(|span| span.to < created.0)?.to;
            format!("{collection} has a backup of {time}, from before this cluster was created")
        } else {
            // The advice after the semicolon is for SQL.
            inventory.take_over_reason.as_ref()?.split("; ").next()?.to_owned()
        };
        Some(Reason::ForeignBackups.with(format!(
            "{cause}. Restore it, choose another storage.directory, or set spec.takeOver"
        )))
    }

    /// Returns the error of the last attempt to prune or to list.
    pub(super) fn listing_error(&self) -> Option<Problem> {
        let listing = self.status.listing.as_ref()?;
        Some(Reason::parse(&listing.reason)?.with(&listing.message))
    }

    /// Returns the newest time that the schedule's backups can restore.
    pub(super) fn newest(&self) -> Option<Timestamp> {
        self.status.newest_restorable_time.as_deref().map(timestamp)
    }

    /// Returns the chain that restores the newest time.
    pub(super) fn newest_chain(&self) -> Option<&str> {
        let newest = self.status.newest_restorable_time.as_ref()?;
        let own = self.status.chains.iter().rfind(|it| it.managed && it.end_time == *newest);
        let written =
            || Some(self.written().rfind(|it| end_of(it) == timestamp(newest))?.chain.as_str());
        own.map(|chain| chain.name.as_str()).or_else(written)
    }

    /// Whether the schedule's newest chain is in no series, so that the nodes cannot pick it.
    pub(super) fn lacks_series(&self) -> bool {
        self.status.chains.iter().rfind(|it| it.managed).is_none_or(|it| it.series.is_empty())
    }

    /// Whether the status lists the storage as it was after the last CrdbBackup.
    pub(super) fn is_listed(&self) -> bool {
        self.status.listed_after == self.last_finished_name()
            && self.status.listing.as_ref().is_some_and(|listing| !listing.stale)
    }

    /// Whether the storage cannot restore the last CrdbBackup that succeeded.
    pub(super) fn is_last_backup_missing(&self) -> bool {
        let end = self.written().next_back().map(end_of);
        let is_missing = self.newest().is_none() || self.newest() < end;
        self.is_listed() && self.status.last_success.is_some() && is_missing
    }
}
