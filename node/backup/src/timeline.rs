//! The definition of "restorable": the times that a collection can restore, and its gaps.
//!
//! This module does no I/O. Restores, listings, retention and health checks all decide by it.
//!
//! Invariants:
//! 1. A time is restorable if a backup covers it, and that backup and all before it in its chain
//!    have a readable manifest and all their files, with their sizes and no mark of damage.
//! 2. Every complete backup is in a restorable interval or in a gap.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::Timestamp;

use crate::error::{Error, ErrorKind};
use crate::manifest::{Coverage, Manifest, Scope};
use crate::wire::TablePatterns;

/// The writer and the objects of a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// The cluster that wrote the chain.
    pub cluster_id: String,
    /// The schedule that began the chain, or empty.
    pub series: String,
    /// The objects of its full backup.
    pub scope: Scope,
    patterns: Option<TablePatterns>,
}

impl Origin {
    pub(crate) fn of(full: &Manifest) -> Self {
        let (cluster_id, series) = (full.cluster_id.clone(), full.lineage.series.clone());
        Self {
            cluster_id,
            series,
            scope: full.scope.clone(),
            patterns: full.lineage.patterns.clone(),
        }
    }

    /// Whether the chains of both origins are meant to form one history.
    fn is_continued_by(&self, other: &Self) -> bool {
        (&self.cluster_id, &self.series) == (&other.cluster_id, &other.series)
            && (!self.series.is_empty() || self.scope == other.scope)
    }

    /// Whether a name of this origin's schedule has passed to another object in `next`.
    fn loses_objects_in(&self, next: &Self) -> bool {
        match (&self.scope, &next.scope) {
            _ if self.patterns.is_some() => self.patterns != next.patterns,
            (Scope::Databases(old), Scope::Databases(new))
            | (Scope::Tables(old), Scope::Tables(new)) => {
                let ids: BTreeSet<u64> = new.iter().map(|it| it.id).collect();
                next.patterns.is_none() && old.iter().any(|it| !ids.contains(&it.id))
            }
            _ => false,
        }
    }
}

/// The state of a chain in its destinations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChainSummary {
    pub name: String,
    /// `None` if the first manifest is unreadable.
    pub origin: Option<Origin>,
    /// The backups before the first one with a problem.
    pub intact: Vec<Coverage>,
    pub problem: Option<Error>,
    /// The end of the full backup.
    pub begin: Timestamp,
    /// The newest end that is known, also of a backup with a problem.
    pub end: Timestamp,
}

/// An interval of time in one chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeInterval {
    /// The name of the chain.
    pub chain: String,
    /// The chain's origin; `None` if its first manifest is unreadable.
    pub origin: Option<Origin>,
    /// The earliest time. It equals `to` for a backup without revision history.
    pub from: Timestamp,
    /// The latest time.
    pub to: Timestamp,
}

/// An interval that backups were meant to cover, and that cannot be restored from them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The interval. A bound that belongs to a restorable interval is not part of it.
    pub interval: TimeInterval,
    /// The error of the first backup that cannot be read; `None` if revision history is missing.
    pub cause: Option<Error>,
}

impl Gap {
    /// Whether the cause is a missing or damaged file.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        let kind = self.cause.as_ref().map(Error::kind);
        matches!(kind, Some(ErrorKind::Missing | ErrorKind::Damaged))
    }

    /// The cause, for users.
    #[must_use]
    pub fn problem(&self) -> String {
        let TimeInterval { from, to, .. } = self.interval;
        self.cause.as_ref().map_or_else(|| missing_history(from, to), Error::to_string)
    }
}

/// Describes a gap in the revision history.
#[must_use]
pub fn missing_history(from: Timestamp, to: Timestamp) -> String {
    format!("the revision history between {} and {} is missing", from.utc(), to.utc())
}

/// The restorable intervals of some chains and the gaps among them, both ordered by their ends.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Timeline {
    /// The intervals of which every time, including both bounds, can be restored.
    pub restorable: Vec<TimeInterval>,
    /// The gaps.
    pub gaps: Vec<Gap>,
}

impl Timeline {
    /// The last interval of each chain that has no unreadable backup.
    #[must_use]
    pub fn intact_ends(&self) -> Vec<TimeInterval> {
        let mut ends = BTreeMap::from_iter(self.restorable.iter().map(|it| (&it.chain, it)));
        for gap in self.gaps.iter().filter(|it| it.cause.is_some()) {
            ends.remove(&gap.interval.chain);
        }
        ends.into_values().cloned().collect()
    }

    /// Records that the backups after `last` and up to `end` have vanished without a trace.
    pub fn add_lost_end(&mut self, last: TimeInterval, end: Timestamp) {
        let message = format!("the chain {} has lost backups at its end", last.chain);
        let interval = TimeInterval { from: last.to, to: end, ..last };
        self.gaps.push(Gap { interval, cause: Some(Error::new(ErrorKind::Missing, message)) });
        self.gaps.sort_by_key(|it| it.interval.to);
    }

    /// Takes chains in the order of their full backups.
    pub(crate) fn of(chains: &[ChainSummary]) -> Self {
        let mut timeline = Self::default();
        for chain in chains {
            let interval = |(from, to)| TimeInterval {
                chain: chain.name.clone(),
                origin: chain.origin.clone(),
                from,
                to,
            };
            timeline.restorable.extend(covered_times(&chain.intact).into_iter().map(interval));
            if chain.problem.is_some() {
                let from = chain.intact.last().map_or(chain.begin, |it| it.end);
                let interval = interval((from, chain.end.max(from)));
                timeline.gaps.push(Gap { interval, cause: chain.problem.clone() });
            }
        }
        timeline.gaps.extend(timeline.history_gaps());
        timeline.gaps.extend(replacement_gaps(chains));
        timeline.restorable.sort_by_key(|it| it.to);
        timeline.gaps.sort_by_key(|it| it.interval.to);
        timeline
    }

    /// The interval with the newest restorable time.
    #[must_use]
    pub fn newest(&self) -> Option<&TimeInterval> {
        self.restorable.last()
    }

    /// Finds the times between two intervals of one history that both have revision history.
    fn history_gaps(&self) -> Vec<Gap> {
        let with_history = self.restorable.iter().filter(|it| it.from < it.to).map(|it| (it, true));
        let reported = self.gaps.iter().map(|it| (&it.interval, false));
        let mut intervals: Vec<_> = with_history.chain(reported).collect();
        intervals.sort_by_key(|(interval, _)| interval.from);
        let (mut gaps, mut reached) = (Vec::new(), Vec::<(&Origin, Timestamp)>::new());
        for (interval, has_history) in intervals {
            let Some(origin) = &interval.origin else { continue };
            match reached.iter_mut().find(|(it, _)| it.is_continued_by(origin)) {
                Some((_, end)) => {
                    if has_history && end.next() < interval.from {
                        let (from, to) = (*end, interval.from);
                        let interval = TimeInterval { from, to, ..interval.clone() };
                        gaps.push(Gap { interval, cause: None });
                    }
                    *end = interval.to.max(*end);
                }
                None if has_history => reached.push((origin, interval.to)),
                None => {}
            }
        }
        gaps
    }
}

/// Finds the times after the last backup of an object whose name a schedule has then resolved to
/// another. The next chain's history reaches back over them, but only for its own objects.
fn replacement_gaps(chains: &[ChainSummary]) -> Vec<Gap> {
    let (mut gaps, mut previous) = (Vec::new(), BTreeMap::new());
    for chain in chains {
        let Some(origin) = chain.origin.as_ref().filter(|it| !it.series.is_empty()) else {
            continue;
        };
        let before = previous.insert((&origin.cluster_id, &origin.series), (origin, chain.end));
        if let Some((old, from)) = before.filter(|(_, end)| *end < chain.begin)
            && old.loses_objects_in(origin)
            && chain.intact.first().is_some_and(|full| full.earliest() <= from.next())
        {
            let (name, origin) = (chain.name.clone(), Some(origin.clone()));
            let interval = TimeInterval { chain: name, origin, from, to: chain.begin };
            gaps.push(Gap { interval, cause: None });
        }
    }
    gaps
}

/// Joins the times that consecutive backups cover into closed intervals.
pub(crate) fn covered_times(backups: &[Coverage]) -> Vec<(Timestamp, Timestamp)> {
    let mut intervals: Vec<(Timestamp, Timestamp)> = Vec::new();
    for backup in backups {
        match intervals.last_mut().filter(|(_, end)| backup.earliest() <= end.next()) {
            Some((_, end)) => *end = backup.end,
            None => intervals.push((backup.earliest(), backup.end)),
        }
    }
    intervals
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Timestamp {
        Timestamp::new(nanos, 0)
    }

    /// A chain of backups, each with the bounds of its history, which are equal if it has none.
    fn chain(series: &str, backups: &[(u64, u64)]) -> ChainSummary {
        let coverage = |&(from, end): &(u64, u64)| Coverage {
            id: end,
            history_start: (from < end).then(|| at(from)),
            end: at(end),
        };
        let (cluster_id, series) = ("c".to_owned(), series.to_owned());
        ChainSummary {
            name: series.clone(),
            origin: Some(Origin { cluster_id, series, scope: Scope::Cluster, patterns: None }),
            intact: backups.iter().map(coverage).collect(),
            problem: None,
            begin: at(backups[0].1),
            end: at(backups[backups.len() - 1].1),
        }
    }

    fn show(chains: &[ChainSummary]) -> String {
        let Timeline { restorable, gaps } = Timeline::of(chains);
        let text = |it: &TimeInterval| format!("{}-{}", it.from.wall_nanos, it.to.wall_nanos);
        let gap = |it: &Gap| {
            format!("{}:{}", if it.is_damage() { "damage" } else { "gap" }, text(&it.interval))
        };
        Vec::from_iter(restorable.iter().map(text).chain(gaps.iter().map(gap))).join(" ")
    }

    #[test]
    fn backups_without_history_are_points_and_leave_no_gap() {
        assert_eq!(show(&[chain("s", &[(10, 10), (20, 20), (20, 30)])]), "10-10 20-30");
    }

    #[test]
    fn lost_history_is_a_gap_within_a_chain_and_between_those_of_a_series() {
        let holed = chain("s", &[(5, 10), (10, 20), (24, 30)]);
        assert_eq!(show(std::slice::from_ref(&holed)), "5-20 24-30 gap:20-24");
        assert_eq!(show(&[holed, chain("s", &[(15, 40)])]), "5-20 24-30 15-40");
        let first = chain("s", &[(5, 10)]);
        assert_eq!(show(&[first.clone(), chain("s", &[(15, 20)])]), "5-10 15-20 gap:10-15");
        assert_eq!(show(&[first, chain("other", &[(15, 20)])]), "5-10 15-20");
    }

    #[test]
    fn damage_is_reported_once_and_hides_no_earlier_time() {
        let problem = Some(Error::missing("f"));
        let damaged = ChainSummary { problem, end: at(30), ..chain("s", &[(5, 10)]) };
        assert_eq!(show(&[damaged.clone(), chain("s", &[(30, 40)])]), "5-10 30-40 damage:10-30");
        let unreadable = ChainSummary { origin: None, intact: Vec::new(), ..damaged };
        assert_eq!(show(&[unreadable]), "damage:10-30");
    }
}
