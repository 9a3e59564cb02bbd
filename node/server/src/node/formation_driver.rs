//! The driver of the [`crate::formation`] state machine: it sends the join requests and bootstrap
//! votes, and writes the `STORE` file, until the node belongs to a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::peer::{JoinRequest, JoinResponse};
use crdb_settings::Version;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;
use tracing::{info, warn};
use uuid::Uuid;

use super::shared::Shared;
use super::{NodeError, StartStatus};
use crate::address::Address;
use crate::clock::elapsed;
use crate::formation::{Action, InitRefusal, VOTE_TIMEOUT, VoteOutcome};
use crate::peer::{call_any, call_each};
use crate::status_detail::{NOT_INITIALIZED, OTHER_VERSION, STARTING, detail};
use crate::store_file::{Bootstrap, StoreIdent, StoreMembership};

/// The interval at which the state machine is ticked.
const TICK: Duration = Duration::from_millis(50);
/// The delay between attempts to join through the same `--join` entry.
const JOIN_RETRY: Duration = Duration::from_millis(300);
/// The minimum interval between warnings about unreachable `--join` entries.
const COMPLAIN: Duration = Duration::from_secs(10);

enum Event {
    Promise { attempt: String, peer: Address, answer: VoteOutcome },
    Join { peer: Address, answer: Box<Result<JoinResponse, Status>> },
}

struct Driver<'a> {
    shared: &'a Arc<Shared>,
    calls: JoinSet<Event>,
    /// The time of the next join request to each entry. An entry is absent during its request.
    next_join: BTreeMap<Address, Duration>,
    complained: Duration,
}

/// Joins or bootstraps a cluster, and returns the membership written to the `STORE` file.
pub(crate) async fn become_member(
    shared: &Arc<Shared>,
    init_actions: &mut mpsc::Receiver<Vec<Action>>,
) -> Result<(StoreMembership, StartStatus), NodeError> {
    let list = shared.config.mode.join_list();
    let own = shared.advertised.rpc.normalized();
    let others = list.entries().iter().filter(|entry| **entry != own);
    let mut driver = Driver {
        shared,
        calls: JoinSet::new(),
        next_join: others.map(|entry| (entry.clone(), Duration::ZERO)).collect(),
        complained: elapsed(),
    };
    let mut ticks = tokio::time::interval(TICK);
    loop {
        let event = tokio::select! {
            _ = ticks.tick() => None,
            Some(actions) = init_actions.recv() => {
                if let Some(done) = driver.perform(actions)? {
                    return Ok(done);
                }
                None
            }
            Some(event) = driver.calls.join_next() => event.ok(),
        };
        let done = match event {
            None => driver.tick()?,
            Some(event) => driver.handle(event)?,
        };
        if let Some(done) = done {
            return Ok(done);
        }
    }
}

type Outcome = Result<Option<(StoreMembership, StartStatus)>, NodeError>;

impl Driver<'_> {
    fn tick(&mut self) -> Outcome {
        let now = elapsed();
        let due: Vec<Address> =
            self.next_join.iter().filter(|(_, at)| **at <= now).map(|(a, _)| a.clone()).collect();
        for peer in due {
            self.next_join.remove(&peer);
            let descriptor = Some(self.shared.descriptor());
            let request = JoinRequest { descriptor, cluster_id: String::new() };
            let limits = *self.shared.limits();
            self.calls.spawn(async move {
                let address = peer.to_string();
                // Try the resolved addresses in turn: each successful call would allocate a node
                // id.
                let call = call_any(&address, &limits, |mut client| {
                    let request = request.clone();
                    async move { client.join(request).await }
                });
                let answer = Box::new(call.await);
                Event::Join { peer, answer }
            });
        }
        let actions = self.shared.forming.machine.lock().tick(now);
        self.perform(actions)
    }

    fn perform(&mut self, actions: Vec<Action>) -> Outcome {
        for action in actions {
            match action {
                Action::RequestVote { peer, request } => {
                    let limits = *self.shared.limits();
                    self.calls.spawn(async move {
                        let attempt = request.attempt.clone();
                        let address = peer.to_string();
                        let call = call_each(&address, &limits, VOTE_TIMEOUT, |mut client| {
                            let request = request.clone();
                            async move { client.promise(request).await }
                        });
                        let answer = match call.await {
                            Ok(answers) => {
                                VoteOutcome::of_all(answers.into_iter().map(Result::ok).collect())
                            }
                            Err(_) => VoteOutcome::Unreachable,
                        };
                        Event::Promise { attempt, peer, answer }
                    });
                }
                Action::Bootstrap { attempt, cluster_id, silent } => {
                    if let Some(member) = self.bootstrap(&attempt, cluster_id, &silent)? {
                        return Ok(Some((member, StartStatus::NewCluster)));
                    }
                }
                Action::InitFailed(refusal) => self.init_failed(refusal),
            }
        }
        Ok(None)
    }

    fn init_failed(&self, refusal: InitRefusal) {
        if let Some(waiter) = self.shared.forming.init_waiter.lock().take() {
            drop(waiter.send(Err(refusal)));
        }
    }

    /// Writes the `STORE` file that makes this node the first of a new cluster.
    fn bootstrap(
        &self,
        attempt: &str,
        cluster_id: Option<String>,
        silent: &[Address],
    ) -> Result<Option<StoreMembership>, NodeError> {
        let cluster_id = cluster_id.unwrap_or_else(|| Uuid::new_v4().to_string());
        let member = first_member(self.shared, cluster_id.clone());
        let formation = &self.shared.forming.machine;
        let in_time = || formation.lock().may_write(attempt, elapsed());
        // A new cluster has no older nodes, so it starts at the newest version.
        if !save(self.shared, &member, Version::NEWEST, in_time)? {
            warn!("the STORE file could not be written in time; starting over");
            let told = formation.lock().write_failed(attempt, elapsed());
            for action in told {
                if let Action::InitFailed(refusal) = action {
                    self.init_failed(refusal);
                }
            }
            return Ok(None);
        }
        formation.lock().set_member(cluster_id.clone());
        info!(cluster_id, "initialized new cluster");
        for peer in silent {
            warn!(%peer, "this node of --join did not answer while the cluster was initialized");
        }
        Ok(Some(member))
    }

    fn handle(&mut self, event: Event) -> Outcome {
        let now = elapsed();
        match event {
            Event::Promise { attempt, peer, answer } => {
                if let VoteOutcome::Response(response) = &answer
                    && !response.promised
                {
                    info!(%peer, reason = response.reason, "no promise");
                }
                let actions =
                    self.shared.forming.machine.lock().on_response(&attempt, &peer, &answer, now);
                self.perform(actions)
            }
            Event::Join { peer, answer } => {
                self.next_join.insert(peer.clone(), now + JOIN_RETRY);
                match *answer {
                    Ok(response) => return self.joined(&peer, response).map(Some),
                    Err(status) if is_of_other_version(&status) => {
                        return Err(NodeError::refused(&peer, &status));
                    }
                    Err(status) => self.not_joined(&peer, &status, now),
                }
                Ok(None)
            }
        }
    }

    fn not_joined(&mut self, peer: &Address, status: &Status, now: Duration) {
        if detail(status).is_some_and(|detail| detail.reason == NOT_INITIALIZED) {
            self.shared.forming.machine.lock().peer_reachable(peer, now);
            return;
        }
        // The peer will admit this node shortly, so `--background` should keep waiting.
        if detail(status).is_some_and(|detail| detail.reason == STARTING) {
            return;
        }
        self.shared.forming.machine.lock().peer_unreachable(peer);
        if now > self.complained + COMPLAIN {
            self.complained = now;
            warn!(
                %peer,
                reason = status.message(),
                "cannot join through this node yet: check that it runs and that --join names it"
            );
        }
    }

    fn joined(
        &self,
        peer: &Address,
        response: JoinResponse,
    ) -> Result<(StoreMembership, StartStatus), NodeError> {
        if response.cluster_id.is_empty() || response.node_id == 0 {
            return Err(NodeError::BadJoin { peer: peer.clone() });
        }
        let member = StoreMembership {
            cluster_id: response.cluster_id.clone(),
            node_id: response.node_id,
            bootstrap: None,
        };
        let version = Version::named(response.active_version);
        version.check_own().map_err(NodeError::Version)?;
        save(self.shared, &member, version, || true)?;
        self.shared.forming.machine.lock().set_member(response.cluster_id.clone());
        info!(%peer, cluster_id = response.cluster_id, node = %NodeId(response.node_id), "joined");
        learn(self.shared, response);
        Ok((member, StartStatus::NewNode))
    }
}

/// Takes in what a member says about the cluster.
pub(crate) fn learn(shared: &Shared, response: JoinResponse) {
    for node in response.nodes {
        shared.view.update_descriptor(node);
    }
    for range in response.ranges {
        shared.cache.insert(range);
    }
}

/// Returns the membership of the node that bootstraps a new cluster.
pub(crate) fn first_member(shared: &Shared, cluster_id: String) -> StoreMembership {
    let list = shared.config.mode.join_list();
    let position = list.position(&shared.advertised.rpc);
    let reserved = match position {
        Some(_) => list.entries().iter().map(ToString::to_string).collect(),
        None => Vec::new(),
    };
    let node_id = position.and_then(|at| u32::try_from(at + 1).ok()).unwrap_or(1);
    StoreMembership { cluster_id, node_id, bootstrap: Some(Bootstrap { reserved }) }
}

/// Writes the `STORE` file if `still_allowed` when it is about to take effect. From then on the
/// node may write what came with the cluster's `version`.
pub(crate) fn save(
    shared: &Shared,
    member: &StoreMembership,
    version: Version,
    still_allowed: impl FnOnce() -> bool,
) -> Result<bool, NodeError> {
    let store_uuid = shared.store_uuid.clone();
    let ident = StoreIdent { store_uuid, version, member: Some(member.clone()) };
    let saved = shared.dir.save(&ident, still_allowed).map_err(NodeError::StoreDir)?;
    if saved {
        shared.version.raise(version);
    }
    Ok(saved)
}

/// Whether a member refused the join because this binary cannot run the cluster's version.
pub(crate) fn is_of_other_version(status: &Status) -> bool {
    detail(status).is_some_and(|detail| detail.reason == OTHER_VERSION)
}
