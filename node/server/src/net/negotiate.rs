//! The start of TLS on an accepted connection, and the refusal of plain text.
//!
//! Peers, gRPC clients and SQL clients with `sslnegotiation=direct` open with a handshake, and name
//! their protocol by ALPN. Other SQL clients first send an SSLRequest.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crdb_tls::Protocol;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use super::stream::NetStream;
use crate::security::Credentials;

/// The delay before peeking again at an incomplete preface or request.
pub(super) const PEEK_RECHECK: Duration = Duration::from_millis(10);
/// The first byte of a TLS client.
pub(super) const TLS_HANDSHAKE: u8 = 0x16;
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const GSS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 48];
/// The most input that is discarded so that a refusal is not lost to a connection reset.
const LINGER_BYTES: u64 = 64 << 10;

/// The server side of TLS for a node's listeners.
#[derive(Clone)]
pub(crate) struct TlsAcceptor {
    pub(crate) credentials: Arc<Credentials>,
    /// The runtime for handshakes. On the I/O runtime, a flood of them would delay heartbeats.
    pub(crate) runtime: Handle,
    pub(crate) tasks: TaskTracker,
}

impl TlsAcceptor {
    /// Runs a handshake, and logs its failure. The caller enforces the timeout.
    pub(super) async fn accept(
        &self,
        socket: TcpStream,
        peer: SocketAddr,
        allowed: &'static [Protocol],
    ) -> io::Result<(NetStream, Protocol)> {
        let credentials = Arc::clone(&self.credentials);
        let handshake = async move { NetStream::accept_tls(socket, &credentials, allowed).await };
        let outcome = AbortOnDropHandle::new(self.tasks.spawn_on(handshake, &self.runtime)).await?;
        Ok(outcome.inspect_err(|error| self.credentials.log_failed_handshake(peer, error))?)
    }

    /// Runs a handshake if an HTTP client starts one.
    pub(crate) async fn accept_http(
        &self,
        socket: TcpStream,
        peer: SocketAddr,
    ) -> io::Result<NetStream> {
        let mut first = [0];
        socket.peek(&mut first).await?;
        if first != [TLS_HANDSHAKE] {
            return Ok(NetStream::new(socket));
        }
        socket.set_nodelay(true)?;
        Ok(self.accept(socket, peer, &[Protocol::Http]).await?.0)
    }
}

/// Responds to a SQL client's requests for encryption, and returns whether a handshake follows.
/// Nothing is read beyond a request, so no plain text can slip into the encrypted session.
pub(super) async fn wants_tls(socket: &mut TcpStream) -> io::Result<bool> {
    if take_request(socket, GSS_REQUEST).await? {
        socket.write_all(b"N").await?;
    }
    let wanted = take_request(socket, SSL_REQUEST).await?;
    if wanted {
        socket.write_all(b"S").await?;
    }
    Ok(wanted)
}

/// Consumes `request` if the client sends it next.
async fn take_request(socket: &mut TcpStream, request: [u8; 8]) -> io::Result<bool> {
    let mut seen = [0; 8];
    loop {
        let count = socket.peek(&mut seen).await?;
        if count == 0 || !request.starts_with(seen.split_at(count).0) {
            return Ok(false);
        }
        if count == request.len() {
            return socket.read_exact(&mut seen).await.map(|_| true);
        }
        tokio::time::sleep(PEEK_RECHECK).await;
    }
}

/// Tells a gRPC client in plain text why it is refused, without starting a server for it.
pub(super) async fn refuse_http2(stream: &mut NetStream) -> io::Result<()> {
    const REASON: &str = "this node requires TLS; use --certs-dir instead of --insecure";
    const EMPTY_SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    const INADEQUATE_SECURITY: [u8; 4] = [0, 0, 0, 12];
    let length = u8::try_from(8 + REASON.len()).unwrap_or(u8::MAX);
    let (go_away, last_stream) = ([0, 0, length, 7, 0, 0, 0, 0, 0], [0; 4]);
    let frames: [&[u8]; 5] =
        [&EMPTY_SETTINGS, &go_away, &last_stream, &INADEQUATE_SECURITY, REASON.as_bytes()];
    stream.write_all(&frames.concat()).await?;
    tokio::io::copy(&mut stream.take(LINGER_BYTES), &mut tokio::io::sink()).await.map(drop)
}
