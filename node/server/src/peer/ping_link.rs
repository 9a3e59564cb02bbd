//! The stream of pings to one peer, which always takes the direct link.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_liveness::{HealthMonitor, PING_INTERVAL};
use crdb_proto::peer::{Ping, Pong, StreamKind};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::debug;

use super::dial::{PeerDialer, open_stream};
use super::framing::{FrameWriter, WriteMode};
use super::{AddressBook, Identity};
use crate::clock::elapsed;
use crate::net::stream::NetStream;

/// The bytes of pings that may be queued for a connection. Further ones are dropped.
const QUEUED_BYTES_MAX: usize = 64 << 10;

/// The sender of pings to one peer.
pub(crate) struct PingLink {
    pub(super) peer: NodeId,
    pub(super) own: Identity,
    pub(super) book: Arc<dyn AddressBook>,
    pub(super) dialer: PeerDialer,
}

impl PingLink {
    /// Sends each new value of `pings`, until their sender is dropped.
    pub(crate) async fn run(
        self,
        mut pings: watch::Receiver<Ping>,
        monitor: Arc<Mutex<HealthMonitor>>,
    ) {
        let Self { peer, own, book, dialer } = &self;
        while pings.changed().await.is_ok() {
            let Ok(mut stream) = open_stream(*peer, StreamKind::Ping, own, &**book, dialer).await
            else {
                continue;
            };
            // An older ping would count the handshake as its round trip.
            pings.mark_unchanged();
            let error = loop {
                let ended = self.pump(stream, &mut pings, &monitor).await;
                monitor.lock().on_disconnect(*peer);
                match ended {
                    Ok(replacement) => stream = replacement,
                    Err(error) => break error,
                }
            };
            debug!(%peer, %error, "ping stream closed");
        }
    }

    /// Pings until the stream fails, or returns its replacement after a change of certificates.
    /// Pings go on during that handshake, or a slow one would look like a broken link.
    async fn pump(
        &self,
        stream: NetStream,
        pings: &mut watch::Receiver<Ping>,
        monitor: &Mutex<HealthMonitor>,
    ) -> io::Result<NetStream> {
        let writer = FrameWriter::new(QUEUED_BYTES_MAX);
        let mut reader = writer.connect(stream, self.dialer.limits());
        let (mut drain, mut outdated) = (std::pin::pin!(writer.drain()), Box::pin(self.outdated()));
        let generation = self.dialer.certificate_generation();
        // The send time of the newest answered ping.
        let mut answered = elapsed();
        let Self { peer, own, book, dialer } = self;
        let mut replacement = Box::pin(open_stream(*peer, StreamKind::Ping, own, &**book, dialer));
        loop {
            tokio::select! {
                opened = &mut replacement, if generation != dialer.certificate_generation() => {
                    return opened.map_err(io::Error::other);
                }
                pong = reader.next() => {
                    let pong: Pong = pong?;
                    answered = Duration::from_millis(pong.sent_millis);
                    monitor.lock().on_pong(elapsed(), self.peer, pong);
                }
                changed = pings.changed() => {
                    changed.map_err(io::Error::other)?;
                    if writer.has_room() {
                        writer.send(&*pings.borrow(), WriteMode::Inline);
                    }
                }
                error = &mut drain => return Err(error),
                reason = &mut outdated => {
                    // If the link is too slow for a handshake, only this stream can still show it.
                    let fast = PING_INTERVAL + self.dialer.limits().connect_timeout / 2;
                    if elapsed().saturating_sub(answered) < fast {
                        return Err(io::Error::other(reason));
                    }
                    outdated.set(self.outdated());
                }
            }
        }
    }

    /// Returns once new connections to the peer fail. A firewall may spare an open one, which then
    /// says nothing about the link.
    async fn outdated(&self) -> String {
        let Self { peer, own, book, dialer } = self;
        let mut failures = dialer.failures();
        loop {
            let failed = failures.recv().await.ok();
            if failed.is_some() && failed == book.peer_address(*peer).map(|it| it.address) {
                if let Err(reason) =
                    open_stream(*peer, StreamKind::Ping, own, &**book, dialer).await
                {
                    return reason;
                }
                // One of several addresses may have failed again.
                failures = dialer.failures();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Limits;
    use crate::net::stream::pair;
    use crate::peer::tests::{FixedAddress, identity};

    #[tokio::test]
    async fn a_stream_with_late_pongs_stays_open_although_new_connections_fail() {
        // Nothing accepts connections here, so each handshake times out.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let link = PingLink {
            peer: NodeId(2),
            own: identity(1),
            book: Arc::new(FixedAddress(address.clone())),
            dialer: PeerDialer::new(&Limits::default(), None),
        };
        let monitor = Mutex::new(HealthMonitor::new(NodeId(1), crdb_liveness::Limits::default()));
        let ((near, _far), (_sender, mut pings)) =
            (pair(None).await, watch::channel(Ping::default()));
        let failure = async { link.dialer.record_failure(&address, String::new()) };
        let (ended, _) = tokio::join!(link.pump(near, &mut pings, &monitor), failure);
        assert_eq!(
            ended.map(drop).unwrap_err().to_string(),
            "nothing received from the peer for 4s"
        );
    }
}
