//! The certificates directory, whose file names are those of CockroachDB.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::binding::Binding;
use crate::certificate::CertificateInfo;
use crate::error::Error;
use crate::key_pair::KeyPair;

/// The environment variable that, set to `true`, accepts key files with any permissions.
pub const SKIP_PERMISSION_CHECK: &str = "CRDB_SKIP_KEY_PERMISSION_CHECK";

/// A directory with `ca.crt`, `node.crt`, `node.key`, `client.USER.crt` and `client.USER.key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertsDir(PathBuf);

/// The use of a certificate file, by its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileRole {
    /// `ca.crt`.
    Ca,
    /// `node.crt`.
    Node,
    /// `client.USER.crt`.
    Client(String),
}

/// A certificate file of a [`CertsDir`].
#[derive(Debug)]
pub struct ListedFile {
    /// Its use.
    pub role: FileRole,
    /// The certificate file.
    pub certificate: PathBuf,
    /// The key file; a CA has none here.
    pub key: Option<PathBuf>,
    /// Its certificates, or the reason why it or its key cannot be used.
    pub contents: Result<Vec<CertificateInfo>, Error>,
}

impl CertsDir {
    /// Names a directory, without reading it.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The path of the CA bundle.
    #[must_use]
    pub fn ca_path(&self) -> PathBuf {
        self.0.join("ca.crt")
    }

    /// The paths of the node's certificate and key.
    #[must_use]
    pub fn node_paths(&self) -> (PathBuf, PathBuf) {
        (self.0.join("node.crt"), self.0.join("node.key"))
    }

    /// The paths of a user's certificate and key.
    pub fn client_paths(&self, user: &str) -> Result<(PathBuf, PathBuf), Error> {
        if user.is_empty() || user.contains(['/', '\0']) {
            return Err(Error::Invalid(format!("the user {user:?} cannot be part of a file name")));
        }
        let path = |extension| self.0.join(format!("client.{user}.{extension}"));
        Ok((path("crt"), path("key")))
    }

    /// Reads the CA bundle, and checks that it parses.
    pub fn read_ca(&self) -> Result<String, Error> {
        let path = self.ca_path();
        let pem = read_pem_file(&path)?;
        CertificateInfo::parse_all(&pem).map_err(|error| error.in_file(&path))?;
        Binding::parse(&pem).map_err(|error| error.in_file(&path))?;
        Ok(pem)
    }

    /// Reads the node's certificate and key, and checks that they belong together.
    pub fn read_node(&self) -> Result<KeyPair, Error> {
        let (certificate, key) = self.node_paths();
        KeyPair::read(&certificate, &key)
    }

    /// Reads a user's certificate and key, and checks that they belong together.
    pub fn read_client(&self, user: &str) -> Result<KeyPair, Error> {
        let (certificate, key) = self.client_paths(user)?;
        KeyPair::read(&certificate, &key)
    }

    /// Lists the certificate files: the CA's, the node's, then the users' by name.
    pub fn list(&self) -> Result<Vec<ListedFile>, Error> {
        let unreadable = |error| Error::Read { path: self.0.clone(), error };
        let mut listed = Vec::new();
        for entry in fs::read_dir(&self.0).map_err(unreadable)? {
            let certificate = entry.map_err(unreadable)?.path();
            let name = certificate.file_name().and_then(|name| name.to_str());
            let Some(role) = name.and_then(role_of) else { continue };
            let key = (role != FileRole::Ca).then(|| certificate.with_extension("key"));
            let pem = match &key {
                Some(key) => KeyPair::read(&certificate, key).map(|pair| pair.certificate_pem),
                None => self.read_ca(),
            };
            let contents = pem.and_then(|pem| CertificateInfo::parse_all(&pem));
            listed.push(ListedFile { role, certificate, key, contents });
        }
        listed.sort_by(|a, b| a.role.cmp(&b.role));
        Ok(listed)
    }
}

impl KeyPair {
    /// Reads a certificate and its key, and checks that they belong together.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, Error> {
        let certificate_pem = read_pem_file(certificate)?;
        CertificateInfo::parse_all(&certificate_pem).map_err(|error| error.in_file(certificate))?;
        let pair = Self { certificate_pem, key_pem: read_key_file(key)? };
        pair.check().map_err(|error| error.in_file(key))?;
        Ok(pair)
    }
}

fn role_of(file_name: &str) -> Option<FileRole> {
    match file_name.strip_suffix(".crt")? {
        "ca" => Some(FileRole::Ca),
        "node" => Some(FileRole::Node),
        stem => stem.strip_prefix("client.").map(|user| FileRole::Client(user.to_owned())),
    }
}

/// Reads a PEM file in any encoding that editors save.
pub fn read_pem_file(path: &Path) -> Result<String, Error> {
    File::open(path).and_then(crdb_text::read_to_string).map_err(|error| unreadable(path, error))
}

/// Reads a key file that only its owner can access. Its group may read it if root owns it, as in a
/// Kubernetes Secret volume with `fsGroup`.
pub fn read_key_file(path: &Path) -> Result<String, Error> {
    let file = File::open(path).map_err(|error| unreadable(path, error))?;
    let metadata = file.metadata().map_err(|error| unreadable(path, error))?;
    let mode = metadata.mode() & 0o777;
    let forbidden = if metadata.uid() == 0 { 0o037 } else { 0o077 };
    let skip = std::env::var_os(SKIP_PERMISSION_CHECK).is_some_and(|value| value == "true");
    if mode & forbidden != 0 && !skip {
        return Err(Error::KeyPermissions { path: path.to_owned(), mode });
    }
    crdb_text::read_to_string(file).map_err(|error| unreadable(path, error))
}

fn unreadable(path: &Path, mut error: io::Error) -> Error {
    if error.kind() == io::ErrorKind::InvalidData {
        error = io::Error::new(error.kind(), format!("{error}; it must be PEM, not DER"));
    }
    Error::Read { path: path.to_owned(), error }
}
