//! Every kind of object in every scope, and the options of RESTORE.

use std::sync::Arc;

use crdb_keys::layout;
use crdb_settings::Version;
use crdb_sql::{BackupScope, RestoreOptions, RestoreSpec, RestoreTargets, SqlState};

use super::fixture::{
    back_up, backed_up, cluster, cluster_with, database, destination, dump, error_of, finish,
    job_id, restore, spec, sql, start, tables,
};
use crate::harness::{Cluster, block_on, put, rows, run};

pub(super) const EVERYTHING: &str = "CREATE USER alice WITH PASSWORD 'secret'; CREATE ROLE readers; GRANT readers TO alice;\
    GRANT SYSTEM VIEWJOB TO readers; SET CLUSTER SETTING sql.stats.automatic_collection.enabled = false;\
    SET CLUSTER SETTING server.shutdown.initial_wait = '3s'; ALTER RANGE default CONFIGURE ZONE USING gc.ttlseconds = 900;\
    CREATE TABLE plain (k INT PRIMARY KEY); INSERT INTO plain VALUES (1);\
    CREATE DATABASE d; SET database = d; ALTER DATABASE d SET timezone = 'UTC'; COMMENT ON DATABASE d IS 'shop';\
    CREATE SCHEMA s; CREATE EXTENSION \"uuid-ossp\" SCHEMA s; GRANT USAGE ON SCHEMA s TO readers;\
    ALTER DEFAULT PRIVILEGES IN SCHEMA s GRANT SELECT ON TABLES TO readers;\
    CREATE TYPE s.mood AS ENUM ('sad', 'ok'); CREATE TYPE size AS ENUM ('small'); CREATE SEQUENCE numbers START 50;\
    CREATE TABLE parent (id INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, m s.mood DEFAULT 'ok', INDEX by_mood (m));\
    CREATE TABLE s.child (n INT DEFAULT nextval('numbers') PRIMARY KEY, p INT CONSTRAINT fk REFERENCES parent, \
        ms s.mood[], twice INT GENERATED ALWAYS AS (n * 2) STORED, CONSTRAINT sized CHECK ('small'::size IS NOT NULL));\
    CREATE INDEX covering ON s.child (p) INCLUDE (ms); CREATE INDEX partial ON s.child ((n + 1)) WHERE p > 1;\
    CREATE TABLE users (id INT PRIMARY KEY, region TEXT, UNIQUE (region, id)) PARTITION BY LIST (region) \
        (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us'));\
    ALTER PARTITION eu OF TABLE users CONFIGURE ZONE USING constraints = '[+region=eu]';\
    ALTER INDEX parent@by_mood CONFIGURE ZONE USING gc.ttlseconds = 77;\
    INSERT INTO parent (m) VALUES ('sad'), ('ok'); INSERT INTO users VALUES (1, 'eu'), (2, 'us');\
    INSERT INTO s.child (p, ms) VALUES (1, '{sad,NULL}'), (2, '{}'); ALTER TABLE parent ADD COLUMN later s.mood DEFAULT 'sad';\
    CREATE VIEW glad AS SELECT id, m FROM parent WHERE m = 'ok'; CREATE VIEW s.joined AS SELECT n, m FROM s.child JOIN glad ON id = p;\
    COMMENT ON TABLE parent IS 'table'; COMMENT ON COLUMN parent.m IS 'column'; COMMENT ON INDEX by_mood IS 'index';\
    COMMENT ON CONSTRAINT fk ON s.child IS 'key'; COMMENT ON INDEX parent_pkey IS 'primary'; COMMENT ON TYPE size IS 'type';\
    GRANT CREATE ON SCHEMA public TO alice; ALTER TABLE users OWNER TO alice; GRANT USAGE ON SEQUENCE numbers TO alice";

/// Takes ids, so that those of the backup mean other objects.
const OTHER_IDS: &str = "CREATE DATABASE gone; SET database = gone; CREATE TYPE a AS ENUM ('x', 'y', 'z');\
    CREATE TABLE t (k a); SET database = defaultdb; DROP DATABASE gone CASCADE";

const COMMENTS: &str = "SELECT description FROM d.pg_catalog.pg_description ORDER BY 1";

fn source() -> (u64, Arc<Cluster>, String) {
    let seed = crdb_testkit::seed();
    let source = cluster_with(seed, EVERYTHING);
    let name = backed_up(&source);
    (seed, source, name)
}

fn with(spec: RestoreSpec, edit: impl FnOnce(&mut RestoreOptions)) -> RestoreSpec {
    let mut spec = spec;
    edit(&mut spec.options);
    spec
}

/// Checks that the sequences, the foreign key and the enums of [`EVERYTHING`] work.
fn check_writes(target: &Cluster, database: &str) {
    let script = format!(
        "SET database = {database}; INSERT INTO parent DEFAULT VALUES; INSERT INTO s.child (p, ms) VALUES (3, '{{ok}}');\
         SELECT n, twice, m FROM s.child JOIN parent ON p = id WHERE later = 'sad' AND ('sad' = ANY (ms) OR ms = '{{ok}}') ORDER BY n"
    );
    assert_eq!(sql(target, &script), ["50 100 sad", "52 104 ok"]);
    let orphan = error_of(target, &format!("DELETE FROM {database}.parent"));
    assert_eq!(orphan.code.as_str(), "23503");
}

#[test]
fn a_cluster_comes_back_with_its_users_zones_and_settings() {
    let (seed, source, name) = source();
    let target = cluster_with(seed, OTHER_IDS);
    restore(&target, spec(&name, RestoreTargets::Cluster));
    for database in ["d", "defaultdb"] {
        assert_eq!(dump(&target, database), dump(&source, database));
    }
    for query in [
        COMMENTS,
        "SHOW ROLES",
        "SHOW SYSTEM GRANTS",
        "SHOW ALL ZONE CONFIGURATIONS",
        "SET database = d; SHOW GRANTS",
        "SET database = d; SELECT tablename, tableowner FROM pg_tables ORDER BY 1",
        "SET database = d; SELECT extname, extnamespace::regnamespace::text FROM pg_extension ORDER BY 1",
        "SET database = d; CREATE TABLE s.later (k INT); SHOW GRANTS ON s.later",
        "SHOW CLUSTER SETTING sql.stats.automatic_collection.enabled",
    ] {
        assert_eq!(sql(&target, query), sql(&source, query), "{query}");
    }
    let wait = "SHOW CLUSTER SETTING server.shutdown.initial_wait";
    assert_ne!(sql(&target, wait), sql(&source, wait));
    assert!(target.nodes[0].schema.login("alice").unwrap().verifier.is_some());
    check_writes(&target, "d");
    let again = start(&target, spec(&name, RestoreTargets::Cluster)).unwrap_err();
    assert_eq!(again.code, SqlState::OBJECT_NOT_IN_STATE, "{again:?}");
}

#[test]
fn a_cluster_keeps_what_was_declared_in_it() {
    let (seed, source, name) = source();
    let declared = "CREATE USER alice; CREATE USER bob; CREATE DATABASE d; GRANT CREATE ON DATABASE d TO bob;\
        ALTER RANGE default CONFIGURE ZONE USING gc.ttlseconds = 5000; GRANT alice TO bob;\
        SET CLUSTER SETTING sql.stats.automatic_collection.enabled = true";
    let target = cluster_with(seed, declared);
    restore(&target, spec(&name, RestoreTargets::Cluster));
    assert_eq!(dump(&target, "d"), dump(&source, "d"));
    assert!(target.nodes[0].schema.login("alice").unwrap().verifier.is_none());
    let as_bob = "CREATE SCHEMA own; SELECT count(*) FROM s.child";
    assert_eq!(block_on(rows(&mut target.login(0, "bob", "d"), as_bob)), ["2"]);
    assert!(sql(&target, "SHOW ZONE CONFIGURATION FROM RANGE default")[0].contains("5000"));
    assert_eq!(sql(&target, "SHOW CLUSTER SETTING sql.stats.automatic_collection.enabled"), ["t"]);
}

#[test]
fn a_database_comes_back_under_another_name_and_belongs_to_its_restorer() {
    let (_, source, name) = source();
    let taken = start(&source, spec(&name, database("d"))).unwrap_err();
    assert_eq!(taken.code, SqlState::DUPLICATE_DATABASE);
    let (id, renamed) =
        (job_id(), with(spec(&name, database("d")), |it| it.new_db_name = Some("e".into())));
    for _ in 0..2 {
        block_on(source.nodes[0].backups.start_restore(id, "alice", renamed.clone())).unwrap();
    }
    assert_eq!(finish(&source, id).status, "succeeded");
    let expected: Vec<_> = dump(&source, "d").iter().map(|it| it.replace(" d.", " e.")).collect();
    assert_eq!(dump(&source, "e"), expected);
    assert_eq!(sql(&source, &COMMENTS.replace(" d.", " e.")), sql(&source, COMMENTS));
    let grantees = "SELECT DISTINCT grantee FROM e.information_schema.table_privileges WHERE table_schema = 's'";
    assert_eq!(sql(&source, grantees), ["alice"]);
    check_writes(&source, "e");
    check_writes(&source, "d");
}

#[test]
fn tables_bring_their_types_and_schemas_or_use_those_of_the_database() {
    let (_, source, name) = source();
    sql(&source, "CREATE DATABASE e");
    let into = |patterns| with(spec(&name, tables(patterns)), |it| it.into_db = Some("e".into()));
    restore(&source, into("d.s.* d.parent d.glad d.public.numbers"));
    check_writes(&source, "e");
    sql(&source, "SET database = d; DROP TABLE parent CASCADE; ALTER TYPE s.mood ADD VALUE 'new'");
    restore(&source, spec(&name, tables("d.parent")));
    let query = "SET database = d; SELECT id FROM parent, s.child WHERE m = ms[1]";
    assert_eq!(sql(&source, query), ["1"]);
    assert_eq!(start(&source, into("d.parent")).unwrap_err().code, SqlState::DUPLICATE_TABLE);
    sql(
        &source,
        "SET database = e; DROP TABLE parent CASCADE; ALTER TYPE s.mood RENAME VALUE 'sad' TO 'low'",
    );
    assert_eq!(start(&source, into("d.parent")).unwrap_err().code, SqlState::DUPLICATE_OBJECT);
}

#[test]
fn a_missing_dependency_needs_its_option() {
    let (seed, _, name) = source();
    let target = cluster_with(seed, "CREATE DATABASE d");
    let mut spec = spec(&name, tables("d.s.*"));
    type Edit = fn(&mut RestoreOptions);
    let options: [(&str, Edit); 3] = [
        ("skip_missing_views", |it| it.skip_missing_views = true),
        ("skip_missing_foreign_keys", |it| it.skip_missing_foreign_keys = true),
        ("skip_missing_sequences", |it| it.skip_missing_sequences = true),
    ];
    for (option, set) in options {
        let error = start(&target, spec.clone()).unwrap_err();
        assert!(error.fields().hint.unwrap().contains(option), "{error:?}");
        set(&mut spec.options);
    }
    restore(&target, spec);
    let script = "INSERT INTO d.s.child (n, p) VALUES (1, 99); SELECT count(*) FROM d.s.child";
    assert_eq!(sql(&target, script), ["3"]);
    assert_eq!(error_of(&target, "SELECT FROM d.s.joined").code, SqlState::UNDEFINED_TABLE);
}

#[test]
fn a_backup_restores_only_its_own_scope() {
    let (seed, name) = (crdb_testkit::seed(), destination());
    let source = cluster_with(seed, EVERYTHING);
    let catalog = source.nodes[1].runtime.catalog().latest().unwrap();
    let parent = catalog.relation_id(catalog.database("d").unwrap().id, "parent").unwrap();
    back_up(&source, &name, BackupScope::Tables(vec![parent]), false);
    let target = cluster_with(seed, "CREATE DATABASE d");
    for (targets, code) in [
        (RestoreTargets::Cluster, SqlState::INVALID_PARAMETER_VALUE),
        (database("d"), SqlState::INVALID_CATALOG_NAME),
        (tables("d.users"), SqlState::UNDEFINED_TABLE),
        (tables("d.numbers"), SqlState::UNDEFINED_TABLE),
    ] {
        assert_eq!(start(&target, spec(&name, targets)).unwrap_err().code, code);
    }
    restore(&target, spec(&name, tables("d.*")));
    assert_eq!(
        sql(&target, "SET database = d; INSERT INTO parent DEFAULT VALUES RETURNING id"),
        ["3"]
    );
}

#[test]
fn a_backup_of_a_newer_cluster_version_is_refused() {
    let (seed, name) = (crdb_testkit::seed(), destination());
    let source = cluster_with(seed, "CREATE DATABASE d");
    let newer = Version::new(99, 0, 0).to_string();
    put(&source.local, layout::setting_key("version"), newer.into());
    block_on(source.nodes[1].runtime.refresh_settings()).unwrap();
    back_up(&source, &name, BackupScope::Cluster, false);
    let error = start(&cluster(seed), spec(&name, database("d"))).unwrap_err();
    assert!(error.message.contains("99.0"), "{error:?}");
}

#[test]
fn a_table_comes_back_beside_its_original() {
    let (_, source, name) = source();
    sql(&source, "CREATE SEQUENCE d.old_id_seq; CREATE INDEX old_pkey ON d.users (id)");
    let renamed = |patterns, new: &str| {
        with(spec(&name, tables(patterns)), |it| it.new_table_name = Some(new.into()))
    };
    let original = dump(&source, "d");
    restore(&source, renamed("d.parent", "old"));
    let names = "SELECT relname FROM d.pg_catalog.pg_class WHERE relname LIKE 'old%' ORDER BY 1";
    let expected = ["old", "old_by_mood", "old_id_seq", "old_id_seq1", "old_pkey", "old_pkey1"];
    assert_eq!(sql(&source, names), expected);
    let script = "SET database = d; INSERT INTO old DEFAULT VALUES;\
        SELECT old.id, parent.id FROM old@old_by_mood JOIN parent USING (m) ORDER BY 1";
    assert_eq!(sql(&source, script), ["1 1", "2 2", "3 2"]);
    sql(&source, "DROP TABLE d.old");
    assert_eq!(dump(&source, "d"), original);
    check_writes(&source, "d");
    for (patterns, new, code) in [
        ("d.parent", "users", SqlState::DUPLICATE_TABLE),
        ("d.parent", "", SqlState::INVALID_NAME),
        ("d.parent", &"n".repeat(64), SqlState::INVALID_NAME),
        ("d.parent d.users", "x", SqlState::INVALID_PARAMETER_VALUE),
        ("d.*", "x", SqlState::INVALID_PARAMETER_VALUE),
        ("d.numbers", "x", SqlState::WRONG_OBJECT_TYPE),
    ] {
        assert_eq!(start(&source, renamed(patterns, new)).unwrap_err().code, code, "{patterns}");
    }
}

#[test]
fn grants_come_back_for_the_roles_of_the_same_names() {
    let (seed, name) = (crdb_testkit::seed(), destination());
    let source = cluster_with(seed, EVERYTHING);
    sql(&source, &format!("BACKUP DATABASE d INTO 'memory://{name}'"));
    let target = cluster_with(seed, "CREATE USER other");
    let granted = |targets| with(spec(&name, targets), |it| it.grants = true);
    let missing = start(&target, granted(database("d"))).unwrap_err();
    assert!(missing.message.ends_with("do not exist: \"alice\", \"readers\""), "{missing:?}");
    sql(&target, "CREATE ROLE readers; CREATE USER alice");
    let denied =
        block_on(target.nodes[1].backups.start_restore(job_id(), "other", granted(database("d"))));
    assert_eq!(denied.unwrap_err().code, SqlState::INSUFFICIENT_PRIVILEGE);
    let id = start(&target, granted(database("d"))).unwrap();
    sql(&target, "DROP USER alice; CREATE USER alice");
    assert!(finish(&target, id).error.contains("\"alice\" was changed or dropped"));

    restore(&target, granted(database("d")));
    sql(&target, "DROP TABLE d.users");
    restore(&target, granted(tables("d.users")));
    for query in [
        "SET database = d; SHOW GRANTS",
        "SET database = d; SELECT tablename, tableowner FROM pg_tables ORDER BY 1",
        "SET database = d; CREATE TABLE s.later (k INT); SHOW GRANTS ON s.later",
    ] {
        assert_eq!(sql(&target, query), sql(&source, query), "{query}");
    }
    assert!(target.nodes[0].schema.login("alice").unwrap().verifier.is_none());
}

#[test]
fn a_cluster_restore_adds_to_the_list_of_managed_settings() {
    let [source, target] = ["c, a", "b,a"].map(|names| {
        let set = format!("SET CLUSTER SETTING cluster.managed_settings = '{names}'");
        cluster_with(crdb_testkit::seed(), &set)
    });
    let id = start(&target, spec(&backed_up(&source), RestoreTargets::Cluster)).unwrap();
    assert_eq!(finish(&target, id).status, "succeeded");
    assert_eq!(sql(&target, "SHOW CLUSTER SETTING cluster.managed_settings"), ["a,b,c"]);
}

#[test]
fn a_cluster_restore_does_not_take_over_a_renamed_database() {
    let [source, target] =
        ["CREATE DATABASE d"; 2].map(|it| cluster_with(crdb_testkit::seed(), it));
    let id = start(&target, spec(&backed_up(&source), RestoreTargets::Cluster)).unwrap();
    sql(&target, "ALTER DATABASE d RENAME TO mine; CREATE TABLE mine.kept AS SELECT 1");
    assert_eq!(finish(&target, id).status, "failed");
    assert_eq!(sql(&target, "TABLE mine.kept"), ["1"]);
}

#[test]
fn a_name_without_a_schema_follows_the_search_path() {
    let script = "CREATE SCHEMA root; CREATE TABLE root.t AS SELECT 'own' AS v; \
        CREATE TABLE public.t AS SELECT 'public' AS v; BACKUP DATABASE defaultdb INTO 'memory://path'; \
        BACKUP TABLE public.t INTO 'memory://path'; DROP SCHEMA root CASCADE";
    let cluster = cluster_with(crdb_testkit::seed(), script);
    sql(&cluster, "RESTORE TABLE t FROM LATEST IN 'memory://path' WITH new_table_name = 'copy'");
    assert_eq!(sql(&cluster, "TABLE root.copy"), ["own"]);
}

#[test]
fn latest_knows_the_sequences_and_schemas_of_a_backup_of_tables() {
    let script = "CREATE DATABASE d; CREATE DATABASE e; CREATE DATABASE f; SET database = d; CREATE SEQUENCE free; \
        CREATE TABLE t (id INT GENERATED ALWAYS AS IDENTITY); BACKUP DATABASE d INTO 'memory://held'; \
        INSERT INTO t DEFAULT VALUES; BACKUP TABLE t INTO 'memory://held'; \
        CREATE SCHEMA s; CREATE TABLE s.t (); BACKUP TABLE s.t INTO 'memory://held'";
    let cluster = cluster_with(crdb_testkit::seed(), script);
    sql(&cluster, "RESTORE TABLE d.* FROM LATEST IN 'memory://held' WITH into_db = 'e'");
    assert_eq!(sql(&cluster, "SELECT nextval('e.public.free')"), ["1"]);
    sql(
        &cluster,
        "RESTORE TABLE d.t, d.t_id_seq FROM LATEST IN 'memory://held' WITH into_db = 'f'",
    );
    assert_eq!(sql(&cluster, "TABLE f.t"), ["1"]);
}

#[test]
fn a_cluster_from_a_stale_collection_does_not_hide_newer_backups() {
    let script = "BACKUP INTO 'memory://stale'; CREATE TABLE t (); BACKUP INTO 'memory://newer'";
    let target = cluster_with(crdb_testkit::seed(), script).successor();
    let session = &mut target.session(0);
    block_on(rows(
        session,
        "RESTORE FROM LATEST IN 'memory://stale'; BACKUP INTO 'memory://stale'",
    ));
    let refused = block_on(run(session, "BACKUP INTO 'memory://newer'"));
    assert!(refused.unwrap_err().message.contains("take_over"));
}

#[test]
fn latest_tells_a_schema_from_a_database_of_its_name() {
    let script = "CREATE DATABASE app; CREATE TABLE app.public.t AS SELECT 'database' AS v; CREATE SCHEMA app; \
        CREATE TABLE app.t AS SELECT 'schema' AS v; BACKUP INTO 'memory://both'; BACKUP DATABASE app INTO 'memory://both'";
    let cluster = cluster_with(crdb_testkit::seed(), script);
    sql(
        &cluster,
        "RESTORE TABLE app.t FROM LATEST IN 'memory://both' WITH new_table_name = 'copy'",
    );
    assert_eq!(sql(&cluster, "TABLE defaultdb.app.copy"), ["schema"]);
    sql(&cluster, "DROP TABLE app.t; BACKUP INTO 'memory://both'");
    let error = error_of(&cluster, "RESTORE TABLE app.t FROM LATEST IN 'memory://both'");
    assert_eq!(error.code, SqlState::UNDEFINED_TABLE);
}

#[test]
fn latest_takes_no_older_copy_of_an_object_that_the_newest_chain_has_lost() {
    let into = |chain| format!("BACKUP TABLE d.* INTO {chain} 'memory://dropped'");
    let (full, incremental) = (into(""), into("LATEST IN"));
    let script = format!(
        "CREATE DATABASE d; CREATE TABLE d.kept (); {full}; CREATE TABLE d.t (k INT); CREATE TABLE d.u (); \
         BACKUP DATABASE d INTO 'memory://dropped'; INSERT INTO d.t VALUES (1); {incremental}; \
         DROP TABLE d.t; {incremental}; ALTER TABLE d.u RENAME TO v; {incremental}"
    );
    let cluster = cluster_with(crdb_testkit::seed(), &script);
    for table in ["t", "u"] {
        let restore = format!("RESTORE TABLE d.{table} FROM LATEST IN 'memory://dropped'");
        assert_eq!(error_of(&cluster, &restore).code, SqlState::UNDEFINED_TABLE);
    }
}

#[test]
fn latest_passes_over_a_table_that_once_was_the_only_one() {
    let script = "CREATE DATABASE d; CREATE TABLE d.a (); BACKUP TABLE d.a INTO 'memory://only'; CREATE TABLE d.b AS SELECT 1; \
        BACKUP DATABASE d INTO 'memory://only'; BACKUP TABLE d.a INTO LATEST IN 'memory://only'; \
        RESTORE TABLE d.* FROM LATEST IN 'memory://only' WITH into_db = 'defaultdb'";
    assert_eq!(sql(&cluster_with(crdb_testkit::seed(), script), "TABLE b"), ["1"]);
}

#[test]
fn a_lost_end_does_not_make_another_chain_the_latest() {
    let script = "CREATE DATABASE d; BACKUP DATABASE d INTO 'memory://two'; BACKUP INTO 'memory://two'; \
        BACKUP DATABASE d INTO LATEST IN 'memory://two'";
    let cluster = cluster_with(crdb_testkit::seed(), script);
    let files = crate::harness::DESTINATIONS.with(|it| it.memory("two")).unwrap();
    files.files().iter().filter(|it| it.contains("/000001")).for_each(|it| files.remove(it));
    let restore = "RESTORE DATABASE d FROM LATEST IN 'memory://two' WITH new_db_name = 'e'";
    assert!(error_of(&cluster, restore).message.contains("has lost its newest backup"));
}

#[test]
fn the_foreign_keys_of_different_tables_keep_their_order() {
    let script = "CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE b (f INT); \
        CREATE TABLE a (f INT REFERENCES p); ALTER TABLE b ADD FOREIGN KEY (f) REFERENCES p";
    let [source, target] = [script, "SELECT 1"].map(|it| cluster_with(crdb_testkit::seed(), it));
    let id = start(&target, spec(&backed_up(&source), RestoreTargets::Cluster)).unwrap();
    assert_eq!(finish(&target, id).status, "succeeded");
    let keys = "SELECT conname FROM pg_constraint WHERE contype = 'f' ORDER BY oid";
    assert_eq!(sql(&target, keys), ["a_f_fkey", "b_f_fkey"]);
}

#[test]
fn a_partitioned_table_is_restored_with_its_partitions() {
    let seed = crdb_testkit::seed();
    let script = "CREATE TYPE mood AS ENUM ('sad', 'ok');\
        CREATE TABLE p (m mood PRIMARY KEY, n INT, UNIQUE (n, m)) PARTITION BY LIST (m);\
        CREATE TABLE sad PARTITION OF p FOR VALUES IN ('sad'); CREATE TABLE rest PARTITION OF p DEFAULT;\
        INSERT INTO p VALUES ('sad', 1), ('ok', 2)";
    let name = backed_up(&cluster_with(seed, script));
    let whole = cluster_with(seed, OTHER_IDS);
    restore(&whole, spec(&name, tables("p")));
    for key in ["m", "n, m"] {
        let upsert = format!("INSERT INTO p VALUES ('sad', 1) ON CONFLICT ({key}) DO NOTHING");
        sql(&whole, &upsert);
    }
    assert_eq!(
        sql(&whole, "SELECT tableoid::regclass, * FROM p ORDER BY n"),
        ["sad sad 1", "rest ok 2"]
    );
    let bound = "SELECT relpartbound FROM pg_class WHERE relname = 'sad'";
    assert_eq!(sql(&whole, bound), ["FOR VALUES IN ('sad')"]);
    let alone = cluster(seed);
    restore(&alone, spec(&name, tables("sad")));
    assert_eq!(sql(&alone, "INSERT INTO sad VALUES ('ok', 3); SELECT count(*) FROM sad"), ["2"]);
}

#[test]
fn a_wildcard_holds_the_partitions_in_other_schemas() {
    let script = "CREATE SCHEMA parts; CREATE TABLE p (k INT) PARTITION BY LIST (k); \
        CREATE TABLE parts.one PARTITION OF p FOR VALUES IN (1); INSERT INTO p VALUES (1); \
        BACKUP TABLE public.* INTO 'memory://schemas'";
    let cluster = cluster_with(crdb_testkit::seed(), script);
    let restored = |target: &str| {
        sql(&cluster, "DROP TABLE p");
        sql(&cluster, &format!("RESTORE TABLE {target} FROM LATEST IN 'memory://schemas'"));
        sql(&cluster, "SELECT tableoid::regclass, k FROM p ORDER BY k")
    };
    assert_eq!(restored("public.*"), ["parts.one 1"]);
    sql(&cluster, "CREATE TABLE parts.two PARTITION OF p DEFAULT; INSERT INTO p VALUES (2)");
    sql(&cluster, "BACKUP TABLE public.* INTO LATEST IN 'memory://schemas'");
    for target in ["p", "public.*", "defaultdb.*"] {
        assert_eq!(restored(target), ["parts.one 1", "parts.two 2"], "{target}");
    }
}

#[test]
fn revision_history_holds_the_partitions_that_a_table_has_lost() {
    let set_up = "CREATE SCHEMA parts; CREATE TABLE p (k INT NOT NULL) PARTITION BY LIST (k); \
        CREATE TABLE one PARTITION OF p FOR VALUES IN (1); INSERT INTO p VALUES (1)";
    let gain = "CREATE TABLE parts.two PARTITION OF p FOR VALUES IN (2); INSERT INTO p VALUES (2); \
        CREATE TABLE parts.three (k SERIAL); INSERT INTO parts.three VALUES (3); \
        ALTER TABLE p ATTACH PARTITION parts.three DEFAULT";
    let lose = "DROP TABLE parts.two; ALTER TABLE p DETACH PARTITION parts.three";
    for (target, is_full) in [("p", false), ("p", true), ("public.*", false), ("public.*", true)] {
        let (cluster, name) = (cluster_with(crdb_testkit::seed(), set_up), destination());
        let back_up = |chain: &str| {
            let into = format!("INTO {chain} 'memory://{name}' WITH revision_history");
            sql(&cluster, &format!("BACKUP TABLE {target} {into}"));
        };
        if !is_full {
            back_up("");
        }
        sql(&cluster, gain);
        let as_of = Some(cluster.local.clock().now());
        sql(&cluster, lose);
        back_up(if is_full { "" } else { "LATEST IN" });
        // The former partitions do not keep the chain from being continued.
        back_up("LATEST IN");
        sql(&cluster, "DROP TABLE p, parts.three");
        restore(&cluster, RestoreSpec { as_of, ..spec(&name, tables("p")) });
        assert_eq!(sql(&cluster, "SELECT k FROM p ORDER BY k"), ["1", "2", "3"], "{target}");
        sql(&cluster, "DROP TABLE p");
        restore(&cluster, RestoreSpec { as_of, ..spec(&name, tables("parts.two")) });
        assert_eq!(sql(&cluster, "TABLE parts.two"), ["2"], "{target}");
        restore(&cluster, spec(&name, tables("p")));
        assert_eq!(sql(&cluster, "TABLE p"), ["1"], "{target}");
    }
}

#[test]
fn a_partitioned_table_takes_the_new_name_and_its_partitions_follow() {
    let script = "CREATE SCHEMA parts; \
        CREATE TABLE p (k INT PRIMARY KEY, n SERIAL, UNIQUE (n, k)) PARTITION BY LIST (k); \
        CREATE TABLE p_one PARTITION OF p FOR VALUES IN (1, 3); \
        CREATE TABLE parts.rest PARTITION OF p DEFAULT; INSERT INTO p VALUES (1), (2); \
        BACKUP TABLE p INTO 'memory://renamed'";
    let cluster = cluster_with(crdb_testkit::seed(), script);
    let restore = "RESTORE TABLE p FROM LATEST IN 'memory://renamed' WITH new_table_name = 'q'";
    sql(&cluster, restore);
    sql(&cluster, "DROP TABLE p");
    sql(
        &cluster,
        "INSERT INTO q_one VALUES (3); INSERT INTO q VALUES (1), (4) ON CONFLICT (k) DO NOTHING",
    );
    assert_eq!(
        sql(&cluster, "SELECT tableoid::regclass, k FROM q ORDER BY k"),
        ["q_one 1", "parts.q_rest 2", "q_one 3", "parts.q_rest 4"]
    );
    let indexes = "SELECT indexname FROM pg_indexes WHERE tablename = 'q_one' ORDER BY 1";
    assert_eq!(sql(&cluster, indexes), ["q_one_n_k_key", "q_one_pkey"]);
}

#[test]
fn a_table_brings_the_types_that_its_domains_and_composite_types_consist_of() {
    let script = "CREATE DATABASE d; SET database = d; CREATE TYPE mood AS ENUM ('sad', 'ok');\
        CREATE DOMAIN pos AS INT CHECK (VALUE > 0); CREATE DOMAIN one AS pos DEFAULT 1;\
        CREATE TYPE part AS (m mood, ms mood[], p pos); CREATE TYPE whole AS (parts part[]);\
        CREATE TABLE t (k one PRIMARY KEY, w whole);\
        INSERT INTO t VALUES (2, ROW(ARRAY[ROW('ok', '{sad}', 3)::part]));\
        ALTER TABLE t ADD COLUMN later part DEFAULT '(sad,{ok},4)'";
    let seed = crdb_testkit::seed();
    let (name, target) = (backed_up(&cluster_with(seed, script)), cluster_with(seed, OTHER_IDS));
    sql(&target, "CREATE DATABASE d");
    restore(&target, spec(&name, tables("d.public.t")));
    let read = "SET database = d; \
        INSERT INTO t DEFAULT VALUES; SELECT k, to_jsonb((w).parts[1]), later FROM t ORDER BY k DESC LIMIT 1";
    let expected = [r#"2 {"m": "ok", "ms": ["sad"], "p": 3} (sad,{ok},4)"#];
    assert_eq!(sql(&target, read), expected);
    assert_eq!(error_of(&target, "INSERT INTO d.t (k) VALUES (0)").code, SqlState::CHECK_VIOLATION);
    // The second restore finds its types there, unless they have changed.
    sql(&target, "SET database = d; DROP TABLE t");
    restore(&target, spec(&name, tables("d.public.t")));
    sql(&target, "SET database = d; DROP TABLE t; ALTER DOMAIN pos DROP CONSTRAINT pos_check");
    let error = start(&target, spec(&name, tables("d.public.t"))).unwrap_err();
    assert_eq!(error.code, SqlState::DUPLICATE_OBJECT);
}
