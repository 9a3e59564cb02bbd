//! Opens all outgoing connections to nodes: gRPC channels, and the streams of the peer transport.
//!
//! This is the only module that chooses the URL scheme and socket options of such a connection.
//! Retries, and the choice among the addresses of a node, are left to the caller.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use super::stream::NetStream;
use crate::limits::Limits;

/// The error for a connection that could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The address is not of the form `host:port`.
    #[error(transparent)]
    InvalidAddress(tonic::transport::Error),
    /// The connect timeout expired.
    #[error("connection timed out")]
    TimedOut,
    /// The TCP connection of a stream failed.
    #[error("{0}")]
    Stream(#[from] io::Error),
    /// The TCP connection or HTTP/2 handshake of a channel failed.
    #[error("{}", root_cause(.0))]
    Channel(#[source] tonic::transport::Error),
}

/// The options with which connections to nodes are opened.
#[derive(Debug, Clone, Copy)]
pub struct Dialer {
    connect_timeout: Duration,
    /// The timeout for each call on a channel.
    call_timeout: Option<Duration>,
    /// The interval and the timeout of HTTP/2 pings.
    keepalive: Option<Duration>,
    /// The HTTP/2 flow control window, for each stream and for the connection.
    window_bytes: Option<u32>,
}

impl Dialer {
    /// The dialer for a node's connections to its peers. Callers time out their own calls, because
    /// a snapshot may stream for any length of time.
    pub(crate) fn for_peers(limits: &Limits) -> Self {
        Self {
            connect_timeout: limits.connect_timeout,
            call_timeout: None,
            keepalive: Some(limits.grpc_keepalive),
            window_bytes: Some(limits.window_bytes),
        }
    }

    /// The dialer for a command-line client of the admin API.
    #[must_use]
    pub fn for_client(connect_timeout: Duration, call_timeout: Duration) -> Self {
        let call_timeout = Some(call_timeout);
        Self { connect_timeout, call_timeout, keepalive: None, window_bytes: None }
    }

    /// Opens a byte stream to `target`.
    pub(crate) async fn stream(self, target: SocketAddr) -> Result<NetStream, DialError> {
        let connected = timeout(self.connect_timeout, TcpStream::connect(target)).await;
        let socket = connected.map_err(|_| DialError::TimedOut)??;
        socket.set_nodelay(true)?;
        Ok(NetStream::new(socket))
    }

    /// Opens a gRPC channel to `address`, given as `host:port`.
    pub async fn channel(self, address: &str) -> Result<Channel, DialError> {
        let mut endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(DialError::InvalidAddress)?
            // Also applies when the channel reconnects by itself.
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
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
        let connected = timeout(self.connect_timeout, endpoint.connect()).await;
        connected.map_err(|_| DialError::TimedOut)?.map_err(DialError::Channel)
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
        Dialer::for_peers(&Limits { connect_timeout, ..Limits::default() })
    }

    #[tokio::test]
    async fn a_stream_does_not_delay_small_writes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = dialer().stream(listener.local_addr().unwrap()).await.unwrap();
        assert!(stream.socket().nodelay().unwrap());
    }

    #[tokio::test]
    async fn errors_name_their_cause() {
        // A bound socket that does not listen refuses connections, and keeps the port reserved.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let target = socket.local_addr().unwrap();
        let stream = dialer().stream(target).await.unwrap_err();
        let channel = dialer().channel(&target.to_string()).await.unwrap_err();
        for error in [stream, channel] {
            assert!(error.to_string().starts_with("Connection refused"), "{error}");
        }
        let invalid = dialer().channel("not an address").await.unwrap_err();
        assert!(matches!(invalid, DialError::InvalidAddress(_)), "{invalid}");
    }
}
