//! The delivery of KV calls and their responses, and the checks of the leases under which they are
//! served.

use crdb_proto::kv::BatchRequest;

use crate::event::Event;
use crate::exec::{CallResult, Caller};
use crate::oracle::ServedRequest;
use crate::time::MS;
use crate::world::World;

impl World {
    /// Starts serving a call that has reached the node `to`.
    pub(crate) fn on_call(&mut self, to: usize, batch: BatchRequest, caller: Caller) {
        let Some(server) = self.node(to).server.clone() else {
            self.break_call(caller, 5 * MS, "connection refused");
            return;
        };
        self.is_written_late |= batch.has_writes() && caller.reply.strong_count() == 0;
        let answer_to = caller.clone();
        self.spawn(to, Some(answer_to), Box::pin(server.serve(batch, caller)));
    }

    /// Breaks the connection of a call. The caller usually gets an error, and otherwise has to time
    /// out.
    pub(crate) fn break_call(&mut self, caller: Caller, within: u64, why: &str) {
        if self.rng.chance(70) {
            let delay = self.rng.within(0..within);
            let answer: CallResult = Err(crdb_kv::TransportError::Lost(why.to_owned()));
            self.schedule_after(delay, Event::Response { answer: Box::new(answer), caller });
        }
    }

    /// Delivers a response, unless its caller has cancelled.
    pub(crate) fn on_response(&mut self, caller: &Caller, answer: CallResult) {
        if let Some(slot) = caller.reply.upgrade() {
            slot.fill(answer);
        }
    }

    /// Checks a served request against the lease oracle.
    pub(crate) fn check_served(&mut self, served: &ServedRequest) -> Result<(), String> {
        let ServedRequest { node, range, lease, timestamp, present, nearest, is_intent } = *served;
        let Some(sequence) = lease else {
            if nearest && (!present || self.plan.global_reads) {
                // A follower read needs no lease. The final checks verify its result.
                self.stats.follower_reads += 1;
                return Ok(());
            }
            return Err(format!("s{} served {range} without its lease", node + 1));
        };
        // With global reads an intent is in the future, where a later lease may read.
        if is_intent && self.plan.global_reads {
            return Ok(());
        }
        self.oracle.record_served(range, sequence, node, timestamp, present)
    }

    /// Checks that no two stores hold the lease of one range at this moment.
    pub(crate) fn check_leases(&mut self) -> Result<(), String> {
        for range in self.ranges.iter().copied() {
            let mut holder: Option<usize> = None;
            for node in &self.nodes {
                let Some(handle) = &node.handle else { continue };
                let Some(lease) = handle.lease_of(range, node.mono(self.now)) else { continue };
                if self.plan.steady {
                    self.oracle.record_lease(range, lease.sequence, lease.start, lease.bound)?;
                }
                if let Some(other) = holder {
                    let index = node.index;
                    return Err(format!(
                        "s{} and s{} both hold the lease of {range}",
                        other + 1,
                        index + 1
                    ));
                }
                holder = Some(node.index);
            }
        }
        Ok(())
    }
}
