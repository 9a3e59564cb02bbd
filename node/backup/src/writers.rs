//! The order of a collection's chains, and the clusters that have written them.
//!
//! The backup of an empty cluster that was declared in place of a lost one must not become LATEST.
//! So a cluster *takes over* a collection before it adds to the chains of another: on request, or
//! because it was restored from that cluster. Chains that it has not taken over are *unrelated*.
//!
//! File names carry all of this, so it needs neither a passphrase nor an intact manifest.

use std::collections::BTreeMap;

use crdb_keys::Timestamp;
use object_store::PutPayload;

use crate::error::{Error, ErrorKind, Result};
use crate::layout::{self, Listing, Positions, WriterId};
use crate::repository::Repository;

/// A cluster that is about to begin a chain.
#[derive(Debug, Clone, Copy)]
pub struct Claim<'a> {
    /// The id of the cluster.
    pub cluster_id: &'a str,
    /// The cluster from which it was restored, and the time in nanoseconds up to which that restore
    /// could see its backups.
    pub restored_from: Option<(&'a str, u64)>,
    /// Whether the user has accepted the chains of other clusters.
    pub take_over: bool,
}

/// The end and the writer of a chain.
#[derive(Debug)]
pub(crate) struct Head {
    pub name: String,
    pub listing: Listing,
    /// A lower bound if `unreadable` is set.
    pub end_nanos: u64,
    pub writer: Option<WriterId>,
    /// The error of the newest manifest, if no file name says when that backup ends.
    pub unreadable: Option<Error>,
}

/// The chains of a collection, ordered by their ends, and the takeovers.
pub(crate) struct Heads {
    pub chains: Vec<Head>,
    takeovers: BTreeMap<WriterId, u64>,
}

/// The outcome of a [`Claim`] that is not refused.
enum Admission {
    Free,
    /// The cluster takes over the chains that end by this time.
    TakeOver(u64),
    /// The cluster has chains already, and another has written this one.
    Shared(String),
}

impl Heads {
    /// The newest chain of another cluster that `writer` has not taken over.
    pub(crate) fn unrelated_to(&self, writer: WriterId) -> Option<&Head> {
        let taken = self.takeovers.get(&writer).copied();
        let newest = self.chains.iter().rfind(|it| it.writer.is_some_and(|id| id != writer));
        newest.filter(|it| Some(it.end_nanos) > taken)
    }

    /// Whether the collection was another cluster's at `at`, and `cluster_id` took it over later.
    pub(crate) fn predates_takeover(&self, cluster_id: &str, at: Timestamp) -> bool {
        let writer = WriterId::of(cluster_id);
        let mut own = self.chains.iter().filter(|it| it.writer == Some(writer));
        self.takeovers.get(&writer).is_some_and(|until| at.wall_nanos <= *until)
            && own.all(|it| at.wall_nanos < layout::chain_nanos(&it.name))
    }

    /// Whether `writer` has added to the collection after `other` with a release before 0.2, which
    /// recorded no takeover.
    pub(crate) fn has_legacy_takeover(&self, writer: WriterId, other: &Head) -> bool {
        let mut own = self.chains.iter().filter(|it| it.writer == Some(writer));
        own.any(|it| it.listing.has_legacy_backup() && it.end_nanos > other.end_nanos)
    }

    fn admit(&self, claim: Claim<'_>) -> std::result::Result<Admission, &Head> {
        let writer = WriterId::of(claim.cluster_id);
        let Some(other) = self.unrelated_to(writer) else { return Ok(Admission::Free) };
        // A source that has gone on backing up is alive, or has newer data than was restored.
        let is_source = claim.restored_from.is_some_and(|(source, restored_nanos)| {
            other.writer == Some(WriterId::of(source)) && other.end_nanos <= restored_nanos
        });
        if claim.take_over || is_source || self.has_legacy_takeover(writer, other) {
            Ok(Admission::TakeOver(other.end_nanos))
        } else if self.chains.iter().any(|it| it.writer == Some(writer)) {
            // A newcomer must not be able to stop the backups of an established writer.
            Ok(Admission::Shared(other.name.clone()))
        } else {
            Err(other)
        }
    }
}

impl Repository {
    /// Admits a cluster as a writer of the collection, and returns a warning if it is not the only
    /// one.
    ///
    /// # Errors
    /// The destination fails, or the cluster must take the collection over.
    pub async fn claim(&self, claim: Claim<'_>) -> Result<Option<String>> {
        let admission = self.heads().await?.admit(claim).map_err(|it| self.refusal(it))?;
        match admission {
            Admission::Free => Ok(None),
            Admission::TakeOver(until) => {
                let marker = layout::takeover(WriterId::of(claim.cluster_id), until);
                self.default.put(&marker, PutPayload::new()).await.map(|()| None)
            }
            Admission::Shared(chain) => Ok(Some(format!(
                "backup {chain} is of an unrelated cluster, so a restore from this collection must \
                 name its chain until a full backup has the option take_over"
            ))),
        }
    }

    /// Returns the error with which [`Self::claim`] would refuse the cluster. It writes nothing.
    ///
    /// # Errors
    /// The destination fails.
    pub async fn claim_refusal(&self, claim: Claim<'_>) -> Result<Option<Error>> {
        Ok(self.heads().await?.admit(claim).err().map(|it| self.refusal(it)))
    }

    /// The name and the end of a cluster's chain that ends last, from `Version::V0_2` on.
    ///
    /// # Errors
    /// The destination fails.
    pub async fn newest_of(&self, cluster_id: &str) -> Result<Option<(String, Timestamp)>> {
        let writer = Some(WriterId::of(cluster_id));
        let own = self.heads().await?.chains.into_iter().rfind(|it| it.listing.writer() == writer);
        Ok(own.map(|it| (it.name, Timestamp::new(it.end_nanos, 0))))
    }

    fn refusal(&self, other: &Head) -> Error {
        let message = format!(
            "{} has the backup {} of an unrelated cluster, which a backup of this one would hide; \
             restore it, use another collection, or give the option take_over",
            self.default.name(""),
            other.name
        );
        Error::new(ErrorKind::Conflict, message)
    }

    pub(crate) async fn heads(&self) -> Result<Heads> {
        let (root, mut chains) = (self.root().await?, Vec::new());
        for (name, listing) in self.listings(root.chains).await? {
            let Some(last) = listing.last() else { continue };
            let end_nanos = listing.newest_end_nanos().max(layout::chain_nanos(&name));
            let (writer, is_named) = (listing.writer(), listing.end_nanos(last).is_some());
            let mut head = Head { name, listing, end_nanos, writer, unreadable: None };
            if !is_named {
                match Box::pin(self.read_manifest(&head.name, Positions::single(last))).await {
                    Ok(stored) => {
                        head.end_nanos = stored.manifest.end.wall_nanos;
                        head.writer = Some(WriterId::of(&stored.manifest.cluster_id));
                    }
                    Err(error) if error.is_transient() => return Err(error),
                    // The name of a chain has the end of its full backup.
                    Err(error) => head.unreadable = (last > 0).then_some(error),
                }
            }
            chains.push(head);
        }
        chains.sort_by_key(|it| it.end_nanos);
        Ok(Heads { chains, takeovers: root.takeovers })
    }
}
