//! Multi-region databases on nine nodes.

use std::fs::File;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::{ApplyDatabaseRequest, DatabaseRegions, WhatIfRequest};
use crdb_testkit::Timeout;
use crdb_workload::isolated_region;
use crdb_workload::regions::{REGIONS, RegionCluster, nodes_of};
use tokio_postgres::Client;

/// Nine nodes without delays. The shell is in the first region.
const DEMO: &str = "demo --nodes=9 --regions=us,eu,ap";
const TUTORIAL: &str = include_str!("../../../docs/start/three-regions.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_is_cut_off_serves_its_own_rows() -> Result<()> {
    let mut cluster = RegionCluster::start(&[]).await?;
    isolated_region::run(&mut cluster, Duration::ZERO, crdb_testkit::seed()).await.map(drop)
}

/// Runs `statements`, which allow an isolation, and waits until they are in force everywhere. Also
/// returns their session, which is in the primary region.
async fn ready_for_isolation(statements: &[&'static str]) -> Result<(RegionCluster, Client)> {
    let cluster = RegionCluster::start(&[]).await?;
    let outside = cluster.connect(0).await?;
    for statement in statements {
        outside.batch_execute(statement).await.context(*statement)?;
    }
    cluster.wait_for_placement().await?;
    isolated_region::wait_for_permission(&cluster).await?;
    Ok((cluster, outside))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolation_ends_with_its_duration_and_lets_no_confined_row_in_elsewhere() -> Result<()> {
    let (cluster, outside) = ready_for_isolation(&[
        "SET CLUSTER SETTING server.isolated_region.max_duration = '5s'",
        "ALTER DATABASE app PLACEMENT RESTRICTED",
        "CREATE TABLE own (k INT PRIMARY KEY) LOCALITY REGIONAL BY TABLE IN europe",
    ])
    .await?;
    let inside = cluster.connect(2).await?;
    inside.batch_execute("INSERT INTO own VALUES (1)").await?;
    cluster.isolate(2);

    let create = "CREATE TABLE IF NOT EXISTS app.late (k INT PRIMARY KEY) \
                  LOCALITY REGIONAL BY TABLE IN europe";
    let while_cut_off = async {
        let poll = Timeout::Medium.poll("the region stops serving");
        while inside.batch_execute("TABLE own").await.is_ok() {
            poll.retry("it still serves").await?;
        }
        let poll = Timeout::Medium.poll("the table exists");
        while let Err(error) = outside.batch_execute("SHOW COLUMNS FROM late").await {
            poll.retry(error).await?;
        }
        outside.batch_execute("SET statement_timeout = '2s'").await?;
        let insert = outside.batch_execute("INSERT INTO late VALUES (1)").await;
        let error = insert.err().context("a row was stored before its region had the table")?;
        ensure!(error.code().is_some_and(|it| it.code() == "57014"), "{error:?}");
        cluster.0.links().heal();
        anyhow::Ok(())
    };
    // The statement may fail while the system ranges change their leaseholders.
    let creator = cluster.gateway(0)?.connect().await?;
    let created = async {
        let poll = Timeout::Long.poll("the table is created");
        while let Err(error) = creator.batch_execute(create).await {
            poll.retry(error).await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(created, while_cut_off)?;
    cluster.gateway(2)?.execute_retrying("UPSERT INTO app.late VALUES (2)").await?;
    ensure!(cluster.gateway(0)?.query_value("SELECT sum(k) FROM app.late").await? == "2");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_name_changes_its_meaning_while_an_isolated_region_serves_its_data() -> Result<()> {
    let (cluster, outside) = ready_for_isolation(&[
        "SET CLUSTER SETTING server.isolated_region.max_duration = '1h'",
        "SET autocommit_before_ddl = off",
        "CREATE SCHEMA s",
        "CREATE TYPE mood AS ENUM ('up')",
        "CREATE TABLE s.inside (k INT PRIMARY KEY, m mood) LOCALITY REGIONAL BY TABLE IN europe",
        "CREATE TABLE near (k INT PRIMARY KEY)",
        "CREATE TABLE child (k INT CONSTRAINT fk REFERENCES s.inside) LOCALITY REGIONAL IN europe",
        "CREATE SEQUENCE ids",
        "CREATE VIEW lower AS SELECT k FROM s.inside",
        "CREATE VIEW upper AS SELECT k FROM lower",
    ])
    .await?;
    cluster.isolate(2);
    // This returns once the records of the region have expired.
    cluster.gateway(0)?.execute_retrying("CREATE TABLE IF NOT EXISTS app.late (k INT)").await?;
    outside.batch_execute("RESET CLUSTER SETTING server.isolated_region.max_duration").await?;
    outside.batch_execute("ALTER TABLE near RENAME TO nearer").await?;
    let drawn = cluster.connect(2).await?.batch_execute("SELECT nextval('ids')").await;
    let error = format!("{:?}", drawn.err().context("an isolated node drew a value")?);
    ensure!(error.contains("this node is cut off"), "{error}");
    outside.batch_execute("SET statement_timeout = '1s'").await?;
    for statement in [
        "ALTER TABLE s.inside RENAME TO other",
        "ALTER TABLE s.inside RENAME COLUMN m TO other",
        "ALTER TABLE s.inside SET SCHEMA public",
        "ALTER SCHEMA s RENAME TO other",
        "ALTER TYPE mood RENAME VALUE 'up' TO 'other'",
        "CREATE OR REPLACE VIEW upper AS SELECT k FROM nearer",
        "DROP VIEW upper",
        "ALTER TABLE child DROP CONSTRAINT fk",
    ] {
        let error = outside.batch_execute(statement).await.err().context(statement)?;
        ensure!(error.code().is_some_and(|it| it.code() == "57014"), "{statement}: {error:?}");
    }
    cluster.0.links().heal();
    let unchanged = "SELECT count(*) FROM app.s.inside, app.upper WHERE m = 'up'";
    cluster.gateway(0)?.execute_retrying(unchanged).await?;
    cluster.gateway(0)?.execute_retrying("ALTER TABLE app.s.inside RENAME TO other").await
}

/// Runs `script` in a demo, and returns its exit status and all that it has printed.
async fn run_in_demo(flags: &str, limits: &str, script: &str) -> Result<(bool, String)> {
    let dir = tempfile::tempdir()?;
    let (input, output) = (dir.path().join("in"), dir.path().join("out"));
    std::fs::write(&input, script)?;
    let mut demo = tokio::process::Command::new(crdb_workload::process::binary()?);
    demo.args(flags.split_whitespace()).args(["--sql-port=0", "--format=table"]);
    demo.envs([("CRDB_LIMITS", limits)].into_iter().filter(|it| !it.1.is_empty()));
    let printed = File::create(&output)?;
    demo.stdin(File::open(input)?).stdout(printed.try_clone()?).stderr(printed);
    let status = demo.kill_on_drop(true).status();
    let status = tokio::time::timeout(Timeout::Long.duration(), status).await??;
    let text = std::fs::read_to_string(output)?;
    // The greeting has ports and paths.
    Ok((status.success(), text.split_inclusive('\n').filter(|it| !it.starts_with('#')).collect()))
}

#[tokio::test]
async fn the_statements_of_regions_give_their_golden_results() -> Result<()> {
    let script = include_str!("regions.sql");
    let (_, printed) = run_in_demo(DEMO, "", script).await?;
    expect_test::expect_file!["regions.out"].assert_eq(&printed);
    Ok(())
}

#[tokio::test]
async fn a_gateway_spills_no_row_that_is_confined_to_other_regions() -> Result<()> {
    let sort = |region| format!("EXPLAIN ANALYZE SELECT * FROM t WHERE r = '{region}' ORDER BY v;");
    let script = format!(
        "CREATE DATABASE d PRIMARY REGION us REGIONS eu PLACEMENT RESTRICTED; USE d;
         CREATE TABLE t (r crdb_internal_region NOT NULL, v TEXT) LOCALITY REGIONAL BY ROW AS r;
         INSERT INTO t SELECT r::crdb_internal_region, md5(g::TEXT)
             FROM generate_series(1, 500) AS g, unnest(ARRAY['us', 'eu']) AS r;
         CREATE TABLE one (k INT PRIMARY KEY, v TEXT) LOCALITY REGIONAL BY TABLE IN eu;
         INSERT INTO one VALUES (1, 'eu');
         {}\nSELECT 'foreign';\n{}
         EXPLAIN ANALYZE SELECT v || g FROM one, generate_series(1, 500) AS g WHERE k = 1 ORDER BY 1;
         EXPLAIN ANALYZE WITH u AS (INSERT INTO one VALUES (1) ON CONFLICT (k) DO UPDATE SET v = one.v RETURNING v)
             SELECT v || g FROM u, generate_series(1, 500) AS g ORDER BY 1;
         EXPLAIN ANALYZE SELECT crdb_internal.execute('TABLE one')::TEXT || g
             FROM generate_series(1, 500) AS g ORDER BY 1;\n",
        sort("us"),
        sort("eu")
    );
    let (has_succeeded, printed) = run_in_demo(DEMO, "sql.spill_bytes=4096", &script).await?;
    let (own, foreign) = printed.split_once("foreign").context(printed.clone())?;
    ensure!(has_succeeded && own.contains("spilled") && !foreign.contains("spilled"), "{printed}");
    Ok(())
}

#[tokio::test]
async fn no_key_of_a_confined_row_reaches_another_region() -> Result<()> {
    let cluster = RegionCluster::start(&[]).await?;
    let client = cluster.connect(2).await?;
    for statements in [
        "ALTER DATABASE app PLACEMENT RESTRICTED",
        "CREATE TABLE t (k TEXT PRIMARY KEY, v TEXT) LOCALITY REGIONAL BY ROW",
        "INSERT INTO t (k, v, crdb_region)
         VALUES ('key-of-east', 'value-of-east', 'east'), ('key-of-europe', 'value-of-europe', 'europe')",
        "SET autocommit_before_ddl = off",
        "BEGIN; CREATE INDEX ON t (v); COMMIT",
        "BEGIN; CREATE TABLE u (k TEXT PRIMARY KEY) LOCALITY REGIONAL BY TABLE IN east; COMMIT",
        "INSERT INTO u VALUES ('key-of-east')",
        "CREATE TABLE w (k TEXT PRIMARY KEY, v TEXT) LOCALITY REGIONAL BY ROW",
        "INSERT INTO w (k, crdb_region) VALUES ('w', 'east')",
        "UPSERT INTO w VALUES ('w', 'value-of-east')",
        "BEGIN; UPDATE t SET v = v || '!'; COMMIT",
    ] {
        client.batch_execute(statements).await.context(statements)?;
    }
    // A failed job stores its error.
    let cast = "ALTER TABLE w ALTER COLUMN v TYPE INT USING v::INT";
    let error = client.batch_execute(cast).await.err().context(cast)?;
    ensure!(format!("{error:?}").contains("value-of-east"), "{error:?}");
    // A split hands over the reads and locks that the other partitions have served.
    client.batch_execute("SELECT * FROM t WHERE k LIKE 'key-of-europe%'").await?;
    client.batch_execute("BEGIN; INSERT INTO t VALUES ('key-of-europe, locked')").await?;
    cluster.connect(2).await?.batch_execute("ALTER TABLE t SPLIT AT VALUES ('west', 'a')").await?;
    client.batch_execute("COMMIT").await?;
    for (at, region) in REGIONS.into_iter().enumerate() {
        let mut grep = tokio::process::Command::new("grep");
        let stores = nodes_of(at).filter_map(|n| cluster.0.nodes().get(n)).map(|it| &it.store);
        let output = grep.arg("-rhaoE").arg("(key|value)-of-(east|europe)").args(stores).output();
        let found = String::from_utf8(output.await?.stdout)?;
        ensure!(found.lines().all(|it| it.ends_with(region)), "{region} stores:\n{found}");
        ensure!(region == "west" || !found.is_empty(), "{region} lacks its own rows");
    }
    Ok(())
}

#[tokio::test]
async fn a_table_is_restored_into_the_same_regions_unless_it_places_itself() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let cluster =
        RegionCluster::start(&[format!("--external-io-dir={}", dir.path().display())]).await?;
    let client = cluster.connect(0).await?;
    for statement in [
        "CREATE TABLE t (k INT PRIMARY KEY) LOCALITY REGIONAL BY ROW",
        "INSERT INTO t (k, crdb_region) VALUES (1, 'west')",
        "CREATE TABLE defaultdb.placed (k INT PRIMARY KEY)",
        "ALTER TABLE defaultdb.placed CONFIGURE ZONE USING constraints = '[+region=west]'",
        "CREATE TABLE defaultdb.events (day DATE) PARTITION BY RANGE (day)",
        "BACKUP TABLE t, defaultdb.placed, defaultdb.events INTO 'file:///b'",
        "CREATE DATABASE other PRIMARY REGION west REGIONS europe, east",
        "RESTORE TABLE app.t FROM LATEST IN 'file:///b' WITH into_db = 'other'",
    ] {
        client.batch_execute(statement).await.context(statement)?;
    }
    ensure!(cluster.gateway(0)?.query_value("SELECT crdb_region FROM other.t").await? == "west");
    for (table, code) in [("placed", "42P12"), ("events", "0A000")] {
        let restore = format!(
            "RESTORE TABLE defaultdb.{table} FROM LATEST IN 'file:///b' WITH into_db = 'other'"
        );
        let error = client.batch_execute(&restore).await.err().context("the table was restored")?;
        ensure!(error.code().is_some_and(|it| it.code() == code), "{error:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_row_that_keeps_its_region_from_being_dropped_is_no_corruption() -> Result<()> {
    let cluster = RegionCluster::start(&[]).await?;
    let [client, dropper, first, second] = [
        cluster.connect(0).await?,
        cluster.connect(0).await?,
        cluster.connect(2).await?,
        cluster.connect(2).await?,
    ];
    client.batch_execute("CREATE TABLE t (k INT PRIMARY KEY) LOCALITY REGIONAL BY ROW").await?;
    first.batch_execute("BEGIN; INSERT INTO t VALUES (1)").await?;
    second.batch_execute("BEGIN; INSERT INTO t VALUES (2)").await?;
    let inspected = async {
        let poll = Timeout::Medium.poll("the region is being dropped");
        while client.query("SHOW REGIONS FROM DATABASE", &[]).await?.len() == REGIONS.len() {
            poll.retry("it is still public").await?;
        }
        first.batch_execute("COMMIT").await?;
        let problems = client.query("INSPECT TABLE t", &[]).await;
        second.batch_execute("COMMIT").await?;
        anyhow::Ok(problems?.len())
    };
    let (dropped, problems) =
        tokio::join!(dropper.batch_execute("ALTER DATABASE app DROP REGION europe"), inspected);
    ensure!(dropped.is_err() && problems? == 0);
    Ok(())
}

#[tokio::test]
async fn a_goal_is_met_only_once_a_sequence_has_followed_the_primary_region() -> Result<()> {
    let cluster = RegionCluster::start(&[]).await?;
    let (client, node) = (cluster.connect(0).await?, cluster.gateway(0)?);
    client.batch_execute("CREATE TABLE t (k INT PRIMARY KEY) LOCALITY REGIONAL IN europe").await?;
    client.batch_execute("CREATE SEQUENCE ids").await?;
    let stops_without = async |region: &str| {
        let request =
            WhatIfRequest { nodes: Vec::new(), localities: vec![format!("region={region}")] };
        let answer = node.admin().await?.what_if(request).await?.into_inner();
        let impact = answer.databases.first().and_then(|it| it.impact).context("no database")?;
        anyhow::Ok(impact.unavailable > 0)
    };
    cluster.wait_for_placement().await?;
    ensure!(stops_without("east").await? && !stops_without("west").await?);

    client.batch_execute("ALTER DATABASE app SET PRIMARY REGION west").await?;
    let poll = Timeout::Long.poll("the goal is met");
    while node.query_value("SELECT is_met::TEXT FROM crdb_internal.database_survival").await?
        != "true"
    {
        poll.retry("it is not").await?;
    }
    ensure!(!stops_without("east").await? && stops_without("west").await?);
    Ok(())
}

#[tokio::test]
async fn tpcc_is_homed_in_regions_and_the_admin_api_declares_them() -> Result<()> {
    let cluster = RegionCluster::start(&[]).await?;
    let node = cluster.gateway(2)?;
    for line in [
        "init tpcc --warehouses=2 --scale-down=300 --regions=east,europe",
        "run tpcc --region=europe --wait=false --concurrency=2 --max-ops=40",
        "check tpcc",
    ] {
        let args = Vec::from_iter(["workload"].into_iter().chain(line.split(' ')));
        node.command(&args, Timeout::Long.duration()).await?;
    }
    let ordered =
        "SELECT string_agg(DISTINCT crdb_region::TEXT, ',') FROM tpcc.orders WHERE o_id > 10";
    ensure!(node.query_value(ordered).await? == "europe");

    let declare = async |primary: &str, others: &[&str], survives_region| {
        let others = others.iter().map(|it| (*it).to_owned()).collect();
        let regions = Some(DatabaseRegions { primary: primary.into(), others, survives_region });
        let request = ApplyDatabaseRequest { name: "tpcc".into(), regions, ..Default::default() };
        anyhow::Ok(node.admin().await?.apply_database(request).await?.into_inner())
    };
    ensure!(declare("west", &["east", "europe"], true).await?.changed);
    cluster.wait_for_placement().await?;
    let again = declare("west", &["east", "europe"], true).await?;
    ensure!(again.has_regions && !again.changed, "{again:?}");
    let refusal = declare("west", &["east"], false).await.err().context("rows were dropped")?;
    ensure!(refusal.to_string().contains("has rows in it"), "{refusal}");
    Ok(())
}

/// Returns the text of the tutorial's code blocks in `language`.
fn blocks(language: &str) -> impl Iterator<Item = &'static str> {
    TUTORIAL.split("```").skip(1).step_by(2).filter_map(move |it| it.strip_prefix(language))
}

#[tokio::test]
async fn the_tutorial_takes_an_application_to_three_regions() -> Result<()> {
    let start = blocks("sh\n").next().context("the tutorial starts no cluster")?;
    let flags = start.strip_prefix("crdb ").context("the tutorial runs another program")?;
    let (has_succeeded, stdout) =
        run_in_demo(flags, "", &String::from_iter(blocks("sql\n"))).await?;
    ensure!(has_succeeded, "{stdout}");
    let words = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    for shown in blocks("text\n") {
        ensure!(words(&stdout).contains(&words(shown)), "missing:\n{shown}\nin:\n{stdout}");
    }
    Ok(())
}
