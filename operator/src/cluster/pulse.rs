//! Between two passes only the database is asked, and only one node of it.
//!
//! What changes in Kubernetes calls for a pass by itself. That a node of the database died changes
//! nothing there for the better part of a minute, and a pass reads and writes too much to be made
//! all the time. So a pass notes what it saw; when the controller looks again, one question tells
//! whether that still holds.
//!
//! Invariant: a pass is left out only while its time has not come, the cluster's object is the one
//! that was last seen or written, nothing that belongs to the cluster was touched since the last
//! pass began, and the database tells the same.

use std::time::Duration;

use crdb_api::v1alpha1::{Liveness, Membership};
use kube::runtime::controller::Action;
use tokio::time::Instant;

use super::controller::Context;
use super::observe::gateway;
use super::observed::{ClusterView, Observed};
use crate::admin::NodeAddress;

/// Time between two questions.
const PERIOD: Duration = Duration::from_secs(2);

/// What a pass saw.
#[derive(Clone, Debug)]
pub(crate) struct LastReconcile {
    /// When the next pass is due in any case.
    until: Instant,
    /// The resourceVersion of the cluster's object.
    version: String,
    /// How often objects of the cluster had been touched when the pass began.
    touches: u64,
    /// The node to ask, and what it said.
    heard: Option<(NodeAddress, HealthSummary)>,
}

/// What of a database's answer is worth a pass when it changes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct HealthSummary {
    nodes: Vec<(u32, Liveness, Membership, bool)>,
    available: bool,
    replicated: bool,
    conforming: bool,
}

impl HealthSummary {
    fn of(view: &ClusterView) -> HealthSummary {
        let nodes = view.nodes.iter();
        let ranges = view.ranges.unwrap_or_default();
        HealthSummary {
            nodes: nodes.map(|n| (n.node_id, n.liveness, n.membership, n.draining)).collect(),
            available: ranges.unavailable == 0,
            replicated: ranges.under_replicated == 0,
            conforming: ranges.constraint_violations == 0,
        }
    }
}

/// Notes what a pass saw that began after so many `touches`; what the controller does next.
pub(super) fn rest(
    ctx: &Context,
    (namespace, name): (&str, &str),
    touches: u64,
    version: String,
    observed: &Observed,
    next_pass: Duration,
) -> Action {
    let target = gateway(&ctx.admin, namespace, observed);
    let heard = target.zip(observed.view().map(HealthSummary::of));
    let until = Instant::now() + next_pass;
    ctx.rests
        .insert(&format!("{namespace}/{name}"), LastReconcile { until, version, touches, heard });
    Action::requeue(next_pass.min(PERIOD))
}

/// When to look again, if no pass is due now.
pub(super) async fn undisturbed(ctx: &Context, key: &str, version: &str) -> Option<Duration> {
    let rest = ctx.rests.get(key)?;
    let left = rest.until.saturating_duration_since(Instant::now());
    let touched = ctx.touches.get(key).unwrap_or(0) != rest.touches;
    if left.is_zero() || touched || rest.version != version {
        return None;
    }
    if let Some((target, heard)) = &rest.heard
        && ctx.admin.ask(target).await.view().map(HealthSummary::of).as_ref() != Some(heard)
    {
        tracing::debug!(cluster = key, "the database tells something new");
        return None;
    }
    Some(left.min(PERIOD))
}
