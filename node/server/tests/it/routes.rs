//! Every HTTP route and console view of a secure node, tried without a login and without rights.
//!
//! The tables list what each client gets. A route, method or view that they lack fails the test.

use std::collections::BTreeSet;

use crdb_tls::Protocol;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::nodes::with_timeout;
use crate::secure::{HOST, SecureNode};
use crate::sources::{console_views, http_routes};

const SESSION: &str = "/console/api/session";
/// DELETE is last, because it ends a console session.
const METHODS: [&str; 6] = ["GET", "POST", "PUT", "PATCH", "OPTIONS", "DELETE"];
/// The name of root's table, which no answer to another client may contain.
const SECRET: &str = "zq_secret";

/// Each method of each route, with the status in plain text, without a login, and without rights.
const ROUTES: &[(&str, &str, [u16; 3])] = &[
    ("GET", "/health", [200, 200, 200]),
    ("GET", "/metrics", [403, 401, 403]),
    ("GET", "/_status/vars", [403, 401, 403]),
    ("GET", "/", [403, 200, 200]),
    ("GET", "/console/{*file}", [403, 200, 200]),
    ("GET", SESSION, [403, 200, 200]),
    ("POST", SESSION, [403, 401, 200]),
    ("DELETE", SESSION, [403, 200, 200]),
    ("GET", "/console/api/{view}", [403, 401, 403]),
];

/// Each view with the status for a user without rights. With 200 it lists only the user's own rows.
const VIEWS: &[(&str, u16)] = &[
    ("overview", 403),
    ("moves", 403),
    ("what-if", 403),
    ("data", 403),
    ("residency", 403),
    ("ranges", 403),
    ("charts", 403),
    ("network", 403),
    ("events", 403),
    ("statements", 200),
    ("sessions", 200),
    ("lock-waits", 200),
    ("jobs", 200),
    ("running-jobs", 200),
];

/// An HTTP client. A user has its certificate and a console session.
#[derive(Debug)]
enum Visitor {
    Plaintext,
    Anonymous,
    User { name: &'static str, token: String },
}

impl Visitor {
    async fn log_in(secure: &SecureNode, name: &'static str) -> Self {
        let certified = Self::User { name, token: String::new() };
        let (status, body) = certified.send(secure, "POST", SESSION).await;
        assert_eq!(status, 200, "{name}: {body}");
        let session: Value = serde_json::from_str(&body).unwrap();
        Self::User { name, token: session.get("token").unwrap().as_str().unwrap().to_owned() }
    }

    /// Returns the clients of the columns of [`ROUTES`].
    async fn without_rights(secure: &SecureNode) -> [Self; 3] {
        [Self::Plaintext, Self::Anonymous, Self::log_in(secure, "nothing").await]
    }

    /// Returns the status and the body of the response to a request.
    async fn send(&self, secure: &SecureNode, method: &str, path: &str) -> (u16, String) {
        let (user, token) = match self {
            Self::User { name, token } => (Some(*name), token.as_str()),
            Self::Plaintext | Self::Anonymous => (None, ""),
        };
        // It asks for a console session by certificate.
        let body = if method == "POST" { "null" } else { "" };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
             Authorization: Bearer {token}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let socket = TcpStream::connect(secure.node.http_address().to_string()).await.unwrap();
        if matches!(self, Self::Plaintext) {
            return exchange(socket, &request).await;
        }
        let client = secure.client(user, Protocol::Http);
        let stream = Box::pin(client.connect(HOST, socket)).await.unwrap();
        exchange(Box::new(stream), &request).await
    }
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> (u16, String) {
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    let mut response = Vec::new();
    // The connection may end with a reset, or without a TLS alert, after a complete response.
    let end = with_timeout(stream.read_to_end(&mut response)).await;
    let response = String::from_utf8(response).unwrap();
    assert!(response.contains("\r\n\r\n"), "{request}: {end:?}: {response}");
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

async fn start() -> SecureNode {
    let secure = SecureNode::start().await;
    secure.sql.batch_execute("CREATE USER nothing").await.unwrap();
    secure
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_http_route_is_listed_and_refuses_clients_without_rights() {
    let listed: BTreeSet<String> = ROUTES.iter().map(|row| row.1.to_owned()).collect();
    assert_eq!(http_routes(), listed, "each route has a row in ROUTES");
    let secure = start().await;
    for route in listed {
        let path = route.replace("{*file}", "app.js").replace("{view}", "moves");
        let root = Visitor::log_in(&secure, "root").await;
        let visitors = Visitor::without_rights(&secure).await;
        for method in METHODS {
            let row = ROUTES.iter().find(|row| row.0 == method && row.1 == route);
            let (status, body) = root.send(&secure, method, &path).await;
            let expected = if row.is_some() { 200 } else { 405 };
            assert_eq!(status, expected, "by ROUTES, root's {method} {path}: {body}");
            for (column, visitor) in visitors.iter().enumerate() {
                let (status, body) = visitor.send(&secure, method, &path).await;
                let is_expected = match row {
                    Some(row) => status == row.2[column],
                    None => [401, 403, 405].contains(&status),
                };
                assert!(is_expected, "{visitor:?}: {method} {path}: {status} {body}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_console_view_is_listed_and_shows_nothing_to_clients_without_rights() {
    let listed: BTreeSet<String> = VIEWS.iter().map(|row| row.0.to_owned()).collect();
    assert_eq!(console_views(), listed, "each view has a row in VIEWS");
    let secure = start().await;
    for statement in [
        format!("CREATE TABLE {SECRET} (k INT PRIMARY KEY, v INT)"),
        format!("INSERT INTO {SECRET} VALUES (1, 1)"),
        format!("CREATE INDEX ON {SECRET} (v)"),
        format!("SELECT v FROM {SECRET}"),
    ] {
        secure.sql.batch_execute(&statement).await.unwrap();
    }
    let root = Visitor::log_in(&secure, "root").await;
    let visitors = Visitor::without_rights(&secure).await;
    for &(view, for_user) in VIEWS {
        let path = format!("/console/api/{view}");
        // Some views need parameters or a background check, so only the authorization counts.
        let (status, body) = root.send(&secure, "GET", &path).await;
        assert!(![401, 403, 404].contains(&status), "root: {view}: {status} {body}");
        if ["statements", "sessions", "jobs"].contains(&view) {
            assert!(body.contains(SECRET), "{view} has nothing to hide: {body}");
        }
        for (visitor, expected) in visitors.iter().zip([403, 401, for_user]) {
            let (status, body) = visitor.send(&secure, "GET", &path).await;
            assert!(
                status == expected && !body.contains(SECRET),
                "{visitor:?}: {view}: {status} {body}"
            );
        }
    }
}
