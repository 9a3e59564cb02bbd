//! Snapshots on their way from and to this node's store, all of it beside the store's thread.
//!
//! A snapshot that raft asks for waits until its receiver has room, then until fewer than
//! [`Limits::snapshots_sent`] of its queue are being sent; only then the range is frozen and the
//! log behind it kept. All together keep to the rate `kv.snapshot_rebalance.max_rate`.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{NodeId, StoreId};
use crdb_proto::peer::{SnapshotFrame, SnapshotOffer, SnapshotResult};
use crdb_raftstore::{Input, SnapshotError, SnapshotId, SnapshotOutcome, SnapshotRequest};
use crdb_settings::SNAPSHOT_MAX_RATE;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, info, warn};

use super::shared::{DiskStore, Shared};
use super::store_thread::Inbox;
#[cfg(doc)]
use crate::limits::Limits;
use crate::peer::{PeerLinks, SnapshotSlots};

/// The lost time that a delayed sender may make up for in a burst.
const BURST: Duration = Duration::from_millis(100);

/// Sends the snapshots that the store requests.
pub(crate) struct SnapshotSender {
    shared: Arc<Shared>,
    store: DiskStore,
    inbox: Arc<Inbox>,
    links: Arc<PeerLinks>,
    /// Permits for the snapshots being sent, and for those waiting to be sent.
    sent: SnapshotSlots,
    waiting: SnapshotSlots,
    pace: Arc<Pace>,
}

/// A guard that reports the outcome of a snapshot to the store, even if its task is dropped.
struct Report {
    inbox: Arc<Inbox>,
    id: SnapshotId,
    outcome: SnapshotOutcome,
}

impl Report {
    fn end(mut self, outcome: SnapshotOutcome) {
        self.outcome = outcome;
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.inbox.push(Input::SnapshotReport { id: self.id, outcome: self.outcome });
    }
}

impl SnapshotSender {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        store: DiskStore,
        inbox: &Arc<Inbox>,
        links: &Arc<PeerLinks>,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            store,
            inbox: Arc::clone(inbox),
            links: Arc::clone(links),
            sent: SnapshotSlots::new(shared.limits().snapshots_sent),
            waiting: SnapshotSlots::new(shared.limits().snapshots_waiting),
            pace: Arc::default(),
        }
    }

    /// Sends a snapshot once a permit is free. If too many are waiting already, it is reported as
    /// deferred, and the store requests it again.
    pub(crate) fn send(&self, request: SnapshotRequest) {
        let range_id = request.id.range_id;
        let inbox = Arc::clone(&self.inbox);
        let report = Report { inbox, id: request.id, outcome: SnapshotOutcome::Deferred };
        let Ok(place) = self.waiting.of(request.queue).try_acquire_owned() else {
            debug!(range = %range_id, "too many snapshots wait");
            return;
        };
        let (links, room, pace) =
            (Arc::clone(&self.links), self.sent.of(request.queue), Arc::clone(&self.pace));
        let (shared, store) = (Arc::clone(&self.shared), self.store.clone());
        self.shared.tasks.spawn(async move {
            let to = NodeId(request.to.get());
            let deliver = async {
                let bytes = store.range_bytes(range_id);
                let offer =
                    SnapshotOffer { range_id: range_id.get(), bytes, queue: request.queue.into() };
                let mut link = links.offer_snapshot(to, offer).await?;
                let _room = room.acquire().await;
                drop(place);
                let mut frames = read(&shared, store, request);
                while let Some(frame) = frames.recv().await {
                    let frame = frame.map_err(|error| error.to_string())?;
                    let rate = shared.settings.get(SNAPSHOT_MAX_RATE).0;
                    sleep_until(pace.book(Instant::now(), frame.encoded_len(), rate)).await;
                    link.send(frame).await?;
                }
                link.close().await
            };
            let sent: Result<(), String> = tokio::select! {
                sent = deliver => sent,
                () = shared.stop.cancelled() => Err("this node is stopping".to_owned()),
            };
            match &sent {
                Ok(()) => info!(range = %range_id, %to, "snapshot delivered"),
                Err(reason) => {
                    warn!(range = %range_id, %to, reason, "snapshot not delivered");
                    // Delay the report, because raft retries as soon as it learns of the failure.
                    tokio::select! {
                        () = tokio::time::sleep(shared.limits().snapshot_retry) => {}
                        () = shared.stop.cancelled() => {}
                    }
                }
            }
            report.end(if sent.is_ok() {
                SnapshotOutcome::Delivered
            } else {
                SnapshotOutcome::Failed
            });
        });
    }
}

/// Reads a range on a blocking thread, a few frames ahead of the returned receiver.
fn read(
    shared: &Shared,
    store: DiskStore,
    request: SnapshotRequest,
) -> mpsc::Receiver<Result<SnapshotFrame, SnapshotError>> {
    let (frames, queue) = mpsc::channel(shared.limits().snapshot_frames);
    shared.tasks.spawn_blocking(move || {
        let send = |frame| frames.blocking_send(frame).is_ok();
        let mut snapshot = match store.begin_snapshot(request) {
            Ok(snapshot) => snapshot,
            Err(error) => {
                send(Err(error));
                return;
            }
        };
        let header = Some(snapshot.header);
        let mut next = Some(Ok(SnapshotFrame { header, ..SnapshotFrame::default() }));
        while let Some(frame) = next {
            let failed = frame.is_err();
            if !send(frame) || failed {
                return;
            }
            next = snapshot.stream.next_frame().transpose();
        }
    });
    queue
}

/// A rate limiter that all outgoing snapshots share.
#[derive(Default)]
struct Pace(Mutex<Option<Instant>>);

impl Pace {
    /// Reserves `bytes` at `rate` bytes a second, and returns the time at which they may be sent.
    fn book(&self, now: Instant, bytes: usize, rate: u64) -> Instant {
        let mut free = self.0.lock();
        // A sender that was delayed may catch up by a short burst.
        let earliest = now.checked_sub(BURST).unwrap_or(now);
        let at = free.map_or(now, |free| free.max(earliest));
        let nanos = (bytes as u128).saturating_mul(1_000_000_000) / u128::from(rate.max(1));
        let takes = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        *free = Some(at.checked_add(takes).unwrap_or(at));
        at
    }
}

/// Why a snapshot of about so many bytes more cannot be taken in: it would fill the disk.
pub(super) fn has_room(shared: &Shared, bytes: u64) -> Result<(), String> {
    if shared.running.get().is_none() {
        return Err("this node is starting".to_owned());
    }
    let space = disk_space(shared)
        .map_err(|error| format!("the free space of this node's disk is not known: {error}"))?;
    fits(bytes, space.free, space.reserve)
}

/// The free bytes of a store's file system.
pub(super) struct DiskSpace {
    free: u64,
    /// The bytes that no snapshot may use. Allocators are told, so that they agree on what is full.
    pub(super) reserve: u64,
}

pub(super) fn disk_space(shared: &Shared) -> rustix::io::Result<DiskSpace> {
    let stat = rustix::fs::statvfs(shared.dir.path())?;
    let capacity = stat.f_frsize.saturating_mul(stat.f_blocks);
    let free = stat.f_frsize.saturating_mul(stat.f_bavail);
    Ok(DiskSpace { free, reserve: (capacity / 20).min(shared.limits().disk_reserve_bytes) })
}

fn fits(bytes: u64, free: u64, reserve: u64) -> Result<(), String> {
    if free >= bytes.saturating_add(reserve) {
        return Ok(());
    }
    let mib = |bytes: u64| bytes >> 20;
    Err(format!(
        "the disk of the receiver is nearly full: {} MiB are free, of which {} stay free, and the \
         range takes {} more; give the node a larger disk, or add nodes",
        mib(free),
        mib(reserve),
        mib(bytes)
    ))
}

/// Writes a snapshot down as it arrives, on a thread that may wait for the disk.
pub(super) async fn take_in(
    shared: Arc<Shared>,
    from: StoreId,
    frames: mpsc::Receiver<SnapshotFrame>,
) -> SnapshotResult {
    wait_for_compactions(&shared).await;
    let (tasks, main) = (shared.tasks.clone(), shared.main.clone());
    let written = tasks.spawn_blocking_on(move || write(&shared, from, frames), &main).await;
    let written = written.unwrap_or_else(|error| Err(error.to_string()));
    SnapshotResult { accepted: written.is_ok(), message: written.err().unwrap_or_default() }
}

/// Holds a snapshot back while the engine has not digested those before it, but not for so long
/// that its sender gives up: a repair is worth a slower store.
async fn wait_for_compactions(shared: &Shared) {
    let (Some(running), limits) = (shared.running.get(), shared.limits()) else { return };
    let until = Instant::now() + limits.snapshot_stall / 2;
    let engine = running.store.engine();
    let lags = || engine.level0_files().is_ok_and(|files| files > limits.snapshot_level0_files);
    while lags() && Instant::now() < until && shared.pause(limits.disk_check_interval).await {}
}

fn write(
    shared: &Shared,
    from: StoreId,
    mut frames: mpsc::Receiver<SnapshotFrame>,
) -> Result<(), String> {
    let running = shared.running.get().ok_or("this node is starting")?;
    let opening = frames.blocking_recv().ok_or("the snapshot has no frames")?;
    let header = opening.header.ok_or("the snapshot has no header")?;
    let range = header.range_id;
    let refused = |error: SnapshotError| {
        warn!(range, %from, %error, "a snapshot was not taken");
        error.to_string()
    };
    let mut receiver = running.store.receive_snapshot(from, header).map_err(refused)?;
    while let Some(frame) = frames.blocking_recv() {
        has_room(shared, frame.encoded_len() as u64)?;
        if receiver.take(&frame).map_err(refused)? {
            break;
        }
    }
    let received = receiver.finish().map_err(refused)?;
    running.inbox.push(Input::Snapshot(Box::new(received)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn senders_share_a_rate() {
        let (pace, start) = (Pace::default(), Instant::now());
        let book = |after, bytes| {
            let now = start + Duration::from_millis(after);
            pace.book(now, bytes, 1_000).saturating_duration_since(start).as_millis()
        };
        assert_eq!([book(0, 500), book(0, 500), book(10, 100)], [0, 500, 1_000]);
        // Unused time is lost, except for the burst.
        assert_eq!([book(5_000, 50), book(5_000, 200), book(5_000, 1)], [4_900, 4_950, 5_150]);
    }

    #[test]
    fn a_disk_is_never_filled() {
        assert_eq!(fits(50 << 20, 100 << 20, 50 << 20), Ok(()));
        let error = fits(51 << 20, 100 << 20, 50 << 20).unwrap_err();
        assert!(error.contains("100 MiB are free, of which 50 stay free"), "{error}");
        fits(u64::MAX, 100, 1).unwrap_err();
    }
}
