//! The check of ids that a transaction has drawn by a computed name, as in `nextval($1)`.
//!
//! A plan cannot pin such a sequence, so a restart does not wait for the transaction. Its ids would
//! be handed out again, and it must not insert them afterwards.

use crdb_sql_catalog::TableUse;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::kv::retry_error;
use crdb_value::Result;

use super::Session;

impl Session {
    /// Records the draws of a statement with these `uses` in the open transaction.
    pub(super) fn record_unpinned_draws(&mut self, uses: &[TableUse]) {
        let (Some(open), Some(catalog)) = (&mut self.txn, &self.info.env.catalog) else { return };
        for id in self.info.effects.sequences.drawn_by_statement() {
            if let Some(sequence) = catalog.sequence_by_id(id)
                && uses.iter().all(|it| it.table != id)
            {
                open.unpinned_draws.entry(id).or_insert(sequence.restarts);
            }
        }
    }

    /// Fails with 40001 if a statement writes a table whose sequence another transaction has
    /// restarted since such a draw.
    pub(super) fn check_unpinned_draws(
        &self,
        snapshot: &Snapshot,
        uses: &[TableUse],
    ) -> Result<()> {
        for (id, counter) in self.txn.iter().flat_map(|open| &open.unpinned_draws) {
            let Some(sequence) = snapshot.published().sequence_by_id(*id) else { continue };
            let owner = sequence.owner.map(|it| TableUse { table: it.table, writes: true });
            // The transaction's own restarts have higher counters than the published one.
            if sequence.restarts > *counter && owner.is_some_and(|it| uses.contains(&it)) {
                let name = &sequence.name;
                return Err(retry_error(&format!(
                    "sequence \"{name}\" was restarted after nextval"
                )));
            }
        }
        Ok(())
    }
}
