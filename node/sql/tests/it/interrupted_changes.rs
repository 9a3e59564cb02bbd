//! Online schema changes whose statements are cancelled, or run into `lock_timeout`.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;

use crate::harness::{Cluster, block_on, poll_for, rows, run};

const TABLE: &str =
    "CREATE TABLE t (id INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v INT, INDEX i (v));
    INSERT INTO t (v) VALUES (1)";

fn cluster() -> Arc<Cluster> {
    let cluster = Cluster::new(2).upgraded();
    block_on(rows(&mut cluster.session(0), TABLE));
    cluster
}

/// Lets the background work end, and returns the state of all that the changes touch.
fn final_state(cluster: &Cluster) -> Vec<String> {
    cluster.advance(Duration::from_secs(30));
    block_on(cluster.heartbeat());
    block_on(cluster.nodes.last().unwrap().schema.maintain_catalog()).unwrap();
    let mut session = cluster.session(1);
    let queries = [
        "SELECT relname FROM pg_class WHERE relname IN ('t', 'u', 'i', 'j') ORDER BY 1",
        "SELECT datname FROM pg_database ORDER BY 1",
        "SELECT * FROM t",
        "SHOW EXTERNAL CONNECTIONS",
    ];
    let state = queries.map(|query| match block_on(run(&mut session, query)) {
        Ok(result) => format!("{:?}", result.rows),
        Err(error) => error.message.clone(),
    });
    state.into()
}

#[test]
fn a_cancelled_change_reports_57014_only_if_it_has_no_effect() {
    let before = final_state(&cluster());
    for change in [
        "TRUNCATE t RESTART IDENTITY",
        "DROP TABLE t",
        "CREATE TABLE u (k INT PRIMARY KEY)",
        "ALTER TABLE t RENAME TO u",
        "CREATE DATABASE d",
        "DROP INDEX i",
        "CREATE EXTERNAL CONNECTION c AS 'memory://c'",
    ] {
        for polls in (0..).step_by(3) {
            let cluster = cluster();
            let mut session = cluster.session(0);
            let cancel = session.cancel_flag();
            let mut running = run(&mut session, change).boxed();
            if let Some(result) = poll_for(&mut running, polls + 1) {
                result.unwrap();
                break;
            }
            cancel.cancel();
            match block_on(running).map_err(|error| error.code.0) {
                Err("57014") => assert_eq!(final_state(&cluster), before, "{change} {polls}"),
                Err("40003") | Ok(_) => {}
                Err(code) => panic!("{change} after {polls} polls: {code}"),
            }
        }
    }
}

#[test]
fn a_truncate_that_waits_for_a_transaction_is_undone() {
    for code in ["57014", "55P03"] {
        let cluster = cluster();
        let (mut reader, mut session) = (cluster.session(1), cluster.session(0));
        block_on(rows(&mut reader, "BEGIN; TABLE t"));
        if code == "55P03" {
            block_on(rows(&mut session, "SET lock_timeout = '1s'"));
        }
        let cancel = session.cancel_flag();
        let mut running = run(&mut session, "TRUNCATE t RESTART IDENTITY").boxed();
        if code == "57014" {
            assert!(poll_for(&mut running, 200).is_none());
            cancel.cancel();
        }
        assert_eq!(block_on(running).unwrap_err().code.0, code);
        block_on(rows(&mut reader, "INSERT INTO t (v) VALUES (2); COMMIT"));
        final_state(&cluster);
        assert_eq!(block_on(rows(&mut session, "TABLE t")), ["1 1", "2 2"]);
    }
}

#[test]
fn the_truncate_of_a_terminated_session_is_undone() {
    // A connection drops its statement, unless the statement sees the cancellation first.
    for is_dropped in [false, true] {
        let cluster = cluster();
        let (mut reader, mut session) = (cluster.session(1), cluster.session(0));
        block_on(rows(&mut reader, "BEGIN; TABLE t"));
        let cancel = session.cancel_flag();
        let mut running = run(&mut session, "TRUNCATE t").boxed();
        assert!(poll_for(&mut running, 200).is_none());
        block_on(rows(
            &mut cluster.session(0),
            "CANCEL SESSIONS SELECT session_id FROM [SHOW LOCAL SESSIONS] ORDER BY session_id LIMIT 1",
        ));
        assert!(cancel.is_closed());
        if !is_dropped {
            assert_eq!(block_on(&mut running).unwrap_err().code.0, "57P01");
        }
        drop(running);
        block_on(session.close());
        block_on(rows(&mut reader, "COMMIT"));
        final_state(&cluster);
        assert_eq!(block_on(rows(&mut reader, "TABLE t")), ["1 1"]);
    }
}
