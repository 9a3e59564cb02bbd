//! Backups, restores, schedules and drills.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_api::v1alpha1::{CrdbBackupScheduleStatus, JobStatus};
use crdb_api::{CrdbBackup, CrdbBackupSchedule, CrdbCluster, CrdbRestore, conditions, keys};
use crdb_proto::admin::BackupInfo;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service};
use k8s_openapi::api::events::v1::Event;
use kube::api::{DeleteParams, ListParams};
use serde_json::{Value, json};

use crate::control_plane;
use crate::fixture::{Fixture, spec};

const KEY: &str = "the/secret+key";
const PASSPHRASE: &str = "open sesame";

fn storage() -> Value {
    json!({"url": "s3://bucket?AWS_REGION=eu", "secretName": "s3", "encrypted": true})
}

/// Starts an operator, and declares the cluster `c` with `fields` added to its spec.
async fn start(name: &str, fields: Value) -> Result<Fixture> {
    let mut fixture = Fixture::new(name).await?;
    for limit in ["job_poll_interval", "schedule_poll_interval"] {
        fixture.limits.insert(limit, Duration::from_millis(200));
    }
    fixture.run(&[])?;
    let mut declared = spec(&[("a", 1)]);
    k8s_openapi::DeepMerge::merge_from(&mut declared, fields);
    fixture.create("c", declared).await?;
    Ok(fixture)
}

impl Fixture {
    async fn declare(&self, kind: &str, name: &str, mut spec: Value) -> Result<()> {
        (spec["cluster"], spec["storage"]) = (json!("c"), storage());
        let metadata = json!({"name": name, "namespace": self.namespace});
        let object = json!({"apiVersion": "crdb.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec});
        control_plane::apply(&self.client, &serde_json::from_value(object)?).await
    }

    async fn put_credentials(&self, cluster: &str) -> Result<()> {
        let annotations = json!({keys::ANNOTATION_BACKUP_FOR: cluster});
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": {"name": "s3", "namespace": self.namespace, "annotations": annotations},
            "stringData": {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": KEY, "passphrase": PASSPHRASE},
        });
        control_plane::apply(&self.client, &serde_json::from_value(secret)?).await
    }

    async fn backup_is(&self, name: &str, reason: &str) -> Result<JobStatus> {
        self.until(&format!("{name} is {reason}"), async || {
            let status = self.api::<CrdbBackup>().get(name).await?.status.unwrap_or_default();
            ensure!(status.reason == reason, "{status:?}");
            Ok(status)
        })
        .await
    }

    async fn schedule_is(
        &self,
        what: &str,
        holds: impl Fn(&CrdbBackupScheduleStatus) -> bool,
    ) -> Result<CrdbBackupScheduleStatus> {
        self.until(what, async || {
            let schedule = self.api::<CrdbBackupSchedule>().get("daily").await?;
            let status = schedule.status.unwrap_or_default();
            ensure!(holds(&status), "\n{}", serde_yaml::to_string(&status)?);
            Ok(status)
        })
        .await
    }

    /// Puts a full backup of another cluster into the collection.
    fn store_backup_of(&self, cluster: &str, second: u64) {
        let (jobs, chain) = (&mut self.database.state().jobs, format!("by-{cluster}"));
        jobs.writers.insert(chain.clone(), (cluster.to_owned(), String::new()));
        jobs.stored.push(BackupInfo {
            chain,
            end_nanos: second * 1_000_000_000,
            ..BackupInfo::default()
        });
    }

    async fn is_closed(&self) -> Result<bool> {
        let selector = self.api::<Service>().get("c-sql").await?.spec.and_then(|it| it.selector);
        Ok(selector.context("no selector")?.contains_key(keys::LABEL_CLOSED))
    }
}

#[tokio::test]
async fn a_job_is_started_once_and_cancelled_at_its_deadline_or_deletion() -> Result<()> {
    let mut fixture = start("backup-job", json!({})).await?;
    fixture.database.state().jobs.held = true;
    fixture.put_credentials("other").await?;
    fixture.declare("CrdbBackup", "one", json!({})).await?;
    fixture.backup_is("one", "SecretNotAllowed").await?;
    fixture.put_credentials("other, c").await?;
    let id: i64 = fixture.backup_is("one", "Running").await?.job_id.context("no id")?.parse()?;
    fixture.run(&[])?;
    fixture.api::<CrdbBackup>().delete("one", &DeleteParams::default()).await?;
    fixture.wait_for_exactly::<CrdbBackup>(&[]).await?;
    let requests = fixture.database.state().jobs.backups.clone();
    assert_eq!(fixture.database.state().jobs.jobs[&id].status, "canceled");
    let collection = requests[0].collection.as_ref().context("no collection")?;
    let uri = "s3://bucket/backup-job/c?AWS_ACCESS_KEY_ID=id&AWS_REGION=eu&\
               AWS_SECRET_ACCESS_KEY=the%2Fsecret%2Bkey";
    assert_eq!((requests.len(), collection.uris[0].as_str()), (1, uri));
    assert_eq!(collection.passphrase, PASSPHRASE);

    fixture.declare("CrdbBackup", "two", json!({"deadlineSeconds": 2})).await?;
    fixture.backup_is("two", "DeadlineExceeded").await?;
    assert!(fixture.database.state().jobs.jobs.values().all(|job| job.status == "canceled"));
    let changed = fixture.declare("CrdbBackup", "two", json!({"deadlineSeconds": 9})).await;
    assert!(format!("{:#}", changed.unwrap_err()).contains("spec is immutable"));

    let backups = json!(fixture.api::<CrdbBackup>().list(&ListParams::default()).await?);
    let events = json!(fixture.api::<Event>().list(&ListParams::default()).await?);
    let shown = format!("{backups}{events}{}", std::fs::read_to_string(fixture.log())?);
    assert!([KEY, "secret%2Bkey", PASSPHRASE].iter().all(|secret| !shown.contains(secret)));
    Ok(())
}

#[tokio::test]
async fn a_new_cluster_is_closed_until_its_restore_has_succeeded() -> Result<()> {
    let fields = json!({
        "restore": {"storage": storage(), "asOf": "2026-03-01T12:00:00.5Z"},
        "databases": [{"name": "shop", "create": true}],
    });
    let fixture = start("backup-initial", fields).await?;
    fixture.database.state().jobs.error = Some("data/1 is damaged".to_owned());
    fixture.put_credentials("c").await?;
    fixture.declare("CrdbBackupSchedule", "daily", json!({"schedule": "@yearly"})).await?;
    let status = fixture.wait_for_reason("c", conditions::READY, "RestoreFailed").await?;
    assert!(status.restore.context("no restore")?.message.contains("data/1 is damaged"));
    assert!(fixture.is_closed().await?);
    assert!(fixture.database.state().accounts.databases.is_empty());
    assert!(fixture.names::<CrdbBackup>().await?.is_empty());

    fixture.database.state().jobs.error = None;
    let failed = fixture.names::<CrdbRestore>().await?;
    fixture.api::<CrdbRestore>().delete(&failed[0], &DeleteParams::default()).await?;
    fixture.settled("c").await?;
    assert!(!fixture.is_closed().await?);
    fixture.wait_for_reason("c", conditions::DATABASES_READY, "AsExpected").await?;
    let restores = fixture.database.state().jobs.restores.clone();
    assert_eq!((restores.len(), restores[1].as_of_nanos), (2, 1_772_366_400_500_000_000));
    fixture.schedule_is("the schedule runs", |status| status.last_success.is_some()).await?;
    Ok(())
}

#[tokio::test]
async fn a_drill_removes_only_its_own_cluster_and_volumes() -> Result<()> {
    let mut fixture = start("backup-drill", json!({})).await?;
    let scratch = fixture.start_scratch_database();
    fixture.put_credentials("c").await?;
    let declared =
        json!({"schedule": "@yearly", "retentionSeconds": 60, "drill": {"request": "a"}});
    fixture.declare("CrdbBackupSchedule", "daily", declared).await?;
    let is_over = |it: &CrdbBackupScheduleStatus| it.last_drill.is_some() && it.drill.is_none();
    let status = fixture.schedule_is("the drill is over", is_over).await?;
    for type_ in [conditions::READY, conditions::BACKUP_CURRENT, conditions::DRILL_PASSED] {
        assert!(conditions::is_true(&status.conditions, type_), "{status:?}");
    }
    assert_eq!((status.chains.len(), fixture.database.state().jobs.prunes.len()), (1, 1));
    let restore = scratch.state().jobs.restores[0].clone();
    assert_eq!(restore.chain, status.chains[0].name);
    let uri = &restore.collection.context("no collection")?.uris[0];
    assert!(restore.verify && uri.starts_with("s3://bucket/backup-drill/c?"), "{uri}");
    assert!(fixture.database.state().jobs.restores.is_empty());
    fixture.wait_for_exactly::<CrdbCluster>(&["c"]).await?;
    fixture.wait_for_exactly::<PersistentVolumeClaim>(&["data-c-a-1-0"]).await
}

#[tokio::test]
async fn the_plugin_backs_up_lists_and_restores() -> Result<()> {
    let fixture = start("backup-plugin", json!({})).await?;
    fixture.put_credentials("c").await?;
    fixture.settled("c").await?;
    let run = async |line: &str, code: i32, text: &str| {
        let (status, output) = fixture.plugin(&line.split(' ').collect::<Vec<_>>()).await?;
        ensure!(status == Some(code) && output.contains(text), "{line}: {status:?}\n{output}");
        Ok(())
    };
    run("backup", 2, "has no schedule").await?;
    run("backup --url s3://b?AWS_SECRET_ACCESS_KEY=x", 3, "belong in the Secret").await?;
    run("backup one --url s3://b --secret s3", 0, "Succeeded  7 rows").await?;
    run("backups", 0, "2.0KiB  chain-0").await?;
    run("restore --backup one --database shop --new-name copy", 0, "in chain chain-0").await?;
    let restore = fixture.database.state().jobs.restores[0].clone();
    assert_eq!(restore.as_of_nanos, fixture.database.state().jobs.stored[0].end_nanos);
    assert!(!restore.grants);
    run("restore --backup one --database shop --grants", 3, "needs cluster version 0.2").await?;
    run("restore --backup one --database defaultdb", 3, "already exists").await?;
    fixture.database.state().jobs.error = Some("access denied".to_owned());
    run("backup --url s3://b --secret s3", 1, "JobFailed: access denied").await?;
    fixture.database.state().jobs.held = true;
    run("backup --url s3://b --secret s3 --timeout 1s", 4, "the job continues").await
}

#[tokio::test]
async fn a_schedule_deletes_only_its_own_chains_and_none_on_old_nodes() -> Result<()> {
    let fixture = start("backup-series", json!({})).await?;
    fixture.database.state().jobs.is_old = true;
    fixture.put_credentials("c").await?;
    fixture.declare("CrdbBackup", "kept", json!({})).await?;
    fixture.backup_is("kept", "Succeeded").await?;
    let declared = json!({"schedule": "* * * * * *", "retentionSeconds": 1});
    fixture.declare("CrdbBackupSchedule", "daily", declared).await?;
    let old = fixture.schedule_is("backups go on", |it| it.adopted_chains.len() >= 2).await?;
    let ready = conditions::find(&old.conditions, conditions::READY).context("no condition")?;
    assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("False", "NodesTooOld"));

    fixture.database.state().jobs.is_old = false;
    let new = fixture.schedule_is("its chains expire", |it| it.adopted_chains.is_empty()).await?;
    assert!(conditions::is_true(&new.conditions, conditions::READY), "{new:?}");
    assert_eq!((new.chains[0].name.as_str(), new.chains[0].managed), ("chain-0", false));
    assert_eq!(fixture.database.state().jobs.prunes[0].series, "backup-series/daily");
    fixture.wait_for_event("BackupsPruned").await?;
    fixture.database.state().jobs.stored.clear();
    fixture.wait_for_event("BackupsVanished").await
}

#[tokio::test]
async fn frequent_backups_need_no_object_and_no_listing_of_the_collection() -> Result<()> {
    let mut fixture = start("backup-interval", json!({})).await?;
    fixture.put_credentials("c").await?;
    let declared = json!({"schedule": "@yearly", "intervalSeconds": 1});
    fixture.declare("CrdbBackupSchedule", "daily", declared).await?;
    let mut status = fixture.schedule_is("the runs begin", |it| it.interval.is_some()).await?;
    let listings = fixture.database.state().jobs.listings;
    fixture.run(&[])?;
    for _ in 0..3 {
        let last = status.newest_restorable_time;
        status = fixture.schedule_is("a run ends", |it| it.newest_restorable_time != last).await?;
    }
    assert!(conditions::is_true(&status.conditions, conditions::READY), "{status:?}");
    assert_eq!((fixture.names::<CrdbBackup>().await?.len(), status.chains.len()), (1, 1));
    assert_eq!(fixture.database.state().jobs.listings, listings);
    fixture.database.state().jobs.error = Some("access denied".to_owned());
    fixture.wait_for_event("BackupFailed").await
}

#[tokio::test]
async fn the_backups_of_another_cluster_are_neither_skipped_nor_hidden_by_accident() -> Result<()> {
    let restore = json!({"storage": storage(), "asOf": "1970-01-01T00:00:01Z"});
    let fixture = start("backup-foreign", json!({"restore": restore})).await?;
    fixture.store_backup_of("first", 1);
    fixture.store_backup_of("second", 2);
    fixture.put_credentials("c").await?;
    let status = fixture.wait_for_reason("c", conditions::READY, "RestoreFailed").await?;
    assert!(status.restore.context("no restore")?.message.contains("chain to by-first"));
    fixture.change("c", json!({"spec": {"restore": {"chain": "by-first"}}})).await?;
    fixture.settled("c").await?;

    fixture.declare("CrdbBackup", "one", json!({})).await?;
    let refused = fixture.backup_is("one", "ForeignBackups").await?;
    assert!(conditions::is_true(&refused.conditions, conditions::STALLED), "{refused:?}");
    assert_eq!(refused.observed_generation, Some(1));
    fixture.declare("CrdbBackup", "two", json!({"takeOver": true})).await?;
    fixture.backup_is("two", "Succeeded").await.map(drop)
}
