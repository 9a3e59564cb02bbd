//! Running backup jobs without statements, and comparing their files with the cluster.
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

use std::sync::Arc;

use bytes::Bytes;
use crdb_backup::{Chain, Collection, MemoryDestination, Repository};
use crdb_keys::{Key, Span, Timestamp, layout};
use crdb_proto::kv::{self, request, response};
use crdb_sql::catalog::Descriptor;
use crdb_sql::{BackupMode, BackupScope, BackupSpec, JobInfo, Limits, SqlError};

use crate::harness::{Cluster, DESTINATIONS, block_on, put, rows};

/// A table of several ranges, whose export takes many tasks in a [`small_tasks`] cluster.
pub(super) const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v STRING);\
    INSERT INTO t SELECT i, repeat('x', 50) FROM generate_series(1, 200) i;\
    ALTER TABLE t SPLIT AT VALUES (50), (100), (150)";

/// Creates two gateways whose export tasks end after a few rows.
pub(super) fn small_tasks() -> Arc<Cluster> {
    let limits = Limits { backup_task_bytes: 500, ..Limits::default() };
    Cluster::with(2, (limits, crdb_kv::Limits::default()), Cluster::yielding).upgraded()
}

pub(super) fn sql(cluster: &Cluster, script: &str) -> Vec<String> {
    block_on(rows(&mut cluster.session(0), script))
}

pub(super) fn destination(name: &str) -> MemoryDestination {
    DESTINATIONS.with(|it| it.memory(name)).unwrap()
}

/// Returns a backup of the cluster to `memory://b`.
pub(super) fn spec(mode: BackupMode) -> BackupSpec {
    BackupSpec {
        description: "test".to_owned(),
        scope: BackupScope::Cluster,
        collection: Collection::parse(&["memory://b"], None).unwrap(),
        mode,
        as_of: None,
        revision_history: false,
        keep_protected: None,
        series: String::new(),
        take_over: false,
    }
}

pub(super) fn start(cluster: &Cluster, spec: &BackupSpec) -> Result<i64, SqlError> {
    let id = 1 + i64::try_from(block_on(cluster.nodes[0].runtime.jobs.jobs(None))?.len()).unwrap();
    block_on(cluster.nodes[0].backups.start_backup(id, "root", spec.clone())).map(|()| id)
}

pub(super) fn job(cluster: &Cluster, id: i64) -> JobInfo {
    block_on(cluster.nodes[0].runtime.jobs.jobs(Some(id))).unwrap().remove(0)
}

/// Runs a job to its end on the first gateway.
pub(super) fn finish(cluster: &Cluster, id: i64) -> JobInfo {
    block_on(cluster.nodes[0].adopt_job(id)).unwrap();
    job(cluster, id)
}

/// Takes a backup that must succeed.
pub(super) fn back_up(cluster: &Cluster, spec: &BackupSpec) -> crdb_proto::admin::BackupInfo {
    let job = finish(cluster, start(cluster, spec).unwrap());
    assert_eq!((job.status, job.error.as_str()), ("succeeded", ""));
    job.backup.unwrap()
}

pub(super) fn latest(spec: &BackupSpec) -> (Repository, Chain) {
    let repository = block_on(DESTINATIONS.with(Clone::clone).open(&spec.collection)).unwrap();
    let chain = block_on(repository.latest()).unwrap().unwrap();
    (repository, chain)
}

pub(super) fn execute(
    cluster: &Cluster,
    at: Option<Timestamp>,
    kind: request::Kind,
) -> response::Kind {
    let header = kv::BatchHeader { read_timestamp: at.map(Into::into), ..Default::default() };
    let batch =
        kv::BatchRequest { header: Some(header), requests: vec![kv::Request { kind: Some(kind) }] };
    cluster.local.execute(&batch).unwrap().responses.remove(0).kind.unwrap()
}

/// Reads a span from the cluster, at a time or at the present.
pub(super) fn stored(cluster: &Cluster, span: Span, at: Option<Timestamp>) -> Vec<(Key, Bytes)> {
    let scan = kv::ScanRequest { start: span.start, end: span.end, ..Default::default() };
    match execute(cluster, at, request::Kind::Scan(scan)) {
        response::Kind::Scan(scan) => scan.rows.into_iter().map(|it| (it.key, it.value)).collect(),
        other => panic!("not a scan: {other:?}"),
    }
}

/// Reads a span from a chain.
pub(super) fn backed_up(
    (repository, chain): &(Repository, Chain),
    span: &Span,
    at: Timestamp,
) -> Vec<(Key, Bytes)> {
    let (mut reader, mut found) = (repository.rows(chain.read_plan(span, at).unwrap()), Vec::new());
    while let Some(rows) = block_on(reader.next_batch()).unwrap() {
        found.extend(rows.into_iter().map(|row| (row.key, row.value)));
    }
    found
}

/// Checks that the newest chain has the rows of its tables at `at`, and returns their names.
pub(super) fn check(cluster: &Cluster, spec: &BackupSpec, at: Option<Timestamp>) -> Vec<String> {
    let backup = latest(spec);
    let at = at.unwrap_or(backup.1.last().end);
    let mut names = Vec::new();
    for (key, value) in block_on(backup.0.catalog_at(&backup.1, at)).unwrap() {
        if layout::parse_descriptor_key(&key).is_some()
            && let Descriptor::Table(table) = Descriptor::decode(&value).unwrap()
        {
            let first = layout::index_prefix(table.id, table.primary.id);
            let span = Span::new(first, layout::table_span(table.id).end);
            let expected = stored(cluster, span.clone(), Some(at));
            assert_eq!(backed_up(&backup, &span, at), expected, "{} at {at}", table.name);
            names.push(table.name.clone());
        }
    }
    names
}

/// Raises the GC threshold of the first range of tables to the present.
pub(super) fn collect(cluster: &Cluster) -> Timestamp {
    // A command that removes nothing leaves the threshold as it is.
    for _ in 0..2 {
        put(&cluster.local, layout::table_prefix(0).into(), Bytes::new());
    }
    let now = cluster.local.clock().now();
    cluster.advance(std::time::Duration::from_secs(40));
    block_on(cluster.heartbeat());
    let Span { start, end } = layout::tables_span();
    let gc = kv::GcRequest { start, end, threshold: Some(now.into()), ..Default::default() };
    execute(cluster, None, request::Kind::Gc(gc));
    now
}

/// Returns the id of a table or sequence of the default database.
pub(super) fn id_of(cluster: &Cluster, name: &str) -> u64 {
    sql(cluster, &format!("SELECT '{name}'::regclass::oid")).remove(0).parse().unwrap()
}

/// Damages a file without changing its size.
pub(crate) fn flip_bit(files: &MemoryDestination, path: &str) {
    let mut bytes = files.read(path).unwrap().to_vec();
    *bytes.get_mut(5).unwrap() ^= 1;
    files.write(path, bytes);
}
