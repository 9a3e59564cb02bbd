//! The database requests of an observation. Each returns what it could read, and logs failures.

use std::collections::BTreeMap;

use crdb_api::names::SlotName;
use crdb_api::zones::Declared;
use crdb_operator_core::observed::{
    DecommissionProgress, JointPreflight, LoadedCertificates, NodeResponse, Observed, Preflight,
    ZoneConfigsView,
};
use crdb_operator_core::planner::{DecommissionQueries, can_read_zone_configs};
use crdb_operator_core::validate::Desired;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use tokio::time::Instant;

use crate::admin::{CallError, NodeAddress};
use crate::cluster::context::Context;
use crate::cluster::state::{CachedPreflights, ClusterKey};

/// The maximum number of concurrent status requests.
const STATUS_CONCURRENCY: usize = 16;
/// The maximum number of concurrent preflight checks, each of which queries every range.
const PREFLIGHT_CONCURRENCY: usize = 4;

/// Requests the status of every node whose container is running.
pub(super) async fn statuses(
    ctx: &Context,
    key: &ClusterKey,
    observed: &Observed,
) -> BTreeMap<SlotName, NodeResponse> {
    let requests = observed.slots.iter().filter_map(|(slot, view)| {
        view.pod.as_ref().filter(|pod| pod.running)?;
        let node = ctx.admin.target(&key.namespace, slot, observed)?;
        Some(async move { (slot.clone(), ctx.admin.status(&node).await) })
    });
    stream::iter(requests.collect::<Vec<_>>()).buffer_unordered(STATUS_CONCURRENCY).collect().await
}

/// Requests the certificates of every node that responded to the status request.
pub(super) async fn certificates(
    ctx: &Context,
    key: &ClusterKey,
    observed: &Observed,
) -> BTreeMap<SlotName, LoadedCertificates> {
    let responders = observed.responses.iter();
    let responders = responders.filter(|(_, it)| !matches!(it, NodeResponse::Unreachable(_)));
    let requests = responders.filter_map(|(slot, _)| {
        let node = ctx.admin.target(&key.namespace, slot, observed)?;
        Some(async move {
            let result = ctx.admin.certificates(&node).await;
            let result = result.inspect_err(|error| tracing::debug!(%error, "no certificates"));
            result.ok().map(|loaded| (slot.clone(), loaded))
        })
    });
    let requests = stream::iter(requests.collect::<Vec<_>>());
    let results: Vec<_> = requests.buffer_unordered(STATUS_CONCURRENCY).collect().await;
    results.into_iter().flatten().collect()
}

/// Reads the cluster settings. Returns none on failure, so that none is changed.
pub(super) async fn settings(
    ctx: &Context,
    key: &ClusterKey,
    observed: &Observed,
) -> BTreeMap<String, String> {
    let Some(node) = ctx.admin.settings_gateway(&key.namespace, observed) else {
        return BTreeMap::new();
    };
    let settings = ctx.admin.settings(&node).await;
    settings
        .inspect_err(|error| tracing::debug!(%error, "cannot read the settings"))
        .unwrap_or_default()
}

/// Runs the decommission queries. Returns the preflight results and the progress, by node id.
pub(super) async fn decommissions(
    ctx: &Context,
    key: &ClusterKey,
    observed: &Observed,
    queries: Option<DecommissionQueries>,
) -> (BTreeMap<u32, Preflight>, BTreeMap<u32, DecommissionProgress>) {
    let (Some(queries), Some(gateway)) = (queries, &ctx.admin.gateway(&key.namespace, observed))
    else {
        ctx.clusters.with(key, |state| state.preflights = None);
        return Default::default();
    };
    let mut results = cached_preflights(ctx, key, gateway, queries.reported).await;
    results.extend(preflights(ctx, gateway, &queries.candidates).await);
    let progress = queries.decommissioning.iter().map(|node| async move {
        let result = ctx.admin.progress(gateway, *node).await;
        let result =
            result.inspect_err(|error| tracing::debug!(%error, node, "cannot read the progress"));
        result.ok().map(|(_, progress)| (*node, progress))
    });
    (results, join_all(progress).await.into_iter().flatten().collect())
}

/// Runs one preflight check for all of `nodes`, unless there are none.
pub(super) async fn joint_preflight(
    ctx: &Context,
    key: &ClusterKey,
    observed: &Observed,
    nodes: Vec<u32>,
) -> Option<JointPreflight> {
    let gateway = ctx.admin.gateway(&key.namespace, observed).filter(|_| !nodes.is_empty())?;
    let result = ctx.admin.preflight(&gateway, &nodes).await;
    let result = result.inspect_err(|error| tracing::debug!(%error, "the preflight check failed"));
    Some(JointPreflight { nodes, status: result.ok().map(|preflight| preflight.status) })
}

async fn cached_preflights(
    ctx: &Context,
    key: &ClusterKey,
    gateway: &NodeAddress,
    nodes: Vec<u32>,
) -> BTreeMap<u32, Preflight> {
    if let Some(cached) = ctx.clusters.with(key, |state| state.preflights.clone())
        && cached.is_valid_for(&nodes, ctx.limits.preflight_cache_ttl)
    {
        return cached.results;
    }
    let results = preflights(ctx, gateway, &nodes).await;
    let cached = CachedPreflights { at: Instant::now(), nodes, results: results.clone() };
    ctx.clusters.with(key, |state| state.preflights = Some(cached));
    results
}

async fn preflights(
    ctx: &Context,
    gateway: &NodeAddress,
    nodes: &[u32],
) -> BTreeMap<u32, Preflight> {
    let requests = nodes.iter().map(|node| async move {
        let result = ctx.admin.preflight(gateway, &[*node]).await;
        let result =
            result.inspect_err(|error| tracing::debug!(%error, node, "the preflight check failed"));
        result.ok().map(|preflight| (*node, preflight))
    });
    let requests = stream::iter(requests.collect::<Vec<_>>());
    let results: Vec<_> = requests.buffer_unordered(PREFLIGHT_CONCURRENCY).collect().await;
    results.into_iter().flatten().collect()
}

/// Reads the zone configurations, and their conformance if any is stored or declared, or if a
/// range lacks replicas: the cause may be the configuration of a dropped table.
pub(super) async fn zone_configs(
    ctx: &Context,
    desired: &Desired,
    observed: &Observed,
) -> Option<Result<ZoneConfigsView, String>> {
    if !can_read_zone_configs(observed, &ctx.limits) {
        return None;
    }
    let gateway = ctx.admin.gateway(&desired.namespace, observed)?;
    let read = async {
        let mut database = ctx.admin.zones(&gateway).await?;
        let stored = database.stored().await?;
        let ranges = observed.view().and_then(|view| view.ranges).unwrap_or_default();
        let declared = Declared::of(&desired.spec).zones;
        if stored.is_empty() && ranges.under_replicated == 0 && declared.is_empty() {
            return Ok(ZoneConfigsView::default());
        }
        let unwritten = declared.into_keys().filter(|target| !stored.contains_key(target));
        let missing = database.missing(unwritten.collect()).await?;
        Ok::<_, CallError>(ZoneConfigsView { missing, ..database.with_conformance(stored).await })
    };
    Some(match tokio::time::timeout(ctx.limits.zone_config_timeout, Box::pin(read)).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("the request timed out".to_owned()),
    })
}
