//! The life of a backup: it begins, workers write its files, and it is committed or discarded.
//!
//! A coordinator that has lost its job may still be committing while its successor discards. Each
//! first writes its own marker and then looks for the other's, so at most one goes on. In a
//! destination that is full, removing the marker of the running backup stands in for that write.
//!
//! Invariants:
//! 1. A manifest is created only if its name is free, so two backups cannot fork a chain.
//! 2. A manifest is created only after its coordinator has seen every file, with its size.
//! 3. `discard` deletes no file that a manifest lists or may yet list.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_settings::Version;
use object_store::PutPayload;
use prost::Message;

use crate::chain::Chain;
use crate::envelope::{self, Derivation};
use crate::error::{Error, ErrorKind, Result};
use crate::layout::{self, Marker, Positions, Stamp, WriterId};
use crate::manifest::{KeyVersion, Manifest};
use crate::repository::{Repository, StoredManifest};
use crate::writer::DataWriter;
use crate::{cpu, crypto, spans, wire};

/// The place of a backup in its collection. A job records it before [`Repository::begin`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingBackup {
    chain: String,
    position: u32,
    id: u64,
    start: Timestamp,
    end: Timestamp,
}

impl PendingBackup {
    /// Plans a full backup, which begins a new chain. `id` is that of the job.
    #[must_use]
    pub fn full(id: u64, end: Timestamp) -> Self {
        Self { chain: layout::chain_name(end, id), position: 0, id, start: Timestamp::ZERO, end }
    }

    /// Plans the next backup of a chain.
    ///
    /// # Errors
    /// `end` is not after the end of the chain.
    pub fn incremental(id: u64, end: Timestamp, chain: &Chain) -> Result<Self> {
        let start = chain.last().end;
        if end <= start {
            return Err(Error::invalid(format!(
                "an incremental backup must end after the previous one, which ends at {}",
                start.utc()
            )));
        }
        let position = chain.positions.last().map_or(0, |it| it.last.saturating_add(1));
        Ok(Self { chain: chain.name.clone(), position, id, start, end })
    }

    /// The name of the chain.
    #[must_use]
    pub fn chain(&self) -> &str {
        &self.chain
    }

    /// The id of the backup.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The end of the previous backup; zero for a full backup.
    #[must_use]
    pub fn start(&self) -> Timestamp {
        self.start
    }

    /// The time at which the backup is consistent.
    #[must_use]
    pub fn end(&self) -> Timestamp {
        self.end
    }

    /// Encodes it for the state of a job or for a task.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Self { chain, position, id, start, end } = self.clone();
        let (start, end) = (Some(start.into()), Some(end.into()));
        wire::PendingBackup { chain, position, id, start, end }.encode_to_vec().into()
    }

    /// Decodes the result of [`Self::encode`].
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        match wire::decode(bytes, "place")? {
            wire::PendingBackup { chain, position, id, start: Some(start), end: Some(end) }
                if layout::is_chain_name(&chain) =>
            {
                Ok(Self { chain, position, id, start: start.into(), end: end.into() })
            }
            _ => Err(wire::malformed("place")),
        }
    }

    fn positions(&self) -> Positions {
        Positions::single(self.position)
    }

    fn marker(&self, marker: Marker) -> String {
        layout::marker(&self.chain, self.id, self.end, marker)
    }

    fn directory(&self) -> String {
        layout::data_directory(&self.chain, self.id)
    }

    fn conflict(&self, reason: &str) -> Error {
        Error::new(ErrorKind::Conflict, format!("cannot add a backup to {}: {reason}", self.chain))
    }
}

/// The outcome of [`Repository::discard`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Discarded {
    /// The backup's files are deleted, and it will never be complete.
    Deleted,
    /// The backup is complete, and stays.
    Complete,
    /// A commit was interrupted, and its manifest may yet arrive or be in another place. The
    /// files stay until the chain is pruned.
    Undecided,
}

impl Repository {
    /// The maximum number of backups in a chain.
    #[must_use]
    pub fn chain_backups_max(&self) -> usize {
        self.limits.chain_backups_max
    }

    /// Writes a file to every destination, and deletes it if the credentials allow that.
    ///
    /// # Errors
    /// A destination fails.
    pub async fn check_writable(&self) -> Result<()> {
        for destination in self.destinations() {
            destination.put(layout::WRITE_TEST, PutPayload::new()).await?;
            drop(destination.delete(&[layout::WRITE_TEST.to_owned()]).await);
        }
        Ok(())
    }

    /// Reads the manifest of the backup that an incremental one continues, or the merged manifest
    /// that has replaced both.
    ///
    /// # Errors
    /// The manifest cannot be read.
    pub async fn base(&self, pending: &PendingBackup) -> Result<Option<Manifest>> {
        match self.parent(pending).await {
            Err(error) if error.kind() == ErrorKind::Missing => {
                Box::pin(self.merged_manifest(pending)).await?.map(Some).ok_or(error)
            }
            parent => Ok(parent?.map(|it| it.manifest)),
        }
    }

    /// Returns the manifest into which this backup was merged while its job was interrupted.
    async fn merged_manifest(&self, pending: &PendingBackup) -> Result<Option<Manifest>> {
        if !self.listing(&pending.chain).await?.is_merged(pending.position)
            || self.is_deleted(&pending.chain, pending.position).await?
        {
            return Ok(None);
        }
        let chain = self.chain(&pending.chain).await?;
        let has_it = |it: &&Manifest| {
            it.merged.iter().any(|part| (part.id, part.end) == (pending.id, pending.end))
        };
        Ok(chain.backups().iter().find(has_it).cloned())
    }

    async fn parent(&self, pending: &PendingBackup) -> Result<Option<StoredManifest>> {
        let Some(position) = pending.position.checked_sub(1) else { return Ok(None) };
        Box::pin(self.read_manifest(&pending.chain, Positions::single(position))).await.map(Some)
    }

    /// Marks the backup as running in every destination, which shows that they can be written.
    ///
    /// # Errors
    /// A destination fails, or the chain is full, deleted, or continued by another backup.
    pub async fn begin(&self, pending: &PendingBackup) -> Result<()> {
        let (chain, most) = (&pending.chain, self.limits.chain_backups_max);
        let mut count = pending.position as usize;
        if count >= most {
            let live = self.listing(chain).await?.live();
            count = live.iter().filter(|it| it.last < pending.position).count();
        }
        if count >= most {
            let message = format!("{chain} already has {count} backups; take a full backup");
            return Err(Error::new(ErrorKind::Limit, message));
        }
        let running = pending.marker(Marker::Running);
        for destination in self.destinations() {
            destination.put(&running, PutPayload::new()).await?;
        }
        if self.default.create(&running, PutPayload::new()).await? {
            let message = format!(
                "{} ignores conditional writes (If-None-Match), which backups need",
                self.default.name("")
            );
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        self.check_chain(pending).await?;
        self.own_manifest(pending).await.map(drop)
    }

    /// Makes a writer for the destination of a locality; `None` is the default destination.
    ///
    /// # Errors
    /// The destination fails, or does not show the backup as running.
    pub async fn writer(
        &self,
        pending: &PendingBackup,
        locality: Option<&str>,
    ) -> Result<DataWriter> {
        let (destination, running) = (self.destination(locality)?, pending.marker(Marker::Running));
        if !destination.exists(&running).await? {
            let message = format!(
                "this node does not see {}: the backup has ended, or the nodes do not share the \
                 destination",
                destination.name(&running)
            );
            return Err(Error::new(ErrorKind::Missing, message));
        }
        let encrypted = self.collection.is_encrypted();
        Ok(DataWriter::new(destination.clone(), pending.directory(), encrypted, self.limits))
    }

    /// Completes the backup, deletes the files of its other attempts, and returns the manifest that
    /// counts: an earlier attempt's, if there is one.
    ///
    /// `catalog` must stand alone, also in an incremental backup: for every time that this backup
    /// can restore, it holds the version of each system key that was live then.
    ///
    /// # Errors
    /// A file is missing, the manifest is inconsistent, or as for [`Self::begin`]. After a
    /// transient error the backup may be complete.
    pub async fn commit(
        &self,
        pending: &PendingBackup,
        manifest: &Manifest,
        catalog: &[KeyVersion],
    ) -> Result<Manifest> {
        let stored = match self.own_manifest(pending).await? {
            Some(stored) => Ok(stored),
            None => Box::pin(self.create_manifest(pending, manifest, catalog)).await,
        };
        let has_manifest = stored.is_ok();
        let checked = match stored {
            Ok(stored) => self.check_chain(pending).await.map(|()| stored),
            failed => failed,
        };
        let stored = match checked {
            Err(error) if error.kind() == ErrorKind::Conflict => {
                if Box::pin(self.merged_manifest(pending)).await?.is_some() {
                    // Markers that stay do not harm the backup, as in `finish`.
                    drop(self.clean(pending, &|_| true).await);
                    return Ok(manifest.clone());
                }
                if has_manifest {
                    let path = layout::manifest(&pending.chain, pending.positions());
                    self.default.delete(&[path]).await?;
                }
                return Err(error);
            }
            checked => checked?,
        };
        Box::pin(self.finish(pending, &stored)).await?;
        Ok(stored.manifest)
    }

    /// Deletes the files of a backup that has failed or was canceled, unless it is complete.
    ///
    /// # Errors
    /// A destination fails.
    pub async fn discard(&self, pending: &PendingBackup) -> Result<Discarded> {
        if self.default.put(&pending.marker(Marker::Discarding), PutPayload::new()).await.is_err() {
            self.default.delete(&[pending.marker(Marker::Running)]).await?;
        }
        let committing = self.default.exists(&pending.marker(Marker::Committing)).await?;
        match self.own_manifest(pending).await {
            Ok(Some(stored)) => {
                Box::pin(self.finish(pending, &stored)).await?;
                return Ok(Discarded::Complete);
            }
            Ok(None) if committing => return Ok(Discarded::Undecided),
            Err(error) if error.kind() != ErrorKind::Conflict => return Err(error),
            Ok(None) | Err(_) => {}
        }
        let is_listed = Box::pin(self.may_list_files_of(pending)).await?;
        Box::pin(self.clean(pending, &|_| is_listed)).await?;
        Ok(if is_listed { Discarded::Undecided } else { Discarded::Deleted })
    }

    /// Whether a manifest in another place may list the job's files: a merged one, or that of a
    /// later attempt, which stores from a copy do not remember.
    async fn may_list_files_of(&self, pending: &PendingBackup) -> Result<bool> {
        let listing = self.listing(&pending.chain).await?;
        if listing.last() <= Some(pending.position) {
            return Ok(listing.is_merged(pending.position));
        }
        let (chain, failure) = self.read_prefix(&pending.chain, &listing, Timestamp::MAX).await?;
        let mut backups = chain.iter().flat_map(Chain::backups);
        Ok(failure.is_some() || backups.any(|it| it.includes(pending.id)))
    }

    /// Gives up the place of an incremental backup if another has taken it, and returns whether one
    /// has. The data files stay until the same job commits or discards its next attempt.
    ///
    /// # Errors
    /// A destination fails, or the chain cannot be read.
    pub async fn withdraw_if_overtaken(&self, pending: &PendingBackup) -> Result<bool> {
        let chain = self.chain(&pending.chain).await?;
        if chain.last().end <= pending.start
            || chain.backups.iter().any(|it| it.includes(pending.id))
        {
            return Ok(false);
        }
        match self.clean(pending, &|_| true).await {
            Err(error) if error.is_transient() => Err(error),
            // The credentials may lack the right to delete, as in `finish`.
            Ok(()) | Err(_) => Ok(true),
        }
    }

    /// The manifest of this backup, if it has one; a conflict if another has taken its place.
    async fn own_manifest(&self, pending: &PendingBackup) -> Result<Option<StoredManifest>> {
        match Box::pin(self.read_manifest(&pending.chain, pending.positions())).await {
            Ok(stored) if stored.manifest.id == pending.id => {
                match stored.manifest.end == pending.end {
                    true => Ok(Some(stored)),
                    // After a conflict, `discard` would delete the directory of both jobs.
                    false => Err(Error::invalid(format!(
                        "cannot add a backup to {}: a copy of this cluster has run the same job",
                        pending.chain
                    ))),
                }
            }
            Ok(stored) => {
                Err(pending.conflict(&format!("job {} has added one first", stored.manifest.id)))
            }
            Err(error) if error.kind() == ErrorKind::Missing => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Fails if pruning has taken the chain, or compaction the backup's position.
    async fn check_chain(&self, pending: &PendingBackup) -> Result<()> {
        let PendingBackup { chain, position, .. } = pending;
        if self.is_deleted(chain, *position).await? {
            Err(pending.conflict("it has been deleted"))
        } else if *position > 0 && self.listing(chain).await?.is_merged(*position) {
            Err(pending.conflict("other backups have continued it"))
        } else {
            Ok(())
        }
    }

    /// Whether pruning has taken the chain of a manifest that is written at `position`.
    pub(crate) async fn is_deleted(&self, chain: &str, position: u32) -> Result<bool> {
        let full = layout::manifest(chain, Positions::single(0));
        // Pruning removes its marker last, so one of the two shows it.
        Ok(self.default.exists(&layout::pruning(chain)).await?
            || position > 0 && !self.default.exists(&full).await?)
    }

    async fn create_manifest(
        &self,
        pending: &PendingBackup,
        manifest: &Manifest,
        catalog: &[KeyVersion],
    ) -> Result<StoredManifest> {
        self.check_chain(pending).await?;
        let parent = self.parent(pending).await?;
        let parent_manifest = parent.as_ref().map(|parent| &parent.manifest);
        check_manifest(pending, manifest, parent_manifest, self.collection.is_encrypted())?;
        let message = wire::Manifest {
            chain: pending.chain.clone(),
            position: pending.position,
            parent_digest: parent.as_ref().map(|it| it.link.to_vec()).unwrap_or_default(),
            ..manifest.to_wire()
        };
        let file = self.seal(message, catalog, parent.and_then(|it| it.derivation)).await?;
        // The first check spares a backup that cannot commit the marker, which would keep its
        // files. The second sees a `discard` that has come and gone.
        self.check_backup_files(&pending.directory(), manifest).await?;
        self.default.put(&pending.marker(Marker::Committing), PutPayload::new()).await?;
        if self.default.exists(&pending.marker(Marker::Discarding)).await?
            || !self.default.exists(&pending.marker(Marker::Running)).await?
        {
            // Another attempt removes the markers too, once it has committed.
            if let Some(stored) = self.own_manifest(pending).await? {
                return Ok(stored);
            }
            return Err(pending.conflict("the backup has been canceled"));
        }
        self.check_backup_files(&pending.directory(), manifest).await?;
        let path = layout::manifest(&pending.chain, pending.positions());
        self.default.create(&path, file.into()).await?;
        // Reading it back decides who won. S3 may also refuse both of two concurrent writes.
        self.own_manifest(pending).await?.ok_or_else(|| {
            let name = self.default.name(&path);
            Error::new(ErrorKind::Transient, format!("cannot write {name}: a write is in progress"))
        })
    }

    /// Makes a manifest file. `derivation` is that of the chain, unless this file begins it.
    pub(crate) async fn seal(
        &self,
        mut message: wire::Manifest,
        catalog: &[KeyVersion],
        derivation: Option<Derivation>,
    ) -> Result<Bytes> {
        let mut key = None;
        if let Some(passphrase) = self.collection.passphrase() {
            let iterations = NonZeroU32::new(self.limits.passphrase_iterations);
            let iterations = iterations.unwrap_or(NonZeroU32::MIN);
            let fresh = Derivation { iterations, salt: crypto::random()? };
            let derivation = derivation.unwrap_or(fresh);
            key = Some((derivation, self.key(passphrase, derivation).await?));
        }
        let version = |it: &KeyVersion| wire::KeyVersion {
            key: it.key.clone(),
            timestamp: Some(it.timestamp.into()),
            value: it.value.clone(),
        };
        message.catalog = catalog.iter().map(version).collect();
        let bytes_max = self.limits.manifest_bytes_max;
        cpu::blocking(move || {
            let start = |file: &wire::DataFile| file.span.as_ref().map(|span| span.start.clone());
            message.files.sort_by_cached_key(start);
            if message.encoded_len() > bytes_max {
                let message = format!(
                    "the backup's manifest exceeds {bytes_max} bytes; back up databases separately"
                );
                return Err(Error::new(ErrorKind::Limit, message));
            }
            envelope::seal(&message.encode_to_vec(), key.as_ref())
        })
        .await
    }

    /// Does what is left once the manifest exists.
    async fn finish(&self, pending: &PendingBackup, stored: &StoredManifest) -> Result<()> {
        let Manifest { cluster_id, cluster_version, end, files, .. } = &stored.manifest;
        let stamp = Stamp { end_nanos: end.wall_nanos, writer: WriterId::of(cluster_id) };
        // Old nodes compare the content with the manifest.
        let (stamp, content) = match *cluster_version >= Version::V0_2 {
            true => (Some(stamp), PutPayload::new()),
            false => (None, stored.digest.to_vec().into()),
        };
        self.default.put(&layout::done(&pending.chain, pending.position, stamp), content).await?;
        let listed: BTreeSet<&str> = files.iter().map(|file| file.path.as_str()).collect();
        match self.clean(pending, &|path| listed.contains(path)).await {
            // Credentials without the right to delete are a defence against ransomware. They leave
            // markers behind, which do not harm the backup.
            Err(error) if !error.is_transient() => Ok(()),
            result => result,
        }
    }

    /// Deletes the backup's data files except those to `keep`, and then its markers.
    async fn clean(
        &self,
        pending: &PendingBackup,
        keep: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<()> {
        for destination in self.destinations().rev() {
            destination.delete_below(&pending.directory(), keep).await?;
            destination.delete(&[pending.marker(Marker::Running)]).await?;
        }
        let markers = [Marker::Committing, Marker::Discarding].map(|it| pending.marker(it));
        self.default.delete(&markers).await
    }
}

/// Refuses a manifest with which the chain would restore wrong rows.
fn check_manifest(
    pending: &PendingBackup,
    manifest: &Manifest,
    parent: Option<&Manifest>,
    encrypted: bool,
) -> Result<()> {
    let directory = pending.directory() + "/";
    let has_gap = |parent: &Manifest| {
        let known = spans::normalize(&[&parent.spans[..], &manifest.introduced_spans].concat());
        !spans::subtract(&spans::normalize(&manifest.spans), &known).is_empty()
    };
    let own = (manifest.id, manifest.start, manifest.end);
    let reason = if own != (pending.id, pending.start, pending.end) {
        "its id or its interval is not the planned one"
    } else if parent.map_or(Timestamp::ZERO, |parent| parent.end) != manifest.start {
        "it does not begin where the previous backup ends"
    } else if parent.is_some_and(|parent| parent.cluster_id != manifest.cluster_id) {
        "the previous backup is of another cluster"
    } else if parent.is_some_and(|it| it.lineage.recovery_epoch != manifest.lineage.recovery_epoch)
    {
        "the cluster was recovered after the previous backup"
    } else if parent.is_some_and(has_gap) {
        "it has only the changes of keys that the previous backup does not cover"
    } else if manifest.files.iter().any(|file| !file.path.starts_with(&directory)) {
        "it lists a file of another backup"
    } else if manifest.files.iter().any(|file| file.key.is_some() != encrypted) {
        "only some of its files are encrypted"
    } else {
        return Ok(());
    };
    Err(Error::invalid(format!("cannot add a backup to {}: {reason}", pending.chain)))
}
