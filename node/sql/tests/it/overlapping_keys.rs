//! The actions of several foreign keys that reach the same rows.

use futures::FutureExt as _;

use crate::access::{cluster, code, must};
use crate::harness::{block_on, poll_for, rows, run};

const PARENTS: &str = "CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1), (2), (3)";
const FOLLOWS: &str = "REFERENCES p ON UPDATE CASCADE";

/// Returns the outcome of `statement`, and the rows that `c` has afterwards.
fn outcome(setup: &str, statement: &str) -> String {
    let (_cluster, mut root) = cluster();
    must(&mut root, &format!("{PARENTS}; {setup}"));
    let code = block_on(run(&mut root, statement)).map_or_else(|error| error.code.0, |_| "ok");
    format!("{code}: {}", must(&mut root, "SELECT * FROM c ORDER BY 1").join(", "))
}

#[test]
fn a_row_follows_its_parent_only_once() {
    for second in [
        "(f) REFERENCES p ON UPDATE CASCADE",
        "(f) REFERENCES p ON UPDATE SET NULL",
        "(f, k) REFERENCES p (id, k) ON UPDATE CASCADE",
    ] {
        for key in ["x", "f, x"] {
            let (_cluster, mut root) = cluster();
            let script = format!(
                "CREATE TABLE p (id INT PRIMARY KEY, k INT, UNIQUE (id, k));
                 CREATE TABLE c (f INT REFERENCES p ON UPDATE CASCADE, k INT, x TEXT, PRIMARY KEY ({key}));
                 ALTER TABLE c ADD FOREIGN KEY {second}; INSERT INTO p VALUES (1, 7), (2, 7);
                 INSERT INTO c VALUES (1, 7, 'one'), (2, 7, 'two'); UPDATE p SET id = id - 1;
                 SELECT f, x FROM c ORDER BY x"
            );
            assert_eq!(must(&mut root, &script), ["0 one", "1 two"], "{second}, {key}");
        }
    }
}

#[test]
fn a_row_follows_a_parent_in_its_own_table_only_once() {
    let setup = "CREATE TABLE c (id INT PRIMARY KEY, f INT REFERENCES c ON UPDATE CASCADE);
        ALTER TABLE c ADD FOREIGN KEY (f) REFERENCES c ON UPDATE CASCADE;
        INSERT INTO c VALUES (1, 1), (2, 1), (3, 2)";
    assert_eq!(outcome(setup, "UPDATE c SET id = id - 1"), "ok: 0 0, 1 0, 2 1");
}

#[test]
fn no_constraint_sees_a_row_between_two_of_its_actions() {
    let setup = format!(
        "CREATE TABLE o (a INT {FOLLOWS}, b INT {FOLLOWS}, PRIMARY KEY (a, b), CHECK (a <> b));
         CREATE TABLE c (a INT, b INT, FOREIGN KEY (a, b) REFERENCES o ON UPDATE CASCADE);
         INSERT INTO o VALUES (1, 2), (2, 1), (3, 2); INSERT INTO c TABLE o"
    );
    assert_eq!(outcome(&setup, "UPDATE p SET id = id - 1"), "ok: 0 1, 1 0, 2 1");
}

#[test]
fn the_older_of_two_keys_acts_first() {
    for (older, newer, on_same_column, on_other_column) in [
        ("RESTRICT", "CASCADE", "23503: 1 1", "23503: 1 1"),
        ("CASCADE", "RESTRICT", "ok: ", "ok: "),
        ("SET DEFAULT", "CASCADE", "ok: 2 1", "ok: "),
        ("SET DEFAULT", "RESTRICT", "ok: 2 1", "23503: 1 1"),
        ("SET DEFAULT", "SET DEFAULT", "ok: 2 1", "ok: 2 3"),
        ("NO ACTION", "CASCADE", "ok: ", "ok: "),
    ] {
        for (column, expected) in [("f", on_same_column), ("g", on_other_column)] {
            let setup = format!(
                "CREATE TABLE c (f INT DEFAULT 2 REFERENCES p ON DELETE {older}, g INT DEFAULT 3);
                 ALTER TABLE c ADD FOREIGN KEY ({column}) REFERENCES p ON DELETE {newer};
                 INSERT INTO c VALUES (1, 1)"
            );
            assert_eq!(outcome(&setup, "DELETE FROM p WHERE id = 1"), expected, "{setup}");
        }
    }
}

#[test]
fn restrict_is_checked_after_shorter_cascades_and_before_longer_ones() {
    for (short, long, expected) in
        [("RESTRICT", "CASCADE", "23503: 1 3000, 3000 1"), ("CASCADE", "RESTRICT", "ok: ")]
    {
        // The two parents of a row are in different batches of the DELETE.
        let setup = format!(
            "CREATE TABLE o (id INT PRIMARY KEY REFERENCES p ON DELETE CASCADE);
             CREATE TABLE c (f INT REFERENCES o ON DELETE {long}, g INT REFERENCES p ON DELETE {short});
             INSERT INTO p SELECT generate_series(4, 3000); INSERT INTO o VALUES (1), (3000);
             INSERT INTO c VALUES (1, 3000), (3000, 1)"
        );
        assert_eq!(outcome(&setup, "DELETE FROM p"), expected);
    }
}

#[test]
fn a_replaced_key_protects_its_rows_until_the_change_is_done() {
    for (drop, old) in [
        ("DROP CONSTRAINT fk,", "RESTRICT"),
        ("DROP CONSTRAINT fk,", "NO ACTION"),
        ("", "NO ACTION"),
    ] {
        let (cluster, mut root) = cluster();
        let (mut owner, mut writer) = (cluster.session(1), cluster.session(1));
        let setup = format!(
            "{PARENTS}; CREATE TABLE c (f INT CONSTRAINT fk REFERENCES p ON DELETE {old});
             INSERT INTO c VALUES (1)"
        );
        must(&mut root, &setup);
        must(&mut root, "BEGIN; DELETE FROM c WHERE false");
        let alter =
            format!("ALTER TABLE c {drop} ADD FOREIGN KEY (f) REFERENCES p ON DELETE CASCADE");
        let mut altering = run(&mut owner, &alter).boxed();
        assert!(poll_for(&mut altering, 200).is_none());
        assert_eq!(code(&mut writer, "DELETE FROM p"), "23503", "{alter}, {old}");
        block_on(futures::future::join(altering, rows(&mut root, "COMMIT"))).0.unwrap();
        assert_eq!(must(&mut writer, "DELETE FROM p; SELECT count(*) FROM c"), ["0"]);
    }
}

#[test]
fn an_update_has_its_actions_although_the_row_is_deleted_next() {
    let setup = "CREATE TABLE o (a INT DEFAULT 2 UNIQUE REFERENCES p ON DELETE SET DEFAULT,
            b INT REFERENCES p ON DELETE CASCADE);
        CREATE TABLE c (a INT DEFAULT 3 REFERENCES o (a) ON UPDATE SET DEFAULT ON DELETE CASCADE);
        INSERT INTO o VALUES (1, 1), (3, 3); INSERT INTO c VALUES (1)";
    assert_eq!(outcome(setup, "DELETE FROM p WHERE id = 1"), "ok: 3");
}

#[test]
fn the_keys_of_a_new_table_act_in_their_written_order() {
    let setup = "CREATE TABLE c (f INT, FOREIGN KEY (f) REFERENCES p ON DELETE RESTRICT,
        g INT REFERENCES p ON DELETE CASCADE); INSERT INTO c VALUES (1, 1)";
    assert_eq!(outcome(setup, "DELETE FROM p"), "23503: 1 1");
}

#[test]
fn two_cascades_into_one_table_keep_their_places_in_the_order() {
    for (via_m, via_o, expected) in
        [("RESTRICT", "CASCADE", "23503: 2 1"), ("CASCADE", "RESTRICT", "ok: ")]
    {
        let setup = format!(
            "CREATE TABLE o (id INT PRIMARY KEY REFERENCES p ON DELETE CASCADE, b INT);
             CREATE TABLE m (id INT PRIMARY KEY REFERENCES p ON DELETE CASCADE);
             ALTER TABLE o ADD FOREIGN KEY (b) REFERENCES p ON DELETE CASCADE;
             CREATE TABLE c (o INT REFERENCES o ON DELETE {via_o}, m INT REFERENCES m ON DELETE {via_m});
             INSERT INTO m VALUES (1); INSERT INTO o VALUES (1, 2), (2, 1); INSERT INTO c VALUES (2, 1)"
        );
        assert_eq!(outcome(&setup, "DELETE FROM p WHERE id = 1"), expected);
    }
}

#[test]
fn a_cascading_delete_sees_the_updates_of_older_keys() {
    let generated = "CREATE TABLE c (a INT DEFAULT 2 REFERENCES p ON DELETE SET DEFAULT,
        g INT GENERATED ALWAYS AS (a) STORED REFERENCES p ON DELETE CASCADE); INSERT INTO c VALUES (1)";
    assert_eq!(outcome(generated, "DELETE FROM p WHERE id = 1"), "ok: 2 2");
    let grandchild = "CREATE TABLE o (a INT DEFAULT 2 UNIQUE REFERENCES p ON DELETE SET DEFAULT,
            b INT REFERENCES p ON DELETE CASCADE);
        CREATE TABLE c (a INT REFERENCES o (a) ON UPDATE CASCADE ON DELETE CASCADE);
        INSERT INTO o VALUES (1, 1); INSERT INTO c VALUES (1)";
    assert_eq!(outcome(grandchild, "DELETE FROM p WHERE id = 1"), "ok: ");
}
