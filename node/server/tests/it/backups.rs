//! Backups of a whole node into its external I/O directory: the admin calls, schedules and metrics.

use std::path::Path;

use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    BackupCollection, BackupRequest, BackupsRequest, JobsRequest, PruneBackupsRequest,
    RestoreRequest,
};
use crdb_server::{Dialer, Node, NodeConfig, StartMode, StoreDir};
use crdb_testkit::Timeout;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::Code;

use crate::nodes::{client, column, config, copy, with_timeout};

async fn start(dir: &Path, store: &str) -> Node {
    let (store, external_io_dir) = (dir.join(store), Some(dir.to_owned()));
    let config = NodeConfig { external_io_dir, ..config(&store, StartMode::SingleNode) };
    let node = Node::start(config, StoreDir::open(&store).unwrap()).unwrap();
    with_timeout(node.serving()).await.unwrap();
    node
}

/// Waits until a metric has a value that is not zero, and returns it.
async fn metric(node: &Node, name: &str) -> u64 {
    let scrape = async || {
        let mut socket = TcpStream::connect(node.http_address().to_string()).await.unwrap();
        socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut text = String::new();
        socket.read_to_string(&mut text).await.unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.filter(|it| *it > 0).ok_or("it is absent or zero")
    };
    Timeout::Short.poll(name).until_async(scrape).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_admin_calls_back_up_list_restore_and_prune() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), "store").await;
    let (sql, _connection) = client(&node).await;
    column(&sql, "CREATE DATABASE d; CREATE TABLE d.t (k INT); INSERT INTO d.t VALUES (7)").await;
    column(&sql, "CREATE USER ann; ALTER TABLE d.t OWNER TO ann").await;
    let dialer = Dialer::for_client(Timeout::Short.duration(), Timeout::Short.duration());
    let admin = AdminClient::new(dialer.channel(&node.rpc_address().to_string()).await.unwrap());
    let at = |uri: &str| {
        Some(BackupCollection { uris: vec![uri.to_owned()], passphrase: "hunter2".to_owned() })
    };
    let finished = async |id| {
        let result = async || {
            let listed = admin.clone().jobs(JobsRequest { job_id: Some(id) }).await.unwrap();
            let job = listed.into_inner().jobs.remove(0);
            assert_eq!(job.error, "");
            job.backup.filter(|_| job.status == "succeeded").ok_or(job.status)
        };
        Timeout::Short.poll("the job succeeds").until_async(result).await.unwrap()
    };
    let mut backups = Vec::new();
    for (job_id, incremental) in [(1001, true), (1002, true), (1003, false)] {
        let collection = at("file:///b");
        let request = BackupRequest { job_id, collection, incremental, ..Default::default() };
        for _ in 0..2 {
            admin.clone().backup(request.clone()).await.unwrap();
        }
        backups.push(finished(job_id).await);
    }
    assert_eq!(Vec::from_iter(backups.iter().map(|it| it.incremental)), [false, true, false]);
    let listing = |uri| BackupsRequest { collection: at(uri), ..BackupsRequest::default() };
    let listed = admin.clone().backups(listing("file:///b")).await;
    assert_eq!(listed.unwrap().into_inner().backups, backups);
    let times = admin.clone().backup_times(listing("file:///b")).await.unwrap().into_inner();
    assert!(
        times.restorable.iter().map(|it| it.to_nanos).eq(backups.iter().map(|it| it.end_nanos))
    );
    let refused = admin.clone().backups(listing("b")).await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);

    let request = PruneBackupsRequest { collection: at("file:///b"), keep_from_nanos: u64::MAX };
    let pruned = admin.clone().prune_backups(request).await.unwrap().into_inner();
    assert_eq!(pruned.deleted_chains, [backups[0].chain.clone()]);
    let request = RestoreRequest {
        job_id: 1004,
        collection: at("file:///b"),
        databases: vec!["d".to_owned()],
        new_database_name: "e".to_owned(),
        grants: true,
        ..RestoreRequest::default()
    };
    admin.clone().restore(request).await.unwrap();
    finished(1004).await;
    assert_eq!(column(&sql, "TABLE e.t").await, ["7"]);
    assert_eq!(column(&sql, "SELECT owner FROM [SHOW TABLES FROM e]").await, ["ann"]);

    let audited = async || {
        let events = column(&sql, "SELECT info FROM system.eventlog").await.concat();
        assert!(!events.contains("hunter2"), "{events}");
        if events.contains("RestoreRequest") { Ok(()) } else { Err(events) }
    };
    Timeout::Short.poll("the calls are audited").until_async(audited).await.unwrap();
    drop((admin, sql));
    node.stop_now().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_of_a_scheduled_backup_is_a_metric_also_after_a_restart() {
    const TIME: &str = "backup_last_success_timestamp_seconds";
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), "first").await;
    let (sql, _connection) = client(&node).await;
    let create =
        "CREATE SCHEDULE FOR BACKUP INTO $1 RECURRING $2 WITH SCHEDULE OPTIONS first_run = $3";
    sql.query_one(create, &[&"file:///b", &"0 0 29 2 *", &"now"]).await.unwrap();
    let time = metric(&node, TIME).await;
    assert_eq!(sql.query("SHOW BACKUPS IN $1", &[&"file:///b"]).await.unwrap().len(), 1);
    drop(sql);
    node.stop_now().await;
    copy(&dir.path().join("first"), &dir.path().join("second"));
    let node = start(dir.path(), "second").await;
    assert_eq!(metric(&node, TIME).await, time);
    node.stop_now().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn throttled_restores_delay_no_backup() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), "store").await;
    let (sql, _connection) = client(&node).await;
    column(&sql, "CREATE DATABASE d; CREATE TABLE d.t AS SELECT repeat('x', 100000) v").await;
    column(&sql, "BACKUP DATABASE d INTO 'file:///b'").await;
    column(&sql, "SET CLUSTER SETTING restore.max_rate = '1 B'").await;
    // The first uses up the rate of a day, and the others hold all workers of restores.
    for options in ["'a'", "'b', detached", "'c', detached"] {
        let from = "FROM LATEST IN 'file:///b'";
        column(&sql, &format!("RESTORE DATABASE d {from} WITH new_db_name = {options}")).await;
    }
    let loading = async || {
        let count = "SELECT count(*) FROM [SHOW JOBS] WHERE running_status = 'loading rows'";
        Some(column(&sql, count).await).filter(|it| *it == ["2"]).ok_or("they do not")
    };
    Timeout::Short.poll("two restores load rows").until_async(loading).await.unwrap();
    with_timeout(column(&sql, "BACKUP DATABASE d INTO 'file:///b'")).await;
    assert!(loading().await.is_ok());
    drop(sql);
    node.stop_now().await;
}
