//! The contents of a collection of backups, as a node lists them.

use std::collections::BTreeMap;

use crdb_api::v1alpha1::{BackupInfo, ChainStatus, RestorablePeriod};
use k8s_openapi::jiff::Timestamp;

use super::problem::{Problem, Reason};
use crate::Limits;

/// The words by which a node refuses to mix the backups of clusters.
pub const UNRELATED_CLUSTER: &str = "unrelated cluster";

/// A closed time interval of a chain.
#[derive(Clone, Debug, Default)]
pub struct Span {
    /// The directory of the chain.
    pub chain: String,
    /// The cluster that wrote the chain, or nothing if that is unknown.
    pub cluster_id: String,
    /// The schedule that began the chain, or nothing.
    pub series: String,
    /// The first time.
    pub from: Timestamp,
    /// The last time.
    pub to: Timestamp,
}

/// An interval that backups should cover and do not.
#[derive(Clone, Debug)]
pub struct Gap {
    /// The interval.
    pub span: Span,
    /// The cause.
    pub problem: String,
    /// Whether the cause is a missing or damaged file.
    pub damaged: bool,
}

/// A node's listing of a collection, or of one chain.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// The restorable intervals, ordered by their ends.
    pub restorable: Vec<Span>,
    /// The gaps.
    pub gaps: Vec<Gap>,
    /// The backups, which give only the counts and sizes of chains.
    pub backups: Vec<BackupInfo>,
    /// The reason why the cluster may not write here without `takeOver`.
    pub take_over_reason: Option<String>,
    /// Whether the node is too old to report gaps, clusters and series.
    pub limited: bool,
}

/// Parses a time of a status. A damaged one reads as the epoch, which no backup covers.
pub(super) fn timestamp(text: &str) -> Timestamp {
    text.parse().unwrap_or_default()
}

fn cut_to_microseconds(time: Timestamp) -> Timestamp {
    Timestamp::from_microsecond(time.as_microsecond()).unwrap_or(time)
}

/// Returns the end of a backup in whole microseconds, as nodes list it and a restore accepts it.
pub(super) fn end_of(backup: &BackupInfo) -> Timestamp {
    cut_to_microseconds(timestamp(&backup.end_time))
}

impl Inventory {
    /// Returns the inventory of a node before 0.2, which lists the times of each backup.
    pub fn of_old_node(backups: Vec<BackupInfo>) -> Inventory {
        let spans = backups.iter().map(|it| Span {
            chain: it.chain.clone(),
            from: timestamp(it.history_start_time.as_ref().unwrap_or(&it.end_time)),
            to: timestamp(&it.end_time),
            ..Span::default()
        });
        let mut restorable: Vec<Span> = spans.collect();
        restorable.sort_by_key(|span| span.to);
        Inventory { restorable, backups, limited: true, ..Inventory::default() }
    }

    fn covering(&self, time: Timestamp) -> impl DoubleEndedIterator<Item = &Span> {
        let time = cut_to_microseconds(time);
        self.restorable
            .iter()
            .filter(move |span| (cut_to_microseconds(span.from)..=span.to).contains(&time))
    }

    /// Whether the end of a backup can be restored from its chain.
    pub(super) fn covers(&self, backup: &BackupInfo) -> bool {
        self.covering(end_of(backup)).any(|span| span.chain == backup.chain)
    }

    /// Returns the intervals and the gaps, which together name every chain.
    pub(super) fn spans(&self) -> impl Iterator<Item = &Span> {
        self.restorable.iter().chain(self.gaps.iter().map(|gap| &gap.span))
    }

    /// Refuses a `spec.restore.asOf` that seems left over from an earlier loss: a later cluster
    /// than the one of that time has backups, all of which the restore would ignore.
    pub fn check_not_superseded(&self, as_of: &str) -> Result<(), Problem> {
        let Some(newest) = self.restorable.last() else { return Ok(()) };
        match self.covering(timestamp(as_of)).rfind(|it| it.cluster_id != newest.cluster_id) {
            None => Ok(()),
            Some(old) => Err(Reason::Superseded.with(format!(
                "a later cluster than that of {as_of} has backups up to {}. Remove asOf to restore \
                 those, or confirm the earlier time by setting chain to {}",
                newest.to, old.chain
            ))),
        }
    }

    /// Sums up the restorable chains, oldest first: their names begin with their times.
    pub(super) fn chains(&self, limits: &Limits) -> Vec<ChainStatus> {
        let mut merged: BTreeMap<&str, Vec<Span>> = BTreeMap::new();
        for span in &self.restorable {
            let spans = merged.entry(&span.chain).or_default();
            match spans.last_mut().filter(|last| span.from <= last.to) {
                Some(last) => last.to = span.to,
                None => spans.push(span.clone()),
            }
        }
        let chains = merged.iter().filter_map(|(name, it)| Some((*name, summarize(it, limits)?)));
        let mut chains: BTreeMap<&str, ChainStatus> = chains.collect();
        for backup in &self.backups {
            let Some(chain) = chains.get_mut(backup.chain.as_str()) else { continue };
            chain.backups = chain.backups.saturating_add(1);
            chain.bytes = chain.bytes.saturating_add(backup.bytes);
        }
        chains.into_values().collect()
    }
}

/// Describes a chain by its disjoint intervals.
fn summarize(spans: &[Span], limits: &Limits) -> Option<ChainStatus> {
    let (first, last) = (spans.first()?, spans.last()?);
    let continuous = spans.len() == 1 && first.from < first.to;
    let periods = spans.iter().filter(|span| !continuous && span.from < span.to);
    let mut periods: Vec<_> = periods
        .map(|it| RestorablePeriod { start_time: it.from.to_string(), end_time: it.to.to_string() })
        .collect();
    Some(ChainStatus {
        name: first.chain.clone(),
        start_time: first.from.to_string(),
        end_time: last.to.to_string(),
        continuous,
        periods: periods.split_off(periods.len().saturating_sub(limits.status_periods_max)),
        cluster_id: first.cluster_id.clone(),
        series: first.series.clone(),
        ..ChainStatus::default()
    })
}
