//! The bootstrap protocol, which decides when a new cluster is created and by which node.
//!
//! It is a state machine over time and messages, without sockets or clocks. Before a node
//! bootstraps, it requests a vote (a *promise* on the wire) from each entry of `--join`. A node
//! that already has a cluster id only answers [`PromiseRequest`]s with that id.
//!
//! * Automatic bootstrap runs on the node that is first in its own `--join`. Once all other entries
//!   were recently reachable, it requests their votes, and bootstraps if all are granted within the
//!   write window.
//! * `crdb init` requests the same votes, and bootstraps unless an entry objects. An unreachable
//!   node does not object, so that one late machine cannot block the cluster. Running `init` on
//!   both sides of a network partition therefore creates two clusters. When the partition heals,
//!   their nodes find that `--join` names another cluster, stop with an error, and keep their data.
//!
//! Under an orchestrator, an entry may resolve to several nodes, including this one. All of them
//! must vote; see [`VoteOutcome::of_all`].
//!
//! Invariants:
//! 1. A node with an outstanding vote neither bootstraps nor votes for another attempt.
//! 2. A vote is binding for [`VOTE_VALIDITY`]. The candidate writes its `STORE` file within
//!    [`WRITE_WINDOW`] of requesting the first vote that was granted, or starts over.
//! 3. Votes are not persisted, so a restarted node neither votes nor bootstraps until
//!    [`VOTE_VALIDITY`] has passed since its start.
//! 4. A node that knows of a cluster id among its peers never creates a second cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdb_proto::peer::{PromiseRefusal, PromiseRequest, PromiseResponse};

use crate::address::{Address, JoinList};

/// The time for which a bootstrap vote is binding.
pub const VOTE_VALIDITY: Duration = Duration::from_secs(10);
/// The time after the first granted vote within which the `STORE` file must be written.
pub const WRITE_WINDOW: Duration = Duration::from_secs(5);
/// The delay between two requests to a peer, and before a failed attempt is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A peer that responded within this window counts as reachable.
const REACHABLE_WINDOW: Duration = Duration::from_secs(3);
/// The timeout for one vote request, after which the peer counts as unreachable.
pub const VOTE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The time for which `init` retries unreachable peers. Even with a final request, it stays within
/// the [`WRITE_WINDOW`].
const INIT_TIMEOUT: Duration = Duration::from_secs(3);

/// An action that the state machine's driver must perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Send a vote request, and pass the outcome to [`Formation::on_response`].
    RequestVote {
        /// The recipient.
        peer: Address,
        /// The request to send.
        request: PromiseRequest,
    },
    /// Write the `STORE` file, provided that [`Formation::may_write`] still holds at that moment.
    Bootstrap {
        /// The attempt id, to be passed to later calls.
        attempt: String,
        /// The requested cluster id, or `None` to generate one.
        cluster_id: Option<String>,
        /// The `--join` entries that did not respond.
        silent: Vec<Address>,
    },
    /// Fail the pending `init` call.
    InitFailed(InitRefusal),
}

/// The error for a refused `init`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InitRefusal {
    /// The cluster already exists.
    #[error("cluster has already been initialized")]
    AlreadyInitialized {
        /// The id of the existing cluster.
        cluster_id: String,
    },
    /// Another bootstrap is in progress. A retry may succeed, or find the cluster initialized.
    #[error("the cluster is being initialized by another node: {0}; try again in a few seconds")]
    InProgress(String),
    /// The votes expired because the disk or the peers were too slow.
    #[error(
        "the cluster could not be initialized in time: the disk or the other nodes are slow; try again"
    )]
    TooSlow,
    /// This node has just restarted, and a vote from before the restart may still be binding.
    #[error("this node was restarted a moment ago; try again in {} seconds", .0.as_secs() + 1)]
    RecentlyStarted(Duration),
}

/// The outcome of a vote request to one `--join` entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VoteOutcome {
    /// The peer responded.
    Response(PromiseResponse),
    /// The peer did not respond.
    Unreachable,
    /// The entry resolves to several processes; some granted their vote and the rest did not
    /// respond.
    Incomplete,
}

impl VoteOutcome {
    /// Combines the responses of all processes that one name resolves to; `None` means no response.
    /// A cluster member takes precedence over a refusal, and a refusal over no response. The vote
    /// is granted only if all grant it.
    #[must_use]
    pub fn of_all(answers: Vec<Option<PromiseResponse>>) -> Self {
        let complete = answers.iter().all(Option::is_some);
        let mut answers: Vec<PromiseResponse> = answers.into_iter().flatten().collect();
        answers.sort_by_key(|answer| (answer.cluster_id.is_empty(), answer.promised));
        match answers.into_iter().next() {
            None => Self::Unreachable,
            Some(worst) if worst.promised && !complete => Self::Incomplete,
            Some(worst) => Self::Response(worst),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct GrantedVote {
    attempt: String,
    to: String,
    until: Duration,
}

#[derive(Debug, Clone)]
struct Attempt {
    id: String,
    manual: bool,
    cluster_id: Option<String>,
    began: Duration,
    /// The send time of the earliest request that was granted.
    first_vote: Option<Duration>,
    peers: BTreeMap<Address, VoterState>,
    writing: bool,
}

#[derive(Debug, Clone, Default)]
struct VoterState {
    requested_at: Option<Duration>,
    in_flight: bool,
    granted: bool,
    responded: bool,
}

/// The bootstrap state machine of one node.
#[derive(Debug)]
pub struct Formation {
    own: Address,
    join: JoinList,
    auto: bool,
    abstain_until: Duration,
    seed: u64,
    attempts: u64,
    last_reached: BTreeMap<Address, Duration>,
    /// The entries that did not respond to the latest request.
    unreachable: BTreeSet<Address>,
    vote: Option<GrantedVote>,
    attempt: Option<Attempt>,
    not_before: Duration,
    cluster_id: Option<String>,
}

impl Formation {
    /// Creates the state machine of a node that advertises `own` and started at `now`. `restarted`
    /// is set if an earlier process used its store. `seed` makes its attempt ids unique.
    #[must_use]
    pub fn new(
        own: Address,
        join: JoinList,
        auto: bool,
        restarted: bool,
        seed: u64,
        now: Duration,
    ) -> Self {
        Self {
            own: own.normalized(),
            join,
            auto,
            abstain_until: if restarted { now + VOTE_VALIDITY } else { Duration::ZERO },
            seed,
            attempts: 0,
            last_reached: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            vote: None,
            attempt: None,
            not_before: now,
            cluster_id: None,
        }
    }

    /// Records that this node has joined or created a cluster.
    pub fn set_member(&mut self, cluster_id: String) {
        self.cluster_id = Some(cluster_id);
        self.attempt = None;
        self.vote = None;
    }

    /// Whether this node belongs to a cluster.
    #[must_use]
    pub fn is_member(&self) -> bool {
        self.cluster_id.is_some()
    }

    /// Records that an uninitialized process responded at `peer`.
    pub fn peer_reachable(&mut self, peer: &Address, now: Duration) {
        self.last_reached.insert(peer.normalized(), now);
        self.unreachable.remove(&peer.normalized());
    }

    /// Records that `peer` did not respond.
    pub fn peer_unreachable(&mut self, peer: &Address) {
        self.unreachable.insert(peer.normalized());
    }

    /// Whether every entry that was contacted responded to the latest request.
    #[must_use]
    pub fn all_peers_reachable(&self) -> bool {
        self.unreachable.is_empty()
    }

    /// Whether this node is blocked on an outside event: the start of another node, or a call of
    /// `init`.
    #[must_use]
    pub fn waits_for_others(&self) -> bool {
        let mut others = self.join.entries().iter().filter(|entry| **entry != self.own);
        let needs_init = !self.auto && others.all(|peer| self.last_reached.contains_key(peer));
        self.cluster_id.is_none() && (needs_init || !self.all_peers_reachable())
    }

    /// Advances time to `now` and returns the actions that are due.
    pub fn tick(&mut self, now: Duration) -> Vec<Action> {
        if self.vote.as_ref().is_some_and(|vote| vote.until <= now) {
            self.vote = None;
        }
        if self.cluster_id.is_some() {
            return Vec::new();
        }
        if let Some(attempt) = &self.attempt {
            let lapsed = attempt.first_vote.is_some_and(|first| now >= first + WRITE_WINDOW);
            if lapsed && !attempt.writing {
                let actions = self.expire_attempt(now);
                if !actions.is_empty() {
                    return actions;
                }
            }
        }
        if self.attempt.is_none() && self.may_auto_bootstrap(now) {
            self.begin(None, false, now);
        }
        self.drive(now)
    }

    /// Handles another node's vote request.
    pub fn on_request(&mut self, request: &PromiseRequest, now: Duration) -> PromiseResponse {
        let refuse = |refusal: PromiseRefusal, reason: String, cluster_id: Option<&String>| {
            PromiseResponse {
                promised: false,
                reason,
                cluster_id: cluster_id.cloned().unwrap_or_default(),
                refusal: refusal.into(),
            }
        };
        if let Some(id) = &self.cluster_id {
            let reason = format!("this node belongs to cluster {id}");
            return refuse(PromiseRefusal::Member, reason, Some(id));
        }
        if !request.manual && request.join_hash != self.join.hash() {
            let reason = "the nodes were started with different --join lists".to_owned();
            return refuse(PromiseRefusal::JoinListDiffers, reason, None);
        }
        if let Some(attempt) = &self.attempt {
            if attempt.id == request.attempt {
                // This is the node's own request: the `--join` entry resolves to several nodes,
                // including this one.
                return PromiseResponse { promised: true, ..PromiseResponse::default() };
            }
            let reason =
                format!("{} is initializing the cluster itself ({})", self.own, attempt.id);
            return refuse(PromiseRefusal::OtherPromise, reason, None);
        }
        if now < self.abstain_until {
            let reason = "this node was restarted a moment ago".to_owned();
            return refuse(PromiseRefusal::RecentlyStarted, reason, None);
        }
        if let Some(vote) = &self.vote
            && now < vote.until
            && vote.attempt != request.attempt
        {
            let reason =
                format!("this node has already voted for {} to initialize the cluster", vote.to);
            return refuse(PromiseRefusal::OtherPromise, reason, None);
        }
        // A repeated request does not extend the vote, as the candidate counts from its first
        // request.
        let until = match &self.vote {
            Some(vote) if vote.attempt == request.attempt => vote.until.max(now),
            _ => now + VOTE_VALIDITY,
        };
        self.vote = Some(GrantedVote {
            attempt: request.attempt.clone(),
            to: request.from_address.clone(),
            until,
        });
        PromiseResponse { promised: true, ..PromiseResponse::default() }
    }

    /// Handles the outcome of a vote request that was sent for `attempt`.
    pub fn on_response(
        &mut self,
        attempt: &str,
        peer: &Address,
        answer: &VoteOutcome,
        now: Duration,
    ) -> Vec<Action> {
        let Some(current) = self.attempt.as_mut().filter(|current| current.id == attempt) else {
            return Vec::new();
        };
        let Some(state) = current.peers.get_mut(peer) else { return Vec::new() };
        state.in_flight = false;
        let requested_at = state.requested_at.unwrap_or(now);
        let voted_at =
            |first: Option<Duration>| Some(first.map_or(requested_at, |t| t.min(requested_at)));
        let response = match answer {
            VoteOutcome::Response(response) => response,
            VoteOutcome::Unreachable => return self.drive(now),
            VoteOutcome::Incomplete => {
                current.first_vote = voted_at(current.first_vote);
                return self.drive(now);
            }
        };
        if response.promised {
            state.granted = true;
            state.responded = true;
            current.first_vote = voted_at(current.first_vote);
            return self.drive(now);
        }
        let refusal = PromiseRefusal::try_from(response.refusal).unwrap_or_default();
        if current.manual && refusal == PromiseRefusal::RecentlyStarted {
            // Not an objection: any candidate that the peer voted for earlier needs this node's
            // vote too.
            state.responded = true;
            return self.drive(now);
        }
        let manual = current.manual;
        self.fail(now);
        if !response.cluster_id.is_empty() {
            // A cluster exists: join it, and never create another.
            self.auto = false;
        }
        if !manual {
            return Vec::new();
        }
        vec![Action::InitFailed(if response.cluster_id.is_empty() {
            InitRefusal::InProgress(format!("{peer}: {}", response.reason))
        } else {
            InitRefusal::AlreadyInitialized { cluster_id: response.cluster_id.clone() }
        })]
    }

    /// Starts an attempt on behalf of `init`.
    pub fn init(
        &mut self,
        cluster_id: Option<String>,
        now: Duration,
    ) -> Result<Vec<Action>, InitRefusal> {
        if let Some(id) = &self.cluster_id {
            return Err(InitRefusal::AlreadyInitialized { cluster_id: id.clone() });
        }
        if now < self.abstain_until {
            return Err(InitRefusal::RecentlyStarted(self.abstain_until - now));
        }
        if let Some(vote) = self.vote.as_ref().filter(|vote| now < vote.until) {
            return Err(InitRefusal::InProgress(vote.to.clone()));
        }
        if let Some(attempt) = &self.attempt {
            if attempt.manual || attempt.writing {
                return Err(InitRefusal::InProgress(self.own.to_string()));
            }
            self.attempt = None;
        }
        self.begin(cluster_id, true, now);
        Ok(self.drive(now))
    }

    /// Whether `attempt` may still rename its `STORE` file into place.
    #[must_use]
    pub fn may_write(&self, attempt: &str, now: Duration) -> bool {
        self.attempt.as_ref().is_some_and(|current| {
            let in_time = current.first_vote.is_none_or(|first| now < first + WRITE_WINDOW);
            current.id == attempt && current.writing && in_time
        })
    }

    /// Records that the `STORE` file of `attempt` was not written.
    pub fn write_failed(&mut self, attempt: &str, now: Duration) -> Vec<Action> {
        if self.attempt.as_ref().is_some_and(|current| current.id == attempt) {
            self.expire_attempt(now)
        } else {
            Vec::new()
        }
    }

    /// Ends an attempt whose write window has passed. `init` fails; an automatic bootstrap is
    /// retried.
    fn expire_attempt(&mut self, now: Duration) -> Vec<Action> {
        let manual = self.attempt.as_ref().is_some_and(|attempt| attempt.manual);
        self.fail(now);
        if manual { vec![Action::InitFailed(InitRefusal::TooSlow)] } else { Vec::new() }
    }

    fn may_auto_bootstrap(&self, now: Duration) -> bool {
        let peers = || self.join.entries().iter().filter(|entry| **entry != self.own);
        self.auto
            && now >= self.not_before
            && now >= self.abstain_until
            && self.vote.is_none()
            && self.join.position(&self.own) == Some(0)
            && peers().all(|peer| {
                self.last_reached.get(peer).is_some_and(|at| now < *at + REACHABLE_WINDOW)
            })
    }

    fn begin(&mut self, cluster_id: Option<String>, manual: bool, now: Duration) {
        self.attempts += 1;
        let peers = self.join.entries().iter().filter(|entry| **entry != self.own);
        self.attempt = Some(Attempt {
            id: format!("{:016x}-{}", self.seed, self.attempts),
            manual,
            cluster_id,
            began: now,
            first_vote: None,
            peers: peers.map(|peer| (peer.clone(), VoterState::default())).collect(),
            writing: false,
        });
    }

    fn fail(&mut self, now: Duration) {
        self.attempt = None;
        self.not_before = now + RETRY_DELAY;
    }

    /// Returns the vote requests that are due, or the bootstrap once no vote is missing.
    fn drive(&mut self, now: Duration) -> Vec<Action> {
        let hash = self.join.hash();
        let Some(attempt) = self.attempt.as_mut().filter(|attempt| !attempt.writing) else {
            return Vec::new();
        };
        let timed_out = attempt.manual && now >= attempt.began + INIT_TIMEOUT;
        // Wait for requests in flight, as a response may name an existing cluster.
        let abandoned =
            |peer: &VoterState| timed_out && !peer.in_flight && peer.requested_at.is_some();
        let ready = attempt
            .peers
            .values()
            .all(|peer| peer.granted || (attempt.manual && (peer.responded || abandoned(peer))));
        if ready {
            attempt.writing = true;
            let silent = attempt.peers.iter().filter(|(_, peer)| !peer.responded);
            return vec![Action::Bootstrap {
                attempt: attempt.id.clone(),
                cluster_id: attempt.cluster_id.clone(),
                silent: silent.map(|(address, _)| address.clone()).collect(),
            }];
        }
        let mut actions = Vec::new();
        for (address, peer) in &mut attempt.peers {
            let due =
                peer.requested_at.is_none_or(|requested_at| now >= requested_at + RETRY_DELAY);
            if peer.responded || peer.in_flight || !due || abandoned(peer) {
                continue;
            }
            peer.in_flight = true;
            peer.requested_at = Some(now);
            let request = PromiseRequest {
                join_hash: hash.clone(),
                from_address: self.own.to_string(),
                attempt: attempt.id.clone(),
                manual: attempt.manual,
            };
            actions.push(Action::RequestVote { peer: address.clone(), request });
        }
        actions
    }
}

#[cfg(test)]
mod tests;
