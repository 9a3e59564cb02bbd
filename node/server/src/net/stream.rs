//! The stream type of all SQL, peer, gRPC and HTTP connections.
//!
//! A [`NetStream`] is created only by a listener or by the [`Dialer`](super::dialer::Dialer). The
//! protocols above it never see the socket, so they do not depend on whether it carries TLS.

use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use crdb_tls::rustls::pki_types::CertificateDer;
use crdb_tls::tokio_rustls::TlsStream;
use crdb_tls::{Client, HandshakeError, Protocol};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::cipher::{self, Decryptor, Encryptor};
use super::trust::TrustCheck;
use crate::security::{Credentials, UnnamedConnection};

/// An established connection to a client or another node.
#[derive(Debug)]
pub(crate) struct NetStream(Transport);

#[derive(Debug)]
enum Transport {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
}

#[derive(Debug)]
struct Encrypted {
    stream: TlsStream<TcpStream>,
    session: TlsSession,
    trust: Option<TrustCheck>,
    _unnamed: Option<UnnamedConnection>,
}

/// The facts that the handshake of an accepted connection has established.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsSession {
    /// The common name of the client's verified certificate, if it presented one.
    pub(crate) client_name: Option<String>,
    /// That certificate and its intermediate CAs.
    pub(crate) client_chain: Arc<[CertificateDer<'static>]>,
    /// The channel binding data of the certificate that this node presented.
    pub(crate) end_point: Option<Vec<u8>>,
}

impl NetStream {
    pub(crate) fn new(socket: TcpStream) -> Self {
        Self(Transport::Plain(socket))
    }

    /// Runs the client's side of a TLS handshake with `host`.
    pub(super) async fn connect_tls(
        socket: TcpStream,
        client: &Client,
        host: &str,
    ) -> Result<Self, HandshakeError> {
        let (stream, session) = (client.connect(host, socket).await?.into(), TlsSession::default());
        let encrypted = Encrypted { stream, session, trust: None, _unnamed: None };
        Ok(Self(Transport::Tls(Box::new(encrypted))))
    }

    /// Runs the server's side of a TLS handshake, and returns the protocol among `allowed` that the
    /// client chose.
    pub(super) async fn accept_tls(
        socket: TcpStream,
        credentials: &Arc<Credentials>,
        allowed: &[Protocol],
    ) -> Result<(Self, Protocol), HandshakeError> {
        let server = credentials.current();
        let accepted = Box::pin(server.accept(socket, allowed)).await;
        let accepted = accepted.inspect_err(|error| credentials.record_refusal(error))?;
        let unnamed = accepted.client.as_ref().filter(|it| it.clusters.is_empty() && !it.is_node());
        let _unnamed = unnamed.map(|it| match it.is_ordinary_user() {
            true => credentials.unnamed_users.open(&it.common_name),
            false => credentials.unnamed_root.open(&it.common_name),
        });
        let chain = accepted.stream.get_ref().1.peer_certificates();
        let session = TlsSession {
            client_chain: chain.unwrap_or_default().into(),
            client_name: accepted.client.map(|client| client.common_name),
            end_point: server.end_point().map(<[u8]>::to_vec),
        };
        // As in PostgreSQL, a SQL session outlives its certificate.
        let chain = chain.filter(|_| accepted.protocol != Protocol::Postgres);
        let trust = chain.map(|chain| TrustCheck::new(Arc::clone(credentials), chain.to_vec()));
        let encrypted =
            Box::new(Encrypted { stream: accepted.stream.into(), session, trust, _unnamed });
        Ok((Self(Transport::Tls(encrypted)), accepted.protocol))
    }

    /// The result of the TLS handshake; `None` in plain text.
    pub(crate) fn tls(&self) -> Option<&TlsSession> {
        match &self.0 {
            Transport::Plain(_) => None,
            Transport::Tls(encrypted) => Some(&encrypted.session),
        }
    }

    /// Registers the connection with the calling task's runtime instead of the one that created it.
    pub(crate) fn move_to_current_runtime(self) -> io::Result<Self> {
        match self.0 {
            Transport::Plain(socket) => {
                socket.into_std().and_then(TcpStream::from_std).map(Self::new)
            }
            Transport::Tls(mut encrypted) => {
                // The socket cannot be moved out of its TLS stream, so a duplicate replaces it.
                let socket = encrypted.stream.get_mut().0;
                *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
                Ok(Self(Transport::Tls(encrypted)))
            }
        }
    }

    /// Writes as much of `bytes` as the kernel takes at once.
    pub(super) fn write_now(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let encrypted = match &self.0 {
            // Bypasses tokio, which may not know yet that a new socket is writable.
            Transport::Plain(socket) => return SockRef::from(socket).send(bytes),
            Transport::Tls(_) => Pin::new(self),
        };
        match encrypted.poll_write(&mut Context::from_waker(std::task::Waker::noop()), bytes) {
            Poll::Ready(written) => written,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    /// Returns the socket, and abandons its TLS session. Neither side may have bytes in flight.
    pub(crate) fn into_socket(self) -> TcpStream {
        match self.0 {
            Transport::Plain(socket) => socket,
            Transport::Tls(encrypted) => match encrypted.stream {
                TlsStream::Client(stream) => stream.into_inner().0,
                TlsStream::Server(stream) => stream.into_inner().0,
            },
        }
    }

    /// Splits the stream. Everything written so far must have been flushed.
    pub(crate) fn into_split(self) -> (ReadHalf, WriteHalf) {
        let (socket, connection, trust) = match self.0 {
            Transport::Plain(socket) => (socket, None, None),
            Transport::Tls(encrypted) => match encrypted.stream {
                TlsStream::Client(stream) => {
                    let (socket, connection) = stream.into_inner();
                    (socket, Some(connection.into()), encrypted.trust)
                }
                TlsStream::Server(stream) => {
                    let (socket, connection) = stream.into_inner();
                    (socket, Some(connection.into()), encrypted.trust)
                }
            },
        };
        let (decryptor, encryptor) = connection.map(cipher::split).unzip();
        let (read, write) = socket.into_split();
        (ReadHalf { socket: read, decryptor, trust }, WriteHalf { socket: write, encryptor })
    }

    fn writer(self: Pin<&mut Self>) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match &mut self.get_mut().0 {
            Transport::Plain(socket) => Pin::new(socket),
            Transport::Tls(encrypted) => Pin::new(&mut encrypted.stream),
        }
    }
}

impl AsyncRead for NetStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let encrypted = match &mut self.0 {
            Transport::Plain(socket) => return Pin::new(socket).poll_read(cx, buffer),
            Transport::Tls(encrypted) => encrypted,
        };
        encrypted.trust.as_mut().map_or(Ok(()), TrustCheck::check)?;
        match Pin::new(&mut encrypted.stream).poll_read(cx, buffer) {
            // Many clients close without notice. All our protocols detect a truncated message.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Poll::Ready(Ok(()))
            }
            other => other,
        }
    }
}

impl AsyncWrite for NetStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(cx)
    }
}

/// The receiving half of a [`NetStream`].
#[derive(Debug)]
pub(crate) struct ReadHalf {
    socket: OwnedReadHalf,
    decryptor: Option<Decryptor>,
    trust: Option<TrustCheck>,
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { socket, decryptor, trust } = self.get_mut();
        trust.as_mut().map_or(Ok(()), TrustCheck::check)?;
        match decryptor {
            Some(decryptor) => decryptor.poll_read(socket, cx, buffer),
            None => Pin::new(socket).poll_read(cx, buffer),
        }
    }
}

/// The sending half of a [`NetStream`]. Any thread can write to it, even outside a runtime.
/// Dropping it shuts down the sending direction.
#[derive(Debug)]
pub(crate) struct WriteHalf {
    socket: OwnedWriteHalf,
    encryptor: Option<Encryptor>,
}

impl WriteHalf {
    /// Waits until a write is likely to make progress.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    /// Writes without blocking; fails with `WouldBlock` if the send buffer is full. The next call
    /// must then start with the same bytes, which may have been encrypted already.
    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &self.encryptor {
            Some(encryptor) => encryptor.write(slices, |bytes| self.socket.try_write(bytes)),
            None => self.socket.try_write_vectored(slices),
        }
    }
}

/// Returns the two ends of a loopback connection, which uses TLS if there are `credentials`.
#[cfg(test)]
pub(crate) async fn pair(credentials: Option<&Arc<Credentials>>) -> (NetStream, NetStream) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let far = listener.accept().await.unwrap().0;
    let Some(credentials) = credentials else { return (NetStream::new(near), NetStream::new(far)) };
    let server = credentials.current();
    let (near, far) = tokio::join!(
        NetStream::connect_tls(near, server.peer_client(), "127.0.0.1"),
        NetStream::accept_tls(far, credentials, &[Protocol::Peer]),
    );
    (near.unwrap(), far.unwrap().0)
}
