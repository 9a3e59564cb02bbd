//! Writes the site records, and decommissions the nodes of removed sites.

use crdb_api::{keys, names};
use crdb_operator_core::observed::{Kind, Observed};
use crdb_operator_core::plan::{RemovalStep, SitesPlan};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;

use super::step::StepExecutor;
use crate::cluster::context::Context;
use crate::cluster::error::StepError;
use crate::cluster::object::ClusterObject;
use crate::fault::{FaultPoint, FaultPoints};

impl StepExecutor<'_> {
    /// Carries out the plan up to its first failure.
    pub(super) async fn update_sites(
        &self,
        plan: &SitesPlan,
        fault: FaultPoints,
    ) -> Result<(), StepError> {
        for write in &plan.writes {
            let record = &write.record;
            if record.site.is_empty() {
                tracing::debug!(record.body, "writing the shared site record");
            } else if record.site != self.observed.sites.scope.site {
                tracing::info!(record.site, record.removed, "changing the tombstone of a site");
            }
            self.admin.write_site_record(&self.gateway()?, write).await?;
            fault.hit(FaultPoint::SiteRecordWritten);
        }
        if let Some(RemovalStep { node_id, to, generation }) = plan.removal {
            tracing::info!(node_id, to = to.as_str(), "decommissioning a node of a removed site");
            self.admin.change_membership(&self.gateway()?, node_id, to, generation).await?;
        }
        Ok(())
    }
}

/// Closes the disruption budget of a site whose objects are not applied.
pub(super) async fn close_budget(
    ctx: &Context,
    object: &ClusterObject<'_>,
    observed: &Observed,
) -> Result<(), kube::Error> {
    let (name, pods) = (names::cluster_object(&object.key.name), observed.slots.len());
    let exists = observed.owned.contains_key(&(Kind::PodDisruptionBudget, name.clone()));
    if !exists
        || object.status().multi_cluster.is_none()
        || observed.sites.closed_budget >= Some(pods)
    {
        return Ok(());
    }
    ctx.clusters.with(object.key, |state| state.last_apply = None);
    let budgets = Api::<PodDisruptionBudget>::namespaced(ctx.client.clone(), &object.key.namespace);
    let params = PatchParams { field_manager: Some(keys::MANAGER.to_owned()), ..<_>::default() };
    let patch = Patch::Merge(json!({"spec": {"minAvailable": pods}}));
    budgets.patch(&name, &params, &patch).await.map(drop)
}
