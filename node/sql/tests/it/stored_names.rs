//! The names in policies and views, which neither a new column nor a rename may capture.

use crate::access::{cluster, code, must};

#[test]
fn a_column_of_its_table_does_not_capture_a_name_of_a_policy() {
    for condition in [
        "NOT EXISTS (SELECT FROM t m WHERE to_jsonb(m)->>'k' <> doc.org::TEXT)",
        "EXISTS (SELECT FROM (SELECT doc.org) q WHERE org = 1)",
        "org IN (SELECT k + 0 AS m FROM t GROUP BY m)",
    ] {
        let (cluster, mut root) = cluster();
        let setup = format!(
            "CREATE TABLE doc (org INT); INSERT INTO doc VALUES (1), (2); GRANT ALL ON doc, t TO bob;
             ALTER TABLE doc ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON doc USING ({condition});
             ALTER TABLE doc RENAME org TO id; ALTER TABLE doc ADD m INT, ADD org INT DEFAULT 1"
        );
        must(&mut root, &setup);
        let mut bob = cluster.login(1, "bob", "");
        assert_eq!(must(&mut bob, "SELECT id FROM doc"), ["1"], "{condition}");
    }
}

#[test]
fn an_alias_does_not_capture_a_reference_with_a_schema() {
    let (_cluster, mut root) = cluster();
    let condition = "EXISTS (SELECT FROM (SELECT 2 AS k) t WHERE t.k = public.t.k)";
    assert_eq!(
        code(&mut root, &format!("CREATE VIEW v AS SELECT k FROM t WHERE {condition}")),
        "0A000"
    );
    must(&mut root, &format!("CREATE POLICY p ON t USING ({condition})"));
}

#[test]
fn a_whole_row_in_a_view_has_the_name_of_a_later_column() {
    let (_cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE u AS SELECT 1 AS id, 'old' AS pw;
         CREATE VIEW v AS SELECT to_jsonb(u) - 'pw' AS j FROM u;
         ALTER TABLE u RENAME pw TO old; ALTER TABLE u ADD pw TEXT DEFAULT 'secret'",
    );
    assert_eq!(must(&mut root, "TABLE v"), [r#"{"id": 1}"#]);
}

#[test]
fn a_column_that_is_named_after_an_enum_outlasts_its_rename() {
    let (_cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TYPE e AS ENUM ('a'); CREATE VIEW v AS SELECT e FROM (SELECT 'a'::e) q",
    );
    assert_eq!(must(&mut root, "ALTER TYPE e RENAME TO other; TABLE v"), ["a"]);
}
