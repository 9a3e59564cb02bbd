//! The serializability checker for a history of transactions.
//!
//! The database claims that its transactions are equivalent to a serial execution in commit
//! timestamp order, which allows a stronger check than a dependency graph. Each read has exactly
//! one correct result, given by the final versions, so an error can name the reader, the key and
//! the missed version.
//!
//! The checked properties:
//! 1. A committed transaction left each of its writes at its timestamp, a failed one none, and an
//!    ambiguous one all or none. Nothing else was written.
//! 2. An insert that took effect found no existing value, and a transaction that took effect always
//!    read its own writes.
//! 3. Each read saw the newest version of other transactions at or below its snapshot timestamp. If
//!    the transaction took effect, the same holds at its commit timestamp: for all reads under
//!    SERIALIZABLE, and otherwise for the locking reads of a transaction that wrote.
//! 4. While clocks are within the maximum offset, a read sees, and a write lies above, every
//!    version of the key that any client knew before the transaction (under READ COMMITTED, the
//!    statement) began.

use std::collections::BTreeMap;

use crdb_keys::Timestamp;

use super::log::{Attempt, KeyId, Kind, Log, Read, TxnOutcome};

/// Versions of one key, oldest first; `None` is a deletion.
pub(crate) type Versions = BTreeMap<Timestamp, Option<u64>>;

/// The final versions of all keys.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) names: Vec<String>,
    pub(crate) keys: Vec<Versions>,
}

impl State {
    pub(super) fn name(&self, key: KeyId) -> &str {
        self.names.get(key).map_or("an unknown key", String::as_str)
    }

    pub(super) fn versions(&self, key: KeyId) -> &Versions {
        static NONE: Versions = Versions::new();
        self.keys.get(key).unwrap_or(&NONE)
    }

    /// Returns the newest version at or below `at`, ignoring the one that the transaction `own`
    /// wrote at `commit`.
    fn visible(
        &self,
        key: KeyId,
        at: Timestamp,
        own: &Attempt,
        commit: Option<Timestamp>,
    ) -> (Timestamp, Option<u64>) {
        let written = commit.filter(|_| own.writes.contains_key(&key));
        let mut versions = self.versions(key).range(..=at).rev();
        versions
            .find(|(at, _)| Some(**at) != written)
            .map_or((Timestamp::ZERO, None), |(at, value)| (*at, *value))
    }
}

/// Checks a history against the final state. `bounded` is true if the clocks always were within the
/// maximum offset.
pub(crate) fn check(log: &Log, state: &State, bounded: bool) -> Result<(), String> {
    let writers = writers(log, state)?;
    let mut commits = Vec::with_capacity(log.attempts.len());
    for (id, attempt) in log.attempts.iter().enumerate() {
        let commit = effective_timestamp(attempt, state, &writers)
            .map_err(|why| format!("{}: {why}", describe(id, attempt)))?;
        commits.push(commit);
    }
    for (id, (attempt, commit)) in log.attempts.iter().zip(&commits).enumerate() {
        for read in &attempt.reads {
            check_read(read, attempt, *commit, state)
                .map_err(|why| format!("{}: {why}", describe(id, attempt)))?;
        }
    }
    if bounded { check_real_time(log, &commits, state) } else { Ok(()) }
}

fn describe(id: usize, attempt: &Attempt) -> String {
    format!(
        "transaction {id} (c{} at s{}, {:?}, {} to {} ms, {:?})",
        attempt.client,
        attempt.gateway + 1,
        attempt.kind,
        attempt.began / 1_000_000,
        attempt.ended / 1_000_000,
        attempt.ending
    )
}

/// The key and the timestamp of each value in the final state.
type Writers = BTreeMap<u64, (KeyId, Timestamp)>;

fn writers(log: &Log, state: &State) -> Result<Writers, String> {
    let mut tried = BTreeMap::new();
    for (id, attempt) in log.attempts.iter().enumerate() {
        tried.extend(attempt.tried.iter().map(|value| (*value, id)));
    }
    let mut found = Writers::new();
    for (key, versions) in state.keys.iter().enumerate() {
        for (at, value) in versions {
            let Some(value) = value else { continue };
            let name = state.name(key);
            if let Some((other, before)) = found.insert(*value, (key, *at)) {
                return Err(format!(
                    "value {value} was written twice: {} at {before}, {name} at {at}",
                    state.name(other)
                ));
            }
            let Some(id) = tried.get(value) else {
                return Err(format!("no client wrote the value {value} that {name} has at {at}"));
            };
            let kept = log.attempts.get(*id).and_then(|attempt| attempt.writes.get(&key));
            if kept != Some(&Some(*value)) {
                return Err(format!(
                    "transaction {id} rolled back the value {value} that {name} has at {at}"
                ));
            }
        }
    }
    Ok(found)
}

/// Returns the timestamp at which an attempt took effect, if it did, and checks that its writes
/// agree.
fn effective_timestamp(
    attempt: &Attempt,
    state: &State,
    writers: &Writers,
) -> Result<Option<Timestamp>, String> {
    let mut present = attempt.tried.iter().filter_map(|value| writers.get(value));
    let found = present.next().copied();
    let commit = match (&attempt.ending, found) {
        (TxnOutcome::Failed(_) | TxnOutcome::Open, Some((key, at))) => {
            let name = state.name(key);
            return Err(format!("it has no effect, yet {name} has its write at {at}"));
        }
        (TxnOutcome::Failed(_) | TxnOutcome::Open, None) | (TxnOutcome::Unknown, None) => None,
        (TxnOutcome::Unknown, Some((_, at))) => Some(at),
        (TxnOutcome::Committed(at), _) => {
            if at.is_none() && !attempt.writes.is_empty() {
                return Err("it wrote and committed without a timestamp".into());
            }
            *at
        }
    };
    let Some(at) = commit else { return Ok(None) };
    if let Some(lost) = &attempt.lost_own {
        return Err(lost.clone());
    }
    for (key, value) in &attempt.writes {
        let version = state.versions(*key).get(&at);
        let agrees = match (version, value) {
            (Some(version), _) => version == value,
            // Deleting a key that does not exist need not leave a version.
            (None, None) => state.visible(*key, at, attempt, commit).1.is_none(),
            (None, Some(_)) => false,
        };
        if !agrees {
            return Err(format!(
                "its write of {value:?} to {} at {at} is not there, but {version:?}; versions of \
                 the key are {:?}",
                state.name(*key),
                state.versions(*key)
            ));
        }
    }
    for (key, value) in &attempt.writes {
        let before = state.visible(*key, at, attempt, commit);
        if value.is_some_and(|value| attempt.inserted.contains(&value)) && before.1.is_some() {
            let name = state.name(*key);
            return Err(format!("its insert of {value:?} into {name} at {at} found {before:?}"));
        }
    }
    Ok(Some(at))
}

fn check_read(
    read: &Read,
    attempt: &Attempt,
    commit: Option<Timestamp>,
    state: &State,
) -> Result<(), String> {
    // Under READ COMMITTED locks are validated by commits that write.
    let writes = !attempt.writes.is_empty();
    let binding = attempt.kind == Kind::Serializable || read.locked && writes;
    let at_commit = commit.filter(|_| binding).map(|at| (at, "of its commit"));
    for (at, what) in [Some((read.at, "of its snapshot")), at_commit].into_iter().flatten() {
        let (version, value) = state.visible(read.key, at, attempt, commit);
        if value != read.value {
            return Err(format!(
                "it read {:?} from {} (snapshot {}, locked: {}, at {} ms), where at {at}, the time \
                 {what}, was {value:?} since {version}; versions of the key are {:?}",
                read.value,
                state.name(read.key),
                read.at,
                read.locked,
                read.done / 1_000_000,
                state.versions(read.key)
            ));
        }
    }
    Ok(())
}

/// A client's knowledge of a version: the real time, the version's timestamp, and the attempt.
type KnownVersion = (u64, Timestamp, usize);

/// Checks that no transaction misses, or writes below, a version that was known before it began.
fn check_real_time(log: &Log, commits: &[Option<Timestamp>], state: &State) -> Result<(), String> {
    let mut known: Vec<Vec<KnownVersion>> = vec![Vec::new(); state.keys.len()];
    let attempts = || log.attempts.iter().zip(commits).enumerate();
    for (id, (attempt, commit)) in attempts() {
        if let (TxnOutcome::Committed(_), Some(at)) = (&attempt.ending, commit) {
            for key in attempt.writes.keys() {
                if let Some(known) = known.get_mut(*key) {
                    known.push((attempt.ended, *at, id));
                }
            }
        }
        for read in &attempt.reads {
            let (version, _) = state.visible(read.key, read.at, attempt, *commit);
            if let Some(known) = known.get_mut(read.key) {
                known.push((read.done, version, id));
            }
        }
    }
    for known in &mut known {
        known.sort_unstable();
        let mut highest = (Timestamp::ZERO, 0);
        for (_, at, id) in known {
            highest = highest.max((*at, *id));
            (*at, *id) = highest;
        }
    }
    let floor = |key: KeyId, before: u64| {
        let known = known.get(key).map_or(&[][..], Vec::as_slice);
        let end = known.partition_point(|(time, _, _)| *time < before);
        known.get(..end).and_then(<[KnownVersion]>::last).copied()
    };
    for (id, (attempt, commit)) in attempts() {
        if attempt.kind == Kind::AsOf {
            continue;
        }
        let serializable = attempt.kind == Kind::Serializable;
        let reads = attempt.reads.iter().map(|read| {
            let at = commit.filter(|_| serializable).unwrap_or(read.at);
            (read.key, read.since, at, "reads", true)
        });
        let writes = commit.iter().flat_map(|at| {
            attempt.writes.keys().map(|key| (*key, attempt.began, *at, "writes", false))
        });
        for (key, since, at, does, equal) in reads.chain(writes) {
            let Some((time, other, who)) = floor(key, since) else { continue };
            // Deleting a key that does not exist leaves no version that could be too low.
            let absent = !equal && !state.versions(key).contains_key(&at);
            if other > at || (!equal && !absent && other == at && who != id) {
                return Err(format!(
                    "{} {does} {} at {at}, although transaction {who} knew by {} ms of the \
                     version at {other}, and the reader began at {} ms",
                    describe(id, attempt),
                    state.name(key),
                    time / 1_000_000,
                    since / 1_000_000
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
