//! The interpretation of a replica's response, and its effect on the range cache.

use crdb_keys::NodeId;
use crdb_proto::CheckKnown as _;
use crdb_proto::kv::BatchResponse;
use crdb_proto::kv::error::Kind;

use super::{DistSender, RoutingState, TransportResult};
use crate::range_cache::CachedRange;
use crate::{SendError, TransportError};

/// The sender's next action after a response.
pub(super) enum NextAction {
    Done(Box<BatchResponse>),
    Fail(SendError),
    /// The batch was not proposed, so another replica can be tried.
    Next {
        reason: String,
        hint: Option<NodeId>,
        rerouted: bool,
    },
}

impl DistSender {
    /// Caches what the response to a probe tells, and returns whether `node` has the lease.
    pub(super) fn record_probe(
        &self,
        node: NodeId,
        answer: TransportResult,
        range: &CachedRange,
    ) -> bool {
        let Ok(response) = answer else { return false };
        let descriptors = match response.error.map(|error| error.kind) {
            None => {
                let start = &range.descriptor.start_key;
                self.cache.set_leaseholder(range.descriptor.range_id, start, Some(node));
                return true;
            }
            Some(Some(Kind::NotLeaseholder(e))) => Vec::from_iter(e.descriptor),
            Some(Some(Kind::RangeMismatch(e))) => e.descriptors,
            Some(_) => Vec::new(),
        };
        for descriptor in descriptors {
            self.cache.insert(descriptor);
        }
        false
    }

    pub(super) fn classify(
        &self,
        node: NodeId,
        answer: TransportResult,
        range: &CachedRange,
        round: &mut RoutingState,
        writes: bool,
    ) -> NextAction {
        round.tried.push(node);
        let next = |reason: String, hint, rerouted| NextAction::Next { reason, hint, rerouted };
        let response = match answer {
            Ok(response) => response,
            Err(TransportError::NotSent(why)) => {
                return next(format!("{node}: {why}"), None, false);
            }
            Err(TransportError::Lost(why)) if writes => {
                let message = format!("connection to {node} lost before it answered: {why}");
                return NextAction::Fail(SendError::Ambiguous { message });
            }
            Err(TransportError::Lost(why)) => return next(format!("{node}: {why}"), None, false),
        };
        if let Err(unknown) = response.check_known() {
            let message = format!("the answer of {node} cannot be read: {unknown}");
            return NextAction::Fail(match writes {
                true => SendError::Ambiguous { message },
                false => SendError::Invalid { message },
            });
        }
        let id = range.descriptor.range_id;
        let start = &range.descriptor.start_key;
        let Some(error) = response.error else {
            if !round.nearest {
                self.cache.set_leaseholder(id, start, Some(node));
            }
            return NextAction::Done(Box::new(response));
        };
        match error.kind {
            Some(Kind::NotLeaseholder(e)) => {
                if let Some(descriptor) = e.descriptor {
                    self.cache.insert(descriptor);
                }
                let hint = e.leaseholder.map(|r| NodeId(r.node_id)).filter(|n| *n != node);
                if range.leaseholder == Some(node) || hint.is_some() {
                    self.cache.set_leaseholder(id, start, hint);
                }
                next(format!("{node}: {}", error.message), hint, false)
            }
            Some(Kind::RangeMismatch(e)) => {
                let mut rerouted = false;
                for descriptor in e.descriptors {
                    rerouted |= self.cache.insert(descriptor);
                }
                round.moved |= !rerouted;
                next(format!("{node}: {}", error.message), None, rerouted)
            }
            // An error kind from a later version does not prove that nothing was written.
            None if writes => NextAction::Fail(SendError::Ambiguous { message: error.message }),
            Some(Kind::Unavailable(_)) | None => {
                next(format!("{node}: {}", error.message), None, false)
            }
            Some(
                Kind::ReadUncertain(_)
                | Kind::WriteTooOld(_)
                | Kind::LockConflict(_)
                | Kind::TxnRetry(_)
                | Kind::TxnAborted(_)
                | Kind::TooLarge(_)
                | Kind::CatalogOutdated(_)
                | Kind::ReadBelowThreshold(_)
                | Kind::NotResolved(_)
                | Kind::ReadConflict(_)
                | Kind::ConditionFailed(_)
                | Kind::DeadlineExceeded(_)
                | Kind::Ambiguous(_)
                | Kind::Invalid(_),
            ) => {
                if !round.nearest {
                    self.cache.set_leaseholder(id, start, Some(node));
                }
                NextAction::Fail(SendError::from_range(error))
            }
        }
    }
}
