//! The TLS settings and credentials of a connection, with the meaning that libpq gives them.
//!
//! Files are read for each connection, so a reconnect uses renewed certificates.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use crdb_tls::{CertificateInfo, CertsDir, KeyPair, NODE_NAME, Protocol, Verification};

/// The extent to which a connection uses TLS and verifies the server: libpq's `sslmode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SslMode {
    /// No TLS.
    #[default]
    Disable,
    /// TLS only if the server refuses a connection without it.
    Allow,
    /// TLS unless the server does not offer it.
    Prefer,
    /// TLS. The server's certificate is verified only if there is a CA certificate.
    Require,
    /// TLS, with a server certificate that the CA has signed.
    VerifyCa,
    /// As `VerifyCa`, and the certificate names the host.
    VerifyFull,
}

impl SslMode {
    const NAMES: [(Self, &'static str); 6] = [
        (Self::Disable, "disable"),
        (Self::Allow, "allow"),
        (Self::Prefer, "prefer"),
        (Self::Require, "require"),
        (Self::VerifyCa, "verify-ca"),
        (Self::VerifyFull, "verify-full"),
    ];

    /// Whether a connection without TLS is ruled out.
    #[must_use]
    pub fn requires_tls(self) -> bool {
        matches!(self, Self::Require | Self::VerifyCa | Self::VerifyFull)
    }
}

impl FromStr for SslMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::NAMES.iter().find(|(_, name)| *name == text);
        found.map(|(mode, _)| *mode).ok_or_else(|| {
            let names = Self::NAMES.map(|(_, name)| name).join(", ");
            format!("unknown sslmode {text:?}; use one of {names}")
        })
    }
}

impl fmt::Display for SslMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = Self::NAMES.iter().find(|(mode, _)| mode == self);
        f.write_str(found.map_or("", |(_, name)| name))
    }
}

/// Whether a password login is bound to the TLS connection: libpq's `channel_binding`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ChannelBinding {
    /// Never.
    Disable,
    /// If the server offers it.
    #[default]
    Prefer,
    /// Always. A login in any other way fails.
    Require,
}

impl FromStr for ChannelBinding {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "disable" => Ok(Self::Disable),
            "prefer" => Ok(Self::Prefer),
            "require" => Ok(Self::Require),
            _ => Err(format!("unknown channel_binding {text:?}; use disable, prefer or require")),
        }
    }
}

/// The source of certificates or of a key in PEM format.
#[derive(Clone, PartialEq, Eq)]
pub enum Pem {
    /// A file.
    File(PathBuf),
    /// Text in memory.
    Text(String),
}

impl Pem {
    fn read(
        &self,
        read_file: fn(&Path) -> Result<String, crdb_tls::Error>,
    ) -> Result<String, SecurityError> {
        match self {
            Self::File(path) => Ok(read_file(path)?),
            Self::Text(text) => Ok(text.clone()),
        }
    }
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.fmt(f),
            Self::Text(_) => f.write_str("<in memory>"),
        }
    }
}

/// A password, which `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(pub Vec<u8>);

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<password>")
    }
}

/// The TLS settings and credentials of a connection. The default is that of `--insecure`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Security {
    /// The use of TLS.
    pub ssl_mode: SslMode,
    /// The trusted CA certificates.
    pub ca: Option<Pem>,
    /// The client's certificate.
    pub certificate: Option<Pem>,
    /// The key of the client's certificate.
    pub key: Option<Pem>,
    /// The directory that supplies the CA and the user's certificate, where they are not given.
    pub certs_dir: Option<PathBuf>,
    /// The name that the server's certificate must have, if not the host, as through a tunnel.
    pub server_name: Option<String>,
    /// The password, which is used only if the server asks for one.
    pub password: Option<Password>,
    /// Whether to ask on the terminal for a password that is needed but not given.
    pub prompt_for_password: bool,
    /// The use of channel binding.
    pub channel_binding: ChannelBinding,
}

/// The error for certificates that are missing or unusable.
#[derive(Debug, thiserror::Error)]
pub enum SecurityError {
    /// The server must be verified, but there is no CA certificate.
    #[error("there is no CA certificate to verify the node with{}", missing_file(.0.as_deref()))]
    NoCa(Option<PathBuf>),
    /// Only one of a certificate and its key is given.
    #[error("sslcert and sslkey must be given together")]
    IncompleteIdentity,
    /// A file is unreadable or invalid.
    #[error(transparent)]
    Invalid(#[from] crdb_tls::Error),
}

fn missing_file(path: Option<&Path>) -> String {
    path.map(|path| format!(": {} does not exist", path.display())).unwrap_or_default()
}

impl SecurityError {
    /// A remedy, if the message has none.
    #[must_use]
    pub fn hint(&self) -> Option<&'static str> {
        matches!(self, Self::NoCa(_)).then_some(
            "name the directory of ca.crt with --certs-dir, or the file with sslrootcert in the \
             URL; for a cluster without TLS, add --insecure.",
        )
    }
}

impl Security {
    /// Returns the settings for certificates in memory, with full verification of `server_name`.
    #[must_use]
    pub fn in_memory(ca_pem: String, identity: Option<KeyPair>, server_name: String) -> Self {
        let pems = identity.map(|pair| (Pem::Text(pair.certificate_pem), Pem::Text(pair.key_pem)));
        let (certificate, key) = pems.unzip();
        Self {
            ssl_mode: SslMode::VerifyFull,
            ca: Some(Pem::Text(ca_pem)),
            certificate,
            key,
            server_name: Some(server_name),
            prompt_for_password: true,
            ..Self::default()
        }
    }

    /// Reads the certificates and returns a TLS client for `user`.
    ///
    /// # Errors
    ///
    /// A required file is missing, or a file is unreadable or invalid.
    pub fn tls_client(
        &self,
        user: &str,
        protocol: Protocol,
    ) -> Result<crdb_tls::Client, SecurityError> {
        let ca = self.ca_source().map(|ca| ca.read(read_certificates)).transpose()?;
        let verification = match (self.ssl_mode, &ca) {
            (SslMode::VerifyFull, Some(ca)) => Verification::Full(ca),
            (_, Some(ca)) => Verification::Ca(ca),
            (SslMode::VerifyCa | SslMode::VerifyFull, None) => {
                return Err(SecurityError::NoCa(self.dir().map(|dir| dir.ca_path())));
            }
            (_, None) => Verification::None,
        };
        Ok(crdb_tls::Client::new(verification, self.identity(user)?.as_ref(), protocol)?)
    }

    fn dir(&self) -> Option<CertsDir> {
        self.certs_dir.as_ref().map(CertsDir::new)
    }

    fn ca_source(&self) -> Option<Pem> {
        let in_dir = || self.dir().map(|dir| dir.ca_path()).filter(|path| exists(path));
        self.ca.clone().or_else(|| in_dir().map(Pem::File))
    }

    /// Reads the client certificate of `user` and its key, if there is one.
    fn identity(&self, user: &str) -> Result<Option<KeyPair>, SecurityError> {
        Ok(match self.identity_sources(user)? {
            None => None,
            Some((Pem::File(certificate), Pem::File(key))) => {
                Some(KeyPair::read(&certificate, &key)?)
            }
            Some((certificate, key)) => Some(KeyPair {
                certificate_pem: certificate.read(read_certificates)?,
                key_pem: key.read(crdb_tls::read_key_file)?,
            }),
        })
    }

    fn identity_sources(&self, user: &str) -> Result<Option<(Pem, Pem)>, SecurityError> {
        let paths = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => return Ok(Some((certificate.clone(), key.clone()))),
            // The node's own certificate, for admin commands that run beside it.
            (None, None) if user == NODE_NAME => self.dir().map(|dir| dir.node_paths()),
            // A user whose name cannot be part of a file name has no file.
            (None, None) => self.dir().and_then(|dir| dir.client_paths(user).ok()),
            _ => return Err(SecurityError::IncompleteIdentity),
        };
        let paths = paths.filter(|(certificate, _)| exists(certificate));
        Ok(paths.map(|(certificate, key)| (Pem::File(certificate), Pem::File(key))))
    }

    /// Returns the URL parameters that name the files in use for `user`.
    pub(crate) fn file_parameters(&self, user: &str) -> Vec<(&'static str, PathBuf)> {
        if self.ssl_mode == SslMode::Disable {
            return Vec::new();
        }
        let (certificate, key) = self.identity_sources(user).unwrap_or_default().unzip();
        let file = |(name, pem)| match pem {
            Some(Pem::File(path)) => Some((name, path)),
            _ => None,
        };
        let all = [("sslrootcert", self.ca_source()), ("sslcert", certificate), ("sslkey", key)];
        all.into_iter().filter_map(file).collect()
    }
}

/// Reads a file of certificates, and names it if they are invalid.
fn read_certificates(path: &Path) -> Result<String, crdb_tls::Error> {
    let pem = crdb_tls::read_pem_file(path)?;
    CertificateInfo::parse_all(&pem).map_err(|error| error.in_file(path))?;
    Ok(pem)
}

/// Whether a file may exist. If that cannot be told, reading it reports why.
fn exists(path: &Path) -> bool {
    path.try_exists().unwrap_or(true)
}
