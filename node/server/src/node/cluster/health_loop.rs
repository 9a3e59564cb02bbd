//! The loop that drives the [`HealthMonitor`]: it pings the peers, and acts on the verdicts.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_liveness::{HealthMonitor, Measurements, PING_INTERVAL, PeerRegion, Surroundings};
use crdb_proto::admin::{LinkFault, Slowness};
use crdb_proto::peer::{HealthReport, Ping};
use crdb_raftstore::Input;
use crdb_settings::{RELAY_OUTSIDE_REGION, SLOW_NODE_SHEDDING, Settings, Version};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tracing::{info, warn};

use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::node::store::disk_health::DiskHealth;
use crate::node::store::inbox::Inbox;
use crate::peer::{Identity, PeerLinks};

/// The driver of the health monitor.
pub(crate) struct HealthLoop {
    pub(crate) own: Identity,
    pub(crate) monitor: Arc<Mutex<HealthMonitor>>,
    pub(crate) links: Arc<PeerLinks>,
    pub(crate) disk: Arc<DiskHealth>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) clock: Clock,
    pub(crate) tracker: TaskTracker,
    /// Whether the node is ready, apart from its slowness.
    pub(crate) is_ready: Box<dyn Fn() -> bool + Send + Sync>,
}

impl HealthLoop {
    pub(crate) async fn run(self) {
        let (pings, mut pingers) = (watch::Sender::new(Ping::default()), BTreeMap::new());
        let (mut logged, mut was_isolated) = (HealthReport::default(), false);
        loop {
            let due = elapsed() + PING_INTERVAL;
            tokio::time::sleep(PING_INTERVAL).await;
            if self.own.version.get() < Version::V0_2 {
                continue;
            }
            let around = self.surroundings();
            pingers.retain(|peer, _| around.peers.contains_key(peer));
            for peer in around.peers.keys() {
                pingers.entry(*peer).or_insert_with(|| self.spawn_pinger(*peer, pings.subscribe()));
            }
            let now = elapsed();
            let (sync, read) = (self.disk.syncs.latest(now), self.disk.reads.latest(now));
            let scheduling = now.saturating_sub(due);
            // A pause of the whole process is over by now, and so is the store's.
            let step = self.disk.steps.running_for(now).unwrap_or_default();
            let step = step.saturating_sub(scheduling);
            let measured = Measurements { scheduling, sync, read, step };
            let round = self.monitor.lock().round(now, measured, around);
            pings.send_replace(round.ping);
            round.reroutes.into_iter().for_each(|it| self.links.reroute(it));
            if std::mem::replace(&mut was_isolated, round.is_isolated) != round.is_isolated {
                self.inbox.push(Input::Isolated(round.is_isolated));
            }
            let report = self.monitor.lock().report().clone();
            log_changes(&logged, &report);
            logged = report;
        }
    }

    fn surroundings(&self) -> Surroundings {
        let own = self.view.region(self.own.node_id);
        let region = |peer| match (&own, self.view.region(peer)) {
            (Some(own), Some(other)) if *own == other => PeerRegion::Same,
            (Some(_), Some(other)) => PeerRegion::Other(other),
            _ => PeerRegion::Unknown,
        };
        let peers = self.view.peers(self.own.node_id, self.clock.now(), elapsed());
        Surroundings {
            peers: peers.into_iter().map(|peer| (peer, region(peer))).collect(),
            serves: (self.is_ready)(),
            may_shed: self.settings.get(SLOW_NODE_SHEDDING),
            may_leave_region: self.settings.get(RELAY_OUTSIDE_REGION),
        }
    }

    fn spawn_pinger(&self, peer: NodeId, pings: watch::Receiver<Ping>) -> AbortOnDropHandle<()> {
        let monitor = Arc::clone(&self.monitor);
        AbortOnDropHandle::new(self.tracker.spawn(self.links.ping_link(peer).run(pings, monitor)))
    }
}

fn log_changes(old: &HealthReport, new: &HealthReport) {
    let verdict = |report: &HealthReport| report.slowness.map(|it| (it.cause, it.sheds));
    match new.slowness {
        _ if verdict(old) == verdict(new) => {}
        Some(it @ Slowness { own_millis, peers_millis, sheds, .. }) => {
            warn!(cause = ?it.cause(), own_millis, peers_millis, sheds, "this node is slow");
        }
        None => info!("this node is no longer slow"),
    }
    for &LinkFault { peer, broken, delay_millis, relay } in &new.link_faults {
        if !old.link_faults.iter().any(|it| (it.peer, it.broken, it.relay) == (peer, broken, relay))
        {
            warn!(peer, broken, delay_millis, relay, "the link to a peer is faulty");
        }
    }
    for &LinkFault { peer, .. } in &old.link_faults {
        if new.link_faults.iter().all(|it| it.peer != peer) {
            info!(peer, "the link to a peer no longer counts as faulty");
        }
    }
}
