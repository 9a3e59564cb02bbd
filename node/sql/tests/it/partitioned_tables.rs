//! Partitioned tables under concurrent sessions, and before the upgrade is finalized.

use futures::FutureExt as _;

use crate::access::{cluster, code, must};
use crate::harness::{Cluster, interleave, rows, run};

const JOBS: &str =
    "CREATE TABLE jobs (queue INT, id INT, PRIMARY KEY (queue, id)) PARTITION BY LIST (queue);
    CREATE TABLE first PARTITION OF jobs FOR VALUES IN (1);
    CREATE TABLE rest PARTITION OF jobs DEFAULT";

#[test]
fn a_partitioned_table_needs_the_newest_version() {
    let cluster = Cluster::new(1);
    let create = "CREATE TABLE p (k INT) PARTITION BY LIST (k)";
    assert_eq!(code(&mut cluster.session(0), create), "55000");
    assert_eq!(code(&mut cluster.upgraded().session(0), create), "ok");
}

#[test]
fn no_concurrent_writer_leaves_a_row_outside_the_bound_of_its_partition() {
    let inserts = ["jobs VALUES (2, 1)", "rest VALUES (2, 1)", "second VALUES (3, 1)"];
    for (seed, insert) in (0..60).zip(inserts.iter().cycle()) {
        println!("seed {seed}");
        let (cluster, mut root) = cluster();
        must(
            &mut root,
            &format!("{JOBS}; CREATE TABLE second (id INT NOT NULL, queue INT NOT NULL)"),
        );
        let insert = format!("INSERT INTO {}", insert.replace("VALUES", "(queue, id) VALUES"));
        let (mut writer, mut is_attached, mut is_written) = (cluster.session(1), false, false);
        let attach = async {
            let attached =
                run(&mut root, "ALTER TABLE jobs ATTACH PARTITION second FOR VALUES IN (2)");
            is_attached = attached.await.inspect_err(|it| assert_eq!(it.code.0, "23514")).is_ok();
        };
        let write = async {
            // Later seeds write at later steps of the ATTACH.
            for _ in 0..seed / 3 {
                rows(&mut writer, "SELECT * FROM t").await;
            }
            let written = run(&mut writer, &insert).await;
            is_written = written.inspect_err(|it| assert_eq!(it.code.0, "23514")).is_ok();
        };
        interleave(seed, vec![attach.boxed(), write.boxed()]);
        assert!(is_attached || is_written);
        let is_visible = is_written && (is_attached || !insert.contains("second"));
        let found = ["2", "3"]
            .map(|it| must(&mut root, &format!("SELECT id FROM jobs WHERE queue = {it}")));
        assert_eq!(found.concat().len(), usize::from(is_visible), "{insert}");
    }
}

#[test]
fn attach_waits_for_an_open_writer_of_the_default_partition() {
    let (cluster, mut root) = cluster();
    must(&mut root, &format!("{JOBS}; SET lock_timeout = '50ms'"));
    let mut writer = cluster.session(1);
    must(&mut writer, "BEGIN; INSERT INTO rest VALUES (2, 1)");
    let create = "CREATE TABLE second PARTITION OF jobs FOR VALUES IN (2)";
    assert_eq!(code(&mut root, create), "55P03");
    must(&mut writer, "COMMIT");
    assert_eq!(code(&mut root, create), "23514");
}

#[test]
fn a_limit_bounds_the_locks_in_all_partitions() {
    for order in ["id", "queue, id", "id + 0"] {
        let (cluster, mut root) = cluster();
        must(&mut root, &format!("{JOBS}; INSERT INTO jobs VALUES (1, 1), (1, 2), (2, 3), (3, 4)"));
        let take =
            format!("BEGIN; SELECT id FROM jobs ORDER BY {order} LIMIT 1 FOR UPDATE SKIP LOCKED");
        let mut sessions = [0, 1, 0, 1].map(|gateway| cluster.session(gateway));
        assert_eq!(sessions.each_mut().map(|it| must(it, &take)), [["1"], ["2"], ["3"], ["4"]]);
        assert_eq!(code(&mut root, "SELECT * FROM rest FOR UPDATE NOWAIT"), "55P03");
    }
}

#[test]
fn a_table_lock_covers_the_partitions() {
    let (cluster, mut root) = cluster();
    must(&mut root, &format!("{JOBS}; BEGIN; LOCK TABLE jobs IN SHARE MODE"));
    let mut other = cluster.session(1);
    must(&mut other, "BEGIN");
    assert_eq!(code(&mut other, "LOCK TABLE first IN ROW EXCLUSIVE MODE NOWAIT"), "55P03");
}
