//! Rolling upgrades, with the binary under test acting as the older release. `cargo xtask soak
//! upgrade` uses that release's real binary.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::{FinalizeUpgradeRequest, SetSettingRequest, SettingsRequest};
use crdb_testkit::Timeout;
use crdb_workload::cluster::{Cluster, ClusterOptions};
use crdb_workload::nemesis::{FaultTiming, UPGRADE};
use crdb_workload::plan::Plan;
use crdb_workload::process::{Node, TestCluster, binary};
use crdb_workload::release::Release;
use crdb_workload::run::run;
use crdb_workload::session::Isolation;
use crdb_workload::target::Target;
use tonic::Code;

use crate::cluster::until;

const OLDER: &str = "0.1-4";
const HOLD: &str = "cluster.preserve_downgrade_option";
/// Makes nodes notice restarts, upgrades and abandoned jobs sooner than in production.
const LIMITS: &str = "server.catalog_upkeep=250,server.gossip_interval=200,\
                      server.job_adoption=100,server.catalog_poll=100";

fn older() -> Release {
    Release::Acting(OLDER.to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_are_served_during_an_upgrade_a_rollback_and_the_finalization() -> Result<()> {
    let seed = crdb_testkit::seed();
    let options =
        ClusterOptions { release: older(), limits: Some(LIMITS.to_owned()), ..Default::default() };
    let mut target = Target::Cluster(Cluster::start(&options).await?);
    let plan = Plan {
        nemesis: UPGRADE.parse()?,
        time: Duration::from_secs(1),
        overtime: Timeout::Long.duration(),
        max_calls: u64::MAX,
        min_calls: 10,
        clients: 3,
        isolation: Isolation::Serializable,
        timing: FaultTiming { pause: 50..100, ..FaultTiming::short() },
        seed,
        history_dir: Path::new(env!("CARGO_TARGET_TMPDIR")).join("workload"),
    };
    let workload = if seed.is_multiple_of(2) { "bank" } else { "list-append" };
    let report = run(workload, &mut target, &plan).await?;
    ensure!(report.is_valid(), "{report:#?}");
    Ok(())
}

async fn restart(node: &mut Node, release: &Release) -> Result<()> {
    node.kill();
    release.install(node)?;
    node.start()?;
    node.connect().await.map(drop)
}

async fn set_hold(node: &Node, value: Option<&str>) -> Result<Code> {
    let request = SetSettingRequest { name: HOLD.to_owned(), value: value.map(str::to_owned) };
    Ok(node.admin().await?.set_setting(request).await.err().map_or(Code::Ok, |it| it.code()))
}

/// Calls `FinalizeUpgrade` until its refusal, or what it waits for, contains `text`.
async fn finalize_until(node: &Node, text: &str) -> Result<()> {
    let check = async || {
        let said = match node.admin().await?.finalize_upgrade(FinalizeUpgradeRequest {}).await {
            Ok(response) => response.into_inner().waiting_for,
            Err(status) => format!("{:?}: {}", status.code(), status.message()),
        };
        ensure!(said.contains(text), "{said}");
        Ok(())
    };
    Ok(Timeout::Short.poll(text.to_owned()).until_async(check).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finalization_waits_for_the_hold_for_every_node_and_for_migrations() -> Result<()> {
    let migration = tempfile::tempdir()?;
    std::fs::write(migration.path().join("1"), "")?;
    let mut cluster = TestCluster::start_configured(3, |node| {
        node.push_env("CRDB_LIMITS", LIMITS.to_owned());
        node.push_env("CRDB_NO_AUTO_FINALIZE", "true".to_owned());
        node.push_env("CRDB_TEST_MIGRATION", migration.path().display().to_string());
        older().install(node)
    })
    .await?;
    cluster.wait_replicated(3).await?;
    let [first, second, third] = &mut cluster.nodes[..] else { anyhow::bail!("not three nodes") };

    restart(first, &Release::Current).await?;
    let early = first.command(&["node", "finalize-upgrade"], Timeout::Short.duration()).await;
    ensure!(format!("{early:?}").contains("n2, n3"), "{early:?}");
    ensure!(set_hold(first, Some("0.1-5")).await? == Code::InvalidArgument);
    ensure!(set_hold(first, Some(OLDER)).await? == Code::Ok);
    let request = SettingsRequest { names: vec![HOLD.to_owned()] };
    let shown = first.admin().await?.settings(request).await?.into_inner().settings;
    ensure!(shown[0].value == OLDER, "{shown:?}");
    restart(second, &Release::Current).await?;
    restart(third, &Release::Current).await?;
    finalize_until(first, "FailedPrecondition: cannot raise the version to 0.").await?;
    let raise = second.query_value("SET CLUSTER SETTING version = '0.1-5'").await;
    ensure!(format!("{raise:?}").contains("holds the cluster at 0.1-4"), "{raise:?}");

    // A node that has stopped may be on its way back to the older binary.
    third.terminate()?;
    third.exit().await?;
    ensure!(set_hold(first, None).await? == Code::Ok);
    finalize_until(first, "may return with an older binary").await?;
    restart(third, &Release::Current).await?;

    finalize_until(first, "the migration of version 0.1-6").await?;
    ensure!(set_hold(first, Some("0.1-6")).await? == Code::FailedPrecondition);
    let job = |column| format!("SELECT {column} FROM [SHOW JOBS] WHERE job_type = 'MIGRATION'");
    until("the migration fails in its second part", async || {
        let status = second.query_value(&job("running_status")).await.unwrap_or_default();
        Ok(status.contains("part 2").then_some(()))
    })
    .await?;

    // The others resume at the checkpoint, and then wait for the node that asked.
    first.kill();
    std::fs::rename(migration.path().join("1"), migration.path().join("2"))?;
    finalize_until(second, "to reach version 0.1-7").await?;
    ensure!(second.query_value(&job("status")).await? == "succeeded");
    older().install(first)?;
    let (status, said) = first.run_to_exit().await?;
    ensure!(!status.success() && said.contains("use a newer binary"), "{said}");
    restart(first, &Release::Current).await?;
    let newest = first.query_value("SELECT crdb_internal.node_executable_version()").await?;
    third.execute_retrying(&format!("SET CLUSTER SETTING version = '{newest}'")).await?;
    until("every node shows the newest version", async || {
        let host = format!("--host={}", third.address());
        let status = ["node", "status", "--versions", "--insecure", &host];
        let shown = String::from_utf8(Command::new(binary()?).args(status).output()?.stdout)?;
        Ok((shown.matches(&format!("\t{newest}\t0.1-3\t{newest}\n")).count() == 3).then_some(()))
    })
    .await
}

#[test]
fn the_version_command_reports_the_supported_cluster_versions() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let report = dir.path().join("report");
    std::fs::write(&report, "the longer report of an earlier run\n")?;
    let version = |newest: &str, report: &Path| {
        let mut command = Command::new(binary()?);
        command.env("CRDB_TEST_NEWEST_VERSION", newest).env("CRDB_VERSION_REPORT_FILE", report);
        command.arg("version").output().context("run crdb version")
    };
    let printed = String::from_utf8(version(OLDER, &report)?.stdout)?;
    ensure!(printed.contains("Cluster Versions: 0.1-3 to 0.1-4\n"), "{printed}");
    let tag = env!("CARGO_PKG_VERSION");
    ensure!(std::fs::read_to_string(&report)? == format!("0.1-3 0.1-4 v{tag}\n"));
    ensure!(!version("9.9", &report)?.status.success());
    ensure!(!version(OLDER, &dir.path().join("missing/report"))?.status.success());
    Ok(())
}
