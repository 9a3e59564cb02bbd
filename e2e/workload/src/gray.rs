//! Gray failures: faults after which a node still runs, but is slow or only partly reachable.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use crate::cluster::Cluster;

const DISK_DELAY: Duration = Duration::from_millis(300);
const LINK_DELAY: Duration = Duration::from_millis(150);
const STUTTER_STOPPED: Duration = Duration::from_millis(400);
const STUTTER_RUNNING: Duration = Duration::from_millis(100);
const LOSS_PERCENT: u8 = 10;

/// A gray failure of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum GrayFault {
    /// The link to the next node drops everything.
    BrokenLink,
    /// Each sync takes 300 ms.
    SlowSyncs,
    /// Each read from the disk takes 300 ms.
    SlowReads,
    /// All links have 150 ms of delay each way.
    SlowNetwork,
    /// The process is stopped for 400 ms of every 500.
    Stutter,
    /// No sync returns.
    DiskStall,
    /// Connections that peers have dialed drop everything, while the node's own work.
    Undialable,
    /// The node receives nothing from its peers.
    InboundCut,
    /// All links lose 10 % of their packets each way.
    PacketLoss,
}

impl GrayFault {
    /// The name on command lines and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            GrayFault::BrokenLink => "broken-link",
            GrayFault::SlowSyncs => "slow-syncs",
            GrayFault::SlowReads => "slow-reads",
            GrayFault::SlowNetwork => "slow-network",
            GrayFault::Stutter => "stutter",
            GrayFault::DiskStall => "disk-stall",
            GrayFault::Undialable => "undialable",
            GrayFault::InboundCut => "inbound-cut",
            GrayFault::PacketLoss => "packet-loss",
        }
    }

    /// Whether the cluster must be started with `disk_faults`.
    #[must_use]
    pub fn needs_disks(self) -> bool {
        matches!(self, GrayFault::SlowSyncs | GrayFault::SlowReads | GrayFault::DiskStall)
    }

    /// Awaits `body` while the node `victim` has the fault. Then heals the node and all links.
    pub async fn during<T>(
        self,
        cluster: &Cluster,
        victim: usize,
        body: impl Future<Output = T>,
    ) -> Result<T> {
        let result = tokio::select! {
            // The fault must be in place before the body starts.
            biased;
            Err(error) = self.sustain(cluster, victim) => Err(error),
            value = body => Ok(value),
        };
        cluster.links().heal();
        cluster.resume(victim)?;
        if self.needs_disks() {
            cluster.delay_disk(victim, Duration::ZERO, Duration::ZERO)?;
        }
        result
    }

    async fn sustain(self, cluster: &Cluster, victim: usize) -> Result<Infallible> {
        let (links, next) = (cluster.links(), (victim + 1) % cluster.size());
        let peers = (0..cluster.size()).filter(|peer| *peer != victim);
        let both_ways = peers.clone().flat_map(|peer| [(peer, victim), (victim, peer)]);
        match self {
            GrayFault::BrokenLink => {
                links.cut(victim, next);
                links.cut(next, victim);
            }
            GrayFault::SlowSyncs => cluster.delay_disk(victim, DISK_DELAY, Duration::ZERO)?,
            GrayFault::SlowReads => cluster.delay_disk(victim, Duration::ZERO, DISK_DELAY)?,
            GrayFault::SlowNetwork => both_ways.for_each(|(a, b)| links.delay(a, b, LINK_DELAY)),
            GrayFault::Stutter => loop {
                cluster.pause(victim)?;
                sleep(STUTTER_STOPPED).await;
                cluster.resume(victim)?;
                sleep(STUTTER_RUNNING).await;
            },
            GrayFault::DiskStall => cluster.delay_disk(victim, Duration::MAX, Duration::ZERO)?,
            GrayFault::Undialable => peers.for_each(|peer| links.cut_dialed(peer, victim)),
            GrayFault::InboundCut => peers.for_each(|peer| links.cut(peer, victim)),
            GrayFault::PacketLoss => both_ways.for_each(|(a, b)| links.lose(a, b, LOSS_PERCENT)),
        }
        std::future::pending().await
    }
}
