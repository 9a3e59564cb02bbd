//! Schema changes after a recovery has taken the catalog back, but not the tables' ranges.

use std::ops::ControlFlow;

use crdb_keys::layout;
use crdb_sql::catalog::VersionRecord;
use crdb_storage::{Durability, Engine as _, Family, Reader as _, WriteBatch, mvcc};

use crate::harness::{Cluster, block_on, put, rows};
use crate::restore::scan;

/// Returns the batch that puts the system keys back into their present state.
fn system_copy(cluster: &Cluster) -> WriteBatch {
    let ((start, end), mut copy) = (mvcc::engine_span(&layout::system_span()), WriteBatch::new());
    copy.delete_range(Family::State, start.clone(), end.clone());
    let mut keep = |key: &[u8], value: &[u8]| {
        copy.put(Family::State, key.to_vec(), value.to_vec());
        Ok(ControlFlow::Continue(()))
    };
    cluster.local.engine().scan(Family::State, &start, &end, &mut keep).unwrap();
    copy
}

#[test]
fn new_columns_indexes_and_counters_inherit_nothing_from_lost_ones() {
    let cluster = Cluster::new(1).upgraded();
    let sql = |script: &str| block_on(rows(&mut cluster.session(0), script));
    sql("CREATE TABLE a (k INT PRIMARY KEY, v INT); INSERT INTO a VALUES (1, 1), (2, 2)");
    sql("CREATE TABLE c (k INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v INT)");
    let copy = system_copy(&cluster);
    sql("ALTER TABLE a ADD salary INT; UPDATE a SET salary = 5000; CREATE INDEX ON a (v)");
    sql("TRUNCATE c RESTART IDENTITY; INSERT INTO c (v) VALUES (77)");

    cluster.local.engine().write(&copy, Durability::Synced).unwrap();
    let (key, version) = (layout::catalog_version_key(), 1_800_000_000_000);
    let stored = scan(&cluster, layout::system_span()).into_iter().find(|it| it.key == key);
    let record = VersionRecord::decode(&stored.unwrap().value).unwrap();
    put(&cluster.local, key, record.skipping_to(version, record.next_id + 1000).encode());
    for _ in 0..2 {
        block_on(cluster.nodes.first().unwrap().schema.skip_lost_ids(version)).unwrap();
    }

    sql("ALTER TABLE a ADD discount INT NOT NULL DEFAULT 0");
    assert_eq!(sql("TABLE a"), ["1 1 0", "2 2 0"]);
    let number = "SELECT max(attnum) FROM pg_attribute WHERE attrelid = 'a'::regclass";
    assert_eq!(sql(number), ["3"]);
    sql("DELETE FROM a WHERE k = 1; UPDATE a SET v = 20; CREATE INDEX by_v ON a (v)");
    assert_eq!(sql("SELECT k, v FROM a@by_v"), ["2 20"]);
    assert_eq!(sql("TRUNCATE c RESTART IDENTITY; INSERT INTO c (v) VALUES (1); TABLE c"), ["1 1"]);
}
