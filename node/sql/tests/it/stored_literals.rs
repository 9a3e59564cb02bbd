//! The literals of policies, views, checks and partitions, which keep their meaning.

use crate::access::{cluster, code, must};

const TABLE: &str = "CREATE TABLE z (k INT, at TIMESTAMPTZ, d DATE, r OID); GRANT ALL ON z TO bob";
const OTHER_SETTINGS: &str = "SET timezone = 'America/New_York'; SET datestyle = 'ISO, DMY'";
const TIME_CONDITIONS: [&str; 6] = [
    "at = '2020-01-01'",
    "at = ANY ('{2020-01-01,NULL}') IS TRUE",
    "at = ANY (ARRAY['2020-01-01']::TIMESTAMPTZ(3)[])",
    "ARRAY[at] <@ '{2020-01-01}'",
    "d = ANY ('{01/02/2020}')",
    "d = ANY (ARRAY['01/02/2020']::DATE[])",
];

#[test]
fn a_reader_cannot_change_the_literals_of_a_policy_or_view() {
    let names =
        ["r::REGCLASS = ANY ('{t,pg_class,NULL}')", "r::REGCLASS = ANY (ARRAY['t']::REGCLASS[])"];
    let others = [
        "at = ANY (ARRAY['2020-01-01', current_setting('app.day', true)]::TIMESTAMPTZ[])",
        "'2020-01-01 01:00' BETWEEN at + INTERVAL '30 minutes' AND d",
        "'2020-01-01 01:00' BETWEEN d - 1 AND at + INTERVAL '2 hours'",
        "at IN (SELECT now() UNION ALL SELECT '2020-01-01')",
        "d IN (VALUES ('01/02/2020'), (NULL) EXCEPT SELECT current_date)",
    ];
    for condition in TIME_CONDITIONS.into_iter().chain(names).chain(others) {
        let (cluster, mut root) = cluster();
        let setup = format!(
            "{TABLE}; INSERT INTO z VALUES (1, '2020-01-01', '2020-01-02', 't'::REGCLASS),
                (2, '2020-01-01 05:00', '2020-02-01', 0);
            ALTER TABLE z ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON z USING ({condition});
            CREATE VIEW v AS SELECT k FROM z WHERE {condition}; GRANT SELECT ON v TO bob;
            ALTER TABLE t RENAME TO u; CREATE TABLE t ()"
        );
        must(&mut root, &setup);
        let mut bob = cluster.login(1, "bob", "");
        must(&mut bob, OTHER_SETTINGS);
        assert_eq!(must(&mut bob, "SELECT k FROM z UNION ALL TABLE v"), ["1", "1"], "{condition}");
    }
}

#[test]
fn a_writer_cannot_change_the_literals_of_a_check() {
    for condition in TIME_CONDITIONS {
        let (_cluster, mut root) = cluster();
        let add = format!("ALTER TABLE z ADD CHECK ({condition})");
        must(&mut root, &format!("{TABLE}; {add}; {OTHER_SETTINGS}"));
        let insert = "INSERT INTO z VALUES (2, '2020-01-01', '2020-02-01')";
        assert_eq!(code(&mut root, insert), "23514", "{condition}");
        assert_eq!(code(&mut root, &add), "42P17", "{condition}");
    }
}

#[test]
fn partitions_follow_a_renamed_label() {
    let (_cluster, mut root) = cluster();
    let setup = "CREATE TYPE e AS ENUM ('a', 'b');
        CREATE TABLE p (s TEXT, r e, PRIMARY KEY (s, r DESC)) PARTITION BY LIST (s, r)
            (PARTITION x VALUES IN (('a', 'a'), ('b', 'b'), ('c', DEFAULT)));
        ALTER TYPE e RENAME VALUE 'a' TO 'q'";
    must(&mut root, setup);
    let values = must(&mut root, "SELECT partition_value FROM [SHOW PARTITIONS FROM TABLE p]");
    assert_eq!(values, ["('a', 'q'), ('b', 'b'), ('c', DEFAULT)"]);
}

#[test]
fn a_relative_date_in_the_array_of_a_check_follows_the_clock() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "CREATE TABLE c (d DATE CHECK (d <> ALL ('{today}')))");
    assert_eq!(code(&mut root, "INSERT INTO c VALUES (current_date)"), "23514");
}
