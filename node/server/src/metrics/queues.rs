//! The counters of the queues that split and merge ranges.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// The counters of this node's split and merge queues. Clones share their values.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueueCounters {
    pub(crate) splits: Counter,
    pub(crate) load_splits: Counter,
    pub(crate) no_split_key: Counter,
    pub(crate) merges: Counter,
    pub(crate) merges_aborted: Counter,
}

impl QueueCounters {
    pub(super) fn register(&self, registry: &mut Registry) {
        for (name, help, counter) in [
            ("range_splits", "Number of ranges split by size, configuration or load", &self.splits),
            ("queue_split_load_based", "Number of ranges split by load", &self.load_splits),
            (
                "kv_loadsplitter_nosplitkey",
                "Number of times that a hot range had no key that would divide its load",
                &self.no_split_key,
            ),
            ("range_merges", "Number of ranges merged into their left neighbour", &self.merges),
            (
                "range_merges_aborted",
                "Number of merges aborted after the right range was frozen",
                &self.merges_aborted,
            ),
        ] {
            registry.register(name, help, counter.clone());
        }
    }
}
