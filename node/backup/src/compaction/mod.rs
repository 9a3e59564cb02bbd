//! Compaction: merging frequent incremental backups in the destination, so that the manifests of a
//! chain grow with the logarithm of its backups.
//!
//! ```text
//! choose a run ─▶ rewrite its small files ─▶ read them back ─▶ create the merged manifest
//!                                  after a grace period: delete the files that it replaced
//! ```
//!
//! Invariants:
//! 1. A compaction changes neither the restorable times nor what any of them restores.
//! 2. It takes effect with the creation of one manifest, which readers prefer to those it covers.
//! 3. It reads no file of a regional destination, so no row leaves its region.

mod plan;

use std::collections::BTreeSet;
use std::ops::Range;

use crdb_keys::nanos;

use self::plan::MergedCatalog;
use crate::chain::Chain;
use crate::error::{Error, Result};
use crate::layout::{self, Listing, Positions};
use crate::manifest::{DataFile, Manifest};
use crate::repository::Repository;
use crate::writer::DataWriter;
use crate::{cpu, wire};

/// The memory that sorting needs for a version besides its key and value.
const VERSION_OVERHEAD: u64 = 128;

impl Repository {
    /// Merges one run of a chain's backups if one is due, and deletes what earlier merges have
    /// replaced. Calling it after each backup keeps the chain compact.
    ///
    /// # Errors
    /// A destination fails, or a file is damaged. The chain is then as restorable as before.
    pub async fn compact(&self, name: &str) -> Result<()> {
        let chain = self.chain(name).await?;
        if let Some(run) = plan::next_run(&chain, &self.limits) {
            Box::pin(self.merge(&chain, run)).await?;
        }
        Box::pin(self.delete_replaced(&chain)).await
    }

    async fn merge(&self, chain: &Chain, run: Range<usize>) -> Result<()> {
        let places = chain.positions.get(run.clone()).unwrap_or_default();
        let manifest = chain.backups.get(run).and_then(plan::merged_manifest);
        let (Some(mut manifest), [first, .., last]) = (manifest, places) else { return Ok(()) };
        let positions = Positions { first: first.first, last: last.last };
        let directory = layout::compaction_directory(&chain.name, positions);
        manifest.files = self.rewrite_small_files(&directory, manifest.files).await?;

        let (mut catalog, mut derivation) = (MergedCatalog::default(), None);
        let mut message = wire::Manifest {
            chain: chain.name.clone(),
            position: positions.first,
            merged_at: Some(chain.last().end.into()),
            ..manifest.to_wire()
        };
        for place in places {
            let stored = self.read_manifest(&chain.name, *place).await?;
            if place == first {
                (message.parent_digest, derivation) = (stored.parent_digest, stored.derivation);
            }
            message.last_digest = stored.link.to_vec();
            let add = move || {
                catalog.add(&stored.manifest, stored.catalog);
                Ok(catalog)
            };
            catalog = cpu::blocking(add).await?;
        }
        let file = self.seal(message, &catalog.versions, derivation).await?;
        self.check_backup_files(&layout::data_root(&chain.name), &manifest).await?;
        let path = layout::manifest(&chain.name, positions);
        self.default.create(&path, file.into()).await?;
        if self.is_deleted(&chain.name, positions.first).await? {
            self.default.delete_below(&directory, &|_| false).await?;
            self.default.delete(&[path]).await?;
        }
        Ok(())
    }

    /// Returns the files with the small ones replaced, which are merged in batches that fit memory.
    async fn rewrite_small_files(
        &self,
        directory: &str,
        files: Vec<DataFile>,
    ) -> Result<Vec<DataFile>> {
        let (mut kept, mut batches, mut room) = (Vec::new(), Vec::<Vec<DataFile>>::new(), 0);
        for file in files {
            let overhead = file.versions.saturating_mul(VERSION_OVERHEAD);
            let size = file.logical_bytes.saturating_add(overhead);
            if file.locality.is_some() || size > self.limits.compaction_bytes / 4 {
                kept.push(file);
            } else if let Some(batch) = batches.last_mut().filter(|_| size <= room) {
                batch.push(file);
                room -= size;
            } else {
                batches.push(vec![file]);
                room = self.limits.compaction_bytes - size;
            }
        }
        for batch in batches {
            match batch.len() {
                1 => kept.extend(batch),
                _ => kept.extend(Box::pin(self.rewrite(directory, &batch)).await?),
            }
        }
        Ok(kept)
    }

    async fn rewrite(&self, directory: &str, files: &[DataFile]) -> Result<Vec<DataFile>> {
        let mut versions = Vec::new();
        for file in files {
            let mut reader = self.read_file(file).await?;
            while let Some(batch) = reader.next_batch().await? {
                versions.extend(batch);
            }
        }
        let sort = move || {
            versions.sort_by(|a, b| a.key.cmp(&b.key).then(b.timestamp.cmp(&a.timestamp)));
            versions.dedup_by(|a, b| (&a.key, a.timestamp) == (&b.key, b.timestamp));
            Ok::<_, Error>(versions)
        };
        let (destination, encrypted) = (self.default.clone(), self.collection.is_encrypted());
        let mut writer = DataWriter::new(destination, directory.to_owned(), encrypted, self.limits);
        for version in cpu::blocking(sort).await? {
            writer.add(&version.key, version.timestamp, version.value.as_deref()).await?;
        }
        let written = writer.finish().await?;
        for file in &written {
            self.verify_file(file).await?;
        }
        Ok(written)
    }

    /// Deletes the files that merged backups have replaced, once readers have had time to finish.
    async fn delete_replaced(&self, chain: &Chain) -> Result<()> {
        let (name, grace) = (&chain.name, nanos(self.limits.compaction_grace));
        let listing = self.listing(name).await?;
        for (backup, positions) in chain.backups.iter().zip(&chain.positions) {
            let replaced = listing.replaced_by(name, *positions);
            if replaced.is_empty() {
                continue;
            }
            let merged_at = self.read_manifest(name, *positions).await?.merged_at;
            if merged_at.is_some_and(|at| at.add_nanos(grace) <= chain.last().end) {
                self.verify_rewritten(name, backup, &listing).await?;
                self.delete_replaced_data(name, backup, *positions).await?;
                // These go last, so that the next call finishes an interrupted one.
                self.default.delete(&replaced).await?;
            }
        }
        Ok(())
    }

    /// Verifies the files of a merged backup whose originals still exist, and are about to go.
    async fn verify_rewritten(
        &self,
        chain: &str,
        merged: &Manifest,
        listing: &Listing,
    ) -> Result<()> {
        for file in &merged.files {
            if let Some(layout::DataOwner::Compaction(run)) = layout::data_owner(&file.path)
                && !listing.replaced_by(chain, run).is_empty()
            {
                self.verify_file(file).await?;
            }
        }
        Ok(())
    }

    async fn delete_replaced_data(
        &self,
        chain: &str,
        merged: &Manifest,
        positions: Positions,
    ) -> Result<()> {
        let root = layout::data_root(chain);
        self.check_backup_files(&root, merged).await?;
        let listed: BTreeSet<&str> = merged.files.iter().map(|it| it.path.as_str()).collect();
        let ids: BTreeSet<u64> = merged.coverage().map(|it| it.id).collect();
        let keep = |path: &str| {
            let is_own = match layout::data_owner(path) {
                Some(layout::DataOwner::Backup(id)) => ids.contains(&id),
                Some(layout::DataOwner::Compaction(of)) => positions.contains(of),
                None => false,
            };
            !is_own || listed.contains(path.trim_end_matches(layout::DAMAGED))
        };
        self.default.delete_below(&root, &keep).await
    }
}
