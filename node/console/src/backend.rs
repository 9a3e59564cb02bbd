//! The interface through which the console reaches its node.

use std::convert::Infallible;
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{Request, Response};
use futures::future::BoxFuture;
use serde::Deserialize;
use tonic::Status;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;

/// A connection to the admin API within the process.
pub type AdminChannel = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// A row of a query, by column name. Times are milliseconds since the Unix epoch, and intervals are
/// seconds.
pub type Row = serde_json::Map<String, serde_json::Value>;

/// The credentials of the login form.
#[derive(Deserialize)]
pub struct Password {
    /// The SQL user.
    pub user: String,
    /// The password.
    pub password: String,
}

/// A user who has logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The SQL user.
    pub user: String,
    /// A digest of the user's password verifier at the login, so that a change ends the session.
    pub credential: [u8; 32],
    /// The client's certificate chain at the login, in DER. The session ends with its validity.
    pub certificates: Vec<Vec<u8>>,
}

/// The error for a refused login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginError {
    /// The credentials are wrong, or the user may not log in.
    Refused,
    /// The client must wait this long after its failed logins.
    Throttled(Duration),
    /// The node is starting, or has lost contact with its cluster.
    Unavailable,
}

/// The node that serves the console.
pub trait Backend: Send + Sync + 'static {
    /// Whether the node requires a login. If not, every client is root.
    fn is_secure(&self) -> bool;

    /// Returns the SQL user whose client certificate the request came with.
    fn certificate_user(&self, request: &Parts) -> Option<String>;

    /// Checks a password or, without one, the client certificate.
    fn log_in<'a>(
        &'a self,
        request: &'a Parts,
        password: Option<Password>,
    ) -> BoxFuture<'a, Result<Account, LoginError>>;

    /// Whether the account may still log in, with the same password and certificate.
    fn is_current(&self, account: &Account) -> bool;

    /// Returns a connection to the admin API with the rights of `user`.
    fn admin(&self, user: &str) -> AdminChannel;

    /// Runs a query in a read-only transaction of `user`.
    fn query<'a>(&'a self, user: &'a str, sql: &'a str) -> BoxFuture<'a, Result<Vec<Row>, Status>>;

    /// Returns the node's clock, as the time since the Unix epoch.
    fn now(&self) -> Duration;

    /// Returns bytes from a cryptographically secure generator.
    fn random_token(&self) -> [u8; 32];
}
