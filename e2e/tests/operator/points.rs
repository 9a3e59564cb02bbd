//! Crash points before and after each of the operator's writes and decommission calls.
//!
//! API requests pass through a proxy in this module, and the fake database calls it directly. The
//! first request to reach a point hangs. The test then kills the operator, which cannot know
//! whether the request took effect.
//!
//! Requests for the Lease and for events have no crash points.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Response, StatusCode, header};
use axum::response::IntoResponse as _;
use kube::Client;
use serde_json::{Value, json};
use tokio::net::TcpListener;

/// The maximum size of a proxied request body.
const BODY_MAX: usize = 16 << 20;

/// The crash points of one test.
#[derive(Clone, Debug, Default)]
pub(crate) struct Points(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Whether requests hang at new points.
    armed: bool,
    /// Whether the API server seems to lack the CRD of users.
    users_hidden: bool,
    passed: BTreeSet<String>,
    reached: Option<String>,
}

impl Points {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes each point stop the operator once from here on.
    pub(crate) fn arm(&self) {
        self.state().armed = true;
    }

    /// Makes the proxy answer as if the CRD of users were not installed, or ends that.
    pub(crate) fn hide_users(&self, hidden: bool) {
        self.state().users_hidden = hidden;
    }

    /// Returns the point at which the operator hangs, if it reached one since the last call.
    pub(crate) fn reached(&self) -> Option<String> {
        self.state().reached.take()
    }

    /// Hangs forever on the first visit to `point`, and returns at once on later visits.
    async fn reach(&self, point: String) {
        let stops = {
            let mut state = self.state();
            let stops = state.armed && state.passed.insert(point.clone());
            if stops {
                state.reached = Some(point);
            }
            stops
        };
        if stops {
            pending::<()>().await;
        }
    }

    /// Runs a request between two crash points.
    pub(crate) async fn with_crash_points<T>(
        &self,
        what: &str,
        done: impl Future<Output = T>,
    ) -> T {
        self.reach(format!("before {what}")).await;
        let outcome = done.await;
        self.reach(format!("after {what}")).await;
        outcome
    }

    /// Proxies requests to the API server through `client`.
    pub(crate) async fn serve(self, listener: TcpListener, client: Client) -> Result<()> {
        let all = Router::new().fallback(move |request: Request<Body>| {
            let (points, client) = (self.clone(), client.clone());
            async move { points.forward(&client, request).await }
        });
        Ok(axum::serve(listener, all).await?)
    }

    async fn forward(&self, client: &Client, request: Request<Body>) -> Response<Body> {
        let (mut parts, body) = request.into_parts();
        if self.state().users_hidden
            && let Some(response) = without_users(parts.uri.path())
        {
            return response;
        }
        // The client sets its own values for these headers.
        parts.headers.remove(header::HOST);
        parts.headers.remove(header::AUTHORIZATION);
        let failed = |error: String| (StatusCode::BAD_GATEWAY, error).into_response();
        let body = match to_bytes(body, BODY_MAX).await {
            Ok(body) => body,
            Err(error) => return failed(error.to_string()),
        };
        let describe_write = describe_write(&parts.method, parts.uri.path(), &body);
        let sent = client.send(Request::from_parts(parts, body.into()));
        let response = match describe_write {
            Some(what) => self.with_crash_points(&what, sent).await,
            None => sent.await,
        };
        response.map_or_else(|error| failed(error.to_string()), |response| response.map(Body::new))
    }
}

/// Returns the response of an API server without the CRD of users, if it differs.
fn without_users(path: &str) -> Option<Response<Body>> {
    if path == "/apis/crdb.dev/v1alpha1" {
        let clusters = json!({
            "name": "crdbclusters", "singularName": "crdbcluster", "kind": "CrdbCluster",
            "namespaced": true, "verbs": [],
        });
        let list = json!({"groupVersion": "crdb.dev/v1alpha1", "resources": [clusters]});
        return Some(list.to_string().into_response());
    }
    path.contains("/crdbusers").then(|| StatusCode::NOT_FOUND.into_response())
}

/// Returns a name that identifies a write, or `None` if the request has no crash points.
fn describe_write(method: &Method, path: &str, body: &[u8]) -> Option<String> {
    let (_, object) = path.split_once("/namespaces/")?.1.split_once('/')?;
    if method == Method::GET || object.starts_with("leases") || object.starts_with("events") {
        return None;
    }
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let field = |pointer: &str| match body.pointer(pointer) {
        Some(Value::String(text)) => format!(" {text}"),
        Some(Value::Null) | None => String::new(),
        Some(other) => format!(" {other}"),
    };
    let mut text = format!("{method} {object}");
    for pointer in [
        "/metadata/annotations/crdb.dev~1membership",
        "/status/operation/type",
        "/status/operation/nodeID",
    ] {
        text += &field(pointer);
    }
    // Each state of a decommission is a separate point.
    for row in body.pointer("/status/nodeRows").and_then(Value::as_array).into_iter().flatten() {
        let state = row.pointer("/decommission/state").and_then(Value::as_str);
        text += &state.map(|state| format!(", {} {state}", row["nodeID"])).unwrap_or_default();
    }
    Some(text)
}
