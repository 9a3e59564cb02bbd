//! The metrics of this node's slowness and of its links. A healthy node reports zeros.

use std::fmt;
use std::sync::Arc;

use crdb_keys::NodeId;
use crdb_proto::admin::{LinkFault, SlowCause, Slowness};
use crdb_proto::peer::StoreStats;
use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

const CAUSES: [SlowCause; 7] = [
    SlowCause::Scheduling,
    SlowCause::DiskSync,
    SlowCause::DiskRead,
    SlowCause::RoundTrip,
    SlowCause::Unreachable,
    SlowCause::DiskStall,
    SlowCause::Jitter,
];

/// The verdicts of the health monitor, as of the latest scrape.
#[derive(Debug, Clone, Default)]
pub(crate) struct FaultGauges(Arc<Mutex<Faults>>);

#[derive(Debug, Default)]
struct Faults {
    slowness: Option<Slowness>,
    /// An entry for each peer, with zeros if the link works.
    links: Vec<LinkFault>,
}

/// The label of a gauge, and the getter of its values.
#[derive(Debug, Clone, Copy)]
enum Series {
    ByCause(fn(Slowness) -> f64),
    ByPeer(fn(LinkFault) -> f64),
}

#[derive(Debug)]
struct FaultGauge(FaultGauges, Series);

fn seconds(millis: u32) -> f64 {
    f64::from(millis) / 1e3
}

impl FaultGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        let mut add = |name: &str, help: &str, series| {
            registry.register(name, help, FaultGauge(self.clone(), series));
        };
        add(
            "node_slow",
            "1 while this node counts as slow for this cause",
            Series::ByCause(|_| 1.0),
        );
        add(
            "node_slow_shedding",
            "1 while this node is slow and sheds its leases",
            Series::ByCause(|it| it.sheds.into()),
        );
        add(
            "node_slow_delay_seconds",
            "Delay for which this node counts as slow, in seconds; otherwise 0",
            Series::ByCause(|it| seconds(it.own_millis)),
        );
        add(
            "node_slow_peer_delay_seconds",
            "Median delay of the peers while this node counts as slow, in seconds; otherwise 0",
            Series::ByCause(|it| seconds(it.peers_millis)),
        );
        add(
            "link_broken",
            "1 while this peer runs but does not answer over the direct link",
            Series::ByPeer(|it| it.broken.into()),
        );
        add(
            "link_delay_seconds",
            "Time that a slow link to this peer adds to a round trip, in seconds; otherwise 0",
            Series::ByPeer(|it| seconds(it.delay_millis)),
        );
        add(
            "link_relay_node",
            "ID of the node that relays the traffic to this peer, or 0",
            Series::ByPeer(|it| it.relay.into()),
        );
    }

    /// Replaces the verdicts with those in this node's `stats`.
    pub(crate) fn set(&self, stats: &StoreStats, peers: impl IntoIterator<Item = NodeId>) {
        let links = peers.into_iter().map(|peer| {
            let fault = stats.link_faults.iter().find(|it| it.peer == peer.get());
            LinkFault { peer: peer.get(), ..fault.copied().unwrap_or_default() }
        });
        *self.0.lock() = Faults { slowness: stats.slowness, links: links.collect() };
    }
}

impl EncodeMetric for FaultGauge {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let Self(FaultGauges(verdicts), series) = self;
        let verdicts = verdicts.lock();
        match *series {
            Series::ByCause(read) => CAUSES.into_iter().try_for_each(|cause| {
                let value = verdicts.slowness.filter(|it| it.cause() == cause).map_or(0.0, read);
                encoder.encode_family(&[("cause", cause.label())])?.encode_gauge(&value)
            }),
            Series::ByPeer(read) => verdicts.links.iter().try_for_each(|link| {
                encoder.encode_family(&[("peer", link.peer)])?.encode_gauge(&read(*link))
            }),
        }
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;

    use super::*;

    #[test]
    fn only_the_cause_and_the_faulty_links_are_not_zero() {
        let (gauges, mut registry) = (FaultGauges::default(), Registry::default());
        gauges.register(&mut registry);
        let scrape = |stats: StoreStats| {
            gauges.set(&stats, [2, 3, 4].map(NodeId));
            let mut text = String::new();
            encode(&mut text, &registry).unwrap();
            assert!(text.contains("link_broken{peer=\"3\"} 0.0\n"), "{text}");
            let raised = text.lines().filter(|it| !it.starts_with('#') && !it.ends_with(" 0.0"));
            raised.map(|it| it.replace('"', "")).collect::<Vec<_>>()
        };
        let cause = SlowCause::DiskSync.into();
        let slowness = Some(Slowness {
            cause,
            own_millis: 300,
            peers_millis: 2,
            recovering: false,
            sheds: true,
        });
        let link_faults = vec![
            LinkFault { peer: 2, broken: true, delay_millis: 0, relay: 0 },
            LinkFault { peer: 4, broken: false, delay_millis: 150, relay: 3 },
        ];
        assert_eq!(
            scrape(StoreStats { slowness, link_faults, ..StoreStats::default() }),
            [
                "node_slow{cause=disk_sync} 1.0",
                "node_slow_shedding{cause=disk_sync} 1.0",
                "node_slow_delay_seconds{cause=disk_sync} 0.3",
                "node_slow_peer_delay_seconds{cause=disk_sync} 0.002",
                "link_broken{peer=2} 1.0",
                "link_delay_seconds{peer=4} 0.15",
                "link_relay_node{peer=4} 3.0",
            ]
        );
        assert!(scrape(StoreStats::default()).is_empty());
    }
}
