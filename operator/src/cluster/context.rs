//! The clients, configuration and state that all reconciles share.

use crdb_operator_core::Limits;
use crdb_operator_core::allowlist::Allowlist;
use crdb_operator_core::build::OperatorIdentity;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::runtime::events::{Event, Recorder, Reporter};

use super::error::Error;
use super::state::{ClusterKey, ClusterStates};
use crate::admin::NodeAdmin;
use crate::fault::FaultPoints;
use crate::leader::Leadership;
use crate::telemetry::Metrics;

/// The shared context of all reconciles.
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) admin: NodeAdmin,
    pub(crate) leadership: Leadership,
    /// The leader election Lease, as NAMESPACE/NAME.
    pub(crate) lease: String,
    pub(crate) operator: OperatorIdentity,
    /// The first part of the cluster names in certificates.
    pub(crate) trust_domain: String,
    pub(crate) allowlist: Allowlist,
    pub(crate) reporter: Reporter,
    pub(crate) metrics: Metrics,
    pub(crate) fault: FaultPoints,
    pub(crate) limits: Limits,
    pub(crate) clusters: ClusterStates,
}

impl Context {
    /// Drops the state and the metrics of a deleted cluster.
    pub(super) fn forget(&self, key: &ClusterKey) {
        self.clusters.remove(key);
        self.metrics.forget(&key.namespace, &key.name);
    }

    /// Reads the Lease, and fails if another process holds it.
    pub(crate) async fn check_leading(&self) -> Result<(), Error> {
        if self.leadership.is_leader().await? { Ok(()) } else { Err(Error::NotLeading) }
    }

    /// Publishes an event, and only logs a failure.
    pub(crate) async fn publish(&self, event: &Event, about: &ObjectReference) {
        // A shared recorder would merge events with the same reason and keep the first note, even
        // if they are about different nodes.
        let recorder = Recorder::new(self.client.clone(), self.reporter.clone());
        if let Err(error) = recorder.publish(event, about).await {
            tracing::warn!(%error, reason = event.reason, "cannot publish an event");
        }
    }
}

/// Returns the current time, truncated to the whole seconds that the API server stores.
pub(crate) fn now() -> Time {
    let now = Timestamp::now();
    Time(Timestamp::from_second(now.as_second()).unwrap_or(now))
}
