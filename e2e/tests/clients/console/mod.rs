//! The web console in a real browser, against real nodes.

mod browser;
mod pages;
mod scale;
mod screenshots;

use anyhow::{Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::process::TestCluster;
use crdb_workload::security::TestCa;
use serde_json::json;
use tokio::time::Instant;

use self::browser::Browser;

const VERDICT: &str = ".verdict";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_follows_a_cluster_down_to_its_last_node() -> Result<()> {
    let mut browser = Browser::start()?;
    let mut cluster = TestCluster::start_with(3, Some("server.history_interval=1000")).await?;
    cluster.node(1)?.execute_retrying("CREATE TABLE IF NOT EXISTS orders (id INT)").await?;
    cluster.wait_replicated(3).await?;
    browser.open(cluster.node(1)?, "").await?;
    browser.wait_for(VERDICT, "The cluster is healthy: all 3 nodes are live").await?;
    browser.check_no_errors(false).await?;

    let id = cluster.node(3)?.status().await?.answered_by;
    cluster.node(3)?.kill();
    let killed = Instant::now();
    browser.wait_for(&format!("[data-node='{id}']"), "Down").await?;
    println!("the killed node showed as down after {:?}", killed.elapsed());
    browser.wait_for(VERDICT, &format!("All data is available, but n{id} is down")).await?;
    browser.visit("ranges").await?;
    browser.wait_for("[aria-label=Problems]", &format!("n{id} is down")).await?;

    cluster.node(2)?.kill();
    browser.open(cluster.node(1)?, "").await?;
    browser.wait_for(VERDICT, "unavailable because").await?;
    browser.wait_for(".node.down", "last seen").await?;
    browser.check_accessible().await?;
    browser.visit("data").await?;
    browser.wait_for("tr:has-text('orders')", "Unavailable").await?;
    browser.wait_for("main", "No report from").await?;
    browser.visit("charts").await?;
    browser.wait_for(".legend", &format!("n{id}")).await?;
    browser.visit("statements").await?;
    browser.wait_for("main", "no quorum").await?;

    browser.visit("").await?;
    cluster.node(1)?.kill();
    browser.wait_for("main", "The node does not answer. This page shows what").await?;
    let header = browser.text("header").await?;
    ensure!(header.contains("Unknown") && browser.text(VERDICT).await?.is_empty(), "{header}");

    cluster.nodes.iter_mut().try_for_each(|node| node.start())?;
    browser.wait_for(VERDICT, "The cluster is healthy").await?;
    browser.check_no_errors(true).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_follows_a_decommission_to_its_end() -> Result<()> {
    let mut browser = Browser::start()?;
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let rate = |rate| format!("SET CLUSTER SETTING kv.snapshot_rebalance.max_rate = '{rate}'");
    for statement in [
        "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, v TEXT)",
        "UPSERT INTO t SELECT g, repeat('x', 100000) FROM generate_series(1, 600) g",
        &rate("1 MiB"),
    ] {
        cluster.node(1)?.execute_retrying(statement).await?;
    }
    browser.open(cluster.node(1)?, "").await?;
    browser.wait_for(VERDICT, "healthy").await?;
    cluster.grow().await?;
    let [first, _, third, _] = &cluster.nodes[..] else { anyhow::bail!("no four nodes") };
    let id = third.status().await?.answered_by.to_string();
    // The decommission must last until the rate is raised. The preflight would first wait for a
    // rebalance of the large range, and leave only moves that end between two polls of the page.
    let arguments = ["node", "decommission", &id, "--checks=skip"];
    let watch = async {
        browser.wait_for(".operations", &format!("Decommission of n{id}")).await?;
        browser.wait_for(&format!("[data-node='{id}']"), "Leaving").await?;
        browser.wait_for("[aria-label=Moves]", &format!("n{id} → n4")).await?;
        browser.wait_for(".map:has(.arrow) [data-node='4']", "arriving").await?;
        browser.check_accessible().await?;
        first.execute_retrying(&rate("64 MiB")).await?;
        browser.wait_for("main", &format!("Decommissioned: n{id}.")).await
    };
    tokio::try_join!(first.command(&arguments, Timeout::Medium.duration()), watch)?;
    browser.wait_for(VERDICT, "healthy: all 3 nodes are live").await?;
    browser.wait_for("main:not(:has(.operations))", "").await?;
    browser.check_no_errors(false).await
}

async fn log_in(browser: &mut Browser, user: &str, password: &str) -> Result<()> {
    browser.call(json!(["fill", "[name=user]", user])).await?;
    browser.call(json!(["fill", "[name=password]", password])).await?;
    browser.call(json!(["press", "Enter"])).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secure_node_needs_a_login_and_shows_what_the_user_may_see() -> Result<()> {
    let mut browser = Browser::start()?;
    let mut cluster = TestCluster::start_secure(3, &TestCa::new()?).await?;
    cluster.wait_replicated(3).await?;
    let node = &*cluster.node(1)?;
    for statement in [
        "CREATE USER IF NOT EXISTS ann PASSWORD 'pencil'",
        "CREATE TABLE IF NOT EXISTS shared (id TEXT PRIMARY KEY)",
        "CREATE TABLE IF NOT EXISTS salaries (id INT)",
        "ALTER TABLE shared SPLIT AT VALUES ('private key')",
        "GRANT INSERT ON shared TO ann",
        "TABLE salaries",
    ] {
        node.execute_retrying(statement).await?;
    }
    browser.open(node, "").await?;
    log_in(&mut browser, "ann", "wrong").await?;
    browser.wait_for("[role=alert]", "the password is wrong").await?;
    browser.check_accessible().await?;
    log_in(&mut browser, "ann", "pencil").await?;
    browser.wait_for("main", "needs the system privilege VIEWCLUSTERMETADATA").await?;

    node.execute_retrying("GRANT SYSTEM VIEWCLUSTERMETADATA TO ann").await?;
    browser.wait_for(".map", "n2").await?;
    browser.visit("data").await?;
    browser.click("a:text-is('shared')").await?;
    browser.wait_for("[aria-label=\"Table's ranges\"] tbody tr:nth-child(2)", "shared").await?;
    let mut seen = browser.text("main").await?;
    for page in ["data", "what-if?nodes=1", "statements", "sessions", "jobs"] {
        browser.visit(page).await?;
        seen += &browser.text("main").await?;
    }
    ensure!(!seen.contains("salaries") && !seen.contains("private key"), "{seen}");
    ensure!(seen.contains("no privilege: 1") && seen.contains("VIEWSYSTEMTABLE"), "{seen}");

    node.execute_retrying("ALTER USER ann PASSWORD 'pen'").await?;
    browser.wait_for("#login", "Log in").await?;
    log_in(&mut browser, "ann", "pen").await?;
    browser.click("button:text('Log out')").await?;
    browser.wait_for("#login", "Log in").await?;
    browser.open(node, "").await?;
    log_in(&mut browser, "ann", "pen").await?;

    // A session outlives the quorum, although no new login with a password is possible then.
    browser.wait_for(".map", "n2").await?;
    cluster.node(2)?.kill();
    cluster.node(3)?.kill();
    browser.wait_for(VERDICT, "unavailable because").await?;
    browser.visit("statements").await?;
    browser.wait_for("main", "no quorum").await?;
    browser.visit("data").await?;
    browser.wait_for("tr:has-text('shared')", "Unavailable").await?;
    browser.click("button:text('Log out')").await?;
    log_in(&mut browser, "ann", "pen").await?;
    browser.wait_for("[role=alert]", "cannot check passwords").await?;
    browser.check_no_errors(true).await
}
