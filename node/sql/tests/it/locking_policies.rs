//! Locking reads that filter their rows: by a policy, a view or an outer row.

use futures::FutureExt as _;

use crate::access::{cluster, code, must};
use crate::harness::{block_on, interleave, rows, run};

#[test]
fn skip_locked_returns_the_rows_that_the_policy_allows() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE q (tenant INT, id INT, state INT, body TEXT, PRIMARY KEY (tenant, id));
         CREATE INDEX i ON q (tenant, state); INSERT INTO q VALUES (1, 1, 0, 'x'), (2, 1, 0, 'y');
         GRANT ALL ON q TO bob; ALTER TABLE q ENABLE ROW LEVEL SECURITY;
         CREATE POLICY s ON q FOR SELECT USING (true);
         CREATE POLICY u ON q FOR UPDATE USING (tenant = 1)",
    );
    let query = "SELECT body FROM q@i WHERE state = 0 FOR UPDATE SKIP LOCKED";
    assert_eq!(must(&mut cluster.login(1, "bob", ""), query), ["x"]);
}

#[test]
fn no_condition_sees_a_row_that_was_hidden_before_it_was_locked() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE q (id INT PRIMARY KEY, tenant INT, body TEXT); CREATE INDEX i ON q (tenant);
         GRANT ALL ON q TO bob; ALTER TABLE q ENABLE ROW LEVEL SECURITY;
         CREATE POLICY s ON q FOR SELECT USING (tenant = 1);
         CREATE POLICY u ON q FOR UPDATE USING (true)",
    );
    let mut bob = cluster.login(1, "bob", "");
    for seed in 0..100 {
        println!("seed {seed}");
        must(&mut root, "UPSERT INTO q VALUES (1, 1, '1')");
        let read = async {
            let query = "SELECT body FROM q@i WHERE body::INT > 0 FOR UPDATE SKIP LOCKED";
            assert!(rows(&mut bob, query).await.iter().all(|it| it == "1"));
        };
        let hide = rows(&mut root, "UPDATE q SET tenant = 2, body = 'secret'").map(drop);
        interleave(seed, vec![read.boxed(), hide.boxed()]);
    }
}

#[test]
fn a_correlated_locking_read_filters_for_each_outer_row() {
    let (_cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE q (id INT PRIMARY KEY, n INT); INSERT INTO q VALUES (1, 1), (2, 2)",
    );
    for lock in ["FOR SHARE", "LIMIT 1 FOR UPDATE SKIP LOCKED"] {
        let query = format!(
            "SELECT id FROM (VALUES (1), (2)) v (n), LATERAL (SELECT id FROM q WHERE q.n = v.n {lock}) j"
        );
        assert_eq!(must(&mut root, &query), ["1", "2"], "{lock}");
    }
}

#[test]
fn a_limit_bounds_the_locks_behind_a_barrier() {
    let (cluster, mut root) = cluster();
    must(&mut root, "INSERT INTO t VALUES (2); CREATE VIEW v WITH (security_barrier) AS TABLE t");
    let take = "BEGIN; SELECT k FROM v LIMIT 1 FOR UPDATE SKIP LOCKED";
    assert_eq!([must(&mut root, take), must(&mut cluster.session(1), take)], [["1"], ["2"]]);
}

#[test]
fn a_policy_never_reads_a_role_that_the_user_may_not_take_on() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE ROLE boss; CREATE TABLE q (id INT PRIMARY KEY); INSERT INTO q VALUES (1);
         GRANT ALL ON q TO bob; ALTER TABLE q ENABLE ROW LEVEL SECURITY;
         CREATE POLICY p ON q USING (current_setting('role') = 'boss')",
    );
    for is_local in [true, false] {
        let delete = format!(
            "DELETE FROM q WHERE (SELECT set_config('role', 'boss', {is_local})) IS NOT NULL"
        );
        let error = block_on(run(&mut cluster.login(1, "bob", ""), &delete)).unwrap_err();
        assert_eq!(error.code.as_str(), "42501");
        assert_eq!(must(&mut root, "TABLE q"), ["1"]);
    }
}

#[test]
fn no_sort_key_sees_a_hidden_row() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE m (o TEXT PRIMARY KEY); INSERT INTO m VALUES ('bob');
         CREATE TABLE doc (id INT PRIMARY KEY, o TEXT, s TEXT);
         INSERT INTO doc VALUES (1, 'bob', '1'), (2, 'other', 'secret');
         GRANT SELECT ON m, doc TO bob; ALTER TABLE doc ENABLE ROW LEVEL SECURITY;
         CREATE POLICY p ON doc USING (EXISTS (SELECT FROM m WHERE m.o = doc.o))",
    );
    let mut bob = cluster.login(1, "bob", "");
    for query in [
        "SELECT id FROM doc ORDER BY s::INT LIMIT 1",
        "SELECT s::INT FROM doc GROUP BY 1 ORDER BY 1 LIMIT 1",
        "SELECT row_number() OVER (ORDER BY s::INT) FROM doc LIMIT 1",
    ] {
        assert_eq!(must(&mut bob, query), ["1"], "{query}");
    }
    let joined = "SELECT id FROM doc JOIN m USING (o) ORDER BY s::INT LIMIT 1";
    assert_eq!(must(&mut root, joined), ["1"]);
}

#[test]
fn of_locks_all_tables_of_its_item_and_no_others() {
    let (cluster, mut root) = cluster();
    let join = "SELECT o.id FROM o JOIN c ON c.id = o.id";
    must(
        &mut root,
        &format!(
            "CREATE TABLE o (id INT PRIMARY KEY); CREATE TABLE c (id INT PRIMARY KEY);
             CREATE TABLE p (id INT PRIMARY KEY); CREATE VIEW joined AS {join};
             INSERT INTO o VALUES (1); INSERT INTO c VALUES (1); INSERT INTO p VALUES (1)"
        ),
    );
    let mut other = cluster.session(1);
    for (query, expected) in [
        ("SELECT 1 FROM joined c, p FOR UPDATE OF c".to_owned(), "oc"),
        ("SELECT 1 FROM joined, p FOR UPDATE OF joined".to_owned(), "oc"),
        ("(SELECT 1 FROM joined c, p) FOR UPDATE OF c".to_owned(), "oc"),
        (format!("SELECT 1 FROM ({join} LIMIT 1) c, p FOR UPDATE OF c"), "oc"),
        (format!("WITH c AS ({join}) SELECT 1 FROM c, p FOR UPDATE OF c"), "oc"),
        ("SELECT 1 FROM joined, p c FOR UPDATE OF c".to_owned(), "p"),
        ("SELECT 1 FROM p, (SELECT count(*) FROM o) n FOR UPDATE OF p".to_owned(), "p"),
        ("SELECT 1 FROM joined WHERE EXISTS (SELECT FROM o) FOR UPDATE OF o".to_owned(), "o"),
    ] {
        assert_eq!(must(&mut root, &format!("BEGIN; {query}")), ["1"], "{query}");
        let is_locked = |table: &&str| {
            must(&mut other, &format!("TABLE {table} FOR UPDATE SKIP LOCKED")).is_empty()
        };
        let locked: String = ["o", "c", "p"].into_iter().filter(is_locked).collect();
        assert_eq!(locked, expected, "{query}");
        must(&mut root, "ROLLBACK");
    }
    let partial = "SELECT 1 FROM (SELECT id FROM c, (SELECT count(*) FROM o) n) c FOR UPDATE OF c";
    assert_eq!(code(&mut root, partial), "0A000");
}
