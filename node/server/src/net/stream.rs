//! The stream type of all SQL, peer and incoming gRPC and HTTP connections.
//!
//! A [`NetStream`] is created only by a listener or by the [`Dialer`](super::dialer::Dialer). The
//! protocols above it never see the socket, so they do not depend on how their bytes are carried.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// An established connection to a client or another node.
#[derive(Debug)]
pub(crate) struct NetStream(TcpStream);

impl NetStream {
    pub(super) fn new(socket: TcpStream) -> Self {
        Self(socket)
    }

    /// The underlying socket, for socket options and protocol detection.
    pub(super) fn socket(&self) -> &TcpStream {
        &self.0
    }

    /// Registers the connection with the calling task's runtime instead of the one that created it.
    pub(crate) fn move_to_current_runtime(self) -> io::Result<Self> {
        self.0.into_std().and_then(TcpStream::from_std).map(Self)
    }

    /// Writes as much of `bytes` as the kernel takes at once.
    pub(super) fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        // Bypasses tokio, which may not know yet that a new socket is writable.
        SockRef::from(&self.0).send(bytes)
    }

    pub(crate) fn into_split(self) -> (ReadHalf, WriteHalf) {
        let (read, write) = self.0.into_split();
        (ReadHalf(read), WriteHalf(write))
    }
}

impl AsyncRead for NetStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for NetStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// The receiving half of a [`NetStream`].
#[derive(Debug)]
pub(crate) struct ReadHalf(OwnedReadHalf);

impl AsyncRead for ReadHalf {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

/// The sending half of a [`NetStream`]. Any thread can write to it, even outside a runtime.
/// Dropping it shuts down the sending direction.
#[derive(Debug)]
pub(crate) struct WriteHalf(OwnedWriteHalf);

impl WriteHalf {
    /// Waits until a write is likely to make progress.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.0.writable().await
    }

    /// Writes without blocking; fails with `WouldBlock` if the send buffer is full.
    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }
}

/// Returns the two ends of a loopback connection.
#[cfg(test)]
pub(crate) async fn pair() -> (NetStream, NetStream) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (NetStream(near), NetStream(listener.accept().await.unwrap().0))
}
