//! The repair of a catalog that a recovery from a loss of quorum may have taken back.
//!
//! A table's ranges can be newer than the catalog, and hold the values of columns and the entries
//! of indexes that it has forgotten. A later column or index with such an id would inherit them.

use crdb_value::Result;

use super::SchemaChanger;
use super::change::{Change, Decision, mark_table};

/// The ids of columns that each table skips. Its descriptor lists each of them.
const SKIPPED_COLUMN_IDS: u32 = 100;
/// The ids of indexes that each table skips. A TRUNCATE takes one for each index.
const SKIPPED_INDEX_IDS: u64 = 100_000;

impl SchemaChanger {
    /// Makes all tables skip the ids that lost changes may have used. `version` is the catalog
    /// version at which the recovery continues. Any node may call this, also again.
    pub async fn skip_lost_ids(&self, version: u64) -> Result<()> {
        loop {
            let skipped = self.change_catalog(|snapshot, now| {
                let tables = snapshot.databases().flat_map(|it| snapshot.all_tables(it.id));
                let mut change = Change::new(snapshot);
                for table in tables.filter(|it| it.modified < version && !it.is_view()) {
                    let mut next = mark_table(table, table.state, snapshot, now);
                    let first = table.next_column_id();
                    let columns = first..first.saturating_add(SKIPPED_COLUMN_IDS);
                    next.elements.dropped_columns.extend(columns);
                    next.next_index_id += SKIPPED_INDEX_IDS;
                    change.put_table(&next);
                    if change.size() >= self.node.limits.catalog_part_bytes {
                        break;
                    }
                }
                Ok(match change.writes.is_empty() {
                    true => Decision::Done(false),
                    false => Decision::Publish(change, true),
                })
            });
            if !skipped.await?.0 {
                return Ok(());
            }
        }
    }
}
