//! The key spans that the requests of a batch declare, for latching and for range bounds checks.

use crdb_keys::pretty::Pretty;
use crdb_keys::{Access, Key, Span};
use crdb_proto::kv::{self, BatchRequest, error, request};

use super::error::kv_error;

/// Returns the spans that a batch must latch, with their access modes, in request order.
#[must_use]
pub fn latch_spans(batch: &BatchRequest) -> Vec<(Span, Access)> {
    let mut spans = Vec::with_capacity(batch.requests.len());
    for kind in batch.requests.iter().filter_map(|request| request.kind.as_ref()) {
        use request::Kind;
        match kind {
            Kind::Get(get) => {
                spans.push((Span::point(get.key.clone()), read_latch_mode(get.lock)));
            }
            Kind::Scan(scan) => {
                let span = Span::new(scan.start.clone(), scan.end.clone());
                spans.push((span, read_latch_mode(scan.lock)));
            }
            Kind::Export(export) => {
                spans.push((Span::new(export.start.clone(), export.end.clone()), Access::Read));
            }
            Kind::Put(put) => spans.push((Span::point(put.key.clone()), Access::Write)),
            Kind::ConditionalPut(put) => {
                spans.push((Span::point(put.key.clone()), Access::Write));
            }
            Kind::Delete(delete) => spans.push((Span::point(delete.key.clone()), Access::Write)),
            Kind::DeleteRange(delete) => {
                spans.push((Span::new(delete.start.clone(), delete.end.clone()), Access::Write));
            }
            Kind::Increment(increment) => {
                spans.push((Span::point(increment.key.clone()), Access::Write));
            }
            Kind::Validate(validate) => {
                spans.extend(validate.spans.iter().map(|span| (span.clone().into(), Access::Read)));
            }
            Kind::EndTxn(_) | Kind::HeartbeatTxn(_) => {
                let txn = batch.header.as_ref().and_then(|header| header.txn.as_ref());
                spans.push((Span::point(anchor(txn)), Access::Write));
            }
            Kind::PushTxn(push) => {
                spans.push((Span::point(anchor(push.pushee.as_ref())), Access::Write));
            }
            Kind::RecoverTxn(recover) => {
                spans.push((Span::point(anchor(recover.txn.as_ref())), Access::Write));
            }
            Kind::RemoveTxnRecord(remove) => {
                spans.push((Span::point(remove.anchor.clone()), Access::Write));
            }
            Kind::QueryTxn(query) => {
                spans.push((Span::point(anchor(query.txn.as_ref())), Access::Read));
            }
            Kind::QueryIntent(query) => spans.push((Span::point(query.key.clone()), Access::Read)),
            Kind::ResolveIntent(resolve) => {
                let committed = resolve.status == kv::TxnStatus::Committed as i32;
                let access = if committed { Access::Resolve } else { Access::Write };
                spans.push((Span::or_point(&resolve.start, &resolve.end), access));
            }
            Kind::RevertIntent(revert) => {
                spans.push((Span::or_point(&revert.start, &revert.end), Access::Write));
            }
            Kind::ReleaseLocks(release) => {
                spans.push((Span::or_point(&release.start, &release.end), Access::Read));
            }
            Kind::QueryLocks(query) => {
                spans.push((Span::new(query.start.clone(), query.end.clone()), Access::Read));
            }
            // GC removes nothing that a permitted read can see, so it only has to exclude writers
            // of the keys that it removes entirely.
            Kind::Gc(gc) => {
                spans.push((Span::point(gc.start.clone()), Access::Read));
                spans.extend(gc.bare.iter().map(|key| (Span::point(key.clone()), Access::Write)));
                spans.extend(gc.clear.iter().map(|span| (span.clone().into(), Access::Write)));
            }
            Kind::Split(split) => spans.push((Span::point(split.key.clone()), Access::Write)),
            Kind::Unsplit(unsplit) => spans.push((Span::point(unsplit.key.clone()), Access::Write)),
            Kind::Merge(merge) => spans.push((Span::point(merge.key.clone()), Access::Write)),
            Kind::Fence(fence) => spans.push((Span::point(fence.key.clone()), Access::Write)),
            Kind::TransferLease(transfer) => {
                spans.push((Span::point(transfer.key.clone()), Access::Read));
            }
            Kind::RangeStatus(status) => {
                spans.push((Span::point(status.key.clone()), Access::Read));
            }
            Kind::Enqueue(enqueue) => {
                spans.push((Span::point(enqueue.key.clone()), Access::Read));
            }
        }
    }
    spans
}

/// Returns the latch mode of a read. A read that takes exclusive locks needs a write latch, to keep
/// out other lockers between its lock table check and its acquisition.
fn read_latch_mode(strength: i32) -> Access {
    if strength == kv::LockStrength::LockExclusive as i32 { Access::Write } else { Access::Read }
}

/// Returns the anchor key of a transaction's record. Without one the key is empty, and thus outside
/// every range.
fn anchor(txn: Option<&kv::TxnMeta>) -> Key {
    txn.map(|txn| txn.anchor.clone()).unwrap_or_default()
}

/// Returns a `RangeMismatch` error if the batch touches keys outside the range `descriptor`.
#[must_use]
pub fn out_of_bounds(batch: &BatchRequest, descriptor: &kv::RangeDescriptor) -> Option<kv::Error> {
    let outside = |span: &Span| {
        span.start < descriptor.start_key
            || if span.is_point() {
                span.start >= descriptor.end_key
            } else {
                span.end > descriptor.end_key
            }
    };
    // A GC request latches only its first key, but its whole span must lie in this range.
    let collected = batch.requests.iter().filter_map(|request| match &request.kind {
        Some(request::Kind::Gc(gc)) => Some(Span::or_point(&gc.start, &gc.end)),
        _ => None,
    });
    let latched = latch_spans(batch).into_iter().map(|(span, _)| span);
    let span = latched.chain(collected).find(outside)?;
    let message = format!(
        "{} is not within range {}: [{}, {})",
        crdb_keys::pretty::PrettySpan(&span),
        descriptor.range_id,
        Pretty(&descriptor.start_key),
        Pretty(&descriptor.end_key),
    );
    let mismatch = kv::RangeMismatch { descriptors: vec![descriptor.clone()] };
    Some(kv_error(error::Kind::RangeMismatch(mismatch), message))
}
