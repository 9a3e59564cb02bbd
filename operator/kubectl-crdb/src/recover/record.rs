//! The ConfigMaps of a recovery: its record, and the file that each survivor contributes.

use std::collections::BTreeMap;

use crdb_api::keys;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ObjectMeta, PostParams};
use kube::{Api, Resource as _, ResourceExt as _};

use crate::cluster::ClusterHandle;
use crate::failure::Failure;

/// The key of the plan in the record.
pub(super) const PLAN_FILE: &str = "plan.json";
const LOST_KEY: &str = "lost";
const CONFIRMED_KEY: &str = "confirmed";
const CANCELLED_KEY: &str = "cancelled";
const APPLIED_KEY: &str = "applied";
/// The value of the component label on the objects of a recovery.
const COMPONENT: &str = "recovery";
/// The limit that Kubernetes sets on the data of a ConfigMap.
const CONFIG_MAP_BYTES_MAX: usize = 1 << 20;

/// Returns the metadata of an object of a recovery. The operator and the Services ignore it.
pub(super) fn metadata(handle: &ClusterHandle, name: String) -> ObjectMeta {
    let mut labels = keys::cluster_selector(&handle.cluster.name_any());
    labels.insert(keys::LABEL_COMPONENT.to_owned(), COMPONENT.to_owned());
    ObjectMeta {
        name: Some(name),
        labels: Some(labels),
        owner_references: handle.cluster.owner_ref(&()).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    }
}

/// Fails unless an existing object was created by a recovery of the same cluster as `own`.
pub(super) fn check_own(found: &ObjectMeta, own: &ObjectMeta) -> Result<(), Failure> {
    let component = found.labels.as_ref().and_then(|labels| labels.get(keys::LABEL_COMPONENT));
    if component.is_some_and(|it| it == COMPONENT) && found.owner_references == own.owner_references
    {
        return Ok(());
    }
    let name = own.name.as_deref().unwrap_or_default();
    Err(Failure::refused(format!("the name {name} is taken by an object that is not a recovery's")))
}

/// The state of a recovery, in the ConfigMap `CLUSTER-recovery`. Each write is conditional on the
/// previous one, so that two commands cannot confirm different plans.
pub(super) struct Record {
    api: Api<ConfigMap>,
    object: ConfigMap,
}

impl Record {
    /// Reads the record of an interrupted recovery from the loss of `lost`, or prepares a new one.
    pub(super) async fn read(handle: &ClusterHandle, lost: &str) -> Result<Self, Failure> {
        let api = Api::<ConfigMap>::namespaced(handle.client.clone(), &handle.namespace);
        let name = format!("{}-recovery", handle.cluster.name_any());
        let data = Some(BTreeMap::from([(LOST_KEY.to_owned(), lost.to_owned())]));
        let new =
            ConfigMap { metadata: metadata(handle, name.clone()), data, ..Default::default() };
        let found = api.get_opt(&name).await;
        let Some(object) = found.map_err(|error| Failure::request("read a ConfigMap", &error))?
        else {
            return Ok(Self { api, object: new });
        };
        check_own(&object.metadata, &new.metadata)?;
        let record = Self { api, object };
        match record.get(LOST_KEY).unwrap_or_default() {
            recorded if recorded == lost => Ok(record),
            other => Err(Failure::refused(format!("a recovery without {other} was interrupted"))
                .hint(format!("continue or cancel it with 'kubectl crdb recover {other}'"))),
        }
    }

    pub(super) fn name(&self) -> &str {
        self.object.metadata.name.as_deref().unwrap_or_default()
    }

    pub(super) fn exists(&self) -> bool {
        self.object.metadata.uid.is_some()
    }

    /// Whether the plan is known to be confirmed. A write that failed may have taken effect too.
    pub(super) fn is_confirmed(&self) -> bool {
        self.get(CONFIRMED_KEY).is_some()
    }

    /// Whether all survivors have the plan, so that the cluster may be running again.
    pub(super) fn is_applied(&self) -> bool {
        self.get(APPLIED_KEY).is_some()
    }

    pub(super) fn plan(&self) -> Result<String, Failure> {
        let plan = self.get(PLAN_FILE).map(ToOwned::to_owned);
        plan.ok_or_else(|| Failure::new(format!("ConfigMap {} has no plan", self.name())))
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.object.data.as_ref()?.get(key).map(String::as_str)
    }

    pub(super) async fn create(&mut self) -> Result<(), Failure> {
        let created = self.api.create(&PostParams::default(), &self.object).await;
        self.object = created.map_err(|error| Failure::request("record the recovery", &error))?;
        Ok(())
    }

    pub(super) async fn set_plan(&mut self, plan: String) -> Result<(), Failure> {
        self.set(PLAN_FILE, document(&plan)?).await
    }

    pub(super) async fn confirm(&mut self) -> Result<(), Failure> {
        self.set(CONFIRMED_KEY, "true".to_owned()).await
    }

    pub(super) async fn mark_applied(&mut self) -> Result<(), Failure> {
        self.set(APPLIED_KEY, "true".to_owned()).await
    }

    /// Gives the recovery up, and returns false if a plan has been confirmed meanwhile.
    /// The write fails any confirmation that is still to come.
    pub(super) async fn cancel(&mut self) -> Result<bool, Failure> {
        let found = self.api.get_opt(self.name()).await;
        let Some(object) = found.map_err(|error| Failure::request("read a ConfigMap", &error))?
        else {
            return Ok(true);
        };
        self.object = object;
        if self.is_confirmed() {
            return Ok(false);
        }
        // A value that never repeats, because an unchanged object keeps its resource version.
        let version = self.object.resource_version().unwrap_or_default();
        self.set(CANCELLED_KEY, version).await.map(|()| true)
    }

    async fn set(&mut self, key: &str, value: String) -> Result<(), Failure> {
        let mut object = self.object.clone();
        object.data.get_or_insert_default().insert(key.to_owned(), value);
        let replaced = self.api.replace(self.name(), &PostParams::default(), &object).await;
        self.object = replaced.map_err(|error| Failure::request("record the recovery", &error))?;
        Ok(())
    }

    pub(super) async fn delete(&self) -> Result<(), Failure> {
        self.delete_own(self.name()).await
    }

    /// Stores the output of `collect-info`, and returns the names of its ConfigMap and its file.
    pub(super) async fn save_info(
        &self,
        node_id: u32,
        output: String,
    ) -> Result<(String, String), Failure> {
        self.delete_info(node_id).await?;
        let (name, file) = (self.info_name(node_id), format!("n{node_id}.json"));
        let data = Some(BTreeMap::from([(file.clone(), document(&output)?)]));
        let object = ConfigMap { metadata: self.sibling(&name), data, ..ConfigMap::default() };
        let created = self.api.create(&PostParams::default(), &object).await;
        created.map_err(|error| Failure::request("create a ConfigMap", &error))?;
        Ok((name, file))
    }

    pub(super) async fn delete_info(&self, node_id: u32) -> Result<(), Failure> {
        self.delete_own(&self.info_name(node_id)).await
    }

    fn info_name(&self, node_id: u32) -> String {
        format!("{}-n{node_id}", self.name())
    }

    /// The metadata of another ConfigMap of this recovery.
    fn sibling(&self, name: &str) -> ObjectMeta {
        let ObjectMeta { labels, owner_references, .. } = self.object.metadata.clone();
        ObjectMeta { name: Some(name.to_owned()), labels, owner_references, ..Default::default() }
    }

    async fn delete_own(&self, name: &str) -> Result<(), Failure> {
        let failure = |error| Failure::request("delete a ConfigMap", &error);
        let Some(found) = self.api.get_metadata_opt(name).await.map_err(failure)? else {
            return Ok(());
        };
        check_own(&found.metadata, &self.sibling(name))?;
        self.api.delete(name, &DeleteParams::default()).await.map(drop).map_err(failure)
    }
}

/// Extracts the file that a step has printed as one line from the log of its pod.
fn document(log: &str) -> Result<String, Failure> {
    let line = log.lines().find(|line| line.starts_with('{'));
    let line = line.ok_or_else(|| Failure::new(format!("a step printed no file: {log:?}")))?;
    if line.len() > CONFIG_MAP_BYTES_MAX {
        return Err(Failure::new(
            "the cluster has too many ranges for the files to fit a ConfigMap",
        )
        .hint("stop the cluster, and run 'crdb debug recover' on the volumes in your own pods"));
    }
    Ok(line.to_owned())
}
