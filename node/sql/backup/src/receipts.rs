//! Receipts: the cluster's own record of how far it has backed up each chain.
//!
//! An incremental backup holds the changes since its base, so it is right only if the cluster still
//! has all that the base holds. Two events take writes back without a trace in the rows:
//!
//! - Stores are put back from a copy. The receipts go back with them, and the chain is then ahead.
//! - A recovery from a loss of quorum. It may spare the receipts, so it raises the recovery epoch.

use crdb_backup::{Chain, Manifest, Repository, Timeline};
use crdb_keys::{Key, Timestamp, layout};
use crdb_proto::kv;
use crdb_settings::Version;
use crdb_sql_catalog::{decode_stored, encode_stored};
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::Result;
use prost::Message;

use super::Backups;
use super::error::backup_error;

/// The end of a chain's newest backup, stored before its manifest. Written from `Version::V0_2` on.
#[derive(Message)]
struct Receipt {
    #[prost(message, required, tag = "1")]
    end: kv::Timestamp,
    /// The ends of the attempts before it, in nanoseconds and ascending. Any of them may have won
    /// the commit, but an end between them is that of a copy of the stores that runs elsewhere.
    #[prost(uint64, repeated, tag = "2")]
    earlier: Vec<u64>,
    /// The end of the newest backup whose commit has succeeded, in nanoseconds.
    #[prost(uint64, tag = "3")]
    committed: u64,
}

impl Receipt {
    fn from_stored(stored: Option<&[u8]>) -> Result<Self> {
        stored.map_or_else(|| Ok(Self::default()), |it| decode_stored(it, "backup receipt"))
    }

    fn end(&self) -> Timestamp {
        self.end.into()
    }

    /// Whether this cluster may have taken the backup that ends at `end`.
    fn covers(&self, end: Timestamp) -> bool {
        let (end, newest) = (end.wall_nanos, self.end().wall_nanos);
        let oldest = self.earlier.first().copied().unwrap_or(newest);
        end == newest || end <= oldest || self.earlier.contains(&end)
    }

    /// Adds an attempt, and remembers at most `earlier_max` before the newest.
    fn with(mut self, end: Timestamp, earlier_max: usize) -> Self {
        self.earlier.push(self.end().min(end).wall_nanos);
        self.earlier.sort_unstable();
        self.earlier.dedup();
        self.earlier.drain(..self.earlier.len().saturating_sub(earlier_max));
        Self { end: self.end().max(end).into(), ..self }
    }
}

/// Describes a chain of this cluster's id whose last backup has no receipt.
pub(super) fn unknown_backup(chain: &str) -> String {
    format!(
        "{chain} has a backup that these stores do not know: they may be an older copy, or a copy \
         of them runs elsewhere"
    )
}

impl Backups {
    /// Whether the cluster has a receipt for the newest backup of a chain, or that needs none.
    pub(super) async fn has_receipt(&self, chain: &Chain) -> Result<bool> {
        let Manifest { cluster_version, end, .. } = *chain.last();
        Ok(cluster_version < Version::V0_2 || self.receipt(chain.name()).await?.covers(end))
    }

    /// Ends all chains and the revision history at `now` if the collection shows that the stores
    /// were put back from a copy. Their history would deny the writes that were lost. It pauses the
    /// schedules, which would hide those writes, or delete the chains of an original that is alive.
    /// Returns the notice for a backup that goes on.
    pub(super) async fn detect_older_copy(
        &self,
        of: &Repository,
        now: Timestamp,
    ) -> Result<Option<String>> {
        let newest = of.newest_of(&self.node.env.cluster_id).await.map_err(backup_error)?;
        let Some((chain, end)) = newest else { return Ok(None) };
        let receipt = self.receipt(&chain).await?;
        if receipt.covers(end)
            || receipt.end().is_zero() && self.has_evicted_receipts_of(end).await?
        {
            return Ok(None);
        }
        let (status, cut) = (self.backup_status().await?, now.wall_nanos);
        // A recovery loses receipts too.
        if end.wall_nanos <= status.recovery_epoch {
            return Ok(None);
        }
        let reason = unknown_backup(&chain);
        let notice = format!("{reason}; this backup replaces it as LATEST");
        // Another collection may have shown the same copy, and sound chains have begun since.
        if end.wall_nanos <= status.older_copy_nanos {
            return Ok(Some(notice));
        }
        self.fence_schedules(&format!("paused because {reason}"), cut).await?;
        self.edit_backup_status(|it| it.older_copy_nanos = it.older_copy_nanos.max(cut)).await?;
        Ok(Some(format!("{notice}, and all schedules are now paused")))
    }

    /// Whether newer receipts have displaced those of the chains that end at `end`.
    async fn has_evicted_receipts_of(&self, end: Timestamp) -> Result<bool> {
        let newer = self.receipts().await?.iter().filter(|(it, _)| *it > end).count();
        Ok(newer + 1 >= self.node.limits.backup_receipts)
    }

    async fn receipt(&self, chain: &str) -> Result<Receipt> {
        let mut batch = Batch::new();
        batch.get(layout::backup_receipt_key(chain));
        Receipt::from_stored(sql(self.node.kv.send(batch, None, None).await)?.value(0)?.as_deref())
    }

    /// Stores the receipt for a backup that is about to be committed.
    pub(super) async fn store_receipt(&self, chain: &str, backup: &Manifest) -> Result<()> {
        if backup.cluster_version < Version::V0_2 {
            return Ok(());
        }
        if !backup.is_incremental() {
            self.trim_receipts().await?;
        }
        self.node
            .edit_key(layout::backup_receipt_key(chain), None, |stored| {
                let receipt = Receipt::from_stored(stored)?;
                Ok(Some(encode_stored(
                    &receipt.with(backup.end, self.node.limits.backup_receipt_ends),
                )))
            })
            .await
    }

    /// Records that the destination has had `backup`.
    pub(super) async fn confirm_receipt(&self, chain: &str, backup: &Manifest) -> Result<()> {
        if backup.cluster_version < Version::V0_2 {
            return Ok(());
        }
        self.node
            .edit_key(layout::backup_receipt_key(chain), None, |stored| {
                let mut receipt = Receipt::from_stored(stored)?;
                receipt.committed = receipt.committed.max(backup.end.wall_nanos);
                Ok(Some(encode_stored(&receipt)))
            })
            .await
    }

    /// Returns the end of the newest backup that this cluster has committed to a chain, or 0.
    pub(super) async fn committed_nanos(&self, chain: &str) -> Result<u64> {
        Ok(self.receipt(chain).await?.committed)
    }

    /// Whether the newest backups of a chain have vanished. Continuing it would hide that.
    pub(super) async fn has_lost_its_end(&self, of: &Repository, chain: &Chain) -> Result<bool> {
        let committed = self.committed_nanos(chain.name()).await?;
        let is_short = |chain: &Chain| chain.last().end.wall_nanos < committed;
        // Another backup may have been committed since the chain was read.
        Ok(is_short(chain) && is_short(&of.chain(chain.name()).await.map_err(backup_error)?))
    }

    /// Reads the timeline of some chains or all, with the losses that only the receipts show.
    pub async fn backup_timeline(
        &self,
        of: &Repository,
        chains: Option<&[String]>,
    ) -> Result<Timeline> {
        let timeline = match chains {
            Some(chains) => Box::pin(of.timeline_of(chains)).await,
            None => Box::pin(of.timeline()).await,
        };
        let mut timeline = timeline.map_err(backup_error)?;
        for last in timeline.intact_ends() {
            let committed = self.committed_nanos(&last.chain).await?;
            if last.to.wall_nanos < committed {
                // That backup may have been committed since the chain was read.
                let chain = Box::pin(of.chain(&last.chain)).await.map_err(backup_error)?;
                if chain.last().end.wall_nanos < committed {
                    timeline.add_lost_end(last, Timestamp::new(committed, 0));
                }
            }
        }
        Ok(timeline)
    }

    /// Lists the end and the key of every receipt.
    async fn receipts(&self) -> Result<Vec<(Timestamp, Key)>> {
        let (mut spans, mut all) = (vec![layout::backup_receipt_span()], Vec::new());
        while let Some(span) = spans.pop() {
            let mut batch = Batch::new();
            batch.scan(&span, self.node.limits.scan_rows, self.node.limits.scan_bytes, false);
            for row in
                sql(self.node.kv.send(batch, None, None).await)?.page(0)?.into_rows(&mut spans)
            {
                all.push((Receipt::from_stored(Some(&row.value))?.end(), row.key));
            }
        }
        Ok(all)
    }

    /// Makes room for a receipt by deleting those of the chains that ended first.
    async fn trim_receipts(&self) -> Result<()> {
        let mut all = self.receipts().await?;
        all.sort_unstable();
        all.truncate((all.len() + 1).saturating_sub(self.node.limits.backup_receipts));
        let mut batch = Batch::new();
        all.into_iter().for_each(|(_, key)| batch.delete(key));
        if batch.is_empty() {
            Ok(())
        } else {
            sql(self.node.kv.send(batch, None, None).await).map(drop)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_covers_its_own_attempts_and_no_end_between_them() {
        let at = |nanos| Timestamp::new(nanos, 0);
        let covered = |ends: &[u64]| {
            let receipt = ends.iter().fold(Receipt::default(), |it, end| it.with(at(*end), 3));
            Vec::from_iter((1..10).filter(|end| receipt.covers(at(*end))))
        };
        assert!(covered(&[]).is_empty());
        assert_eq!(covered(&[2, 6, 4]), [2, 4, 6]);
        assert_eq!(covered(&[2, 3, 6, 4, 8]), [1, 2, 3, 4, 6, 8], "the oldest are forgotten");
    }
}
