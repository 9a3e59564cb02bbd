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
    // A dump gives the columns other ids.
    let text = must(&mut root, "SELECT pg_get_viewdef('v'::REGCLASS)").remove(0);
    must(&mut root, "DROP TABLE u CASCADE; CREATE TABLE u AS SELECT 1 AS id, '' AS old, 's' AS pw");
    assert_eq!(must(&mut root, &format!("CREATE VIEW v AS {text} TABLE v")), [r#"{"id": 1}"#]);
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

#[test]
fn the_text_of_a_policy_makes_an_equal_policy() {
    for condition in [
        "NOT EXISTS (SELECT FROM t m WHERE to_jsonb(m)->>'k' <> org::TEXT)",
        "NOT EXISTS (SELECT FROM t doc WHERE to_jsonb(doc.*)->>'k' <> org::TEXT)",
        "EXISTS (SELECT FROM (SELECT m FROM t m) q WHERE (m).k = org)",
        "EXISTS (SELECT FROM unnest(ARRAY[1]) doc WHERE doc = org)",
        "NOT EXISTS (SELECT FROM t m WHERE ROW(m.*) IS NOT NULL AND k <> org)",
    ] {
        let (cluster, mut root) = cluster();
        let setup = format!(
            "CREATE TABLE doc (org INT); INSERT INTO doc VALUES (1), (2); GRANT ALL ON doc, t TO bob;
             ALTER TABLE doc ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON doc USING ({condition});
             ALTER TABLE doc ADD m INT, ADD doc INT; ALTER TABLE t ADD m_1 INT;
             SELECT qual FROM pg_policies"
        );
        let (text, mut bob) = (must(&mut root, &setup).remove(0), cluster.login(1, "bob", ""));
        assert_eq!(must(&mut bob, "SELECT org FROM doc"), ["1"], "{condition}");
        must(&mut root, &format!("ALTER POLICY p ON doc USING {text}"));
        assert_eq!(must(&mut bob, "SELECT org FROM doc"), ["1"], "{text}");
    }
}

#[test]
fn no_asterisk_of_a_view_takes_in_a_later_column() {
    for (query, expected) in [
        ("SELECT ROW(t.*)::TEXT FROM t", "(1)"),
        ("SELECT (SELECT ROW(public.t.*, 2)::TEXT) FROM t", "(1,2)"),
        ("SELECT ROW((q.t).*)::TEXT FROM (SELECT t FROM t) q", "(1)"),
        ("SELECT (q.t).* FROM (SELECT t FROM t) q", "1"),
        ("SELECT (b).* FROM t a LEFT JOIN t b ON true", "1"),
    ] {
        let (_cluster, mut root) = cluster();
        let script =
            format!("CREATE VIEW v AS {query}; ALTER TABLE t ADD z INT DEFAULT 7; TABLE v");
        assert_eq!(must(&mut root, &script), [expected], "{query}");
    }
}
