//! Placement by region on real nodes, with the conformance reports and the residency history.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::zone_target::Target;
use crdb_proto::admin::{
    ConformanceRequest, DecommissionPreflightRequest, DecommissionVerdict, DeleteZoneConfigRequest,
    SetZoneConfigRequest, ZoneConfigsRequest, ZoneTable, ZoneTarget,
};
use crdb_proto::kv::ZoneConfig;
use tokio_postgres::Client;
use tonic::Code;

use crate::cli::run;
use crate::cluster::{Node, TestCluster, rows, until, wait_for_rows};

const OF_T: &str = "WHERE target = 'TABLE defaultdb.public.t'";

/// Starts one node in each of the regions eu, east and west, with a table `t` replicated to all.
pub(crate) async fn three_regions(dir: &Path) -> Result<([Node; 3], Client)> {
    three_regions_with_limits(dir, None).await
}

async fn three_regions_with_limits(
    dir: &Path,
    limits: Option<&str>,
) -> Result<([Node; 3], Client)> {
    let node = |region| Node::new(dir, region, "start", &[&format!("--locality=region={region}")]);
    let mut nodes = [node("eu")?, node("east")?, node("west")?];
    let join = nodes.each_ref().map(Node::address).join(",");
    for node in &mut nodes {
        node.push_arg(format!("--join={join}"));
        limits.into_iter().for_each(|it| node.push_env("CRDB_LIMITS", it.to_owned()));
        node.start()?;
    }
    let client = nodes[0].connect().await?;
    rows(&client, "CREATE TABLE t (id INT PRIMARY KEY)").await?;
    rows(&client, "INSERT INTO t VALUES (1)").await?;
    let fewest = "SELECT min(array_length(voting_replicas, 1)) FROM [SHOW CLUSTER RANGES]";
    wait_for_rows(&client, fewest, "3").await?;
    wait_for_rows(&client, "SELECT max(ranges_to_go) FROM system.replication_stats", "0").await?;
    Ok((nodes, client))
}

async fn configure(client: &Client, fields: &str) -> Result<()> {
    rows(client, &format!("ALTER TABLE t CONFIGURE ZONE USING {fields}")).await?;
    wait_for_rows(client, &format!("SELECT ranges_to_go FROM system.replication_stats {OF_T}"), "0")
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_on_a_stopped_node_is_outside_until_the_node_has_deleted_it() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([mut eu, mut east, mut west], client) = three_regions(dir.path()).await?;
    configure(&client, "lease_preferences = '[[+region=eu]]', constraints = '[]'").await?;
    west.kill();
    configure(&client, "constraints = '[+region=eu]'").await?;
    let count = "SELECT array_length(replicas, 1) FROM [SHOW RANGES FROM TABLE t]";
    wait_for_rows(&client, count, "1").await?;
    let stats = format!(
        "SELECT under_replicated_ranges, violating_ranges, unsatisfiable FROM system.replication_stats {OF_T}"
    );
    wait_for_rows(&client, &stats, "1 0 1 of 3 nodes may hold replicas, of which a range needs 3")
        .await?;
    let history = format!("FROM crdb_internal.zone_residency_history {OF_T}");
    let open = format!("SELECT kind, detail LIKE '%region=west%' {history} AND ended IS NULL");
    wait_for_rows(&client, &open, "outside t").await?;

    for node in [&mut eu, &mut east] {
        node.kill();
        node.start()?;
    }
    let client = east.connect().await?;
    let verdict =
        format!("SELECT verdict, inside_since IS NULL FROM crdb_internal.zone_residency {OF_T}");
    wait_for_rows(&client, &verdict, "outside t").await?;
    west.start()?;
    wait_for_rows(&client, &verdict, "inside f").await?;
    let changes = format!("SELECT actor {history} AND kind = 'change'");
    wait_for_rows(&client, &changes, "root; root").await?;
    println!("{}", rows(&client, &format!("SELECT * {history}")).await?.join("\n"));
    wait_for_rows(&client, "SELECT id FROM t", "1").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_leases_and_preflight_follow_the_regions() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([eu, east, _west], client) = three_regions(dir.path()).await?;
    let admin = AdminClient::connect(format!("http://{}", eu.address())).await?;
    let verdict = async |node: &Node| {
        let nodes = vec![node.status().await?.answered_by];
        let request = DecommissionPreflightRequest { nodes, strict: false };
        anyhow::Ok(admin.clone().decommission_preflight(request).await?.into_inner().verdict())
    };
    let shape = "SELECT array_length(voting_replicas, 1), array_length(non_voting_replicas, 1), \
                 lease_holder_locality FROM [SHOW RANGES FROM TABLE t WITH DETAILS]";
    configure(&client, "constraints = '[+region=eu]'").await?;
    wait_for_rows(&client, shape, "1 NULL region=eu").await?;
    ensure!(verdict(&eu).await? == DecommissionVerdict::Refused);
    configure(&client, "constraints = '[-region=eu]', lease_preferences = '[[+region=west]]'")
        .await?;
    wait_for_rows(&client, shape, "2 NULL region=west").await?;
    ensure!(verdict(&east).await? == DecommissionVerdict::Degraded);
    configure(&client, "constraints = '[]', num_voters = 1, voter_constraints = '[+region=east]'")
        .await?;
    wait_for_rows(&client, shape, "1 2 region=east").await?;

    // An unsatisfiable configuration is reported and blocks nothing.
    configure(&client, "num_replicas = 3, constraints = '{+region=eu: 2}'").await?;
    let violated = "SELECT type, config, violating_ranges FROM system.replication_constraint_stats";
    wait_for_rows(&client, violated, "constraint +region=eu:2 1; lease_preference +region=west 1")
        .await?;
    until("status and metrics show the violation", async || {
        let counts = eu.status().await?.ranges.unwrap_or_default();
        let (_, metrics) = east.http_get("/_status/vars").await?;
        let counted =
            metrics.lines().any(|it| it.starts_with("ranges_violating") && it.ends_with(" 1"));
        Ok((counts.constraint_violations == 1 && counted).then_some(()))
    })
    .await?;
    rows(&client, "INSERT INTO t VALUES (2)").await?;
    wait_for_rows(&client, "SELECT count(*) FROM t", "2").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_survives_the_region_that_has_most_of_its_nodes() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut nodes = Vec::new();
    for name in ["a1", "a2", "a3", "b1", "c1"] {
        let locality = format!("--locality=region={}", name.trim_end_matches(char::is_numeric));
        nodes.push(Node::new(dir.path(), name, "start", &[&locality])?);
    }
    let join = nodes.iter().map(Node::address).collect::<Vec<_>>().join(",");
    for node in &mut nodes {
        node.push_arg(format!("--join={join}"));
        node.start()?;
    }
    let [a1, a2, a3, b, _c] = nodes.as_mut_slice() else { unreachable!("there are five") };
    let client = b.connect().await?;
    rows(&client, "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE u (id INT PRIMARY KEY)")
        .await?;
    wait_for_rows(&client, "SELECT count(*) FROM crdb_internal.gossip_nodes WHERE is_live", "5")
        .await?;
    configure(&client, "constraints = '[+region=a]'").await?;
    let critical =
        "SELECT target, locality, at_risk_ranges FROM system.replication_critical_localities";
    wait_for_rows(&client, critical, "TABLE defaultdb.public.t region=a 1").await?;
    wait_for_rows(&client, "SELECT max(ranges_to_go) FROM system.replication_stats", "0").await?;
    let host = format!("--host={}", b.address());
    until("status and metrics show the critical region", async || {
        let status =
            run(Path::new("."), &["node", "status", "--ranges", "--insecure", &host]).await?;
        let shown = status.stdout.lines().filter(|line| line.ends_with("\tregion=a")).count();
        let mut counted = 0;
        for node in [&*a1, &*a2, &*a3] {
            let (_, metrics) = node.http_get("/_status/vars").await?;
            counted +=
                metrics.matches("critical_locality_ranges{locality=\"region=a\"} 1\n").count();
        }
        Ok(((shown, counted) == (3, 1)).then_some(()))
    })
    .await?;

    for node in [a1, a2, a3] {
        node.kill();
    }
    b.execute_retrying("UPSERT INTO u VALUES (1)").await?;
    b.execute_retrying("CREATE TABLE IF NOT EXISTS v (id INT PRIMARY KEY)").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_keeps_its_zones_through_drift_and_leaves_the_others_alone() -> Result<()> {
    let mut cluster = TestCluster::start(1).await?;
    let node = cluster.node(1)?;
    let client = node.connect().await?;
    let mut admin = AdminClient::connect(format!("http://{}", node.address())).await?;
    let target = ZoneTarget { target: Some(Target::Database("defaultdb".to_owned())) };
    let set = |take_over| SetZoneConfigRequest {
        target: Some(target.clone()),
        config: Some(ZoneConfig { gc_ttl_seconds: Some(600), ..ZoneConfig::default() }),
        replace: true,
        owner: "robot".to_owned(),
        take_over,
    };
    let delete = |owner: &str| DeleteZoneConfigRequest {
        target: Some(target.clone()),
        owner: owner.to_owned(),
    };
    rows(&client, "ALTER DATABASE defaultdb CONFIGURE ZONE USING gc.ttlseconds = 600").await?;
    let not_owned = |status: tonic::Status| status.code() == Code::FailedPrecondition;
    ensure!(admin.set_zone_config(set(false)).await.is_err_and(not_owned));
    admin.set_zone_config(set(true)).await?;
    rows(&client, "ALTER DATABASE defaultdb CONFIGURE ZONE USING DEFAULT").await?;
    let zones = admin.zone_configs(ZoneConfigsRequest { targets: vec![target.clone()] }).await?;
    ensure!(zones.get_ref().zones.iter().any(|it| it.stored && it.owner == "robot"), "{zones:?}");
    // The second call changes nothing and adds nothing to the history.
    admin.set_zone_config(set(false)).await?;
    admin.set_zone_config(set(false)).await?;
    let request = ConformanceRequest { targets: vec![target.clone()], with_history: true };
    let zone = admin.conformance(request).await?.into_inner().zones.pop().context("a zone")?;
    let history = zone.residency.context("a history")?.history;
    ensure!(
        history.iter().map(|it| &it.actor).eq(["root", "robot", "root", "robot"]),
        "{history:?}"
    );
    ensure!(history.last().is_some_and(|last| last.from_nanos == zone.applied_at_nanos));
    ensure!(admin.delete_zone_config(delete("other")).await.is_err_and(not_owned));
    ensure!(admin.delete_zone_config(delete("robot")).await?.into_inner().removed);
    let summary = "SELECT summary FROM crdb_internal.zone_residency WHERE target LIKE '%defaultdb'";
    wait_for_rows(&client, summary, "the zone configuration was removed").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_report_names_the_zones_that_a_table_loosens() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([eu, _east, _west], client) = three_regions(dir.path()).await?;
    let mut admin = AdminClient::connect(format!("http://{}", eu.address())).await?;
    let confine = "ALTER DATABASE defaultdb CONFIGURE ZONE USING constraints = '[-region=west]'";
    rows(&client, confine).await?;
    for (constraints, expected) in [("[+region=eu]", &[][..]), ("[]", &["DATABASE defaultdb"])] {
        configure(&client, &format!("constraints = '{constraints}'")).await?;
        let zones = admin.conformance(ConformanceRequest::default()).await?.into_inner().zones;
        let table = zones.iter().find(|it| it.name == "TABLE defaultdb.public.t");
        let ids = &table.context("the table has no report")?.loosened_zone_ids;
        let loosened = zones.iter().filter(|it| ids.contains(&it.zone_id));
        ensure!(Vec::from_iter(loosened.map(|it| it.name.as_str())) == expected, "{ids:?}");
    }
    client.batch_execute("INSERT INTO t VALUES (-1)").await?;
    client.batch_execute("DROP TABLE t").await?;
    let zones = admin.conformance(ConformanceRequest::default()).await?.into_inner().zones;
    let table = zones.iter().find(|it| it.name == "TABLE defaultdb.public.t (dropped)");
    ensure!(table.is_some_and(|it| it.loosened_zone_ids.len() == 1), "{zones:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_empty_ranges_of_a_planned_index_are_no_copies_outside() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ([eu, _east, mut west], client) = three_regions(dir.path()).await?;
    for sql in [
        "CREATE TABLE p (k INT PRIMARY KEY, v INT) PARTITION BY LIST (k) (PARTITION w VALUES IN (1))",
        "ALTER PARTITION w OF TABLE p CONFIGURE ZONE USING constraints = '[+region=west]'",
    ] {
        rows(&client, sql).await?;
    }
    let verdict = "SELECT verdict FROM crdb_internal.zone_residency WHERE target LIKE 'PARTITION%'";
    wait_for_rows(&client, verdict, "inside").await?;
    // Without its only allowed node, the index stays planned.
    west.kill();
    let check = async {
        let waiting = "SELECT count(*) FROM [SHOW JOBS] WHERE running_status LIKE '%their zones'";
        wait_for_rows(&client, waiting, "1").await?;
        let verdict = rows(&client, verdict).await?;
        ensure!(verdict == ["unknown"], "{verdict:?}");
        Ok(())
    };
    let creator = eu.connect().await?;
    tokio::select! {
        checked = check => checked,
        created = rows(&creator, "CREATE INDEX ON p (v)") => bail!("it did not wait: {created:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_counts_the_splits_and_merges_of_ranges_that_it_never_sees() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let limits = "server.merge_cold_period=100,server.merge_retry_delay=200";
    let ([_eu, _east, west], client) = three_regions_with_limits(dir.path(), Some(limits)).await?;
    configure(&client, "num_replicas = 1, constraints = '[+region=eu]'").await?;
    for (change, ranges) in [("SPLIT AT VALUES (2), (3), (4)", "4"), ("UNSPLIT ALL", "1")] {
        rows(&client, &format!("ALTER TABLE t {change}")).await?;
        wait_for_rows(&client, "SELECT count(*) FROM [SHOW RANGES FROM TABLE t]", ranges).await?;
        until("the status has the number of ranges", async || {
            let real = rows(&client, "SELECT count(*) FROM [SHOW CLUSTER RANGES]").await?;
            let reported = west.status().await?.ranges.unwrap_or_default().total;
            Ok((real == [reported.to_string()]).then_some(()))
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_with_a_period_in_its_name_is_not_taken_for_one_in_a_schema() -> Result<()> {
    let mut cluster = TestCluster::start(1).await?;
    let node = cluster.node(1)?;
    let client = node.connect().await?;
    let mut admin = AdminClient::connect(format!("http://{}", node.address())).await?;
    rows(&client, "CREATE SCHEMA s").await?;
    for (table, ttl) in [("s.t", 100), ("\"s.t\"", 200)] {
        rows(&client, &format!("CREATE TABLE {table} (k INT)")).await?;
        let configure = format!("ALTER TABLE {table} CONFIGURE ZONE USING gc.ttlseconds = {ttl}");
        rows(&client, &configure).await?;
    }
    let target = |name: &str| {
        let table = ZoneTable { database: "defaultdb".to_owned(), name: name.to_owned() };
        ZoneTarget { target: Some(Target::Table(table)) }
    };
    let zones = admin.zone_configs(ZoneConfigsRequest::default()).await?.into_inner().zones;
    let ttl = |name| {
        zones.iter().find(|it| it.target == Some(target(name)))?.own.as_ref()?.gc_ttl_seconds
    };
    ensure!(["s.t", "public.s.t"].map(ttl) == [Some(100), Some(200)], "{zones:?}");
    admin.zone_configs(ZoneConfigsRequest { targets: vec![target("public.s.t")] }).await?;
    let ambiguous = admin.zone_configs(ZoneConfigsRequest { targets: vec![target("s.t")] }).await;
    ensure!(ambiguous.is_err_and(|it| it.code() == Code::InvalidArgument));
    Ok(())
}
