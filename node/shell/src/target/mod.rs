//! Connection settings: resolves flags, environment and URL into one [`Target`].
//!
//! The precedence, highest first, is `--url`, individual flags, `CRDB_*` variables, `COCKROACH_*`
//! variables, libpq's `PG*` variables for TLS and the password, defaults. The environment is an
//! argument, so that resolution is pure.

use std::path::{Path, PathBuf};
use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::config::{Config, Host};

use crate::interval::parse_interval;
use crate::security::{Password, Pem, Security, SslMode};

/// The default port for RPC and SQL.
pub const DEFAULT_PORT: u16 = 26257;

/// The default timeout for connecting to a node. It lasts until the first response, because the
/// kernel also accepts connections for a frozen process.
pub const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// The `application_name` of a session whose URL sets none.
pub const DEFAULT_APPLICATION_NAME: &str = "$ crdb sql";

/// The default directory of the certificates, in the home directory.
const DEFAULT_CERTS_DIR: &str = ".cockroach-certs";

/// The URL parameters for TLS, each with the environment variable that supplies its default.
const TLS_PARAMETERS: [(&str, &str); 5] = [
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("channel_binding", "PGCHANNELBINDING"),
];

/// Flags that select the cluster and the user.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct ConnectionArgs {
    /// Node to connect to [env: CRDB_HOST, COCKROACH_HOST] [default: localhost:26257].
    #[arg(long, value_name = "HOST[:PORT]")]
    pub host: Option<String>,
    /// Port to connect to, if --host has none [env: CRDB_PORT, COCKROACH_PORT].
    #[arg(long, short = 'p')]
    pub port: Option<u16>,
    /// User to log in as [env: CRDB_USER, COCKROACH_USER] [default: root].
    #[arg(long, short = 'u')]
    pub user: Option<String>,
    /// Database to use [env: CRDB_DATABASE, COCKROACH_DATABASE] [default: defaultdb].
    #[arg(long, short = 'd')]
    pub database: Option<String>,
    /// Connection URL; overrides the other connection flags [env: CRDB_URL, COCKROACH_URL].
    ///
    /// It takes a password and libpq's parameters sslmode (disable, allow, prefer, require,
    /// verify-ca, or the default verify-full), sslrootcert, sslcert, sslkey and channel_binding.
    /// Their defaults come from PGPASSWORD, PGSSLMODE, PGSSLROOTCERT, PGSSLCERT, PGSSLKEY and
    /// PGCHANNELBINDING. A password that is needed but not given is asked for on the terminal.
    #[arg(long, value_name = "postgresql://...")]
    pub url: Option<String>,
    /// Connect without TLS [env: CRDB_INSECURE, COCKROACH_INSECURE].
    #[arg(long)]
    pub insecure: bool,
    /// Directory of ca.crt, client.USER.crt and client.USER.key [env: CRDB_CERTS_DIR,
    /// COCKROACH_CERTS_DIR] [default: ~/.cockroach-certs].
    #[arg(long, value_name = "DIR")]
    pub certs_dir: Option<PathBuf>,
    /// Timeout for connecting to the node [env: CRDB_CONNECT_TIMEOUT] [default: 15s].
    #[arg(long, value_name = "DURATION", value_parser = parse_interval)]
    pub connect_timeout: Option<Duration>,
}

/// A resolved server address and login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// Host name or address, without brackets.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// User to log in as.
    pub user: String,
    /// Database to start in.
    pub database: String,
    /// Sent as `application_name`.
    pub application_name: String,
    /// Command-line options for the server (`options` of the URL).
    pub options: Option<String>,
    /// Timeout for connecting and logging in.
    pub connect_timeout: Duration,
    /// The TLS settings and credentials.
    pub security: Security,
}

/// The error for invalid connection settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// The address is invalid.
    #[error("invalid address {text:?}: {reason}")]
    Address {
        /// The address as given.
        text: String,
        /// The problem with it.
        reason: String,
    },
    /// The URL is invalid.
    #[error("invalid --url: {0}")]
    Url(String),
    /// An environment variable has an invalid value.
    #[error("invalid value {value:?} of environment variable {name}: {reason}")]
    Environment {
        /// Name of the variable.
        name: String,
        /// The value of the variable.
        value: String,
        /// The problem with it.
        reason: String,
    },
}

/// A lookup function for environment variables.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Looks up a variable in the environment of this process.
#[must_use]
pub fn process_environment(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn variable(environment: Environment<'_>, suffix: &str) -> Option<(String, String)> {
    ["CRDB", "COCKROACH"].iter().find_map(|prefix| {
        let name = format!("{prefix}_{suffix}");
        environment(&name).filter(|value| !value.is_empty()).map(|value| (name, value))
    })
}

/// Returns the directory of the certificates: `flag`, or else the one that the environment names,
/// or else the default one if there is a home directory.
#[must_use]
pub fn certs_dir(flag: Option<&Path>, environment: Environment<'_>) -> Option<PathBuf> {
    let named = || variable(environment, "CERTS_DIR").map(|(_, dir)| PathBuf::from(dir));
    let home = || environment("HOME").filter(|home| !home.is_empty());
    let default = || home().map(|home| Path::new(&home).join(DEFAULT_CERTS_DIR));
    flag.map(Path::to_owned).or_else(named).or_else(default)
}

impl ConnectionArgs {
    /// Resolves the flags and the environment into a target.
    ///
    /// # Errors
    ///
    /// An address, port, URL or environment variable is invalid.
    pub fn resolve(&self, environment: Environment<'_>) -> Result<Target, TargetError> {
        let value = |flag: &Option<String>, suffix| {
            flag.clone().or_else(|| variable(environment, suffix).map(|(_, value)| value))
        };
        // A flag beats a variable: COCKROACH_URL does not override an explicit --host.
        let url = self.url.clone().or_else(|| {
            let explicit = self.host.is_some() || self.port.is_some();
            (!explicit).then(|| variable(environment, "URL").map(|(_, url)| url)).flatten()
        });
        let port = match self.port {
            Some(port) => port,
            None => match variable(environment, "PORT") {
                Some((name, value)) => value.parse().map_err(|_| TargetError::Environment {
                    name,
                    value,
                    reason: "not a port number".to_owned(),
                })?,
                None => DEFAULT_PORT,
            },
        };
        let (host, port) = match value(&self.host, "HOST") {
            Some(text) => parse_address(&text, port)?,
            None => ("localhost".to_owned(), port),
        };
        let mut target = Target {
            host,
            port,
            user: value(&self.user, "USER").unwrap_or_else(|| "root".to_owned()),
            database: value(&self.database, "DATABASE").unwrap_or_else(|| "defaultdb".to_owned()),
            application_name: DEFAULT_APPLICATION_NAME.to_owned(),
            options: None,
            connect_timeout: self.connect_timeout(environment)?,
            security: self.security(environment, url.as_deref())?,
        };
        if let Some(url) = url {
            target.apply_url(&url)?;
        }
        Ok(target)
    }

    /// Returns the settings that apply where `url` has none.
    fn security(
        &self,
        environment: Environment<'_>,
        url: Option<&str>,
    ) -> Result<Security, TargetError> {
        let insecure = self.insecure || self.insecure_by_environment(environment)?;
        let lookup = |name: &str| environment(name).filter(|value| !value.is_empty());
        let mut security = Security {
            ssl_mode: if insecure { SslMode::Disable } else { SslMode::VerifyFull },
            certs_dir: certs_dir(self.certs_dir.as_deref(), environment),
            password: lookup("PGPASSWORD").map(|text| Password(text.into_bytes())),
            prompt_for_password: true,
            ..Security::default()
        };
        // These variables may be meant for other servers, so any choice made for crdb beats them.
        let has_certs_dir =
            self.certs_dir.is_some() || variable(environment, "CERTS_DIR").is_some();
        if insecure || url.is_some_and(disables_tls) {
            return Ok(security);
        }
        for (parameter, name) in TLS_PARAMETERS {
            let is_overridden = has_certs_dir && parameter != "channel_binding";
            let Some(value) = lookup(name).filter(|_| !is_overridden) else { continue };
            set_tls_parameter(&mut security, parameter, &value).map_err(|reason| {
                TargetError::Environment { name: name.to_owned(), value, reason }
            })?;
        }
        Ok(security)
    }

    fn connect_timeout(&self, environment: Environment<'_>) -> Result<Duration, TargetError> {
        // COCKROACH_CONNECT_TIMEOUT is ignored, because its 0 for "no timeout" would be an error
        // here.
        let name = "CRDB_CONNECT_TIMEOUT".to_owned();
        match (self.connect_timeout, environment(&name).filter(|value| !value.is_empty())) {
            (Some(timeout), _) => Ok(timeout),
            (None, Some(value)) => parse_interval(&value)
                .map_err(|reason| TargetError::Environment { name, value, reason }),
            (None, None) => Ok(DEFAULT_CONNECT_TIMEOUT),
        }
    }

    fn insecure_by_environment(&self, environment: Environment<'_>) -> Result<bool, TargetError> {
        // `--certs-dir` requests TLS, regardless of the environment.
        if self.certs_dir.is_some() {
            return Ok(false);
        }
        let Some((name, value)) = variable(environment, "INSECURE") else { return Ok(false) };
        match value.to_ascii_lowercase().as_str() {
            "1" | "t" | "true" | "yes" | "on" => Ok(true),
            "0" | "f" | "false" | "no" | "off" => Ok(false),
            _ => Err(TargetError::Environment { name, value, reason: "not a boolean".to_owned() }),
        }
    }
}

impl Target {
    /// `host:port`, with brackets around an IPv6 address.
    #[must_use]
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// The name that the server's certificate must have.
    #[must_use]
    pub fn server_name(&self) -> &str {
        self.security.server_name.as_deref().unwrap_or(&self.host)
    }

    /// Returns a connection URL for other clients, without the password.
    #[must_use]
    pub fn url(&self) -> String {
        let mut url = format!(
            "postgresql://{}@{}/{}?sslmode={}",
            percent_encode(&self.user),
            self.address(),
            percent_encode(&self.database),
            self.security.ssl_mode
        );
        for (name, path) in self.security.file_parameters(&self.user) {
            let path = percent_encode(&path.to_string_lossy()).replace("%2F", "/");
            url.push_str(&format!("&{name}={path}"));
        }
        url
    }

    /// Overrides the target with the URL's settings.
    pub(crate) fn apply_url(&mut self, url: &str) -> Result<(), TargetError> {
        let url = take_tls_parameters(url, &mut self.security).map_err(TargetError::Url)?;
        let config: Config = url.parse().map_err(|error: tokio_postgres::Error| {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            TargetError::Url(cause.unwrap_or_else(|| error.to_string()))
        })?;
        if let Some(password) = config.get_password().filter(|password| !password.is_empty()) {
            self.security.password = Some(Password(password.to_vec()));
        }
        match config.get_hosts() {
            [] => {}
            [Host::Tcp(host)] => self.host = host.trim_matches(['[', ']']).to_owned(),
            [Host::Unix(path)] => {
                let reason = format!("Unix socket {} is not supported", path.display());
                return Err(TargetError::Url(reason));
            }
            [_, ..] => return Err(TargetError::Url("it names more than one host".to_owned())),
        }
        if !config.get_hosts().is_empty() {
            // Without a port in the URL, use our default and not the parser's 5432.
            let port = config.get_ports().first().copied().filter(|_| has_explicit_port(&url));
            self.port = port.unwrap_or(DEFAULT_PORT);
        }
        if let Some(user) = config.get_user() {
            user.clone_into(&mut self.user);
        }
        if let Some(database) = config.get_dbname() {
            database.clone_into(&mut self.database);
        }
        if let Some(name) = config.get_application_name() {
            name.clone_into(&mut self.application_name);
        }
        if let Some(timeout) = config.get_connect_timeout() {
            self.connect_timeout = *timeout;
        }
        self.options = config.get_options().map(ToOwned::to_owned);
        Ok(())
    }
}

/// Sets one of the [`TLS_PARAMETERS`].
fn set_tls_parameter(security: &mut Security, name: &str, value: &str) -> Result<(), String> {
    let file = (!value.is_empty()).then(|| Pem::File(value.into()));
    match name {
        "sslmode" => security.ssl_mode = value.parse()?,
        "sslrootcert" if value == "system" => {
            return Err("sslrootcert=system is not supported; name the CA's file".to_owned());
        }
        "sslrootcert" => security.ca = file,
        "sslcert" => security.certificate = file,
        "sslkey" => security.key = file,
        _ => security.channel_binding = value.parse()?,
    }
    Ok(())
}

/// Moves the [`TLS_PARAMETERS`] of a URL into `security`, and returns the rest of the URL.
fn take_tls_parameters(url: &str, security: &mut Security) -> Result<String, String> {
    if !["postgresql://", "postgres://"].iter().any(|scheme| url.starts_with(scheme)) {
        // The URL is not quoted, because it may contain a password.
        return Err("it does not start with postgresql://".to_owned());
    }
    let Some((base, query)) = url.split_once('?') else { return Ok(url.to_owned()) };
    let mut kept = Vec::new();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        match parameter.split_once('=') {
            Some((name, value)) if TLS_PARAMETERS.iter().any(|(known, _)| *known == name) => {
                let value = percent_decode_str(value).decode_utf8();
                let value = value.map_err(|_| format!("the value of {name} is not UTF-8"))?;
                set_tls_parameter(security, name, &value)?;
            }
            _ => kept.push(parameter),
        }
    }
    Ok(if kept.is_empty() { base.to_owned() } else { format!("{base}?{}", kept.join("&")) })
}

/// Whether a URL has `sslmode=disable`.
fn disables_tls(url: &str) -> bool {
    let mut security = Security { ssl_mode: SslMode::VerifyFull, ..Security::default() };
    take_tls_parameters(url, &mut security).is_ok() && security.ssl_mode == SslMode::Disable
}

/// Whether a URL has an explicit port, in the authority or as a parameter.
fn has_explicit_port(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (before_query, query) = rest.split_once('?').unwrap_or((rest, ""));
    let authority = before_query.split('/').next().unwrap_or_default();
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let after_brackets = host.rsplit_once(']').map_or(host, |(_, rest)| rest);
    after_brackets.contains(':') || query.split('&').any(|field| field.starts_with("port="))
}

/// Parses `host`, `host:port`, `:port`, `[v6]` or `[v6]:port`.
///
/// # Errors
///
/// The host or port is invalid, or the brackets do not match.
pub fn parse_address(text: &str, default_port: u16) -> Result<(String, u16), TargetError> {
    let error =
        |reason: &str| TargetError::Address { text: text.to_owned(), reason: reason.to_owned() };
    let (host, port) = if let Some(bracketed) = text.strip_prefix('[') {
        let (host, rest) = bracketed.split_once(']').ok_or_else(|| error("']' is missing"))?;
        match rest.strip_prefix(':') {
            Some(port) => (host, Some(port)),
            None if rest.is_empty() => (host, None),
            None => return Err(error("only ':PORT' may follow ']'")),
        }
    } else if text.matches(':').count() > 1 {
        (text, None)
    } else {
        match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        }
    };
    let port = match port {
        None | Some("") => default_port,
        Some(port) => port.parse().map_err(|_| error("the port is not a number below 65536"))?,
    };
    let host = if host.is_empty() { "localhost" } else { host };
    if host.contains(char::is_whitespace) || host.contains('/') {
        return Err(error("a host name cannot contain spaces or slashes"));
    }
    Ok((host.to_owned(), port))
}

fn percent_encode(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

#[cfg(test)]
mod tests;
