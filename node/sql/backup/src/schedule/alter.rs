//! Changes of a schedule that do not come from its runs: ALTER, a deleted chain, and a recovery.

use crdb_backup::Cron;
use crdb_keys::{layout, nanos};
use crdb_sql_catalog::limits::Limits;
use crdb_sql_catalog::{Rights, decode_stored, encode_stored};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::kv::retry_error;
use crdb_value::{Result, SqlError, SqlState};

use super::decide::next_time;
use super::record::{FormerPassphrase, Schedule};
use crate::Backups;
use crate::error::backup_error;
use crate::protection::Protection;

impl Schedule {
    pub fn set_recurrence(&mut self, cron: String, now: u64) -> Result<()> {
        Cron::parse(&cron).map_err(backup_error)?;
        self.state.next_run_nanos = next_time(&cron, now);
        if self.full_recurrence.is_none() {
            self.state.next_full_nanos = self.state.next_run_nanos;
        }
        self.recurrence = cron;
        Ok(())
    }

    pub fn set_full_recurrence(&mut self, cron: Option<String>, now: u64) -> Result<()> {
        let times = cron.as_ref().unwrap_or(&self.recurrence);
        Cron::parse(times).map_err(backup_error)?;
        self.state.next_full_nanos = next_time(times, now);
        self.full_recurrence = cron;
        Ok(())
    }

    /// Makes the next run due.
    pub fn run_at(&mut self, now: u64, full: bool) -> Result<()> {
        if self.state.is_paused {
            let message = format!("schedule {} is paused", self.id);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
                .with_hint("Use RESUME SCHEDULE first."));
        }
        *(if full { &mut self.state.next_full_nanos } else { &mut self.state.next_run_nanos }) =
            now;
        Ok(())
    }

    /// Takes on the changes from `old` to `new`, and keeps what its runs have recorded meanwhile.
    fn adopt(&mut self, (old, new): (&Self, &Self), has_moved: bool, now: u64, limits: &Limits) {
        *self = Self { state: std::mem::take(&mut self.state), ..new.clone() };
        let state = &mut self.state;
        if new.state.next_run_nanos != old.state.next_run_nanos {
            state.next_run_nanos = new.state.next_run_nanos;
        }
        if new.state.next_full_nanos != old.state.next_full_nanos {
            state.next_full_nanos = new.state.next_full_nanos;
        }
        // No backup so far can be restored with the new arguments.
        if has_moved || new.passphrase != old.passphrase {
            state.next_full_nanos = now;
        }
        if new.passphrase != old.passphrase {
            // A run that is starting may still use it.
            let until_nanos = now + state.run.map_or(0, |_| nanos(limits.backup_start_timeout));
            let former = FormerPassphrase { passphrase: old.passphrase.clone(), until_nanos };
            state.former_passphrases.insert(0, former);
            state.former_passphrases.truncate(limits.schedule_former_passphrases);
        }
        if has_moved {
            (state.run, state.own_chains, state.audited_nanos) = (None, Vec::new(), Some(0));
            (state.audit_error, state.history_gap) = (None, None);
        }
        if has_moved || new.retention_nanos != old.retention_nanos {
            (state.prune_error, state.next_prune_nanos) = (None, 0);
        }
        if has_moved || new.full_recurrence.is_none() {
            state.chain = None;
        }
    }
}

impl Backups {
    /// Stores the changes from `old` to `new`, and returns the result.
    pub async fn alter_schedule(
        &self,
        old: &Schedule,
        new: &Schedule,
        event: &AuditEvent,
    ) -> Result<Schedule> {
        let has_moved = old.uris != new.uris && !self.has_newest_chain(new).await?;
        let has_left_files = old.uris != new.uris
            && old.uris.len() > 1
            && !has_moved
            && self.has_unreadable_chain(new).await?;
        let (now, before) = (self.node.clock.wall_nanos(), old.definition());
        let edit = |it: &mut Schedule| {
            if it.definition() == before {
                it.adopt((old, new), has_moved, now, &self.node.limits);
                if has_left_files {
                    (it.state.next_full_nanos, it.state.next_audit_nanos) = (now, 0);
                }
            }
        };
        self.edit_schedule(old.id, Some(event), edit).await?;
        let altered = self.controlled_schedule(old.id, &Rights::of_node()).await?;
        if altered.definition() != new.definition() {
            return Err(retry_error("another statement has changed the schedule"));
        }
        // The next run may now be later than the last one has provided for.
        let expires = Some(now.saturating_add(altered.protection_nanos(now)));
        self.node
            .edit_key(layout::protection_key(old.id), None, |stored| {
                let Some(stored) = stored else { return Ok(None) };
                let mut protection: Protection = decode_stored(stored, "protected timestamp")?;
                let live = protection.expires_nanos.filter(|it| *it > now);
                protection.expires_nanos =
                    live.map_or(protection.expires_nanos, |_| live.max(expires));
                Ok(Some(encode_stored(&protection)))
            })
            .await?;
        Ok(altered)
    }

    /// Whether a schedule's URIs lead to its chains. Their text cannot tell: a server may have two
    /// names, and two servers the same bucket.
    async fn has_newest_chain(&self, it: &Schedule) -> Result<bool> {
        let collection = self.resolve_collection(&it.uris, None, &Rights::of_node()).await?;
        let names =
            self.open_collection(&collection).await?.chain_names().await.map_err(backup_error)?;
        let newest = it.state.own_chains.last().map(|it| &it.name).or(it.state.chain.as_ref());
        Ok(newest.is_some_and(|name| names.contains(name)))
    }

    /// Whether a schedule's URIs lack a file of its newest chain, as after a regional one changed.
    async fn has_unreadable_chain(&self, it: &Schedule) -> Result<bool> {
        let newest = Vec::from_iter(it.state.own_chains.last().map(|it| it.name.clone()));
        Ok(Box::pin(self.read_timeline(it, &newest)).await?.intact_ends().is_empty())
    }

    /// Returns the place of a schedule's manifests, which has no credentials.
    async fn location_of(&self, schedule: &Schedule) -> Option<String> {
        let collection = self.resolve_collection(&schedule.uris, None, &Rights::of_node()).await;
        collection.ok().map(|it| it.default_uri().location())
    }

    /// Makes the schedules forget a chain that was deleted from the collection at `location`.
    /// Returns whether one knew it.
    pub async fn forget_chain(&self, location: &str, name: &str) -> Result<bool> {
        let mut was_known = false;
        for schedule in self.schedules().await? {
            let mut edited = schedule.clone();
            edited.forget_chain(name);
            if edited != schedule && self.location_of(&schedule).await.as_deref() == Some(location)
            {
                self.edit_schedule(schedule.id, None, |it| it.forget_chain(name)).await?;
                was_known = true;
            }
        }
        Ok(was_known)
    }

    /// Ends all chains after the recovery from a loss of quorum that was planned at `epoch`, and
    /// pauses the schedules, whose next backup would hide the last one with the lost rows. A second
    /// call for the same recovery does nothing.
    pub async fn fence_backups(&self, epoch: u64) -> Result<()> {
        if self.backup_status().await?.recovery_epoch >= epoch {
            return Ok(());
        }
        self.fence_schedules("paused by a recovery from a loss of quorum", epoch).await?;
        self.edit_backup_status(|it| it.recovery_epoch = it.recovery_epoch.max(epoch)).await
    }

    /// Pauses the schedules of a cluster that has lost writes by the time `now`.
    pub(crate) async fn fence_schedules(&self, reason: &str, now: u64) -> Result<()> {
        let pause = |it: &mut Schedule| {
            let reason = format!("{reason}; restore what was lost, and then RESUME SCHEDULE");
            (it.state.is_paused, it.state.run_error) = (true, Some(reason));
            (it.state.run, it.state.chain) = (None, None);
            it.state.next_full_nanos = it.state.next_full_nanos.min(now);
        };
        for schedule in self.schedules().await?.iter().filter(|it| !it.state.is_paused) {
            self.edit_schedule(schedule.id, None, pause).await?;
        }
        Ok(())
    }

    /// Fails if [`Self::fence_schedules`] has ended the run that is starting.
    pub(crate) async fn check_not_fenced(&self, id: i64) -> Result<()> {
        let state = self.schedules().await?.into_iter().find(|it| it.id == id).map(|it| it.state);
        let reason =
            state.filter(|it| it.is_paused && it.run.is_none()).and_then(|it| it.run_error);
        reason.map_or(Ok(()), |it| Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, it)))
    }
}
