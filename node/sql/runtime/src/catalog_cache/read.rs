//! The batches that read a catalog version, and the decoding of their replies.

use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::layout;
use crdb_sql_catalog::{CatalogData, ChangedKeys, StoredZones};
use crdb_value::Result;

use crate::kv::{Batch, Reply};

/// Returns the batch that reads the whole catalog.
pub(super) fn catalog_batch() -> Batch {
    let mut batch = changes_batch(&ChangedKeys { descriptors: Vec::new(), zones: true });
    batch.scan(&layout::descriptor_span(), 0, 0, false);
    batch
}

/// Returns the batch that reads the version record and the keys in `changed`.
pub(super) fn changes_batch(changed: &ChangedKeys) -> Batch {
    let mut batch = Batch::new();
    batch.get(layout::catalog_version_key());
    for id in &changed.descriptors {
        batch.get(layout::descriptor_key(*id));
    }
    if changed.zones {
        batch.scan(&layout::zone_config_span(), 0, 0, false);
        batch.scan(&layout::retained_span(), 0, 0, false);
    }
    batch
}

/// Decodes the reply to [`catalog_batch`]. Returns `None` if there is no catalog.
pub(super) fn decode_catalog(reply: &mut Reply) -> Result<Option<Arc<CatalogData>>> {
    let Some(record) = reply.value(0)? else { return Ok(None) };
    CatalogData::decode(record, &reply.page(3)?.all_rows()?, zones(reply, 1)?).map(Some)
}

/// Returns the version `record`, given the reply to [`changes_batch`].
pub(super) fn apply_changes(
    known: &CatalogData,
    record: Bytes,
    changed: &ChangedKeys,
    reply: &mut Reply,
) -> Result<Arc<CatalogData>> {
    let ids = &changed.descriptors;
    let written = (1..=ids.len()).filter_map(|at| reply.value(at).transpose());
    let written = written.collect::<Result<Vec<_>>>()?;
    let zones = changed.zones.then(|| zones(reply, ids.len() + 1)).transpose()?;
    known.with_changes(record, ids, &written, zones)
}

fn zones(reply: &mut Reply, at: usize) -> Result<StoredZones> {
    let configs = reply.page(at)?.all_rows()?;
    Ok(StoredZones { configs, retained: reply.page(at + 1)?.all_rows()? })
}
