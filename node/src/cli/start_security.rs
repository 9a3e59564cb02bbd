//! The security flags of `crdb start`, with their notices and connection strings.

use std::path::PathBuf;

use clap::Args;
use crdb_server::address::Address;
use crdb_server::{HttpRoutes, SecurityConfig};
use crdb_tls::CertsDir;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::failure::Failure;
use super::output::notice;

/// The characters that a path must escape in the query of a URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// The security flags of `start` and `start-single-node`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SecurityArgs {
    /// Run without TLS or passwords: any client that can reach the node has full access
    #[arg(long)]
    insecure: bool,
    /// Directory with ca.crt, node.crt and node.key; see `crdb cert` [env: CRDB_CERTS_DIR]
    #[arg(long, value_name = "DIR")]
    certs_dir: Option<PathBuf>,
    /// While an insecure cluster migrates to TLS: also accept other nodes and admin commands in
    /// plain text, with full access
    #[arg(long)]
    accept_insecure_peers: bool,
    /// While an insecure cluster migrates to TLS: also accept SQL clients without credentials, as
    /// with --insecure
    #[arg(long)]
    accept_insecure_sql: bool,
    /// Accept SQL logins with a password on connections without TLS
    #[arg(long)]
    accept_sql_without_tls: bool,
    /// HTTP routes of a secure node that need no login: none, health, metrics or both
    #[arg(long, value_name = "ROUTES", default_value = "health,metrics")]
    http_public: HttpRoutes,
    /// Those of the public routes that are also served without TLS
    #[arg(long, value_name = "ROUTES", default_value = "health")]
    http_plaintext: HttpRoutes,
}

impl SecurityArgs {
    /// Returns the options of a secure node, or `None` with `--insecure`.
    pub(super) fn config(&self) -> Result<Option<SecurityConfig>, Failure> {
        if self.insecure {
            if self.certs_dir.is_some() {
                notice("WARNING: --certs-dir has no effect with --insecure.");
            }
            return Ok(None);
        }
        let from_env = || std::env::var_os("CRDB_CERTS_DIR").filter(|dir| !dir.is_empty());
        let Some(dir) = self.certs_dir.clone().or_else(|| from_env().map(PathBuf::from)) else {
            let hint = "create certificates with `crdb cert`, or start with --insecure on a \
                        network that only trusted clients can reach";
            return Err(Failure::new("a node needs --certs-dir or --insecure").hint(hint));
        };
        let certs_dir = std::path::absolute(&dir).unwrap_or(dir);
        // Checked before the node creates its store.
        let files = CertsDir::new(&certs_dir);
        files.read_ca().and_then(|_| files.read_node()).map_err(|error| {
            let failure = Failure::new(error.to_string());
            match error.is_not_found() {
                true => failure.hint("run `crdb cert create-ca` and `crdb cert create-node`"),
                false => failure,
            }
        })?;
        Ok(Some(SecurityConfig {
            certs_dir,
            accept_insecure_peers: self.accept_insecure_peers,
            accept_insecure_sql: self.accept_insecure_sql,
            accept_sql_without_tls: self.accept_sql_without_tls,
            http_public: self.http_public,
            http_plaintext: self.http_plaintext,
        }))
    }
}

/// Warns of every way in which the node admits clients without authentication.
pub(super) fn print_warnings(security: Option<&SecurityConfig>, listen: &Address) {
    let reach = if listen.is_wildcard() { "any of your IP addresses" } else { &listen.host };
    let Some(security) = security else {
        return notice(&format!(
            "WARNING: ALL SECURITY CONTROLS HAVE BEEN DISABLED!\n\n\
             This mode is intended for non-production testing only.\n\n\
             In this mode:\n\
             - Your cluster is open to any client that can access {reach}.\n\
             - Intruders with access to your machine or network can observe client-server traffic.\n\
             - Intruders can log in without password and read or write any data in the cluster.\n\
             - Intruders can consume all your server's resources and cause unavailability."
        ));
    };
    for (is_set, flag) in [
        (security.accept_insecure_peers, "--accept-insecure-peers"),
        (security.accept_insecure_sql, "--accept-insecure-sql"),
    ] {
        if is_set {
            notice(&format!(
                "WARNING: with {flag}, the cluster is open to any client that can access {reach}.\n\
                 Remove the flag when the migration to TLS is complete."
            ));
        }
    }
}

/// The parts of connection strings that depend on whether the node is secure.
pub(super) struct ClientOptions {
    pub(super) http_scheme: &'static str,
    /// The query of a libpq URL for root.
    pub(super) url: String,
    /// The query of a JDBC URL for root.
    pub(super) jdbc: String,
    /// The flag of `crdb` commands.
    pub(super) flag: String,
}

impl ClientOptions {
    pub(super) fn new(security: Option<&SecurityConfig>) -> Self {
        let Some(security) = security else {
            let (url, flag) = ("sslmode=disable".to_owned(), "--insecure".to_owned());
            return Self { http_scheme: "http", jdbc: url.clone(), url, flag };
        };
        let path = security.certs_dir.to_string_lossy();
        let dir = utf8_percent_encode(&path, ESCAPED);
        let url = format!(
            "sslmode=verify-full&sslrootcert={dir}/ca.crt&sslcert={dir}/client.root.crt&\
             sslkey={dir}/client.root.key"
        );
        Self {
            http_scheme: "https",
            jdbc: format!("{url}.pk8"),
            url,
            flag: format!("--certs-dir={path}"),
        }
    }
}
