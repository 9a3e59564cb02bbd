//! Three secure nodes, set up and used only through the command line.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use tokio::process::Command;

use super::{crdb, expect_error};
use crate::cluster::{Node, TestCluster, rows};

const DECOMMISSIONED: &str = "No more data reported on target nodes.";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_the_lab_work_with_certificates() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    for command in ["ca", "node localhost 127.0.0.1", "client root", "client ann"] {
        let line = format!("cert create-{command} --certs-dir=certs --ca-key=safe/ca.key");
        crdb(dir, &line, &[]).await?.succeeds_with("")?;
    }
    let listed = crdb(dir, "cert list --certs-dir=certs", &[]).await?;
    listed.succeeds_with("\taddresses: localhost,127.0.0.1\t\n")?;
    let mut cluster = TestCluster::start_configured(3, |node| {
        node.use_certs(&dir.join("certs"));
        Ok(())
    })
    .await?;
    cluster.wait_replicated(3).await?;
    let flags = format!("--certs-dir=certs --host=localhost:{}", cluster.node(1)?.port);
    lab(dir, &flags).await?;
    other_users(dir, &flags).await?;
    psql(dir, cluster.node(2)?).await?;
    a_revoke_holds_everywhere(&cluster.nodes).await?;
    let last = crdb(dir, &format!("node decommission 3 {flags}"), &[]).await?;
    last.succeeds_with(DECOMMISSIONED)?;
    let count = ["SELECT count(*) FROM company.employees"];
    crdb(dir, &format!("sql {flags} -e"), &count).await?.succeeds_with("count\n20\n")
}

async fn lab(dir: &Path, flags: &str) -> Result<()> {
    let prelude = "CREATE DATABASE company; CREATE TABLE company.employees (id INT PRIMARY KEY); \
                   INSERT INTO company.employees SELECT generate_series(1, 20)";
    fs::write(dir.join("zone.yaml"), "num_replicas: 5\n")?;
    for (command, rest, expected) in [
        ("node status", vec![], "\n3\t127.0.0.1:"),
        ("sql", vec!["-e", prelude], "INSERT 0 20"),
        ("node decommission 2", vec![], DECOMMISSIONED),
        ("sql", vec!["-e", "SELECT DISTINCT replicas FROM [SHOW CLUSTER RANGES]"], "s\n{1,3}\n"),
        ("node recommission 2", vec![], "\tfalse\tactive\tfalse\n"),
        ("sql", vec!["-e", "SHOW ZONE CONFIGURATION FOR RANGE default"], "num_replicas = 3"),
        ("zone set company.employees --file=zone.yaml", vec![], "num_replicas: 5\n"),
        ("debug range 1", vec![], "lease_holder"),
        ("gen haproxy --out=-", vec![], "check port"),
    ] {
        crdb(dir, &format!("{command} {flags}"), &rest).await?.succeeds_with(expected)?;
    }
    let init = crdb(dir, &format!("init {flags}"), &[]).await?;
    init.fails_with("cluster has already been initialized")
}

/// Checks that an admin command has the rights of its certificate's user.
async fn other_users(dir: &Path, flags: &str) -> Result<()> {
    let run = async |line: &str, rest: &[&str]| crdb(dir, &format!("{line} {flags}"), rest).await;
    run("sql", &["-e", "CREATE USER ann PASSWORD 'pencil'"]).await?.succeeds_with("CREATE")?;
    run("node ls --user=ann", &[]).await?.fails_with("VIEWCLUSTERMETADATA")?;
    run("sql", &["-e", "GRANT SYSTEM VIEWCLUSTERMETADATA TO ann"]).await?.succeeds_with("GRANT")?;
    run("node ls --user=ann", &[]).await?.succeeds_with("id\n1\n2\n3\n")?;
    run("node drain 1 --user=ann", &[]).await?.fails_with("REPAIRCLUSTER")?;
    run("node ls --user=node", &[]).await?.succeeds_with("id\n1\n2\n3\n")?;
    run("node ls --user=bob", &[]).await?.fails_with("requires a client certificate")
}

/// Logs in with libpq: by certificate, and by password with channel binding.
async fn psql(dir: &Path, node: &Node) -> Result<()> {
    let server = format!(
        "host=localhost port={} dbname=defaultdb sslmode=verify-full sslrootcert=certs/ca.crt",
        node.port
    );
    for (user, login) in [
        ("root", "sslcert=certs/client.root.crt sslkey=certs/client.root.key"),
        ("ann", "password=pencil channel_binding=require"),
    ] {
        let mut psql = Command::new("psql");
        psql.args(["--no-psqlrc", "--no-password", "-Atc", "SELECT current_user"]);
        psql.arg(format!("{server} user={user} {login}")).current_dir(dir).env("HOME", dir);
        let output = psql.kill_on_drop(true).output().await?;
        ensure!(output.stdout == format!("{user}\n").as_bytes(), "{output:?}");
    }
    Ok(())
}

/// Checks that changes of privileges and passwords hold on the other nodes as soon as they return.
async fn a_revoke_holds_everywhere(nodes: &[Node]) -> Result<()> {
    let [first, others @ ..] = nodes else { anyhow::bail!("there are no nodes") };
    let (root, ann) = (first.connect().await?, first.root()?.with_password("ann", "pencil"));
    rows(&root, "CREATE TABLE secrets (id INT PRIMARY KEY)").await?;
    for node in others {
        let session = ann.connect(node.port).await?;
        rows(&root, "GRANT SELECT ON secrets TO ann").await?;
        let prepared = session.prepare("SELECT * FROM secrets").await?;
        session.query(&prepared, &[]).await?;
        rows(&root, "REVOKE SELECT ON secrets FROM ann").await?;
        expect_error(session.query(&prepared, &[]).await.map_err(Into::into), "42501")?;
        expect_error(rows(&session, "SELECT * FROM secrets").await, "42501")?;
    }
    rows(&root, "ALTER USER ann PASSWORD 'pen'").await?;
    for node in others {
        expect_error(ann.connect(node.port).await, "28P01")?;
        ann.with_password("ann", "pen").connect(node.port).await?;
    }
    Ok(())
}
