//! Waiting until ended transactions have released their locks and intents.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::{Shared, join_all};
use parking_lot::Mutex;

/// The unfinished releases of ended transactions; see [`super::Txn::track_release`]. Clones share
/// them.
#[derive(Debug, Clone, Default)]
pub struct PendingReleases(Arc<Mutex<Vec<Shared<oneshot::Receiver<()>>>>>);

impl PendingReleases {
    /// Adds a release, which is pending until the returned guard is dropped.
    pub(super) fn begin(&self) -> oneshot::Sender<()> {
        let (guard, ended) = oneshot::channel();
        let mut pending = self.0.lock();
        pending.retain(|ended| ended.clone().now_or_never().is_none());
        pending.push(ended.shared());
        guard
    }

    /// Waits until each release has finished or failed. Cancelling the wait does not affect them.
    pub async fn wait(&self) {
        let pending = self.0.lock().clone();
        join_all(pending).await;
        self.0.lock().retain(|ended| ended.peek().is_none());
    }
}
