//! `crdb cert`: creates and lists certificates, with the flags and file names of CockroachDB.

mod create;
mod list;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use crdb_shell::process_environment;
use crdb_shell::render::Format;
use crdb_tls::{CertsDir, Subject};

use self::create::Request;
use super::failure::Failure;
use super::output::{print, print_error, wall_clock};
use super::{client, values};

/// The text after the help of `cert`.
pub(crate) const EXAMPLES: &str = "Examples:
  crdb cert create-ca --certs-dir=certs --ca-key=safe/ca.key
  crdb cert create-node db1 localhost 127.0.0.1 --certs-dir=certs --ca-key=safe/ca.key
  crdb cert create-client root --certs-dir=certs --ca-key=safe/ca.key
  crdb start-single-node --certs-dir=certs --listen-addr=localhost
  crdb sql --certs-dir=certs

A node needs ca.crt, node.crt and node.key, and reloads them when they change. A client needs
ca.crt, and its own certificate and key unless it has a password. Neither needs the CA key.

If clusters share a CA, add a line such as 'crdb-cluster: crdb://example.com/shop' to the ca.crt of
each. New certificates then get that name, and nodes accept no others.";

/// Commands of `cert`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum CertCommand {
    /// Create the certificate authority: ca.crt and the CA key
    ///
    /// With --overwrite, the new CA is put first in ca.crt and the old ones stay, so that their
    /// certificates remain valid. To rotate the CA, name a new --ca-key, copy ca.crt to all nodes
    /// and clients, create their certificates anew, and then delete the old CA from ca.crt.
    CreateCa {
        #[command(flatten)]
        common: CreateArgs,
        /// Use the CA key if it exists, instead of failing
        #[arg(long)]
        allow_ca_key_reuse: bool,
    },
    /// Create a node's certificate: node.crt and node.key
    CreateNode {
        /// DNS names and IP addresses by which peers and clients reach the node, including those of
        /// load balancers; a name may start with *.
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        common: CreateArgs,
    },
    /// Create a user's certificate: client.USER.crt and client.USER.key
    CreateClient {
        /// Name of the SQL user, exactly as SHOW USERS lists it
        user: String,
        #[command(flatten)]
        common: CreateArgs,
        /// Also write the key in PKCS #8 DER to client.USER.key.pk8, for the JDBC driver
        #[arg(long)]
        also_generate_pkcs8_key: bool,
    },
    /// List the certificates of a directory, and what is wrong with each
    List {
        #[command(flatten)]
        dir: DirArgs,
        /// Output format [default: table on a terminal, tsv otherwise]
        #[arg(long, value_name = "FORMAT")]
        format: Option<Format>,
    },
}

/// The flag that names the directory.
#[derive(Debug, Clone, Args)]
pub(crate) struct DirArgs {
    /// Directory of the certificates [env: CRDB_CERTS_DIR, COCKROACH_CERTS_DIR] [default:
    /// ~/.cockroach-certs]
    #[arg(long, value_name = "DIR")]
    certs_dir: Option<PathBuf>,
}

/// Flags of the commands that create a certificate.
#[derive(Debug, Clone, Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    dir: DirArgs,
    /// File of the CA's private key; keep it away from the nodes [env: CRDB_CA_KEY,
    /// COCKROACH_CA_KEY]
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
    /// Time until the certificate expires, such as 8760h [default: 10 years for a CA; otherwise 5
    /// years, or until the CA expires]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    lifetime: Option<Duration>,
    /// Replace a certificate that exists
    #[arg(long)]
    overwrite: bool,
    /// Accepted for compatibility; keys are ECDSA P-256
    #[arg(long, value_name = "BITS", hide = true)]
    key_size: Option<u32>,
}

impl CertCommand {
    /// Name of the command in messages.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::CreateCa { .. } => "cert create-ca",
            Self::CreateNode { .. } => "cert create-node",
            Self::CreateClient { .. } => "cert create-client",
            Self::List { .. } => "cert list",
        }
    }
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = values::parse_duration(text).ok().filter(|lifetime| lifetime.as_secs() > 0);
    lifetime.ok_or_else(|| "write at least a second in h, m and s, such as 8760h".to_owned())
}

impl DirArgs {
    fn resolve(&self) -> Result<CertsDir, Failure> {
        let dir = crdb_shell::certs_dir(self.certs_dir.as_deref(), &process_environment);
        dir.map(CertsDir::new).ok_or_else(|| Failure::bad_flag("--certs-dir is required"))
    }
}

impl CreateArgs {
    fn resolve(&self, now: SystemTime) -> Result<Request, Failure> {
        if self.key_size.is_some() {
            print_error("warning: --key-size has no effect: new keys are ECDSA P-256\n");
        }
        let variables = ["CRDB_CA_KEY", "COCKROACH_CA_KEY"].into_iter();
        let mut named = variables.filter_map(std::env::var_os).filter(|path| !path.is_empty());
        let ca_key = self.ca_key.clone().or_else(|| named.next().map(PathBuf::from));
        let ca_key = ca_key.ok_or_else(|| Failure::bad_flag("--ca-key is required"))?;
        let (lifetime, overwrite) = (self.lifetime, self.overwrite);
        Ok(Request { dir: self.dir.resolve()?, ca_key, lifetime, overwrite, now })
    }
}

/// Runs a command of `cert`.
pub(crate) fn run(command: &CertCommand) -> Result<ExitCode, Failure> {
    print(&run_at(command, wall_clock())?)
}

/// Runs a command at the time `now`, and returns its output.
fn run_at(command: &CertCommand, now: SystemTime) -> Result<String, Failure> {
    match command {
        CertCommand::CreateCa { common, allow_ca_key_reuse } => {
            common.resolve(now)?.create_ca(*allow_ca_key_reuse)?;
        }
        CertCommand::CreateNode { hosts, common } => {
            common.resolve(now)?.issue(&Subject::Node { hosts: hosts.clone() }, false)?;
        }
        CertCommand::CreateClient { user, common, also_generate_pkcs8_key } => {
            let subject = Subject::Client { user: user.clone() };
            common.resolve(now)?.issue(&subject, *also_generate_pkcs8_key)?;
        }
        CertCommand::List { dir, format } => {
            return list::table(&dir.resolve()?, client::format_or_default(*format), now);
        }
    }
    Ok(String::new())
}
