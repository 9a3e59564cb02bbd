//! The idempotent writes for volumes, settings, a stop and a finalization.

use std::collections::BTreeMap;

use crdb_api::keys;
use crdb_api::names::SlotName;
use crdb_operator_core::plan::{Plan, PowerPlan, Resize};
use crdb_operator_core::quantity;
use futures::future::join_all;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;

use super::apply::is_refusal;
use super::step::StepExecutor;
use crate::cluster::error::StepError;

impl StepExecutor<'_> {
    /// Changes the requested size of claims. Returns the API server's refusals.
    pub(super) async fn resize(
        &self,
        resizes: &[Resize],
    ) -> Result<BTreeMap<SlotName, String>, kube::Error> {
        let claims: Api<PersistentVolumeClaim> =
            Api::namespaced(self.client.clone(), self.namespace);
        // Not an apply, which would remove the volume mark of the same manager.
        let params =
            PatchParams { field_manager: Some(keys::MANAGER.to_owned()), ..Default::default() };
        let mut refused = BTreeMap::new();
        for Resize { slot, bytes, .. } in resizes.iter().filter(|it| !it.is_requested) {
            let Some(claim) = self.observed.volumes.get(slot) else { continue };
            let size = quantity::format(*bytes);
            let patch = json!({
                "metadata": {"uid": claim.uid},
                "spec": {"resources": {"requests": {"storage": size}}},
            });
            match claims.patch(&slot.volume_claim(), &params, &Patch::Merge(patch)).await {
                Ok(_) => tracing::info!(%slot, size, "resizing a volume"),
                Err(kube::Error::Api(status)) if is_refusal(&status) => {
                    refused.insert(slot.clone(), status.message);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(refused)
    }

    /// Writes cluster settings and then their record, and adds the result of each setting to
    /// `results`.
    pub(super) async fn write_settings(
        &self,
        plan: &Plan,
        results: &mut BTreeMap<String, Result<String, String>>,
    ) -> Result<(), StepError> {
        let gateway = self.admin.settings_gateway(self.namespace, self.observed);
        let target = || gateway.as_ref().ok_or(StepError::NoGateway);
        let mut are_reset = true;
        for (name, value) in &plan.settings {
            tracing::info!(name, "applying a declared cluster setting");
            let result = self.admin.apply_setting(target()?, name, value.clone()).await?;
            are_reset &= value.is_some() || result.is_ok();
            results.insert(name.clone(), result);
        }
        if let Some((name, value)) = plan.settings_record.as_ref().filter(|_| are_reset) {
            self.admin.set_setting(target()?, name, value).await?;
        }
        Ok(())
    }

    /// Drains the nodes of a stopping cluster, or undrains them. Returns whether all have drained.
    /// Failures are only logged: the drain phase has a timeout, and a drain expires.
    pub(super) async fn drain_all(&self, plan: &PowerPlan) -> bool {
        let Ok(gateway) = &self.gateway() else { return false };
        let drains = plan.drains.iter().map(|node| self.admin.drain(gateway, *node, "spec.power"));
        let undrains = plan.undrains.iter().map(|node| self.admin.undrain(gateway, *node));
        let (drains, undrains) = tokio::join!(join_all(drains), join_all(undrains));
        let errors = drains.iter().filter_map(|it| it.as_ref().err());
        for error in errors.chain(undrains.iter().filter_map(|it| it.as_ref().err())) {
            tracing::warn!(%error, "cannot drain or undrain a node for spec.power");
        }
        !drains.is_empty() && drains.iter().all(|it| matches!(it, Ok(true)))
    }

    /// Asks the database to raise the cluster version.
    pub(super) async fn finalize_upgrade(&self) -> Result<(), StepError> {
        tracing::info!("finalizing an upgrade");
        Ok(self.admin.finalize_upgrade(&self.gateway()?).await?)
    }
}
