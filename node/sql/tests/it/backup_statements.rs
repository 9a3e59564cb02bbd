//! The statements on backups and external connections: their results, parameters and secrets.

use crdb_sql::Session;
use futures::FutureExt as _;

use crate::harness::{Cluster, DESTINATIONS, block_on, poll_for, row_texts, rows, run, run_params};

const SHOP: &str = "CREATE DATABASE shop; CREATE TABLE shop.t (k INT PRIMARY KEY, v TEXT);
    INSERT INTO shop.t VALUES (1, 'a'), (2, 'b')";

async fn code(session: &mut Session, sql: &str) -> &'static str {
    run(session, sql).await.map_or_else(|error| error.code.0, |_| "ok")
}

#[test]
fn a_backup_is_listed_with_its_tables_and_files() {
    let cluster = Cluster::with_random_limits(2, crdb_testkit::seed()).upgraded();
    let session = &mut cluster.session(0);
    block_on(async {
        rows(session, SHOP).await;
        rows(session, "CREATE EXTERNAL CONNECTION c AS 'memory://listed'").await;
        let full = rows(session, "BACKUP DATABASE shop INTO 'external://c/a'").await;
        assert!(full[0].contains(" succeeded 1 2 NULL "), "{full:?}");
        rows(session, "INSERT INTO shop.t VALUES (3, 'c')").await;
        let sql = "BACKUP DATABASE shop INTO $1 IN $2";
        run_params(session, sql, &[Some("LATEST"), Some("memory://listed/a")]).await.unwrap();
        let chains = run_params(session, "SHOW BACKUPS IN $1", &[Some("external://c/a")]).await;
        let [chain] = &row_texts(session, &chains.unwrap())[..] else { panic!("one chain") };
        let sql = "SELECT database_name, parent_schema_name, object_name, backup_type, rows
            FROM [SHOW BACKUP FROM $1 IN $2 WITH check_files] WHERE object_type = $3";
        let params = [Some(chain.as_str()), Some("external://c/a"), Some("table")];
        let tables = run_params(session, sql, &params).await.unwrap();
        let expected = ["shop public t full 2", "shop public t incremental 1"];
        assert_eq!(row_texts(session, &tables), expected);
        let sql = "SELECT sum(rows) FROM [SHOW BACKUP FILES FROM LATEST IN 'external://c/a']";
        assert_eq!(rows(session, sql).await, ["3"]);
    });
}

#[test]
fn tables_that_share_a_file_show_their_own_rows() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    block_on(async {
        rows(session, SHOP).await;
        rows(session, "CREATE TABLE shop.u (k INT UNIQUE); INSERT INTO shop.u VALUES (1)").await;
        rows(session, "BACKUP INTO 'memory://shared'").await;
        let sql = "SELECT object_name, rows FROM [SHOW BACKUP LATEST IN 'memory://shared']
            WHERE size_bytes > 0";
        assert_eq!(rows(session, sql).await, ["t 2", "u 1"]);
    });
}

#[test]
fn damage_is_marked_and_its_error_names_a_restorable_time() {
    for suffix in ["000001.manifest", ".data"] {
        let cluster = Cluster::new(1).upgraded();
        let (session, name) = (&mut cluster.session(0), format!("m{}", suffix.len()));
        let (uri, files) = (format!("'memory://{name}'"), DESTINATIONS.with(|it| it.memory(&name)));
        let files = files.unwrap();
        block_on(async {
            rows(session, &format!("{SHOP}; BACKUP INTO {uri}; DELETE FROM shop.t")).await;
            rows(session, &format!("BACKUP INTO LATEST IN {uri}")).await;
            files.write(files.files().iter().rfind(|it| it.ends_with(suffix)).unwrap(), "cut");
            let marked =
                format!("SELECT DISTINCT problem IS NULL FROM [SHOW BACKUP LATEST IN {uri}]");
            assert_eq!(rows(session, &marked).await.len(), 2);
            let times = format!("SELECT restorable FROM [SHOW BACKUP TIMES IN {uri}]");
            assert_eq!(rows(session, &times).await, ["t", "f"]);
            rows(session, &format!("BACKUP DATABASE defaultdb INTO {uri}")).await;
            let restore = |as_of: &str| {
                format!(
                    "RESTORE DATABASE shop FROM LATEST IN {uri} {as_of} WITH new_db_name = 'old'"
                )
            };
            let error = run(session, &restore("")).await.unwrap_err();
            let hint = error.fields().hint.unwrap().to_string();
            let time = hint.strip_prefix("The newest restorable time is ").unwrap();
            let time = time.split(',').next().unwrap();
            rows(session, &restore(&format!("AS OF SYSTEM TIME '{time}'"))).await;
            assert_eq!(rows(session, "TABLE old.t").await, ["1 a", "2 b"]);
        });
    }
}

#[test]
fn latest_passes_over_a_newer_chain_of_other_objects() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    block_on(async {
        rows(session, SHOP).await;
        rows(session, "BACKUP DATABASE shop INTO 'memory://mixed'; DROP TABLE shop.t").await;
        rows(session, "BACKUP DATABASE defaultdb INTO 'memory://mixed'").await;
        let restored = run(session, "RESTORE TABLE shop.t FROM LATEST IN 'memory://mixed'").await;
        assert!(format!("{:?}", restored.unwrap().notices).contains("lacks the objects"));
        assert_eq!(rows(session, "TABLE shop.t").await, ["1 a", "2 b"]);

        let script =
            "CREATE TABLE shop.u (k INT); BACKUP DATABASE shop INTO LATEST IN 'memory://mixed';
            BACKUP TABLE shop.u INTO 'memory://mixed';
            RESTORE TABLE shop.* FROM LATEST IN 'memory://mixed' WITH into_db = 'defaultdb';
            SELECT table_name FROM [SHOW TABLES]";
        assert_eq!(rows(session, script).await, ["t", "u"]);
    });
}

#[test]
fn a_deleted_row_comes_back_under_another_name() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    block_on(async {
        rows(session, SHOP).await;
        rows(session, "BACKUP INTO 'memory://undo' WITH revision_history").await;
        let time = rows(session, "SELECT cluster_logical_timestamp()").await.concat();
        rows(session, "DELETE FROM shop.t").await;
        rows(session, "BACKUP INTO LATEST IN 'memory://undo' WITH revision_history").await;
        let sql =
            "RESTORE DATABASE shop FROM LATEST IN $1 AS OF SYSTEM TIME $2 WITH new_db_name = $3";
        run_params(session, sql, &[Some("memory://undo"), Some(&time), Some("old")]).await.unwrap();
        assert_eq!(rows(session, "TABLE old.t").await, ["1 a", "2 b"]);
    });
}

#[test]
fn wrong_statements_are_refused() {
    let (old, cluster) = (Cluster::new(1), Cluster::new(1).upgraded());
    let session = &mut cluster.session(0);
    block_on(async {
        rows(session, SHOP).await;
        for (sql, expected) in [
            ("BACKUP DATABASE absent INTO 'memory://wrong'", "3D000"),
            ("BACKUP TABLE shop.absent INTO 'memory://wrong'", "42P01"),
            ("BACKUP TABLE defaultdb.* INTO 'memory://wrong'", "42P01"),
            ("BACKUP TABLE shop.*, shop.public.t INTO 'memory://wrong'", "ok"),
            ("BACKUP INTO 'memory://wrong' WITH kms = 'k'", "0A000"),
            ("BACKUP INTO 'wrong'", "22023"),
            ("BACKUP INTO 'external://c'", "42704"),
            ("CREATE EXTERNAL CONNECTION 'a/b' AS 'memory://wrong'", "42602"),
            ("CREATE EXTERNAL CONNECTION c AS 'wrong'", "22023"),
            ("CREATE EXTERNAL CONNECTION c AS 'memory://wrong'", "ok"),
            ("CREATE EXTERNAL CONNECTION c AS 'memory://wrong'", "42710"),
            ("CREATE EXTERNAL CONNECTION IF NOT EXISTS c AS 'memory://wrong'", "ok"),
            ("BACKUP INTO 'external://c/../other'", "22023"),
            ("DROP EXTERNAL CONNECTION c", "ok"),
            ("SHOW EXTERNAL CONNECTION c", "42704"),
            ("DROP EXTERNAL CONNECTION IF EXISTS c", "ok"),
            ("BEGIN", "ok"),
            ("BACKUP INTO 'memory://wrong' WITH detached", "25001"),
            ("ROLLBACK", "ok"),
            ("SET default_transaction_read_only = on", "ok"),
            ("RESTORE FROM LATEST IN 'memory://wrong'", "25006"),
        ] {
            assert_eq!(code(session, sql).await, expected, "{sql}");
        }
        let null = run_params(session, "BACKUP INTO $1", &[None]).await;
        assert_eq!(null.unwrap_err().code.0, "22004");
        for sql in [
            "BACKUP INTO 'memory://wrong'",
            "CREATE EXTERNAL CONNECTION c AS 'memory://wrong'",
            "CREATE SCHEDULE FOR BACKUP INTO 'memory://wrong' RECURRING '@daily'",
        ] {
            assert_eq!(code(&mut old.session(0), sql).await, "55000", "{sql}");
        }
    });
}

#[test]
fn canceling_the_statement_cancels_its_job() {
    let cluster = Cluster::new(1).upgraded();
    let (session, other) = (&mut cluster.session(0), &mut cluster.session(0));
    block_on(rows(session, SHOP));
    let status = "SELECT status FROM [SHOW JOBS] WHERE job_type = 'BACKUP'";
    let mut backup = run(session, "BACKUP INTO 'memory://canceled'").boxed();
    while block_on(rows(other, status)).is_empty() {
        assert!(poll_for(&mut backup, 1).is_none());
    }
    let cancel = "CANCEL QUERIES SELECT query_id FROM [SHOW QUERIES] WHERE query LIKE 'BACKUP%'";
    block_on(rows(other, cancel));
    block_on(async {
        assert_eq!(backup.await.unwrap_err().code.0, "57014");
        for id in cluster.nodes[0].runtime.jobs.adoptable_jobs().await.unwrap() {
            cluster.nodes[0].adopt_job(id).await.unwrap();
        }
        assert_eq!(rows(other, status).await, ["canceled"]);
        assert!(rows(other, "SHOW BACKUPS IN 'memory://canceled'").await.is_empty());
    });
}

#[test]
fn no_list_shows_a_secret() {
    // Nothing connects to it.
    const URI: &str = "'s3://b/p?AWS_ACCESS_KEY_ID=id&AWS_SECRET_ACCESS_KEY=hunter2\
        &AWS_ENDPOINT=http://127.0.0.1:1'";
    const TARGET: &str = "'memory://secret' WITH encryption_passphrase = 'hunter2'";
    let cluster = Cluster::new(1).upgraded();
    let (session, other) = (&mut cluster.session(0), &mut cluster.session(0));
    let mut shown = Vec::new();
    for sql in [
        format!("CREATE EXTERNAL CONNECTION c AS {URI}"),
        format!("ALTER EXTERNAL CONNECTION c AS {URI}"),
        format!("EXPLAIN CREATE SCHEDULE FOR BACKUP INTO {URI} RECURRING '@daily'"),
        format!("EXPLAIN ALTER BACKUP SCHEDULE 1 SET INTO {URI}"),
        format!("DROP BACKUP IF EXISTS '2000-01-01-000000.000000000-1' IN {TARGET}"),
        format!("SHOW BACKUP TIMES IN {TARGET}"),
        format!("CREATE SCHEDULE FOR BACKUP INTO {TARGET} RECURRING '@daily'"),
        format!("BACKUP INTO {TARGET}"),
        format!("SELECT * FROM [SHOW BACKUP LATEST IN {TARGET}] WHERE rows = 1"),
        format!("PREPARE p AS SELECT * FROM [SHOW BACKUPS IN {URI}]"),
        format!("EXPLAIN SELECT * FROM [SHOW BACKUPS IN {URI}]"),
        format!("EXPLAIN BACKUP INTO {URI}"),
    ] {
        let mut statement = run(session, &sql).boxed();
        let mut listed = false;
        let result = loop {
            match poll_for(&mut statement, 1) {
                Some(result) => break result,
                None if listed => {}
                None => {
                    shown.extend(block_on(rows(other, "SHOW STATEMENTS")));
                    listed = true;
                }
            }
        };
        shown.push(format!("{:?}", result.unwrap_or_else(|it| panic!("{sql}: {it:?}")).rows));
        shown.extend(block_on(rows(other, "SHOW SESSIONS")));
        shown.extend(block_on(rows(other, "TABLE pg_stat_activity")));
    }
    block_on(async {
        for sql in [
            "BACKUP INTO 's3://id:hunter2@b'",
            "BACKUP INTO 's3://b?hunter2'",
            "BACKUP INTO 'external://c?KEY=hunter2'",
            "BACKUP INTO 's3://b?KEY=hunter2' IN 'memory://secret'",
            "CREATE EXTERNAL CONNECTION 's3://b?KEY=hunter2' AS 'c'",
            "SHOW EXTERNAL CONNECTION 's3://b?KEY=hunter2'",
            "SHOW BACKUP LATEST IN 'memory://secret' WITH encryption_passphrase = 'hunter22'",
        ] {
            shown.push(format!("{:?}", run(session, sql).await.unwrap_err()));
        }
        for list in ["SHOW JOBS", "SHOW SCHEDULES", "SHOW EXTERNAL CONNECTIONS"] {
            shown.extend(rows(session, list).await);
        }
        shown.extend(rows(session, "TABLE pg_prepared_statements").await);
        shown.extend(rows(session, "TABLE system.eventlog").await);
    });
    let shown = shown.join("\n");
    assert!(shown.contains("s3://b/p?redacted") && !shown.contains("hunter2"), "{shown}");
}

#[test]
fn a_default_on_a_temporary_sequence_is_left_out() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    block_on(async {
        for sql in [
            SHOP,
            "USE shop",
            "CREATE TEMP SEQUENCE s",
            "CREATE TABLE u (k INT, n INT DEFAULT nextval('s'))",
            "INSERT INTO u VALUES (1)",
            "BACKUP DATABASE shop INTO 'memory://temp'",
            "RESTORE DATABASE shop FROM LATEST IN 'memory://temp' WITH new_db_name = 'old'",
            "INSERT INTO old.u VALUES (2)",
        ] {
            rows(session, sql).await;
        }
        assert_eq!(rows(session, "SELECT * FROM old.u ORDER BY k").await, ["1 1", "2 NULL"]);
    });
}
