//! The accounting of an evaluated batch in its range's load.

use std::sync::atomic::Ordering;

use crdb_proto::kv::response::Kind;
use crdb_storage::Engine;
use crdb_storage::evaluate::Evaluated;

use super::Evaluation;
use crate::handle::ReplicaHandle;
use crate::load_sample::load_of;

impl<E: Engine> Evaluation<E> {
    /// Counts the load of the batch and offers it to the range's sample.
    pub(super) fn record_load(&self, replica: &ReplicaHandle, evaluated: &Evaluated) {
        let load = load_of(&self.request, evaluated, &self.store.config().limits);
        // The first unit was counted when the evaluation began.
        if load > 1 {
            replica.served.fetch_add(load - 1, Ordering::Relaxed);
        }
        let config = self.store.config();
        let is_local = self.header().is_some_and(|it| it.gateway_node_id == config.node_id.get());
        if is_local && !runs_program(evaluated) {
            replica.served_locally.fetch_add(load.max(1), Ordering::Relaxed);
        }
        replica.sampler.record(load, &self.spans, evaluated);
    }
}

/// Whether a scan was pushed down. Its work moves with the lease, and little of it is sent back.
fn runs_program(evaluated: &Evaluated) -> bool {
    let mut kinds = evaluated.responses.iter().map(|response| &response.kind);
    kinds.any(|kind| matches!(kind, Some(Kind::Scan(scan)) if scan.program.is_some()))
}
