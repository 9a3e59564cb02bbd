//! The driver of the [`crate::formation`] state machine: it sends the join requests and bootstrap
//! votes, and writes the `STORE` file, until the node belongs to a cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::peer::{JoinRequest, JoinResponse};
use crdb_settings::Version;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::{Code, Status};
use tracing::{info, warn};
use uuid::Uuid;

use crate::address::Address;
use crate::clock::elapsed;
use crate::formation::{Action, VOTE_TIMEOUT, VoteOutcome};
use crate::node::error::NodeError;
use crate::node::lifecycle::StartStatus;
use crate::node::process::Process;
use crate::peer::{call_any, call_each};
use crate::status_detail::{NOT_INITIALIZED, OTHER_VERSION, STARTING, detail};
use crate::store_file::{Bootstrap, StoreMembership};

/// The interval at which the state machine is ticked.
const TICK: Duration = Duration::from_millis(50);
/// The delay between attempts to join through the same `--join` entry.
const JOIN_RETRY: Duration = Duration::from_millis(300);
/// The minimum interval between warnings about unreachable `--join` entries.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The outcome of a call to a `--join` entry.
enum CallOutcome {
    Vote { attempt: String, peer: Address, outcome: VoteOutcome },
    Join { peer: Address, outcome: Box<Result<JoinResponse, Status>> },
}

struct FormationDriver<'a> {
    process: &'a Process,
    calls: JoinSet<CallOutcome>,
    /// The time of the next join request to each entry. An entry is absent during its request.
    next_join: BTreeMap<Address, Duration>,
    last_warning: Duration,
}

/// Joins or bootstraps a cluster, and returns the membership written to the `STORE` file.
pub(super) async fn become_member(
    process: &Process,
    init_actions: &mut mpsc::Receiver<Vec<Action>>,
) -> Result<(StoreMembership, StartStatus), NodeError> {
    let mut driver = FormationDriver {
        process,
        calls: JoinSet::new(),
        next_join: process.join_peers().into_iter().map(|entry| (entry, Duration::ZERO)).collect(),
        last_warning: elapsed(),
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

/// The membership once the node has one, or `None` if formation continues.
type FormationStep = Result<Option<(StoreMembership, StartStatus)>, NodeError>;

impl FormationDriver<'_> {
    fn tick(&mut self) -> FormationStep {
        let now = elapsed();
        let due: Vec<Address> =
            self.next_join.iter().filter(|(_, at)| **at <= now).map(|(a, _)| a.clone()).collect();
        for peer in due {
            self.next_join.remove(&peer);
            let descriptor = Some(self.process.descriptor(NodeId(0)));
            let (config, limits) = (&self.process.config, self.process.limits());
            let expected_cluster_id = config.expected_cluster_id.clone().unwrap_or_default();
            let request =
                JoinRequest { descriptor, cluster_id: String::new(), expected_cluster_id };
            let timeout =
                if config.site.is_some() { limits.site_join_timeout } else { limits.call_timeout };
            let dialer = self.process.dialer.clone();
            self.calls.spawn(async move {
                let address = peer.to_string();
                // Try the resolved addresses in turn: each successful call would allocate a node
                // id.
                let call = call_any(&address, &dialer, timeout, |mut client| {
                    let request = request.clone();
                    async move { client.join(request).await }
                });
                let outcome = Box::new(call.await);
                CallOutcome::Join { peer, outcome }
            });
        }
        let actions = self.process.forming.machine.lock().tick(now);
        self.perform(actions)
    }

    fn perform(&mut self, actions: Vec<Action>) -> FormationStep {
        for action in actions {
            match action {
                Action::RequestVote { peer, request } => {
                    let dialer = self.process.dialer.clone();
                    self.calls.spawn(async move {
                        let attempt = request.attempt.clone();
                        let address = peer.to_string();
                        let call = call_each(&address, &dialer, VOTE_TIMEOUT, |mut client| {
                            let request = request.clone();
                            async move { client.promise(request).await }
                        });
                        let outcome = match call.await {
                            Ok(answers) => {
                                VoteOutcome::of_all(answers.into_iter().map(Result::ok).collect())
                            }
                            Err(_) => VoteOutcome::Unreachable,
                        };
                        CallOutcome::Vote { attempt, peer, outcome }
                    });
                }
                Action::Bootstrap { attempt, cluster_id, silent } => {
                    if let Some(member) = self.bootstrap(&attempt, cluster_id, &silent)? {
                        return Ok(Some((member, StartStatus::NewCluster)));
                    }
                }
                Action::InitFailed(refusal) => self.process.forming.finish_init(Err(refusal)),
            }
        }
        Ok(None)
    }

    /// Writes the `STORE` file that makes this node the first of a new cluster.
    fn bootstrap(
        &self,
        attempt: &str,
        cluster_id: Option<String>,
        silent: &[Address],
    ) -> Result<Option<StoreMembership>, NodeError> {
        let cluster_id = cluster_id.unwrap_or_else(|| Uuid::new_v4().to_string());
        let member = first_member(self.process, cluster_id.clone());
        let formation = &self.process.forming.machine;
        let in_time = || formation.lock().may_write(attempt, elapsed());
        // A new cluster has no older nodes, so it starts at the newest version.
        if !self.process.save_membership(&member, Version::newest(), in_time)? {
            warn!("the STORE file could not be written in time; starting over");
            let actions = formation.lock().write_failed(attempt, elapsed());
            for action in actions {
                if let Action::InitFailed(refusal) = action {
                    self.process.forming.finish_init(Err(refusal));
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

    fn handle(&mut self, event: CallOutcome) -> FormationStep {
        let now = elapsed();
        match event {
            CallOutcome::Vote { attempt, peer, outcome } => {
                if let VoteOutcome::Response(response) = &outcome
                    && !response.promised
                {
                    info!(%peer, reason = response.reason, "bootstrap vote refused");
                }
                let actions =
                    self.process.forming.machine.lock().on_response(&attempt, &peer, &outcome, now);
                self.perform(actions)
            }
            CallOutcome::Join { peer, outcome } => {
                self.next_join.insert(peer.clone(), now + JOIN_RETRY);
                let expected = self.process.config.expected_cluster_id.as_ref();
                match *outcome {
                    Ok(response) if expected.is_some_and(|id| *id != response.cluster_id) => {
                        let text = format!("it belongs to cluster {}", response.cluster_id);
                        self.on_join_failure(&peer, &Status::failed_precondition(text), now);
                    }
                    Ok(response) => return self.on_joined(&peer, response).map(Some),
                    Err(status) if is_version_refusal(&status) => {
                        return Err(NodeError::refused(&peer, &status));
                    }
                    Err(status) => self.on_join_failure(&peer, &status, now),
                }
                Ok(None)
            }
        }
    }

    fn on_join_failure(&mut self, peer: &Address, status: &Status, now: Duration) {
        if detail(status).is_some_and(|detail| detail.reason == NOT_INITIALIZED) {
            self.process.forming.machine.lock().peer_reachable(peer, now);
            return;
        }
        // The peer will admit this node shortly, so `--background` should keep waiting.
        if detail(status).is_some_and(|detail| detail.reason == STARTING) {
            return;
        }
        if status.code() == Code::FailedPrecondition {
            status.message().clone_into(&mut self.process.forming.join_refusal.lock());
        }
        self.process.forming.machine.lock().peer_unreachable(peer);
        if now > self.last_warning + WARNING_INTERVAL {
            self.last_warning = now;
            warn!(
                %peer,
                reason = status.message(),
                "cannot join through this node yet: check that it runs and that --join names it"
            );
        }
    }

    fn on_joined(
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
        let version = Version::from_wire(response.active_version);
        version.check_own().map_err(NodeError::Version)?;
        self.process.save_membership(&member, version, || true)?;
        self.process.forming.machine.lock().set_member(response.cluster_id.clone());
        info!(%peer, cluster_id = response.cluster_id, node = %NodeId(response.node_id), "joined");
        self.process.gossip.merge_join_response(response);
        Ok((member, StartStatus::NewNode))
    }
}

/// Returns the membership of the node that bootstraps a new cluster.
pub(super) fn first_member(process: &Process, cluster_id: String) -> StoreMembership {
    let list = process.config.mode.join_list();
    let position = list.position(&process.advertised.rpc);
    let reserved = match position {
        Some(_) => list.entries().iter().map(ToString::to_string).collect(),
        None => Vec::new(),
    };
    let node_id = position.and_then(|at| u32::try_from(at + 1).ok()).unwrap_or(1);
    StoreMembership { cluster_id, node_id, bootstrap: Some(Bootstrap { reserved }) }
}

/// Whether a member refused the join because this binary cannot run the cluster's version.
fn is_version_refusal(status: &Status) -> bool {
    detail(status).is_some_and(|detail| detail.reason == OTHER_VERSION)
}
