//! Opens the connection to a node, with TLS if its pod has certificates. There is no fallback to
//! plain text.

use std::io;

use crdb_operator_core::observed::{Credentials, Unnamed};
use crdb_tls::{KeyPair, Protocol, Verification};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};

/// The way in which a node is called.
#[derive(Clone, Debug)]
pub(super) enum Transport {
    Plaintext,
    /// TLS as root. The node's certificate must have the DNS name `host`.
    Tls {
        client: crdb_tls::Client,
        host: String,
    },
    /// The node needs TLS, and the operator cannot provide it for this reason.
    Unusable(String),
}

impl Transport {
    pub(super) fn tls(root: Option<&Credentials>, host: String) -> Transport {
        let Some(Credentials { bundle, binding, pair: Some(pair), .. }) = root else {
            return Transport::Unusable("the operator has no certificate of root".to_owned());
        };
        // Only the step `All` admits a node without a name.
        let unnamed = match binding.unnamed {
            Unnamed::All => crdb_tls::Unnamed::All,
            Unnamed::Users | Unnamed::Refused => crdb_tls::Unnamed::Refused,
        };
        let names = crdb_tls::Binding { clusters: binding.clusters.clone(), unnamed }.to_string();
        let bundle = bundle.iter().fold(names, |text, ca| text + ca.pem.as_str());
        let (certificate_pem, key_pem) = (pair.certificate.pem.clone(), pair.key.0.clone());
        let identity = KeyPair { certificate_pem, key_pem };
        match crdb_tls::Client::new(Verification::Full(&bundle), Some(&identity), Protocol::Grpc) {
            Ok(client) => Transport::Tls { client, host },
            Err(error) => Transport::Unusable(format!("the certificate of root: {error}")),
        }
    }

    /// Connects to `endpoint`, whose host and port are `address`.
    pub(super) async fn connect(&self, endpoint: Endpoint, address: &str) -> io::Result<Channel> {
        let (client, host) = match self {
            Transport::Plaintext => return endpoint.connect().await.map_err(io::Error::other),
            Transport::Unusable(why) => return Err(io::Error::other(why.clone())),
            Transport::Tls { client, host } => (client.clone(), host.clone()),
        };
        let address = address.to_owned();
        let connector = tower::service_fn(move |_| {
            let (client, host, address) = (client.clone(), host.clone(), address.clone());
            async move {
                let socket = TcpStream::connect(address).await?;
                socket.set_nodelay(true)?;
                Ok::<_, io::Error>(TokioIo::new(client.connect(&host, socket).await?))
            }
        });
        endpoint.connect_with_connector(connector).await.map_err(io::Error::other)
    }
}
