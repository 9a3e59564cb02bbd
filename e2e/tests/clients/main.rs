//! Tests of real drivers and ORMs: each verifies a node's certificate, logs in with a password, and
//! creates, reads, updates and deletes rows.
//!
//! Each directory here holds the programs of one tool chain and pins their dependencies. It is
//! copied into the cache and installed there once. Each program gets its own secure node and a user
//! that owns the empty table `item`, checks its own results, and reports through its exit status.
//! [`apps`] tests whole applications on insecure nodes, [`dump`] the dump tools, and [`console`]
//! the web console.

mod apps;
mod console;
mod dump;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use crdb_kind::cache::{Cache, Key};
use crdb_kind::{Cmd, Progress};
use crdb_testkit::Timeout;
use crdb_workload::process::TestCluster;
use crdb_workload::security::{TestCa, write_file};

const USER: &str = "app";
const PASSWORD: &str = "pencil";
const ITEM: &str = "CREATE TABLE IF NOT EXISTS item (id INT8 PRIMARY KEY, name TEXT, \
                    price NUMERIC(6, 2), at TIMESTAMPTZ(3), tags TEXT[], doc JSONB)";

/// A directory of client programs, and the shell commands that install and start them.
struct ToolChain {
    dir: &'static str,
    install: &'static str,
    start: &'static str,
}

const PYTHON: ToolChain = ToolChain {
    dir: "python",
    install: r#""$PYTHON" -m pip install --no-compile --target . --requirement requirements.txt"#,
    start: r#""$PYTHON" clients.py"#,
};
const NODE: ToolChain = ToolChain {
    dir: "node",
    install: "npm ci --no-audit --ignore-scripts",
    start: "node clients.mjs",
};
const GO: ToolChain =
    ToolChain { dir: "go", install: "go build -buildvcs=false", start: "./clients" };
const JAVA: ToolChain = ToolChain {
    dir: "java",
    install: "mvn dependency:copy -DoutputDirectory=. -Dartifact=org.postgresql:postgresql:42.7.15",
    start: "java -cp '*' Client.java",
};
const PRISMA: ToolChain = ToolChain {
    dir: "prisma",
    // The client needs no engine, but the generator downloads one unless the variable names a file.
    install: "npm install --no-audit --ignore-scripts && \
              CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/bin/true npx prisma generate",
    start: "node client.mjs",
};
const SQLX: ToolChain = ToolChain {
    dir: "sqlx",
    install: "cargo build --target-dir target",
    start: "target/debug/client",
};

/// Returns the interpreter that `.python-version` selects, for commands that run outside the
/// checkout.
fn python() -> Result<String> {
    let query = Cmd::new("python3").args_of(&["-c", "import sys; print(sys.executable)"]);
    Ok(query.dir(Path::new(env!("CARGO_MANIFEST_DIR"))).output()?.trim().to_owned())
}

impl ToolChain {
    fn installed(&self) -> Result<PathBuf> {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(self.dir);
        let mut files = Vec::new();
        for entry in fs::read_dir(sources)? {
            let entry = entry?;
            files.push((entry.file_name(), fs::read(entry.path())?));
        }
        files.sort();
        let python = python()?;
        // A wheel fits one version of Python.
        let version = Cmd::new(&python).arg("--version").output()?;
        let contents = files.iter().map(|(_, bytes)| bytes.as_slice());
        let key = Key::of(contents.chain([self.install.as_bytes(), version.as_bytes()]));
        Cache::open()?.get(&format!("clients-{}", self.dir), &key, &Progress::new(), |site| {
            files.iter().try_for_each(|(name, bytes)| fs::write(site.join(name), bytes))?;
            let install = Cmd::new("sh").args_of(&["-c", self.install]).env("PYTHON", &python);
            install.dir(site).seconds(900).run()
        })
    }

    async fn run(&self, client: &str) -> Result<()> {
        let dir = self.installed()?;
        let (_cluster, env) = database().await?;
        let home = tempfile::tempdir()?;
        let program = Cmd::new("sh").arg("-c").arg(format_args!("exec {} {client}", self.start));
        program
            .dir(&dir)
            .envs(&env)
            .env("PYTHON", python()?)
            .env("XDG_CONFIG_HOME", home.path().display())
            .timeout(Timeout::Medium.duration())
            .run()
    }
}

/// The timeouts of a login. On a starved machine a cold JVM needs longer than the defaults.
const LOGIN_LIMITS: &str =
    "server.handshake_timeout=120000,pgwire.startup_timeout=120000,server.login_timeout=120000";

/// Starts a node with the table `item`. Also returns the environment that points clients to it. The
/// node refuses a client that ignores the settings for TLS.
async fn database() -> Result<(TestCluster, Vec<(String, String)>)> {
    let ca = TestCa::new()?;
    let mut cluster = TestCluster::start_configured(1, |node| {
        node.push_env("CRDB_LIMITS", LOGIN_LIMITS.to_owned());
        node.secure(&ca)
    })
    .await?;
    let node = cluster.node(1)?;
    for statement in [
        ITEM,
        &format!("CREATE USER IF NOT EXISTS {USER} PASSWORD '{PASSWORD}'"),
        &format!("GRANT CREATE ON SCHEMA public TO {USER}"),
        &format!("ALTER TABLE item OWNER TO {USER}"),
    ] {
        node.execute_retrying(statement).await?;
    }
    let (certs, root) = (node.certs()?, node.root()?.identity.context("root has a certificate")?);
    write_file(&certs.join("client.root.key.pk8"), root.key_pkcs8_der()?)?;
    let (port, ca) = (node.port.to_string(), certs.join("ca.crt").display().to_string());
    let url = format!("postgresql://{USER}:{PASSWORD}@localhost:{port}/defaultdb");
    let env = [
        ("PGHOST", "localhost"),
        ("PGPORT", &port),
        ("PGUSER", USER),
        ("PGPASSWORD", PASSWORD),
        ("PGDATABASE", "defaultdb"),
        ("PGSSLMODE", "verify-full"),
        ("PGSSLROOTCERT", &ca),
        ("PGCHANNELBINDING", "require"),
        // The name of the mode in postgres.js.
        ("PGSSL", "verify-full"),
        ("NODE_EXTRA_CA_CERTS", &ca),
        ("CERTS_DIR", &certs.display().to_string()),
        ("DATABASE_URL", &url),
    ];
    Ok((cluster, env.map(|(name, value)| (name.to_owned(), value.to_owned())).into()))
}

macro_rules! clients {
    ($($(#[$attribute:meta])? $name:ident: $chain:ident $client:literal;)*) => {
        $(#[tokio::test]
        $(#[$attribute])?
        async fn $name() -> Result<()> {
            $chain.run($client).await
        })*
    };
}

clients! {
    asyncpg: PYTHON "asyncpg";
    psycopg: PYTHON "psycopg";
    sqlalchemy_over_psycopg2: PYTHON "sqlalchemy psycopg2";
    sqlalchemy_over_psycopg: PYTHON "sqlalchemy psycopg";
    sqlalchemy_over_asyncpg: PYTHON "sqlalchemy_asyncpg";
    django: PYTHON "django django.db.backends.postgresql";
    django_cockroachdb: PYTHON "django django_cockroachdb";
    pgcli: PYTHON "pgcli";
    node_postgres: NODE "pg";
    postgres_js: NODE "postgres";
    typeorm_as_postgres: NODE "typeorm postgres";
    typeorm_as_cockroachdb: NODE "typeorm cockroachdb";
    pgx: GO "pgx";
    gorm: GO "gorm";
    pgjdbc: JAVA "";
    #[ignore = "takes minutes to install: cargo xtask soak clients"]
    prisma: PRISMA "";
    #[ignore = "takes minutes to compile: cargo xtask soak clients"]
    sqlx: SQLX "";
}

#[tokio::test]
async fn psql() -> Result<()> {
    let (_cluster, env) = database().await?;
    for (command, expected) in [
        ("INSERT INTO item (id) VALUES (1)", "INSERT 0 1"),
        ("UPDATE item SET price = 12.5", "UPDATE 1"),
        ("TABLE item", "12.50"),
        (r"\d", "item"),
        (r"\d item", "timestamp(3) with time zone"),
        (r"\d+ item", "item_pkey"),
        (r"\d item_pkey", "primary key"),
        (r"\dt+", "bytes"),
        (r"\di+", "item_pkey"),
        (r"\dn+", "public"),
        (r"\du", "root"),
        (r"\df lower", "text"),
        (r"\dTS", "jsonb"),
        (r"\dp", "item"),
        (r"\dx", "plpgsql"),
        (r"\l", "defaultdb"),
        ("DELETE FROM item", "DELETE 1"),
    ] {
        let output =
            Cmd::new("psql").args_of(&["--no-psqlrc", "--command", command]).envs(&env).output()?;
        ensure!(output.contains(expected), "{command} does not show {expected}:\n{output}");
    }
    Ok(())
}

#[tokio::test]
async fn tokio_postgres() -> Result<()> {
    let (mut cluster, _) = database().await?;
    let node = cluster.node(1)?;
    let mut client = node.root()?.with_password(USER, PASSWORD).connect(node.port).await?;
    let txn = client.transaction().await?;
    txn.execute("INSERT INTO item (id, tags) VALUES ($1, $2)", &[&1i64, &vec!["a"]]).await?;
    txn.execute("UPDATE item SET name = $1", &[&"b"]).await?;
    txn.commit().await?;
    let row = client.query_one("SELECT name, tags FROM item", &[]).await?;
    assert_eq!((row.get(0), row.get(1)), ("b", vec!["a"]));
    assert_eq!(client.execute("DELETE FROM item", &[]).await?, 1);
    Ok(())
}
