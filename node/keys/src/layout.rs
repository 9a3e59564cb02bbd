//! The layout of the key space: the prefixes and builders of all keys that crates share.
//!
//! The storage crate, not this module, decides the column family of a key.
//!
//! | prefix | first range | contents |
//! |---|---|---|
//! | `01` | none | store-local keys, never replicated |
//! | `02` | r1 | meta: end key of a range → its descriptor (a hint) |
//! | `03` | r2 | liveness: node id → liveness record; the membership generation |
//! | `04` | r3 | system: counters, node descriptors, settings, catalog |
//! | `05` | r4 | tables: table id, index id, columns |
//!
//! Invariants:
//! 1. The bootstrap ranges partition `02`..`ff` without gap or overlap.
//! 2. The meta entry that covers `key` is the first one after [`meta_key`] of `key`, because a
//!    range's end key is exclusive.

mod local;

use bytes::Bytes;

pub use self::local::{
    RangeLocal, all_range_local_span, parse_range_local_key, raft_log_span, range_local_key,
    range_local_span, store_ident_key, store_local_key, store_wall_stamp_key,
};
use crate::{Key, NodeId, RangeId, Span, encoding};

/// First byte of the store-local keys.
pub const LOCAL_PREFIX: u8 = 0x01;
/// First byte of the meta entries.
pub const META_PREFIX: u8 = 0x02;
/// First byte of the liveness records.
pub const LIVENESS_PREFIX: u8 = 0x03;
/// First byte of the system keys.
pub const SYSTEM_PREFIX: u8 = 0x04;
/// First byte of the rows of tables.
pub const TABLE_PREFIX: u8 = 0x05;

/// The first replicated key.
pub const KEY_MIN: Key = Bytes::from_static(&[META_PREFIX]);
/// The key after every replicated key.
pub const KEY_MAX: Key = Bytes::from_static(&[0xff]);

/// The ids and spans of the ranges that a new cluster starts with.
#[must_use]
pub fn bootstrap_ranges() -> [(RangeId, Span); 4] {
    [
        (RangeId(1), Span::new(KEY_MIN, Bytes::from_static(&[LIVENESS_PREFIX]))),
        (RangeId(2), liveness_span()),
        (RangeId(3), system_span()),
        (RangeId(4), tables_span()),
    ]
}

// Meta.

/// The key of the meta entry of the range that ends at `end_key`. The value is an encoded
/// `RangeDescriptor`.
#[must_use]
pub fn meta_key(end_key: &[u8]) -> Key {
    join(&[&[META_PREFIX], end_key])
}

/// The span whose first entry describes the range that holds `key`.
#[must_use]
pub fn meta_lookup_span(key: &[u8]) -> Span {
    Span::new(encoding::next_key(&meta_key(key)), Bytes::from_static(&[LIVENESS_PREFIX]))
}

/// All meta entries.
#[must_use]
pub fn meta_span() -> Span {
    Span::new(KEY_MIN, Bytes::from_static(&[LIVENESS_PREFIX]))
}

// Liveness.

/// The liveness record of `node`.
#[must_use]
pub fn liveness_key(node: NodeId) -> Key {
    join(&[&[LIVENESS_PREFIX], &node.get().to_be_bytes()])
}

/// All liveness records.
#[must_use]
pub fn liveness_record_span() -> Span {
    let last = liveness_key(NodeId(u32::MAX));
    Span::new(Bytes::from_static(&[LIVENESS_PREFIX]), encoding::next_key(&last))
}

/// The key of the counter of membership changes. It is in the same range as the liveness records,
/// so that one batch can update both.
#[must_use]
pub fn membership_generation_key() -> Key {
    join(&[&liveness_key(NodeId(u32::MAX)), b"generation"])
}

/// The span of the liveness range.
#[must_use]
pub fn liveness_span() -> Span {
    Span::new(Bytes::from_static(&[LIVENESS_PREFIX]), Bytes::from_static(&[SYSTEM_PREFIX]))
}

/// The node whose liveness record is at `key`.
#[must_use]
pub fn parse_liveness_key(key: &[u8]) -> Option<NodeId> {
    let id = key.strip_prefix(&[LIVENESS_PREFIX])?;
    Some(NodeId(u32::from_be_bytes(id.try_into().ok()?)))
}

// System.

const NODE_ID_COUNTER: &[u8] = b"id/node";
const RANGE_ID_COUNTER: &[u8] = b"id/range";
const DESCRIPTOR_ID_COUNTER: &[u8] = b"id/descriptor";
const NODES: &[u8] = b"node/";
const SETTINGS: &[u8] = b"setting/";
const CATALOG_VERSION: &[u8] = b"catalog/version";
const NAMESPACE: &[u8] = b"catalog/name/";
const DESCRIPTORS: &[u8] = b"catalog/descriptor/";
const DROPPED_SPANS: &[u8] = b"catalog/dropped/";
/// Written from `Version::CLEANUP` on.
const RETAINED: &[u8] = b"catalog/retained/";
/// Written from `Version::INDEXES` on.
const ACTIVE_JOBS: &[u8] = b"job/active/";
/// Written from `Version::INDEXES` on.
const FINISHED_JOBS: &[u8] = b"job/finished/";
/// Written from `Version::BACKUPS` on.
const JOB_DETAILS: &[u8] = b"job/detail/";
/// Written from `Version::BACKUPS` on.
const PROTECTIONS: &[u8] = b"protection/";
/// Written from `Version::BACKUPS` on.
const SCHEDULES: &[u8] = b"schedule/";
/// Written from `Version::BACKUPS` on.
const NEWEST_SCHEDULE: &[u8] = b"id/schedule";
/// Written from `Version::BACKUPS` on.
const CONNECTIONS: &[u8] = b"connection/";
/// Written from `Version::BACKUPS` on.
const BACKUP_STATUS: &[u8] = b"backup/status";
/// Written from `Version::V0_2` on.
const BACKUP_RECEIPTS: &[u8] = b"backup/receipt/";
/// Written from `Version::V0_2` on.
const SITES: &[u8] = b"site/";
const ZONE_CONFIGS: &[u8] = b"catalog/zone/";
const CLUSTER: &[u8] = b"cluster/";
const ZONE_CHANGES: &[u8] = b"catalog/zone-change/";
const RESIDENCY_CHECK: &[u8] = b"residency/check";
const RESIDENCY_LEDGERS: &[u8] = b"residency/ledger/";
const EVENTS: &[u8] = b"event/";

/// All system keys.
#[must_use]
pub fn system_span() -> Span {
    Span::new(Bytes::from_static(&[SYSTEM_PREFIX]), Bytes::from_static(&[TABLE_PREFIX]))
}

/// The key of the counter that allocates node ids.
#[must_use]
pub fn node_id_counter() -> Key {
    system(&[NODE_ID_COUNTER])
}

/// The key of the counter that allocates range ids.
#[must_use]
pub fn range_id_counter() -> Key {
    system(&[RANGE_ID_COUNTER])
}

/// The key of the counter that allocates the ids of databases, schemas and tables.
#[must_use]
pub fn descriptor_id_counter() -> Key {
    system(&[DESCRIPTOR_ID_COUNTER])
}

/// The key of the descriptor of `node`, which holds its addresses, locality and store.
#[must_use]
pub fn node_descriptor_key(node: NodeId) -> Key {
    system(&[NODES, &node.get().to_be_bytes()])
}

/// All node descriptors.
#[must_use]
pub fn node_descriptor_span() -> Span {
    system_prefix_span(NODES)
}

/// The key of the cluster setting `name`.
#[must_use]
pub fn setting_key(name: &str) -> Key {
    system(&[SETTINGS, name.as_bytes()])
}

/// All cluster settings.
#[must_use]
pub fn setting_span() -> Span {
    system_prefix_span(SETTINGS)
}

/// The key of the cluster-wide value `name`.
#[must_use]
pub fn cluster_key(name: &str) -> Key {
    system(&[CLUSTER, name.as_bytes()])
}

/// The key of the record of `site`.
#[must_use]
pub fn site_key(site: &str) -> Key {
    system(&[SITES, site.as_bytes()])
}

/// All site records.
#[must_use]
pub fn site_span() -> Span {
    system_prefix_span(SITES)
}

/// The key of an entry in the event log. `at_nanos` is its Unix time, and `id` distinguishes events
/// with the same time.
#[must_use]
pub fn event_key(at_nanos: u64, id: u64) -> Key {
    system(&[EVENTS, &at_nanos.to_be_bytes(), &id.to_be_bytes()])
}

/// All events, oldest first.
#[must_use]
pub fn event_span() -> Span {
    system_prefix_span(EVENTS)
}

/// The key of the catalog version, which each DDL statement increments.
#[must_use]
pub fn catalog_version_key() -> Key {
    system(&[CATALOG_VERSION])
}

/// The key that maps `name` within the descriptor `parent` to an id. Parent 0 is the cluster.
#[must_use]
pub fn namespace_key(parent: u64, name: &str) -> Key {
    let mut key = namespace_prefix(parent);
    key.extend_from_slice(name.as_bytes());
    key.into()
}

/// The namespace entries within the descriptor `parent`.
#[must_use]
pub fn namespace_children_span(parent: u64) -> Span {
    prefix_span(&namespace_prefix(parent))
}

/// All namespace entries.
#[must_use]
pub fn namespace_span() -> Span {
    system_prefix_span(NAMESPACE)
}

/// Parses a namespace key into its parent id and name.
#[must_use]
pub fn parse_namespace_key(key: &[u8]) -> Option<(u64, &str)> {
    let mut rest = key.strip_prefix(&[SYSTEM_PREFIX])?.strip_prefix(NAMESPACE)?;
    let parent = encoding::decode_uvarint(&mut rest).ok()?;
    Some((parent, std::str::from_utf8(rest).ok()?))
}

/// The key of the catalog descriptor `id`.
#[must_use]
pub fn descriptor_key(id: u64) -> Key {
    system(&[DESCRIPTORS, &id.to_be_bytes()])
}

/// The id of the descriptor at `key`.
#[must_use]
pub fn parse_descriptor_key(key: &[u8]) -> Option<u64> {
    let id = key.strip_prefix(&[SYSTEM_PREFIX])?.strip_prefix(DESCRIPTORS)?;
    Some(u64::from_be_bytes(id.try_into().ok()?))
}

/// All descriptors of the catalog.
#[must_use]
pub fn descriptor_span() -> Span {
    system_prefix_span(DESCRIPTORS)
}

/// The key that marks the data of the dropped table `id` as awaiting deletion.
#[must_use]
pub fn dropped_span_key(id: u64) -> Key {
    system(&[DROPPED_SPANS, &id.to_be_bytes()])
}

/// All dropped spans that wait for deletion.
#[must_use]
pub fn dropped_span_span() -> Span {
    system_prefix_span(DROPPED_SPANS)
}

/// The key of the retained-span record `id`. Such a span keeps its zone configuration until its
/// rows are garbage-collected.
#[must_use]
pub fn retained_key(id: u64) -> Key {
    system(&[RETAINED, &id.to_be_bytes()])
}

/// All retained-span records, oldest first.
#[must_use]
pub fn retained_span() -> Span {
    system_prefix_span(RETAINED)
}

/// The key of the record of the job `id` until it finishes.
#[must_use]
pub fn active_job_key(id: i64) -> Key {
    system(&[ACTIVE_JOBS, &id.to_be_bytes()])
}

/// All jobs that have not finished, oldest first.
#[must_use]
pub fn active_job_span() -> Span {
    system_prefix_span(ACTIVE_JOBS)
}

/// The key of the record of the finished job `id`.
#[must_use]
pub fn finished_job_key(id: i64) -> Key {
    system(&[FINISHED_JOBS, &id.to_be_bytes()])
}

/// All finished jobs, oldest first.
#[must_use]
pub fn finished_job_span() -> Span {
    system_prefix_span(FINISHED_JOBS)
}

/// The key of the part `part` of the state that the job `id` keeps outside its record.
#[must_use]
pub fn job_detail_key(id: i64, part: u64) -> Key {
    system(&[JOB_DETAILS, &id.to_be_bytes(), &part.to_be_bytes()])
}

/// All state that the job `id` keeps outside its record.
#[must_use]
pub fn job_detail_span(id: i64) -> Span {
    prefix_span(&system(&[JOB_DETAILS, &id.to_be_bytes()]))
}

/// The key of the protected timestamp of the job or schedule `owner`.
#[must_use]
pub fn protection_key(owner: i64) -> Key {
    system(&[PROTECTIONS, &owner.to_be_bytes()])
}

/// All protected timestamps.
#[must_use]
pub fn protection_span() -> Span {
    system_prefix_span(PROTECTIONS)
}

/// The key of the record of the last backup that succeeded and the last that failed.
#[must_use]
pub fn backup_status_key() -> Key {
    system(&[BACKUP_STATUS])
}

/// The key of the record of the newest backup that this cluster has added to `chain`.
#[must_use]
pub fn backup_receipt_key(chain: &str) -> Key {
    system(&[BACKUP_RECEIPTS, chain.as_bytes()])
}

/// The records of all chains, oldest chain first.
#[must_use]
pub fn backup_receipt_span() -> Span {
    system_prefix_span(BACKUP_RECEIPTS)
}

/// The key of the schedule `id`.
#[must_use]
pub fn schedule_key(id: i64) -> Key {
    system(&[SCHEDULES, &id.to_be_bytes()])
}

/// The key of the id of the schedule that was created last, which serializes their creation.
#[must_use]
pub fn newest_schedule_key() -> Key {
    system(&[NEWEST_SCHEDULE])
}

/// All schedules, oldest first.
#[must_use]
pub fn schedule_span() -> Span {
    system_prefix_span(SCHEDULES)
}

/// The key of the external connection `name`.
#[must_use]
pub fn connection_key(name: &str) -> Key {
    system(&[CONNECTIONS, name.as_bytes()])
}

/// All external connections.
#[must_use]
pub fn connection_span() -> Span {
    system_prefix_span(CONNECTIONS)
}

/// The key of the zone configuration of the object `id`: a database, a table or a built-in zone.
#[must_use]
pub fn zone_config_key(id: u64) -> Key {
    system(&[ZONE_CONFIGS, &id.to_be_bytes()])
}

/// All zone configurations.
#[must_use]
pub fn zone_config_span() -> Span {
    system_prefix_span(ZONE_CONFIGS)
}

/// The object whose zone configuration is at `key`.
#[must_use]
pub fn parse_zone_config_key(key: &[u8]) -> Option<u64> {
    let id = key.strip_prefix(&[SYSTEM_PREFIX])?.strip_prefix(ZONE_CONFIGS)?;
    Some(u64::from_be_bytes(id.try_into().ok()?))
}

/// The key of the record that catalog version `version` changed the zone `id`.
#[must_use]
pub fn zone_change_key(version: u64, id: u64) -> Key {
    system(&[ZONE_CHANGES, &version.to_be_bytes(), &id.to_be_bytes()])
}

/// All zone change records, ordered by catalog version.
#[must_use]
pub fn zone_change_span() -> Span {
    system_prefix_span(ZONE_CHANGES)
}

/// The key of the start time of the last complete residency check.
#[must_use]
pub fn residency_check_key() -> Key {
    system(&[RESIDENCY_CHECK])
}

/// The key of the residency history of the zone `id`.
#[must_use]
pub fn residency_ledger_key(id: u64) -> Key {
    system(&[RESIDENCY_LEDGERS, &id.to_be_bytes()])
}

/// All residency histories.
#[must_use]
pub fn residency_ledger_span() -> Span {
    system_prefix_span(RESIDENCY_LEDGERS)
}

// Tables.

/// All rows of all tables.
#[must_use]
pub fn tables_span() -> Span {
    Span::new(Bytes::from_static(&[TABLE_PREFIX]), KEY_MAX)
}

/// The prefix of all indexes of a table.
#[must_use]
pub fn table_prefix(table: u64) -> Vec<u8> {
    // Leave room for the index and the columns of a typical key.
    let mut key = Vec::with_capacity(48);
    key.push(TABLE_PREFIX);
    encoding::encode_uvarint(&mut key, table);
    key
}

/// The prefix of the rows of one index of a table; columns follow.
#[must_use]
pub fn index_prefix(table: u64, index: u64) -> Vec<u8> {
    let mut key = table_prefix(table);
    encoding::encode_uvarint(&mut key, index);
    key
}

/// All rows of a table.
#[must_use]
pub fn table_span(table: u64) -> Span {
    prefix_span(&table_prefix(table))
}

/// All rows of one index of a table.
#[must_use]
pub fn index_span(table: u64, index: u64) -> Span {
    prefix_span(&index_prefix(table, index))
}

/// Returns the id of the table that `key` belongs to.
#[must_use]
pub fn table_of(key: &[u8]) -> Option<u64> {
    encoding::decode_uvarint(&mut key.strip_prefix(&[TABLE_PREFIX])?).ok()
}

/// Parses a row key into its table id, index id and encoded columns.
#[must_use]
pub fn parse_table_key(key: &[u8]) -> Option<(u64, u64, &[u8])> {
    let mut rest = key.strip_prefix(&[TABLE_PREFIX])?;
    let table = encoding::decode_uvarint(&mut rest).ok()?;
    let index = encoding::decode_uvarint(&mut rest).ok()?;
    Some((table, index, rest))
}

/// Returns the split key that keeps the row of `key` whole: `key` without its last byte, the column
/// family. `None` if `key` is not a row key.
#[must_use]
pub fn row_start(key: &[u8]) -> Option<&[u8]> {
    let (_, _, columns) = parse_table_key(key)?;
    let (_, row) = key.split_last()?;
    (!columns.is_empty()).then_some(row)
}

/// The keys that start with `prefix`, at most up to [`KEY_MAX`].
#[must_use]
pub fn prefix_span(prefix: &[u8]) -> Span {
    let end = encoding::prefix_end(prefix).map_or(KEY_MAX, Key::from);
    Span::new(Bytes::copy_from_slice(prefix), end)
}

fn namespace_prefix(parent: u64) -> Vec<u8> {
    let mut key = system(&[NAMESPACE]).to_vec();
    encoding::encode_uvarint(&mut key, parent);
    key
}

fn system(parts: &[&[u8]]) -> Key {
    let mut key = vec![SYSTEM_PREFIX];
    key.extend(parts.iter().copied().flatten());
    key.into()
}

fn system_prefix_span(prefix: &[u8]) -> Span {
    prefix_span(&system(&[prefix]))
}

fn join(parts: &[&[u8]]) -> Key {
    parts.concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_ranges_partition_the_key_space() {
        let mut at = KEY_MIN;
        for (_, span) in bootstrap_ranges() {
            assert_eq!(span.start, at);
            assert!(span.start < span.end);
            at = span.end;
        }
        assert_eq!(at, KEY_MAX);
    }

    #[test]
    fn the_first_meta_entry_after_a_key_covers_it() {
        let entries = bootstrap_ranges().map(|(_, span)| meta_key(&span.end));
        for key in [&[0x02][..], &[0x02, 0xff, 0x01], &[0x03], &[0x04, 0x10], &[0x05, 0xfe]] {
            let lookup = meta_lookup_span(key);
            let found = entries.iter().position(|entry| lookup.contains_key(entry)).unwrap();
            let (_, span) = &bootstrap_ranges()[found];
            assert!(span.contains_key(key), "{key:02x?} is not in {span:?}");
        }
        assert!(meta_span().contains_key(&meta_key(&KEY_MAX)));
    }

    #[test]
    fn the_membership_generation_key_is_outside_the_record_span() {
        let (records, generation) = (liveness_record_span(), membership_generation_key());
        for node in [0, 1, u32::MAX].map(NodeId) {
            assert!(records.contains_key(&liveness_key(node)));
            assert_eq!(parse_liveness_key(&liveness_key(node)), Some(node));
        }
        assert!(!records.contains_key(&generation) && liveness_span().contains_key(&generation));
        assert_eq!(parse_liveness_key(&generation), None);
    }

    #[test]
    fn namespace_keys_parse_back() {
        let key = namespace_key(1000, "naïve");
        assert_eq!(parse_namespace_key(&key), Some((1000, "naïve")));
        assert!(namespace_children_span(1000).contains_key(&key));
        assert!(!namespace_children_span(1001).contains_key(&key));
        assert!(system_span().contains_key(&key));
    }

    #[test]
    fn zone_config_keys_parse_back() {
        let key = zone_config_key(104);
        assert_eq!(parse_zone_config_key(&key), Some(104));
        assert_eq!(parse_zone_config_key(&descriptor_key(104)), None);
        assert!(zone_config_span().contains_key(&key) && system_span().contains_key(&key));
    }

    #[test]
    fn table_keys_parse_back() {
        let mut key = index_prefix(104, 1);
        key.push(0x28);
        assert_eq!(parse_table_key(&key), Some((104, 1, &[0x28][..])));
        assert!(table_span(104).contains_key(&key) && index_span(104, 1).contains_key(&key));
        assert!(!table_span(105).contains_key(&key) && !index_span(104, 2).contains_key(&key));
        assert!(tables_span().contains_key(&table_prefix(u64::MAX)));
    }

    #[test]
    fn a_row_starts_before_its_column_families() {
        let mut row = index_prefix(104, 1);
        encoding::encode_int_asc(&mut row, 7);
        let key = [&row[..], &[0]].concat();
        assert_eq!(row_start(&key), Some(&row[..]));
        assert_eq!(row_start(&index_prefix(104, 1)), None);
        assert_eq!(row_start(&catalog_version_key()), None);
    }
}
