//! Zone configurations through the CLI, SQL and the admin API, and their effect on ranges.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::zone_target::Target;
use crdb_proto::admin::{
    DeleteZoneConfigRequest, SetZoneConfigRequest, ZoneConfigsRequest, ZoneTable, ZoneTarget,
};
use crdb_proto::kv::{Constraint, ConstraintSet, ConstraintSets, ZoneConfig};
use crdb_testkit::Timeout;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio_postgres::Client;
use tonic::Code;

use crate::cluster::{Node, TestCluster, binary, rows, until, with_timeout};

/// Runs a command against a node with `input` on stdin. Returns its exit code, stdout and stderr.
async fn command(node: &Node, args: &[&str], input: &str) -> Result<(Option<i32>, String, String)> {
    let mut child = Command::new(binary()?)
        .args(args)
        .args(["--insecure", &format!("--host={}", node.address())])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut stdin = child.stdin.take().context("stdin is not piped")?;
    stdin.write_all(input.as_bytes()).await?;
    drop(stdin);
    let output =
        tokio::time::timeout(Timeout::Short.duration(), child.wait_with_output()).await??;
    let text = String::from_utf8;
    Ok((output.status.code(), text(output.stdout)?, text(output.stderr)?))
}

/// Returns the number of under-replicated ranges that `crdb node status --ranges` reports.
async fn under_replicated(node: &Node) -> Result<u64> {
    let (code, out, err) =
        command(node, &["node", "status", "--ranges", "--format=tsv"], "").await?;
    ensure!(code == Some(0), "{err}");
    let mut lines = out.lines().map(|line| line.split('\t'));
    let mut header = lines.next().context("a header")?;
    let column = header.position(|name| name == "ranges_underreplicated").context("the column")?;
    let mut sum = 0;
    for mut line in lines {
        sum += line.nth(column).context("a value")?.parse::<u64>()?;
    }
    Ok(sum)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lab_asks_for_five_replicas_on_three_nodes() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let node = cluster.node(1)?;
    let show = "SHOW ZONE CONFIGURATION FOR RANGE default;";
    let (code, out, err) = command(node, &["sql", "-e", show], "").await?;
    ensure!(code == Some(0), "{err}");
    for line in ["gc.ttlseconds = 14400,", "num_replicas = 3,", "constraints = '[]',"] {
        ensure!(out.contains(line), "{out}");
    }

    let set = ["zone", "set", "company.employees", "--file=-"];
    let (code, out, err) = command(node, &set, "num_replicas: 5\n").await?;
    let missing = "ERROR: relation \"company.employees\" does not exist\n";
    ensure!(code == Some(1) && out.is_empty() && err.starts_with(missing), "{code:?} {out} {err}");
    ensure!(err.ends_with("Failed running \"zone set\"\n"), "{err}");

    let client = node.connect().await?;
    with_timeout(client.batch_execute("CREATE DATABASE company")).await?;
    with_timeout(client.batch_execute("CREATE TABLE company.employees (id INT PRIMARY KEY)"))
        .await?;
    let yaml = |replicas: u32| {
        format!(
            "range_min_bytes: 134217728\nrange_max_bytes: 536870912\ngc:\n  ttlseconds: 14400\n\
             num_replicas: {replicas}\nconstraints: []\n"
        )
    };
    let (code, out, err) = command(node, &set, "num_replicas: 5\n").await?;
    ensure!(code == Some(0) && out == yaml(5), "{code:?} {out} {err}");
    // The setting is accepted, but three nodes cannot satisfy it.
    until("a range is under-replicated", async || {
        Ok((under_replicated(node).await? > 0).then_some(()))
    })
    .await?;
    let replicas = "SELECT replicas FROM [SHOW RANGES FROM TABLE company.employees]";
    ensure!(rows(&client, replicas).await? == ["{1,2,3}"]);

    let (_, out, _) = command(node, &["zone", "get", "company.employees"], "").await?;
    ensure!(out == format!("company.employees\n{}", yaml(5)), "{out}");
    let (_, out, _) = command(node, &["zone", "get", "company"], "").await?;
    ensure!(out == format!(".default\n{}", yaml(3)), "{out}");
    let (_, out, _) = command(node, &["zone", "ls"], "").await?;
    ensure!(out == ".default\n.liveness\n.meta\n.system\ncompany.employees\nsystem\n", "{out}");
    let (code, _, err) =
        command(node, &["zone", "set", ".default", "-f", "-"], "replicas: 1").await?;
    ensure!(code == Some(1) && err.contains("unsupported zone config parameter"), "{err}");

    let (code, out, err) = command(node, &set, "num_replicas: 3\n").await?;
    ensure!(code == Some(0) && out == yaml(3), "{code:?} {out} {err}");
    until("no range is under-replicated", async || {
        Ok((under_replicated(node).await? == 0).then_some(()))
    })
    .await?;
    let rm = ["zone", "rm", "company.employees"];
    let (_, out, _) = command(node, &rm, "").await?;
    ensure!(out == "CONFIGURE ZONE 1\n", "{out}");
    let (code, _, err) = command(node, &rm, "").await?;
    ensure!(code == Some(1) && err.contains("no zone configuration to remove"), "{err}");
    Ok(())
}

/// Counts the ranges of a table, and checks that they are contiguous and distinct.
async fn ranges(client: &Client, table: &str) -> Result<usize> {
    let sql = format!(
        "SELECT range_id, raw_start_key, raw_end_key FROM [SHOW RANGES FROM TABLE {table} WITH KEYS]"
    );
    let (mut ids, mut before) = (BTreeSet::new(), None);
    for row in rows(client, &sql).await? {
        let [id, start, end] = <[&str; 3]>::try_from(row.split(' ').collect::<Vec<_>>())
            .map_err(|_| anyhow::anyhow!("three columns: {row}"))?;
        ensure!(ids.insert(id.to_owned()), "{id} is there twice");
        let before = before.replace(end.to_owned());
        ensure!(before.is_none_or(|before| before == start), "a gap before {row}");
    }
    Ok(ids.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_grows_is_split_while_statements_run() -> Result<()> {
    let mut cluster = TestCluster::start_with(3, Some("sql.range_max_bytes_min=1")).await?;
    cluster.wait_replicated(3).await?;
    let writer = cluster.node(1)?.connect().await?;
    for sql in [
        "CREATE TABLE wide (id INT PRIMARY KEY, v STRING)",
        "CREATE TABLE t (id INT PRIMARY KEY, n INT, v STRING)",
        "CREATE TABLE beside (id INT PRIMARY KEY)",
        "ALTER TABLE wide CONFIGURE ZONE USING range_min_bytes = 0, range_max_bytes = 65536",
        "ALTER TABLE t CONFIGURE ZONE USING range_min_bytes = 0, range_max_bytes = 65536",
        // A single row that exceeds the table's maximum range size.
        "INSERT INTO wide VALUES (1, repeat('w', 200000))",
    ] {
        with_timeout(writer.batch_execute(sql)).await?;
    }
    let done = AtomicBool::new(false);
    let (mover, reader) = (cluster.node(2)?.connect().await?, cluster.node(3)?.connect().await?);
    let (mut rows_written, mut moved) = (0, 0);
    let write = async {
        let poll = Timeout::Medium.poll("the table has six ranges");
        while let count @ ..6 = ranges(&writer, "t").await? {
            poll.retry(count).await?;
            let insert = format!(
                "INSERT INTO t SELECT i, 0, repeat('x', 1000) FROM generate_series({}, {}) AS g (i)",
                rows_written + 1,
                rows_written + 50
            );
            with_timeout(writer.batch_execute(&insert)).await?;
            rows_written += 50;
        }
        done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    // These transactions span ranges while they split, and keep the sum of `n` at zero.
    let transfer = async {
        while !done.load(Ordering::Relaxed) {
            let transfer = "UPDATE t SET n = n + CASE WHEN id = 1 THEN 1 ELSE -1 END \
                            WHERE id = 1 OR id = (SELECT max(id) FROM t WHERE id > 1)";
            moved += usize::from(with_timeout(mover.batch_execute(transfer)).await.is_ok());
        }
        anyhow::Ok(())
    };
    let read = async {
        while !done.load(Ordering::Relaxed) {
            let count =
                rows(&reader, "SELECT count(*), max(id) FROM t WHERE id > 0").await?.concat();
            let (count, max) = count.split_once(' ').context("two columns")?;
            ensure!(count == max || max == "NULL", "{count} rows up to {max}");
            ranges(&reader, "t").await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(write, transfer, read)?;
    ensure!(moved > 0, "no transaction committed");
    let expected =
        format!("{rows_written} {}", i64::from(rows_written) * (i64::from(rows_written) + 1) / 2);
    ensure!(rows(&reader, "SELECT count(*), sum(id) FROM t").await? == [expected]);
    ensure!(rows(&reader, "SELECT sum(n) FROM t").await? == ["0"]);
    // The oversized row stays in one range, and did not block the splits of the other table.
    ensure!(ranges(&reader, "wide").await? == 1);
    ensure!(rows(&reader, "SELECT length(v) FROM wide").await? == ["200000"]);
    ensure!(ranges(&reader, "beside").await? == 1);
    cluster.wait_replicated(3).await
}

/// Returns the number of MVCC versions in the table's range.
async fn versions(client: &Client, table: &str) -> Result<u64> {
    let sql = format!(
        "SELECT span_stats->>'val_count' FROM [SHOW RANGES FROM TABLE {table} WITH DETAILS]"
    );
    Ok(rows(client, &sql).await?.concat().parse()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gc_ttl_applies_to_its_table_and_not_to_the_neighbours() -> Result<()> {
    const UPDATES: u64 = 40;
    let mut cluster = TestCluster::start(3).await?;
    let client = cluster.node(1)?.connect().await?;
    for table in ["before", "short", "behind"] {
        let create = format!("CREATE TABLE {table} (id INT PRIMARY KEY, n INT)");
        with_timeout(client.batch_execute(&create)).await?;
        with_timeout(client.batch_execute(&format!("INSERT INTO {table} VALUES (1, 0)"))).await?;
    }
    let short = "ALTER TABLE short CONFIGURE ZONE USING gc.ttlseconds = 1";
    with_timeout(client.batch_execute(short)).await?;
    for _ in 0..UPDATES {
        for table in ["before", "short", "behind"] {
            let update = format!("UPDATE {table} SET n = n + 1");
            with_timeout(client.batch_execute(&update)).await?;
        }
    }
    until("the old versions are collected", async || {
        Ok((versions(&client, "short").await? <= 1).then_some(()))
    })
    .await?;
    for table in ["before", "behind"] {
        let left = versions(&client, table).await?;
        ensure!(left > UPDATES, "{table} has {left} versions left");
    }
    let all = "SELECT (SELECT n FROM before), (SELECT n FROM short), (SELECT n FROM behind)";
    ensure!(rows(&client, all).await? == [format!("{UPDATES} {UPDATES} {UPDATES}")]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_admin_api_reads_and_changes_zone_configurations() -> Result<()> {
    let mut cluster = TestCluster::start(1).await?;
    let node = cluster.node(1)?;
    let client = node.connect().await?;
    with_timeout(client.batch_execute("CREATE TABLE \"T\" (id INT PRIMARY KEY)")).await?;
    let table = ZoneTable { database: "defaultdb".to_owned(), name: "T".to_owned() };
    let target = Some(ZoneTarget { target: Some(Target::Table(table)) });
    let mut admin = AdminClient::connect(format!("http://{}", node.address())).await?;

    let constraint =
        Constraint { prohibited: true, key: "region".to_owned(), value: "moon".to_owned() };
    let set = ConstraintSet { replicas: None, constraints: vec![constraint] };
    let constraints = Some(ConstraintSets { sets: vec![set] });
    let config = ZoneConfig { num_replicas: Some(5), constraints, ..ZoneConfig::default() };
    let change = |config: ZoneConfig, replace: bool| SetZoneConfigRequest {
        target: target.clone(),
        config: Some(config),
        replace,
        ..SetZoneConfigRequest::default()
    };
    admin.set_zone_config(change(config.clone(), false)).await?;
    let row =
        with_timeout(client.query_one("SHOW ZONE CONFIGURATION FROM TABLE \"T\"", &[])).await?;
    let sql: &str = row.get(1);
    ensure!(sql.contains("num_replicas = 5,\n\tconstraints = '[-region=moon]'"), "{sql}");

    let seconds = ZoneConfig { gc_ttl_seconds: Some(600), ..ZoneConfig::default() };
    admin.set_zone_config(change(seconds.clone(), false)).await?;
    let of_table = || ZoneConfigsRequest { targets: target.clone().into_iter().collect() };
    let zones = admin.zone_configs(of_table()).await?.into_inner().zones;
    let both = ZoneConfig { gc_ttl_seconds: Some(600), ..config };
    ensure!(zones.first().is_some_and(|zone| zone.own.as_ref() == Some(&both)), "{zones:?}");
    admin.set_zone_config(change(seconds.clone(), true)).await?;
    let all = admin.zone_configs(ZoneConfigsRequest::default()).await?.into_inner().zones;
    let own = all.iter().find(|zone| zone.target == target).context("the table is listed")?;
    ensure!(own.own.as_ref() == Some(&seconds), "{own:?}");
    let whole = own.whole.as_ref().context("it inherits")?;
    ensure!(whole.num_replicas == Some(3) && whole.gc_ttl_seconds == Some(600), "{whole:?}");

    let two = ZoneConfig { num_replicas: Some(2), ..ZoneConfig::default() };
    let refused = admin
        .set_zone_config(change(two, false))
        .await
        .err()
        .context("two replicas were accepted")?;
    ensure!(refused.code() == Code::InvalidArgument, "{refused}");
    let remove = DeleteZoneConfigRequest { target: target.clone(), owner: String::new() };
    ensure!(
        admin.delete_zone_config(remove.clone()).await?.into_inner().removed,
        "the first deletion removed nothing"
    );
    ensure!(!admin.delete_zone_config(remove).await?.into_inner().removed, "it was removed twice");
    with_timeout(client.batch_execute("DROP TABLE \"T\"")).await?;
    let gone = admin.zone_configs(of_table()).await.err().context("the dropped table was found")?;
    ensure!(gone.code() == Code::NotFound, "{gone}");
    Ok(())
}
