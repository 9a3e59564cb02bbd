//! The idempotent writes of a load balancer plan that are not whole objects.

use crdb_api::keys;
use crdb_operator_core::plan::BalancerPlan;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;

use super::apply::mark_unready;
use super::step::StepExecutor;
use crate::cluster::context::now;
use crate::cluster::error::StepError;

impl StepExecutor<'_> {
    /// Updates the proxy pods and the cluster settings to match the plan.
    pub(super) async fn update_balancer(&self, plan: &BalancerPlan) -> Result<(), StepError> {
        for (pod, uid) in &plan.unready_pods {
            mark_unready(self.client, self.namespace, pod, uid, &now()).await?;
        }
        for (name, value) in &plan.settings {
            let target = self.admin.settings_gateway(self.namespace, self.observed);
            tracing::info!(name, value, "changing a cluster setting");
            self.admin.set_setting(&target.ok_or(StepError::NoGateway)?, name, value).await?;
        }
        let Some(hash) = plan.endpoints_hash() else { return Ok(()) };
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), self.namespace);
        let patch = json!({"metadata": {"annotations": {keys::ANNOTATION_ENDPOINTS: hash}}});
        for pod in self.observed.balancer.proxies.iter().filter(|pod| pod.endpoints_hash != hash) {
            match pods.patch(&pod.name, &PatchParams::default(), &Patch::Merge(&patch)).await {
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                outcome => drop(outcome?),
            }
        }
        Ok(())
    }
}
