//! Executes the planned step.
//!
//! This module makes no decisions. But the plan may rest on stale observations, so the
//! preconditions of an irreversible deletion are read and checked again just before it.
//!
//! Invariants:
//! 1. A StatefulSet is deleted only if the database confirms at that moment that the slot's node is
//!    decommissioned and has no replicas, or never joined, and that no other node has joined in the
//!    slot. The exception is a slot whose volume is marked as another cluster's.
//! 2. A volume claim is deleted only if, in addition, a fresh read shows it marked as that node's,
//!    no pod uses it, and it does not change before the deletion.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::Membership;
use crdb_operator_core::observed::Observed;
use crdb_operator_core::plan::Step;
use crdb_operator_core::preconditions;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Api, PostParams, Preconditions};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

use super::apply::{delete, delete_if};
use crate::admin::{NodeAddress, NodeAdmin};
use crate::cluster::error::StepError;
use crate::cluster::observe::volume_view;

/// The reason of a maintenance drain, for the node's log.
const MAINTENANCE: &str = "spec.maintenance";

/// The clients and the observation with which steps are executed.
pub(super) struct StepExecutor<'a> {
    pub(super) client: &'a Client,
    pub(super) admin: &'a NodeAdmin,
    pub(super) namespace: &'a str,
    pub(super) observed: &'a Observed,
}

impl StepExecutor<'_> {
    /// Executes a step.
    pub(super) async fn execute(&self, step: &Step) -> Result<(), StepError> {
        let (client, admin, namespace) = (self.client, self.admin, self.namespace);
        match step {
            Step::None => Ok(()),
            Step::Bootstrap { slot, cluster_id, store_uuid } => {
                let Some(node) = admin.target(namespace, slot, self.observed) else {
                    return Ok(());
                };
                tracing::info!(%slot, cluster_id, "initializing the cluster");
                Ok(admin.init(&node, store_uuid, cluster_id).await?)
            }
            Step::ReplacePod { slot, pod_uid } => {
                tracing::info!(%slot, pod_uid, "replacing a pod that is down or slow");
                Ok(delete::<Pod>(client, namespace, &slot.pod(), pod_uid).await?)
            }
            Step::RestartPod { slot, pod_uid } => {
                tracing::info!(%slot, pod_uid, "restarting a pod");
                self.evict(&slot.pod(), pod_uid).await
            }
            Step::Drain { slot, node_id } => {
                tracing::info!(%slot, node_id, "draining a node");
                Ok(admin.drain(&self.gateway()?, *node_id, MAINTENANCE).await.map(drop)?)
            }
            Step::Undrain { slot, node_id } => {
                tracing::info!(%slot, node_id, "undraining a node");
                Ok(admin.undrain(&self.gateway()?, *node_id).await?)
            }
            Step::StartDecommission { slot, node_id, generation } => {
                tracing::info!(%slot, node_id, "starting a decommission");
                self.change_membership(*node_id, Membership::Decommissioning, Some(*generation))
                    .await
            }
            Step::Recommission { slot, node_id } => {
                tracing::info!(%slot, node_id, "recommissioning a node");
                self.change_membership(*node_id, Membership::Active, None).await
            }
            Step::Finalize { slot, node_id } => {
                tracing::info!(%slot, node_id, "finalizing a decommission");
                self.change_membership(*node_id, Membership::Decommissioned, None).await
            }
            Step::RemoveSlot { slot, uid, node_id } => {
                if let Some(node_id) = node_id {
                    self.check_decommissioned(*node_id).await?;
                }
                self.check_vacant(slot, *node_id).await?;
                tracing::info!(%slot, uid, "deleting the StatefulSet of a non-member");
                Ok(delete::<StatefulSet>(client, namespace, &slot.stateful_set(), uid).await?)
            }
            Step::RemoveForeignSlot { slot, uid } => {
                tracing::warn!(%slot, uid, "deleting the StatefulSet of another cluster's node");
                Ok(delete::<StatefulSet>(client, namespace, &slot.stateful_set(), uid).await?)
            }
            Step::DeleteVolume { slot, uid, node_id, store_uuid } => {
                self.delete_volume(slot, uid, (*node_id, store_uuid)).await
            }
            Step::ReplaceClaim { slot, uid, pod_uid } => {
                self.replace_claim(slot, uid, pod_uid.as_deref()).await
            }
        }
    }

    /// Renews the drain of each node, continuing after errors.
    pub(super) async fn renew_drains(&self, nodes: &[u32]) -> Result<(), StepError> {
        let mut all = Ok(());
        for node in nodes {
            let renewed = self.admin.drain(&self.gateway()?, *node, MAINTENANCE).await.map(drop);
            all = all.and(renewed.map_err(StepError::from));
        }
        all
    }

    /// Evicts a pod if it still has the given UID and the disruption budget allows it.
    async fn evict(&self, name: &str, uid: &str) -> Result<(), StepError> {
        // `Api::evict` misspells `deleteOptions`, so the API server would ignore the precondition.
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": name},
            "deleteOptions": {"preconditions": {"uid": uid}},
        });
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), self.namespace);
        let params = PostParams::default();
        match pods.create_subresource::<_, Value>("eviction", name, &params, &eviction).await {
            Ok(_) => Ok(()),
            // The pod is gone or was replaced.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            Err(kube::Error::Api(status)) if status.code == 429 => {
                Err(StepError::EvictionRefused(status.message))
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn gateway(&self) -> Result<NodeAddress, StepError> {
        self.admin.gateway(self.namespace, self.observed).ok_or(StepError::NoGateway)
    }

    async fn change_membership(
        &self,
        node_id: u32,
        to: Membership,
        generation: Option<u64>,
    ) -> Result<(), StepError> {
        let target = self.gateway()?;
        Ok(self.admin.change_membership(&target, node_id, to, generation).await?)
    }

    /// Checks against the database's stored state that a node is decommissioned and has no
    /// replicas.
    async fn check_decommissioned(&self, node_id: u32) -> Result<(), StepError> {
        let (membership, progress) = self.admin.progress(&self.gateway()?, node_id).await?;
        preconditions::check_decommissioned(node_id, membership, progress.replicas)
            .map_err(StepError::PreconditionFailed)
    }

    /// Checks that the slot has no member other than the node `left`. An uninitialized cluster has
    /// no members.
    async fn check_vacant(&self, slot: &SlotName, left: Option<u32>) -> Result<(), StepError> {
        if self.observed.gateway().is_none() {
            return Ok(());
        }
        let members = self.admin.members(&self.gateway()?).await?;
        preconditions::check_vacant(slot, left, &members).map_err(StepError::PreconditionFailed)
    }

    /// Deletes a never-bound claim and its pod, so that the StatefulSet recreates both.
    async fn replace_claim(
        &self,
        slot: &SlotName,
        uid: &str,
        pod_uid: Option<&str>,
    ) -> Result<(), StepError> {
        let (client, name) = (self.client, slot.volume_claim());
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), self.namespace);
        let Some(claim) = claims.get_opt(&name).await? else { return Ok(()) };
        let found = volume_view(&claim);
        if found.uid != uid || !found.never_bound {
            return Err(StepError::PreconditionFailed(format!(
                "{name} has been bound or replaced"
            )));
        }
        tracing::info!(claim = name, uid, "recreating a claim that was never bound");
        let seen =
            Preconditions { uid: Some(found.uid), resource_version: claim.resource_version() };
        delete_if::<PersistentVolumeClaim>(client, self.namespace, &name, seen).await?;
        if let Some(pod_uid) = pod_uid {
            delete::<Pod>(client, self.namespace, &slot.pod(), pod_uid).await?;
        }
        Ok(())
    }

    async fn delete_volume(
        &self,
        slot: &SlotName,
        uid: &str,
        (node_id, store_uuid): (u32, &str),
    ) -> Result<(), StepError> {
        let name = slot.volume_claim();
        let sets: Api<StatefulSet> = Api::namespaced(self.client.clone(), self.namespace);
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), self.namespace);
        if sets.get_opt(&slot.stateful_set()).await?.is_some()
            || pods.get_opt(&slot.pod()).await?.is_some()
        {
            // The pod is still terminating; the next reconcile tries again.
            tracing::debug!(claim = name, "the volume is still in use");
            return Ok(());
        }
        let claims: Api<PersistentVolumeClaim> =
            Api::namespaced(self.client.clone(), self.namespace);
        let Some(claim) = claims.get_opt(&name).await? else { return Ok(()) };
        let found = volume_view(&claim);
        let members = self.admin.members(&self.gateway()?).await?;
        preconditions::check_disposable(&found, uid, (node_id, store_uuid), &members)
            .map_err(StepError::PreconditionFailed)?;
        // Checked last: a node can be recommissioned only while its process runs, and its pod is
        // gone by now.
        self.check_decommissioned(node_id).await?;
        tracing::info!(claim = name, uid, node_id, "deleting the volume of a decommissioned node");
        let seen =
            Preconditions { uid: Some(found.uid), resource_version: claim.resource_version() };
        let client = self.client;
        Ok(delete_if::<PersistentVolumeClaim>(client, self.namespace, &name, seen).await?)
    }
}
