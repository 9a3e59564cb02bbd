//! The wait until the leaders have checked the raft logs of a restarted store.
//!
//! A store that was put back from an older copy lacks entries that it has acknowledged. It looks
//! sound until a leader's heartbeat names such an entry, which stops the node.

use std::time::Duration;

use crdb_keys::layout::LIVENESS_PREFIX;

use crate::node::member::Member;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Implements [`Node::logs_checked`](crate::Node::logs_checked).
///
/// The liveness range is written all the time, so every older copy lacks some of its entries, and
/// accepts no new ones. A store without that range can only wait to hear from its leaders.
pub(crate) async fn wait_until_logs_checked(member: &Member) {
    let mut first_index = None;
    loop {
        let liveness =
            member.store.ranges_where(|it| *it.descriptor.start_key == [LIVENESS_PREFIX]);
        let is_checked = match liveness.first() {
            Some(range) if range.is_leader => true,
            // The index is 0 until the replica has published its status.
            Some(range) => {
                range.last_index > 0
                    && range.last_index > *first_index.get_or_insert(range.last_index)
            }
            None => member.store.ranges_where(|range| range.leader.is_none()).is_empty(),
        };
        if is_checked {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
