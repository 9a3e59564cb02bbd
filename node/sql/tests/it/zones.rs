//! Zone configuration changes racing with schema changes, under seeded interleavings. No
//! configuration outlives its table's rows, and no acknowledged one is lost.

use std::sync::Arc;

use crdb_keys::layout;
use crdb_proto::kv;
use crdb_sql::{Datum, SqlState};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::harness::{Cluster, block_on, interleave, put, run};

const SEEDS: u64 = 60;

/// Counts the stored zone configurations.
fn stored(cluster: &Cluster) -> usize {
    let span = layout::zone_config_span();
    let scan = kv::ScanRequest { start: span.start, end: span.end, ..kv::ScanRequest::default() };
    let requests = vec![kv::Request { kind: Some(kv::request::Kind::Scan(scan)) }];
    let batch = kv::BatchRequest { header: None, requests };
    match cluster.local.execute(&batch).unwrap().responses.remove(0).kind {
        Some(kv::response::Kind::Scan(scan)) => scan.rows.len(),
        other => panic!("not a scan: {other:?}"),
    }
}

/// Runs a statement on a gateway; a table that is gone by then is fine.
fn statement<'c>(
    cluster: &'c Arc<Cluster>,
    gateway: usize,
    sql: &'static str,
) -> BoxFuture<'c, ()> {
    async move {
        let mut session = cluster.session(gateway);
        match run(&mut session, sql).await {
            Ok(_) => {}
            Err(error) if error.code == SqlState::UNDEFINED_TABLE && sql.contains("gone") => {}
            Err(error) => panic!("{sql}: {error:?}"),
        }
    }
    .boxed()
}

#[test]
fn the_ttl_setting_of_version_0_1_becomes_that_of_the_default_zone() {
    let cluster = Cluster::new(2);
    let mut session = cluster.session(0);
    let mut query = |sql: &str| block_on(run(&mut session, sql)).unwrap().rows;
    let store_setting = || put(&cluster.local, layout::setting_key("kv.gc.ttl"), "48h0m0s".into());
    let migrate = |gateway: usize| block_on(cluster.nodes[gateway].schema.migrate()).unwrap();
    let has_ttl = |seconds: u32| {
        format!(
            "SELECT raw_config_sql LIKE '%gc.ttlseconds = {seconds},%' \
             FROM [SHOW ZONE CONFIGURATION FOR RANGE default]"
        )
    };
    migrate(0);
    assert_eq!(stored(&cluster), 0);
    store_setting();
    migrate(0);
    assert_eq!(query(&has_ttl(172_800)), [[Datum::Bool(true)]]);

    // A node that read the setting before it was removed does not undo a later change.
    query("ALTER RANGE default CONFIGURE ZONE USING gc.ttlseconds = 90");
    store_setting();
    migrate(1);
    assert_eq!(query(&has_ttl(90)), [[Datum::Bool(true)]]);

    // The setting is gone, so a zone that is reset stays so.
    query("ALTER RANGE default CONFIGURE ZONE USING DEFAULT");
    migrate(0);
    assert_eq!(query(&has_ttl(14_400)), [[Datum::Bool(true)]]);
}

#[test]
fn a_zone_configuration_is_removed_only_with_its_table() {
    for seed in 0..SEEDS {
        let cluster = Cluster::of_seed(2, seed);
        cluster.set_regions(&["eu"]);
        let mut session = cluster.session(0);
        for table in ["gone", "kept"] {
            block_on(run(&mut session, &format!("CREATE TABLE {table} (id INT PRIMARY KEY)")))
                .unwrap();
        }
        let configure = "ALTER TABLE gone CONFIGURE ZONE USING gc.ttlseconds = 60";
        interleave(
            seed,
            vec![
                statement(&cluster, 0, configure),
                statement(&cluster, 1, "DROP TABLE gone"),
                statement(&cluster, 1, "ALTER TABLE kept CONFIGURE ZONE USING gc.ttlseconds = 7"),
                statement(&cluster, 0, "ALTER TABLE kept CONFIGURE ZONE USING num_replicas = 5"),
                statement(&cluster, 0, "TRUNCATE kept"),
            ],
        );
        // The table never had a row, so the first round of maintenance releases it.
        block_on(cluster.nodes.last().unwrap().schema.maintain_catalog()).unwrap();
        assert_eq!(stored(&cluster), 1, "seed {seed}");
        // Nothing notifies gateway 0 of gateway 1's last change, so force a catalog read with a
        // schema change.
        block_on(run(&mut session, "DROP TABLE IF EXISTS gone")).unwrap();
        let sql = "SELECT raw_config_yaml FROM crdb_internal.zones WHERE table_name = 'kept'";
        let rows = block_on(run(&mut session, sql)).unwrap().rows;
        let both = Datum::text("gc:\n  ttlseconds: 7\nnum_replicas: 5\n");
        assert_eq!(rows, [vec![both]], "seed {seed}");
    }
}
