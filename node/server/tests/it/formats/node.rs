//! The bytes that a running node stores for fixed statements, and sends on a peer's stream.
//!
//! One node runs for each version, in a cluster that is held at that version. A change without a
//! gate therefore shows as a difference at a released version, and one with a gate as a new form.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::hlc::{Clock, ManualClock};
use crdb_keys::{Key, NodeId, Span, StoreId, layout};
use crdb_proto::kv::NodeDescriptor;
use crdb_proto::peer::{Hello, StreamKind, StreamOffer};
use crdb_raftstore::Store;
use crdb_rocks::{RocksEngine, RocksOptions};
use crdb_server::address::Address;
use crdb_server::store_file::{StoreIdent, StoreMembership};
use crdb_server::{AllLimits, HttpAddress, Node, NodeConfig, StartMode, StoreDir};
use crdb_settings::Version;
use crdb_sql::catalog::{DatabaseAccess, DatabaseDesc, Descriptor, FIRST_USER_ID, TableDesc};
use crdb_storage::{Family, Reader as _, mvcc};
use crdb_testkit::Timeout;
use futures::future::join_all;
use prost::Message as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::rules::Form;

const MAX_OFFSET: Duration = Duration::from_millis(500);
/// The statements to run, each file with the first version that supports it.
const FILES: [(Version, &str); 4] = [
    (Version::PLACEMENT, include_str!("statements.sql")),
    (Version::INDEXES, include_str!("indexes.sql")),
    (Version::ACCESS_CONTROL, include_str!("access.sql")),
    (Version::MIGRATIONS, include_str!("migrations.sql")),
];

/// Returns the forms of the first version, and those that differ in each later one.
pub(crate) async fn forms(versions: &[Version]) -> Vec<Form> {
    let run = |version: &Version| tokio::time::timeout(Timeout::Short.duration(), run_at(*version));
    let (mut forms, mut before) = (Vec::new(), BTreeMap::new());
    for (version, found) in versions.iter().zip(join_all(versions.iter().map(run)).await) {
        for form in found.unwrap() {
            if before.insert(form.name.clone(), form.value.clone()).as_ref() != Some(&form.value) {
                let name = format!("at {version} {}", form.name);
                forms.push(Form { name, comment: version.to_string(), ..form });
            }
        }
    }
    forms
}

async fn run_at(version: Version) -> Vec<Form> {
    let dir = tempfile::tempdir().unwrap();
    let store = StoreDir::open(dir.path()).unwrap();
    let db = store.db();
    bootstrap(&store, version);
    let node = Node::start(config(dir.path()), store).unwrap();
    node.serving().await.unwrap();
    let url = node.sql_url();
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    let statements = async move {
        let files = FILES.iter().filter(|(first, _)| *first <= version);
        for statement in files.flat_map(|(_, file)| file.split_terminator(";\n")) {
            client.batch_execute(statement).await.expect(statement);
        }
        let shown = client.query_one("SHOW CLUSTER SETTING version", &[]).await.unwrap();
        assert_eq!(shown.get::<_, String>(0), version.to_string());
    };
    tokio::join!(statements, connection).1.unwrap();
    let stream = open_stream(node.rpc_address(), version).await;
    node.stop_now().await;
    [stored(&RocksEngine::open_read_only(&db).unwrap()), vec![stream]].concat()
}

/// Creates a cluster that is held at `version` by a second node, which never starts and supports no
/// later version.
fn bootstrap(store: &StoreDir, version: Version) {
    let member = Some(StoreMembership { cluster_id: "c".into(), node_id: 1, bootstrap: None });
    store.save(&StoreIdent { store_uuid: "s".into(), version, member }, || true).unwrap();
    let absent =
        NodeDescriptor { node_id: 2, newest_version: version.bits(), ..Default::default() };
    let mut data = crdb_sql::catalog::bootstrap();
    data.push((layout::range_id_counter(), "4".into()));
    data.push((layout::setting_key("version"), version.to_string().into()));
    data.push((layout::node_descriptor_key(NodeId(2)), absent.encode_to_vec().into()));
    let engine = RocksEngine::open(&store.db(), &RocksOptions::default()).unwrap();
    let clock = Clock::new(Arc::new(ManualClock::new(1)), MAX_OFFSET);
    Store::bootstrap(&engine, &clock, NodeId(1), StoreId(1), &data).unwrap();
}

fn config(store: &Path) -> NodeConfig {
    let any_port = Address { host: "127.0.0.1".to_owned(), port: 0 };
    NodeConfig {
        store: store.to_owned(),
        listen: any_port.clone(),
        advertise: None,
        sql: None,
        advertise_sql: None,
        http: HttpAddress::Exact(any_port),
        advertise_http: None,
        mode: StartMode::SingleNode,
        locality: vec![("region".to_owned(), "eu".to_owned())],
        locality_inferred: false,
        security: None,
        cache_bytes: 8 << 20,
        sql_memory_bytes: 256 << 20,
        sql_temp_bytes: 1 << 30,
        external_io_dir: None,
        open_files: 1_024,
        max_offset: MAX_OFFSET,
        redirects: crdb_server::Redirects::default(),
        audit_log: crdb_sql::AuditLog::default(),
        auto_finalize: true,
        site: None,
        expected_cluster_id: None,
        build_tag: "v0.1.0".to_owned(),
        limits: AllLimits::default(),
    }
}

/// Opens a raft stream as a peer does, and returns the bytes of the handshake response and the
/// first ping.
async fn open_stream(address: &Address, version: Version) -> Form {
    let hello = Hello {
        cluster_id: "c".into(),
        from_node: 2,
        to_node: 1,
        active_version: version.bits(),
        newest_version: version.bits(),
        ..Hello::default()
    };
    let offer = StreamOffer { hello: Some(hello), kind: StreamKind::Raft.into(), tunnel_to: 0 }
        .encode_to_vec();
    let length = u32::try_from(offer.len()).unwrap().to_be_bytes();
    let mut stream = TcpStream::connect(address.to_string()).await.unwrap();
    stream.write_all(&[&b"CRDB/1\r\n"[..], &length, &offer].concat()).await.unwrap();
    let length = stream.read_u32().await.expect("the node refuses the framing of released peers");
    let mut rest = vec![0; usize::try_from(length).unwrap() + 4];
    stream.read_exact(&mut rest).await.unwrap();
    Form::bytes("answer and ping of a stream", [&length.to_be_bytes()[..], &rest].concat())
}

/// The newest value of each key in `span`.
fn scan(engine: &RocksEngine, span: &Span) -> BTreeMap<Key, Vec<u8>> {
    let ((start, end), mut found) = (mvcc::engine_span(span), BTreeMap::new());
    let mut visit = |engine_key: &[u8], stored: &[u8]| {
        let (key, _) = mvcc::decode_version_key(engine_key)?;
        let value = mvcc::stored_value(&key, stored)?.unwrap_or_default().to_vec();
        found.entry(key).or_insert(value);
        Ok(ControlFlow::Continue(()))
    };
    engine.scan(Family::State, &start, &end, &mut visit).unwrap();
    found
}

/// Returns the forms of the stored descriptors, rows, names, zone configurations and settings.
fn stored(engine: &RocksEngine) -> Vec<Form> {
    let mut forms = Vec::new();
    let mut list = |name: &str, span: &Span| {
        for (n, (key, value)) in (1..).zip(scan(engine, span)) {
            let pair = format!("{} {}", hex::encode(key), hex::encode(value));
            forms.push(Form::new(format!("{name} {n}"), pair));
        }
    };
    list("name", &layout::namespace_span());
    list("zone", &layout::zone_config_span());
    list("setting", &layout::prefix_span(&layout::setting_key("s")));
    let descriptors =
        Span::new(layout::descriptor_key(FIRST_USER_ID), layout::descriptor_span().end);
    let mut tables = Vec::new();
    // The records of released locks are deleted.
    for bytes in scan(engine, &descriptors).values().filter(|it| !it.is_empty()) {
        let table = match Descriptor::decode(bytes).unwrap() {
            Descriptor::Table(table) => table,
            Descriptor::Sequence(sequence) => {
                list(&format!("value of {}", sequence.name), &layout::table_span(sequence.id));
                continue;
            }
            Descriptor::Role(role) => {
                tables.push(Form::bytes(format!("role {}", role.name), role.encode_descriptor()));
                continue;
            }
            Descriptor::Type(ty) => {
                tables.push(Form::bytes(format!("type {}", ty.name), ty.encode_descriptor()));
                continue;
            }
            Descriptor::Schema(schema) => {
                let name = format!("schema {}", schema.name);
                tables.push(Form::bytes(name, schema.encode_descriptor()));
                continue;
            }
            Descriptor::Database(database) if database.access != DatabaseAccess::default() => {
                let timeless =
                    DatabaseDesc { modified: 0, modified_nanos: 0, ..(*database).clone() };
                tables.push(Form::bytes(format!("database {}", database.name), timeless.encode()));
                continue;
            }
            Descriptor::Database(_) | Descriptor::Lock(_) | Descriptor::Reservation(_) => continue,
        };
        list(&format!("row of {}", table.name), &layout::table_span(table.id));
        let timeless = TableDesc { modified: 0, modified_nanos: 0, ..(*table).clone() };
        tables.push(Form::bytes(format!("descriptor of {}", table.name), timeless.encode()));
    }
    [forms, tables].concat()
}
