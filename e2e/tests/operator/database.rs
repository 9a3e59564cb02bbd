//! A fake database: an admin server for each pod, with as much membership as the operator can see.
//!
//! A store belongs to a volume claim, or to the pod if there is no claim. A recreated pod finds its
//! store again; a recreated claim has an empty one.

mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use crdb_proto::admin::Membership;
use crdb_proto::admin::admin_server::AdminServer;
use k8s_openapi::jiff::Timestamp;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use self::server::Node;
use crate::accounts::Accounts;
use crate::jobs::Jobs;
use crate::membership::Memberships;
use crate::mounts::Mounts;
use crate::points::Points;
use crate::site_records::SiteRecords;

/// A received `Init` call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InitCall {
    pub(crate) pod: String,
    pub(crate) cluster_id: String,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    cluster_id: Option<String>,
    /// The stores, by the UID of their claim or pod.
    stores: BTreeMap<String, Store>,
    /// The running processes, by pod name.
    running: BTreeMap<String, NodeProcess>,
    init_calls: Vec<InitCall>,
    last_node_id: u32,
    /// Pods whose machine is unreachable.
    cut_off: BTreeSet<String>,
    /// The number of ranges that are reported as under-replicated.
    pub(crate) under_replicated: u64,
    /// The number of ranges that are reported as unavailable.
    pub(crate) unavailable: u64,
    /// The SQL users and databases.
    pub(crate) accounts: Accounts,
    /// The backups and jobs.
    pub(crate) jobs: Jobs,
    /// The membership and decommission state.
    pub(crate) memberships: Memberships,
    /// The state of a database with sites.
    pub(crate) sites: SiteRecords,
    servers: JoinSet<Result<(), tonic::transport::Error>>,
}

#[derive(Debug, Default)]
pub(crate) struct Store {
    uuid: String,
    pub(crate) node_id: Option<u32>,
    address: String,
    site: String,
    /// The time at which the store's process stopped, in Unix nanoseconds, or 0 while it runs.
    silent_since: u64,
}

#[derive(Debug)]
struct NodeProcess {
    pod_uid: String,
    store: String,
    ip: Ipv4Addr,
    stop: Option<oneshot::Sender<()>>,
}

/// The fake database of one cluster.
#[derive(Clone, Debug)]
pub(crate) struct Database {
    state: Arc<Mutex<State>>,
    /// The second and third bytes of this database's loopback addresses.
    block: (u8, u8),
    port: u16,
    /// The prefix that keeps the pods of one site apart from their namesakes, or empty.
    prefix: String,
    /// Wakes the kubelet when the readiness of a node may have changed.
    pub(crate) changed: Arc<Notify>,
    /// The points at which the test kills the operator.
    pub(crate) points: Points,
    /// The certificates of the nodes.
    pub(crate) mounts: Mounts,
}

impl Database {
    /// Creates a database whose nodes listen on `port` at the loopback addresses of `block`.
    pub(crate) fn new(block: (u8, u8), port: u16) -> Database {
        Database {
            state: Arc::default(),
            block,
            port,
            prefix: String::new(),
            changed: Arc::default(),
            points: Points::default(),
            mounts: Mounts::default(),
        }
    }

    /// Creates the database of a second cluster, on other addresses of the same block.
    pub(crate) fn sibling(&self) -> Database {
        Database::new((self.block.0, self.block.1 + 1), self.port)
    }

    /// Returns this database as the kubelet of another site sees it.
    pub(crate) fn at_site(&self, site: &str) -> Database {
        Database { prefix: format!("{site}/"), changed: Arc::default(), ..self.clone() }
    }

    /// Returns the name of a pod among those of all sites.
    pub(crate) fn key(&self, pod: &str) -> String {
        format!("{}{pod}", self.prefix)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns all `Init` calls so far.
    pub(crate) fn init_calls(&self) -> Vec<InitCall> {
        self.state().init_calls.clone()
    }

    /// Returns the cluster id, once initialized.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.state().cluster_id.clone()
    }

    /// Starts a pod's process unless it is running, and returns its IP address.
    pub(crate) fn start(
        &self,
        pod: &str,
        pod_uid: &str,
        store: &str,
        (address, site): (&str, &str),
    ) -> Result<IpAddr> {
        let pod = &self.key(pod);
        let mut state = self.state();
        if let Some(running) = state.running.get(pod)
            && running.pod_uid == pod_uid
        {
            return Ok(running.ip.into());
        }
        let used: Vec<u8> = state.running.values().map(|r| r.ip.octets()[3]).collect();
        let (a, b) = self.block;
        let last = (1..=250).find(|n| !used.contains(n)).unwrap_or(251);
        let ip = Ipv4Addr::new(127, a, b, last);
        let number = state.stores.len() + 1;
        let uuid = format!("00000000-0000-0000-{a:04x}-{number:012x}");
        let own =
            state.stores.entry(store.to_owned()).or_insert(Store { uuid, ..Store::default() });
        (own.address, own.site, own.silent_since) = (address.to_owned(), site.to_owned(), 0);
        state.sites.note_start(pod);
        let listener = std::net::TcpListener::bind(SocketAddr::from((ip, self.port)))?;
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let node = Node { database: self.clone(), pod: pod.to_owned() };
        let (stop, stopped) = oneshot::channel::<()>();
        let serving = Server::builder().add_service(AdminServer::new(node));
        let stopped = async {
            stopped.await.ok();
        };
        if self.mounts.has(pod) {
            let incoming = self.mounts.incoming(pod, listener);
            state.servers.spawn(serving.serve_with_incoming_shutdown(incoming, stopped));
        } else {
            let incoming = TcpIncoming::from(listener);
            state.servers.spawn(serving.serve_with_incoming_shutdown(incoming, stopped));
        }
        let running = NodeProcess {
            pod_uid: pod_uid.to_owned(),
            store: store.to_owned(),
            ip,
            stop: Some(stop),
        };
        state.running.insert(pod.to_owned(), running);
        Ok(ip.into())
    }

    /// Stops a pod's process.
    pub(crate) fn stop(&self, pod: &str) {
        let mut state = self.state();
        let Some(mut running) = state.running.remove(&self.key(pod)) else { return };
        state.sites.note_stop(&self.key(pod));
        if let Some(store) = state.stores.get_mut(&running.store) {
            store.silent_since = now();
        }
        if let Some(stop) = running.stop.take() {
            stop.send(()).ok();
        }
    }

    /// Simulates the failure of a pod's machine: both its process and its kubelet stop responding.
    pub(crate) fn cut_off(&self, pod: &str) {
        self.state().cut_off.insert(self.key(pod));
        self.stop(pod);
    }

    /// Empties the volume of a running pod and stops its process.
    pub(crate) fn wipe(&self, pod: &str) {
        let key = self.state().running.get(&self.key(pod)).map(|running| running.store.clone());
        let key = key.expect("the pod is running");
        let mut state = self.state();
        let mut store = state.stores.remove(&key).expect("a running pod has a store");
        store.silent_since = now();
        state.stores.insert(format!("wiped-{key}"), store);
        drop(state);
        self.stop(pod);
        self.changed.notify_one();
    }

    /// Backdates the last heartbeat of every stopped node by `by`.
    pub(crate) fn backdate_heartbeats(&self, by: Duration) {
        let by = u64::try_from(by.as_nanos()).unwrap_or(0);
        for store in self.state().stores.values_mut().filter(|store| store.silent_since > 0) {
            store.silent_since -= by;
        }
    }

    /// Brings a pod's machine back.
    pub(crate) fn reconnect(&self, pod: &str) {
        self.state().cut_off.remove(&self.key(pod));
        self.changed.notify_one();
    }

    /// Whether a pod's machine is unreachable.
    pub(crate) fn is_cut_off(&self, pod: &str) -> bool {
        self.state().cut_off.contains(&self.key(pod))
    }

    /// Returns the names and UIDs of the pods whose process is running.
    pub(crate) fn running(&self) -> Vec<(String, String)> {
        let state = self.state();
        let own = state.running.iter().filter_map(|(key, process)| {
            let pod = key.strip_prefix(&self.prefix).filter(|it| !it.contains('/'))?;
            Some((pod.to_owned(), process.pod_uid.clone()))
        });
        own.collect()
    }

    /// Joins a pod's node to the cluster, if that is initialized. Returns whether the node is
    /// ready.
    pub(crate) fn join(&self, pod: &str) -> bool {
        let mut state = self.state();
        if state.cluster_id.is_none() {
            return false;
        }
        let Some(store) = state.running.get(&self.key(pod)).map(|running| running.store.clone())
        else {
            return false;
        };
        if state
            .stores
            .get(&store)
            .is_some_and(|it| it.node_id.is_none() && !state.sites.admits(&it.site))
        {
            return false;
        }
        // Prefer the slot number as node id, so that ids do not depend on the order of joining.
        let slot = pod.strip_suffix("-0").and_then(|slot| slot.rsplit_once('-')?.1.parse().ok());
        let taken = |id: &u32| state.stores.values().any(|store| store.node_id == Some(*id));
        let next = slot.filter(|id| !taken(id)).unwrap_or(state.last_node_id + 1);
        let Some(store) = state.stores.get_mut(&store) else { return false };
        let node_id = *store.node_id.get_or_insert(next);
        state.last_node_id = state.last_node_id.max(node_id);
        // A decommissioning or draining node is not ready for clients.
        let draining = state.memberships.draining.contains(&node_id);
        !draining && state.memberships.membership(node_id) == Membership::Active
    }
}

/// Returns the current time in Unix nanoseconds.
fn now() -> u64 {
    u64::try_from(Timestamp::now().as_nanosecond()).unwrap_or(0)
}
