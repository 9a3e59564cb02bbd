//! Upgrades, rollbacks, settings, a stop and a smaller volume, through the plugin and under load.

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::UpgradePhase;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use crate::fixture::{
    Namespace, ProgressTimeout as _, apply, environment, get, is_replicated, kubectl, list, note,
    plugin, refusal, settled, step, until, with_diagnostics,
};
use crate::schedule::Access;
use crate::sql::{Address, Writer};
use crate::{installation, scaling, zones};

/// The tag of the image of the last release.
pub(crate) const OLD: &str = "v0.0.1-old";
/// The cluster version of that release.
pub(crate) const OLD_CLUSTER_VERSION: &str = "0.1-10";
/// The tag of the image whose nodes exit at once.
pub(crate) const CRASHING: &str = "v9.0.0-crash";

/// A running cluster of three nodes in three zones.
struct Database<'a> {
    namespace: &'a str,
    address: Address,
}

impl<'a> Database<'a> {
    fn start(namespace: &'a str, fields: Value) -> Result<Database<'a>> {
        let mut manifest = scaling::declared(&[("a", 1), ("b", 1), ("c", 1)])?;
        k8s_openapi::DeepMerge::merge_from(&mut manifest, json!({"spec": fields}));
        apply(namespace, &manifest)?.run()?;
        settled(namespace, "prod")?;
        until(namespace, "prod", "replicated", is_replicated)?;
        Ok(Database { namespace, address: zones::sql_of(namespace, "prod")? })
    }

    fn command(&self, line: &str) -> Result<crdb_kind::Cmd> {
        Ok(plugin(self.namespace)?.words(line).words("--yes").with_progress_timeout())
    }

    fn run(&self, line: &str) -> Result<()> {
        note(&self.command(line)?.output()?);
        Ok(())
    }

    /// Runs `work` while a client writes, and reports the longest gap between its writes.
    fn under_load(&self, title: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let writer = Writer::start(&self.address, "kept")?;
        writer.wait_for_rows(20)?;
        step(title, work)?;
        writer.wait_for_rows(20)?;
        note(&format!("{title}: longest gap {:?}", writer.stop_and_check()?));
        Ok(())
    }

    /// Returns the number of pods whose image has a tag.
    fn pods_of(&self, tag: &str) -> Result<usize> {
        let pods: Vec<Pod> = list(self.namespace, "app.kubernetes.io/component=node")?;
        let images =
            pods.iter().filter_map(|pod| pod.spec.as_ref()?.containers.first()?.image.as_ref());
        Ok(images.filter(|image| image.ends_with(tag)).count())
    }

    /// Sends SIGKILL to the node in a pod. Even a forced deletion sends SIGTERM first.
    fn kill(&self, pod: &str) -> Result<()> {
        let pod: Pod = get(self.namespace, pod)?.context("no such pod")?;
        let machine = pod.spec.and_then(|spec| spec.node_name).context("no machine")?;
        let containers = pod.status.and_then(|status| status.container_statuses);
        let node = containers.into_iter().flatten().find(|it| it.name == "crdb");
        let id = node.and_then(|it| it.container_id).context("no container")?;
        let exec = crdb_kind::Cmd::new("docker").arg("exec").arg(machine);
        let kill = exec.words("ctr --namespace k8s.io tasks kill --signal KILL");
        kill.arg(id.trim_start_matches("containerd://")).run()
    }

    fn wait_for_upgraded(&self, nodes: u32) -> Result<()> {
        until(self.namespace, "prod", "upgraded nodes", |status| {
            status.upgrade.as_ref().is_some_and(|it| it.upgraded_nodes >= nodes)
        })
        .map(drop)
    }

    fn wait_for_ready(&self) -> Result<()> {
        until(self.namespace, "prod", "ready", |it| {
            conditions::is_true(&it.conditions, conditions::READY)
        })
        .map(drop)
    }

    fn cluster_version(&self) -> Result<String> {
        self.address.retry("SHOW CLUSTER SETTING version")?.pop().context("no version")
    }
}

#[test]
#[ignore = "takes five minutes: cargo xtask soak day-two"]
fn a_cluster_is_upgraded_and_rolled_back_under_load() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabaseLong)?;
    let (namespace, environment) = (Namespace::new("e2e-upgrade")?, environment()?);
    let (namespace, new) = (namespace.name(), installation::image(&environment.node_image)?.1);
    with_diagnostics(namespace, || {
        let policy = json!({"canary": {"soakSeconds": 10}, "finalization": "Manual"});
        let db = Database::start(namespace, json!({"version": OLD, "upgrade": policy}))?;
        db.under_load("a crashing canary is rolled back", || {
            let output = refusal(&db.command(&format!("upgrade {CRASHING}"))?)?;
            ensure!(output.contains("crashed"), "{output}");
            until(namespace, "prod", "rolled back", |status| {
                status.upgrade.as_ref().is_some_and(|it| it.phase == UpgradePhase::RolledBack)
            })?;
            db.wait_for_ready()?;
            ensure!(db.pods_of(OLD)? == 3, "a pod has kept the bad image");
            Ok(())
        })?;
        db.under_load("a pod is replaced during the canary", || {
            db.run(&format!("upgrade {new} --wait=false"))?;
            db.wait_for_upgraded(1)?;
            db.run("upgrade pause")?;
            db.wait_for_ready()?;
            let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "prod-c-1-0"}});
            let path = format!("/api/v1/namespaces/{namespace}/pods/prod-c-1-0/eviction");
            let evict = kubectl("create --filename=- --raw")?.arg(path).stdin(eviction.to_string());
            crate::fixture::eventually("the eviction is allowed", || evict.run())?;
            until(namespace, "prod", "short of a node", |it| !conditions::is_true(&it.conditions, conditions::READY))?;
            db.wait_for_ready()?;
            ensure!(db.pods_of(new)? == 1, "the eviction upgraded a second node");
            Ok(())
        })?;
        db.under_load("a rollback half way", || {
            db.run("upgrade resume --wait=false")?;
            db.wait_for_upgraded(2)?;
            db.run("upgrade rollback")?;
            ensure!(db.pods_of(OLD)? == 3, "a pod has kept the new image");
            Ok(())
        })?;
        db.under_load("an upgrade during which a node is killed", || {
            db.run(&format!("upgrade {new} --wait=false"))?;
            db.wait_for_upgraded(2)?;
            db.wait_for_ready()?;
            db.kill("prod-a-1-0")?;
            db.run(&format!("upgrade {new}"))
        })?;
        ensure!(
            db.pods_of(new)? == 3 && db.cluster_version()? == OLD_CLUSTER_VERSION,
            "finalized early"
        );
        db.under_load("the finalization", || db.run("upgrade finalize"))?;
        ensure!(db.cluster_version()? != OLD_CLUSTER_VERSION, "not finalized");
        let output = refusal(&db.command(&format!("upgrade {OLD}"))?)?;
        ensure!(output.contains("a downgrade is not possible"), "{output}");
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes: cargo xtask soak day-two"]
fn a_cluster_keeps_its_data_through_a_stop_and_a_smaller_volume() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabase)?;
    let namespace = Namespace::new("e2e-power")?;
    let namespace = namespace.name();
    with_diagnostics(namespace, || {
        let name = "kv.snapshot_rebalance.max_rate";
        let db = Database::start(namespace, json!({"clusterSettings": {name: "48MiB"}}))?;
        until(namespace, "prod", "has its settings", |status| {
            conditions::is_true(&status.conditions, conditions::SETTINGS_APPLIED)
        })?;
        db.under_load("a stop and a start", || {
            db.run("stop")?;
            ensure!(db.pods_of("")? == 0, "a pod is left");
            db.run("start")
        })?;
        let value = db.address.retry(&format!("SHOW CLUSTER SETTING {name}"))?;
        ensure!(value.concat().starts_with("48"), "{name} is {value:?}");
        db.under_load("a smaller volume", || db.run("resize 512Mi --pool a"))?;
        let rows = settled(namespace, "prod")?.node_rows;
        let new =
            rows.iter().find(|row| row.name == "prod-a-2").and_then(|row| row.volume.as_ref());
        ensure!(new.is_some_and(|it| it.capacity_bytes == 512 << 20), "{rows:?}");
        let directory = tempfile::tempdir()?;
        let bundle = plugin(namespace)?.arg("debug-bundle").dir(directory.path());
        note(&bundle.output()?);
        ensure!(directory.path().read_dir()?.count() == 1, "no bundle was written");
        let logs = plugin(namespace)?.words("logs --tail 1").output()?;
        ensure!(logs.contains("prod-b-1"), "{logs}");
        Ok(())
    })
}
