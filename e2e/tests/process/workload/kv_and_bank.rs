//! The workloads `kv` and `bank`, on a secure node.

use anyhow::{Result, ensure};
use crdb_workload::security::TestCa;

use super::{Workload, connect};
use crate::cluster::rows;
use crate::secure::single_node;

#[tokio::test]
async fn kv_runs_with_a_certificate_and_bank_with_a_password() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let node = &single_node(dir.path(), "node", &TestCa::new()?, &[]).await?;
    let certs = format!("--certs-dir={}", node.certs()?.display());

    let kv = Workload::new(format!("{certs} --host={}", node.address()))?;
    kv.fails(1, "run kv", "run 'crdb workload init'").await?;
    kv.exits(0, "init kv --keys=100 --splits=3").await?;
    let client = connect(node, "kv").await?;
    kv.run("kv --sequential --keys=150 --concurrency=1 --batch=10 --min-block-bytes=20", 15)
        .await?;
    let found = rows(&client, "SELECT count(*), min(length(v)), max(length(v)) FROM kv").await?;
    ensure!(found == ["150 20 20"], "{found:?}");
    let summary = kv.run("kv --zipfian --read-percent=50 --max-block-bytes=99", 60).await?;
    ensure!(summary.count("read")? > 0 && summary.count("write")? > 0, "{summary:?}");
    ensure!(rows(&client, "SHOW RANGES FROM TABLE kv").await?.len() == 4);
    kv.fails(1, "init kv", "already has these tables: kv").await?;
    kv.exits(0, "check kv").await?;
    let moved = ["UPDATE kv SET k = 999 WHERE k = 7", "UPDATE kv SET k = 7 WHERE k = 999"];
    kv.detects("kv", &client, moved, "checksum").await?;
    kv.exits(0, "init kv --drop --keys=5").await?;
    ensure!(rows(&client, "SELECT count(*) FROM kv").await? == ["5"]);

    client.batch_execute("CREATE USER ann PASSWORD 'secret'").await?;
    let login = |password| format!("{certs} postgresql://ann:{password}@{}", node.address());
    let bank = Workload::new(login("secret"))?;
    bank.fails(1, "init bank", "cannot create the database \"bank\"").await?;
    client.batch_execute("ALTER USER ann CREATEDB").await?;
    bank.exits(0, "init bank --rows=10 --concurrency=1").await?;
    let client = connect(node, "bank").await?;
    let set = |id, to| format!("UPDATE bank SET balance = {to} WHERE id = {id};");
    let reset = "UPSERT INTO bank SELECT id, 1000, '' FROM generate_series(0, 9) AS ids (id)";
    for (plant, violated) in [
        (set(1, 1001), "total"),
        (set(1, -1) + &set(2, 2001), "overdraft"),
        ("DELETE FROM bank WHERE id = 3".to_owned(), "accounts"),
    ] {
        bank.detects("bank", &client, [&plant, reset], violated).await?;
    }
    bank.run("bank --concurrency=4", 40).await?;
    bank.exits(0, "check bank").await?;
    ensure!(rows(&client, "SELECT max(balance) > 1000 FROM bank").await? == ["t"]);

    let refused = Workload::new(login("mistyped"))?.exits(1, "run bank").await?.stderr;
    ensure!(refused.contains("28P01") && !refused.contains("mistyped"), "{refused}");
    Ok(())
}
