//! Tunnels: connections between two nodes whose bytes a third one, the relay, copies.
//!
//! ```text
//! node ── StreamOffer{tunnel_to} ─▶ relay ── TCP ─▶ peer
//! node ══════ TLS and any protocol, end to end ═══▶ peer
//! ```
//!
//! The protocols in a tunnel are unchanged, so they still tell a batch that was not sent from one
//! that was lost. A relay serves only members, and dials only the advertised address of a member.

use std::io;
use std::sync::Arc;

use crdb_keys::NodeId;
use crdb_proto::peer::{StreamKind, StreamOffer};
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::dial::{PeerDialer, open_stream_with};
use super::{AddressBook, Identity};
use crate::net::dialer::Tunnel;
use crate::net::stream::NetStream;

/// Returns the tunnel to `peer` through `relay`.
pub(super) fn through(
    relay: NodeId,
    peer: NodeId,
    own: &Identity,
    book: &Arc<dyn AddressBook>,
    dialer: &PeerDialer,
) -> Tunnel {
    let shared = Arc::new((own.clone(), Arc::clone(book), dialer.direct()));
    Tunnel(Arc::new(move || {
        let shared = Arc::clone(&shared);
        Box::pin(async move {
            let (own, book, dialer) = &*shared;
            let kind = StreamKind::Tunnel.into();
            let offer = StreamOffer { hello: None, kind, tunnel_to: peer.get() };
            let stream = open_stream_with(relay, offer, own, &**book, dialer).await;
            let failed = |reason| io::Error::other(format!("through {relay}: {reason}"));
            stream.map(NetStream::into_socket).map_err(failed)
        })
    }))
}

/// The relaying side of tunnels.
pub struct Relay {
    book: Arc<dyn AddressBook>,
    dialer: PeerDialer,
    slots: Arc<Semaphore>,
}

/// A relay's connection to the far end of a tunnel.
pub(super) struct FarEnd {
    socket: TcpStream,
    _slot: OwnedSemaphorePermit,
}

impl Relay {
    /// Creates a relay to the nodes of `book`, for at most `tunnels_max` tunnels at a time.
    pub(crate) fn new(book: Arc<dyn AddressBook>, dialer: &PeerDialer, tunnels_max: usize) -> Self {
        Self { book, dialer: dialer.direct(), slots: Arc::new(Semaphore::new(tunnels_max)) }
    }

    pub(super) async fn connect(&self, to: NodeId) -> Result<FarEnd, String> {
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        let slot = slot.map_err(|_| "the node relays as many connections as it may")?;
        let peer =
            self.book.peer_address(to).ok_or_else(|| format!("no address of {to} is known"))?;
        Ok(FarEnd { socket: self.dialer.open_socket(&peer.address).await?, _slot: slot })
    }
}

impl FarEnd {
    /// Copies bytes in both directions until either end closes, as each does when pings stop.
    pub(super) async fn join(mut self, near: NetStream) -> io::Result<()> {
        let mut near = near.into_socket();
        // Frees the slot even if both ends vanish at once.
        SockRef::from(&near).set_keepalive(true)?;
        let ((mut from_near, mut to_near), (mut from_far, mut to_far)) =
            (near.split(), self.socket.split());
        tokio::select! {
            copied = tokio::io::copy(&mut from_near, &mut to_far) => copied.map(drop),
            copied = tokio::io::copy(&mut from_far, &mut to_near) => copied.map(drop),
        }
    }
}
