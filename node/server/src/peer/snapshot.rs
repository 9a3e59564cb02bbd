//! The transfer of one raft snapshot over its own connection: sender and receiver.
//!
//! ```text
//! sender:    hello, offer ─▶                    header, entries, ..., done ─▶
//! receiver:       (waits for room) ◀─ accepted                                ◀─ applied
//! ```
//!
//! Neither the wait for room nor the whole transfer has a timeout. A transfer fails when it makes
//! no progress for [`Limits::snapshot_stall`].

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{NodeId, StoreId};
use crdb_proto::peer::{SnapshotFrame, SnapshotOffer, SnapshotQueue, SnapshotResult};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::dial::{PeerDialer, dial_any};
use super::{AddressBook, Identity, PeerHandler, hello};
use crate::limits::Limits;

/// A separate limit on concurrent snapshots for each [`SnapshotQueue`].
#[derive(Clone, Debug)]
pub(crate) struct SnapshotSlots {
    normal: Arc<Semaphore>,
    small: Arc<Semaphore>,
    quorum: Arc<Semaphore>,
}

impl SnapshotSlots {
    pub(crate) fn new(each: usize) -> Self {
        let slots = || Arc::new(Semaphore::new(each));
        Self { normal: slots(), small: slots(), quorum: slots() }
    }

    pub(crate) fn of(&self, queue: SnapshotQueue) -> Arc<Semaphore> {
        Arc::clone(match queue {
            SnapshotQueue::Normal => &self.normal,
            SnapshotQueue::Small => &self.small,
            SnapshotQueue::Quorum => &self.quorum,
        })
    }
}

/// The sending end of a snapshot transfer that the peer has accepted.
pub struct SnapshotLink {
    /// None once the last frame was sent.
    frames: Option<mpsc::Sender<SnapshotFrame>>,
    responses: Streaming<SnapshotResult>,
    stall: Duration,
}

/// Offers a snapshot to a peer and waits until it has room.
pub(super) async fn offer(
    to: NodeId,
    own: &Identity,
    book: &dyn AddressBook,
    offer: SnapshotOffer,
    dialer: &PeerDialer,
) -> Result<SnapshotLink, String> {
    let limits = dialer.limits();
    let peer = book.peer_address(to).ok_or_else(|| format!("no address of {to} is known"))?;
    let mut client = dial_any(&peer.address, dialer).await?;
    let (frames, stream) = mpsc::channel(limits.snapshot_frames);
    let greeting = hello::hello(own, to, &peer.store_uuid);
    let opening =
        SnapshotFrame { hello: Some(greeting), offer: Some(offer), ..SnapshotFrame::default() };
    // Cannot fail, as the channel is new and empty.
    frames.try_send(opening).map_err(|error| error.to_string())?;
    let call = timeout(limits.call_timeout, client.snapshot(ReceiverStream::new(stream)));
    let responses = call.await.map_err(|_| format!("{to} did not answer"))?;
    let responses = responses.map_err(|status| status.message().to_owned())?.into_inner();
    let mut link = SnapshotLink { frames: Some(frames), responses, stall: limits.snapshot_stall };
    link.response().await?;
    Ok(link)
}

impl SnapshotLink {
    /// Sends the next frame, waiting while the peer falls behind.
    pub async fn send(&mut self, frame: SnapshotFrame) -> Result<(), String> {
        let Some(frames) = &self.frames else {
            return Err("the snapshot stream is already closed".to_owned());
        };
        match timeout(self.stall, frames.send(frame)).await {
            Ok(Ok(())) => Ok(()),
            // The peer closed the stream; its response has the reason.
            Ok(Err(_)) => {
                self.last().await.and(Err("the peer closed the snapshot stream early".to_owned()))
            }
            Err(_) => Err(format!("the peer accepted no snapshot data for {:?}", self.stall)),
        }
    }

    /// Ends the stream, and waits until the peer has applied the snapshot.
    pub async fn close(mut self) -> Result<(), String> {
        self.frames = None;
        self.last().await
    }

    async fn last(&mut self) -> Result<(), String> {
        let stall = self.stall;
        let response = timeout(stall, self.response()).await;
        response.unwrap_or_else(|_| Err(format!("no response from the peer for {stall:?}")))
    }

    async fn response(&mut self) -> Result<(), String> {
        match self.responses.message().await {
            Ok(Some(SnapshotResult { accepted: true, .. })) => Ok(()),
            Ok(Some(refused)) => Err(refused.message),
            Ok(None) => Err("the peer closed the connection".to_owned()),
            Err(status) => Err(status.message().to_owned()),
        }
    }
}

/// Receives a snapshot that the store `from` offered, once there is room. Sends two results to
/// `responses`: the acceptance, and the final outcome.
pub(super) async fn receive(
    handler: Arc<dyn PeerHandler>,
    from: StoreId,
    offer: SnapshotOffer,
    mut stream: Streaming<SnapshotFrame>,
    room: Arc<Semaphore>,
    responses: mpsc::Sender<Result<SnapshotResult, Status>>,
    limits: Limits,
) {
    let _turn = tokio::select! {
        turn = room.acquire() => turn,
        () = responses.closed() => return,
    };
    let refused = |message| SnapshotResult { accepted: false, message };
    if let Err(why) = handler.has_room(&offer) {
        // The sender may have disconnected.
        drop(responses.send(Ok(refused(why))).await);
        return;
    }
    let accepted = SnapshotResult { accepted: true, message: String::new() };
    if responses.send(Ok(accepted)).await.is_err() {
        return;
    }
    let (frames, received) = mpsc::channel(limits.snapshot_frames);
    let fence = Arc::clone(&handler);
    let forward = async move {
        // The handler detects a truncated snapshot by itself.
        while let Ok(Ok(Some(frame))) = timeout(limits.snapshot_stall, stream.message()).await {
            let removed = fence.removed(NodeId(from.get())).is_some();
            if removed || frames.send(frame).await.is_err() {
                break;
            }
        }
    };
    let mut taken = handler.snapshot(from, offer.queue(), received);
    let result = tokio::select! {
        result = &mut taken => result,
        () = forward => taken.await,
    };
    drop(responses.send(Ok(result)).await);
}
