//! Connections of the gRPC and HTTP servers, which hold a [`Slot`] and fail when it is evicted.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::transport::server::Connected;
use tower::Service;

use super::caller::{Caller, Principal};
use super::slots::{Activity, Slot};
use super::stream::NetStream;

/// A socket whose I/O fails after eviction instead of waiting, so that its server drops it.
#[derive(Debug)]
pub(crate) struct Evictable {
    // Closed before the slot is released.
    stream: NetStream,
    evicted: Pin<Box<WaitForCancellationFutureOwned>>,
    slot: Slot,
    caller: Caller,
}

impl Evictable {
    pub(crate) fn new(stream: NetStream, slot: Slot, address: SocketAddr) -> Self {
        let chain = stream.tls().map(|session| session.client_chain.clone()).unwrap_or_default();
        let caller = Caller { principal: Principal::of(&stream), address, chain };
        Self { stream, evicted: Box::pin(slot.evicted()), slot, caller }
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.caller
    }

    fn poll_io<T>(
        &mut self,
        cx: &mut Context<'_>,
        io: impl FnOnce(Pin<&mut NetStream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match io(Pin::new(&mut self.stream), cx) {
            Poll::Pending => self
                .evicted
                .as_mut()
                .poll(cx)
                .map(|()| Err(io::ErrorKind::ConnectionAborted.into())),
            ready => ready,
        }
    }
}

impl AsyncRead for Evictable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_io(cx, |stream, cx| stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Evictable {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_io(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_io(cx, |stream, cx| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // With TLS, a client that does not read blocks the flush instead of the write.
        self.poll_io(cx, |stream, cx| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_io(cx, |stream, cx| stream.poll_shutdown(cx))
    }
}

/// The connection of a gRPC call, which tonic puts into the extensions of each request.
#[derive(Clone, Debug)]
pub(crate) struct CallOrigin {
    pub(crate) activity: Activity,
    pub(crate) caller: Caller,
}

impl Connected for Evictable {
    type ConnectInfo = CallOrigin;

    fn connect_info(&self) -> CallOrigin {
        CallOrigin { activity: self.slot.activity().clone(), caller: self.caller.clone() }
    }
}

/// Middleware that marks a gRPC connection as busy while the handler of a call runs. A call that
/// streams beyond its handler takes a guard of its own.
#[derive(Clone, Debug)]
pub(crate) struct MarkBusy<S>(pub(crate) S);

impl<S, B> Service<http::Request<B>> for MarkBusy<S>
where
    S: Service<http::Request<B>, Future: Send + 'static>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let busy = request.extensions().get::<CallOrigin>().map(|it| it.activity.busy());
        let response = self.0.call(request);
        Box::pin(async move {
            let _busy = busy;
            response.await
        })
    }
}

#[cfg(test)]
mod tests {
    use crdb_testkit::Timeout;
    use futures::FutureExt as _;
    use tokio::io::AsyncWriteExt as _;

    use super::*;
    use crate::limits::Limits;
    use crate::net::slots::Slots;
    use crate::net::stream::pair;
    use crate::security::fixture::TestCredentials;

    #[tokio::test]
    async fn a_tls_client_that_does_not_read_is_evicted_during_a_flush() {
        let (limits, address) = (Limits::default(), ([127, 0, 0, 1], 1).into());
        let (secure, slots) = (TestCredentials::new(limits), Slots::new(1, &limits));
        let (_client, server) = pair(Some(&secure.credentials)).await;
        let mut server = Evictable::new(server, slots.acquire().await, address);
        while server.write(&[0; 1 << 16]).now_or_never().is_some() {}
        let respond = async move {
            loop {
                server.flush().await?;
                server.write_all(&[0; 1 << 10]).await?;
            }
        };
        let both = async { tokio::join!(respond, slots.acquire()).0 };
        let ended: io::Result<()> =
            tokio::time::timeout(Timeout::Short.duration(), both).await.unwrap();
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
    }
}
