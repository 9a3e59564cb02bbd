//! `WITH verify` against backups whose files are intact but whose tables are not.

use crdb_keys::layout;

use super::fixture::{
    backed_up, cluster, cluster_with, database, dump, finish, footprint, notices_of, restore, scan,
    spec, sql, start,
};
use crate::harness::put;

const TABLES: &str = "CREATE DATABASE d; SET database = d;\
    CREATE TABLE t (k INT PRIMARY KEY, email TEXT UNIQUE, v INT, w INT);\
    CREATE INDEX partial ON t ((k + 1)) INCLUDE (w) WHERE k > 10;\
    INSERT INTO t SELECT i, 'e' || i, nullif(i, 7), i FROM generate_series(1, 20) i;\
    CREATE TABLE child (k INT PRIMARY KEY, p INT REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (1, 3), (2, NULL);\
    CREATE TABLE users (id INT PRIMARY KEY, region TEXT, name TEXT UNIQUE) PARTITION BY LIST (region) \
        (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us')); INSERT INTO users VALUES (1, 'eu', 'a')";

/// The keys of a table that get their old values back, as after the loss of a range's last writes.
#[derive(Clone, Copy, PartialEq)]
enum Reverted {
    Rows,
    Entries,
    Both,
}

/// Each change, the table and the keys that lose it, and the error of the restore.
const DAMAGE: &[(&str, &str, Reverted, &str)] = &[
    ("DELETE FROM t WHERE k = 1", "t", Reverted::Rows, "\"t_email_key\" lacks the entry"),
    ("DELETE FROM t WHERE k = 1", "t", Reverted::Entries, "has 20 entries for 19 rows"),
    ("DELETE FROM t", "t", Reverted::Entries, "has 20 entries for 0 rows"),
    ("UPDATE t SET email = 'x' WHERE k = 1", "t", Reverted::Rows, "lacks the entry"),
    ("UPDATE t SET w = 0 WHERE k = 20", "t", Reverted::Entries, "\"partial\" has an entry that"),
    ("UPDATE t SET k = 0 WHERE k = 1", "t", Reverted::Rows, "\"t_email_key\" has a duplicate"),
    ("UPDATE t SET v = 0; ALTER TABLE t ALTER v SET NOT NULL", "t", Reverted::Rows, "has a NULL"),
    ("UPDATE t SET v = 0; ALTER TABLE t ADD CHECK (v < 20)", "t", Reverted::Rows, "violates check"),
    ("DELETE FROM t WHERE k = 3", "child", Reverted::Rows, "foreign key \"child_p_fkey\""),
    ("UPDATE users SET region = 'us', name = 'b'", "users", Reverted::Both, "primary key"),
    ("UPDATE users SET region = 'us', id = 2", "users", Reverted::Both, "_key\" has a duplicate"),
];

#[test]
fn an_inconsistent_table_fails_the_restore_and_leaves_nothing_behind() {
    for (round, (change, table, reverted, error)) in (0..).zip(DAMAGE) {
        let seed = crdb_testkit::seed().wrapping_add(round);
        let source = cluster_with(seed, TABLES);
        let catalog = source.nodes[1].runtime.catalog().latest().unwrap();
        let id = catalog.relation_id(catalog.database("d").unwrap().id, table);
        let table = catalog.table_by_id(id.unwrap()).unwrap();
        let before = scan(&source, layout::table_span(table.id));
        sql(&source, &format!("SET database = d; {change}"));
        for old in before {
            let is_row = layout::index_span(table.id, table.primary.id).contains_key(&old.key);
            if *reverted != if is_row { Reverted::Entries } else { Reverted::Rows } {
                put(&source.local, old.key, old.value);
            }
        }
        let (mut spec, target) = (spec(&backed_up(&source), database("d")), cluster(seed));
        let empty = footprint(&target);
        let failed = finish(&target, start(&target, spec.clone()).unwrap());
        let named = format!("table d.public.{} is inconsistent", table.name);
        assert!(
            failed.error.contains(&named) && failed.error.contains(error),
            "{change}: {failed:?}"
        );
        assert_eq!(footprint(&target), empty, "{change}");
        spec.options.verify = false;
        restore(&target, spec);
    }
}

#[test]
fn constraints_that_old_rows_may_violate_do_not_fail_it() {
    let seed = crdb_testkit::seed();
    let script = "SET database = d; ALTER TABLE t ADD CHECK (v < 5) NOT VALID;\
        ALTER TABLE t ADD FOREIGN KEY (w) REFERENCES child NOT VALID;\
        CREATE TABLE notes (author TEXT CONSTRAINT own CHECK (author = current_user)); INSERT INTO notes VALUES ('root');\
        CREATE SCHEMA s; CREATE TYPE s.mood AS ENUM ('sad', 'ok'); CREATE TABLE s.moods (m s.mood PRIMARY KEY);\
        CREATE TABLE usual (m s.mood REFERENCES s.moods CHECK (m IN ('ok') AND m <> 'sad'::s.mood), \
            at TIMESTAMPTZ CHECK (at > '2020-01-01 00:00+00'), name VARCHAR(9) CHECK (length(name) > 0 AND name ~ '^a'));\
        INSERT INTO s.moods VALUES ('ok'); INSERT INTO usual VALUES ('ok', now(), 'a');\
        CREATE TABLE odd (n DECIMAL PRIMARY KEY, f FLOAT UNIQUE, i INTERVAL, j JSONB, s INT2, INDEX (i) INCLUDE (j, s));\
        INSERT INTO odd VALUES (1.50, '-0', '24 hours', '{\"a\": 1.0}', 1), (2e3, 'NaN', '1 day', NULL, NULL), (0.0, NULL, NULL, '[]', 2);\
        ALTER TABLE odd ALTER s TYPE INT8; ALTER TABLE odd ADD late DECIMAL DEFAULT 1.0; CREATE INDEX ON odd (late);\
        UPDATE odd SET late = 1.00, i = '1 day', f = 0, n = 1.5 WHERE s = 1; UPDATE odd SET late = NULL WHERE s = 2";
    let (source, target) = (cluster_with(seed, &format!("{TABLES}; {script}")), cluster(seed));
    let uri = format!("'memory://{}'", backed_up(&source));
    // Both clusters have one id, so LATEST would add a notice about a copy.
    let chain = sql(&source, &format!("SHOW BACKUPS IN {uri}")).concat();
    let statement = format!("RESTORE DATABASE d FROM '{chain}' IN {uri} WITH verify");
    let notices = notices_of(&target, &statement);
    assert!(matches!(&notices[..], [it] if it.starts_with("check constraint own")), "{notices:?}");
    assert_eq!(dump(&target, "d"), dump(&source, "d"));
}
