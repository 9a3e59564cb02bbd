//! Tests of real applications: each migrates its schema and does some work on three nodes, in the
//! dialect that `APPS_DIALECT` names, or else in `postgresql`.
//!
//! An application connects to the first node, and its rows are checked at the last. Its driver is
//! `run_NAME.py`, and `NAME.txt` pins its Python packages, which are installed once in the cache.

mod comparisons;
mod frameworks;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use crdb_kind::cache::{Cache, Key};
use crdb_kind::{Cmd, Progress, conda};
use crdb_testkit::Timeout;
use crdb_workload::ports::reserve_port;
use crdb_workload::process::TestCluster;

use crate::python;

fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/apps").join(name)
}

/// Installs the Python packages of an application, and returns their directory.
fn python_packages(app: &str) -> Result<PathBuf> {
    let pins = source(&format!("{app}.txt"));
    let python = python()?;
    let version = Cmd::new(&python).arg("--version").output()?;
    let key = Key::of([fs::read(&pins)?.as_slice(), version.as_bytes()]);
    Cache::open()?.get(&format!("apps-{app}"), &key, &Progress::new(), |site| {
        let install = "-m pip install --no-deps --only-binary :all: --target . --requirement";
        Cmd::new(&python).words(install).path(&pins).dir(site).seconds(900).run()
    })
}

/// Three nodes whose sessions use a PostgreSQL dialect.
struct Database(TestCluster);

impl Database {
    async fn start() -> Result<Self> {
        let mut cluster = TestCluster::start(3).await?;
        cluster.wait_replicated(3).await?;
        let dialect = std::env::var("APPS_DIALECT").unwrap_or_else(|_| "postgresql".to_owned());
        let set = format!("SET CLUSTER SETTING sql.defaults.dialect = '{dialect}'");
        cluster.node(1)?.execute_retrying(&set).await?;
        for node in &cluster.nodes {
            let check = async || {
                let version = node.query_value("SELECT version()").await?;
                ensure!(version.starts_with("PostgreSQL"), "{version}");
                let used = node.query_value("SHOW dialect").await?;
                ensure!(used == dialect, "{used}");
                Ok(())
            };
            Timeout::Short.poll("the node uses the dialect").until_async(check).await?;
        }
        Ok(Database(cluster))
    }

    /// Returns the command for the driver of an application that is installed in `site`.
    fn driver(&mut self, app: &str, site: &Path, home: &Path) -> Result<Cmd> {
        Ok(Cmd::new(python()?)
            .arg("-B")
            .path(&source(&format!("run_{app}.py")))
            .dir(home)
            .env("HOME", home.display())
            .env("PYTHONPATH", site.display())
            .env("APP_DIR", site.display())
            .env("APP_PORT", reserve_port()?)
            .env("DATABASE_ADDRESS", self.0.node(1)?.address()))
    }

    /// Runs the driver of an application in an empty directory.
    fn drive(&mut self, app: &str, site: &Path) -> Result<()> {
        let home = tempfile::tempdir()?;
        self.driver(app, site, home.path())?.timeout(Timeout::Long.duration()).run()
    }

    async fn expect(&mut self, sql: &str, expected: &str) -> Result<()> {
        let found = self.0.node(3)?.query_value(sql).await?;
        ensure!(found == expected, "{sql} returns {found}, not {expected}");
        Ok(())
    }
}

#[tokio::test]
async fn sysbench() -> Result<()> {
    let mut database = Database::start().await?;
    let (port, seed) = (database.0.node(1)?.port, crdb_testkit::seed() % (1 << 31));
    let sysbench = |args: &str| {
        Cmd::new("sysbench")
            .words("--db-driver=pgsql --pgsql-host=127.0.0.1 --pgsql-user=root")
            .words(&format!("--pgsql-port={port} --pgsql-db=defaultdb --rand-seed={seed}"))
            .words(&format!("--table-size=1000 --threads=2 --events=100 --time=0 {args}"))
            .timeout(Timeout::Medium.duration())
            .run()
    };
    sysbench("oltp_read_write prepare")?;
    // The workloads assume that SERIAL counts from 1.
    database.expect("SELECT min(id) || '-' || max(id) FROM sbtest1", "1-1000").await?;
    for workload in
        ["oltp_read_write", "oltp_update_index", "select_random_points", "select_random_ranges"]
    {
        sysbench(&format!("{workload} run"))?;
    }
    let equal_rows = "SELECT count(*) FROM (SELECT id, k FROM sbtest1@k_1 \
                      INTERSECT SELECT id, k FROM sbtest1@primary) AS equal";
    database.expect(equal_rows, "1000").await?;
    database.expect("SELECT count(*) FROM sbtest1@k_1", "1000").await?;
    sysbench("oltp_read_write cleanup")
}

#[tokio::test]
#[ignore = "takes a minute: cargo xtask soak apps"]
async fn jupyterhub() -> Result<()> {
    let site = python_packages("jupyterhub")?;
    let mut database = Database::start().await?;
    database.drive("jupyterhub", &site)?;
    // The deletion of a user cascades to the user's tokens and memberships.
    database.expect("SELECT count(*) FROM api_tokens WHERE user_id IS NOT NULL", "1").await?;
    database.expect("SELECT count(*) FROM user_group_map", "1").await
}

#[tokio::test]
#[ignore = "needs a conda client: cargo xtask soak apps"]
async fn gitea() -> Result<()> {
    let site = conda::gitea(&Cache::open()?, &Progress::new())?;
    let mut database = Database::start().await?;
    database.drive("gitea", &site)?;
    database.expect("SELECT string_agg(name, ',') FROM repository", "kept").await?;
    database.expect("SELECT count(*) FROM issue", "3").await
}

#[tokio::test]
#[ignore = "takes minutes to install and migrate: cargo xtask soak apps"]
async fn airflow() -> Result<()> {
    let site = python_packages("airflow")?;
    let mut database = Database::start().await?;
    database.drive("airflow", &site)?;
    database.expect("SELECT string_agg(state, ',') FROM dag_run", "success").await?;
    database.expect("SELECT count(*) FROM task_instance WHERE state = 'success'", "2").await
}
