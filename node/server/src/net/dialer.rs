//! Opens all outgoing connections to nodes: gRPC channels, and the streams of the peer transport.
//!
//! This is the only module that chooses TLS and the socket options for such a connection.
//! Retries, and the choice among the addresses of a node, are left to the caller.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crdb_tls::{Client, Protocol};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tracing::warn;

use super::stream::NetStream;
use crate::limits::Limits;
use crate::security::Credentials;

/// The error for a connection that could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The address is not of the form `host:port`.
    #[error(transparent)]
    InvalidAddress(tonic::transport::Error),
    /// The connect timeout expired.
    #[error("connection timed out")]
    TimedOut,
    /// The TCP connection or TLS handshake of a stream failed.
    #[error("{0}")]
    Stream(#[from] io::Error),
    /// The TCP connection or a handshake of a channel failed.
    #[error("{}", root_cause(.0))]
    Channel(#[source] tonic::transport::Error),
}

/// The options with which connections to nodes are opened.
#[derive(Debug, Clone)]
pub struct Dialer {
    encryption: Encryption,
    connect_timeout: Duration,
    /// The timeout for each call on a channel.
    call_timeout: Option<Duration>,
    /// The interval and the timeout of HTTP/2 pings.
    keepalive: Option<Duration>,
    /// The HTTP/2 flow control window, for each stream and for the connection.
    window_bytes: Option<u32>,
    tunnel: Option<Tunnel>,
    redirects: Redirects,
}

/// The addresses that a node dials in place of its peers', such as those of proxies.
#[derive(Debug, Clone, Default)]
pub struct Redirects(Arc<parking_lot::Mutex<std::collections::BTreeMap<String, String>>>);

impl Redirects {
    /// Makes new connections to `target` go to `proxy`. Both have the form `ip:port`.
    pub fn insert(&self, target: String, proxy: String) {
        self.0.lock().insert(target, proxy);
    }
}

/// A source of sockets that lead to one node through a relay.
#[derive(Clone)]
pub(crate) struct Tunnel(
    pub(crate) Arc<dyn Fn() -> BoxFuture<'static, io::Result<TcpStream>> + Send + Sync>,
);

impl std::fmt::Debug for Tunnel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tunnel")
    }
}

#[derive(Debug, Clone)]
enum Encryption {
    None,
    /// With the certificate that the node has at the time of each connection.
    Node(Arc<Credentials>),
    /// With a client's fixed configuration.
    Client(Client),
}

impl Dialer {
    /// The dialer for a node's connections to its peers. Callers time out their own calls, because
    /// a snapshot may stream for any length of time.
    pub(crate) fn for_peers(limits: &Limits, credentials: Option<Arc<Credentials>>) -> Self {
        Self {
            encryption: credentials.map_or(Encryption::None, Encryption::Node),
            connect_timeout: limits.connect_timeout,
            call_timeout: None,
            keepalive: Some(limits.grpc_keepalive),
            window_bytes: Some(limits.window_bytes),
            tunnel: None,
            redirects: Redirects::default(),
        }
    }

    /// The dialer for a command-line client of the admin API, in plain text.
    #[must_use]
    pub fn for_client(connect_timeout: Duration, call_timeout: Duration) -> Self {
        let (encryption, call_timeout) = (Encryption::None, Some(call_timeout));
        Self {
            encryption,
            connect_timeout,
            call_timeout,
            keepalive: None,
            window_bytes: None,
            tunnel: None,
            redirects: Redirects::default(),
        }
    }

    /// Makes the dialer use TLS. `client` must be for [`Protocol::Grpc`].
    #[must_use]
    pub fn with_tls(self, client: Client) -> Self {
        Self { encryption: Encryption::Client(client), ..self }
    }

    /// Makes the dialer follow `redirects`.
    pub(crate) fn redirected(self, redirects: Redirects) -> Self {
        Self { redirects, ..self }
    }

    /// Makes the dialer connect through `tunnel`, whose two hops need more time.
    pub(crate) fn through(self, tunnel: Tunnel) -> Self {
        Self { tunnel: Some(tunnel), connect_timeout: self.connect_timeout * 2, ..self }
    }

    /// A number that rises whenever new connections would present another certificate.
    pub(crate) fn certificate_generation(&self) -> u64 {
        match &self.encryption {
            Encryption::Node(credentials) => credentials.generation(),
            Encryption::None | Encryption::Client(_) => 0,
        }
    }

    /// Opens a byte stream to `target`, one of the IP addresses of `address`.
    pub(crate) async fn stream(&self, address: &str, target: &str) -> Result<NetStream, DialError> {
        let connect = self.connect(address, target, Protocol::Peer);
        Ok(timeout(self.timeout(), connect).await.map_err(|_| DialError::TimedOut)??)
    }

    /// Opens a gRPC channel to `address`, given as `host:port`.
    pub async fn channel(&self, address: &str) -> Result<Channel, DialError> {
        self.channel_to(address, address).await
    }

    /// Opens a gRPC channel to `target`, whose certificate must be valid for the host of `address`.
    pub(crate) async fn channel_to(
        &self,
        address: &str,
        target: &str,
    ) -> Result<Channel, DialError> {
        // The scheme only keeps tonic from adding TLS of its own.
        let mut endpoint = Endpoint::from_shared(format!("http://{target}"))
            .map_err(DialError::InvalidAddress)?
            // Also applies when the channel reconnects by itself.
            .connect_timeout(self.timeout())
            .initial_stream_window_size(self.window_bytes)
            .initial_connection_window_size(self.window_bytes);
        if let Some(call_timeout) = self.call_timeout {
            endpoint = endpoint.timeout(call_timeout);
        }
        if let Some(keepalive) = self.keepalive {
            endpoint = endpoint
                .http2_keep_alive_interval(keepalive)
                .keep_alive_timeout(keepalive)
                .keep_alive_while_idle(true);
        }
        let route = Arc::new((self.clone(), address.to_owned(), target.to_owned()));
        let connector = tower::service_fn(move |_| {
            let route = Arc::clone(&route);
            async move {
                let (dialer, address, target) = &*route;
                dialer.connect(address, target, Protocol::Grpc).await.map(TokioIo::new)
            }
        });
        let connected = timeout(self.timeout(), endpoint.connect_with_connector(connector)).await;
        connected.map_err(|_| DialError::TimedOut)?.map_err(DialError::Channel)
    }

    /// The timeout for opening a connection. A node's limit is for one round trip; TLS needs two,
    /// and a fallback to plain text three.
    pub(crate) fn timeout(&self) -> Duration {
        match self.encryption {
            Encryption::Node(_) => self.connect_timeout * 3,
            Encryption::None | Encryption::Client(_) => self.connect_timeout,
        }
    }

    async fn connect(
        &self,
        address: &str,
        target: &str,
        protocol: Protocol,
    ) -> io::Result<NetStream> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let socket = self.open_socket(target).await?;
        let credentials = match &self.encryption {
            Encryption::None => return Ok(NetStream::new(socket)),
            Encryption::Client(client) => {
                return Ok(NetStream::connect_tls(socket, client, host).await?);
            }
            Encryption::Node(credentials) => credentials,
        };
        let (own, peer) = (credentials.current(), socket.peer_addr()?);
        let client = if protocol == Protocol::Peer { own.peer_client() } else { own.grpc_client() };
        match NetStream::connect_tls(socket, client, host).await {
            Ok(stream) => Ok(stream),
            Err(error) if error.is_not_tls() && credentials.config.accept_insecure_peers => {
                self.open_socket(target).await.map(NetStream::new)
            }
            Err(error) => {
                if credentials.may_warn() {
                    warn!(%peer, address, %error, "cannot connect to a node");
                }
                Err(error.into())
            }
        }
    }

    /// Opens a socket to `target`, without TLS.
    pub(crate) async fn open_socket(&self, target: &str) -> io::Result<TcpStream> {
        if let Some(Tunnel(open)) = &self.tunnel {
            return open().await;
        }
        let proxy = self.redirects.0.lock().get(target).cloned();
        let target = proxy.as_deref().unwrap_or(target);
        let connected = timeout(self.connect_timeout, TcpStream::connect(target)).await;
        let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, DialError::TimedOut);
        let socket = connected.map_err(timed_out)??;
        socket.set_nodelay(true)?;
        Ok(socket)
    }
}

/// Returns the innermost error. Tonic's outer ones say only "transport error".
fn root_cause(error: &dyn Error) -> &dyn Error {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost
}

#[cfg(test)]
mod tests {
    use crdb_testkit::Timeout;
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    fn dialer() -> Dialer {
        let connect_timeout = Timeout::Short.duration();
        Dialer::for_peers(&Limits { connect_timeout, ..Limits::default() }, None)
    }

    #[tokio::test]
    async fn a_stream_does_not_delay_small_writes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = listener.local_addr().unwrap().to_string();
        assert!(dialer().open_socket(&target).await.unwrap().nodelay().unwrap());
    }

    #[tokio::test]
    async fn errors_name_their_cause() {
        // A bound socket that does not listen refuses connections, and keeps the port reserved.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let target = socket.local_addr().unwrap();
        let stream = dialer().stream("localhost:1", &target.to_string()).await.unwrap_err();
        let channel = dialer().channel(&target.to_string()).await.unwrap_err();
        for error in [stream, channel] {
            assert!(error.to_string().starts_with("Connection refused"), "{error}");
        }
        let invalid = dialer().channel("not an address").await.unwrap_err();
        assert!(matches!(invalid, DialError::InvalidAddress(_)), "{invalid}");
    }
}
