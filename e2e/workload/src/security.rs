//! Certificates for test nodes, and clients that speak TLS.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use crdb_tls::{
    Authority, CertsDir, ClientStream, KeyPair, Protocol, Subject, Validity, Verification,
};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config, NoTls};
use tonic::transport::{Channel, Endpoint};

/// The address of all test nodes.
pub const HOST: &str = "127.0.0.1";

const DAY: Duration = Duration::from_secs(24 * 3600);
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// A validity period from yesterday to next month.
#[must_use]
pub fn current() -> Validity {
    Validity { not_before: now() - DAY, not_after: now() + 30 * DAY }
}

/// A validity period that ended yesterday.
#[must_use]
pub fn expired() -> Validity {
    Validity { not_before: now() - 2 * DAY, not_after: now() - DAY }
}

#[expect(clippy::disallowed_methods, reason = "real nodes check certificates by the real clock")]
fn now() -> SystemTime {
    SystemTime::now()
}

/// The subject of a node on this host.
#[must_use]
pub fn node_subject() -> Subject {
    Subject::Node { hosts: vec![HOST.to_owned(), "localhost".to_owned()] }
}

/// A CA for tests. All have the same name, so only their signatures tell them apart.
#[derive(Debug)]
pub struct TestCa(pub Authority);

impl TestCa {
    /// Creates a CA that is valid now.
    pub fn new() -> Result<Self> {
        Ok(Self(Authority::generate("test CA", current())?))
    }

    /// The CA's certificate.
    #[must_use]
    pub fn pem(&self) -> &str {
        self.0.certificate_pem()
    }

    /// Issues a valid certificate for a node on this host.
    pub fn node(&self) -> Result<KeyPair> {
        Ok(self.0.issue(&node_subject(), current())?)
    }

    /// Issues a certificate for a user.
    pub fn client(&self, user: &str, validity: Validity) -> Result<KeyPair> {
        Ok(self.0.issue(&Subject::Client { user: user.to_owned() }, validity)?)
    }

    /// Writes the CA's certificate and new certificates for a node and for root into `dir`.
    pub fn write_dir(&self, dir: &Path) -> Result<()> {
        write_file(&dir.join("ca.crt"), self.pem())?;
        write_pair(dir, "node", &self.node()?)?;
        write_pair(dir, "client.root", &self.client("root", current())?)
    }
}

/// Writes `STEM.crt` and `STEM.key`.
pub fn write_pair(dir: &Path, stem: &str, pair: &KeyPair) -> Result<()> {
    write_file(&dir.join(format!("{stem}.key")), &pair.key_pem)?;
    write_file(&dir.join(format!("{stem}.crt")), &pair.certificate_pem)
}

/// Replaces a file atomically by one that only its owner can read.
pub fn write_file(path: &Path, contents: impl AsRef<[u8]>) -> Result<()> {
    let dir = path.parent().context("the file has no directory")?;
    fs::create_dir_all(dir)?;
    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    file.write_all(contents.as_ref())?;
    file.persist(path)?;
    Ok(())
}

/// A client that verifies the nodes on this host, and what it logs in with.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The trusted CAs.
    pub ca: String,
    /// The SQL user.
    pub user: String,
    /// The client's certificate.
    pub identity: Option<KeyPair>,
    /// The user's password.
    pub password: Option<String>,
}

impl Credentials {
    /// Reads the credentials of root from a certificates directory.
    pub fn root(dir: &Path) -> Result<Self> {
        let dir = CertsDir::new(dir);
        let identity = Some(dir.read_client("root")?);
        Ok(Self { ca: dir.read_ca()?, user: "root".to_owned(), identity, password: None })
    }

    /// Returns credentials with the same CAs and a password instead of a certificate.
    #[must_use]
    pub fn with_password(&self, user: &str, password: &str) -> Self {
        Self { password: Some(password.to_owned()), ..self.with_identity(user, None) }
    }

    /// Returns credentials with the same CAs and another certificate, or none.
    #[must_use]
    pub fn with_identity(&self, user: &str, identity: Option<KeyPair>) -> Self {
        Self { ca: self.ca.clone(), user: user.to_owned(), identity, password: None }
    }

    /// Opens a TLS connection to a local port.
    pub async fn stream(&self, port: u16, protocol: Protocol) -> Result<ClientStream<TcpStream>> {
        let mut socket = TcpStream::connect((HOST, port)).await?;
        socket.set_nodelay(true)?;
        if protocol == Protocol::Postgres {
            socket.write_all(&SSL_REQUEST).await?;
            ensure!(socket.read_u8().await? == b'S', "the node does not offer TLS");
        }
        let client =
            crdb_tls::Client::new(Verification::Full(&self.ca), self.identity.as_ref(), protocol)?;
        Ok(client.connect(HOST, socket).await?)
    }

    /// Opens a SQL connection to a local port. A password login does not use channel binding.
    pub async fn connect(&self, port: u16) -> Result<Client> {
        let mut config = Config::new();
        config.user(&self.user).dbname("defaultdb").application_name("process-test");
        if let Some(password) = &self.password {
            config.password(password);
        }
        // The stream has TLS already, so the driver must not ask for it.
        config.ssl_mode(SslMode::Disable);
        let login = async {
            let stream = self.stream(port, Protocol::Postgres).await?;
            anyhow::Ok(config.connect_raw(Box::new(stream), NoTls).await?)
        };
        let timeout = crdb_testkit::Timeout::Short.duration();
        let login = tokio::time::timeout(timeout, Box::pin(login)).await;
        let (client, connection) = login.with_context(|| format!("no login in {timeout:?}"))??;
        #[expect(clippy::disallowed_methods, reason = "ends with the client, which the test owns")]
        tokio::spawn(connection);
        Ok(client)
    }

    /// Opens a gRPC channel to a local port.
    pub async fn channel(&self, port: u16) -> Result<Channel> {
        let credentials = self.clone();
        let connector = tower::service_fn(move |_| {
            let credentials = credentials.clone();
            async move {
                let stream = credentials.stream(port, Protocol::Grpc).await;
                stream.map(TokioIo::new).map_err(io::Error::other)
            }
        });
        let endpoint = Endpoint::from_shared(format!("http://{HOST}:{port}"))?;
        Ok(endpoint.connect_with_connector(connector).await?)
    }
}

/// A company's root CA, which issues intermediate CAs.
pub struct RootCa {
    /// Its certificate.
    pub pem: String,
    issuer: rcgen::Issuer<'static, rcgen::KeyPair>,
}

fn ca_params(name: &str) -> rcgen::CertificateParams {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params
}

impl RootCa {
    /// Creates a root CA with a new key.
    pub fn generate() -> Result<Self> {
        let (params, key) = (ca_params("company"), rcgen::KeyPair::generate()?);
        let pem = params.self_signed(&key)?.pem();
        Ok(Self { pem, issuer: rcgen::Issuer::new(params, key) })
    }

    /// Issues an intermediate CA.
    pub fn intermediate(&self, name: &str) -> Result<Authority> {
        let key = rcgen::KeyPair::generate()?;
        let certificate = ca_params(name).signed_by(&key, &self.issuer)?;
        Ok(Authority::from_pem(&certificate.pem(), &key.serialize_pem())?)
    }
}

/// Issues a certificate that is followed by its intermediate CA, as cert-manager does.
pub fn issue_chain(ca: &Authority, cluster: Option<&str>, subject: &Subject) -> Result<KeyPair> {
    let mut pair = ca.issue_for(cluster, subject, current())?;
    pair.certificate_pem.push_str(ca.certificate_pem());
    Ok(pair)
}
