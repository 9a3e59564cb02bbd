//! The `run` subcommand: starts the HTTP server, the leader election and the controllers, and shuts
//! them down in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;
use crdb_operator_core::Limits;
use crdb_operator_core::build::OperatorIdentity;
use futures::future::{join_all, join3};
use kube::runtime::events::Reporter;
use kube::{Client, Config};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::admin::NodeAdmin;
use crate::args::RunOptions;
use crate::cluster::{self, ClusterStates};
use crate::fault::FaultPoints;
use crate::http::{self, HttpState};
use crate::leader::Election;
use crate::telemetry::Metrics;
use crate::{backup, user};

/// Runs until a signal arrives or one of the parts fails.
pub(crate) async fn run(options: RunOptions, limits: &Limits) -> anyhow::Result<()> {
    let stop = CancellationToken::new();
    let client = connect().await.context("no access to the Kubernetes API")?;
    let metrics = Metrics::new();
    let ready = Arc::new(AtomicBool::new(false));
    let state = HttpState { ready: ready.clone(), metrics: metrics.clone() };
    let served = async {
        let result = http::serve(options.http_addr, state, stop.clone()).await;
        // Without health checks the kubelet would soon kill the process, so shut down cleanly.
        stop.cancel();
        result
    };
    let lead = async {
        let result = lead(&options, limits, client, metrics, ready, stop.clone()).await;
        stop.cancel();
        result
    };
    let signals = async {
        let result = wait_for_signal(&stop).await;
        stop.cancel();
        result
    };
    let (served, led, signalled) = tokio::join!(served, lead, signals);
    served.and(led).and(signalled)
}

async fn connect() -> anyhow::Result<Client> {
    let mut config = Config::infer().await?;
    // The client would retry a refused request for minutes, long after the plan behind it has
    // become stale. A reconcile is requeued instead, and plans again.
    config.default_retry = false;
    Ok(Client::try_from(config)?)
}

async fn wait_for_signal(stop: &CancellationToken) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminate.recv() => tracing::info!("SIGTERM: finishing the running reconciles"),
        _ = interrupt.recv() => tracing::info!("SIGINT: finishing the running reconciles"),
        () = stop.cancelled() => {}
    }
    Ok(())
}

/// Waits for the CRDs and for leadership, then runs the controllers until `stop`.
async fn lead(
    options: &RunOptions,
    limits: &Limits,
    client: Client,
    metrics: Metrics,
    ready: Arc<AtomicBool>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    if !wait_for_crd(&client, "CrdbCluster", limits, &stop).await {
        return Ok(());
    }
    let operator = identity(options, limits, &client).await?;
    ready.store(true, Ordering::Relaxed);
    let me = options.identity.clone().unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
    let lease = &options.lease;
    let mut election =
        Election::new(client.clone(), &options.namespace, lease, me.clone(), *limits);
    tracing::info!(lease, identity = me, "waiting to lead");
    if !election.acquire(&stop).await {
        return Ok(());
    }
    tracing::info!("leading");
    metrics.set_leader(true);
    let reporter = Reporter { controller: "crdb-operator".to_owned(), instance: Some(me) };
    let ctx = Arc::new(cluster::Context {
        reporter,
        client,
        admin: NodeAdmin::new(options.node_address.clone(), *limits),
        leadership: election.leadership(),
        lease: format!("{}/{lease}", options.namespace),
        operator,
        trust_domain: options.trust_domain.clone(),
        allowlist: options.allowed.allowlist(),
        metrics: metrics.clone(),
        fault: FaultPoints::new(options.exit_at),
        limits: *limits,
        clusters: ClusterStates::default(),
    });
    let mut scopes: Vec<Option<String>> =
        options.watch_namespaces.iter().cloned().map(Some).collect();
    if scopes.is_empty() {
        scopes.push(None);
    }
    let clusters =
        join_all(scopes.iter().map(|scope| cluster::run(ctx.clone(), scope.clone(), stop.clone())));
    // An installation may have the CRD of clusters alone. They must not wait for the others.
    let users = run_once_installed(&ctx, &["CrdbUser"], &scopes, &stop, user::run);
    let backups = run_once_installed(&ctx, &backup::KINDS, &scopes, &stop, backup::run);
    // Boxed: the futures of the controllers are large.
    let mut controllers = Box::pin(join3(clusters, users, backups));
    let held = tokio::select! {
        held = election.hold(&stop) => held,
        _ = &mut controllers => {
            metrics.set_leader(false);
            election.release().await?;
            anyhow::ensure!(stop.is_cancelled(), "the controllers stopped unexpectedly");
            return Ok(());
        }
    };
    // After losing the Lease, exit at once without finishing the running reconciles.
    held?;
    controllers.await;
    metrics.set_leader(false);
    election.release().await
}

/// Waits for the CRDs of `kinds`, and then runs a controller for each scope until `stop`.
async fn run_once_installed<F: Future<Output = ()>>(
    ctx: &Arc<cluster::Context>,
    kinds: &[&str],
    scopes: &[Option<String>],
    stop: &CancellationToken,
    run: impl Fn(Arc<cluster::Context>, Option<String>, CancellationToken) -> F,
) {
    for kind in kinds {
        if !wait_for_crd(&ctx.client, kind, &ctx.limits, stop).await {
            return;
        }
    }
    join_all(scopes.iter().map(|scope| run(ctx.clone(), scope.clone(), stop.clone()))).await;
}

/// Collects the facts about this installation that the built objects depend on.
async fn identity(
    options: &RunOptions,
    limits: &Limits,
    client: &Client,
) -> anyhow::Result<OperatorIdentity> {
    let request = tokio::time::timeout(limits.discovery_timeout, client.apiserver_version()).await;
    let unknown = "cannot read the API server's version";
    let version = request.context(unknown)?.context(unknown)?.git_version;
    let minor = version.split('.').nth(1).and_then(|minor| minor.parse().ok());
    let assigned_user_ids = match options.assigned_user_ids {
        Some(assigned) => assigned,
        None => {
            let groups = tokio::time::timeout(limits.discovery_timeout, client.list_api_groups());
            let unknown = "cannot read the API server's groups";
            let groups = groups.await.context(unknown)?.context(unknown)?.groups;
            groups.iter().any(|group| group.name == "security.openshift.io")
        }
    };
    Ok(OperatorIdentity {
        assigned_user_ids,
        image_registry: options.image_registry.clone(),
        namespace: options.namespace.clone(),
        kubernetes_minor: minor.with_context(|| format!("{version:?} is not a version"))?,
        envoy_image: options.envoy_image.clone(),
        haproxy_image: options.haproxy_image.clone(),
    })
}

/// Waits until the API server serves a kind. Returns false if `stop` is cancelled first.
async fn wait_for_crd(
    client: &Client,
    kind: &str,
    limits: &Limits,
    stop: &CancellationToken,
) -> bool {
    let group = format!("{}/{}", crdb_api::GROUP, crdb_api::VERSION);
    let mut logged = false;
    loop {
        let request = client.list_api_group_resources(&group);
        match tokio::time::timeout(limits.discovery_timeout, request).await {
            Ok(Ok(list)) if list.resources.iter().any(|found| found.kind == kind) => {
                return true;
            }
            Ok(Ok(_)) => {}
            // The response for an unserved path is not a typed Status, so only its code is usable.
            Ok(Err(kube::Error::Api(status))) if status.code == 404 => {}
            Ok(Err(error)) => tracing::warn!(%error, "the API server does not answer"),
            Err(error) => tracing::warn!(%error, "the API server does not answer"),
        }
        if !logged {
            tracing::info!(group, kind, "waiting for the custom resource definitions");
            logged = true;
        }
        tokio::select! {
            () = stop.cancelled() => return false,
            () = tokio::time::sleep(limits.crd_poll_interval) => {}
        }
    }
}
