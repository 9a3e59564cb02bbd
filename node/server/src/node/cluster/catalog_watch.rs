//! The loop that follows the catalog and the cluster settings.
//!
//! It adopts each new catalog version, and requests a heartbeat whenever the oldest version in use
//! changes, because schema changes wait for the liveness record to show that. It also passes zone
//! configurations, settings and the cluster version to the layers below SQL.

use std::sync::Arc;

use crdb_kv::TxnClient;
use crdb_raftstore::{Input, StoreSettings};
use crdb_settings::{
    CLOSED_TIMESTAMP_GLOBAL_LEAD, CLOSED_TIMESTAMP_SIDE_TRANSPORT_INTERVAL,
    CLOSED_TIMESTAMP_TARGET, CLUSTER_VERSION, FOLLOWER_READS_ENABLED, MAX_BUFFERED_WRITES,
    Settings,
};
use crdb_sql::SqlNode;
use tracing::{debug, info, warn};

use super::catalog_adoption::CatalogAdoption;
use super::heartbeat::OwnLiveness;
use crate::cluster_view::ClusterView;
use crate::limits::Limits;
use crate::node::lifecycle::Lifecycle;
use crate::node::span_configs::LatestSpanConfigs;
use crate::node::store::inbox::Inbox;
use crate::node::version::ClusterVersion;

/// The loop that reads the catalog every `catalog_poll`, and on request.
pub(crate) struct CatalogWatch {
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) adoption: Arc<CatalogAdoption>,
    pub(crate) liveness: Arc<OwnLiveness>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) limits: Limits,

    // The consumers of zone configurations and settings.
    pub(crate) span_configs: LatestSpanConfigs,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) version: ClusterVersion,
    pub(crate) store_settings: Arc<StoreSettings>,
    pub(crate) txns: TxnClient,
}

impl CatalogWatch {
    pub(crate) async fn run(self) {
        let (limits, catalog) = (&self.limits, self.sql.runtime.catalog());
        let mut ticks = tokio::time::interval(limits.catalog_poll);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut reported = 0;
        let mut report = || {
            let in_use = catalog.min_version_in_use();
            if in_use != reported {
                reported = in_use;
                self.liveness.request_heartbeat();
            }
            in_use
        };
        let (mut unusable, mut compiled) = (Vec::new(), 0);
        let mut migrated = false;
        loop {
            let in_use = report();
            let uses_older = in_use < catalog.version();
            tokio::select! {
                () = self.adoption.read_requested() => {}
                _ = ticks.tick() => {}
                // No event signals the end of the last statement on an older version, so poll.
                () = tokio::time::sleep(limits.catalog_release_poll), if uses_older => continue,
            }
            if !migrated {
                let outcome = self.sql.schema.migrate().await;
                migrated = outcome
                    .inspect_err(|error| debug!(%error, "catalog migration failed; will retry"))
                    .is_ok();
            }
            match catalog.adopt_latest().await {
                Ok(true) => info!(version = catalog.version(), "new catalog version"),
                Ok(false) => {}
                Err(error) => {
                    debug!(%error, "the catalog cannot be read at the moment");
                    // Retry soon: schema changes, and a new store's rebalancing, wait for this
                    // read.
                    ticks.reset_after(limits.catalog_retry);
                }
            }
            report();
            // Without span configurations the node collects no garbage.
            if migrated && compiled != catalog.version() {
                compiled = self.publish_span_configs();
            }
            match self.sql.runtime.refresh_settings().await {
                Ok(now_unusable) => {
                    if now_unusable != unusable {
                        warn!(settings = ?now_unusable, "some stored cluster settings are unusable");
                        unusable = now_unusable;
                    }
                }
                Err(error) => debug!(%error, "the settings cannot be read at the moment"),
            }
            if let Err(error) =
                self.version.persist_and_activate(self.settings.get(CLUSTER_VERSION))
            {
                self.lifecycle.fail(error);
                return;
            }
            self.publish_settings();
        }
    }

    /// Passes the zone configurations to the store and the queues, if they changed. Returns the
    /// catalog version that they come from.
    fn publish_span_configs(&self) -> u64 {
        let Some(catalog) = self.sql.runtime.catalog().latest() else { return 0 };
        let configs = Arc::new(catalog.span_configs());
        let known = self.span_configs.get();
        if known.is_none_or(|known| known != configs) {
            self.view.update_configs(&configs);
            self.inbox.push(Input::SpanConfigs(Arc::clone(&configs)));
            self.span_configs.set(configs);
        }
        catalog.version()
    }

    /// Passes the cluster settings to the store and the transaction client.
    fn publish_settings(&self) {
        let (from, to) = (&self.settings, &self.store_settings);
        to.version().raise(self.version.get());
        to.set_closed_target(from.get(CLOSED_TIMESTAMP_TARGET));
        to.set_side_transport_interval(from.get(CLOSED_TIMESTAMP_SIDE_TRANSPORT_INTERVAL));
        to.set_global_reads_lead(from.get(CLOSED_TIMESTAMP_GLOBAL_LEAD));
        to.set_follower_reads(from.get(FOLLOWER_READS_ENABLED));
        let bytes = usize::try_from(from.get(MAX_BUFFERED_WRITES).0).unwrap_or(usize::MAX);
        self.txns.set_max_buffered_writes(bytes);
    }
}
