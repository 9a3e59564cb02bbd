//! The zone configurations of the latest catalog, compiled by key span.

use std::sync::Arc;

use crdb_allocator::SpanConfigs;
use tokio::sync::watch;

/// A shared handle to the latest [`SpanConfigs`].
#[derive(Clone, Default)]
pub(crate) struct LatestSpanConfigs(watch::Sender<Option<Arc<SpanConfigs>>>);

impl LatestSpanConfigs {
    /// Returns the configurations, or `None` until the node has read the catalog.
    pub(crate) fn get(&self) -> Option<Arc<SpanConfigs>> {
        self.0.borrow().clone()
    }

    pub(crate) fn has_global_reads(&self, key: &[u8]) -> bool {
        self.0.borrow().as_ref().is_some_and(|it| it.has_global_reads(key))
    }

    pub(crate) fn set(&self, configs: Arc<SpanConfigs>) {
        self.0.send_replace(Some(configs));
    }

    /// Subscribes to changes. The channel stays open as long as this handle exists.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<SpanConfigs>>> {
        self.0.subscribe()
    }
}
