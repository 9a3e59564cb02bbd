//! The catalog that a backup or a task holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Key, Span, layout};
use crdb_proto::kv::KeyValue;
use crdb_value::Result;

use super::stored::corrupt_error;
use super::{CatalogData, Descriptor, StoredZones, VersionRecord};

impl CatalogData {
    /// Decodes a catalog that has only these stored descriptors.
    pub fn from_descriptors(stored: &[Bytes]) -> Result<Arc<Self>> {
        let record = VersionRecord { version: 0, next_id: 0, recent: Vec::new(), log: Vec::new() };
        let empty =
            Self::from_system_keys(&[(layout::catalog_version_key(), record.encode())].into())?;
        let decoded = stored.iter().map(|it| Descriptor::decode(it)).collect::<Result<Vec<_>>>()?;
        Ok(Arc::new(empty.with_descriptors(std::iter::empty(), decoded.iter())))
    }

    /// Decodes the catalog among the system keys of one time.
    pub fn from_system_keys(system: &BTreeMap<Key, Bytes>) -> Result<Arc<Self>> {
        // A backup comes from outside, and two objects with one id would share their new one.
        for (key, value) in system {
            if let Some(id) = layout::parse_descriptor_key(key)
                && Descriptor::decode(value)?.id() != id
            {
                return Err(corrupt_error("catalog of the backup", "an object has the wrong id"));
            }
        }
        let scan = |span: Span| {
            let pairs = system.range(span.start..span.end);
            pairs
                .map(|(key, value)| KeyValue { key: key.clone(), value: value.clone() })
                .collect::<Vec<_>>()
        };
        let record = system.get(&layout::catalog_version_key()).cloned();
        let record =
            record.ok_or_else(|| corrupt_error("catalog of the backup", "it has no version"))?;
        let (configs, retained) = (scan(layout::zone_config_span()), scan(layout::retained_span()));
        Self::decode(record, &scan(layout::descriptor_span()), StoredZones { configs, retained })
    }
}
