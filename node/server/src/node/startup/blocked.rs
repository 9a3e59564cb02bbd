//! Detects that a starting node cannot serve until someone starts other nodes or calls `init`.
//!
//! `crdb start --background` must return then, because the script that called it may be about to
//! start those nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::{ClusterStatusResponse, Membership};

use super::duplicate_node::peer_statuses;
use crate::clock::elapsed;
use crate::node::config::StartMode;
use crate::node::member::MemberSlot;
use crate::node::process::Process;

/// The interval at which the peers are probed.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// The state of a node that does not serve yet.
#[derive(Clone, Copy, Debug)]
enum StartState {
    /// It belongs to no cluster, and knows of none.
    Unformed { waits_for_others: bool },
    /// A node of `--join` belongs to a cluster.
    Joining,
    /// It is one of `members`, of which `running` respond. Both include this node.
    Member { members: usize, running: usize },
}

impl StartState {
    /// Whether the node waits for outside action. A majority of the nodes may lack the quorum of a
    /// range, which only shows by the start being late.
    fn is_blocked(self, is_late: bool) -> bool {
        match self {
            Self::Unformed { waits_for_others } => waits_for_others || is_late,
            Self::Joining => is_late,
            Self::Member { members, running } => {
                running * 2 <= members || (is_late && running < members)
            }
        }
    }
}

/// Implements [`Node::blocked`](crate::Node::blocked).
pub(crate) async fn wait_until_blocked(process: &Process, slot: &MemberSlot) {
    let late_at = elapsed() + process.limits().blocked_start_timeout;
    while !probe(process, slot).await.is_some_and(|state| state.is_blocked(elapsed() >= late_at)) {
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

/// Returns the state, or `None` while the node is about to open its store.
async fn probe(process: &Process, slot: &MemberSlot) -> Option<StartState> {
    if let Some(member) = slot.member() {
        let own = member.node_id();
        let responses = peer_statuses(process, own).await;
        // The `PEERS` file may be missing, so the replicas and `--join` count too.
        let mut members =
            BTreeSet::from_iter(process.view.peers(own, process.clock.now(), elapsed()));
        for range in member.store.ranges() {
            members.extend(range.descriptor.replicas.iter().map(|it| NodeId(it.node_id)));
        }
        members.insert(own);
        return Some(member_state(
            own,
            members,
            process.config.mode.join_list().entries().len(),
            &responses,
        ));
    }
    let responses = peer_statuses(process, NodeId(0)).await;
    let formation = process.forming.machine.lock();
    if formation.is_member() || matches!(process.config.mode, StartMode::SingleNode) {
        None
    } else if responses.iter().any(|response| response.initialized) {
        Some(StartState::Joining)
    } else {
        Some(StartState::Unformed { waits_for_others: formation.waits_for_others() })
    }
}

fn member_state(
    own: NodeId,
    mut members: BTreeSet<NodeId>,
    listed: usize,
    responses: &[ClusterStatusResponse],
) -> StartState {
    let rows = responses.iter().flat_map(|response| &response.nodes);
    let others = rows.clone().filter_map(|row| row.descriptor.as_ref());
    members.extend(others.map(|descriptor| NodeId(descriptor.node_id)));
    let gone = rows.filter(|row| row.membership() == Membership::Decommissioned);
    for descriptor in gone.filter_map(|row| row.descriptor.as_ref()) {
        members.remove(&NodeId(descriptor.node_id));
    }
    let answered = responses.iter().filter(|it| it.initialized).map(|it| NodeId(it.answered_by));
    // A name in `--join` may lead to this very node.
    let running = answered.chain([own]).collect::<BTreeSet<_>>().len();
    // Once a peer has answered, the list of members is better than that of `--join`.
    let members = if running > 1 { members.len() } else { listed.max(members.len()) };
    StartState::Member { members, running }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_blocked_only_if_another_one_is_missing() {
        let member = |running, members| StartState::Member { members, running };
        for (state, at_once, when_late) in [
            (StartState::Unformed { waits_for_others: true }, true, true),
            (StartState::Unformed { waits_for_others: false }, false, true),
            (StartState::Joining, false, true),
            (member(1, 1), false, false),
            (member(1, 3), true, true),
            (member(2, 4), true, true),
            (member(2, 3), false, true),
            (member(3, 3), false, false),
        ] {
            let found = (state.is_blocked(false), state.is_blocked(true));
            assert_eq!(found, (at_once, when_late), "{state:?}");
        }
    }
}
