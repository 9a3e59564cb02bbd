//! The HTTP server for health checks and metrics.
//!
//! `/health` reports that the process is alive, and `/health?ready=1` whether a load balancer
//! should send it SQL clients. `/metrics` and `/_status/vars` serve the same Prometheus text.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::Listener;
use serde_json::json;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::net::accept::accept;
use crate::net::evictable::Evictable;
use crate::net::slots::Slots;

/// The node state that the HTTP endpoints report.
pub(crate) trait HttpSource: Send + Sync + 'static {
    /// Whether a load balancer should send SQL clients to this node.
    fn is_ready(&self) -> bool;

    /// All metrics in the Prometheus text format.
    fn metrics(&self) -> String;
}

/// A listener that evicts its oldest connections to make room for new ones. Handlers respond
/// immediately, so connections are never marked as busy.
struct LimitedListener {
    listener: TcpListener,
    slots: Arc<Slots>,
}

impl Listener for LimitedListener {
    type Io = Evictable;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Evictable, SocketAddr) {
        let (stream, peer, slot) = accept(&self.listener, &self.slots).await;
        (Evictable::new(stream, slot), peer)
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// Serves HTTP on `listener` until `stop`.
pub(crate) async fn serve(
    listener: TcpListener,
    slots: Arc<Slots>,
    source: Arc<dyn HttpSource>,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let app = Router::new()
        .route("/health", get(health))
        .route("/metrics", get(metrics))
        .route("/_status/vars", get(metrics))
        .with_state(source);
    let listener = LimitedListener { listener, slots };
    axum::serve(listener, app).with_graceful_shutdown(stop.cancelled_owned()).await
}

async fn health(
    State(source): State<Arc<dyn HttpSource>>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Response {
    // As with a command-line flag, any value but an explicit "no" turns it on.
    let off = |value: &String| matches!(value.as_str(), "0" | "false" | "f" | "no");
    let ready = query.get("ready").is_some_and(|value| !off(value));
    if !ready || source.is_ready() {
        return json_response(StatusCode::OK, "{}".to_owned());
    }
    let text = "node is not healthy";
    let body = json!({ "error": text, "code": 14, "message": text, "details": [] });
    json_response(StatusCode::SERVICE_UNAVAILABLE, body.to_string())
}

async fn metrics(State(source): State<Arc<dyn HttpSource>>) -> Response {
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], source.metrics()).into_response()
}

fn json_response(status: StatusCode, body: String) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}
