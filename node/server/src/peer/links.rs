//! This node's outgoing connections to its peers, opened on first use.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{NodeId, StoreId, layout};
use crdb_kv::{SendTicket, TransportError};
use crdb_liveness::Reroute;
use crdb_proto::kv::{BatchRequest, BatchResponse, Request, request};
use crdb_proto::peer::{RaftBatch, SnapshotOffer};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::kv_link::{CLOSED, Call, Caller, KvLink};
use super::ping_link::PingLink;
use super::raft_link::{OnUnreachable, RaftLink};
use super::streams::is_heartbeat_batch;
use super::{AddressBook, Identity, PeerDialer, SnapshotLink, snapshot, tunnel};
use crate::clock::elapsed;
use crate::limits::Limits;

/// The largest row limit with which a scan still uses the quick lane.
const QUICK_ROWS_MAX: u64 = 16;

/// The outgoing side of the peer transport.
pub struct PeerLinks {
    own: Identity,
    dialer: PeerDialer,
    book: Arc<dyn AddressBook>,
    on_unreachable: OnUnreachable,
    io: Handle,
    tasks: TaskTracker,
    stop: CancellationToken,
    links: Mutex<HashMap<NodeId, Arc<Link>>>,
    /// The earliest time at which another link is replaced for a change of certificates.
    next_renewal: Mutex<Duration>,
}

struct Link {
    /// The lane for latency-sensitive raft batches.
    raft: Arc<RaftLink>,
    raft_bulk: Arc<RaftLink>,
    /// The lane for liveness and transaction heartbeats. It never carries rows, which can have 16
    /// MiB each.
    heartbeat: Arc<KvLink>,
    /// The lane for small batches whose responses are usually small too.
    quick: Arc<KvLink>,
    bulk: Arc<KvLink>,
    /// The generation of the certificate that the lanes were opened with.
    generation: u64,
    /// Ends the lanes once the link is replaced and no batch waits on it any more.
    _lanes: DropGuard,
    /// Ends them at once.
    close: CancellationToken,
}

impl PeerLinks {
    /// Creates links whose tasks run on `io` until `stop`.
    pub fn new(
        own: Identity,
        dialer: PeerDialer,
        book: Arc<dyn AddressBook>,
        on_unreachable: OnUnreachable,
        io: Handle,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        Self {
            own,
            dialer,
            book,
            on_unreachable,
            io,
            tasks,
            stop,
            links: Mutex::new(HashMap::new()),
            next_renewal: Mutex::default(),
        }
    }

    /// Sends a raft batch, or drops it if the send queue is full. Callable from any thread; never
    /// blocks.
    pub fn send_raft(&self, to: NodeId, batch: &RaftBatch) {
        let link = self.link(to);
        let lane = if batch.prompt { &link.raft } else { &link.raft_bulk };
        lane.send(batch);
    }

    /// Sends a batch and waits for its response. `on_keepalive` is called each time the peer
    /// reports that it is still evaluating the batch.
    pub async fn send_batch(
        &self,
        to: NodeId,
        batch: BatchRequest,
        on_keepalive: impl Fn() + Send + Sync + 'static,
    ) -> Result<BatchResponse, TransportError> {
        self.send_with_ticket(to, batch, on_keepalive, None).await
    }

    /// Like [`Self::send_batch`]. The batch is sent only if its `ticket` can be taken.
    pub(crate) async fn send_with_ticket(
        &self,
        to: NodeId,
        batch: BatchRequest,
        on_keepalive: impl Fn() + Send + Sync + 'static,
        ticket: Option<SendTicket>,
    ) -> Result<BatchResponse, TransportError> {
        let (response, receiver) = oneshot::channel();
        let caller = Caller { response, on_keepalive: Box::new(on_keepalive) };
        let call = Call { batch, caller, ticket: ticket.clone() };
        // Held until the response arrives, which keeps the lanes open.
        let link = self.link(to);
        let lane = match &call.batch {
            batch if is_heartbeat_batch(batch) => &link.heartbeat,
            batch if is_bulk(batch, self.dialer.limits()) => &link.bulk,
            _ => &link.quick,
        };
        if !lane.call(call) {
            let reason = format!("too many batches are queued for {to}");
            return Err(TransportError::NotSent(reason));
        }
        // A dropped sender means that the link's task was stopped, perhaps after it sent the batch.
        let stopped = || match ticket.is_some_and(|it| it.take()) {
            true => TransportError::withdrawn(),
            false => TransportError::Lost(CLOSED.to_owned()),
        };
        receiver.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Offers a snapshot on a connection of its own, and waits until the peer has room for it.
    pub async fn offer_snapshot(
        &self,
        to: NodeId,
        offer: SnapshotOffer,
    ) -> Result<SnapshotLink, String> {
        snapshot::offer(to, &self.own, self.book.as_ref(), offer, &self.dialer).await
    }

    /// Returns the sender of pings to `peer`.
    pub(crate) fn ping_link(&self, peer: NodeId) -> PingLink {
        let (own, book) = (self.own.clone(), Arc::clone(&self.book));
        PingLink { peer, own, book, dialer: self.dialer.direct() }
    }

    /// Changes the route of all new connections to a peer, and replaces its lanes.
    pub(crate) fn reroute(&self, Reroute { peer, relay, closes }: Reroute) {
        let tunnel = relay.map(|it| tunnel::through(it, peer, &self.own, &self.book, &self.dialer));
        let address = self.book.peer_address(peer).map(|it| it.address);
        self.dialer.set_tunnel(peer, address.zip(tunnel));
        let old = self.links.lock().remove(&peer);
        if let Some(old) = old.filter(|_| closes) {
            old.close.cancel();
        }
        (self.on_unreachable)(StoreId(peer.get()));
    }

    fn link(&self, to: NodeId) -> Arc<Link> {
        let mut links = self.links.lock();
        let generation = self.dialer.certificate_generation();
        if let Some(link) = links.get(&to)
            && (link.generation == generation || !self.take_renewal_turn(links.len()))
        {
            return Arc::clone(link);
        }
        let link = Arc::new(self.open(to, generation));
        links.insert(to, Arc::clone(&link));
        link
    }

    /// Whether one of `links` may be replaced now. Replacing all at once would stall every quorum
    /// until the handshakes end. All are replaced well within the peers' grace period.
    fn take_renewal_turn(&self, links: usize) -> bool {
        let (mut next, now) = (self.next_renewal.lock(), elapsed());
        let is_due = now >= *next;
        if is_due {
            let links = u32::try_from(links).unwrap_or(u32::MAX).max(1);
            *next = now + self.dialer.limits().certificate_grace / 10 / links;
        }
        is_due
    }

    fn open(&self, to: NodeId, generation: u64) -> Link {
        let (limits, stop) = (self.dialer.limits(), self.stop.child_token());
        let raft_lane = || {
            let lane = RaftLink::new(limits);
            let (own, book) = (self.own.clone(), Arc::clone(&self.book));
            let (on_unreachable, dialer) = (Arc::clone(&self.on_unreachable), self.dialer.clone());
            let run = Arc::clone(&lane).run(to, own, book, on_unreachable, dialer, stop.clone());
            self.tasks.spawn_on(run, &self.io);
            lane
        };
        let kv_lane = || {
            let (lane, queue) = KvLink::new(*limits);
            let (own, book) = (self.own.clone(), Arc::clone(&self.book));
            let run =
                Arc::clone(&lane).run(to, own, book, self.dialer.clone(), queue, stop.clone());
            self.tasks.spawn_on(run, &self.io);
            lane
        };
        let (heartbeat, quick, bulk) = (kv_lane(), kv_lane(), kv_lane());
        let (raft, raft_bulk) = (raft_lane(), raft_lane());
        Link {
            raft,
            raft_bulk,
            heartbeat,
            quick,
            bulk,
            generation,
            close: stop.clone(),
            _lanes: stop.drop_guard(),
        }
    }
}

/// Whether a batch or its response is likely to be large. On a shared connection it would delay
/// short statements, and the commits that other transactions wait for.
fn is_bulk(batch: &BatchRequest, limits: &Limits) -> bool {
    let reads_rows = |request: &Request| match &request.kind {
        Some(request::Kind::Scan(scan)) => {
            scan.start.first().is_some_and(|first| *first >= layout::TABLE_PREFIX)
                && !(1..=QUICK_ROWS_MAX).contains(&scan.max_rows)
        }
        Some(request::Kind::Export(_)) => true,
        _ => false,
    };
    batch.requests.len() > limits.kv_quick_requests
        || batch.requests.iter().any(reads_rows)
        || batch.encoded_len() > limits.kv_quick_bytes
}
