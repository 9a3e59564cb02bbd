//! Follows the catalog: takes on each new version, and sees to it that the node's liveness record
//! says which versions are in use here. A schema change waits for that.
//!
//! ```text
//! schema change ── adopt(version) ──▶ run ── reads the catalog ──▶ heartbeat ── record written
//!       ▲            here and at peers         (or every catalog_poll)               │
//!       └────────────────────────── answered once the record says so ◀───────────────┘
//! ```
//!
//! Invariants:
//! 1. Being told is a courtesy: a node that is not reached looks by itself, every `catalog_poll`.
//! 2. What counts is the liveness record as it is stored; the answer only says that a look is worth
//!    it.

use std::sync::Arc;
use std::time::Duration;

use crdb_raftstore::Input;
use crdb_settings::{
    CLOSED_TIMESTAMP_SIDE_TRANSPORT_INTERVAL, CLOSED_TIMESTAMP_TARGET, CLUSTER_VERSION,
    FOLLOWER_READS_ENABLED, MAX_BUFFERED_WRITES,
};
use tokio::sync::{Notify, watch};
use tracing::{debug, info, warn};

use super::shared::{Running, Shared};

/// Connects schema changes, which ask for a read of the catalog, to the task that reads it.
#[derive(Debug, Default)]
pub(crate) struct CatalogWatch {
    look: Notify,
    /// The oldest version in use, as in the liveness record that was written last.
    recorded: watch::Sender<u64>,
}

impl CatalogWatch {
    /// Notes what the liveness record says now.
    pub(crate) fn record(&self, oldest_in_use: u64) {
        self.recorded.send_replace(oldest_in_use);
    }

    /// Has the catalog read now, and returns once the liveness record says that nothing older than
    /// `version` is in use, or when `patience` is over.
    pub(crate) async fn adopt(&self, version: u64, patience: Duration) {
        let mut recorded = self.recorded.subscribe();
        self.look.notify_one();
        // The caller that asked looks at the records whatever comes of this.
        drop(tokio::time::timeout(patience, recorded.wait_for(|oldest| *oldest >= version)).await);
    }
}

/// Looks at the catalog version and at the cluster settings, and has the record written when the
/// node uses other versions than it says.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let (limits, catalog) = (shared.limits(), running.sql.catalog());
    let mut ticks = tokio::time::interval(limits.catalog_poll);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut reported = 0;
    let mut report = || {
        let in_use = catalog.min_version_in_use();
        if in_use != reported {
            reported = in_use;
            shared.heartbeat_now.notify_one();
        }
        in_use
    };
    let (mut unusable, mut compiled) = (Vec::new(), 0);
    let mut migrated = false;
    loop {
        let in_use = report();
        tokio::select! {
            () = shared.stop.cancelled() => return,
            () = shared.catalog.look.notified() => {}
            _ = ticks.tick() => {}
            // Nobody tells when the last statement on an older version ends.
            () = tokio::time::sleep(limits.catalog_release_poll), if in_use < catalog.version() => {
                continue;
            }
        }
        if !migrated {
            let outcome = running.sql.migrate().await;
            migrated = outcome.inspect_err(|error| debug!(%error, "not migrated yet")).is_ok();
        }
        match catalog.adopt_latest().await {
            Ok(true) => info!(version = catalog.version(), "new catalog version"),
            Ok(false) => {}
            Err(error) => {
                debug!(%error, "the catalog cannot be read at the moment");
                // A schema change may wait for this read, and a new store moves nothing before it.
                ticks.reset_after(limits.catalog_retry);
            }
        }
        report();
        // Without span configurations the node collects no garbage.
        if migrated && compiled != catalog.version() {
            compiled = tell_span_configs(&shared, running);
        }
        match running.sql.refresh_settings().await {
            Ok(now_unusable) => {
                if now_unusable != unusable {
                    warn!(settings = ?now_unusable, "cluster settings of another version");
                    unusable = now_unusable;
                }
            }
            Err(error) => debug!(%error, "the settings cannot be read at the moment"),
        }
        if let Err(error) = shared.adopt_version(shared.settings.get(CLUSTER_VERSION)) {
            shared.fail(error);
            return;
        }
        tell_settings(&shared, running);
    }
}

/// Hands the zone configurations to the store, and to the tasks that go by them; returns the
/// version of the catalog that they are of.
fn tell_span_configs(shared: &Shared, running: &Running) -> u64 {
    let Some(catalog) = running.sql.catalog().latest() else { return 0 };
    let configs = Arc::new(catalog.span_configs());
    let known = shared.span_configs.borrow().clone();
    if known.is_none_or(|known| known != configs) {
        shared.view.update_configs(&configs);
        running.inbox.push(Input::SpanConfigs(Arc::clone(&configs)));
        shared.span_configs.send_replace(Some(configs));
    }
    catalog.version()
}

/// Hands the settings of the layers below to them.
fn tell_settings(shared: &Shared, running: &Running) {
    let (from, to) = (&shared.settings, &running.store.config().settings);
    to.version().raise(shared.version.get());
    to.set_closed_target(from.get(CLOSED_TIMESTAMP_TARGET));
    to.set_side_transport_interval(from.get(CLOSED_TIMESTAMP_SIDE_TRANSPORT_INTERVAL));
    to.set_follower_reads(from.get(FOLLOWER_READS_ENABLED));
    let bytes = usize::try_from(from.get(MAX_BUFFERED_WRITES).0).unwrap_or(usize::MAX);
    running.txns.set_max_buffered_writes(bytes);
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    #[tokio::test]
    async fn who_asks_hears_when_the_record_says_so() {
        let watch = CatalogWatch::default();
        let mut asked = pin!(watch.adopt(7, LONG));
        assert!(poll!(&mut asked).is_pending());
        watch.look.notified().await;
        watch.record(6);
        assert!(poll!(&mut asked).is_pending());
        watch.record(7);
        asked.await;
        // Also when it has said so before, or when patience is over.
        watch.adopt(7, LONG).await;
        watch.adopt(8, Duration::ZERO).await;
    }
}
