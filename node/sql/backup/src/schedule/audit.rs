//! The audit of a schedule: comparing what it has written with what its destination can restore.

use crdb_backup::{ErrorKind, Gap, Timeline};
use crdb_keys::nanos;
use crdb_sql_catalog::limits::Limits;

use super::decide::Step;
use super::record::Schedule;

impl Schedule {
    /// Returns the newest time that its backups are known to restore.
    pub fn restorable_nanos(&self) -> Option<u64> {
        self.state.audited_nanos.or(self.state.last_success_nanos).filter(|it| *it > 0)
    }

    /// Returns an audit if one is due, also for a paused schedule.
    pub(super) fn decide_audit(&mut self, now: u64, limits: &Limits) -> Option<Step> {
        if now < self.state.next_audit_nanos {
            return None;
        }
        let oldest = self.state.own_chains.first().map_or(0, |it| it.full_nanos);
        self.state.former_passphrases.retain(|it| oldest <= it.until_nanos);
        let kept = self.state.own_chains.iter().skip(self.expired_chains(now).len());
        let mut chains: Vec<String> = kept.map(|it| it.name.clone()).collect();
        chains.extend(self.state.chain.clone().filter(|it| !chains.contains(it)));
        chains.drain(..chains.len().saturating_sub(limits.schedule_audited_chains));
        if chains.is_empty() {
            return None;
        }
        self.state.next_audit_nanos = now.saturating_add(nanos(limits.schedule_audit_interval));
        Some(Step::Audit(chains))
    }

    /// Records the timeline of `chains`. The audit began when the last success ended at `expected`.
    pub(super) fn record_audit(
        &mut self,
        (chains, timeline): (&[String], &Timeline),
        expected: Option<u64>,
        (now, limits): (u64, &Limits),
    ) {
        let Timeline { restorable, gaps } = timeline;
        let intervals = || restorable.iter().chain(gaps.iter().map(|it| &it.interval));
        // Nothing can mend a gap, so it counts as a failure only for long enough to alert.
        let alerting = limits.schedule_gap_alert_audits * nanos(limits.schedule_audit_interval);
        let own_chains = &self.state.own_chains;
        let successors = own_chains.iter().skip(1).map(Some).chain([None]);
        let retained = own_chains.iter().zip(successors).skip(self.expired_chains(now).len());
        let deleted =
            retained.filter(|(it, _)| chains.contains(&it.name)).find_map(|(own, next)| {
                let ends = intervals().filter(|it| it.chain == own.name).map(|it| it.to.wall_nanos);
                let is_lost = match ends.max() {
                    Some(end) => end < own.end_nanos.min(expected.unwrap_or_default()),
                    // Without a retention, a lifecycle rule may be meant to delete old chains.
                    None => {
                        self.retention_nanos.is_some()
                            || next.is_some_and(|it| now.saturating_sub(it.full_nanos) < alerting)
                    }
                };
                is_lost.then_some(own)
            });
        let deleted = deleted
            .map(|it| format!("the chain {} has lost backups; DROP BACKUP forgets it", it.name));
        let newest = timeline.newest().map_or(0, |it| it.to.wall_nanos);
        let is_behind = self.state.last_success_nanos == expected && Some(newest) < expected;
        let behind = is_behind.then(|| {
            let unreadable = gaps.iter().rfind(|it| it.cause.is_some());
            unreadable.map_or_else(|| "its newest backup is missing".to_owned(), Gap::problem)
        });
        // A lifecycle rule may also archive them. A forgotten passphrase is no fault of the chain.
        let is_unreadable = |gap: &Gap| {
            self.retention_nanos.is_some()
                && gap.cause.as_ref().is_some_and(|it| it.kind() != ErrorKind::Passphrase)
        };
        let damage = gaps.iter().rfind(|it| it.is_damage() || is_unreadable(it)).map(Gap::problem);
        self.state.audit_error = damage.or(deleted).or(behind);
        self.state.audited_nanos = is_behind.then_some(newest);
        let gap = gaps.iter().rfind(|it| it.cause.is_none() && self.revision_history);
        self.state.history_gap = gap.map(Gap::problem);
        let backup_after = |gap: &Gap| {
            let own = self.state.own_chains.iter().find(|it| it.name == gap.interval.chain);
            own.map_or(0, |it| it.full_nanos).max(gap.interval.to.wall_nanos)
        };
        let is_recent = gap.is_some_and(|it| now.saturating_sub(backup_after(it)) < alerting);
        if is_recent && self.state.audit_error.is_none() {
            self.state.audit_error = self.state.history_gap.take();
        }
    }

    /// Forgets a chain that a user has deleted.
    pub(super) fn forget_chain(&mut self, name: &str) {
        let state = &mut self.state;
        let was_current = state.chain.take_if(|it| it == name).is_some();
        if !was_current && state.own_chains.iter().all(|it| it.name != name) {
            return;
        }
        state.own_chains.retain(|it| it.name != name);
        (state.prune_error, state.next_audit_nanos) = (None, 0);
        if state.own_chains.is_empty() {
            state.audited_nanos = Some(0);
            state.audit_error = Some("its last chain was deleted".to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_backup::{DestinationUri, TimeInterval};
    use crdb_keys::Timestamp;

    use super::*;

    #[test]
    fn a_chain_that_cannot_be_read_is_a_failure_under_a_retention() {
        let (from, to) = (Timestamp::ZERO, Timestamp::ZERO);
        let interval = TimeInterval { chain: "old".to_owned(), origin: None, from, to };
        let gap = Gap { interval, cause: DestinationUri::parse("").err() };
        assert!(gap.cause.is_some() && !gap.is_damage());
        let timeline = Timeline { restorable: Vec::new(), gaps: vec![gap] };
        for retention_nanos in [None, Some(1)] {
            let mut schedule = Schedule { retention_nanos, ..Schedule::default() };
            schedule.record_audit((&[], &timeline), None, (0, &Limits::default()));
            assert_eq!(schedule.state.audit_error.is_some(), retention_nanos.is_some());
        }
    }
}
