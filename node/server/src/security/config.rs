//! The options of a secure node.

use std::path::PathBuf;
use std::str::FromStr;

/// The options of a secure node, from the flags of `crdb start`.
#[derive(Debug, Clone)]
pub struct SecurityConfig {
    /// The directory with `ca.crt`, `node.crt` and `node.key`.
    pub certs_dir: PathBuf,
    /// Whether peers and admin calls are also accepted, and dialled, in plain text.
    pub accept_insecure_peers: bool,
    /// Whether SQL clients without credentials are accepted, as in insecure mode.
    pub accept_insecure_sql: bool,
    /// Whether SQL clients may log in with a password without TLS.
    pub accept_sql_without_tls: bool,
    /// The HTTP routes that need no login.
    pub http_public: HttpRoutes,
    /// The public HTTP routes that are also served without TLS.
    pub http_plaintext: HttpRoutes,
}

impl SecurityConfig {
    /// Returns the default options.
    #[must_use]
    pub fn new(certs_dir: PathBuf) -> Self {
        Self {
            certs_dir,
            accept_insecure_peers: false,
            accept_insecure_sql: false,
            accept_sql_without_tls: false,
            http_public: HttpRoutes { health: true, metrics: true },
            http_plaintext: HttpRoutes { health: true, metrics: false },
        }
    }
}

/// A set of HTTP routes, written as `none` or as a list such as `health,metrics`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HttpRoutes {
    /// `/health`.
    pub health: bool,
    /// `/metrics` and `/_status/vars`.
    pub metrics: bool,
}

impl HttpRoutes {
    pub(crate) fn contains(self, path: &str) -> bool {
        match path {
            "/health" => self.health,
            "/metrics" | "/_status/vars" => self.metrics,
            _ => false,
        }
    }
}

impl FromStr for HttpRoutes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut routes = Self::default();
        for name in text.split(',').map(str::trim).filter(|_| text != "none") {
            match name {
                "health" => routes.health = true,
                "metrics" => routes.metrics = true,
                _ => return Err("write none, health, metrics or health,metrics".to_owned()),
            }
        }
        Ok(routes)
    }
}
