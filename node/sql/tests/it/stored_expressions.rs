//! The expressions of indexes, checks and generated columns, which must agree with their rows.

use crate::access::{cluster, code, must};

#[test]
fn an_expression_does_not_stand_for_one_with_an_equal_constant() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "CREATE TABLE u (d DATE, INDEX ((d + INTERVAL '1 month')))");
    must(&mut root, "INSERT INTO u VALUES ('2020-01-01')");
    let query = "SELECT count(*) FROM u WHERE d + INTERVAL '30 days' = '2020-01-31'";
    assert_eq!(must(&mut root, query), ["1"]);
    assert_eq!(must(&mut root, "SELECT sum(k * 1.0), sum(k * 1.00) FROM t"), ["1.0 1.00"]);
}

#[test]
fn a_generated_column_is_computed_again_for_its_new_type() {
    for ty in ["NUMERIC", "NUMERIC(6, 2)", "FLOAT8 USING g::FLOAT8"] {
        let (_cluster, mut root) = cluster();
        must(&mut root, "CREATE TABLE u (a NUMERIC, g NUMERIC(5, 1) AS (a) STORED UNIQUE)");
        must(&mut root, "INSERT INTO u VALUES (1.26)");
        assert_eq!(code(&mut root, "ALTER TABLE u ALTER g TYPE INT USING 7"), "0A000");
        must(&mut root, &format!("ALTER TABLE u ALTER g TYPE {ty}"));
        assert_eq!(must(&mut root, "SELECT g FROM u"), ["1.26"], "{ty}");
    }
}

#[test]
fn a_widened_generated_column_gets_back_what_was_cut_off() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "CREATE TABLE u (s TEXT, g VARCHAR(2) AS (s) STORED)");
    must(&mut root, "INSERT INTO u VALUES ('a    '); ALTER TABLE u ALTER g TYPE TEXT");
    assert_eq!(must(&mut root, "SELECT length(g) FROM u"), ["5"]);
    must(&mut root, "ALTER TABLE u ADD n NUMERIC(3, 1)[] AS (ARRAY[1.26]) STORED");
    assert_eq!(
        must(&mut root, "ALTER TABLE u ALTER n TYPE NUMERIC[]; SELECT n FROM u"),
        ["{1.26}"]
    );
}

#[test]
fn a_generated_literal_ignores_the_settings_of_its_writer() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t ADD d DATE AS ('01/02/2020') STORED");
    must(&mut root, "SET datestyle = 'ISO, DMY'; UPDATE t SET k = 2");
    assert_eq!(must(&mut root, "SELECT d FROM t"), ["2020-01-02"]);
    assert_eq!(code(&mut root, "ALTER TABLE t ADD n TIMESTAMPTZ AS ('now') STORED"), "42P17");
}

#[test]
fn the_columns_of_a_row_that_is_read_whole_cannot_change() {
    for element in ["UNIQUE INDEX (md5(w::TEXT))", "CHECK (ROW(w.*) IS NOT NULL)"] {
        let (_cluster, mut root) = cluster();
        must(&mut root, &format!("CREATE TABLE w (a INT, b INT, {element})"));
        for action in ["ADD z INT", "ALTER b TYPE INT USING NULL"] {
            assert_eq!(code(&mut root, &format!("ALTER TABLE w {action}")), "0A000", "{action}");
        }
        must(&mut root, "ALTER TABLE w ALTER a SET DEFAULT 1, ALTER b SET NOT NULL");
        // A check is dropped with any of its columns.
        let dropped = if element.starts_with("CHECK") { "ok" } else { "0A000" };
        assert_eq!(code(&mut root, "ALTER TABLE w DROP b"), dropped);
    }
}

#[test]
fn a_rename_does_not_turn_a_whole_row_into_a_column() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "CREATE TABLE w (a INT, b INT, UNIQUE INDEX (md5(w::TEXT)))");
    must(&mut root, "INSERT INTO w VALUES (1, 1)");
    assert_eq!(code(&mut root, "ALTER TABLE w RENAME a TO w"), "0A000");
    assert_eq!(code(&mut root, "ALTER TABLE w RENAME TO b"), "0A000");
    must(&mut root, "ALTER TABLE w ADD CHECK ((w).a > 0); ALTER TABLE w RENAME b TO c");
    assert_eq!(code(&mut root, "ALTER TABLE w RENAME a TO b"), "0A000");
    must(&mut root, "ALTER TABLE w RENAME TO other");
    assert_eq!(code(&mut root, "INSERT INTO other VALUES (1, 1)"), "23505");
}

#[test]
fn a_varchar_that_becomes_text_is_compared_with_a_char_again() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "CREATE TABLE d (c CHAR(3), v VARCHAR(5), CONSTRAINT same CHECK (v = c))");
    must(&mut root, "CREATE INDEX i ON d (c) WHERE v = c; INSERT INTO d VALUES ('a', 'a ')");
    assert_eq!(code(&mut root, "ALTER TABLE d ALTER v TYPE TEXT"), "23514");
    must(&mut root, "ALTER TABLE d DROP CONSTRAINT same, ALTER v TYPE TEXT");
    assert_eq!(must(&mut root, "SELECT count(*) FROM d@i WHERE v = c"), ["0"]);
}

#[test]
fn an_index_keeps_the_padding_that_queries_ignore() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "CREATE TABLE u (id INT PRIMARY KEY, c CHAR(3), v VARCHAR(3))");
    must(
        &mut root,
        "CREATE UNIQUE INDEX part ON u (c) WHERE c = v; CREATE INDEX ON u ((v IN (c)))",
    );
    // The first row has no entry in the partial index, as in 0.1-10.
    must(&mut root, "INSERT INTO u VALUES (1, 'a', 'a '), (2, 'a', 'a')");
    must(&mut root, "INSERT INTO u VALUES (3, 'a', 'a') ON CONFLICT (c) WHERE c = v DO NOTHING");
    for condition in ["c = 'a' AND c = v", "(v IN (c)) = true", "v IN (c, 'z')"] {
        let query = format!("SELECT id FROM u WHERE {condition} ORDER BY id");
        assert_eq!(must(&mut root, &query), ["1", "2"], "{condition}");
    }
    assert_eq!(must(&mut root, "SELECT id FROM u@part WHERE c = v ORDER BY id"), ["1", "2"]);
    assert_eq!(must(&mut root, "UPDATE u@part SET v = v WHERE c = v RETURNING 1"), ["1", "1"]);
    let query = "SELECT id FROM u WHERE v NOT IN ('z'::CHAR(3), 'a')";
    assert_eq!(must(&mut root, query), ["1"]);
}
