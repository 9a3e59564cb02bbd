//! The rows that a query locks, whatever an outer query or the optimizer does with them.

use crate::harness::{Cluster, block_on, rows};

#[test]
fn a_subquery_locks_the_rows_that_the_outer_query_drops() {
    let cluster = Cluster::new(1).upgraded();
    let (mut locker, mut other) = (cluster.session(0), cluster.session(0));
    let mut run = |sql: &str| block_on(rows(&mut locker, sql));
    run("CREATE TABLE t (id int PRIMARY KEY, g int, v int, INDEX (g), INDEX (v));
         INSERT INTO t SELECT n, (n - 1) / 50, n FROM generate_series(1, 300) n;
         CREATE TABLE one (id int PRIMARY KEY); INSERT INTO one VALUES (2); ANALYZE");
    for (rest, free) in [("WHERE g = 0", "250"), ("WHERE g = 0 ORDER BY id", "250"), ("", "0")] {
        for outer in [
            "SELECT * FROM ? ORDER BY id DESC LIMIT 1",
            "SELECT * FROM ? ORDER BY id LIMIT 1",
            "SELECT min(id) FROM ?",
            "SELECT max(v) FROM ?",
            "SELECT DISTINCT id FROM ? ORDER BY id LIMIT 1",
            "SELECT * FROM (SELECT row_number() OVER (ORDER BY id) n FROM ?) w WHERE n <= 1",
            "SELECT * FROM one JOIN ? USING (id)",
            "SELECT * FROM ? JOIN one USING (id)",
            "SELECT * FROM one LEFT JOIN ? USING (id)",
            "SELECT * FROM one JOIN ? ON q.id < one.id",
            "SELECT * FROM ? JOIN one USING (id) ORDER BY id LIMIT 1",
            "SELECT * FROM ? WHERE EXISTS (SELECT FROM one WHERE one.id = q.id)",
            "UPDATE one SET id = q.v FROM ? WHERE q.id = one.id",
        ] {
            let statement = outer.replace('?', &format!("(SELECT * FROM t {rest} FOR UPDATE) q"));
            run("BEGIN");
            run(&statement);
            let unlocked = "SELECT count(*) FROM (SELECT id FROM t FOR UPDATE SKIP LOCKED) s";
            assert_eq!(block_on(rows(&mut other, unlocked)), [free], "{statement}");
            run("ROLLBACK");
        }
    }
}

#[test]
fn a_statement_locks_only_its_rows_without_the_optimizer() {
    let cluster = Cluster::new(1).upgraded();
    let (mut locker, mut other) = (cluster.session(0), cluster.session(0));
    let mut run = |sql: &str| block_on(rows(&mut locker, sql));
    run("CREATE TABLE t (id int PRIMARY KEY, v int); SET enable_optimizer = off;
         INSERT INTO t SELECT n, n FROM generate_series(1, 5) n");
    for test in [
        "id = 4",
        "v = 4",
        "id IN (SELECT 4)",
        "EXISTS (SELECT FROM t u WHERE u.id = t.v + 1) AND v > 3",
    ] {
        for statement in [
            "SELECT v + 1 FROM t WHERE ? FOR UPDATE",
            "SELECT * FROM t WHERE ? ORDER BY v LIMIT 1 FOR UPDATE",
            "SELECT * FROM (SELECT * FROM t) t WHERE ? FOR UPDATE",
            "UPDATE t SET v = 0 WHERE ?",
            "DELETE FROM t WHERE ?",
        ] {
            let statement = statement.replace('?', test);
            run("BEGIN");
            run(&statement);
            let unlocked = block_on(rows(&mut other, "SELECT id FROM t FOR UPDATE SKIP LOCKED"));
            assert_eq!(unlocked, ["1", "2", "3", "5"], "{statement}");
            run("ROLLBACK");
        }
    }
}
