//! The HTTP server for `/livez`, `/readyz` and `/metrics`.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::telemetry::Metrics;

const DEFAULT_PORT: u16 = 8080;
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The state that the HTTP handlers read.
#[derive(Clone)]
pub(crate) struct HttpState {
    /// Whether the API server serves the CRDs. Readiness does not depend on leadership.
    pub(crate) ready: Arc<AtomicBool>,
    pub(crate) metrics: Metrics,
}

/// Serves until `stop`.
pub(crate) async fn serve(
    address: Option<SocketAddr>,
    state: HttpState,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let router = Router::new()
        .route("/livez", get(|| async { "ok" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(state);
    let listener = match address {
        Some(address) => TcpListener::bind(address).await,
        None => bind_all(DEFAULT_PORT).await,
    };
    let port = address.map_or(DEFAULT_PORT, |address| address.port());
    let listener =
        listener.with_context(|| format!("cannot listen on port {port} for health and metrics"))?;
    tracing::info!(address = %listener.local_addr()?, "serving health and metrics");
    axum::serve(listener, router).with_graceful_shutdown(stop.cancelled_owned()).await?;
    Ok(())
}

/// Listens on all addresses, because the kubelet probes the pod's first one, of either family. On
/// Linux an IPv6 socket also accepts IPv4, but it cannot be created if IPv6 is disabled.
async fn bind_all(port: u16) -> std::io::Result<TcpListener> {
    let addresses: [SocketAddr; 2] =
        [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()];
    TcpListener::bind(addresses.as_slice()).await
}

async fn ready(State(state): State<HttpState>) -> Response {
    if state.ready.load(Ordering::Relaxed) {
        "ok".into_response()
    } else {
        let text = "waiting for the custom resource definitions of crdb.dev/v1alpha1";
        (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
    }
}

async fn metrics(State(state): State<HttpState>) -> Response {
    match state.metrics.encode() {
        Ok(text) => ([(header::CONTENT_TYPE, OPENMETRICS)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_default_listener_accepts_every_family_that_the_machine_has() {
        let listener = bind_all(0).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
        let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.is_ok();
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.is_ok(), has_ipv6);
    }
}
