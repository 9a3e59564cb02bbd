//! The bytes that hand-written encodings give for fixed values.
//!
//! A sample is never edited once it is released. A new encoding gets a new sample, with its gate in
//! [`Form::comment`]. Matches here are exhaustive, so that a new variant has to be listed.

use std::collections::BTreeMap;
use std::fs;

use crdb_concurrency::TimestampCache;
use crdb_keys::layout::{self, RangeLocal};
use crdb_keys::{NodeId, RangeId, Span, Timestamp};
use crdb_liveness::{LivenessRecord, Membership};
use crdb_rocks::{RocksEngine, RocksOptions};
use crdb_server::store_file::{Bootstrap, StoreDir, StoreIdent, StoreMembership};
use crdb_settings::Version;
use crdb_sql::catalog::collation::Locale;
use crdb_sql::catalog::encoding::{encode_datum, encode_key_datum, is_key_type};
use crdb_sql::catalog::regions::{Region, RegionState, Regions, SuperRegion};
use crdb_sql::catalog::{DatabaseDesc, DescState};
use crdb_sql::{Datum, FormatSettings, Record, Semantics, SqlType};
use crdb_storage::{Family, Op, WriteBatch, lock, mvcc};

use super::rules::Form;

const TIME: Timestamp = Timestamp::new(0x0102_0304_0506_0708, 9);

/// The options that decide whether RocksDB's files can be read, and their keys found.
const FILE_OPTIONS: &[&str] = &[
    "blob_compression_type",
    "bottommost_compression",
    "checksum",
    "comparator",
    "compression",
    "compression_per_level",
    "data_block_index_type",
    "enable_blob_files",
    "filter_policy",
    "format_version",
    "index_type",
    "merge_operator",
    "prefix_extractor",
    "table_factory",
    "wal_compression",
    "whole_key_filtering",
];

pub(crate) fn forms() -> Vec<Form> {
    [
        keys(),
        local_keys(),
        engine(),
        records(),
        regions(),
        locale(),
        values(),
        settings(),
        store_file(),
        rocksdb(),
    ]
    .concat()
}

fn keys() -> Vec<Form> {
    let (node, id) = (NodeId(0x0102), 0x0304);
    let keys = [
        ("meta", layout::meta_key(b"end")),
        ("liveness", layout::liveness_key(node)),
        ("membership generation", layout::membership_generation_key()),
        ("node id counter", layout::node_id_counter()),
        ("range id counter", layout::range_id_counter()),
        ("node descriptor", layout::node_descriptor_key(node)),
        ("setting", layout::setting_key("a.b")),
        ("cluster", layout::cluster_key("a/b")),
        ("event", layout::event_key(7, id)),
        ("catalog version", layout::catalog_version_key()),
        ("namespace", layout::namespace_key(id, "t")),
        ("descriptor", layout::descriptor_key(id)),
        ("dropped span", layout::dropped_span_key(id)),
        ("zone", layout::zone_config_key(id)),
        ("zone change", layout::zone_change_key(7, id)),
        ("residency check", layout::residency_check_key()),
        ("residency ledger", layout::residency_ledger_key(id)),
        ("index", layout::index_prefix(id, 7).into()),
        ("store wall stamp", layout::store_wall_stamp_key()),
        ("version", mvcc::version_key(b"a\0b", TIME)),
        ("intent", lock::intent_key(b"a\0b")),
        ("transaction record", lock::record_key(b"a\0b", b"id")),
    ];
    keys.map(|(name, key)| Form::bytes(format!("key {name}"), key)).into()
}

fn local_keys() -> Vec<Form> {
    use RangeLocal::{
        AppliedState, Applying, CatalogFence, Descriptor, HardState, RaftLog, Replica, Tombstone,
        TruncatedState,
    };
    let all = [
        RaftLog(7),
        HardState,
        TruncatedState,
        AppliedState,
        Descriptor,
        Replica,
        Tombstone,
        Applying,
        CatalogFence,
    ];
    let form = |what| {
        let name = match what {
            RaftLog(_) => "key raft log",
            HardState => "key hard state",
            TruncatedState => "key truncated state",
            AppliedState => "key applied state",
            Descriptor => "key range descriptor",
            Replica => "key replica",
            Tombstone => "key tombstone",
            Applying => "key applying",
            CatalogFence => "key catalog fence",
        };
        let comment = if what == CatalogFence { "Version::V0_2" } else { "" }.to_owned();
        Form { comment, ..Form::bytes(name, layout::range_local_key(RangeId(0x0102), what)) }
    };
    all.map(form).into()
}

/// Write batches, which raft commands carry, and the values of versions in them.
fn engine() -> Vec<Form> {
    let mut batch = WriteBatch::new();
    mvcc::put(&mut batch, b"k", TIME, Some(&[7; 130]));
    batch.delete(Family::Lock, &b"k"[..]);
    batch.delete_range(Family::Raft, &b"a"[..], &b"z"[..]);
    mvcc::put(&mut batch, b"k", TIME, None);
    let (Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. }) =
        batch.ops().first().unwrap();
    let family = |it: Family| Form::new(format!("family {}", it.name()), it.code().to_string());
    [&[Form::bytes("write batch", batch.encode())][..], &Family::ALL.map(family)].concat()
}

fn records() -> Vec<Form> {
    let liveness = |membership| {
        let name = match membership {
            Membership::Active => "liveness of an active node",
            Membership::Decommissioning => "liveness of a decommissioning node",
            Membership::Decommissioned => "liveness of a decommissioned node",
        };
        let record =
            LivenessRecord { node: NodeId(3), expiration: TIME, membership, ..Default::default() };
        Form::bytes(name, record.encode())
    };
    let database = |state| {
        let name = match state {
            DescState::Public => "public database",
            DescState::Offline => "offline database",
            DescState::Dropping => "dropping database",
            DescState::Creating => unreachable!("only tables have this state"),
        };
        let (id, defaults) = (104, BTreeMap::new());
        let database = DatabaseDesc {
            regions: None,
            locale: Default::default(),
            id,
            name: "d".into(),
            defaults,
            comments: Default::default(),
            extensions: None,
            access: Default::default(),
            initial_schema: Default::default(),
            state,
            modified: 2,
            modified_nanos: 3,
        };
        Form::bytes(name, database.encode())
    };
    // A lease transfer carries the hashes of the keys that were read, so the hash function is a
    // format.
    let mut reads = TimestampCache::new(&crdb_concurrency::Limits::default());
    reads.add(&Span::point(&b"a key of 17 bytes"[..]), TIME, None);
    let summary = prost::Message::encode_to_vec(&reads.summary(1, 1 << 10));
    let memberships = [Membership::Active, Membership::Decommissioning, Membership::Decommissioned];
    let states = [DescState::Public, DescState::Offline, DescState::Dropping];
    [&memberships.map(liveness)[..], &states.map(database), &[Form::bytes("read summary", summary)]]
        .concat()
}

/// The values and keys of the types and timestamps of 0.2, and the keys of arrays and `jsonb`.
fn values() -> Vec<Form> {
    let samples = [
        (SqlType::TimeTz, "12:34:56.789-02:30"),
        (SqlType::Inet, "10.1.2.3/8"),
        (SqlType::Cidr, "2001:db8::/32"),
        (SqlType::MacAddr, "08:00:2b:01:02:03"),
        (SqlType::Varbit, "101100111"),
        (SqlType::Json, r#"{"z": 1, "a" : 2}"#),
        (SqlType::Jsonb, r#"{"zz": [1.50, "x", true], "aaa": null}"#),
        (SqlType::Array(&SqlType::Text), r#"{a,NULL,""}"#),
        (SqlType::Array(&SqlType::Int4), "[0:1][1:2]={{1,2},{3,NULL}}"),
    ];
    let settings = FormatSettings::default();
    let mut forms = Vec::new();
    for (ty, text) in samples {
        let value = Datum::decode_text(ty, text, &settings.under(Semantics::Postgres)).unwrap();
        forms.push(Form::bytes(format!("value of {}", ty.pg_name()), encode_datum(&value)));
        if is_key_type(ty) {
            let mut key = Vec::new();
            encode_key_datum(&mut key, &value, false);
            forms.push(Form::bytes(format!("key of {}", ty.pg_name()), key));
        }
    }
    for ty in [SqlType::Timestamp, SqlType::TimestampTz] {
        let value = Datum::decode_text(ty, "294276-12-31 23:59:59.999999", &settings).unwrap();
        forms.push(Form::bytes(format!("value of a wide {}", ty.pg_name()), encode_datum(&value)));
        for (order, descending) in [("ascending", false), ("descending", true)] {
            let mut key = Vec::new();
            encode_key_datum(&mut key, &value, descending);
            forms.push(Form::bytes(format!("{order} key of a wide {}", ty.pg_name()), key));
        }
    }
    let values = vec![Datum::Int(1), Datum::Null, Datum::text("a")];
    let row = Record { composite: 20_000, fields: Default::default(), values };
    forms.push(Form::bytes("value of a composite type", encode_datum(&row.into())));
    forms.into_iter().map(|it| Form { comment: "Version::V0_2".to_owned(), ..it }).collect()
}

/// The regions of a database, and the liveness record that lets a region serve in isolation.
fn regions() -> Vec<Form> {
    let states = [RegionState::Public, RegionState::Adding, RegionState::Dropping];
    let all = ["ap", "eu", "us"].into_iter().zip(states);
    let regions = Regions {
        all: all.map(|(name, state)| Region { name: name.into(), state: state.into() }).collect(),
        primary: "ap".into(),
        secondary: Some("eu".into()),
        survives_region: true,
        is_restricted: true,
        super_regions: vec![SuperRegion { name: "s".into(), regions: vec!["us".into()] }],
    };
    let isolation = std::time::Duration::from_secs(60);
    let record = LivenessRecord { node: NodeId(3), isolation, ..Default::default() };
    let forms = [
        Form::bytes("regions of a database", prost::Message::encode_to_vec(&regions)),
        Form::bytes("liveness of a node that may be isolated", record.encode()),
    ];
    forms.map(|it| Form { comment: "Version::V0_2".to_owned(), ..it }).into()
}

/// The locale of a database.
fn locale() -> Vec<Form> {
    let locale = Locale { collate: Some("C".into()), ctype: Some("C.utf8".into()) };
    let form = Form::bytes("locale of a database", prost::Message::encode_to_vec(&locale));
    vec![Form { comment: "Version::V0_2".to_owned(), ..form }]
}

/// A setting is stored under its name, as text of its kind.
fn settings() -> Vec<Form> {
    let form = |setting: &crdb_settings::Definition| Form {
        exempt: Some("old nodes ignore unknown settings"),
        ..Form::new(format!("setting {}", setting.name), setting.kind.letter())
    };
    crdb_settings::all().iter().map(form).collect()
}

fn store_file() -> Vec<Form> {
    let dir = tempfile::tempdir().unwrap();
    let bootstrap = Some(Bootstrap { reserved: vec!["a:1".into()] });
    let member = Some(StoreMembership { cluster_id: "c".into(), node_id: 3, bootstrap });
    let ident = StoreIdent { store_uuid: "s".into(), version: Version::PLACEMENT, member };
    StoreDir::open(dir.path()).unwrap().save(&ident, || true).unwrap();
    let text = fs::read_to_string(dir.path().join("STORE")).unwrap();
    let mut json: serde_json::Value = serde_json::from_str(&text).unwrap();
    json.sort_all_objects();
    vec![Form::new("STORE file", json.to_string())]
}

/// The options in force, from the file in which RocksDB records them. That includes its defaults,
/// which an update of the library may change.
fn rocksdb() -> Vec<Form> {
    let dir = tempfile::tempdir().unwrap();
    drop(RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap());
    let files = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap());
    let options = files.filter(|file| file.file_name().to_string_lossy().starts_with("OPTIONS-"));
    let text = fs::read_to_string(options.map(|file| file.path()).max().unwrap()).unwrap();
    let (mut forms, mut section) = (Vec::new(), "");
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            section = line.split('"').nth(1).unwrap_or("db");
        } else if let Some((name, value)) = line.split_once('=')
            && FILE_OPTIONS.contains(&name)
            && section != "default"
        {
            forms.push(Form::new(format!("rocksdb {section} {name}"), value));
        }
    }
    forms
}
