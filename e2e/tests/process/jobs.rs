//! Jobs: their control through the admin API, and their adoption after a node fails.

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{CancelJobRequest, Job, JobsRequest, PauseJobRequest, ResumeJobRequest};
use crdb_testkit::Timeout;
use tokio::task::JoinSet;
use tonic::Code;
use tonic::transport::Channel;

use crate::cluster::{Node, TestCluster, rows, until, wait_for_rows};
use crate::writers::Writers;

/// Limits that make a backfill slow, and store a checkpoint after each of its transactions.
const SLOW_BACKFILL: &str = "sql.backfill_rows=16,sql.job_checkpoint_interval=1";
const ROWS: i64 = 4000;

type Admin = AdminClient<Channel>;

async fn admin(node: &Node) -> Result<Admin> {
    Ok(AdminClient::connect(format!("http://{}", node.address())).await?)
}

/// Starts three nodes with a filled table `t`, whose ids leave the positive ones to [`Writers`].
async fn filled_cluster() -> Result<TestCluster> {
    let mut cluster = TestCluster::start_with(3, Some(SLOW_BACKFILL)).await?;
    cluster.wait_replicated(3).await?;
    for sql in [
        "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, v INT DEFAULT unique_rowid())",
        &format!("UPSERT INTO t SELECT -i, i FROM generate_series(1, {ROWS}) i"),
        // The statistics give a job the total for its progress.
        "ANALYZE t",
    ] {
        cluster.node(1)?.execute_retrying(sql).await?;
    }
    Ok(cluster)
}

/// A statement that runs in the background.
struct Statement(JoinSet<Result<(), tokio_postgres::Error>>);

impl Statement {
    async fn start(node: &Node, sql: &'static str) -> Result<Self> {
        let (client, mut task) = (node.connect().await?, JoinSet::new());
        task.spawn(async move { client.batch_execute(sql).await });
        Ok(Statement(task))
    }

    async fn outcome(mut self) -> Result<Result<(), tokio_postgres::Error>> {
        let ended = tokio::time::timeout(Timeout::Medium.duration(), self.0.join_next()).await?;
        Ok(ended.context("no statement")??)
    }
}

/// Waits until the job that builds `index` satisfies `condition`, and returns it.
async fn wait_for_job(admin: &Admin, index: &str, condition: impl Fn(&Job) -> bool) -> Result<Job> {
    let check = async || {
        let jobs = admin.clone().jobs(JobsRequest { job_id: None }).await?.into_inner().jobs;
        let job = jobs.iter().find(|job| job.description.contains(&format!("INDEX {index} ")));
        job.filter(|job| condition(job)).cloned().with_context(|| format!("{jobs:?}"))
    };
    Ok(Timeout::Medium.poll(format!("the job of {index} advances")).until_async(check).await?)
}

fn code<T>(outcome: Result<T, tonic::Status>) -> Code {
    outcome.map_or_else(|status| status.code(), |_| Code::Ok)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_admin_api_lists_pauses_resumes_and_cancels_jobs() -> Result<()> {
    let mut cluster = filled_cluster().await?;
    let mut admin = admin(cluster.node(2)?).await?;
    let client = cluster.node(3)?.connect().await?;
    // A transaction that uses the table keeps a job from finishing until it is paused.
    let hold = "BEGIN; SELECT * FROM t LIMIT 1";

    rows(&client, hold).await?;
    let create = Statement::start(cluster.node(1)?, "CREATE INDEX kept ON t (v)").await?;
    let job = wait_for_job(&admin, "kept", |job| job.status == "running").await?;
    let job_id = job.job_id;
    ensure!(job.job_type == "SCHEMA CHANGE" && job.user == "root", "{job:?}");
    ensure!(job.created_at_nanos > 0 && job.finished_at_nanos.is_none(), "{job:?}");
    for _ in 0..2 {
        admin.pause_job(PauseJobRequest { job_id }).await?;
    }
    rows(&client, "COMMIT").await?;
    let listed = admin.jobs(JobsRequest { job_id: Some(job_id) }).await?.into_inner().jobs;
    ensure!(matches!(&listed[..], [job] if job.status == "paused"), "{listed:?}");
    admin.resume_job(ResumeJobRequest { job_id }).await?;
    create.outcome().await??;
    let job = wait_for_job(&admin, "kept", |job| job.status == "succeeded").await?;
    ensure!(job.fraction_completed >= 1.0 && job.finished_at_nanos.is_some(), "{job:?}");
    wait_for_rows(&client, "SELECT count(*) FROM t@kept", &ROWS.to_string()).await?;
    assert_eq!(code(admin.pause_job(PauseJobRequest { job_id }).await), Code::FailedPrecondition);
    assert_eq!(code(admin.cancel_job(CancelJobRequest { job_id }).await), Code::FailedPrecondition);

    rows(&client, hold).await?;
    let create = Statement::start(cluster.node(1)?, "CREATE INDEX unwanted ON t (v DESC)").await?;
    let job_id = wait_for_job(&admin, "unwanted", |job| job.status == "running").await?.job_id;
    admin.cancel_job(CancelJobRequest { job_id }).await?;
    rows(&client, "COMMIT").await?;
    let error = create.outcome().await?.err().context("the canceled statement succeeded")?;
    assert_eq!(error.code().map(|state| state.code()), Some("57014"), "{error:?}");
    let job = wait_for_job(&admin, "unwanted", |job| job.status == "canceled").await?;
    ensure!(job.error.contains("canceled"), "{job:?}");
    ensure!(rows(&client, "SELECT v FROM t@unwanted").await.is_err(), "the index exists");

    let job_id = -1;
    assert_eq!(code(admin.jobs(JobsRequest { job_id: Some(job_id) }).await), Code::NotFound);
    assert_eq!(code(admin.resume_job(ResumeJobRequest { job_id }).await), Code::NotFound);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_finishes_a_unique_index_whose_node_was_killed() -> Result<()> {
    let mut cluster = filled_cluster().await?;
    let admin = admin(cluster.node(1)?).await?;
    let writers = Writers::start(&cluster.nodes, 1, 0);
    writers.wait_for_inserts(5).await?;
    let _create = Statement::start(cluster.node(3)?, "CREATE UNIQUE INDEX by_v ON t (v)").await?;
    let before = wait_for_job(&admin, "by_v", |job| job.fraction_completed >= 0.4).await?;
    cluster.node(3)?.kill();
    ensure!(before.status == "running", "the job ended before the kill: {before:?}");

    let has_moved =
        |job: &Job| job.coordinator_id.is_some_and(|id| Some(id) != before.coordinator_id);
    let adopted = wait_for_job(&admin, "by_v", has_moved).await?;
    // The checkpoints after the adoption would show a backfill that started again.
    let resumed = wait_for_job(&admin, "by_v", |job| {
        job.updated_at_nanos > adopted.updated_at_nanos || job.finished_at_nanos.is_some()
    })
    .await?;
    ensure!(resumed.fraction_completed >= before.fraction_completed, "{before:?}, {resumed:?}");
    cluster.node(3)?.start()?;
    writers.wait_for_inserts(5).await?;
    // The writers append rows all the while, which the backfill must not chase.
    let ended = wait_for_job(&admin, "by_v", |job| job.finished_at_nanos.is_some()).await?;
    let acknowledged = writers.stop().await;
    ensure!(ended.status == "succeeded", "{ended:?}");

    for node in &cluster.nodes {
        let client = node.connect().await?;
        let read = |index| format!("SELECT id, v FROM t@{index} ORDER BY id");
        let entries =
            until("the node uses the index", async || Ok(rows(&client, &read("by_v")).await.ok()))
                .await?;
        let table = rows(&client, &read("primary")).await?;
        ensure!(entries == table, "{} entries differ from {} rows", entries.len(), table.len());
        ensure!(table.len() >= acknowledged.len() + usize::try_from(ROWS)?, "rows are lost");
        let duplicate = rows(&client, "INSERT INTO t VALUES (0, 1)").await;
        ensure!(format!("{duplicate:?}").contains("violates unique constraint"), "{duplicate:?}");
    }
    let shown = format!(
        "SELECT status, fraction_completed, coordinator_id FROM [SHOW JOBS] WHERE job_id = {}",
        ended.job_id
    );
    let client = cluster.node(2)?.connect().await?;
    assert_eq!(rows(&client, &shown).await?, [format!("succeeded 1 {}", ended.coordinator_id())]);
    Ok(())
}
