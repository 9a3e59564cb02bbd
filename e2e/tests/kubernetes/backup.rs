//! A cluster that is lost with its volumes comes back from an S3 server, by one manifest.

use anyhow::{Context as _, Result, ensure};
use crdb_api::v1alpha1::{DrillStatus, JobPhase};
use crdb_api::{CrdbBackupSchedule, CrdbCluster, conditions};
use crdb_kind::Cmd;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::fixture::{
    InNamespace as _, Namespace, ProgressTimeout as _, apply, dev_cluster, eventually, get,
    kubectl, list, note, plugin, settled, step, with_diagnostics,
};
use crate::schedule::Access;
use crate::{installation, zones};

/// The image that `cargo xtask soak backup-on-kind` loads.
const IMAGE: &str = "crdb-test-seaweedfs:local";
const KEY_ID: &str = "test-id";
const KEY: &str = "test-secret";
const SUMMARY: &str = "SELECT count(*)::TEXT || ' ' || sum(id)::TEXT FROM shop.public.orders";
/// A setting that only the lost cluster declares.
const SETTING: &str = "kv.snapshot_rebalance.max_rate";
const SEAWEEDFS: &str = "weed server -dir=/data -ip=127.0.0.1 -ip.bind=0.0.0.0 -s3 \
    -master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=0";

/// Returns the URL of the bucket on the namespace's S3 server.
pub(crate) fn url(namespace: &str) -> String {
    format!("s3://backups?AWS_ENDPOINT=http://s3.{namespace}.svc:8333&AWS_REGION=us-east-1")
}

fn storage(namespace: &str) -> Value {
    json!({"url": url(namespace), "secretName": "s3", "encrypted": true})
}

/// Starts an S3 server, and creates the Secret `s3` with its credentials and a passphrase.
pub(crate) fn start_server(namespace: &str, image: &str, command: &str) -> Result<()> {
    let items = json!([{
        "apiVersion": "v1", "kind": "Secret",
        "metadata": {"name": "s3", "annotations": {"crdb.dev/backup-for": "prod"}},
        "stringData": {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": KEY, "passphrase": "open sesame"},
    }, {
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "s3", "labels": {"app": "s3"}},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            // SeaweedFS would take the Service's variable S3_PORT for its flag `s3.port`.
            "enableServiceLinks": false,
            "volumes": [{"name": "data", "emptyDir": {}}, {"name": "tmp", "emptyDir": {}}],
            "containers": [{
                "name": "server", "image": image,
                "command": command.split_whitespace().collect::<Vec<_>>(),
                "envFrom": [{"secretRef": {"name": "s3"}}],
                "volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "tmp", "mountPath": "/tmp"}],
            }],
        },
    }, {
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "s3"},
        "spec": {"type": "NodePort", "selector": {"app": "s3"}, "ports": [{"port": 8333}]},
    }]);
    let manifest = json!({"apiVersion": "v1", "kind": "List", "items": items});
    // The pod is refused until the namespace has its default ServiceAccount.
    eventually("the S3 server is created", || apply(namespace, &manifest)?.run())
}

/// Sends a request to the bucket.
fn request(namespace: &str, method: &str, path: &str, body: &str) -> Result<String> {
    let service: Service = get(namespace, "s3")?.context("no Service")?;
    let port = service.spec.and_then(|spec| spec.ports?.first()?.node_port).context("no port")?;
    let upload = ["--header", "Content-Type: application/octet-stream", "--data-binary", body];
    Cmd::new("curl")
        .args_of(if body.is_empty() { &[] } else { &upload })
        // Older versions of curl sign the hash of the body without sending it.
        .args_of(&["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
        .words("--silent --show-error --fail --noproxy * --max-time 20")
        .words(&format!(
            "--aws-sigv4 aws:amz:us-east-1:s3 --user {KEY_ID}:{KEY} --request {method}"
        ))
        .arg(format_args!("http://{}:{port}/backups{path}", zones::sql_of(namespace, "prod")?.host))
        .output()
}

fn cluster(restore: Option<Value>) -> Result<Value> {
    let settings = restore.is_none().then(|| json!({SETTING: "48MiB"}));
    dev_cluster(json!({
        "clusterSettings": settings,
        "pools": [{"name": "a", "nodes": 3}],
        "databases": [{"name": "shop", "create": true}],
        "deletionProtection": false,
        "deletionPolicy": {"whenDeleted": "Delete"},
        "restore": restore,
    }))
}

fn await_setting(namespace: &str, is_declared: bool) -> Result<()> {
    eventually("the setting follows the spec", || {
        let sql = zones::sql_of(namespace, "prod")?;
        let value = sql.retry(&format!("SHOW CLUSTER SETTING {SETTING}"))?;
        ensure!(value.concat().starts_with("48") == is_declared, "{SETTING} is {value:?}");
        Ok(())
    })
}

/// Declares the schedule. Each new `request` runs a drill.
fn declare_schedule(namespace: &str, request: &str) -> Result<()> {
    let drill = json!({"request": request, "pools": [{"name": "a", "nodes": 1}]});
    let spec = json!({
        "cluster": "prod", "storage": storage(namespace), "schedule": "@yearly",
        "retentionSeconds": 3600, "drill": drill,
    });
    let kind = "CrdbBackupSchedule";
    let metadata = json!({"name": "yearly"});
    apply(namespace, &json!({"apiVersion": "crdb.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}))?.run()
}

/// Waits until the schedule has a backup of the present cluster.
fn backed_up(namespace: &str) -> Result<()> {
    let id = settled(namespace, "prod")?.cluster_id;
    eventually("the schedule has a backup", || {
        let schedule: CrdbBackupSchedule = get(namespace, "yearly")?.context("no schedule")?;
        let status = schedule.status.unwrap_or_default();
        let is_current = conditions::is_true(&status.conditions, conditions::BACKUP_CURRENT);
        ensure!(is_current && status.cluster_id == id, "{status:?}");
        Ok(())
    })
}

/// Runs a drill, and checks that only the real cluster and its volumes are left.
fn drill(namespace: &str, request: &str) -> Result<DrillStatus> {
    declare_schedule(namespace, request)?;
    let result = eventually("the drill is over", || {
        let schedule: CrdbBackupSchedule = get(namespace, "yearly")?.context("no schedule")?;
        let status = schedule.status.unwrap_or_default();
        ensure!(status.drill.is_none(), "{:?}", status.drill);
        status.last_drill.filter(|it| it.request == request).context("it has not begun")
    })?;
    eventually("its volumes are gone", || {
        let (clusters, claims) = (list::<CrdbCluster>(namespace, "")?, claims(namespace)?);
        let are_real = claims.iter().all(|name| name.starts_with("data-prod-"));
        ensure!(clusters.len() == 1 && claims.len() == 3 && are_real, "{claims:?}");
        Ok(())
    })?;
    note(&format!("the drill took {:?} s: {}", result.duration_seconds, result.restore.message));
    Ok(result)
}

fn claims(namespace: &str) -> Result<Vec<String>> {
    let all = list::<PersistentVolumeClaim>(namespace, "")?;
    Ok(all.iter().map(|claim| claim.name_any()).collect())
}

/// Overwrites the data files of every backup. They keep their sizes, so no listing notices.
fn damage(namespace: &str) -> Result<()> {
    let listing = request(namespace, "GET", "?list-type=2", "")?;
    let objects = listing.split("<Key>").filter_map(|rest| {
        let size = rest.split_once("<Size>")?.1.split_once("</Size>")?.0;
        Some((rest.split_once("</Key>")?.0, size.parse().ok()?))
    });
    let files: Vec<(&str, usize)> = objects.filter(|(key, _)| key.ends_with(".data")).collect();
    ensure!(!files.is_empty(), "no data file in {listing}");
    for (key, size) in files {
        request(namespace, "PUT", &format!("/{key}"), &"x".repeat(size))?;
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes: cargo xtask soak backup-on-kind"]
fn a_lost_cluster_returns_and_drills_notice_damage() -> Result<()> {
    let _turn = installation::acquire(Access::Exclusive)?;
    let namespace = Namespace::new("e2e-backup")?;
    let namespace = namespace.name();
    with_diagnostics(namespace, || {
        let sql = || zones::sql_of(namespace, "prod");
        let insert = |first: u32| {
            let rows = format!("generate_series({first}, {})", first + 999);
            sql()?.retry(&format!("UPSERT INTO shop.public.orders SELECT * FROM {rows}"))
        };
        start_server(namespace, IMAGE, SEAWEEDFS)?;
        apply(namespace, &cluster(None)?)?.run()?;
        step("the cluster starts", || settled(namespace, "prod"))?;
        eventually("the bucket is created", || request(namespace, "PUT", "", ""))?;
        sql()?.retry("CREATE TABLE IF NOT EXISTS shop.public.orders (id INT PRIMARY KEY)")?;
        insert(1)?;
        await_setting(namespace, true)?;
        declare_schedule(namespace, "")?;
        step("a full backup", || backed_up(namespace))?;
        insert(1001)?;
        let backup = plugin(namespace)?.words("backup --incremental").with_progress_timeout();
        step("an incremental backup", || backup.run())?;
        let expected = sql()?.retry(SUMMARY)?;

        step("the cluster and its volumes are deleted", || {
            kubectl("delete crdbcluster prod")?.within(namespace).with_progress_timeout().run()?;
            eventually("no volume is left", || {
                ensure!(claims(namespace)?.is_empty(), "{:?}", claims(namespace));
                Ok(())
            })
        })?;
        step("one manifest brings the data back", || {
            apply(namespace, &cluster(Some(json!({"storage": storage(namespace)})))?)?.run()?;
            settled(namespace, "prod")
        })?;
        let found = sql()?.retry(SUMMARY)?;
        ensure!(found == expected, "{found:?} instead of {expected:?}");
        await_setting(namespace, false)?;
        step("the schedule continues", || backed_up(namespace))?;
        note(&plugin(namespace)?.arg("backups").output()?);

        let intact = step("a drill", || drill(namespace, "intact"))?.restore;
        ensure!(intact.phase == JobPhase::Succeeded, "{intact:?}");
        damage(namespace)?;
        let damaged = step("a drill of a damaged backup", || drill(namespace, "damaged"))?.restore;
        let names_file = damaged.message.contains(".data");
        ensure!(damaged.phase == JobPhase::Failed && names_file, "{damaged:?}");
        Ok(())
    })
}
