//! The apply batch of a step: the committed entries of all ranges, and the replicas that they
//! create and delete.

use std::collections::BTreeSet;

use crdb_keys::RangeId;
use crdb_storage::{Durability, Engine, WriteBatch};

use crate::config::Mono;
use crate::error::StoreError;
use crate::record;
use crate::store::Store;

impl<E: Engine> Store<E> {
    /// Applies the committed entries of `ranges` in one batch, and handles their effects.
    pub(crate) fn apply_committed(
        &mut self,
        now: Mono,
        ranges: &BTreeSet<RangeId>,
    ) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        let mut applied = Vec::new();
        for range in ranges {
            let advanced = self.with(now, *range, |replica, ctx| {
                let committed = replica.advance(ctx)?;
                replica.apply(committed, &mut batch)
            });
            if let Some(effects) = advanced.transpose()?.flatten() {
                applied.push((*range, effects));
            }
        }
        // Last in the batch, because the right range may have applied entries too.
        for right in applied.iter().filter_map(|(_, effects)| effects.merged()) {
            record::replace_by_tombstone(
                &mut batch,
                RangeId(right.range_id),
                right.next_replica_id,
            );
        }
        if !batch.is_empty() {
            let sync = applied.iter().any(|(_, effects)| effects.needs_sync());
            self.write(&batch, if sync { Durability::Synced } else { Durability::Buffered })?;
        }
        let mut frozen = Vec::new();
        for (range, mut effects) in applied {
            for right in std::mem::take(&mut effects.created) {
                self.create_right_replica(now, range, &right)?;
            }
            let merged = effects.merged().map(|right| RangeId(right.range_id));
            frozen.extend(effects.has_freeze.then_some(range));
            self.with(now, range, |replica, ctx| replica.on_applied(ctx, effects));
            // Requests that wait for the right range now find the wider left one.
            if let Some(right) = merged {
                tracing::info!(%range, %right, "applied a merge");
                self.evict(right);
            }
        }
        frozen.into_iter().for_each(|range| self.report_freeze(now, range));
        Ok(())
    }
}
