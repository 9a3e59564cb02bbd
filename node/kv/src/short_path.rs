//! The short path for point reads whose lease is on this node.
//!
//! Such a read rarely has to wait. It is evaluated in the caller's stack frame, with no future,
//! timer or copy of the batch. The [`Evaluation`](crdb_raftstore::Evaluation) is the same as for
//! every other request, and so are its checks of the lease, latches, locks and timestamps.
//!
//! Invariant: a read that would wait or fail is dropped and takes the general path from its start.
//! That is safe because a dropped evaluation leaves every queue, and a read can be repeated.

use std::task::Waker;

use crdb_proto::kv::{BatchRequest, BatchResponse, Request, request};
use crdb_raftstore::{Progress, StoreHandle};
use crdb_storage::Engine;

use crate::DistSender;
use crate::contention::EvalHost;
use crate::dist_sender::set_routing_header;
use crate::span::BatchSpan;

impl DistSender {
    /// Serves a few gets from the local store, if it is believed to hold their lease.
    pub(crate) fn read_locally(&self, batch: &mut BatchRequest) -> Option<BatchResponse> {
        let is_get = |request: &Request| matches!(request.kind, Some(request::Kind::Get(_)));
        if batch.requests.len() > self.config.limits.short_path_gets
            || !batch.requests.iter().all(is_get)
        {
            return None;
        }
        let (span, local) = (BatchSpan::of(batch).ok()?, self.transport.local_node());
        let range = self.cache.lookup(span.start)?;
        if range.leaseholder != Some(local) || !span.is_within(&range.descriptor) {
            return None;
        }
        set_routing_header(batch, &range.descriptor, local);
        let response = self.transport.try_serve_locally(batch)?;
        (response.responses.len() == batch.requests.len()).then_some(response)
    }
}

/// Evaluates a read-only batch on `store`, unless it would wait or fail. `batch` is left unchanged.
pub fn try_serve<E: Engine>(
    store: &StoreHandle<E>,
    batch: &mut BatchRequest,
    host: &impl EvalHost,
) -> Option<BatchResponse> {
    if batch.has_writes() {
        return None;
    }
    let mut now = host.mono();
    let mut evaluation = store.evaluate(std::mem::take(batch), now);
    let response = loop {
        match evaluation.poll(now, Waker::noop()) {
            Progress::Yield(_) => now = host.mono(),
            Progress::Done(response) if response.error.is_none() => break Some(*response),
            _ => break None,
        }
    };
    *batch = evaluation.into_request();
    response
}
