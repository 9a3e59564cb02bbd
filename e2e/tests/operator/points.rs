//! Stops the operator before and behind everything that it changes, and each question about
//! departures.
//!
//! Its requests to the API server come through a server here, those to the scripted database ask
//! here as well. A call that comes to a point for the first time is told to the test and gets no
//! answer any more: the test kills the operator, which has done the thing or has not, and does not
//! know.
//!
//! Not a point is what says nothing about a cluster: the Lease, and events.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Response, StatusCode, header};
use axum::response::IntoResponse as _;
use kube::Client;
use serde_json::Value;
use tokio::net::TcpListener;

/// The largest object that the operator writes is far below.
const BODY_MAX: usize = 16 << 20;

/// The points of one test.
#[derive(Clone, Debug, Default)]
pub(crate) struct Points(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Whether the operator is stopped at new points.
    armed: bool,
    passed: BTreeSet<String>,
    reached: Option<String>,
}

impl Points {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// From now on the operator is stopped at each point once.
    pub(crate) fn arm(&self) {
        self.state().armed = true;
    }

    /// The point at which the operator stands, if it was stopped since the last question.
    pub(crate) fn reached(&self) -> Option<String> {
        self.state().reached.take()
    }

    /// Comes to a point, and not beyond the first time.
    async fn come_to(&self, point: String) {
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

    /// Does what an operator asks for, with a point before it and one behind it.
    pub(crate) async fn around<T>(&self, what: &str, done: impl Future<Output = T>) -> T {
        self.come_to(format!("before {what}")).await;
        let outcome = done.await;
        self.come_to(format!("behind {what}")).await;
        outcome
    }

    /// Passes requests on to the API server, as `client`.
    pub(crate) async fn serve(self, listener: TcpListener, client: Client) -> Result<()> {
        let all = Router::new().fallback(move |request: Request<Body>| {
            let (points, client) = (self.clone(), client.clone());
            async move { points.pass_on(&client, request).await }
        });
        Ok(axum::serve(listener, all).await?)
    }

    async fn pass_on(&self, client: &Client, request: Request<Body>) -> Response<Body> {
        let (mut parts, body) = request.into_parts();
        // The client names its own.
        parts.headers.remove(header::HOST);
        parts.headers.remove(header::AUTHORIZATION);
        let failed = |error: String| (StatusCode::BAD_GATEWAY, error).into_response();
        let body = match to_bytes(body, BODY_MAX).await {
            Ok(body) => body,
            Err(error) => return failed(error.to_string()),
        };
        let change = change(&parts.method, parts.uri.path(), &body);
        let sent = client.send(Request::from_parts(parts, body.into()));
        let answer = match change {
            Some(what) => self.around(&what, sent).await,
            None => sent.await,
        };
        answer.map_or_else(|error| failed(error.to_string()), |answer| answer.map(Body::new))
    }
}

/// What a request changes, in words that tell it from others; none if it is no point.
fn change(method: &Method, path: &str, body: &[u8]) -> Option<String> {
    let (_, object) = path.split_once("/namespaces/")?.1.split_once('/')?;
    if method == Method::GET || object.starts_with("leases") || object.starts_with("events") {
        return None;
    }
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let told = |pointer: &str| match body.pointer(pointer) {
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
        text += &told(pointer);
    }
    // Why a node leaves, and how far it is.
    for row in body.pointer("/status/nodeRows").and_then(Value::as_array).into_iter().flatten() {
        let state = row.pointer("/decommission/state").and_then(Value::as_str);
        text += &state.map(|state| format!(", {} {state}", row["nodeID"])).unwrap_or_default();
    }
    Some(text)
}
