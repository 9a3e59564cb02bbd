//! The choice of a chain for LATEST, which is the chain that ends last.
//!
//! Invariants:
//! 1. Without a time, damage to the newest backup is an error. It never gives an older state.
//! 2. With a time, damage to one chain hides no other.
//! 3. No chain is chosen among those of unrelated clusters.
//! 4. The revision history of a cluster hides no backup from before its takeover.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use crdb_keys::{Key, Timestamp};

use crate::chain::Chain;
use crate::error::{Error, ErrorKind, Result};
use crate::layout::Positions;
use crate::manifest::{Manifest, Scope};
use crate::repository::Repository;
use crate::writers::Heads;

/// The chain and the time that a restore reads.
#[derive(Debug, Clone)]
pub struct Resolved {
    /// The chain, up to the backup that covers `at`.
    pub chain: Chain,
    /// The time to restore.
    pub at: Timestamp,
    /// Warnings about the choice.
    pub notices: Vec<String>,
}

/// The test whether a backup of some databases or tables, with this catalog, is meant to have
/// the objects that a restore wants.
pub type ScopeFilter<'a> = &'a (dyn Fn(&Scope, &BTreeMap<Key, Bytes>) -> bool + Sync);

fn targets(scope: &Scope) -> BTreeSet<(u64, &str)> {
    match scope {
        Scope::Cluster => BTreeSet::new(),
        Scope::Databases(all) | Scope::Tables(all) => {
            all.iter().map(|it| (it.id, &*it.name)).collect()
        }
    }
}

impl Repository {
    /// The name of the chain that ends last.
    ///
    /// # Errors
    /// The destination fails, or has no backup.
    pub async fn latest_name(&self) -> Result<String> {
        self.heads().await?.chains.pop().map(|it| it.name).ok_or_else(|| self.no_backup())
    }

    /// Reads the chain that ends last; `None` if the collection has no backup.
    ///
    /// # Errors
    /// As for [`Self::chain`].
    pub async fn latest(&self) -> Result<Option<Chain>> {
        self.latest_where(&|_| true).await
    }

    /// Like [`Self::latest`], but prefers a chain whose last backup `fits`.
    ///
    /// # Errors
    /// As for [`Self::chain`].
    pub async fn latest_where(
        &self,
        fits: &(dyn Fn(&Manifest) -> bool + Sync),
    ) -> Result<Option<Chain>> {
        let heads = self.heads().await?.chains;
        let Some(mut chosen) = heads.last() else { return Ok(None) };
        // Continuing a chain of another writer would hide the newest one's.
        let writer = chosen.writer;
        for head in heads.iter().rev() {
            let (chain, _) = self.read_prefix(&head.name, &head.listing, Timestamp::MAX).await?;
            let Some(chain) = chain.filter(|_| head.writer == writer) else { break };
            if fits(chain.last()) {
                chosen = head;
                break;
            }
        }
        self.read_chain(&chosen.name, &chosen.listing, Timestamp::MAX).await.map(Some)
    }

    /// Reads the newest chain that a series has begun, if there is one.
    ///
    /// # Errors
    /// As for [`Self::chain`].
    pub async fn latest_of_series(&self, series: &str) -> Result<Option<Chain>> {
        for name in self.root().await?.chains.iter().rev() {
            match Box::pin(self.read_manifest(name, Positions::single(0))).await {
                Ok(full) if full.manifest.lineage.series == series => {
                    return self.chain(name).await.map(Some);
                }
                Err(error) if error.is_transient() => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Finds the chain and the timestamp to restore. Backups after that time are left out, and may
    /// be damaged.
    ///
    /// # Errors
    /// As for [`Self::chain`] and [`Self::resolve_latest`].
    pub async fn resolve(
        &self,
        name: Option<&str>,
        as_of: Option<Timestamp>,
    ) -> Result<(Chain, Timestamp)> {
        let Some(name) = name else {
            let Resolved { chain, at, .. } =
                Box::pin(self.resolve_latest(as_of, &|_, _| true)).await?;
            return Ok((chain, at));
        };
        let (name, listing) = self.named_listing(name).await?;
        let chain = self.read_chain(name, &listing, as_of.unwrap_or(Timestamp::MAX)).await?;
        chain.restore_time(as_of).map(|at| (chain, at))
    }

    /// Chooses the chain for a restore that names none. Chains whose scope is not `wanted` count
    /// only if there is no other.
    ///
    /// # Errors
    /// No chain can restore that time, or the chains are of unrelated clusters.
    pub async fn resolve_latest(
        &self,
        as_of: Option<Timestamp>,
        wanted: ScopeFilter<'_>,
    ) -> Result<Resolved> {
        let heads = self.heads().await?;
        let mut notices = Vec::from_iter(self.check_one_writer(&heads)?);
        let chain = match as_of {
            Some(at) => Box::pin(self.chain_at(&heads, at, wanted)).await?,
            None => Box::pin(self.newest_chain(&heads, wanted, &mut notices)).await?,
        };
        let at = chain.restore_time(as_of)?;
        if !self.is_wanted(&chain, at, wanted).await? {
            notices.push(format!("the backup {} has only some of the objects", chain.name));
        }
        if heads.predates_takeover(&chain.last().cluster_id, at) {
            let name = &chain.name;
            notices
                .push(format!("the cluster of {name} took this collection over after that time"));
        }
        Ok(Resolved { chain, at, notices })
    }

    fn check_one_writer(&self, heads: &Heads) -> Result<Option<String>> {
        let newest = heads.chains.last().ok_or_else(|| self.no_backup())?;
        let Some(writer) = newest.writer else { return Ok(None) };
        let Some(other) = heads.unrelated_to(writer) else { return Ok(None) };
        let (newest, name) = (&newest.name, &other.name);
        if heads.has_legacy_takeover(writer, other) {
            return Ok(Some(format!("the backups {name} and {newest} are of different clusters")));
        }
        let message = format!(
            "the backups {name} and {newest} are of unrelated clusters; name the chain to restore"
        );
        Err(Error::new(ErrorKind::Conflict, message))
    }

    async fn newest_chain(
        &self,
        heads: &Heads,
        wanted: ScopeFilter<'_>,
        notices: &mut Vec<String>,
    ) -> Result<Chain> {
        let unknown = heads.chains.iter().filter_map(|it| it.unreadable.as_ref());
        notices.extend(unknown.map(|it| format!("an unreadable backup may be newer: {it}")));
        let mut unwanted: Option<(&String, Result<Chain>)> = None;
        for head in heads.chains.iter().rev() {
            let (chain, failure) =
                self.read_prefix(&head.name, &head.listing, Timestamp::MAX).await?;
            let chain = chain.ok_or_else(|| failure.clone().unwrap_or_else(|| self.no_backup()))?;
            let end = chain.last().end;
            // If an object was dropped or renamed during the chain, an older one has a stale copy.
            let is_wanted = self.is_wanted(&chain, end, wanted).await?
                || self.was_wanted(&chain, wanted).await?;
            let chain = failure.map_or(Ok(chain), Err);
            if is_wanted {
                notices.extend(unwanted.map(|(newer, _)| {
                    format!("restoring {}: the newer backup {newer} lacks the objects", end.utc())
                }));
                return chain;
            }
            unwanted.get_or_insert((&head.name, chain));
        }
        unwanted.map_or_else(|| Err(self.no_backup()), |(_, chain)| chain)
    }

    /// Finds the best chain that covers `at`. One with missing files is the last resort, because a
    /// restore of some tables may not need them.
    async fn chain_at(
        &self,
        heads: &Heads,
        at: Timestamp,
        wanted: ScopeFilter<'_>,
    ) -> Result<Chain> {
        let (mut best, mut refusal) = (None::<((bool, bool, bool), Chain)>, None::<Error>);
        for head in heads.chains.iter().rev() {
            let ends_before = head.unreadable.is_none() && head.end_nanos < at.wall_nanos;
            if ends_before && (best.is_some() || refusal.is_some()) {
                continue;
            }
            let read = self.read_chain(&head.name, &head.listing, at).await;
            let (at, chain) = match read.and_then(|it| Ok((it.restore_time(Some(at))?, it))) {
                Ok(found) => found,
                Err(error) if error.is_transient() => return Err(error),
                Err(error) => {
                    // Damage explains more than a chain that was never meant to cover the time.
                    refusal = refusal.filter(|it| it.kind() != ErrorKind::Invalid).or(Some(error));
                    continue;
                }
            };
            let is_wanted = self.is_wanted(&chain, at, wanted).await?;
            let was_writer = !heads.predates_takeover(&chain.last().cluster_id, at);
            let rank = (is_wanted, was_writer, self.check_files(&chain).await.is_ok());
            // Of equal backups the one taken first counts: the stores may have been put back from
            // a copy before the other, which then lacks some writes of that time.
            let is_better = best.as_ref().is_none_or(|(best_rank, best)| {
                let (new, old) = (chain.last(), best.last());
                let is_equal = (&new.cluster_id, &new.scope) == (&old.cluster_id, &old.scope);
                rank > *best_rank || rank == *best_rank && is_equal && new.end < old.end
            });
            if is_better {
                best = Some((rank, chain));
            }
        }
        best.map(|(_, chain)| chain).ok_or_else(|| refusal.unwrap_or_else(|| self.no_backup()))
    }

    async fn is_wanted(
        &self,
        chain: &Chain,
        at: Timestamp,
        wanted: ScopeFilter<'_>,
    ) -> Result<bool> {
        let scope = &chain.backup_at(at)?.1.scope;
        Ok(*scope == Scope::Cluster || wanted(scope, &self.catalog_at(chain, at).await?))
    }

    /// Whether a chain was `wanted` just before one of its objects was dropped or renamed.
    async fn was_wanted(&self, chain: &Chain, wanted: ScopeFilter<'_>) -> Result<bool> {
        for pair in chain.backups().windows(2) {
            if let [before, after] = pair
                && !targets(&before.scope).is_subset(&targets(&after.scope))
                && self.is_wanted(chain, before.end, wanted).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn no_backup(&self) -> Error {
        Error::new(ErrorKind::Missing, format!("{} has no complete backup", self.default.name("")))
    }
}
