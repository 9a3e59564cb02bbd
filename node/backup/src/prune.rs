//! Deleting chains: those that a retention period no longer needs, and one on request.
//!
//! Invariants:
//! 1. A chain is deleted whole. Its marker hides it first and goes last, so the next run finishes
//!    an interrupted one.
//! 2. Retention deletes a chain only for a newer one of the same schedule, or of the same cluster
//!    and objects, that has just been found restorable. The caller reads that successor's files
//!    between the plan and the deletion. So the last copy stays.
//! 3. Retention keeps a chain with a running backup.
//! 4. Deleting needs no write, so it works in a destination that is full.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::{Timestamp, nanos};
use futures::TryStreamExt as _;
use object_store::PutPayload;

use crate::error::{Error, ErrorKind, Result};
use crate::inspect::Inspection;
use crate::layout::{self, Listing, Positions};
use crate::manifest::{DataFile, Scope, Target};
use crate::repository::Repository;
use crate::timeline::Origin;

/// A planned deletion of chains.
#[derive(Debug, Default)]
#[must_use]
pub struct Deletion {
    /// The chains to delete, newest first, as they were listed. `None` deletes one in any state.
    chains: Vec<(String, Option<Listing>)>,
    /// Whether a chain that has changed since the plan is an error, instead of being left out.
    is_requested: bool,
    /// The chains whose interrupted deletion the plan has finished, oldest first.
    finished: Vec<String>,
    /// The chains that replace them, with the files that restore a state at least as new.
    successors: BTreeMap<String, Vec<DataFile>>,
    /// The chains that stay because they are damaged or cannot be read, with the reason.
    pub skipped: Vec<(String, Error)>,
    /// The reason for which a forced deletion leaves some files behind.
    pub incomplete: Option<Error>,
}

impl Deletion {
    /// The files that must pass [`Repository::verify_file`] first, since a listing cannot see a
    /// flipped bit. The caller reads them, because each must be read in its region.
    pub fn files_to_verify(&self) -> impl Iterator<Item = &DataFile> {
        self.successors.values().flatten()
    }

    /// Whether the chain `name` is to be deleted.
    #[must_use]
    pub fn includes(&self, name: &str) -> bool {
        self.chains.iter().any(|(chain, _)| chain == name)
    }

    /// Records that `successor` takes the place of a chain that ends at `end`.
    fn rely_on(&mut self, successor: &Inspection, end: Timestamp) {
        let backups = successor.readable.iter().flat_map(|it| it.backups());
        let needed = backups.take_while(|it| it.start < end && successor.problem_of(it).is_none());
        let known = self.successors.entry(successor.summary.name.clone()).or_default();
        known.extend(needed.flat_map(|it| &it.files).skip(known.len()).cloned());
    }
}

/// The chains to which a retention period applies.
#[derive(Debug, Clone, Copy)]
pub enum Retained<'a> {
    /// The chains of the cluster with this id.
    Cluster(&'a str),
    /// The chains that one schedule has begun.
    Series {
        /// The schedule's cluster.
        cluster_id: &'a str,
        /// The series in their manifests.
        series: &'a str,
        /// Chains that belong to the schedule if their manifests name no series, or are unreadable.
        known: &'a [String],
        /// The cluster's unfinished jobs. The marker of any other was left behind in an outage.
        active_jobs: &'a [u64],
    },
}

impl Retained<'_> {
    /// Whether a job that has written to one of these chains is known to have ended.
    fn has_ended(&self, job: u64) -> bool {
        matches!(self, Self::Series { active_jobs, .. } if !active_jobs.contains(&job))
    }

    fn includes(&self, name: &str, origin: Option<&Origin>) -> bool {
        match *self {
            Self::Cluster(id) => origin.is_none_or(|it| it.cluster_id == id),
            Self::Series { cluster_id, series, known, .. } => {
                let is_known = known.iter().any(|it| it == name);
                origin.map_or(is_known, |it| {
                    it.cluster_id == cluster_id
                        && if it.series.is_empty() { is_known } else { it.series == series }
                })
            }
        }
    }
}

/// The restorable chains that a run has seen, going from the newest to the oldest.
#[derive(Default)]
struct Successors {
    /// Those that reach back over the retention period.
    old_enough: Vec<Inspection>,
    /// The newest one of a series, whatever its age.
    newest: Option<Inspection>,
}

fn restorable_end(chain: &Inspection) -> Option<Timestamp> {
    chain.timeline().newest().map(|it| it.to)
}

/// Whether a chain of the origin `new` holds all objects of the chain `old`, compared by `key`.
fn replaces<K: Ord>(new: &Origin, old: &Inspection, key: fn(&Target) -> K) -> bool {
    let keys = |targets: &[Target]| -> BTreeSet<K> { targets.iter().map(key).collect() };
    let holds = |old: &Scope| match (&new.scope, old) {
        (Scope::Cluster, Scope::Cluster) => true,
        (Scope::Databases(new), Scope::Databases(old))
        | (Scope::Tables(new), Scope::Tables(old)) => keys(new).is_superset(&keys(old)),
        _ => false,
    };
    old.readable.as_ref().is_some_and(|chain| {
        chain.backups().iter().all(|it| it.cluster_id == new.cluster_id && holds(&it.scope))
    })
}

impl Repository {
    /// Plans to delete those of `chains` that end before `keep_from` and have a successor that
    /// begins no later, and the remains of abandoned backups. It finishes interrupted deletions
    /// itself, so that a destination that refuses them costs no verification.
    ///
    /// # Errors
    /// A destination fails.
    pub async fn plan_prune(&self, chains: Retained<'_>, keep_from: Timestamp) -> Result<Deletion> {
        let (mut deletion, mut successors) = (Deletion::default(), Successors::default());
        // An unfinished backup that ends before this time, in nanoseconds, is abandoned.
        let mut abandoned_before = 0;
        for (name, listing) in self.listings(self.root().await?.chains).await?.into_iter().rev() {
            let running = listing.running.iter().any(|&(job, end)| {
                // A directory without a manifest may be of another cluster.
                let is_stale = listing.last().is_some() && end < keep_from.wall_nanos;
                end >= abandoned_before && !(is_stale && chains.has_ended(job))
            });
            let dispensable = if listing.pruning {
                if Box::pin(self.may_finish_deletion(&name, chains)).await? {
                    Box::pin(self.delete_files_of(&name)).await?;
                    deletion.finished.insert(0, name);
                }
                continue;
            } else if listing.last().is_none() {
                listing.unfinished.is_some_and(|end| end < keep_from.wall_nanos) && !running
            } else {
                let period = nanos(self.limits.abandoned_after);
                let before = layout::chain_nanos(&name).saturating_sub(period);
                abandoned_before = abandoned_before.max(before);
                let found =
                    self.successor_of((&name, &listing), chains, keep_from, &mut successors);
                match Box::pin(found).await {
                    Ok(Some((successor, end))) if !running => {
                        deletion.rely_on(successor, end);
                        true
                    }
                    Ok(_) => false,
                    Err(error) if error.is_transient() => return Err(error),
                    Err(error) => {
                        deletion.skipped.insert(0, (name, error));
                        continue;
                    }
                }
            };
            if dispensable {
                deletion.chains.push((name, Some(listing)));
            }
        }
        Ok(deletion)
    }

    /// Carries out a deletion whose [files](Deletion::files_to_verify) the caller has verified, and
    /// returns the deleted chains, oldest first.
    ///
    /// # Errors
    /// A destination fails, a successor is gone, or the chain of [`Self::plan_drop`] has changed.
    pub async fn delete(&self, deletion: &Deletion) -> Result<Vec<String>> {
        for name in deletion.successors.keys() {
            self.named_listing(name).await?;
        }
        let mut deleted = deletion.finished.clone();
        for (name, planned) in deletion.chains.iter().rev() {
            // A backup may have begun since the plan. One that begins after this check fails.
            let listing = self.listing(name).await?;
            if planned.as_ref().is_none_or(|it| *it == listing) {
                let existed = listing != Listing::default() || self.has_files_of(name).await?;
                Box::pin(self.delete_files_of(name)).await?;
                deleted.extend(existed.then(|| name.clone()));
            } else if deletion.is_requested {
                let message = format!("the chain {name} has changed meanwhile; try again");
                return Err(Error::new(ErrorKind::Conflict, message));
            }
        }
        Ok(deleted)
    }

    /// Returns the successor of an expired chain, and the end of that chain. A chain that stays may
    /// become a successor itself.
    async fn successor_of<'a>(
        &self,
        (name, listing): (&str, &Listing),
        chains: Retained<'_>,
        keep_from: Timestamp,
        Successors { old_enough, newest }: &'a mut Successors,
    ) -> Result<Option<(&'a Inspection, Timestamp)>> {
        let is_series = matches!(chains, Retained::Series { .. });
        let is_young = layout::chain_nanos(name) > keep_from.wall_nanos;
        if is_young && (!is_series || newest.is_some()) {
            return Ok(None);
        }
        let chain = self.inspect_listed(name, listing).await?;
        if !chains.includes(name, chain.summary.origin.as_ref()) {
            return Ok(None);
        }
        let is_restorable = restorable_end(&chain).is_some();
        if is_young {
            *newest = is_restorable.then_some(chain);
            return Ok(None);
        }
        self.check_destinations(&chain)?;
        // The tables that a schedule's patterns match change over time.
        let holds = |new: &Origin| {
            is_series || chain.unreadable.is_none() && replaces(new, &chain, |it| it.name.clone())
        };
        let holds = |it: &Inspection| it.summary.origin.as_ref().is_some_and(holds);
        // A chain may have been continued after its successor began.
        let reaches = |it: &Inspection| holds(it) && restorable_end(it) >= restorable_end(&chain);
        if chain.end() < keep_from
            && old_enough.iter().any(holds)
            && let Some(index) = old_enough.iter().chain(&*newest).position(reaches)
        {
            return Ok(old_enough.get(index).or(newest.as_ref()).map(|it| (it, chain.end())));
        }
        match chain.summary.problem.clone() {
            // The chains of a passphrase that the schedule has lost cannot be checked. They succeed
            // each other as long as a newer chain is restorable.
            Some(error) if error.kind() == ErrorKind::Passphrase && newest.is_some() => {
                old_enough.extend(newest.clone());
                Ok(None)
            }
            problem => {
                old_enough.extend(is_restorable.then_some(chain));
                problem.map_or(Ok(None), Err)
            }
        }
    }

    /// Whether this caller may finish an interrupted deletion. Until the manifests go, the chain
    /// may have files in regional destinations that only its owner knows.
    async fn may_finish_deletion(&self, name: &str, chains: Retained<'_>) -> Result<bool> {
        match self.read_manifest(name, Positions::single(0)).await {
            Ok(full) => Ok(chains.includes(name, Some(&Origin::of(&full.manifest)))),
            Err(error) if error.is_transient() => Err(error),
            Err(error) => Ok(error.kind() == ErrorKind::Missing || chains.includes(name, None)),
        }
    }

    /// Fails if a chain has files in a destination that was not given, which would stay for ever.
    fn check_destinations(&self, chain: &Inspection) -> Result<()> {
        let mut files = chain.readable.iter().flat_map(|it| it.backups()).flat_map(|it| &it.files);
        files.try_for_each(|file| self.destination(file.locality.as_deref()).map(drop))
    }

    /// Plans to delete one chain. A backup that is continuing it will fail.
    ///
    /// # Errors
    /// A destination fails. Without `force`, also if the chain may be the newest restorable one of
    /// its objects, or has files in a destination that was not given.
    pub async fn plan_drop(&self, name: &str, force: bool) -> Result<Deletion> {
        let name = self.chain_name(name)?;
        let listing = self.listing(name).await?;
        let mut deletion = Deletion { is_requested: true, ..Deletion::default() };
        if force {
            let chain = Box::pin(self.inspect_listed(name, &listing)).await?;
            deletion.incomplete = self.check_destinations(&chain).err();
        } else if listing.last().is_some() {
            Box::pin(self.add_successor(&mut deletion, name, &listing)).await?;
        } else if !listing.pruning && self.has_files_of(name).await? {
            // They may be the regional files of a chain whose manifests are elsewhere.
            return Err(self.unknown_chain(name));
        }
        deletion.chains.push((name.to_owned(), (!force).then_some(listing)));
        Ok(deletion)
    }

    /// Fails if a chain may be the last copy of its objects.
    async fn add_successor(&self, to: &mut Deletion, name: &str, listing: &Listing) -> Result<()> {
        let chain = self.inspect_listed(name, listing).await?;
        self.check_destinations(&chain)?;
        if chain.readable.is_none() {
            let is_damage =
                |it: &Error| matches!(it.kind(), ErrorKind::Missing | ErrorKind::Damaged);
            let other = chain.unreadable.filter(|it| !is_damage(it));
            return Err(other.unwrap_or_else(|| self.unknown_chain(name)));
        }
        // Only a newer chain counts, so that concurrent deletions cannot rely on each other.
        let own_end = restorable_end(&chain).or(Some(chain.summary.begin));
        let restorable = self.timeline().await?.restorable;
        let mut newer = restorable.iter().filter(|it| Some(it.to) > own_end);
        // By id, since no retention period has passed in which to miss a dropped namesake.
        let holds = |new: &Origin| replaces(new, &chain, |it| it.id);
        if let Some(new) = newer.rfind(|it| it.origin.as_ref().is_some_and(holds)) {
            let successor = self.inspect(&new.chain).await?;
            if restorable_end(&successor) > own_end {
                to.rely_on(&successor, chain.end());
                return Ok(());
            }
        }
        let message = format!(
            "no newer restorable chain is of the cluster and objects of {name}; give the \
             option force to delete it"
        );
        Err(Error::new(ErrorKind::Conflict, message))
    }

    /// Returns the error for files whose objects are unknown, so that no successor can be found.
    fn unknown_chain(&self, name: &str) -> Error {
        let message = format!(
            "{} has no intact manifest of the full backup {name}; check the URIs, or give the \
             option force to delete its files",
            self.default.name("")
        );
        Error::new(ErrorKind::Conflict, message)
    }

    async fn has_files_of(&self, name: &str) -> Result<bool> {
        for destination in self.destinations() {
            if destination.list(name).await?.try_next().await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn delete_files_of(&self, name: &str) -> Result<()> {
        let mut last = layout::pruning(name);
        if self.default.put(&last, PutPayload::new()).await.is_err() {
            // The destination may be full. The chain then shows as damaged until it is gone, and
            // its first manifest tells the next run whose it is.
            for destination in self.destinations().rev() {
                destination.delete_below(&layout::data_root(name), &|_| false).await?;
            }
            last = layout::manifest(name, Positions::single(0));
        }
        for destination in self.destinations().rev() {
            destination.delete_below(name, &|path| path == last).await?;
        }
        self.default.delete(&[last]).await
    }
}
