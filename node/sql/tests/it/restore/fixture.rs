//! Clusters, backups and restores for the tests, and the comparison of their contents.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use crdb_backup::Collection;
use crdb_keys::{Key, Span, Timestamp, layout};
use crdb_proto::kv;
use crdb_sql::{
    BackupMode, BackupScope, BackupSpec, JobInfo, Limits, RestoreOptions, RestoreSpec,
    RestoreTargets, Session, SqlError,
};
use futures::FutureExt as _;

use crate::harness::{Cluster, block_on, poll_for, row_texts, rows, run};

pub(super) const REGIONS: &[&str] = &["eu", "us"];

/// Creates a cluster with a node in each of [`REGIONS`], and with random limits for its jobs.
pub(super) fn cluster(seed: u64) -> Arc<Cluster> {
    cluster_with_parts(seed, Limits::default().catalog_part_bytes)
}

/// Like [`cluster`], with a size for the parts of plans and catalog versions.
pub(super) fn cluster_with_parts(seed: u64, catalog_part_bytes: usize) -> Arc<Cluster> {
    let cluster = Cluster::with_changed_limits(2, seed, |drawn| Limits {
        catalog_part_bytes,
        restore_task_pieces: drawn.restore_task_pieces,
        lookup_keys: drawn.lookup_keys,
        restore_tasks_per_node: drawn.restore_tasks_per_node,
        restore_piece_bytes: drawn.restore_piece_bytes,
        restore_batch_bytes: drawn.restore_batch_bytes,
        restore_notices: drawn.restore_notices,
        backup_task_bytes: drawn.backup_task_bytes,
        backfill_rows: drawn.backfill_rows,
        delete_keys: drawn.delete_keys,
        scan_rows: drawn.scan_rows,
        ..Limits::default()
    });
    cluster.set_regions(REGIONS);
    cluster
}

/// Creates a cluster, and runs a script in it.
pub(super) fn cluster_with(seed: u64, script: &str) -> Arc<Cluster> {
    let cluster = cluster(seed);
    sql(&cluster, script);
    cluster
}

pub(super) fn sql(cluster: &Cluster, script: &str) -> Vec<String> {
    block_on(rows(&mut cluster.session(1), script))
}

pub(super) fn error_of(cluster: &Cluster, statement: &str) -> SqlError {
    block_on(run(&mut cluster.session(1), statement)).unwrap_err()
}

/// Runs a statement that must succeed, and returns its notices.
pub(super) fn notices_of(cluster: &Cluster, statement: &str) -> Vec<String> {
    let result = block_on(run(&mut cluster.session(1), statement));
    let result = result.unwrap_or_else(|error| panic!("{statement}: {error:?}"));
    result.notices.into_iter().map(|it| it.message).collect()
}

/// Returns an id that no job has.
pub(super) fn job_id() -> i64 {
    static NEXT: AtomicI64 = AtomicI64::new(1 << 50);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Returns the name of a `memory://` destination that is still empty.
pub(super) fn destination() -> String {
    format!("restore{}", job_id())
}

pub(super) fn collection(name: &str) -> Collection {
    Collection::parse(&[format!("memory://{name}")], None).unwrap()
}

pub(super) fn job(cluster: &Cluster, id: i64) -> JobInfo {
    block_on(cluster.nodes[1].runtime.jobs.jobs(Some(id))).unwrap().remove(0)
}

/// Has the second node run a job to its end, after any claim has expired.
pub(super) fn finish(cluster: &Cluster, id: i64) -> JobInfo {
    finish_or_unblock(cluster, id, || ())
}

/// Like [`finish`], but calls `unblock` if the job has not ended after many polls.
pub(super) fn finish_or_unblock(cluster: &Cluster, id: i64, mut unblock: impl FnMut()) -> JobInfo {
    for _ in 0..20 {
        let mut running = cluster.nodes[1].adopt_job(id).boxed();
        if poll_for(&mut running, 5_000).is_none() {
            unblock();
            drop(block_on(running));
        }
        if job(cluster, id).is_finished {
            return job(cluster, id);
        }
        cluster.advance(Duration::from_secs(11));
        block_on(cluster.heartbeat());
    }
    panic!("the job does not finish: {:?}", job(cluster, id));
}

/// Adds a backup to the newest chain of a destination, or begins one.
pub(super) fn back_up(cluster: &Cluster, into: &str, scope: BackupScope, revision_history: bool) {
    let spec = BackupSpec {
        description: "BACKUP".to_owned(),
        scope,
        collection: collection(into),
        mode: BackupMode::IncrementalOrFull(None),
        as_of: None,
        revision_history,
        keep_protected: None,
        series: String::new(),
        take_over: false,
    };
    let id = job_id();
    block_on(cluster.nodes[1].backups.start_backup(id, "root", spec)).unwrap();
    let job = finish(cluster, id);
    assert_eq!(job.status, "succeeded", "{job:?}");
}

/// Takes a full backup of a cluster, and returns its destination.
pub(super) fn backed_up(cluster: &Cluster) -> String {
    let name = destination();
    back_up(cluster, &name, BackupScope::Cluster, false);
    name
}

pub(super) fn spec(from: &str, targets: RestoreTargets) -> RestoreSpec {
    RestoreSpec {
        description: "RESTORE".to_owned(),
        collection: collection(from),
        chain: None,
        as_of: None,
        targets,
        options: RestoreOptions { verify: true, ..RestoreOptions::default() },
    }
}

pub(super) fn database(name: &str) -> RestoreTargets {
    RestoreTargets::Databases(vec![name.to_owned()])
}

/// Parses names such as `d.t` and `d.s.*`, which are separated by spaces.
pub(super) fn tables(patterns: &str) -> RestoreTargets {
    let parts = |name: &str| name.split('.').map(str::to_owned).collect();
    let patterns = || patterns.split(' ');
    RestoreTargets::Tables {
        names: patterns().filter(|it| !it.ends_with('*')).map(parts).collect(),
        wildcards: patterns().filter_map(|it| it.strip_suffix(".*")).map(parts).collect(),
        current_database: "defaultdb".to_owned(),
        search_path: Vec::new(),
    }
}

pub(super) fn start(cluster: &Cluster, spec: RestoreSpec) -> Result<i64, SqlError> {
    let id = job_id();
    block_on(cluster.nodes[1].backups.start_restore(id, "root", spec)).map(|()| id)
}

/// Runs a restore that must succeed.
pub(super) fn restore(cluster: &Cluster, spec: RestoreSpec) {
    let job = finish(cluster, start(cluster, spec).unwrap());
    assert_eq!(job.status, "succeeded", "{job:?}");
}

async fn sorted(session: &mut Session, query: &str) -> Result<Vec<String>, SqlError> {
    let result = run(session, query).await?;
    let mut rows = row_texts(session, &result);
    rows.sort();
    Ok(rows)
}

/// Lists the definitions of a database's relations, and the rows of each through each index.
pub(super) fn dump_at(
    cluster: &Cluster,
    database: &str,
    at: Option<Timestamp>,
) -> Result<Vec<String>, SqlError> {
    let session = &mut cluster.session(1);
    block_on(async {
        run(session, &format!("SET database = {database}")).await?;
        if let Some(Timestamp { wall_nanos, logical }) = at {
            run(session, &format!("BEGIN AS OF SYSTEM TIME {wall_nanos}.{logical:010}")).await?;
        }
        let relations = "SELECT nspname || '.' || relname, relkind FROM pg_class c \
            JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ('r', 'v') \
            AND nspname NOT IN ('pg_catalog', 'information_schema', 'crdb_internal')";
        let mut lines = Vec::new();
        for relation in sorted(session, relations).await? {
            let (name, kind) = relation.split_once(' ').unwrap();
            let kind = if kind == "v" { "VIEW" } else { "TABLE" };
            lines.extend(sorted(session, &format!("SHOW CREATE {kind} {name}")).await?);
            lines.extend(sorted(session, &format!("SELECT * FROM {name}")).await?);
            let indexes = format!(
                "SELECT relname FROM pg_index JOIN pg_class c ON c.oid = indexrelid \
                 WHERE indrelid = '{name}'::regclass AND NOT indisprimary AND indisvalid AND indpred IS NULL"
            );
            for index in sorted(session, &indexes).await? {
                lines.extend(sorted(session, &format!("SELECT * FROM {name}@{index}")).await?);
            }
        }
        Ok(lines)
    })
}

pub(super) fn dump(cluster: &Cluster, database: &str) -> Vec<String> {
    dump_at(cluster, database, None).unwrap()
}

pub(crate) fn scan(cluster: &Cluster, Span { start, end }: Span) -> Vec<kv::KeyValue> {
    let scan = kv::ScanRequest { start, end, ..kv::ScanRequest::default() };
    let requests = vec![kv::Request { kind: Some(kv::request::Kind::Scan(scan)) }];
    let mut reply = cluster.local.execute(&kv::BatchRequest { header: None, requests }).unwrap();
    match reply.responses.pop().and_then(|response| response.kind) {
        Some(kv::response::Kind::Scan(scan)) => scan.rows,
        other => panic!("not a scan: {other:?}"),
    }
}

/// Lists all keys that a restore may write, except the records of jobs and the catalog's version.
pub(super) fn footprint(cluster: &Cluster) -> Vec<Key> {
    let details = Span::new(layout::job_detail_key(0, 0), layout::job_detail_key(i64::MAX, 0));
    let spans = [
        layout::descriptor_span(),
        layout::namespace_span(),
        layout::zone_config_span(),
        layout::zone_change_span(),
        layout::retained_span(),
        layout::setting_span(),
        layout::prefix_span(&layout::backup_status_key()),
        layout::tables_span(),
        details,
    ];
    spans.into_iter().flat_map(|span| scan(cluster, span)).map(|row| row.key).collect()
}
