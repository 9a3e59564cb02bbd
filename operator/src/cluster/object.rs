//! Reads and writes the CrdbCluster object during a reconcile.
//!
//! Every write is conditional on the resourceVersion last read or written, so a reconcile that
//! works from an outdated spec fails at its next write.

use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus};
use crdb_api::{conditions, keys};
use crdb_operator_core::events::events;
use crdb_operator_core::status::should_write;
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::events::{Event, EventType};
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;
use tokio::time::Instant;

use super::context::Context;
use super::error::Error;
use super::state::ClusterKey;

/// The maximum length of an event's note.
const NOTE_CHARS_MAX: usize = 1000;

/// A CrdbCluster as this reconcile last read or wrote it.
pub(super) struct ClusterObject<'a> {
    ctx: &'a Context,
    pub(super) key: &'a ClusterKey,
    api: Api<CrdbCluster>,
    cluster: CrdbCluster,
}

impl<'a> ClusterObject<'a> {
    /// Reads the object from the API server. The controller's cache may be too old to base the
    /// record of a step on.
    pub(super) async fn read(
        ctx: &'a Context,
        key: &'a ClusterKey,
    ) -> Result<Option<ClusterObject<'a>>, Error> {
        let api = Api::namespaced(ctx.client.clone(), &key.namespace);
        let cluster = api.get_opt(&key.name).await?;
        Ok(cluster.map(|cluster| ClusterObject { ctx, key, api, cluster }))
    }

    pub(super) fn cluster(&self) -> &CrdbCluster {
        &self.cluster
    }

    /// Returns a copy of the stored status.
    pub(super) fn status(&self) -> CrdbClusterStatus {
        self.cluster.status.clone().unwrap_or_default()
    }

    /// Fails if the object has changed since this reconcile last read or wrote it.
    pub(super) async fn check_unchanged(&self) -> Result<(), Error> {
        let stored = self.api.get_metadata_opt(&self.key.name).await?;
        let version = stored.and_then(|stored| stored.resource_version());
        if version == self.cluster.resource_version() { Ok(()) } else { Err(Error::Conflict) }
    }

    /// Whether the object has the finalizer that lets the operator delete its volumes.
    pub(super) fn has_finalizer(&self) -> bool {
        self.cluster.finalizers().iter().any(|name| name == keys::FINALIZER_VOLUMES)
    }

    /// Adds or removes that finalizer, if necessary.
    pub(super) async fn set_finalizer(&mut self, wanted: bool) -> Result<(), Error> {
        if wanted == self.has_finalizer() {
            return Ok(());
        }
        let others = self.cluster.finalizers().iter().map(String::as_str);
        let mut names: Vec<&str> = others.filter(|name| *name != keys::FINALIZER_VOLUMES).collect();
        names.extend(wanted.then_some(keys::FINALIZER_VOLUMES));
        let version = self.cluster.resource_version();
        let patch = json!({"metadata": {"resourceVersion": version, "finalizers": names}});
        let params =
            PatchParams { field_manager: Some(keys::MANAGER.to_owned()), ..PatchParams::default() };
        self.cluster = self.api.patch(&self.key.name, &params, &Patch::Merge(patch)).await?;
        Ok(())
    }

    /// Exports the conditions of `new` as metrics, and writes `new` if it differs enough from the
    /// stored status.
    pub(super) async fn report(&mut self, new: &CrdbClusterStatus) -> Result<(), Error> {
        let (ctx, key) = (self.ctx, self.key);
        let new = &CrdbClusterStatus { operator_lease: Some(ctx.lease.clone()), ..new.clone() };
        // The scratch cluster of a drill must page nobody. Its schedule reports a failure.
        if !self.cluster.labels().contains_key(keys::LABEL_DRILL) {
            ctx.metrics.observe_conditions(&key.namespace, &key.name, &new.conditions);
            ctx.metrics.observe_certificates(&key.namespace, &key.name, new.tls.as_ref());
        }
        let written_at = ctx
            .clusters
            .with(key, |state| *state.status_written_at.get_or_insert_with(Instant::now));
        if should_write(&self.status(), new, written_at.elapsed(), &ctx.limits) {
            self.write_status(new).await?;
            ctx.clusters.with(key, |state| state.status_written_at = Some(Instant::now()));
        }
        Ok(())
    }

    /// Writes the whole status, and publishes the events for its changes.
    pub(super) async fn write_status(&mut self, new: &CrdbClusterStatus) -> Result<(), Error> {
        let (name, old) = (&self.key.name, self.status());
        let object = json!({
            "apiVersion": CrdbCluster::api_version(&()),
            "kind": CrdbCluster::kind(&()),
            "metadata": {"name": name, "resourceVersion": self.cluster.resource_version()},
            "status": new,
        });
        let params = PatchParams::apply(keys::STATUS_MANAGER).force();
        self.cluster = self.api.patch_status(name, &params, &Patch::Apply(&object)).await?;

        for event in events(&old, new, &self.ctx.limits) {
            let event = Event {
                type_: if event.warning { EventType::Warning } else { EventType::Normal },
                reason: event.reason,
                note: Some(event.note.chars().take(NOTE_CHARS_MAX).collect()),
                action: event.action.to_owned(),
                secondary: None,
            };
            self.publish(&event).await;
        }
        if conditions::is_true(&new.conditions, conditions::DEGRADED)
            && !conditions::is_true(&old.conditions, conditions::DEGRADED)
        {
            let condition = conditions::find(&new.conditions, conditions::DEGRADED);
            let reason = condition.map_or("", |condition| condition.reason.as_str());
            tracing::warn!(cluster = name, reason, "the cluster is degraded");
        }
        Ok(())
    }

    /// Publishes an event about this cluster.
    pub(super) async fn publish(&self, event: &Event) {
        self.ctx.publish(event, &self.cluster.object_ref(&())).await;
    }
}
