//! The accounting of an evaluated batch in its range's load.

use std::sync::atomic::Ordering;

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
        replica.sampler.record(load, &self.spans, evaluated);
    }
}
